//! [`BlockStore`], the single writer of a channel's chain.

mod error;
mod prune;
mod recovery_start;
mod repair;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use protos::block::Hash;
use protos::{BlockNumber, ChannelId, Height, SealedBlock};

use crate::disk::{Directory, is_out_of_descriptors};
use crate::index::Index;
use crate::locator::RecordLocator;
use crate::reader::{BlockReader, Shared};
use crate::segment::record::{BLOCK_BYTES_MAX, Head, RecordFault};
use crate::segment::recover::{CorruptRecord, RecoveredFiles, TornTail, links, recover};
use crate::segment::{self, Listing, RecordLocation, SegmentWriter, WriteFault};
use crate::{kept, spare};
use recovery_start::RecoveryStart;

pub use error::{AppendError, StoreError, SyncError, WriteError};
pub use prune::PruneError;
pub use repair::{Gap, RepairError, SegmentRepair};

/// The result of recovery when a channel is opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// A torn write that was truncated.
    pub torn: Option<TornTail>,
    /// A copy of the truncated bytes, if they may include durable blocks behind a corrupt sector.
    pub saved_tail: Option<PathBuf>,
    /// Number of blocks that were reread because the index lacked them.
    pub reindexed: u64,
    /// The first 64 locations of unreadable durable blocks. The chain continues after each.
    pub damaged: Vec<CorruptRecord>,
}

/// Storage limits of one channel.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoreLimits {
    pub(crate) segment_bytes_max: u64,
    pub(crate) cache_bytes_max: usize,
}

/// The single writer of a channel's chain. Performs blocking I/O.
///
/// A block is *appended* (written), then *synced* (durable); only then do [readers](Self::reader) see it. One
/// sync covers all appends before it.
pub struct BlockStore {
    shared: Arc<Shared>,
    folder: Arc<dyn Directory>,
    writer: SegmentWriter,
    /// Header hash of the newest durable block.
    durable_tip: Option<Hash>,
    /// Blocks that are written but not yet visible to readers.
    unsynced: Vec<(SealedBlock, RecordLocation)>,
    poisoned: Option<String>,
    recovery: Recovery,
    /// Lets the factory detect whether the writer still exists.
    alive: Arc<()>,
}

impl BlockStore {
    /// Opens the chain in `folder`, which may be empty, and performs crash recovery.
    pub(crate) fn open(
        channel: &ChannelId,
        folder: Arc<dyn Directory>,
        index: Arc<dyn Index>,
        limits: StoreLimits,
    ) -> Result<Self, StoreError> {
        segment::remove_folders(&*folder);
        let listing = segment::list(&*folder)?;
        check_pruned(&*folder, &listing)?;
        let segments = &listing.segments;
        let disk = |source| StoreError::Disk {
            file: folder.path(),
            source,
        };
        let start = RecoveryStart::from_index(channel, &*folder, &*index, &listing).map_err(disk)?;
        let locator = RecordLocator::new(channel.clone(), index, start.from.number);
        let reindexed_from = start.from.number;
        let found = recover(
            &*folder,
            segments,
            start.from,
            start.indexed_tip,
            &mut |(number, location)| {
                locator.skip_to(number);
                locator.add(&[location]);
            },
        )?;
        kept::finish_pruning(&*folder, &listing).map_err(disk)?;
        locator.set_segments(listing.first, segments.clone());
        let shared = Shared::new(
            channel.clone(),
            Arc::clone(&folder),
            locator,
            listing.kept,
            limits.cache_bytes_max,
        );
        let mut store = Self::resume(shared, folder, limits, found, segments.last().copied());
        store.recovery.reindexed = store.shared.height().0.saturating_sub(reindexed_from.0);
        Ok(store)
    }

    fn resume(
        shared: Shared,
        folder: Arc<dyn Directory>,
        limits: StoreLimits,
        found: RecoveredFiles,
        last: Option<BlockNumber>,
    ) -> Self {
        let height = Height(found.end.number.0);
        let active = last
            .zip(found.last)
            .map(|(first, file)| (first, file, found.end.offset));
        shared.publish(height);
        Self {
            shared: Arc::new(shared),
            writer: SegmentWriter::resume(Arc::clone(&folder), limits.segment_bytes_max, active, height),
            folder,
            durable_tip: found.end.previous,
            unsynced: Vec::new(),
            poisoned: None,
            recovery: Recovery {
                torn: found.torn,
                saved_tail: found.saved_tail,
                reindexed: 0,
                damaged: found.damaged,
            },
            alive: Arc::new(()),
        }
    }

    /// Appends `block`. It is neither durable nor visible until [`sync`](Self::sync).
    ///
    /// The block is stored as one record, as described in `segment/record.rs`. Its bytes are not copied.
    ///
    /// # Errors
    /// - [`AppendError::NotNext`], [`AppendError::BrokenLink`], [`AppendError::TooLarge`]: nothing was written.
    /// - [`WriteError::DiskFull`], [`WriteError::OutOfDescriptors`]: retry from [`next_number`](Self::next_number).
    /// - [`WriteError::Disk`]: the outcome is unknown, and the store accepts no more blocks until it is reopened.
    pub fn append(&mut self, block: &SealedBlock) -> Result<(), AppendError> {
        self.check_poison()?;
        let number = block.number();
        let expected = self.next_number();
        if number != expected {
            return Err(AppendError::NotNext {
                expected,
                got: number,
            });
        }
        if !links(self.last_hash(), block) {
            return Err(AppendError::BrokenLink { number });
        }
        let bytes = block.bytes();
        let head = Head::for_block(number, self.writer.durable(), bytes).ok_or(AppendError::TooLarge {
            number,
            bytes: bytes.len(),
            bytes_max: BLOCK_BYTES_MAX,
        })?;
        match self.writer.append(&head, bytes) {
            Ok(location) => self.unsynced.push((block.clone(), location)),
            Err(fault) => return Err(self.write_error(fault).into()),
        }
        Ok(())
    }

    /// Makes all appended blocks durable and then visible to readers. Returns the new height.
    ///
    /// # Errors
    /// - [`WriteError::DiskFull`]: the blocks appended since the last sync are truncated. Append them again from
    ///   [`next_number`](Self::next_number).
    /// - [`WriteError::Disk`]: the outcome is unknown, and the store accepts no more blocks until it is reopened.
    pub fn sync(&mut self) -> Result<Height, SyncError> {
        self.check_poison()?;
        let result = self.writer.sync();
        match result {
            Ok(()) => self.publish_durable(),
            Err(fault) => return Err(self.write_error(fault)),
        }
        Ok(self.shared.height())
    }

    /// The number the next appended block must have.
    pub fn next_number(&self) -> BlockNumber {
        self.writer.next()
    }

    /// Returns the durable height, which is the height that readers see.
    pub fn height(&self) -> Height {
        self.shared.height()
    }

    /// Returns a reader for this channel.
    pub fn reader(&self) -> BlockReader {
        BlockReader::new(Arc::clone(&self.shared))
    }

    /// Stores a spare copy of `block`, which readers receive if the original is corrupt. Only one block has a spare
    /// copy at a time.
    ///
    /// # Errors
    /// Fails on an I/O error or a full disk. The copy is not needed as long as the block itself is readable.
    pub fn store_spare_copy(&self, block: &SealedBlock) -> io::Result<()> {
        spare::write(&*self.folder, block)
    }

    /// Returns the number of the block that has a spare copy.
    pub fn copied(&self) -> Option<BlockNumber> {
        spare::read(&*self.folder).map(|block| block.number())
    }

    pub fn recovery(&self) -> &Recovery {
        &self.recovery
    }

    /// Returns the state shared with readers, and a handle that is alive as long as the writer is.
    pub(crate) fn handles(&self) -> (Weak<Shared>, Weak<()>) {
        (Arc::downgrade(&self.shared), Arc::downgrade(&self.alive))
    }

    /// Returns the header hash of the last appended block.
    fn last_hash(&self) -> Option<&Hash> {
        let unsynced = self.unsynced.last().map(|(block, _)| block.hash());
        unsynced.or(self.durable_tip.as_ref())
    }

    /// Publishes all durable blocks to readers.
    fn publish_durable(&mut self) {
        let durable = self.writer.durable();
        let count = self
            .unsynced
            .partition_point(|(block, _)| block.number().0 < durable.0);
        let shown: Vec<_> = self.unsynced.drain(..count).collect();
        let Some((tip, location)) = shown.last() else {
            return;
        };
        self.durable_tip = Some(*tip.hash());
        // After a failure, an earlier anchor remains.
        let _ = segment::anchor::write(&*self.folder, tip, location);
        let begins_next_file =
            |location: &RecordLocation| location.offset == 0 && location.segment != BlockNumber::GENESIS;
        let rolled = shown.iter().any(|(_, location)| begins_next_file(location));
        let locations: Vec<RecordLocation> = shown.iter().map(|(_, location)| *location).collect();
        self.shared.locator.add(&locations);
        self.shared
            .cache
            .extend(shown.into_iter().map(|(block, _)| block));
        self.shared.publish(durable);
        if rolled {
            // This limits the data that the next start rereads.
            self.shared.locator.flush_to_index();
        }
    }

    fn check_poison(&self) -> Result<(), WriteError> {
        self.poisoned.as_ref().map_or(Ok(()), |reason| {
            Err(WriteError::Poisoned {
                reason: reason.clone(),
            })
        })
    }

    /// Reconciles the store with its files after a failed write.
    fn write_error(&mut self, fault: WriteFault) -> WriteError {
        let WriteFault {
            file,
            source,
            cut_back,
        } = fault;
        if !cut_back {
            self.poisoned = Some(format!("writing {} failed: {source}", file.display()));
            return WriteError::Disk { file, source };
        }
        let next = self.writer.next();
        self.unsynced.retain(|(block, _)| block.number() < next);
        self.publish_durable();
        if is_out_of_descriptors(&source) {
            return WriteError::OutOfDescriptors { file, source };
        }
        WriteError::DiskFull { file, source }
    }
}

/// A pruned chain always has a segment file. If there is none, the chain has lost its newest blocks and must not resume
/// from an old block.
fn check_pruned(folder: &dyn Directory, listing: &Listing) -> Result<(), StoreError> {
    if listing.first > BlockNumber::GENESIS && listing.segments.is_empty() {
        return Err(StoreError::Damaged(CorruptRecord {
            file: folder.path().join(segment::file_name(listing.first)),
            offset: 0,
            block: listing.first,
            fault: RecordFault::Missing,
        }));
    }
    Ok(())
}

/// Builds the reader state for the blocks before `damaged`, which recovery has read or the index lists as durable.
pub(crate) fn read_before(
    channel: &ChannelId,
    folder: Arc<dyn Directory>,
    index: Arc<dyn Index>,
    damaged: BlockNumber,
    cache_bytes_max: usize,
) -> Result<Arc<Shared>, StoreError> {
    let locator = RecordLocator::new(channel.clone(), index, damaged);
    let listing = segment::list(&*folder)?;
    locator.set_segments(listing.first, listing.segments);
    let shared = Shared::new(channel.clone(), folder, locator, listing.kept, cache_bytes_max);
    shared.publish(Height(damaged.0));
    Ok(Arc::new(shared))
}

impl Drop for BlockStore {
    /// Updates the index so that the next start rereads nothing. The factory flushes it once for all channels.
    fn drop(&mut self) {
        self.shared.locator.add_to_index();
    }
}

impl std::fmt::Debug for BlockStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlockStore")
            .field("channel", &self.shared.channel)
            .field("height", &self.height())
            .field("next", &self.next_number())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod tests;
