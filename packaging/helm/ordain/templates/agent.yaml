{{- if .Values.agent }}
{{- $name := printf "%s-agent" .Release.Name }}
{{- $labels := dict "app.kubernetes.io/name" "ordain-agent" "app.kubernetes.io/instance" .Release.Name }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}
  labels: {{ toJson $labels }}
  # The volume holds the key of the account.
  annotations: { helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Prune=false,Delete=false" }
spec: {{- include "ordain.claim" . | nindent 2 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{ toJson $labels }}
  ports:
    - { name: agents, port: 9052 }
---
# Unlike a Deployment, a StatefulSet never runs two agents with one key.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  serviceName: {{ $name }}
  # Otherwise an upgrade would not replace a pod that is not ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ toJson $labels }}
    spec:
      {{- include "ordain.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: agent
          {{- include "ordain.image" . | nindent 10 }}
          # The operator creates or restores the account. A new key on every empty volume would hide the loss of the old one.
          command:
            - sh
            - -c
            - trap exit TERM; until [ -s "$ORDAIN_AGENT_FOLDER/account.key" ]; do sleep 1; done; exec ordain-agent
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/ordain-agent }
            - { name: files, mountPath: /etc/ordain, readOnly: true }
          # A restore or a start may take an hour.
          startupProbe:
            exec: { command: [ordain-agent, health] }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 720
          livenessProbe:
            exec: { command: [ordain-agent, health] }
            periodSeconds: 10
            timeoutSeconds: 5
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-{{ $name }} }
        - name: files
          projected:
            defaultMode: 0440
            sources:
              # A Secret has no directories. The first entry provides the settings and blocks, and the second the keys.
              - secret: { name: {{ $name }} }
              - secret:
                  name: {{ $name }}
                  items:
                    - { key: cert.pem, path: msp/signcerts/cert.pem }
                    - { key: key.pem, path: msp/keystore/key.pem }
                    - { key: ca.crt, path: tls/ca.crt }
                    - { key: client.crt, path: tls/client.crt }
                    - { key: client.key, path: tls/client.key }
{{- end }}
