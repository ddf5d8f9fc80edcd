//! Reconnect backoff. Pure.

use std::time::Duration;

use crate::config::Backoff;

/// Initial delays. They are short because failover and catch-up depend on reaching a restarted peer quickly.
const FIRST_PAUSES: [Duration; 4] = [
    Duration::from_millis(20),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(200),
];
/// Number of quick attempts (about ten seconds) before the configured backoff applies.
const QUICK_ATTEMPTS: u32 = 50;

/// Backoff between connection attempts to one peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pauses {
    settings: Backoff,
    /// Number of consecutive failures.
    failed: u32,
}

impl Pauses {
    pub(super) fn new(settings: Backoff) -> Self {
        Self { settings, failed: 0 }
    }

    /// Restarts the backoff sequence.
    pub(super) fn reset(&mut self) {
        self.failed = 0;
    }

    /// Records a failed attempt and returns the delay before the next one.
    pub(super) fn next(&mut self) -> Duration {
        let attempt = self.failed;
        self.failed = self.failed.saturating_add(1);
        if attempt < QUICK_ATTEMPTS {
            let at = (attempt as usize).min(FIRST_PAUSES.len() - 1);
            return FIRST_PAUSES[at].min(self.settings.max);
        }
        let Backoff {
            base,
            multiplier,
            max,
        } = self.settings;
        let exponent = i32::try_from(attempt - QUICK_ATTEMPTS).unwrap_or(i32::MAX);
        let seconds = base.as_secs_f64() * multiplier.powi(exponent);
        Duration::try_from_secs_f64(seconds).unwrap_or(max).min(max)
    }
}

/// Backoff before reopening a stream that the peer closed. Without it, a removed node would keep the others busy
/// rejecting its streams.
#[derive(Clone, Copy, Debug)]
pub(super) struct StreamPauses(sdk::Backoff);

const STREAM_PAUSE_MAX: Duration = Duration::from_secs(5);

impl StreamPauses {
    pub(super) const SHORTEST: Duration = Duration::from_millis(100);

    pub(super) fn new() -> Self {
        Self(sdk::Backoff::new(Self::SHORTEST, STREAM_PAUSE_MAX))
    }

    /// Returns the delay after a stream that was open for `lived`.
    pub(super) fn next(&mut self, lived: Duration) -> Duration {
        if lived > STREAM_PAUSE_MAX {
            self.0.reset();
        }
        self.0.next_pause()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTINGS: Backoff = Backoff {
        base: Duration::from_secs(1),
        multiplier: 1.6,
        max: Duration::from_secs(20),
    };

    #[test]
    fn quick_retries_precede_the_configured_backoff() {
        let mut pauses = Pauses::new(SETTINGS);
        let quick: Duration = (0..QUICK_ATTEMPTS).map(|_| pauses.next()).sum();
        assert!(
            quick > Duration::from_secs(9) && quick < Duration::from_secs(11),
            "{quick:?}"
        );
        assert_eq!(pauses.next(), Duration::from_secs(1));
        assert_eq!(pauses.next(), Duration::from_millis(1600));
        assert_eq!((0..1000).map(|_| pauses.next()).max(), Some(SETTINGS.max));
        pauses.reset();
        assert_eq!(pauses.next(), FIRST_PAUSES[0]);
    }

    #[test]
    fn delay_never_exceeds_the_configured_maximum() {
        let max = Duration::from_millis(30);
        let mut pauses = Pauses::new(Backoff { max, ..SETTINGS });
        assert_eq!((0..100).map(|_| pauses.next()).max(), Some(max));
    }

    #[test]
    fn long_lived_stream_resets_the_backoff() {
        let mut pauses = StreamPauses::new();
        let at_once = Duration::ZERO;
        for _ in 0..20 {
            pauses.next(at_once);
        }
        assert_eq!(pauses.next(at_once), STREAM_PAUSE_MAX);
        assert_eq!(pauses.next(Duration::from_mins(1)), StreamPauses::SHORTEST);
        assert_eq!(pauses.next(at_once), StreamPauses::SHORTEST * 2);
    }
}
