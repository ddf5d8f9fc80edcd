# Settings of an ordering node: every key there is, with the value it has when it is left out.
#
# Eight keys differ from that default, so that a packaged node finds its files; they are marked "packaged".
# Each key can be set from the environment instead, which wins: General.ListenPort is ORDERER_GENERAL_LISTENPORT,
# a list is written [a, b]. Where nothing stands behind a key, nothing is set.
# docs/operating/configuration.md says how values are written and what relative paths are relative to.

# The listener for clients and, unless Cluster gives them one of their own, for the other orderers.
General:
  # Loopback, so that nothing is open by accident; 0.0.0.0 for every interface.
  ListenAddress: 127.0.0.1
  ListenPort: 7050

  TLS:
    # Production needs true. Without TLS anyone on the path reads and changes what clients send.
    Enabled: false
    # packaged: the three files of this node, in a folder tls beside this file.
    PrivateKey: tls/server.key
    Certificate: tls/server.crt
    # Whom this node trusts when it dials other orderers.
    RootCAs: [tls/ca.crt]
    # Whether a client must show a certificate that one of ClientRootCAs or of the channels' organisations issued.
    ClientAuthRequired: false
    ClientRootCAs: []
    # Sets the clock of handshakes back, to get in once more after certificates have expired.
    TLSHandshakeTimeShift: 0s

  # Pings on idle connections.
  Keepalive:
    # A client that pings more often than this is sent away.
    ServerMinInterval: 60s
    # This node pings after so much silence, and hangs up if no answer comes within the timeout.
    ServerInterval: 2h
    ServerTimeout: 20s

  # Pauses between attempts to reach another orderer that has been gone for a while: the first, the factor by which
  # they grow, the longest. If one is set, the others are 1s, 1.6 and 2m.
  Backoff:
    BaseDelay: 0s
    Multiplier: 0
    MaxDelay: 0s

  # The longest that a TLS handshake may take.
  ConnectionTimeout: 5s

  # The largest gRPC message that is taken, in bytes. Above AbsoluteMaxBytes of every channel.
  MaxRecvMsgSize: 104857600
  # Without effect: a block is sent whatever its size.
  MaxSendMsgSize: 104857600

  # Envelopes a second that this node takes of all clients together; 0 for no limit. Those that are active, told apart
  # by their TLS certificates, have equal shares; whoever is above its share waits. One that has been silent for the
  # timeout has no share.
  Throttling:
    Rate: 0
    InactivityTimeout: 5s

  # What each listener lets in.
  Limits:
    # Connections. One more is told so and closed.
    Connections: 10000
    # Handshakes under way; further connections wait.
    Handshakes: 1024
    # Calls under way on one connection; clients wait with any more.
    StreamsPerConnection: 1024
    # How long a client may take for the head of a request that it has begun.
    HeaderTime: 10s

  # Intake stops before a disk with data of this node is full.
  DiskGuard:
    # Below this much room; 0 for no guard.
    MinFree: 100 MB
    # It goes on with this much. Nothing: half as much again as the least.
    ResumeFree:
    # How often the disks are looked at.
    Interval: 1s

  # How often the files of certificates, keys and authorities are looked at for changes; 0: only on SIGHUP.
  CertReloadInterval: 10s

  Broadcast:
    # What SUCCESS means: "accepted" once the envelope is taken for ordering, "committed" once its block is durable
    # and a majority has it. A stream may ask for either.
    Acknowledge: accepted
    # How long an envelope waits while nobody leads. Nothing: one and a half election timeouts, 5 s at most.
    LeaderWait:
    # Whether a block is cut at once when no other is in flight, and not after the channel's BatchTimeout.
    CutWhenIdle: false

  # The way of single envelopes, told to an OpenTelemetry collector. Nothing: told to nobody.
  Tracing:
    # OTLP over HTTP, for example http://127.0.0.1:4318
    Endpoint:
    # The share of envelopes that is followed, 0 to 1.
    SampleRatio: 0.01

  # This node among the orderers of its channels.
  Cluster:
    # Messages to one other orderer that may wait.
    SendBufferSize: 100
    # What this node shows to the others; nothing: the pair of General.TLS.
    ClientCertificate:
    ClientPrivateKey:
    # A listener for the other orderers alone: all four, or none for the one above.
    ListenPort: 0
    ListenAddress:
    ServerCertificate:
    ServerPrivateKey:
    # Whom this node trusts among them, beside the TLS authorities that the channels name.
    RootCAs: []
    # Longest for a connection, and for a call.
    DialTimeout: 5s
    RPCTimeout: 7s
    # Fetching blocks from others: bytes that may wait in memory, longest for one answer, pause after a failure,
    # attempts at one orderer before the next, and "consensus" or "simple" for whose word is taken.
    ReplicationBufferSize: 20971520
    ReplicationPullTimeout: 5s
    ReplicationRetryTimeout: 5s
    # Without effect: blocks that are missing are asked for until they are there.
    ReplicationMaxRetries: 12
    # Without effect; older files have it.
    ReplicationBackgroundRefreshInterval:
    # Without effect: blocks are fetched from several orderers and each is verified.
    ReplicationPolicy: consensus
    # Warnings begin so long before a certificate expires.
    CertExpirationWarningThreshold: 168h
    TLSHandshakeTimeShift: 0s

  # Channels are joined through the admin listener. "none" is all that is left; the three below have no effect.
  BootstrapMethod: none
  BootstrapFile:
  GenesisMethod:
  GenesisFile:

  # The node's signing certificate and key (folders signcerts and keystore in it), and its organisation.
  LocalMSPDir: msp
  LocalMSPID: SampleOrg

  # Without effect: these are profiles of a Go program.
  Profile:
    Enabled: false
    Address: 0.0.0.0:6060

  # Where and how the signing key is held. SW: in a file. PKCS11: in an HSM (docs/operating/hsm.md).
  BCCSP:
    Default: SW
    SW:
      Hash: SHA2
      Security: 256
      FileKeyStore:
        # Nothing: keystore in LocalMSPDir.
        KeyStore:
    PKCS11:
      # The vendor's library, and the label of the token.
      Library:
      Label:
      # Better from a file: {File: path}.
      Pin:
      # The CKA_ID of the key, if it is not found by the certificate; or a list of SKI and ID.
      AltID:
      KeyIds:
      # Without effect, as all below.
      Hash:
      Security: 0
      SoftwareVerify: false
      Immutable: false
      FileKeyStore:
        KeyStore:

  Authentication:
    # How far the time in a request to deliver may be from this node's clock.
    TimeWindow: 15m
    # true lets identities with expired certificates in, to repair a channel.
    NoExpirationChecks: false

# Where blocks are kept. Made at the start, with the folders above it.
FileLedger:
  # packaged
  Location: /var/hyperledger/production/orderer
  # Without effect.
  Prefix:
  # How many bytes of blocks are read a second to find damage on the disk; 0: none.
  CheckRate: 1 MB
  # A file of blocks is closed at this size. Only closed files are archived and pruned.
  SegmentSize: 64 MB
  # How much of each channel stays on the disk at least: 30d, 500 GB or 100000 blocks. Empty: everything.
  Retain:
  # Where closed files are copied to, and pruned blocks are served from: a folder, or s3://, gs:// or
  # az://BUCKET/PREFIX. See docs/operating/retention.md.
  Archive:

# Every request is written to a file of its own in these folders. For finding mistakes only.
Debug:
  BroadcastTraceDir:
  DeliverTraceDir:

# HTTP for supervision: /healthz, /version, /metrics, /logspec.
Operations:
  # packaged; without it a free port of 127.0.0.1 is taken, which the log names.
  ListenAddress: 127.0.0.1:8443
  TLS:
    Enabled: false
    PrivateKey:
    Certificate:
    RootCAs: []
    # true asks everybody for a certificate; false only those who want /metrics and /logspec.
    ClientAuthRequired: false
    ClientRootCAs: []
    TLSHandshakeTimeShift: 0s

# "prometheus" is fetched from /metrics, "statsd" is sent to the address below, "disabled" is neither.
Metrics:
  Provider: disabled
  Statsd:
    Network: udp
    Address: 127.0.0.1:8125
    WriteInterval: 30s
    Prefix:

# The REST interface through which channels are joined, listed, updated and removed.
Admin:
  ListenAddress: 127.0.0.1:9443
  TLS:
    Enabled: false
    PrivateKey:
    Certificate:
    RootCAs: []
    # packaged: TLS without it is refused, since whoever reaches this listener may remove channels.
    ClientAuthRequired: true
    ClientRootCAs: []
    TLSHandshakeTimeShift: 0s

ChannelParticipation:
  # Without effect: the interface is always there.
  Enabled:
  # The largest request: a config block must fit.
  MaxRequestBodySize: 1 MB

# The raft log and its checkpoints. What this node has promised to the others is in WALDir: put it on a disk that
# keeps what it has synced, and never restore an old copy of it.
Consensus:
  # packaged
  WALDir: /var/hyperledger/production/orderer/etcdraft/wal
  SnapDir: /var/hyperledger/production/orderer/etcdraft/snapshot
  # A node that has heard of no leader for so long asks the others whether it was removed.
  EvictionSuspicion: 10m
  # Overrides TickInterval of every channel, on this node. Nothing: as the channels say.
  TickIntervalOverride:
