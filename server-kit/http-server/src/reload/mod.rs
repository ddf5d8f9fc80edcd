//! Reloads files when they change.
//!
//! ```text
//! files ─ each interval ─> stamps ─> Changes (pure): changed, and settled? ─> reload
//! ```
//!
//! This module polls file metadata instead of using OS notifications. Polling works on every file system, for files
//! that are replaced or created, and for a directory that is switched by a symbolic link. A change takes effect once
//! the files are identical in two consecutive checks, so that a certificate and its key, which are written separately,
//! are read together.

mod changes;

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use changes::{Changes, Stamp};

/// Returns a future that checks `files` every `interval`, and calls `reload`, which may block, when any have changed.
pub fn watch(
    mut files: Vec<PathBuf>,
    interval: Duration,
    reload: impl Fn() + Send + Sync + 'static,
) -> impl Future<Output = ()> {
    files.sort();
    files.dedup();
    let reload = Arc::new(reload);
    let mut changes = Changes::since(stamps(&files));
    async move {
        loop {
            tokio::time::sleep(interval).await;
            let watched = files.clone();
            let Ok(now) = tokio::task::spawn_blocking(move || stamps(&watched)).await else {
                return; // a panic, or the runtime is shutting down
            };
            let to_read = changes.settled(now);
            if to_read.is_empty() {
                continue;
            }
            let names: Vec<String> = to_read
                .iter()
                .map(|at| files[*at].display().to_string())
                .collect();
            tracing::info!("reloading changed files: {}", names.join(", "));
            let reload = Arc::clone(&reload);
            if tokio::task::spawn_blocking(move || reload()).await.is_err() {
                return;
            }
        }
    }
}

fn stamps(files: &[PathBuf]) -> Vec<Option<Stamp>> {
    files.iter().map(|file| stamp(file)).collect()
}

/// Returns `None` if the file is missing or inaccessible.
fn stamp(file: &Path) -> Option<Stamp> {
    let metadata = fs::metadata(file).ok()?;
    Some(Stamp {
        device: metadata.dev(),
        inode: metadata.ino(),
        bytes: metadata.size(),
        modified: (metadata.mtime(), metadata.mtime_nsec()),
        changed: (metadata.ctime(), metadata.ctime_nsec()),
    })
}
