{{- /* Parts that the coordinator and the upgrade check share. */ -}}

{{- /* Arguments: the root context, the metadata, and the verbs for the StatefulSet and for its pods. */ -}}
{{- define "ordain.access" -}}
{{- $root := index . 0 }}
{{- $metadata := index . 1 -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{ toJson $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ toJson $metadata }}
rules:
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $root.Release.Name }}], verbs: [{{ index . 2 }}] }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  {{- with index . 3 }}
  - apiGroups: [""]
    resources: [pods]
    verbs: [{{ . }}]
    resourceNames:
      {{- range until (int $root.Values.nodes) }}
      - {{ $root.Release.Name }}-{{ . }}
      {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toJson $metadata }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $metadata.name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $metadata.name }}, namespace: {{ quote $root.Release.Namespace }} }
{{- end -}}

{{- define "ordain.toolContainer" -}}
{{- $container := include "ordain.image" . | fromYaml }}
{{- with .Values.coordinatorImage }}{{ $_ := set $container "image" . }}{{ end -}}
{{ toYaml $container }}
resources:
  requests: { cpu: 50m, memory: 64Mi }
  limits: { memory: 256Mi }
{{- end -}}
