# Any client that reaches the operations listener can read metrics and channel names. The other listeners require
# certificates.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "ordain.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "ordain.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: grpc
        - port: admin
    - ports:
        - port: operations
      from:
        - podSelector: {}
        {{- range .Values.metrics.namespaces }}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ . }}
        {{- end }}
