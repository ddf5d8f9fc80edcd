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

{{- /* Arguments: the root context, and the `value` or `valueFrom` of the node's name. */ -}}
{{- define "ordain.nodeContainer" -}}
{{- $pod := last . }}
{{- with first . -}}
{{ include "ordain.image" . }}
env:
  - {{ merge (dict "name" "POD") $pod | toJson }}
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

{{- define "ordain.volumes" -}}
{{- $secrets := .Values.secrets | default dict -}}
# All pods share one list of volumes, so each node's keys are in a folder named after its pod. The Secrets are optional: a
# missing one stops only its own node. The list grows in steps of eight, because every change of it restarts all pods.
- name: keys
  projected:
    defaultMode: 0440
    sources:
      {{- range until (div (add .Values.nodes 7) 8 | mul 8 | int) }}
      {{- $pod := printf "%s-%d" $.Release.Name . }}
      - secret:
          name: {{ $pod }}{{ dig "identity" "suffix" "" $secrets }}
          optional: true
          items:
            - { key: {{ dig "identity" "certificate" "cert.pem" $secrets | quote }}, path: {{ $pod }}/msp/signcerts/cert.pem }
            - { key: {{ dig "identity" "key" "key.pem" $secrets | quote }}, path: {{ $pod }}/msp/keystore/key.pem }
            - { key: {{ include "ordain.admins" $ | quote }}, path: {{ $pod }}/tls/admins.crt }
      - secret:
          name: {{ $pod }}{{ dig "tls" "suffix" "" $secrets }}
          optional: true
          items:
            - { key: {{ dig "tls" "ca" "ca.crt" $secrets | quote }}, path: {{ $pod }}/tls/ca.crt }
            - { key: {{ dig "tls" "certificate" "server.crt" $secrets | quote }}, path: {{ $pod }}/tls/server.crt }
            - { key: {{ dig "tls" "key" "server.key" $secrets | quote }}, path: {{ $pod }}/tls/server.key }
      {{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end -}}
