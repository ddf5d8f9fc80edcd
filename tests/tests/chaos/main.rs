//! Real nodes under overlapping random faults, with a check of the clients' timed history.
//!
//! Run with `cargo suite chaos [raft|bft]`, as root. The suite needs loop devices, `mkfs.ext4`, `ip`, `perl` and
//! util-linux. It re-executes itself in private namespaces, so it does not affect the host. The seed determines the
//! faults, but not the timing of the processes.
//!
//! | variable | default | meaning |
//! |---|---|---|
//! | `ORDAIN_SEED` | 1 | the seed |
//! | `ORDAIN_SECONDS` | 0 | the minimum duration; a run has at least two rounds, and finishes its upgrade |
//! | `ORDAIN_UPGRADE_FROM` | - | an older `orderer` binary on which the nodes start |
//!
//! | file | contents |
//! |---|---|
//! | `schedule` | the random choice of faults |
//! | `faults` | the nodes, and the injection and healing of faults |
//! | `disk` | disks that fill up and lose unsynced writes |
//! | `operator` | member changes, and the recovery of a wiped member |
//! | `clients` | writers and readers |
//! | `run` | the rounds, the checks and the report |

mod clients;
mod disk;
mod faults;
mod operator;
mod run;
mod schedule;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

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
    suite.run(&cases![
        disk::power_failure_loses_only_unsynced_writes,
        disk::full_disk_rejects_writes_until_it_is_freed,
        raft_history_is_consistent_under_random_faults,
        bft_history_is_consistent_under_random_faults,
    ])
}

async fn raft_history_is_consistent_under_random_faults() {
    run::run(
        "raft",
        ClusterSpec::with_members(3),
        &Settings::from_environment(),
    )
    .await;
}

async fn bft_history_is_consistent_under_random_faults() {
    run::run("bft", ClusterSpec::bft(4), &Settings::from_environment()).await;
}
