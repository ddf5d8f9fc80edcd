# Settings of an ordering node. This file lists every key with its default value.
#
# Eight keys differ from their defaults so that a packaged node finds its files. They are marked "packaged".
# Every key has an environment variable that overrides it: for example, General.ListenPort is ORDERER_GENERAL_LISTENPORT.
# In a variable, write a list as [a, b]. A key without a value is unset.
# See docs/operating/configuration.md for value formats and relative paths.

# The listener for clients. Other orderers also use it, unless Cluster configures a separate listener.
General:
  # The default is loopback, so that the node is not exposed by accident. Use 0.0.0.0 for all interfaces.
  ListenAddress: 127.0.0.1
  ListenPort: 7050

  TLS:
    # Enable TLS in production. Without it, anyone on the network path can read and modify the traffic.
    Enabled: false
    # packaged: this node's TLS files are in the directory tls next to this file.
    PrivateKey: tls/server.key
    Certificate: tls/server.crt
    # CAs that this node trusts when it connects to other orderers.
    RootCAs: [tls/ca.crt]
    # Whether clients must present a certificate issued by ClientRootCAs or by an organisation of a channel.
    ClientAuthRequired: false
    ClientRootCAs: []
    # Validates certificates as of this long ago, to regain access after they have expired.
    TLSHandshakeTimeShift: 0s

  # Keepalive pings on idle connections.
  Keepalive:
    # A client that pings more often than this is disconnected.
    ServerMinInterval: 60s
    # The node pings a connection that has been idle for ServerInterval, and closes it after ServerTimeout without a response.
    ServerInterval: 2h
    ServerTimeout: 20s

  # Backoff between attempts to reconnect to an orderer that has been unreachable for some time. If any of these keys
  # is set, the others default to 1s, 1.6 and 2m.
  Backoff:
    BaseDelay: 0s
    Multiplier: 0
    MaxDelay: 0s

  # Timeout for a TLS handshake.
  ConnectionTimeout: 5s

  # Maximum size of an incoming gRPC message, in bytes. It must exceed every channel's AbsoluteMaxBytes.
  MaxRecvMsgSize: 104857600
  # No effect: a block is sent regardless of its size.
  MaxSendMsgSize: 104857600

  # Maximum number of envelopes per second from all clients together; 0 means unlimited. Active clients, identified by
  # their TLS certificates, get equal shares, and a client that exceeds its share is delayed. A client is no longer
  # active after InactivityTimeout without a request.
  Throttling:
    Rate: 0
    InactivityTimeout: 5s

  # Limits that apply to each listener separately.
  Limits:
    # Maximum number of connections. An excess connection receives an error and is closed.
    Connections: 10000
    # Maximum number of concurrent TLS handshakes. Further connections wait.
    Handshakes: 1024
    # Maximum number of concurrent calls on one connection. Clients queue further calls.
    StreamsPerConnection: 1024
    # Timeout for receiving the headers of a request.
    HeaderTime: 10s

  # Stops accepting envelopes before one of the node's disks is full.
  DiskGuard:
    # Intake stops when the free space falls below this value. 0 disables the guard.
    MinFree: 100 MB
    # Intake resumes when the free space reaches this value. Default: 1.5 times MinFree.
    ResumeFree:
    # How often the free space is checked.
    Interval: 1s

  # How often TLS certificate, key and CA files are checked for changes. With 0, they are reloaded only on SIGHUP.
  CertReloadInterval: 10s

  Broadcast:
    # When SUCCESS is returned: "accepted" once the envelope is accepted for ordering, or "committed" once its block is
    # durable and committed by a quorum. Each stream can override this setting.
    Acknowledge: accepted
    # How long an envelope waits while there is no leader. Default: 1.5 election timeouts, at most 5 s.
    LeaderWait:
    # Whether to cut a block immediately when no other block is in flight, instead of waiting for BatchTimeout.
    CutWhenIdle: false

  # Exports traces of individual envelopes to an OpenTelemetry collector. Disabled unless Endpoint is set.
  Tracing:
    # The collector's OTLP/HTTP endpoint, for example http://127.0.0.1:4318
    Endpoint:
    # The fraction of envelopes that are traced, from 0 to 1.
    SampleRatio: 0.01

  # Communication with the other orderers.
  Cluster:
    # Capacity of the send queue for each orderer, in messages.
    SendBufferSize: 100
    # The TLS client certificate and key for connections to other orderers. Default: the files in General.TLS.
    ClientCertificate:
    ClientPrivateKey:
    # A separate listener for other orderers. Set all four keys, or none to share the client listener.
    ListenPort: 0
    ListenAddress:
    ServerCertificate:
    ServerPrivateKey:
    # CAs to trust for other orderers, in addition to the TLS CAs in the channel configs.
    RootCAs: []
    # Timeouts for establishing a connection and for a call.
    DialTimeout: 5s
    RPCTimeout: 7s
    # Fetching blocks from other orderers: the buffer size in bytes, the timeout for one response, and the delay
    # after a failure.
    ReplicationBufferSize: 20971520
    ReplicationPullTimeout: 5s
    ReplicationRetryTimeout: 5s
    # No effect: the node retries until it has fetched the missing blocks.
    ReplicationMaxRetries: 12
    # No effect. Accepted for compatibility with older files.
    ReplicationBackgroundRefreshInterval:
    # No effect: blocks are fetched from several orderers, and every block is verified.
    ReplicationPolicy: consensus
    # How long before a certificate expires the node starts to log warnings.
    CertExpirationWarningThreshold: 168h
    TLSHandshakeTimeShift: 0s

  # Channels are joined through the admin listener, so only "none" is supported. The next three keys have no effect.
  BootstrapMethod: none
  BootstrapFile:
  GenesisMethod:
  GenesisFile:

  # The node's MSP directory, with its certificate in signcerts and its key in keystore, and its organisation's MSP ID.
  LocalMSPDir: msp
  LocalMSPID: SampleOrg

  # No effect: these keys configure Go's profiler.
  Profile:
    Enabled: false
    Address: 0.0.0.0:6060

  # Where the signing key is stored: SW for a file, or PKCS11 for an HSM (see docs/operating/hsm.md).
  BCCSP:
    Default: SW
    SW:
      Hash: SHA2
      Security: 256
      FileKeyStore:
        # Default: the directory keystore in LocalMSPDir.
        KeyStore:
    PKCS11:
      # The vendor's PKCS#11 library, and the label of the token.
      Library:
      Label:
      # Prefer reading the PIN from a file: {File: path}.
      Pin:
      # The key's CKA_ID, if the key cannot be found from the certificate. KeyIds is a list of SKI and ID pairs.
      AltID:
      KeyIds:
      # The remaining PKCS11 keys have no effect.
      Hash:
      Security: 0
      SoftwareVerify: false
      Immutable: false
      FileKeyStore:
        KeyStore:

  Authentication:
    # Maximum difference between the timestamp of a Deliver request and this node's clock.
    TimeWindow: 15m
    # Set to true to accept identities with expired certificates while you repair a channel.
    NoExpirationChecks: false

# Block storage. The directory and its parents are created at startup.
FileLedger:
  # packaged
  Location: /var/hyperledger/production/orderer
  # No effect.
  Prefix:
  # Bytes per second that the background scan reads to detect corrupt blocks. 0 disables the scan.
  CheckRate: 1 MB
  # A block file is closed when it reaches this size. Only closed files are archived and pruned.
  SegmentSize: 64 MB
  # The minimum that each channel keeps on disk, such as 30d, 500 GB or 100000 blocks. Default: all blocks.
  Retain:
  # The archive that stores closed block files and serves pruned blocks: a directory, or s3://, gs:// or az://
  # followed by BUCKET/PREFIX. See docs/operating/retention.md.
  Archive:

# If set, every request is written to a separate file in these directories. Use only for debugging.
Debug:
  BroadcastTraceDir:
  DeliverTraceDir:

# The HTTP listener for monitoring: /healthz, /readyz, /version, /metrics and /logspec.
Operations:
  # packaged. If this key is unset, the node picks a free port on 127.0.0.1 and logs it.
  ListenAddress: 127.0.0.1:8443
  TLS:
    Enabled: false
    PrivateKey:
    Certificate:
    RootCAs: []
    # If true, all routes require a client certificate. If false, only /metrics, /logspec and /readyz?verbose do.
    ClientAuthRequired: false
    ClientRootCAs: []
    TLSHandshakeTimeShift: 0s

# "prometheus" serves /metrics, "statsd" sends to the address below, and "disabled" exports nothing.
Metrics:
  Provider: disabled
  Statsd:
    Network: udp
    Address: 127.0.0.1:8125
    WriteInterval: 30s
    Prefix:

# The REST API for joining, listing, updating and removing channels.
Admin:
  ListenAddress: 127.0.0.1:9443
  TLS:
    Enabled: false
    PrivateKey:
    Certificate:
    RootCAs: []
    # packaged. This must be true if TLS is enabled, because any client of this listener can remove channels.
    ClientAuthRequired: true
    ClientRootCAs: []
    TLSHandshakeTimeShift: 0s

ChannelParticipation:
  # No effect: the API is always enabled.
  Enabled:
  # Maximum size of a request. It must be large enough for a config block.
  MaxRequestBodySize: 1 MB

# The Raft log and its checkpoints. WALDir records this node's votes, so put it on a disk that honours fsync, and
# never restore it from an old copy.
Consensus:
  # packaged
  WALDir: /var/hyperledger/production/orderer/etcdraft/wal
  SnapDir: /var/hyperledger/production/orderer/etcdraft/snapshot
  # After this long without a leader, the node asks the other orderers whether it has been removed.
  EvictionSuspicion: 10m
  # Overrides the TickInterval of every channel on this node. Default: each channel's own value.
  TickIntervalOverride:
