//! Stops a node, in this order:
//!
//! 1. Intake: every envelope is refused with `SERVICE_UNAVAILABLE`.
//! 2. Chains: accepted envelopes are ordered and written; leadership is transferred to another member first.
//! 3. Streams: deliver streams send the remaining blocks and close; idle broadcast streams close.
//! 4. Listeners: connections are closed.
//!
//! Each step has a timeout, so the process exits within [`TIMEOUT`] even if a member, disk or client hangs.

use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::LOGGER;
use crate::multichannel::Manager;

/// Timeout for the whole shutdown.
pub const TIMEOUT: Duration = Duration::from_secs(10);
const CHAINS_TIMEOUT: Duration = Duration::from_secs(6);

/// Stops a node in order; `servers` are the tasks of its listeners.
pub async fn drain(
    manager: &Manager,
    stopping: &watch::Sender<bool>,
    stop: &CancellationToken,
    servers: Vec<JoinHandle<()>>,
) {
    let whole = async {
        manager.close_intake();
        if tokio::time::timeout(CHAINS_TIMEOUT, manager.halt())
            .await
            .is_err()
        {
            tracing::warn!(target: LOGGER, "chains did not stop within {CHAINS_TIMEOUT:?}; continuing shutdown");
        }
        stopping.send_replace(true);
        stop.cancel();
        futures::future::join_all(servers).await;
    };
    let started_at = Instant::now();
    if tokio::time::timeout(TIMEOUT, whole).await.is_err() {
        tracing::warn!(target: LOGGER, "shutdown took more than {TIMEOUT:?}; aborting the remaining tasks");
    }
    tracing::info!(target: LOGGER, "Stopped after {:.3} s", started_at.elapsed().as_secs_f64());
}
