//! Computes reconnect backoff delays. Performs no I/O.

use std::time::Duration;

use crate::config::Backoff;

/// Initial delays. They are short because failover and catch-up depend on reaching a restarted peer quickly.
const INITIAL_DELAYS: [Duration; 4] = [
    Duration::from_millis(20),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(200),
];
/// Number of quick attempts (about ten seconds) before the configured backoff applies.
const QUICK_ATTEMPTS: u32 = 50;
/// The longest delay unless the operator has chosen a backoff. When a partition ends, both sides are waiting, so no call
/// cuts the delay short.
const DEFAULT_DELAY_MAX: Duration = Duration::from_secs(5);

/// Backoff between connection attempts to one peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct DialBackoff {
    settings: Backoff,
    /// Number of consecutive failures.
    failed: u32,
}

impl DialBackoff {
    pub(super) fn new(mut settings: Backoff) -> Self {
        if settings == Backoff::DEFAULT {
            settings.max = DEFAULT_DELAY_MAX;
        }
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
            let at = (attempt as usize).min(INITIAL_DELAYS.len() - 1);
            return INITIAL_DELAYS[at].min(self.settings.max);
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
pub(super) struct StreamBackoff(backoff::Backoff);

/// A member refuses streams until it has joined the channel, and then expects a heartbeat within a few seconds. A Fabric
/// member that misses it complains alone, and its next sync can deadlock it.
const STREAM_DELAY_MAX: Duration = Duration::from_secs(1);
/// A refusal can take a while on a slow link, so only a stream that has lasted this long resets the delay.
const STREAM_ACCEPTED_AFTER: Duration = Duration::from_secs(5);

impl StreamBackoff {
    pub(super) const SHORTEST: Duration = Duration::from_millis(100);

    pub(super) fn new() -> Self {
        Self(backoff::Backoff::new(Self::SHORTEST, STREAM_DELAY_MAX))
    }

    /// Returns the delay after a stream that was open for `lived`.
    pub(super) fn next(&mut self, lived: Duration) -> Duration {
        if lived > STREAM_ACCEPTED_AFTER {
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
        let mut backoff = DialBackoff::new(SETTINGS);
        let quick: Duration = (0..QUICK_ATTEMPTS).map(|_| backoff.next()).sum();
        assert!(
            quick > Duration::from_secs(9) && quick < Duration::from_secs(11),
            "{quick:?}"
        );
        assert_eq!(backoff.next(), Duration::from_secs(1));
        assert_eq!(backoff.next(), Duration::from_millis(1600));
        assert_eq!((0..1000).map(|_| backoff.next()).max(), Some(SETTINGS.max));
        backoff.reset();
        assert_eq!(backoff.next(), INITIAL_DELAYS[0]);
    }

    #[test]
    fn default_settings_retry_within_seconds() {
        let mut backoff = DialBackoff::new(Backoff::DEFAULT);
        assert_eq!((0..1000).map(|_| backoff.next()).max(), Some(DEFAULT_DELAY_MAX));
    }

    #[test]
    fn delay_never_exceeds_the_configured_maximum() {
        let max = Duration::from_millis(30);
        let mut backoff = DialBackoff::new(Backoff { max, ..SETTINGS });
        assert_eq!((0..100).map(|_| backoff.next()).max(), Some(max));
    }

    #[test]
    fn refused_stream_reopens_within_half_a_heartbeat_timeout() {
        let timeout = configtx::genesis::bft_options().leader_heartbeat_timeout;
        let timeout = timeout
            .parse::<protos::duration::GoDuration>()
            .unwrap()
            .to_std()
            .unwrap();
        let mut backoff = StreamBackoff::new();
        assert!((0..20).all(|_| backoff.next(Duration::ZERO) <= timeout / 2));
    }

    #[test]
    fn long_lived_stream_resets_the_backoff() {
        let mut backoff = StreamBackoff::new();
        let at_once = Duration::ZERO;
        for _ in 0..20 {
            backoff.next(at_once);
        }
        assert_eq!(backoff.next(at_once), STREAM_DELAY_MAX);
        assert_eq!(backoff.next(Duration::from_mins(1)), StreamBackoff::SHORTEST);
        assert_eq!(backoff.next(at_once), StreamBackoff::SHORTEST * 2);
    }
}
