//! The run of one seed, and its failure report.

use std::collections::BTreeMap;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::network::Network;
use crate::operator::Tally;
use crate::procedures::{self, Procedure};
use crate::shape::{Maker, Shape};

/// Enough random shapes to include every kind.
const SHAPES_MAX: usize = 10_000;

/// The choices that are not left to a seed.
#[derive(Clone)]
pub(crate) struct Scenario {
    pub(crate) maker: Maker,
    pub(crate) steps: usize,
    /// The procedures of the first steps. A random procedure replaces one that does not apply.
    pub(crate) procedures: Vec<&'static Procedure>,
    /// Texts that the description of the network's shape must contain.
    pub(crate) shape: Vec<String>,
}

impl Scenario {
    fn draw_shape(&self, rng: &mut StdRng, first: &Procedure) -> Shape {
        let is_selected = |shape: &Shape| self.shape.iter().all(|text| shape.to_string().contains(text));
        let mut shapes = std::iter::repeat_with(|| Shape::random(self.maker, rng)).take(SHAPES_MAX);
        let found = shapes.find(|shape| (first.applies)(shape) && is_selected(shape));
        found.unwrap_or_else(|| panic!("{} applies to no shape with {:?}", first.name, self.shape))
    }
}

/// Returns the results of the commands, or a failure report. A step that starts after `deadline` is the last one.
pub(crate) fn seed(
    seed: u64,
    scenario: &Scenario,
    deadline: Option<Instant>,
) -> Result<BTreeMap<&'static str, Tally>, String> {
    let started = Instant::now();
    let mut rng = StdRng::seed_from_u64(seed);
    let mut listed = scenario.procedures.clone();
    if listed.is_empty() {
        listed.push(procedures::first(scenario.maker, seed));
    }
    let shape = scenario.draw_shape(&mut rng, listed[0]);
    let root = tempfile::TempDir::with_prefix(format!("ordain-operator-{seed}-")).expect("a directory");
    let mut network = Network::new(root.path(), seed);
    let mut names = Vec::new();
    let result = catch_unwind(AssertUnwindSafe(|| {
        network.reseed(&mut rng);
        network.found(&shape);
        if scenario.maker == Maker::Ordain {
            procedures::vary_msps(&mut network);
        }
        for step in 0..scenario.steps {
            network.reseed(&mut rng);
            let procedure = choose(&mut network, scenario.maker, listed.get(step).copied());
            names.push(procedure.name);
            let is_last = step + 1 == scenario.steps || deadline.is_some_and(|end| Instant::now() > end);
            perform(&mut network, procedure, step > 0 && is_last);
            if is_last {
                break;
            }
        }
        network.check_histories();
    }));
    let summary = format!(
        "after {:.0?}; {shape}; {:?}; {}",
        started.elapsed(),
        network.kinds,
        names.join(", ")
    );
    let Err(panic) = result else {
        eprintln!("seed {seed}: passed {summary}");
        return Ok(network.tallies);
    };
    for node in network.nodes.iter().chain(&network.retired) {
        let name = format!("node-{}.log", node.address);
        fs::write(root.path().join(name), node.process.stderr()).expect("a log file");
    }
    if let Some(log) = network.peer_log() {
        fs::write(root.path().join("peer.log"), log).expect("a log file");
    }
    let cause = panic.downcast_ref::<String>().map(String::as_str);
    Err(format!(
        "seed {seed}: FAILED {summary}\n{}\n{}\nThe files, the nodes' logs and transcript.log are in {}. Repeat with ORDAIN_SEED={seed}.",
        network.shell.last_commands(),
        cause
            .or(panic.downcast_ref::<&str>().copied())
            .unwrap_or_default(),
        root.keep().display(),
    ))
}

fn choose(network: &mut Network, maker: Maker, listed: Option<&'static Procedure>) -> &'static Procedure {
    let shape = network.shape();
    if let Some(procedure) = listed.filter(|procedure| (procedure.applies)(&shape)) {
        return procedure;
    }
    let possible: Vec<_> = procedures::all(maker)
        .filter(|procedure| (procedure.applies)(&shape))
        .collect();
    let chosen = possible.choose_weighted(&mut network.rng, |procedure| procedure.weight);
    chosen.expect("some procedures apply to every network")
}

fn perform(network: &mut Network, procedure: &Procedure, is_last: bool) {
    network.shell.note(procedure.name);
    let successes = |network: &Network, name| network.tallies.get(name).map_or(0, |tally| tally.succeeded);
    let before: Vec<_> = procedure
        .commands
        .iter()
        .map(|name| successes(network, name))
        .collect();
    let addresses = network.addresses();
    if network.rng.random_ratio(1, 4) && network.shape().tolerates_failure() {
        network.begin_outage();
    }
    network.is_settled = true;
    (procedure.run)(network);
    for (name, before) in procedure.commands.iter().zip(before) {
        assert!(
            successes(network, name) > before,
            "{} has not run {name}",
            procedure.name
        );
    }
    network.shell.note("checks");
    let stops_every_node = is_last || network.addresses() != addresses;
    network.check_outcomes(stops_every_node);
}
