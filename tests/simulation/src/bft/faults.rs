//! Faults that are specific to BFT: data loss, pruning, and the loss of selected message types.

use consensus::ClusterMessage;
use ledger::disk::SimDisk;
use protos::Height;

use super::{Bft, NODES};
use crate::kernel::{Micros, Rng, SimLog, SimResult, World, violation};

#[derive(Clone, Copy, Debug)]
pub enum BftFault {
    /// At most one honest member loses durable data.
    Wipe(Wipe),
    /// One node stops serving old blocks that the other honest nodes have.
    Prune,
    /// For a while, the network drops random message types on random links.
    Filter,
}

/// A set of field numbers of `smartbftprotos.Message`.
#[derive(Clone, Debug, Default)]
pub(super) struct MessageTypes(Vec<u8>);

impl MessageTypes {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let rate = rng.pick(&[200, 500, 800]);
        Self((1..=10).filter(|_| rng.chance(rate)).collect())
    }

    pub(super) fn matches(&self, payload: &[u8]) -> bool {
        payload.first().is_some_and(|key| self.0.contains(&(key >> 3)))
    }
}

/// The messages that the network currently drops.
#[derive(Debug, Default)]
pub(super) struct Filter {
    types: MessageTypes,
    senders: Vec<usize>,
    receivers: Vec<usize>,
    until: Micros,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wipe {
    /// The log's entries are corrupt.
    Log,
    /// Log and ledger are erased, and the node joins again with the first BFT config block.
    All,
    /// Log and ledger are replaced by a backup. The first attempt on a node takes the backup.
    RestoreDisk,
}

impl World<Bft> {
    pub(super) fn start_filter(&mut self) {
        let mut nodes = || {
            let rate = self.rng.pick(&[300, 700, 1000]);
            (0..NODES).filter(|_| self.rng.chance(rate)).collect()
        };
        self.protocol.filter = Filter {
            senders: nodes(),
            receivers: nodes(),
            types: MessageTypes::draw(&mut self.rng),
            until: self.now + self.rng.millis(500, 10_000),
        };
        self.log(0, || format!("{:?}", self.protocol.filter));
    }

    pub(super) fn is_filtered(&self, from: usize, to: usize, message: &ClusterMessage) -> bool {
        let (filter, ClusterMessage::Consensus { payload, .. }) = (&self.protocol.filter, message) else {
            return false;
        };
        self.in_fault_phase
            && self.now < filter.until
            && filter.senders.contains(&from)
            && filter.receivers.contains(&to)
            && filter.types.matches(payload)
    }

    pub(super) fn prune(&mut self, node: usize) {
        if *self.protocol.pruner.get_or_insert(node) == node {
            let below = self.lowest_honest_height().min(self.ledger(node).synced().0);
            self.log(node, || format!("prunes below block {below}"));
            let ledger = &mut self.nodes[node].state.ledger;
            ledger.pruned_below = ledger.pruned_below.max(below);
        }
    }

    pub(super) fn lose_data(&mut self, node: usize, wipe: Wipe) -> SimResult {
        if self.member_of(node).is_none() {
            return Ok(());
        }
        let machine = &mut self.nodes[node];
        if wipe == Wipe::RestoreDisk && machine.state.backup.is_none() {
            let mut ledger = machine.state.ledger.clone();
            ledger.crash(&mut self.rng);
            machine.state.backup = Some((machine.disk.copy(), ledger));
            return Ok(());
        }
        if self.wiped.is_some() || machine.is_byzantine {
            return Ok(());
        }
        self.crash(node);
        self.record_wipe(node, wipe);
        if wipe != Wipe::All {
            let (height, invariants) = (Height(self.lowest_honest_height()), &mut self.protocol.invariants);
            invariants.before_wipe = invariants.one_vote.last_view(node).map(|view| (view, height));
        }
        let machine = &mut self.nodes[node];
        match wipe {
            Wipe::Log => SimLog::make_unreadable(&machine.disk.root()).map_err(violation)?,
            Wipe::All => {
                self.protocol.invariants.one_vote.lost_all(node);
                machine.disk = SimDisk::new(self.rng.next_u64());
                machine.state.ledger = self.protocol.initial_ledger.clone();
            }
            Wipe::RestoreDisk => {
                (machine.disk, machine.state.ledger) = machine.state.backup.take().ok_or("no backup")?;
                machine.disk_generation += 1;
            }
        }
        Ok(())
    }
}
