//! Loss of durable data, and the conditions under which a channel is guaranteed to survive it.

use std::io;

use consensus::raft::core::Origin;
use consensus::wal::{RetiredLogOrigin, retire};
use ledger::disk::SimDisk;
use protos::block::is_config_block;
use protos::{ConsenterId, Height};

use super::config::{consenters, nodes_in_metadata, nodes_of};
use super::node::block_metadata;
use super::{NODES, Raft};
use crate::kernel::{Material, Run, SimLog, SimResult, World, violation};

#[derive(Clone, Copy, Debug)]
pub enum DataLoss {
    /// A node loses the data selected by the seed's `Wipe`.
    Wipe,
    /// A node's disk is backed up, or replaced by its backup.
    RestoreDisk,
    /// An operator removes the channel from a node and joins it again.
    RemoveChannel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wipe {
    /// The log is deleted. The ledger and the identity record remain.
    Log,
    /// The disk is erased, and the node joins again with the genesis block.
    All,
    /// The disk is erased, and the node joins again with a later block.
    AllAndLateJoin,
    /// The log's entries are corrupt.
    Entries,
    /// The log is truncated before an entry whose block is in the ledger.
    LogTail,
    /// The ledger loses its newest blocks. The log is intact.
    LedgerTail,
}

impl World<Raft> {
    pub(super) fn lose_data(&mut self, run: Run, fault: DataLoss) -> SimResult {
        match (fault, self.protocol.options.wipe, self.expendable_id(run.node)) {
            (DataLoss::RemoveChannel, ..) => self.remove_channel(run)?,
            (DataLoss::RestoreDisk, _, id) => self.back_up_or_restore(run.node, id),
            (DataLoss::Wipe, Some(wipe), Some(id)) => match wipe {
                Wipe::All | Wipe::AllAndLateJoin => self.erase_disk(run.node, wipe, id),
                Wipe::Log | Wipe::Entries | Wipe::LogTail => self.lose_log(run, wipe, id)?,
                Wipe::LedgerTail => self.lose_newest_blocks(run)?,
            },
            (DataLoss::Wipe, ..) => {}
        }
        Ok(())
    }

    fn erase_disk(&mut self, node: usize, wipe: Wipe, id: ConsenterId) {
        self.crash(node);
        self.record_wipe(node, wipe);
        self.protocol.votes.lost_all(node, id);
        let state = &mut self.nodes[node].state;
        state.joins_late = wipe == Wipe::AllAndLateJoin;
        state.stale_id = None;
        state.synced = Height(0);
        if self.options.members == 1 {
            // With a genesis block that lists only this node, the node would start a second chain (ADR 017).
            let heights = self.nodes.iter().map(|other| other.state.synced);
            self.nodes[node].state.join_height = heights.max().unwrap_or_default();
        }
        self.nodes[node].disk = SimDisk::new(self.rng.next_u64());
    }

    fn lose_log(&mut self, run: Run, wipe: Wipe, id: ConsenterId) -> SimResult {
        let node = run.node;
        let newest_entry = self.state(run).newest_entry();
        self.crash(node);
        let log = SimLog::open(&self.nodes[node].disk.copy().root(), None);
        let identity = log.ok().and_then(|(_, stored)| stored.identity);
        let Some(identity) = identity.filter(|own| own.id == id) else {
            return Ok(()); // the node has not written a log under this id yet
        };
        let root = self.nodes[node].disk.root();
        let is_lost = match wipe {
            Wipe::Entries => SimLog::make_unreadable(&root).map(|()| true),
            Wipe::LogTail => SimLog::truncate_before(&root, newest_entry.unwrap_or(0)),
            _ => SimLog::lose(&root).map(|()| true),
        };
        if is_lost.map_err(violation)? {
            self.record_wipe(node, wipe);
            if wipe == Wipe::Log && identity.votes_from != 0 {
                // A member that is still catching up may have an empty log, so it is treated as wiped (ADR 017).
                self.protocol.votes.lost_all(node, id);
            } else {
                self.protocol.lost_logs.insert(node, id);
                self.protocol.votes.lost_log(node, id);
            }
        }
        Ok(())
    }

    /// The first two blocks remain, because a node with only the genesis block treats the channel as new.
    fn lose_newest_blocks(&mut self, run: Run) -> SimResult {
        let node = run.node;
        let Some(retained) = self.state(run).prefix_bytes(2) else {
            return Ok(()); // the disk has stopped
        };
        self.crash(node);
        truncate_ledger(&self.nodes[node].disk, retained, self.rng.next_u64()).map_err(violation)?;
        self.log(node, || "loses its newest blocks");
        self.wiped = Some(node);
        self.nodes[node].state.synced = Height(0);
        Ok(())
    }

    /// Restores the last backup, or takes a new one. The backup must belong to the node's current id, since any other is
    /// equivalent to an erased disk. It must also have a marker, since a log without one is adopted as in an upgrade
    /// (ADR 017).
    fn back_up_or_restore(&mut self, node: usize, expendable_id: Option<ConsenterId>) {
        let is_usable = |disk: &SimDisk, id| {
            let log = SimLog::open(&disk.copy().root(), None);
            log.is_ok_and(|(log, stored)| log.has_marker() && stored.identity.is_some_and(|own| own.id == id))
        };
        let backup = self.nodes[node].state.backup.take();
        let Some(backup) = backup.filter(|disk| expendable_id.is_some_and(|id| is_usable(disk, id))) else {
            self.nodes[node].state.backup = Some(self.nodes[node].disk.copy());
            return;
        };
        self.crash(node);
        self.record_wipe(node, DataLoss::RestoreDisk);
        let node = &mut self.nodes[node];
        node.disk = backup;
        node.disk_generation += 1;
        node.state.synced = Height(0);
    }

    /// Removes the channel from a node, provided that one of the nodes that it will query has all of its blocks.
    fn remove_channel(&mut self, run: Run) -> SimResult {
        let (node, height) = (run.node, self.height(run.node));
        let mut asked = nodes_in_metadata(&self.state(run).consensus_metadata())?;
        asked.retain(|other| *other != node);
        let has_all_blocks = |other: usize| {
            let is_asked = asked.is_empty() || asked.contains(&other);
            is_asked && other != node && Some(other) != self.wiped && self.nodes[other].state.synced >= height
        };
        // A wiped node without blocks and this node would both be at height 1. As a majority of three members they would
        // start the channel again while the third is unreachable (the last case of ADR 017).
        let conflicts_with_wipe = self
            .wiped
            .is_some_and(|wiped| wiped == node || self.nodes[wiped].state.synced <= Height(1));
        if self.is_rejoining() || conflicts_with_wipe || !(0..NODES).any(has_all_blocks) {
            return Ok(());
        }
        let joins_late = self.rng.chance(300);
        if self.retire_log(run).is_err() {
            return self.disk_failed(run);
        }
        self.log(node, || format!("removes the channel, joins late: {joins_late}"));
        if let Some(process) = self.nodes[node].process.take() {
            process.state.remove_ledger();
        }
        self.protocol.removed = Some((node, height));
        let state = &mut self.nodes[node].state;
        state.joins_late = joins_late;
        state.stale_id = None;
        state.synced = Height(0);
        self.power_cycle(run);
        Ok(())
    }

    /// Drops the core and reduces the log to the promises that the node has made to the others.
    fn retire_log(&mut self, run: Run) -> SimResult {
        self.set_member(run, None);
        let Origin { genesis, first } = self.state(run).origin()?;
        let members = self.state(run).consensus_metadata();
        let origin = RetiredLogOrigin {
            genesis,
            first,
            members,
        };
        self.amend_log(run.node, |stored| retire(&stored, origin))
            .map_err(violation)
    }

    /// Whether the node that last removed the channel still lacks blocks that it had.
    fn is_rejoining(&self) -> bool {
        self.protocol
            .removed
            .is_some_and(|(node, height)| self.nodes[node].state.synced < height)
    }

    /// Returns the id of a member if the channel can survive the loss of its data now.
    fn expendable_id(&self, node: usize) -> Option<ConsenterId> {
        let id = self.member_of(node)?.id;
        // A majority of the first members that has only the genesis block starts the channel again (ADR 017).
        let all_have_blocks = self
            .nodes
            .iter()
            .all(|node| node.runs == 0 || node.state.synced > Height(1));
        (self.wiped.is_none() && !self.is_rejoining() && all_have_blocks && self.has_quorum_without(node))
            .then_some(id)
    }

    /// Whether the other members have a majority of complete logs: under the newest config, under the previous one while
    /// Raft may still use it, and after each requested change that may still be ordered. Otherwise the channel would halt
    /// permanently, as documented.
    fn has_quorum_without(&self, node: usize) -> bool {
        let chain: Vec<_> = self.invariants.no_fork.chain().collect();
        let configs = chain.iter().rev().filter(|block| is_config_block(block));
        let mut configs = configs.filter_map(|block| consenters(&*self.protocol.configs.get(block)?).ok());
        let (Some(newest), Some(tip)) = (configs.next(), chain.last()) else {
            return false;
        };
        let members = nodes_of(&newest);
        let ids = block_metadata(tip).map_or(Vec::new(), |metadata| metadata.consenter_ids);
        let has_log = |(&member, id): (&usize, u64)| {
            (member != node && self.nodes[member].state.voter_id == Some(ConsenterId(id))).then_some(member)
        };
        let voters: Vec<_> = members.iter().zip(ids).filter_map(has_log).collect();
        let has_majority = |members: &[usize]| {
            members.iter().filter(|member| voters.contains(member)).count() > members.len() / 2
        };
        let previous = configs.next().filter(|_| is_config_block(tip));
        let mut pending = self.protocol.requested.iter().filter(|(base, _)| *base == newest);
        members.contains(&node)
            && has_majority(&members)
            && previous.is_none_or(|previous| has_majority(&nodes_of(&previous)))
            && pending.all(|(_, change)| has_majority(&change.apply(members.clone())))
    }
}

/// Truncates the ledger's only file at a position after its first `retained` bytes.
fn truncate_ledger(disk: &SimDisk, retained: u64, random: u64) -> io::Result<()> {
    let chain = disk
        .root()
        .folder("chains")?
        .folder(Material::get().channel.as_str())?;
    let files = chain.list()?;
    let file = chain.open(&files.first().ok_or(io::ErrorKind::NotFound)?.name)?;
    let len = file.len()?;
    let retained = retained.min(len);
    file.truncate(retained + random % (len - retained + 1))?;
    file.sync()
}
