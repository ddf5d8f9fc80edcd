//! A random operator runs the real commands on real nodes, and checks that each command leaves a healthy network.
//!
//! ```text
//! seed ─▶ shape ─▶ founding ─▶ procedure ─▶ checks ─▶ procedure ─▶ checks ... ─▶ history checker
//! ```
//!
//! Run with `cargo suite operator random_procedures -- --ignored`, or with `fabric_network` for networks from Fabric.
//! `docs/testing.md` lists the variables.
//!
//! | file | contents |
//! |---|---|
//! | `seeds` | the choice of seeds, and their concurrent runs |
//! | `run` | one seed, and its failure report |
//! | `shape` | the kinds of networks |
//! | `founding` | the creation of a network and of its members |
//! | `fabric` | networks that Fabric's tools have made, and their peer |
//! | `network` | the directories, nodes, channels and users |
//! | `procedures` | the table of procedures, and their commands |
//! | `commands` | the classification of all commands |
//! | `operator` | the execution of a command: interruptions, refusals and a stopped node |
//! | `connections` | the refreshes of connection files that the manual prescribes |
//! | `restarts` | the restarts of peers that a command asks for |
//! | `signing` | the signatures that a config update needs |
//! | `snapshot` | the state that a refusal must not change |
//! | `checks` | the outcomes that every procedure must have |
//! | `load` | the clients of a channel, and the check of their history |
//! | `openssl` | an organisation's own CA |
//! | `shell` | processes and the transcript |
//! | `regressions` | fixed scenarios for faults that were found earlier |

mod checks;
mod commands;
mod connections;
mod fabric;
mod founding;
mod load;
mod network;
mod openssl;
mod operator;
mod procedures;
mod regressions;
mod restarts;
mod run;
mod seeds;
mod shape;
mod shell;
mod signing;
mod snapshot;

use std::time::Duration;

use tests::fixture::variables;

use run::Scenario;
use seeds::Settings;
use shape::Maker;

/// Returns the comma-separated items of a variable.
fn list(variable: &str) -> Vec<String> {
    let text = std::env::var(variable).unwrap_or_default();
    text.split_terminator(',').map(str::to_owned).collect()
}

#[test]
#[ignore = "needs OpenSSL 3"]
fn random_procedures_leave_a_healthy_network() {
    run_seeds(Maker::Ordain);
}

#[test]
#[ignore = "needs OpenSSL 3, and Fabric 2.5 and 3; `.ci/long fabric-operator` runs it"]
fn fabric_network_stays_healthy_after_a_takeover() {
    run_seeds(Maker::Fabric);
}

fn run_seeds(maker: Maker) {
    seeds::run(&Settings {
        seeds: seeds::parse(&variables::number("ORDAIN_SEED", "1".to_owned())),
        scenario: Scenario {
            maker,
            steps: variables::number("ORDAIN_STEPS", 8),
            procedures: list("ORDAIN_PROCEDURES")
                .iter()
                .map(|name| procedures::named(maker, name))
                .collect(),
            shape: list("ORDAIN_SHAPE"),
        },
        jobs: variables::number("ORDAIN_JOBS", 2),
        duration: Duration::from_secs(variables::number("ORDAIN_SECONDS", 0)),
    });
}
