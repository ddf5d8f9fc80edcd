//! Starts a node from its settings, and stops it.
//!
//! ```text
//! Config -> operations listener, which runs until exit
//!        -> identity, Cluster, Manager (all channels) -> gRPC listener -> routes -> Broadcast, Deliver, health
//!                                                     -> cluster listener, or the same one -> Step
//!                                                     -> admin listener -> channel participation
//! signal -> shutdown: health NOT_SERVING, intake, chains, streams, listeners
//! SIGHUP -> reload the TLS files
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `node` | [`Node`]: its parts, and the order in which they start and stop |
//! | `listeners`, [`routes`] | the listeners, and the services behind their gRPC methods |
//! | `peer_network` | gives the channels access to other orderers |
//! | `authorities` | TLS CAs from the channel configs |
//! | [`archive`] | the folder or bucket that stores old blocks |
//! | `gauges` | metrics that are read from the node |
//! | [`signals`], `running_node`, [`report`] | process signals and their handlers |
//! | [`shutdown`] | the shutdown sequence |
//! | [`operations`] | health, readiness, logging spec, metrics and version over HTTP |
//! | `reload`, [`tls_files`] | TLS files: reloading, and warnings |
//! | `key_rotation` | detects new keys in the files and switches to them |
//! | [`disk_guard`] | stops intake before a disk is full |
//! | `cache_sweep` | releases the cached blocks of quiet channels |
//! | `write_monitor` | transfers leadership while the node cannot write blocks |
//! | [`expiry`] | warns about expiring certificates |
//! | [`local_msp`], [`foreign`] | this node's identity; rejects the folders of a Fabric orderer |
//! | [`ownership`] | whether Fabric or Ordain may vote from a shared volume |
//! | [`file_modes`], [`open_files`] | file permissions and the open file limit |
//!
//! The binary handles settings, logging and exit codes.

pub mod archive;
mod authorities;
mod cache_sweep;
mod consenter_keys;
pub mod disk_guard;
pub mod expiry;
pub mod file_modes;
pub mod foreign;
mod gauges;
mod key_rotation;
mod listeners;
pub mod local_msp;
mod node;
pub mod open_files;
pub mod operations;
mod own_hosts;
pub mod ownership;
mod peer_network;
mod reload;
pub mod report;
pub mod routes;
mod running_node;
pub mod shutdown;
pub mod signals;
pub mod tls_files;
mod write_monitor;

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use cli::Failure;
use ledger::LedgerFactory;
use supervisor::TaskFailure;

use crate::LOGGER;
use crate::config::fabric_volume::Direction;
use crate::config::{Config, MetricsProvider};
use crate::metrics::Metrics;
use crate::multichannel::NodeContext;
use crate::multichannel::consenters::OpenLogError;
use crate::multichannel::manager::OpenError;
use crate::processor::cpu_budget::CORES;
use crate::tls::TlsError;
use foreign::ForeignError;
use local_msp::LocalMspError;
use operations::{Loggers, Operations};
use signals::Signals;

pub use http_server::{guarded, http2 as connections};
pub(crate) use listeners::admin_access;
pub use node::Node;

/// How long tasks may run after everything else has stopped.
const RUNTIME_STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// How long ledgers may take to close.
const WRITERS_STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the index may take to flush.
const INDEX_FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// How long startup waits for an unreachable HSM. Long enough that systemd's restart limit is never reached.
const HSM_WAIT_TIMEOUT: Duration = Duration::from_mins(5);
/// The initial and maximum delay between attempts. Cloud HSMs count each attempt against a quota.
const START_RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));

/// An error that prevents the node from starting, or stops it unexpectedly.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// Threads or signal handlers could not be set up.
    #[error("cannot start: {0}")]
    Runtime(std::io::Error),
    /// This node's certificate or key could not be loaded.
    #[error("{setting}: {0}", setting = .0.setting())]
    LocalMsp(#[from] LocalMspError),
    #[error("{0}; restart the node, and report this bug with the log attached")]
    Task(TaskFailure),
    #[error("{setting}: {0}", setting = .0.setting())]
    Manager(#[from] OpenError),
    /// The raft log cannot be opened until disk space or file descriptors are available.
    #[error("Consensus.WALDir: {0}")]
    LogShortage(#[source] OpenLogError),
    #[error("FileLedger.Archive: {0}")]
    Archive(archive::OpenError),
    /// A folder belongs to a Fabric orderer.
    #[error(transparent)]
    Foreign(#[from] ForeignError),
    /// A takeover or a hand-back was refused, or has failed.
    #[error("{0:#}")]
    Takeover(Failure),
    #[error(
        "the takeover or hand-back was interrupted; start the node again with the same settings to complete it"
    )]
    TakeoverInterrupted,
    #[error("invalid TLS configuration for the {listener} listener: {source}")]
    Tls {
        listener: &'static str,
        source: Box<TlsError>,
    },
    /// The TLS files for outgoing calls are invalid.
    #[error("invalid TLS configuration for calls to other orderers: {0}")]
    ClusterTls(Box<TlsError>),
    #[error(
        "Admin.ListenAddress is {0} without TLS, so other machines could read blocks and remove channels; enable \
         Admin.TLS, or listen on 127.0.0.1. If a firewall admits only administrators, set the variable \
         ORDAIN_ADMIN_FIREWALLED=true"
    )]
    ExposedAdmin(String),
    #[error("cannot listen on {address} ({listener}): {source}")]
    Listen {
        listener: &'static str,
        address: String,
        /// The underlying I/O error.
        source: std::io::Error,
    },
}

impl RunError {
    /// Whether the HSM is unreachable, so that the same settings may work later.
    pub fn is_hsm_outage(&self) -> bool {
        matches!(self, Self::LocalMsp(LocalMspError::Token(error)) if error.is_outage())
    }

    fn is_shortage(&self) -> bool {
        match self {
            Self::LogShortage(_) => true,
            Self::Manager(error) => ledger::disk::is_shortage(error),
            _ => false,
        }
    }
}

/// Performs the takeover or the hand-back that the settings request.
type Takeover = fn(&Config) -> Result<(), Failure>;

/// Runs the node until a signal stops it or a background task fails. The operations listener can reconfigure `loggers`.
pub(crate) fn run(config: &Config, loggers: Arc<dyn Loggers>, takeover: Takeover) -> Result<(), RunError> {
    file_modes::restrict_to_owner();
    hsm::spawn_threads_with(|name, work| supervisor::Task::scoped(name).spawn_thread(work));
    let files_max = open_files::raise_bound();
    tracing::debug!(target: LOGGER, "the open file limit is {files_max:?}");
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(*CORES)
        .enable_all()
        .build()
        .map_err(RunError::Runtime)?;
    let mut signals = Signals::install().map_err(RunError::Runtime)?;
    let served = runtime.block_on(async {
        let operations = Operations::start(config, Arc::clone(&loggers)).await?;
        let metrics = Arc::<Metrics>::default();
        metrics.sample_with(move |metrics| gauges::sample_log(metrics, &loggers.counted()));
        if config.metrics == MetricsProvider::Prometheus {
            let metrics = Arc::clone(&metrics);
            operations.expose(Arc::new(move || metrics.render()));
        }
        if run_takeover(config, takeover, &mut signals).await? == Some(Direction::HandBack) {
            // An exit would only make the service manager start this process again.
            http_server::operations::systemd::notify_ready();
            signals.ended().await;
            return Ok((None, operations, None));
        }
        let Some(node) = prepare_with_retries(config, &metrics, &mut signals).await? else {
            return Ok((None, operations, None));
        };
        operations.serving(&node);
        let running = Arc::new(node.running(&operations));
        signals.serve(Arc::clone(&running));
        reload::start(config, running);
        tracing::info!(target: LOGGER, "Beginning to serve requests");
        node.begin();
        http_server::operations::systemd::notify_ready();
        let failure = tokio::select! {
            () = signals.ended() => None,
            failure = supervisor::first_failure() => Some(failure),
        };
        operations.stopping(failure.as_ref());
        let storage = (Arc::downgrade(node.manager().node()), node.manager().ledgers());
        node.stop().await;
        Ok::<_, RunError>((Some(storage), operations, failure))
    });
    // The tasks own the channels. When the channels are dropped, their writers close the ledgers.
    runtime.shutdown_timeout(RUNTIME_STOP_TIMEOUT);
    let (storage, operations, failure) = served?;
    if let Some((context, ledgers)) = storage {
        close_ledgers(&context, ledgers);
    }
    operations.stop();
    failure.map_or(Ok(()), |failure| Err(RunError::Task(failure)))
}

/// Runs the requested takeover or hand-back on another thread, so that `/healthz` responds, and returns it. A signal abandons the
/// thread, which is as safe as a crash.
async fn run_takeover(
    config: &Config,
    takeover: Takeover,
    signals: &mut Signals,
) -> Result<Option<Direction>, RunError> {
    let Some(direction) = config.fabric.as_ref().map(|fabric| fabric.direction) else {
        return Ok(None);
    };
    let config = config.clone();
    tokio::select! {
        result = supervisor::run_blocking(move || takeover(&config)) => result.map_err(RunError::Takeover)?,
        () = signals.ended() => return Err(RunError::TakeoverInterrupted),
    }
    Ok(direction)
}

/// Waits for an unreachable HSM, and for the end of a shortage. Returns `None` if a signal interrupts the wait.
async fn prepare_with_retries(
    config: &Config,
    metrics: &Arc<Metrics>,
    signals: &mut Signals,
) -> Result<Option<Node>, RunError> {
    let (mut started_at, (mut delay, delay_max)) = (Instant::now(), START_RETRY_DELAYS);
    loop {
        match Node::prepare(config, Arc::clone(metrics)).await {
            Err(error) if error.is_hsm_outage() && started_at.elapsed() < HSM_WAIT_TIMEOUT => {
                tracing::warn!(target: LOGGER, "waiting for the HSM (next attempt in {delay:?}): {error}");
            }
            Err(error) if error.is_shortage() => {
                tracing::warn!(target: LOGGER, "waiting for free disk space or file descriptors (next attempt in {delay:?}): {error}");
                started_at = Instant::now();
            }
            prepared => return prepared.map(Some),
        }
        if tokio::time::timeout(delay, signals.ended()).await.is_ok() {
            return Ok(None);
        }
        delay = delay_max.min(2 * delay);
    }
}

/// Waits until every ledger is closed, so that the next start has nothing to repair. A ledger on a hung disk is
/// abandoned; its acknowledged blocks are already durable.
fn close_ledgers(context: &Weak<NodeContext>, ledgers: Arc<LedgerFactory>) {
    wait_until(WRITERS_STOP_TIMEOUT, || context.strong_count() == 0);
    // Dropping the factory flushes the index, which only now has the newest blocks. Without these entries, the next
    // start would take a corrupt last block for an incomplete write.
    let flush = std::thread::Builder::new().spawn(move || drop(ledgers));
    if let Ok(flush) = flush
        && context.strong_count() == 0
    {
        wait_until(INDEX_FLUSH_TIMEOUT, || flush.is_finished());
    }
}

fn wait_until(timeout: Duration, is_done: impl Fn() -> bool) {
    let started_at = Instant::now();
    while !is_done() && started_at.elapsed() < timeout {
        std::thread::sleep(Duration::from_millis(2));
    }
}

#[cfg(test)]
mod tests;
