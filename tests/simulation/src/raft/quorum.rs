//! Chooses the nodes that the quorum phase heals: a minimal random set that must be able to make progress.

use protos::{ConsenterId, Height};

use super::assumptions::Membership;
use super::{NODES, Raft};
use crate::kernel::{SimResult, World};

impl World<Raft> {
    /// Returns the nodes to add to the healthy quorum: first those needed for a majority of each active config, and
    /// after that a node that a [stranded](Self::stranded) node depends on.
    pub(super) fn missing_quorum_nodes(&mut self) -> SimResult<Vec<usize>> {
        let mut quorum = self.quorum.clone();
        for members in self.active_memberships() {
            self.add_majority(&members, &mut quorum);
        }
        let added = quorum.split_off(self.quorum.len());
        if !added.is_empty() {
            return Ok(added);
        }
        self.complete_interrupted_removal();
        let stranded = self.stranded(&quorum);
        let needed = self
            .highest_outside_source(&stranded)
            .or_else(|| self.founder_that_prevents_rejoin(&stranded));
        if needed.is_none() {
            self.rejoin_stranded_node(&quorum)?;
        }
        Ok(needed.into_iter().collect())
    }

    /// The leader may be outside the quorum, so its faults can delay even the quorum's envelopes for the whole phase.
    pub(super) fn record_delayed_nodes(&mut self) {
        if self.quorum.is_empty() {
            return; // no node has been healed yet
        }
        let leader_term = |node: usize| {
            let member = self.member_of(node).filter(|member| member.core.leads())?;
            Some((member.core.status().term, node))
        };
        let Some((_, leader)) = (0..NODES).filter_map(leader_term).max() else {
            return;
        };
        for node in 0..NODES {
            if self.has_slow_disk(leader) || (node != leader && !self.network.is_reliable(node, leader)) {
                self.nodes[node].state.delayed_at = Some(self.now);
            }
        }
    }

    /// A removed member that has become a follower is as good as down.
    pub(super) fn has_left(&self, node: usize) -> bool {
        let newest = self.active_memberships().into_iter().next().unwrap_or_default();
        self.refuses_deliver(node) && newest.iter().all(|(member, _)| *member != node)
    }

    fn highest_outside_source(&mut self, stranded: &[usize]) -> Option<usize> {
        let sources = stranded.iter().flat_map(|node| self.sources(*node));
        let mut outside: Vec<_> = sources.filter(|source| !self.quorum.contains(source)).collect();
        let synced = |source: &usize| self.nodes[*source].state.synced;
        let highest = outside.iter().map(synced).max();
        outside.retain(|source| Some(synced(source)) == highest);
        self.rng.try_pick(&outside)
    }

    /// A rejoin must not leave a majority of the genesis consenters without blocks, so a genesis consenter that has no
    /// blocks must catch up first.
    fn founder_that_prevents_rejoin(&self, stranded: &[usize]) -> Option<usize> {
        let must_wait = |node: &usize| self.needs_newest_config_block(*node) && !self.may_lose_blocks(*node);
        let is_empty = |node: &usize| self.nodes[*node].state.synced <= Height(1);
        self.genesis_orderers()
            .find(|node| !self.quorum.contains(node) && is_empty(node))
            .filter(|_| stranded.iter().any(must_wait))
    }

    /// Adds random voters that have all their blocks. If they do not form a majority, adds other voters and members
    /// that are known to be new, then members that have not lost their log, and finally any members.
    fn add_majority(&mut self, members: &Membership, quorum: &mut Vec<usize>) {
        let mut candidates = self.rng.permutation(NODES);
        let complete = self.complete_members(members);
        let may_vote = |&(node, id): &(usize, ConsenterId)| {
            let is_new = complete.iter().any(|voter| self.considers_new(*voter, id));
            is_new || self.nodes[node].state.voter_id == Some(id)
        };
        let has_lost_log = |&(node, id): &(usize, ConsenterId)| self.has_lost_log_as(node, id);
        let rank = |node: &usize| {
            (
                self.has_left(*node),
                !complete.contains(node),
                !members.iter().any(|member| member.0 == *node && may_vote(member)),
                members
                    .iter()
                    .any(|member| member.0 == *node && has_lost_log(member)),
                !quorum.contains(node),
            )
        };
        candidates.retain(|node| members.iter().any(|(member, _)| member == node));
        candidates.sort_by_key(rank);
        candidates.truncate(members.len() / 2 + 1);
        candidates.retain(|node| !quorum.contains(node));
        quorum.extend(candidates);
    }
}
