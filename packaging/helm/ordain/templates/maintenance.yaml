{{- if .Values.maintenance }}
{{- $name := .Release.Name }}
{{- range until (int .Values.nodes) }}
{{- if not (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .)) }}
---
# In a new cluster, the StatefulSet has not created the claim yet. The claim must outlive the maintenance.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-{{ . }}
  labels: {{- include "ordain.selector" $ | nindent 4 }}
  annotations: { helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false" }
spec: {{- include "ordain.claim" $ | nindent 2 }}
{{- end }}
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
      {{- include "ordain.nodeContainer" (list $ (dict "value" (printf "%s-%d" $name .))) | nindent 6 }}
  volumes:
    - name: data
      persistentVolumeClaim: { claimName: data-{{ $name }}-{{ . }} }
    {{- include "ordain.volumes" $ | nindent 4 }}
{{- end }}
{{- end }}
