//! Reads all archived objects slowly, to find a loss before a reader does (`FileLedger.CheckRate`).

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use backoff::Backoff;
use ledger::Segment;
use ledger::archive::ArchiveError;
use protos::ChannelId;
use rand::seq::SliceRandom as _;

use super::ChannelRetention;
use crate::multichannel::Manager;

/// Approximate number of bytes read per step.
const STEP_BYTES: u64 = 256 << 10;
/// An object counts as at least this large, which limits the rate of requests.
const OBJECT_BYTES_MIN: u64 = 16 << 10;
/// Initial delay between scan rounds, which doubles after each round. It is short because faults in a new setup tend to
/// appear early.
const ROUND_DELAY_FIRST: Duration = Duration::from_secs(15);
const ROUND_DELAY_MAX: Duration = Duration::from_hours(30 * 24);
/// The initial delay is at least this many times as long as a round, because object stores charge for retrieval.
const ROUND_DELAY_FACTOR: u32 = 30;
/// Keeps an outage from marking one object after another as unreadable.
const OUTAGE_DELAY: Duration = Duration::from_mins(1);

/// Scans the archive in random order. The position is not persisted, so the random order ensures that a node that
/// restarts often still covers the whole archive.
pub(super) struct ArchiveScan {
    /// Bytes per second; 0 turns the scan off.
    rate: u64,
    due: Instant,
    rounds: u32,
    /// Bytes read in this round.
    round_bytes: u64,
    /// The objects that remain to be verified in this round.
    pending: Vec<(ChannelId, Segment)>,
}

impl ArchiveScan {
    pub(super) fn new(rate: u64) -> Self {
        Self {
            rate,
            due: Instant::now(),
            rounds: 0,
            round_bytes: 0,
            pending: Vec::new(),
        }
    }

    /// Verifies some objects if a step is due. Performs blocking I/O.
    pub(super) fn step(&mut self, manager: &Weak<Manager>) {
        if self.rate == 0 || Instant::now() < self.due {
            return;
        }
        if self.pending.is_empty() {
            self.begin_round(manager);
        }
        let (mut bytes, mut delay) = (0, Duration::ZERO);
        while bytes < STEP_BYTES && delay.is_zero() {
            let Some((channel, segment)) = self.pending.pop() else {
                break;
            };
            match retention_of(manager, &channel).and_then(|retention| retention.verify(segment)) {
                Some(Ok(size)) => bytes += size.max(OBJECT_BYTES_MIN),
                Some(Err(error)) if error.is_loss() => bytes += STEP_BYTES,
                None | Some(Err(ArchiveError::Missing(_))) => {}
                Some(Err(_)) => delay = OUTAGE_DELAY,
            }
        }
        self.round_bytes = self.round_bytes.saturating_add(bytes);
        if self.pending.is_empty() {
            delay = delay.max(self.round_delay());
        }
        self.due = Instant::now() + delay.max(self.reading_time(bytes));
    }

    fn reading_time(&self, bytes: u64) -> Duration {
        Duration::from_millis(bytes.saturating_mul(1000) / self.rate)
    }

    fn round_delay(&self) -> Duration {
        let first = self
            .reading_time(self.round_bytes)
            .saturating_mul(ROUND_DELAY_FACTOR);
        Backoff::new(first.clamp(ROUND_DELAY_FIRST, ROUND_DELAY_MAX), ROUND_DELAY_MAX)
            .pause_after(self.rounds)
    }

    fn begin_round(&mut self, manager: &Weak<Manager>) {
        self.round_bytes = 0;
        let channels = manager.upgrade().map(|manager| manager.channels());
        for (name, channel) in channels.iter().flat_map(|channels| channels.iter()) {
            let archive = channel.view().and_then(|view| view.retention().archive.as_ref());
            let segments = archive
                .into_iter()
                .flat_map(ledger::archive::ChannelArchive::segments);
            self.pending
                .extend(segments.map(|segment| (name.clone(), segment)));
        }
        self.pending.shuffle(&mut rand::rng());
        self.rounds = self.rounds.saturating_add(u32::from(!self.pending.is_empty()));
    }
}

/// Returns a channel's retention state without keeping the channel open, because the channel may be removed during a
/// read.
fn retention_of(manager: &Weak<Manager>, channel: &ChannelId) -> Option<Arc<ChannelRetention>> {
    Some(Arc::clone(
        manager.upgrade()?.get(channel.as_str())?.view()?.retention(),
    ))
}

impl ChannelRetention {
    /// Verifies the archived object of `segment`. Returns `None` if there is no archive.
    fn verify(&self, segment: Segment) -> Option<Result<u64, ArchiveError>> {
        let archive = self.archive.as_ref()?;
        let verified = self.node.watched(|| archive.confirm(segment));
        Some(verified.inspect_err(|_| self.request_turn()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_or_old_archives_are_scanned_monthly() {
        let delay = |round_bytes, rounds| {
            ArchiveScan {
                rounds,
                round_bytes,
                ..ArchiveScan::new(1 << 20)
            }
            .round_delay()
        };
        assert_eq!(delay(1 << 10, 1), ROUND_DELAY_FIRST);
        assert_eq!(delay(1 << 10, 20), ROUND_DELAY_MAX);
        assert_eq!(delay(1 << 40, 1), ROUND_DELAY_MAX);
    }
}
