//! Limits a chain's backlog by the time needed to order it, so that overload causes backpressure instead of a long
//! queue.

use std::time::Duration;

use tokio::time::Instant;

/// A chain may hold as many envelopes as it can order in this time. The value must exceed the latency of a distant
/// follower, which is about two round trips.
const BACKLOG_TIME: Duration = Duration::from_secs(1);

/// Envelope counts that describe a core's progress.
#[derive(Clone, Copy, Debug)]
pub struct BacklogState {
    pub pending: u64,
    /// Total number of envelopes ordered since startup.
    pub(crate) ordered: u64,
    /// Whether the backlog fills two batches. A smaller backlog may be waiting for the batch timer, so it is neither
    /// measured nor limited.
    pub(crate) fills_two_batches: bool,
    /// Whether the backlog fills all blocks that the protocol can have in flight, and the next one.
    pub(crate) fills_pipeline: bool,
}

/// Repeatedly measures how long the chain takes to order its backlog. A stalled chain keeps its last limit.
#[derive(Debug, Default)]
pub struct BacklogLimit {
    pending_max: Option<u128>,
    /// The start of the current measurement.
    start: Option<(Instant, BacklogState)>,
}

impl BacklogLimit {
    pub fn admits(&self, state: BacklogState) -> bool {
        let has_capacity = |max| u128::from(state.pending) < max && !state.fills_pipeline;
        !state.fills_two_batches || self.pending_max.is_none_or(has_capacity)
    }

    pub fn update(&mut self, state: BacklogState, now: Instant) {
        if let Some((started_at, before)) = self.start {
            let ordered = state.ordered.saturating_sub(before.ordered);
            let elapsed = now - started_at;
            let measured =
                || (u128::from(ordered) * BACKLOG_TIME.as_micros()).checked_div(elapsed.as_micros());
            if ordered < before.pending && state.fills_two_batches {
                // The first measurement can take long, for example if a restart has restored a large backlog.
                if self.pending_max.is_none() && ordered > 0 && elapsed > BACKLOG_TIME {
                    self.pending_max = measured();
                }
                return;
            }
            self.pending_max = measured();
        }
        self.start = state.fills_two_batches.then_some((now, state));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: u64 = 10;
    const CAPACITY: u64 = 5_000;

    /// An overloaded chain.
    struct Chain {
        limit: BacklogLimit,
        pipeline: u64,
        now: Instant,
        pending: u64,
        ordered: u64,
    }

    impl Chain {
        fn new() -> Self {
            Self {
                limit: BacklogLimit::default(),
                pipeline: CAPACITY,
                now: Instant::now(),
                pending: 0,
                ordered: 0,
            }
        }

        fn state(&self) -> BacklogState {
            BacklogState {
                pending: self.pending,
                ordered: self.ordered,
                fills_two_batches: self.pending >= 2 * BATCH,
                fills_pipeline: self.pending >= self.pipeline,
            }
        }

        /// Orders up to `rate` envelopes per second, and returns the final backlog.
        fn run(&mut self, seconds: u64, rate: u64) -> u64 {
            for _ in 0..10 * seconds {
                let ordered = self.pending.min(rate / 10);
                (self.pending, self.ordered) = (self.pending - ordered, self.ordered + ordered);
                self.now += Duration::from_millis(100);
                while self.pending < CAPACITY && self.limit.admits(self.state()) {
                    self.pending += 1;
                }
                self.limit.update(self.state(), self.now);
            }
            self.pending
        }
    }

    #[test]
    fn backlog_follows_the_throughput() {
        let mut chain = Chain::new();
        assert_eq!(chain.run(30, 500), 500);
        assert_eq!(chain.run(3, 2_000), 2_000);
        assert_eq!(chain.run(60, 100), 100);
    }

    #[test]
    fn backlog_does_not_exceed_the_pipeline() {
        let mut chain = Chain {
            pipeline: 6 * BATCH,
            ..Chain::new()
        };
        assert_eq!(chain.run(30, 500), 6 * BATCH);
    }

    #[test]
    fn wait_for_the_batch_timer_is_not_measured() {
        let mut chain = Chain::new();
        for (millis, pending, ordered) in [(0, 105, 0), (100, 5, 100), (2_100, 0, 105)] {
            (chain.pending, chain.ordered) = (pending, ordered);
            chain
                .limit
                .update(chain.state(), chain.now + Duration::from_millis(millis));
        }
        assert_eq!(chain.limit.pending_max, Some(1_000));
    }

    #[test]
    fn limit_applies_before_the_first_backlog_is_ordered() {
        let mut chain = Chain::new();
        assert_eq!(chain.run(5, 0), CAPACITY);
        assert!(chain.run(30, 100) < CAPACITY / 2);
    }

    #[test]
    fn slow_chain_still_admits_two_batches() {
        assert_eq!(Chain::new().run(1_100, 10), 2 * BATCH);
    }

    #[test]
    fn limit_recovers_quickly_after_an_outage() {
        let mut chain = Chain::new();
        chain.run(15, 1_000);
        assert_eq!(chain.run(600, 0), 1_000);
        assert_eq!(chain.run(3, 1_000), 1_000);
    }
}
