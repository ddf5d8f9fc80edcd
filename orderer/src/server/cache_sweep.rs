//! Releases the cached blocks of quiet channels, and returns free memory to the operating system.

use std::sync::Arc;
use std::time::Duration;

use supervisor::Task;
use tokio::time::sleep;

use crate::multichannel::Manager;

/// Readers that lag by more than this time may have to use the disk.
const INTERVAL: Duration = Duration::from_secs(10);

/// Sweeps the caches until the node's channels are dropped.
pub(super) fn start(manager: &Arc<Manager>) {
    let manager = Arc::downgrade(manager);
    Task::permanent("cache sweep").spawn(async move {
        while manager.upgrade().map(|manager| sweep(&manager)).is_some() {
            sleep(INTERVAL).await;
        }
    });
}

fn sweep(manager: &Manager) {
    for view in manager.channels().values().filter_map(|channel| channel.view()) {
        view.reader().sweep_cache();
    }
    // The allocator otherwise returns memory only during later allocations, of which an idle node makes too few.
    mimalloc::collect(false);
}
