//! Ctrl-C stops a run early and prints a report; a second Ctrl-C exits immediately.

use std::pin::pin;

use load::Progress;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::Failure;

/// Returns the error for an interrupted run.
pub(super) fn interrupted() -> Failure {
    Failure::interrupted("interrupted before completion")
}

/// Runs `work`, asks it to stop at the first signal, and drops it at the second.
pub(super) async fn on_signal<T>(
    work: impl Future<Output = Result<T, Failure>>,
    progress: &Progress,
) -> Result<T, Failure> {
    let mut signals = Signals::install()?;
    let mut work = pin!(work);
    tokio::select! {
        outcome = &mut work => return outcome,
        () = signals.next() => {}
    }
    progress.stop();
    cli::note!("stopping after the envelopes in flight; press Ctrl-C again to stop immediately");
    tokio::select! {
        outcome = work => outcome,
        () = signals.next() => Err(interrupted()),
    }
}

struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    fn install() -> Result<Self, Failure> {
        let install = |kind| signal(kind).map_err(|error| Failure::new(format!("cannot start: {error}")));
        Ok(Self {
            interrupt: install(SignalKind::interrupt())?,
            terminate: install(SignalKind::terminate())?,
        })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
