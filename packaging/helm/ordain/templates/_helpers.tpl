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

{{- /* Settings that override the image's orderer.yaml. Kubernetes replaces $(POD) with the pod's name. */ -}}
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
ORDERER_ADMIN_TLS_CLIENTROOTCAS: "[/etc/ordain/$(POD)/tls/{{ if dig "identity" "admins" "" (.Values.secrets | default dict) }}admins{{ else }}ca{{ end }}.crt]"
ORDERER_OPERATIONS_LISTENADDRESS: 0.0.0.0:7054
# By network-policy.yaml.
ORDAIN_OPERATIONS_FIREWALLED: true
ORDERER_METRICS_PROVIDER: prometheus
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
