//! The signing rules for a member of a swap channel.
//!
//! Offers are not signed. When both parties have the same offer, the leader signs the next state and the follower
//! completes it. A follower that has withdrawn its offer instead signs a *void*, a state with the old balances and a
//! higher version, which the leader completes.
//!
//! A member therefore has at most one half-signed state, and only the leader's half-signed state moves funds. With two
//! half-signed states, the partner could complete both and register one on each ledger.

use bytes::Bytes;

use super::view::{View, Views};
use crate::wire::swaps::{Offer, Record, Update, Watched};
use state::account::{Account, AccountKey};
use state::modules::settlement::states::other;
use state::modules::swap_channel::{Agreement, OPEN, PERMIT, STATE};
use state::wire::settlement::{Part, Signed};
use state::wire::swap_channel::State;

/// A member's side of a swap channel.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Channel {
    pub(super) agreement: Agreement,
    pub(super) part: Part,
    pub(super) record: Record,
    /// Empty for the follower.
    permit: Bytes,
}

impl Channel {
    /// Returns `None` unless the record has valid params that include the account of `key`.
    pub(super) fn new(key: &AccountKey, record: Record) -> Option<Self> {
        let agreement = Agreement::read(&record.params.as_ref()?.body)?;
        let part = agreement.part_of(key.account())?;
        let permit = match part {
            Part::Leader => agreement.sign(key, PERMIT, agreement.id()),
            Part::Follower => Bytes::new(),
        };
        Some(Self {
            agreement,
            part,
            record,
            permit,
        })
    }

    pub(super) fn partner(&self) -> Account {
        self.agreement.account(other(self.part))
    }

    /// Returns the latest state signed by both members.
    pub(super) fn state(&self) -> State {
        self.agreement.state_or_first(self.record.newest.as_ref())
    }

    /// Returns the latest state signed by this member.
    pub(super) fn last_signed(&self) -> State {
        let Record { pending, newest, .. } = &self.record;
        self.agreement
            .state_or_first(pending.as_ref().or(newest.as_ref()))
    }

    /// Returns the params once both members have signed them.
    pub(super) fn signed_params(&self) -> Option<&Signed> {
        let params = self.record.params.as_ref();
        params.filter(|params| !params.leader.is_empty() && !params.follower.is_empty())
    }

    /// Whether the agent has only found the swap channel on a ledger, and so never signs a state of it.
    pub(super) fn is_adopted(&self) -> bool {
        self.record.is_restored && self.record.partner.is_empty()
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.record.is_closing || self.record.is_restored
    }

    pub(super) fn watched(&self) -> Watched {
        Watched {
            params: self.agreement.body().clone(),
            newest: self.record.newest.clone(),
            permit: self.permit.clone(),
        }
    }

    /// Returns the update to send to the partner once a guard has stored [`watched`](Self::watched).
    pub(super) fn update(&self) -> Update {
        let newest = Update {
            newest: self.record.newest.clone(),
            ..Update::default()
        };
        if self.has_stopped() {
            return newest;
        }
        Update {
            params: self.record.params.clone(),
            pending: self.record.pending.clone(),
            offer: self.record.offer,
            is_finishing: self.record.is_finishing,
            ..newest
        }
    }

    /// Returns the state that results from an offer, or `None` if the offer is for another version, moves nothing, or
    /// exceeds a party's balance.
    pub(super) fn after(&self, offer: &Offer) -> Option<State> {
        let mut state = self.state();
        let pays = [offer.leader_pays, offer.follower_pays];
        if offer.version != state.version || offer.leader_pays_on > 1 || pays == [0, 0] {
            return None;
        }
        state.version += 1;
        state.leader_gains_on = 1 - offer.leader_pays_on;
        let ledger_indexes = [offer.leader_pays_on, state.leader_gains_on];
        let balances = state.balances.as_mut()?;
        for payer in [Part::Leader, Part::Follower] {
            let (ledger_index, amount) = (ledger_indexes[payer as usize] as usize, pays[payer as usize]);
            let left = balances.of(payer)[ledger_index].checked_sub(amount)?;
            balances.of_mut(payer)[ledger_index] = left;
            balances.of_mut(other(payer))[ledger_index] += amount;
        }
        Some(state)
    }

    fn final_state(&self) -> State {
        let state = self.state();
        State {
            version: state.version + 1,
            r#final: true,
            ..state
        }
    }

    fn void(&self) -> State {
        let state = self.state();
        State {
            version: state.version + 2,
            ..state
        }
    }

    /// Advances the swap channel based on the ledgers and the partner's last message. `can_sign` means that the views
    /// are reliable and a guard is available.
    pub(super) fn advance(
        &mut self,
        key: &AccountKey,
        partner_update: Option<&Update>,
        views: &Views,
        can_sign: bool,
    ) {
        if views.iter().flatten().any(|view| view.dispute().is_some()) {
            self.record.is_closing = true;
        }
        let signed = self.last_signed().version;
        let is_unknown = |view: &View| self.agreement.state_or_first(view.registered()).version > signed;
        if views.iter().flatten().any(is_unknown) {
            // This member signed the registered state but has no record of it, so its records are an old copy.
            (self.record.is_restored, self.record.is_closing) = (true, true);
        }
        let Some(partner_update) = partner_update else {
            return;
        };
        self.take_params(partner_update.params.as_ref());
        let is_open = can_sign && !self.has_stopped() && View::are_funded(views);
        self.take_newest(partner_update.newest.as_ref(), is_open);
        if !is_open || self.has_stopped() || self.last_signed().r#final {
            return;
        }
        match self.part {
            Part::Leader => self.lead(key, partner_update),
            Part::Follower => self.follow(key, partner_update),
        }
    }

    fn take_params(&mut self, params: Option<&Signed>) {
        let is_new = |params: &&Signed| {
            self.signed_params().is_none()
                && params.body == self.agreement.body()
                && self.agreement.is_complete(OPEN, params)
        };
        if let Some(params) = params.filter(is_new) {
            self.record.params = Some(params.clone());
        }
    }

    /// Handles the latest state from the partner or a guard. A restored member has been waiting for this state and now
    /// closes the swap channel.
    pub(super) fn take_newest(&mut self, newest: Option<&Signed>, is_open: bool) {
        self.record.is_closing |= self.record.is_restored;
        let is_newer = |signed: &&Signed| {
            self.agreement.state_or_first(Some(*signed)).version > self.state().version
                && self.agreement.is_complete(STATE, signed)
        };
        let Some(newest) = newest.filter(is_newer) else {
            return;
        };
        let pending = self.record.pending.as_ref();
        if pending.is_none_or(|pending| pending.body != newest.body) {
            // This member signed the state but has no record of it, so its records are an old copy.
            (self.record.is_restored, self.record.is_closing) = (true, true);
        }
        // A signature that arrives during a dispute may be too late for one of the ledgers.
        if is_open || self.record.is_restored {
            self.complete(newest.clone());
        }
    }

    /// Detects a different complete state with the same version, which proves that the records were an old copy.
    pub(super) fn note_conflict(&mut self, other: Option<&Signed>) {
        let (Some(own), Some(other)) = (&self.record.newest, other) else {
            return;
        };
        let is_same_version = self.agreement.state_or_first(Some(other)).version == self.state().version;
        if is_same_version && own.body != other.body && self.agreement.is_complete(STATE, other) {
            (self.record.is_restored, self.record.is_closing) = (true, true);
        }
    }

    fn lead(&mut self, key: &AccountKey, partner_update: &Update) {
        if self.record.pending.is_some() {
            let void = self
                .partners_state(partner_update)
                .filter(|(state, _)| *state == self.void());
            if let Some((_, void)) = void {
                self.complete(self.agreement.countersign(key, STATE, void));
            }
            return;
        }
        let next = if self.record.is_finishing || partner_update.is_finishing {
            Some(self.final_state())
        } else {
            let agreed = self
                .record
                .offer
                .filter(|offer| partner_update.offer == Some(*offer));
            agreed.and_then(|offer| self.after(&offer))
        };
        self.record.pending = next.map(|next| self.agreement.sign_state(key, &next));
    }

    fn follow(&mut self, key: &AccountKey, partner_update: &Update) {
        let is_next = |state: &State| state.version == self.state().version + 1;
        let proposed = self
            .partners_state(partner_update)
            .filter(|(state, _)| is_next(state));
        let (Some((state, signed)), None) = (proposed, &self.record.pending) else {
            return;
        };
        let wanted = self.record.offer.and_then(|offer| self.after(&offer));
        if state == self.final_state() || Some(state) == wanted {
            self.complete(self.agreement.countersign(key, STATE, signed));
        } else {
            self.record.pending = Some(self.agreement.sign_state(key, &self.void()));
            self.record.offer = None;
        }
    }

    /// Returns the state that only the partner has signed, if any.
    fn partners_state(&self, partner_update: &Update) -> Option<(State, Signed)> {
        let signed = partner_update.pending.as_ref()?;
        let state = self.agreement.read_state(signed)?;
        let partner = other(self.part);
        let signature = match partner {
            Part::Leader => &signed.leader,
            Part::Follower => &signed.follower,
        };
        let is_signed = self
            .agreement
            .is_signed_by(partner, STATE, &signed.body, signature);
        is_signed.then(|| (state, signed.clone()))
    }

    fn complete(&mut self, newest: Signed) {
        self.record.newest = Some(newest);
        self.record.pending = None;
        self.record.offer = None;
    }
}
