//! Reads a channel's folder in order. While a node is writing to it, only durable blocks are returned.

use std::collections::VecDeque;
use std::path::PathBuf;

use ledger::{CorruptRecord, InspectedRecord, Inspection, ReadError, RecordLocation};
use protos::{BlockNumber, Height, SealedBlock};

/// Why the next block is not available.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BlockError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("{0}")]
    Corrupt(CorruptRecord),
    #[error("blocks {from} to {to} are missing before {}", .file.display())]
    Missing {
        file: PathBuf,
        from: BlockNumber,
        to: BlockNumber,
    },
}

/// An [`Inspection`] that withholds blocks until they are known to be durable.
pub(crate) struct DurableReader {
    inspection: Inspection,
    /// Blocks not yet known to be durable. `None` if all blocks are returned immediately.
    held: Option<VecDeque<InspectedRecord>>,
    is_synced: bool,
    unfinished: Option<CorruptRecord>,
}

impl DurableReader {
    pub(crate) fn new(inspection: Inspection, in_use: bool) -> Self {
        Self {
            inspection,
            held: in_use.then(VecDeque::new),
            is_synced: false,
            unfinished: None,
        }
    }

    pub(crate) fn next(&mut self) -> Result<Option<InspectedRecord>, ReadError> {
        loop {
            let Some(held) = &mut self.held else {
                return self.inspection.next().transpose();
            };
            // A later record shows that a block is durable.
            let is_durable = |found: &InspectedRecord| match found {
                InspectedRecord::Block { block, .. } => block.number().0 < self.inspection.known_durable().0,
                InspectedRecord::Damaged(_) | InspectedRecord::Missing { .. } => true,
            };
            if held.front().is_some_and(is_durable) {
                return Ok(held.pop_front());
            }
            let Some(found) = self.inspection.next().transpose()? else {
                // No record follows the newest blocks, and the node may not have synced them yet.
                self.is_synced = self.is_synced || self.inspection.sync().is_ok();
                return Ok(self.is_synced.then(|| held.pop_front()).flatten());
            };
            held.push_back(found);
        }
    }

    /// After the last block, returns the first block that was omitted because the file could not be synced.
    pub(crate) fn first_held_back(&self) -> Option<BlockNumber> {
        match self.held.as_ref()?.front()? {
            InspectedRecord::Block { block, .. } => Some(block.number()),
            InspectedRecord::Damaged(_) | InspectedRecord::Missing { .. } => None,
        }
    }

    /// Returns the height below which the records show all blocks to be durable.
    pub(crate) fn vouched(&self) -> Height {
        self.inspection.known_durable()
    }

    pub(crate) fn inspection(&self) -> &Inspection {
        &self.inspection
    }

    pub(crate) fn file(&self, location: &RecordLocation) -> PathBuf {
        self.inspection.file(location)
    }

    /// After the last block, returns any write that is incomplete or still in progress.
    pub(crate) fn unfinished(&self) -> Option<&CorruptRecord> {
        self.unfinished.as_ref()
    }

    /// Returns the next block, or an error if preceding blocks are corrupt or missing.
    pub(crate) fn next_block(&mut self) -> Result<Option<SealedBlock>, BlockError> {
        match self.next()? {
            None => Ok(None),
            Some(InspectedRecord::Block { block, .. }) => Ok(Some(block)),
            Some(InspectedRecord::Damaged(part)) => {
                // Later records show whether this write was finished.
                while self.inspection.next().transpose()?.is_some() {}
                if !part.is_in_newest_file || part.corruption.block.0 < self.vouched().0 {
                    return Err(BlockError::Corrupt(part.corruption));
                }
                self.unfinished = Some(part.corruption);
                Ok(None)
            }
            Some(InspectedRecord::Missing { file, from, to }) => Err(BlockError::Missing { file, from, to }),
        }
    }
}
