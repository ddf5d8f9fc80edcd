//! The operations listener: health, readiness, logging spec, metrics, version (`docs/spec/behaviour.md` §9,
//! `docs/reference/operations-api.md`).
//!
//! ```text
//! own thread: TLS Incoming ─► http1 ─► routes ─┬─ /healthz  health: is a restart needed?
//!                                              ├─ /readyz   Program: can it serve now?
//!                                              ├─ /version  Program
//!                                              ├─ /logspec  Loggers
//!                                              └─ /metrics  Exposition
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `routes` | paths, and the authentication of clients |
//! | [`health`] | faults that need a restart |
//! | [`probe`] | the client of `/healthz` |
//! | [`systemd`] | reports the outcome of a start |
//! | `watchdog` | reports health to systemd |
//! | [`reply`] | statuses and JSON |
//!
//! The listener has its own thread and runtime, so that it responds even when the rest of the process is busy or stuck.
//!
//! With TLS, `/metrics` and `/logspec` require a client certificate. The other routes do not, because probes have no
//! certificate. Those routes omit names from responses to clients without a certificate. [`Access`] also applies to
//! changes of the logging spec, and to the metrics and details of a program that [has balances](Program::has_balances).

pub mod health;
pub mod probe;
pub mod reply;
mod routes;
pub mod systemd;
mod watchdog;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};

use axum::response::Response;
use bytes::Bytes;
use futures::future::BoxFuture;
use logging::Logging;
use logging::entries::LevelCounts;
use metrics::Counter;
use settings::{Limits, Listen, ServerTls};
use supervisor::{Task, TaskFailure};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::access::Access;
use crate::http1;
use crate::tls::{Acceptor, Bounds, Incoming, TlsError, bind};
use health::{FailedCheck, Health};
use watchdog::Watchdog;

const THREAD: &str = "operations";
/// Grace period for in-flight requests after the application has stopped.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// Renders all metrics, returning the content type and the text. May block.
pub type Exposition = Arc<dyn Fn() -> (&'static str, Bytes) + Send + Sync>;

/// Provides the version and readiness of the application.
pub trait Program: Send + Sync + 'static {
    fn version(&self) -> Version;

    /// Whether the metrics and the details of `/readyz` disclose balances.
    fn has_balances(&self) -> bool;

    /// Handles a `/readyz` request with this query. Only clients that may read the metrics (`is_known`) receive names
    /// and details.
    fn ready(self: Arc<Self>, query: String, is_known: bool) -> BoxFuture<'static, Response>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    pub version: &'static str,
    pub commit: &'static str,
}

pub trait Loggers: Send + Sync + 'static {
    /// Returns the current spec in normalized form.
    fn spec(&self) -> String;

    /// Replaces the current spec.
    ///
    /// # Errors
    /// Returns Fabric's error message if the spec is invalid. The current spec is kept.
    fn set_spec(&self, spec: &str) -> Result<(), String>;

    /// Returns the number of log entries per level, if entries are counted.
    fn counted(&self) -> Vec<LevelCounts> {
        Vec::new()
    }
}

impl Loggers for Logging {
    fn spec(&self) -> String {
        Self::spec(self)
    }

    fn set_spec(&self, spec: &str) -> Result<(), String> {
        Self::set_spec(self, spec).map_err(|error| error.to_string())
    }

    fn counted(&self) -> Vec<LevelCounts> {
        self.entries().counted().collect()
    }
}

#[derive(Clone, Debug)]
pub struct ListenerOptions {
    pub listen: Listen,
    /// If `None`, the listener uses plaintext.
    pub tls: Option<ServerTls>,
    pub handshake_timeout: Duration,
    pub limits: Limits,
}

/// An error starting the listener.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Tls(Box<TlsError>),
    #[error("cannot listen: {0}")]
    Listen(std::io::Error),
    #[error("cannot start: {0}")]
    Thread(std::io::Error),
}

#[derive(Debug)]
pub struct Operations {
    shared: Arc<Shared>,
    acceptor: Acceptor,
    address: SocketAddr,
    stop: CancellationToken,
    /// Closed when the thread has ended.
    ended: mpsc::Receiver<()>,
}

/// State shared by the route handlers.
struct Shared {
    is_tls: bool,
    access: Access,
    health: Health,
    is_stopping: AtomicBool,
    /// The reason for stopping, if it is a failure.
    task_failure: OnceLock<FailedCheck>,
    program: Arc<dyn Program>,
    loggers: Arc<dyn Loggers>,
    /// If unset, `/metrics` returns 404.
    exposition: OnceLock<Exposition>,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared")
            .field("is_stopping", &self.is_stopping)
            .finish_non_exhaustive()
    }
}

impl Shared {
    fn stopping(&self, failure: Option<&TaskFailure>) {
        if let Some(failure) = failure {
            tracing::error!("stopping because {failure}");
            self.task_failure.get_or_init(|| FailedCheck {
                component: failure.task.clone(),
                // A panic message may contain channel data, and `/healthz` needs no certificate.
                reason: "the background task has failed; see the log".to_owned(),
            });
        }
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    fn failed_checks(&self, now: Instant) -> Vec<FailedCheck> {
        // Stopping takes a bounded time and must not be interrupted by a restart.
        if self.is_stopping.load(Ordering::Relaxed) {
            return Vec::from_iter(self.task_failure.get().cloned());
        }
        self.health.failed_checks(now)
    }
}

impl Operations {
    /// Starts the listener on its own thread. `/healthz` monitors the caller's runtime.
    pub async fn start(
        options: ListenerOptions,
        program: Arc<dyn Program>,
        loggers: Arc<dyn Loggers>,
    ) -> Result<Self, StartError> {
        let acceptor = Acceptor::for_http(options.tls.as_ref(), options.handshake_timeout)
            .map_err(|error| StartError::Tls(Box::new(error)))?;
        let shared = Arc::new(Shared {
            is_tls: acceptor.is_tls(),
            access: Access::new("Operations.TLS", &options.listen),
            health: Health::watch_runtime(),
            is_stopping: AtomicBool::new(false),
            task_failure: OnceLock::new(),
            program,
            loggers,
            exposition: OnceLock::new(),
        });
        let stop = CancellationToken::new();
        let (address, ended) = spawn(options, acceptor.clone(), Arc::clone(&shared), stop.clone()).await?;
        let protocol = if acceptor.is_tls() { "https" } else { "http" };
        tracing::info!("Operations are served at {protocol}://{address}");
        Ok(Self {
            shared,
            acceptor,
            address,
            stop,
            ended,
        })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the source of the `/metrics` response. Only the first call has an effect.
    pub fn expose(&self, exposition: Exposition) {
        let _ = self.shared.exposition.set(exposition);
    }

    pub fn health(&self) -> &Health {
        &self.shared.health
    }

    /// Marks the program as stopping. From now on `/healthz` reports only `failure`, the reason for stopping.
    pub fn stopping(&self, failure: Option<&TaskFailure>) {
        self.shared.stopping(failure);
    }

    pub fn acceptor(&self) -> &Acceptor {
        &self.acceptor
    }

    /// Stops the listener and waits briefly for its thread to exit.
    pub fn stop(self) {
        self.stop.cancel();
        // The channel is closed when the thread ends.
        let _ = self.ended.recv_timeout(STOP_TIMEOUT);
    }
}

impl Drop for Operations {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// Starts the thread, and waits until it listens or has failed.
async fn spawn(
    options: ListenerOptions,
    acceptor: Acceptor,
    shared: Arc<Shared>,
    stop: CancellationToken,
) -> Result<(SocketAddr, mpsc::Receiver<()>), StartError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(StartError::Thread)?;
    let (bound_address, opened) = oneshot::channel();
    let (alive, ended) = mpsc::channel::<()>();
    let work = move || {
        let _alive = alive;
        runtime.block_on(serve(options, acceptor, shared, stop, bound_address));
        // Do not wait for blocking tasks, such as a disk check that hangs.
        runtime.shutdown_background();
    };
    Task::permanent(THREAD)
        .spawn_thread(work)
        .map_err(StartError::Thread)?;
    let gone = || std::io::Error::other("the operations listener thread has exited");
    let opened = opened.await.map_err(|_| StartError::Thread(gone()))?;
    Ok((opened.map_err(StartError::Listen)?, ended))
}

async fn serve(
    options: ListenerOptions,
    acceptor: Acceptor,
    shared: Arc<Shared>,
    stop: CancellationToken,
    bound_address: oneshot::Sender<std::io::Result<SocketAddr>>,
) {
    match open(&options, acceptor).await {
        Ok(incoming) => {
            // Fails only if the caller is no longer waiting.
            let _ = bound_address.send(Ok(incoming.local_addr()));
            if let Some(watchdog) = Watchdog::from_environment(|name| std::env::var(name).ok()) {
                let shared = Arc::clone(&shared);
                Task::permanent("watchdog").spawn(watchdog.run(move || shared.failed_checks(Instant::now())));
            }
            http1::serve(incoming, routes::router(shared), stop).await;
        }
        Err(error) => drop(bound_address.send(Err(error))),
    }
}

async fn open(options: &ListenerOptions, acceptor: Acceptor) -> std::io::Result<Incoming> {
    let bounds = Bounds::from_limits(&options.limits, Counter::default());
    Incoming::bounded(bind(&options.listen).await?, acceptor, bounds)
}
