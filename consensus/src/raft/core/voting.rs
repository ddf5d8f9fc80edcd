//! Identity and voting status of a member.

use protos::ConsenterId;

use super::candidates::VerifiedCandidates;
use super::event::Start;
use super::seen_members::SeenMembers;
use super::{Notice, RaftCore, StepContext};
use crate::raft::node::window::LogPosition;
use crate::wal::{Identity, LogWrite};

/// Whether this member may vote and campaign, and what it waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VotingStatus {
    Voter,
    /// No log and no blocks: checks whether the channel is new everywhere.
    CheckingIfNew,
    /// The log is from before the channel was removed from this node: checks whether the others still have the channel.
    CheckingIfRemoved,
    /// No log, although the channel has blocks, and no message from a leader yet.
    WithoutLog,
    /// There is a leader, whose commit index is not known yet.
    CommitUnknown,
    /// It votes once its log holds this entry, and an entry of the leader's term.
    CatchingUp(u64),
}

impl VotingStatus {
    pub(super) fn of(identity: &Identity) -> Self {
        match identity.votes_from {
            0 => Self::Voter,
            u64::MAX => Self::CommitUnknown,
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
    pub(super) status: VotingStatus,
    /// As written to the log.
    pub(super) identity: Identity,
    /// Initial state to continue with if the channel still exists.
    pub(super) rejoin: Option<Box<Start>>,
    /// Campaigns until there is a leader.
    pub(super) is_first_leader: bool,
    /// Members that have ever participated.
    pub(super) seen_members: SeenMembers,
    /// The last candidate that was refused a vote because this member may have voted already.
    pub(super) refused_vote: Option<ConsenterId>,
    pub(super) verified: VerifiedCandidates,
    /// The log on disk belongs to a later id than the ledger gives this node: the ledger has lost blocks.
    pub(super) has_log_of_later_id: bool,
}

impl VotingState {
    /// Whether the identity is in the log.
    pub(super) fn is_persisted(&self) -> bool {
        !matches!(
            self.status,
            VotingStatus::CheckingIfNew | VotingStatus::CheckingIfRemoved | VotingStatus::WithoutLog
        )
    }

    /// Whether this member started without a log on an existing channel, and has not caught up yet.
    pub(super) fn lacks_log(&self) -> bool {
        matches!(
            self.status,
            VotingStatus::WithoutLog | VotingStatus::CommitUnknown | VotingStatus::CatchingUp(_)
        )
    }

    /// The identity to write when this node stops being a member: a follower will bring the ledger ahead of the log,
    /// and the id may return with a new certificate. None without a log.
    pub(super) fn retired_identity(&self) -> Option<Identity> {
        let identity = self.identity.clone().followed();
        identity.filter(|_| self.is_persisted())
    }

    pub(super) fn identity_write(&self) -> LogWrite {
        LogWrite {
            identity: Some(self.identity.clone()),
            ..LogWrite::default()
        }
    }
}

impl RaftCore {
    /// Sets the status. It is durable before any later message is sent.
    pub(super) fn set_voting_status(&mut self, status: VotingStatus, ctx: &mut StepContext<'_>) {
        self.voting.status = status;
        self.voting.identity.votes_from = status.votes_from();
        ctx.notice(Notice::VotesFrom {
            from: self.voting.identity.votes_from,
        });
        self.persist_first(self.voting.identity_write(), ctx);
    }

    /// Becomes a voter once the log has the leader's commit index and an entry of the leader's term. A new leader's
    /// commit index may be too low, but its first entry follows all entries that were committed in earlier terms.
    pub(super) fn become_voter(&mut self, ctx: &mut StepContext<'_>) {
        if let VotingStatus::CatchingUp(index) = self.voting.status
            && self.node.persisted_index() >= index
            && self.node.has_entry_of_current_term()
            && !self.log.holds_snapshot()
        {
            self.set_voting_status(VotingStatus::Voter, ctx);
        }
    }

    /// Whether this member may campaign. raft-rs panics if entries are not persisted or a snapshot is not applied.
    pub(super) fn may_campaign(&self) -> bool {
        self.voting.status == VotingStatus::Voter
            && !self.apply.has_snapshot()
            && !self.log.holds_snapshot()
            && !self.is_log_behind_ledger()
            && (!self.is_single_voter() || (self.log.is_synced() && self.node.is_all_persisted()))
    }

    /// Whether the ledger has fetched blocks that the log lacks. These are committed, so this member must not lead.
    fn is_log_behind_ledger(&self) -> bool {
        let window = self.node.window();
        let is_behind = |last: LogPosition| last.number < self.apply.tip().number.0;
        self.voting.identity.pulled != 0 && window.place(window.last()).is_some_and(is_behind)
    }

    /// Drops a voter that the config has removed but raft has not, if no leader can be elected: that member may have
    /// stopped already. The committed config block stands for the missing change (ADR 017), which the next leader
    /// proposes first.
    pub(super) fn drop_removed_voter(&mut self, ctx: &mut StepContext<'_>) {
        let members = &self.members.ids;
        let mut removed = self.node.voters().iter().filter(|id| !members.contains(id));
        let (Some(gone), None) = (removed.next().copied(), removed.next()) else {
            return;
        };
        // If there are other members, the removed one may still help to elect a leader before it stops itself.
        let is_last = *members == [self.node.id()];
        let wait_ticks = if is_last { 0 } else { 2 * self.election_ticks() };
        let is_stuck =
            self.node.leader().is_none() && self.tracker.leaderless_for(self.clock.now) >= wait_ticks;
        let may_decide = self.voting.status == VotingStatus::Voter && self.is_listed();
        if is_stuck && may_decide && !self.apply.is_held() {
            self.node.drop_voter(gone);
            self.set_peers(ctx);
        }
    }

    pub(super) fn is_single_voter(&self) -> bool {
        self.node.voters() == [self.node.id()]
    }
}
