//! Remembers the listeners that neither accept nor refuse a connection, so that a command waits for each only once.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use sdk::connection::Target;
use sdk::participation::AdminClient;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// Shorter than the SDK's timeout for a connection, whose error would count as a response.
const TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Clone)]
struct Probe {
    deadline: Instant,
    has_responded: watch::Receiver<bool>,
}

fn probes() -> MutexGuard<'static, BTreeMap<String, Probe>> {
    static PROBES: Mutex<BTreeMap<String, Probe>> = Mutex::new(BTreeMap::new());
    PROBES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether [`detect`] has waited in vain for this address of a node, or URL of an admin listener.
pub(crate) fn is_silent(listener: &str) -> bool {
    let is_overdue = |probe: &Probe| !*probe.has_responded.borrow() && probe.deadline <= Instant::now();
    probes().get(listener).is_some_and(is_overdue)
}

/// Waits until each listener has responded, or is known to be silent.
pub(crate) async fn detect(nodes: Vec<Target>, admins: Vec<AdminClient>) {
    let nodes = nodes.into_iter().map(|node| {
        wait_once(node.address.to_string(), node, |node| async move {
            drop(node.connect().await);
        })
    });
    let admins = admins.into_iter().map(|admin| {
        wait_once(admin.url().to_owned(), admin, |admin| async move {
            drop(admin.list().await);
        })
    });
    tokio::join!(join_all(nodes), join_all(admins));
}

/// Waits for the first response of `listener`, for at most [`TIMEOUT`] over all calls. The requests continue in the
/// background, because the node may be starting.
async fn wait_once<C, F>(listener: String, client: C, request: fn(C) -> F)
where
    C: Clone + Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let start = || {
        let (responded, has_responded) = watch::channel(false);
        tokio::spawn(async move {
            while timeout(TIMEOUT, request(client.clone())).await.is_err() {}
            responded.send_replace(true);
        });
        Probe {
            deadline: Instant::now() + TIMEOUT,
            has_responded,
        }
    };
    let mut probe = probes().entry(listener).or_insert_with(start).clone();
    let _ = timeout_at(probe.deadline, probe.has_responded.wait_for(|has| *has)).await;
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, sleep_until};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silent_listener_costs_one_wait_and_can_return() {
        let start = Instant::now();
        for _ in 0..3 {
            wait_once("late".to_owned(), start + TIMEOUT * 5, sleep_until).await;
            assert!(is_silent("late"));
        }
        assert_eq!(start.elapsed(), TIMEOUT);
        sleep(TIMEOUT * 5).await;
        assert!(!is_silent("late") && !is_silent("unknown"));
    }
}
