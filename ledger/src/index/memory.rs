//! An in-memory index, for simulation and for nodes that cannot store an index on disk.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use protos::{BlockNumber, ChannelId};

use super::{Entry, Index, IndexError, kept, with_last_entry};
use crate::segment::RecordLocation;

/// An in-memory index, which is empty after each restart.
#[derive(Debug, Default)]
pub struct MemoryIndex {
    channels: Mutex<BTreeMap<ChannelId, BTreeMap<BlockNumber, RecordLocation>>>,
}

impl MemoryIndex {
    fn locked(&self) -> MutexGuard<'_, BTreeMap<ChannelId, BTreeMap<BlockNumber, RecordLocation>>> {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Index for MemoryIndex {
    fn nearest(&self, channel: &ChannelId, number: BlockNumber) -> Result<Option<Entry>, IndexError> {
        let channels = self.locked();
        let found = channels
            .get(channel)
            .and_then(|locations| locations.range(..=number).next_back());
        Ok(found.map(|(number, location)| (*number, *location)))
    }

    fn insert(
        &self,
        channel: &ChannelId,
        first: BlockNumber,
        locations: &[RecordLocation],
    ) -> Result<(), IndexError> {
        let mut channels = self.locked();
        let known = channels.entry(channel.clone()).or_default();
        let before = first
            .0
            .checked_sub(1)
            .and_then(|before| known.get(&BlockNumber(before)));
        let (first, row) = with_last_entry(before.copied(), first, locations);
        let end = BlockNumber(first.0.saturating_add(row.len() as u64));
        while let Some((&replaced, _)) = known.range(first..end).next() {
            known.remove(&replaced);
        }
        known.extend(kept(first, &row));
        Ok(())
    }

    fn channels(&self) -> Result<Vec<ChannelId>, IndexError> {
        Ok(self.locked().keys().cloned().collect())
    }

    fn forget(&self, channel: &ChannelId) -> Result<(), IndexError> {
        self.locked().remove(channel);
        Ok(())
    }

    fn flush(&self) -> Result<(), IndexError> {
        Ok(())
    }
}
