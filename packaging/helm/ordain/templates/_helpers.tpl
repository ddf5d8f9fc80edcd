{{- /* Selector labels for the pods of this release. */ -}}
{{- define "ordain.selector" -}}
app.kubernetes.io/name: ordain
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "ordain.labels" -}}
{{ include "ordain.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}

{{- /* Settings that override the image's orderer.yaml. Kubernetes replaces $(POD) with the node's name. */ -}}
{{- define "ordain.settings" -}}
ORDERER_GENERAL_LISTENADDRESS: 0.0.0.0
ORDERER_GENERAL_LOCALMSPID: {{ .Values.mspId | quote }}
ORDERER_GENERAL_LOCALMSPDIR: /etc/ordain/$(POD)/msp
ORDERER_GENERAL_TLS_ENABLED: true
ORDERER_GENERAL_TLS_CERTIFICATE: /etc/ordain/$(POD)/tls/server.crt
ORDERER_GENERAL_TLS_PRIVATEKEY: /etc/ordain/$(POD)/tls/server.key
ORDERER_GENERAL_TLS_ROOTCAS: "[/etc/ordain/$(POD)/tls/ca.crt]"
ORDERER_ADMIN_LISTENADDRESS: 0.0.0.0:7053
ORDERER_ADMIN_TLS_ENABLED: true
ORDERER_ADMIN_TLS_CERTIFICATE: /etc/ordain/$(POD)/tls/server.crt
ORDERER_ADMIN_TLS_PRIVATEKEY: /etc/ordain/$(POD)/tls/server.key
ORDERER_ADMIN_TLS_CLIENTROOTCAS: "[/etc/ordain/$(POD)/tls/admins.crt]"
ORDERER_OPERATIONS_LISTENADDRESS: 0.0.0.0:7054
# By network-policy.yaml.
ORDAIN_OPERATIONS_FIREWALLED: true
ORDERER_METRICS_PROVIDER: prometheus
{{- end -}}

{{- /* The entry of a Secret that lists the administrators. `--reuse-values` keeps the empty default of an earlier chart. */ -}}
{{- define "ordain.admins" -}}
{{ dig "identity" "admins" "" (.Values.secrets | default dict) | default "admins.crt" }}
{{- end -}}

{{- /* Fails before any pod is replaced if a node could not start for lack of that entry. */ -}}
{{- define "ordain.requireAdmins" -}}
{{- $entry := include "ordain.admins" . }}
{{- range until (int .Values.nodes) }}
{{- $name := printf "%s-%d%s" $.Release.Name . (dig "identity" "suffix" "" ($.Values.secrets | default dict)) }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace $name }}
{{- if and $secret (not (hasKey ($secret.data | default dict) $entry)) }}
{{- fail (printf "the Secret %s has no entry %s; add it, with the TLS certificates of the administrators and of the node (docs/operating/security.md#admit-only-administrators)" $name $entry) }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "ordain.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}

{{- define "ordain.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ . }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.storage.size }}
{{- end -}}

{{- /* The query of /readyz that selects the required channels. */ -}}
{{- define "ordain.channelQuery" -}}
{{- range $index, $channel := .Values.channels }}{{ if $index }}&{{ end }}channel={{ $channel }}{{ end -}}
{{- end -}}
