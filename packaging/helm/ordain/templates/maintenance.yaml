{{- if .Values.maintenance }}
{{- $name := .Release.Name }}
{{- range until (int .Values.nodes) }}
{{- $node := printf "%s-%d" $name . }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-maintenance-{{ . }}
  {{- $labels := dict "app.kubernetes.io/name" "ordain-maintenance" "app.kubernetes.io/instance" $name }}
  {{- include "ordain.podMetadata" (list $ $labels) | nindent 2 }}
spec:
  {{- include "ordain.pod" $ | nindent 2 }}
  {{- include "ordain.nodePod" $ | nindent 2 }}
  # As PID 1, sleep ignores SIGTERM.
  terminationGracePeriodSeconds: 1
  containers:
    - name: orderer
      command: [sleep, infinity]
      {{- include "ordain.nodeContainer" (list $ $node) | nindent 6 }}
  volumes: {{- include "ordain.volumes" (list $ $node) | nindent 4 }}
{{- end }}
{{- end }}
