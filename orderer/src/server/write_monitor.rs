//! Transfers Raft and BFT leadership to other nodes while this node cannot write blocks: a write fails or hangs, its HSM
//! is failing, it has no file descriptors, or a channel refuses its signing identity. Such a leader would soon stall its
//! channel. A chain that a failed write stops resigns as part of its shutdown.
//!
//! Low disk space is no reason: all members store the same blocks, so equal disks run low together.

use std::sync::Arc;
use std::time::{Duration, Instant};

use input::advice::NEXT;
use supervisor::Task;
use tokio::time::sleep;

use crate::LOGGER;
use crate::multichannel::{Manager, descriptors};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Delay between transfer attempts. Nodes may fail together, and would otherwise pass leadership around continuously.
const STEP_DOWN_INTERVAL: Duration = Duration::from_secs(5);

/// Monitors the node until its channels are dropped.
pub(super) fn start(manager: &Arc<Manager>) {
    let (manager, mut monitor) = (Arc::downgrade(manager), WriteMonitor::default());
    Task::permanent("write monitor").spawn(async move {
        while manager.upgrade().map(|manager| monitor.check(&manager)).is_some() {
            sleep(CHECK_INTERVAL).await;
        }
    });
}

#[derive(Default)]
struct WriteMonitor {
    last_transfer_at: Option<Instant>,
}

impl WriteMonitor {
    fn check(&mut self, manager: &Manager) {
        let writes = &manager.node().metrics.open_writes;
        let before = writes.hang();
        writes.advance(CHECK_INTERVAL);
        let has_write_failed = writes.take_failure();
        // Transfer first, because the log may be written to the disk that hangs.
        if self
            .last_transfer_at
            .is_none_or(|at| at.elapsed() >= STEP_DOWN_INTERVAL)
        {
            self.transfer_leadership(manager, has_write_failed);
        }
        descriptors::check(manager);
        match (before, writes.hang()) {
            (None, Some(hang)) => {
                tracing::warn!(target: LOGGER, "intake stops: {hang}{NEXT}check the disk (dmesg, iostat)");
            }
            (Some(_), None) => {
                tracing::info!(target: LOGGER, "intake resumed: the disk completes writes again");
            }
            _ => {}
        }
    }

    fn transfer_leadership(&mut self, manager: &Manager, has_write_failed: bool) {
        let node = manager.node();
        let channels = manager.channels();
        let affects_all = has_write_failed
            || node.metrics.open_writes.hang().is_some()
            || node.identity.fault().is_some()
            || node.descriptors.shortage().is_some();
        let affected = channels
            .values()
            .filter(|channel| affects_all || !channel.may_sign());
        for chain in affected.filter_map(|channel| channel.chain()) {
            chain.transfer_leadership();
            self.last_transfer_at = Some(Instant::now());
        }
    }
}
