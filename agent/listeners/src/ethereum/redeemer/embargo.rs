//! Measures the voter delay by this agent's own clock.
//!
//! The channel counts the delay in beats, and the administrators who choose the tickers can speed up the beats. If a
//! change takes effect too early, this voter therefore signs neither the new list nor redemptions until the delay has
//! elapsed in real time.

use std::time::Duration;

use services::StateTx;
use services::modules::{clock, setup, voter_delay};
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Embargo {
    /// The beat at which a pending change takes effect, and the earliest time at which an honest clock reaches that
    /// beat.
    pending: Option<(u64, Instant)>,
    until: Option<Instant>,
}

impl Embargo {
    /// Returns whether this voter may sign now. Call it whenever the state has changed.
    pub(super) fn allows_signing(&mut self, state: &StateTx<'_>) -> bool {
        let interval = Duration::from_millis(setup::current(state).interval_ms);
        self.update(
            clock::beat(state),
            voter_delay::pending_until(state),
            interval,
            Instant::now(),
        )
    }

    fn update(&mut self, beat: u64, pending: Option<u64>, interval: Duration, now: Instant) -> bool {
        if let Some((end, earliest)) = self.pending {
            if beat >= end && now < earliest {
                tracing::error!(
                    "the voter delay ended {:?} early, so the channel's clock is too fast; this voter signs \
                     nothing for the contract until the full delay has elapsed. If you distrust the new \
                     voters, remove ReleaseKeys before you restart the agent",
                    earliest - now
                );
                self.until = self.until.max(Some(earliest));
            }
            if beat >= end || pending != Some(end) {
                self.pending = None;
            }
        }
        if let Some(end) = pending.filter(|end| self.pending.is_none() && beat < *end) {
            // The current beat may be nearly over.
            let beats = u32::try_from(end - beat - 1).unwrap_or(u32::MAX);
            self.pending = now
                .checked_add(interval.saturating_mul(beats))
                .map(|earliest| (end, earliest));
        }
        self.until.is_none_or(|until| until <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether signing is allowed at each step. A step is the elapsed seconds, the beat, and the end of the
    /// pending change.
    fn allowed<const N: usize>(steps: [(u64, u64, Option<u64>); N]) -> [bool; N] {
        let (mut embargo, start) = (Embargo::default(), Instant::now());
        steps.map(|(seconds, beat, pending)| {
            embargo.update(
                beat,
                pending,
                Duration::from_secs(1),
                start + Duration::from_secs(seconds),
            )
        })
    }

    #[test]
    fn fast_clock_suspends_signing_until_the_real_end() {
        let steps = [
            (0, 0, Some(101)),
            (2, 102, None),
            (99, 102, None),
            (100, 102, None),
        ];
        assert_eq!(allowed(steps), [true, false, false, true]);
    }

    #[test]
    fn honest_clock_and_cancelled_change_never_suspend_signing() {
        assert_eq!(
            allowed([(0, 0, Some(101)), (101, 101, Some(101)), (102, 102, None)]),
            [true; 3]
        );
        assert_eq!(
            allowed([(0, 0, Some(101)), (1, 1, None), (2, 200, None)]),
            [true; 3]
        );
    }
}
