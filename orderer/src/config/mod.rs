//! Reads `orderer.yaml` and `ORDERER_*` into one checked [`Config`].
//!
//! ```text
//! locate ──► crate `settings`, by the table in `keys` ──► assemble ──► Config
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`keys`] | the table of all keys: path, kind, default |
//! | [`locate`] | finds the file |
//! | [`cluster`] | settings for messages between orderers |
//! | [`metrics`] | how metrics are exposed |
//! | `retention` | which blocks stay on the disk, and where the others go |
//! | `assemble` | builds [`Config`], and checks relations between keys |
//!
//! Names, defaults and empty values are the reference's (`docs/spec/behaviour.md` §10.1, §10.2, `docs/spec/dropin.md` §1.1).
//! Unlike there, environment variables work without their section in the file; admin and operations listen on loopback by
//! default; a REST body may have 1 MiB by default; and a mistyped key is reported with its line and the likely one.

mod assemble;
pub mod cluster;
pub mod keys;
mod locate;
pub mod metrics;
mod retention;

#[cfg(test)]
mod sample;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::time::Duration;

use ::settings::SettingsError;

pub use self::metrics::{MetricsProvider, Statsd, StatsdNetwork};
pub use ::settings::kind::go_duration;
pub use ::settings::{
    CertificatePair, Effective, Environment, Keepalive, Limits, Listen, Origin, Problem, ServerTls,
    environment,
};
pub use cluster::{Backoff, ClusterListener, ClusterSettings, Consensus, Replication};
pub(crate) use locate::FILE_FLAG;
pub use locate::locate;
pub use retention::{ArchiveLocation, Cloud, Window};

/// Why there is no [`Config`]. Ends the process with exit status 1.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error(
        "no orderer.yaml found; searched in {}. Set FABRIC_CFG_PATH to the folder that holds it, \
         or try `orderer quickstart` for a network that needs no file",
        joined(.searched)
    )]
    NotFound {
        /// The searched folders, in order.
        searched: Vec<PathBuf>,
    },
    #[error(transparent)]
    Settings(#[from] SettingsError),
}

fn joined(paths: &[PathBuf]) -> String {
    let shown: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
    shown.join(", ")
}

/// All settings of `orderer.yaml` and `ORDERER_*`, checked.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The file that was read.
    pub file: PathBuf,
    pub general: General,
    /// Section `FileLedger`.
    pub ledger: FileLedger,
    pub consensus: Consensus,
    pub admin: Admin,
    pub operations: Operations,
    pub metrics: MetricsProvider,
    /// Section `ChannelParticipation`.
    pub participation: ChannelParticipation,
    pub debug: Debug,
    /// All keys with their values, without secrets.
    pub effective: Vec<Effective>,
    /// Warnings: keys without effect, TLS that is off.
    pub warnings: Vec<String>,
}

/// Section `General`: the listener for clients and the node's identity.
#[derive(Clone, Debug, PartialEq)]
pub struct General {
    /// Address of Broadcast and Deliver. Default `127.0.0.1:7050`.
    pub listen: Listen,
    /// TLS of that listener; none: plain text.
    pub tls: Option<ServerTls>,
    /// HTTP/2 pings of that listener. Defaults: at most one in 60 s from clients, one in 2 h to idle ones, an answer
    /// within 20 s.
    pub keepalive: Keepalive,
    /// Time for a TLS handshake. Default 5 s.
    pub connection_timeout: Duration,
    /// Largest gRPC message, in bytes. Default 100 MiB.
    pub recv_bytes_max: usize,
    /// Folder with this node's certificate and key. Default `msp` beside the file.
    pub local_msp_dir: PathBuf,
    /// Its organisation. Default `SampleOrg`.
    pub local_msp_id: String,
    /// The store of the signing key.
    pub bccsp: Bccsp,
    /// Checks on the age of requests and identities.
    pub authentication: Authentication,
    /// What SUCCESS means to a Broadcast client. Default [`Acknowledge::Accepted`].
    pub acknowledge: Acknowledge,
    /// Limits the rate of each client; none: no limit.
    pub throttling: Option<Throttling>,
    /// Limits of each listener. Defaults: 10,000 connections, 1024 handshakes, 1024 calls on a connection, 10 s for a
    /// head.
    pub limits: Limits,
    /// Stops intake before a disk is full; none: only when it is full.
    pub disk_guard: Option<DiskGuard>,
    /// How often TLS files are checked for changes; none: only on SIGHUP. Default 10 s.
    pub cert_reload_interval: Option<Duration>,
    /// How long an envelope waits for a leader before it is refused; none: by the channel's election timeout.
    pub leader_wait: Option<Duration>,
    /// A batch does not wait for its timeout while no block is in flight. Off by default.
    pub cut_when_idle: bool,
    /// Section `Cluster`: connections to other orderers.
    pub cluster: ClusterSettings,
    /// Section `Tracing`; none without an endpoint.
    pub tracing: Option<Tracing>,
}

/// Section `General.Tracing`: traces of sampled envelopes.
#[derive(Clone, Debug, PartialEq)]
pub struct Tracing {
    /// `http://HOST:PORT/PATH` of a collector for OTLP over HTTP in JSON; the default path is `/v1/traces`.
    pub endpoint: http::Uri,
    /// Share of sampled envelopes, 0 to 1. Default 0.01.
    pub sample_ratio: f64,
}

/// Section `General.Throttling` with a `Rate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Throttling {
    /// Envelopes a second from all clients together, divided equally among them; above 0.
    pub rate: u64,
    /// A client without envelopes for this time loses its share. Default 5 s.
    pub inactivity_timeout: Duration,
}

/// Section `General.DiskGuard` with a `MinFree` above 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskGuard {
    /// Intake stops when a file system with data of this node has fewer free bytes. Default 100 MB.
    pub min_free_bytes: u64,
    /// Intake resumes when all have this many. Default half as much again as the least.
    pub resume_free_bytes: u64,
    /// How often free space is checked. Default 1 s.
    pub interval: Duration,
}

/// Where the signing key is (`General.BCCSP`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bccsp {
    /// `SHA2` or `SHA3`.
    pub hash: String,
    /// 256 or 384.
    pub security_bits: u32,
    /// Folder with private keys; none: `<LocalMSPDir>/keystore`.
    pub key_store: Option<PathBuf>,
    /// With `Default: PKCS11`: the token that has the key. No file is used then.
    pub pkcs11: Option<sdk::pkcs11::Pkcs11Config>,
}

/// Checks on the age of requests and identities.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authentication {
    /// How much a Deliver request's timestamp may differ from this node's time. Default 15 min.
    pub time_window: Duration,
    /// Accept expired enrolment certificates, to repair a channel. Default false.
    pub no_expiration_checks: bool,
}

/// When Broadcast answers SUCCESS; also the default of each stream (metadata `x-acknowledge` overrides it).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acknowledge {
    /// Once its chain has accepted the envelope, as in the reference.
    #[default]
    Accepted,
    /// Once its block is durable on this node and committed by the quorum.
    Committed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileLedger {
    /// Data folder, created at start.
    pub location: PathBuf,
    /// How many bytes of blocks are read a second to find damage; 0: none. Default 1 MB.
    pub check_rate: u64,
    /// Size at which a file of blocks is closed. Default 64 MB.
    pub segment_bytes: u64,
    /// The blocks of each channel that stay on the disk; none: all.
    pub retain: Option<Window>,
    pub archive: Option<ArchiveLocation>,
}

/// Section `Admin`: the listener of the channel participation API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admin {
    /// Default `127.0.0.1:9443`.
    pub listen: Listen,
    /// With TLS a verified client certificate is required; none: open to everybody who reaches it.
    pub tls: Option<ServerTls>,
}

/// Section `Operations`: the listener of probes, logging spec and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operations {
    /// Default `127.0.0.1:0`, a free port.
    pub listen: Listen,
    /// With TLS client certificates are verified if there are any; none: open to everybody who reaches it.
    pub tls: Option<ServerTls>,
}

/// Section `ChannelParticipation`. The API is always on, whatever `Enabled` says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelParticipation {
    /// Largest REST request body, in bytes. Default 1 MiB.
    pub request_body_bytes_max: usize,
}

/// Section `Debug`: folders for copies of requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Debug {
    /// Copies of envelopes to Broadcast; none: no copies.
    pub broadcast_trace: Option<PathBuf>,
    /// Copies of requests to Deliver; none: no copies.
    pub deliver_trace: Option<PathBuf>,
}

impl Config {
    /// Reads `file` and the `ORDERER_*` variables of `environment`, which take precedence, and checks everything.
    pub fn read(file: &Path, environment: &Environment) -> Result<Self, ConfigError> {
        let text = ::settings::pasted::read_to_string(file).map_err(|source| SettingsError::Unreadable {
            file: file.to_owned(),
            source,
        })?;
        let mut config = Self::parse(file, &text, environment)?;
        config.warnings.extend(locate::elsewhere(file, environment));
        Ok(config)
    }

    /// As [`read`](Self::read), with the text of the file. `file` appears in messages, and relative paths start from
    /// its folder.
    pub fn parse(file: &Path, text: &str, environment: &Environment) -> Result<Self, ConfigError> {
        let values = keys::TABLE.read(file, text, environment)?;
        let invalid = |problems| SettingsError::invalid(file, problems).into();
        assemble::config(file, &values).map_err(invalid)
    }
}
