apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "ordain.labels" . | nindent 4 }}
spec:
  {{- /* A channel needs three members to keep its quorum without one of them. */}}
  {{- $evicts := kindIs "invalid" .Values.maxUnavailable | ternary (ge (int .Values.nodes) 3) (gt (int .Values.maxUnavailable) 0) }}
  maxUnavailable: {{ ternary 1 0 $evicts }}
  {{- if $evicts }}
  # An unready node also makes the coordinator unready. The budget is then exceeded, and by default neither could be evicted.
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  # While a channel cannot spare a node, the coordinator is not ready and uses up the budget.
  selector:
    matchLabels:
      app.kubernetes.io/instance: {{ .Release.Name }}
    matchExpressions:
      - { key: app.kubernetes.io/name, operator: In, values: [ordain{{ if $evicts }}, ordain-coordinator{{ end }}] }
