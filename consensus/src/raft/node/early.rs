//! Elections before the election timeout, which raft-rs does not offer. They leave the election timer unchanged, so
//! a failed attempt does not delay the regular election.

use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::{ELECTION_UNITS, Node};
use crate::raft::wire::Incoming;

impl Node {
    /// Starts a pre-vote. This member keeps its leader until it wins the pre-vote, so clients do not notice a false
    /// alarm.
    pub(in crate::raft) fn campaign_early(&mut self) {
        let leader = self.raw.raft.leader_id;
        self.campaign();
        self.has_campaigned_early = true;
        if self.raw.raft.state == StateRole::PreCandidate {
            self.raw.raft.leader_id = leader;
        }
    }

    /// Whether this member's latest campaign was started by [`campaign_early`](Self::campaign_early).
    pub(in crate::raft) fn has_campaigned_early(&self) -> bool {
        self.has_campaigned_early
    }

    /// Sends a candidate's requests again, in the same term, to the voters that have not responded.
    pub(in crate::raft) fn repeat_vote_requests(&mut self) {
        if !self.is_candidate() {
            return;
        }
        let mut request = Message::default();
        request.set_msg_type(MessageType::MsgRequestVote);
        (request.from, request.term) = (self.id().0, self.term());
        (request.index, request.log_term) = (self.last_index(), self.last_term());
        (request.commit, request.commit_term) = self.committed_entry();
        for voter in &self.voters {
            if !self.raw.raft.prs().votes().contains_key(&voter.0) {
                request.to = voter.0;
                self.raw.raft.msgs.push(request.clone());
            }
        }
    }

    /// Ignores further responses to an early pre-vote.
    pub(in crate::raft) fn abandon_early_pre_vote(&mut self) {
        if self.has_campaigned_early && self.raw.raft.state == StateRole::PreCandidate {
            self.raw.raft.state = StateRole::Follower;
        }
    }

    /// Processes a vote request as if the leader had been silent for an election timeout.
    pub(in crate::raft) fn step_without_lease(&mut self, request: Incoming) {
        let term = self.term();
        let elapsed = std::mem::replace(&mut self.raw.raft.election_elapsed, ELECTION_UNITS);
        self.step(request);
        if self.term() == term {
            self.raw.raft.election_elapsed = elapsed;
        }
    }

    /// The number of granted and rejected votes in the current campaign, including this member's own.
    pub(in crate::raft) fn vote_count(&self) -> usize {
        let (granted, rejected, _) = self.raw.raft.prs().tally_votes();
        granted + rejected
    }

    /// The term of the last entry.
    pub(in crate::raft) fn last_term(&self) -> u64 {
        self.raw.raft.raft_log.last_term()
    }
}
