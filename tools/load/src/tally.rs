//! Records when each envelope was sent, acknowledged and delivered.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::Progress;

/// Tracks all envelopes in a run. Times are nanoseconds since the clock started; 0 means that the event has not
/// happened yet.
pub(crate) struct Tally {
    envelopes: Vec<Bytes>,
    /// The channel of each signer. Envelopes use the signers in turn.
    signer_channels: Vec<usize>,
    by_tail: HashMap<Tail, u32>,
    marks: Vec<Mark>,
    clock: Mutex<Instant>,
    progress: Arc<Progress>,
}

#[derive(Default)]
struct Mark {
    sent: AtomicU64,
    acknowledged: AtomicU64,
    delivered: AtomicU64,
    deliveries: AtomicU8,
}

/// The last bytes of an entry belong to its signature and are unique in practice. The whole entry is compared only
/// with the matching envelope.
type Tail = [u8; 16];

fn tail(entry: &[u8]) -> Tail {
    entry.last_chunk().copied().unwrap_or_default()
}

/// The final state of an envelope.
pub(crate) struct EnvelopeOutcome {
    pub(crate) acknowledged: Option<Duration>,
    pub(crate) delivered: Option<Duration>,
    pub(crate) deliveries: u8,
}

impl Tally {
    pub(crate) fn new(envelopes: Vec<Bytes>, signer_channels: Vec<usize>, progress: Arc<Progress>) -> Self {
        let by_tail = (0..).zip(&envelopes).map(|(i, entry)| (tail(entry), i)).collect();
        Self {
            by_tail,
            marks: envelopes.iter().map(|_| Mark::default()).collect(),
            envelopes,
            signer_channels,
            clock: Mutex::new(Instant::now()),
            progress,
        }
    }

    /// Starts the clock that all times are relative to.
    pub(crate) fn start_clock(&self) {
        *self.clock.lock() = Instant::now();
    }

    pub(crate) fn started(&self) -> Instant {
        *self.clock.lock()
    }

    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    fn channel_of(&self, index: usize) -> usize {
        self.signer_channels[index % self.signer_channels.len()]
    }

    /// Nanoseconds since the clock started, never 0.
    pub(crate) fn now(&self) -> u64 {
        let elapsed = self.clock.lock().elapsed();
        u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX).max(1)
    }

    pub(crate) fn envelope(&self, index: usize) -> Bytes {
        self.envelopes[index].clone()
    }

    pub(crate) fn len(&self) -> usize {
        self.envelopes.len()
    }

    /// Records that an envelope was sent. Its latencies are measured starting at `from`.
    pub(crate) fn sent(&self, index: usize, from: u64) {
        self.marks[index].sent.store(from.max(1), Ordering::Release);
    }

    /// Returns the time since an envelope was sent or due, or `None` if it was not sent.
    pub(crate) fn age(&self, index: usize) -> Option<Duration> {
        match self.marks.get(index)?.sent.load(Ordering::Acquire) {
            0 => None,
            from => Some(Duration::from_nanos(self.now().saturating_sub(from))),
        }
    }

    pub(crate) fn acknowledged(&self, index: usize) {
        self.marks[index]
            .acknowledged
            .store(self.now(), Ordering::Release);
        self.progress.acknowledged.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the index of the envelope in a block entry, if this run sent that envelope to `channel`.
    pub(crate) fn find(&self, channel: usize, entry: &Bytes) -> Option<usize> {
        let index = *self.by_tail.get(&tail(entry))? as usize;
        (self.channel_of(index) == channel && self.envelopes[index] == *entry).then_some(index)
    }

    /// Records a block entry delivered on `channel`. Returns false if this run did not send the entry.
    pub(crate) fn delivered(&self, channel: usize, entry: &Bytes, now: u64) -> bool {
        let Some(index) = self.find(channel, entry) else {
            return false;
        };
        let mark = &self.marks[index];
        if mark.deliveries.fetch_add(1, Ordering::AcqRel) == 0 {
            mark.delivered.store(now, Ordering::Release);
            self.progress.delivered.fetch_add(1, Ordering::Relaxed);
        }
        true
    }

    /// Whether an envelope was acknowledged.
    pub(crate) fn is_acknowledged(&self, index: usize) -> bool {
        self.marks[index].acknowledged.load(Ordering::Acquire) > 0
    }

    /// Whether an envelope was seen in a block.
    pub(crate) fn is_delivered(&self, index: usize) -> bool {
        self.marks[index].deliveries.load(Ordering::Acquire) > 0
    }

    /// Whether each acknowledged envelope for `channel` was delivered.
    pub(crate) fn is_complete(&self, channel: usize) -> bool {
        (0..self.len()).all(|index| {
            !self.is_acknowledged(index) || self.is_delivered(index) || self.channel_of(index) != channel
        })
    }

    /// Returns all sent envelopes with their latencies.
    pub(crate) fn outcomes(&self) -> impl Iterator<Item = EnvelopeOutcome> {
        let sent = |mark: &&Mark| mark.sent.load(Ordering::Acquire) > 0;
        self.marks.iter().filter(sent).map(|mark| {
            let since_sent = |time: &AtomicU64| match time.load(Ordering::Acquire) {
                0 => None,
                at => Some(Duration::from_nanos(
                    at.saturating_sub(mark.sent.load(Ordering::Relaxed)),
                )),
            };
            EnvelopeOutcome {
                acknowledged: since_sent(&mark.acknowledged),
                delivered: since_sent(&mark.delivered),
                deliveries: mark.deliveries.load(Ordering::Acquire),
            }
        })
    }

    /// Time of the last delivery since the clock started.
    pub(crate) fn last_delivery(&self) -> Duration {
        let times = self
            .marks
            .iter()
            .map(|mark| mark.delivered.load(Ordering::Acquire));
        Duration::from_nanos(times.max().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a tally with three envelopes, for channels 0, 1 and 0.
    fn tally() -> Tally {
        let envelopes = (0..3_u8).map(|i| Bytes::from(vec![i; 40])).collect();
        Tally::new(envelopes, vec![0, 1], Arc::default())
    }

    #[test]
    fn entries_match_by_full_content_and_channel() {
        let tally = tally();
        let mut changed = vec![1; 40];
        changed[0] = 9;
        assert!(!tally.delivered(1, &changed.into(), 1));
        assert!(!tally.delivered(1, &Bytes::from_static(b"short"), 1));
        assert!(!tally.delivered(0, &tally.envelope(1), 1));
        assert!(tally.delivered(1, &tally.envelope(1), 1));
    }

    #[test]
    fn channel_completes_when_acknowledged_envelopes_are_delivered() {
        let tally = tally();
        tally.sent(0, tally.now());
        assert!(tally.is_complete(0));
        tally.acknowledged(0);
        assert!(!tally.is_complete(0) && tally.is_complete(1));
        tally.delivered(0, &tally.envelope(0), tally.now());
        assert!(tally.is_complete(0));
        tally.delivered(0, &tally.envelope(0), tally.now());
        let outcomes: Vec<_> = tally.outcomes().collect();
        assert_eq!((outcomes.len(), outcomes[0].deliveries), (1, 2));
        assert!(outcomes[0].delivered.is_some());
    }
}
