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
use crate::shape::Shape;

/// Returns the results of the commands, or a failure report.
pub(crate) fn seed(seed: u64, steps: u64) -> Result<BTreeMap<&'static str, Tally>, String> {
    let started = Instant::now();
    let mut rng = StdRng::seed_from_u64(seed);
    let first = procedures::first(seed);
    let mut shapes = std::iter::repeat_with(|| Shape::random(&mut rng));
    let shape = shapes.find(first.applies).expect("the shapes are endless");
    let root = tempfile::TempDir::with_prefix(format!("ordain-operator-{seed}-")).expect("a directory");
    let mut network = Network::new(root.path());
    let mut names = Vec::new();
    let result = catch_unwind(AssertUnwindSafe(|| {
        network.reseed(&mut rng);
        network.found(&shape);
        for step in 0..steps {
            network.reseed(&mut rng);
            let procedure = if step == 0 { first } else { choose(&mut network) };
            names.push(procedure.name);
            perform(&mut network, procedure, step > 0 && step + 1 == steps);
        }
        network.check_histories();
    }));
    let verdict = if result.is_ok() { "passed" } else { "FAILED" };
    let summary = format!(
        "seed {seed}: {verdict} after {:.0?}; {shape}; {}",
        started.elapsed(),
        names.join(", ")
    );
    eprintln!("{summary}");
    let Err(panic) = result else {
        return Ok(network.tallies);
    };
    for node in network.nodes.iter().chain(&network.retired) {
        let name = format!("node-{}.log", node.address);
        fs::write(root.path().join(name), node.process.stderr()).expect("a log file");
    }
    let cause = panic.downcast_ref::<String>().map(String::as_str);
    Err(format!(
        "{summary}\n{}\n{}\nThe files, the nodes' logs and transcript.log are in {}. Repeat with ORDAIN_SEED={seed} ORDAIN_STEPS={steps}.",
        network.shell.last_commands(),
        cause
            .or(panic.downcast_ref::<&str>().copied())
            .unwrap_or_default(),
        root.keep().display(),
    ))
}

fn choose(network: &mut Network) -> &'static Procedure {
    let shape = network.shape();
    let possible: Vec<_> = procedures::all()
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
