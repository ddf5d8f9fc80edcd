//! Runs several seeds concurrently, and checks that a long run has covered every command.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use tests::fixture::binaries;

use crate::operator::Tally;
use crate::run::Scenario;
use crate::{commands, procedures, run};

pub(crate) struct Settings {
    pub(crate) seeds: Vec<u64>,
    pub(crate) scenario: Scenario,
    /// The number of concurrent seeds.
    pub(crate) jobs: usize,
    /// If this is not zero, the following seeds are started for this long, and each command must succeed.
    pub(crate) duration: Duration,
}

struct Progress {
    /// The end of a long run.
    deadline: Option<Instant>,
    listed: std::vec::IntoIter<u64>,
    /// The seed after the last one that was started.
    next: u64,
    commands: BTreeMap<&'static str, Tally>,
    failed_seeds: Vec<u64>,
}

/// Parses seeds and ranges of seeds, such as `7,10..20`.
pub(crate) fn parse(list: &str) -> Vec<u64> {
    let number = |text: &str| {
        text.parse::<u64>()
            .unwrap_or_else(|_| panic!("{text:?} is not a seed"))
    };
    let range = |item: &str| match item.split_once("..") {
        Some((start, end)) => number(start)..number(end),
        None => number(item)..number(item) + 1,
    };
    let seeds: Vec<_> = list.split(',').flat_map(range).collect();
    assert!(!seeds.is_empty(), "{list:?} has no seed");
    seeds
}

pub(crate) fn run(settings: &Settings) {
    // The build does not count towards the duration.
    binaries::ordain();
    let progress = Mutex::new(Progress {
        deadline: (!settings.duration.is_zero()).then(|| Instant::now() + settings.duration),
        listed: settings.seeds.clone().into_iter(),
        next: 0,
        commands: commands::changing(settings.scenario.maker)
            .map(|name| (name, Tally::default()))
            .collect(),
        failed_seeds: Vec::new(),
    });
    thread::scope(|scope| {
        for _ in 0..settings.jobs {
            scope.spawn(|| work(settings, &progress));
        }
    });
    let progress = progress.into_inner().expect("the progress");
    assert!(
        progress.failed_seeds.is_empty(),
        "these seeds have failed: {:?}",
        progress.failed_seeds
    );
    if !settings.duration.is_zero() {
        progress.assert_coverage();
    }
}

fn work(settings: &Settings, progress: &Mutex<Progress>) {
    let lock = || progress.lock().expect("the progress");
    let deadline = lock().deadline;
    loop {
        let Some((seed, scenario)) = lock().next_seed(settings) else {
            return;
        };
        match run::seed(seed, &scenario, deadline) {
            Ok(commands) => lock().add(commands),
            Err(report) => {
                eprintln!("{report}\n");
                lock().failed_seeds.push(seed);
            }
        }
    }
}

impl Progress {
    fn next_seed(&mut self, settings: &Settings) -> Option<(u64, Scenario)> {
        let stops_early = std::env::var_os("ORDAIN_FAIL_FAST").is_some();
        if stops_early && !self.failed_seeds.is_empty() {
            return None;
        }
        let mut scenario = settings.scenario.clone();
        if let Some(seed) = self.listed.next() {
            self.next = seed + 1;
            return Some((seed, scenario));
        }
        if Instant::now() < self.deadline? {
            self.next += 1;
            return Some((self.next - 1, scenario));
        }
        // A run that was too short for some commands adds the first step of the seeds that start with them.
        let is_needed = |seed: &u64| {
            let mut commands = procedures::first(scenario.maker, *seed).commands.iter();
            commands.any(|name| self.commands[name].succeeded == 0)
        };
        let end_of_first_round = settings.seeds[0] + procedures::all(scenario.maker).count() as u64;
        let seed = (self.next..end_of_first_round).find(is_needed)?;
        self.next = seed + 1;
        scenario.steps = 1;
        Some((seed, scenario))
    }

    fn add(&mut self, commands: BTreeMap<&'static str, Tally>) {
        for (name, tally) in commands {
            let total = self.commands.entry(name).or_default();
            total.succeeded += tally.succeeded;
            total.interrupted += tally.interrupted;
            total.refused += tally.refused;
        }
    }

    fn assert_coverage(&self) {
        eprintln!("succeeded interrupted refused");
        for (name, tally) in &self.commands {
            eprintln!(
                "{:9} {:11} {:7}  {name}",
                tally.succeeded, tally.interrupted, tally.refused
            );
        }
        let unused = self.commands.iter().filter(|(_, tally)| tally.succeeded == 0);
        let unused: Vec<_> = unused.map(|(name, _)| name).collect();
        assert!(unused.is_empty(), "these commands never succeeded: {unused:?}");
    }
}
