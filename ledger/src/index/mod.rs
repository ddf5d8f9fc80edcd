//! Where blocks are: some of them, so that the others are found from there.
//!
//! Every so many blocks one has an entry, number -> [`RecordLocation`]; from it a reader steps over the heads of the records that
//! follow ([`crate::reader`]). So the index stays small however long a chain is.
//!
//! An index only saves time. It can be rebuilt from the segment files, so it is never synced while a block is
//! written, and is rebuilt when it is missing, corrupt or behind. It gets only durable blocks, so recovery
//! can rely on it for what was durable.
//!
//! | module | holds |
//! |---|---|
//! | [`memory`] | an index that ends with the process |
//! | [`on_disk`] | the one of a node |
//! | `older` | the one that earlier versions had, for as long as it is there |

pub mod memory;
pub mod on_disk;

mod older;

use protos::{BlockNumber, ChannelId, Height};

use crate::segment::RecordLocation;

pub use memory::MemoryIndex;
pub use on_disk::SledIndex;

/// How far apart the blocks with an entry are: a reader steps over fewer records than that.
pub const STRIDE_BLOCKS: u64 = 64;

/// The index failed. Blocks can be found without it.
#[derive(Debug, thiserror::Error)]
pub enum IndexError {
    /// Another process has the index open.
    #[error("block index: {0}")]
    InUse(#[source] sled::Error),
    /// The entries may be stale.
    #[error("block index: an earlier version has used the data folder since")]
    Outdated,
    #[error("block index: {0}")]
    Corrupt(&'static str),
    #[error("block index: {0}")]
    Database(#[source] sled::Error),
    #[error("block index: {0}")]
    Disk(#[from] std::io::Error),
}

/// A block and its location.
pub type Entry = (BlockNumber, RecordLocation);

/// Where the records of blocks are, for all channels of a node.
pub trait Index: Send + Sync {
    /// The last block up to `number` that has an entry.
    fn nearest(&self, channel: &ChannelId, number: BlockNumber) -> Result<Option<Entry>, IndexError>;

    /// Adds durable blocks from `first` on, and replaces older entries of them.
    ///
    /// Entries are kept of one block in [`STRIDE_BLOCKS`], of the last one in each segment file, and of the last one of all.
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

    /// Writes buffered entries, so that less is read again after a crash. Guarantees no durability.
    fn flush(&self) -> Result<(), IndexError>;

    /// The height up to which blocks are known to be durable.
    fn height(&self, channel: &ChannelId) -> Result<Height, IndexError> {
        let last = self.nearest(channel, BlockNumber(u64::MAX))?;
        Ok(last.map_or(Height::EMPTY, |(number, _)| Height::of_tip(number)))
    }
}

/// Which of the blocks from `first` on keep an entry.
fn kept(first: BlockNumber, locations: &[RecordLocation]) -> impl Iterator<Item = Entry> {
    let next = locations.iter().skip(1).map(Some).chain([None]);
    let row = (first.0..).map(BlockNumber).zip(locations).zip(next);
    row.filter(|((number, location), next)| {
        number.0.is_multiple_of(STRIDE_BLOCKS) || next.is_none_or(|next| next.segment != location.segment)
    })
    .map(|((number, location), _)| (number, *location))
}

/// The row to insert together with the block `before` it, if that has an entry: it was the last one of all until now, and
/// need not keep it.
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
