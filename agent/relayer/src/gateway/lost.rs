//! Unreachable suppliers. They get no requests until a probe succeeds.
//!
//! A probe is an unsigned request, which a supplier refuses and cannot claim.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use http::{Method, Request, Uri};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Shared;
use super::supplier::Supplier;
use crate::web::body::whole;

/// Probe timeout, long enough for a long-distance TLS handshake.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

impl Shared {
    /// Marks a supplier as unreachable and starts to probe it in the background.
    pub(super) fn lose(self: &Arc<Self>, supplier: &Arc<Supplier>, why: &dyn std::fmt::Display) {
        let was_lost = supplier.was_lost();
        let Some(delay) = supplier.lose() else {
            return;
        };
        if !was_lost {
            tracing::warn!(
                "supplier {} is unreachable and will receive no requests until it recovers: {why}",
                supplier.account
            );
        }
        let probing = Arc::clone(self).probe_until_reachable(Arc::clone(supplier), delay);
        self.tasks.spawn(probing);
    }

    /// Probes the supplier until it responds or all its sessions have ended.
    async fn probe_until_reachable(self: Arc<Self>, supplier: Arc<Supplier>, delay: Duration) {
        let probing = async {
            sleep(delay).await;
            while self.is_needed(&supplier) && !self.can_reach(&supplier).await {
                sleep(delay).await;
            }
        };
        if self.over.run_until_cancelled(probing).await.is_some() {
            supplier.find();
            self.sessions.send_modify(|_| {}); // requests waiting for a session can now use this supplier
        }
    }

    fn is_needed(&self, supplier: &Supplier) -> bool {
        let lanes = self.live_suppliers();
        lanes.iter().any(|lane| lane.supplier.account == supplier.account)
    }

    /// Whether the supplier's address returns any response.
    async fn can_reach(&self, supplier: &Supplier) -> bool {
        let uri = supplier.base().and_then(|base| base.join(&Uri::from_static("/")));
        let Some(uri) = uri else {
            return false;
        };
        let mut request = Request::new(whole(Bytes::new()));
        *request.method_mut() = Method::HEAD;
        *request.uri_mut() = uri;
        let is_sent = CancellationToken::new();
        is_sent.cancel();
        let responded = timeout(PROBE_TIMEOUT, self.caller.call(request, &is_sent)).await;
        matches!(responded, Ok(Ok(_)))
    }

    /// Whether an open session has an unreachable supplier.
    pub(super) fn is_anyone_lost(&self) -> bool {
        self.live_suppliers().iter().any(|lane| lane.supplier.is_lost())
    }

    /// Probes the suppliers and returns those that respond. The others are paused.
    pub(super) async fn reachable(&self, suppliers: Vec<Arc<Supplier>>) -> Vec<Arc<Supplier>> {
        let probes = suppliers.into_iter().map(|supplier| async move {
            let exists = self.can_reach(&supplier).await;
            if !exists {
                supplier.failed();
            }
            exists.then_some(supplier)
        });
        let probes: Vec<_> = probes.collect();
        join_all(probes).await.into_iter().flatten().collect()
    }
}
