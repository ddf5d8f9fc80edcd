//! Handles for publishing states, and calls that run to completion even if cancelled.

use async_trait::async_trait;
use hoist_futures::hoist_futures;
use tokio_util::sync::CancellationToken;

use super::confirm::Undefended;
use super::family::Family;
use super::{APPLICATIONS, Watcher};
use crate::watch::{PaymentChannelId, PublishError, Publisher, Transaction};
use state::wire::settlement::{Params, ShownSub};

/// Runs `work` to completion, and waits for it until the caller cancels.
pub(super) async fn complete<T: Send + 'static>(
    ct: CancellationToken,
    work: impl Future<Output = T> + Send + 'static,
    cancelled: T,
) -> T {
    if ct.is_cancelled() {
        return cancelled;
    }
    let work = tokio::spawn(work);
    match ct.run_until_cancelled(work).await {
        Some(Ok(done)) => done,
        Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        _ => cancelled,
    }
}

impl Watcher {
    /// Adopts complete states from the local member, without waiting for the disk or for a pending write. The member
    /// verifies the signatures, stores the states, and republishes them after a restart.
    pub(crate) fn publish_own(
        &self,
        id: &PaymentChannelId,
        ledger: Option<&Transaction>,
        subs: &[ShownSub],
    ) -> Result<(), PublishError> {
        let slots = &self.shared.slots;
        let at = slots.family_of(id, &self.owner);
        let family = slots.family(&at).ok_or(PublishError::Closed)?;
        let mut family = family.lock();
        let was_quiet = family.is_quiet();
        let published = ledger.map_or(Ok(false), |ledger| family.publish_checked(ledger.clone()));
        if !subs.is_empty() {
            for shown in subs {
                family.publish_checked_sub(shown);
            }
            slots.note_subs(&at, &[], &family.watched());
        }
        if !(was_quiet && family.is_quiet()) {
            slots.note_change(&at);
        }
        published.map(drop)
    }

    /// Changes and stores the entry of `id`. `change` returns whether there is anything to store. Returns the payment channel's
    /// params.
    async fn change(
        &self,
        id: &PaymentChannelId,
        ends: &CancellationToken,
        change: impl FnOnce(&mut Family) -> Result<bool, PublishError>,
    ) -> Result<Params, PublishError> {
        let shared = &self.shared;
        let at = shared.slots.family_of(id, &self.owner);
        let mut entered = shared.slots.enter(&at).await;
        let entry = entered.as_mut().filter(|entry| entry.running.contains_key(id));
        let entry = entry
            .filter(|_| !ends.is_cancelled())
            .ok_or(PublishError::Closed)?;
        let mut family = entry.family.lock().clone();
        let params = family.record().params.clone().unwrap_or_default();
        if change(&mut family)? {
            self.store(&at, &family, None).await?;
            entry.family.lock().replace(family);
            shared.slots.note_change(&at);
        }
        Ok(params)
    }
}

/// A client's handle for publishing states.
pub(super) struct PublishHandle {
    pub(super) watcher: Watcher,
    pub(super) id: PaymentChannelId,
    /// Cancelled when this handle is closed.
    pub(super) ends: CancellationToken,
}

impl PublishHandle {
    /// Completes a change even if the caller cancels.
    async fn change(
        &self,
        ct: CancellationToken,
        change: impl FnOnce(&mut Family) -> Result<bool, PublishError> + Send + 'static,
    ) -> Result<Params, PublishError> {
        let (watcher, id, ends) = (self.watcher.clone(), self.id.clone(), self.ends.clone());
        let work = async move { watcher.change(&id, &ends, change).await };
        complete(ct, work, Err(PublishError::Cancelled)).await
    }
}

#[async_trait]
#[hoist_futures]
impl Publisher for PublishHandle {
    async fn publish(&self, ct: CancellationToken, state: Transaction) -> Result<(), PublishError> {
        let id = self.id.clone();
        let params = self
            .change(ct.clone(), move |family| family.publish(&id, state))
            .await?;
        match &self.watcher.confirmer {
            // A member's agent checks the opening itself.
            Some(confirmer) if *self.watcher.owner == *APPLICATIONS => {
                confirmed(&ct, confirmer.confirm_funded_state(&params)).await
            }
            Some(confirmer) => confirmed(&ct, confirmer.confirm_state(&params)).await,
            None => Ok(()),
        }
    }

    async fn preimage(&self, ct: CancellationToken, preimage: [u8; 32]) -> Result<(), PublishError> {
        let params = self
            .change(ct.clone(), move |family| Ok(family.add_preimage(preimage)))
            .await?;
        match &self.watcher.confirmer {
            Some(confirmer) => confirmed(&ct, confirmer.pass_gate(params.window)).await,
            None => Ok(()),
        }
    }
}

async fn confirmed(
    ct: &CancellationToken,
    confirming: impl Future<Output = Result<(), Undefended>>,
) -> Result<(), PublishError> {
    let confirmed = ct
        .run_until_cancelled(confirming)
        .await
        .ok_or(PublishError::Cancelled)?;
    confirmed.map_err(|reason| PublishError::Failed(reason.to_string()))
}
