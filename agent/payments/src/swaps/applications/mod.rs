//! A [`Watcher`] that spans all of an agent's ordering channels. It stores multi-ledger channels in the same way as
//! guarded swap channels, and passes other payment channels to the watcher for their ordering channel.

mod events;
mod messages;

use std::cmp::Ordering;

use async_trait::async_trait;
use futures::StreamExt as _;
use hoist_futures::hoist_futures;
use tokio_util::sync::CancellationToken;

use super::Swaps;
use super::guarding::is_complete;
use crate::watch::relay::{self, Relay};
use crate::watch::{
    AdjudicatorEvent, AdjudicatorSub, MultiLedgerState, PaymentChannelId, PublishError, Publisher,
    SignedState, StatesPub, Transaction, WatchError, Watcher, local,
};
use crate::wire::swaps::Watched;
pub use events::MultiLedgerEvent;
use state::fold::{Writes, key};
use state::modules::settlement::states::canonical;
use state::modules::swap_channel::{Agreement, PERMIT};
use state::store::Store;
use state::wire::settlement::Part;

/// Key prefix of client cursors.
const CURSORS: &[u8] = b"multi-ledger cursor/";

type Handles = (StatesPub, AdjudicatorSub);

/// Watches channels on behalf of applications, including multi-ledger channels. Cheap to clone.
#[derive(Clone)]
pub struct MultiLedgerWatcher(Swaps);

impl Swaps {
    /// Returns the watcher for applications. Its clients cannot see or stop watching the member's own swap channels or
    /// the swap channels that it guards.
    pub fn watcher(&self) -> MultiLedgerWatcher {
        MultiLedgerWatcher(self.clone())
    }
}

impl MultiLedgerWatcher {
    /// Whether `id` is a watched multi-ledger channel.
    pub fn is_watching(&self, id: &PaymentChannelId) -> bool {
        self.record(id).is_some()
    }

    /// Returns all watched multi-ledger channels with their newest states, ordered by ID.
    pub fn list(&self) -> Vec<(PaymentChannelId, MultiLedgerState)> {
        let all = self.0.all_watched().into_iter();
        let of_applications = all.filter(|((_, account), _)| account.is_none());
        let states = of_applications.filter_map(|((id, _), (_, watched))| {
            let state = MultiLedgerState {
                params: canonical(&watched.params)?,
                state: watched.newest,
                permit: watched.permit,
            };
            Some((id, state))
        });
        states.collect()
    }

    /// Stores a complete state of a multi-ledger channel if both ledgers would still accept the state. Otherwise the
    /// state is not stored, because it might reach only one ledger. The check is repeated after the write, so a state
    /// can be stored despite an error.
    pub async fn publish(
        &self,
        ct: CancellationToken,
        id: PaymentChannelId,
        state: Transaction,
    ) -> Result<(), PublishError> {
        let watcher = self.clone();
        let published = self.complete(ct, async move { watcher.store_state(&id, state).await });
        published.await.unwrap_or(Err(PublishError::Cancelled))
    }

    async fn store_state(&self, id: &PaymentChannelId, state: Transaction) -> Result<(), PublishError> {
        let failed = |error: &dyn std::error::Error| PublishError::Failed(error.to_string());
        let (agreement, _) = self.record_before(id, &state)?;
        if !is_complete(&agreement, &state) {
            return Err(PublishError::NotComplete);
        }
        self.0
            .confirm_soon(&agreement, &state)
            .await
            .map_err(|error| failed(&error))?;
        let _turn = self.0.0.turn.lock().await;
        // Check again after each wait, because a full disk may have delayed the write beyond the dispute window.
        let confirm = || {
            self.0
                .confirm(&agreement, Some(&state))
                .map_err(|error| failed(&error))
        };
        confirm()?;
        let watched = Watched {
            newest: Some(state.clone()),
            ..self.record_before(id, &state)?.1
        };
        let stored = self.0.store_newer(&agreement, String::new(), None, watched).await;
        stored.map_err(|error| failed(&error))?;
        confirm()
    }

    /// Returns the stored record that `state` supersedes or duplicates.
    fn record_before(
        &self,
        id: &PaymentChannelId,
        state: &Transaction,
    ) -> Result<(Agreement, Watched), PublishError> {
        let (agreement, kept) = self.record(id).ok_or(PublishError::Closed)?;
        let version = agreement
            .read_state(state)
            .ok_or(PublishError::NotComplete)?
            .version;
        let is_same = kept.newest.as_ref().is_some_and(|kept| kept.body == state.body);
        match version.cmp(&agreement.state_or_first(kept.newest.as_ref()).version) {
            Ordering::Less => Err(PublishError::Stale),
            Ordering::Equal if !is_same => Err(PublishError::Conflict),
            _ => Ok((agreement, kept)),
        }
    }

    fn record(&self, id: &PaymentChannelId) -> Option<(Agreement, Watched)> {
        self.0.watched(&(id.clone(), None))
    }

    /// Runs `work` to completion even if the caller cancels, so that memory and disk agree. Returns `None` if the
    /// caller has cancelled.
    async fn complete<T: Send + 'static>(
        &self,
        ct: CancellationToken,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let done = ct.run_until_cancelled(self.0.detached(async { Ok(work.await) }));
        done.await?.ok()
    }

    async fn start(self, first: MultiLedgerState) -> Result<Handles, WatchError> {
        let failed = |error: &dyn std::error::Error| WatchError::Failed(error.to_string());
        let agreement = check(&first).ok_or(WatchError::NotComplete)?;
        if self.0.ledgers_of(&agreement).iter().any(Option::is_none) {
            return Err(WatchError::MultiLedger);
        }
        if let Some(state) = first.state.as_ref().filter(|_| !self.is_watching(agreement.id())) {
            self.0
                .confirm_soon(&agreement, state)
                .await
                .map_err(|error| failed(&error))?;
        }
        let _turn = self.0.0.turn.lock().await;
        if self.is_watching(agreement.id()) {
            return Err(WatchError::AlreadyWatching);
        }
        if self
            .0
            .follow(agreement.id())
            .is_ok_and(|own| !own.borrow().channel.is_adopted())
        {
            return Err(WatchError::owned_by_agent(agreement.id()));
        }
        self.delete_cursor(agreement.id()).await?;
        let watched = Watched {
            params: agreement.body().clone(),
            newest: first.state,
            permit: first.permit,
        };
        let stored = self.0.store_newer(&agreement, String::new(), None, watched).await;
        stored.map_err(|error| failed(&error))?;
        self.handles(agreement.id())
    }

    async fn stop(self, id: PaymentChannelId) -> Result<(), WatchError> {
        let _turn = self.0.0.turn.lock().await;
        let (agreement, _) = self.record(&id).ok_or(WatchError::Unknown)?;
        // Cancel the handles first, or the client would treat the end of the event stream as an error.
        if let Some(handles) = self.0.0.handles.lock().remove(&id) {
            handles.cancel();
        }
        self.0.set_watched(&agreement, None, None).await?;
        self.delete_cursor(&id).await
    }

    /// Returns the store that holds the cursors, which belongs to the agent's first ordering channel.
    fn cursors(&self) -> &Store {
        &self.0.0.ledgers[0].payments.0.store
    }

    async fn delete_cursor(&self, id: &PaymentChannelId) -> Result<(), WatchError> {
        Ok(self
            .cursors()
            .write(Writes::from([(key(&[CURSORS, id]), None)]))
            .await?)
    }

    /// Creates new handles for the client, replacing its earlier ones.
    fn handles(&self, id: &PaymentChannelId) -> Result<Handles, WatchError> {
        let (record, over) = (key(&[CURSORS, id]), CancellationToken::new());
        let cursor = relay::cursor(self.cursors(), &record)?;
        if let Some(earlier) = self.0.0.handles.lock().insert(id.clone(), over.clone()) {
            earlier.cancel();
        }
        let events = self.events(id.clone(), cursor.next, true);
        let reports =
            events.map(|found| (AdjudicatorEvent::from_wire(found.number, found.event), found.late));
        let relay = Relay::new(
            self.cursors().clone(),
            record,
            cursor,
            reports.boxed(),
            over.clone(),
        );
        let (watcher, id) = (self.clone(), id.clone());
        Ok((
            StatesPub::new(PublishHandle { watcher, id, over }),
            relay.into_sub(),
        ))
    }

    /// Returns the watcher for the ordering channel that is specified in a payment channel's params.
    fn watcher_for(&self, state: &SignedState) -> Result<local::Watcher, WatchError> {
        let ledger = self
            .0
            .0
            .ledgers
            .iter()
            .find(|ledger| state.params.channel == ledger.tag().0[..]);
        Ok(ledger
            .ok_or(WatchError::MultiLedger)?
            .payments
            .watcher_for_applications())
    }

    /// Returns the watcher that is watching the payment channel or sub-channel `id`.
    async fn watcher_of(&self, id: &PaymentChannelId) -> Result<local::Watcher, WatchError> {
        for ledger in &self.0.0.ledgers {
            let watcher = ledger.payments.watcher_for_applications();
            if watcher.record(id).await.is_some() {
                return Ok(watcher);
            }
        }
        Err(WatchError::Unknown)
    }
}

/// Returns the agreement, or `None` if the params, the state or the permit are invalid.
fn check(first: &MultiLedgerState) -> Option<Agreement> {
    let agreement = first.agreement()?;
    let is_permit = first.permit.is_empty()
        || agreement.is_signed_by(Part::Leader, PERMIT, agreement.id(), &first.permit);
    (is_permit && first.state.iter().all(|state| is_complete(&agreement, state))).then_some(agreement)
}

#[async_trait]
#[hoist_futures]
impl Watcher for MultiLedgerWatcher {
    async fn start_watching_ledger_channel(
        &self,
        ct: CancellationToken,
        state: SignedState,
    ) -> Result<Handles, WatchError> {
        self.watcher_for(&state)?
            .start_watching_ledger_channel(ct, state)
            .await
    }

    async fn start_watching_multi_ledger_channel(
        &self,
        ct: CancellationToken,
        state: MultiLedgerState,
    ) -> Result<Handles, WatchError> {
        let started = self.complete(ct, self.clone().start(state));
        started.await.unwrap_or(Err(WatchError::Cancelled))
    }

    async fn start_watching_sub_channel(
        &self,
        ct: CancellationToken,
        parent: PaymentChannelId,
        state: SignedState,
    ) -> Result<Handles, WatchError> {
        self.watcher_for(&state)?
            .start_watching_sub_channel(ct, parent, state)
            .await
    }

    async fn stop_watching(&self, ct: CancellationToken, id: PaymentChannelId) -> Result<(), WatchError> {
        if !self.is_watching(&id) {
            return self.watcher_of(&id).await?.stop_watching(ct, id).await;
        }
        let stopped = self.complete(ct, self.clone().stop(id));
        stopped.await.unwrap_or(Err(WatchError::Cancelled))
    }

    async fn resume(&self, ct: CancellationToken, id: PaymentChannelId) -> Result<Handles, WatchError> {
        if !self.is_watching(&id) {
            return self.watcher_of(&id).await?.resume(ct, id).await;
        }
        self.handles(&id)
    }
}

struct PublishHandle {
    watcher: MultiLedgerWatcher,
    id: PaymentChannelId,
    /// Cancelled when this handle is closed.
    over: CancellationToken,
}

#[async_trait]
#[hoist_futures]
impl Publisher for PublishHandle {
    async fn publish(&self, ct: CancellationToken, state: Transaction) -> Result<(), PublishError> {
        if self.over.is_cancelled() {
            return Err(PublishError::Closed);
        }
        self.watcher.publish(ct, self.id.clone(), state).await
    }

    /// Multi-ledger channels have no hash locks.
    async fn preimage(&self, _ct: CancellationToken, _preimage: [u8; 32]) -> Result<(), PublishError> {
        Err(PublishError::NotComplete)
    }
}
