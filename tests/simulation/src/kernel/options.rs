//! Simulation parameters that are common to all protocols, drawn at random from the seed.

use super::{Fault, LinkQuality, Micros, Operation};

/// Each seed disables some kinds of faults, so that the remaining kinds can produce extreme cases. Rates are per mille
/// unless noted.
#[derive(Debug)]
pub struct Options<F> {
    /// Number of consenters in the genesis block.
    pub members: usize,
    /// Length of the fault phase.
    pub fault_duration: Micros,
    /// The mean interval of each recurring fault; `None` disables it.
    pub faults: Vec<(Fault<F>, Option<Micros>)>,
    pub links: LinkQuality,
    /// Minimum and maximum latency of a disk sync.
    pub sync: (Micros, Micros),
    pub clock_drift: u64,
    /// Crashes between two actions of a step, per 100,000 steps.
    pub crash_in_step: u64,
    /// Rate of crashes right after a vote is sent.
    pub crash_after_vote: u64,
    /// Mean interval between config updates.
    pub updates: Option<Micros>,
    /// Whether config updates change the membership.
    pub membership: bool,
    /// Mean interval between an operator's decisions to begin or end a maintenance.
    pub maintenance: Option<Micros>,
    /// The operation that runs on the healed cluster.
    pub operation: Option<Operation>,
    /// Mean interval between bursts of envelopes.
    pub burst_interval: Micros,
    pub burst_max: u64,
    /// Rate at which bursts are sent to all nodes, if the protocol's clients submit to all nodes.
    pub broadcasts: Option<u64>,
    /// Rate of submissions that repeat an earlier envelope.
    pub repeats: u64,
}
