//! Loss of durable data, which affects at most one honest member.

use std::sync::Arc;

use ledger::disk::SimDisk;

use super::Bft;
use super::node::Ledger;
use crate::kernel::{SimLog, SimResult, World, violation};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wipe {
    /// The log's entries are corrupt.
    Log,
    /// Log and ledger are erased, and the node joins again with the genesis block.
    All,
    /// Log and ledger are replaced by a backup. The first attempt on a node takes the backup.
    RestoreDisk,
}

impl World<Bft> {
    pub(super) fn lose_data(&mut self, node: usize, wipe: Wipe) -> SimResult {
        let machine = &mut self.nodes[node];
        if wipe == Wipe::RestoreDisk && machine.state.backup.is_none() {
            let mut ledger = machine.state.ledger.clone();
            ledger.crash(&mut self.rng);
            machine.state.backup = Some((machine.disk.copy(), ledger));
            return Ok(());
        }
        if self.wiped.is_some() || machine.is_byzantine || self.member_of(node).is_none() {
            return Ok(());
        }
        self.crash(node);
        self.record_wipe(node, wipe);
        let machine = &mut self.nodes[node];
        match wipe {
            Wipe::Log => SimLog::make_unreadable(&machine.disk.root()).map_err(violation)?,
            Wipe::All => {
                self.protocol.invariants.one_vote.lost_all(node);
                machine.disk = SimDisk::new(self.rng.next_u64());
                machine.state.ledger = Ledger::new(Arc::clone(&self.protocol.genesis));
            }
            Wipe::RestoreDisk => {
                (machine.disk, machine.state.ledger) = machine.state.backup.take().ok_or("no backup")?;
                machine.disk_generation += 1;
            }
        }
        Ok(())
    }
}
