//! Identity and voting status of a member.

use protos::ConsenterId;

use super::context::{StepContext, View};
use super::event::Start;
use super::rejoin::{LogMatch, match_log};
use super::seen_members::SeenMembers;
use super::{Action, Notice};
use crate::raft::node::window::LogPosition;
use crate::raft::wire::{Incoming, MessageClass, VoteMetadata};
use crate::wal::{Identity, LogWrite};

/// Whether this member may vote and campaign, or the reason why it may not yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VotingStatus {
    Voter,
    /// The member has no log and no blocks, and is checking whether the channel is new on all nodes.
    CheckingIfNew,
    /// The log predates the channel's removal from this node. The member is checking whether the others still have the
    /// channel.
    CheckingIfRemoved,
    /// The member has no log although the channel has blocks, and it has not yet heard from a leader.
    WithoutLog,
    /// There is a leader, whose commit index is not known yet.
    CommitUnknown,
    /// The member votes once its log contains this entry and an entry of the leader's term.
    CatchingUp(u64),
}

impl VotingStatus {
    pub(super) fn from_identity(identity: &Identity) -> Self {
        match identity.votes_from {
            0 => Self::Voter,
            u64::MAX | Identity::VOTE_ALLOWED => Self::CommitUnknown,
            index => Self::CatchingUp(index),
        }
    }

    fn votes_from(self) -> u64 {
        match self {
            Self::Voter => 0,
            Self::CatchingUp(index) => index,
            Self::CheckingIfNew | Self::CheckingIfRemoved | Self::WithoutLog | Self::CommitUnknown => {
                u64::MAX
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct VotingState {
    status: VotingStatus,
    /// The identity as stored in the log.
    identity: Identity,
    /// Initial state to continue with if the channel still exists.
    rejoin: Option<Box<Start>>,
    /// If set, this member campaigns until there is a leader.
    is_first_leader: bool,
    /// The last candidate that was refused a vote because this member may have voted already.
    refused_vote: Option<ConsenterId>,
    /// The term of the leader that has set the index in `CatchingUp`.
    goal_term: u64,
    /// The log on disk belongs to a later id than the id that the ledger assigns to this node, which means that the
    /// ledger has lost blocks.
    has_log_of_later_id: bool,
}

impl VotingState {
    pub(super) fn new(status: VotingStatus, identity: Identity, start: &Start) -> Self {
        // Ids are never reused, so a higher id is newer.
        let is_later = start
            .log
            .identity
            .as_ref()
            .is_some_and(|logged| logged.id > start.id);
        Self {
            status,
            identity,
            rejoin: (status == VotingStatus::CheckingIfRemoved).then(|| Box::new(start.clone())),
            is_first_leader: false,
            refused_vote: None,
            goal_term: start.log.hard_state.term,
            has_log_of_later_id: is_later && match_log(start) == LogMatch::SameChain,
        }
    }

    pub(super) fn status(&self) -> VotingStatus {
        self.status
    }

    pub(super) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(super) fn is_first_leader(&self) -> bool {
        self.is_first_leader
    }

    pub(super) fn refused_vote(&self) -> Option<ConsenterId> {
        self.refused_vote
    }

    pub(super) fn has_log_of_later_id(&self) -> bool {
        self.has_log_of_later_id
    }

    /// Sets the status. Returns the write that records it.
    pub(super) fn set_status(&mut self, status: VotingStatus, ctx: &mut StepContext<'_>) -> LogWrite {
        let from = status.votes_from();
        (self.status, self.identity.votes_from) = (status, from);
        ctx.notice(Notice::VotesFrom { from });
        self.identity_write()
    }

    /// Sets the raft index up to which the ledger may be ahead of the log. Returns the write that records it.
    pub(super) fn set_pulled(&mut self, index: u64) -> LogWrite {
        self.identity.pulled = index;
        self.identity_write()
    }

    /// Becomes a voter of a new channel.
    pub(super) fn bootstrap(&mut self, is_first_leader: bool) {
        (self.status, self.identity.votes_from) = (VotingStatus::Voter, 0);
        self.rejoin = None;
        self.is_first_leader = is_first_leader;
    }

    /// Finishes checking whether a removed channel still exists. The member has no log until it calls `resume`.
    pub(super) fn take_rejoin(&mut self) -> Option<Box<Start>> {
        self.rejoin
            .take()
            .inspect(|_| self.status = VotingStatus::WithoutLog)
    }

    /// Continues with the identity of the log on disk.
    pub(super) fn resume(&mut self, status: VotingStatus, identity: Identity) {
        (self.status, self.identity) = (status, identity);
    }

    pub(super) fn leader_found(&mut self) {
        self.is_first_leader = false;
        self.refused_vote = None;
    }

    /// Whether the identity is in the log.
    pub(super) fn is_persisted(&self) -> bool {
        !matches!(
            self.status,
            VotingStatus::CheckingIfNew | VotingStatus::CheckingIfRemoved | VotingStatus::WithoutLog
        )
    }

    /// Whether this member started without a log on an existing channel, and has not caught up yet.
    pub(super) fn is_missing_log(&self) -> bool {
        matches!(
            self.status,
            VotingStatus::WithoutLog | VotingStatus::CommitUnknown | VotingStatus::CatchingUp(_)
        )
    }

    /// Returns the identity to write when this node stops being a member, or `None` if it has no log. A follower will
    /// advance the ledger past the log, and the id may return with a new certificate.
    pub(super) fn retired_identity(&self) -> Option<Identity> {
        let identity = self.identity.clone().followed();
        identity.filter(|_| self.is_persisted())
    }

    fn identity_write(&self) -> LogWrite {
        LogWrite {
            identity: Some(self.identity.clone()),
            ..LogWrite::default()
        }
    }

    /// Records that this node is new on an existing channel, or has lost its data.
    pub(super) fn join_existing(&mut self, ctx: &mut StepContext<'_>) {
        if self.status == VotingStatus::CheckingIfNew {
            self.status = VotingStatus::WithoutLog;
            ctx.notice(Notice::ChannelHasBlocks);
        }
    }

    pub(super) fn check_if_removed(&self, ctx: &mut StepContext<'_>) {
        let retired = self.rejoin.as_ref().and_then(|start| start.log.retired.clone());
        let first = retired.as_ref().and_then(|retired| retired.first);
        if let (Some(retired), Some(first)) = (retired, first) {
            ctx.push(Action::CheckIfRemoved {
                first,
                members: retired.members,
            });
        }
    }

    /// Whether this member may campaign. raft-rs panics if entries are not persisted or a snapshot is not applied.
    pub(super) fn may_campaign(&self, view: View<'_>) -> bool {
        self.status == VotingStatus::Voter
            && !view.apply.has_snapshot()
            && !view.log.holds_snapshot()
            && !self.is_log_behind_ledger(view)
            && (!view.node.is_single_voter() || (view.log.is_synced() && view.node.is_all_persisted()))
    }

    /// Whether the ledger has fetched blocks that the log lacks. These are committed, so this member must not lead.
    fn is_log_behind_ledger(&self, view: View<'_>) -> bool {
        let window = view.node.window();
        let is_behind = |last: LogPosition| last.number < view.apply.tip().number.0;
        self.identity.pulled != 0 && window.position(window.last()).is_some_and(is_behind)
    }

    /// Returns the status of a member that is not a voter yet, after a message from the leader. The member needs the
    /// committed entries, and any entry that it may have acknowledged to this leader before it lost its log.
    pub(super) fn status_after(&mut self, view: View<'_>, incoming: &Incoming, is_new: bool) -> VotingStatus {
        let has_commit = incoming.class != MessageClass::Heartbeat && incoming.commit > 0;
        let goal = match self.status {
            VotingStatus::CatchingUp(_) if !has_commit => return self.status,
            _ if !has_commit => return VotingStatus::CommitUnknown,
            VotingStatus::CatchingUp(goal) if is_new || incoming.term == self.goal_term => goal,
            // After a restart, a leader's commit index may be behind the ledger.
            _ => incoming.commit.max(view.members.raft_index()),
        };
        self.goal_term = incoming.term;
        // Until this member rejects an append, the leader sends only entries after those that it counts.
        let may_be_counted = !is_new && incoming.index() > view.node.last_index().max(goal);
        VotingStatus::CatchingUp(if may_be_counted { incoming.index() } else { goal })
    }

    /// A member that may have forgotten a vote does not vote, unless it is known to be new, the candidate has a spare
    /// vote, or an operator has allowed it. It never votes for a candidate whose log ends before its own newest block.
    pub(super) fn may_vote(
        &mut self,
        view: View<'_>,
        seen: &SeenMembers,
        request: &Incoming,
        vote: &VoteMetadata,
        ctx: &mut StepContext<'_>,
    ) -> bool {
        if !self.is_missing_log() {
            return self.status == VotingStatus::Voter;
        }
        let is_allowed = self.identity.votes_from == Identity::VOTE_ALLOWED;
        let is_safe = is_allowed || vote.has_spare_vote || seen.is_new(view.node.id());
        if is_safe && request.index() >= view.members.raft_index() {
            self.refused_vote = None;
            return true;
        }
        if view.node.leader().is_none() && self.refused_vote.replace(request.sender()).is_none() {
            ctx.notice(Notice::VoteRefused(request.sender()));
        }
        false
    }
}
