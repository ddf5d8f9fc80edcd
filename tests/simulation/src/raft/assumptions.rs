//! The assumptions of the fault model. Each one is a documented limit of ADR 016, ADR 017 or ADR 019, and no
//! other code restricts the faults.

use consensus::raft::first_block_metadata;
use consensus::ticket::TicketId;
use ledger::disk::SimDisk;
use protos::block::last_config;
use protos::wire::common::Block;
use protos::{BlockNumber, ConsenterId, Height};

use super::config::{ENDPOINT_NODE, consenters, nodes_of};
use super::node::block_metadata;
use super::operator::Change;
use super::scenarios::PROGRESS_TIMEOUT;
use super::{NODES, Raft, TICK_MILLIS};
use crate::kernel::{Micros, Run, SimLog, World, block_number};

/// The members of one config, each with its id.
pub(super) type Membership = Vec<(usize, ConsenterId)>;

impl World<Raft> {
    /// The channel halts if a majority of the logs is lost. The other members with complete logs and ledgers must
    /// therefore form a majority under each active config, and after each requested change that may still be ordered.
    pub(super) fn may_lose_log(&self, node: usize) -> bool {
        let memberships = self.active_memberships();
        let has_majority = |members: &Membership, listed: &[usize]| {
            let remaining = self.complete_members(members);
            let remaining = remaining
                .iter()
                .filter(|other| **other != node && listed.contains(other));
            remaining.count() > listed.len() / 2
        };
        let listed = |members: &Membership| members.iter().map(|(node, _)| *node).collect::<Vec<_>>();
        let Some(newest) = memberships.first() else {
            return false;
        };
        let config = self
            .invariants
            .no_fork
            .chain()
            .last()
            .and_then(|tip| self.rules_after(tip));
        let current = config.and_then(|rules| consenters(&rules).ok());
        let mut pending = self
            .protocol
            .requested
            .iter()
            .filter(|request| Some(&request.base) == current.as_ref());
        memberships
            .iter()
            .all(|members| has_majority(members, &listed(members)))
            && pending.all(|request| has_majority(newest, &request.change.apply(listed(newest))))
    }

    /// To keep the channel from halting, an operator changes the members only if a majority of the new set has not lost
    /// data. A new member counts if it makes the number of members even.
    pub(super) fn may_request(&self, change: Change, members: &[usize]) -> bool {
        let after = change.apply(members.to_vec());
        let is_intact = |node: &&usize| members.contains(node) && !self.nodes[**node].state.has_lost_log;
        let new_voters = usize::from(after.len() > members.len() && after.len().is_multiple_of(2));
        after.iter().filter(is_intact).count() + new_voters > after.len() / 2
    }

    /// A member that forgets its id and term is safe unless another member still considers it new, or a replaced leader
    /// is still running.
    pub(super) fn may_forget_identity(&self, node: usize, id: ConsenterId) -> bool {
        let term = self.member_of(node).map_or(0, |member| member.core.status().term);
        let is_replaced_leader = |other: usize| {
            self.member_of(other)
                .is_some_and(|member| member.core.leads() && member.core.status().term < term)
        };
        let considers_new =
            |(other, _): &(usize, ConsenterId)| *other != node && self.considers_new(*other, id);
        !self.active_memberships().iter().flatten().any(considers_new) && !(0..NODES).any(is_replaced_leader)
    }

    /// A loss under an earlier id does not count.
    pub(super) fn has_lost_log_as(&self, node: usize, id: ConsenterId) -> bool {
        let state = &self.nodes[node].state;
        state.has_lost_log && state.lost_id >= Some(id)
    }

    pub(super) fn considers_new(&self, node: usize, id: ConsenterId) -> bool {
        let seen = &self.nodes[node].state.seen;
        id.0 >= seen.known_from && !seen.ids.contains(&id)
    }

    /// The channel starts again from scratch if a majority of the genesis consenters has only the genesis block. A node that
    /// has removed the channel also depends on the remaining copies of its blocks.
    pub(super) fn may_lose_blocks(&self, node: usize) -> bool {
        let founders = &self.protocol.founders;
        let is_empty = |other: &usize| *other == node || self.nodes[*other].state.synced <= Height(1);
        let has_copy = |rejoining: usize| {
            let state = &self.nodes[rejoining].state;
            state.has_all_blocks()
                || !state.has_removed_channel
                || self.other_member_has_blocks(node, state.former_height)
        };
        let has_empty_majority = self.genesis_orderers().filter(is_empty).count() > founders.len() / 2;
        (founders.len() == 1 || !has_empty_majority) && (0..NODES).all(has_copy)
    }

    pub(super) fn genesis_orderers(&self) -> impl Iterator<Item = usize> {
        (0..NODES).filter(|node| self.protocol.founders.contains(node) || *node == ENDPOINT_NODE)
    }

    /// A removal deletes the ledger and the log entries of its blocks. If no member has these blocks any more, every log
    /// that contained them is lost.
    pub(super) fn may_remove_channel(&self, node: usize) -> bool {
        let height = self.height(node).max(self.nodes[node].state.former_height);
        self.may_lose_blocks(node) && self.other_member_has_blocks(node, height)
    }

    fn other_member_has_blocks(&self, except: usize, height: Height) -> bool {
        let members = self.active_memberships().into_iter().next().unwrap_or_default();
        members
            .iter()
            .any(|(node, _)| *node != except && self.nodes[*node].state.synced >= height)
    }

    /// A node fetches blocks only from the orderers that it knows, so progress requires that one of them is reachable and has
    /// the node's next config, or the blocks that the node has lost. Returns the nodes for which this does not hold among
    /// `nodes`. While any node that is behind can still advance, only those without any source among `nodes` count, so a
    /// stall for another reason remains a violation.
    pub(super) fn stranded(&self, nodes: &[usize]) -> Vec<usize> {
        // The ledger and the sources of a node are known only while it runs.
        let is_down = |node: &usize| self.nodes[*node].runs > 0 && self.run_of(*node).is_none();
        let is_starting = |node: &usize| self.nodes[*node].runs == 0 && self.quorum.contains(node);
        if nodes.iter().any(|node| is_down(node) || is_starting(node)) {
            return Vec::new();
        }
        let newest = nodes.iter().map(|node| self.config_of(*node)).max();
        let newest = Height::of_tip(newest.unwrap_or_default());
        let goal = |node: usize| newest.max(self.nodes[node].state.former_height);
        let synced = |node: usize| self.nodes[node].state.synced.max(Height(1));
        let is_behind = |node: &usize| self.nodes[*node].runs > 0 && synced(*node) < goal(*node);
        let serving_sources = |node: usize| {
            let sources = self.sources(node).into_iter();
            sources.filter(|source| nodes.contains(source) && !self.refuses_deliver(*source))
        };
        let can_advance = |node: &usize| {
            let can_supply = |source: usize| {
                self.config_of(source) > self.config_of(*node) || synced(source) >= goal(*node)
            };
            serving_sources(*node).any(can_supply) || self.has_voting_majority(self.config_of(*node), nodes)
        };
        let mut behind: Vec<_> = nodes.iter().copied().filter(is_behind).collect();
        if behind.iter().any(can_advance) {
            behind.retain(|node| !can_advance(node) && serving_sources(*node).next().is_none());
        }
        behind
    }

    /// A majority of voting members has every entry that was committed under `config`, so it must be able to write the
    /// blocks without fetching them.
    fn has_voting_majority(&self, config: BlockNumber, nodes: &[usize]) -> bool {
        let block = self.invariants.no_fork.get(config);
        let members = block
            .and_then(|block| self.membership_after(block))
            .unwrap_or_default();
        let mut voters = self.complete_members(&members);
        voters.retain(|node| nodes.contains(node) && self.member_of(*node).is_some());
        voters.len() > members.len() / 2
    }

    /// An operator intervenes only if a later config exists and none of the orderers known to the node (reachable or
    /// not) has that config.
    pub(super) fn needs_newest_config_block(&self, node: usize) -> bool {
        let own = self.config_of(node);
        let has_next_config = |source: usize| self.config_of(source) > own && !self.refuses_deliver(source);
        self.source_config(node) < self.newest_config_block()
            && !self.sources(node).into_iter().any(has_next_config)
    }

    /// The only consenter of the genesis block would start a second chain from that block, so it joins with the newest
    /// config block. Returns the height that the node must reach before it may be a consenter.
    pub(super) fn required_join_height(&self, node: usize) -> Height {
        if self.protocol.founders == [node] {
            Height::of_tip(self.newest_config_block())
        } else {
            Height(0)
        }
    }

    /// An envelope may reach its timeout if the quorum phase leaves the leader with a slow disk or without a reliable link to
    /// the node, or if the node has not had the usual time to make progress since then. Any fault can exceed a short timeout.
    pub(super) fn may_expire(&self, run: Run, ticket: TicketId) -> bool {
        let node = &self.nodes[run.node];
        let accepted_at = self
            .member_of(run.node)
            .and_then(|member| member.state.accepted_at.get(&ticket));
        let ticks = self.pending_timeout().0 / Micros::millis(TICK_MILLIS).0;
        // The first tick can follow the submission immediately.
        let timeout = Micros(node.tick.0 * ticks.saturating_sub(1));
        let is_delayed = node
            .state
            .delayed_at
            .is_some_and(|at| self.now < at + PROGRESS_TIMEOUT);
        accepted_at.is_some_and(|at| self.now >= *at + timeout) && (is_delayed || self.has_short_timeout())
    }

    pub(super) fn has_short_timeout(&self) -> bool {
        self.pending_timeout() < PROGRESS_TIMEOUT
    }

    fn pending_timeout(&self) -> Micros {
        let timeout = self.protocol.options.limits.pending_timeout;
        Micros(u64::try_from(timeout.as_micros()).expect("at most a minute"))
    }

    /// The previous release does not detect a copied log, so it never runs on a restored disk.
    pub(super) fn may_run_previous_release(&self, node: usize) -> bool {
        self.nodes[node].disk_generation == 0
    }

    /// Returns the members of the newest config, followed by the members of the previous config if Raft may still use them.
    pub(super) fn active_memberships(&self) -> Vec<Membership> {
        let chain = &self.invariants.no_fork;
        let Some(tip) = chain.chain().last() else {
            return Vec::new();
        };
        let number = block_number(tip);
        let previous = number
            .0
            .checked_sub(1)
            .filter(|_| last_config(tip).ok() == Some(number));
        let previous = previous.and_then(|previous| chain.get(BlockNumber(previous)));
        let blocks = std::iter::once(tip).chain(previous);
        blocks.filter_map(|block| self.membership_after(block)).collect()
    }

    fn membership_after(&self, block: &Block) -> Option<Membership> {
        let nodes = nodes_of(&consenters(&*self.rules_after(block)?).ok()?);
        let metadata = block_metadata(block).unwrap_or_else(|| first_block_metadata(nodes.len()));
        let ids = metadata.consenter_ids.into_iter().map(ConsenterId);
        Some(nodes.into_iter().zip(ids).collect())
    }

    fn rules_after(&self, block: &Block) -> Option<std::sync::Arc<orderer::processor::Rules>> {
        let config = self.invariants.no_fork.get(last_config(block).ok()?)?;
        self.protocol.configs.get(config)
    }

    /// Returns the members that have a complete log under their id, and all blocks that they ever had.
    pub(super) fn complete_members(&self, members: &Membership) -> Vec<usize> {
        let is_complete = |(node, id): &&(usize, ConsenterId)| {
            let state = &self.nodes[*node].state;
            state.voter_id == Some(*id) && state.has_all_blocks()
        };
        members
            .iter()
            .filter(is_complete)
            .map(|(node, _)| *node)
            .collect()
    }
}

/// A copy of a log without a marker is adopted, because it looks like a log that is being upgraded.
pub(super) fn is_detectable_copy(disk: &SimDisk) -> bool {
    let log = SimLog::open(&disk.copy().root(), None);
    log.is_ok_and(|(log, stored)| log.has_marker() || stored.identity.is_none())
}
