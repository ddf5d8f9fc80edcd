//! The proposal that a member has accepted, its lock, and its own votes (`docs/spec/bft.md` §3.5, §3.8, §8).
//!
//! A member that has signed a proposal reports it as prepared in every view change, because the proposal may have been
//! decided. Two members that are locked on different proposals block the view change. Their locks are from different
//! views, and f+1 members of any quorum have voted for the newer proposal. These members resend their votes during the
//! view change, which releases the older lock.

use std::collections::BTreeSet;

use protos::ConsenterId;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, Proposal};

use super::votes::Position;
use crate::bft::proposal::ProposalSummary;
use crate::bft::records::Record;
use crate::bft::request::RequestId;

#[derive(Clone, Debug)]
pub(super) struct AcceptedProposal {
    /// The view and sequence in the proposal's metadata, which Commit messages also carry.
    pub(super) at: Position,
    pub(super) proposal: Proposal,
    /// Empty unless the proposal was validated in this run.
    pub(super) requests: Vec<RequestId>,
    pub(super) digest: String,
    /// The view in which this member votes: the proposal's own view, or a later view that finishes the proposal.
    /// Prepare messages carry this view.
    pub(super) for_view: u64,
    /// Set once a quorum has prepared the proposal, in `for_view` or earlier.
    pub(super) lock: Option<Lock>,
    /// This member's newest Prepare for another proposal of this sequence.
    pub(super) earlier: Option<Prepare>,
    pub(super) phase: Phase,
    /// Tick at which votes were last sent.
    pub(super) sent_at: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Waiting for the log write with this number.
    LoggingProposal(u64),
    /// The Prepare has been sent.
    Preparing,
    /// Waiting for the log write with this number.
    LoggingCommit(u64),
    /// The Commit has been sent.
    Committing,
}

/// A Commit that this member has signed for its accepted proposal.
#[derive(Clone, Debug)]
pub(super) struct Lock {
    commit: Commit,
    /// The view that the Commit counts in.
    view: u64,
    /// Members that have continued without the proposal in a later view.
    dissenters: BTreeSet<ConsenterId>,
}

impl Lock {
    pub(super) fn new(commit: Commit, view: u64) -> Self {
        Self {
            commit,
            view,
            dissenters: BTreeSet::new(),
        }
    }

    /// Records a member that has dissented in `view`, and returns whether more than `faulty_max` members have
    /// dissented.
    pub(super) fn add_dissenter(
        &mut self,
        from: ConsenterId,
        view: u64,
        current: u64,
        faulty_max: usize,
    ) -> bool {
        // This member is still voting in the lock's view.
        if self.view >= view || self.view >= current {
            return false;
        }
        self.dissenters.insert(from);
        self.dissenters.len() > faulty_max
    }
}

impl AcceptedProposal {
    pub(super) fn new(at: Position, for_view: u64, proposal: Proposal) -> Self {
        let summary = ProposalSummary::new(&proposal, Vec::new());
        Self::with_summary(at, for_view, proposal, summary)
    }

    pub(super) fn with_summary(
        at: Position,
        for_view: u64,
        proposal: Proposal,
        summary: ProposalSummary,
    ) -> Self {
        Self {
            at,
            digest: summary.digest,
            proposal,
            requests: summary.requests,
            for_view,
            lock: None,
            earlier: None,
            phase: Phase::LoggingProposal(0),
            sent_at: 0,
        }
    }

    /// Whether the Prepare was sent in this run.
    pub(super) fn has_prepared(&self) -> bool {
        !matches!(self.phase, Phase::LoggingProposal(_))
    }

    /// Returns the position used in Prepare messages.
    pub(super) fn voted_at(&self) -> Position {
        Position::new(self.for_view, self.at.sequence)
    }

    pub(super) fn pre_prepare(&self) -> PrePrepare {
        PrePrepare {
            view: self.at.view,
            seq: self.at.sequence,
            proposal: Some(self.proposal.clone()),
            prev_commit_signatures: Vec::new(),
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

    /// Returns the Commit that is valid for `for_view`, if any.
    pub(super) fn commit(&self) -> Option<&Commit> {
        let lock = self.lock.as_ref().filter(|lock| lock.view == self.for_view);
        lock.map(|lock| &lock.commit)
    }

    /// The records from which [`Replay`](super::log::Replay) restores this proposal.
    pub(super) fn records(&self) -> Vec<Record> {
        let proposed = |pre_prepare, prepare| Record::Proposed { pre_prepare, prepare };
        let earlier = self.earlier.clone();
        let earlier = earlier.map(|prepare| proposed(PrePrepare::default(), prepare));
        let newest = proposed(self.pre_prepare(), self.prepare());
        let commit = self.lock.as_ref().map(|lock| Record::Commit(lock.commit.clone()));
        earlier.into_iter().chain([newest]).chain(commit).collect()
    }

    /// Whether this member's Commit or Prepare carries this position.
    pub(super) fn has_vote_at(&self, at: Position) -> bool {
        at == self.at || at == self.voted_at()
    }

    /// Returns the Prepare and the Commit, if they were sent in this run or belong to `open_view`. After a restart, the
    /// member does not know which votes it has sent, and it must not cast a new vote in a view that it has left.
    pub(super) fn own_votes(&self, assist: bool, open_view: Option<u64>) -> [Option<Content>; 2] {
        let is_open = open_view == Some(self.for_view);
        let prepare = (self.has_prepared() || is_open).then(|| self.prepare());
        let has_committed = self.phase == Phase::Committing;
        let commit = self.commit().filter(|_| has_committed || is_open).cloned();
        [
            prepare.map(|prepare| Content::Prepare(Prepare { assist, ..prepare })),
            commit.map(|commit| Content::Commit(Commit { assist, ..commit })),
        ]
    }
}
