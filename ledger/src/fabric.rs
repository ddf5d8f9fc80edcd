//! Reads Fabric's block files for import, without changing its folder.
//!
//! `blockfile_000000`, `_000001`, ... are sequences of records: a length, then header, data and metadata
//! (`docs/spec/dropin.md` §6.1). They have no checksum, so each block is checked against its data hash and its
//! predecessor.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use protos::block::{Hash, SealError, block_data_hash};
use protos::block_file::{self, NUMBER_BYTES_MAX};
use protos::{BlockNumber, SealedBlock};

use crate::disk::{Directory, File, read_exact_at};
use crate::segment::FOREIGN_PREFIX;
use crate::segment::record::BLOCK_BYTES_MAX;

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
            .filter(|name| name.starts_with(FOREIGN_PREFIX))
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

    /// Returns the total size of all files in bytes.
    pub fn bytes(&self) -> io::Result<u64> {
        let len = |name: &String| self.folder.open(name)?.len();
        self.remaining_files.iter().map(len).sum()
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
                return Ok(None);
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
            let opened = self.folder.open(&name).and_then(|file| Ok((file.len()?, file)));
            let (len, file) = opened.map_err(|source| FabricError::Disk {
                file: self.folder.path().join(&name),
                source,
            })?;
            self.current = Some(CurrentFile {
                name,
                file,
                offset: 0,
                len,
            });
        }
        Ok(true)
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
        let mut start = [0; NUMBER_BYTES_MAX];
        let count = self.file.read_at(self.offset, &mut start)?;
        let mut start = &start[..count];
        let Some(len) = block_file::number(&mut start) else {
            return Ok(None);
        };
        let begin = self.offset + (count - start.len()) as u64;
        let left = self.len.saturating_sub(begin);
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        if len as u64 > left || len > BLOCK_BYTES_MAX {
            return Ok(None);
        }
        let mut bytes = vec![0; len];
        read_exact_at(&*self.file, begin, &mut bytes)?;
        self.offset = begin + len as u64;
        Ok(Some(Bytes::from(bytes)))
    }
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
