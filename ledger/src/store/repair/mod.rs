//! Replaces blocks that cannot be read any more.
//!
//! ```text
//! blocks-<n>.v1 ── intact records ──┐
//! other orderers ── missing blocks ─┴─> repair.tmp ── synced, then renamed ──> blocks-<n>.v1
//! ```
//!
//! Another orderer's copy of a block has different signatures and therefore a different length, so the whole segment
//! file is rewritten. A crash leaves either the old file or the new one. `repair.tmp` is not a segment, and the next
//! repair replaces it.

use std::io;
use std::sync::Arc;

use protos::{BlockNumber, Height, SealedBlock};

use super::{BlockStore, WriteError};
use crate::disk::{Directory, File, clear};
use crate::segment::record::Head;
use crate::segment::recover::{read_head, read_record};
use crate::segment::search::RecordSearch;
use crate::segment::{RecordLocation, RecordStart, file_name};

/// The temporary name of the segment file being rewritten.
const UNFINISHED: &str = "repair.tmp";

/// An error from a repair. The chain is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The block does not exist yet, or has been pruned.
    #[error("block {0} is not in any segment file")]
    NoSuchBlock(BlockNumber),
    /// The block is not the next missing one.
    #[error("block {got} is out of order, expected block {expected}")]
    NotNext { expected: BlockNumber, got: BlockNumber },
    /// The block exceeds the maximum record size.
    #[error("block {0} is too large to store")]
    TooLarge(BlockNumber),
    /// The blocks that are being written cannot be made durable.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// An I/O error occurred, or the disk is full.
    #[error("cannot rewrite the segment file: {0}")]
    Disk(#[from] io::Error),
}

/// A range of unreadable blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The first unreadable block.
    pub first: BlockNumber,
    /// The next readable block, or the end of the segment file.
    pub end: BlockNumber,
}

/// A rewrite of a segment file. The [`BlockStore`] starts and finishes it, and the channel keeps running in between.
#[derive(Debug)]
pub struct SegmentRepair {
    folder: Arc<dyn Directory>,
    segment: BlockNumber,
    /// The first block of the next file.
    end: BlockNumber,
    /// The old file, or `None` if it is missing.
    old: Option<Arc<dyn File>>,
    /// Records at known locations, from which those after a corrupt region can be reached.
    trusted: Vec<RecordStart>,
    /// The read offset in the old file.
    offset: u64,
    new: Arc<dyn File>,
    /// The locations of the blocks in the new file.
    locations: Vec<RecordLocation>,
    /// Whether an intact block is being replaced, so that other copies of the block are outdated.
    replaces_intact: bool,
}

impl BlockStore {
    /// Starts rewriting the segment file that contains block `number`. If that is the active file, it is closed and the
    /// next block starts a new one.
    pub fn begin_repair(&mut self, number: BlockNumber) -> Result<SegmentRepair, RepairError> {
        self.sync()?;
        if number.0 >= self.height().0 || number < self.shared.locator.first() {
            return Err(RepairError::NoSuchBlock(number));
        }
        let (segment, next) = self.shared.locator.segments_around(number);
        let end = next.unwrap_or_else(|| {
            self.writer.end_file();
            self.height().next_number()
        });
        let trusted = self.shared.locator.starts_after(segment).collect();
        Ok(SegmentRepair::begin(
            Arc::clone(&self.folder),
            segment,
            end,
            trusted,
        )?)
    }

    /// Durably replaces the old file with a complete repair, which readers use from then on.
    ///
    /// # Errors
    /// Fails if the repair is incomplete, or on an I/O error.
    pub fn finish_repair(&mut self, mut repair: SegmentRepair) -> Result<(), RepairError> {
        if repair.segment < self.shared.locator.first() {
            // The segment was pruned during the repair.
            return Ok(());
        }
        repair.replace_old()?;
        self.shared.replaced(repair.segment, &repair.locations);
        if repair.replaces_intact {
            self.shared.cache.clear();
            if let Some(block) = self.copied().and_then(|number| self.shared.read(number).ok()) {
                self.store_spare_copy(&block)?;
            }
        }
        Ok(())
    }
}

impl SegmentRepair {
    /// Starts repairing the file that contains blocks `segment..end`. The file must no longer be written to.
    fn begin(
        folder: Arc<dyn Directory>,
        segment: BlockNumber,
        end: BlockNumber,
        trusted: Vec<RecordStart>,
    ) -> io::Result<Self> {
        let old = match folder.open(&file_name(segment)) {
            Ok(file) => Some(file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        clear(&*folder, UNFINISHED);
        let new = folder.create(UNFINISHED)?;
        Ok(Self {
            folder,
            segment,
            end,
            old,
            trusted,
            offset: 0,
            new,
            locations: Vec::new(),
            replaces_intact: false,
        })
    }

    /// The block that is written next.
    pub fn next_number(&self) -> BlockNumber {
        BlockNumber(self.segment.0.saturating_add(self.locations.len() as u64))
    }

    /// Copies blocks up to the next gap, and returns the gap. Returns `None` when the new file is complete.
    ///
    /// # Errors
    /// Returns an error if the new file cannot be written.
    pub fn next_gap(&mut self) -> Result<Option<Gap>, RepairError> {
        self.next_gap_rejecting(|_| false)
    }

    /// Like [`next_gap`](Self::next_gap), but intact blocks also form a gap if `rejects` returns true for them.
    pub fn next_gap_rejecting(
        &mut self,
        mut rejects: impl FnMut(&SealedBlock) -> bool,
    ) -> Result<Option<Gap>, RepairError> {
        while self.next_number() < self.end {
            let first = self.next_number();
            let Some((head, block)) = self.read(self.offset, first) else {
                let end = self.skip_corruption(first);
                return Ok(Some(Gap { first, end }));
            };
            self.offset += head.record_bytes();
            if rejects(&block) {
                self.replaces_intact = true;
                let end = self.skip_rejected(first.next(), rejects);
                return Ok(Some(Gap { first, end }));
            }
            self.write(&head, block.bytes())?;
        }
        // Sync now, because the channel is blocked while the repair is finished.
        self.new.sync()?;
        Ok(None)
    }

    /// Advances past the rejected blocks from `due` on. Returns the number of the first other block.
    fn skip_rejected(
        &mut self,
        mut due: BlockNumber,
        mut rejects: impl FnMut(&SealedBlock) -> bool,
    ) -> BlockNumber {
        while due < self.end
            && let Some((head, _)) = self.read(self.offset, due).filter(|(_, block)| rejects(block))
        {
            self.offset += head.record_bytes();
            due = due.next();
        }
        due
    }

    /// Writes the next block of a gap. It must have been verified.
    ///
    /// # Errors
    /// Fails if the block is out of order, or the new file cannot be written.
    pub fn fill(&mut self, block: &SealedBlock) -> Result<(), RepairError> {
        let (expected, got) = (self.next_number(), block.number());
        if got != expected {
            return Err(RepairError::NotNext { expected, got });
        }
        // All earlier blocks are durable.
        let head = Head::for_block(got, Height(got.0), block.bytes()).ok_or(RepairError::TooLarge(got))?;
        self.write(&head, block.bytes())
    }

    fn replace_old(&mut self) -> io::Result<()> {
        if self.next_number() != self.end {
            return Err(io::Error::other("the repaired file is incomplete"));
        }
        self.new.sync()?;
        self.folder.rename(UNFINISHED, &file_name(self.segment))?;
        self.folder.sync_dir()
    }

    fn write(&mut self, head: &Head, block: &[u8]) -> Result<(), RepairError> {
        let offset = self.locations.last().map_or(0, RecordLocation::end);
        self.new.write_at(offset, &[&head.encode(), block])?;
        self.locations.push(RecordLocation {
            segment: self.segment,
            offset,
            len: head.record_bytes(),
        });
        Ok(())
    }

    /// Returns block `number` if its record is at `offset` and is intact.
    fn read(&self, offset: u64, number: BlockNumber) -> Option<(Head, SealedBlock)> {
        let file = self.old.as_ref()?;
        let head = read_head(&**file, offset).ok()?;
        let block = read_record(&**file, offset, head.record_bytes(), number).ok()?;
        Some((head, block))
    }

    /// Advances to the next intact record after the unreadable block `due`. Returns its number, or the end of the
    /// segment.
    fn skip_corruption(&mut self, mut due: BlockNumber) -> BlockNumber {
        while let Some((offset, number)) = self.following(due) {
            self.offset = offset;
            if number >= self.end {
                break;
            }
            if self.read(offset, number).is_some() {
                return number;
            }
            due = number;
        }
        self.end
    }

    /// Finds the next record with an intact head. If none can be reached, the rest of the file is replaced.
    fn following(&self, due: BlockNumber) -> Option<(u64, BlockNumber)> {
        let search = RecordSearch {
            folder: &*self.folder,
            file: &**self.old.as_ref()?,
        };
        let unreadable = RecordStart {
            number: due,
            segment: self.segment,
            offset: self.offset,
        };
        let next = search.resume_after(unreadable, self.trusted.iter().copied())?;
        Some((next.offset, next.number))
    }
}

impl Drop for SegmentRepair {
    /// Removes the temporary file. After a crash it remains until the next repair replaces it.
    fn drop(&mut self) {
        let _ = self.folder.remove_file(UNFINISHED);
    }
}

#[cfg(test)]
mod tests;
