//! Runs one seed: the fault phase, the quorum phase, healing, and the final checks.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::{Micros, Protocol, Rng, SimResult, World};
use crate::Bug;
use crate::invariants::acknowledged::Counts;
use crate::invariants::{Violation, chain};

/// Interval between checks of whether a healed cluster has settled.
const PROBE_INTERVAL: Micros = Micros::millis(250);
const PROBES_PER_REPAIR: u64 = 12;

#[derive(Debug)]
pub struct Report {
    pub violation: Option<Violation>,
    /// The number of events that the cores have processed.
    pub events: u64,
    /// The hash of the trace.
    pub hash: u64,
    pub blocks: usize,
    pub counts: Counts,
    /// Idempotent submissions that ended with a position.
    pub receipts: usize,
    /// Elapsed simulated time.
    pub time: Micros,
}

/// Simulates one seed, optionally with a planted bug. If `verbose`, prints the trace.
pub fn run<P: Protocol>(seed: u64, bug: Option<Bug>, verbose: bool) -> Report {
    let mut world = P::world(Rng::new(seed));
    world.bug = bug;
    report(world, verbose)
}

/// Like [`run`], with clients that submit idempotently, and with an outage of minutes after the random faults.
pub fn run_with_retries<P: Protocol>(seed: u64, verbose: bool) -> Report {
    let mut world = P::world(Rng::new(seed));
    world.add_retrying_clients();
    report(world, verbose)
}

fn report<P: Protocol>(mut world: World<P>, verbose: bool) -> Report {
    world.trace.verbose = verbose;
    if verbose {
        println!("{:#?}\n{}", world.options, P::describe(&world));
    }
    let violation = match catch_unwind(AssertUnwindSafe(|| world.simulate())) {
        Ok(result) => result.err(),
        Err(panic) => Some(format!("panic: {}", panic_message(&*panic))),
    };
    Report {
        violation,
        events: world.trace.events,
        hash: world.trace.hash(),
        blocks: world.invariants.no_fork.chain().len(),
        counts: world.invariants.acknowledged.counts(),
        receipts: world.receipts(),
        time: world.now,
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted
        .or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or_default()
}

impl<P: Protocol> World<P> {
    fn simulate(&mut self) -> SimResult {
        self.run_until(self.options.fault_duration)?;
        P::before_healing(self)?;
        self.run_quorum_phase()?;
        self.heal();
        self.settle("after the faults")?;
        if self.retries.reserved > 0 {
            self.run_long_outage()?;
            self.check_retries()?;
        } else {
            P::finish(self)?;
        }
        chain::check(self.invariants.no_fork.chain())?;
        self.invariants
            .acknowledged
            .check(self.invariants.no_fork.chain())
    }

    /// Runs until all honest nodes have converged and no submission is pending.
    pub fn settle(&mut self, phase: &str) -> SimResult {
        let deadline = self.now + P::SETTLE_TIMEOUT;
        let mut probes = 0;
        loop {
            self.run_until(self.now + PROBE_INTERVAL)?;
            let Some(reason) = self.unsettled() else {
                for node in self.honest() {
                    self.invariants.acknowledged.saved_are_ordered(node);
                }
                return Ok(());
            };
            if self.now >= deadline {
                let seconds = P::SETTLE_TIMEOUT.0 / 1_000_000;
                return Err(format!("liveness: {phase}, {seconds} s without faults, {reason}"));
            }
            probes += 1;
            if probes % PROBES_PER_REPAIR == 0 {
                P::repair(self)?;
            }
        }
    }

    pub fn honest_members(&self) -> Vec<usize> {
        let honest = self.honest().into_iter();
        honest.filter(|node| self.member_of(*node).is_some()).collect()
    }

    fn unsettled(&self) -> Option<String> {
        let is_down = |node: &usize| self.nodes[*node].runs > 0 && self.run_of(*node).is_none();
        if let Some(node) = self.honest().into_iter().find(is_down) {
            return Some(format!("node {node} is down"));
        }
        if let Some(node) = self.members_in_unplanned_maintenance().first() {
            return Some(format!("node {node} is in maintenance mode"));
        }
        if let Some(node) = self.node_that_hands_over() {
            return Some(format!("node {node} has envelopes to hand over"));
        }
        P::unsettled(self)
            .or_else(|| {
                let pending = self.invariants.acknowledged.counts().pending;
                (pending > 0).then(|| format!("{pending} submissions are pending"))
            })
            .or_else(|| {
                Some(format!(
                    "node {} has saved envelopes",
                    self.member_with_saved_envelopes()?
                ))
            })
    }
}
