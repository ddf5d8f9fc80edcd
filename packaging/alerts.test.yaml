# Unit tests for docs/operating/alerts.yaml. Run: promtool test rules alerts.test.yaml
rule_files: [../docs/operating/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: of three members one is gone, and then another one
    interval: 1m
    input_series:
      - { series: 'up{job="orderers", instance="a"}', values: "1x20" }
      - { series: 'up{job="orderers", instance="b"}', values: "1x9 0x10" }
      - { series: 'up{job="orderers", instance="c"}', values: "0x20" }
      - { series: 'ordain_raft_quorum_have{channel="trade", instance="a"}', values: "2x9 0x10" }
      - { series: 'ordain_raft_quorum_need{channel="trade", instance="a"}', values: "2x20" }
      - { series: 'consensus_etcdraft_cluster_size{channel="trade", instance="a"}', values: "3x20" }
      - { series: 'consensus_etcdraft_active_nodes{channel="trade", instance="a"}', values: "2x9 0x10" }
    alert_rule_test:
      - eval_time: 8m
        alertname: OneMoreLossStopsOrdering
        exp_alerts:
          - exp_labels: { severity: critical, channel: trade }
            exp_annotations:
              summary: If one more member fails, channel trade stops
              runbook: runbooks.md#onemorelossstopsordering
      - { eval_time: 8m, alertname: NoQuorum }
      - { eval_time: 8m, alertname: MemberMissing }
      - eval_time: 15m
        alertname: NoQuorum
        exp_alerts:
          - exp_labels: { severity: critical, channel: trade }
            exp_annotations:
              summary: "Channel trade has no quorum"
              runbook: runbooks.md#noquorum
      - eval_time: 8m
        alertname: NodeDown
        exp_alerts:
          - exp_labels: { severity: critical, job: orderers, instance: c }
            exp_annotations:
              summary: c does not respond
              runbook: runbooks.md#nodedown

  - name: the leader belongs to another organisation, and is then lost
    interval: 1m
    input_series:
      - { series: 'consensus_etcdraft_is_leader{channel="trade", instance="a"}', values: "0x20" }
      - { series: 'ordain_raft_leader_id{channel="trade", instance="a"}', values: "2x9 0x10" }
    alert_rule_test:
      - { eval_time: 8m, alertname: NoLeader }
      - eval_time: 15m
        alertname: NoLeader
        exp_alerts:
          - exp_labels: { severity: critical, channel: trade }
            exp_annotations:
              summary: Channel trade has no leader
              runbook: runbooks.md#noleader

  - name: of five members one is gone
    interval: 1m
    input_series:
      - { series: 'ordain_raft_quorum_have{channel="trade", instance="a"}', values: "4x10" }
      - { series: 'ordain_raft_quorum_need{channel="trade", instance="a"}', values: "3x10" }
      - { series: 'consensus_etcdraft_cluster_size{channel="trade", instance="a"}', values: "5x10" }
      - { series: 'consensus_etcdraft_active_nodes{channel="trade", instance="a"}', values: "4x10" }
    alert_rule_test:
      - { eval_time: 8m, alertname: OneMoreLossStopsOrdering }
      - eval_time: 8m
        alertname: MemberMissing
        exp_alerts:
          - exp_labels: { severity: warning, channel: trade }
            exp_annotations:
              summary: Only 4 members of channel trade take part in ordering
              runbook: troubleshoot.md#membermissing

  - name: a member does not order, and it is neither quarantined nor without a leader
    interval: 1m
    input_series:
      - { series: 'participation_consensus_relation{channel="x", instance="a"}', values: "1x10" }
      - { series: 'participation_status{channel="x", instance="a"}', values: "0x10" }
      - { series: 'participation_consensus_relation{channel="y", instance="a"}', values: "1x10" }
      - { series: 'participation_status{channel="y", instance="a"}', values: "0x10" }
      - { series: 'ordain_channel_quarantined{channel="y", instance="a"}', values: "1x10" }
      - { series: 'participation_consensus_relation{channel="z", instance="a"}', values: "1x10" }
      - { series: 'participation_status{channel="z", instance="a"}', values: "0x10" }
      - { series: 'ordain_raft_leader_id{channel="z", instance="a"}', values: "0x10" }
    alert_rule_test:
      - eval_time: 8m
        alertname: NotOrdering
        exp_alerts:
          - exp_labels: { severity: warning, channel: x, instance: a }
            exp_annotations:
              summary: a is a member of channel x but is not ordering
              runbook: troubleshoot.md#notordering

  - name: a certificate expires, and has expired
    interval: 1h
    input_series:
      - { series: 'ordain_certificate_days_left{role="server_tls", instance="a"}', values: "12.5x3 0x3" }
    alert_rule_test:
      - { eval_time: 1h, alertname: CertificateExpired }
      - eval_time: 1h
        alertname: CertificateExpires
        exp_alerts:
          - exp_labels: { severity: warning, role: server_tls, instance: a }
            exp_annotations:
              summary: The server_tls certificate of a expires in 12.5 days
              runbook: troubleshoot.md#certificateexpires
      - { eval_time: 5h, alertname: CertificateExpires }
      - eval_time: 5h
        alertname: CertificateExpired
        exp_alerts:
          - exp_labels: { severity: critical, role: server_tls, instance: a }
            exp_annotations:
              summary: The server_tls certificate of a has expired
              runbook: runbooks.md#certificateexpired

  - name: a restarts with an expired certificate, whereas b and c are down with valid certificates
    interval: 1m
    input_series:
      - { series: 'ordain_certificate_days_left{job="orderers", role="server_tls", instance="a"}', values: "-0.1x5 stale _x60 3649x10" }
      - { series: 'up{job="orderers", instance="a"}', values: "1x5 0x60 1x10" }
      - { series: 'ordain_certificate_days_left{job="orderers", role="server_tls", instance="b"}', values: "-0.1x3 3649 3649 stale" }
      - { series: 'up{job="orderers", instance="b"}', values: "1x5 0x70" }
      - { series: 'ordain_certificate_days_left{job="orderers", role="server_tls", instance="c"}', values: "90x5 stale" }
      - { series: 'up{job="orderers", instance="c"}', values: "1x5 0x70" }
    alert_rule_test:
      - eval_time: 1h
        alertname: CertificateExpired
        exp_alerts:
          - exp_labels: { severity: critical, job: orderers, role: server_tls, instance: a }
            exp_annotations:
              summary: The server_tls certificate of a has expired
              runbook: runbooks.md#certificateexpired
      - { eval_time: 70m, alertname: CertificateExpired }

  - name: a large number of blocks has no exponent
    interval: 1m
    input_series:
      - { series: 'ordain_ledger_archive_missing_blocks{channel="trade", instance="a"}', values: "1234567x20" }
    alert_rule_test:
      - eval_time: 20m
        alertname: ArchiveIncomplete
        exp_alerts:
          - exp_labels: { severity: critical, channel: trade, instance: a }
            exp_annotations:
              summary: The archive of a lacks 1234567 pruned blocks of channel trade
              runbook: runbooks.md#archiveincomplete

  - name: a published node only follows for ten minutes
    interval: 1m
    input_series:
      - { series: 'ordain_channel_published_without_vote{channel="trade", instance="a"}', values: "1x9 0x10" }
    alert_rule_test:
      - { eval_time: 3m, alertname: PublishedWithoutVote }
      - eval_time: 8m
        alertname: PublishedWithoutVote
        exp_alerts:
          - exp_labels: { severity: warning, channel: trade, instance: a }
            exp_annotations:
              summary: a is a published endpoint of channel trade but does not vote
              runbook: troubleshoot.md#publishedwithoutvote
      - { eval_time: 12m, alertname: PublishedWithoutVote }

  - name: a clock is behind for ten minutes
    interval: 1m
    input_series:
      - { series: 'ordain_channel_clock_skew_seconds{channel="trade", instance="a"}', values: "-30x9 0x10" }
      - { series: 'ordain_channel_clock_skew_seconds{channel="trade", instance="b"}', values: "1x20" }
    alert_rule_test:
      - { eval_time: 3m, alertname: ClockSkew }
      - eval_time: 8m
        alertname: ClockSkew
        exp_alerts:
          - exp_labels: { severity: warning, instance: a }
            exp_annotations:
              summary: The clock of a differs from a channel's time by 30s
              runbook: troubleshoot.md#clockskew
      - { eval_time: 12m, alertname: ClockSkew }

  - name: envelopes are lost by a running node, during a start, and during a join
    interval: 1m
    input_series:
      - { series: 'ordain_submissions_dropped_count{channel="trade", instance="a"}', values: "0x19 5x20" }
      - { series: 'ordain_submissions_dropped_count{channel="trade", instance="b"}', values: "5x40" }
      - { series: 'process_start_time_seconds{instance="b"}', values: "0x19 1200x20" }
      - { series: 'ordain_submissions_dropped_count{channel="trade", instance="c"}', values: "_x20 5x20" }
      - { series: 'ordain_submissions_dropped_count{channel="trade", instance="d"}', values: "_x20 0x20" }
    alert_rule_test:
      - { eval_time: 15m, alertname: EnvelopesLost }
      - eval_time: 22m
        alertname: EnvelopesLost
        exp_alerts:
          - exp_labels: { severity: critical, channel: trade, instance: a }
            exp_annotations:
              summary: a has lost acknowledged envelopes of channel trade
              runbook: runbooks.md#envelopeslost
          - exp_labels: { severity: critical, channel: trade, instance: b }
            exp_annotations:
              summary: b has lost acknowledged envelopes of channel trade
              runbook: runbooks.md#envelopeslost
          - exp_labels: { severity: critical, channel: trade, instance: c }
            exp_annotations:
              summary: c has lost acknowledged envelopes of channel trade
              runbook: runbooks.md#envelopeslost
      - { eval_time: 35m, alertname: EnvelopesLost }
