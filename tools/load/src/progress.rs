//! Progress reporting and early termination of a run.

use std::sync::atomic::AtomicU64;

use tokio::sync::watch;

/// Progress of a load, or of reading a chain.
#[derive(Debug, Default)]
pub struct Progress {
    /// Signed envelopes.
    pub signed: AtomicU64,
    /// Acknowledged envelopes.
    pub acknowledged: AtomicU64,
    /// Number of distinct envelopes found in blocks, or the number of blocks when reading a chain.
    pub delivered: AtomicU64,
    stopped: watch::Sender<bool>,
}

impl Progress {
    /// Stops the run early: nothing more is signed or sent, the run waits for in-flight envelopes, and the report
    /// covers the results so far.
    pub fn stop(&self) {
        self.stopped.send_replace(true);
    }

    /// Whether [`stop`](Self::stop) was called.
    pub fn is_stopped(&self) -> bool {
        *self.stopped.borrow()
    }

    /// Resolves once [`stop`](Self::stop) was called.
    pub(crate) async fn stopped(&self) {
        // The sender lives as long as `self`.
        let _ = self.stopped.subscribe().wait_for(|stopped| *stopped).await;
    }
}
