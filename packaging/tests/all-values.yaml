# Enables every optional part of the chart.
nodes: 4
agent: true
channels: [mychannel, other]
service: { type: LoadBalancer }
metrics: { namespaces: [monitoring], podMonitor: { enabled: true } }
secrets:
  tls: { suffix: -tls, certificate: tls.crt, key: tls.key }
settings:
  ORDERER_GENERAL_MAXRECVMSGSIZE: 104857600
  ORDERER_GENERAL_TRACING_SAMPLERATIO: 0.25
  ORDERER_FILELEDGER_ARCHIVE: s3://blocks/$(POD)
  ORDERER_GENERAL_BCCSP_DEFAULT: PKCS11
  ORDERER_GENERAL_BCCSP_PKCS11_LIBRARY: /opt/hsm/pkcs11.so
  ORDERER_GENERAL_BCCSP_PKCS11_LABEL: $(POD)
  AWS_REGION: eu-central-1
extraEnv:
  - name: ORDERER_GENERAL_BCCSP_PKCS11_PIN
    valueFrom: { secretKeyRef: { name: hsm, key: pin } }
envFrom:
  - secretRef: { name: archive }
extraVolumes:
  - { name: hsm, emptyDir: {} }
extraVolumeMounts:
  - { name: hsm, mountPath: /opt/hsm }
initContainers:
  - name: hsm
    image: registry.example.com/hsm-client
    command: [cp, /usr/lib/pkcs11.so, /opt/hsm/]
    volumeMounts: [{ name: hsm, mountPath: /opt/hsm }]
podLabels: { team: ledger, app.kubernetes.io/name: overridden }
podAnnotations: { example.com/owner: ledger }
serviceAccount: { create: true, annotations: { example.com/role: archive } }
topologySpreadConstraints:
  - { topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: DoNotSchedule }
