# The nodes are NAME-0, NAME-1, ..., where NAME is the release name. Each needs a Secret with the node's name
# (docs/operating/kubernetes.md).
nodes: 3

image:
  # Built from packaging/Dockerfile.
  repository: ordain
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# MSP ID of the organisation that runs the nodes.
mspId: OrdererMSP

# A pod is ready only if it is a member of all of these channels or, if the list is empty, of at least one channel.
channels: []

# RollingUpdate: the coordinator restarts the pods one at a time, each only if every channel keeps its quorum.
# OnDelete: an upgrade restarts nothing, and you delete the pods yourself.
updateStrategy: RollingUpdate

# The image of the coordinator and of the upgrade check. The default is the nodes' image.
coordinatorImage: ""

# 0 forbids evictions. Any other number allows the eviction of one ready pod at a time, and of every unready pod. The default is 1
# for three or more nodes, otherwise 0.
maxUnavailable: null

# Stops all nodes and mounts each volume in an idle pod NAME-maintenance-N, for commands such as `orderer ledger accept-copy`.
maintenance: false

# The Secrets of each node, named NODE + suffix, and the names of their entries.
secrets:
  identity:
    suffix: ""
    certificate: cert.pem
    # May be absent if the key is in an HSM.
    key: key.pem
    # The TLS certificates of the administrators and of the node. The admin listener admits only these.
    admins: admins.crt
  tls:
    # For cert-manager: -tls, tls.crt, tls.key.
    suffix: ""
    certificate: server.crt
    key: server.key
    ca: ca.crt

# Also runs an agent, NAME-agent-0, with the files in the Secret NAME-agent. It has the nodes' `storage`, `resources` and `service`.
agent: false

# Additional settings, as environment variables (docs/operating/configuration.md).
settings: {}
#  FABRIC_LOGGING_SPEC: info
#  AWS_REGION: eu-central-1

# Added to the node's container and pod, in Kubernetes syntax: for archive credentials, or an HSM's library and PIN.
extraEnv: []
envFrom: []
extraVolumes: []
extraVolumeMounts: []
initContainers: []
podLabels: {}
podAnnotations: {}

serviceAccount:
  create: false
  # The default is the release's name if `create` is true, otherwise the namespace's default account.
  name: ""
  annotations: {}

# Storage for each node's blocks and Raft log. Synced writes must be durable.
storage:
  size: 20Gi
  # Defaults to the cluster's default storage class.
  className: ""

resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    # Covers 1,000 idle Raft channels with small blocks, or 32 busy BFT channels; see docs/operating/production.md.
    memory: 4Gi

# Each node has its own Service, because clients select nodes themselves.
service:
  # Use LoadBalancer or NodePort for clients outside the cluster. These types publish only the client port.
  type: ClusterIP
  annotations: {}

metrics:
  # Namespaces besides the release's own whose pods may read /metrics.
  namespaces: []
  podMonitor:
    # For the Prometheus Operator.
    enabled: false
    interval: 15s
    labels: {}

nodeSelector: {}
tolerations: []

# Applied in addition to the default spread across hosts. The chart fills in `labelSelector`.
topologySpreadConstraints: []
#  - { topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: DoNotSchedule }
