{{- with .Values.metrics.podMonitor }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $.Release.Name }}
  labels:
    {{- include "ordain.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "ordain.selector" $ | nindent 6 }}
  podMetricsEndpoints:
    - port: operations
      path: /metrics
      interval: {{ .interval }}
      # The alert rules select this job. The Prometheus Operator's default is NAMESPACE/NAME.
      relabelings:
        - { action: replace, targetLabel: job, replacement: orderers }
{{- end }}
{{- end }}
