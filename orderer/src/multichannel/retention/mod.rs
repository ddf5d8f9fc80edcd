//! Copies closed segments to the archive, deletes old ones from the disk, and reads them back (`FileLedger.Retain`, `Archive`).
//!
//! ```text
//! task, admin API ──> Pruning: archive ──> plan: prunable blocks ──> a copy elsewhere? ──> ledger
//! Deliver, repair ──> ChannelRetention::read ──> archive
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `plan` | decides which segments may be pruned; pure |
//! | `pruning` | one retention pass over a channel |
//! | `archiving` | the part of a pass that checks the archive, writes to it and restores it |
//! | `scan` | a slow background scan of all archived objects |
//! | `task` | the thread that schedules the channels' passes |
//!
//! Decision: `docs/adr/028-block-archive.md`.

mod archiving;
mod plan;
mod pruning;
mod scan;
mod task;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use input::advice::NEXT;
use ledger::BlockReader;
use ledger::archive::{Archive, ArchiveError, AuditError, BlockRanges, ChannelArchive, NoArchive};
use parking_lot::Mutex;
use protos::{BlockNumber, SealedBlock};
use tokio::sync::Semaphore;

use super::LOGGER;
use crate::config::Window;
use archiving::RestoreFailure;

pub use archiving::Acceptance;
pub use pruning::{PruneError, PruneReport, PruneRequest, Pruning};
pub use task::start;

/// Maximum concurrent archive reads. The limit is separate so that a slow archive does not delay disk reads.
const READS_MAX: usize = 4;
/// How long a reader waits for a permit and its blocks. After that, the client is better served by another node.
const READ_TIMEOUT: Duration = Duration::from_mins(1);
/// Minimum interval between warnings, because clients can trigger read failures at will.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);
/// Work that takes longer than this is reported as hung, because calls to a network file system have no timeout.
const HANG_THRESHOLD: Duration = Duration::from_mins(15);

/// Retention state shared by all channels of a node.
#[derive(Debug)]
pub struct Retention {
    /// `None` keeps all blocks.
    window: Option<Window>,
    archive: Option<Arc<Archive>>,
    /// Held during a channel's turn, so that only one segment is in memory at a time.
    work: Mutex<()>,
    /// When the background thread began its current work.
    busy_since: Mutex<Option<Instant>>,
    reads: Arc<Semaphore>,
}

impl Retention {
    pub fn new(window: Option<Window>, archive: Option<Arc<Archive>>) -> Arc<Self> {
        Arc::new(Self {
            window,
            archive,
            work: Mutex::default(),
            busy_since: Mutex::default(),
            reads: Arc::new(Semaphore::new(READS_MAX)),
        })
    }

    /// Runs the background thread's `work` and records its start time, so that a hang can be detected.
    fn watched<T>(&self, work: impl FnOnce() -> T) -> T {
        *self.busy_since.lock() = Some(Instant::now());
        let result = work();
        *self.busy_since.lock() = None;
        result
    }

    fn hang_report(&self) -> Option<String> {
        let time = self.busy_since.lock().map(|since| since.elapsed())?;
        (time > HANG_THRESHOLD).then(|| {
            format!(
                "archiving and pruning have been stalled for {} minutes",
                time.as_secs() / 60
            )
        })
    }
}

/// The storage locations of a channel's blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionInfo {
    /// The first block of the contiguous range stored on disk.
    pub first: BlockNumber,
    pub window: Option<Window>,
    /// The range of archived blocks, or `None` if there is no archive.
    pub archived: Option<Range<BlockNumber>>,
    /// Pruned blocks that the archive must have, but that are missing or unreadable.
    pub missing: BlockRanges,
    /// Describes the member that is holding back pruning.
    pub held_back: Option<String>,
    /// Why blocks are not archived, not pruned, or not read from the archive.
    pub last_error: Option<String>,
}

/// The blocks of one channel that have been pruned, or are about to be.
#[derive(Debug)]
pub struct ChannelRetention {
    node: Arc<Retention>,
    reader: BlockReader,
    archive: Option<ChannelArchive>,
    /// Held while the archive is listed.
    listing: Mutex<()>,
    /// Requests for blocks that are neither on the disk nor in the archive.
    missing: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Blocks that are not served while other orderers are queried for them, and the subset that is kept.
    leaving: Option<(Range<BlockNumber>, BTreeSet<BlockNumber>)>,
    /// Whether the next pass should start immediately.
    is_turn_requested: bool,
    /// When the archive was last listed and identified; `None` if the last attempt failed.
    attached_at: Option<Instant>,
    /// The heights that other consenters last reported, keyed by address.
    heights: Vec<(String, u64)>,
    held_back: Option<String>,
    /// The error from the last turn, unless the turn failed because of the archive audit.
    turn_error: Option<String>,
    /// The most recently logged audit result.
    logged_audit: Option<AuditError>,
    /// The result of the audit on a node without an archive, and the blocks concerned.
    unset_archive: Option<(AuditError, BlockRanges)>,
    restore_failure: Option<RestoreFailure>,
    warned: Option<Instant>,
}

impl ChannelRetention {
    pub(super) fn new(node: &Arc<Retention>, reader: BlockReader) -> Arc<Self> {
        let archive = node.archive.as_ref();
        let may_miss_archive = archive.is_none() && reader.first() > BlockNumber::GENESIS;
        let unset = may_miss_archive
            .then(|| NoArchive(&reader).check().err())
            .flatten();
        let state = State {
            unset_archive: unset.map(|error| (error, NoArchive(&reader).missing())),
            ..State::default()
        };
        Arc::new(Self {
            node: Arc::clone(node),
            archive: archive.map(|archive| archive.channel(reader.channel().clone())),
            reader,
            listing: Mutex::default(),
            missing: AtomicU64::new(0),
            state: Mutex::new(state),
        })
    }

    /// Returns `None` if the channel has all its blocks and the node neither prunes nor archives.
    pub fn info(&self) -> Option<RetentionInfo> {
        let (first, window) = (self.reader.first(), self.node.window);
        let archived = self
            .archive
            .as_ref()
            .map(|archive| archive.contiguous_range(first));
        let missing = self.archive.as_ref().map(|archive| archive.missing(first));
        let (audit, state) = (self.audit_text(), self.state.lock());
        let missing = missing.or_else(|| Some(state.unset_archive.as_ref()?.1.clone()));
        (first > BlockNumber::GENESIS || window.is_some() || archived.is_some()).then(|| RetentionInfo {
            first,
            window,
            archived,
            missing: missing.unwrap_or_default(),
            held_back: state.held_back.clone(),
            last_error: self
                .node
                .hang_report()
                .or_else(|| state.turn_error.clone())
                .or(audit),
        })
    }

    /// Fails if the archive is known to be the wrong one, or to lack pruned blocks. Performs no I/O.
    fn audit(&self) -> Result<(), AuditError> {
        match &self.archive {
            Some(archive) => archive.audit(self.reader.first()),
            None => self
                .state
                .lock()
                .unset_archive
                .as_ref()
                .map_or(Ok(()), |(error, _)| Err(error.clone())),
        }
    }

    fn audit_text(&self) -> Option<String> {
        let error = self.audit().err()?;
        let state = self.state.lock();
        let failure = state
            .restore_failure
            .as_ref()
            .filter(|_| matches!(error, AuditError::Incomplete { .. }));
        let failure = failure.map(|failure| format!("; the blocks could not be restored: {}", failure.error));
        Some(format!(
            "{error}{}{NEXT}{}",
            failure.unwrap_or_default(),
            audit_advice(&error)
        ))
    }

    fn request_turn(&self) {
        self.state.lock().is_turn_requested = true;
    }

    /// Returns the number of requests for blocks that this node can no longer serve.
    pub fn missing_requests(&self) -> u64 {
        self.missing.load(Ordering::Relaxed)
    }

    /// Returns the block before which a read from `first` must stop: the first block about to be pruned, or at most
    /// `end`.
    pub fn served_until(&self, first: BlockNumber, end: BlockNumber) -> BlockNumber {
        let state = self.state.lock();
        let Some((leaving, staying)) = &state.leaving else {
            return end;
        };
        let mut numbers = (first.max(leaving.start).0..end.min(leaving.end).0).map(BlockNumber);
        numbers.find(|number| !staying.contains(number)).unwrap_or(end)
    }

    /// Returns pruned blocks starting at `first`, for a client; empty if the archive lacks them or is currently
    /// unreadable.
    pub async fn serve(self: Arc<Self>, first: BlockNumber, count_max: usize) -> Vec<SealedBlock> {
        let this = Arc::clone(&self);
        let reading = async move {
            let permit = Arc::clone(&this.node.reads).acquire_owned().await.ok()?;
            let read = tokio::task::spawn_blocking(move || (this.read(first, count_max), permit));
            read.await.ok().map(|(blocks, _)| blocks)
        };
        let read = tokio::time::timeout(READ_TIMEOUT, reading).await;
        let blocks = read.ok().flatten().unwrap_or_default();
        if blocks.is_empty() {
            self.missing.fetch_add(1, Ordering::Relaxed);
        }
        blocks
    }

    /// Returns archived blocks starting at `first`; empty if there are none or after an error, which is logged.
    /// Performs blocking I/O.
    pub(super) fn read(&self, first: BlockNumber, count_max: usize) -> Vec<SealedBlock> {
        let Some(archive) = &self.archive else {
            return Vec::new();
        };
        let read = self
            .list_once(archive)
            .and_then(|()| archive.read(first, count_max));
        read.unwrap_or_else(|error| {
            let mut state = self.state.lock();
            if state.warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                (state.warned, state.is_turn_requested) = (Some(Instant::now()), true);
                let channel = self.reader.channel();
                tracing::warn!(target: LOGGER, "channel {channel}: cannot read block {first} from the \
                     archive: {error}");
            }
            Vec::new()
        })
    }

    /// Reads a pruned block from the archive. Blocks the calling thread, which may be running an async task.
    pub(super) fn read_pruned(&self, number: BlockNumber) -> Option<SealedBlock> {
        if self.archive.is_none() || number >= self.reader.first() {
            return None;
        }
        // A bucket client has its own runtime, which must not be entered from an async task.
        std::thread::scope(|scope| {
            let reading = std::thread::Builder::new().spawn_scoped(scope, || self.read(number, 1));
            reading.ok()?.join().ok()?.pop()
        })
    }

    /// Lists the archive if it has not been listed yet. Later listings happen only during turns, because a concurrent
    /// listing could miss the segment that is being pruned.
    fn list_once(&self, archive: &ChannelArchive) -> Result<(), ArchiveError> {
        if !archive.is_listed() {
            let _listing = self.listing.lock();
            if !archive.is_listed() {
                archive.list(&self.reader)?;
            }
        }
        Ok(())
    }
}

/// Returns advice for the operator on how to resolve `error`.
fn audit_advice(error: &AuditError) -> &'static str {
    match error {
        AuditError::OtherArchive { .. } | AuditError::NothingToAdopt { .. } | AuditError::NotSet { .. } => {
            "pruning is suspended until you mount the archive's disk or correct FileLedger.Archive. If the \
             change is intended, run ordain channel accept-archive, with --rebuild to restore a lost archive \
             from other nodes"
        }
        AuditError::Incomplete { .. } => {
            "pruning is suspended until the objects in FileLedger.Archive are readable again, or you accept \
             their loss with ordain channel accept-archive: \
             docs/operating/retention.md#when-the-archive-fails"
        }
        AuditError::Record { .. } => {
            "check FileLedger.Archive, then run ordain channel accept-archive to recreate the file"
        }
    }
}
