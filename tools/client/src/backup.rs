//! A file with a copy of a channel's blocks, which can be updated at any time.
//!
//! The file consists of records (`protos::block_file`), which `orderer ledger import` reads. It may be the only copy of its
//! blocks, so opening verifies every block, and nothing is removed unless it is known to be redundant.
//!
//! A crash can leave an incomplete last record. A corrupt length makes all later records look like one, so those bytes stay
//! until the verified next block shows that they are its beginning.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use cli::Failure;
use configtx::block_verify::verify_unlinked;
use protos::block::Hash;
use protos::block_file::{self, NUMBER_BYTES_MAX};
use protos::wire::common::Block;
use protos::{BlockNumber, SealedBlock};
use sdk::verify::{ChainVerifier, VerifyError, keys_for_block};

/// A new copy is readable only by its owner, because the channel's policies decide who may read blocks.
const FILE_MODE: u32 = 0o600;
/// Maximum size of a record in bytes.
const RECORD_BYTES_MAX: u64 = 1 << 30;
/// Maximum amount of data that a run can leave unsynced. A larger torn tail indicates corruption, not an incomplete
/// write.
const UNFINISHED_BYTES_MAX: u64 = 128 << 20;

/// Error opening or reading a copy.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// An I/O error occurred.
    #[error("cannot use {}: {source}", path.display())]
    Disk {
        /// Path of the copy.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// Another process is updating the copy.
    #[error("{} is being written by another process", path.display())]
    InUse {
        /// Path of the copy.
        path: PathBuf,
    },
    /// The file is corrupt, or is not a copy.
    #[error(
        "{} is not a backup file, or is corrupt at byte {offset}: {what}; next: keep the file, which is unchanged, and \
         write a new backup to another file",
        path.display()
    )]
    Broken {
        /// Path of the copy.
        path: PathBuf,
        /// Offset of the record.
        offset: u64,
        /// Description of the problem.
        what: String,
    },
    /// The file ends with an interrupted write, or with a corrupt length.
    #[error(
        "{} has no complete block after byte {offset}, and no node has supplied a block {next} that begins with the \
         remaining bytes",
        path.display()
    )]
    Incomplete {
        /// Path of the copy.
        path: PathBuf,
        /// Offset after the last complete record.
        offset: u64,
        /// Number of the block that belongs there.
        next: BlockNumber,
    },
}

/// An open backup file of a channel's blocks.
#[derive(Debug)]
pub struct BlockCopy {
    path: PathBuf,
    file: File,
    /// Offset after the last complete record.
    end: u64,
    /// Offset of each complete record.
    offsets: Vec<u64>,
    newest: Option<SealedBlock>,
    verifier: Option<ChainVerifier>,
    /// The bytes after `end`, without trailing zeros.
    tail: Vec<u8>,
    /// Number of the copy's first block.
    first: BlockNumber,
    /// The channel's config blocks, for a copy that starts after some of them.
    configs: Vec<SealedBlock>,
}

/// The result of reading one record.
enum Record {
    /// A block, and the offset of the next record.
    Complete(SealedBlock, u64),
    /// The file ends here, or before the length that the record states.
    Incomplete,
    /// Bytes that are not a record.
    Malformed,
}

impl BlockCopy {
    /// Opens or creates the copy at `path`, and verifies its blocks.
    pub fn open(path: &Path) -> Result<Self, CopyError> {
        Self::open_from(path, BlockNumber::GENESIS, Vec::new())
    }

    /// Like [`open`](Self::open), for a copy that starts at block `first`. `configs` are the channel's config blocks up
    /// to at least that block, in ascending order; they are trusted.
    pub fn open_from(path: &Path, first: BlockNumber, configs: Vec<SealedBlock>) -> Result<Self, CopyError> {
        let disk = |source| CopyError::Disk {
            path: path.to_owned(),
            source,
        };
        let mut options = OpenOptions::new();
        let options = options
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE);
        let file = options.open(path).map_err(disk)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(CopyError::InUse {
                    path: path.to_owned(),
                });
            }
            Err(TryLockError::Error(source)) => return Err(disk(source)),
        }
        let mut copy = Self::unread(path, Ok(file), first, configs)?;
        copy.read()?;
        if copy.ends_in_zeros()? {
            copy.file.set_len(copy.end).map_err(|source| copy.disk(source))?;
        }
        Ok(copy)
    }

    /// Like [`open_from`](Self::open_from), but never changes the file, and fails unless it can be restored.
    pub fn verify(path: &Path, first: BlockNumber, configs: Vec<SealedBlock>) -> Result<Self, CopyError> {
        let copy = Self::read_only(path, first, configs)?;
        copy.check_complete()?;
        if copy.ends_in_zeros()? {
            return Err(copy.broken("it ends in zeros, which continuing the backup removes"));
        }
        Ok(copy)
    }

    /// Like [`verify`](Self::verify), but accepts a file that ends within a record.
    pub fn read_only(path: &Path, first: BlockNumber, configs: Vec<SealedBlock>) -> Result<Self, CopyError> {
        let mut copy = Self::unread(path, File::open(path), first, configs)?;
        copy.read()?;
        Ok(copy)
    }

    /// Returns the first block of the copy at `path`, without verifying it.
    pub fn first_block(path: &Path) -> Result<SealedBlock, CopyError> {
        let copy = Self::unread(path, File::open(path), BlockNumber::GENESIS, Vec::new())?;
        match copy.record(0, copy.file_len()?)? {
            Record::Complete(block, _) => Ok(block),
            Record::Incomplete | Record::Malformed => Err(copy.broken("it does not begin with a block")),
        }
    }

    fn unread(
        path: &Path,
        file: io::Result<File>,
        first: BlockNumber,
        configs: Vec<SealedBlock>,
    ) -> Result<Self, CopyError> {
        let path = path.to_owned();
        match file {
            Err(source) => Err(CopyError::Disk { path, source }),
            Ok(file) => Ok(Self {
                path,
                file,
                end: 0,
                offsets: Vec::new(),
                newest: None,
                verifier: None,
                tail: Vec::new(),
                first,
                configs,
            }),
        }
    }

    /// Number of the next block to append.
    pub fn next(&self) -> BlockNumber {
        self.newest
            .as_ref()
            .map_or(self.first, |newest| newest.number().next())
    }

    /// The newest block of the copy.
    pub fn newest(&self) -> Option<&SealedBlock> {
        self.newest.as_ref()
    }

    /// Returns the header hash of a block in the copy.
    pub fn hash_of(&self, number: BlockNumber) -> Result<Option<Hash>, CopyError> {
        Ok(self.block(number)?.map(|block| *block.hash()))
    }

    /// Returns a block of the copy.
    pub fn block(&self, number: BlockNumber) -> Result<Option<SealedBlock>, CopyError> {
        let index = number.0.checked_sub(self.first.0);
        let Some(offset) = index.and_then(|index| self.offsets.get(usize::try_from(index).ok()?)) else {
            return Ok(None);
        };
        match self.record(*offset, self.end)? {
            Record::Complete(block, _) => Ok(Some(block)),
            Record::Incomplete | Record::Malformed => {
                Err(self.broken("it has changed since it was verified"))
            }
        }
    }

    /// Size in bytes.
    pub fn bytes(&self) -> u64 {
        self.end
    }

    /// Fails if the file ends with bytes that no appended block has replaced. Such a file cannot be restored.
    pub fn check_complete(&self) -> Result<(), CopyError> {
        if self.tail.is_empty() {
            return Ok(());
        }
        Err(CopyError::Incomplete {
            path: self.path.clone(),
            offset: self.end,
            next: self.next(),
        })
    }

    /// Whether the next block needs the signatures of several orderers, so that no single orderer can forge it.
    pub fn needs_quorum(&self) -> bool {
        let verifier = self.verifier.as_ref();
        verifier.is_some_and(|verifier| keys_for_block(verifier.bundle()) > 1)
    }

    /// Fails if `block` is a validly signed next block of another history of the channel.
    pub fn refuse_fork(&self, block: &SealedBlock) -> Result<(), sdk::Error> {
        let verifier = self.verifier.as_ref();
        verifier.map_or(Ok(()), |verifier| verifier.refuse_fork(block))
    }

    /// Verifies `block` as the next one, and writes it. It is durable after [`sync`](Self::sync).
    pub fn append(&mut self, block: &SealedBlock) -> Result<(), AppendError> {
        let decoded = block.decode().map_err(VerifyError::from)?;
        self.verify_next(block)?;
        if !self.tail.is_empty() && is_torn_record(&self.tail, &decoded, block.hash()) {
            self.file.set_len(self.end)?;
            self.tail.clear();
        }
        self.check_complete()?;
        let record = block_file::record(&decoded);
        self.file.write_all_at(&record, self.end)?;
        self.offsets.push(self.end);
        self.end += record.len() as u64;
        self.newest = Some(block.clone());
        Ok(())
    }

    /// Makes all appended blocks durable.
    pub fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn verify_next(&mut self, block: &SealedBlock) -> Result<(), VerifyError> {
        match &mut self.verifier {
            Some(verifier) => verifier.check(block)?,
            None => self.verifier = Some(self.verify_first(block)?),
        }
        Ok(())
    }

    fn verify_first(&self, block: &SealedBlock) -> Result<ChainVerifier, VerifyError> {
        match self
            .config_before_first()
            .filter(|_| block.number() == self.first)
        {
            Some(config) => start_after(block, config),
            None => ChainVerifier::from_genesis(block),
        }
    }

    /// Returns the config that is active at the first block of a partial copy.
    fn config_before_first(&self) -> Option<&SealedBlock> {
        let config = self.configs.iter().rfind(|config| config.number() <= self.first);
        config.filter(|_| self.first > BlockNumber::GENESIS)
    }

    fn file_len(&self) -> Result<u64, CopyError> {
        Ok(self.file.metadata().map_err(|source| self.disk(source))?.len())
    }

    fn ends_in_zeros(&self) -> Result<bool, CopyError> {
        Ok(self.tail.is_empty() && self.end < self.file_len()?)
    }

    fn read(&mut self) -> Result<(), CopyError> {
        let len = self.file_len()?;
        let last = loop {
            let (block, next) = match self.record(self.end, len)? {
                Record::Complete(block, next) => (block, next),
                last => break last,
            };
            if block.number() != self.next() {
                let (expected, found) = (self.next(), block.number());
                return Err(self.broken(format_args!("expected block {expected}, found block {found}")));
            }
            self.verify_next(&block).map_err(|error| self.broken(error))?;
            self.offsets.push(self.end);
            (self.end, self.newest) = (next, Some(block));
        };
        if self.end < len {
            self.read_tail(&last, len - self.end)?;
        }
        Ok(())
    }

    /// Reads the `len` bytes after the last block. After a power failure a file may end in zeros, which hold no data.
    fn read_tail(&mut self, last: &Record, len: u64) -> Result<(), CopyError> {
        let corrupt = || self.broken(format_args!("the last {len} bytes do not begin with a block"));
        if self.newest.is_none() || len > UNFINISHED_BYTES_MAX {
            return Err(corrupt());
        }
        let mut tail = self.read_at(self.end, len)?;
        tail.truncate(
            tail.iter()
                .rposition(|byte| *byte != 0)
                .map_or(0, |last| last + 1),
        );
        if tail.is_empty() {
            return Ok(());
        }
        if let Record::Malformed = last {
            return Err(corrupt());
        }
        self.tail = tail;
        Ok(())
    }

    /// Reads the record at `offset` from the first `len` bytes of the file.
    fn record(&self, offset: u64, len: u64) -> Result<Record, CopyError> {
        let prefix = self.read_at(offset, (len - offset).min(NUMBER_BYTES_MAX as u64))?;
        let mut rest = &prefix[..];
        let size = match block_file::number(&mut rest) {
            Some(size @ ..=RECORD_BYTES_MAX) => size,
            None if prefix.len() < NUMBER_BYTES_MAX => return Ok(Record::Incomplete),
            _ => return Ok(Record::Malformed),
        };
        let start = offset + (prefix.len() - rest.len()) as u64;
        if start + size > len {
            return Ok(Record::Incomplete);
        }
        let block = block_file::read(self.read_at(start, size)?.into());
        let block = block.and_then(|block| SealedBlock::seal(&block).ok());
        Ok(block.map_or(Record::Malformed, |block| Record::Complete(block, start + size)))
    }

    fn read_at(&self, offset: u64, len: u64) -> Result<Vec<u8>, CopyError> {
        let mut bytes = vec![0; usize::try_from(len).unwrap_or_default()];
        let read = self.file.read_exact_at(&mut bytes, offset);
        read.map(|()| bytes).map_err(|source| self.disk(source))
    }

    fn disk(&self, source: io::Error) -> CopyError {
        let path = self.path.clone();
        CopyError::Disk { path, source }
    }

    /// Reports corruption after the last valid block.
    fn broken(&self, what: impl std::fmt::Display) -> CopyError {
        CopyError::Broken {
            path: self.path.clone(),
            offset: self.end,
            what: what.to_string(),
        }
    }
}

/// Fails if `path` is a backup, which an output file must not replace.
pub fn refuse_overwrite(path: &Path) -> Result<(), Failure> {
    // Reading a pipe would block.
    if !path.is_file() || BlockCopy::first_block(path).is_err() {
        return Ok(());
    }
    let what = format!(
        "cannot replace {}: it is a backup, and may have the last copy of its blocks",
        path.display()
    );
    Err(Failure::new(what).hint("choose another file"))
}

/// Error appending a block.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The block fails verification.
    #[error(transparent)]
    Verify(#[from] VerifyError),
    /// The block cannot be written.
    #[error("cannot write the backup file: {0}")]
    Disk(#[from] io::Error),
    /// The file ends with bytes that are not the beginning of the block.
    #[error(transparent)]
    Tail(#[from] CopyError),
}

/// Whether `tail` holds nothing but a part of `block`. Nodes store different metadata, so only the header and the data must
/// match. A following record would contain the block's `hash`.
fn is_torn_record(mut tail: &[u8], block: &Block, hash: &Hash) -> bool {
    let mut expected = Bytes::from(block_file::record(&Block {
        metadata: None,
        ..block.clone()
    }));
    // Skip the lengths of both records, and the count of the metadata slots.
    block_file::number(&mut tail);
    block_file::number(&mut expected);
    expected.truncate(expected.len() - 1);
    let (content, metadata) = tail.split_at(tail.len().min(expected.len()));
    expected.starts_with(content) && !metadata.windows(hash.len()).any(|bytes| bytes == hash)
}

/// Verifies `block` under the trusted `config`, and returns the verifier of the later blocks.
fn start_after(block: &SealedBlock, config: &SealedBlock) -> Result<ChainVerifier, VerifyError> {
    if block.hash() == config.hash() {
        return ChainVerifier::after(block, block);
    }
    let verifier = ChainVerifier::after(block, config)?;
    verify_unlinked(&block.decode()?, verifier.bundle())?;
    Ok(verifier)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Blocks recorded from Fabric's orderers, including config blocks.
    fn chain() -> Vec<SealedBlock> {
        fakeorderer::recorded("ecdsa/chain/raft-three")
    }

    struct World {
        folder: tempfile::TempDir,
    }

    impl World {
        /// Creates a copy that contains the first blocks of a chain.
        fn with_blocks(blocks: &[SealedBlock]) -> Self {
            let world = Self {
                folder: tempfile::tempdir().unwrap(),
            };
            let mut copy = world.open().unwrap();
            for block in blocks {
                copy.append(block).unwrap();
            }
            copy.sync().unwrap();
            world
        }

        fn path(&self) -> PathBuf {
            self.folder.path().join("copy")
        }

        fn open(&self) -> Result<BlockCopy, CopyError> {
            BlockCopy::open(&self.path())
        }

        fn bytes(&self) -> Vec<u8> {
            fs::read(self.path()).unwrap()
        }
    }

    #[test]
    fn reopened_copy_resumes_at_next_block() {
        let chain = chain();
        let world = World::with_blocks(&chain[..2]);
        let mut copy = world.open().unwrap();
        assert_eq!(copy.next(), BlockNumber(2));
        copy.check_complete().unwrap();
        assert_eq!(copy.newest(), Some(&chain[1]));
        assert_eq!(copy.hash_of(BlockNumber(0)).unwrap(), Some(*chain[0].hash()));
        assert_eq!(copy.hash_of(BlockNumber(2)).unwrap(), None);
        for block in &chain[2..] {
            copy.append(block).unwrap();
        }
        assert_eq!(copy.bytes(), world.bytes().len() as u64);
        drop(copy);
        assert_eq!(world.bytes(), World::with_blocks(&chain).bytes());
        assert_eq!(world.open().unwrap().next().0, chain.len() as u64);
    }

    #[test]
    fn torn_tail_is_replaced_only_by_its_block() {
        let chain = chain();
        let two = World::with_blocks(&chain[..2]).bytes().len();
        let world = World::with_blocks(&chain[..3]);
        let whole = world.bytes();
        // Each open verifies a block, so test only a sample of lengths.
        for len in (two..whole.len()).step_by(97) {
            fs::write(world.path(), &whole[..len]).unwrap();
            let mut copy = world.open().unwrap();
            assert_eq!((copy.next().0, world.bytes().len()), (2, len));
            assert_eq!(copy.check_complete().is_ok(), len == two);
            copy.append(&chain[2]).unwrap();
            copy.check_complete().unwrap();
            drop(copy);
            assert_eq!(world.bytes(), whole, "{len} bytes");
        }
    }

    #[test]
    fn torn_tail_is_replaced_by_a_copy_with_other_metadata() {
        let chain = chain();
        let world = World::with_blocks(&chain[..2]);
        let mut other = chain[2].decode().unwrap();
        other
            .metadata
            .as_mut()
            .unwrap()
            .metadata
            .push(vec![7; 200].into());
        let record = block_file::record(&other);
        fs::write(
            world.path(),
            [&world.bytes(), &record[..record.len() - 1]].concat(),
        )
        .unwrap();
        world.open().unwrap().append(&chain[2]).unwrap();
        assert_eq!(world.bytes(), World::with_blocks(&chain[..3]).bytes());
    }

    #[test]
    fn corrupt_length_never_removes_later_blocks() {
        let chain = chain();
        let world = World::with_blocks(&chain[..1]);
        let [corrupt, next] = [1, 2].map(|number| block_file::record(&chain[number].decode().unwrap()));
        let mut content = &corrupt[..];
        block_file::number(&mut content);
        // The length is 2 MiB. In the second case, the damage also covers the block's header.
        for content in [content, &[0xaa; 300]] {
            let damaged = World::with_blocks(&[]);
            let bytes = [&world.bytes()[..], &[0xff, 0xff, 0x7f], content, &next].concat();
            fs::write(damaged.path(), &bytes).unwrap();
            let mut copy = damaged.open().unwrap();
            copy.check_complete().unwrap_err();
            std::assert_matches!(copy.append(&chain[1]), Err(AppendError::Tail(_)));
            assert_eq!(damaged.bytes(), bytes);
        }
    }

    #[test]
    fn modified_data_or_signature_of_an_old_block_is_detected_on_open() {
        let chain = chain();
        let world = World::with_blocks(&chain[..3]);
        let (whole, old) = (world.bytes(), chain[1].decode().unwrap());
        for part in [&old.data.unwrap().data[0], &old.metadata.unwrap().metadata[0]] {
            let start = whole.windows(part.len()).position(|bytes| bytes == part).unwrap();
            let mut bytes = whole.clone();
            bytes[start + part.len() - 1] ^= 1;
            fs::write(world.path(), &bytes).unwrap();
            std::assert_matches!(world.open(), Err(CopyError::Broken { .. }));
            assert_eq!(world.bytes(), bytes);
        }
    }

    #[test]
    fn invalid_block_is_not_written() {
        let chain = chain();
        let world = World::with_blocks(&chain[..2]);
        let before = world.bytes();
        let mut copy = world.open().unwrap();
        let mut changed = chain[2].decode().unwrap();
        changed.metadata.as_mut().unwrap().metadata[0] = Bytes::new();
        copy.append(&SealedBlock::seal(&changed).unwrap()).unwrap_err();
        copy.append(&chain[1]).unwrap_err();
        assert_eq!(world.bytes(), before);
        copy.append(&chain[2]).unwrap();
    }

    #[test]
    fn modified_header_is_detected_on_open() {
        let world = World::with_blocks(&chain()[..3]);
        let whole = world.bytes();
        let one = World::with_blocks(&chain()[..1]).bytes().len();
        for offset in [one + 4, one + 40] {
            let mut bytes = whole.clone();
            bytes[offset] ^= 1;
            fs::write(world.path(), &bytes).unwrap();
            assert!(
                matches!(world.open(), Err(CopyError::Broken { .. })),
                "byte {offset}"
            );
        }
        fs::write(world.path(), b"not blocks at all, and long enough to be looked at as if they were some, that is for the reader to find out").unwrap();
        assert!(world.open().is_err());
        assert!(!world.bytes().is_empty(), "it is left as it was");
    }

    #[test]
    fn trailing_zeros_are_truncated_but_foreign_file_is_kept() {
        let world = World::with_blocks(&chain()[..2]);
        let whole = world.bytes();
        fs::write(world.path(), [&whole[..], &[0; 5000]].concat()).unwrap();
        world.open().unwrap().check_complete().unwrap();
        assert_eq!(world.bytes(), whole);
        for other in [&b"\xff"[..], b"text", &[0; 100]] {
            fs::write(world.path(), other).unwrap();
            assert!(matches!(world.open(), Err(CopyError::Broken { .. })), "{other:?}");
            assert_eq!(world.bytes(), other);
        }
    }

    #[test]
    fn partial_copy_is_verified_against_its_config() {
        let chain = chain();
        let is_config = |sealed: &&SealedBlock| protos::block::is_config_block(&sealed.decode().unwrap());
        let configs: Vec<_> = chain.iter().filter(is_config).cloned().collect();
        for first in 1..chain.len() {
            let world = World::with_blocks(&[]);
            let open = || BlockCopy::open_from(&world.path(), chain[first].number(), configs.clone());
            let mut changed = chain[first].decode().unwrap();
            changed.header.as_mut().unwrap().previous_hash = vec![7; 32].into();
            open()
                .unwrap()
                .append(&SealedBlock::seal(&changed).unwrap())
                .unwrap_err();
            for block in &chain[first..] {
                open().unwrap().append(block).unwrap();
            }
            assert!(World::with_blocks(&chain).bytes().ends_with(&world.bytes()));
            assert!(matches!(world.open(), Err(CopyError::Broken { .. })));
        }
    }

    #[test]
    fn second_writer_is_rejected() {
        let world = World::with_blocks(&chain()[..1]);
        let _open = world.open().unwrap();
        assert!(matches!(world.open(), Err(CopyError::InUse { .. })));
    }
}
