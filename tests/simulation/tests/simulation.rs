//! Runs simulated Raft and BFT clusters, one per seed.
//!
//! | command | what runs |
//! |---|---|
//! | `cargo suite simulation` | 300 seeds of each protocol, and the checks of the simulation itself |
//! | `cargo suite simulation bft` | only BFT; likewise `raft` |
//! | `ORDAIN_SEEDS=a..b ...` | the seeds from a to b, excluding b, as one test per protocol that prints a summary |
//! | `ORDAIN_FAIL_FAST=1 ORDAIN_SEEDS=a..b ...` | likewise, but stops at the first failure |
//! | `... ::retries` | the seeds with idempotent clients and an outage of minutes; 10 by default |
//! | `ORDAIN_SEED=n ... raft::seed` | one seed, with its trace |
//!
//! Seeds run in parallel and do not affect each other. A failure prints the violation and the command
//! that reproduces it.
//!
//! Two kinds of tests check the simulation itself: a seed must produce the same trace hash twice, and planted bugs must be
//! caught. Bugs inside a core are patches in `tests/faults`, which `just faults` applies.
//!
//! A trace starts with the seed's options. Read it from the end: the violation names a node, block or ticket. Each line has
//! the simulated time in seconds, the node, and `<-` for an event or `->` for an action. In the Raft message
//! `App 2->3 term 4 after 3/17 entries 1 commit 16`, 3/17 is the term and index of the preceding entry. In the BFT message
//! `Commit 2/17 a4f0c1`, 2/17 is the view and sequence, followed by the start of the proposal's digest. Filter by node
//! (`grep " n3 "`), then by `Persist`, `LeaderChanged`, `ViewStarted`, `becomes consenter` or `crashes`. Add the regression
//! test to the core, because a change of the simulation can change the meaning of a seed.

use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use libtest_mimic::{Arguments, Failed, Trial};
use simulation::{Bft, Bug, Protocol, Raft, Report, run, run_with_retries};

/// The seeds that run by default. One of them must catch each planted bug.
const DEFAULT_SEEDS: Range<u64> = 0..300;
/// Rare schedules: a BFT node returns under another node's former ID; a Raft node knows no reachable source, restores an
/// envelope that another node's copy overtakes, or fetches its own earlier copy of a saved envelope.
const RARE_SEEDS: [u64; 4] = [910_357, 910_672, 911_758, 912_013];
const RETRY_SEEDS: Range<u64> = 0..10;
const DETERMINISM_SEEDS: [u64; 4] = [3, 14, 159, 265];

fn main() -> ExitCode {
    let arguments = Arguments::from_args();
    let selection = match Selection::from_env() {
        Ok(selection) => selection,
        Err(reason) => {
            println!("FAIL {reason}");
            return ExitCode::FAILURE;
        }
    };
    let cpus = thread::available_parallelism().map_or(1, usize::from);
    let threads = arguments.test_threads.unwrap_or(cpus).max(1);
    let mut tests = selection.tests::<Raft>(threads);
    tests.extend(selection.tests::<Bft>(threads));
    // A panic is reported as a violation with its seed. The default hook would print it without the seed.
    std::panic::set_hook(Box::new(|_| {}));
    libtest_mimic::run(&arguments, tests).exit_code()
}

enum Selection {
    Default,
    Traced(u64),
    Seeds(Range<u64>),
}

impl Selection {
    fn from_env() -> Result<Self, String> {
        if let Ok(seed) = std::env::var("ORDAIN_SEED") {
            let seed = seed
                .parse()
                .map_err(|error| format!("ORDAIN_SEED={seed}: {error}"))?;
            return Ok(Self::Traced(seed));
        }
        let Ok(seeds) = std::env::var("ORDAIN_SEEDS") else {
            return Ok(Self::Default);
        };
        let bounds = seeds
            .split_once("..")
            .and_then(|(from, to)| Some((from.parse().ok()?, to.parse().ok()?)));
        let (from, to) =
            bounds.ok_or_else(|| format!("ORDAIN_SEEDS={seeds}: expected a range such as 0..3000"))?;
        if from >= to {
            return Err(format!("ORDAIN_SEEDS={seeds}: the range is empty"));
        }
        Ok(Self::Seeds(from..to))
    }

    fn tests<P: Protocol>(&self, threads: usize) -> Vec<Trial> {
        match self {
            Self::Default => {
                let seeds = DEFAULT_SEEDS
                    .chain(RARE_SEEDS)
                    .map(|seed| seed_test::<P>(seed, false));
                self_checks::<P>()
                    .chain(seeds)
                    .chain([retries_test::<P>(RETRY_SEEDS, false)])
                    .collect()
            }
            Self::Traced(seed) => vec![
                seed_test::<P>(*seed, true),
                retries_test::<P>(*seed..seed.saturating_add(1), true),
            ],
            Self::Seeds(seeds) => {
                let (name, seeds) = (format!("{}::seeds::{seeds:?}", P::NAME), seeds.clone());
                vec![
                    retries_test::<P>(seeds.clone(), false),
                    Trial::test(name, move || check_seeds::<P>(&seeds, threads)),
                ]
            }
        }
    }
}

/// Set by the first failure of any protocol if `ORDAIN_FAIL_FAST` is set.
static MUST_STOP: AtomicBool = AtomicBool::new(false);

/// Runs a range of seeds. Prints each failure when it occurs, and a summary at the end.
fn check_seeds<P: Protocol>(seeds: &Range<u64>, threads: usize) -> Result<(), Failed> {
    let fails_fast = std::env::var_os("ORDAIN_FAIL_FAST").is_some();
    let next = AtomicU64::new(seeds.start);
    let [runs, failures, events, blocks] = [0; 4].map(AtomicU64::new);
    let work = || {
        while !MUST_STOP.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if !seeds.contains(&seed) {
                break;
            }
            let report = run::<P>(seed, None, false);
            runs.fetch_add(1, Ordering::Relaxed);
            events.fetch_add(report.events, Ordering::Relaxed);
            blocks.fetch_add(report.blocks as u64, Ordering::Relaxed);
            if let Some(failure) = failure::<P>(seed, &report) {
                println!("{} seed {seed}: {failure}", P::NAME);
                failures.fetch_add(1, Ordering::Relaxed);
                MUST_STOP.fetch_or(fails_fast, Ordering::Relaxed);
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    let [runs, failures, events, blocks] = [runs, failures, events, blocks].map(AtomicU64::into_inner);
    let summary = format!(
        "{}: {runs} seeds, {failures} failed, {events} events, {blocks} blocks",
        P::NAME
    );
    if failures > 0 {
        return Err(summary.into());
    }
    println!("{summary}");
    Ok(())
}

fn seed_test<P: Protocol>(seed: u64, verbose: bool) -> Trial {
    Trial::test(format!("{}::seed::{seed}", P::NAME), move || {
        let report = run::<P>(seed, None, verbose);
        if verbose {
            println!(
                "{:?}, {} ms, hash {:016x}",
                report.counts,
                report.time.0 / 1000,
                report.hash
            );
        }
        failure::<P>(seed, &report).map_or(Ok(()), |failure| Err(failure.into()))
    })
}

fn retries_test<P: Protocol>(seeds: Range<u64>, verbose: bool) -> Trial {
    Trial::test(format!("{}::retries", P::NAME), move || {
        let (mut receipts, mut failures) = (0, Vec::new());
        for seed in seeds {
            let report = run_with_retries::<P>(seed, verbose);
            receipts += report.receipts;
            failures.extend(
                report
                    .violation
                    .map(|violation| format!("ORDAIN_SEED={seed}: {violation}")),
            );
        }
        println!("{}: {receipts} receipts", P::NAME);
        if receipts == 0 {
            failures.push("no submission has a receipt".to_owned());
        }
        if failures.is_empty() {
            Ok(())
        } else {
            Err(failures.join("\n").into())
        }
    })
}

/// Returns the violation, if any, with the command that reproduces it.
fn failure<P: Protocol>(seed: u64, report: &Report) -> Option<String> {
    let violation = report.violation.as_ref()?;
    Some(format!(
        "{violation}\n  repeat: ORDAIN_SEED={seed} cargo suite simulation {}::seed",
        P::NAME
    ))
}

fn self_checks<P: Protocol>() -> impl Iterator<Item = Trial> {
    let planted = P::BUGS.iter().map(|&bug| {
        let name = format!("{}: planted bug is caught: {bug:?}", P::NAME);
        Trial::test(name, move || check_caught::<P>(bug))
    });
    let deterministic = DETERMINISM_SEEDS.map(|seed| {
        let name = format!("{}: seed {seed} is deterministic", P::NAME);
        Trial::test(name, move || check_deterministic::<P>(seed))
    });
    planted.chain(deterministic)
}

/// Some seed must fail with the bug and pass without it.
fn check_caught<P: Protocol>(bug: Bug) -> Result<(), Failed> {
    for seed in DEFAULT_SEEDS {
        if let Some(violation) = run::<P>(seed, Some(bug), false).violation
            && run::<P>(seed, None, false).violation.is_none()
        {
            println!("seed {seed}: {violation}");
            return Ok(());
        }
    }
    Err(format!("no seed in {DEFAULT_SEEDS:?} catches it").into())
}

fn check_deterministic<P: Protocol>(seed: u64) -> Result<(), Failed> {
    let [first, second] = [(); 2].map(|()| run::<P>(seed, None, false).hash);
    if first != second {
        return Err(format!("the trace hashes are {first:016x} and {second:016x}").into());
    }
    Ok(())
}
