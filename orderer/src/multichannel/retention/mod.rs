//! Copies closed segments to the archive, deletes old ones from the disk, and reads them back (`FileLedger.Retain`, `Archive`).
//!
//! ```text
//! task, admin API ──> Pruning: archive ──> plan: what may go ──> a copy elsewhere? ──> ledger
//! Deliver, repair ──> ChannelRetention::read ──> archive
//! ```
//!
//! | module | holds |
//! |---|---|
//! | `plan` | which segments may go; pure |
//! | `pruning` | one turn of work on one channel |
//! | `task` | the thread that gives the channels their turns |
//!
//! Decision: `docs/adr/028-old-blocks-go-to-an-archive.md`.

mod plan;
mod pruning;
mod task;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ledger::BlockReader;
use ledger::archive::{Archive, ArchiveError, ChannelArchive};
use parking_lot::Mutex;
use protos::{BlockNumber, SealedBlock};
use tokio::sync::Semaphore;

use super::LOGGER;
use crate::config::Window;

pub use pruning::{PruneError, PruneReport, PruneRequest, Pruning};
pub use task::start;

/// Reads from the archive at a time. They have their own bound: a slow archive must not delay readers of the disk.
const READS_MAX: usize = 4;
/// How long a reader waits for its turn and its blocks. Then another node serves it better.
const READ_TIME_MAX: Duration = Duration::from_mins(1);
/// Clients can make a read fail as often as they like, and each failure is logged at most so often.
const WARNING_PAUSE: Duration = Duration::from_mins(1);

/// What all channels of a node share.
#[derive(Debug)]
pub struct Retention {
    /// None: everything stays.
    window: Option<Window>,
    archive: Option<Arc<Archive>>,
    /// Held during a turn of a channel, so that one segment is in memory.
    work: Mutex<()>,
    reads: Arc<Semaphore>,
}

impl Retention {
    pub fn new(window: Option<Window>, archive: Option<Arc<Archive>>) -> Arc<Self> {
        Arc::new(Self {
            window,
            archive,
            work: Mutex::default(),
            reads: Arc::new(Semaphore::new(READS_MAX)),
        })
    }
}

/// Which blocks of a channel are where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionInfo {
    /// All blocks from this one on are on the disk.
    pub first: BlockNumber,
    pub window: Option<Window>,
    /// None without an archive.
    pub archived: Option<Range<BlockNumber>>,
    /// Which member keeps blocks from going.
    pub held_back: Option<String>,
    /// Why blocks are not archived, not pruned, or not read from the archive.
    pub trouble: Option<String>,
}

/// The blocks of one channel that have left the disk, or are about to.
#[derive(Debug)]
pub struct ChannelRetention {
    node: Arc<Retention>,
    reader: BlockReader,
    archive: Option<ChannelArchive>,
    is_listed: AtomicBool,
    /// Held while the archive is listed.
    listing: Mutex<()>,
    /// Requests for blocks that are neither on the disk nor in the archive.
    missing: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Blocks that are not served while other orderers are asked for them, and those among them that stay.
    leaving: Option<(Range<BlockNumber>, BTreeSet<BlockNumber>)>,
    /// The archive may have changed since it was listed.
    is_stale: bool,
    /// The heights that other consenters last reported, by their addresses.
    heights: Vec<(String, u64)>,
    held_back: Option<String>,
    trouble: Option<String>,
    /// A block that is damaged in the archive, and how; until it is read.
    unreadable: Option<(BlockNumber, String)>,
    warned: Option<Instant>,
}

impl ChannelRetention {
    pub(super) fn new(node: &Arc<Retention>, reader: BlockReader) -> Arc<Self> {
        let archive = node.archive.as_ref();
        Arc::new(Self {
            node: Arc::clone(node),
            archive: archive.map(|archive| archive.channel(reader.channel().clone())),
            reader,
            is_listed: AtomicBool::new(false),
            listing: Mutex::default(),
            missing: AtomicU64::new(0),
            state: Mutex::default(),
        })
    }

    /// None for a channel that has all its blocks, on a node that keeps them and has no archive.
    pub fn info(&self) -> Option<RetentionInfo> {
        let (first, window) = (self.reader.first(), self.node.window);
        let archived = self.archive.as_ref().map(|archive| archive.around(first));
        let state = self.state.lock();
        (first > BlockNumber::GENESIS || window.is_some() || archived.is_some()).then(|| RetentionInfo {
            first,
            window,
            archived,
            held_back: state.held_back.clone(),
            trouble: state
                .trouble
                .clone()
                .or_else(|| Some(state.unreadable.clone()?.1)),
        })
    }

    /// How often a block was asked for that this node cannot serve any more.
    pub fn missing_requests(&self) -> u64 {
        self.missing.load(Ordering::Relaxed)
    }

    /// Before which block a reader of the blocks from `first` on has to stop, `end` at most: at one that is about to leave.
    pub fn served_until(&self, first: BlockNumber, end: BlockNumber) -> BlockNumber {
        let state = self.state.lock();
        let Some((leaving, staying)) = &state.leaving else {
            return end;
        };
        let mut numbers = (first.max(leaving.start).0..end.min(leaving.end).0).map(BlockNumber);
        numbers.find(|number| !staying.contains(number)).unwrap_or(end)
    }

    /// Pruned blocks from `first` on, for a client; none if the archive does not have them, or cannot be read now.
    pub async fn serve(self: Arc<Self>, first: BlockNumber, count_max: usize) -> Vec<SealedBlock> {
        let this = Arc::clone(&self);
        let reading = async move {
            let permit = Arc::clone(&this.node.reads).acquire_owned().await.ok()?;
            let read = tokio::task::spawn_blocking(move || (this.read(first, count_max), permit));
            read.await.ok().map(|(blocks, _)| blocks)
        };
        let read = tokio::time::timeout(READ_TIME_MAX, reading).await;
        let blocks = read.ok().flatten().unwrap_or_default();
        if blocks.is_empty() {
            self.missing.fetch_add(1, Ordering::Relaxed);
        }
        blocks
    }

    /// Archived blocks from `first` on; none if there are none, or after an error, which is logged. Blocks.
    pub(super) fn read(&self, first: BlockNumber, count_max: usize) -> Vec<SealedBlock> {
        let Some(archive) = &self.archive else {
            return Vec::new();
        };
        let read = self
            .list_once(archive)
            .and_then(|()| archive.read(first, count_max));
        let mut state = self.state.lock();
        match read {
            Ok(blocks) => {
                let is_read = |number| blocks.iter().any(|block| block.number() == number);
                state.unreadable.take_if(|(number, _)| is_read(*number));
                blocks
            }
            Err(error) => {
                let trouble = format!("block {first} is not read from the archive: {error}");
                if state.warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE) {
                    (state.warned, state.is_stale) = (Some(Instant::now()), true);
                    tracing::warn!(target: LOGGER, "channel {}: {trouble}", self.reader.channel());
                }
                // Whether the archive can be reached is found out by whoever prunes, and it need not have all blocks.
                if let ArchiveError::Damaged { .. } = error {
                    state.unreadable = Some((first, trouble));
                }
                Vec::new()
            }
        }
    }

    /// A pruned block from the archive. Blocks the calling thread, which may be running a task.
    pub(super) fn read_pruned(&self, number: BlockNumber) -> Option<SealedBlock> {
        if self.archive.is_none() || number >= self.reader.first() {
            return None;
        }
        // The client of a bucket has its own runtime, which must not be entered from a task.
        std::thread::scope(|scope| {
            let reading = std::thread::Builder::new().spawn_scoped(scope, || self.read(number, 1));
            reading.ok()?.join().ok()?.pop()
        })
    }

    /// Later listings are left to whoever prunes: one that ran beside it could miss the segment that goes.
    fn list_once(&self, archive: &ChannelArchive) -> Result<(), ArchiveError> {
        let is_listed = || self.is_listed.load(Ordering::Acquire);
        if !is_listed() {
            let _listing = self.listing.lock();
            if !is_listed() {
                archive.list(&self.reader)?;
                self.is_listed.store(true, Ordering::Release);
            }
        }
        Ok(())
    }
}
