# Prometheus alert rules for ordain-agent, whose operations listeners are scraped as the job "agents". Each `runbook`
# annotation links to the matching entry in the manual.
groups:
  - name: agents
    rules:
      - alert: AgentDown
        expr: up{job="agents"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          runbook: ../services/operations.md#agentdown

      - alert: AgentDownWithFundsAtRisk
        expr: last_over_time(ordain_agent_urgent_contracts[1d]) > 0 and on (instance) up{job="agents"} == 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} stopped while it had funds to claim on channel {{ $labels.channel }}"
          runbook: ../services/operations.md#agentdownwithfundsatrisk

      - alert: AgentNotReady
        expr: ordain_agent_ready == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is not ready on channel {{ $labels.channel }}"
          runbook: ../services/operations.md#agentnotready

      - alert: AgentStateDiffers
        expr: ordain_agent_state_differs == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} disagrees with most agents on channel {{ $labels.channel }}"
          runbook: ../services/operations.md#agentstatediffers

      - alert: AgentBehind
        expr: ordain_agent_blocks_behind > 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} lags behind channel {{ $labels.channel }}"
          runbook: ../services/operations.md#agentbehind

      - alert: AgentMessagesPending
        expr: ordain_agent_open_submissions > 0 and changes(ordain_agent_open_submissions[10m]) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has messages that channel {{ $labels.channel }} does not order"
          runbook: ../services/operations.md#agentmessagespending

      - alert: AgentCertificateExpires
        expr: ordain_agent_certificate_days_left < 30
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.role }} certificate of {{ $labels.instance }} {{ if gt $value 0.0 }}has {{ $value | printf \"%.1f\" }} days left{{ else }}has expired{{ end }}"
          runbook: ../services/operations.md#agentcertificateexpires
