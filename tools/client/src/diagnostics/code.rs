//! Stable finding codes, and the advice for each.

use serde::Serialize;

use crate::consenters::NEW_VIEW_ADVICE;

pub(super) const CERTIFICATE_RENEWAL: &str = "run ordain crypto renew FILE on the machine that has the CA \
    key to issue a new certificate for the SAME \
     key. The node reloads a TLS certificate automatically, but needs a restart for its enrolment certificate. \
     A certificate with a new key must be added to the channels before \
     the node restarts: run ordain config rotate. If the CA expires too, run ordain crypto renew --ca instead. \
     With your own CA, run ordain crypto renew --csr. With Fabric CA or cryptogen, see \
    docs/operating/migrate-routine.md#renew-certificates";

const TUNING: &str = "if Fabric peers use this network, see docs/operating/migrate-tune.md";

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident $(=> $advice:expr)?,)*) => {
        /// The condition that a finding reports. JSON shows the name in snake case, so a variant must never be renamed.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
        #[serde(rename_all = "snake_case")]
        #[non_exhaustive]
        pub enum Code {
            $($(#[$doc])* $name,)*
            /// A reason code reported by a node's `/readyz` endpoint.
            #[serde(untagged)]
            Reported(String),
        }

        impl Code {
            /// Returns the advice for this code, or `None` if the advice always depends on the specific case.
            pub fn advice(&self) -> Option<&'static str> {
                match self {
                    $($(Self::$name => Some($advice),)?)*
                    _ => None,
                }
            }
        }
    };
}

codes! {
    /// The check passed.
    Ok,
    /// The settings file is missing or invalid, or a setting has an invalid value.
    InvalidSetting => "correct the setting, then run orderer config check; docs/operating/configuration.md explains the keys",
    /// A setting has no effect, is unknown or is unsafe.
    SuspiciousSetting => "correct the setting unless it is intended; docs/operating/configuration.md explains the keys",
    /// A file cannot be read.
    FileUnreadable => "check that the file exists and that this user can read it: ls -l FILE",
    /// A certificate or key file has invalid content.
    InvalidCertificateFile => "replace the file with a certificate or key in PEM format; docs/operating/configuration.md explains the keys",
    /// A TLS key does not belong to its certificate.
    KeyMismatch => "install a matching certificate and key; to check, compare the output of openssl x509 \
        -in CERT -noout \
         -pubkey and openssl pkey -in KEY -pubout",
    /// The keystore has no key for the enrolment certificate.
    SigningKeyMissing => "copy the certificate's private key to the keystore directory, or copy the matching \
        certificate to signcerts",
    /// The HSM cannot sign, or its token label is ambiguous.
    HsmFailing => "check the token and General.BCCSP.PKCS11; docs/operating/configuration.md explains the keys",
    /// Other users can read a private key.
    KeyFileExposed => "restrict the key to its owner (chmod 600 FILE), and check who had access",
    /// A certificate has expired, expires soon or is not valid yet.
    CertificateValidity => CERTIFICATE_RENEWAL,
    /// A server certificate has no subjectAltName.
    CertificateWithoutNames => "reissue the certificate for the same key, with the host names that clients \
        and orderers connect to \
         (openssl: subjectAltName = DNS:..., IP:...)",
    /// A directory cannot be created or written.
    FolderUnusable => "make sure that the path is a directory owned by the node's user: chown -R USER DIR",
    /// A data directory holds the files of another implementation.
    ForeignData => "import the data as the message describes, or use another directory",
    /// A file system has little free space.
    DiskLow => "free some space or enlarge the file system; docs/operating/runbooks.md lists what may be deleted",
    /// The block archive is misconfigured, unreachable or incomplete.
    ArchiveUnusable => "see docs/operating/retention.md",
    /// The host of a listener cannot be resolved.
    AddressUnresolved => "correct the address, or check the DNS configuration",
    /// The node cannot listen on an address.
    CannotListen => "specify an address of this machine (ip addr), and a port that this user may bind (above 1023)",
    /// A process already listens on a port of the node.
    PortInUse => "stop that process, or configure the node to use another port",
    /// The command lacks threads or file descriptors.
    ResourceLimit => "check this user's resource limits: ulimit -a",
    /// A node does not respond.
    NodeUnreachable => "check that the process is running. If it is not, check its log, and run orderer \
        doctor on that machine. \
         If it is, check the addresses of its operations and admin listeners and this client's TLS options \
         (--ca, --client-cert, --client-key)",
    /// The channels of a node cannot be listed.
    AdminUnreachable => "specify the node's admin listener: pass --admin, or set admin (and admin_tls) in \
        the connection file",
    /// The operations listener of a node does not respond.
    OperationsUnreachable => "specify the node's operations listener: the admin listener does not report \
        disk, certificate or clock status",
    /// The clocks of the machines are out of sync.
    ClockSkew => "check time synchronisation on both hosts: timedatectl, chronyc tracking",
    /// Nodes run different versions of Ordain, or of Fabric.
    VersionSkew => "finish the upgrade, one node at a time",
    /// Some nodes run Fabric, and others run Ordain.
    MixedImplementations => "docs/operating/compatibility.md lists the supported releases and the differences",
    /// No node has the channel.
    ChannelMissing,
    /// Several nodes order the same solo channel.
    SoloOnSeveralNodes => "keep the channel on one node. On the other nodes, export its blocks (orderer \
        ledger export) and remove \
         it (ordain channel remove). To use multiple nodes, run ordain config migrate-to-raft afterwards",
    /// No node serves the channel from block 0.
    HistoryIncomplete,
    /// The config of a channel cannot be fetched or read.
    ConfigUnavailable => "specify the admin listener of a node that orders the channel (--admin, or admin and admin_tls in the \
         connection file), or an identity that may read the channel",
    /// The consenters in a channel config cannot be decoded.
    InvalidConfig => "correct the config with a config update: ordain config",
    /// A policy names an MSP that the channel does not have.
    UnknownOrganisation,
    /// An orderer organisation's `Writers` policy lets its peers write, or its users sign blocks.
    WideWriters,
    /// The envelope size limit is too small for a config update.
    SizeLimitTooLow => "raise the limit with ordain config set-batch --absolute-bytes. If that update is \
        rejected as too large, \
         the config can no longer be changed, and you must create a new channel",
    /// A BFT view change may exceed the message size limit.
    NewViewTooLarge => NEW_VIEW_ADVICE,
    /// Too few consenters are reachable.
    QuorumLost => "repair enough of the consenters above to restore the quorum",
    /// One more failure stops the channel.
    QuorumAtRisk => "the channel orders only while all remaining consenters vote; repair the unavailable consenters first",
    /// A BFT channel has fewer than four consenters, so it tolerates no faulty one.
    TooFewConsenters => "add consenters until the channel has at least four: docs/operating/nodes.md",
    /// A client with this connection file depends on one node.
    NoFailover => "set \"genesis\" in the connection file, and run ordain config fetch --refresh as a user who may \
        write beside that block. If the identity may not read the channel, list more nodes under \"orderers\"",
    /// A consenter has an invalid address or TLS certificate in the config.
    InvalidConsenter,
    /// A consenter's TLS certificate in the config has expired or expires soon.
    ConsenterCertificateExpiry,
    /// A consenter does not accept connections.
    ConsenterUnreachable => "check that the orderer is running (if not, check its log), that it is \
        listening on that port, and that \
         the port is open in the firewall",
    /// A consenter's address does not serve TLS.
    ConsenterWithoutTls => "the address must be the node's TLS listener for other orderers: General.ListenPort with \
         General.TLS.Enabled, or General.Cluster.ListenPort",
    /// A consenter's TLS key differs from the key in the config.
    ConsenterKeyMismatch,
    /// A BFT consenter's identity is invalid or differs from the config.
    ConsenterIdentityMismatch,
    /// The channel does not accept this node's block signatures.
    SignerRejected => "set General.LocalMSPID and LocalMSPDir to an orderer organisation of the channel; add a new \
         organisation to the channel first: ordain config add-org orderer",
    /// This node's cluster client certificate cannot be loaded.
    ClientCertificateUnusable => "set General.Cluster.ClientCertificate and ClientPrivateKey to a valid certificate and key; \
         if they are unset, check General.TLS.Certificate and PrivateKey",
    /// A consenter refuses the client certificate.
    ClientCertificateRejected => "use a certificate issued by a CA of the channel's orderer organisations, and check that the node's \
         General.Cluster.RootCAs still lists those CAs",
    /// A consenter presents an expired TLS certificate.
    ServerCertificateExpired => "install a renewed certificate for the SAME key and send SIGHUP to the \
        node; no config update is needed",
    /// A consenter's TLS certificate is not valid for its host.
    ServerCertificateWrongHost => "issue the node a certificate with that host among its names (SAN), or change its host in the config: \
         ordain config replace-consenter",
    /// The channel does not trust the CA of a consenter's TLS certificate.
    ServerCertificateUntrusted => "use a certificate from a CA that the channel trusts, or add the new CA to the channel: ordain config set-org-msp",
    /// A consenter's TLS certificate is invalid for another reason.
    ServerCertificateInvalid => "issue the node a new TLS certificate for the same key, usable for servers and clients, and send it SIGHUP",
    /// A setting of the agent is suspicious or invalid.
    AgentSetting => "see docs/services/settings.md for a description of each key",
    /// The agent's account key cannot be read.
    AccountKeyUnusable,
    /// The agent's connection file is invalid or incomplete.
    InvalidConnectionFile => "correct the file; docs/services/settings.md explains each key",
    /// The connection file lists only one orderer.
    SingleOrderer => "list all orderers of the channel under \"orderers\"; a channel that holds real money needs several orderers",
    /// An orderer delivers no blocks to the agent.
    OrdererUnreachable,
    /// The orderers have pruned blocks that the agent needs.
    BlocksPruned,
    /// A guard or partner does not accept connections.
    PeerUnreachable => "check that the remote agent is running (Channel.ListenAddress) and that each agent \
        trusts the other's \
         CA (Channel.TLS.RootCAs). A running agent also trusts the channel's CAs, which this check does not use",
    /// The agent does not respond.
    AgentUnreachable => "start the agent with ordain-agent, and check its log",
    /// An organisation given with `--leaving` is not a voter.
    UnknownVoter => "run ordain-agent resolutions voters to list the voters",
    /// Without the leaving voters, escrow contracts cannot pay out.
    EscrowAtRisk => "remove these organisations from the voters first, and keep them in the channel with their agents \
         running until ordain-agent escrow show ASSET no longer shows a pending list",
    /// A certificate, revocation list, policy or field in a channel config would not pass the intake check. It is a problem if upgraded Fabric peers are known to reject it.
    UnsafeConfigEntry => "check that the channel's Fabric peers have committed the config block, and replace the entry before \
        you upgrade them: ordain config set-org-msp, set-policy, rotate or diff",
    /// No identity of an organisation is valid.
    OrganisationLockedOut => "remove the list with ordain config diff. If the organisation can no longer sign, the other \
        organisations must remove it and add it again",
    /// The settings of an MSP invalidate the identities of one of its CAs.
    CaUnusable => "correct the MSP directory, and run ordain config set-org-msp",
    /// A channel's in-flight or batch limit is reached under the current load.
    ThroughputLimited,
    /// The administrator that commands sign as is revoked, invalid or without a key.
    AdministratorUnusable => "restore the identity, or use another administrator: pass its connection file with -c, or its \
        MSP directory with --sign-as. To appoint a successor, see docs/operating/users.md#replace-an-administrator",
    /// A channel has Fabric's default timeouts, or longer ones.
    SlowDefaults => TUNING,
    /// The other nodes have pruned blocks that only one node still serves.
    SingleCopy => "run ordain backup, and keep that node's data; set FileLedger.Archive before you prune more blocks: \
        docs/operating/retention.md",
    /// The connection file's identity is revoked.
    IdentityRevoked => "use the current copy of the organisation's directory, or set identity.msp to another user",
    /// An address that the channel publishes for peers is unreachable, or its node only follows.
    EndpointUnusable => "start the node and make it a consenter, or have its organisation withdraw the address: ordain config \
        set-endpoints. See docs/operating/nodes.md#gateways-and-followers",
}
