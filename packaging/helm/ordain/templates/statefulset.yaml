{{- include "ordain.requireAdmins" . }}
{{- $name := .Release.Name }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "ordain.labels" . | nindent 4 }}
spec:
  replicas: {{ if .Values.maintenance }}0{{ else }}{{ .Values.nodes }}{{ end }}
  serviceName: {{ $name }}
  # A node becomes ready only when a majority responds, so pods must start in parallel.
  podManagementPolicy: Parallel
  # The coordinator replaces the pods. A rolling update would ignore the quorums.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: {{- include "ordain.selector" . | nindent 6 }}
  template:
    metadata:
      {{- include "ordain.podMetadata" (list . (include "ordain.selector" . | fromYaml)) | nindent 6 }}
    spec:
      {{- include "ordain.pod" . | nindent 6 }}
      {{- include "ordain.nodePod" . | nindent 6 }}
      # The node drains accepted envelopes within ten seconds. The remaining time allows for a slow disk.
      terminationGracePeriodSeconds: 30
      {{- $selector := dict "labelSelector" (dict "matchLabels" (include "ordain.selector" . | fromYaml)) }}
      {{- $machines := dict "topologyKey" "kubernetes.io/hostname" "maxSkew" 1 "whenUnsatisfiable" "ScheduleAnyway" }}
      {{- $constraints := .Values.topologySpreadConstraints | default list }}
      {{- $keys := list }}
      {{- range $constraints }}{{ $keys = append $keys .topologyKey }}{{ end }}
      topologySpreadConstraints:
        {{- range has $machines.topologyKey $keys | ternary $constraints (append $constraints $machines) }}
        - {{ merge (dict) (pick . "labelSelector" | default $selector) . | toJson }}
        {{- end }}
      containers:
        - name: orderer
          {{- include "ordain.nodeContainer" (list . (dict "valueFrom" (dict "fieldRef" (dict "fieldPath" "metadata.name")))) | nindent 10 }}
          ports:
            - { name: grpc, containerPort: 7050 }
            - { name: admin, containerPort: 7053 }
            - { name: operations, containerPort: 7054 }
          startupProbe:
            httpGet: { path: /healthz, port: operations }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /healthz, port: operations }
            periodSeconds: 10
          readinessProbe:
            # /readyz alone succeeds on a follower, and on a node without channels.
            exec:
              command:
                - bash
                - -c
                - {{ .Files.Get "files/readiness.sh" | toYaml | indent 16 | trim }}
                - readiness
                - {{ include "ordain.channelQuery" . | quote }}
                - 127.0.0.1:7054
            periodSeconds: 5
            timeoutSeconds: 5
      volumes:
        {{- include "ordain.volumes" . | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- include "ordain.selector" . | nindent 10 }}
      spec: {{- include "ordain.claim" . | nindent 8 }}
