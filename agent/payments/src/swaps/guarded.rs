//! Keeps the member's remote guards up to date, over the same connections as for payment channels.

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::channel::Channel;
use super::{Entry, SwapLedger, Swaps};
use crate::guarded::{
    COMPARISON_TIMEOUT, GuardStatus, GuardedMember as _, Informer, Progress, keep_informed, lacks_guards,
};
use crate::watch::remote;
use crate::wire::swaps::swap_message::Kind;
use crate::wire::swaps::{SwapMessage, Watched};
use crate::{Payments, WithoutGuard};
use state::modules::swap_channel::Agreement;
use state::wire::settlement::Signed;

/// A remote guard in the settings of one ledger.
pub(super) struct RemoteGuard<'a> {
    ledger: &'a SwapLedger,
    watcher: &'a remote::Watcher,
}

impl RemoteGuard<'_> {
    /// Sends the newest state. Returns the guard's record, or the reason why the guard does not confirm the state.
    async fn publish(&self, channel: &Channel) -> Result<Watched, String> {
        let member = &self.ledger.payments;
        let name = self.watcher.name();
        let id = channel.agreement.id();
        if member.guard_account(self.watcher).is_none() {
            drop(self.watcher.record(CancellationToken::new(), id.clone()).await); // connects, which reveals the account
        }
        // The partner must not get the permit, or receive a state before the other guards.
        if member.guard_account(self.watcher) == Some(channel.partner()) {
            return Err(format!("{name} is the partner, so it does not count as a guard"));
        }
        let request = SwapMessage {
            id: id.clone(),
            kind: Some(Kind::Watch(channel.watched())),
        };
        let response = self.watcher.watch_swap(&request).await;
        match response.map_err(|error| error.to_string())?.kind {
            Some(Kind::Watching(kept)) => Ok(kept),
            Some(Kind::Refusal(reason)) => Err(reason),
            _ => Err(format!("{name} does not respond to swap channels; check its log")),
        }
    }
}

/// Informs the guard at `index` about one swap channel.
struct SwapInformer<'a> {
    swaps: &'a Swaps,
    guard: &'a RemoteGuard<'a>,
    index: usize,
    entry: watch::Receiver<Entry>,
    sent: Option<Signed>,
}

impl Informer for SwapInformer<'_> {
    /// Every response contains the guard's record, so every update is also a comparison.
    async fn update(&mut self, _must_compare: bool) -> Progress {
        let channel = self.entry.borrow().channel.clone();
        let response = self.guard.publish(&channel).await;
        let progress = match &response {
            Ok(kept) if kept.newest == channel.record.newest => Progress::Confirmed(channel.state().version),
            _ => Progress::Unconfirmed,
        };
        let account = self.guard.ledger.payments.guard_account(self.guard.watcher);
        let index = self.index;
        let noting = self.swaps.change_or_log(channel.agreement.id(), |entry| {
            let parties = [self.swaps.0.key.account(), entry.channel.partner()];
            entry.guards[index].identify(account, parties.map(Some));
            entry.note_guard(index, response);
        });
        noting.await;
        self.sent = channel.record.newest;
        progress
    }

    async fn set_confirmed(&mut self, version: Option<u64>) {
        let id = self.entry.borrow().channel.agreement.id().clone();
        let index = self.index;
        self.swaps
            .change_or_log(&id, |entry| entry.guards[index].known = version)
            .await;
    }

    async fn changed(&mut self) -> bool {
        let is_newer = |entry: &Entry| entry.channel.record.newest != self.sent;
        self.entry.wait_for(is_newer).await.is_ok()
    }
}

impl Swaps {
    pub(super) fn guards_of(&self, agreement: &Agreement) -> Vec<RemoteGuard<'_>> {
        let ledgers = self.ledgers_of(agreement).into_iter().flatten();
        let guards = ledgers.flat_map(|ledger| {
            let guards = ledger.payments.0.guards.remote.iter();
            guards.map(move |watcher| RemoteGuard { ledger, watcher })
        });
        guards.collect()
    }

    /// Informs the guard at `index` until the swap channel is closed.
    pub(super) async fn inform(self, mut entry: watch::Receiver<Entry>, index: usize) {
        let guards = self.guards_of(&entry.borrow().channel.agreement);
        let mut informer = SwapInformer {
            swaps: &self,
            guard: &guards[index],
            index,
            entry: entry.clone(),
            sent: None,
        };
        tokio::select! {
            () = keep_informed(guards[index].watcher, &mut informer) => {}
            _ = entry.wait_for(|entry| entry.is_closed) => {}
        }
    }

    /// Returns this agent's members on the ledgers of a swap channel.
    pub(super) fn members_of(&self, agreement: &Agreement) -> Vec<&Payments> {
        let ledgers = self.ledgers_of(agreement).into_iter().flatten();
        ledgers.map(|ledger| &ledger.payments).collect()
    }

    /// Whether the guards are too few for any exchange. The swap channel can still be finished.
    pub(super) fn lacks_guards(&self, channel: &Channel) -> bool {
        lacks_guards(&self.members_of(&channel.agreement), Some(channel.partner()))
    }

    /// Returns whether the settings of a ledger require more confirmations of the latest state, and the guards can
    /// give them.
    pub(super) fn awaits_guards(&self, entry: &Entry) -> bool {
        let confirmations = GuardStatus::confirmations(&entry.guards, entry.channel.state().version);
        let is_guarded = self.members_of(&entry.channel.agreement).iter().all(|member| {
            member.0.guards.without == WithoutGuard::GoOn || confirmations >= member.required_confirmations()
        });
        !is_guarded && !self.lacks_guards(&entry.channel)
    }

    /// Whether all guards have had the chance to show that the records are an old copy.
    pub(super) fn have_guards_reported(&self, entry: &Entry) -> bool {
        entry.guards.iter().all(|guard| guard.is_compared) || self.0.started.elapsed() >= COMPARISON_TIMEOUT
    }
}

impl Entry {
    fn note_guard(&mut self, index: usize, response: Result<Watched, String>) {
        self.guard_refusals[index] = response.as_ref().err().cloned();
        let Ok(kept) = response else {
            return;
        };
        self.channel.take_newest(kept.newest.as_ref(), false);
        self.channel.note_conflict(kept.newest.as_ref());
        self.guards[index].is_compared = true;
    }
}
