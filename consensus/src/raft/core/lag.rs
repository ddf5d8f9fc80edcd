//! Compares this member's progress with its leader's.

use super::context::View;
use crate::raft::wire::Incoming;

/// A leader sends entries as soon as a follower that lacks them responds to a heartbeat. After this many heartbeats
/// without entries, a leader that does not announce its commit index is assumed to have none to send.
const PLAIN_HEARTBEATS: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Lag {
    /// The lowest commit index that a leader has reported since this member started.
    goal: Option<u64>,
    /// The most recently reported commit index.
    leader_commit: u64,
    plain_heartbeats: u32,
}

impl Lag {
    pub(super) fn record(&mut self, view: View<'_>, incoming: &Incoming) {
        if !incoming.is_from_leader() || incoming.term < view.node.term() {
            return;
        }
        match incoming.leader_commit() {
            Some(commit) => {
                self.leader_commit = commit;
                self.goal = Some(self.goal.map_or(commit, |goal| goal.min(commit)));
            }
            None => self.plain_heartbeats = self.plain_heartbeats.saturating_add(1),
        }
    }

    /// Explains why a follower cannot be considered up to date since its start.
    pub(super) fn problem(&self, view: View<'_>) -> Option<String> {
        let own = view.node.commit();
        match self.goal {
            _ if view.node.leads() => None,
            Some(goal) => {
                (own < goal).then(|| format!("catching up with the leader: at entry {own} of {goal}"))
            }
            None => (self.plain_heartbeats < PLAIN_HEARTBEATS)
                .then(|| "this member has not compared its height with the leader's yet".to_owned()),
        }
    }

    /// Returns the number of committed blocks that have not been passed to the ledger. Each entry that the log lacks
    /// counts as a block.
    pub(super) fn blocks(&self, view: View<'_>) -> u64 {
        let (window, commit) = (view.node.window(), self.leader_commit.max(view.node.commit()));
        let logged = window.position(commit.min(window.last()));
        let newest = logged.map_or(0, |logged| logged.number.saturating_add(commit - logged.index));
        newest.saturating_sub(view.apply.tip().number.0)
    }
}
