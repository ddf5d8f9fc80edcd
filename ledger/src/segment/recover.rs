//! Startup recovery: determines how far the segment files are intact.
//!
//! An unreadable record is either a *torn tail* or *damage*. A torn tail is a write that a crash interrupted: the block
//! was never reported as durable, and the record is truncated. Damage is a durable record that was corrupted later:
//! recovery reports its file and offset and continues after it, or refuses to open the channel if nothing intact
//! follows. A record counts as damage if:
//!
//! * the file is not the last one, since a file is synced before the next one begins;
//! * the disk returns an I/O error, which may be transient and may also hide the later records;
//! * a later record that can be reached from it (`search.rs`) shows that the block was durable; or
//! * the index has the block, since blocks are indexed only after their sync.
//!
//! Any other record belongs to the last group written before the process ended. The intact records of that group are
//! rewritten before they count, because after a failed sync the operating system may return data that it will never
//! write to disk.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use protos::block::Hash;
use protos::{BlockNumber, Height, SealedBlock};

use super::record::{HEAD_BYTES, Head, RECORD_BYTES_MAX, RecordFault};
use super::{RecordLocation, RecordStart, file_name, tail};
use crate::disk::{Directory, File, read_exact_at};
use crate::index::Entry;
use crate::{kept, spare};

/// The Linux error number for a failed disk read.
pub(crate) const EIO: i32 = 5;

/// A record that was durable and cannot be read any more.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("block {block} is corrupt in {} at byte {offset}: {fault}", .file.display())]
pub struct CorruptRecord {
    /// The segment file.
    pub file: PathBuf,
    /// Byte offset of the record.
    pub offset: u64,
    /// The block expected at this offset.
    pub block: BlockNumber,
    pub fault: RecordFault,
}

/// A torn write that was truncated on open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The segment file.
    pub file: PathBuf,
    /// The file's length after truncation, in bytes.
    pub offset: u64,
    /// Number of bytes removed.
    pub bytes: u64,
}

#[derive(Debug)]
pub(crate) enum RecoverError {
    Damaged(CorruptRecord),
    Disk { file: PathBuf, source: io::Error },
}

/// Why a record could not be read.
#[derive(Debug)]
pub(crate) enum ReadFault {
    Record(RecordFault),
    Disk(io::Error),
}

impl From<RecordFault> for ReadFault {
    fn from(fault: RecordFault) -> Self {
        Self::Record(fault)
    }
}

impl From<io::Error> for ReadFault {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::Record(RecordFault::Short),
            _ if error.raw_os_error() == Some(EIO) => Self::Record(RecordFault::Unreadable),
            _ => Self::Disk(error),
        }
    }
}

pub(crate) fn read_head(file: &dyn File, offset: u64) -> Result<Head, ReadFault> {
    let mut bytes = [0; HEAD_BYTES];
    read_exact_at(file, offset, &mut bytes)?;
    Ok(Head::decode(&bytes)?)
}

/// Reads and fully verifies block `number` from a record of known length.
pub(crate) fn read_record(
    file: &dyn File,
    offset: u64,
    len: u64,
    number: BlockNumber,
) -> Result<SealedBlock, ReadFault> {
    if !(HEAD_BYTES as u64..=RECORD_BYTES_MAX).contains(&len) {
        return Err(RecordFault::Head.into());
    }
    let len = usize::try_from(len).map_err(|_| RecordFault::Head)?;
    let mut bytes = vec![0; len];
    read_exact_at(file, offset, &mut bytes)?;
    let head = Head::decode(&bytes)?;
    Ok(verify_record(
        &head,
        Bytes::from(bytes).slice(HEAD_BYTES..),
        number,
    )?)
}

/// Reads and fully verifies the record of block `number` at the start of `bytes`, and advances `bytes` past it.
pub(crate) fn take_record(bytes: &mut Bytes, number: BlockNumber) -> Result<SealedBlock, RecordFault> {
    let head = Head::decode(bytes)?;
    let len = HEAD_BYTES + head.len as usize;
    if bytes.len() < len {
        return Err(RecordFault::Short);
    }
    verify_record(&head, bytes.split_to(len).split_off(HEAD_BYTES), number)
}

fn verify_record(head: &Head, body: Bytes, number: BlockNumber) -> Result<SealedBlock, RecordFault> {
    if head.number != number {
        return Err(RecordFault::WrongNumber { found: head.number });
    }
    head.check_body(&body)?;
    let block = SealedBlock::from_bytes(body).map_err(|_| RecordFault::NotABlock)?;
    if block.number() != number {
        return Err(RecordFault::NotABlock);
    }
    Ok(block)
}

/// The position of a scan, and the block expected there.
#[derive(Clone, Debug)]
pub(crate) struct ScanPosition {
    /// First block of the current segment file.
    pub(crate) segment: BlockNumber,
    /// Byte offset in the file.
    pub(crate) offset: u64,
    /// The block expected at this offset.
    pub(crate) number: BlockNumber,
    /// The expected previous hash. `None` for block 0.
    pub(crate) previous: Option<Hash>,
}

impl ScanPosition {
    /// Returns the position at the start of a chain's segment files, where block `first` must link to the hash
    /// `previous`.
    pub(crate) fn chain_start(first: BlockNumber, previous: Option<Hash>) -> Self {
        Self {
            segment: first,
            offset: 0,
            number: first,
            previous,
        }
    }

    pub(super) fn start(&self) -> RecordStart {
        RecordStart {
            number: self.number,
            segment: self.segment,
            offset: self.offset,
        }
    }

    /// The position after `block`, whose record is at `location`.
    pub(crate) fn after(block: &SealedBlock, location: &RecordLocation) -> Self {
        Self {
            segment: location.segment,
            offset: location.end(),
            number: block.number().next(),
            previous: Some(*block.hash()),
        }
    }

    /// Reads the current record, checks its link, and advances past it. Returns its location and the durable height in
    /// its head.
    fn step(&mut self, file: &dyn File, file_len: u64) -> Result<(RecordLocation, Height), ReadFault> {
        let head = read_head(file, self.offset)?;
        let len = head.record_bytes();
        if self.offset.saturating_add(len) > file_len {
            return Err(RecordFault::Short.into());
        }
        let block = read_record(file, self.offset, len, self.number)?;
        if !links(self.previous.as_ref(), &block) {
            return Err(RecordFault::BrokenLink.into());
        }
        let location = RecordLocation {
            segment: self.segment,
            offset: self.offset,
            len,
        };
        *self = Self::after(&block, &location);
        Ok((location, head.durable))
    }
}

/// Returns true if `block` links to `previous`, or if `previous` is `None`, as it is for block 0.
pub(crate) fn links(previous: Option<&Hash>, block: &SealedBlock) -> bool {
    previous.is_none_or(|hash| block.previous_hash() == hash)
}

/// The state of the files after recovery. All remaining data is durable.
#[derive(Debug)]
pub(crate) struct RecoveredFiles {
    /// The position after the last valid record.
    pub(crate) end: ScanPosition,
    /// The last file, if there is one.
    pub(crate) last: Option<Arc<dyn File>>,
    /// The torn tail that was truncated.
    pub(crate) torn: Option<TornTail>,
    pub(crate) saved_tail: Option<PathBuf>,
    /// The first [`CORRUPTIONS_MAX`](super::gap::CORRUPTIONS_MAX) locations of unreadable durable blocks.
    pub(crate) damaged: Vec<CorruptRecord>,
}

/// Reads all records starting at `from`, truncates a torn tail, and makes the rest durable.
///
/// `segments` lists all files of the folder in ascending order. `indexed_tip` is the newest record in the
/// index. Each intact block is passed to `found` in order, once it is durable.
pub(crate) fn recover(
    folder: &dyn Directory,
    segments: &[BlockNumber],
    from: ScanPosition,
    indexed_tip: Option<RecordStart>,
    found: &mut dyn FnMut(Entry),
) -> Result<RecoveredFiles, RecoverError> {
    let mut scan = RecoveryScan {
        folder,
        at: from,
        indexed_tip,
        known_durable: indexed_tip.map_or(Height::EMPTY, |tip| Height::of_tip(tip.number)),
        saved_tail: None,
        corruptions: Vec::new(),
    };
    let ahead: Vec<BlockNumber> = segments
        .iter()
        .copied()
        .filter(|first| *first >= scan.at.segment)
        .collect();
    let Some((last, _)) = ahead.split_last() else {
        return Ok(scan.finish(None, None));
    };
    for (segment, next) in ahead.iter().zip(&ahead[1..]) {
        scan.complete_file(*segment, *next, found)?;
    }
    scan.last_file(*last, found)
}

pub(super) struct RecoveryScan<'a> {
    pub(super) folder: &'a dyn Directory,
    pub(super) indexed_tip: Option<RecordStart>,
    saved_tail: Option<PathBuf>,
    pub(super) at: ScanPosition,
    /// All blocks below this height are durable, according to the index or a record read so far.
    pub(super) known_durable: Height,
    pub(super) corruptions: Vec<CorruptRecord>,
}

impl RecoveryScan<'_> {
    fn finish(self, last: Option<Arc<dyn File>>, torn: Option<TornTail>) -> RecoveredFiles {
        RecoveredFiles {
            end: self.at,
            last,
            torn,
            saved_tail: self.saved_tail,
            damaged: self.corruptions,
        }
    }

    /// Reads a closed file, all of which was durable. Skips blocks that the next file also has.
    fn complete_file(
        &mut self,
        first: BlockNumber,
        next_file: BlockNumber,
        found: &mut dyn FnMut(Entry),
    ) -> Result<(), RecoverError> {
        let (file, len) = self.enter(first)?;
        while let Some(fault) = self.scan(&*file, len, next_file, found)? {
            self.skip_in_complete_file(&*file, len, fault, next_file)?;
        }
        Ok(())
    }

    /// Reads the active file.
    fn last_file(
        mut self,
        first: BlockNumber,
        found: &mut dyn FnMut(Entry),
    ) -> Result<RecoveredFiles, RecoverError> {
        let (file, len) = self.enter(first)?;
        let mut entries = Vec::new();
        let mut is_torn = false;
        while let Some(fault) = self.scan(&*file, len, BlockNumber(u64::MAX), &mut |entry| {
            entries.push(entry);
        })? {
            if self.at.number.0 >= self.known_durable.0 {
                self.known_durable = self.known_durable.max(self.known_by_later_records(&*file));
            }
            if self.at.number.0 >= self.known_durable.0 && fault != RecordFault::Unreadable {
                is_torn = true;
                break;
            }
            self.skip_in_last_file(&*file, fault)?;
        }
        if self.at.number.0 < self.known_durable.0 {
            return Err(self.damaged(RecordFault::Short));
        }
        self.link_to_kept_tip()?;
        let torn = is_torn.then(|| self.cut_torn_tail(&*file, len)).transpose()?;
        self.check_end()?;
        self.make_durable(&*file, &entries)
            .map_err(|source| self.disk(source))?;
        entries.into_iter().for_each(found);
        Ok(self.finish(Some(file), torn))
    }

    /// If the segment files of a pruned chain hold no block, its newest block is a kept one. That block or its spare
    /// copy must be readable, because the next block links to it.
    fn link_to_kept_tip(&mut self) -> Result<(), RecoverError> {
        let is_unlinked = self.at.previous.is_none() && self.corruptions.is_empty();
        let Some(block) = Height(self.at.number.0).tip().filter(|_| is_unlinked) else {
            return Ok(());
        };
        let file = self.folder.path().join(kept::file_name(block));
        let tip = match kept::read_file(self.folder, block) {
            // Readers treat a block without a file as pruned, and do not look for its copy.
            Err(ReadFault::Disk(error)) if error.kind() == io::ErrorKind::NotFound => {
                Err(RecordFault::Missing.into())
            }
            read => read.or_else(|fault| spare::read_block(self.folder, block).ok_or(fault)),
        };
        let tip = tip.map_err(|fault| match fault {
            ReadFault::Disk(source) => RecoverError::Disk { file, source },
            ReadFault::Record(fault) => RecoverError::Damaged(CorruptRecord {
                file,
                offset: 0,
                block,
                fault,
            }),
        })?;
        self.at.previous = Some(*tip.hash());
        Ok(())
    }

    /// Rewrites and syncs the records that are not known to be durable.
    fn make_durable(&self, file: &dyn File, entries: &[Entry]) -> io::Result<()> {
        if self.known_durable.0 <= self.at.segment.0 {
            // Even the file's name may not be durable yet.
            self.folder.sync_dir()?;
        }
        let unsure = &entries[entries.partition_point(|(number, _)| number.0 < self.known_durable.0)..];
        for (_, location) in unsure {
            let mut bytes = vec![0; usize::try_from(location.len).map_err(io::Error::other)?];
            read_exact_at(file, location.offset, &mut bytes)?;
            file.write_at(location.offset, &[&bytes])?;
        }
        if unsure.is_empty() { Ok(()) } else { file.sync() }
    }

    /// Opens the file that begins with `first`, which is the expected block unless an earlier file is missing.
    fn enter(&mut self, first: BlockNumber) -> Result<(Arc<dyn File>, u64), RecoverError> {
        let continues = first == self.at.segment && self.at.offset > 0;
        if !continues && first != self.at.number {
            self.skip_to(first, 0, RecordFault::Short)?;
        }
        if !continues {
            self.at.segment = first;
            self.at.offset = 0;
        }
        let opened = self.folder.open(&file_name(first));
        let file = opened.map_err(|source| self.disk(source))?;
        let len = file.len().map_err(|source| self.disk(source))?;
        Ok((file, len))
    }

    /// Scans valid records up to block `end`, the end of the file, or the first fault.
    fn scan(
        &mut self,
        file: &dyn File,
        len: u64,
        end: BlockNumber,
        found: &mut dyn FnMut(Entry),
    ) -> Result<Option<RecordFault>, RecoverError> {
        while self.at.offset != len && self.at.number < end {
            let number = self.at.number;
            match self.at.step(file, len) {
                Ok((location, durable)) => {
                    self.known_durable = self.known_durable.max(durable);
                    found((number, location));
                }
                Err(ReadFault::Record(fault)) => return Ok(Some(fault)),
                Err(ReadFault::Disk(source)) => return Err(self.disk(source)),
            }
        }
        Ok(None)
    }

    /// Truncates the file where the scan stopped. Nothing after that offset is known to be durable.
    fn cut_torn_tail(&mut self, file: &dyn File, len: u64) -> Result<TornTail, RecoverError> {
        let saved = tail::cut(self.folder, file, self.at.start(), len);
        self.saved_tail = saved.map_err(|source| self.disk(source))?;
        Ok(TornTail {
            file: self.path(),
            offset: self.at.offset,
            bytes: len.saturating_sub(self.at.offset),
        })
    }

    pub(super) fn path(&self) -> PathBuf {
        self.folder.path().join(file_name(self.at.segment))
    }

    pub(super) fn disk(&self, source: io::Error) -> RecoverError {
        RecoverError::Disk {
            file: self.path(),
            source,
        }
    }
}
