//! The stable codes of findings, and the advice for each.

use serde::Serialize;

use crate::consenters::NEW_VIEW_ADVICE;

pub(super) const CERTIFICATE_RENEWAL: &str = "ordain crypto renew FILE makes a new one for the SAME key, where the key of its authority is; the node reads it by \
        itself. One with another key must be put into the channels before the node restarts: ordain config rotate";

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident $(=> $advice:expr)?,)*) => {
        /// The condition that a finding reports. JSON shows the name in snake case, so a variant must never be renamed.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
        #[serde(rename_all = "snake_case")]
        #[non_exhaustive]
        pub enum Code {
            $($(#[$doc])* $name,)*
            /// The code of a reason in a node's `/readyz`.
            #[serde(untagged)]
            Reported(String),
        }

        impl Code {
            /// The next step; `None` if it always depends on the case.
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
    InvalidSetting => "correct it, then orderer config check; docs/operating/configuration.md explains the keys",
    /// A setting has no effect, is unknown or is unsafe.
    SuspiciousSetting => "correct it unless it is intended; docs/operating/configuration.md explains the keys",
    /// A file cannot be read.
    FileUnreadable => "check that the file exists and that this user can read it: ls -l FILE",
    /// A certificate or key file has invalid content.
    InvalidCertificateFile => "replace it with a certificate or key in PEM format; docs/operating/configuration.md explains the keys",
    /// A TLS key does not belong to its certificate.
    KeyMismatch => "put certificate and key of one pair there; compare: openssl x509 -in CERT -noout -pubkey, openssl pkey -in KEY \
        -pubout",
    /// The keystore has no key for the enrolment certificate.
    SigningKeyMissing => "put the key that belongs to the certificate into the keystore folder, or the certificate of that key into \
        signcerts",
    /// The HSM cannot sign, or its token label is ambiguous.
    HsmFailing => "check the token and General.BCCSP.PKCS11; docs/operating/configuration.md explains the keys",
    /// Other users can read a private key.
    KeyFileExposed => "restrict the key to its owner (chmod 600 FILE), and check who had access",
    /// A certificate has expired, expires soon or is not valid yet.
    CertificateValidity => CERTIFICATE_RENEWAL,
    /// A server certificate has no subjectAltName.
    CertificateWithoutNames => "have it issued again for the same key, with the names that clients and orderers dial (openssl: subjectAltName = \
        DNS:..., IP:...)",
    /// A folder cannot be created or written.
    FolderUnusable => "make it a folder that belongs to the node's user: chown -R USER FOLDER",
    /// A data folder holds the files of another implementation.
    ForeignData => "import the data as the message describes, or use another folder",
    /// A file system has little free space.
    DiskLow => "free some space or enlarge the file system; docs/operating/operations.md lists what may be deleted",
    /// The block archive is misconfigured, unreachable or incomplete.
    ArchiveUnusable => "see docs/operating/retention.md",
    /// The host of a listener cannot be resolved.
    AddressUnresolved => "correct the address, or the name service",
    /// The node cannot listen on an address.
    CannotListen => "give an address of this machine (ip addr), and a port that this user may have (above 1023)",
    /// A process already listens on a port of the node.
    PortInUse => "end that process, or give the node another port",
    /// The command lacks threads or file descriptors.
    ResourceLimit => "see the limits of this user: ulimit -a",
    /// A node does not respond.
    NodeUnreachable => "is the process running there? Its log says why it ended; orderer doctor, run there, says whether it \
        would start. If it runs: are these the addresses of its operations and admin listeners, and may \
        this client call them (--ca, --client-cert, --client-key)?",
    /// The channels of a node cannot be listed.
    AdminUnreachable => "give its admin listener: --admin, or admin (and admin_tls) in the connection file",
    /// The operations listener of a node does not respond.
    OperationsUnreachable => "give the operations listener of the node: the admin listener has no data on disks, certificates \
        and clocks",
    /// Clocks differ.
    ClockSkew => "check the time service on both: timedatectl, chronyc tracking",
    /// Nodes run different versions.
    VersionSkew => "finish the upgrade, one node at a time",
    /// No node has the channel.
    ChannelMissing,
    /// Several nodes order the same solo channel.
    SoloOnSeveralNodes => "keep it on one node. On the others save its blocks (orderer ledger export) and remove it (ordain channel remove). \
        For several nodes, run ordain config migrate-to-raft afterwards",
    /// No node serves the channel from block 0.
    HistoryIncomplete,
    /// The config of a channel cannot be fetched or read.
    ConfigUnavailable => "give the admin listener of a node that orders the channel (--admin, or admin and admin_tls in the connection \
        file), or the identity of somebody who may read it",
    /// The consenters in a channel config cannot be decoded.
    InvalidConfig => "correct it with a config update: ordain config",
    /// A policy names an MSP that the channel does not have.
    UnknownOrganisation,
    /// The envelope size limit is too small for a config update.
    SizeLimitTooLow => "ordain config set-batch --absolute-bytes. If that is refused for its size, the config can never change again: begin \
        a new channel",
    /// A BFT view change may exceed the message size limit.
    NewViewTooLarge => NEW_VIEW_ADVICE,
    /// Too few consenters are reachable.
    QuorumLost => "repair at least as many of the consenters above as are missing",
    /// One more failure stops the channel.
    QuorumAtRisk => "if one more fails, the channel stops: repair the missing ones first",
    /// A consenter has an invalid address or TLS certificate in the config.
    InvalidConsenter,
    /// A consenter's TLS certificate in the config has expired or expires soon.
    ConsenterCertificateExpiry,
    /// A consenter does not accept connections.
    ConsenterUnreachable => "is the orderer running there (its log says why it ended)? Does it listen on that port, and does no firewall \
        stand between?",
    /// A consenter's address does not serve TLS.
    ConsenterWithoutTls => "this must be its TLS listener for other orderers: General.ListenPort with General.TLS.Enabled, or \
        General.Cluster.ListenPort",
    /// A consenter's TLS key differs from the key in the config.
    ConsenterKeyMismatch,
    /// A BFT consenter's identity is invalid or differs from the config.
    ConsenterIdentityMismatch,
    /// The channel does not accept this node's block signatures.
    SignerRejected => "set General.LocalMSPID and LocalMSPDir to those of an orderer organisation of the channel; if it is a \
        new one, tell the channel first: ordain config add-org orderer",
    /// This node's cluster client certificate cannot be loaded.
    ClientCertificateUnusable => "correct General.Cluster.ClientCertificate and ClientPrivateKey, or General.TLS, first",
    /// A consenter refuses the client certificate.
    ClientCertificateRejected => "show one that an authority of the channel's orderer organisations has issued, and check that its \
        General.Cluster.RootCAs are still theirs",
    /// A consenter presents an expired TLS certificate.
    ServerCertificateExpired => "give the node a newer certificate for the SAME key, and send it SIGHUP: no config update is needed",
    /// A consenter's TLS certificate is not valid for its host.
    ServerCertificateWrongHost => "issue it a certificate that has that host among its names (SAN), or change the host that the config has for it: \
        ordain config replace-consenter",
    /// The channel does not trust the CA of a consenter's TLS certificate.
    ServerCertificateUntrusted => "use a certificate of an authority that the channel trusts, or add the new authority to the channel: \
        ordain config set-org-msp",
    /// A consenter's TLS certificate is invalid for another reason.
    ServerCertificateInvalid => "issue the node a new TLS certificate for the same key, usable for servers and clients, and send it SIGHUP",
    /// A setting of the agent is suspicious or invalid.
    AgentSetting => "docs/services/settings.md explains each key",
    /// The agent's account key cannot be read.
    AccountKeyUnusable,
    /// The agent's connection file is invalid or incomplete.
    InvalidConnectionFile => "correct the file; docs/services/settings.md explains each key",
    /// The connection file lists only one orderer.
    SingleOrderer => "list all orderers of the channel under \"orderers\"; a channel that holds real money needs several",
    /// An orderer delivers no blocks to the agent.
    OrdererUnreachable,
    /// The orderers have pruned blocks that the agent needs.
    BlocksPruned,
    /// A guard or partner does not accept connections.
    PeerUnreachable => "is that agent running (Channel.ListenAddress), and does each trust the other's authority \
        (Channel.TLS.RootCAs)? A running agent also trusts the channel's authorities, which this check does not know",
    /// The agent does not respond.
    AgentUnreachable => "start it with ordain-agent, and look at its log",
    /// The running agent reports a warning or problem in its status.
    AgentStatus,
    /// An organisation given with `--leaving` is not a voter.
    UnknownVoter => "ordain-agent resolutions voters shows who votes",
    /// Without the leaving voters, escrow contracts cannot pay out.
    EscrowAtRisk => "take them out of the voters first, and keep them in the channel and their agents running until ordain-agent escrow \
        show ASSET names no list",
}
