//! Seeded scenarios that test complete agents. The tasks, storage, block reader and guard run unmodified on simulated
//! machines.
//!
//! ```text
//! seed ──> Plan ──> World ──┬──> member's agent, guard's agent: suspended, restarted, rolled back, restored, rebuilt, isolated
//!                           ├──> orderers: down, slow, lagging, pruned, Byzantine
//!                           └──> partner: closes with any state, forks payment channels, replays blocks, changes its service
//! ```
//!
//! The invariant: the member ends with at least the balance that its agent reported. It holds under these assumptions
//! from `docs/services/trust.md`, which the scenarios respect:
//!
//! - The channel uses the newest rules, and its clock runs at the configured rate.
//! - At most one orderer is faulty at a time, and it is Byzantine only on a BFT channel. Two orderers have all blocks.
//! - While an old state is registered, an agent that has the latest state is running during the last two minutes of the
//!   dispute window.
//! - Records are rolled back or restored only if the member has a guard, and the guard keeps its own records.
//!
//! A seed determines the plan. Nonces, jitter and the order of ready tasks stay random, so reproducing a failure may
//! take several runs.
//!
//! | module | contents |
//! |---|---|
//! | `plan` | the events generated from a seed |
//! | `world` | the event loop, the assumptions and the invariant |
//! | `agent`, `host` | an agent, and its simulated machine |
//! | `member` | the requests of the honest member, and the agent's reports |
//! | `partner` | the dishonest partner |
//! | `orderers`, `chain` | Broadcast and Deliver with their faults; the blocks and their state |
//! | `network` | identities and genesis blocks |
//! | `trace` | events and log lines for failure reports |

mod agent;
mod chain;
mod host;
mod member;
mod network;
mod orderers;
mod partner;
mod plan;
mod trace;
mod world;

use std::ops::Range;

use network::Networks;
use plan::Plan;
use trace::Trace;
use world::World;

/// Seeds for a regular test run.
const SHARE: Range<u64> = 0..60;
/// Seeds for the long run.
const ALL: Range<u64> = 0..5000;
/// Number of runs when a single seed is selected.
const REPETITIONS: usize = 20;
const LONG_RUN: &str = "cargo test -p ordain-agent --lib scenarios::many_seeds -- --ignored";

/// Returns the number of payments that the member has received, or a description of the failure.
fn run(networks: &Networks, seed: u64) -> Result<usize, String> {
    let (plan, trace) = (Plan::generate(seed), Trace::default());
    let outcome = trace.capture(|| World::new(networks, &plan, trace.clone()).run(&plan));
    outcome.map_err(|failure| {
        let setting = &plan.setting;
        format!("{setting:?}\n{trace}\nseed {seed}: {failure}\nrepeat it with: ORDAIN_SEED={seed} {LONG_RUN}")
    })
}

fn run_all(seeds: impl Iterator<Item = u64>) -> usize {
    let networks = Networks::create();
    let received = seeds.map(|seed| run(&networks, seed).unwrap_or_else(|failure| panic!("{failure}")));
    received.sum()
}

#[test]
fn member_never_loses_reported_funds() {
    let received = run_all(SHARE);
    // An agent that accepts no payments would satisfy the invariant trivially.
    assert!(
        received >= SHARE.count(),
        "only {received} payments were received"
    );
}

/// `ORDAIN_SEED` chooses one seed (`81`), which is repeated, or a range (`100..200`).
#[test]
#[ignore = "takes many minutes"]
fn many_seeds() {
    let number = |text: &str| text.parse::<u64>().expect("ORDAIN_SEED is a number or a range");
    let Ok(chosen) = std::env::var("ORDAIN_SEED") else {
        run_all(ALL);
        return;
    };
    match chosen.split_once("..") {
        Some((first, end)) => run_all(number(first)..number(end)),
        None => run_all(std::iter::repeat_n(number(&chosen), REPETITIONS)),
    };
}
