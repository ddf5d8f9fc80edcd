//! How the next view starts: its leader collects what each member knows, and all finish what may have been decided
//! (`docs/spec/bft.md` §3.8).
//!
//! ```text
//! members: ViewData ──> leader: a quorum ──> NewView ──> members: in flight ──> finish ───────────────> WriteBlock ──┐
//!                                                          └── nothing ───────────────────────> the view starts <──┘
//! ```
//!
//! Evidence for the view after the next one is kept as well, since members are not in step.

use std::iter;

use protos::ConsenterId;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{NewView, Proposal, SignedViewData, ViewData};

use super::collected::{ReceivedNewView, ReceivedViewData, Verdict};
use super::evidence::{NewViewVerdict, ViewDataVerdict, judge_new_view, judge_view_data};
use super::in_flight::{InFlight, in_flight, prepared};
use super::send::send;
use super::{BftCore, Notice, StepContext, ticks_of};
use crate::bft::proposal::{Decision, view_metadata};
use crate::bft::signature::{read_view_data, sign_view_data};

impl BftCore {
    /// Goes one step on towards the next view. Returns false if it has to wait.
    pub(super) fn advance_view_change(&mut self, ctx: &mut StepContext<'_>) -> bool {
        let has_left = !self.is_in_view() && self.log.is_durable(self.change.left_by);
        if !has_left || self.writing.is_some() || self.silence.is_some() || self.lacks_blocks() {
            return false;
        }
        if self.is_finishing() {
            return self.advance_votes(ctx);
        }
        // A logged Prepare leaves before any view data, so that repeating it later is no new vote.
        if self.send_prepare(ctx) {
            return true;
        }
        if self.judges_are_busy() {
            return false;
        }
        let leader = self.next_leader();
        if self.follow_new_view(leader, ctx) {
            return true;
        }
        if leader == self.own {
            self.judge_next_view_data(ctx) || self.send_new_view(ctx)
        } else {
            self.send_view_data(leader, ctx)
        }
    }

    pub(super) fn own_view_data(&self) -> ViewData {
        let next = self.sequence();
        let in_flight = self
            .accepted
            .as_ref()
            .filter(|accepted| accepted.at.sequence == next);
        // A stored block may be padded with signatures, and members would refuse the whole message. Without them, a member that
        // lacks the block fetches it.
        let signatures = &self.tip.decision.signatures;
        let is_admitted = self.limits().admits_signatures(signatures);
        ViewData {
            next_view: self.change.view,
            last_decision: Some(self.tip.decision.proposal.clone()),
            last_decision_signatures: if is_admitted {
                signatures.clone()
            } else {
                Vec::new()
            },
            in_flight_proposal: in_flight.map(|accepted| accepted.proposal.clone()),
            in_flight_prepared: in_flight.is_some_and(|accepted| accepted.lock.is_some()),
        }
    }

    fn send_view_data(&mut self, leader: ConsenterId, ctx: &mut StepContext<'_>) -> bool {
        if self.change.evidence.has_sent_data {
            return false;
        }
        let Some(signed) = sign_view_data(&self.own_view_data(), self.own, ctx.keys) else {
            return false;
        };
        self.change.evidence.has_sent_data = true;
        send(leader, Content::ViewData(signed), ctx);
        true
    }

    /// View data for a view that this member leads, or will.
    pub(super) fn view_data(&mut self, from: ConsenterId, signed: SignedViewData, ctx: &mut StepContext<'_>) {
        let data = match read_view_data(&signed) {
            Ok(data) => data,
            Err(reason) => return self.refuse(from, reason, ctx),
        };
        let next_view = data.next_view;
        if self.config.leader(next_view) != self.own {
            return;
        }
        self.repeat_new_view(from, next_view, ctx);
        if !self.awaits_view(next_view) {
            return;
        }
        self.compare_last_decision(from, &data, ctx);
        let kept = self.change.evidence.view_data.get(&from);
        if kept.is_none_or(|kept| next_view >= kept.next_view && kept.signed != signed) {
            let received = ReceivedViewData {
                next_view,
                signed,
                verdict: Verdict::Open,
            };
            self.change.evidence.view_data.insert(from, received);
        }
    }

    /// A member that sends view data for a started view has missed the `NewView`.
    fn repeat_new_view(&mut self, from: ConsenterId, view: u64, ctx: &mut StepContext<'_>) {
        let sent = self.change.evidence.sent_new_view.as_ref();
        let Some(message) = sent.filter(|_| view == self.change.view) else {
            return;
        };
        // A small request gets a large response, so a member gets no more of them than a correct one asks for.
        let repeated_at = &mut self.change.evidence.repeated_at;
        let every = ticks_of(self.config.resend_interval);
        if repeated_at.get(&from).is_none_or(|at| self.now >= at + every) {
            repeated_at.insert(from, self.now);
            send(from, Content::NewView(message.clone()), ctx);
        }
    }

    /// Whether this view has not started here, and is the next one, or the one after.
    fn awaits_view(&self, view: u64) -> bool {
        let next = self.change.view;
        view == next.saturating_add(1) || view == next && !self.is_in_view()
    }

    /// Only members with the same last decision as their new leader count. Whichever is behind has to fetch blocks.
    fn compare_last_decision(&mut self, from: ConsenterId, data: &ViewData, ctx: &mut StepContext<'_>) {
        let last = data
            .last_decision
            .as_ref()
            .map(|last| view_metadata(last).latest_sequence);
        let last = last.unwrap_or_default();
        if last > self.sequence() {
            self.want_sync();
        } else if last < self.last.latest_sequence {
            self.send_state(from, ctx);
        }
    }

    /// Judges the view data that has come, one at a time.
    fn judge_next_view_data(&mut self, ctx: &mut StepContext<'_>) -> bool {
        let next_view = self.change.view;
        let mut received = self.change.evidence.view_data.iter_mut();
        let open = received.find(|(_, received)| {
            received.next_view == next_view && matches!(received.verdict, Verdict::Open)
        });
        let Some((from, received)) = open else {
            return false;
        };
        let (from, own) = (*from, &self.tip.decision);
        let verdict = judge_view_data(&received.signed, from, next_view, own, &self.config, ctx.keys);
        received.verdict = Verdict::Refused;
        match verdict {
            ViewDataVerdict::Counts(data) => {
                received.verdict = Verdict::Counts(Box::new(data));
                self.change.evidence.undecided_of = None;
            }
            ViewDataVerdict::Refused(reason) => self.refuse(from, reason, ctx),
            ViewDataVerdict::BringsDecision(decision) => self.deliver_brought(from, decision, ctx),
        }
        true
    }

    /// Delivers a block that a view change has brought. If blocks are being fetched, it is judged again after them.
    fn deliver_brought(&mut self, from: ConsenterId, decision: Decision, ctx: &mut StepContext<'_>) {
        if self.sync.is_fetching {
            self.end_fetch(ctx);
        } else if let Err(reason) = self.deliver(decision, Vec::new(), ctx) {
            self.refuse(from, reason, ctx);
        }
    }

    /// Leader: starts the view once the view data of a quorum shows which proposal may be decided, if any.
    fn send_new_view(&mut self, ctx: &mut StepContext<'_>) -> bool {
        let (next_view, evidence) = (self.change.view, &self.change.evidence);
        let mut others: Vec<_> = evidence.counting(next_view).collect();
        let count = others.len();
        let is_unchanged = evidence.undecided_of == Some(count);
        if evidence.has_sent_new_view || is_unchanged || count + 1 < self.config.quorum() {
            return false;
        }
        let own = self.own_view_data();
        let data: Vec<_> = iter::once(&own)
            .chain(others.iter().map(|(_, data)| *data))
            .cloned()
            .collect();
        let is_decided = in_flight(&data, self.config.members.len()) != InFlight::Undecided;
        if !is_decided {
            // Members of Fabric and of version 0.1.0 follow only a decided rule, so more view data gets some time to arrive.
            let chosen = choose_prepared(&data, self.config.quorum()).filter(|_| evidence.has_waited);
            let Some(chosen) = chosen else {
                self.change.evidence.undecided_of = Some(count);
                return false;
            };
            others.retain(|(_, data)| is_compatible(data, chosen));
        }
        let Some(own) = sign_view_data(&own, self.own, ctx.keys) else {
            return false;
        };
        let others = others.into_iter().map(|(signed, _)| signed.clone());
        let signed_view_data = iter::once(own).chain(others).collect();
        self.change.evidence.has_sent_new_view = true;
        self.keep_new_view(self.own, next_view, NewView { signed_view_data });
        // Otherwise the leader validates the proposal first: a Byzantine member must not spoil every view with an invalid one.
        if is_decided {
            self.announce_new_view(ctx);
        }
        true
    }

    /// Leader: broadcasts the `NewView` that it has put together.
    pub(super) fn announce_new_view(&mut self, ctx: &mut StepContext<'_>) {
        if let Some(own) = self.change.evidence.new_views.get(&self.own) {
            let message = own.message.clone();
            self.broadcast(Content::NewView(message.clone()), ctx);
            self.change.evidence.sent_new_view = Some(message);
        }
    }

    fn keep_new_view(&mut self, from: ConsenterId, next_view: u64, message: NewView) {
        let received = ReceivedNewView {
            next_view,
            message,
            is_judged: false,
        };
        self.change.evidence.new_views.insert(from, received);
    }

    /// The leader of a view starts it.
    pub(super) fn new_view(&mut self, from: ConsenterId, message: NewView, ctx: &mut StepContext<'_>) {
        let first = message.signed_view_data.first().map(read_view_data);
        let next_view = match first {
            Some(Ok(data)) => data.next_view,
            Some(Err(reason)) => return self.refuse(from, reason, ctx),
            None => return self.refuse(from, "it has no view data".to_owned(), ctx),
        };
        if from != self.config.leader(next_view) || !self.awaits_view(next_view) {
            return;
        }
        let kept = self.change.evidence.new_views.get(&from);
        if kept.is_none_or(|kept| kept.message != message) {
            self.keep_new_view(from, next_view, message);
        }
    }

    /// Judges what the leader of the next view has sent, and starts the view or finishes what is in flight.
    fn follow_new_view(&mut self, leader: ConsenterId, ctx: &mut StepContext<'_>) -> bool {
        let next_view = self.change.view;
        let received = self.change.evidence.new_views.get_mut(&leader);
        let open = received.filter(|received| received.next_view == next_view && !received.is_judged);
        let Some(received) = open else {
            return false;
        };
        received.is_judged = true;
        let own = &self.tip.decision;
        let verdict = judge_new_view(&received.message, next_view, own, &self.config, ctx.keys);
        match verdict {
            NewViewVerdict::Refused(reason) => self.refuse(leader, reason, ctx),
            NewViewVerdict::Sync => self.want_sync(),
            NewViewVerdict::Unvouched(proposal) => self.judge_unvouched(proposal, ctx),
            NewViewVerdict::BringsDecision(decision) => self.deliver_brought(leader, decision, ctx),
            NewViewVerdict::Start(InFlight::Finish(proposal)) => self.finish_vouched(proposal, ctx),
            NewViewVerdict::Start(_) => self.start_next_view(leader, ctx),
        }
        true
    }

    fn start_next_view(&mut self, leader: ConsenterId, ctx: &mut StepContext<'_>) {
        let view = self.change.view;
        let sent = self.change.evidence.new_views.remove(&leader);
        ctx.notice(Notice::ViewChanged { view });
        self.record_new_view(view, ctx);
        self.enter_view(view, ctx);
        if leader == self.own {
            self.change.evidence.sent_new_view = sent.map(|sent| sent.message);
        }
    }
}

/// A prepared proposal that a quorum of the view data is compatible with, the first entry included.
fn choose_prepared(data: &[ViewData], quorum: usize) -> Option<&Proposal> {
    let own = data.first()?;
    data.iter().filter_map(prepared).find(|candidate| {
        let compatible = data.iter().filter(|one| is_compatible(one, candidate));
        is_compatible(own, candidate) && compatible.count() >= quorum
    })
}

/// Whether a member is locked on no other proposal.
fn is_compatible(data: &ViewData, proposal: &Proposal) -> bool {
    prepared(data).is_none_or(|locked| locked == proposal)
}
