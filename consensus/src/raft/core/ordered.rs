//! The envelopes that a leader has ordered in its term, including uncommitted blocks and the open batch (ADR 016).
//!
//! A copy states a height below which its sender has not found the envelope. The leader discards the copy if the envelope
//! may be in a block from that height on, because the sender will then find it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use protos::idempotent::Position;
use protos::{BlockNumber, Height};

use crate::chain::SubmissionKind;
use crate::history::{RequestIndex, RequestKey};
use crate::transport::ForwardKey;

/// The runs of other members that one term keeps track of.
pub(super) const RUNS_MAX: usize = 1 << 16;

/// The result of a search from a stated height on. A later variant is the stronger reason to discard a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Search {
    Absent,
    /// The envelope may be in a block that cannot be searched.
    Unknown,
    Found(BlockNumber),
}

/// How an envelope was submitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Submitted {
    /// It is ordered once per creator and nonce.
    Idempotently,
    /// It is ordered once per key, but its owner may also hand it over as an idempotent submission.
    Plainly,
}

#[derive(Debug, Default)]
pub(super) struct OrderedEnvelopes {
    /// Config updates are apart, because they overtake the envelopes that wait for the end of maintenance mode.
    runs: BTreeMap<(u64, SubmissionKind), Run>,
    /// The height from which `runs` has all runs.
    runs_from: Height,
    /// The height at the last sweep.
    swept_at: Height,
    idempotent: RequestIndex,
    /// Only the plain envelopes that may be handed over.
    plain: RequestIndex,
}

#[derive(Debug, Default)]
struct Run {
    highest: u64,
    /// The numbers in each block, oldest block first.
    spans: VecDeque<(BlockNumber, RangeInclusive<u64>)>,
    /// The height from which `spans` is complete.
    spans_from: Height,
}

impl OrderedEnvelopes {
    /// Without a height, searches all that the leader remembers.
    pub(super) fn search(&self, key: ForwardKey, kind: SubmissionKind, from: Option<Height>) -> Search {
        let from = from.unwrap_or(self.runs_from);
        let run = self.runs.get(&(key.incarnation, kind));
        let run = run.filter(|run| key.number <= run.highest);
        let spans = run.into_iter().flat_map(|run| run.spans.iter().rev());
        let mut recent = spans.take_while(|(block, _)| *block >= from.next_number());
        match recent.find(|(_, numbers)| numbers.contains(&key.number)) {
            Some((block, _)) => Search::Found(*block),
            None if from < self.runs_from || run.is_some_and(|run| from < run.spans_from) => Search::Unknown,
            None => Search::Absent,
        }
    }

    /// Searches by creator and nonce. Two plain envelopes are never the same submission.
    pub(super) fn search_request(&self, request: RequestKey, submitted: Submitted, from: Height) -> Search {
        let search = |index: &RequestIndex| match index.newest_block(request) {
            Some(block) if block >= from.next_number() => Search::Found(block),
            _ if from < index.first() => Search::Unknown,
            _ => Search::Absent,
        };
        match submitted {
            Submitted::Idempotently => search(&self.idempotent).max(search(&self.plain)),
            Submitted::Plainly => search(&self.idempotent),
        }
    }

    /// `block` must not decrease between calls.
    pub(super) fn add(&mut self, key: ForwardKey, kind: SubmissionKind, block: BlockNumber) {
        let run = self.runs.entry((key.incarnation, kind)).or_default();
        run.highest = run.highest.max(key.number);
        match run.spans.back_mut() {
            Some((last, numbers)) if *last == block && numbers.end().checked_add(1) == Some(key.number) => {
                *numbers = *numbers.start()..=key.number;
            }
            _ => run.spans.push_back((block, key.number..=key.number)),
        }
    }

    pub(super) fn add_request(
        &mut self,
        request: RequestKey,
        submitted: Submitted,
        block: BlockNumber,
        count_max: usize,
    ) {
        let index = match submitted {
            Submitted::Idempotently => &mut self.idempotent,
            Submitted::Plainly => &mut self.plain,
        };
        index.push(request, Position::new(block, 0));
        index.trim(count_max, block);
    }

    /// Forgets the keys in the blocks that were applied at the previous sweep. `height` is the applied height.
    pub(super) fn sweep(&mut self, height: Height) {
        let from = std::mem::replace(&mut self.swept_at, height);
        for run in self.runs.values_mut() {
            while let Some((block, _)) = run.spans.pop_front_if(|(block, _)| *block < from.next_number()) {
                run.spans_from = Height::of_tip(block);
            }
            run.spans.shrink_to(2 * run.spans.len());
        }
        if self.runs.len() > RUNS_MAX {
            self.runs.retain(|_, run| !run.spans.is_empty());
            self.runs_from = from;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::SubmissionKind::Normal;
    use super::*;

    fn key(incarnation: u64, number: u64) -> ForwardKey {
        ForwardKey { incarnation, number }
    }

    #[test]
    fn key_is_found_only_from_the_stated_height_on() {
        let mut ordered = OrderedEnvelopes::default();
        for (number, block) in [(1, 4), (2, 4), (4, 4), (5, 6)] {
            ordered.add(key(7, number), Normal, BlockNumber(block));
        }
        let search = |number, height| ordered.search(key(7, number), Normal, Some(Height(height)));
        assert_eq!(search(2, 4), Search::Found(BlockNumber(4)));
        assert_eq!(search(5, 5), Search::Found(BlockNumber(6)));
        assert_eq!([search(2, 5), search(3, 1), search(6, 1)], [Search::Absent; 3]);
    }

    #[test]
    fn sweeps_free_the_keys_and_still_admit_new_numbers() {
        let mut ordered = OrderedEnvelopes::default();
        ordered.add(key(7, 1), Normal, BlockNumber(4));
        ordered.sweep(Height(5));
        assert_eq!(
            ordered.search(key(7, 1), Normal, None),
            Search::Found(BlockNumber(4))
        );
        ordered.sweep(Height(5));
        assert_eq!(ordered.runs[&(7, Normal)].spans.capacity(), 0);
        let search = |number, height| ordered.search(key(7, number), Normal, Some(Height(height)));
        assert_eq!(search(1, 4), Search::Unknown);
        assert_eq!([search(1, 5), search(2, 1)], [Search::Absent; 2]);
    }

    #[test]
    fn copy_of_a_forgotten_run_needs_a_later_height() {
        let mut ordered = OrderedEnvelopes::default();
        (0..=RUNS_MAX as u64).for_each(|run| ordered.add(key(run, 1), Normal, BlockNumber(4)));
        (0..2).for_each(|_| ordered.sweep(Height(5)));
        assert!(ordered.runs.is_empty());
        assert_eq!(
            ordered.search(key(7, 1), Normal, Some(Height(4))),
            Search::Unknown
        );
        assert_eq!(ordered.search(key(7, 2), Normal, Some(Height(5))), Search::Absent);
    }
}
