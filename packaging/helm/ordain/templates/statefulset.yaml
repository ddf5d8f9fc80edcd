{{- include "ordain.requireAdmins" . }}
{{- /* The pods of a StatefulSet share their list of Secrets, so each node has its own StatefulSet. */}}
{{- range $ordinal := until (int .Values.nodes) }}
{{- $node := printf "%s-%d" $.Release.Name $ordinal }}
{{- $labels := set (include "ordain.selector" $ | fromYaml) "ordain/node" $node }}
{{- with $ }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $node }}
  labels: {{- include "ordain.labels" . | nindent 4 }}
spec:
  replicas: {{ if .Values.maintenance }}0{{ else }}1{{ end }}
  serviceName: {{ .Release.Name }}
  # Otherwise `maintenance` might not stop a pod that is not ready.
  podManagementPolicy: Parallel
  # The coordinator replaces the pods. A rolling update would ignore the quorums.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      {{- include "ordain.podMetadata" (list . $labels) | nindent 6 }}
    spec:
      {{- include "ordain.pod" . | nindent 6 }}
      {{- include "ordain.nodePod" . | nindent 6 }}
      # The node drains accepted envelopes within ten seconds. The remaining time allows for a slow disk.
      terminationGracePeriodSeconds: 30
      # After an upgrade from a chart with one StatefulSet, the pod waits until the node's earlier pod is gone from every machine.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/os
              labelSelector:
                matchLabels: { statefulset.kubernetes.io/pod-name: {{ $node }}, app.kubernetes.io/instance: {{ quote .Release.Name }} }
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
          {{- include "ordain.nodeContainer" (list . $node) | nindent 10 }}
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
      volumes: {{- include "ordain.volumes" (list . $node) | nindent 8 }}
{{- end }}
{{- end }}
