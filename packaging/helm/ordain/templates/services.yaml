{{- $name := .Release.Name }}
# Provides the DNS names of the pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "ordain.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "ordain.selector" . | nindent 4 }}
  ports:
    - { name: grpc, port: 7050, targetPort: grpc }
{{- range until (int .Values.nodes) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ . }}
  labels: {{- include "ordain.labels" $ | nindent 4 }}
  {{- with $.Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $.Values.service.type }}
  # Nodes must resolve each other to become ready, and a node that is not ready for one channel still serves the others.
  publishNotReadyAddresses: true
  selector:
    {{- include "ordain.selector" $ | nindent 4 }}
    ordain/node: {{ $name }}-{{ . }}
  ports:
    - { name: grpc, port: 7050, targetPort: grpc }
    {{- if eq $.Values.service.type "ClusterIP" }}
    - { name: admin, port: 7053, targetPort: admin }
    - { name: operations, port: 7054, targetPort: operations }
    {{- end }}
{{- end }}
