//! The local watcher, which serves this agent's organisation and the other organisations that it guards.
//!
//! | key | record |
//! |---|---|
//! | `watch/{ordering channel}{payment channel}{owner}` | [`Watched`]: the newest states of a family |
//! | `event/{ordering channel}{payment channel}{owner}` | [`Cursor`]: its client's read position |
//! | `swap/{swap channel}{account}` | the newest state of a swap channel |
//!
//! Changes are durable when a call returns, and are applied in memory after the write. The exception is the local
//! member's states, which that member stores itself. A cancelled call still completes its write. No lock is held during
//! external calls, except for the first subscription.

mod confirm;
mod family;
mod follow;
mod publishing;
pub(crate) mod quota;
mod shared;
mod slots;
mod swaps;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{FutureExt as _, future};
use hoist_futures::hoist_futures;
use parking_lot::Mutex;
use tokio::task::coop::unconstrained;
use tokio_util::sync::CancellationToken;
use tokio_util::sync::DropGuard;

use super::late::{LateCheck, LateRefutation};
use super::relay::{self, Relay};
use super::{
    AdjudicatorEvent, AdjudicatorSub, EventSubscriber, PaymentChannelId, PublishError, Publisher as _,
    Registerer, SignedState, StatesPub, Transaction, WatchError,
};
use crate::wire::guard::{Cursor, Watched};
use confirm::Confirmer;
use family::Family;
use publishing::{PublishHandle, complete};
use quota::Usage;
use shared::Shared;
use slots::{Entry, LockedEntry, SEPARATOR, Slots};
use state::account::{Account, ChannelTag};
use state::replica::Replica;
use state::replica::gate::Gate;
use state::store::{Store, StoreError};
use state::wire::settlement::Params;

pub(crate) use confirm::{beats_left, pass_gate};
pub(crate) use slots::FamilyId;
pub(crate) use swaps::{GuardedId, SwapStore, read_swap_records, swap_key};

/// The owner of applications' records. It cannot collide with an organisation, because MSP IDs are never empty.
pub(crate) const APPLICATIONS: &str = "";

/// A client's publishing and subscription handles.
type Handles = (StatesPub, AdjudicatorSub);

/// Watches payment channels of one ordering channel for one organisation. Cheap to clone; its tasks stop when the last
/// handle is dropped.
#[derive(Clone)]
pub struct Watcher {
    shared: Arc<Shared>,
    owner: Arc<str>,
    /// The account of the agent's own member.
    account: Option<Account>,
    confirmer: Option<Arc<Confirmer>>,
    has_quota: bool,
    _drop_guard: Arc<DropGuard>,
}

impl Watcher {
    /// Resumes all stored payment channels of the ordering channel `channel`. Must be called within a runtime.
    pub fn open(
        store: Store,
        channel: ChannelTag,
        organisation: &str,
        events: impl EventSubscriber + 'static,
        registerer: impl Registerer + 'static,
    ) -> Result<Self, StoreError> {
        let over = CancellationToken::new();
        let usage: Arc<Usage> = Arc::default();
        let watcher = Self {
            shared: Arc::new(Shared {
                swaps: SwapStore::new(store.clone(), Arc::clone(&usage)),
                usage,
                store,
                channel,
                events: Arc::new(events),
                registerer: Arc::new(registerer),
                slots: Slots::default(),
                over: over.clone(),
            }),
            owner: Arc::from(organisation),
            account: None,
            confirmer: None,
            has_quota: false,
            _drop_guard: Arc::new(over.drop_guard()),
        };
        for (id, record) in watcher.shared.records()? {
            watcher.shared.note_size(&id, Some(&record));
            let entry = watcher.shared.start_tasks(&id, Family::load(record));
            watcher.shared.slots.put(&id, entry);
        }
        Ok(watcher)
    }

    /// Returns a handle for another organisation, which has its own set of payment channels.
    #[must_use]
    pub fn of(&self, organisation: &str) -> Self {
        Self {
            owner: Arc::from(organisation),
            ..self.clone()
        }
    }

    /// Returns a handle for one account of this organisation. Both parties may belong to the organisation, and in a
    /// shared record, one party's state would look to the other like proof of a rollback.
    pub(crate) fn of_account(&self, account: Account) -> Self {
        self.of(&format!("{}{SEPARATOR}{account}", self.owner))
    }

    /// Returns the local member's account if that member belongs to `organisation`.
    pub(crate) fn account_in(&self, organisation: &str) -> Option<Account> {
        self.account.filter(|_| *self.owner == *organisation)
    }

    pub(crate) fn swaps(&self) -> &SwapStore {
        &self.shared.swaps
    }

    /// Reserves an ID for the agent's own protocol, or releases it. Applications cannot start watching a reserved ID.
    pub(crate) fn set_reserved(&self, id: &PaymentChannelId, is_reserved: bool) {
        self.shared.slots.set_reserved(id, is_reserved);
    }

    /// Whether an application watches this payment channel, or is starting to.
    pub(crate) fn is_for_application(&self, id: &PaymentChannelId) -> bool {
        self.families_of(id)
            .iter()
            .any(|family| *family.owner == *APPLICATIONS)
    }

    /// Starts watching a stored record, unless the payment channel is already watched.
    pub(crate) async fn import(&self, id: &PaymentChannelId, record: Watched) -> Result<(), StoreError> {
        let at = self.shared.slots.family_of(id, &self.owner);
        let mut entry = self.shared.slots.enter(&at).await;
        if entry.is_none() {
            let family = Family::load(record);
            self.shared.persist(&at, Some(&family), None).await?;
            *entry = Some(self.shared.start_tasks(&at, family));
            self.shared.slots.note_change(&at);
        }
        Ok(())
    }

    /// Whether the payment channel is known to have ended.
    pub(crate) fn has_ended(&self, params: &Params) -> bool {
        self.confirmer
            .as_ref()
            .is_some_and(|confirmer| confirmer.has_ended(params))
    }

    /// Sets the local member's account, so that guarded members of the same organisation cannot use the local member's
    /// records.
    #[must_use]
    pub fn with_account(mut self, account: Account) -> Self {
        self.account = Some(account);
        self
    }

    /// Returns a handle for clients that rely on confirmations. Publishing fails while `gate` is closed, and once the
    /// dispute window has ended. The state is still stored and used for refutations.
    #[must_use]
    pub fn confirming(&self, replica: &Replica, gate: &Gate) -> Self {
        let (replica, gate) = (replica.clone(), gate.clone());
        Self {
            confirmer: Some(Arc::new(Confirmer { replica, gate })),
            ..self.clone()
        }
    }

    /// Returns the record of the payment channel `id`, or the parent's record if `id` is a sub-channel.
    #[allow(clippy::unused_async, reason = "async is part of the public API")]
    pub async fn record(&self, id: &PaymentChannelId) -> Option<Watched> {
        let at = self.shared.slots.family_of(id, &self.owner);
        self.watched(&at)
    }

    /// Returns the record of the next payment channel after `id`. To list all records, start with an empty ID.
    #[allow(clippy::unused_async, reason = "async is part of the public API")]
    pub async fn record_after(&self, id: &PaymentChannelId) -> Option<Watched> {
        let mut last = id.clone();
        while let Some(at) = self.shared.slots.after(&last, &self.owner) {
            if let Some(watched) = self.watched(&at) {
                return Some(watched);
            }
            last = at.channel; // watching stopped in the meantime
        }
        None
    }

    /// Stores a complete state of `id`.
    pub async fn publish(
        &self,
        ct: CancellationToken,
        id: PaymentChannelId,
        state: Transaction,
    ) -> Result<(), PublishError> {
        let publisher = PublishHandle {
            watcher: self.clone(),
            id,
            ends: CancellationToken::new(),
        };
        publisher.publish(ct, state).await
    }

    /// Stores the preimage of an incoming lock.
    pub async fn preimage(
        &self,
        ct: CancellationToken,
        id: PaymentChannelId,
        preimage: [u8; 32],
    ) -> Result<(), PublishError> {
        let publisher = PublishHandle {
            watcher: self.clone(),
            id,
            ends: CancellationToken::new(),
        };
        publisher.preimage(ct, preimage).await
    }

    /// Checks whether the dispute window of `id` has ended with a state older than the published state.
    pub fn late_refutation(&self, id: &PaymentChannelId) -> Option<LateRefutation> {
        let check = self.late_check(id);
        // The check waits only while the window has not ended.
        unconstrained(check.after_window()).now_or_never().flatten()
    }

    fn late_check(&self, id: &PaymentChannelId) -> LateCheck {
        let shared = Arc::clone(&self.shared);
        let at = self.shared.slots.family_of(id, &self.owner);
        LateCheck {
            events: Arc::clone(&shared.events),
            id: id.clone(),
            family: at.channel.clone(),
            record: Box::new(move || {
                let kept = shared
                    .slots
                    .family(&at)
                    .map(|family| family.lock().record().clone());
                future::ready(kept).boxed()
            }),
        }
    }

    /// Returns the number of payment channels watched for this organisation.
    pub fn count(&self) -> usize {
        self.shared.slots.count(&self.owner)
    }

    /// Returns all watched payment channels across all organisations.
    pub(super) fn families(&self) -> Vec<FamilyId> {
        self.shared.slots.all()
    }

    /// Returns the entries of one payment channel, one for each organisation that it is watched for.
    pub(super) fn families_of(&self, channel: &PaymentChannelId) -> Vec<FamilyId> {
        self.shared.slots.for_channel(channel)
    }

    /// Whether a record belongs to a remote client, which may never ask to stop watching it. `self` must be the handle
    /// of the agent's own organisation.
    pub(super) fn is_guarded(&self, at: &FamilyId) -> bool {
        at.owner != self.owner && *at.owner != *APPLICATIONS
    }

    /// Deletes the record of a payment channel that has ended. After a late refutation the record stays until its
    /// client stops watching, because the client detects the loss from it.
    pub(crate) async fn delete_ended(&self, at: FamilyId) {
        let owner = self.of(&at.owner);
        if owner.late_refutation(&at.channel).is_some() {
            return;
        }
        let subs = self.watched(&at).unwrap_or_default().watched_subs();
        for id in subs.into_iter().chain([at.channel]) {
            // Other errors mean that the client has changed the record, which causes another check.
            if let Err(WatchError::Failed(error)) = owner.clone().stop(id).await {
                tracing::warn!(
                    "cannot delete an ended payment channel (retrying at the next start): {error}"
                );
            }
        }
    }

    /// Returns the payment channels whose states or preimages have changed since the last call.
    pub(super) fn take_changed(&self) -> BTreeSet<FamilyId> {
        self.shared.slots.take_changed()
    }

    /// Waits until the states or preimages of a payment channel change.
    pub(super) async fn changed(&self) {
        self.shared.slots.changed().await;
    }

    /// Returns the record of a payment channel, even while a newer record is waiting for the disk.
    pub(super) fn watched(&self, at: &FamilyId) -> Option<Watched> {
        let family = self.shared.slots.family(at)?;
        let record = family.lock().record().clone();
        Some(record)
    }

    async fn start(self, ct: CancellationToken, first: SignedState) -> Result<Handles, WatchError> {
        let id = first.id();
        let at = FamilyId {
            channel: id.clone(),
            owner: Arc::clone(&self.owner),
        };
        let mut entered = self.shared.slots.enter(&at).await;
        if entered.is_some() {
            return Err(WatchError::AlreadyWatching);
        }
        // The agent reserves an ID before it looks for this slot, so at least one side notices the other.
        if *self.owner == *APPLICATIONS && self.shared.slots.is_reserved(&id) {
            return Err(WatchError::owned_by_agent(&id));
        }
        let family = Family::new(&self.shared.channel, first.clone())?;
        self.confirm_first(&first).await?;
        self.begin(ct, &mut entered, &at, family, id).await
    }

    async fn start_sub(
        self,
        ct: CancellationToken,
        parent: PaymentChannelId,
        first: SignedState,
    ) -> Result<Handles, WatchError> {
        let at = self.shared.slots.family_of(&parent, &self.owner);
        if at.channel != parent {
            return Err(WatchError::ParentIsSub);
        }
        let mut entered = self.shared.slots.enter(&at).await;
        let family = entered.as_ref().map(|entry| entry.family.lock().clone());
        let mut family = family.ok_or(WatchError::UnknownParent)?;
        let id = first.id();
        family.add_sub(first.clone())?;
        self.confirm_first(&first).await?;
        self.begin(ct, &mut entered, &at, family, id).await
    }

    /// Confirms that the initial state can be defended. Version 0 needs no defence.
    async fn confirm_first(&self, first: &SignedState) -> Result<(), WatchError> {
        let (Some(confirmer), Some(_)) = (&self.confirmer, &first.state) else {
            return Ok(());
        };
        let verdict = confirmer.confirm_state(&first.params).await;
        verdict.map_err(|reason| WatchError::Failed(reason.to_string()))
    }

    /// Starts watching `id`, which was added to `family`. Has no effect on error.
    async fn begin(
        &self,
        ct: CancellationToken,
        entered: &mut LockedEntry<'_>,
        at: &FamilyId,
        family: Family,
        id: PaymentChannelId,
    ) -> Result<Handles, WatchError> {
        let shared = &self.shared;
        let for_watcher = shared.subscribe(&ct, &id, None).await?;
        let for_client = shared.subscribe(&ct, &id, None).await?;
        if ct.is_cancelled() {
            return Err(WatchError::Cancelled);
        }
        self.store(at, &family, Some(&id)).await?;
        let running = shared.running();
        shared.slots.note_subs(at, &[], &family.watched());
        let ends = self.ends(&id, &running.ends, Cursor::default(), for_client);
        match &mut **entered {
            Some(entry) => {
                entry.family.lock().replace(family);
                entry.running.insert(id.clone(), running.clone());
            }
            empty => {
                let family = Arc::new(Mutex::new(family));
                shared.slots.show(at, &family);
                let running = BTreeMap::from([(id.clone(), running.clone())]);
                *empty = Some(Entry { family, running });
            }
        }
        // Start the task last, because it needs the states.
        shared.follow(at, &id, &running, Some(for_watcher));
        shared.slots.note_change(at);
        Ok(ends)
    }

    async fn stop(self, id: PaymentChannelId) -> Result<(), WatchError> {
        let shared = &self.shared;
        let at = shared.slots.family_of(&id, &self.owner);
        let mut entered = shared.slots.enter(&at).await;
        let entry = entered.as_mut().ok_or(WatchError::Unknown)?;
        let mut family = entry.family.lock().clone();
        let is_over = family.stop(&id)?;
        let left = if is_over { None } else { Some(&family) };
        shared.persist(&at, left, Some(&id)).await?;
        if let Some(running) = entry.running.remove(&id) {
            running.stopped.cancel();
        }
        let before = entry.family.lock().watched();
        entry.family.lock().replace(family);
        let after = entry.family.lock().watched();
        shared.slots.note_subs(&at, &before, &after);
        if is_over {
            *entered = None;
        }
        shared.slots.note_change(&at);
        Ok(())
    }

    async fn give_ends(self, ct: CancellationToken, id: PaymentChannelId) -> Result<Handles, WatchError> {
        let shared = &self.shared;
        let at = shared.slots.family_of(&id, &self.owner);
        let mut entered = shared.slots.enter(&at).await;
        let entry = entered.as_mut().ok_or(WatchError::Unknown)?;
        let running = entry.running.get_mut(&id).ok_or(WatchError::Unknown)?;
        let cursor = relay::cursor(&shared.store, &shared.cursor_key(&id, &self.owner))?;
        let events = shared.subscribe(&ct, &id, Some(cursor.next)).await?;
        running.ends.cancel();
        running.ends = running.stopped.child_token();
        Ok(self.ends(&id, &running.ends, cursor, events))
    }

    fn ends(
        &self,
        id: &PaymentChannelId,
        over: &CancellationToken,
        cursor: Cursor,
        events: BoxStream<'static, AdjudicatorEvent>,
    ) -> Handles {
        let store = self.shared.store.clone();
        let record = self.shared.cursor_key(id, &self.owner);
        let publishing = PublishHandle {
            watcher: self.clone(),
            id: id.clone(),
            ends: over.clone(),
        };
        let reports = self.late_check(id).reports(events);
        let relay = Relay::new(store, record, cursor, reports, over.clone());
        (StatesPub::new(publishing), relay.into_sub())
    }
}

#[async_trait]
#[hoist_futures]
impl super::Watcher for Watcher {
    async fn start_watching_ledger_channel(
        &self,
        ct: CancellationToken,
        state: SignedState,
    ) -> Result<Handles, WatchError> {
        let work = self.clone().start(ct.clone(), state);
        complete(ct, work, Err(WatchError::Cancelled)).await
    }

    async fn start_watching_sub_channel(
        &self,
        ct: CancellationToken,
        parent: PaymentChannelId,
        state: SignedState,
    ) -> Result<Handles, WatchError> {
        let work = self.clone().start_sub(ct.clone(), parent, state);
        complete(ct, work, Err(WatchError::Cancelled)).await
    }

    async fn stop_watching(&self, ct: CancellationToken, id: PaymentChannelId) -> Result<(), WatchError> {
        complete(ct, self.clone().stop(id), Err(WatchError::Cancelled)).await
    }

    async fn resume(&self, ct: CancellationToken, id: PaymentChannelId) -> Result<Handles, WatchError> {
        let work = self.clone().give_ends(ct.clone(), id);
        complete(ct, work, Err(WatchError::Cancelled)).await
    }
}
