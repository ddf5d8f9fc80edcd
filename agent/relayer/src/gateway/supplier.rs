//! Suppliers with statistics of their answers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use sdk::Backoff;
use services::Account;
use services::modules::relay::SigningAllowance;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::web::calls::Base;

/// Initial value for new suppliers, in seconds.
const ANSWER_TIME: f64 = 0.01;
/// Lower bound, so nearby suppliers share the requests.
const ANSWER_TIME_MIN: f64 = 0.001;
/// Weight of the newest answer in the moving average.
const NEWEST: f64 = 0.2;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(1));
/// Interval between probes of an unreachable supplier.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Longest interval for one that answers probes but serves nothing, since each try is a signed request that can be
/// claimed.
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// While a supplier has to wait for longer, requests go to others.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// A supplier, shared by all sessions.
pub(super) struct Supplier {
    pub(super) account: Account,
    base: ArcSwapOption<Base>,
    under_way: AtomicU32,
    is_distrusted: AtomicBool,
    health: Mutex<Health>,
    /// Since when its allowance counts time.
    created: Instant,
    /// Wakes requests that wait for a pause to end.
    served: Notify,
}

struct Health {
    /// Average response time in seconds.
    answer_time: f64,
    /// Failures since the last valid answer.
    failures: u32,
    rests_until: Option<Instant>,
    reach: Reachability,
    allowance: SigningAllowance,
}

/// Whether a supplier can be reached.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reachability {
    /// Reachable, as far as known.
    Good,
    /// Unreachable. It is probed and gets no requests.
    Lost,
    /// It answers probes, but has not accepted a request since.
    Found,
}

pub(super) struct PendingRequest<'a> {
    supplier: &'a Supplier,
    begin: Instant,
}

impl Supplier {
    pub(super) fn new(account: Account) -> Self {
        Self {
            account,
            base: ArcSwapOption::empty(),
            under_way: AtomicU32::new(0),
            is_distrusted: AtomicBool::new(false),
            health: Mutex::new(Health {
                answer_time: ANSWER_TIME,
                failures: 0,
                rests_until: None,
                reach: Reachability::Good,
                allowance: SigningAllowance::default(),
            }),
            created: Instant::now(),
            served: Notify::new(),
        }
    }

    /// Its address from the newest offer.
    pub(super) fn base(&self) -> Option<Arc<Base>> {
        self.base.load_full()
    }

    /// None: it must not be called.
    pub(super) fn set_base(&self, base: Option<Base>) {
        self.base.store(base.map(Arc::new));
    }

    /// Counts a pending request.
    pub(super) fn ask(&self) -> PendingRequest<'_> {
        self.under_way.fetch_add(1, Ordering::Relaxed);
        PendingRequest {
            supplier: self,
            begin: Instant::now(),
        }
    }

    /// Its weight in load balancing, by response time and pending requests. None while it is paused.
    pub(super) fn weight(&self) -> Option<f64> {
        let health = self.health.lock();
        let rests = health.rests_until.is_some_and(|until| Instant::now() < until);
        let waiting = f64::from(self.under_way.load(Ordering::Relaxed) + 1);
        (!rests).then(|| 1.0 / (waiting * health.answer_time.max(ANSWER_TIME_MIN)))
    }

    /// Excludes it from further sessions because of an unsigned response.
    pub(super) fn distrust(&self) {
        self.is_distrusted.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_trusted(&self) -> bool {
        !self.is_distrusted.load(Ordering::Relaxed)
    }

    /// Pauses it after a failure.
    pub(super) fn failed(&self) {
        let mut health = self.health.lock();
        health.failures = health.failures.saturating_add(1);
        health.rests_until = Some(Instant::now() + BACKOFF.pause_after(health.failures));
    }

    /// Waits until a request may be signed for it, which it could claim without serving it. False if that takes too long.
    pub(super) async fn may_sign(&self, until: Instant) -> bool {
        loop {
            let served = self.served.notified();
            match self.sign() {
                Ok(()) => return true,
                Err(pause) if pause > WAIT_MAX || Instant::now() >= until => return false,
                Err(pause) => tokio::select! {
                    () = served => {}
                    () = sleep(pause) => {}
                },
            }
        }
    }

    /// Counts a request that is about to be signed, or returns how long that has to wait.
    fn sign(&self) -> Result<(), Duration> {
        let (now, mut health) = (self.created.elapsed(), self.health.lock());
        if health.allowance.sign(now) {
            return Ok(());
        }
        Err(health.allowance.pause(now))
    }

    /// Counts a signed request that it has refused or not answered.
    pub(super) fn refused(&self) {
        let now = self.created.elapsed();
        self.health.lock().allowance.refused(now);
    }

    /// A signed request has not reached it.
    pub(super) fn unsent(&self) {
        self.health.lock().allowance.unsent();
    }

    /// Notes that it has served a request.
    pub(super) fn serves(&self) {
        self.health.lock().allowance.served();
        self.served.notify_waiters();
    }

    /// Notes that a part of its response has come, whose end may be far.
    pub(super) fn begins(&self) {
        self.health.lock().allowance.begun();
    }

    /// Notes that it has served a request with a response that came in parts.
    pub(super) fn ends(&self) {
        self.health.lock().allowance.ended();
        self.served.notify_waiters();
    }

    /// Whether it has served nothing for so long that it gets requests only now and then.
    pub(super) fn is_left(&self) -> bool {
        let now = self.created.elapsed();
        self.health.lock().allowance.pause(now) > WAIT_MAX
    }

    /// Marks it as unreachable. Returns the interval for probes, unless it is being probed.
    pub(super) fn lose(&self) -> Option<Duration> {
        let mut health = self.health.lock();
        match std::mem::replace(&mut health.reach, Reachability::Lost) {
            Reachability::Good => Some(PROBE_INTERVAL),
            Reachability::Found => Some(PROBE_INTERVAL_MAX),
            Reachability::Lost => None,
        }
    }

    /// Marks it as found by a probe.
    pub(super) fn find(&self) {
        let mut health = self.health.lock();
        (health.reach, health.rests_until) = (Reachability::Found, None);
    }

    /// Marks it as reachable after an accepted request. Ignored while it is unreachable: that request was sent before.
    pub(super) fn accept(&self) {
        let mut health = self.health.lock();
        if health.reach == Reachability::Found {
            health.reach = Reachability::Good;
            tracing::info!("supplier {} serves requests again", self.account);
        }
    }

    pub(super) fn is_lost(&self) -> bool {
        self.health.lock().reach == Reachability::Lost
    }

    /// Whether it has accepted no request since it was unreachable.
    pub(super) fn was_lost(&self) -> bool {
        self.health.lock().reach != Reachability::Good
    }
}

impl PendingRequest<'_> {
    /// Resets the failures after a valid answer.
    pub(super) fn answered(&self) {
        let time = self.begin.elapsed().as_secs_f64();
        let mut health = self.supplier.health.lock();
        health.answer_time += NEWEST * (time - health.answer_time);
        (health.failures, health.rests_until) = (0, None);
    }
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        self.supplier.under_way.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Weighted random choice. Entries without a weight are used only if there are no others.
pub(super) fn choose<T>(all: Vec<(Option<f64>, T)>) -> Option<T> {
    let sum: f64 = all.iter().filter_map(|(weight, _)| *weight).sum();
    let mut left = rand::random::<f64>() * sum;
    let is_chosen = |weight: Option<f64>| {
        left -= weight.unwrap_or_default();
        weight.is_some() && left <= 0.0
    };
    let place = all.iter().map(|(weight, _)| *weight).position(is_chosen);
    let place = place.or_else(|| all.iter().rposition(|(weight, _)| weight.is_some()));
    let mut all = all;
    (!all.is_empty()).then(|| all.swap_remove(place.unwrap_or_default()).1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_supplier_that_fails_rests_longer_each_time_until_it_answers() {
        let supplier = Supplier::new(Account([1; 32]));
        for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
            supplier.failed();
            assert_eq!(supplier.weight(), None);
            tokio::time::advance(Duration::from_millis(1000 * seconds - 1)).await;
            assert_eq!(supplier.weight(), None, "{seconds}");
            tokio::time::advance(Duration::from_millis(1)).await;
            assert!(supplier.weight().is_some(), "{seconds}");
        }
        supplier.ask().answered();
        supplier.failed();
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(supplier.weight().is_some());
    }

    #[test]
    fn a_lost_supplier_is_looked_for_once_and_less_often_if_it_serves_nothing_when_found() {
        let supplier = Supplier::new(Account([1; 32]));
        assert_eq!(supplier.lose(), Some(PROBE_INTERVAL));
        assert_eq!(supplier.lose(), None, "somebody looks for it");
        supplier.accept(); // what was under way
        assert!(supplier.is_lost());
        assert_eq!(supplier.lose(), None, "somebody still looks for it");
        supplier.find();
        assert!(!supplier.is_lost() && supplier.was_lost());
        assert_eq!(supplier.lose(), Some(PROBE_INTERVAL_MAX));
        supplier.find();
        supplier.accept();
        assert!(!supplier.was_lost());
        assert_eq!(supplier.lose(), Some(PROBE_INTERVAL));
    }

    #[tokio::test(start_paused = true)]
    async fn fast_suppliers_that_have_little_to_do_get_more() {
        let [fast, slow] = [1, 2].map(|number| Supplier::new(Account([number; 32])));
        for _ in 0..50 {
            let asking = slow.ask();
            tokio::time::advance(Duration::from_millis(50)).await;
            asking.answered();
            fast.ask().answered();
        }
        assert!(fast.weight() > slow.weight());
        let under_way: Vec<_> = (0..100).map(|_| fast.ask()).collect();
        assert!(fast.weight() < slow.weight());
        drop(under_way);
        assert!(fast.weight() > slow.weight());
    }

    #[test]
    fn the_choice_follows_the_weights() {
        let mut chosen = [0; 3];
        for _ in 0..3000 {
            let all = vec![(Some(1.0), 0), (None, 1), (Some(3.0), 2)];
            chosen[choose(all).unwrap()] += 1;
        }
        assert_eq!(chosen[1], 0);
        assert!(chosen[0] > 300 && chosen[2] > 2 * chosen[0], "{chosen:?}");
        assert_eq!(choose(vec![(None, 5)]), Some(5), "better than nobody");
        assert_eq!(choose::<u8>(Vec::new()), None);
    }
}
