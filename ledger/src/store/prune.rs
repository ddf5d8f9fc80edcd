//! Deletes the oldest segment files of a chain.
//!
//! The kept blocks are copied and synced, then the marker is created and synced, and then the files are deleted. A
//! crash therefore leaves the chain either unchanged, or pruned with leftover files that the next start deletes.

use std::collections::BTreeSet;
use std::io;

use protos::{BlockNumber, SealedBlock};

use super::BlockStore;
use crate::disk::clear;
use crate::kept;
use crate::reader::{BlockReader, ReadError};
use crate::segment::file_name;

/// An error from pruning. All blocks remain readable.
#[derive(Debug, thiserror::Error)]
pub enum PruneError {
    #[error("no non-empty segment file starts at block {0}")]
    NoSegment(BlockNumber),
    /// A block that must be kept, or that identifies the blocks to keep, cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("cannot read the last config index of block {0}")]
    NoLastConfig(BlockNumber),
    #[error("cannot write the retained blocks: {0}")]
    Disk(#[from] io::Error),
}

impl BlockStore {
    /// Deletes the segment files before the one that begins with block `end`. Keeps blocks 0 and 1, each config block
    /// and its predecessor, and the block before `end`. The height does not change.
    pub fn prune(&mut self, end: BlockNumber) -> Result<(), PruneError> {
        let reader = self.reader();
        let (first, segments) = (reader.first(), self.shared.locator.segments());
        if end <= first {
            return Ok(());
        }
        if !segments.contains(&end) || end.0 >= self.height().0 {
            return Err(PruneError::NoSegment(end));
        }
        let mut keep = reader.to_keep(end)?;
        for number in keep.range(first..) {
            kept::write(&*self.folder, &self.shared.read_any(*number)?)?;
        }
        kept::mark(&*self.folder, first, end)?;
        let linked_to = first.0.checked_sub(1).map(BlockNumber);
        let unneeded = linked_to.filter(|number| !keep.contains(number));
        self.shared.begin_with(end, keep.split_off(&first), unneeded);
        for segment in segments.into_iter().filter(|segment| *segment < end) {
            clear(&*self.folder, &file_name(segment));
            self.shared.close_file(segment);
        }
        if let Some(number) = unneeded {
            clear(&*self.folder, &kept::file_name(number));
        }
        Ok(())
    }

    /// Durably rewrites a [kept](crate::BlockReader::kept) block, which must have been verified.
    pub fn replace_kept(&mut self, block: &SealedBlock) -> io::Result<()> {
        kept::write(&*self.folder, block)?;
        self.folder.sync_dir()
    }
}

impl BlockReader {
    /// Returns the blocks before `end` that [`BlockStore::prune`] would keep, starting with the predecessor of the
    /// first block.
    pub fn to_keep(&self, end: BlockNumber) -> Result<BTreeSet<BlockNumber>, PruneError> {
        kept::to_keep(self.first(), end, |number| self.last_config(number))
    }

    fn last_config(&self, number: BlockNumber) -> Result<BlockNumber, PruneError> {
        if number == BlockNumber::GENESIS {
            return Ok(number);
        }
        let named = self.get(number)?.and_then(|block| block.last_config().ok());
        named.ok_or(PruneError::NoLastConfig(number))
    }
}
