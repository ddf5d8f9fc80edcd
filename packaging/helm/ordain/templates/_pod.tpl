{{- /*
Parts that the pods share. `helm upgrade --reuse-values` keeps the defaults of the installed chart, so every value that an
earlier chart lacks may be absent here.
*/ -}}

{{- /* Fields of every pod. */ -}}
{{- define "ordain.pod" -}}
# Kubernetes would add variables such as ORDERER_PORT for a Service called orderer, and the node would read them as settings.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 7050
  runAsGroup: 7050
  fsGroup: 7050
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "ordain.serviceAccountName" -}}
{{- with .Values.serviceAccount }}{{ .name | default (.create | default false | ternary $.Release.Name "") }}{{ end -}}
{{- end -}}

{{- /* Additional fields for pods that mount a node's volume. */ -}}
{{- define "ordain.nodePod" -}}
automountServiceAccountToken: false
{{- with include "ordain.serviceAccountName" . }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.initContainers }}
initContainers: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- /* Arguments: the root context, and the labels that `podLabels` cannot override. */ -}}
{{- define "ordain.podMetadata" -}}
{{- $values := (first .).Values -}}
labels: {{- merge (dict) (last .) ($values.podLabels | default dict) | toYaml | nindent 2 }}
{{- with $values.podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- /* Arguments: the root context, and the node's name. */ -}}
{{- define "ordain.nodeContainer" -}}
{{- $node := last . }}
{{- with first . -}}
{{ include "ordain.image" . }}
env:
  - { name: POD, value: {{ quote $node }} }
  {{- $extra := list }}
  {{- range .Values.extraEnv }}{{ $extra = append $extra .name }}{{ end }}
  {{- range $variable, $value := merge (dict) .Values.settings (include "ordain.settings" . | fromYaml) }}
  {{- if not (has $variable $extra) }}
  - name: {{ $variable }}
    {{- /* Helm reads numbers as floats, and toString would print 104857600 as 1.048576e+08. */}}
    value: {{ kindIs "float64" $value | ternary (toJson $value) (toString $value) | quote }}
  {{- end }}
  {{- end }}
  {{- with .Values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with .Values.envFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
resources: {{- toYaml .Values.resources | nindent 2 }}
volumeMounts:
  - { name: data, mountPath: /var/hyperledger/production/orderer }
  - { name: keys, mountPath: /etc/ordain, readOnly: true }
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
{{- end -}}

{{- /* Arguments: the root context, and the node's name. */ -}}
{{- define "ordain.volumes" -}}
{{- $node := last . }}
{{- with first . }}
{{- $secrets := .Values.secrets | default dict -}}
- name: data
  persistentVolumeClaim: { claimName: data-{{ $node }} }
# The Secrets are optional, because a key in an HSM has no entry.
- name: keys
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ $node }}{{ dig "identity" "suffix" "" $secrets }}
          optional: true
          items:
            - { key: {{ dig "identity" "certificate" "cert.pem" $secrets | quote }}, path: {{ $node }}/msp/signcerts/cert.pem }
            - { key: {{ dig "identity" "key" "key.pem" $secrets | quote }}, path: {{ $node }}/msp/keystore/key.pem }
            - { key: {{ include "ordain.admins" . | quote }}, path: {{ $node }}/tls/admins.crt }
      - secret:
          name: {{ $node }}{{ dig "tls" "suffix" "" $secrets }}
          optional: true
          items:
            - { key: {{ dig "tls" "ca" "ca.crt" $secrets | quote }}, path: {{ $node }}/tls/ca.crt }
            - { key: {{ dig "tls" "certificate" "server.crt" $secrets | quote }}, path: {{ $node }}/tls/server.crt }
            - { key: {{ dig "tls" "key" "server.key" $secrets | quote }}, path: {{ $node }}/tls/server.key }
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}
{{- end -}}
