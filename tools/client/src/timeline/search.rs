//! A binary search among blocks of which some have no time.

use std::collections::BTreeSet;

use super::Boundary;

/// The search gives up once it has found this many blocks without a time between its bounds, and none beside them.
pub(super) const UNTIMED_MAX: usize = 32;

pub(super) struct Search {
    date: u64,
    /// A block before the date. Block 0 is before every date.
    before: u64,
    /// A block at or after the date, or the height.
    after: u64,
    /// The blocks between these two that were found to have no time.
    untimed: BTreeSet<u64>,
}

impl Search {
    pub(super) fn new(date: u64, before: u64, after: u64) -> Self {
        Self {
            date,
            before,
            after,
            untimed: BTreeSet::new(),
        }
    }

    /// Returns the next block to read. The gaps beside the bounds come first, because blocks without a time usually
    /// form one run.
    pub(super) fn next_block(&self) -> Option<u64> {
        let starts = [&self.before].into_iter().chain(&self.untimed);
        let gaps = starts.zip(self.untimed.iter().chain([&self.after]));
        let is_outer = |(start, end): (&u64, &u64)| *start == self.before || *end == self.after;
        let (start, end) = gaps
            .filter(|gap| gap.1 - gap.0 > 1 && (is_outer(*gap) || self.untimed.len() < UNTIMED_MAX))
            .max_by_key(|gap| (is_outer(*gap), gap.1 - gap.0))?;
        Some(start.midpoint(*end))
    }

    pub(super) fn record(&mut self, block: u64, time: Option<u64>) {
        match time {
            Some(time) if time < self.date => self.before = block,
            Some(_) => self.after = block,
            None => drop(self.untimed.insert(block)),
        }
        let between = self.before..self.after;
        self.untimed.retain(|block| between.contains(block));
    }

    pub(super) fn boundary(&self) -> Boundary {
        match self.untimed.first().zip(self.untimed.last()) {
            Some((&first, &last)) => Boundary::Uncertain { first, last },
            None => Boundary::Before(self.after),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MILLION: u64 = 1_000_000;

    /// Returns the boundary, and the number of reads.
    fn find(date: u64, height: u64, time: impl Fn(u64) -> Option<u64>) -> (Boundary, usize) {
        let (mut search, mut reads) = (Search::new(date, 0, height), 0);
        while let Some(block) = search.next_block() {
            search.record(block, time(block));
            reads += 1;
        }
        (search.boundary(), reads)
    }

    #[test]
    fn date_among_a_million_blocks_takes_twenty_reads() {
        for date in [1, 2, 333_333, MILLION - 1, MILLION] {
            let (boundary, reads) = find(date, MILLION, Some);
            assert!(
                boundary == Boundary::Before(date) && reads <= 20,
                "{date}: {reads}"
            );
        }
    }

    #[test]
    fn old_blocks_make_only_their_own_dates_uncertain() {
        let time = |block| (block > 900_000).then_some(block);
        let (boundary, reads) = find(900_002, MILLION, time);
        assert!(boundary == Boundary::Before(900_002) && reads <= 60, "{reads}");
        let (boundary, reads) = find(900_001, MILLION, time);
        let (first, last) = (1, 900_000);
        assert!(
            boundary == Boundary::Uncertain { first, last } && reads <= 80,
            "{reads}"
        );
    }

    proptest! {
        #[test]
        fn boundary_is_exact_or_among_untimed_blocks(
            is_timed in prop::collection::vec(any::<bool>(), 1..30),
            date in 0..20_u64,
        ) {
            let height = is_timed.len() as u64;
            let time = |block: u64| is_timed[usize::try_from(block).unwrap()].then_some(block / 2);
            let before = (1..height).rfind(|block| time(*block).is_some_and(|time| time < date));
            let after = (1..height).find(|block| time(*block).is_some_and(|time| time >= date));
            let (first, after) = (before.unwrap_or(0) + 1, after.unwrap_or(height));
            let expected = if first == after {
                Boundary::Before(after)
            } else {
                Boundary::Uncertain { first, last: after - 1 }
            };
            prop_assert_eq!(find(date, height, time).0, expected);
        }
    }
}
