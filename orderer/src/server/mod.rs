//! Starts a node from its settings, and stops it.
//!
//! ```text
//! Config -> operations listener, which stays to the end
//!        -> identity, Cluster, Manager (all channels) -> gRPC listener -> routes -> Broadcast, Deliver, health
//!                                                     -> cluster listener, or the same one -> Step
//!                                                     -> admin listener -> channel participation
//! signal -> shutdown: health NOT_SERVING, intake, chains, streams, listeners
//! SIGHUP -> TLS files again
//! ```
//!
//! | module | holds |
//! |---|---|
//! | `node` | [`Node`]: its parts, and the order in which they start and stop |
//! | `listeners`, [`routes`] | the listeners, and the services behind their gRPC methods |
//! | `peer_network` | the other orderers, for the channels |
//! | `authorities` | TLS authorities from the channels' configs |
//! | [`archive`] | the folder or bucket that old blocks go to |
//! | `gauges` | metrics that are read from the node |
//! | [`signals`], `running_node`, [`report`] | signals of the process, and what the node does on them |
//! | [`shutdown`] | the order of stopping |
//! | [`operations`] | health, readiness, logging spec, metrics and version over HTTP |
//! | `reload`, [`tls_files`] | TLS files: reloading, and warnings |
//! | `key_rotation` | new keys in the files, and the switch to them |
//! | [`disk_guard`] | stops intake before a disk is full |
//! | `hsm` | hands leadership over while the HSM fails |
//! | [`expiry`] | warns of certificates that expire |
//! | [`local_msp`], [`foreign`] | this node's identity; refuses folders of a reference orderer |
//! | [`file_modes`], [`open_files`] | permissions of files, limit of open files |
//!
//! Not here: settings, logging and exit codes, which are the binary's.

pub mod archive;
mod authorities;
pub mod disk_guard;
pub mod expiry;
pub mod file_modes;
pub mod foreign;
mod gauges;
mod hsm;
mod key_rotation;
mod listeners;
pub mod local_msp;
mod node;
pub mod open_files;
pub mod operations;
mod peer_network;
mod reload;
pub mod report;
pub mod routes;
mod running_node;
pub mod shutdown;
pub mod signals;
pub mod tls_files;

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use crate::LOGGER;
use crate::config::{Config, MetricsProvider};
use crate::metrics::Metrics;
use crate::multichannel::NodeContext;
use crate::multichannel::manager::OpenError;
use crate::tls::TlsError;
use foreign::ForeignError;
use local_msp::LocalMspError;
use operations::{Loggers, Operations};
use signals::Signals;

pub use http_server::{guarded, http2 as connections};
pub use node::Node;

/// How long tasks may run after everything else has stopped.
const RUNTIME_STOP_TIME_MAX: Duration = Duration::from_secs(1);

/// How long ledgers may take to close.
const WRITERS_STOP_TIME_MAX: Duration = Duration::from_secs(1);

/// Why the node does not start.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// Threads or signal handlers.
    #[error("cannot start: {0}")]
    Runtime(std::io::Error),
    /// This node's certificate and key.
    #[error("{setting}: {0}", setting = .0.setting())]
    LocalMsp(#[from] LocalMspError),
    #[error("FileLedger.Location: {0}")]
    Manager(#[from] OpenError),
    #[error("FileLedger.Archive: {0}")]
    Archive(std::io::Error),
    /// A folder of a reference orderer.
    #[error(transparent)]
    Foreign(#[from] ForeignError),
    #[error("TLS of the {listener} listener: {source}")]
    Tls {
        listener: &'static str,
        source: Box<TlsError>,
    },
    /// The TLS files for outgoing calls.
    #[error("TLS of calls to other orderers: {0}")]
    ClusterTls(Box<TlsError>),
    #[error("cannot listen on {address} ({listener}): {source}")]
    Listen {
        listener: &'static str,
        address: String,
        /// The error of the operating system.
        source: std::io::Error,
    },
}

/// Runs the node until a signal ends it. The operations listener changes `loggers`.
pub fn run(config: &Config, loggers: Arc<dyn Loggers>) -> Result<(), RunError> {
    file_modes::keep_private();
    let files_max = open_files::raise_bound();
    tracing::debug!(target: LOGGER, "at most {files_max:?} files may be open");
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(RunError::Runtime)?;
    let mut signals = Signals::install().map_err(RunError::Runtime)?;
    let served = runtime.block_on(async {
        let operations = Operations::start(config, Arc::clone(&loggers)).await?;
        let metrics = Arc::<Metrics>::default();
        metrics.sample_with(move |metrics| gauges::sample_log(metrics, &loggers.counted()));
        let acceptor = operations.acceptor().clone();
        metrics.sample_with(move |metrics| {
            gauges::sample_certificate(metrics, "operations_tls", acceptor.certificate_end());
        });
        if config.metrics == MetricsProvider::Prometheus {
            let metrics = Arc::clone(&metrics);
            operations.expose(Arc::new(move || metrics.render()));
        }
        let node = Node::prepare(config, metrics).await?;
        operations.serving(&node);
        let running = Arc::new(node.running(&operations));
        signals.serve(Arc::clone(&running));
        reload::start(config, running);
        tracing::info!(target: LOGGER, "Beginning to serve requests");
        node.begin();
        signals.ended().await;
        operations.stopping();
        let context = Arc::downgrade(node.manager().node());
        node.stop().await;
        Ok::<_, RunError>((context, operations))
    });
    // The tasks own the channels; when these are dropped, their writers close the ledgers.
    runtime.shutdown_timeout(RUNTIME_STOP_TIME_MAX);
    let (context, operations) = served?;
    wait_for_writers(&context);
    operations.stop();
    Ok(())
}

/// Waits until every ledger is closed, so that the next start has nothing to repair. A ledger on a disk that hangs is
/// left behind: what it has acknowledged is durable.
fn wait_for_writers(context: &Weak<NodeContext>) {
    let began = Instant::now();
    while context.strong_count() > 0 && began.elapsed() < WRITERS_STOP_TIME_MAX {
        std::thread::sleep(Duration::from_millis(2));
    }
}

#[cfg(test)]
mod tests;
