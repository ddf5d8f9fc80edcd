//! Reads `orderer.yaml` and `ORDERER_*` into one checked [`Config`].
//!
//! ```text
//! locate ──► crate `settings`, using the table in `keys` ──► assemble ──► Config
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`keys`] | the table of all keys: path, kind, default |
//! | [`locate`] | finds the file |
//! | [`cluster`] | settings for messages between orderers |
//! | [`metrics`] | how metrics are exposed |
//! | `retention` | which blocks stay on disk, and where the rest are archived |
//! | `fabric_volume` | the directories on a volume that is shared with Fabric |
//! | `assemble` | builds [`Config`], and checks relations between keys |
//!
//! Names, defaults and empty values follow Fabric (`docs/spec/behaviour.md` §10.1, §10.2, `docs/spec/dropin.md` §1.1).
//! Unlike in Fabric, environment variables work without their section in the file; admin and operations listen on
//! loopback by default; a REST body is limited to 1 MiB by default; and a mistyped key is reported with its line and a
//! suggestion.

mod assemble;
pub mod cluster;
pub(crate) mod fabric_volume;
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

use ::settings::{SettingsError, Values};

pub use self::metrics::{MetricsProvider, Statsd, StatsdNetwork};
pub use ::settings::kind::go_duration;
pub use ::settings::{
    CertificatePair, Effective, Environment, Keepalive, Limits, Listen, Origin, Problem, ServerTls,
    environment,
};
pub use cluster::{Backoff, ClusterListener, ClusterSettings, Consensus, Replication};
pub use fabric_volume::FabricVolume;
pub(crate) use locate::FILE_FLAG;
pub use locate::locate;
pub use retention::{ArchiveLocation, Cloud, Window};

/// An error loading the [`Config`]. The process exits with status 1.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error(
        "no orderer.yaml found; searched in {}. Set FABRIC_CFG_PATH to the directory that contains it, or run \
         `orderer quickstart` to start a network without a config file",
        joined(.searched)
    )]
    NotFound {
        /// The searched folders, in order.
        searched: Vec<PathBuf>,
    },
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error("environment variable {name} is '{value}'; {expected}")]
    Variable {
        name: &'static str,
        value: String,
        expected: &'static str,
    },
    #[error(
        "{} has the log of a volume that Ordain has taken over, but FileLedger.Location has no such volume. If you have \
         imported a backup there, empty that directory, and import it again with the node's settings and {}=take-over",
        .0.display(),
        fabric_volume::TAKEOVER_VARIABLE
    )]
    MixedLayout(PathBuf),
}

fn joined(paths: &[PathBuf]) -> String {
    let shown: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
    shown.join(", ")
}

/// The validated settings from `orderer.yaml` and the `ORDERER_*` variables.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The file that was read.
    pub file: PathBuf,
    pub general: General,
    /// Section `FileLedger`.
    pub ledger: FileLedger,
    pub consensus: Consensus,
    /// Set if the directories in `ledger` and `consensus` are below a Fabric orderer's, or if a hand-back will move them there.
    pub fabric: Option<FabricVolume>,
    pub admin: Admin,
    pub operations: Operations,
    pub metrics: MetricsProvider,
    /// Section `ChannelParticipation`.
    pub participation: ChannelParticipation,
    pub debug: Debug,
    /// All keys with their values, without secrets.
    pub effective: Vec<Effective>,
    /// Warnings, such as ignored keys or disabled TLS.
    pub warnings: Vec<String>,
}

/// Section `General`: the listener for clients and the node's identity.
#[derive(Clone, Debug, PartialEq)]
pub struct General {
    /// Listen address for Broadcast and Deliver. Default `127.0.0.1:7050`.
    pub listen: Listen,
    /// TLS config of the general listener; `None` means plaintext.
    pub tls: Option<ServerTls>,
    /// HTTP/2 keepalive of the general listener. Defaults: clients may ping once per 60 s, idle clients are pinged
    /// every 2 h, and the ping timeout is 20 s.
    pub keepalive: Keepalive,
    /// TLS handshake timeout. Default 5 s.
    pub connection_timeout: Duration,
    /// Largest gRPC message, in bytes. Default 100 MiB.
    pub recv_bytes_max: usize,
    /// A config block of the system channel. Set only under `BootstrapMethod: file`.
    pub bootstrap_file: Option<PathBuf>,
    /// Folder with this node's certificate and key. Default `msp` beside the file.
    pub local_msp_dir: PathBuf,
    /// MSP id of this node's organisation. Default `SampleOrg`.
    pub local_msp_id: String,
    /// Where the signing key is stored.
    pub bccsp: Bccsp,
    /// Settings for the request timestamp and certificate expiry checks.
    pub authentication: Authentication,
    /// The meaning of SUCCESS for a Broadcast client. Default [`Acknowledge::Accepted`].
    pub acknowledge: Acknowledge,
    /// Per-client rate limit, or `None` if clients are not limited.
    pub throttling: Option<Throttling>,
    /// Limits of each listener. Defaults: 10,000 connections, 1024 handshakes, 1024 calls per connection, 10 s to
    /// receive the request headers.
    pub limits: Limits,
    /// Stops intake before a disk is full. If `None`, intake stops only when a disk is full.
    pub disk_guard: Option<DiskGuard>,
    /// How often TLS files are checked for changes. If `None`, they are reloaded only on SIGHUP. Default 10 s.
    pub cert_reload_interval: Option<Duration>,
    /// How long an envelope waits for a leader before it is rejected. If `None`, this is derived from the channel's
    /// election timeout.
    pub leader_wait: Option<Duration>,
    /// Cuts a batch before its timeout if no block is in flight. Off by default.
    pub cut_when_idle: bool,
    /// With `cut_when_idle`, the minimum time between two blocks that are not full. Default 0.
    pub min_cut_interval: Duration,
    /// Section `Cluster`: connections to other orderers.
    pub cluster: ClusterSettings,
    /// Section `Tracing`, or `None` if no endpoint is set.
    pub tracing: Option<Tracing>,
}

/// Section `General.Tracing`: traces of sampled envelopes.
#[derive(Clone, Debug, PartialEq)]
pub struct Tracing {
    /// The URL (`http://HOST:PORT/PATH`) of a collector that accepts JSON-encoded OTLP over HTTP. The default path is
    /// `/v1/traces`.
    pub endpoint: http::Uri,
    /// Fraction of envelopes to sample, from 0 to 1. Default 0.01.
    pub sample_ratio: f64,
}

/// Section `General.Throttling`, present only if `Rate` is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Throttling {
    /// Total envelopes per second, divided equally among the clients. Always positive.
    pub rate: u64,
    /// A client that is idle for this long loses its share. Default 5 s.
    pub inactivity_timeout: Duration,
}

/// Section `General.DiskGuard`, present only if `MinFree` is above 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskGuard {
    /// Intake stops when any file system that holds this node's data has fewer free bytes than this. Default 100 MB.
    pub min_free_bytes: u64,
    /// Intake resumes when all file systems have this many free bytes. Default 1.5 times the minimum.
    pub resume_free_bytes: u64,
    /// How often free space is checked. Default 1 s.
    pub interval: Duration,
}

/// Location of the signing key (`General.BCCSP`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bccsp {
    /// The hash family, `SHA2` or `SHA3`.
    pub hash: String,
    /// The security level in bits, 256 or 384.
    pub security_bits: u32,
    /// Folder containing the private keys. If `None`, `<LocalMSPDir>/keystore` is used.
    pub key_store: Option<PathBuf>,
    /// The token that stores the key when `Default` is `PKCS11`. No key file is used in that case.
    pub pkcs11: Option<hsm::Pkcs11Config>,
}

/// Settings for the request timestamp and certificate expiry checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authentication {
    /// How much a Deliver request's timestamp may differ from this node's time. Default 15 min.
    pub time_window: Duration,
    /// Accept expired enrolment certificates, to repair a channel. Default false.
    pub no_expiration_checks: bool,
    /// Channels whose requests need no valid creator. Default none.
    pub public_channels: Vec<String>,
    /// Sign blocks that their channel rejects, to repair the channel. Default false.
    pub sign_when_refused: bool,
}

/// When Broadcast responds with SUCCESS. The metadata `x-acknowledge` overrides this per stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acknowledge {
    /// Once the envelope is synced to this node's disk, or is committed.
    #[default]
    Accepted,
    /// Once the envelope's block is durable on this node and committed by the quorum.
    Committed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileLedger {
    /// Data folder, created at start.
    pub location: PathBuf,
    /// Bytes of blocks read per second to detect corruption; 0 disables the check. Default 1 MB.
    pub check_rate: u64,
    /// Size at which a segment file is closed. Default 64 MB.
    pub segment_bytes: u64,
    /// The range of each channel's blocks to keep on disk. If `None`, all blocks are kept.
    pub retain: Option<Window>,
    pub archive: Option<ArchiveLocation>,
}

/// Section `Admin`: the listener for the channel participation API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admin {
    /// Default `127.0.0.1:9443`.
    pub listen: Listen,
    /// With TLS, a verified client certificate is required.
    pub tls: Option<ServerTls>,
    /// Whether the operator states that only administrators can reach the address.
    pub is_firewalled: bool,
}

/// Section `Operations`: the listener for health probes, the logging spec and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operations {
    /// Default `127.0.0.1:0`, a free port.
    pub listen: Listen,
    /// With TLS, client certificates are verified if presented. If `None`, access is unauthenticated.
    pub tls: Option<ServerTls>,
}

/// Section `ChannelParticipation`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelParticipation {
    /// If false, the admin listener refuses every request.
    pub is_enabled: bool,
    /// Largest REST request body, in bytes. Default 100 MiB; Fabric's 1 MiB would let one organisation prevent joins.
    pub request_body_bytes_max: usize,
}

/// Section `Debug`: folders for copies of requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Debug {
    /// Folder for copies of Broadcast envelopes, or `None` to save no copies.
    pub broadcast_trace: Option<PathBuf>,
    /// Folder for copies of Deliver requests, or `None` to save no copies.
    pub deliver_trace: Option<PathBuf>,
}

impl Config {
    /// Reads `file` and the `ORDERER_*` variables of `environment`, which take precedence, and checks everything.
    pub fn read(file: &Path, environment: &Environment) -> Result<Self, ConfigError> {
        let text = input::file::read_to_string(file).map_err(|source| SettingsError::Unreadable {
            file: file.to_owned(),
            source,
        })?;
        let (mut config, values) = Self::parse_with_values(file, &text, environment)?;
        fabric_volume::select_layout(&mut config, &values, environment)?;
        config
            .warnings
            .extend(locate::location_warning(file, environment));
        // The image sets this variable. Only its own settings file has an address that is reachable from outside.
        if environment.get("ORDAIN_CONTAINER").is_some()
            && values.origin("General.ListenAddress") == Origin::Default
        {
            let warning = "General.ListenAddress is not set, so the node listens only on the container's loopback \
                 address; to accept other clients, set it to 0.0.0.0";
            config.warnings.push(warning.to_owned());
        }
        if let Err(error) = sdk::connection::dial::Proxy::from_variables(environment) {
            let warning = format!("connections to other orderers ignore HTTPS_PROXY, because {error}");
            config.warnings.push(warning);
        }
        config.warnings.extend(config.local_access_warning());
        Ok(config)
    }

    /// Returns a warning if listeners rely on identifying local clients, and this system cannot.
    fn local_access_warning(&self) -> Option<String> {
        let is_admin_local = self.admin.tls.is_none() && self.admin.listen.is_loopback();
        let sections = [
            (is_admin_local && self.participation.is_enabled).then_some("Admin.TLS"),
            self.operations.tls.is_none().then_some("Operations.TLS"),
        ];
        http_server::access::lookup_warning(&sections.into_iter().flatten().collect::<Vec<_>>())
    }

    /// Like [`read`](Self::read), but takes the file's text, and ignores the data directory's layout. `file` appears in
    /// messages, and relative paths are resolved against its folder.
    pub fn parse(file: &Path, text: &str, environment: &Environment) -> Result<Self, ConfigError> {
        Self::parse_with_values(file, text, environment).map(|(config, _)| config)
    }

    fn parse_with_values(
        file: &Path,
        text: &str,
        environment: &Environment,
    ) -> Result<(Self, Values), ConfigError> {
        let mut key_variables = environment.clone();
        key_variables.remove(fabric_volume::TAKEOVER_VARIABLE);
        key_variables.remove(fabric_volume::VERSION_VARIABLE);
        let values = keys::TABLE.read(file, text, &key_variables)?;
        let invalid = |problems| SettingsError::invalid(file, problems);
        let config = assemble::config(file, &values, environment).map_err(invalid)?;
        Ok((config, values))
    }
}
