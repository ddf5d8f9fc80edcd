//! Detects clients that ping too often. Pure: the time is an argument.
//!
//! Like other gRPC servers, this server tolerates two early pings and closes the connection on the third. Any data sent
//! on a stream resets the count, because clients estimate bandwidth with pings around messages.

use std::time::{Duration, Instant};

/// The number of early pings that are tolerated.
const STRIKES_MAX: u32 = 2;

#[derive(Debug)]
pub struct Pings {
    interval_min: Duration,
    last: Option<Instant>,
    strikes: u32,
}

impl Pings {
    pub fn new(interval_min: Duration) -> Self {
        Self {
            interval_min,
            last: None,
            strikes: 0,
        }
    }

    /// Resets the count after the server has sent a response.
    pub fn replied(&mut self) {
        self.last = None;
        self.strikes = 0;
    }

    /// Counts a ping, and returns true if it exceeds the limit. A ping that is not early resets the count.
    pub fn is_too_many(&mut self, now: Instant) -> bool {
        let last = self.last.replace(now);
        let is_too_soon = last.is_some_and(|last| now.saturating_duration_since(last) < self.interval_min);
        self.strikes = if is_too_soon { self.strikes + 1 } else { 0 };
        self.strikes > STRIKES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the index of the first excess ping, if any. `times` are in seconds: positive for pings, negative for
    /// replies.
    fn refused_at(times: &[i64]) -> Option<usize> {
        let (mut pings, begin) = (Pings::new(Duration::from_mins(1)), Instant::now());
        times.iter().position(|time| {
            let now = begin + Duration::from_secs(time.unsigned_abs());
            if *time < 0 {
                pings.replied();
                return false;
            }
            pings.is_too_many(now)
        })
    }

    #[test]
    fn third_early_ping_exceeds_limit() {
        assert_eq!(refused_at(&[0, 1, 2, 3]), Some(3));
        assert_eq!(refused_at(&[0, 60, 120, 180, 240]), None);
        assert_eq!(refused_at(&[0, 59, 118, 177]), Some(3));
        assert_eq!(refused_at(&[0, 1, 2, 62, 63, 64]), None, "a late one clears them");
    }

    #[test]
    fn reply_resets_ping_count() {
        assert_eq!(refused_at(&[0, 1, 2, -2, 3, 4, 5]), None);
        assert_eq!(refused_at(&[0, 1, 2, -2, 3, 4, 5, 6]), Some(7));
    }
}
