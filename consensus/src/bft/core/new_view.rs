//! The exchange of `ViewData` and `NewView` messages that starts a view (`docs/spec/bft.md` §3.8).
//!
//! ```text
//! members: ViewData ──> leader: a quorum ──> NewView ──> members: in flight ──> finish ──> WriteBlock ──┐
//!                                                          └── nothing ──────────> the view starts <──┘
//! ```
//!
//! Messages for the view after the current one are buffered too, because members are not in lockstep.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;

use protos::ConsenterId;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{NewView, Proposal, SignedViewData, ViewData};

use super::evidence::{
    EvidenceError, NewViewVerdict, ViewDataVerdict, validate_new_view, validate_view_data,
};
use super::in_flight::{InFlight, in_flight, prepared};
use super::ledger::Ledger;
use super::membership::Membership;
use super::round::Round;
use super::step::{Snapshot, Step, ticks};
use crate::bft::options::BftConfig;
use crate::bft::proposal::Decision;
use crate::bft::signature::{read_view_data, sign_view_data};
use crate::support::Keys;

#[derive(Clone, Debug, Default)]
pub(super) struct NewViewExchange {
    /// The newest view data of each sender, for views that this member leads.
    view_data: BTreeMap<ConsenterId, Received<SignedViewData>>,
    /// The newest `NewView` of each leader.
    new_views: BTreeMap<ConsenterId, Received<NewView>>,
    own: OwnViewData,
    has_sent_data: bool,
    has_built_new_view: bool,
    /// The number of entries from other members at the last time that the in-flight rule gave no result.
    undecided_with: Option<usize>,
    /// The leader has waited one resend interval for more view data that would make the in-flight rule conclusive.
    has_waited: bool,
    /// Members that have reported an invalid proposal as prepared. Their view data is ignored for this view.
    discredited: BTreeSet<ConsenterId>,
    /// This leader's `NewView`, kept until the next decision for members that missed it.
    announced: Option<NewView>,
    /// The tick at which `announced` was last resent to each member.
    resent_at: BTreeMap<ConsenterId, u64>,
    /// The decoded entries of `view_data` that passed verification.
    valid: BTreeMap<ConsenterId, ViewData>,
}

/// This member's last signed view data. A new signature would differ, and the transport would not recognise a
/// retransmission.
#[derive(Clone, Debug, Default)]
struct OwnViewData(Option<(ViewData, SignedViewData)>);

impl OwnViewData {
    fn sign(&mut self, data: &ViewData, own: ConsenterId, keys: &dyn Keys) -> Option<SignedViewData> {
        if self.0.as_ref().is_none_or(|(last, _)| last != data) {
            self.0 = Some((data.clone(), sign_view_data(data, own, keys)?));
        }
        self.0.as_ref().map(|(_, signed)| signed.clone())
    }
}

#[derive(Clone, Debug)]
struct Received<T> {
    view: u64,
    message: T,
    is_verified: bool,
}

impl<T> Received<T> {
    fn new(view: u64, message: T) -> Self {
        Self {
            view,
            message,
            is_verified: false,
        }
    }

    /// Returns the message if it is for `view` and has not been returned before.
    fn take_unverified(&mut self, view: u64) -> Option<&T> {
        if self.view != view || self.is_verified {
            return None;
        }
        self.is_verified = true;
        Some(&self.message)
    }
}

impl NewViewExchange {
    /// Discards cached verdicts, which depend on the last block and the config.
    pub(super) fn reverify(&mut self) {
        for received in self.view_data.values_mut() {
            received.is_verified = false;
        }
        for received in self.new_views.values_mut() {
            received.is_verified = false;
        }
        self.valid.clear();
        self.has_built_new_view = false;
        self.resend();
    }

    /// Also drops the announced `NewView`: members that missed it learn the view from its blocks.
    pub(super) fn reset(&mut self) {
        self.reverify();
        self.announced = None;
        self.own = OwnViewData::default();
    }

    /// Schedules this member's view data for resending, because it has changed or may be lost.
    pub(super) fn resend(&mut self) {
        self.has_sent_data = false;
        self.undecided_with = None;
    }

    pub(super) fn resend_interval_passed(&mut self) {
        self.has_waited = true;
        self.resend();
    }

    /// Drops the messages for earlier views.
    pub(super) fn await_view(&mut self, view: u64) {
        self.view_data.retain(|_, received| received.view >= view);
        self.new_views.retain(|_, received| received.view >= view);
        self.valid.retain(|id, _| self.view_data.contains_key(id));
        self.has_waited = false;
        self.discredited.clear();
    }

    pub(super) fn discard_received(&mut self) {
        self.view_data.clear();
        self.new_views.clear();
        self.valid.clear();
    }

    pub(super) fn enter(&mut self, view: u64) {
        self.own = OwnViewData::default();
        self.await_view(view.saturating_add(1));
        self.has_sent_data = false;
        self.has_built_new_view = false;
    }

    pub(super) fn retain_members(&mut self, members: &Membership) {
        self.view_data.retain(|id, _| members.contains(*id));
        self.new_views.retain(|id, _| members.contains(*id));
        self.valid.retain(|id, _| members.contains(*id));
        self.resent_at.retain(|id, _| members.contains(*id));
    }

    /// Buffers view data for a view that this member will lead, and returns it decoded. Returns `None` for other views.
    pub(super) fn receive_view_data(
        &mut self,
        state: Snapshot,
        from: ConsenterId,
        signed: SignedViewData,
        config: &BftConfig,
        ctx: &mut Step<'_>,
    ) -> Result<Option<ViewData>, EvidenceError> {
        let data = read_view_data(&signed)?;
        let view = data.next_view;
        if config.leader(view) != state.own {
            return Ok(None);
        }
        // The sender has missed the `NewView`. The response is large, so it is sent no more often than a correct member
        // would ask for it.
        let is_due = |at: &u64| ctx.now >= at + ticks(config.resend_interval);
        if let Some(message) = &self.announced
            && view == state.current
            && self.resent_at.get(&from).is_none_or(is_due)
        {
            self.resent_at.insert(from, ctx.now);
            ctx.send(from, Content::NewView(message.clone()));
        }
        if !is_awaited(state, view) {
            return Ok(None);
        }
        let stored = self.view_data.get(&from);
        if stored.is_none_or(|stored| view >= stored.view && stored.message != signed) {
            self.view_data.insert(from, Received::new(view, signed));
            self.valid.remove(&from);
        }
        Ok(Some(data))
    }

    pub(super) fn receive_new_view(
        &mut self,
        state: Snapshot,
        from: ConsenterId,
        message: NewView,
        config: &BftConfig,
    ) -> Result<(), EvidenceError> {
        let first = message.signed_view_data.first().ok_or(EvidenceError::Empty)?;
        let view = read_view_data(first)?.next_view;
        let stored = self.new_views.get(&from);
        let is_new = stored.is_none_or(|stored| stored.message != message);
        if from == config.leader(view) && is_awaited(state, view) && is_new {
            self.new_views.insert(from, Received::new(view, message));
        }
        Ok(())
    }

    /// Verifies the next unverified view data for `view`. `last` is this member's last decision.
    pub(super) fn verify_view_data(
        &mut self,
        view: u64,
        last: &Decision,
        config: &BftConfig,
        keys: &dyn Keys,
    ) -> Option<(ConsenterId, ViewDataVerdict)> {
        let mut received = self.view_data.iter_mut();
        let (from, signed) = received.find_map(|(from, one)| Some((*from, one.take_unverified(view)?)))?;
        let verdict = validate_view_data(signed, from, view, last, config, keys);
        if let ViewDataVerdict::Counts(data) = &verdict {
            self.valid.insert(from, data.clone());
            self.undecided_with = None;
        }
        Some((from, verdict))
    }

    /// Verifies the `NewView` for `view`, if an unverified one is buffered.
    pub(super) fn verify_new_view(
        &mut self,
        view: u64,
        last: &Decision,
        config: &BftConfig,
        keys: &dyn Keys,
    ) -> Option<NewViewVerdict> {
        let received = self.new_views.get_mut(&config.leader(view))?;
        let message = received.take_unverified(view)?;
        Some(validate_new_view(message, view, last, config, keys))
    }

    /// Sends the view data of a follower, or builds the `NewView` of the leader. Returns false if nothing is due.
    pub(super) fn send(
        &mut self,
        view: u64,
        own_data: impl Fn() -> ViewData,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) -> bool {
        let leader = members.config().leader(view);
        if leader == members.own() {
            return self.build_new_view(view, own_data, members, ctx);
        }
        if self.has_sent_data {
            return false;
        }
        let Some(signed) = self.own.sign(&own_data(), members.own(), ctx.keys) else {
            return false;
        };
        self.has_sent_data = true;
        ctx.send(leader, Content::ViewData(signed));
        true
    }

    /// Builds the `NewView` once the view data of a quorum shows which proposal may be decided, if any.
    fn build_new_view(
        &mut self,
        view: u64,
        own_data: impl Fn() -> ViewData,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) -> bool {
        let config = members.config();
        let counts = |id: &ConsenterId, one: &Received<_>| one.view == view && !self.discredited.contains(id);
        let others = self.view_data.iter().filter(|(id, one)| counts(id, one));
        let others = others.filter_map(|(id, one)| Some((&one.message, self.valid.get(id)?)));
        let mut others: Vec<_> = others.collect();
        let count = others.len();
        if self.has_built_new_view || self.undecided_with == Some(count) || count + 1 < config.quorum() {
            return false;
        }
        let mut data = vec![own_data()];
        data.extend(others.iter().map(|(_, data)| (*data).clone()));
        let is_decided = in_flight(&data, config.members.len()) != InFlight::Undecided;
        if !is_decided {
            // Fabric accepts a `NewView` only if the in-flight rule is decided, so wait briefly for
            // more view data.
            let Some(chosen) = choose_prepared(&data, config.quorum()).filter(|_| self.has_waited) else {
                self.undecided_with = Some(count);
                return false;
            };
            others.retain(|(_, data)| is_compatible(data, chosen));
        }
        let Some(own) = self.own.sign(&data[0], members.own(), ctx.keys) else {
            return false;
        };
        let others = others.into_iter().map(|(signed, _)| signed.clone());
        let signed_view_data = iter::once(own).chain(others).collect();
        self.has_built_new_view = true;
        self.new_views
            .insert(members.own(), Received::new(view, NewView { signed_view_data }));
        // If the in-flight rule gave no result, the leader validates the proposal first, so that a Byzantine member
        // cannot make every view fail with an invalid proposal.
        if is_decided {
            self.announce(members, ctx);
        }
        true
    }

    /// Broadcasts the `NewView` that this leader has built.
    pub(super) fn announce(&mut self, members: &Membership, ctx: &mut Step<'_>) {
        if let Some(own) = self.new_views.get(&members.own()) {
            ctx.broadcast(members.others(), Content::NewView(own.message.clone()));
            self.announced = Some(own.message.clone());
        }
    }

    /// Consumes the `NewView` that starts a view. The view's leader keeps the message for retransmission.
    pub(super) fn consume(&mut self, leader: ConsenterId, own: ConsenterId) {
        let received = self.new_views.remove(&leader);
        if leader == own {
            self.announced = received.map(|received| received.message);
        }
    }

    /// Drops this leader's unannounced `NewView` after its proposal was found invalid, so that the leader chooses a
    /// proposal again.
    pub(super) fn discredit_reporters(&mut self, own: ConsenterId) {
        // The reporters may have sent other view data in the meantime.
        let unsent = self.new_views.remove(&own).into_iter();
        let entries = unsent.flat_map(|unsent| unsent.message.signed_view_data);
        let reporters: Vec<_> = entries
            .filter(|signed| read_view_data(signed).is_ok_and(|data| prepared(&data).is_some()))
            .map(|signed| ConsenterId(signed.signer))
            .collect();
        // A leader that reported the proposal itself would choose it again.
        self.has_built_new_view = reporters.contains(&own);
        self.discredited.extend(reporters);
        self.undecided_with = None;
    }
}

pub(super) fn own_view_data(state: Snapshot, config: &BftConfig, ledger: &Ledger, round: &Round) -> ViewData {
    let in_flight = round.accepted().filter(|one| one.at.sequence == state.sequence());
    let Decision { proposal, signatures } = &ledger.tip().decision;
    // A stored block may be padded with signatures, which would cause members to reject the whole message. If the
    // signatures are omitted, a member that lacks the block fetches the block instead.
    let fit = ledger.limits(config).admits_signatures(signatures);
    ViewData {
        next_view: state.current,
        last_decision: Some(proposal.clone()),
        last_decision_signatures: if fit { signatures.clone() } else { Vec::new() },
        in_flight_proposal: in_flight.map(|accepted| accepted.proposal.clone()),
        in_flight_prepared: in_flight.is_some_and(|accepted| accepted.lock.is_some()),
    }
}

/// Returns whether `view` is either the next view, or the current view and not yet started on this member.
fn is_awaited(state: Snapshot, view: u64) -> bool {
    view == state.current.saturating_add(1) || view == state.current && !state.is_in_view()
}

/// Returns a prepared proposal that is compatible with a quorum of the view data entries, including the first entry.
fn choose_prepared(data: &[ViewData], quorum: usize) -> Option<&Proposal> {
    let own = data.first()?;
    data.iter().filter_map(prepared).find(|candidate| {
        let compatible = data.iter().filter(|one| is_compatible(one, candidate));
        is_compatible(own, candidate) && compatible.count() >= quorum
    })
}

/// Whether the sender of `data` is either unlocked or locked on `proposal`.
fn is_compatible(data: &ViewData, proposal: &Proposal) -> bool {
    prepared(data).is_none_or(|locked| locked == proposal)
}
