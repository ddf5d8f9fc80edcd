//! The normal case: how a view decides one sequence after the other (`docs/spec/bft.md` §3.4, §3.5).
//!
//! ```text
//! PrePrepare ──> Judge ──> log ──> Prepare ~~ a quorum ~~> log ──> Commit ~~ a quorum ~~> WriteBlock ──> the next one
//! ```

use protos::ConsenterId;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, Proposal, Signature, ViewMetadata};

use super::lock::Lock;
use super::nonces::Nonces;
use super::votes::Position;
use super::{Action, BftCore, Notice, StepContext, ticks_of};
use crate::bft::proposal::{self, Decision, ExpectedBlock};
use crate::bft::records::Record;
use crate::bft::request::RequestId;
use crate::bft::signature::{check_block_signature, sign_block};
use crate::support::Keys;

/// Most proposals that are judged at the same time. One of them may be of a view that was left.
const JUDGES_MAX: usize = 2;

/// Ticks before the Commit for a proposal that a new view has to finish: members of the reference take it only once they have
/// judged that view. At most a quarter of the view-change timeout.
const FINISH_TICKS: u64 = 8;

/// The view that this member works in, or worked in last.
#[derive(Debug)]
pub(super) struct View {
    pub(super) number: u64,
    /// A block was decided since this view was started on this node.
    pub(super) has_decided: bool,
    pub(super) judging: Option<ProposalCheck>,
    judges: usize,
    last_token: u64,
    /// Requests in the proposal that was accepted last.
    pub(super) proposed: usize,
}

/// A proposal that is being judged.
#[derive(Debug)]
pub(super) struct ProposalCheck {
    token: u64,
    proposal: Proposal,
}

/// The proposal that this member has accepted last, and is bound to.
#[derive(Debug)]
pub(super) struct AcceptedProposal {
    /// The view and sequence in the proposal's metadata. Commits name them.
    pub(super) at: Position,
    pub(super) proposal: Proposal,
    /// Those in it; none if it was not judged in this run.
    pub(super) requests: Vec<RequestId>,
    pub(super) digest: String,
    /// The view that this member votes in: that of the proposal, or a later one that finishes it. Prepares name it.
    pub(super) for_view: u64,
    /// Set once a quorum has prepared the proposal, in `for_view` or before.
    pub(super) lock: Option<Lock>,
    /// This member's newest Prepare for another proposal of this sequence.
    pub(super) earlier: Option<Prepare>,
    pub(super) stage: Stage,
    /// Tick at which votes for it were last sent.
    pub(super) sent_at: u64,
}

/// How far the votes for a proposal are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The proposal is being written to the log by this write.
    LoggingProposal(u64),
    /// This member has sent its Prepare.
    Preparing,
    /// The Commit is being written to the log by this write.
    LoggingCommit(u64),
    /// This member has sent its Commit.
    Committing,
}

impl View {
    pub(super) fn new(number: u64) -> Self {
        Self {
            number,
            has_decided: false,
            judging: None,
            judges: 0,
            last_token: 0,
            proposed: 0,
        }
    }
}

impl AcceptedProposal {
    pub(super) fn new(at: Position, for_view: u64, proposal: Proposal) -> Self {
        Self {
            at,
            digest: proposal::digest(&proposal),
            proposal,
            requests: Vec::new(),
            for_view,
            lock: None,
            earlier: None,
            stage: Stage::LoggingProposal(0),
            sent_at: 0,
        }
    }

    /// Whether the Prepare was sent in this run.
    pub(super) fn has_prepared(&self) -> bool {
        !matches!(self.stage, Stage::LoggingProposal(_))
    }

    /// The position that Prepares name.
    pub(super) fn voted_at(&self) -> Position {
        Position {
            view: self.for_view,
            sequence: self.at.sequence,
        }
    }

    pub(super) fn prepare(&self) -> Prepare {
        Prepare {
            view: self.for_view,
            seq: self.at.sequence,
            digest: self.digest.clone(),
            assist: false,
        }
    }

    /// The Commit that counts in `for_view`.
    pub(super) fn commit(&self) -> Option<&Commit> {
        let lock = self.lock.as_ref().filter(|lock| lock.view == self.for_view);
        lock.map(|lock| &lock.commit)
    }

    fn sign_commit(&self, own: ConsenterId, nonces: &mut Nonces, keys: &dyn Keys) -> Option<Commit> {
        let nonce = nonces.next(self.for_view);
        Some(Commit {
            view: self.at.view,
            seq: self.at.sequence,
            digest: self.digest.clone(),
            signature: Some(sign_block(&self.proposal, own, nonce, keys)?),
            assist: false,
        })
    }
}

impl BftCore {
    /// The next sequence to decide.
    pub(super) fn sequence(&self) -> u64 {
        self.last.latest_sequence.saturating_add(1)
    }

    /// Where the next proposal of the running view belongs.
    pub(super) fn position(&self) -> Position {
        Position {
            view: self.view.number,
            sequence: self.sequence(),
        }
    }

    /// What the next proposal of the running view must have.
    pub(super) fn next_metadata(&self) -> ViewMetadata {
        self.metadata_in(self.view.number)
    }

    /// The metadata of the next block, if it is proposed in `view`.
    pub(super) fn metadata_in(&self, view: u64) -> ViewMetadata {
        let last = &self.last;
        let is_first = last.latest_sequence == 0 || last.view_id != view;
        ViewMetadata {
            view_id: view,
            latest_sequence: self.sequence(),
            decisions_in_view: if is_first {
                0
            } else {
                last.decisions_in_view.saturating_add(1)
            },
            ..ViewMetadata::default()
        }
    }

    pub(super) fn expected(&self) -> ExpectedBlock {
        ExpectedBlock {
            number: self.tip.number.next(),
            previous_hash: self.tip.hash,
            last_config: self.config.last_config,
            config_seq: self.config.sequence,
            metadata: self.next_metadata(),
            count_max: self.config.batch_count_max,
            bytes_max: self.config.batch_bytes_max,
        }
    }

    /// Goes one step on in the running view. Returns false if it has to wait.
    pub(super) fn advance_view(&mut self, ctx: &mut StepContext<'_>) -> bool {
        if !self.is_in_view() || self.writing.is_some() || self.silence.is_some() || self.lacks_blocks() {
            return false;
        }
        match &self.accepted {
            Some(accepted) if accepted.at == self.position() => self.advance_votes(ctx),
            _ => self.judge_next(ctx),
        }
    }

    /// Judges the leader's proposal for the next sequence.
    fn judge_next(&mut self, ctx: &mut StepContext<'_>) -> bool {
        if self.judges_are_busy() {
            return false;
        }
        let message = self.votes.take_proposal(self.position());
        let Some(proposal) = message.and_then(|message| message.proposal) else {
            return false;
        };
        self.judge(proposal, self.expected(), ctx);
        true
    }

    pub(super) fn judges_are_busy(&self) -> bool {
        self.view.judging.is_some() || self.view.judges == JUDGES_MAX
    }

    pub(super) fn judge(&mut self, proposal: Proposal, expected: ExpectedBlock, ctx: &mut StepContext<'_>) {
        self.view.last_token += 1;
        self.view.judges += 1;
        let token = self.view.last_token;
        ctx.push(Action::Judge {
            token,
            proposal: proposal.clone(),
            expected,
        });
        self.view.judging = Some(ProposalCheck { token, proposal });
    }

    /// A proposal was judged. What it was judged for may have passed.
    pub(super) fn judged(
        &mut self,
        token: u64,
        result: Result<Vec<RequestId>, String>,
        ctx: &mut StepContext<'_>,
    ) {
        self.view.judges = self.view.judges.saturating_sub(1);
        let Some(judging) = self.view.judging.take_if(|judging| judging.token == token) else {
            return;
        };
        match (result, self.is_in_view()) {
            (Ok(requests), true) => self.accept(judging.proposal, requests, ctx),
            (Err(reason), true) => self.refuse_proposal(&judging.proposal, reason, ctx),
            (Ok(_), false) => self.finish_judged(judging.proposal, ctx),
            (Err(reason), false) => self.reject_in_flight(reason, ctx),
        }
    }

    /// Another proposal may come for the same place: the leader's, if it is an honest one that was misjudged.
    fn refuse_proposal(&mut self, proposal: &Proposal, reason: String, ctx: &mut StepContext<'_>) {
        let from = self.leader();
        if from == self.own {
            self.drop_bad_batch(proposal, &reason, ctx);
        } else {
            self.change.bad_proposal = Some(self.position());
        }
        ctx.notice(Notice::BadProposal { from, reason });
    }

    /// Binds this member to a proposal. From now on it votes for no other one in this place, whatever happens.
    pub(super) fn accept(&mut self, proposal: Proposal, requests: Vec<RequestId>, ctx: &mut StepContext<'_>) {
        let (from, to) = (
            self.tip.decision.proposal.verification_sequence,
            proposal.verification_sequence,
        );
        if from != to {
            ctx.notice(Notice::ConfigAdvanced { from, to });
        }
        self.view.proposed = requests.len();
        let at = self.position();
        let accepted = AcceptedProposal::new(at, at.view, proposal);
        let write = self.record(&accepted.records(), true, ctx);
        self.accepted = Some(AcceptedProposal {
            requests,
            stage: Stage::LoggingProposal(write),
            ..accepted
        });
    }

    /// Sends or logs the next vote for the accepted proposal, or delivers it.
    pub(super) fn advance_votes(&mut self, ctx: &mut StepContext<'_>) -> bool {
        let Some(accepted) = &self.accepted else {
            return false;
        };
        let pause = FINISH_TICKS.min(ticks_of(self.config.view_change_timeout / 4));
        let waits = self.is_finishing() && self.now < accepted.sent_at + pause;
        match accepted.stage {
            Stage::LoggingProposal(_) => self.send_prepare(ctx),
            Stage::Preparing => self.commit_if_prepared(ctx),
            Stage::LoggingCommit(write) => !waits && self.log.is_durable(write) && self.send_commit(ctx),
            Stage::Committing => self.decide_if_committed(ctx),
        }
    }

    /// Sends the Prepare once its record is durable. Returns false if none is due.
    pub(super) fn send_prepare(&mut self, ctx: &mut StepContext<'_>) -> bool {
        let leads = self.leads();
        let is_due = |accepted: &&mut AcceptedProposal| matches!(accepted.stage, Stage::LoggingProposal(write) if self.log.is_durable(write));
        let Some(accepted) = self.accepted.as_mut().filter(is_due) else {
            return false;
        };
        accepted.stage = Stage::Preparing;
        accepted.sent_at = self.now;
        let at = accepted.at;
        let (pre_prepare, prepare) = (pre_prepare(at, &accepted.proposal), accepted.prepare());
        if leads {
            self.broadcast(Content::PrePrepare(pre_prepare), ctx);
        }
        self.broadcast(Content::Prepare(prepare), ctx);
        let sequence = at.sequence;
        ctx.notice(Notice::Prepared { sequence });
        true
    }

    fn commit_if_prepared(&mut self, ctx: &mut StepContext<'_>) -> bool {
        let others = self.config.quorum().saturating_sub(1);
        let Some(accepted) = &mut self.accepted else {
            return false;
        };
        if accepted.commit().is_some() {
            accepted.stage = Stage::LoggingCommit(0); // it was logged before a restart
            return true;
        }
        if self
            .votes
            .prepared((accepted.at, accepted.for_view), &accepted.digest)
            < others
        {
            return false;
        }
        let sequence = accepted.at.sequence;
        let Some(commit) = accepted.sign_commit(self.own, &mut self.nonces, ctx.keys) else {
            return false;
        };
        let write = self.record(&[Record::Commit(commit.clone())], false, ctx);
        if let Some(accepted) = &mut self.accepted {
            accepted.lock = Some(Lock::new(commit, accepted.for_view));
            accepted.stage = Stage::LoggingCommit(write);
        }
        ctx.notice(Notice::QuorumPrepared { sequence });
        true
    }

    fn send_commit(&mut self, ctx: &mut StepContext<'_>) -> bool {
        let Some(accepted) = &mut self.accepted else {
            return false;
        };
        accepted.stage = Stage::Committing;
        accepted.sent_at = self.now;
        if let Some(commit) = accepted.commit().cloned() {
            self.broadcast(Content::Commit(commit), ctx);
        }
        true
    }

    /// Delivers the proposal once it has a quorum of signatures, the own one last.
    fn decide_if_committed(&mut self, ctx: &mut StepContext<'_>) -> bool {
        let others = self.config.quorum().saturating_sub(1);
        if self.writing.is_some() || self.sync.is_ending {
            return false;
        }
        let Some(accepted) = &self.accepted else {
            return false;
        };
        let (config, keys, proposal) = (&self.config, ctx.keys, &accepted.proposal);
        let check = |from: ConsenterId, signature: &Signature| {
            check_block_signature(signature, from, proposal, config, keys).is_ok()
        };
        let mut signatures =
            self.votes
                .committed((accepted.at, accepted.for_view), &accepted.digest, others, check);
        let own = accepted.commit().and_then(|commit| commit.signature.clone());
        let (Some(own), true) = (own, signatures.len() >= others) else {
            return false;
        };
        if self.sync.is_fetching {
            self.end_fetch(ctx); // the block may be on its way from elsewhere
            return false;
        }
        signatures.push(own);
        let decision = Decision {
            proposal: proposal.clone(),
            signatures,
        };
        let (sequence, requests) = (accepted.at.sequence, accepted.requests.clone());
        ctx.notice(Notice::Decided { sequence });
        if let Err(reason) = self.deliver(decision, requests, ctx) {
            self.break_down(
                format!("the block of sequence {sequence} cannot be made: {reason}"),
                ctx,
            );
        }
        true
    }
}

pub(super) fn pre_prepare(at: Position, proposal: &Proposal) -> PrePrepare {
    PrePrepare {
        view: at.view,
        seq: at.sequence,
        proposal: Some(proposal.clone()),
        prev_commit_signatures: Vec::new(),
    }
}
