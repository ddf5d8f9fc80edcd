//! Status of a member for operators.

use super::{RaftCore, RunState, VotingStatus};
use crate::chain::ClusterStatus;

impl RaftCore {
    pub fn status(&self) -> ClusterStatus {
        ClusterStatus {
            id: self.node.id(),
            members: self.members.ids.clone(),
            quorum: self.members.ids.len() / 2 + 1,
            term: self.node.term(),
            leader: self.node.leader(),
            active: self.active(),
            answering: self.node.leader().is_none().then(|| self.answering()),
            trouble: self.trouble(),
        }
    }

    /// Why this member cannot vote, or the channel is not ordering.
    pub(super) fn trouble(&self) -> Option<String> {
        if let RunState::Losing { reason, .. } = &self.shutdown.state {
            return Some(reason.clone());
        }
        if self.apply.is_pulling() {
            return Some("fetching blocks from other orderers".to_owned());
        }
        if let Some(from) = self.voting.refused_vote {
            return Some(format!(
                "this member has no log and may have forgotten an earlier vote, so it refused its vote to {}: start the \
                 consenters that are down; once there is a leader, remove this member from the channel and add it again",
                self.members.name(from)
            ));
        }
        let is_led = self.node.leader().is_some();
        let text = match self.voting.status {
            VotingStatus::CheckingIfNew => {
                "waiting for a majority of the consenters before the first election"
            }
            VotingStatus::CheckingIfRemoved => {
                "this node removed the channel earlier: it takes part again once another consenter has the blocks \
                 that it knew, or all the others answer that they have none"
            }
            VotingStatus::WithoutLog => {
                "the channel has blocks, but this member has no log: it takes part as soon as there is a leader"
            }
            VotingStatus::CommitUnknown if is_led => {
                "this member started without a log and cannot be elected yet: with the next block the leader says \
                 which entries it needs"
            }
            VotingStatus::CommitUnknown => "this member started without a log and is waiting for a leader",
            VotingStatus::CatchingUp(index) => {
                let have = self.node.persisted_index();
                let index = index.max(have + 1); // it also needs an entry of the leader's term
                return Some(format!(
                    "this member started without a log and cannot be elected yet: it has entry {have} of {index}"
                ));
            }
            VotingStatus::Voter if is_led => return None,
            VotingStatus::Voter => return Some(self.no_leader_reason().0),
        };
        Some(text.to_owned())
    }
}
