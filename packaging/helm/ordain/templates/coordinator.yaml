{{- if not .Values.maintenance }}
{{- $name := printf "%s-coordinator" .Release.Name }}
{{- $metadata := dict "name" $name "labels" (include "ordain.labels" . | fromYaml) }}
{{- $labels := dict "app.kubernetes.io/name" "ordain-coordinator" "app.kubernetes.io/instance" .Release.Name }}
{{- $manual := eq (.Values.updateStrategy | default "") "OnDelete" }}
{{- $deletePods := include "ordain.podRule" (list . "delete" (list "" "-0")) | fromYaml }}
{{ include "ordain.access" (list . $metadata (ternary list (list $deletePods) $manual)) }}
---
# Replaces outdated pods. It is ready while all pods are current and every channel can spare any one of them.
apiVersion: apps/v1
kind: Deployment
metadata: {{ toJson $metadata }}
spec:
  replicas: 1
  # Two coordinators could each stop a node.
  strategy: { type: Recreate }
  progressDeadlineSeconds: 3600
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ toJson $labels }}
      annotations:
        # A new pod for each change of the nodes, so that `kubectl rollout status` does not see the previous result.
        checksum/nodes: {{ include (print .Template.BasePath "/statefulset.yaml") . | sha256sum | quote }}
    spec:
      {{- include "ordain.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: 1
      containers:
        - name: coordinator
          {{- include "ordain.toolContainer" . | nindent 10 }}
          env:
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
          command: [ordain, node, coordinate, {{ quote .Release.Name }}]
          args:
            - --pod-ip=$(POD_IP)
            - --small-channels={{ lt (int .Values.nodes) 3 | ternary "interrupt" "protect" }}
            {{- if $manual }}
            - --only-evictions
            {{- end }}
          readinessProbe:
            tcpSocket: { port: 7054 }
            periodSeconds: 1
            failureThreshold: 1
{{- end }}
