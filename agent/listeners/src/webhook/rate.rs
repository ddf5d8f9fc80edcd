//! Request rate limiting.

use std::time::{Duration, Instant};

/// A rate limiter that allows a fixed number of requests per second, with a burst size equal to that number.
#[derive(Debug)]
pub(super) struct Rate {
    /// Interval between two requests.
    interval: Duration,
    /// The time until which the request budget is used up. At most a second in the past.
    used_until: Instant,
}

impl Rate {
    /// Starts the limiter at `since`. `per_second` must be greater than 0.
    pub(super) fn new(per_second: u32, since: Instant) -> Self {
        Self {
            interval: Duration::from_secs(1) / per_second.max(1),
            used_until: since,
        }
    }

    /// Whether another request is allowed now.
    pub(super) fn take(&mut self, now: Instant) -> bool {
        let next = self.used_until.max(now) + self.interval;
        let is_let = next <= now + Duration::from_secs(1);
        if is_let {
            self.used_until = next;
        }
        is_let
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_is_capped_at_the_rate_even_after_idling() {
        let now = Instant::now();
        let mut rate = Rate::new(10, now);
        let mut count = |now| (0..100).filter(|_| rate.take(now)).count();
        assert_eq!(count(now), 10);
        assert_eq!(count(now + Duration::from_millis(500)), 5);
        assert_eq!(count(now + Duration::from_hours(1)), 10);
    }
}
