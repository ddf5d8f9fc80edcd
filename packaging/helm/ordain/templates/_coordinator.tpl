{{- /* Parts that the coordinator and the upgrade check share. */ -}}

{{- /* Arguments: the root context, the metadata, and the rules besides those that list the nodes. */ -}}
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
  - { apiGroups: [apps], resources: [statefulsets], verbs: [list] }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  {{- range index . 2 }}
  - {{ toJson . }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toJson $metadata }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $metadata.name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $metadata.name }}, namespace: {{ quote $root.Release.Namespace }} }
{{- end -}}

{{- /* A rule for the nodes' pods. Arguments: the root context, the verb, and the suffixes that follow a node's name. */ -}}
{{- define "ordain.podRule" -}}
apiGroups: [""]
resources: [pods]
verbs: [{{ index . 1 }}]
resourceNames:
  {{- range $ordinal := until (int (first .).Values.nodes) }}
  {{- range last $ }}
  - {{ (first $).Release.Name }}-{{ $ordinal }}{{ . }}
  {{- end }}
  {{- end }}
{{- end -}}

{{- define "ordain.toolContainer" -}}
{{- $container := include "ordain.image" . | fromYaml }}
{{- with .Values.coordinatorImage }}{{ $_ := set $container "image" . }}{{ end -}}
{{ toYaml $container }}
resources:
  requests: { cpu: 50m, memory: 64Mi }
  limits: { memory: 256Mi }
{{- end -}}
