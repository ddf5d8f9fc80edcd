//! Handles signals on a dedicated thread, so that they work even if the node hangs.
//!
//! | signal | effect |
//! |---|---|
//! | SIGTERM, SIGINT | graceful shutdown ([`shutdown`](crate::server::shutdown)); a second signal exits immediately |
//! | SIGUSR1 | threads and tasks are logged ([`report`]) |
//! | SIGHUP | files are reloaded |
//! | SIGQUIT | logs the report, then exits immediately with [`QUIT_STATUS`] |
//!
//! After a second signal, the exit status is that of a killed process: 128 plus the signal number. No acknowledged
//! envelope is lost.

use std::io;
use std::sync::{Arc, OnceLock};

use supervisor::Task;
use tokio::runtime::{Builder, Handle};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use crate::LOGGER;
use crate::server::report;
use crate::server::running_node::RunningNode;
use crate::tasks::stop_requested;

/// Exit status after SIGQUIT, the same as after a node failure.
pub const QUIT_STATUS: u8 = 2;
/// Added to the signal's number if a second signal ends the process.
const KILLED_STATUS: i32 = 128;

/// Receives the signals of this process.
#[derive(Debug)]
pub struct Signals {
    node: Arc<NodeCell>,
    ended: watch::Receiver<bool>,
}

/// Set once the node runs.
#[derive(Default)]
struct NodeCell(OnceLock<(Arc<RunningNode>, Handle)>);

impl std::fmt::Debug for NodeCell {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "NodeCell({})", self.0.get().is_some())
    }
}

impl Signals {
    /// Replaces the default actions of the signals.
    pub fn install() -> io::Result<Self> {
        let node = Arc::<NodeCell>::default();
        let (end, ended) = watch::channel(false);
        let runtime = Builder::new_current_thread().enable_io().build()?;
        let streams = runtime.block_on(async { Streams::open() })?;
        let listening = SignalLoop {
            streams,
            node: Arc::clone(&node),
            end,
        };
        Task::permanent("signals").spawn_thread(move || runtime.block_on(listening.listen()))?;
        Ok(Self { node, ended })
    }

    /// Routes signals to `node`, on the current runtime.
    pub(super) fn serve(&self, node: Arc<RunningNode>) {
        // A process runs only one node.
        let _ = self.node.0.set((node, Handle::current()));
    }

    /// Completes when a signal requests shutdown.
    pub async fn ended(&mut self) {
        // If the thread has failed, the supervisor stops the node.
        stop_requested(&mut self.ended).await;
    }
}

/// One stream for each signal.
struct Streams {
    terminate: Signal,
    interrupt: Signal,
    report: Signal,
    reload: Signal,
    quit: Signal,
}

impl Streams {
    fn open() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            report: signal(SignalKind::user_defined1())?,
            reload: signal(SignalKind::hangup())?,
            quit: signal(SignalKind::quit())?,
        })
    }

    async fn next(&mut self) -> Action {
        tokio::select! {
            _ = self.terminate.recv() => Action::End { number: 15, name: "terminated" },
            _ = self.interrupt.recv() => Action::End { number: 2, name: "interrupt" },
            _ = self.report.recv() => Action::Report,
            _ = self.reload.recv() => Action::Reload,
            _ = self.quit.recv() => Action::Quit,
        }
    }
}

enum Action {
    End { number: i32, name: &'static str },
    Report,
    Reload,
    Quit,
}

struct SignalLoop {
    streams: Streams,
    node: Arc<NodeCell>,
    end: watch::Sender<bool>,
}

impl SignalLoop {
    async fn listen(mut self) {
        loop {
            match self.streams.next().await {
                Action::End { number, name } => self.end(number, name),
                Action::Report => {
                    tracing::info!(target: LOGGER, "Received signal: 10 (user defined signal 1)");
                    self.report();
                }
                Action::Reload => {
                    tracing::info!(target: LOGGER, "Received signal: 1 (hangup)");
                    self.reload();
                }
                Action::Quit => {
                    tracing::info!(target: LOGGER, "Received signal: 3 (quit)");
                    self.report();
                    std::process::exit(i32::from(QUIT_STATUS));
                }
            }
        }
    }

    fn end(&self, number: i32, name: &str) {
        tracing::info!(target: LOGGER, "Received signal: {number} ({name})");
        if self.end.send_replace(true) {
            tracing::warn!(target: LOGGER, "received a second signal; stopping immediately");
            std::process::exit(KILLED_STATUS + number);
        }
    }

    fn report(&self) {
        match self.node.0.get() {
            Some((node, runtime)) => report::write(Some((&**node, runtime))),
            None => report::write(None),
        }
    }

    fn reload(&self) {
        if let Some((node, runtime)) = self.node.0.get() {
            // Reloading may spawn tasks.
            let _entered = runtime.enter();
            node.reload();
        }
    }
}
