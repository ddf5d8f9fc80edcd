//! The current round: from an accepted proposal to a decision (`docs/spec/bft.md` §3.5, §3.6, §3.8).
//!
//! ```text
//! proposal ──> log ──> Prepare ~~ a quorum ~~> log ──> Commit ~~ a quorum ~~> decision
//! ```
//!
//! A new view finishes an in-flight proposal with the same votes, and its `NewView` replaces the `PrePrepare`. A Byzantine leader
//! can show each member a different valid `NewView`. Without the Prepares, members could then lock on different proposals in
//! one view, and no later view could tell which of them may be decided.

use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, Proposal, Signature};
use protos::{BlockTime, ConsenterId};

use super::Notice;
use super::accepted::{AcceptedProposal, Lock, Phase};
use super::log::Log;
use super::membership::Membership;
use super::nonces::Nonces;
use super::step::{Snapshot, Step, ticks};
use super::votes::{Position, Votes};
use crate::bft::Limits;
use crate::bft::options::BftConfig;
use crate::bft::proposal::{Decision, ProposalSummary, view_metadata};
use crate::bft::records::Record;
use crate::bft::signature::{check_block_signature, sign_block_at, signed_view};
use crate::support::Keys;

/// Ticks to wait before sending the Commit for a proposal that a new view finishes. Fabric members accept the Commit
/// only after they have verified the `NewView`. Capped at a quarter of the view-change timeout.
const FINISH_DELAY_TICKS: u64 = 8;

#[derive(Clone, Debug)]
pub(super) struct Round {
    accepted: Option<AcceptedProposal>,
    /// The accepted proposal of the last decided sequence. Lagging members need this member's votes for it.
    previous: Option<AcceptedProposal>,
    votes: Votes,
    nonces: Nonces,
    /// Number of requests in the last accepted proposal.
    batch_size: usize,
}

impl Round {
    pub(super) fn new(accepted: Option<AcceptedProposal>, seed: u64, limits: &Limits) -> Self {
        Self {
            accepted,
            previous: None,
            votes: Votes::new(limits),
            nonces: Nonces::new(seed),
            batch_size: 0,
        }
    }

    pub(super) fn accepted(&self) -> Option<&AcceptedProposal> {
        self.accepted.as_ref()
    }

    pub(super) fn accepted_at(&self, at: Position) -> Option<&AcceptedProposal> {
        self.accepted().filter(|accepted| accepted.at == at)
    }

    pub(super) fn votes(&self) -> &Votes {
        &self.votes
    }

    pub(super) fn batch_size(&self) -> usize {
        self.batch_size
    }

    /// Whether the accepted proposal must be decided before the current view starts.
    pub(super) fn is_finishing(&self, state: Snapshot) -> bool {
        let accepted = self.accepted();
        accepted.is_some_and(|one| one.for_view == state.current && one.at.view < one.for_view)
    }

    pub(super) fn prune_decided(&mut self, decided: u64) {
        if let Some(accepted) = self.accepted.take_if(|accepted| accepted.at.sequence <= decided) {
            self.previous = Some(accepted);
        }
        self.votes.prune(decided);
    }

    pub(super) fn prune_views(&mut self, view: u64) {
        self.votes.prune_views(view);
    }

    /// Drops a proposal from an earlier view. `view` has started without the proposal, so the proposal was not decided
    /// and never will be.
    pub(super) fn abandon_before(&mut self, view: u64) {
        self.accepted.take_if(|accepted| accepted.at.view < view);
    }

    pub(super) fn forget_own_votes(&mut self) {
        (self.accepted, self.previous) = (None, None);
    }

    pub(super) fn reconfigure(&mut self, old: &BftConfig, new: &BftConfig) {
        self.votes.reconfigure(old, new);
    }

    /// Whether the leader's message for the current phase is missing.
    pub(super) fn awaits_leader(&self, state: Snapshot) -> bool {
        let (leader, at) = (state.leader, state.position());
        self.accepted_at(at).is_none_or(|accepted| match accepted.phase {
            Phase::Preparing => !self.votes.is_prepared_by(leader, at, &accepted.digest),
            Phase::Committing => !self.votes.is_committed_by(leader, at),
            Phase::LoggingProposal(_) | Phase::LoggingCommit(_) => false,
        })
    }

    /// Buffers a leader's proposal for the current view or the one after it.
    pub(super) fn receive_proposal(
        &mut self,
        state: Snapshot,
        mut message: PrePrepare,
        bytes: usize,
        bytes_max: usize,
    ) {
        let at = Position::new(message.view, message.seq);
        let is_expected = at.view == state.current || at.view == state.current.saturating_add(1);
        if is_expected && at.sequence > state.decided && self.accepted_at(at).is_none() {
            message.prev_commit_signatures.clear(); // only leader rotation uses them
            self.votes.add_proposal(message, bytes, bytes_max);
        }
    }

    pub(super) fn discard_proposals_after(&mut self, view: u64) {
        self.votes.discard_proposals_after(view);
    }

    pub(super) fn take_proposal(&mut self, at: Position) -> Option<Proposal> {
        self.votes.take_proposal(at)?.proposal
    }

    /// Returns false for a duplicate or stale vote.
    pub(super) fn receive_prepare(&mut self, state: Snapshot, from: ConsenterId, vote: Prepare) -> bool {
        vote.seq > state.decided && vote.view >= state.current && self.votes.add_prepare(from, vote)
    }

    /// Returns false for a duplicate or stale vote.
    pub(super) fn receive_commit(&mut self, state: Snapshot, from: ConsenterId, vote: Commit) -> bool {
        // Fabric's signatures do not name a view.
        let assumed = if state.is_in_view() {
            vote.view
        } else {
            state.current
        };
        let for_view = vote.signature.as_ref().and_then(signed_view).unwrap_or(assumed);
        vote.seq > state.decided && self.votes.add_commit(from, vote, for_view)
    }

    /// Records that a member has prepared the proposal with `digest` at position `at`. If there is no digest, records
    /// that the member has started that view. Returns whether this releases the lock.
    ///
    /// A correct member takes either step only if no other proposal was decided in an earlier view, so f+1 dissenters
    /// release the lock. The release is not logged, so after a restart the lock remains until the dissenters have
    /// repeated their messages.
    pub(super) fn note_dissent(
        &mut self,
        state: Snapshot,
        from: ConsenterId,
        at: Position,
        digest: Option<&str>,
        faulty_max: usize,
    ) -> bool {
        let (next, Some(accepted)) = (state.sequence(), &mut self.accepted) else {
            return false;
        };
        if accepted.at.sequence != next || at.sequence != next || digest == Some(&accepted.digest) {
            return false;
        }
        let is_released = |lock: &mut Lock| lock.add_dissenter(from, at.view, state.current, faulty_max);
        accepted.lock.take_if(is_released).is_some()
    }

    /// Binds this member to a proposal: it never votes for another one at this position.
    pub(super) fn accept(
        &mut self,
        state: Snapshot,
        proposal: Proposal,
        summary: ProposalSummary,
        log: &mut Log,
        ctx: &mut Step<'_>,
    ) {
        self.batch_size = summary.requests.len();
        let mut accepted = AcceptedProposal::with_summary(state.position(), state.running, proposal, summary);
        accepted.phase = Phase::LoggingProposal(log.append(state, &accepted.records(), true, ctx));
        self.accepted = Some(accepted);
    }

    /// Accepts an in-flight proposal for the current view. The `NewView` proves that no other proposal was decided in
    /// an earlier view, so any lock on a different proposal is released.
    pub(super) fn finish(&mut self, state: Snapshot, proposal: Proposal, log: &mut Log, ctx: &mut Step<'_>) {
        let at = Position::new(view_metadata(&proposal).view_id, state.sequence());
        let mut accepted = AcceptedProposal::new(at, state.current, proposal);
        match self.accepted.take() {
            Some(former) if former.digest == accepted.digest => {
                accepted.lock = former.lock;
                accepted.earlier = former.earlier;
            }
            former => accepted.earlier = former.map(|former| former.prepare()),
        }
        accepted.phase = Phase::LoggingProposal(log.rewrite(state, Some(&accepted), ctx));
        self.accepted = Some(accepted);
    }

    /// Logs or sends the next vote. Returns false if none is due. `time` returns the time for a block signature.
    pub(super) fn vote(
        &mut self,
        state: Snapshot,
        members: &Membership,
        log: &mut Log,
        time: impl FnOnce() -> Option<BlockTime>,
        ctx: &mut Step<'_>,
    ) -> bool {
        let is_finishing = self.is_finishing(state);
        let Some(accepted) = &mut self.accepted else {
            return false;
        };
        match accepted.phase {
            Phase::LoggingProposal(_) => self.send_prepare(state, members, log, ctx),
            Phase::Preparing => self.log_commit(state, members.config(), log, time, ctx),
            Phase::LoggingCommit(write) => {
                let delay = FINISH_DELAY_TICKS.min(ticks(members.config().view_change_timeout / 4));
                if is_finishing && ctx.now < accepted.sent_at + delay || !log.is_durable(write) {
                    return false;
                }
                (accepted.phase, accepted.sent_at) = (Phase::Committing, ctx.now);
                if let Some(commit) = accepted.commit() {
                    ctx.broadcast(members.others(), Content::Commit(commit.clone()));
                }
                true
            }
            Phase::Committing => false,
        }
    }

    /// Sends the Prepare once its record is durable. Returns false if none is due.
    pub(super) fn send_prepare(
        &mut self,
        state: Snapshot,
        members: &Membership,
        log: &Log,
        ctx: &mut Step<'_>,
    ) -> bool {
        let Some(accepted) = &mut self.accepted else {
            return false;
        };
        if !matches!(accepted.phase, Phase::LoggingProposal(write) if log.is_durable(write)) {
            return false;
        }
        (accepted.phase, accepted.sent_at) = (Phase::Preparing, ctx.now);
        if state.leads() {
            ctx.broadcast(members.others(), Content::PrePrepare(accepted.pre_prepare()));
        }
        ctx.broadcast(members.others(), Content::Prepare(accepted.prepare()));
        let sequence = accepted.at.sequence;
        ctx.notice(Notice::Prepared { sequence });
        true
    }

    /// Signs and logs the Commit once a quorum has prepared the proposal.
    fn log_commit(
        &mut self,
        state: Snapshot,
        config: &BftConfig,
        log: &mut Log,
        time: impl FnOnce() -> Option<BlockTime>,
        ctx: &mut Step<'_>,
    ) -> bool {
        let Some(accepted) = &mut self.accepted else {
            return false;
        };
        if accepted.commit().is_some() {
            accepted.phase = Phase::LoggingCommit(0); // logged before a restart
            return true;
        }
        let (Position { view, sequence }, for_view) = (accepted.at, accepted.for_view);
        if self.votes.prepared((accepted.at, for_view), &accepted.digest) + 1 < config.quorum() {
            return false;
        }
        let nonce = self.nonces.next(for_view);
        let Some(signature) = sign_block_at(&accepted.proposal, state.own, nonce, time(), ctx.keys) else {
            return false;
        };
        let commit = Commit {
            view,
            seq: sequence,
            digest: accepted.digest.clone(),
            signature: Some(signature),
            assist: false,
        };
        let write = log.append(state, &[Record::Commit(commit.clone())], false, ctx);
        accepted.lock = Some(Lock::new(commit, for_view));
        accepted.phase = Phase::LoggingCommit(write);
        ctx.notice(Notice::QuorumPrepared { sequence });
        true
    }

    /// Returns the decision once this member has sent its Commit and has a quorum of valid signatures. The member's own
    /// signature comes last. It is verified too, because its organisation may have revoked it.
    pub(super) fn decision(
        &mut self,
        config: &BftConfig,
        keys: &dyn Keys,
    ) -> Option<(Decision, &AcceptedProposal)> {
        let accepted = self.accepted.as_ref();
        let accepted = accepted.filter(|accepted| accepted.phase == Phase::Committing)?;
        let at = (accepted.at, accepted.for_view);
        let others = config.quorum().saturating_sub(1);
        let is_valid = |from: ConsenterId, signature: &Signature| {
            check_block_signature(signature, from, &accepted.proposal, config, keys).is_ok()
        };
        let mut signatures = self.votes.committed(at, &accepted.digest, others, is_valid);
        if signatures.len() < others {
            return None;
        }
        let own = accepted.commit()?.signature.as_ref()?;
        if is_valid(ConsenterId(own.signer), own) {
            signatures.push(own.clone());
        } else {
            signatures = self.votes.committed(at, &accepted.digest, others + 1, is_valid);
        }
        if signatures.len() < config.quorum() {
            return None;
        }
        let proposal = accepted.proposal.clone();
        Some((Decision { proposal, signatures }, accepted))
    }

    /// Responds to a duplicate or stale vote, whose sender is missing this member's votes.
    pub(super) fn assist(&self, state: Snapshot, to: ConsenterId, at: Position, ctx: &mut Step<'_>) {
        let votes = match (&self.accepted, &self.previous) {
            (Some(current), _) if current.has_vote_at(at) => current.own_votes(true, None),
            (_, Some(previous)) if previous.has_vote_at(at) => previous.own_votes(true, open_view(state)),
            _ => return,
        };
        for vote in votes.into_iter().flatten() {
            ctx.send(to, vote);
        }
    }

    /// Sends the Commit for the last decided sequence, which shows a lagging member that it is behind.
    pub(super) fn send_last_commit(&self, state: Snapshot, to: ConsenterId, ctx: &mut Step<'_>) {
        let previous = self.previous.as_ref();
        if let Some([_, Some(commit)]) = previous.map(|one| one.own_votes(true, open_view(state))) {
            ctx.send(to, commit);
        }
    }

    /// The newest proposal of the running view for which this member has signed a Commit.
    fn last_committed(&self, state: Snapshot) -> Option<&AcceptedProposal> {
        let mut newest_first = self.accepted.iter().chain(&self.previous);
        newest_first.find(|last| last.at.view == state.running && last.commit().is_some())
    }

    /// The sequence of this member's newest Commit in the running view, or 0.
    pub(super) fn committed_sequence(&self, state: Snapshot) -> u64 {
        self.last_committed(state).map_or(0, |last| last.at.sequence)
    }

    /// Repeats the newest Commit, to which a member responds with `assist` once it has finished that sequence. A Fabric
    /// member stops its view if the leader sends a vote for another view.
    pub(super) fn repeat_last_commit(&self, state: Snapshot, to: &[ConsenterId], ctx: &mut Step<'_>) {
        let Some(last) = self.last_committed(state) else {
            return;
        };
        // The Commit for an undecided proposal may not be durable yet.
        let open_view = open_view(state).filter(|_| last.at.sequence <= state.decided);
        if let [_, Some(commit)] = last.own_votes(false, open_view) {
            ctx.send_to_each(to.iter().copied(), commit);
        }
    }

    /// Retransmits this round's messages to members that have not responded. Returns whether a retransmission was due.
    /// The proposal is omitted while it `may_be_in_flight`.
    pub(super) fn resend(
        &mut self,
        state: Snapshot,
        interval: u64,
        may_be_in_flight: bool,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) -> bool {
        let is_finishing = self.is_finishing(state);
        let Some(accepted) = &mut self.accepted else {
            return false;
        };
        let is_active = is_finishing || state.is_in_view() && accepted.at == state.position();
        let is_voting = matches!(accepted.phase, Phase::Preparing | Phase::Committing);
        if !is_active || !is_voting || ctx.now < accepted.sent_at + interval {
            return false;
        }
        accepted.sent_at = ctx.now;
        let votes = accepted.own_votes(false, None);
        for member in members.others() {
            let has_prepared = self.votes.has_prepare(member, accepted.voted_at());
            let has_responded = match accepted.phase {
                Phase::Committing => self.votes.has_commit(member, accepted.at, accepted.for_view),
                _ => has_prepared,
            };
            if has_responded {
                continue;
            }
            if state.leads() && !has_prepared && !may_be_in_flight {
                ctx.send(member, Content::PrePrepare(accepted.pre_prepare()));
            }
            for vote in votes.iter().flatten() {
                ctx.send(member, vote.clone());
            }
        }
        true
    }

    /// During a view change, resends the Prepares that may release another member's lock.
    pub(super) fn repeat_prepares(&self, state: Snapshot, members: &Membership, ctx: &mut Step<'_>) {
        let Some(accepted) = self.accepted().filter(|_| !state.is_in_view()) else {
            return;
        };
        let newest = accepted.has_prepared().then(|| accepted.prepare());
        for mut prepare in accepted.earlier.iter().cloned().chain(newest) {
            prepare.assist = true;
            ctx.broadcast(members.others(), Content::Prepare(prepare));
        }
    }
}

/// The view in which this member may still cast new votes.
fn open_view(state: Snapshot) -> Option<u64> {
    (!state.is_silent).then_some(state.current)
}
