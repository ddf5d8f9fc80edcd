//! Transfers Raft leadership to other nodes while this node's HSM is failing. A leader that cannot write blocks would
//! soon stall its channel.

use std::sync::Arc;
use std::time::Duration;

use supervisor::Task;
use tokio::time::sleep;

use crate::multichannel::Manager;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Delay between transfer attempts. Nodes that share an HSM fail together, and would otherwise pass leadership around
/// continuously.
const STEP_DOWN_INTERVAL: Duration = Duration::from_secs(5);

/// Watches the HSM, if there is one, until the channels are dropped.
pub(super) fn start(manager: &Arc<Manager>) {
    if !manager.node().identity.has_external_key() {
        return;
    }
    let manager = Arc::downgrade(manager);
    Task::permanent("HSM monitor").spawn(async move {
        while let Some(interval) = manager.upgrade().map(|manager| check(&manager)) {
            sleep(interval).await;
        }
    });
}

/// Returns the delay before the next check.
fn check(manager: &Manager) -> Duration {
    if manager.node().identity.fault().is_none() {
        return CHECK_INTERVAL;
    }
    manager.transfer_leadership();
    STEP_DOWN_INTERVAL
}
