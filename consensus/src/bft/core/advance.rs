//! Takes the protocol steps that an event has enabled (`docs/spec/bft.md` §3.3 to §3.5, §3.8).
//!
//! A function that returns `bool` takes at most one step, and returns whether it did.

use protos::ConsenterId;
use protos::wire::smartbftprotos::Proposal;

use super::evidence::{EvidenceError, NewViewVerdict, ViewDataVerdict};
use super::handover::HandoverStep;
use super::in_flight::InFlight;
use super::ledger::DeliverError;
use super::new_view::own_view_data;
use super::restore::Restore;
use super::shutdown::RunState;
use super::step::Step;
use super::{Action, BftCore, Notice};
use crate::bft::proposal::{self, Decision, ExpectedBlock, ProposalSummary, view_metadata};
use crate::bft::request::RequestId;

impl BftCore {
    pub(super) fn advance(&mut self, ctx: &mut Step<'_>) {
        while self.shutdown.is_active() && self.advance_once(ctx) {}
        if !self.shutdown.is_active() {
            return;
        }
        let state = self.snapshot();
        self.forward_requests(ctx);
        let has_requests = self.pool.queue().has_pending_from(state.own) || self.pool.undecided() > 0;
        // The others may need this member's votes for the proposal in flight.
        let is_busy =
            self.ledger.is_writing() || self.round.accepted().is_some() || self.verifier.is_pending();
        if !has_requests && !is_busy && self.shutdown.advance(state, ctx) {
            self.handover.begin(ctx);
            self.advance(ctx);
        }
    }

    pub(super) fn advance_handover(&mut self, ctx: &mut Step<'_>) -> bool {
        let state = self.snapshot();
        if !state.is_in_view() || state.is_silent {
            self.handover.end();
        }
        if !self.handover.is_running() {
            return false;
        }
        let is_deciding = self.round.accepted().is_some() || self.verifier.is_pending();
        let sequence = state.decided.saturating_add(is_deciding.into());
        // A follower may be behind the leader.
        let sequence = sequence.max(self.round.votes().newest_commit(state.leader));
        match self.handover.advance(sequence, &self.members, ctx) {
            None => return false,
            Some(HandoverStep::Ask(members)) => {
                self.round.repeat_last_commit(state, &members, ctx);
                self.sync.request_states_now(&self.members, ctx);
            }
            Some(HandoverStep::RequestNextView) if state.is_leader() => {
                self.shutdown.restart_handover_timeout(ctx);
                self.views.request_next_view(&self.members, ctx);
                self.handover
                    .prompt_complaints(state.running, sequence, &self.members, ctx);
            }
            Some(HandoverStep::RequestNextView) => self.views.accept_resignation(&self.members, ctx),
        }
        true
    }

    /// Without a Commit to repeat, this member can learn only that a Fabric member has reached the last decision.
    fn spare_members(&mut self, ctx: &mut Step<'_>) {
        let (state, config) = (self.snapshot(), self.members.config());
        let sequence = self
            .round
            .committed_sequence(state)
            .max(state.decided.saturating_sub(1));
        self.views
            .spare(self.handover.spared(sequence, config), config, ctx);
    }

    /// Asks the spared members to confirm while a view change is likely, so that a prompt member participates from its start.
    pub(super) fn tick_spared_members(&mut self, ctx: &mut Step<'_>) {
        let (state, members) = (self.snapshot(), &self.members);
        let is_changing = self.views.requested() > state.running;
        self.handover.count_tick(is_changing, members, ctx);
        let is_leader_missing = !state.is_leader()
            && (self.failover.is_lost(state.leader)
                || self.monitor.is_leader_late(members.config(), ctx.now));
        if (is_changing || is_leader_missing) && !self.views.spared().is_empty() {
            self.round.repeat_last_commit(state, self.views.spared(), ctx);
            self.sync.request_states(members, ctx);
        }
    }

    fn forward_requests(&mut self, ctx: &mut Step<'_>) {
        let state = self.snapshot();
        let members_ahead = self
            .round
            .votes()
            .committed_from(state.sequence().saturating_add(1));
        self.forwarder
            .set_lagging(members_ahead > self.members.config().faulty_max());
        // A non-voting member sees no proposals, and a member that is shutting down has no time to wait for them.
        if state.is_silent || self.shutdown.has_deadline() {
            self.forwarder.release_all();
        }
        self.forwarder.flush(state, &mut self.pool, ctx);
    }

    fn advance_once(&mut self, ctx: &mut Step<'_>) -> bool {
        self.spare_members(ctx);
        self.leave_view(ctx)
            || self.advance_agreement(ctx)
            || self.advance_handover(ctx)
            || self.review_saved(ctx)
            || self.propose(ctx)
            || self.log.is_initialized() && !self.ledger.is_writing() && self.sync.start_if_due(ctx)
    }

    pub(super) fn may_vote(&self) -> bool {
        let state = self.snapshot();
        !self.ledger.is_writing()
            && !self.log.is_full(&self.limits)
            && !state.is_silent
            && !state.is_missing_blocks
    }

    fn advance_agreement(&mut self, ctx: &mut Step<'_>) -> bool {
        let state = self.snapshot();
        if !self.may_vote() {
            return false;
        }
        if !state.is_in_view() {
            return self.log.is_view_change_durable() && self.advance_view_change(ctx);
        }
        if self.round.accepted_at(state.position()).is_some() {
            return self.advance_round(ctx);
        }
        if !self.verifier.is_busy(&self.limits)
            && let Some(proposal) = self.round.take_proposal(state.position())
        {
            self.verifier.start(proposal, self.expected(), ctx);
            return true;
        }
        false
    }

    /// A member that is catching up decides nothing on a config that it only replays.
    fn review_saved(&mut self, ctx: &mut Step<'_>) -> bool {
        let waiting = self.pool.undecided();
        if waiting == 0 {
            return false;
        }
        let has_caught_up = self.lag.has_caught_up(&self.members);
        if self.restore.advance(has_caught_up, &mut self.sync) {
            ctx.notice(Notice::Restored { waiting });
        }
        if self.restore != Restore::Done || !self.is_current() {
            return false;
        }
        let admitted = self.pool.review(&self.members, ctx);
        self.forwarder.enqueue(admitted);
        true
    }

    fn propose(&mut self, ctx: &mut Step<'_>) -> bool {
        let state = self.snapshot();
        // A leader that is shutting down leaves other members' requests to its successor.
        let has_work =
            *self.shutdown.state() == RunState::Running || self.pool.queue().has_pending_from(state.own);
        if !state.leads() || !has_work || self.handover.is_running() {
            return false;
        }
        let (expected, queue, config) = (self.expected(), self.pool.queue(), self.members.config());
        if let Some(accepted) = self.round.accepted_at(state.position()) {
            self.batcher.build_ahead(expected, accepted, queue, config, ctx);
            return false;
        }
        if !self.may_vote() || self.verifier.is_busy(&self.limits) {
            return false;
        }
        let Some(draft) = self.batcher.next_draft(expected, queue, config, ctx) else {
            return false;
        };
        let (view, sequence) = (state.running, state.sequence());
        ctx.notice(Notice::Proposing { view, sequence });
        if draft.is_checked {
            self.on_valid_proposal(draft.proposal, draft.summary, ctx);
        } else {
            self.verifier.start(draft.proposal, self.expected(), ctx);
        }
        self.batcher.arm_timer(self.members.config(), ctx);
        true
    }

    pub(super) fn expected(&self) -> ExpectedBlock {
        self.ledger.expected(self.views.running(), self.members.config())
    }

    pub(super) fn on_valid_proposal(
        &mut self,
        proposal: Proposal,
        summary: ProposalSummary,
        ctx: &mut Step<'_>,
    ) {
        let state = self.snapshot();
        if !state.is_in_view() {
            if self.next_leader() == state.own {
                self.new_view.announce(&self.members, ctx);
            }
            return self.round.finish(state, proposal, &mut self.log, ctx);
        }
        let from = self.ledger.tip().decision.proposal.verification_sequence;
        let to = proposal.verification_sequence;
        if from != to {
            ctx.notice(Notice::ConfigAdvanced { from, to });
        }
        self.forwarder
            .note_proposal(&summary.requests, proposal.payload.len(), self.members.config());
        self.round.accept(state, proposal, summary, &mut self.log, ctx);
    }

    /// Handles an invalid proposal. The position stays open, because a correct leader may resend a proposal that was
    /// rejected by mistake.
    pub(super) fn on_invalid_proposal(&mut self, proposal: &Proposal, reason: String, ctx: &mut Step<'_>) {
        let state = self.snapshot();
        if !state.is_in_view() {
            return self.reject_in_flight(reason, ctx);
        }
        if state.is_leader() {
            self.pool.drop_batch(proposal, &reason, &self.members, ctx);
        } else {
            self.views.note_bad_proposal(state.position());
        }
        let from = state.leader;
        ctx.notice(Notice::BadProposal { from, reason });
    }

    fn advance_round(&mut self, ctx: &mut Step<'_>) -> bool {
        let time = || self.times.next(&self.ledger, self.members.config());
        self.round
            .vote(self.snapshot(), &self.members, &mut self.log, time, ctx)
            || self.decide(ctx)
    }

    fn decide(&mut self, ctx: &mut Step<'_>) -> bool {
        if self.sync.is_cancelled() {
            return false;
        }
        let Some((decision, accepted)) = self.round.decision(self.members.config(), ctx.keys) else {
            return false;
        };
        if self.sync.is_fetching() {
            self.sync.cancel(ctx); // the fetch may be writing the same block
            return false;
        }
        let (sequence, requests) = (accepted.at.sequence, accepted.requests.clone());
        ctx.notice(Notice::Decided { sequence });
        if let Err(error) = self.deliver(decision, requests, ctx) {
            let reason = format!("cannot build the block for sequence {sequence}: {error}");
            self.shutdown.fail(Action::Broken { reason }, ctx);
        }
        true
    }

    fn deliver(
        &mut self,
        decision: Decision,
        requests: Vec<RequestId>,
        ctx: &mut Step<'_>,
    ) -> Result<(), DeliverError> {
        let (block, tip) = self.ledger.next_block(decision)?;
        self.detect_lost_votes(&block, ctx);
        self.ledger.write(block, tip, requests, ctx);
        Ok(())
    }

    /// Leaves the view once a quorum requests a later one.
    fn leave_view(&mut self, ctx: &mut Step<'_>) -> bool {
        if self.silence.is_some() {
            return false;
        }
        let Some(has_requested) = self.views.leave_if_requested(&self.members, ctx.now) else {
            return false;
        };
        let state = self.snapshot();
        self.log
            .record_view_change(state, self.round.accepted().is_some(), ctx);
        let in_flight = self.round.accepted().map_or(0, |one| one.proposal.payload.len());
        let last = self.ledger.tip().decision.proposal.payload.len();
        self.views.expect_blocks(last + in_flight, self.members.config());
        self.new_view.reset();
        self.new_view.await_view(state.current);
        self.verifier.cancel();
        self.round.prune_views(state.current);
        if !has_requested {
            self.views.send_request(&self.members, ctx);
        }
        true
    }

    pub(super) fn next_leader(&self) -> ConsenterId {
        self.members.config().leader(self.views.current())
    }

    fn advance_view_change(&mut self, ctx: &mut Step<'_>) -> bool {
        let state = self.snapshot();
        if self.round.is_finishing(state) {
            return self.advance_round(ctx);
        }
        // A logged Prepare is sent before any view data, so that repeating it later is not a new vote.
        if self.round.send_prepare(state, &self.members, &self.log, ctx) {
            return true;
        }
        if self.verifier.is_busy(&self.limits) {
            return false;
        }
        if self.process_new_view(ctx) || self.next_leader() == state.own && self.process_view_data(ctx) {
            return true;
        }
        let own_data = || own_view_data(state, self.members.config(), &self.ledger, &self.round);
        self.new_view.send(state.current, own_data, &self.members, ctx)
    }

    fn process_view_data(&mut self, ctx: &mut Step<'_>) -> bool {
        let (view, last) = (self.views.current(), &self.ledger.tip().decision);
        let config = self.members.config();
        match self.new_view.verify_view_data(view, last, config, ctx.keys) {
            None => return false,
            Some((_, ViewDataVerdict::Counts(_))) => {}
            Some((from, ViewDataVerdict::Refused(error))) => self.members.refuse(from, &error, ctx),
            Some((from, ViewDataVerdict::NextDecision(decision))) => {
                self.deliver_received(from, decision, ctx);
            }
        }
        true
    }

    fn process_new_view(&mut self, ctx: &mut Step<'_>) -> bool {
        let (view, last) = (self.views.current(), &self.ledger.tip().decision);
        let config = self.members.config();
        let Some(verdict) = self.new_view.verify_new_view(view, last, config, ctx.keys) else {
            return false;
        };
        let leader = self.next_leader();
        match verdict {
            NewViewVerdict::Refused(error) => self.members.refuse(leader, &error, ctx),
            NewViewVerdict::Sync => self.sync.schedule(),
            NewViewVerdict::NextDecision(decision) => self.deliver_received(leader, decision, ctx),
            // A Byzantine member may have fabricated this proposal.
            NewViewVerdict::Unvouched(proposal) => match self.expected_in_flight(&proposal) {
                Ok(expected) => self.verifier.start(proposal, expected, ctx),
                Err(error) => self.reject_in_flight(error.to_string(), ctx),
            },
            NewViewVerdict::Start(InFlight::Finish(proposal)) => match self.check_vouched(&proposal) {
                Ok(()) => self.round.finish(self.snapshot(), proposal, &mut self.log, ctx),
                Err(error) => self.reject_in_flight(error.to_string(), ctx),
            },
            NewViewVerdict::Start(_) => {
                self.new_view.consume(leader, self.members.own());
                ctx.notice(Notice::ViewChanged { view });
                self.record_new_view(view, ctx);
                self.enter_view(view, ctx);
            }
        }
        true
    }

    /// Delivers a decision found in view data. If a fetch is running, cancels the fetch instead, and the message is
    /// verified again afterwards.
    fn deliver_received(&mut self, from: ConsenterId, decision: Decision, ctx: &mut Step<'_>) {
        if self.sync.is_fetching() {
            self.sync.cancel(ctx);
        } else if let Err(error) = self.deliver(decision, Vec::new(), ctx) {
            self.members.refuse(from, &error, ctx);
        }
    }

    /// f+1 members report this proposal, so a correct member has validated its requests and its view metadata.
    fn check_vouched(&self, proposal: &Proposal) -> Result<(), EvidenceError> {
        let mut expected = self.expected_in_flight(proposal)?;
        expected.metadata = view_metadata(proposal);
        proposal::check_block(proposal, &expected)?;
        Ok(())
    }

    fn expected_in_flight(&self, proposal: &Proposal) -> Result<ExpectedBlock, EvidenceError> {
        let view = view_metadata(proposal).view_id;
        let expected = self.ledger.last().view_id..self.views.current();
        if !expected.contains(&view) {
            return Err(EvidenceError::InFlightView { view, expected });
        }
        Ok(self.ledger.expected(view, self.members.config()))
    }

    fn reject_in_flight(&mut self, reason: String, ctx: &mut Step<'_>) {
        let from = self.next_leader();
        if from == self.members.own() {
            self.new_view.discredit_reporters(from);
        }
        ctx.notice(Notice::BadProposal { from, reason });
    }
}
