//! Faults that are specific to BFT: data loss, pruning, long partitions, and the loss of selected message types.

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
    /// The seed's minority is cut off, often for many timeouts.
    CutOffMinority,
}

/// A set of field numbers of `smartbftprotos.Message`.
#[derive(Clone, Debug, Default)]
pub(super) struct MessageTypes(Vec<u8>);

impl MessageTypes {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let rate = rng.pick(&[200, 500, 800]);
        Self((1..=10).filter(|_| rng.chance(rate)).collect())
    }

    pub(super) fn all() -> Self {
        Self((1..=10).collect())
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

/// Nodes that can reach only each other. Unlike the kernel's partitions, this one has chosen nodes and a chosen duration.
#[derive(Debug, Default)]
pub(super) struct CutOff {
    nodes: Vec<usize>,
    until: Micros,
}

/// Returns up to f honest members.
pub(super) fn draw_minority(rng: &mut Rng, honest: &[usize], faulty_max: usize) -> Vec<usize> {
    let size = 1 + rng.index(faulty_max).max(rng.index(faulty_max));
    let order = rng.permutation(honest.len());
    order[..size].iter().map(|index| honest[*index]).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wipe {
    /// The log's entries are corrupt.
    Log,
    /// Log and ledger are erased, and the node joins again with the first BFT config block.
    All,
    /// Log and ledger are replaced by a backup. An attempt on a node without a backup backs up all members.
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

    /// Does nothing while nodes are cut off, so the intervals of this fault become short reconnections.
    pub(super) fn cut_off_minority(&mut self) {
        if self.now >= self.protocol.cut_off.until {
            let duration = self.rng.millis(2_000, 30_000);
            self.cut_off(self.protocol.minority.clone(), duration);
        }
    }

    fn cut_off(&mut self, nodes: Vec<usize>, duration: Micros) {
        let until = self.now + duration;
        self.protocol.cut_off = CutOff { nodes, until };
        self.log(0, || format!("{:?}", self.protocol.cut_off));
    }

    pub(super) fn is_cut_off(&self, one: usize, other: usize) -> bool {
        let CutOff { nodes, until } = &self.protocol.cut_off;
        self.in_fault_phase && self.now < *until && nodes.contains(&one) != nodes.contains(&other)
    }

    pub(super) fn prune(&mut self, node: usize) {
        if *self.protocol.pruner.get_or_insert(node) == node {
            let below = self.lowest_honest_height().min(self.ledger(node).synced().0);
            self.log(node, || format!("prunes below block {below}"));
            let ledger = &mut self.nodes[node].state.ledger;
            ledger.pruned_below = ledger.pruned_below.max(below);
        }
    }

    fn back_up_members(&mut self) {
        for node in 0..NODES {
            if self.member_of(node).is_some() {
                let machine = &mut self.nodes[node];
                let mut ledger = machine.state.ledger.clone();
                ledger.crash(&mut self.rng);
                machine.state.backup = Some((machine.disk.copy(), ledger));
            }
        }
    }

    pub(super) fn lose_data(&mut self, node: usize, wipe: Wipe) -> SimResult {
        if self.member_of(node).is_none() {
            return Ok(());
        }
        let machine = &self.nodes[node];
        if wipe == Wipe::RestoreDisk && machine.state.backup.is_none() {
            self.back_up_members();
            return Ok(());
        }
        if self.wiped.is_some() || machine.is_byzantine {
            return Ok(());
        }
        let decided = self.ledger(node).height().0 - 1 - self.protocol.configs[0].number.0;
        self.protocol.invariants.one_vote.lost_log(node, decided);
        self.crash(node);
        self.record_wipe(node, wipe);
        // A repaired machine often starts before its network works.
        if self.rng.chance(600) {
            let duration = self.rng.millis(300, 4_000);
            self.cut_off(vec![node], duration);
        }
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
