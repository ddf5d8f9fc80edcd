//! Stops intake before a disk is full (`General.DiskGuard`).
//!
//! ```text
//! file systems of FileLedger.Location, WALDir, SnapDir ─ each second ─> Guard (pure) ─> DiskSpace ─> intake refuses
//!                                                                                          └─> write monitor
//! ```
//!
//! Fabric runs until a write fails and then exits. Ordain stops intake while there is still space for accepted
//! envelopes, fetched blocks and the log. If a disk fills up anyway, [`DiskSpace`] pauses the writers. The resume
//! threshold is higher than the stop threshold, to prevent flapping.
//!
//! | module | contents |
//! |---|---|
//! | [`guard`] | when to stop and when to resume; pure |

pub mod guard;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread;

use rustix::fs::statvfs;
use supervisor::Task;

use crate::LOGGER;
use crate::config::Config;
use crate::metrics::Gauge;
use crate::multichannel::Manager;
use crate::multichannel::disk_space::DiskSpace;
use guard::{DataFolder, Guard, GuardStep};

/// Returns the bytes available to this user on the file system of `folder`.
pub fn free_bytes(folder: &Path) -> std::io::Result<u64> {
    let found = statvfs(folder)?;
    Ok(found.f_bavail.saturating_mul(found.f_frsize))
}

/// Monitors the node's disks until its channels are dropped, unless disabled in `config`. Call after the folders have
/// been created. Runs on its own thread, so that a hung disk blocks nothing else.
pub fn start(config: &Config, manager: &Arc<Manager>) {
    let Some(settings) = config.general.disk_guard else {
        return;
    };
    let mut task = GuardTask {
        folders: folders(config),
        guard: Guard::new(settings),
        space: manager.node().space.clone(),
        stopped: manager
            .node()
            .metrics
            .families()
            .protection
            .intake_stopped
            .clone(),
        manager: Arc::downgrade(manager),
    };
    task.check();
    let work = move || {
        while task.manager.strong_count() > 0 {
            thread::sleep(settings.interval);
            task.check();
        }
    };
    if let Err(error) = Task::permanent("disk-guard").spawn_thread(work) {
        tracing::warn!(target: LOGGER, "cannot start the disk guard: {error}");
    }
}

fn folders(config: &Config) -> Vec<(&'static str, PathBuf)> {
    vec![
        ("FileLedger.Location", config.ledger.location.clone()),
        ("Consensus.WALDir", config.consensus.wal_dir.clone()),
        ("Consensus.SnapDir", config.consensus.snap_dir.clone()),
    ]
}

struct GuardTask {
    folders: Vec<(&'static str, PathBuf)>,
    guard: Guard,
    space: DiskSpace,
    /// Shows whether intake is stopped.
    stopped: Gauge,
    /// A weak reference, because shutdown waits until the `Manager` is dropped.
    manager: Weak<Manager>,
}

impl GuardTask {
    fn check(&mut self) {
        let data_folders = self.data_folders();
        match self.guard.check(&data_folders) {
            GuardStep::Stop(reason) => {
                self.space.set_low(Some(reason.clone()));
                tracing::warn!(target: LOGGER, "intake stops: {reason}");
            }
            GuardStep::Resume => {
                self.space.set_low(None);
                tracing::info!(target: LOGGER, "intake resumed: enough disk space is available again");
            }
            GuardStep::Nothing => {}
        }
        self.stopped.set_flag(self.guard.is_low());
    }

    /// Skips unreadable folders: their writers report the error.
    fn data_folders(&self) -> Vec<DataFolder> {
        let data_folder = |(key, folder): &(&'static str, PathBuf)| {
            Some(DataFolder {
                key,
                folder: folder.clone(),
                free_bytes: free_bytes(folder).ok()?,
            })
        };
        self.folders.iter().filter_map(data_folder).collect()
    }
}
