//! Real nodes under random faults, under heavy load and with a faulty BFT member, with a check of the clients' history.
//!
//! Run with `cargo suite chaos [WORD]`, as root. The suite re-executes itself in private namespaces, so it does not
//! affect the host. `docs/testing.md` lists its prerequisites and variables.
//!
//! | file | contents |
//! |---|---|
//! | `run` | cases with random faults: the rounds, the checks and the report |
//! | `schedule` | the random choice of faults |
//! | `faults` | the nodes, and the injection and healing of faults |
//! | `disk`, `clock` | disks that fill up, hang and lose unsynced writes; clocks that jump |
//! | `operator` | member changes, maintenance mode, the migration to BFT, and the recovery of a wiped member |
//! | `clients` | writers and readers that each use one node |
//! | `heavy` | cases with full pipelines |
//! | `byzantine` | cases with a faulty BFT member |
//! | `faulty` | that member |
//! | `nodes` | nodes with a memory cap |
//! | `workload` | writers and readers that use the SDK's client |

mod byzantine;
mod clients;
mod clock;
mod disk;
mod faults;
mod faulty;
mod heavy;
mod nodes;
mod operator;
mod run;
mod schedule;
mod workload;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use client::genesis::ConsensusKind;
use tests::cases;
use tests::fixture::cases::Suite;
use tests::fixture::cluster::{ClusterSpec, netns};
use tests::fixture::variables;

struct Settings {
    seed: u64,
    duration: Duration,
    /// The binary that the nodes run initially.
    old: Option<PathBuf>,
}

impl Settings {
    fn from_environment() -> Self {
        Self {
            seed: variables::number("ORDAIN_SEED", 1),
            duration: Duration::from_secs(variables::number("ORDAIN_SECONDS", 0)),
            old: variables::path("ORDAIN_UPGRADE_FROM"),
        }
    }

    /// Yields the seed, and then its successors until the duration has elapsed.
    fn seeds(self) -> impl Iterator<Item = u64> {
        let started = Instant::now();
        (self.seed..).take_while(move |seed| *seed == self.seed || started.elapsed() < self.duration)
    }
}

fn main() -> ExitCode {
    if let Some(outcome) = netns::enter("chaos") {
        return outcome;
    }
    let Settings { seed, duration, old } = Settings::from_environment();
    match old {
        Some(old) => eprintln!("seed {seed}, with an upgrade from {}", old.display()),
        None => eprintln!("seed {seed}; omitting the upgrade, because ORDAIN_UPGRADE_FROM is not set"),
    }
    let suite = Suite {
        at_a_time: 2,
        case_timeout: duration + Duration::from_mins(30),
    };
    let concurrent = suite.run(&cases![
        clock::shift_changes_only_the_preloaded_process,
        disk::hung_disk_blocks_writes_until_it_recovers,
        disk::power_failure_loses_only_unsynced_writes,
        disk::full_disk_rejects_writes_until_it_is_freed,
        raft_history_is_consistent_under_random_faults,
        bft_history_is_consistent_under_random_faults,
    ]);
    // Each of these cases uses all CPUs, and one compares throughputs.
    let sequential = Suite {
        at_a_time: 1,
        ..suite
    }
    .run(&cases![
        heavy::raft_orders_each_envelope_once,
        heavy::bft_orders_each_envelope_once,
        byzantine::mutated_proposals_halt_no_channel,
        byzantine::throughput_stays_above_the_floor,
    ]);
    if concurrent == ExitCode::SUCCESS {
        sequential
    } else {
        concurrent
    }
}

async fn raft_history_is_consistent_under_random_faults() {
    // The migration to BFT needs the keys of a BFT cluster.
    let spec = ClusterSpec {
        consensus: ConsensusKind::Etcdraft,
        ..ClusterSpec::bft(3)
    };
    run::run("raft", spec, &Settings::from_environment()).await;
}

async fn bft_history_is_consistent_under_random_faults() {
    run::run("bft", ClusterSpec::bft(4), &Settings::from_environment()).await;
}
