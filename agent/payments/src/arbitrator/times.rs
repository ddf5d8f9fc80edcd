//! Time limits used by the arbitrator.

use std::time::Duration;

use sdk::Backoff;

use crate::watch::duties::{Claimant, claim_lead};
use state::fold::StateTx;
use state::modules::{clock, setup};

/// Minimum grace period for the partner after this agent was offline.
const PARTNER_TIME: Duration = Duration::from_mins(1);
/// Warnings start at this multiple of [`claim_lead`] before the expiry.
const WARNING: u64 = 6;
/// Delay after a message was rejected or could not be stored.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(5);
pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));

/// The ordering channel's current time and the time limits for one payment channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Times {
    /// The current beat.
    pub(super) now: u64,
    /// Length of a beat.
    interval: Duration,
    /// The [`claim_lead`]. Also the partner's grace period to settle or cancel a lock after its expiry.
    delta: u64,
}

impl Times {
    /// `window` is the payment channel's dispute window, which caps the other time limits.
    pub(super) fn read(state: &StateTx<'_>, window: u64) -> Self {
        let setup = setup::current(state);
        Self {
            now: clock::beat(state),
            interval: Duration::from_millis(setup.interval_ms),
            delta: claim_lead(state, window),
        }
    }

    pub(super) fn claimant(&self, is_final: bool) -> Claimant {
        let lead = self.delta;
        Claimant::Member { lead, is_final }
    }

    /// Returns the first beat at which to warn about this expiry.
    pub(super) fn warn_at(&self, expiry: u64) -> u64 {
        expiry.saturating_sub(self.delta.saturating_mul(WARNING))
    }

    /// Returns the partner's remaining grace period, by the local clock, for a lock that expired at beat `end`.
    pub(super) fn grace_period(&self, end: u64) -> Duration {
        let all = self.time(self.delta);
        if self.now >= end.saturating_add(self.delta) {
            all.min(PARTNER_TIME)
        } else {
            all
        }
    }

    /// Returns the minimum time until `beat`.
    pub(super) fn until(&self, beat: u64) -> Duration {
        self.time(beat.saturating_sub(self.now))
    }

    fn time(&self, beats: u64) -> Duration {
        let beats = u32::try_from(beats).unwrap_or(u32::MAX);
        self.interval.saturating_mul(beats)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grace_period_is_ten_minutes_or_one_after_restart() {
        let times = |now| Times {
            now,
            interval: Duration::from_secs(10),
            delta: 60,
        };
        assert_eq!(times(100).grace_period(100), Duration::from_mins(10));
        assert_eq!(times(159).grace_period(100), Duration::from_mins(10));
        assert_eq!(times(160).grace_period(100), Duration::from_mins(1));
        assert_eq!(times(100).warn_at(1000), 640, "an hour before");
        assert_eq!(times(100).until(106), Duration::from_mins(1));
        assert_eq!(times(100).until(99), Duration::ZERO);
    }
}
