//! The operations listener (`docs/spec/behaviour.md` §9, `docs/reference/operations-api.md`). The `http-server` crate
//! provides the listener and routes; this module provides the node's responses.
//!
//! | module | contents |
//! |---|---|
//! | `readyz` | the query and response of `/readyz` |
//! | [`readiness`] | evaluates readiness; pure |
//! | `facts` | collects the status of folders, certificates and channels |
//! | `lags` | how long each channel has been lagging |
//! | `reply` | the JSON response |
//! | [`version`] | version and commit of this binary |
//!
//! The listener opens before the channels and closes last. `/healthz` reports only failures that a restart fixes: a
//! hung runtime, a failed background task, and a failed Raft log whose disk works again. It does not report a
//! quarantined channel, a full disk, a lost quorum or an expired certificate: a restart would not help, and would
//! interrupt the other channels.

mod facts;
mod lags;
pub mod readiness;
mod readyz;
mod reply;
pub mod version;

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use http_server::operations::{self, Exposition, ListenerOptions, StartError};
use parking_lot::RwLock;
use supervisor::{Task, TaskFailure};

use crate::config::Config;
use crate::server::{Node, RunError, open_files};
use crate::tls::Acceptor;
use facts::{FactsSource, NodeState};
use readyz::NodeProgram;

pub use http_server::operations::Loggers;

const LISTENER: &str = "operations";
/// Interval of the background lag check. A lag is measured from the first check that detects it.
const LAG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Operations {
    listener: operations::Operations,
    node: Arc<NodeProgram>,
}

impl Operations {
    /// Opens the listener of a node that is about to start. `/healthz` watches the runtime that calls this.
    pub async fn start(config: &Config, loggers: Arc<dyn Loggers>) -> Result<Self, RunError> {
        let node = Arc::new(NodeProgram {
            state: RwLock::new(NodeState::Starting),
            source: FactsSource::from_config(config),
        });
        let options = ListenerOptions {
            listen: config.operations.listen.clone(),
            tls: config.operations.tls.clone(),
            handshake_timeout: config.general.connection_timeout,
            limits: open_files::http_limits(config.general.limits),
        };
        let listener = operations::Operations::start(options, Arc::clone(&node) as _, loggers).await;
        let listener = listener.map_err(|error| run_error(error, config))?;
        Ok(Self { listener, node })
    }

    pub fn address(&self) -> SocketAddr {
        self.listener.address()
    }

    /// Serves the output of `exposition` at `/metrics`, which returns 404 until then. Only the first call has an
    /// effect.
    pub fn expose(&self, exposition: Exposition) {
        self.listener.expose(exposition);
    }

    /// Marks `node` as serving. Only the first call has an effect. Must be called within the node's runtime.
    pub fn serving(&self, node: &Node) {
        let health = self.listener.health();
        health.watch_component("raft log", node.raft_log_needs_restart());
        let _ = node.certificates.operations.set(self.acceptor().clone());
        self.node
            .source
            .set_loaded(node.own_pairs().clone(), Arc::clone(&node.certificates));
        if let Some(error) = &node.log_open_error {
            let _ = self.node.source.log_open_error.set(error.to_string());
        }
        *self.node.state.write() = NodeState::Serving(Arc::downgrade(node.manager()));
        Task::permanent("lag monitor").spawn(watch_lags(Arc::downgrade(&self.node)));
    }

    /// Marks the node as stopping, because of `failure` or a signal.
    pub fn stopping(&self, failure: Option<&TaskFailure>) {
        self.listener.stopping(failure);
        *self.node.state.write() = NodeState::Stopping;
    }

    /// Returns the listener's reloadable TLS acceptor.
    pub fn acceptor(&self) -> &Acceptor {
        self.listener.acceptor()
    }

    /// Closes the listener in bounded time.
    pub fn stop(self) {
        self.listener.stop();
    }
}

async fn watch_lags(node: Weak<NodeProgram>) {
    let mut interval = tokio::time::interval(LAG_INTERVAL);
    loop {
        interval.tick().await;
        let Some(node) = node.upgrade() else { return };
        let check = tokio::task::spawn_blocking(move || {
            // The lock is not held while the disk is read.
            let state = node.state.read().clone();
            node.source.note_lags(&state);
        });
        let _ = check.await; // after a panic, the next check may succeed
    }
}

fn run_error(error: StartError, config: &Config) -> RunError {
    match error {
        StartError::Tls(source) => RunError::Tls {
            listener: LISTENER,
            source,
        },
        StartError::Listen(source) => RunError::Listen {
            listener: LISTENER,
            address: config.operations.listen.to_string(),
            source,
        },
        StartError::Thread(source) => RunError::Runtime(source),
    }
}
