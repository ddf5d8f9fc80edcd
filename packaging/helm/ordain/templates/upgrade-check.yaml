{{- $name := printf "%s-upgrade-check" (.Release.Name | trunc 49 | trimSuffix "-") }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade,pre-rollback" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := dict "name" $name "labels" (include "ordain.labels" . | fromYaml) "annotations" $hook }}
{{- /* Both rules apply only to the objects of a chart with one StatefulSet. */}}
{{- $deleteSet := dict "apiGroups" (list "apps") "resources" (list "statefulsets") "verbs" (list "delete") "resourceNames" (list .Release.Name) }}
{{- $labelPods := include "ordain.podRule" (list . "patch" (list "")) | fromYaml }}
{{ include "ordain.access" (list . $metadata (list $deleteSet $labelPods)) }}
---
# Kubernetes removes surplus pods immediately, so a lower `nodes` must be checked before it is applied.
apiVersion: batch/v1
kind: Job
{{- $_ := set $hook "helm.sh/hook-weight" "1" }}
metadata: {{ toJson $metadata }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  template:
    metadata:
      # These labels differ from the nodes' labels, because the disruption budget and the Services must not select this pod.
      labels:
        app.kubernetes.io/name: ordain-upgrade-check
        app.kubernetes.io/instance: {{ .Release.Name }}
    spec:
      {{- include "ordain.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      containers:
        - name: check
          {{- include "ordain.toolContainer" . | nindent 10 }}
          command: [ordain, node, prepare-upgrade, {{ quote .Release.Name }}]
          args: [--nodes={{ int .Values.nodes }}, --running={{ if .Values.maintenance }}0{{ else }}{{ int .Values.nodes }}{{ end }}]
