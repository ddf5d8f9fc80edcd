//! Tracks payments whose callers disconnected before receiving a response. These payments continue and are listed as
//! pending, so that users do not repeat them by accident.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use crate::api::v1::Payment;

/// Maximum number of listed payments. Additional payments may still be made, but are not listed.
pub(super) const PENDING_MAX: usize = 1000;

#[derive(Default)]
pub(crate) struct PendingPayments(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    next: u64,
    /// The payments with their payment channel ids, oldest first.
    payments: BTreeMap<u64, (Bytes, Payment)>,
}

impl PendingPayments {
    /// Returns the pending payments in the payment channel `id`.
    pub(super) fn in_channel(&self, id: &Bytes) -> Vec<Payment> {
        let entries = self.0.lock();
        let own = entries.payments.values().filter(|(channel, _)| channel == id);
        own.map(|(_, payment)| payment.clone()).collect()
    }

    /// Waits for `paying`. If this future is dropped first, `paying` continues in the background and `payment` is
    /// listed until it completes.
    pub(super) async fn track<T: 'static>(
        self: &Arc<Self>,
        id: Bytes,
        payment: Payment,
        paying: BoxFuture<'static, T>,
    ) -> T {
        let mut guard = DetachOnDrop {
            pending: Arc::clone(self),
            entry: Some((id, payment)),
            paying,
        };
        let outcome = (&mut guard.paying).await;
        guard.entry = None;
        outcome
    }

    fn insert(&self, entry: (Bytes, Payment)) -> Option<u64> {
        let mut entries = self.0.lock();
        if entries.payments.len() >= PENDING_MAX {
            return None;
        }
        let number = entries.next;
        entries.next += 1;
        entries.payments.insert(number, entry);
        Some(number)
    }
}

struct DetachOnDrop<T: 'static> {
    pending: Arc<PendingPayments>,
    /// `None` once the payment has completed.
    entry: Option<(Bytes, Payment)>,
    paying: BoxFuture<'static, T>,
}

impl<T: 'static> Drop for DetachOnDrop<T> {
    fn drop(&mut self) {
        let (Some(entry), Ok(runtime)) = (self.entry.take(), Handle::try_current()) else {
            return;
        };
        // A future that has panicked must not be polled again.
        if std::thread::panicking() {
            return;
        }
        let Some(number) = self.pending.insert(entry) else {
            return;
        };
        let paying = std::mem::replace(&mut self.paying, Box::pin(std::future::pending()));
        let pending = Arc::clone(&self.pending);
        runtime.spawn(async move {
            drop(paying.await);
            pending.0.lock().payments.remove(&number);
        });
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::sync::oneshot;
    use tokio::task::yield_now;

    use super::*;

    const ID: Bytes = Bytes::from_static(b"one");

    #[tokio::test]
    async fn abandoned_payment_is_listed_until_it_completes() {
        let pending = Arc::<PendingPayments>::default();
        pending.track(ID, Payment::default(), async {}.boxed()).await;
        assert_eq!(pending.in_channel(&ID), []);

        let (response, paying) = oneshot::channel::<()>();
        let call = pending.track(ID, Payment::default(), paying.boxed());
        assert!(call.now_or_never().is_none());
        assert_eq!(pending.in_channel(&ID), [Payment::default()]);
        assert_eq!(pending.in_channel(&Bytes::from_static(b"other")), []);

        response.send(()).expect("the payment is still running");
        yield_now().await;
        assert_eq!(pending.in_channel(&ID), []);
    }

    #[tokio::test]
    async fn pending_list_is_bounded() {
        let pending = Arc::<PendingPayments>::default();
        for _ in 0..=PENDING_MAX {
            let endless = std::future::pending::<()>().boxed();
            pending.track(ID, Payment::default(), endless).now_or_never();
        }
        assert_eq!(pending.in_channel(&ID).len(), PENDING_MAX);
    }
}
