//! Suppliers and their response statistics.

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

/// Initial response time of a new supplier, in seconds.
const INITIAL_RESPONSE_TIME: f64 = 0.01;
/// Lower bound on the response time, so that nearby suppliers share the load.
const RESPONSE_TIME_MIN: f64 = 0.001;
/// Weight of the latest response in the moving average.
const NEWEST: f64 = 0.2;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(1));
/// Interval between probes of an unreachable supplier.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Probe interval for a supplier that responds to probes but serves no requests. The interval is longer because each
/// successful probe is followed by a signed request that the supplier can claim.
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// While a supplier is throttled for longer than this, requests go to other suppliers.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// A supplier, shared by all sessions.
pub(super) struct Supplier {
    pub(super) account: Account,
    base: ArcSwapOption<Base>,
    in_flight: AtomicU32,
    is_distrusted: AtomicBool,
    health: Mutex<Health>,
    /// The reference time from which the signing allowance is measured.
    created: Instant,
    /// Wakes requests that are waiting for a backoff to end.
    served: Notify,
}

struct Health {
    /// Average response time in seconds.
    response_time: f64,
    /// Failures since the last valid response.
    failures: u32,
    paused_until: Option<Instant>,
    reach: Reachability,
    allowance: SigningAllowance,
}

/// Whether a supplier is reachable.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reachability {
    /// Not known to be unreachable.
    Good,
    /// Unreachable. The supplier is probed and receives no requests.
    Lost,
    /// The supplier responded to a probe but has not accepted a request since.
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
            in_flight: AtomicU32::new(0),
            is_distrusted: AtomicBool::new(false),
            health: Mutex::new(Health {
                response_time: INITIAL_RESPONSE_TIME,
                failures: 0,
                paused_until: None,
                reach: Reachability::Good,
                allowance: SigningAllowance::default(),
            }),
            created: Instant::now(),
            served: Notify::new(),
        }
    }

    /// Returns the address from the supplier's latest offer.
    pub(super) fn base(&self) -> Option<Arc<Base>> {
        self.base.load_full()
    }

    /// Sets the address. `None` means that the supplier must not be called.
    pub(super) fn set_base(&self, base: Option<Base>) {
        self.base.store(base.map(Arc::new));
    }

    /// Counts a pending request.
    pub(super) fn begin_request(&self) -> PendingRequest<'_> {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        PendingRequest {
            supplier: self,
            begin: Instant::now(),
        }
    }

    /// Returns the load-balancing weight, based on response time and pending requests, or `None` while the supplier is
    /// paused.
    pub(super) fn weight(&self) -> Option<f64> {
        let health = self.health.lock();
        let is_paused = health.paused_until.is_some_and(|until| Instant::now() < until);
        let waiting = f64::from(self.in_flight.load(Ordering::Relaxed) + 1);
        (!is_paused).then(|| 1.0 / (waiting * health.response_time.max(RESPONSE_TIME_MIN)))
    }

    /// Excludes the supplier from further sessions because of an unsigned response.
    pub(super) fn distrust(&self) {
        self.is_distrusted.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_trusted(&self) -> bool {
        !self.is_distrusted.load(Ordering::Relaxed)
    }

    /// Pauses the supplier after a failure.
    pub(super) fn failed(&self) {
        let mut health = self.health.lock();
        health.failures = health.failures.saturating_add(1);
        health.paused_until = Some(Instant::now() + BACKOFF.pause_after(health.failures));
    }

    /// Waits until the allowance permits signing a request, which the supplier could claim without serving it. Returns
    /// `false` if the wait would be too long.
    pub(super) async fn may_sign(&self, until: Instant) -> bool {
        loop {
            let served = self.served.notified();
            match self.sign() {
                Ok(()) => return true,
                Err(delay) if delay > WAIT_MAX || Instant::now() >= until => return false,
                Err(delay) => tokio::select! {
                    () = served => {}
                    () = sleep(delay) => {}
                },
            }
        }
    }

    /// Counts a request that is about to be signed, or returns the time to wait first.
    fn sign(&self) -> Result<(), Duration> {
        let (now, mut health) = (self.created.elapsed(), self.health.lock());
        if health.allowance.sign(now) {
            return Ok(());
        }
        Err(health.allowance.pause(now))
    }

    /// Counts a signed request that the supplier refused or did not respond to.
    pub(super) fn refused(&self) {
        let now = self.created.elapsed();
        self.health.lock().allowance.refused(now);
    }

    /// Records that a signed request did not reach the supplier.
    pub(super) fn unsent(&self) {
        self.health.lock().allowance.unsent();
    }

    /// Records that the supplier served a request.
    pub(super) fn serves(&self) {
        self.health.lock().allowance.served();
        self.served.notify_waiters();
    }

    /// Records the start of a streamed response, which may last a long time.
    pub(super) fn begins(&self) {
        self.health.lock().allowance.begun();
    }

    /// Records the successful end of a streamed response.
    pub(super) fn ends(&self) {
        self.health.lock().allowance.ended();
        self.served.notify_waiters();
    }

    /// Whether the supplier has served nothing for so long that it receives only occasional requests.
    pub(super) fn is_left(&self) -> bool {
        let now = self.created.elapsed();
        self.health.lock().allowance.pause(now) > WAIT_MAX
    }

    /// Marks the supplier as unreachable. Returns the probe interval, or `None` if it is already being probed.
    pub(super) fn lose(&self) -> Option<Duration> {
        let mut health = self.health.lock();
        match std::mem::replace(&mut health.reach, Reachability::Lost) {
            Reachability::Good => Some(PROBE_INTERVAL),
            Reachability::Found => Some(PROBE_INTERVAL_MAX),
            Reachability::Lost => None,
        }
    }

    /// Records a successful probe.
    pub(super) fn find(&self) {
        let mut health = self.health.lock();
        (health.reach, health.paused_until) = (Reachability::Found, None);
    }

    /// Marks the supplier as reachable after it accepts a request. Has no effect while the supplier is marked
    /// unreachable, because the request was sent before the failure.
    pub(super) fn accept(&self) {
        let mut health = self.health.lock();
        if health.reach == Reachability::Found {
            health.reach = Reachability::Good;
            tracing::info!("supplier {} is serving requests again", self.account);
        }
    }

    pub(super) fn is_lost(&self) -> bool {
        self.health.lock().reach == Reachability::Lost
    }

    /// Whether the supplier has accepted no request since it became unreachable.
    pub(super) fn was_lost(&self) -> bool {
        self.health.lock().reach != Reachability::Good
    }
}

impl PendingRequest<'_> {
    /// Resets the failure count after a valid response.
    pub(super) fn record_success(&self) {
        let time = self.begin.elapsed().as_secs_f64();
        let mut health = self.supplier.health.lock();
        health.response_time += NEWEST * (time - health.response_time);
        (health.failures, health.paused_until) = (0, None);
    }
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        self.supplier.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Chooses an entry at random according to its weight. Entries without a weight are used only if there are no others.
pub(super) fn choose<T>(all: Vec<(Option<f64>, T)>) -> Option<T> {
    let sum: f64 = all.iter().filter_map(|(weight, _)| *weight).sum();
    let mut left = rand::random::<f64>() * sum;
    let is_chosen = |weight: Option<f64>| {
        left -= weight.unwrap_or_default();
        weight.is_some() && left <= 0.0
    };
    let index = all.iter().map(|(weight, _)| *weight).position(is_chosen);
    let index = index.or_else(|| all.iter().rposition(|(weight, _)| weight.is_some()));
    let mut all = all;
    (!all.is_empty()).then(|| all.swap_remove(index.unwrap_or_default()).1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn backoff_grows_until_the_supplier_responds() {
        let supplier = Supplier::new(Account([1; 32]));
        for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
            supplier.failed();
            assert_eq!(supplier.weight(), None);
            tokio::time::advance(Duration::from_millis(1000 * seconds - 1)).await;
            assert_eq!(supplier.weight(), None, "{seconds}");
            tokio::time::advance(Duration::from_millis(1)).await;
            assert!(supplier.weight().is_some(), "{seconds}");
        }
        supplier.begin_request().record_success();
        supplier.failed();
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(supplier.weight().is_some());
    }

    #[test]
    fn unreachable_supplier_is_probed_less_often_after_a_relapse() {
        let supplier = Supplier::new(Account([1; 32]));
        assert_eq!(supplier.lose(), Some(PROBE_INTERVAL));
        assert_eq!(supplier.lose(), None, "a lookup is running");
        supplier.accept(); // a request that was already in flight
        assert!(supplier.is_lost());
        assert_eq!(supplier.lose(), None, "the lookup is still running");
        supplier.find();
        assert!(!supplier.is_lost() && supplier.was_lost());
        assert_eq!(supplier.lose(), Some(PROBE_INTERVAL_MAX));
        supplier.find();
        supplier.accept();
        assert!(!supplier.was_lost());
        assert_eq!(supplier.lose(), Some(PROBE_INTERVAL));
    }

    #[tokio::test(start_paused = true)]
    async fn fast_idle_suppliers_get_higher_weights() {
        let [fast, slow] = [1, 2].map(|number| Supplier::new(Account([number; 32])));
        for _ in 0..50 {
            let asking = slow.begin_request();
            tokio::time::advance(Duration::from_millis(50)).await;
            asking.record_success();
            fast.begin_request().record_success();
        }
        assert!(fast.weight() > slow.weight());
        let in_flight: Vec<_> = (0..100).map(|_| fast.begin_request()).collect();
        assert!(fast.weight() < slow.weight());
        drop(in_flight);
        assert!(fast.weight() > slow.weight());
    }

    #[test]
    fn choice_follows_the_weights() {
        let mut chosen = [0; 3];
        for _ in 0..3000 {
            let all = vec![(Some(1.0), 0), (None, 1), (Some(3.0), 2)];
            chosen[choose(all).unwrap()] += 1;
        }
        assert_eq!(chosen[1], 0);
        assert!(chosen[0] > 300 && chosen[2] > 2 * chosen[0], "{chosen:?}");
        assert_eq!(choose(vec![(None, 5)]), Some(5), "used as a last resort");
        assert_eq!(choose::<u8>(Vec::new()), None);
    }
}
