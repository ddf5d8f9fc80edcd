//! One run: faults for a while, then none but the traitors, and what must be so in the end.

use std::panic::{AssertUnwindSafe, catch_unwind};

use protos::{BlockNumber, Height};

use super::options::{NODES, Options};
use super::world::{Happening, Holds, Plant, World};
use crate::invariants::acknowledged::Counts;
use crate::invariants::{Violation, chain};
use crate::sim::seed::Micros;

/// How long a run may take to come to rest when faults have ended: several leaders may be traitors, and the time until the next one
/// takes over grows.
const SETTLE_TIMEOUT: Micros = Micros::secs(60);
/// How often it is looked whether the cluster has come to rest.
const PROBE_EVERY: Micros = Micros::millis(250);
/// How many fresh envelopes are sent in the end.
const FRESH: usize = 5;

/// What came of a run.
#[derive(Debug)]
pub struct Report {
    /// What was wrong first, if anything.
    pub violation: Option<Violation>,
    /// Events that cores have stepped.
    pub events: u64,
    /// Of everything that happened.
    pub hash: u64,
    pub blocks: usize,
    /// What was sent and told.
    pub counts: Counts,
    /// Simulated time.
    pub time: Micros,
    /// The mix of faults.
    pub options: Options,
}

/// Runs the world of a seed; `prints` a line for everything that happens, on request.
pub fn run(seed: u64, plant: Plant, prints: bool) -> Report {
    let mut world = World::new(seed, plant, prints);
    if prints {
        println!("{:#?}", world.options);
        for traitor in (0..NODES).filter(|node| world.nodes[*node].is_traitor) {
            println!("traitor n{traitor}: {:?}", world.traitors.habits_of(traitor));
        }
    }
    let outcome = catch_unwind(AssertUnwindSafe(|| world.live()));
    let violation = match outcome {
        Ok(holds) => holds.err(),
        Err(panic) => Some(format!("panic: {}", crate::sim::run::text_of(&*panic))),
    };
    Report {
        violation,
        events: world.trace.events,
        hash: world.trace.hash(),
        blocks: world.invariants.no_fork.chain().len(),
        counts: world.invariants.told.counts(),
        time: world.now,
        options: world.options.clone(),
    }
}

impl World {
    fn live(&mut self) -> Holds {
        self.run_until(self.options.safety)?;
        if self.options.flood {
            self.floods()?;
        }
        self.heal();
        self.comes_to_rest("after the faults")?;
        for place in Self::kept().take(FRESH) {
            self.submits_to_all(place)?;
        }
        self.comes_to_rest("after fresh envelopes")?;
        self.check_ledgers()?;
        chain::check(self.invariants.no_fork.chain())?;
        self.invariants.told.check(self.invariants.no_fork.chain())
    }

    /// Ends all faults, and starts what is down.
    fn heal(&mut self) {
        self.say(0, || "all faults end");
        self.is_faulty = false;
        self.network.heal();
        for node in 0..NODES {
            self.nodes[node].disk.heal();
            self.nodes[node].sync = (Micros(100), Micros::millis(5));
            self.nodes[node].paused_until = Micros(0);
            if self.nodes[node].runs > 0 {
                self.after(Micros::millis(1), Happening::Starts(node));
            }
        }
    }

    /// Goes on until all honest nodes are equal and nothing is pending.
    fn comes_to_rest(&mut self, when: &str) -> Holds {
        let end = self.now + SETTLE_TIMEOUT;
        loop {
            self.run_until(self.now + PROBE_EVERY)?;
            let Some(unrest) = self.unrest() else {
                return Ok(());
            };
            if self.now >= end {
                let seconds = SETTLE_TIMEOUT.0 / 1_000_000;
                return Err(format!("liveness: {when}, {seconds} s without faults, {unrest}"));
            }
        }
    }

    /// What is not as it should be in the end.
    fn unrest(&self) -> Option<String> {
        let started: Vec<_> = self.honest().filter(|node| self.nodes[*node].runs > 0).collect();
        if let Some(down) = started.iter().find(|node| self.nodes[**node].process.is_none()) {
            return Some(format!("node {down} is down"));
        }
        let newest = Height(self.invariants.no_fork.chain().len() as u64);
        for node in &started {
            let place = &self.nodes[*node];
            let Some(process) = &place.process else {
                continue;
            };
            let height = place.ledger.synced();
            if height != newest {
                return Some(format!("node {node} has height {height} of {newest}"));
            }
            let is_listed = process.checks.rules().id_of(*node).is_some();
            if is_listed != process.member.is_some() {
                return Some(format!("node {node} does not know its place"));
            }
            let pending = process
                .member
                .as_ref()
                .map_or(0, |member| member.core.load().pending);
            if pending > 0 {
                return Some(format!("node {node} has {pending} requests that are in no block"));
            }
        }
        let pending = self.invariants.told.counts().pending;
        (pending > 0).then(|| format!("{pending} submissions are pending"))
    }

    /// What lies in the ledgers is what was written.
    fn check_ledgers(&mut self) -> Holds {
        for node in self.honest() {
            let ledger = &self.nodes[node].ledger;
            for number in 0..ledger.height().0 {
                let block = ledger.get(BlockNumber(number)).ok_or("a block is missing")?;
                self.invariants.no_fork.written(node, block)?;
            }
        }
        Ok(())
    }
}
