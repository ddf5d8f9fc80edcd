//! The task that compares a payment channel's local record with a remote guard's record, and then keeps that guard up
//! to date.
//!
//! States are on the member's disk before a guard gets them. A guard with a signed state that the member lacks therefore proves
//! that the member's records are an old copy.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use super::{GuardStatus, GuardedMember, WantedStates, start};
use crate::watch::{Ct, PublishError, SignedState, StatesPub, Watcher as _, remote};
use crate::wire::guard::Watched;
use state::account::Account;
use state::modules::settlement::states::{Id, LEDGER_STATE, SUB_STATE, canonical, channel_id, sub_id};
use state::wire::settlement::{LedgerState, Params, Signed, Sub, SubState};

const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Informer<M> {
    pub(super) member: M,
    pub(super) guard: remote::Watcher,
    pub(super) params: Params,
    pub(super) partner: Option<Account>,
    pub(super) wanted: watch::Receiver<WantedStates>,
    /// The statuses of all guards. This guard's status is at `index`.
    pub(super) statuses: watch::Sender<Vec<GuardStatus>>,
    pub(super) index: usize,
}

impl<M: GuardedMember> Informer<M> {
    /// Runs until the payment channel is closed, or its record turns out to be an old copy.
    pub(super) async fn run(mut self) {
        let (mut must_compare, mut logged) = (true, None);
        while self.wanted.has_changed().is_ok() {
            let Err(error) = self.attempt(&mut must_compare).await else {
                return;
            };
            if logged.as_ref() != Some(&error) {
                let (id, guard) = (hex::encode(channel_id(&self.params)), self.guard.name());
                tracing::warn!("payment channel {id} is not guarded by {guard}: {error}");
            }
            // Both errors mean that the guard has a different state, so read the guard's state immediately.
            let differs = matches!(error, PublishError::Stale | PublishError::Conflict);
            must_compare |= differs;
            if !differs || logged.as_ref() == Some(&error) {
                sleep(RETRY_DELAY).await;
            }
            logged = Some(error);
        }
    }

    async fn attempt(&mut self, must_compare: &mut bool) -> Result<(), PublishError> {
        if *must_compare {
            if let Some(kept) = self.compare().await? {
                self.member.found_unknown_state(channel_id(&self.params), kept);
                return Ok(());
            }
            *must_compare = false;
        }
        self.inform().await
    }

    /// Returns the guard's record if it has a state that the member lacks.
    async fn compare(&self) -> Result<Option<Watched>, PublishError> {
        let kept = self.guard.kept(Ct::new(), channel_id(&self.params)).await;
        let kept = kept.map_err(|error| PublishError::Failed(error.to_string()))?;
        let unknown = kept.filter(|kept| has_unknown_state(&self.params, &self.wanted.borrow(), kept));
        let account = self.member.guard_account(&self.guard);
        self.update(|status| {
            status.is_compared = true;
            status.account = account;
            status.is_ahead = unknown.is_some();
            status.is_partner = account.is_some() && account == self.partner;
        });
        Ok(unknown)
    }

    fn update(&self, change: impl FnOnce(&mut GuardStatus)) {
        self.statuses
            .send_modify(|statuses| change(&mut statuses[self.index]));
    }

    /// Returns Ok when the payment channel is closed.
    async fn inform(&mut self) -> Result<(), PublishError> {
        let (guard, params) = (&self.guard, &self.params);
        // Start watching with version 0, which a guard accepts even while it cannot confirm updates.
        let first = |sub: Option<Sub>| SignedState {
            params: params.clone(),
            sub,
            state: None,
        };
        let mut sent = WantedStates::default();
        let ledger = start(guard, first(None)).await?;
        let mut subs: BTreeMap<Id, StatesPub> = BTreeMap::new();
        loop {
            let wanted = self.wanted.borrow_and_update().clone();
            // A guard stores and uses updates even if it refuses to confirm them, so send the remaining updates too.
            let mut confirmed = Ok(());
            let mut note = |result| match result {
                Err(PublishError::Failed(_)) => {
                    confirmed = result;
                    Ok(())
                }
                _ => result,
            };
            if let Some(state) = wanted.ledger.clone().filter(|_| wanted.ledger != sent.ledger) {
                note(ledger.publish(Ct::new(), state).await)?;
            }
            for preimage in wanted.preimages.difference(&sent.preimages) {
                note(ledger.preimage(Ct::new(), *preimage).await)?;
            }
            for (id, shown) in wanted
                .subs
                .iter()
                .filter(|(id, shown)| sent.subs.get(*id) != Some(*shown))
            {
                let Some(state) = shown.state.clone() else {
                    continue; // version 0 does not need to be published
                };
                if !subs.contains_key(id) {
                    subs.insert(id.clone(), start(guard, first(shown.sub.clone())).await?);
                }
                note(subs[id].publish(Ct::new(), state).await)?;
            }
            confirmed?;
            let settled: Vec<Id> = subs
                .keys()
                .filter(|id| !wanted.subs.contains_key(*id))
                .cloned()
                .collect();
            for id in settled {
                subs.remove(&id);
                let _ = guard.stop_watching(Ct::new(), id).await; // it may have been stopped before a reconnect
            }
            self.update(|status| status.known = Some(wanted.number));
            sent = wanted;
            if self.wanted.changed().await.is_err() {
                return Ok(());
            }
        }
    }
}

/// Returns whether the guard has a fully signed state that is newer than the member's, or has the same version but
/// different content.
fn has_unknown_state(params: &Params, own: &WantedStates, kept: &Watched) -> bool {
    let id = channel_id(params);
    let read_ledger = |signed: &Signed| canonical(&signed.body).filter(|state: &LedgerState| state.id == id);
    let ledger_version = |signed: &Signed| Some(read_ledger(signed)?.version);
    let is_unknown_ledger = |theirs: &Signed| {
        is_unknown(own.ledger.as_ref(), theirs, ledger_version) && params.is_signed(LEDGER_STATE, theirs)
    };
    // A guard may still have sub-channels that the member has settled.
    let locked = own.ledger.as_ref().and_then(read_ledger).unwrap_or_default().subs;
    let is_unknown_sub = |sub: &Sub, theirs: &Signed| {
        let sub_id = sub_id(&id, sub);
        let version = |signed: &Signed| {
            let state = canonical(&signed.body).filter(|state: &SubState| state.id == sub_id);
            Some(state?.version)
        };
        let own = own.subs.get(&sub_id).and_then(|shown| shown.state.as_ref());
        locked.contains(sub) && is_unknown(own, theirs, version) && params.is_signed(SUB_STATE, theirs)
    };
    let mut subs = kept
        .subs
        .iter()
        .filter_map(|shown| shown.sub.as_ref().zip(shown.state.as_ref()));
    kept.ledger.as_ref().is_some_and(is_unknown_ledger)
        || subs.any(|(sub, theirs)| is_unknown_sub(sub, theirs))
}

fn is_unknown(own: Option<&Signed>, theirs: &Signed, version: impl Fn(&Signed) -> Option<u64>) -> bool {
    let own_version = own.and_then(&version).unwrap_or(0);
    version(theirs).is_some_and(|version| match version.cmp(&own_version) {
        Ordering::Greater => true,
        Ordering::Equal => own.is_some_and(|own| own.body != theirs.body),
        Ordering::Less => false,
    })
}
