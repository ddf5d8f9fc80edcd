# Settings of an ordering node. This file lists every key with its default value.
#
# Eight keys differ from their defaults so that a packaged node finds its files. They are marked "packaged".
# Every key has an environment variable that overrides it: for example, General.ListenPort is ORDERER_GENERAL_LISTENPORT.
# In a variable, write a list as [a, b]. A key without a value is unset.
# See docs/operating/configuration.md for value formats and relative paths.

# The listener for clients. Other orderers also use it, unless Cluster configures a separate listener.
General:
  # The listen address. The default is loopback, so that the node is not exposed by accident.
  # Use 0.0.0.0 for all interfaces.
  ListenAddress: 127.0.0.1
  # The listen port.
  ListenPort: 7050

  TLS:
    # Enable TLS in production. Without it, anyone on the network path can read and modify the traffic.
    Enabled: false
    # The PEM file with the listener's private key.
    # packaged: this node's TLS files are in the directory tls next to this file.
    PrivateKey: tls/server.key
    # The PEM file with the listener's certificate.
    Certificate: tls/server.crt
    # CAs that this node trusts when it connects to other orderers.
    RootCAs: [tls/ca.crt]
    # Whether clients must present a certificate issued by ClientRootCAs or by an organisation of a channel.
    ClientAuthRequired: false
    # CAs of client certificates, in addition to the TLS CAs in the channel configs.
    ClientRootCAs: []
    # Validates certificates with the clock shifted back by this duration, to regain access after they have expired.
    TLSHandshakeTimeShift: 0s

  # Keepalive pings on idle connections.
  Keepalive:
    # A client that pings more often than this is disconnected.
    ServerMinInterval: 60s
    # The node pings a connection that has been idle for this long.
    ServerInterval: 2h
    # The node closes the connection if a ping gets no response within this time.
    ServerTimeout: 20s

  # Backoff between attempts to reconnect to an orderer that has been unreachable for some time. A value of 0 selects
  # the default: 1s, 1.6 and 2m. If all three have these values, delays are capped at 5s.
  Backoff:
    # The first delay.
    BaseDelay: 0s
    # The factor by which the delay grows after each failure.
    Multiplier: 0
    # The longest delay.
    MaxDelay: 0s

  # Timeout for a TLS handshake.
  ConnectionTimeout: 5s

  # Maximum size of an incoming gRPC message, in bytes. It must exceed every channel's AbsoluteMaxBytes by 1 KiB. Other
  # consenters may send larger messages if a channel config allows them.
  MaxRecvMsgSize: 104857600
  # No effect: a block is sent regardless of its size.
  MaxSendMsgSize: 104857600
  # No effect: see Limits.StreamsPerConnection.
  MaxConcurrentStreams:

  # Limits the rate of envelopes. Active clients, identified by their TLS certificates, get equal shares,
  # and a client that exceeds its share is delayed.
  Throttling:
    # Maximum number of envelopes per second from all clients together. 0 means unlimited.
    Rate: 0
    # A client is no longer active after this long without a request.
    InactivityTimeout: 5s

  # Limits that apply to each listener separately.
  Limits:
    # Maximum number of connections. An excess connection receives an error and is closed.
    Connections: 10000
    # Maximum number of concurrent TLS handshakes. Further connections wait.
    Handshakes: 1024
    # Maximum number of concurrent calls on one connection. Clients queue further calls.
    # Below the default, it must cover the channels shared with another orderer.
    StreamsPerConnection: 1024
    # Timeout for receiving the headers of a request.
    HeaderTime: 10s
    # No effect. Accepted for compatibility with Fabric's files.
    DeliverSeekTimeout:
    # No effect. Accepted for compatibility with Fabric's files.
    Concurrency:
      DeliverPreAuth:
      DeliverService:
      DeliverHeaderService:
      ClusterReplication:
      BroadcastService:
      BroadcastPreAuth:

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
    # When SUCCESS is returned: "accepted" once the envelope is on this node's disk and, on Raft, held by a second
    # node, or "committed" once its block is durable and committed by a quorum. Each stream can override this setting.
    Acknowledge: accepted
    # How long an envelope waits while there is no leader. Default: 5 s, or 1.5 election timeouts if that is less.
    LeaderWait:
    # Whether to cut a block as soon as the leader is idle, instead of waiting for BatchTimeout. Use it only if no
    # channel has Fabric peers, because more blocks make their private data expire sooner.
    CutWhenIdle: false
    # With CutWhenIdle, the minimum time between two blocks that are not full. At most BatchTimeout applies, or
    # RequestBatchMaxInterval on BFT.
    MinCutInterval: 0s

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
    # The TLS client certificate for connections to other orderers. Default: General.TLS.Certificate.
    ClientCertificate:
    # The private key of ClientCertificate. Default: General.TLS.PrivateKey.
    ClientPrivateKey:
    # The port of a separate listener for other orderers. Set ListenPort, ListenAddress, ServerCertificate and
    # ServerPrivateKey together, or none of them to share the client listener.
    ListenPort: 0
    # The address of the separate listener.
    ListenAddress:
    # The certificate of the separate listener.
    ServerCertificate:
    # The private key of the separate listener.
    ServerPrivateKey:
    # CAs to trust for other orderers, in addition to the TLS CAs in the channel configs.
    RootCAs: []
    # Timeout for establishing a connection to one address, after the name lookup.
    DialTimeout: 5s
    # Timeout for a call.
    RPCTimeout: 7s
    # Size of the buffer for blocks that are fetched from other orderers.
    ReplicationBufferSize: 20971520
    # Timeout for one response while blocks are fetched.
    ReplicationPullTimeout: 5s
    # Delay after a failure to fetch blocks.
    ReplicationRetryTimeout: 5s
    # No effect: the node retries until it has fetched the missing blocks.
    ReplicationMaxRetries: 12
    # No effect. Accepted for compatibility with older files.
    ReplicationBackgroundRefreshInterval:
    # No effect: blocks are fetched from several orderers, and every block is verified.
    ReplicationPolicy: consensus
    # How long before a certificate expires the node starts to log warnings.
    CertExpirationWarningThreshold: 168h
    # Validates the certificates of other orderers with the clock shifted back by this duration.
    TLSHandshakeTimeShift: 0s

  # "none": channels are joined through the admin listener. "file": a new node starts a system channel from BootstrapFile.
  BootstrapMethod:
  # The genesis block or the newest config block of the system channel.
  BootstrapFile:
  # Applies if BootstrapMethod is empty. If both are empty, the method is "none".
  GenesisMethod:
  # Applies if BootstrapFile is empty.
  GenesisFile: genesisblock

  # The node's MSP directory, with its certificate in signcerts and its key in keystore.
  LocalMSPDir: msp
  # The MSP ID of the node's organisation.
  LocalMSPID: SampleOrg

  # No effect: these keys configure Go's profiler.
  Profile:
    Enabled: false
    Address: 0.0.0.0:6060

  # The node's signing key.
  BCCSP:
    # Where the key is stored: SW for a file, or PKCS11 for an HSM (see docs/operating/hsm.md).
    Default: SW
    SW:
      # The hash family: SHA2 or SHA3.
      Hash: SHA2
      # The security level in bits: 256 or 384.
      Security: 256
      FileKeyStore:
        # The directory that contains the key. Default: the directory keystore in LocalMSPDir.
        KeyStore:
    PKCS11:
      # The vendor's PKCS#11 library.
      Library:
      # The label of the token.
      Label:
      # The PIN of the token. Prefer reading it from a file: {File: path}.
      Pin:
      # The key's CKA_ID, if the key cannot be found from the certificate.
      AltID:
      # A list of SKI and ID pairs that map certificates to CKA_IDs.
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
    # Channels that are deliberately public: their requests need only satisfy the policies, without a valid identity.
    PublicChannels: []
    # Set to true to sign blocks even if their channel refuses the identity of this node. Peers reject these blocks.
    SignWhenRefused: false

# Block storage. The directory and its parents are created at startup.
FileLedger:
  # The directory of the ledgers.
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

# Writes every request to a separate file. Use only for debugging.
Debug:
  # The directory for Broadcast requests.
  BroadcastTraceDir:
  # The directory for Deliver requests.
  DeliverTraceDir:

# The HTTP listener for monitoring: /healthz, /readyz, /version, /metrics and /logspec.
Operations:
  # The listen address. With port 0, the node picks a free port and logs it.
  # packaged
  ListenAddress: 127.0.0.1:8443
  TLS:
    # Enables TLS.
    Enabled: false
    # The PEM file with the listener's private key.
    PrivateKey:
    # The PEM file with the listener's certificate.
    Certificate:
    # CAs of the listener's certificate.
    RootCAs: []
    # If true, all routes require a client certificate. If false, only /metrics, /logspec and /readyz?verbose do.
    ClientAuthRequired: false
    # CAs of the client certificates.
    ClientRootCAs: []
    # Validates certificates with the clock shifted back by this duration.
    TLSHandshakeTimeShift: 0s

# Metrics export.
Metrics:
  # "prometheus" serves /metrics, "statsd" sends to Statsd.Address, and "disabled" exports nothing.
  Provider: disabled
  Statsd:
    # The transport protocol.
    Network: udp
    # The address of the StatsD server.
    Address: 127.0.0.1:8125
    # How often metrics are sent.
    WriteInterval: 30s
    # A prefix for all metric names.
    Prefix:

# The REST API for joining, listing, updating and removing channels.
Admin:
  # The listen address. On loopback and without TLS, only the node's user and root are served.
  # Another address needs TLS, or the variable ORDAIN_ADMIN_FIREWALLED=true.
  ListenAddress: 127.0.0.1:9443
  TLS:
    # Enables TLS.
    Enabled: false
    # The PEM file with the listener's private key.
    PrivateKey:
    # The PEM file with the listener's certificate.
    Certificate:
    # CAs of the listener's certificate.
    RootCAs: []
    # Must be true if TLS is enabled, because any client of this listener can remove channels.
    # packaged
    ClientAuthRequired: true
    # The certificates of the administrators. A CA in this list admits every certificate that it has issued.
    ClientRootCAs: []
    # Validates certificates with the clock shifted back by this duration.
    TLSHandshakeTimeShift: 0s

ChannelParticipation:
  # If false, the admin listener responds to every request with status 503, as in Fabric 2.5.
  Enabled: true
  # Maximum size of a request. It must be large enough for a config block.
  MaxRequestBodySize: 100 MB

# The Raft log and its checkpoints. WALDir records this node's votes and pending envelopes, so put it on a disk that
# honours fsync, and never restore it from an old copy.
Consensus:
  # The directory of the write-ahead log.
  # packaged
  WALDir: /var/hyperledger/production/orderer/etcdraft/wal
  # The directory of the checkpoints.
  SnapDir: /var/hyperledger/production/orderer/etcdraft/snapshot
  # After this long without a leader, the node asks the other orderers whether it has been removed.
  EvictionSuspicion: 10m
  # Overrides the TickInterval of every channel on this node. Default: each channel's own value.
  TickIntervalOverride:
