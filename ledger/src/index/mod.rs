//! A sparse index of block locations.
//!
//! Blocks at regular intervals have an entry that maps their number to a [`RecordLocation`]. From there a reader skips
//! over the heads of the following records ([`crate::reader`]). This keeps the index small even for a long chain.
//!
//! The index is only an optimization. It is written in batches of many blocks, and is rebuilt from the segment
//! files when it is missing, corrupt or stale. It contains only durable blocks, so recovery can rely on it to know
//! which blocks were durable.
//!
//! | module | contents |
//! |---|---|
//! | [`memory`] | an in-memory index |
//! | [`on_disk`] | the persistent index of a node |

pub mod memory;
pub mod on_disk;

use protos::{BlockNumber, ChannelId, Height};

use crate::disk::is_shortage;
use crate::segment::RecordLocation;

pub use memory::MemoryIndex;
pub use on_disk::SledIndex;

/// The interval between indexed blocks. A reader skips fewer records than this.
pub const STRIDE_BLOCKS: u64 = 64;

/// The index failed. Blocks can be found without it.
#[derive(Debug, thiserror::Error)]
pub enum IndexError {
    /// Another process has the index open.
    #[error("block index: {0}")]
    InUse(#[source] sled::Error),
    #[error("block index: closed after a failed write")]
    Closed,
    #[error("block index: {0}")]
    Corrupt(&'static str),
    #[error("block index: {0}")]
    Database(#[source] sled::Error),
    #[error("block index: {0}")]
    Disk(#[from] std::io::Error),
}

impl IndexError {
    /// Whether a later call can succeed, so that the index must be kept.
    pub(crate) fn is_temporary(&self) -> bool {
        matches!(self, Self::InUse(_)) || is_shortage(self)
    }
}

/// Removes the entries of a channel whose blocks are gone, so that the next start does not report those blocks as lost.
/// Fails only if the caller must try again later: entries that a broken index cannot remove cannot be read either.
pub(crate) fn forget_removed(index: &dyn Index, channel: &ChannelId) -> std::io::Result<()> {
    match index.forget(channel) {
        Err(IndexError::Disk(error)) if is_shortage(&error) => Err(error),
        Err(error) if error.is_temporary() => Err(std::io::Error::other(error)),
        _ => Ok(()),
    }
}

/// A block and its location.
pub type Entry = (BlockNumber, RecordLocation);

/// The locations of block records, for all channels of a node.
pub trait Index: Send + Sync {
    /// Returns the nearest entry at or before block `number`.
    fn nearest(&self, channel: &ChannelId, number: BlockNumber) -> Result<Option<Entry>, IndexError>;

    /// Adds the locations of the durable blocks starting at `first`, replacing any existing entries for those blocks.
    ///
    /// Only some entries are kept: one block in every [`STRIDE_BLOCKS`], the last block of each segment file, and the
    /// newest block.
    fn insert(
        &self,
        channel: &ChannelId,
        first: BlockNumber,
        locations: &[RecordLocation],
    ) -> Result<(), IndexError>;

    /// The channels that may have entries.
    fn channels(&self) -> Result<Vec<ChannelId>, IndexError>;

    /// Removes the entries of a channel.
    fn forget(&self, channel: &ChannelId) -> Result<(), IndexError>;

    /// Writes buffered entries, so that fewer blocks must be reread after a crash. Does not guarantee durability.
    fn flush(&self) -> Result<(), IndexError>;

    /// The height up to which blocks are known to be durable.
    fn height(&self, channel: &ChannelId) -> Result<Height, IndexError> {
        let last = self.nearest(channel, BlockNumber(u64::MAX))?;
        Ok(last.map_or(Height::EMPTY, |(number, _)| Height::of_tip(number)))
    }
}

/// Selects the entries to keep among the blocks starting at `first`.
fn kept(first: BlockNumber, locations: &[RecordLocation]) -> impl Iterator<Item = Entry> {
    let next = locations.iter().skip(1).map(Some).chain([None]);
    let row = (first.0..).map(BlockNumber).zip(locations).zip(next);
    row.filter(|((number, location), next)| {
        number.0.is_multiple_of(STRIDE_BLOCKS) || next.is_none_or(|next| next.segment != location.segment)
    })
    .map(|((number, location), _)| (number, *location))
}

/// Prepends the location of the block `before` the new ones, if it has an entry. That block is no longer the newest, so
/// its entry may be dropped.
fn with_last_entry(
    before: Option<RecordLocation>,
    first: BlockNumber,
    locations: &[RecordLocation],
) -> (BlockNumber, Vec<RecordLocation>) {
    let begin = first.0.saturating_sub(u64::from(before.is_some()));
    let row = before.into_iter().chain(locations.iter().copied());
    (BlockNumber(begin), row.collect())
}

#[cfg(test)]
mod tests;
