//! Reads a channel's blocks from any thread, concurrently with the single writer.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use protos::{BlockNumber, ChannelId, Height, SealedBlock};

use crate::cache::RecentBlocks;
use crate::disk::{Directory, File, is_out_of_descriptors};
use crate::locator::RecordLocator;
use crate::notify::{CorruptionWatcher, HeightWatcher, UnreadableBlock, Watchers};
use crate::segment::record::{HEAD_BYTES, Head};
use crate::segment::recover::{CorruptRecord, ReadFault, read_record, take_record};
use crate::segment::search::{RecordSearch, SearchFault};
use crate::segment::{RecordLocation, RecordStart, file_name};
use crate::{kept, spare};

/// How many segment files of a channel are kept open for reading.
const OPEN_FILES_MAX: usize = 8;
/// An iterator reads this many bytes per call after a small block, which otherwise costs less than its system calls.
const AHEAD_BYTES: usize = 128 << 10;
const SMALL_BLOCK_BYTES_MAX: usize = AHEAD_BYTES / 8;

/// An error from reading a block below the height.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The block's record is corrupt.
    #[error(transparent)]
    Damaged(#[from] CorruptRecord),
    #[error("cannot read block {block} from {file}: {source}")]
    Disk {
        block: BlockNumber,
        /// The segment file.
        file: PathBuf,
        source: io::Error,
    },
    /// The block was pruned, or the local chain starts after it.
    #[error("block {block} is not on this node's disk; the local chain begins with block {first}")]
    Pruned { block: BlockNumber, first: BlockNumber },
    /// The channel was removed while the reader was in use.
    #[error("channel {channel} was removed")]
    Removed { channel: ChannelId },
}

impl ReadError {
    /// Returns true if the block's file could not be opened for lack of a file descriptor.
    pub fn is_out_of_descriptors(&self) -> bool {
        matches!(self, Self::Disk { source, .. } if is_out_of_descriptors(source))
    }

    /// Returns the number of the block that needs repair, if there is one.
    pub fn block(&self) -> Option<BlockNumber> {
        match self {
            Self::Damaged(corruption) => Some(corruption.block),
            Self::Disk { block, .. } => (!self.is_out_of_descriptors()).then_some(*block),
            Self::Pruned { .. } | Self::Removed { .. } => None,
        }
    }
}

/// State shared by a channel's writer and readers.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) channel: ChannelId,
    pub(crate) locator: RecordLocator,
    pub(crate) cache: RecentBlocks,
    /// The individual blocks that are kept before the first segment file.
    kept: Mutex<BTreeSet<BlockNumber>>,
    height: AtomicU64,
    removed: AtomicBool,
    watchers: Watchers<Height>,
    corruption_watchers: Watchers<UnreadableBlock>,
    files: OpenFiles,
}

impl Shared {
    pub(crate) fn new(
        channel: ChannelId,
        folder: Arc<dyn Directory>,
        locator: RecordLocator,
        kept: BTreeSet<BlockNumber>,
        cache_bytes_max: usize,
    ) -> Self {
        Self {
            channel,
            locator,
            cache: RecentBlocks::new(cache_bytes_max),
            kept: Mutex::new(kept),
            height: AtomicU64::new(0),
            removed: AtomicBool::new(false),
            watchers: Watchers::default(),
            corruption_watchers: Watchers::default(),
            files: OpenFiles::new(folder),
        }
    }

    /// The durable height.
    pub(crate) fn height(&self) -> Height {
        Height(self.height.load(Ordering::Acquire))
    }

    /// Publishes a new height to readers. All blocks below it must be durable and known to `locator`.
    pub(crate) fn publish(&self, height: Height) {
        self.height.store(height.0, Ordering::Release);
        self.watchers.notify(&height);
    }

    /// Makes all further reads fail with [`ReadError::Removed`], and drops the watchers.
    pub(crate) fn mark_removed(&self) {
        self.removed.store(true, Ordering::Release);
        self.watchers.clear();
        self.corruption_watchers.clear();
    }

    /// Records that the segment file that begins with `first` was rewritten. Only the channel's writer calls this.
    pub(crate) fn replaced(&self, first: BlockNumber, locations: &[RecordLocation]) {
        self.files.forget(first);
        self.locator.relocate(first, locations);
    }

    /// Records that the chain is pruned up to block `first`. Only the channel's writer calls this.
    pub(crate) fn begin_with(
        &self,
        first: BlockNumber,
        more: BTreeSet<BlockNumber>,
        less: Option<BlockNumber>,
    ) {
        let mut kept = self.kept();
        kept.extend(more);
        if let Some(number) = less {
            kept.remove(&number);
        }
        self.locator.set_segments(first, self.locator.segments());
    }

    /// A deleted file's space is freed only when the file is closed.
    pub(crate) fn close_file(&self, segment: BlockNumber) {
        self.files.forget(segment);
    }

    fn kept(&self) -> MutexGuard<'_, BTreeSet<BlockNumber>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn check_not_pruned(&self, block: BlockNumber) -> Result<(), ReadError> {
        let first = self.locator.first();
        if block < first && !self.kept().contains(&block) {
            return Err(ReadError::Pruned { block, first });
        }
        Ok(())
    }

    /// Reads a durable block from disk. Falls back to the spare copy, if there is one, when the read fails.
    pub(crate) fn read_any(&self, number: BlockNumber) -> Result<SealedBlock, ReadError> {
        self.read(number).or_else(|error| self.spare(number).ok_or(error))
    }

    fn spare(&self, number: BlockNumber) -> Option<SealedBlock> {
        spare::read_block(&*self.files.folder, number)
    }

    /// Reads a durable block from disk.
    pub(crate) fn read(&self, number: BlockNumber) -> Result<SealedBlock, ReadError> {
        let is_in_segment = || number >= self.locator.first();
        let read = is_in_segment().then(|| self.read_in_segment(number));
        // The block's segment file may have been pruned during the read.
        let read = read.filter(|read| read.is_ok() || is_in_segment());
        let read = read.unwrap_or_else(|| {
            kept::read(&*self.files.folder, number)
                .or_else(|error| self.check_not_pruned(number).and(Err(error)))
        });
        read.inspect_err(|error| {
            if let Some(number) = error.block() {
                let reason = error.to_string();
                self.corruption_watchers
                    .notify(&UnreadableBlock { number, reason });
            }
        })
    }

    fn read_in_segment(&self, number: BlockNumber) -> Result<SealedBlock, ReadError> {
        let read = match self.read_from(self.locator.find(number), number) {
            // The index may be wrong even if the files are intact.
            Err((_, ReadFault::Record(_))) => self.read_from(
                RecordStart::segment_start(self.locator.segment_containing(number)),
                number,
            ),
            other => other,
        };
        read.map_err(|(at, fault)| self.error(at, fault))
    }

    /// Reads block `number`, whose record is at or after `start`.
    fn read_from(&self, start: RecordStart, number: BlockNumber) -> Result<SealedBlock, SearchFault> {
        let (file, start, head) = self.locate(start, number)?;
        let len = head.record_bytes();
        let block = read_record(&*file, start.offset, len, number).map_err(|fault| (start, fault))?;
        self.locator.remember_read(start.next(len));
        Ok(block)
    }

    /// Reads consecutive small blocks with one call, if the position of block `first` is known. Stops at any fault, which
    /// [`read`](Self::read) then handles.
    fn read_ahead(&self, first: BlockNumber) -> Option<VecDeque<SealedBlock>> {
        let (height, next_segment) = (self.height().next_number(), self.locator.segments_around(first).1);
        let end = next_segment.map_or(height, |next| next.min(height));
        let is_in_segment = (self.locator.first()..end).contains(&first);
        let mut next = is_in_segment
            .then(|| self.locator.find(first))
            .filter(|start| start.number == first)?;
        let (file, mut bytes) = (self.files.get(next.segment).ok()?, vec![0; AHEAD_BYTES]);
        let len = file.read_at(next.offset, &mut bytes).ok()?;
        let (mut bytes, mut blocks) = (Bytes::from(bytes).slice(..len), VecDeque::new());
        while next.number < end
            && let Ok(block) = take_record(&mut bytes, next.number)
            && block.bytes().len() <= SMALL_BLOCK_BYTES_MAX
        {
            next = next.next((HEAD_BYTES + block.bytes().len()) as u64);
            blocks.push_back(block);
        }
        self.locator.remember_read(next);
        Some(blocks)
    }

    /// Finds the record of block `number`, which is at or after `start`.
    pub(crate) fn locate(
        &self,
        start: RecordStart,
        number: BlockNumber,
    ) -> Result<(Arc<dyn File>, RecordStart, Head), SearchFault> {
        let file = self.files.get(start.segment);
        let file = file.map_err(|error| (start, error.into()))?;
        let search = RecordSearch {
            folder: &*self.files.folder,
            file: &*file,
        };
        let (start, head) = search.find(start, number, self.locator.starts_after(number))?;
        Ok((file, start, head))
    }

    fn error(&self, at: RecordStart, fault: ReadFault) -> ReadError {
        if self.removed.load(Ordering::Acquire) {
            let channel = self.channel.clone();
            return ReadError::Removed { channel };
        }
        let (block, file) = (at.number, self.files.folder.path().join(file_name(at.segment)));
        match fault {
            ReadFault::Disk(source) => ReadError::Disk { block, file, source },
            ReadFault::Record(fault) => ReadError::Damaged(CorruptRecord {
                file,
                offset: at.offset,
                block,
                fault,
            }),
        }
    }
}

/// Recently read segment files, with the most recent at the back.
#[derive(Debug)]
struct OpenFiles {
    folder: Arc<dyn Directory>,
    open: Mutex<VecDeque<(BlockNumber, Arc<dyn File>)>>,
}

impl OpenFiles {
    fn new(folder: Arc<dyn Directory>) -> Self {
        Self {
            folder,
            open: Mutex::default(),
        }
    }

    /// Closes the file, so that the next read reopens it.
    fn forget(&self, segment: BlockNumber) {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|(first, _)| *first != segment);
    }

    fn get(&self, segment: BlockNumber) -> io::Result<Arc<dyn File>> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let known = open.iter().position(|(first, _)| *first == segment);
        let entry = match known.and_then(|at| open.remove(at)) {
            Some(entry) => entry,
            None => (segment, self.folder.open(&file_name(segment))?),
        };
        let file = Arc::clone(&entry.1);
        open.push_back(entry);
        if open.len() > OPEN_FILES_MAX {
            open.pop_front();
        }
        Ok(file)
    }
}

/// The blocks of one segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    pub first: BlockNumber,
    /// The block after the segment's last one.
    pub end: BlockNumber,
}

/// Reads one channel's blocks. Cheap to clone; usable from any thread.
#[derive(Clone, Debug)]
pub struct BlockReader(Arc<Shared>);

impl BlockReader {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self(shared)
    }

    pub fn channel(&self) -> &ChannelId {
        &self.0.channel
    }

    /// The number of durable blocks. Never decreases.
    pub fn height(&self) -> Height {
        self.0.height()
    }

    /// Returns the first block of the contiguous stored range, which is 0 unless the chain was pruned or started at a
    /// later block. Never decreases.
    pub fn first(&self) -> BlockNumber {
        self.0.locator.first()
    }

    /// The individual blocks stored before the [`first`](Self::first) one, in ascending order.
    pub fn kept(&self) -> Vec<BlockNumber> {
        self.0.kept().iter().copied().collect()
    }

    /// Returns the segment files that hold durable blocks, oldest first. The last file may still grow.
    pub fn segments(&self) -> Vec<Segment> {
        let height = self.height().next_number();
        let mut firsts = self.0.locator.segments();
        // The oldest file may be lost.
        firsts.insert(0, self.first());
        firsts.dedup();
        firsts.retain(|first| *first < height);
        let ends = firsts.iter().skip(1).chain([&height]);
        let segments = firsts.iter().zip(ends);
        segments.map(|(&first, &end)| Segment { first, end }).collect()
    }

    pub(crate) fn folder(&self) -> &dyn Directory {
        &*self.0.files.folder
    }

    pub(crate) fn check_not_removed(&self) -> Result<(), ReadError> {
        if self.0.removed.load(Ordering::Acquire) {
            let channel = self.0.channel.clone();
            return Err(ReadError::Removed { channel });
        }
        Ok(())
    }

    /// Closes the files that are kept open for reading. Does nothing while a reader opens one, because the disk may hang.
    pub fn close_files(&self) {
        if let Ok(mut open) = self.0.files.open.try_lock() {
            open.clear();
        }
    }

    /// Releases the blocks that were already cached at the previous call, except the newest block.
    pub fn sweep_cache(&self) {
        self.0.cache.sweep();
    }

    pub fn path_of(&self, segment: Segment) -> PathBuf {
        self.0.files.folder.path().join(file_name(segment.first))
    }

    /// Returns the block with this number, or `None` if the number is at or above the [`height`](Self::height).
    ///
    /// The newest blocks come from memory, others from disk with their checksum verified.
    pub fn get(&self, number: BlockNumber) -> Result<Option<SealedBlock>, ReadError> {
        self.check_not_removed()?;
        if number.0 >= self.height().0 {
            return Ok(None);
        }
        self.0.check_not_pruned(number)?;
        match self.0.cache.get(number) {
            Some(block) => Ok(Some(block)),
            None => self.0.read_any(number).map(Some),
        }
    }

    /// Returns block `number` if it is in the cache of recent blocks. Never waits for the disk.
    pub fn recent(&self, number: BlockNumber) -> Option<SealedBlock> {
        if number.0 >= self.height().0 || self.0.removed.load(Ordering::Acquire) {
            return None;
        }
        self.0.check_not_pruned(number).ok()?;
        self.0.cache.get(number)
    }

    /// Returns a copy of a durable block from outside its segment file: from the cache, or the spare copy on disk.
    pub fn copy(&self, number: BlockNumber) -> Option<SealedBlock> {
        self.recent(number).or_else(|| self.0.spare(number))
    }

    /// Reads block `number` from disk, bypassing the cache. The block must be below the [`height`](Self::height).
    pub fn stored(&self, number: BlockNumber) -> Result<SealedBlock, ReadError> {
        self.0.read(number)
    }

    /// Like [`stored`](Self::stored), but returns only the block's length in bytes.
    pub fn check(&self, number: BlockNumber) -> Result<usize, ReadError> {
        self.stored(number).map(|block| block.bytes().len())
    }

    /// Returns the newest block, or `None` if the chain is empty.
    pub fn tip(&self) -> Result<Option<SealedBlock>, ReadError> {
        self.height().tip().map_or(Ok(None), |number| self.get(number))
    }

    /// Iterates over the blocks starting at `first`, up to the current height at each step. Stops after an error.
    pub fn iter(&self, first: BlockNumber) -> Blocks {
        Blocks {
            reader: self.clone(),
            next: Some(first),
            is_after_small: false,
            ahead: VecDeque::new(),
        }
    }

    /// Calls `watcher` with every new height for as long as the channel is open, so register only once per channel.
    /// Read the [`height`](Self::height) after registering to avoid missing an update.
    pub fn on_height(&self, watcher: HeightWatcher) {
        self.0.watchers.add(watcher);
    }

    /// Calls `watcher` for each failed read of any reader, for as long as the channel is open.
    pub fn on_corruption(&self, watcher: CorruptionWatcher) {
        self.0.corruption_watchers.add(watcher);
    }
}

/// An iterator over consecutive blocks; see [`BlockReader::iter`].
#[derive(Debug)]
pub struct Blocks {
    reader: BlockReader,
    next: Option<BlockNumber>,
    is_after_small: bool,
    /// Blocks from `next` on. They share one buffer.
    ahead: VecDeque<SealedBlock>,
}

impl Iterator for Blocks {
    type Item = Result<SealedBlock, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        let number = self.next?;
        if self.is_after_small && self.ahead.is_empty() && self.reader.recent(number).is_none() {
            self.ahead = self.reader.0.read_ahead(number).unwrap_or_default();
        }
        let block = match self.ahead.pop_front() {
            Some(block) => self.reader.check_not_removed().map(|()| block),
            None => self.reader.get(number).transpose()?,
        };
        self.next = block.is_ok().then(|| number.next());
        self.is_after_small = block
            .as_ref()
            .is_ok_and(|block| block.bytes().len() <= SMALL_BLOCK_BYTES_MAX);
        Some(block)
    }
}
