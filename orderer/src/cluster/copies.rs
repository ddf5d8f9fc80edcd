//! Recognises retransmissions of the large BFT messages on one stream (`docs/spec/bft.md` §2).
//!
//! The core repeats a message at a fixed interval, which can be far shorter than the transfer. An open stream loses nothing,
//! so a copy helps only if the receiver has discarded the original.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use tokio::time::Instant;

use super::message::{self, QueuedMessage};

/// Smaller messages are repeated freely.
pub(super) const LARGE_BYTES_MIN: usize = 64 << 10;
/// The number of large messages that a full queue of envelopes holds.
const REMEMBERED_MAX: usize = 256;
/// Bytes at each end of a message that identify it. They contain a block's hash or a signature.
const SAMPLE_BYTES: usize = 1 << 10;
/// A written message may still be in the buffers of the path, which are assumed to drain at 2 MB/s.
const HOLD_PER_BYTE: Duration = Duration::from_nanos(500);

/// Identifies a large message without reading or retaining all of it. A collision only delays a message until it is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint {
    bytes: usize,
    sample: u64,
}

impl Fingerprint {
    /// Returns `None` for a small message.
    pub(super) fn new(message: &QueuedMessage) -> Option<Self> {
        let bytes = message::size(message);
        if bytes < LARGE_BYTES_MIN {
            return None;
        }
        let buffers = match message {
            QueuedMessage::Consensus(message) => &message.payload[..],
            QueuedMessage::Submit { envelope, .. } => std::slice::from_ref(envelope.entry()),
        };
        let mut hasher = DefaultHasher::new();
        for buffer in buffers {
            let start = buffer.chunks(SAMPLE_BYTES).next();
            let end = buffer.rchunks(SAMPLE_BYTES).next();
            (start, end).hash(&mut hasher);
        }
        let sample = hasher.finish();
        Some(Self { bytes, sample })
    }
}

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// Oldest first.
    recent: VecDeque<Original>,
}

#[derive(Debug)]
struct Original {
    fingerprint: Fingerprint,
    /// How long copies are dropped after the write.
    hold: Duration,
    /// `None` while the message is queued or being written.
    written_at: Option<Instant>,
}

impl Copies {
    fn find(&mut self, fingerprint: Fingerprint) -> Option<&mut Original> {
        self.recent.iter_mut().find(|one| one.fingerprint == fingerprint)
    }

    pub(super) fn contains(&mut self, fingerprint: Fingerprint) -> bool {
        self.find(fingerprint).is_some()
    }

    /// Whether the message has probably not reached the receiver yet.
    pub(super) fn is_in_flight(&mut self, fingerprint: Fingerprint, now: Instant) -> bool {
        let original = self.find(fingerprint);
        original.is_some_and(|one| one.written_at.is_none_or(|at| now - at < one.hold))
    }

    /// The hold doubles with each copy, so that copies leave room for other messages on a link of any speed.
    pub(super) fn note_queued(&mut self, fingerprint: Fingerprint) {
        if let Some(original) = self.find(fingerprint) {
            original.hold = original.hold.saturating_mul(2);
            original.written_at = None;
            return;
        }
        if self.recent.len() == REMEMBERED_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(Original {
            fingerprint,
            hold: HOLD_PER_BYTE * u32::try_from(fingerprint.bytes).unwrap_or(u32::MAX),
            written_at: None,
        });
    }

    pub(super) fn note_written(&mut self, fingerprint: Fingerprint, took: Duration, now: Instant) {
        if let Some(original) = self.find(fingerprint) {
            original.hold = original.hold.max(took);
            original.written_at = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use consensus::ClusterMessage;

    use super::*;

    fn fingerprint(payload: Vec<u8>) -> Option<Fingerprint> {
        let message = ClusterMessage::Consensus {
            payload: payload.into(),
            metadata: Bytes::new(),
        };
        Fingerprint::new(&message.into())
    }

    #[test]
    fn large_messages_differ_by_size_start_or_end() {
        let original = vec![0; LARGE_BYTES_MIN];
        assert_eq!(fingerprint(original[1..].to_vec()), None);
        assert_ne!(
            fingerprint(vec![0; LARGE_BYTES_MIN + 1]),
            fingerprint(original.clone())
        );
        for index in [0, LARGE_BYTES_MIN - 1] {
            let mut changed = original.clone();
            changed[index] = 1;
            assert_ne!(fingerprint(changed), fingerprint(original.clone()));
        }
    }

    #[test]
    fn hold_follows_size_and_write_time_and_doubles() {
        let message = fingerprint(vec![0; 2_000_000]).unwrap();
        for (took, holds) in [(0, [1, 2, 4]), (10, [10, 20, 40])] {
            let (mut copies, start) = (Copies::default(), Instant::now());
            let after = |seconds| start + Duration::from_secs(seconds);
            assert!(!copies.is_in_flight(message, start));
            for hold in holds {
                copies.note_queued(message);
                assert!(copies.is_in_flight(message, after(3600)));
                copies.note_written(message, Duration::from_secs(took), start);
                assert!(copies.is_in_flight(message, after(hold - 1)));
                assert!(!copies.is_in_flight(message, after(hold)));
            }
        }
    }
}
