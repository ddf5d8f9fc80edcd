//! A file with a copy of a channel's blocks, which can be updated at any time.
//!
//! The file consists of records (`protos::block_file`). After a crash only the last record may be incomplete; it is
//! cut off when the copy is opened again. `orderer ledger import` reads the file.
//!
//! Opening reads all headers and checks their links; the content was verified before it was written. The newest block
//! is verified again with the newest config in the file, so that the copy is continued from a valid block.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use bytes::{Buf as _, Bytes};
use configtx::block_verify::verify_unlinked;
use protos::block::{Hash, header_hash};
use protos::block_file::{self, HEADER_BYTES_MAX, NUMBER_BYTES_MAX};
use protos::wire::common::BlockHeader;
use protos::{BlockNumber, SealedBlock};
use sdk::verify::{ChainVerifier, VerifyError};

/// A new copy is readable only by its owner, because the channel's policies decide who may read blocks.
const FILE_MODE: u32 = 0o600;
const READ_BYTES: usize = 256 << 10;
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
    #[error("{} is not a backup file, or is corrupt at byte {offset}: {what}", path.display())]
    Broken {
        /// Path of the copy.
        path: PathBuf,
        /// Offset of the record.
        offset: u64,
        /// Description of the problem.
        what: String,
    },
    /// The newest block fails verification.
    #[error("cannot verify the newest block in {}: {source}", path.display())]
    Newest {
        /// Path of the copy.
        path: PathBuf,
        /// The verification error.
        source: VerifyError,
    },
}

/// An open backup file of a channel's blocks.
#[derive(Debug)]
pub struct BlockCopy {
    path: PathBuf,
    file: File,
    /// Offset after the last complete record.
    end: u64,
    newest: Option<SealedBlock>,
    verifier: Option<ChainVerifier>,
    cut_bytes: u64,
    /// Number of the copy's first block.
    first: BlockNumber,
    /// The channel's config blocks, for a copy that starts after some of them.
    configs: Vec<SealedBlock>,
}

/// A record's position and header.
struct Head {
    header: BlockHeader,
    offset: u64,
    len: u64,
}

impl BlockCopy {
    /// Opens or creates the copy at `path`, and truncates an incomplete write.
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
        let mut copy = Self {
            path: path.to_owned(),
            file,
            end: 0,
            newest: None,
            verifier: None,
            cut_bytes: 0,
            first,
            configs,
        };
        copy.read()?;
        Ok(copy)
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
    pub fn hash_of(&mut self, number: BlockNumber) -> Result<Option<Hash>, CopyError> {
        let head = self.read_heads(Some(number))?;
        let ready = self.file.seek(SeekFrom::Start(self.end));
        ready.map_err(|source| self.disk(source))?;
        let head = head.filter(|head| head.header.number == number.0);
        Ok(head.map(|head| header_hash(&head.header)))
    }

    /// Size in bytes.
    pub fn bytes(&self) -> u64 {
        self.end
    }

    /// Size of the incomplete write that was truncated.
    pub fn cut_bytes(&self) -> u64 {
        self.cut_bytes
    }

    /// Whether the next block needs the signatures of a BFT quorum, so that no single orderer can forge it.
    pub fn needs_quorum(&self) -> bool {
        let verifier = self.verifier.as_ref();
        verifier.is_some_and(|verifier| verifier.bundle().orderer().has_signature_quorum())
    }

    /// Fails if `block` is a validly signed next block of another history of the channel.
    pub fn refuse_fork(&self, block: &SealedBlock) -> Result<(), sdk::Error> {
        let verifier = self.verifier.as_ref();
        verifier.map_or(Ok(()), |verifier| verifier.refuse_fork(block))
    }

    /// Verifies `block` as the next one, and writes it. It is durable after [`sync`](Self::sync).
    pub fn append(&mut self, block: &SealedBlock) -> Result<(), AppendError> {
        match &mut self.verifier {
            Some(verifier) => verifier.check(block)?,
            None => self.verifier = Some(self.verify_first(block)?),
        }
        let record = block_file::record(&block.decode().map_err(VerifyError::from)?);
        self.file.write_all(&record)?;
        self.end += record.len() as u64;
        self.newest = Some(block.clone());
        Ok(())
    }

    /// Makes all appended blocks durable.
    pub fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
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

    fn read(&mut self) -> Result<(), CopyError> {
        let newest = self.read_heads(None)?;
        let len = self.file.metadata().map_err(|source| self.disk(source))?.len();
        self.cut_bytes = len - self.end;
        if self.cut_bytes > 0 && (newest.is_none() || self.cut_bytes > UNFINISHED_BYTES_MAX) {
            let what = format!("the last {} bytes are not a complete block", self.cut_bytes);
            return Err(self.broken(self.end, what));
        }
        let ready = self
            .file
            .set_len(self.end)
            .and_then(|()| self.file.seek(SeekFrom::Start(self.end)));
        ready.map_err(|source| self.disk(source))?;
        let Some(newest) = newest else { return Ok(()) };
        let block = self.block(&newest)?;
        let config = block
            .last_config()
            .map_err(|error| self.broken(newest.offset, error.to_string()))?;
        let earlier = self
            .config_before_first()
            .filter(|block| block.number() == config)
            .cloned();
        let config = match (earlier, self.read_heads(Some(config))?) {
            (Some(earlier), _) => earlier,
            (None, Some(head)) if head.header.number == config.0 => self.block(&head)?,
            _ => {
                return Err(self.broken(
                    newest.offset,
                    format!("block {config}, the newest config block, is missing"),
                ));
            }
        };
        let verifier = start_after(&block, &config).map_err(|source| CopyError::Newest {
            path: self.path.clone(),
            source,
        })?;
        self.verifier = Some(verifier);
        self.newest = Some(block);
        let ready = self.file.seek(SeekFrom::Start(self.end));
        ready.map(drop).map_err(|source| self.disk(source))
    }

    /// Reads records up to block `wanted` or to the end, and returns the last record read. If `wanted` is `None`, also
    /// updates `end`.
    fn read_heads(&mut self, wanted: Option<BlockNumber>) -> Result<Option<Head>, CopyError> {
        let len = self.file.metadata().map_err(|source| self.disk(source))?.len();
        let mut input = BufReader::with_capacity(READ_BYTES, &self.file);
        input.rewind().map_err(|source| self.disk(source))?;
        let (mut offset, mut last) = (0, None::<Head>);
        loop {
            let head = match read_head(&mut input, offset, len) {
                Ok(Some(head)) => head,
                Ok(None) => break,
                Err(HeadFault::Disk(source)) => return Err(self.disk(source)),
                // After a power failure a file may end in zeros.
                Err(HeadFault::NoRecord) if self.is_zero_from(offset, len)? => break,
                Err(HeadFault::NoRecord) => {
                    return Err(self.broken(offset, "the file contains no blocks".to_owned()));
                }
            };
            if let Err(what) = follows(last.as_ref(), self.first, &head.header) {
                return Err(self.broken(offset, what));
            }
            offset += head.len;
            let found = wanted.is_some_and(|wanted| head.header.number == wanted.0);
            last = Some(head);
            if found {
                return Ok(last);
            }
        }
        if wanted.is_none() {
            self.end = offset;
        }
        Ok(last)
    }

    fn is_zero_from(&self, offset: u64, len: u64) -> Result<bool, CopyError> {
        use std::os::unix::fs::FileExt as _;
        let mut bytes = vec![0; READ_BYTES];
        let mut at = offset;
        while at < len {
            let count = self
                .file
                .read_at(&mut bytes, at)
                .map_err(|source| self.disk(source))?;
            if count == 0 || bytes[..count].iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
            at += count as u64;
        }
        Ok(true)
    }

    /// Reads the block stored in a complete record.
    fn block(&self, head: &Head) -> Result<SealedBlock, CopyError> {
        use std::os::unix::fs::FileExt as _;
        let mut bytes = vec![0; usize::try_from(head.len).unwrap_or_default()];
        self.file
            .read_exact_at(&mut bytes, head.offset)
            .map_err(|source| self.disk(source))?;
        let mut bytes = Bytes::from(bytes);
        let block = block_file::number(&mut bytes).and_then(|_| block_file::read(bytes));
        let block = block.and_then(|block| SealedBlock::seal(&block).ok());
        block.ok_or_else(|| {
            self.broken(
                head.offset,
                "the record length does not match the total size of its fields".to_owned(),
            )
        })
    }

    fn disk(&self, source: io::Error) -> CopyError {
        let path = self.path.clone();
        CopyError::Disk { path, source }
    }

    fn broken(&self, offset: u64, what: String) -> CopyError {
        let path = self.path.clone();
        CopyError::Broken { path, offset, what }
    }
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
}

enum HeadFault {
    Disk(io::Error),
    NoRecord,
}

impl From<io::Error> for HeadFault {
    fn from(error: io::Error) -> Self {
        Self::Disk(error)
    }
}

/// Reads the record at `offset`, the position of `input`, and advances to the next record. Returns `None` at the end of
/// the file, or if the record is incomplete.
fn read_head(input: &mut BufReader<&File>, offset: u64, file_len: u64) -> Result<Option<Head>, HeadFault> {
    let left = file_len - offset;
    let mut start = [0; NUMBER_BYTES_MAX + HEADER_BYTES_MAX];
    let count = start.len().min(usize::try_from(left).unwrap_or(usize::MAX));
    input.read_exact(&mut start[..count])?;
    let mut bytes = Bytes::copy_from_slice(&start[..count]);
    let Some(len) = block_file::number(&mut bytes) else {
        return if count < NUMBER_BYTES_MAX {
            Ok(None)
        } else {
            Err(HeadFault::NoRecord)
        };
    };
    let prefix = (count - bytes.remaining()) as u64;
    if len > RECORD_BYTES_MAX {
        return Err(HeadFault::NoRecord);
    }
    if prefix + len > left {
        return Ok(None);
    }
    let header = block_file::header(&mut bytes).ok_or(HeadFault::NoRecord)?;
    let parsed = (count - bytes.remaining()) as u64;
    if parsed > prefix + len {
        return Err(HeadFault::NoRecord);
    }
    let behind = i64::try_from(prefix + len).ok().zip(i64::try_from(count).ok());
    let (whole, read) = behind.ok_or(HeadFault::NoRecord)?;
    input.seek_relative(whole - read)?;
    Ok(Some(Head {
        header,
        offset,
        len: prefix + len,
    }))
}

/// Checks that `header` belongs to the next block.
fn follows(last: Option<&Head>, first: BlockNumber, header: &BlockHeader) -> Result<(), String> {
    let due = last.map_or(first.0, |last| last.header.number + 1);
    if header.number != due {
        return Err(format!("expected block {due}, found block {}", header.number));
    }
    match last {
        Some(last) if header.previous_hash[..] != header_hash(&last.header) => Err(format!(
            "the previous hash of block {due} does not match the preceding block"
        )),
        _ => Ok(()),
    }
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
        assert_eq!((copy.next(), copy.cut_bytes()), (BlockNumber(2), 0));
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
    fn torn_tail_is_truncated_at_any_length() {
        let chain = chain();
        let two = World::with_blocks(&chain[..2]).bytes().len();
        let world = World::with_blocks(&chain[..3]);
        let whole = world.bytes();
        // Each open verifies a block, so test only a sample of lengths.
        for len in (two..whole.len()).step_by(97) {
            fs::write(world.path(), &whole[..len]).unwrap();
            let mut copy = world.open().unwrap();
            assert_eq!((copy.next().0, copy.cut_bytes()), (2, (len - two) as u64));
            copy.append(&chain[2]).unwrap();
            drop(copy);
            assert_eq!(world.bytes(), whole, "{len} bytes");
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
        assert_eq!(world.open().unwrap().cut_bytes(), 5000);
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
