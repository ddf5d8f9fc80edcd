{{- range until (int .Values.nodes) }}
{{- $name := printf "data-%s-%d" $.Release.Name . }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $name }}
{{- /* Helm refuses to manage a claim that it has not created, such as one from the StatefulSet of an earlier chart. */}}
{{- if or (not $claim) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $claim) $.Release.Name) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  labels: {{- include "ordain.selector" $ | nindent 4 }}
  # The volume outlives the release.
  annotations: { helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false" }
spec: {{- include "ordain.claim" $ | nindent 2 }}
{{- end }}
{{- end }}
