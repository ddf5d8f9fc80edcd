//! Chooses the nodes that the quorum phase heals: a minimal random set that must be able to make progress.

use super::assumptions::Membership;
use super::{NODES, Raft};
use crate::kernel::{SimResult, World};

impl World<Raft> {
    /// Returns the nodes that the healthy quorum lacks: a majority of each active config or, once it has those, a source
    /// of a [stranded](Self::stranded) node.
    pub(super) fn missing_quorum_nodes(&mut self) -> SimResult<Vec<usize>> {
        let mut quorum = self.quorum.clone();
        for members in self.active_memberships() {
            self.add_majority(&members, &mut quorum);
        }
        let added = quorum.split_off(self.quorum.len());
        if !added.is_empty() {
            return Ok(added);
        }
        let stranded = self.stranded(&quorum).into_iter();
        let sources = stranded.flat_map(|node| self.sources(node));
        let outside: Vec<_> = sources.filter(|source| !quorum.contains(source)).collect();
        let highest = outside
            .iter()
            .map(|source| self.nodes[*source].state.synced)
            .max();
        let is_highest = |source: &usize| Some(self.nodes[*source].state.synced) == highest;
        let best: Vec<_> = outside.into_iter().filter(is_highest).collect();
        let source = self.rng.try_pick(&best);
        if source.is_none() {
            self.rejoin_stranded_node(&quorum)?;
        }
        Ok(source.into_iter().collect())
    }

    /// Adds random voters. If the voters are no majority, as on a new channel, adds members that have not lost their log, and
    /// then any members.
    fn add_majority(&mut self, members: &Membership, quorum: &mut Vec<usize>) {
        let voters = self.complete_members(members);
        let rank = |node: &usize| {
            (
                !voters.contains(node),
                self.nodes[*node].state.has_lost_log,
                !quorum.contains(node),
            )
        };
        let mut candidates = self.rng.permutation(NODES);
        candidates.retain(|node| members.iter().any(|(member, _)| member == node));
        candidates.sort_by_key(rank);
        candidates.truncate(members.len() / 2 + 1);
        candidates.retain(|node| !quorum.contains(node));
        quorum.extend(candidates);
    }
}
