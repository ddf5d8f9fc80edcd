//! Keeps child processes from holding the directory locks of concurrent tests.
//!
//! A child has a copy of every descriptor until its `exec`, and an `flock` lasts until the last copy is closed. A log
//! that is closed in that interval therefore stays locked.

use std::sync::{PoisonError, RwLock};

static SPAWNING: RwLock<()> = RwLock::new(());

/// Runs `spawn`, which must return only after the child has completed its `exec`.
pub(crate) fn spawn_exclusively<T>(spawn: impl FnOnce() -> T) -> T {
    let _guard = SPAWNING.write().unwrap_or_else(PoisonError::into_inner);
    spawn()
}

/// Runs `open` while no child holds inherited descriptors. Required to reopen a log.
pub(crate) fn between_spawns<T>(open: impl FnOnce() -> T) -> T {
    let _guard = SPAWNING.read().unwrap_or_else(PoisonError::into_inner);
    open()
}
