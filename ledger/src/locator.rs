//! Finds a block's record. The locations of the newest blocks are in memory. For an older block, the scan starts at the
//! nearest preceding record among:
//!
//! * the entries of the [`Index`], the nearest of which is fewer than [`STRIDE_BLOCKS`]
//!   blocks earlier;
//! * the recently read blocks, so that sequential reads skip nothing; and
//! * the beginning of its segment file, which exists even if the index fails.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use protos::{BlockNumber, ChannelId};

use crate::index::{Index, STRIDE_BLOCKS};
use crate::segment::{RecordLocation, RecordStart};

/// Number of locations that are batched into one index update.
const INDEX_BATCH_RECORDS: usize = 1024;
/// Bytes of blocks per index update, which roughly bounds the data to reread after a crash.
const INDEX_BATCH_BYTES: u64 = 32 << 20;
/// The maximum number of remembered read positions, one per reader. Additional readers use the index.
const RECENT_READS_MAX: usize = 64;

/// Finds the records of one channel's durable blocks.
pub(crate) struct RecordLocator {
    channel: ChannelId,
    index: Arc<dyn Index>,
    /// Blocks before this one are not in any segment file.
    first: AtomicU64,
    newest: RwLock<RecentLocations>,
    /// The positions after recently read blocks, with the most recent at the back.
    recent_reads: Mutex<VecDeque<RecordStart>>,
}

struct RecentLocations {
    /// The first block of each segment file, in ascending order.
    segments: Vec<BlockNumber>,
    /// The first block in `recent`. Earlier blocks have been added to the index.
    first: BlockNumber,
    recent: Vec<RecordLocation>,
    recent_bytes: u64,
}

impl RecentLocations {
    /// The block after the last one in `recent`.
    fn end(&self) -> BlockNumber {
        BlockNumber(self.first.0.saturating_add(self.recent.len() as u64))
    }

    /// The number of complete index batches in `recent`, by count and by size.
    fn batches(&self) -> (usize, u64) {
        (
            self.recent.len() / INDEX_BATCH_RECORDS,
            self.recent_bytes / INDEX_BATCH_BYTES,
        )
    }

    fn restart_at(&mut self, first: BlockNumber) {
        self.first = first;
        self.recent.clear();
        self.recent_bytes = 0;
    }
}

impl RecordLocator {
    /// Creates a locator whose index covers the blocks before `first`.
    pub(crate) fn new(channel: ChannelId, index: Arc<dyn Index>, first: BlockNumber) -> Self {
        let newest = RecentLocations {
            segments: Vec::new(),
            first,
            recent: Vec::new(),
            recent_bytes: 0,
        };
        Self {
            channel,
            index,
            first: AtomicU64::new(0),
            newest: RwLock::new(newest),
            recent_reads: Mutex::default(),
        }
    }

    /// Sets the list of segment files, of which those before block `first` are pruned.
    pub(crate) fn set_segments(&self, first: BlockNumber, mut segments: Vec<BlockNumber>) {
        segments.retain(|segment| *segment >= first);
        self.first.store(first.0, Ordering::Release);
        self.write().segments = segments;
    }

    pub(crate) fn first(&self) -> BlockNumber {
        BlockNumber(self.first.load(Ordering::Acquire))
    }

    /// Returns the first block of each segment file, in ascending order.
    pub(crate) fn segments(&self) -> Vec<BlockNumber> {
        let newest = self.newest.read().unwrap_or_else(PoisonError::into_inner);
        newest.segments.clone()
    }

    /// Adds the locations of the next blocks, which must be durable.
    pub(crate) fn add(&self, locations: &[RecordLocation]) {
        let mut newest = self.write();
        let batches = newest.batches();
        for location in locations {
            if newest.segments.last().is_none_or(|last| *last < location.segment) {
                newest.segments.push(location.segment);
            }
            newest.recent_bytes = newest.recent_bytes.saturating_add(location.len);
            newest.recent.push(*location);
        }
        // An index that has failed, for example on a full disk, is retried once per batch rather than for every block.
        let is_due = newest.batches() != batches;
        drop(newest);
        if is_due {
            self.flush_to_index();
        }
    }

    /// Makes `number` the next block to [`add`](Self::add). Any blocks in between are missing, and have no location.
    pub(crate) fn skip_to(&self, number: BlockNumber) {
        if self.write().end() != number {
            // If the index update fails, blocks are found by scanning from the beginning of their file.
            self.flush_to_index();
            self.write().restart_at(number);
        }
    }

    /// Adds the locations that the index lacks, and flushes it. After a failure, the locations stay in memory.
    ///
    /// Only the channel's single writer calls this, so nothing is added between the lock acquisitions.
    pub(crate) fn flush_to_index(&self) {
        if self.add_to_index() && self.index.flush().is_ok() {
            let mut newest = self.write();
            let end = newest.end();
            newest.restart_at(end);
        }
    }

    /// Returns whether the index has accepted new locations. It may still lose them if its next flush fails.
    pub(crate) fn add_to_index(&self) -> bool {
        let (first, locations) = {
            let newest = self.newest.read().unwrap_or_else(PoisonError::into_inner);
            (newest.first, newest.recent.clone())
        };
        !locations.is_empty() && self.index.insert(&self.channel, first, &locations).is_ok()
    }

    /// Returns the start of the record of block `number`, or of an earlier record in the same file. The block must be
    /// durable.
    pub(crate) fn find(&self, number: BlockNumber) -> RecordStart {
        let newest = self.newest.read().unwrap_or_else(PoisonError::into_inner);
        let recent = number.0.checked_sub(newest.first.0);
        let recent = recent.and_then(|position| usize::try_from(position).ok());
        if let Some(location) = recent.and_then(|position| newest.recent.get(position)) {
            return RecordStart::at(number, location);
        }
        drop(newest);
        let segment_start = RecordStart::segment_start(self.segment_containing(number));
        let is_usable_start =
            |start: &RecordStart| start.segment == segment_start.segment && start.number <= number;
        let reads = self.recent_reads();
        let usable = reads.iter().copied().filter(is_usable_start);
        if let Some(start) = usable.clone().rfind(|start| start.number == number) {
            return start;
        }
        let read = last(usable);
        drop(reads);
        let indexed = self.index.nearest(&self.channel, number).ok().flatten();
        let indexed = indexed.map(|(number, location)| RecordStart::at(number, &location));
        let indexed = indexed.filter(is_usable_start);
        last(read.into_iter().chain(indexed)).unwrap_or(segment_start)
    }

    /// Returns records at known locations after block `number`, in ascending order, up to the first record of the next
    /// file or the newest record.
    pub(crate) fn starts_after(&self, number: BlockNumber) -> impl Iterator<Item = RecordStart> {
        let mut asked = number;
        let starts = std::iter::from_fn(move || {
            let end = self.newest.read().unwrap_or_else(PoisonError::into_inner).end();
            let last = self
                .segments_around(number)
                .1
                .map_or(end.0.checked_sub(1)?, |next| next.0);
            let previous = asked;
            asked = BlockNumber(asked.next().0.checked_next_multiple_of(STRIDE_BLOCKS)?.min(last));
            (asked > previous).then(|| Some(self.find(asked)).filter(|start| start.number > previous))
        });
        starts.flatten()
    }

    /// Remembers where the next record begins, to speed up sequential reads.
    pub(crate) fn remember_read(&self, next: RecordStart) {
        let mut starts = self.recent_reads();
        if starts.len() == RECENT_READS_MAX {
            starts.pop_front();
        }
        starts.push_back(next);
    }

    fn recent_reads(&self) -> MutexGuard<'_, VecDeque<RecordStart>> {
        self.recent_reads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// First block of the segment file that holds block `number`.
    pub(crate) fn segment_containing(&self, number: BlockNumber) -> BlockNumber {
        self.segments_around(number).0
    }

    /// Returns the first block of the segment file that contains block `number`, and the first block of the next file,
    /// if any.
    pub(crate) fn segments_around(&self, number: BlockNumber) -> (BlockNumber, Option<BlockNumber>) {
        let newest = self.newest.read().unwrap_or_else(PoisonError::into_inner);
        let after = newest.segments.partition_point(|first| *first <= number);
        let before = after.checked_sub(1).and_then(|at| newest.segments.get(at));
        let next = newest.segments.get(after).copied();
        (before.copied().unwrap_or(self.first()), next)
    }

    /// Updates the locations of the rewritten segment file that begins with `first`. Only the channel's writer calls
    /// this.
    pub(crate) fn relocate(&self, first: BlockNumber, locations: &[RecordLocation]) {
        let mut newest = self.write();
        if let Err(at) = newest.segments.binary_search(&first) {
            newest.segments.insert(at, first);
        }
        let indexed = usize::try_from(newest.first.0.saturating_sub(first.0)).unwrap_or(usize::MAX);
        let (indexed, recent) = locations.split_at(indexed.min(locations.len()));
        let skipped = first.0.saturating_sub(newest.first.0);
        let known = newest
            .recent
            .iter_mut()
            .skip(usize::try_from(skipped).unwrap_or(usize::MAX));
        for (known, location) in known.zip(recent) {
            *known = *location;
        }
        drop(newest);
        self.recent_reads().clear();
        if !indexed.is_empty() {
            // If the index update fails, blocks are found by scanning from the beginning of their file.
            let _ = self.index.insert(&self.channel, first, indexed);
        }
    }

    fn write(&self) -> std::sync::RwLockWriteGuard<'_, RecentLocations> {
        self.newest.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the start with the highest block number.
fn last(starts: impl Iterator<Item = RecordStart>) -> Option<RecordStart> {
    starts.max_by_key(|start| start.number)
}

impl std::fmt::Debug for RecordLocator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecordLocator")
            .field("channel", &self.channel)
            .finish_non_exhaustive()
    }
}
