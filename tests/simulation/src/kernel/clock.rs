//! Simulated time.

use std::collections::BTreeMap;
use std::time::Duration;

/// A point in simulated time, or a duration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Micros(pub u64);

impl Micros {
    /// Later than any simulated time.
    pub const NEVER: Self = Self(u64::MAX);

    pub const fn millis(millis: u64) -> Self {
        Self(millis * 1000)
    }

    pub const fn secs(secs: u64) -> Self {
        Self(secs * 1_000_000)
    }
}

impl std::ops::Add for Micros {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0 + other.0)
    }
}

impl From<Duration> for Micros {
    fn from(duration: Duration) -> Self {
        Self(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
    }
}

/// A queue that is ordered by time, then by insertion.
pub(super) struct Timeline<T> {
    entries: BTreeMap<(Micros, u64), T>,
    inserted: u64,
}

impl<T> Timeline<T> {
    pub(super) fn new() -> Self {
        Self {
            entries: BTreeMap::new(),
            inserted: 0,
        }
    }

    pub(super) fn push(&mut self, time: Micros, entry: T) {
        self.entries.insert((time, self.inserted), entry);
        self.inserted += 1;
    }

    /// Removes the earliest entry if it is due at or before `end`.
    pub(super) fn pop_until(&mut self, end: Micros) -> Option<(Micros, T)> {
        let first = self.entries.first_entry().filter(|first| first.key().0 <= end)?;
        Some((first.key().0, first.remove()))
    }
}
