apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "ordain.labels" . | nindent 4 }}
spec:
  {{- if kindIs "invalid" .Values.maxUnavailable }}
  # A channel needs three members to keep its quorum without one of them.
  maxUnavailable: {{ ge (int .Values.nodes) 3 | ternary 1 0 }}
  {{- else }}
  maxUnavailable: {{ int .Values.maxUnavailable }}
  {{- end }}
  selector:
    matchLabels: {{- include "ordain.selector" . | nindent 6 }}
