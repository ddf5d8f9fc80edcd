//! The nodes that a node asks for blocks, and whether they can supply the blocks that it needs.

use protos::block::last_config;
use protos::{BlockNumber, Height};

use super::Raft;
use crate::kernel::{SimResult, World};

impl World<Raft> {
    /// Returns the other orderers in the node's own config, or in its join block until it has that block. A member also asks
    /// the consenters that it has queried.
    pub(super) fn sources(&self, node: usize) -> Vec<usize> {
        let state = &self.nodes[node].state;
        let own = self.config_at(state.synced);
        let configs = &self.protocol.configs;
        let mut sources = match self.member_of(node) {
            Some(member) => configs
                .sources(own)
                .iter()
                .chain(&member.state.queried)
                .copied()
                .collect(),
            None => configs.sources(own.max(state.join_block)).to_vec(),
        };
        sources.retain(|source| *source != node);
        sources.sort_unstable();
        sources.dedup();
        sources
    }

    /// A node is behind if it lacks its former blocks or the newest config among `nodes`. Returns the nodes that are behind,
    /// unless one of them can still advance through a source among `nodes`.
    pub(super) fn stranded(&self, nodes: &[usize]) -> Vec<usize> {
        let synced = |node: usize| self.nodes[node].state.synced.max(Height(1));
        let newest = nodes.iter().map(|node| self.config_at(synced(*node))).max();
        let newest = Height::of_tip(newest.unwrap_or_default());
        let goal = |node: usize| newest.max(self.nodes[node].state.former_height);
        let can_advance = |node: &usize| {
            self.sources(*node).into_iter().any(|source| {
                let has_later_config = self.config_at(synced(source)) > self.config_at(synced(*node));
                nodes.contains(&source) && (has_later_config || synced(source) >= goal(*node))
            })
        };
        let is_behind = |node: &usize| self.nodes[*node].runs > 0 && synced(*node) < goal(*node);
        let behind: Vec<_> = nodes.iter().copied().filter(is_behind).collect();
        if behind.iter().any(can_advance) {
            Vec::new()
        } else {
            behind
        }
    }

    /// If no orderer that a node knows has the next config, the operator joins the node again with the newest config block.
    /// The node with the fewest blocks goes first, because it may be the missing source of the others.
    pub(super) fn rejoin_stranded_node(&mut self, nodes: &[usize]) -> SimResult {
        let newest = self.newest_config_block();
        let lacks_config = |node: &usize| {
            let state = &self.nodes[*node].state;
            self.config_at(state.synced).max(state.join_block) < newest
        };
        let stranded = self.stranded(nodes).into_iter().filter(lacks_config);
        let node = stranded.min_by_key(|node| self.nodes[*node].state.synced);
        let Some(run) = node.and_then(|node| self.run_of(node)) else {
            return Ok(());
        };
        self.log(run.node, || "knows no source of the next config");
        self.remove_and_join(run, true)?;
        self.nodes[run.node].state.join_height = Height::of_tip(newest);
        Ok(())
    }

    pub(super) fn newest_config_block(&self) -> BlockNumber {
        self.config_at(Height(self.invariants.no_fork.chain().len() as u64))
    }

    /// Returns the newest config block of a ledger with this height.
    fn config_at(&self, height: Height) -> BlockNumber {
        let tip = height.tip().and_then(|tip| self.invariants.no_fork.get(tip));
        tip.and_then(|tip| last_config(tip).ok()).unwrap_or_default()
    }
}
