//! A broadcast stream to one orderer. A [stream](super::send) consists of several of these if it fails over.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use protos::status::NOT_IDEMPOTENT;
use tokio::time::Instant;

use crate::send::StreamWorkload;
use crate::tally::Tally;
use sdk::broadcast::{BroadcastAnswers, BroadcastError, BroadcastSender, StreamEnded};

/// Interval between checks for overdue responses.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The reason that some envelopes were not acknowledged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LegError {
    #[error(transparent)]
    Broadcast(#[from] BroadcastError),
    #[error("no response within {0:?}")]
    Silence(Duration),
    #[error(transparent)]
    Submit(#[from] sdk::Error),
    #[error("{NOT_IDEMPOTENT}: upgrade all orderers, and list at least 2f+1 members of a BFT channel")]
    NotIdempotent,
}

impl LegError {
    /// Whether another orderer may succeed.
    pub(crate) fn is_passing(&self) -> bool {
        matches!(self, Self::Broadcast(error) if error.is_passing())
    }

    /// Whether the first in-flight envelope may be in a block.
    pub(crate) fn is_outcome_unknown(&self) -> bool {
        !matches!(self, Self::Broadcast(error) if !error.is_outcome_unknown())
    }
}

/// The part of a stream that uses one orderer. Positions are indexes into the stream's envelopes, and this part starts
/// at `begin`.
pub(crate) struct Leg<'a> {
    work: &'a StreamWorkload,
    begin: usize,
    /// Target rate for the whole run, in envelopes per second.
    rate: Option<u32>,
    timeout: Duration,
    sent: AtomicUsize,
    acknowledged: AtomicUsize,
    /// Time of the latest response, on the tally's clock.
    last_response: AtomicU64,
}

impl<'a> Leg<'a> {
    pub(crate) fn new(work: &'a StreamWorkload, begin: usize, rate: Option<u32>, timeout: Duration) -> Self {
        Self {
            work,
            begin,
            rate,
            timeout,
            sent: AtomicUsize::new(0),
            acknowledged: AtomicUsize::new(0),
            last_response: AtomicU64::new(work.tally.now()),
        }
    }

    pub(crate) fn acknowledged(&self) -> usize {
        self.acknowledged.load(Ordering::Acquire)
    }

    /// Returns the position after the last envelope sent.
    pub(crate) fn end(&self) -> usize {
        self.begin + self.sent.load(Ordering::Acquire)
    }

    /// Returns the envelopes that were sent but not acknowledged.
    pub(crate) fn unacknowledged(&self) -> Vec<usize> {
        let first = self.begin + self.acknowledged();
        (first..self.end())
            .filter_map(|position| self.work.at(position))
            .collect()
    }

    /// Sends all envelopes starting at `begin`, and waits for the responses.
    pub(crate) async fn run(
        &self,
        sender: BroadcastSender,
        responses: BroadcastAnswers,
    ) -> Result<(), LegError> {
        let receiving = async {
            // If sending finishes first, dropping the response stream stops the other branch.
            tokio::select! {
                outcome = self.receive(responses) => outcome,
                silence = self.watch() => Err(silence),
            }
        };
        tokio::join!(self.send(sender), receiving).1
    }

    /// Sends the envelopes, stopping early if the stream or the run ends.
    async fn send(&self, sender: BroadcastSender) {
        let stopped = self.work.tally.progress().stopped();
        tokio::pin!(stopped);
        while let Some(index) = self.work.at(self.end()) {
            let sent = tokio::select! {
                biased;
                () = &mut stopped => return,
                sent = self.send_one(&sender, index) => sent,
            };
            if sent.is_err() {
                return;
            }
            self.sent.fetch_add(1, Ordering::AcqRel);
        }
    }

    async fn send_one(&self, sender: &BroadcastSender, index: usize) -> Result<(), StreamEnded> {
        let due = self.rate.map(|rate| due(index, rate));
        if let Some(due) = due {
            wait_until(&self.work.tally, due).await;
        }
        let slot = sender.ready().await?;
        // Record the time before sending: the block may arrive before this task runs again.
        let tally = &self.work.tally;
        tally.sent(index, due.unwrap_or_else(|| tally.now()));
        slot.send(tally.envelope(index))
    }

    async fn receive(&self, mut responses: BroadcastAnswers) -> Result<(), LegError> {
        while responses.next().await?.is_some() {
            let position = self.begin + self.acknowledged.fetch_add(1, Ordering::AcqRel);
            if let Some(index) = self.work.at(position) {
                self.work.tally.acknowledged(index);
            }
            self.last_response.store(self.work.tally.now(), Ordering::Release);
        }
        Ok(())
    }

    /// Returns when an envelope is overdue and no other response has arrived in the meantime.
    async fn watch(&self) -> LegError {
        let tally = &self.work.tally;
        loop {
            tokio::time::sleep(POLL_INTERVAL.min(self.timeout)).await;
            let oldest = self.work.at(self.begin + self.acknowledged());
            let last_response = self.last_response.load(Ordering::Acquire);
            let quiet = Duration::from_nanos(tally.now().saturating_sub(last_response));
            let waited = oldest
                .and_then(|index| tally.age(index))
                .map(|age| age.min(quiet));
            if waited.is_some_and(|waited| waited >= self.timeout) {
                return LegError::Silence(self.timeout);
            }
        }
    }
}

/// Waits until a time in nanoseconds since the clock started. The timer's resolution is a millisecond.
pub(crate) async fn wait_until(tally: &Tally, nanos: u64) {
    let moment = Instant::from_std(tally.started() + Duration::from_nanos(nanos));
    if Instant::now() < moment {
        tokio::time::sleep_until(moment).await;
    }
}

/// Returns an envelope's scheduled send time, in nanoseconds since the clock started.
pub(crate) fn due(index: usize, rate: u32) -> u64 {
    let nanos = index as u128 * 1_000_000_000 / u128::from(rate.max(1));
    u64::try_from(nanos).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn envelopes_are_scheduled_evenly() {
        assert_eq!(
            (due(0, 5000), due(1, 5000), due(5000, 5000)),
            (0, 200_000, 1_000_000_000)
        );
    }
}
