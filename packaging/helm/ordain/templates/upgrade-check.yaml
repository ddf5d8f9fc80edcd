{{- if not (or .Values.maintenance (eq (.Values.updateStrategy | default "") "OnDelete")) }}
{{- $name := .Release.Name }}
# With podManagementPolicy Parallel, a rolling update ignores pods that are down and not yet updated, and the disruption budget.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name | trunc 49 | trimSuffix "-" }}-upgrade-check
  labels: {{- include "ordain.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  template:
    metadata:
      # These labels differ from the nodes' labels, because the disruption budget and the Services must not select this pod.
      labels:
        app.kubernetes.io/name: ordain-upgrade-check
        app.kubernetes.io/instance: {{ $name }}
    spec:
      {{- include "ordain.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: check
          {{- include "ordain.image" . | nindent 10 }}
          resources:
            requests: { cpu: 50m, memory: 64Mi }
            limits: { memory: 256Mi }
          env:
            - { name: CHANNEL_QUERY, value: {{ include "ordain.channelQuery" . | quote }} }
          command:
            - bash
            - -c
            - {{ .Files.Get "files/readiness.sh" | toYaml | indent 12 | trim }}
            - readiness
            - upgrade
            {{- range until (int .Values.nodes) }}
            - {{ $name }}-{{ . }}.{{ $name }}:7054
            {{- end }}
{{- end }}
