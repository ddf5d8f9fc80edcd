//! Settings for messages between orderers: `General.Cluster`, `General.Backoff`, `Consensus`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{CertificatePair, General, Listen, ServerTls};

/// Section `General.Cluster`, with defaults from `General.TLS` and `General.Backoff`.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterSettings {
    /// A separate listener for other orderers. If `None`, they use the general listener.
    pub listener: Option<ClusterListener>,
    /// Certificate for outgoing calls: `ClientCertificate` and `ClientPrivateKey`, or else the key pair of
    /// `General.TLS`. If `None`, the node cannot call other orderers.
    pub client: Option<CertificatePair>,
    /// PEM files of CAs for orderer certificates, in addition to the channels' CAs.
    pub root_cas: Vec<PathBuf>,
    /// Clock shift for outgoing handshakes: `Cluster.TLSHandshakeTimeShift` with a separate listener, otherwise the
    /// value in `General.TLS`. Default 0.
    pub handshake_time_shift: Duration,
    /// Maximum number of queued messages per channel, peer and kind. Default 100.
    pub send_buffer_messages: usize,
    /// Timeout for establishing an outgoing connection (TCP and TLS). Default 5 s.
    pub dial_timeout: Duration,
    /// How long a peer may leave a message unread before its stream is closed. Default 7 s.
    pub rpc_timeout: Duration,
    /// Settings for fetching blocks from other orderers.
    pub replication: Replication,
    /// How long before another orderer's certificate expires to start logging warnings. Default 168 h.
    pub certificate_warning_time: Duration,
    /// Section `General.Backoff`. The gRPC defaults apply if none of its keys is set.
    pub backoff: Backoff,
}

/// A listener for other orderers. It always requires client certificates.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterListener {
    /// `Cluster.ListenAddress` and `Cluster.ListenPort`.
    pub listen: Listen,
    /// `Cluster.ServerCertificate` and `Cluster.ServerPrivateKey`; the client CAs are `Cluster.RootCAs`.
    pub tls: ServerTls,
}

/// Settings for fetching blocks from other orderers (`General.Cluster.Replication*`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replication {
    /// Maximum size of received blocks that are not durable yet. Default 20 MiB.
    pub buffer_bytes: usize,
    /// Timeout for fetching one block. Default 5 s.
    pub pull_timeout: Duration,
    /// Delay before a failed source is retried. Default 5 s.
    pub retry_timeout: Duration,
}

/// Backoff between attempts to connect to a peer (`General.Backoff`). The first attempts use shorter delays
/// (`orderer::cluster`).
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Backoff {
    /// The initial delay. Default 1 s.
    pub base: Duration,
    /// Factor between consecutive delays, at least 1. Default 1.6.
    pub multiplier: f64,
    /// The maximum delay. Default 2 min.
    pub max: Duration,
}

impl Backoff {
    /// The defaults of gRPC and of Fabric's sample settings.
    pub(crate) const DEFAULT: Self = Self {
        base: Duration::from_secs(1),
        multiplier: 1.6,
        max: Duration::from_mins(2),
    };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consensus {
    /// Folder for the consenter's log, created at startup. Defaults to `etcdraft/wal` under `FileLedger.Location`.
    pub wal_dir: PathBuf,
    /// Folder for the consenter's checkpoints, created at startup. Defaults to `etcdraft/snapshot` under
    /// `FileLedger.Location`.
    pub snap_dir: PathBuf,
    /// How long a member without a leader waits before it asks whether it was removed. Default 10 min.
    pub eviction_suspicion: Duration,
    /// Overrides the heartbeat tick in all channel configs.
    pub tick_override: Option<Duration>,
}

impl General {
    /// Returns the server certificate presented to other orderers, whose public key identifies this node in a channel's
    /// config. `None` without TLS, in which case the node cannot participate in channels with several consenters.
    pub fn cluster_server_certificate(&self) -> Option<&Path> {
        self.cluster_server_tls().map(|tls| tls.certificate.as_path())
    }

    /// Returns the TLS config of the listener that other orderers call.
    pub fn cluster_server_tls(&self) -> Option<&ServerTls> {
        match &self.cluster.listener {
            Some(listener) => Some(&listener.tls),
            None => self.tls.as_ref(),
        }
    }

    /// Describes the missing settings, if any, that prevent this node from participating in channels with several
    /// consenters.
    pub fn missing_cluster_setting(&self) -> Option<&'static str> {
        if self.cluster_server_tls().is_none() {
            return Some(
                "General.TLS.Enabled is false and no separate cluster listener is configured \
                 (General.Cluster.ListenAddress, ListenPort, ServerCertificate, ServerPrivateKey): orderers \
                 authenticate each other by their TLS certificates",
            );
        }
        if self.cluster.client.is_none() {
            return Some(
                "General.Cluster.ClientCertificate and ClientPrivateKey are not set: orderers authenticate \
                 each other by their TLS certificates",
            );
        }
        None
    }
}
