//! Limits the requests that an application signs for a supplier that does not serve them, since the supplier could
//! claim each one.

use std::time::Duration;

use sdk::Backoff;

/// Number of unserved signed requests at which throttling starts. This many can be in flight initially.
const UNSERVED_MAX: u32 = 64;
/// Weight of a refused request. Eight consecutive refusals start throttling.
const REFUSED: u32 = 8;
/// Number of unserved requests that a served request offsets, in addition to itself. If a served request offset all
/// unserved requests, a supplier that serves one request in eight could claim the other seven indefinitely.
const MADE_UP: u32 = 2;
/// Value of the unserved count while throttled. Throttling ends after three served requests with no refusal between
/// them.
const PAUSED: u32 = UNSERVED_MAX + 2 * (1 + MADE_UP);
/// Backoff before each request while throttled.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_mins(5));

/// Decides when an application may sign the next request for one supplier, across all sessions. Times are monotonic,
/// with an arbitrary origin.
#[derive(Clone, Copy, Debug, Default)]
pub struct SigningAllowance {
    /// Signed requests that have not been offset by served ones.
    unserved: u32,
    /// Number of unserved requests that were delayed by the backoff.
    paused: u32,
    /// The end of the current delay.
    next: Duration,
}

impl SigningAllowance {
    /// Returns how long the application must wait before signing a request.
    pub fn pause(&self, now: Duration) -> Duration {
        if self.is_throttled() {
            self.next.saturating_sub(now)
        } else {
            Duration::ZERO
        }
    }

    /// Counts a request that is about to be signed. Returns `false` if it must wait.
    pub fn sign(&mut self, now: Duration) -> bool {
        if !self.pause(now).is_zero() {
            return false;
        }
        if self.is_throttled() {
            self.begin_backoff(now);
        } else {
            self.count(1, now);
        }
        true
    }

    /// Records that the supplier refused a request or responded incorrectly.
    pub fn refused(&mut self, now: Duration) {
        if self.is_throttled() {
            self.unserved = PAUSED;
        } else {
            self.count(REFUSED - 1, now);
        }
    }

    /// Records that a signed request did not reach the supplier.
    pub fn unsent(&mut self) {
        if self.is_throttled() {
            self.end_backoff();
        } else {
            self.unserved = self.unserved.saturating_sub(1);
        }
    }

    /// Records that the supplier served a request.
    pub fn served(&mut self) {
        self.unserved = self.unserved.saturating_sub(1 + MADE_UP);
        if self.is_throttled() {
            self.end_backoff();
        } else {
            self.paused = 0;
        }
    }

    /// Records the start of a long-running response, such as a feed. It does not count as unserved while it runs.
    pub fn begun(&mut self) {
        if !self.is_throttled() {
            self.unserved = self.unserved.saturating_sub(1);
        }
    }

    /// Records the successful end of a response that was reported with [`begun`](Self::begun).
    pub fn ended(&mut self) {
        if !self.is_throttled() {
            self.unserved += 1;
        }
        self.served();
    }

    fn is_throttled(&self) -> bool {
        self.unserved >= UNSERVED_MAX
    }

    fn count(&mut self, requests: u32, now: Duration) {
        self.unserved += requests;
        if self.is_throttled() {
            self.unserved = PAUSED;
            self.begin_backoff(now);
        }
    }

    fn begin_backoff(&mut self, now: Duration) {
        self.paused = self.paused.saturating_add(1);
        self.next = now + BACKOFF.pause_after(self.paused);
    }

    fn end_backoff(&mut self) {
        self.paused = self.paused.saturating_sub(1);
        self.next = Duration::ZERO;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of requests signed within `seconds`, with one attempt per millisecond.
    fn signed_within(seconds: u64, mut responded: impl FnMut(&mut SigningAllowance, Duration)) -> u32 {
        let (mut allowance, mut signed) = (SigningAllowance::default(), 0);
        for now in (0..seconds * 1000).map(Duration::from_millis) {
            if allowance.sign(now) {
                signed += 1;
                responded(&mut allowance, now);
            }
        }
        signed
    }

    #[test]
    fn supplier_that_only_refuses_gets_few_signed_requests() {
        let signed = signed_within(3600, SigningAllowance::refused);
        assert!((15..35).contains(&signed), "{signed}");
        let silent = signed_within(3600, |_, _| {});
        assert!(silent < UNSERVED_MAX + 35, "{silent}");
    }

    /// Returns the number of requests signed within `seconds` for a supplier that refuses one in every `count`
    /// requests.
    fn signed_if_one_is_refused_of(count: u32, seconds: u64) -> u32 {
        let mut number = 0_u32;
        signed_within(seconds, |allowance, now| {
            number += 1;
            if number.is_multiple_of(count) {
                allowance.refused(now);
            } else {
                allowance.served();
            }
        })
    }

    #[test]
    fn supplier_serving_most_requests_is_not_throttled() {
        assert_eq!(signed_if_one_is_refused_of(6, 2), 2000);
    }

    #[test]
    fn endless_feeds_neither_start_nor_end_throttling() {
        let signed = signed_within(1, |allowance, _| allowance.begun());
        assert_eq!(signed, 1000);
        let signed = signed_within(3600, |allowance, now| {
            allowance.begun();
            allowance.refused(now);
        });
        assert!((15..35).contains(&signed), "{signed}");
    }

    #[test]
    fn long_response_offsets_no_more_than_a_short_one() {
        let [mut late, mut quick] = [SigningAllowance::default(); 2];
        for _ in 0..10 {
            assert!(late.sign(Duration::ZERO) && quick.sign(Duration::ZERO));
        }
        late.begun();
        late.ended();
        quick.served();
        assert_eq!(late.unserved, quick.unserved);
    }

    /// The supplier could claim the refused requests too.
    #[test]
    fn supplier_serving_half_the_requests_is_throttled() {
        let signed = signed_if_one_is_refused_of(2, 3600);
        assert!(signed < 100, "{signed}");
    }

    #[test]
    fn throttling_ends_soon_after_the_supplier_recovers() {
        let mut allowance = SigningAllowance::default();
        let mut now = Duration::ZERO;
        for _ in 0..30 {
            assert!(allowance.sign(now));
            allowance.refused(now);
            now += allowance.pause(now);
        }
        for _ in 0..100 {
            assert!(allowance.sign(now));
            allowance.served();
        }
        assert!(
            (0..UNSERVED_MAX).all(|_| allowance.sign(now)),
            "too many are in flight"
        );
    }
}
