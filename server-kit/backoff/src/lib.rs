//! Retry delays. Only [`Backoff::wait`] needs a clock.

use std::time::Duration;

/// Exponential backoff: the delay doubles after each failed attempt, up to a maximum.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// Creates a backoff with initial delay `first` and maximum delay `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self {
            first,
            max,
            failures: 0,
        }
    }

    /// Records a failed attempt and returns the delay before the next one.
    pub fn next_pause(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        self.pause_after(self.failures)
    }

    /// Counts a failed attempt, and waits until the next one is due.
    pub async fn wait(&mut self) {
        tokio::time::sleep(self.next_pause()).await;
    }

    /// Resets the delay to its initial value after a successful attempt.
    pub fn reset(&mut self) {
        self.failures = 0;
    }

    /// Returns the number of consecutive failed attempts.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    /// Returns the delay after `failures` consecutive failed attempts, for callers that keep their own count.
    pub fn pause_after(&self, failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(failures.saturating_sub(1));
        self.first.saturating_mul(factor).min(self.max)
    }
}

/// Multiplies a delay by a random factor between 1 and 2, so that peers do not retry simultaneously.
pub fn with_jitter(delay: Duration) -> Duration {
    delay.mul_f64(1.0 + rand::random::<f64>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_to_maximum_and_resets_on_success() {
        let max = Duration::from_secs(1);
        let mut backoff = Backoff::new(Duration::from_millis(100), max);
        let delays: Vec<_> = (0..100).map(|_| backoff.next_pause()).collect();
        assert_eq!(delays[..4], [100, 200, 400, 800].map(Duration::from_millis));
        assert!(delays[4..].iter().all(|delay| *delay == max));
        backoff.reset();
        assert_eq!((backoff.failures(), backoff.next_pause()), (0, delays[0]));
        assert_eq!(Backoff::new(max, max / 2).next_pause(), max / 2);
    }

    #[test]
    fn jitter_at_most_doubles_the_delay() {
        let delay = Duration::from_secs(1);
        assert!((0..1000).all(|_| (delay..=2 * delay).contains(&with_jitter(delay))));
    }
}
