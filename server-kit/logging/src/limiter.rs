//! Rate limits for repeated log messages. The first few are logged, and the rest are only counted.
//!
//! Some tools wait for one of these messages after each attempt that they make, so the limits allow a small burst of
//! each kind.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::Excerpt;

/// Maximum number of tracked message kinds. Clients control some of the texts, so the older half is evicted at this
/// limit.
const KINDS_MAX: usize = 4096;

/// Limits how often messages of each kind are logged.
#[derive(Debug)]
pub struct LogLimiter<K> {
    burst: u32,
    interval: Duration,
    kinds: Mutex<HashMap<K, Kind>>,
}

#[derive(Debug)]
struct Kind {
    interval_start: Instant,
    logged: u32,
    suppressed: u64,
}

impl<K: Eq + Hash> LogLimiter<K> {
    /// Lets through at most `burst` messages of a kind in each `interval`.
    pub fn new(burst: u32, interval: Duration) -> Self {
        Self {
            burst,
            interval,
            kinds: Mutex::default(),
        }
    }

    /// Returns `None` if this message should be suppressed, or else the number suppressed since the last logged one.
    pub fn admit(&self, kind: K, now: Instant) -> Option<u64> {
        self.admit_within(self.interval, kind, now)
    }

    /// Like [`admit`](Self::admit), with a custom interval for this kind.
    pub fn admit_within(&self, interval: Duration, kind: K, now: Instant) -> Option<u64> {
        let mut kinds = self.kinds.lock();
        if kinds.len() >= KINDS_MAX && !kinds.contains_key(&kind) {
            forget_older_half(&mut kinds);
        }
        let kind = kinds.entry(kind).or_insert(Kind {
            interval_start: now,
            logged: 0,
            suppressed: 0,
        });
        if now.saturating_duration_since(kind.interval_start) >= interval {
            (kind.interval_start, kind.logged) = (now, 0);
        }
        if kind.logged >= self.burst {
            kind.suppressed += 1;
            return None;
        }
        kind.logged += 1;
        Some(std::mem::take(&mut kind.suppressed))
    }
}

fn forget_older_half<K>(kinds: &mut HashMap<K, Kind>) {
    let mut starts: Vec<Instant> = kinds.values().map(|kind| kind.interval_start).collect();
    starts.sort_unstable();
    let middle = starts[starts.len() / 2];
    kinds.retain(|_, kind| kind.interval_start > middle);
}

/// Rate-limits log messages about client errors. One limit applies per channel and error text, and another applies to
/// the total, because clients control both the channel and the text.
#[derive(Debug)]
pub struct ClientErrorLimiter {
    each: LogLimiter<(Excerpt, Excerpt)>,
    total: LogLimiter<()>,
}

impl Default for ClientErrorLimiter {
    fn default() -> Self {
        let interval = Duration::from_secs(5);
        Self {
            each: LogLimiter::new(5, interval),
            total: LogLimiter::new(100, interval),
        }
    }
}

impl ClientErrorLimiter {
    /// Returns `None` if this message is suppressed, or else the [note](suppressed_note) to append to the message.
    pub fn admit(&self, channel: &str, text: &str) -> Option<String> {
        self.admit_at(channel, text, Instant::now())
    }

    fn admit_at(&self, channel: &str, text: &str, now: Instant) -> Option<String> {
        let same = self
            .each
            .admit((Excerpt::name(channel), Excerpt::message(text)), now)?;
        Some(suppressed_note(same + self.total.admit((), now)?))
    }
}

/// Returns a note such as ` (3 more since the last such message)`, or an empty string if nothing was suppressed.
pub fn suppressed_note(suppressed: u64) -> String {
    match suppressed {
        0 => String::new(),
        count => format!(" ({count} more since the last such message)"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_is_logged_and_excess_is_counted() {
        let (limiter, begin) = (LogLimiter::new(2, Duration::from_secs(1)), Instant::now());
        let admit =
            |kind: &'static str, after_ms| limiter.admit(kind, begin + Duration::from_millis(after_ms));
        assert_eq!(admit("a", 0), Some(0));
        assert_eq!(admit("a", 10), Some(0));
        assert_eq!(admit("a", 20), None);
        assert_eq!(admit("b", 20), Some(0));
        assert_eq!(admit("a", 30), None);
        assert_eq!(admit("a", 1000), Some(2));
        assert_eq!(admit("a", 1001), Some(0));
        assert_eq!(suppressed_note(0), "");
        assert_eq!(suppressed_note(2), " (2 more since the last such message)");
    }

    #[test]
    fn varying_channel_names_do_not_evade_the_limit() {
        let (limiter, now) = (ClientErrorLimiter::default(), Instant::now());
        let logged = (0..1000).filter_map(|n| limiter.admit_at(&format!("ch{n}"), "unknown", now));
        assert_eq!(logged.count(), 100);
        let limiter = ClientErrorLimiter::default();
        let of_one_kind = (0..6).filter_map(|_| limiter.admit_at("ch", "unknown", now));
        assert_eq!(of_one_kind.count(), 5);
    }

    #[test]
    fn kind_can_have_custom_interval() {
        let (limiter, begin) = (LogLimiter::new(1, Duration::from_secs(1)), Instant::now());
        let second = Duration::from_secs(1);
        let admits = |kind: &str, after: u32| {
            let admitted = limiter.admit_within(second * 10, kind.to_owned(), begin + second * after);
            admitted.is_some()
        };
        assert!(admits("a", 0));
        assert!(admits("b", 0));
        assert!(!admits("a", 9));
        assert!(admits("a", 10));
        assert!(!admits("a", 19));
    }

    #[test]
    fn memory_is_bounded_and_keeps_the_newest_kinds() {
        let (limiter, begin) = (LogLimiter::new(1, Duration::from_mins(1)), Instant::now());
        let mut now = begin;
        for number in 0..3 * KINDS_MAX {
            now += Duration::from_millis(1);
            assert_eq!(limiter.admit(number, now), Some(0));
            assert!(limiter.kinds.lock().len() <= KINDS_MAX);
        }
        assert_eq!(limiter.admit(3 * KINDS_MAX - 1, now), None);
    }
}
