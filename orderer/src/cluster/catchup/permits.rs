//! Limits the streams of blocks that all channels of this node have at one source.
//!
//! By default, a Fabric orderer has 100 such streams for all its peers, clients and followers. Ordain has no such limit.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use sdk::connection::Connection;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

/// The streams of each kind. Together they take a quarter of Fabric's default limit.
pub(crate) const STREAMS_MAX: usize = 8;

/// Each kind has its own permits, so that no request waits for a much longer one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StreamKind {
    Single,
    Range,
    /// Stays open, so a channel polls instead of waiting for a permit.
    Tail,
}

/// Allows one stream until it is dropped.
#[derive(Debug)]
pub(super) struct Permit {
    _counted: Option<OwnedSemaphorePermit>,
}

#[derive(Debug, Default)]
pub(super) struct Permits(Mutex<BTreeMap<(String, StreamKind), Arc<Semaphore>>>);

impl Permits {
    /// Waits for a permit for the source at `address`. Returns `None` only for a tail. Polls `is_unlimited` only if all
    /// permits are taken.
    pub(super) async fn acquire(
        &self,
        address: String,
        kind: StreamKind,
        is_unlimited: impl Future<Output = bool>,
    ) -> Option<Permit> {
        let semaphore = self.semaphore(address, kind);
        let counted = match Arc::clone(&semaphore).try_acquire_owned() {
            Ok(counted) => Some(counted),
            Err(_) if is_unlimited.await => None,
            Err(_) if kind == StreamKind::Tail => return None,
            Err(_) => semaphore.acquire_owned().await.ok(),
        };
        Some(Permit { _counted: counted })
    }

    fn semaphore(&self, address: String, kind: StreamKind) -> Arc<Semaphore> {
        let mut semaphores = self.0.lock();
        semaphores.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
        let entry = semaphores.entry((address, kind));
        Arc::clone(entry.or_insert_with(|| Arc::new(Semaphore::new(STREAMS_MAX))))
    }
}

/// Whether the node provides a service that only Ordain has.
pub(super) async fn is_ordain(connection: &Connection) -> bool {
    let service = node_api::statement::SERVICE.to_owned();
    let mut health = HealthClient::new(connection.channel());
    let response = health.check(HealthCheckRequest { service }).await;
    response.is_ok_and(|response| response.get_ref().status() == ServingStatus::Serving)
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures::FutureExt as _;
    use futures::future::join_all;

    use super::*;

    #[tokio::test]
    async fn only_fabric_sources_run_out_of_permits() {
        let permits = Permits::default();
        let acquire =
            |address: &str, kind, is_ordain| permits.acquire(address.to_owned(), kind, ready(is_ordain));
        let all = |kind| join_all((0..STREAMS_MAX).map(move |_| acquire("a", kind, false)));
        let (_tails, mut ranges) = (all(StreamKind::Tail).await, all(StreamKind::Range).await);
        assert!(acquire("a", StreamKind::Tail, false).await.is_none());
        assert!(acquire("a", StreamKind::Tail, true).await.is_some());
        assert!(acquire("a", StreamKind::Range, true).await.is_some());
        assert!(acquire("b", StreamKind::Tail, false).await.is_some());

        let mut waiting = Box::pin(acquire("a", StreamKind::Range, false));
        assert!((&mut waiting).now_or_never().is_none());
        ranges.pop();
        assert!(waiting.await.is_some());
    }
}
