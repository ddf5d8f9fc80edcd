# Unit tests for docs/operating/alerts-agent.yaml. Run: promtool test rules alerts-agent.test.yaml
rule_files: [../docs/operating/alerts-agent.yaml]
evaluation_interval: 1m
tests:
  - name: agent a stops and agent b falls behind after ten minutes, while agent c stays busy and healthy
    interval: 1m
    input_series:
      - { series: 'up{job="agents", instance="a"}', values: "1x9 0x20" }
      - { series: 'up{job="agents", instance="c"}', values: "1x30" }
      - { series: 'ordain_agent_urgent_contracts{channel="trade", instance="a"}', values: "1x9 stale" }
      - { series: 'ordain_agent_urgent_contracts{channel="trade", instance="c"}', values: "1x30" }
      - { series: 'ordain_agent_ready{channel="trade", instance="b"}', values: "1x7 0 1 0x20" }
      - { series: 'ordain_agent_state_differs{channel="trade", instance="b"}', values: "0x9 1x20" }
      - { series: 'ordain_agent_blocks_behind{channel="trade", instance="b"}', values: "0x7 50 0 20+5x20" }
      - { series: 'ordain_agent_open_submissions{channel="trade", instance="b"}', values: "0x9 1x20" }
      - { series: 'ordain_agent_open_submissions{channel="trade", instance="c"}', values: "1+1x30" }
    alert_rule_test:
      - { eval_time: 8m, alertname: AgentDown }
      - eval_time: 28m
        alertname: AgentDown
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, job: agents }
            exp_annotations:
              summary: a does not respond
              runbook: ../services/operations.md#agentdown
      - { eval_time: 8m, alertname: AgentDownWithFundsAtRisk }
      - eval_time: 28m
        alertname: AgentDownWithFundsAtRisk
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, channel: trade }
            exp_annotations:
              summary: a stopped while it had funds to claim on channel trade
              runbook: ../services/operations.md#agentdownwithfundsatrisk
      - { eval_time: 8m, alertname: AgentNotReady }
      - eval_time: 28m
        alertname: AgentNotReady
        exp_alerts:
          - exp_labels: { severity: critical, instance: b, channel: trade }
            exp_annotations:
              summary: b is not ready on channel trade
              runbook: ../services/operations.md#agentnotready
      - { eval_time: 8m, alertname: AgentStateDiffers }
      - eval_time: 28m
        alertname: AgentStateDiffers
        exp_alerts:
          - exp_labels: { severity: critical, instance: b, channel: trade }
            exp_annotations:
              summary: b disagrees with most agents on channel trade
              runbook: ../services/operations.md#agentstatediffers
      - { eval_time: 8m, alertname: AgentBehind }
      - eval_time: 28m
        alertname: AgentBehind
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, channel: trade }
            exp_annotations:
              summary: b lags behind channel trade
              runbook: ../services/operations.md#agentbehind
      - { eval_time: 8m, alertname: AgentMessagesPending }
      - eval_time: 28m
        alertname: AgentMessagesPending
        exp_alerts:
          - exp_labels: { severity: warning, instance: b, channel: trade }
            exp_annotations:
              summary: b has messages that channel trade does not order
              runbook: ../services/operations.md#agentmessagespending

  - name: a certificate nears expiry
    interval: 1m
    input_series:
      - { series: 'ordain_agent_certificate_days_left{role="enrolment", instance="a"}', values: "31x3 29.0002662x3 -2x3" }
    alert_rule_test:
      - { eval_time: 2m, alertname: AgentCertificateExpires }
      - eval_time: 6m
        alertname: AgentCertificateExpires
        exp_alerts:
          - exp_labels: { severity: warning, role: enrolment, instance: a }
            exp_annotations:
              summary: The enrolment certificate of a has 29.0 days left
              runbook: ../services/operations.md#agentcertificateexpires
      - eval_time: 10m
        alertname: AgentCertificateExpires
        exp_alerts:
          - exp_labels: { severity: warning, role: enrolment, instance: a }
            exp_annotations:
              summary: The enrolment certificate of a has expired
              runbook: ../services/operations.md#agentcertificateexpires
