# Prometheus alert rules for the problems that require operator action. Load them with `rule_files`, and adjust the
# thresholds to your network. Each `runbook` annotation links to runbooks.md for a critical alert, and to troubleshoot.md
# for a warning.
#
# Other software exports some of the same metric names, so the rules for those metrics select the job "orderers", as in
# the scrape configuration in monitor.md.
groups:
  - name: orderers
    rules:
      - alert: NodeDown
        expr: up{job="orderers"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          runbook: runbooks.md#nodedown

      - alert: ChannelQuarantined
        expr: ordain_channel_quarantined == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has quarantined channel {{ $labels.channel }}"
          runbook: runbooks.md#channelquarantined

      - alert: IdentityRefused
        expr: ordain_channel_identity_refused == 1
        labels: { severity: critical }
        annotations:
          summary: "channel {{ $labels.channel }} does not accept the MSP ID or the certificate of {{ $labels.instance }}"
          runbook: runbooks.md#identityrefused

      - alert: BlockDamaged
        expr: ordain_channel_damaged == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot read a block of channel {{ $labels.channel }}, and cannot fetch it from another node"
          runbook: troubleshoot.md#blockdamaged

      - alert: RetentionStalled
        expr: ordain_ledger_retention_stalled == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot archive or prune channel {{ $labels.channel }}"
          runbook: troubleshoot.md#retentionstalled

      - alert: ArchiveIncomplete
        expr: ordain_ledger_archive_missing_blocks > 0
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "The archive of {{ $labels.instance }} lacks {{ $value | printf \"%.0f\" }} pruned blocks of channel {{ $labels.channel }}"
          runbook: runbooks.md#archiveincomplete

      - alert: NoQuorum
        expr: max by (channel) (ordain_raft_quorum_have) < max by (channel) (ordain_raft_quorum_need)
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Channel {{ $labels.channel }} has no quorum"
          runbook: runbooks.md#noquorum

      - alert: NoLeader
        # The leader may be another organisation's node, which this Prometheus does not scrape.
        expr: max by (channel) (ordain_raft_leader_id) == 0 or sum by (channel) (consensus_etcdraft_is_leader) > 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Channel {{ $labels.channel }} has {{ if eq $value 0.0 }}no leader{{ else }}{{ $value }} leaders{{ end }}"
          runbook: runbooks.md#noleader

      - alert: OneMoreLossStopsOrdering
        expr: max by (channel) (ordain_raft_quorum_have) == max by (channel) (ordain_raft_quorum_need) and max by (channel) (consensus_etcdraft_cluster_size) > 2
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "If one more member fails, channel {{ $labels.channel }} stops"
          runbook: runbooks.md#onemorelossstopsordering

      - alert: MemberMissing
        expr: max by (channel) (consensus_etcdraft_active_nodes) < max by (channel) (consensus_etcdraft_cluster_size) and max by (channel) (ordain_raft_quorum_have) > max by (channel) (ordain_raft_quorum_need)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Only {{ $value }} members of channel {{ $labels.channel }} take part in ordering"
          runbook: troubleshoot.md#membermissing

      - alert: NotOrdering
        expr: participation_consensus_relation == 1 and participation_status == 0 unless ordain_channel_quarantined == 1 unless ordain_raft_leader_id == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is a member of channel {{ $labels.channel }} but is not ordering"
          runbook: troubleshoot.md#notordering

      - alert: PublishedWithoutVote
        expr: ordain_channel_published_without_vote == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is a published endpoint of channel {{ $labels.channel }} but does not vote"
          runbook: troubleshoot.md#publishedwithoutvote

      - alert: ClockSkew
        expr: max by (instance) (abs(ordain_channel_clock_skew_seconds)) > 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from a channel's time by {{ $value | humanizeDuration }}"
          runbook: troubleshoot.md#clockskew

      - alert: RemovalUnfinished
        expr: participation_status == 3
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has only partly removed channel {{ $labels.channel }}"
          runbook: troubleshoot.md#removalunfinished

      - alert: LeaderChangesOften
        expr: max by (channel) (increase(consensus_etcdraft_leader_changes[15m])) > 4
        labels: { severity: warning }
        annotations:
          summary: "Channel {{ $labels.channel }} has changed its leader repeatedly in 15 minutes"
          runbook: troubleshoot.md#leaderchangesoften

      - alert: NodeFallsBehind
        expr: ordain_channel_lag_blocks > 500
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} lacks {{ $value | printf \"%.0f\" }} blocks of channel {{ $labels.channel }}"
          runbook: troubleshoot.md#nodefallsbehind

      - alert: HeightsDiffer
        expr: max by (channel) (ledger_blockchain_height{job="orderers"}) - min by (channel) (ledger_blockchain_height{job="orderers"}) > 100
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The nodes of channel {{ $labels.channel }} are {{ $value | printf \"%.0f\" }} blocks apart"
          runbook: troubleshoot.md#heightsdiffer

      - alert: IntakePaused
        expr: ordain_intake_paused == 1 or ordain_intake_stopped == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is not accepting envelopes: a disk is full"
          runbook: runbooks.md#intakepaused

      - alert: DescriptorsLow
        expr: process_open_fds{job="orderers"} / process_max_fds{job="orderers"} > 0.7
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is running out of file descriptors"
          runbook: troubleshoot.md#descriptorslow

      - alert: NewKeyPending
        expr: ordain_new_key_pending == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has a new key that it does not use yet"
          runbook: troubleshoot.md#newkeypending

      - alert: HsmFailing
        expr: ordain_hsm_failing == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot write blocks: its HSM is failing"
          runbook: runbooks.md#hsmfailing

      - alert: DiskLow
        expr: ordain_disk_free_bytes < 1024 ^ 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left for {{ $labels.folder }}"
          runbook: troubleshoot.md#disklow

      - alert: DiskFillsUp
        expr: predict_linear(ordain_disk_free_bytes[6h], 4 * 24 * 3600) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.folder }} on {{ $labels.instance }} will be full within four days"
          runbook: troubleshoot.md#diskfillsup

      - alert: SlowLogDisk
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 0.25
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} needs {{ $value | humanizeDuration }} to write to its Raft log"
          runbook: troubleshoot.md#slowlogdisk

      - alert: CertificateExpired
        # A node with an expired TLS certificate cannot be scraped after a restart, so its last value counts while it is down.
        expr: ordain_certificate_days_left <= 0 or (last_over_time(ordain_certificate_days_left[1d]) <= 0 and on (instance) up{job="orderers"} == 0)
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.role }} certificate of {{ $labels.instance }} has expired"
          runbook: runbooks.md#certificateexpired

      - alert: CertificateExpires
        expr: ordain_certificate_days_left > 0 and ordain_certificate_days_left < 30
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.role }} certificate of {{ $labels.instance }} expires in {{ $value | printf \"%.1f\" }} days"
          runbook: troubleshoot.md#certificateexpires

      - alert: OrderersRefuseEachOther
        expr: sum by (instance, reason) (rate(ordain_cluster_refused_count{reason=~"not_authorized|no_certificate"}[10m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is rejecting messages from another orderer: {{ $labels.reason }}"
          runbook: troubleshoot.md#orderersrefuseeachother

      - alert: EnvelopesLost
        # A loss during a start or a join precedes the first sample, so it is no increase.
        expr: >-
          increase(ordain_submissions_dropped_count[10m]) > 0
          or (ordain_submissions_dropped_count > 0 and on (instance) time() - process_start_time_seconds < 600)
          or (ordain_submissions_dropped_count > 0 unless ordain_submissions_dropped_count offset 10m)
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has lost acknowledged envelopes of channel {{ $labels.channel }}"
          runbook: runbooks.md#envelopeslost

      - alert: RefusedForThisNode
        expr: sum by (instance, reason) (rate(ordain_refused_count{reason=~"no_leader|disk_full|chain_failed|unavailable"}[5m])) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is rejecting client requests: {{ $labels.reason }}"
          runbook: troubleshoot.md#refusedforthisnode

      - alert: SlowOrdering
        expr: histogram_quantile(0.99, sum by (le, channel) (rate(ordain_stage_duration_seconds_bucket{stage="total"}[5m]))) > 5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Envelopes of channel {{ $labels.channel }} take {{ $value | humanizeDuration }} to get into a block"
          runbook: troubleshoot.md#slowordering

      - alert: VersionsDiffer
        expr: count(count by (version) (fabric_version{job="orderers"})) > 1
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "The nodes have run {{ $value }} different versions for a day"
          runbook: troubleshoot.md#versionsdiffer
