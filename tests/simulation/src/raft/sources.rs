//! The nodes from which a node fetches blocks, and the operator's remedy when none of them has the node's next config.

use protos::block::last_config;
use protos::{BlockNumber, Height};

use super::Raft;
use crate::kernel::{SimResult, World};

impl World<Raft> {
    /// Returns the config that lists the node's block sources. This is the node's current config, except that a
    /// follower uses its join block until that block is in its ledger.
    pub(super) fn source_config(&self, node: usize) -> BlockNumber {
        match self.member_of(node) {
            Some(_) => self.config_of(node),
            None => self.config_of(node).max(self.nodes[node].state.join_block),
        }
    }

    pub(super) fn sources(&self, node: usize) -> Vec<usize> {
        let mut sources = self.protocol.configs.sources(self.source_config(node)).to_vec();
        sources.retain(|source| *source != node);
        sources.sort_unstable();
        sources.dedup();
        sources
    }

    /// The operator rejoins a stranded node with the newest config block. The node with the fewest blocks goes first,
    /// because it may be the source that the other nodes are missing.
    pub(super) fn rejoin_stranded_node(&mut self, nodes: &[usize]) -> SimResult {
        let stranded = self.stranded(nodes).into_iter();
        let node = stranded
            .filter(|node| self.needs_newest_config_block(*node) && self.may_remove_channel(*node))
            .min_by_key(|node| self.nodes[*node].state.synced);
        let Some(run) = node.and_then(|node| self.run_of(node)) else {
            return Ok(());
        };
        self.log(run.node, || "knows no source of the next config");
        self.remove_and_join(run, true)?;
        self.nodes[run.node].state.join_height = Height::of_tip(self.newest_config_block());
        Ok(())
    }

    /// Returns the newest config block in the node's ledger.
    pub(super) fn config_of(&self, node: usize) -> BlockNumber {
        self.config_at(self.nodes[node].state.synced)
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
