//! Assigns block ranges to sources and backs off from failing sources. Performs no I/O; the caller passes in the
//! current time.
//!
//! ```text
//! height, block, failed, verified, durable ──> Plan ──> poll: Probe, Open, Read, Close, Redial, Verify, Report
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`source`] | the state of one source |
//! | `newest` | termination of the search for the newest block |
//! | `ranges` | which blocks are missing, and which source sends them |
//!
//! Sources send block ranges in parallel ([`Action::Open`] with a last block). Blocks are read one at a time
//! ([`Action::Read`]) to bound memory use. They may arrive in any order and are verified in sequence
//! ([`Action::Verify`]). A plan that follows the channel has one additional, open-ended stream, the *tail*, from a
//! source with no more blocks than this node. The other sources are probed periodically for their heights to detect a
//! stalled tail.
//!
//! When verification waits for a range that takes much longer than another source needs, that source sends it too, so
//! a slow source does not set the pace.
//!
//! If a source sends an unexpected or invalid block, all its unverified blocks are discarded and it is retried with
//! increasing backoff. No source is abandoned permanently.
//!
//! Received blocks that are not yet durable stay within [`Limits::buffer_bytes`], except for one underestimated block
//! per source and the head-of-line block.

mod newest;
mod ranges;
pub mod source;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use protos::{BlockNumber, Height, SealedBlock};

use crate::cause::cause;
use source::{Source, State};
pub use source::{SourceError, SourceId};

/// Maximum number of blocks in one verification batch.
const RUN_BLOCKS_MAX: usize = 64;
/// Maximum size of a verification batch, excluding its last block.
const RUN_BYTES_MAX: usize = 4 << 20;

/// Delay before a source that had no permit for the tail is tried again.
const TAIL_RETRY_DELAY: Duration = Duration::from_mins(1);

/// Maximum interval between polls, even if the plan is idle.
const POLL_INTERVAL_MAX: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Size limit in bytes for received blocks that are not yet durable (`General.Cluster.ReplicationBufferSize`).
    pub buffer_bytes: usize,
    /// Maximum accepted block size in bytes.
    pub block_bytes_max: usize,
    /// How long a source may be silent during a request: `General.Cluster.ReplicationPullTimeout`.
    pub pull_timeout: Duration,
    /// Maximum backoff before an honest source is retried: `General.Cluster.ReplicationRetryTimeout`.
    pub retry_backoff_max: Duration,
    /// Interval at which the other sources' heights are polled while one source is being followed.
    pub compare_interval: Duration,
}

/// The condition under which a plan is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    Through(BlockNumber),
    /// Done when no source has more valid blocks, or none has arrived within the pull timeout, since a source may claim
    /// any height.
    Newest,
    /// Never done: the plan follows the channel.
    Follow,
}

/// An action for the driver. A source runs one request at a time. After [`Close`](Self::Close), results of earlier actions
/// are not reported.
#[derive(Clone, Debug)]
#[must_use]
pub enum Action {
    /// Request the source's height; report with [`Plan::report_height`] or [`Plan::failed`].
    Probe(SourceId),
    /// Open a stream of blocks `first` to `last`, open-ended if `last` is `None`.
    Open {
        source: SourceId,
        first: BlockNumber,
        last: Option<BlockNumber>,
    },
    /// Read the next block from the source's stream; report with [`Plan::block`], [`Plan::queued`] or [`Plan::failed`].
    Read(SourceId),
    /// Cancel the source's current request.
    Close(SourceId),
    /// Discard the source's connections.
    Redial(SourceId),
    /// Verify blocks that follow the last verified ones; report with [`Plan::verified`].
    Verify(Vec<SealedBlock>),
    /// The source's block does not extend the chain: check for a fork.
    FindFork(SourceId),
    /// Log a source's new fault, or its recovery (`None`).
    Report(SourceId, Option<SourceError>),
}

/// A block awaiting verification.
#[derive(Clone, Debug)]
struct UnverifiedBlock {
    block: SealedBlock,
    from: SourceId,
}

/// The plan for one channel. See the [module](self).
#[derive(Debug)]
pub struct Plan {
    limits: Limits,
    goal: Goal,
    sources: Vec<Source>,
    /// The lowest block that has not been verified.
    next: BlockNumber,
    /// The lowest block that has not been received.
    missing: BlockNumber,
    received: BTreeMap<BlockNumber, UnverifiedBlock>,
    /// The blocks being verified, starting at `next`.
    verifying: Vec<UnverifiedBlock>,
    /// Total size of the received blocks that are not yet durable.
    held_bytes: usize,
    /// Average size of recent blocks, used to estimate the size of upcoming blocks.
    block_bytes: usize,
    /// Time of the last valid block, initially the plan's start time. `None` before the start.
    progress: Option<Duration>,
    /// Whether the newest block has been fetched, for [`Goal::Newest`].
    has_newest: bool,
    has_timed_out: bool,
    /// Multiplies the pull timeout of a search for the newest block.
    search_factor: u32,
    actions: Vec<Action>,
}

impl Plan {
    /// Creates a plan for a channel with `height` blocks and `sources` other orderers.
    pub fn new(limits: Limits, goal: Goal, height: Height, sources: usize) -> Self {
        Self {
            limits,
            goal,
            sources: vec![Source::new(); sources],
            next: height.next_number(),
            missing: height.next_number(),
            received: BTreeMap::new(),
            verifying: Vec::new(),
            held_bytes: 0,
            block_bytes: ranges::BLOCK_BYTES_GUESS.min(limits.buffer_bytes),
            progress: None,
            has_newest: false,
            has_timed_out: false,
            search_factor: 1,
            actions: Vec::new(),
        }
    }

    /// True once all blocks up to the goal are verified.
    pub fn is_done(&self) -> bool {
        match self.goal {
            Goal::Through(last) => self.next > last,
            Goal::Newest => self.has_newest,
            Goal::Follow => false,
        }
    }

    /// Number of verified blocks, including those already in the ledger.
    pub fn height(&self) -> Height {
        Height(self.next.0)
    }

    /// Returns the total size of the received blocks that are not yet durable.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Returns each source's current error.
    pub fn source_errors(&self) -> impl Iterator<Item = Option<&SourceError>> {
        self.sources.iter().map(Source::last_error)
    }

    /// The highest height that a working source has reported.
    pub fn height_claimed(&self) -> Height {
        let heights = self.sources.iter().map(|source| source.height);
        heights.max().unwrap_or_default()
    }

    /// The factor by which the slowest source's timeout exceeds the pull timeout.
    pub(super) fn timeout_factor(&self) -> u32 {
        let factors = self.sources.iter().map(|source| source.timeout_factor);
        factors.max().unwrap_or(1)
    }

    /// Reports the result of a height probe.
    pub fn report_height(&mut self, id: SourceId, height: Height, now: Duration) {
        let compare = self.tail().map(|_| self.limits.compare_interval);
        let delay_max = self.limits.retry_backoff_max;
        let Some(source) = self.sources.get_mut(id.0) else {
            return;
        };
        if !matches!(source.state, State::Probing { .. }) {
            return;
        }
        match source.record_height(height, now) {
            Ok(()) => {
                match compare {
                    Some(delay) => source.probe_at = now.saturating_add(delay),
                    None => source.plan_probe(delay_max, now),
                }
                // A source with no new blocks cannot clear its fault by sending a valid block.
                if height.0 <= self.missing.0 && source.is_good() {
                    self.actions.push(Action::Report(id, None));
                }
            }
            Err(error) => self.failed(id, error, now),
        }
    }

    /// Reports that the stream must wait for a permit. Report the result with [`admitted`](Self::admitted) or
    /// [`tail_refused`](Self::tail_refused).
    pub fn queued(&mut self, id: SourceId) {
        if let Some(fetch) = self.sources.get_mut(id.0).and_then(Source::fetch_mut) {
            (fetch.reading, fetch.is_queued) = (None, true);
        }
    }

    /// Reports that a queued stream can be read.
    pub fn admitted(&mut self, id: SourceId, now: Duration) {
        if let Some(fetch) = self.sources.get_mut(id.0).and_then(Source::fetch_mut) {
            (fetch.opened, fetch.progress, fetch.is_queued) = (now, now, false);
        }
    }

    /// Reports that a queued tail gets no permit. Without a tail, the probes find the new blocks.
    pub fn tail_refused(&mut self, id: SourceId, now: Duration) {
        if let Some(source) = self.sources.get_mut(id.0) {
            (source.state, source.tail_at) = (State::Idle, now.saturating_add(TAIL_RETRY_DELAY));
            source.plan_probe(self.limits.retry_backoff_max, now);
        }
    }

    /// Reports the block that was read.
    pub fn block(&mut self, id: SourceId, block: SealedBlock, now: Duration) {
        let Some(source) = self.sources.get_mut(id.0) else {
            return;
        };
        let Some(fetch) = source.fetch_mut() else {
            return;
        };
        let (expected, got) = (fetch.next, block.number());
        if got != expected {
            return self.failed(id, SourceError::OutOfOrder { expected, got }, now);
        }
        let bytes = block.bytes().len();
        if bytes > self.limits.block_bytes_max {
            let what = format!("block {got} is too large ({bytes} bytes)");
            return self.failed(id, SourceError::Malformed(cause(what)), now);
        }
        fetch.next = expected.next();
        let was_quick = |since| now.saturating_sub(since) < self.limits.pull_timeout;
        let is_quick = fetch.reading.take().is_some_and(was_quick);
        fetch.progress = now;
        if fetch.last.is_some_and(|last| expected >= last) {
            source.range_time = Some(now.saturating_sub(fetch.opened));
            source.range_blocks_max = source.range_blocks_max.saturating_mul(2);
            source.state = State::Idle;
            self.actions.push(Action::Close(id));
        }
        if is_quick {
            source.timeout_factor = 1;
        }
        self.sources[id.0].has_sent(got);
        self.buffer_block(UnverifiedBlock { block, from: id });
    }

    /// Reports a failure, which cancels the source's request and starts its backoff.
    pub fn failed(&mut self, id: SourceId, error: SourceError, now: Duration) {
        let Some(source) = self.sources.get_mut(id.0) else {
            return;
        };
        if matches!(source.state, State::Fetching(_) | State::Probing { .. }) {
            self.actions.push(Action::Close(id));
        }
        if error.is_connection_error() {
            self.actions.push(Action::Redial(id));
        }
        if error.is_byzantine() {
            self.drop_blocks_from(id);
        }
        let source = &mut self.sources[id.0];
        if source.fail(error.clone(), self.limits.retry_backoff_max, now) {
            self.actions.push(Action::Report(id, Some(error)));
        }
    }

    /// Reports a verification result: the first `good` blocks are valid and were submitted to the ledger. `fault` is
    /// the error of the next block; if it is `None`, the rest must be verified again.
    pub fn verified(&mut self, good: usize, fault: Option<String>, now: Duration) {
        let run = std::mem::take(&mut self.verifying);
        if good > 0 {
            self.progress = Some(now);
        }
        let mut faulty_source = None;
        for (at, received) in run.into_iter().enumerate() {
            if at < good {
                self.next = received.block.number().next();
                if self.sources[received.from.0].is_good() {
                    self.actions.push(Action::Report(received.from, None));
                }
            } else if at == good && fault.is_some() {
                faulty_source = Some(received.from);
                self.held_bytes = self.held_bytes.saturating_sub(received.block.bytes().len());
            } else {
                self.received.insert(received.block.number(), received);
            }
        }
        self.missing = self.next;
        self.advance_missing();
        if let (Some(faulty_source), Some(fault)) = (faulty_source, fault) {
            self.actions.push(Action::FindFork(faulty_source));
            self.failed(faulty_source, SourceError::bad_block(fault), now);
        }
    }

    /// Reports that verified blocks totalling `bytes` bytes have become durable.
    pub fn durable(&mut self, bytes: usize) {
        self.held_bytes = self.held_bytes.saturating_sub(bytes);
    }

    /// Returns the actions due at `now`, in execution order.
    pub fn poll(&mut self, now: Duration) -> Vec<Action> {
        self.expire(now);
        self.end_overtaken(now);
        self.check_newest_found(now);
        self.assign_ranges(now);
        self.probe(now);
        self.read(now);
        self.verify();
        std::mem::take(&mut self.actions)
    }

    /// Returns the time, later than `now`, at which to call [`poll`](Self::poll) if no event occurs first.
    pub fn wake(&self, now: Duration) -> Duration {
        let pull_timeout = self.limits.pull_timeout;
        let due = self.sources.iter().flat_map(|source| match &source.state {
            State::BackingOff { until } | State::Probing { until } => [*until, Duration::MAX],
            State::Idle => [source.probe_at, source.height_at.saturating_add(ranges::GRACE)],
            State::Fetching(fetch) => {
                let since = fetch.reading.unwrap_or(now);
                let hedge = fetch.progress.saturating_add(self.hedge_after());
                [since.saturating_add(source.block_timeout(pull_timeout)), hedge]
            }
        });
        let hedges = self.sources.iter().filter_map(|source| self.hedge_due(source));
        let later = due
            .chain(hedges)
            .chain(self.newest_due())
            .filter(|due| *due > now)
            .min();
        let at_most = now.saturating_add(POLL_INTERVAL_MAX);
        later.unwrap_or(at_most).min(at_most)
    }

    /// Buffers a received block unless it is a duplicate.
    fn buffer_block(&mut self, received: UnverifiedBlock) {
        let number = received.block.number();
        let is_received = number < self.next
            || number.0 < self.next.0 + self.verifying.len() as u64
            || self.received.contains_key(&number);
        if is_received {
            return;
        }
        let bytes = received.block.bytes().len();
        self.held_bytes += bytes;
        self.block_bytes = (self.block_bytes * 7 + bytes).div_ceil(8);
        self.received.insert(number, received);
        self.advance_missing();
    }

    fn drop_blocks_from(&mut self, id: SourceId) {
        let received = std::mem::take(&mut self.received);
        for (number, one) in received {
            if one.from == id {
                self.held_bytes = self.held_bytes.saturating_sub(one.block.bytes().len());
                self.missing = self.missing.min(number);
            } else {
                self.received.insert(number, one);
            }
        }
    }

    fn advance_missing(&mut self) {
        let verifying = BlockNumber(self.next.0 + self.verifying.len() as u64);
        self.missing = self.missing.max(verifying);
        while self.received.contains_key(&self.missing) {
            self.missing = self.missing.next();
        }
    }

    /// Expires timed-out requests and elapsed backoffs.
    fn expire(&mut self, now: Duration) {
        let pull_timeout = self.limits.pull_timeout;
        for id in (0..self.sources.len()).map(SourceId) {
            let source = &mut self.sources[id.0];
            let error = match &source.state {
                State::BackingOff { until } if *until <= now => {
                    source.state = State::Idle;
                    None
                }
                State::Probing { until } if *until <= now => Some(SourceError::Stalled(pull_timeout)),
                State::Fetching(fetch) => {
                    let waited = fetch.reading.map(|since| now.saturating_sub(since));
                    let timeout = source.block_timeout(pull_timeout);
                    let is_late = waited.is_some_and(|waited| waited >= timeout);
                    if is_late { self.time_out(id) } else { None }
                }
                _ => None,
            };
            if let Some(error) = error {
                self.failed(id, error, now);
            }
        }
    }

    /// Returns the fault of a source that was silent for the pull timeout. The tail may be silent unless it has fallen
    /// behind.
    fn time_out(&mut self, id: SourceId) -> Option<SourceError> {
        let source = &mut self.sources[id.0];
        let fetch = source.fetch()?;
        if fetch.last.is_some() {
            let timeout = source.block_timeout(self.limits.pull_timeout);
            source.timeout_factor = source.timeout_factor.saturating_mul(2);
            return Some(SourceError::Stalled(timeout));
        }
        // Only verified blocks count; otherwise a Byzantine source could close the streams of honest sources by
        // claiming a false height.
        let (has, other) = (Height(fetch.next.0), self.height());
        (other > has).then_some(SourceError::Behind { has, other })
    }

    fn verify(&mut self) {
        if !self.verifying.is_empty() {
            return;
        }
        let (mut bytes, mut due) = (0, self.next);
        while self.verifying.len() < RUN_BLOCKS_MAX && bytes < RUN_BYTES_MAX {
            let Some(received) = self.received.remove(&due) else {
                break;
            };
            bytes += received.block.bytes().len();
            due = due.next();
            self.verifying.push(received);
        }
        if !self.verifying.is_empty() {
            let run = self.verifying.iter().map(|one| one.block.clone()).collect();
            self.actions.push(Action::Verify(run));
        }
    }
}
