//! The operator's procedure for a removal that faults have interrupted (`docs/operating/recover.md`).

use consensus::raft::ledger_only::allow_vote;
use consensus::wal::Wal as _;

use super::scenarios::PROGRESS_TIMEOUT;
use super::{NODES, Raft, TICK_MILLIS};
use crate::kernel::{Material, Micros, Run, SimResult, World, violation};

impl World<Raft> {
    pub(super) fn complete_interrupted_removal(&mut self) {
        let halted_at = self.protocol.halted_at.take().unwrap_or(self.now);
        if (0..NODES)
            .filter_map(|node| self.member_of(node))
            .any(|member| member.core.leads())
        {
            return;
        }
        // A removed member leaves after `EvictionSuspicion`, and votes again after a restart. If it has left earlier, the
        // halt is a violation. A node that has been added again needs no restart, only time to fetch the blocks.
        let may_vote_again = |node: &usize| {
            let has_waited = self.state_of(*node).is_some_and(|state| !state.has_left_early);
            has_waited && self.has_left(*node) && self.is_removed_voter(*node)
        };
        if let Some(node) = (0..NODES).find(may_vote_again) {
            self.crash(node);
        } else if let Some(node) = self.member_that_needs_permission() {
            if self.now < halted_at + PROGRESS_TIMEOUT {
                self.protocol.halted_at = Some(halted_at);
            } else {
                self.nodes[node].state.is_vote_allowed = true;
                self.crash(node);
            }
        }
    }

    /// Records whether a member leaves before `EvictionSuspicion` has passed since its removal or its last leader.
    pub(super) fn record_departure(&mut self, run: Run) {
        let led_at = self.member(run).map_or(Micros(0), |member| member.state.led_at);
        let ticks = self.protocol.options.eviction_suspicion.as_millis() / u128::from(TICK_MILLIS);
        let ticks = u64::try_from(ticks).expect("at most a minute");
        // The first tick can follow immediately.
        let timeout = Micros(self.nodes[run.node].tick.0 * ticks.saturating_sub(1));
        self.state(run).has_left_early = self.now < led_at.min(self.protocol.tip_written_at) + timeout;
    }

    /// Returns a member only if the removed node has left and the others are one vote short. The member has lost data, or
    /// has not caught up and cannot learn that it is new.
    fn member_that_needs_permission(&self) -> Option<usize> {
        let [remaining, previous] = &self.active_memberships()[..] else {
            return None;
        };
        let &(removed, _) = previous.iter().find(|(node, _)| self.has_left(*node))?;
        if let [(only, _)] = remaining[..] {
            return self.nodes[removed].state.has_removed_channel.then_some(only);
        }
        let complete = self.complete_members(remaining);
        if complete.len() != previous.len() / 2 {
            return None;
        }
        let may_have_voted = |node: usize, id| {
            let is_new = complete
                .iter()
                .chain([&node])
                .any(|other| self.considers_new(*other, id));
            self.has_lost_log_as(node, id) || (self.nodes[node].state.voter_id != Some(id) && !is_new)
        };
        remaining
            .iter()
            .filter(|(node, id)| may_have_voted(*node, *id))
            .map(|(node, _)| *node)
            .min_by_key(|node| !self.quorum.contains(node))
    }

    /// Does what `orderer ledger allow-vote` does.
    pub(super) fn allow_vote(&mut self, run: Run) -> SimResult {
        let start = self.load_start(run)?;
        let Some(write) = allow_vote(&start.log, start.id, &start.tip) else {
            return Ok(());
        };
        self.log(run.node, || "is allowed to vote");
        self.nodes[run.node].state.record_synced(&write);
        self.protocol.votes.allowed(run.node);
        let writes = [(Material::get().channel.clone(), write)];
        self.wal(run.node).write(&writes).map_err(violation)
    }
}
