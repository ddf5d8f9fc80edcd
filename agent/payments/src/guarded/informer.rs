//! Compares a payment channel's local record with a remote guard's record, and sends the data that the guard lacks.
//!
//! States are on the member's disk before a guard gets them. A guard with a signed state that the member lacks therefore proves
//! that the member's records are an old copy.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{GuardStatus, GuardedMember, Informer, Progress, WantedStates, failed, keep_informed, start};
use crate::watch::{PublishError, SignedState, StatesPub, WatchError, Watcher as _, remote};
use crate::wire::guard::Watched;
use state::modules::settlement::states::{Id, LEDGER_STATE, SUB_STATE, canonical, channel_id, sub_id};
use state::wire::settlement::{LedgerState, Params, Part, Signed, Sub, SubState};

pub(super) struct PaymentInformer<M> {
    pub(super) member: M,
    pub(super) guard: remote::Watcher,
    pub(super) params: Params,
    pub(super) wanted: watch::Receiver<WantedStates>,
    /// The statuses of all guards. This guard's status is at `index`.
    pub(super) statuses: watch::Sender<Vec<GuardStatus>>,
    pub(super) index: usize,
    /// False while the guard cannot have heard of the payment channel.
    pub(super) may_have_record: bool,
    pub(super) sent: Option<Sent>,
    pub(super) logged: Option<PublishError>,
}

/// The data that the guard has confirmed since the last comparison, and the handles for sending more.
pub(super) struct Sent {
    states: WantedStates,
    ledger: StatesPub,
    subs: BTreeMap<Id, StatesPub>,
}

impl<M: GuardedMember> Informer for PaymentInformer<M> {
    async fn update(&mut self, must_compare: bool) -> Progress {
        if must_compare {
            self.sent = None;
        }
        let sent = self.sent.take();
        let mut result = self.attempt(sent).await;
        // Both errors mean that the guard has a different state, so read the guard's state immediately.
        if matches!(result, Err(PublishError::Stale | PublishError::Conflict)) {
            result = self.attempt(None).await;
        }
        result.unwrap_or_else(|error| {
            if self.logged.as_ref() != Some(&error) {
                let id = hex::encode(channel_id(&self.params));
                let guard = self.guard.name();
                tracing::warn!("payment channel {id} is not guarded by {guard}: {error}");
            }
            self.logged = Some(error);
            Progress::Unconfirmed
        })
    }

    async fn set_confirmed(&mut self, number: Option<u64>) {
        self.change_status(|status| status.known = number);
    }

    async fn changed(&mut self) -> bool {
        self.wanted.changed().await.is_ok()
    }
}

impl<M: GuardedMember> PaymentInformer<M> {
    /// Runs until the member has removed the payment channel. A single task sends all requests, so that the request to
    /// stop watching is the last one.
    pub(super) async fn run(mut self, is_restored: bool, removed: CancellationToken) {
        if !is_restored {
            let guard = self.guard.clone();
            let informing = Box::pin(keep_informed(&guard, &mut self));
            removed.run_until_cancelled(informing).await;
        }
        removed.cancelled().await;
        self.stop().await;
    }

    /// Asks the guard to delete its record. Errors are ignored, because a guard also deletes ended payment channels on
    /// its own.
    async fn stop(&self) {
        if !self.may_have_record {
            return;
        }
        let id = channel_id(&self.params);
        let stop = || self.guard.stop_watching(CancellationToken::new(), id.clone());
        if matches!(stop().await, Err(WatchError::SubChannelsPresent(_)))
            && let Ok(Some(kept)) = self.guard.record(CancellationToken::new(), id.clone()).await
        {
            self.stop_subs(kept.watched_subs()).await;
            let _ = stop().await;
        }
    }

    async fn stop_subs(&self, subs: Vec<Id>) {
        for id in subs {
            let _ = self.guard.stop_watching(CancellationToken::new(), id).await; // it may have been stopped before a reconnect
        }
    }

    async fn attempt(&mut self, sent: Option<Sent>) -> Result<Progress, PublishError> {
        if let Some(sent) = sent {
            return self.send(sent).await;
        }
        let id = channel_id(&self.params);
        let kept = self.guard.record(CancellationToken::new(), id.clone()).await;
        let account = self.member.guard_account(&self.guard);
        let parties = [Part::Leader, Part::Follower].map(|part| self.params.account(part));
        self.change_status(|status| status.identify(account, parties));
        let kept = kept.map_err(|error| failed(&error))?.unwrap_or_default();
        if self.compare(&kept) {
            self.member.found_unknown_state(id, kept);
            return Ok(Progress::Finished);
        }
        let sent = self.begin(&kept).await?;
        self.send(sent).await
    }

    /// Returns whether the guard's record has a state that the member lacks.
    fn compare(&self, kept: &Watched) -> bool {
        let is_ahead = has_unknown_state(&self.params, &self.wanted.borrow(), kept);
        self.change_status(|status| {
            status.is_compared = true;
            status.is_ahead = is_ahead;
        });
        is_ahead
    }

    fn change_status(&self, change: impl FnOnce(&mut GuardStatus)) {
        self.statuses
            .send_modify(|statuses| change(&mut statuses[self.index]));
    }

    async fn begin(&mut self, kept: &Watched) -> Result<Sent, PublishError> {
        // Sub-channels that were settled without the guard would count towards its limit permanently.
        let mut settled = kept.watched_subs();
        settled.retain(|id| !self.wanted.borrow().subs.contains_key(id));
        self.stop_subs(settled).await;
        self.may_have_record = true;
        Ok(Sent {
            states: WantedStates::default(),
            ledger: self.start(None).await?,
            subs: BTreeMap::new(),
        })
    }

    /// Starts watching with version 0, which a guard accepts even while it cannot confirm updates.
    async fn start(&self, sub: Option<Sub>) -> Result<StatesPub, PublishError> {
        let first = SignedState {
            params: self.params.clone(),
            sub,
            state: None,
        };
        start(&self.guard, first).await
    }

    /// Sends the changes since `sent`.
    async fn send(&mut self, mut sent: Sent) -> Result<Progress, PublishError> {
        let wanted = self.wanted.borrow_and_update().clone();
        // A guard stores and uses updates even if it refuses to confirm them, so send the remaining updates too.
        let mut confirmed = Ok(());
        let mut defer_refusal = |result| match result {
            Err(PublishError::Failed(_)) => {
                confirmed = result;
                Ok(())
            }
            _ => result,
        };
        if wanted.ledger != sent.states.ledger
            && let Some(state) = wanted.ledger.clone()
        {
            defer_refusal(sent.ledger.publish(CancellationToken::new(), state).await)?;
        }
        for preimage in wanted.preimages.difference(&sent.states.preimages) {
            defer_refusal(sent.ledger.preimage(CancellationToken::new(), *preimage).await)?;
        }
        for (id, shown) in &wanted.subs {
            if sent.states.subs.get(id) == Some(shown) {
                continue;
            }
            let Some(state) = shown.state.clone() else {
                continue; // version 0 does not need to be published
            };
            if !sent.subs.contains_key(id) {
                sent.subs.insert(id.clone(), self.start(shown.sub.clone()).await?);
            }
            defer_refusal(sent.subs[id].publish(CancellationToken::new(), state).await)?;
        }
        confirmed?;
        let settled = sent.subs.keys().filter(|id| !wanted.subs.contains_key(*id));
        let settled = settled.cloned().collect();
        self.stop_subs(settled).await;
        sent.subs.retain(|id, _| wanted.subs.contains_key(id));
        let progress = Progress::Confirmed(wanted.number);
        sent.states = wanted;
        self.sent = Some(sent);
        Ok(progress)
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
