//! Lets recovery continue past unreadable durable blocks if intact ones follow.

use protos::{BlockNumber, Height};

use super::RecordStart;
use super::record::RecordFault;
use super::recover::{CorruptRecord, RecoverError, RecoveryScan};
use super::search::RecordSearch;
use crate::disk::File;

/// Maximum number of consecutive missing blocks: the content of ten full segment files of tiny blocks.
const GAP_BLOCKS_MAX: u64 = 10 << 20;
/// Maximum number of damaged locations reported. A repair finds any others in the same file, and readers find those in
/// other files.
pub(crate) const CORRUPTIONS_MAX: usize = 64;

impl RecoveryScan<'_> {
    /// Advances to the next intact head in a closed segment file, or to its end.
    pub(super) fn skip_in_complete_file(
        &mut self,
        file: &dyn File,
        len: u64,
        fault: RecordFault,
        next_file: BlockNumber,
    ) -> Result<(), RecoverError> {
        let next = self.resume_after_fault(file, Some(RecordStart::segment_start(next_file)));
        let next = next.map(|next| (next.offset, next.number));
        let next = next.filter(|(_, number)| *number < next_file);
        let (offset, number) = next.unwrap_or((len, next_file));
        if number == self.at.number {
            // Trailing bytes after the last record: no block is missing.
            self.at.offset = len;
            return Ok(());
        }
        self.skip_to(number, offset, fault)
    }

    /// Advances to the next intact head in the active file, if every block before it was durable.
    pub(super) fn skip_in_last_file(
        &mut self,
        file: &dyn File,
        fault: RecordFault,
    ) -> Result<(), RecoverError> {
        match self.resume_after_fault(file, None) {
            Some(next) if next.number.0 <= self.known_durable.0 => {
                self.skip_to(next.number, next.offset, fault)
            }
            _ => Err(self.damaged(fault)),
        }
    }

    fn resume_after_fault(&self, file: &dyn File, next_file: Option<RecordStart>) -> Option<RecordStart> {
        let indexed = self.indexed_tip.filter(|tip| tip.segment == self.at.segment);
        let search = RecordSearch {
            folder: self.folder,
            file,
        };
        search.resume_after(self.at.start(), indexed.into_iter().chain(next_file))
    }

    /// Resumes with block `number` at `offset`. The skipped blocks are not indexed, so the cost does not depend on their
    /// number. A reader that scans the file for one of them finds the same fault.
    pub(super) fn skip_to(
        &mut self,
        number: BlockNumber,
        offset: u64,
        fault: RecordFault,
    ) -> Result<(), RecoverError> {
        let missing = number.0.saturating_sub(self.at.number.0);
        // An intact block that does not link to its predecessor is not disk corruption.
        if missing == 0 || missing > GAP_BLOCKS_MAX || fault == RecordFault::BrokenLink {
            return Err(self.damaged(fault));
        }
        if self.corruptions.len() < CORRUPTIONS_MAX {
            self.corruptions.push(self.corruption(fault));
        }
        (self.at.number, self.at.offset, self.at.previous) = (number, offset, None);
        Ok(())
    }

    /// The newest block must be readable, because the next block links to it.
    pub(super) fn check_end(&self) -> Result<(), RecoverError> {
        match self.corruptions.last() {
            Some(corruption) if self.at.previous.is_none() => Err(RecoverError::Damaged(corruption.clone())),
            _ => Ok(()),
        }
    }

    pub(super) fn known_by_later_records(&self, file: &dyn File) -> Height {
        let folder = self.folder;
        RecordSearch { folder, file }.durable_height(self.at.start())
    }

    fn corruption(&self, fault: RecordFault) -> CorruptRecord {
        CorruptRecord {
            file: self.path(),
            offset: self.at.offset,
            block: self.at.number,
            fault,
        }
    }

    pub(super) fn damaged(&self, fault: RecordFault) -> RecoverError {
        RecoverError::Damaged(self.corruption(fault))
    }
}
