//! Loss of durable data.

use std::io;

use consensus::raft::ChannelState as _;
use consensus::raft::core::Origin;
use consensus::raft::opening::origin;
use consensus::wal::{Participants, RetiredLogOrigin, Wal as _};
use ledger::disk::SimDisk;
use protos::{BlockNumber, ConsenterId, Height};

use super::Raft;
use super::assumptions::is_detectable_copy;
use crate::kernel::{Material, Run, SimLog, SimResult, World, violation};

#[derive(Clone, Copy, Debug)]
pub enum DataLoss {
    Wipe(Wipe),
    /// A node's disk is backed up, or replaced by its backup.
    RestoreDisk,
    /// An operator removes the channel from a node and joins it again.
    RemoveChannel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wipe {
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
        let node = run.node;
        let id = self.member_of(node).map(|member| member.id);
        match (fault, id.filter(|_| self.may_lose_log(node))) {
            (DataLoss::RemoveChannel, _) => {
                let joins_late = self.rng.chance(300);
                self.remove_channel(run, joins_late)?;
            }
            (DataLoss::RestoreDisk, id) => self.back_up_or_restore(node, id),
            (DataLoss::Wipe(wipe), Some(id)) => match wipe {
                Wipe::All | Wipe::AllAndLateJoin => self.erase_disk(node, wipe, id),
                Wipe::Log | Wipe::Entries | Wipe::LogTail => self.lose_log(run, wipe, id)?,
                Wipe::LedgerTail => self.lose_newest_blocks(run)?,
            },
            (DataLoss::Wipe(_), None) => {}
        }
        Ok(())
    }

    fn erase_disk(&mut self, node: usize, wipe: Wipe, id: ConsenterId) {
        if !self.may_lose_blocks(node) || !self.may_forget_identity(node, id) {
            return;
        }
        self.crash(node);
        self.record_lost_log(node, id, DataLoss::Wipe(wipe));
        self.record_lost_blocks(node);
        self.protocol.votes.lost_all(node, id);
        self.join(node, wipe == Wipe::AllAndLateJoin);
        self.nodes[node].disk = SimDisk::new(self.rng.next_u64());
    }

    fn lose_log(&mut self, run: Run, wipe: Wipe, id: ConsenterId) -> SimResult {
        let node = run.node;
        let newest_entry = self.state(run).newest_entry();
        let may_forget = self.may_forget_identity(node, id);
        self.crash(node);
        let log = SimLog::open(&self.nodes[node].disk.copy().root(), None);
        let identity = log.ok().and_then(|(_, stored)| stored.identity);
        let Some(identity) = identity.filter(|own| own.id == id) else {
            return Ok(()); // the node has not written a log under this id yet
        };
        // A member that is still catching up may have an empty log, so it cannot detect the loss.
        let is_undetected = wipe == Wipe::Log && identity.votes_from != 0;
        let root = self.nodes[node].disk.root();
        let is_lost = match wipe {
            _ if is_undetected && !may_forget => Ok(false),
            Wipe::Entries => SimLog::make_unreadable(&root).map(|()| true),
            Wipe::LogTail => SimLog::truncate_before(&root, newest_entry.unwrap_or(0)),
            _ => SimLog::lose(&root).map(|()| true),
        };
        if is_lost.map_err(violation)? {
            self.record_lost_log(node, id, DataLoss::Wipe(wipe));
            if is_undetected {
                self.protocol.votes.lost_all(node, id);
            } else {
                self.protocol.lost_logs.insert(node, id);
                self.protocol.votes.lost_log(node, id);
            }
        }
        Ok(())
    }

    fn lose_newest_blocks(&mut self, run: Run) -> SimResult {
        let node = run.node;
        // Reading fails if the disk has stopped.
        let retained = self.state(run).prefix_bytes(1);
        let Some(retained) = retained.filter(|_| self.may_lose_blocks(node)) else {
            return Ok(());
        };
        self.crash(node);
        truncate_ledger(&self.nodes[node].disk, retained, self.rng.next_u64()).map_err(violation)?;
        self.log(node, || "loses its newest blocks");
        self.record_lost_blocks(node);
        Ok(())
    }

    /// Restores the last backup if the member `id` may lose its log, and otherwise takes a new backup.
    fn back_up_or_restore(&mut self, node: usize, id: Option<ConsenterId>) {
        let backup = self.nodes[node].state.backup.take().filter(is_detectable_copy);
        let stored = backup
            .as_ref()
            .and_then(|disk| SimLog::open(&disk.copy().root(), None).ok());
        let stored_id = stored.and_then(|(_, stored)| stored.identity).map(|own| own.id);
        let keeps_id = stored_id == id;
        let id =
            id.filter(|id| self.may_lose_blocks(node) && (keeps_id || self.may_forget_identity(node, *id)));
        let (Some(backup), Some(id)) = (backup, id) else {
            self.nodes[node].state.backup = Some(self.nodes[node].disk.copy());
            return;
        };
        self.crash(node);
        self.record_lost_log(node, id, DataLoss::RestoreDisk);
        self.record_lost_blocks(node);
        if keeps_id {
            self.protocol.votes.lost_log(node, id);
        } else {
            self.protocol.votes.lost_all(node, id);
        }
        // After a rejoin with the genesis block, the node may be using an older id than the backup.
        let state = &mut self.nodes[node].state;
        state.lost_id = state.lost_id.max(stored_id);
        self.nodes[node].disk = backup;
        self.nodes[node].disk_generation += 1;
    }

    fn remove_channel(&mut self, run: Run, joins_late: bool) -> SimResult {
        if !self.may_remove_channel(run.node) {
            return Ok(());
        }
        self.remove_and_join(run, joins_late)
    }

    pub(super) fn remove_and_join(&mut self, run: Run, joins_late: bool) -> SimResult {
        let node = run.node;
        if self.retire_log(run).is_err() {
            return self.disk_failed(run);
        }
        self.log(node, || format!("removes the channel, joins late: {joins_late}"));
        if let Some(process) = self.nodes[node].process.take() {
            process.state.remove_ledger();
        }
        self.record_lost_blocks(node);
        self.nodes[node].state.has_removed_channel = true;
        self.join(node, joins_late);
        self.power_cycle(run);
        Ok(())
    }

    /// Joins with the genesis block or, if `is_late`, with the newest config block.
    fn join(&mut self, node: usize, is_late: bool) {
        self.nodes[node].state.joins_late = is_late;
        if is_late {
            self.nodes[node].state.join_block = self.newest_config_block();
        }
    }

    /// Drops the core and reduces the log to the promises that the node has made to the others.
    fn retire_log(&mut self, run: Run) -> SimResult {
        self.set_member(run, None);
        let Origin { genesis, first } = origin(self.state(run)).map_err(violation)?;
        let members = self.state(run).consensus_metadata();
        let origin = RetiredLogOrigin {
            genesis,
            first,
            members,
        };
        self.wal(run.node)
            .retire(&Material::get().channel, origin)
            .map_err(violation)
    }

    fn record_lost_log(&mut self, node: usize, id: ConsenterId, cause: DataLoss) {
        self.record_wipe(node, cause);
        if !matches!(cause, DataLoss::Wipe(Wipe::Entries)) {
            self.invariants.acknowledged.saved_may_be_lost(node);
        }
        // The node's ledger may be too old to show its current id.
        let listed = self.active_memberships().into_iter().flatten();
        let newest_id = listed.filter(|(other, _)| *other == node).map(|(_, id)| id).max();
        let state = &mut self.nodes[node].state;
        state.lost_id = state.lost_id.max(newest_id).max(Some(id));
        (state.voter_id, state.has_lost_log) = (None, true);
        (state.term, state.seen) = (0, Participants::default());
    }

    fn record_lost_blocks(&mut self, node: usize) {
        let join_height = self.required_join_height(node);
        let state = &mut self.nodes[node].state;
        state.former_height = state.former_height.max(state.synced);
        (state.synced, state.join_height, state.stale_id) = (Height(0), join_height, None);
        state.join_block = join_height.tip().unwrap_or(BlockNumber::GENESIS);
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
