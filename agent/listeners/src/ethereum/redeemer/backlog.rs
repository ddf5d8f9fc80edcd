//! Redemptions that the contract has not paid.
//!
//! ```text
//! numbers, in order ─► take(): each is signed once ─► add() ─► largest(): paid first
//! ```
//!
//! This way, many small redemptions delay neither the signing nor the payment of later ones.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::ethereum::range_set::RangeSet;

/// Maximum number of redemptions tracked by amount. Beyond that, the smallest are dropped and rescanned later.
const KNOWN_MAX: usize = 10_000;
/// Interval between full rescans, which are needed because a reorganisation may undo a payment and the channel may lose
/// a signature.
const RESCAN_INTERVAL: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The first redemption that has not been taken yet.
    next: u64,
    /// The paid redemptions as of the last call.
    released: RangeSet,
    /// The amount and number of each tracked redemption. Among equal amounts, the oldest sorts last.
    known: BTreeSet<(u64, Reverse<u64>)>,
    has_dropped: bool,
    /// Time of the next full rescan.
    again_at: Option<Instant>,
}

impl Backlog {
    /// Returns the next redemptions to sign, with numbers below `end`.
    pub(super) fn take(&mut self, released: &RangeSet, end: u64, max: usize) -> Vec<u64> {
        if self.released != *released {
            self.known.retain(|(_, Reverse(number))| !released.has(*number));
            // A reorganisation has undone the payment of this redemption.
            if let Some(lost) = self.released.lost_in(released) {
                self.next = self.next.min(lost);
            }
            self.released = released.clone();
        }
        if self.has_dropped && self.known.len() <= KNOWN_MAX / 2 {
            self.restart();
        }
        let taken = released.missing(self.next..end, max);
        self.next = taken.last().map_or(end, |last| last + 1);
        taken
    }

    /// Starts a full rescan if one is due.
    pub(super) fn rescan_if_due(&mut self, now: Instant) {
        if *self.again_at.get_or_insert(now + RESCAN_INTERVAL) <= now {
            self.again_at = Some(now + RESCAN_INTERVAL);
            self.restart();
        }
    }

    /// Starts a full rescan.
    pub(super) fn restart(&mut self) {
        (self.next, self.has_dropped) = (0, false);
    }

    pub(super) fn add(&mut self, number: u64, amount: u64) {
        self.known.insert((amount, Reverse(number)));
        if self.known.len() > KNOWN_MAX {
            self.known.pop_first();
            self.has_dropped = true;
        }
    }

    /// Removes a redemption that the contract reports as paid before the final blocks show it.
    pub(super) fn remove(&mut self, number: u64) {
        self.known.retain(|(_, Reverse(known))| *known != number);
    }

    /// Returns redemption numbers in payment order, omitting the first `skipped`.
    pub(super) fn largest(&self, skipped: usize, max: usize) -> Vec<u64> {
        let numbers = self.known.iter().rev().map(|(_, Reverse(number))| *number);
        numbers.skip(skipped).take(max).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes all redemptions, with the amounts given by `amount`.
    fn fill(backlog: &mut Backlog, released: &RangeSet, end: u64, amount: fn(u64) -> u64) -> Vec<u64> {
        let mut taken = Vec::new();
        loop {
            let some = backlog.take(released, end, 256);
            if some.is_empty() {
                return taken;
            }
            for number in &some {
                backlog.add(*number, amount(*number));
            }
            taken.extend(some);
        }
    }

    #[test]
    fn large_redemption_after_many_small_is_paid_first() {
        let (mut backlog, released) = (Backlog::default(), RangeSet::default());
        let amount = |number| if number == 50_000 { 9 } else { 1 };
        let taken = fill(&mut backlog, &released, 50_001, amount);
        assert_eq!(taken, (0..=50_000).collect::<Vec<_>>());
        assert_eq!(backlog.largest(0, 3), [50_000, 0, 1]);
        assert!(
            backlog.take(&released, 50_001, 256).is_empty(),
            "each is taken once"
        );
    }

    #[test]
    fn dropped_small_redemptions_return_after_others_are_paid() {
        let (mut backlog, mut released) = (Backlog::default(), RangeSet::default());
        let (mut paid, end) = (0, 25_000);
        while paid < end {
            fill(&mut backlog, &released, end, |number| number % 7 + 1);
            let largest = backlog.largest(0, 2500);
            assert!(!largest.is_empty(), "{paid} of {end}");
            paid += largest.len() as u64;
            for number in largest {
                released.insert(number);
            }
        }
        assert_eq!(released.ranges().collect::<Vec<_>>(), [(0, end)]);
    }

    /// The payment was in a block that the chain dropped before the block became final.
    #[test]
    fn unconfirmed_payment_is_retried_after_rescan() {
        let (mut backlog, released, now) = (Backlog::default(), RangeSet::default(), Instant::now());
        backlog.rescan_if_due(now);
        fill(&mut backlog, &released, 3, |_| 1);
        backlog.remove(1);
        backlog.rescan_if_due(now + RESCAN_INTERVAL / 2);
        assert!(backlog.take(&released, 3, 256).is_empty());
        backlog.rescan_if_due(now + RESCAN_INTERVAL);
        fill(&mut backlog, &released, 3, |_| 1);
        assert_eq!(backlog.largest(0, 9), [0, 1, 2]);
    }

    #[test]
    fn reorganised_payment_is_signed_again() {
        let mut backlog = Backlog::default();
        let mut released = RangeSet::from_ranges([(0, 5)]);
        assert_eq!(backlog.take(&released, 7, 256), [5, 6]);
        released.remove(3);
        assert_eq!(backlog.take(&released, 7, 256), [3, 5, 6]);
        backlog.add(3, 1);
        released.insert(3);
        backlog.take(&released, 7, 256);
        assert!(backlog.largest(0, 9).is_empty());
    }
}
