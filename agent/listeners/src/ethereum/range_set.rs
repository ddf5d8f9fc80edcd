//! A dense set of numbers, such as paid redemptions.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;

/// Stored as ranges, so its size depends on the number of gaps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RangeSet(BTreeMap<u64, u64>);

impl RangeSet {
    /// Creates a set from half-open ranges.
    pub(crate) fn from_ranges(ranges: impl IntoIterator<Item = (u64, u64)>) -> Self {
        Self(ranges.into_iter().filter(|(from, to)| from < to).collect())
    }

    /// Returns the set's half-open ranges.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0.iter().map(|(from, to)| (*from, *to))
    }

    /// Returns the range that contains `number`, if any.
    fn range_containing(&self, number: u64) -> Option<(u64, u64)> {
        let (from, to) = self.0.range(..=number).next_back()?;
        (number < *to).then_some((*from, *to))
    }

    pub(crate) fn has(&self, number: u64) -> bool {
        self.range_containing(number).is_some()
    }

    pub(crate) fn insert(&mut self, number: u64) {
        // Redemption numbers never get near `u64::MAX`.
        let Some(next) = number.checked_add(1).filter(|_| !self.has(number)) else {
            return;
        };
        let before = number
            .checked_sub(1)
            .and_then(|before| self.range_containing(before));
        let from = before.map_or(number, |(from, _)| from);
        let to = self.0.remove(&next).unwrap_or(next);
        self.0.insert(from, to);
    }

    pub(crate) fn remove(&mut self, number: u64) {
        let Some((from, to)) = self.range_containing(number) else {
            return;
        };
        self.0.remove(&from);
        for (from, to) in [(from, number), (number + 1, to)] {
            if from < to {
                self.0.insert(from, to);
            }
        }
    }

    /// Returns up to `max` numbers in `range` that are not in the set, in ascending order.
    pub(crate) fn missing(&self, range: Range<u64>, max: usize) -> Vec<u64> {
        let before = self.0.range(..=range.start).next_back();
        let begin = before.map_or(range.start, |(_, to)| range.start.max(*to));
        let later = || self.0.range((Excluded(range.start), Unbounded));
        let starts = std::iter::once(begin).chain(later().map(|(_, to)| *to));
        let ends = later().map(|(from, _)| *from).chain([range.end]);
        let gaps = starts.zip(ends).flat_map(|(from, to)| from..to.min(range.end));
        gaps.take(max).collect()
    }

    /// Returns the lowest number in this set that is missing from `newer`.
    pub(crate) fn lost_in(&self, newer: &Self) -> Option<u64> {
        let mut ranges = self.ranges();
        ranges.find_map(|(from, to)| newer.missing(from..to, 1).pop())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_merge_and_split() {
        let mut numbers = RangeSet::default();
        for number in [0, 2, 5, 1, 4, 4, 9] {
            numbers.insert(number);
        }
        assert_eq!(numbers.ranges().collect::<Vec<_>>(), [(0, 3), (4, 6), (9, 10)]);
        assert_eq!(numbers.missing(0..12, 99), [3, 6, 7, 8, 10, 11]);
        assert_eq!(numbers.missing(0..8, 2), [3, 6]);
        assert_eq!(numbers.missing(7..11, 99), [7, 8, 10]);
        let before = numbers.clone();
        numbers.remove(1);
        numbers.remove(7);
        assert_eq!(
            numbers.ranges().collect::<Vec<_>>(),
            [(0, 1), (2, 3), (4, 6), (9, 10)]
        );
        assert_eq!(
            (before.lost_in(&numbers), numbers.lost_in(&before)),
            (Some(1), None)
        );
        assert!(numbers.has(5) && !numbers.has(1) && !numbers.has(6));
        assert_eq!(RangeSet::from_ranges(numbers.ranges()), numbers);
        assert!(RangeSet::default().missing(0..0, 9).is_empty());
    }
}
