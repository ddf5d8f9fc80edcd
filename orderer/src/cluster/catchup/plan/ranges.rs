//! Chooses which source sends which missing blocks, and when the next one is read.

use std::time::Duration;

use protos::{BlockNumber, Height};

use super::source::{Fetch, Source, State};
use super::{Action, Goal, Plan, SourceError, SourceId};

/// The block size assumed until the first block is received.
pub(super) const BLOCK_BYTES_GUESS: usize = 64 << 10;
/// Maximum number of blocks per request.
const RANGE_BLOCKS_MAX: u64 = 1024;
/// Grace period before another source's greater height counts against the tail, since new blocks normally reach every
/// source shortly.
pub(super) const GRACE: Duration = Duration::from_secs(1);
/// After this fraction of the pull timeout at the latest, the head-of-line range is also requested from other sources.
const HEDGE_PART: u32 = 5;
/// The time that a source is assumed to need for a range until it has sent one.
const RANGE_TIME_GUESS: Duration = Duration::from_millis(100);

/// An inclusive range of blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Range {
    first: BlockNumber,
    last: BlockNumber,
}

impl Plan {
    /// Closes streams whose blocks were all received from other sources. A silent source counts as stalled; a merely
    /// slower source only gets shorter ranges.
    pub(super) fn end_overtaken(&mut self, now: Duration) {
        for id in (0..self.sources.len()).map(SourceId) {
            let Some(fetch) = self.sources[id.0].fetch() else {
                continue;
            };
            if fetch.last.is_none_or(|last| last >= self.missing) {
                continue;
            }
            let silent = now.saturating_sub(fetch.progress);
            let has_stalled = fetch.reading.is_some() && silent >= self.hedge_after();
            if !fetch.is_hedge {
                self.sources[id.0].range_blocks_max = 1;
            }
            if has_stalled {
                self.failed(id, SourceError::Stalled(silent), now);
            } else {
                self.sources[id.0].state = State::Idle;
                self.actions.push(Action::Close(id));
            }
        }
    }

    /// Assigns a range to each idle source.
    pub(super) fn assign_ranges(&mut self, now: Duration) {
        if self.is_done() {
            return;
        }
        for id in (0..self.sources.len()).map(SourceId) {
            if !self.sources[id.0].is_idle() {
                continue;
            }
            if let Some(range) = self.range_for(id, now) {
                self.open(id, range.first, Some(range.last), now);
            }
        }
        if self.goal == Goal::Follow {
            self.update_tail(now);
        }
        self.free_head(now);
        self.redirect_blocked(now);
    }

    /// Gives an overdue head-of-line range to the sources that cannot continue because the buffer is full.
    fn redirect_blocked(&mut self, now: Duration) {
        if self.held_bytes + (self.reading_count() + 1) * self.block_bytes <= self.limits.buffer_bytes {
            return;
        }
        for id in (0..self.sources.len()).map(SourceId) {
            let source = &self.sources[id.0];
            let is_blocked = |fetch: &Fetch| fetch.reading.is_none() && fetch.next > self.missing;
            if source.fetch().is_some_and(is_blocked)
                && let Some(range) = self.hedge(source, now)
            {
                self.actions.push(Action::Close(id));
                self.open(id, range.first, Some(range.last), now);
            }
        }
    }

    /// Cancels a source's request if the buffer is full of later blocks and that source is needed for the next block.
    fn free_head(&mut self, now: Duration) {
        let stuck = self.missing == self.next && !self.is_covered(self.next) && self.is_all_waiting();
        if !stuck || self.reading_count() > 0 {
            return;
        }
        let has_it = |id: &SourceId| {
            let source = &self.sources[id.0];
            source.fetch().is_some_and(|fetch| fetch.next > self.next) && source.height.0 > self.next.0
        };
        let Some(id) = (0..self.sources.len()).map(SourceId).find(has_it) else {
            return;
        };
        self.sources[id.0].state = State::Idle;
        self.actions.push(Action::Close(id));
        if let Some(range) = self.range_for(id, now) {
            self.open(id, range.first, Some(range.last), now);
        }
    }

    /// Opens the tail stream at a source with no more blocks than this node. Closes a tail that starts above a gap that
    /// no other source is filling.
    fn update_tail(&mut self, now: Duration) {
        let (missing, tail) = (self.missing, self.tail());
        if let Some(id) = tail {
            let next = self.sources[id.0].fetch().map(|fetch| fetch.next);
            let gap = next.is_some_and(|next| next > missing);
            if gap && !self.is_covered(missing) {
                self.sources[id.0].state = State::Idle;
                self.actions.push(Action::Close(id));
                if let Some(range) = self.range_for(id, now) {
                    self.open(id, range.first, Some(range.last), now);
                }
            }
            return;
        }
        let at_tip = |id: &SourceId| {
            let source = &self.sources[id.0];
            source.is_idle() && source.height == Height(missing.0) && source.tail_at <= now
        };
        if let Some(id) = (0..self.sources.len()).map(SourceId).find(at_tip) {
            self.open(id, missing, None, now);
        }
    }

    pub(super) fn tail(&self) -> Option<SourceId> {
        let found = self.sources.iter().position(Source::is_tail);
        found.map(SourceId)
    }

    fn open(&mut self, id: SourceId, first: BlockNumber, last: Option<BlockNumber>, now: Duration) {
        self.sources[id.0].state = State::Fetching(Fetch {
            next: first,
            last,
            reading: None,
            is_queued: false,
            progress: now,
            opened: now,
            is_hedge: self.is_covered(first),
        });
        self.actions.push(Action::Open {
            source: id,
            first,
            last,
        });
    }

    /// Picks a range for an idle source: unassigned blocks, or else the head-of-line blocks.
    fn range_for(&self, id: SourceId, now: Duration) -> Option<Range> {
        let source = &self.sources[id.0];
        let last = source.height.tip()?;
        let last = match self.goal {
            Goal::Through(through) => last.min(through),
            Goal::Newest | Goal::Follow => last,
        };
        let follows = self.tail().is_some_and(|tail| {
            let fetch = self.sources[tail.0].fetch();
            fetch.is_some_and(|fetch| fetch.next <= self.missing)
        });
        if follows && now.saturating_sub(source.height_at) < GRACE {
            return None;
        }
        self.free_range(last, source.range_blocks_max)
            .or_else(|| self.hedge(source, now))
    }

    /// Returns the lowest range of missing blocks, up to `last`, that no source is sending. The range is limited by the
    /// buffer size.
    fn free_range(&self, last: BlockNumber, blocks_max: u64) -> Option<Range> {
        let mut first = self.missing;
        loop {
            if first > last {
                return None;
            }
            if self.received.contains_key(&first) {
                first = first.next();
            } else if let Some(end) = self.covered_until(first) {
                first = end.next();
            } else {
                break;
            }
        }
        let per_block = self.block_bytes.max(1);
        let window = (self.limits.buffer_bytes / per_block) as u64;
        let end = self.next.0.saturating_add(window.max(1));
        if first.0 >= end && first != self.next {
            return None;
        }
        let blocks = self.range_length(per_block).min(blocks_max);
        let mut stop = first.0.saturating_add(blocks - 1).min(last.0);
        stop = stop.min(end.saturating_sub(1).max(first.0));
        if let Some((number, _)) = self.received.range(first..).next() {
            stop = stop.min(number.0 - 1);
        }
        let starts = self.sources.iter().filter_map(Source::fetch);
        let starts = starts.filter(|fetch| fetch.last.is_some() && fetch.next > first);
        let next_start = starts.map(|fetch| fetch.next.0).min();
        stop = next_start.map_or(stop, |start| stop.min(start - 1));
        let last = BlockNumber(stop);
        Some(Range { first, last })
    }

    /// Returns a range length small enough for several ranges per source to fit in the buffer.
    fn range_length(&self, per_block: usize) -> u64 {
        let at_work = self.sources.iter().filter(|source| source.height.0 > self.next.0);
        let parts = 2 * at_work.count().max(1);
        let blocks = self.limits.buffer_bytes / parts / per_block;
        (blocks as u64).clamp(1, RANGE_BLOCKS_MAX)
    }

    /// Returns the head-of-line range if it is overdue, so that `source` can send it too.
    fn hedge(&self, source: &Source, now: Duration) -> Option<Range> {
        let first = self.missing;
        let last = self.covered_until(first)?.min(source.height.tip()?);
        (first <= last && self.hedge_due(source)? <= now).then_some(Range { first, last })
    }

    /// Returns when the range that verification waits for has taken twice as long as `source` needs for a range. Single
    /// blocks do not postpone this time, because a slow source could send just enough of them.
    pub(super) fn hedge_due(&self, source: &Source) -> Option<Duration> {
        let fetches = self.sources.iter().filter_map(Source::fetch);
        let awaited =
            fetches.filter(|fetch| fetch.covers(self.next) && (fetch.reading.is_some() || fetch.is_queued));
        let opened = awaited.map(|fetch| fetch.opened).min()?;
        let delay = source.range_time.unwrap_or(RANGE_TIME_GUESS).saturating_mul(2);
        (self.missing == self.next).then(|| opened.saturating_add(delay.min(self.hedge_after())))
    }

    pub(super) fn hedge_after(&self) -> Duration {
        self.limits.pull_timeout / HEDGE_PART
    }

    fn is_covered(&self, number: BlockNumber) -> bool {
        self.covered_until(number).is_some()
    }

    /// The end of the requested range that includes `number`.
    fn covered_until(&self, number: BlockNumber) -> Option<BlockNumber> {
        let fetches = self.sources.iter().filter_map(Source::fetch);
        let covering = fetches.filter(|fetch| fetch.covers(number));
        covering.filter_map(|fetch| fetch.last).max()
    }

    /// Probes the heights of idle sources that are due.
    pub(super) fn probe(&mut self, now: Duration) {
        if self.is_done() {
            return;
        }
        let until = now.saturating_add(self.limits.pull_timeout);
        for id in (0..self.sources.len()).map(SourceId) {
            let source = &mut self.sources[id.0];
            let nothing_to_take = source.height.0 <= self.missing.0;
            if source.is_idle() && nothing_to_take && source.probe_at <= now {
                source.state = State::Probing { until };
                self.actions.push(Action::Probe(id));
            }
        }
    }

    /// Reads the next blocks, as far as the buffer allows.
    pub(super) fn read(&mut self, now: Duration) {
        let mut expected = self.held_bytes + self.reading_count() * self.block_bytes;
        for id in (0..self.sources.len()).map(SourceId) {
            let is_head = |fetch: &Fetch| fetch.next <= self.next && self.verifying.is_empty();
            let Some(fetch) = self.sources[id.0].fetch() else {
                continue;
            };
            if fetch.reading.is_some() || fetch.is_queued {
                continue;
            }
            let has_capacity = expected + self.block_bytes <= self.limits.buffer_bytes;
            // Read this block even if the buffer is full, because no other block can leave the buffer until it arrives.
            let must = is_head(fetch) && !self.received.contains_key(&self.next) && self.is_all_waiting();
            if has_capacity || must {
                expected += self.block_bytes;
                if let Some(fetch) = self.sources[id.0].fetch_mut() {
                    fetch.reading = Some(now);
                }
                self.actions.push(Action::Read(id));
            }
        }
    }

    fn reading_count(&self) -> usize {
        let fetches = self.sources.iter().filter_map(Source::fetch);
        fetches.filter(|fetch| fetch.reading.is_some()).count()
    }

    /// Returns true if all received blocks are waiting for the next missing block and no block is being written.
    fn is_all_waiting(&self) -> bool {
        let waiting: usize = self.received.values().map(|one| one.block.bytes().len()).sum();
        self.held_bytes == waiting
    }
}
