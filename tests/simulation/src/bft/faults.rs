//! Faults that are specific to BFT: pruning, long partitions, and the loss of selected message types.

use consensus::ClusterMessage;

use super::{Bft, NODES};
use crate::kernel::{Micros, Rng, SimLog, World};

#[derive(Clone, Copy, Debug)]
pub enum BftFault {
    /// An honest member loses durable data.
    LoseData,
    /// One node deletes old blocks that the other honest nodes have.
    Prune,
    /// For a while, the network drops random message types on random links.
    Filter,
    /// The minority chosen for this seed is cut off, often for many timeout periods.
    CutOffMinority,
    /// A node's writes are about to fail, so it resigns if it leads.
    Resign,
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

/// A group of nodes that can reach only each other. Unlike in the kernel's partitions, the nodes and the duration are
/// chosen explicitly.
#[derive(Debug, Default)]
pub(super) struct CutOff {
    nodes: Vec<usize>,
    until: Micros,
}

/// Returns up to f honest members.
pub(super) fn draw_minority(rng: &mut Rng, honest: &[usize], faulty_max: usize) -> Vec<usize> {
    if faulty_max == 0 {
        return Vec::new();
    }
    let size = 1 + rng.index(faulty_max).max(rng.index(faulty_max));
    let order = rng.permutation(honest.len());
    order[..size].iter().map(|index| honest[*index]).collect()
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

    /// Cuts off the minority. Does nothing if it is already cut off, so the intervals between these faults become brief
    /// reconnections.
    pub(super) fn cut_off_minority(&mut self) {
        if self.now >= self.protocol.cut_off.until {
            let duration = self.rng.millis(2_000, 30_000);
            self.cut_off(self.protocol.minority.clone(), duration);
        }
    }

    pub(super) fn cut_off(&mut self, nodes: Vec<usize>, duration: Micros) {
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
            let window = self
                .ledger(node)
                .window_start(self.protocol.options.history.common_bytes);
            // The node keeps the blocks that a restore must still search.
            let log = SimLog::open(&self.nodes[node].disk.copy().root(), None).ok();
            let saved = log
                .map(|(_, log)| log.saved)
                .filter(|saved| !saved.envelopes.is_empty());
            let unsearched = saved.map_or(u64::MAX, |saved| saved.searched.next().0);
            let below = window.min(self.lowest_honest_height()).min(unsearched);
            self.log(node, || format!("prunes below block {below}"));
            let ledger = &mut self.nodes[node].state.ledger;
            ledger.pruned_below = ledger.pruned_below.max(below);
        }
    }
}
