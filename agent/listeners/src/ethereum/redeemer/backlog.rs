//! Redemptions that the contract has not paid.
//!
//! ```text
//! numbers, in their order ─► take(): each is signed once ─► add() ─► largest(): paid first
//! ```
//!
//! So many small ones hold up nobody: neither the signatures of those behind them, nor their payment.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::ethereum::range_set::RangeSet;

/// Those that are known by amount. If there are more, the smallest are looked for again later.
const KNOWN_MAX: usize = 10_000;
/// How often all are taken again. The contract may have forgotten a payment with its block, and the channel a signature.
const RESCAN_INTERVAL: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The first one that was not taken.
    next: u64,
    /// Those that were paid when it was asked last.
    released: RangeSet,
    /// Amount and number; of equal amounts the oldest one is last.
    known: BTreeSet<(u64, Reverse<u64>)>,
    has_dropped: bool,
    /// When all are taken again.
    again_at: Option<Instant>,
}

impl Backlog {
    /// The next redemptions to be signed, of those below `end`.
    pub(super) fn take(&mut self, released: &RangeSet, end: u64, max: usize) -> Vec<u64> {
        if self.released != *released {
            self.known.retain(|(_, Reverse(number))| !released.has(*number));
            // A reorganisation has undone its payment.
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

    /// Has all taken again from time to time.
    pub(super) fn look_again(&mut self, now: Instant) {
        if *self.again_at.get_or_insert(now + RESCAN_INTERVAL) <= now {
            self.again_at = Some(now + RESCAN_INTERVAL);
            self.restart();
        }
    }

    /// Has all taken again.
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

    /// The contract says that it is done with, before the blocks do.
    pub(super) fn remove(&mut self, number: u64) {
        self.known.retain(|(_, Reverse(known))| *known != number);
    }

    /// Numbers in the order in which they are paid, without the first `skipped`.
    pub(super) fn largest(&self, skipped: usize, max: usize) -> Vec<u64> {
        let numbers = self.known.iter().rev().map(|(_, Reverse(number))| *number);
        numbers.skip(skipped).take(max).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes all, where each has the amount that `amount` says.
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
    fn a_redemption_behind_many_small_ones_is_signed_and_paid_first() {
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
    fn small_ones_that_were_dropped_come_once_others_are_paid() {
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

    /// Its payment was in a block that the chain has dropped before it was final.
    #[test]
    fn a_redemption_that_was_only_said_to_be_paid_comes_again() {
        let (mut backlog, released, now) = (Backlog::default(), RangeSet::default(), Instant::now());
        backlog.look_again(now);
        fill(&mut backlog, &released, 3, |_| 1);
        backlog.remove(1);
        backlog.look_again(now + RESCAN_INTERVAL / 2);
        assert!(backlog.take(&released, 3, 256).is_empty());
        backlog.look_again(now + RESCAN_INTERVAL);
        fill(&mut backlog, &released, 3, |_| 1);
        assert_eq!(backlog.largest(0, 9), [0, 1, 2]);
    }

    #[test]
    fn a_payment_that_a_reorganisation_has_undone_is_signed_again() {
        let mut backlog = Backlog::default();
        let mut released = RangeSet::of([(0, 5)]);
        assert_eq!(backlog.take(&released, 7, 256), [5, 6]);
        released.remove(3);
        assert_eq!(backlog.take(&released, 7, 256), [3, 5, 6]);
        backlog.add(3, 1);
        released.insert(3);
        backlog.take(&released, 7, 256);
        assert!(backlog.largest(0, 9).is_empty());
    }
}
