//! SIGTERM and SIGINT stop the process gracefully; a second signal stops it immediately. SIGHUP reloads the TLS files.

use cli::Failure;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Offset added to the signal number to form the exit status, following the shell convention.
const KILLED_STATUS: i32 = 128;

pub(super) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    reload: Signal,
}

impl Signals {
    /// Replaces the signals' default actions. Must be called on a runtime.
    pub(super) fn install() -> Result<Self, Failure> {
        let open = |kind| {
            signal(kind).map_err(|error| Failure::new(format!("cannot install signal handlers: {error}")))
        };
        Ok(Self {
            terminate: open(SignalKind::terminate())?,
            interrupt: open(SignalKind::interrupt())?,
            reload: open(SignalKind::hangup())?,
        })
    }

    /// Resolves when the process is asked to stop. Any later signal terminates it immediately.
    pub(super) async fn ended(mut self, reload: impl Fn()) {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => break,
                _ = self.interrupt.recv() => break,
                _ = self.reload.recv() => reload(),
            }
        }
        tokio::spawn(async move {
            let number = tokio::select! {
                _ = self.terminate.recv() => 15,
                _ = self.interrupt.recv() => 2,
            };
            tracing::warn!("received a second signal; stopping immediately");
            std::process::exit(KILLED_STATUS + number);
        });
    }
}
