//! `Stopwatch`: measures a driver's latencies and reports them to the [`ChainMeter`].
//!
//! The clock is read once per call, cut, write and block, not per envelope. The driver reports the core's actions,
//! since the core has no clock.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use protos::BlockNumber;
use protos::wire::common::BlockHeader;
use tokio::time::Instant;

use crate::meter::ChainMeter;

pub(crate) struct Stopwatch {
    meter: Arc<dyn ChainMeter>,
    /// Arrival time of the first envelope in the cutter; `None` if the cutter is empty.
    fill_started_at: Option<Instant>,
    /// Submission times of the oldest and newest local envelopes that are not yet cut.
    oldest: Option<Instant>,
    newest: Option<Instant>,
    /// Batches whose blocks are not in the log yet.
    cuts: VecDeque<Cut>,
    /// Writes to the log that are not durable.
    writes: VecDeque<(u64, Instant)>,
    /// Uncommitted blocks in the log.
    proposed: VecDeque<ProposedBlock>,
}

/// A block that was submitted to the log.
struct ProposedBlock {
    number: u64,
    at: Instant,
    /// Fill time and wait time of the oldest envelope, if the block was cut on this node.
    cut: Option<Cut>,
}

#[derive(Clone, Copy)]
struct Cut {
    filled: std::time::Duration,
    waited: Option<std::time::Duration>,
}

/// Decodes only the header of a block.
#[derive(Clone, PartialEq, Message)]
struct Head {
    #[prost(message, optional, tag = "1")]
    header: Option<BlockHeader>,
}

impl Stopwatch {
    pub(crate) fn new(meter: Arc<dyn ChainMeter>) -> Self {
        Self {
            meter,
            fill_started_at: None,
            oldest: None,
            newest: None,
            cuts: VecDeque::new(),
            writes: VecDeque::new(),
            proposed: VecDeque::new(),
        }
    }

    pub(crate) fn meter(&self) -> &dyn ChainMeter {
        &*self.meter
    }

    /// Records that a submission made at time `offered` goes to the local cutter.
    pub(crate) fn submitted(&mut self, offered: Instant) {
        self.oldest.get_or_insert(offered);
        self.newest = Some(offered);
    }

    /// Resets the cutter timings while blocks are not cut on this node.
    pub(crate) fn reset_cut_times(&mut self) {
        (self.oldest, self.newest, self.fill_started_at) = (None, None, None);
        self.cuts.clear();
    }

    /// Called after each step of the core. Starts the fill timer if the first envelope of the next block has arrived.
    pub(crate) fn settled(&mut self, has_pending_batch: bool) {
        if has_pending_batch && self.fill_started_at.is_none() {
            self.fill_started_at = Some(Instant::now());
            self.oldest = self.oldest.or(self.newest);
        }
    }

    /// Records that a block of normal envelopes was cut and needs no consensus.
    pub(crate) fn cut(&mut self) {
        let cut = self.take_cut(Instant::now());
        self.report_cut(cut);
    }

    /// Records that `count` batches are cut and not yet in the log.
    pub(crate) fn queued(&mut self, count: usize) {
        while self.cuts.len() < count {
            let cut = self.take_cut(Instant::now());
            self.cuts.push_back(cut);
        }
    }

    fn take_cut(&mut self, now: Instant) -> Cut {
        Cut {
            filled: self
                .fill_started_at
                .take()
                .map_or_else(Default::default, |at| now - at),
            waited: self.oldest.take().map(|at| now - at),
        }
    }

    fn report_cut(&self, cut: Cut) {
        self.meter.block_filled(cut.filled);
        if let Some(waited) = cut.waited {
            self.meter.block_cut(waited);
        }
    }

    /// Records the start of a log write containing `entries`.
    pub(crate) fn write_started<'a>(&mut self, write: u64, entries: impl Iterator<Item = &'a Bytes>) {
        let at = Instant::now();
        self.writes.push_back((write, at));
        for number in entries.filter_map(block_number) {
            // Blocks from a later leader replace uncommitted blocks.
            while self.proposed.back().is_some_and(|last| last.number >= number) {
                self.proposed.pop_back();
            }
            let cut = self.cuts.pop_front();
            self.proposed.push_back(ProposedBlock { number, at, cut });
        }
    }

    /// Records that all writes up to this one are durable.
    pub(crate) fn write_ended(&mut self, write: u64) {
        while let Some((_, at)) = self.writes.pop_front_if(|(number, _)| *number <= write) {
            self.meter.log_written(at.elapsed());
        }
    }

    /// Records that a block is committed.
    pub(crate) fn committed(&mut self, BlockNumber(number): BlockNumber, is_config: bool) {
        while let Some(block) = self.proposed.pop_front_if(|block| block.number <= number) {
            if block.number == number {
                self.meter.block_committed(block.at.elapsed());
            }
            // A config block bypasses the cutter.
            if let Some(cut) = block.cut.filter(|_| block.number == number && !is_config) {
                self.report_cut(cut);
            }
        }
    }
}

fn block_number(entry: &Bytes) -> Option<u64> {
    let head = Head::decode(entry.clone()).ok()?;
    head.header.map(|header| header.number)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::time::Duration;

    use protos::block;

    use super::*;

    const STEP: Duration = Duration::from_secs(1);

    /// A meter that records all measurements.
    #[derive(Default)]
    struct RecordingMeter(Mutex<Vec<(&'static str, u64)>>);

    impl RecordingMeter {
        fn note(&self, what: &'static str, time: Duration) {
            self.0.lock().unwrap().push((what, time.as_secs()));
        }

        fn take(&self) -> Vec<(&'static str, u64)> {
            std::mem::take(&mut *self.0.lock().unwrap())
        }
    }

    impl ChainMeter for RecordingMeter {
        fn block_filled(&self, within: Duration) {
            self.note("filled", within);
        }

        fn block_cut(&self, waited: Duration) {
            self.note("cut", waited);
        }

        fn block_committed(&self, after: Duration) {
            self.note("committed", after);
        }

        fn log_written(&self, within: Duration) {
            self.note("written", within);
        }
    }

    fn recording_stopwatch() -> (Arc<RecordingMeter>, Stopwatch) {
        let recorder = Arc::<RecordingMeter>::default();
        (Arc::clone(&recorder), Stopwatch::new(recorder))
    }

    fn entry(number: u64) -> Bytes {
        let envelope = Bytes::from(vec![7; 1000]);
        block::next(BlockNumber(number), &[0; 32], vec![envelope])
            .encode_to_vec()
            .into()
    }

    async fn pass(steps: u32) {
        tokio::time::advance(STEP * steps).await;
    }

    #[tokio::test(start_paused = true)]
    async fn fill_time_starts_at_first_envelope_or_overflow_cut() {
        let (recorder, mut stopwatch) = recording_stopwatch();
        let offered = Instant::now();
        pass(1).await;
        stopwatch.submitted(offered);
        stopwatch.settled(true);
        pass(2).await;
        stopwatch.submitted(Instant::now());
        stopwatch.cut(); // the new envelope stays in the cutter
        stopwatch.settled(true);
        assert_eq!(recorder.take(), [("filled", 2), ("cut", 3)]);
        pass(4).await;
        stopwatch.cut();
        stopwatch.settled(false);
        assert_eq!(recorder.take(), [("filled", 4), ("cut", 4)]);
        stopwatch.cut(); // this envelope filled its block immediately
        assert_eq!(recorder.take(), [("filled", 0)]);
    }

    #[tokio::test(start_paused = true)]
    async fn blocks_are_timed_from_log_write_to_commit() {
        let (recorder, mut stopwatch) = recording_stopwatch();
        stopwatch.queued(3);
        stopwatch.write_started(1, [&entry(5), &Bytes::new()].into_iter());
        pass(1).await;
        stopwatch.write_started(2, [&entry(6), &entry(7)].into_iter());
        pass(1).await;
        stopwatch.write_ended(1);
        assert_eq!(recorder.take(), [("written", 2)]);
        stopwatch.committed(BlockNumber(5), false);
        assert_eq!(recorder.take(), [("committed", 2), ("filled", 0)]);
        stopwatch.committed(BlockNumber(6), true);
        assert_eq!(recorder.take(), [("committed", 1)]);
        stopwatch.write_started(3, std::iter::once(&entry(7))); // from another leader
        pass(3).await;
        stopwatch.write_ended(3);
        stopwatch.committed(BlockNumber(7), false);
        assert_eq!(
            recorder.take(),
            [("written", 4), ("written", 3), ("committed", 3)]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn queued_batches_keep_their_own_cut_times() {
        let (recorder, mut stopwatch) = recording_stopwatch();
        for (count, steps) in [(1, 2), (2, 3)] {
            stopwatch.submitted(Instant::now());
            pass(steps).await;
            stopwatch.queued(count);
        }
        for (number, steps) in [(5, 2), (6, 3)] {
            stopwatch.write_started(number, std::iter::once(&entry(number)));
            stopwatch.committed(BlockNumber(number), false);
            assert_eq!(recorder.take(), [("committed", 0), ("filled", 0), ("cut", steps)]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn blocks_cut_by_other_nodes_are_not_timed() {
        let (recorder, mut stopwatch) = recording_stopwatch();
        stopwatch.submitted(Instant::now());
        stopwatch.reset_cut_times();
        pass(5).await;
        stopwatch.submitted(Instant::now());
        pass(1).await;
        stopwatch.cut();
        assert_eq!(recorder.take(), [("filled", 0), ("cut", 1)]);
    }
}
