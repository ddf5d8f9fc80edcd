//! Divides a rate equally among active clients. The caller passes in the current time.
//!
//! A share refills continuously and may be overdrawn, in which case the client waits for the refill. The streams of one
//! client are therefore served in arrival order.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crate::config::Throttling;

/// Identifies a client. A hash is used so that memory use does not depend on the certificate's size.
pub type Key = [u8; 32];

/// Maximum number of shares. Additional clients use one common share, because a client can create many identities if
/// certificates are not verified.
const KNOWN_MAX: usize = 16 * 1024;
/// The share of all clients beyond [`KNOWN_MAX`].
const OVERFLOW: Key = [0; 32];
/// Burst capacity of an unused share, in seconds of its rate.
const KEPT_SECONDS: f64 = 1.0;
/// Initial balance of a new client, in seconds of its rate.
const FIRST_SECONDS: f64 = 0.1;
/// How often inactive clients are removed.
const PRUNE_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug)]
struct Share {
    /// Balance in envelopes; negative if overdrawn.
    balance: f64,
    /// When `balance` was computed.
    at: Instant,
}

/// The shares of all active clients.
#[derive(Debug)]
pub struct Shares {
    rate: f64,
    inactivity_timeout: Duration,
    known: HashMap<Key, Share>,
    pruned: Option<Instant>,
}

impl Shares {
    /// Creates an empty set of shares.
    #[expect(clippy::cast_precision_loss, reason = "rates are far below 2^53")]
    pub fn new(settings: Throttling) -> Self {
        Self {
            rate: settings.rate as f64,
            inactivity_timeout: settings.inactivity_timeout,
            known: HashMap::new(),
            pruned: None,
        }
    }

    /// Creates an empty set of shares, for [dividing](Self::divide_one_of) one of these shares.
    #[must_use]
    pub fn subdivision(&self) -> Self {
        Self {
            known: HashMap::new(),
            ..*self
        }
    }

    /// Sets the total rate to the current rate of one share in `whole`.
    pub fn divide_one_of(&mut self, whole: &Self) {
        self.rate = whole.each(whole.known.len().max(1));
    }

    pub fn is_active(&self, key: &Key) -> bool {
        self.known.contains_key(key)
    }

    /// Charges `count` to the share of `key` and returns the required delay.
    #[expect(clippy::cast_precision_loss, reason = "batch sizes are far below 2^53")]
    pub fn take(&mut self, key: Key, count: usize, now: Instant) -> Duration {
        self.prune(now);
        let is_full = self.known.len() >= KNOWN_MAX && !self.known.contains_key(&key);
        let key = if is_full { OVERFLOW } else { key };
        let is_new = !self.known.contains_key(&key);
        let each = self.each(self.known.len() + usize::from(is_new));
        let share = self.known.entry(key).or_insert(Share {
            balance: (each * FIRST_SECONDS).max(1.0),
            at: now,
        });
        let filled = share.balance + each * now.saturating_duration_since(share.at).as_secs_f64();
        // Allow a burst of at least one envelope; otherwise a low rate would delay every envelope.
        share.balance = filled.min((each * KEPT_SECONDS).max(1.0)) - count as f64;
        share.at = now.max(share.at);
        if share.balance >= 0.0 {
            Duration::ZERO
        } else {
            Duration::try_from_secs_f64(-share.balance / each).unwrap_or(Duration::MAX)
        }
    }

    /// Returns the per-client rate when `count` clients are active.
    #[expect(clippy::cast_precision_loss, reason = "counts are far below 2^53")]
    fn each(&self, count: usize) -> f64 {
        self.rate / count as f64
    }

    /// Number of active clients.
    pub fn known(&self) -> usize {
        self.known.len()
    }

    /// Removes clients that have sent nothing for the inactivity timeout, unless their share is overdrawn.
    fn prune(&mut self, now: Instant) {
        let recently = |then| now.saturating_duration_since(then) < PRUNE_INTERVAL;
        if self.pruned.is_some_and(recently) {
            return;
        }
        self.pruned = Some(now);
        let each = self.each(self.known.len().max(1));
        let timeout = self.inactivity_timeout;
        self.known.retain(|_, share| {
            let idle = now.saturating_duration_since(share.at);
            let owes = share.balance + each * idle.as_secs_f64() < 0.0;
            owes || idle <= timeout
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(rate: u64) -> Shares {
        Shares::new(Throttling {
            rate,
            inactivity_timeout: Duration::from_secs(5),
        })
    }

    fn key(number: u8) -> Key {
        [number; 32]
    }

    fn milliseconds(number: u64) -> Duration {
        Duration::from_millis(number)
    }

    #[test]
    fn client_below_its_share_is_not_delayed() {
        let (mut shares, begin) = (shares(100), Instant::now());
        for number in 0..1000 {
            let now = begin + milliseconds(11) * number;
            assert_eq!(shares.take(key(1), 1, now), Duration::ZERO, "{number}");
        }
    }

    #[test]
    fn client_above_its_share_waits_for_refill() {
        let (mut shares, begin) = (shares(20), Instant::now());
        let mut now = begin;
        for _ in 0..100 {
            now += shares.take(key(1), 1, now);
        }
        let elapsed = (now - begin).as_secs_f64();
        assert!((4.8..=5.0).contains(&elapsed), "{elapsed}");
    }

    #[test]
    fn burst_is_limited_to_one_second() {
        let (mut shares, begin) = (shares(100), Instant::now());
        shares.take(key(1), 1, begin);
        let now = begin + Duration::from_secs(4);
        assert_eq!(shares.take(key(1), 100, now), Duration::ZERO);
        assert_eq!(shares.take(key(1), 1, now), milliseconds(10));
    }

    #[test]
    fn shares_of_inactive_clients_are_redistributed() {
        let (mut shares, begin) = (shares(100), Instant::now());
        for number in 1..=4 {
            shares.take(key(number), 1, begin);
        }
        let wait_after = |shares: &mut Shares, seconds: u64| {
            let now = begin + Duration::from_secs(seconds);
            let kept = shares.take(key(1), 0, now);
            assert_eq!(kept, Duration::ZERO);
            let all = if shares.known() == 4 { 25 } else { 100 };
            assert_eq!(shares.take(key(1), all, now), Duration::ZERO);
            shares.take(key(1), 1, now)
        };
        assert_eq!(
            wait_after(&mut shares, 4),
            milliseconds(40),
            "a quarter of the rate"
        );
        shares.take(key(1), 0, begin + Duration::from_secs(8));
        assert_eq!(wait_after(&mut shares, 9), milliseconds(10), "all of it");
        assert_eq!(shares.known(), 1);
    }

    #[test]
    fn overdrawn_client_is_not_pruned() {
        let (mut shares, begin) = (shares(10), Instant::now());
        let wait = shares.take(key(1), 101, begin);
        assert_eq!(wait, Duration::from_secs(10));
        let later = begin + Duration::from_secs(6);
        shares.take(key(2), 1, later);
        assert_eq!(shares.known(), 2, "it still waits");
    }

    #[test]
    fn memory_is_bounded_however_many_keys_there_are() {
        let (mut shares, begin) = (shares(1_000_000), Instant::now());
        for number in 0..2 * KNOWN_MAX as u64 {
            let mut key = [0xff; 32];
            key[..8].copy_from_slice(&number.to_be_bytes());
            shares.take(key, 1, begin);
        }
        assert_eq!(shares.known(), KNOWN_MAX + 1);
    }
}
