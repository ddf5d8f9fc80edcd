//! Notifies watchers of a new height, and of blocks that cannot be read.

use std::fmt;
use std::sync::{PoisonError, RwLock};

use protos::{BlockNumber, Height};

use crate::segment::recover::CorruptRecord;

/// Called with each new height, in order, on the thread that synced. Must not block or panic.
pub type HeightWatcher = Box<dyn Fn(Height) + Send + Sync>;

/// A durable block that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableBlock {
    pub number: BlockNumber,
    /// The error message, including file and offset.
    pub reason: String,
}

impl From<&CorruptRecord> for UnreadableBlock {
    fn from(corruption: &CorruptRecord) -> Self {
        Self {
            number: corruption.block,
            reason: corruption.to_string(),
        }
    }
}

/// Called on the reading thread each time a read fails. Must not block or panic.
pub type CorruptionWatcher = Box<dyn Fn(UnreadableBlock) + Send + Sync>;

type Watcher<T> = Box<dyn Fn(T) + Send + Sync>;

/// The watchers of one channel, which remain registered while the channel is open.
pub(crate) struct Watchers<T>(RwLock<Vec<Watcher<T>>>);

impl<T> Default for Watchers<T> {
    fn default() -> Self {
        Self(RwLock::default())
    }
}

impl<T: Clone> Watchers<T> {
    pub(crate) fn add(&self, watcher: Watcher<T>) {
        self.0
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .push(watcher);
    }

    pub(crate) fn clear(&self) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).clear();
    }

    pub(crate) fn notify(&self, event: &T) {
        let watchers = self.0.read().unwrap_or_else(PoisonError::into_inner);
        watchers.iter().for_each(|watcher| watcher(event.clone()));
    }
}

impl<T> fmt::Debug for Watchers<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.0.read().unwrap_or_else(PoisonError::into_inner).len();
        write!(f, "Watchers({count})")
    }
}
