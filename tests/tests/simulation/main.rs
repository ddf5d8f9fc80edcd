//! Runs simulated clusters, one a seed: of raft, and of BFT with traitors among the members.
//!
//! | call | what runs |
//! |---|---|
//! | `cargo suite simulation` | a few hundred seeds of each kind, then the checks of the simulation itself |
//! | `cargo suite simulation bft` | those of BFT alone; the same with `raft` |
//! | `ORDAIN_SEEDS=a..b ...` | the seeds from a up to, and not including, b |
//! | `ORDAIN_SEED=n ... raft::seed` | one seed, with a line for everything that happens |
//!
//! Each seed and each check is a test. Seeds run side by side, one a core; each gives the same run whatever runs beside
//! it. One that fails tells what was wrong and the command that repeats it.
//!
//! The checks of the simulation: a seed run twice gives one hash of all events, and bugs put back on purpose are caught.
//! Those that only a change of the core can make are patches in `faults`, which `just faults` tries.
//!
//! Read a trace from its end: the broken property names a node, a block or a ticket. A line has the simulated time in seconds,
//! the node, and `<-` for an event of its core or `->` for an action. Messages of raft show as
//! `App 2->3 term 4 after 3/17 entries 1 commit 16`, where 3/17 is term and index of the entry before; those of BFT as
//! `Commit 2/17 a4f0c1`, where 2/17 is view and sequence, and the rest begins the proposal's digest. Filter by node
//! (`grep " n3 "`), then by `Persist`, `LeaderChanged`, `ViewStarted`, `takes part as`, `crashes`. The faults of the seed stand
//! above the first line. Fix a bug in the core, with a test there; the seed means something else after the next change of the
//! simulation.

use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use clusters::{Kind, Plant};
use libtest_mimic::{Arguments, Failed, Trial};

mod clusters;

/// A planted bug must be caught by one of the first so many seeds.
const PLANTED_SEEDS: u64 = 300;
/// Seeds that are run twice.
const TWICE: [u64; 4] = [3, 14, 159, 265];

fn main() -> ExitCode {
    let arguments = Arguments::from_args();
    let asked = match Asked::from_env() {
        Ok(asked) => asked,
        Err(reason) => {
            println!("FAIL {reason}");
            return ExitCode::FAILURE;
        }
    };
    let tests = Kind::ALL.into_iter().flat_map(|kind| match &asked {
        Asked::One(number) => vec![seed(kind, *number, true, &Totals::of(kind))],
        Asked::Some(numbers) => seeds(kind, numbers.clone()),
        Asked::Nothing => checks(kind).chain(seeds(kind, kind.seeds())).collect(),
    });
    let tests = tests.collect();
    // A panic of a core is a violation, told with its seed; the default hook would tell it without.
    std::panic::set_hook(Box::new(|_| {}));
    libtest_mimic::run(&arguments, tests).exit_code()
}

/// What the environment asks for.
enum Asked {
    Nothing,
    One(u64),
    Some(Range<u64>),
}

impl Asked {
    fn from_env() -> Result<Self, String> {
        if let Ok(seed) = std::env::var("ORDAIN_SEED") {
            let seed = seed
                .parse()
                .map_err(|error| format!("ORDAIN_SEED={seed}: {error}"))?;
            return Ok(Self::One(seed));
        }
        let Ok(seeds) = std::env::var("ORDAIN_SEEDS") else {
            return Ok(Self::Nothing);
        };
        let bounds = seeds
            .split_once("..")
            .and_then(|(from, to)| Some((from.parse().ok()?, to.parse().ok()?)));
        let (from, to) =
            bounds.ok_or_else(|| format!("ORDAIN_SEEDS={seeds}: expected a range such as 0..3000"))?;
        if from >= to {
            return Err(format!("ORDAIN_SEEDS={seeds}: the range is empty"));
        }
        Ok(Self::Some(from..to))
    }
}

/// What all seeds of a kind did, told when the last of them is done.
struct Totals {
    kind: Kind,
    events: AtomicU64,
    blocks: AtomicUsize,
}

impl Totals {
    fn of(kind: Kind) -> Arc<Self> {
        Arc::new(Self {
            kind,
            events: AtomicU64::new(0),
            blocks: AtomicUsize::new(0),
        })
    }
}

impl Drop for Totals {
    fn drop(&mut self) {
        let (events, blocks) = (self.events.get_mut(), self.blocks.get_mut());
        if *events > 0 {
            let name = self.kind.name();
            eprintln!("all seeds of {name}: {events} events, {blocks} blocks");
        }
    }
}

fn seeds(kind: Kind, numbers: Range<u64>) -> Vec<Trial> {
    let totals = Totals::of(kind);
    numbers.map(|number| seed(kind, number, false, &totals)).collect()
}

fn seed(kind: Kind, number: u64, is_traced: bool, totals: &Arc<Totals>) -> Trial {
    let totals = Arc::clone(totals);
    let name = kind.name();
    Trial::test(format!("{name}::seed::{number}"), move || {
        let outcome = kind.run(number, is_traced);
        totals.events.fetch_add(outcome.events, Ordering::Relaxed);
        totals.blocks.fetch_add(outcome.blocks, Ordering::Relaxed);
        if is_traced {
            println!("{}, hash {:016x}", outcome.summary, outcome.hash);
        }
        let repeat = format!("ORDAIN_SEED={number} cargo suite simulation {name}::seed");
        let failed = |violation| format!("{violation}\n  repeat: {repeat}").into();
        outcome
            .violation
            .map_or(Ok(()), |violation| Err(failed(violation)))
    })
}

/// The checks of the simulation itself.
fn checks(kind: Kind) -> impl Iterator<Item = Trial> {
    let name = kind.name();
    let planted = kind.planted().into_iter().map(move |(bug, plant)| {
        Trial::test(format!("{name}: planted bug is caught: {bug}"), move || {
            is_caught(kind, plant)
        })
    });
    let twice = TWICE.into_iter().map(move |number| {
        Trial::test(
            format!("{name}: seed {number} run twice gives one hash"),
            move || is_one_run(kind, number),
        )
    });
    planted.chain(twice)
}

/// By a seed that finds nothing wrong without it.
fn is_caught(kind: Kind, plant: Plant) -> Result<(), Failed> {
    let caught = (0..PLANTED_SEEDS).find_map(|seed| {
        let violation = plant.violation(seed)?;
        kind.run(seed, false)
            .violation
            .is_none()
            .then_some((seed, violation))
    });
    let (seed, violation) = caught.ok_or_else(|| format!("not by {PLANTED_SEEDS} seeds"))?;
    println!("seed {seed}: {violation}");
    Ok(())
}

fn is_one_run(kind: Kind, seed: u64) -> Result<(), Failed> {
    let [first, second] = [(); 2].map(|()| kind.run(seed, false).hash);
    let is_one = first == second;
    is_one
        .then_some(())
        .ok_or_else(|| format!("{first:016x} and {second:016x}").into())
}
