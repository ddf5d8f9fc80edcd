//! Finds the saved envelopes that a start must order. Nothing is written, so a crash during a restore is harmless.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;

use bytes::Bytes;
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId, Height};

use crate::request::config_update;
use crate::wal::SavedEnvelopes;

/// Returns the saved envelopes that are in none of the blocks below `height`, which then count as searched. Each block
/// entry accounts for the oldest envelope with the same `key`. Performs blocking I/O.
///
/// If `read` cannot return a block, its envelopes are kept, because a second copy is better than a loss.
pub fn restore<K: Ord, E: Display>(
    channel: &ChannelId,
    saved: &SavedEnvelopes,
    height: Height,
    read: impl Fn(BlockNumber) -> Result<Block, E>,
    key: impl Fn(&Bytes) -> K,
) -> SavedEnvelopes {
    let mut missing: BTreeMap<K, VecDeque<usize>> = BTreeMap::new();
    for (index, one) in saved.envelopes.iter().enumerate() {
        missing
            .entry(key(one.envelope.entry()))
            .or_default()
            .push_back(index);
    }
    let (mut count, mut failure) = (saved.envelopes.len(), None);
    for number in (saved.searched.next().0..height.0).map(BlockNumber) {
        if count == 0 {
            break;
        }
        let block = read(number).map_err(|error| failure = Some(error)).ok();
        for entry in block
            .iter()
            .flat_map(|block| &block.data)
            .flat_map(|data| &data.data)
        {
            count -= usize::from(
                missing
                    .get_mut(&key(entry))
                    .and_then(VecDeque::pop_front)
                    .is_some(),
            );
        }
    }
    if let Some(error) = failure.as_ref().filter(|_| count > 0) {
        tracing::warn!(%channel, "{count} saved envelopes may be ordered a second time, because a block cannot be searched for them: {error}");
    }
    let mut indexes: Vec<_> = missing.into_values().flatten().collect();
    indexes.sort_unstable();
    SavedEnvelopes {
        searched: height.tip().unwrap_or(BlockNumber::GENESIS),
        envelopes: indexes
            .into_iter()
            .map(|index| saved.envelopes[index].clone())
            .collect(),
        origin: saved.origin.clone(),
    }
}

/// The key of an entry by its content. A config is identified by its update, because each leader wraps the update again.
pub fn content(entry: &Bytes) -> Bytes {
    config_update(entry).unwrap_or_else(|| entry.clone())
}
