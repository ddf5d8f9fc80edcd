//! Chooses the orderer that the replica reads from, and switches away from a slow one.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::gate::Gate;

/// Period over which an orderer's speed is measured.
const PERIOD: Duration = Duration::from_secs(2);
/// The period doubles with each orderer switch, up to this limit. Otherwise a large block on a slow link would never
/// arrive.
const PERIOD_MAX: Duration = Duration::from_secs(16);

/// The replica must open a new stream, starting with another orderer.
pub(super) struct Switched;

pub(super) struct Source {
    gate: Gate,
    /// Index of the most recently chosen orderer.
    orderer: usize,
    period: Duration,
    period_start: Instant,
    /// Time in this period that was spent waiting for the orderer rather than applying blocks.
    waited: Duration,
}

impl Source {
    pub(super) fn new(gate: Gate) -> Self {
        Self {
            gate,
            orderer: 0,
            period: PERIOD,
            period_start: Instant::now(),
            waited: Duration::ZERO,
        }
    }

    /// Waits for the orderer's response, unless another orderer is faster.
    pub(super) async fn wait<T>(&mut self, response: impl Future<Output = T>) -> Result<T, Switched> {
        let mut response = pin!(response);
        loop {
            let start = Instant::now();
            if start >= self.period_start + self.period {
                self.end_period(start)?;
            }
            let result = timeout_at(self.period_start + self.period, &mut response).await;
            self.waited += start.elapsed();
            if let Ok(result) = result {
                return Ok(result);
            }
        }
    }

    /// Records that the orderer delivered a block.
    pub(super) fn delivered(&mut self) {
        self.period = PERIOD;
    }

    /// Switches orderers because the next block cannot be applied. Another orderer may have a different block.
    pub(super) fn failed(&mut self) {
        self.choose((self.orderer + 1) % self.gate.orderers().len());
    }

    fn end_period(&mut self, now: Instant) -> Result<(), Switched> {
        let is_bottleneck = 2 * self.waited > now - self.period_start;
        (self.period_start, self.waited) = (now, Duration::ZERO);
        let Some(faster) = self.gate.faster_orderer(self.orderer).filter(|_| is_bottleneck) else {
            return Ok(());
        };
        self.period = PERIOD_MAX.min(2 * self.period);
        self.choose(faster);
        Err(Switched)
    }

    fn choose(&mut self, orderer: usize) {
        self.orderer = orderer;
        // The list may just have become shorter.
        if let Some(chosen) = self.gate.orderers().get(orderer) {
            chosen.prefer();
        }
    }
}
