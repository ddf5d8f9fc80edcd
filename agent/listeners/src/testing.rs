//! A simulated store for listeners, with fault injection.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use parking_lot::Mutex;
use services::listeners::{EventError, EventStore};

/// A listener's stored records, and the events that it votes for.
#[derive(Default)]
pub(crate) struct Disk(Mutex<Content>);

#[derive(Default)]
struct Content {
    pairs: BTreeMap<Vec<u8>, Vec<u8>>,
    wanted: BTreeSet<(String, Vec<u8>)>,
    writes: usize,
    crash_after: Option<usize>,
}

impl Disk {
    /// Simulates a crash: after this many more writes, nothing else is written.
    pub(crate) fn crash_after(&self, writes: Option<usize>) {
        let mut content = self.0.lock();
        (content.writes, content.crash_after) = (0, writes);
    }

    /// Returns the events, with their types, that were broadcast and not retracted.
    pub(crate) fn wanted(&self) -> Vec<(String, Vec<u8>)> {
        self.0.lock().wanted.iter().cloned().collect()
    }

    /// Returns the number of stored key-value pairs.
    pub(crate) fn pairs(&self) -> usize {
        self.0.lock().pairs.len()
    }

    fn write(&self, change: impl FnOnce(&mut Content)) -> Result<(), EventError> {
        let mut content = self.0.lock();
        if content.crash_after.is_some_and(|last| content.writes >= last) {
            return Err(EventError::Cancelled);
        }
        content.writes += 1;
        change(&mut content);
        Ok(())
    }
}

#[async_trait]
impl EventStore for Disk {
    async fn broadcast(&self, event_type: &str, data: &[u8]) -> Result<(), EventError> {
        let event = (event_type.to_owned(), data.to_vec());
        self.write(|content| {
            content.wanted.insert(event);
        })
    }

    async fn retract(&self, event_type: &str, data: &[u8]) -> Result<(), EventError> {
        let event = (event_type.to_owned(), data.to_vec());
        self.write(|content| {
            content.wanted.remove(&event);
        })
    }

    async fn set(&self, key: &[u8], value: &[u8]) -> Result<(), EventError> {
        self.write(|content| {
            content.pairs.insert(key.to_vec(), value.to_vec());
        })
    }

    async fn delete(&self, key: &[u8]) -> Result<(), EventError> {
        self.write(|content| {
            content.pairs.remove(key);
        })
    }

    async fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, EventError> {
        Ok(self.0.lock().pairs.get(key).cloned())
    }
}
