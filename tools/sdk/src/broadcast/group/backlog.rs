//! Envelopes in flight to the orderers of a group. Each orderer reads them at its own pace.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

/// How long envelopes that a quorum has accepted are still sent to a slow orderer. An orderer that ignores stated
/// heights could order an older envelope twice.
pub(super) const LATE_SEND_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Backlog {
    /// Index of the oldest envelope that is kept.
    first: u64,
    /// Index of the oldest envelope that a quorum has not accepted.
    open: u64,
    envelopes: VecDeque<(Instant, Bytes)>,
    /// Maximum number of accepted envelopes to keep.
    accepted_max: u64,
}

impl Backlog {
    pub(super) fn new(accepted_max: usize) -> Self {
        Self {
            first: 0,
            open: 0,
            envelopes: VecDeque::new(),
            accepted_max: accepted_max as u64,
        }
    }

    pub(super) fn push(&mut self, envelope: Bytes) {
        self.envelopes.push_back((Instant::now(), envelope));
    }

    /// Returns the index of the next envelope to be added.
    pub(super) fn end(&self) -> u64 {
        self.first + self.envelopes.len() as u64
    }

    /// Index of the oldest envelope that a quorum has not accepted.
    pub(super) fn open(&self) -> u64 {
        self.open
    }

    /// Records that a quorum has accepted all envelopes before `open`.
    pub(super) fn accepted(&mut self, open: u64) {
        self.open = open;
        while self.first < open
            && (open - self.first > self.accepted_max || self.envelopes.front().is_none_or(is_late))
        {
            self.envelopes.pop_front();
            self.first += 1;
        }
    }

    /// Returns the first envelope at or after index `next` that still needs to be sent.
    pub(super) fn get(&self, next: u64) -> Option<(u64, Bytes)> {
        let from = next.max(self.first);
        let skipped = usize::try_from(from - self.first).ok()?;
        let left = (from..).zip(self.envelopes.iter().skip(skipped));
        let mut left = left.filter(|(index, kept)| *index >= self.open || !is_late(kept));
        left.next()
            .map(|(index, (_, envelope))| (index, envelope.clone()))
    }
}

fn is_late((sent, _): &(Instant, Bytes)) -> bool {
    sent.elapsed() > LATE_SEND_TIMEOUT
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backlog(count: u8, accepted_max: usize) -> Backlog {
        let mut backlog = Backlog::new(accepted_max);
        (0..count).for_each(|number| backlog.push(vec![number].into()));
        backlog
    }

    fn index(backlog: &Backlog, next: u64) -> Option<u64> {
        let (index, envelope) = backlog.get(next)?;
        assert_eq!(envelope[..], [u8::try_from(index).unwrap()]);
        Some(index)
    }

    #[tokio::test(start_paused = true)]
    async fn lagging_orderer_receives_only_unaccepted_envelopes() {
        let mut backlog = backlog(5, 100);
        backlog.accepted(3);
        assert_eq!(
            [0, 4, 5].map(|next| index(&backlog, next)),
            [Some(0), Some(4), None]
        );
        tokio::time::advance(2 * LATE_SEND_TIMEOUT).await;
        assert_eq!(index(&backlog, 0), Some(3));
        backlog.accepted(5);
        assert_eq!((index(&backlog, 0), backlog.end()), (None, 5));
        assert!(backlog.envelopes.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn accepted_envelopes_are_bounded() {
        let mut backlog = backlog(5, 2);
        backlog.accepted(4);
        assert_eq!(backlog.envelopes.len(), 3);
        assert_eq!(index(&backlog, 0), Some(2));
    }
}
