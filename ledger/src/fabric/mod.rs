//! Fabric's block files: [`FabricBlocks`] reads them, and [`FabricAppender`] extends them.
//!
//! `blockfile_000000`, `_000001`, ... are sequences of records: a length, then header, data and metadata
//! (`docs/spec/dropin.md` §6.1). They have no checksum, so each block is checked against its data hash and its
//! predecessor.

mod append;

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use protos::block::{Hash, SealError, block_data_hash};
use protos::block_file::{self, NUMBER_BYTES_MAX};
use protos::{BlockNumber, SealedBlock};

use crate::disk::{Directory, File, read_exact_at};
use crate::segment::FOREIGN_PREFIX;
use crate::segment::record::BLOCK_BYTES_MAX;

pub use append::{FabricAppender, FabricPosition, FabricTip};

/// An error from reading a Fabric block for import.
#[derive(Debug, thiserror::Error)]
pub enum FabricError {
    #[error("cannot read {file}: {source}")]
    Disk {
        /// The block file, or the folder.
        file: PathBuf,
        source: io::Error,
    },
    /// A record is invalid.
    #[error("block {block} in {file} at byte {offset}: {reason}")]
    Record {
        /// The block file.
        file: PathBuf,
        /// Byte offset of the record.
        offset: u64,
        /// The block expected at this offset.
        block: BlockNumber,
        reason: RecordProblem,
    },
}

/// A fault in a Fabric block record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordProblem {
    /// The record's parts do not match its length.
    #[error("cannot decode the record")]
    Malformed,
    /// The record extends past the end of a file that is not the last one.
    #[error("the record is truncated")]
    Short,
    #[error("the record contains a different block")]
    WrongNumber,
    #[error("previous hash does not match the header hash of the preceding block")]
    BrokenLink,
    #[error("data hash does not match the block data")]
    DataHash,
}

impl From<SealError> for RecordProblem {
    fn from(_: SealError) -> Self {
        Self::Malformed
    }
}

/// An iterator over the blocks in a Fabric channel folder, starting at block 0.
///
/// As in Fabric, a torn record at the end of the last file is skipped. Iteration ends after an error.
#[derive(Debug)]
pub struct FabricBlocks {
    folder: Arc<dyn Directory>,
    /// Names of the remaining files, in reverse order.
    remaining_files: Vec<String>,
    current: Option<CurrentFile>,
    next: BlockNumber,
    previous: Option<Hash>,
    torn_bytes: u64,
}

#[derive(Debug)]
struct CurrentFile {
    name: String,
    file: Arc<dyn File>,
    offset: u64,
    len: u64,
}

impl FabricBlocks {
    pub fn open(folder: Arc<dyn Directory>) -> Result<Self, FabricError> {
        let listed = folder.list();
        let entries = listed.map_err(|source| FabricError::Disk {
            file: folder.path(),
            source,
        })?;
        let mut remaining_files: Vec<_> = entries
            .into_iter()
            .map(|entry| entry.name)
            .filter(|name| is_block_file(name))
            .collect();
        remaining_files.reverse();
        Ok(Self {
            folder,
            remaining_files,
            current: None,
            next: BlockNumber::GENESIS,
            previous: None,
            torn_bytes: 0,
        })
    }

    /// Like [`open`](Self::open), but starts after `block`, and reads only the file that contains it. Returns `None`
    /// if the chain does not contain `block`.
    pub fn after(folder: Arc<dyn Directory>, block: &SealedBlock) -> Result<Option<Self>, FabricError> {
        let mut blocks = Self::open(folder)?;
        let found = blocks.read_at_or_before(block.number())?;
        Ok(found.filter(|found| found.hash() == block.hash()).map(|_| blocks))
    }

    /// Skips to block `number`, or to the last block if the chain is shorter, and reads it. Call it before the iteration.
    pub fn read_at_or_before(&mut self, number: BlockNumber) -> Result<Option<SealedBlock>, FabricError> {
        for (later_files, name) in self.remaining_files.clone().into_iter().enumerate() {
            let found = self.enter_file(name)?.seek(number);
            if let Some(found) = found.map_err(|source| self.disk(source))? {
                self.remaining_files.truncate(later_files);
                self.next = found;
                return self.next_block();
            }
        }
        Ok(None)
    }

    /// Whether `name` only starts like a block file, as `blockfile_000000.bak` does. Fabric ignores such a file while
    /// it has an index, but cannot rebuild the index beside it.
    pub fn is_stray_file(name: &str) -> bool {
        name.starts_with(FOREIGN_PREFIX) && !is_block_file(name)
    }

    /// Returns the number of unread bytes in all files.
    pub fn bytes(&self) -> io::Result<u64> {
        let len = |name: &String| self.folder.open(name)?.len();
        let current = self
            .current
            .iter()
            .map(|current| Ok(current.len - current.offset));
        self.remaining_files.iter().map(len).chain(current).sum()
    }

    /// The size of the torn record at the end of the last file. Valid after iteration has ended.
    pub fn torn_bytes(&self) -> u64 {
        self.torn_bytes
    }

    fn next_block(&mut self) -> Result<Option<SealedBlock>, FabricError> {
        if !self.enter_file_with_records()? {
            return Ok(None);
        }
        let Some(current) = self.current.as_mut() else {
            return Ok(None);
        };
        let at = current.offset;
        let record = match current.record() {
            Ok(Some(record)) => record,
            Ok(None) if self.remaining_files.is_empty() => {
                self.torn_bytes = current.len - at;
                return match current.is_torn(self.next) {
                    Ok(true) => Ok(None),
                    Ok(false) => Err(self.problem(at, RecordProblem::Malformed)),
                    Err(source) => Err(self.disk(source)),
                };
            }
            Ok(None) => return Err(self.problem(at, RecordProblem::Short)),
            Err(source) => return Err(self.disk(source)),
        };
        let block = self.check(record).map_err(|reason| self.problem(at, reason))?;
        self.next = self.next.next();
        self.previous = Some(*block.hash());
        Ok(Some(block))
    }

    /// Advances to the next file if the current one is exhausted. Returns false after the last file.
    fn enter_file_with_records(&mut self) -> Result<bool, FabricError> {
        while self.current.as_ref().is_none_or(|c| c.offset >= c.len) {
            let Some(name) = self.remaining_files.pop() else {
                return Ok(false);
            };
            self.enter_file(name)?;
        }
        Ok(true)
    }

    fn enter_file(&mut self, name: String) -> Result<&mut CurrentFile, FabricError> {
        let opened = self.folder.open(&name).and_then(|file| Ok((file.len()?, file)));
        let (len, file) = opened.map_err(|source| FabricError::Disk {
            file: self.folder.path().join(&name),
            source,
        })?;
        Ok(self.current.insert(CurrentFile {
            name,
            file,
            offset: 0,
            len,
        }))
    }

    fn check(&self, record: Bytes) -> Result<SealedBlock, RecordProblem> {
        let block = block_file::read(record).ok_or(RecordProblem::Malformed)?;
        let sealed = SealedBlock::seal(&block)?;
        if sealed.number() != self.next {
            return Err(RecordProblem::WrongNumber);
        }
        if self.previous.is_some_and(|hash| sealed.previous_hash() != hash) {
            return Err(RecordProblem::BrokenLink);
        }
        if block_data_hash(&block.data.unwrap_or_default())[..] != sealed.header().data_hash[..] {
            return Err(RecordProblem::DataHash);
        }
        Ok(sealed)
    }

    fn file(&self) -> PathBuf {
        let name = self.current.as_ref().map_or("", |current| &current.name);
        self.folder.path().join(name)
    }

    fn problem(&self, offset: u64, reason: RecordProblem) -> FabricError {
        FabricError::Record {
            file: self.file(),
            offset,
            block: self.next,
            reason,
        }
    }

    fn disk(&self, source: io::Error) -> FabricError {
        FabricError::Disk {
            file: self.file(),
            source,
        }
    }
}

impl Iterator for FabricBlocks {
    type Item = Result<SealedBlock, FabricError>;

    fn next(&mut self) -> Option<Self::Item> {
        let block = self.next_block();
        if block.is_err() {
            self.remaining_files.clear();
            self.current = None;
        }
        block.transpose()
    }
}

impl CurrentFile {
    /// Reads the record at the current offset and advances past it. Returns `None` if the file ends inside it.
    fn record(&mut self) -> io::Result<Option<Bytes>> {
        let Some((range, _)) = self.locate(self.offset)? else {
            return Ok(None);
        };
        let mut bytes = vec![0; usize::try_from(range.end - range.start).map_err(io::Error::other)?];
        read_exact_at(&*self.file, range.start, &mut bytes)?;
        self.offset = range.end;
        Ok(Some(Bytes::from(bytes)))
    }

    /// Whether the rest of the file is an incomplete record of block `number`. A corrupt length also extends past the
    /// end of the file, but complete blocks follow it.
    fn is_torn(&self, number: BlockNumber) -> io::Result<bool> {
        let length = usize::try_from(self.len - self.offset).unwrap_or(usize::MAX);
        let mut rest = vec![0; length.min(BLOCK_BYTES_MAX)];
        read_exact_at(&*self.file, self.offset, &mut rest)?;
        let mut rest = Bytes::from(rest);
        let found = block_file::number(&mut rest).and_then(|_| block_file::number(&mut rest.clone()));
        Ok(found.is_none_or(|found| found == number.0) && skip_block(&mut rest).is_none())
    }

    /// Moves to the last record whose block number is at most `wanted`, and returns that number.
    fn seek(&mut self, wanted: BlockNumber) -> io::Result<Option<BlockNumber>> {
        let (mut offset, mut found) = (0, None);
        while let Some((range, Some(number))) = self.locate(offset)?
            && number <= wanted
            && found.is_none_or(|previous| previous < number)
        {
            (self.offset, offset, found) = (offset, range.end, Some(number));
        }
        Ok(found)
    }

    /// Returns the bytes that the record at `offset` occupies after its length, and its block number. Returns `None`
    /// if the file ends inside the record.
    fn locate(&self, offset: u64) -> io::Result<Option<(Range<u64>, Option<BlockNumber>)>> {
        let mut start = [0; 2 * NUMBER_BYTES_MAX];
        let count = self.file.read_at(offset, &mut start)?;
        let mut start = &start[..count];
        let Some(len) = block_file::number(&mut start) else {
            return Ok(None);
        };
        let begin = offset + (count - start.len()) as u64;
        if len > self.len.saturating_sub(begin) || len > BLOCK_BYTES_MAX as u64 {
            return Ok(None);
        }
        let number = block_file::number(&mut start).map(BlockNumber);
        Ok(Some((begin..begin + len, number)))
    }
}

fn is_block_file(name: &str) -> bool {
    let number = name.strip_prefix(FOREIGN_PREFIX).unwrap_or_default();
    !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())
}

/// Skips a block's header, data and metadata. Returns `None` if `bytes` ends first.
fn skip_block(bytes: &mut Bytes) -> Option<()> {
    block_file::header(bytes)?;
    for _ in ["data", "metadata"] {
        for _ in 0..block_file::number(bytes)? {
            let length = usize::try_from(block_file::number(bytes)?).ok()?;
            *bytes = bytes.slice_ref(bytes.get(length..)?);
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use protos::wire::common::Block;

    use super::*;
    use crate::disk::SimDisk;

    fn chain(count: u64) -> Vec<Block> {
        let mut previous: Option<Hash> = None;
        let mut next = |number| {
            let entries = vec![Bytes::from(vec![1; 200]), Bytes::from_static(b"second")];
            let hash = previous.unwrap_or_default();
            let mut block = protos::block::next(BlockNumber(number), &hash, entries);
            if previous.is_none() {
                block.header.as_mut().unwrap().previous_hash = Bytes::new();
            }
            previous = Some(*SealedBlock::seal(&block).unwrap().hash());
            block
        };
        (0..count).map(&mut next).collect()
    }

    /// Creates a folder with two block files, the first of which holds three blocks.
    fn folder(blocks: &[Block]) -> Arc<dyn Directory> {
        let folder = SimDisk::new(1).root();
        for (name, part) in [
            ("blockfile_000000", &blocks[..3]),
            ("blockfile_000001", &blocks[3..]),
        ] {
            let bytes: Vec<u8> = part.iter().flat_map(block_file::record).collect();
            folder.create(name).unwrap().write_at(0, &[&bytes]).unwrap();
        }
        folder
    }

    fn read(folder: &Arc<dyn Directory>) -> Result<Vec<Block>, FabricError> {
        FabricBlocks::open(Arc::clone(folder))?
            .map(|block| block.map(|b| b.decode().unwrap()))
            .collect()
    }

    #[test]
    fn blocks_are_read_through_all_files() {
        assert_eq!(read(&folder(&chain(7))).unwrap(), chain(7));
        assert_eq!(read(&SimDisk::new(1).root()).unwrap(), []);
    }

    #[test]
    fn reading_resumes_after_any_block_of_the_chain() {
        let blocks = chain(8);
        let folder = folder(&blocks[..7]);
        let after =
            |block| FabricBlocks::after(Arc::clone(&folder), &SealedBlock::seal(block).unwrap()).unwrap();
        for last in 0..7 {
            let rest = after(&blocks[last])
                .unwrap()
                .map(|block| block.unwrap().decode().unwrap());
            assert_eq!(rest.collect::<Vec<_>>(), blocks[last + 1..7]);
        }
        let other = protos::block::next(BlockNumber(4), &Hash::default(), Vec::new());
        assert!(after(&blocks[7]).is_none() && after(&other).is_none());
    }

    #[test]
    fn appending_replaces_a_torn_write_of_any_length() {
        let blocks = chain(7);
        for length in 0..=blocks[3..5].iter().flat_map(block_file::record).count() {
            let folder = folder(&blocks[..5]);
            folder
                .open("blockfile_000001")
                .unwrap()
                .truncate(length as u64)
                .unwrap();
            let tip = FabricTip::read(Arc::clone(&folder)).unwrap().unwrap();
            let mut appender = FabricAppender::in_new_files(Arc::clone(&folder), Some(&tip)).unwrap();
            for block in &blocks[usize::try_from(tip.block.height().0).unwrap()..] {
                appender.append(&SealedBlock::seal(block).unwrap()).unwrap();
            }
            appender.sync().unwrap();
            assert_eq!(read(&folder).unwrap(), blocks, "{length}");
        }
    }

    #[test]
    fn appending_in_the_last_file_replaces_any_interrupted_attempt() {
        let blocks = chain(8);
        let written: Vec<u8> = blocks[5..].iter().flat_map(block_file::record).collect();
        for hole in (0..written.len()).step_by(7) {
            let folder = folder(&blocks[..5]);
            let tip = FabricTip::read(Arc::clone(&folder)).unwrap().unwrap();
            let last = folder.open("blockfile_000001").unwrap();
            let parts = [&written[..hole], &[0; 7], &written[hole..]];
            last.write_at(last.len().unwrap(), &parts).unwrap();
            let tip = FabricTip::at(Arc::clone(&folder), tip.position().unwrap());
            let mut appender =
                FabricAppender::in_last_file(Arc::clone(&folder), &tip.unwrap().unwrap()).unwrap();
            for block in &blocks[5..] {
                appender.append(&SealedBlock::seal(block).unwrap()).unwrap();
                appender.sync().unwrap();
            }
            assert_eq!(read(&folder).unwrap(), blocks, "{hole}");
            assert_eq!(folder.list().unwrap().len(), 2);
        }
    }

    #[test]
    fn later_file_or_truncation_invalidates_a_position() {
        let folder = folder(&chain(5));
        let tip = || FabricTip::read(Arc::clone(&folder)).unwrap().unwrap();
        let position = tip().position().unwrap();
        let is_valid = || FabricTip::at(Arc::clone(&folder), position).unwrap().is_some();
        folder.create("blockfile_000002").unwrap();
        assert!(tip().position().is_none() && !is_valid());
        folder.remove_file("blockfile_000002").unwrap();
        assert!(is_valid());
        let last = folder.open("blockfile_000001").unwrap();
        last.truncate(last.len().unwrap() - 1).unwrap();
        assert!(!is_valid());
    }

    #[test]
    fn backup_of_a_block_file_is_neither_read_nor_deleted() {
        let folder = folder(&chain(5));
        let backup = folder.create("blockfile_000002.bak").unwrap();
        backup.write_at(0, &[b"old"]).unwrap();
        assert_eq!(read(&folder).unwrap(), chain(5));
        let tip = FabricTip::read(Arc::clone(&folder)).unwrap().unwrap();
        FabricAppender::in_new_files(Arc::clone(&folder), Some(&tip)).unwrap();
        assert!(folder.contains("blockfile_000002.bak").unwrap());
    }

    #[test]
    fn corrupt_length_is_not_a_torn_write() {
        for byte in [0x7f, 0xff] {
            let folder = folder(&chain(7));
            folder
                .open("blockfile_000001")
                .unwrap()
                .write_at(1, &[&[byte]])
                .unwrap();
            assert!(read(&folder).is_err(), "{byte}");
        }
    }

    #[test]
    fn folder_with_a_deleted_file_has_no_tip() {
        let folder = folder(&chain(5));
        folder.remove_file("blockfile_000000").unwrap();
        assert!(FabricTip::read(folder).unwrap().is_none());
    }

    #[test]
    fn torn_record_is_skipped_only_in_last_file() {
        let blocks = chain(5);
        let folder = folder(&blocks);
        let last = folder.open("blockfile_000001").unwrap();
        last.truncate(last.len().unwrap() - 1).unwrap();
        assert_eq!(read(&folder).unwrap(), blocks[..4]);
        let first = folder.open("blockfile_000000").unwrap();
        first.truncate(first.len().unwrap() - 1).unwrap();
        let error = read(&folder).unwrap_err().to_string();
        assert!(
            error.contains("block 2 in /sim/blockfile_000000 at byte"),
            "{error}"
        );
    }

    #[test]
    fn a_flipped_bit_never_yields_another_header_or_entry() {
        let blocks = chain(5);
        let len = folder(&blocks).open("blockfile_000000").unwrap().len().unwrap();
        for offset in 0..len {
            let folder = folder(&blocks);
            let file = folder.open("blockfile_000000").unwrap();
            let mut byte = [0];
            file.read_at(offset, &mut byte).unwrap();
            file.write_at(offset, &[&[byte[0] ^ 4]]).unwrap();
            if let Ok(read) = read(&folder) {
                let without_metadata = |blocks: &[Block]| -> Vec<_> {
                    blocks
                        .iter()
                        .map(|b| (b.header.clone(), b.data.clone()))
                        .collect()
                };
                assert_eq!(
                    without_metadata(&read),
                    without_metadata(&blocks),
                    "byte {offset}"
                );
            }
        }
    }
}
