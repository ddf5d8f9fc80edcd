//! Seeded scenarios that test complete agents. The tasks, storage, block reader and guard run unmodified on simulated
//! machines.
//!
//! ```text
//! seed ──> Plan ──> World ──┬──> the agents of the member and its guards: suspended, restarted, restored, imported, isolated
//!                           ├──> orderers: down, slow, lagging, pruned; withhold, reject, rewrap, backdate, forge
//!                           └──> partner: closes with any state, forks, stalls, relays, replays and rewraps messages
//! ```
//!
//! The invariants:
//!
//! - The member ends with at least the balance that its agent reported, and no exchange is executed by half.
//! - Each intention of the member moves money at most once, although the member repeats whatever the manual allows. It
//!   has moved the money if it was reported as done, and has not if it was reported as failed. Each loss of its records
//!   lets an order move the money once more, and exempts a payment from this check.
//! - Every key ends as done or failed, and keeps that outcome. If its records were lost, it may end as unknown instead.
//! - Every collected payment is reported once, unless the agent's records are replaced by an old copy. The member reads
//!   every reported payment from its stored position, unless the records are rolled back without `restore`.
//! - Every account can still transfer at the end, every channel can be closed, and no message stays pending.
//! - A name pays only its owner in the current settings, and an unknown name uses up no key. An invoice that differs from
//!   the member's expectation is refused.
//! - No agent accepts a relayed connection.
//!
//! They hold under these assumptions from `docs/services/trust.md`, which the scenarios respect:
//!
//! - The channel uses rules version 3 or later, and its clock runs at the configured rate.
//! - At most one orderer is faulty at a time, and it forges blocks or censors only on a BFT channel. It withholds an
//!   envelope for at most one beat, and orders unsigned envelopes only on a Raft channel. Two orderers have all blocks.
//! - In the last two minutes of a dispute window, the member's agent runs, or all but k - 1 of its guards do, where k
//!   is the number of required confirmations. Claims and the channels of applications need the member's agent.
//! - An application sends its signature on an exchange only after its agent has confirmed the state.
//! - The member's records are rolled back or restored only if it has a guard. If a guard may lack the newest state, all
//!   guards run when the rolled-back agent starts.
//! - After a guard has lost its records, the member's agent reconnects to it before either goes offline.
//!
//! A seed determines the plan. Nonces, jitter and the order of ready tasks stay random, so reproducing a failure may
//! take several runs.
//!
//! | module | contents |
//! |---|---|
//! | `plan` | the events generated from a seed |
//! | `world` | the event loop, the assumptions and the final checks |
//! | `agent`, `host` | an agent, and its simulated machine |
//! | `member`, `api` | the honest member's calls to its agent |
//! | `books`, `intentions` | the agent's reports, and the invariants on funds |
//! | `coverage` | the calls and message types that were exercised |
//! | `partner` | the dishonest partner |
//! | `orderers`, `chain` | Broadcast and Deliver with their faults; the blocks and their state |
//! | `network` | identities and genesis blocks |
//! | `trace` | events and log lines for failure reports |

mod agent;
mod api;
mod books;
mod chain;
mod coverage;
mod host;
mod intentions;
mod member;
mod network;
mod orderers;
mod partner;
mod plan;
mod regressions;
mod trace;
mod world;

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use coverage::Coverage;
use network::Networks;
use plan::Plan;
use trace::Trace;
use world::World;

/// Seeds for a regular test run.
const SHARE: Range<u64> = 0..40;
/// A regular run continues up to this seed until everything is exercised.
const COVERAGE_END: u64 = 400;
/// Calls and messages that a simulated machine cannot exercise.
const NOT_SIMULATED: &[&str] = &[
    // Binds a socket.
    "Relay/RunGateway",
    // Only library users send this.
    "guard.Request/read_after",
    // These need an Ethereum contract.
    "Votes/BringSignature",
    "resolution.ResolutionMessage/sign_release",
    "resolution.ResolutionMessage/sign_voters",
];
/// Seeds for the long run.
const ALL: Range<u64> = 0..5000;
/// Number of runs when a single seed is selected.
const REPETITIONS: usize = 20;
const LONG_RUN: &str = "cargo test -p ordain-agent --lib scenarios::many_seeds -- --ignored";

/// Returns the number of payments that the member has received, or a description of the failure.
fn run(networks: &Networks, coverage: &Coverage, plan: &Plan) -> Result<usize, String> {
    let (seed, trace) = (plan.setting.seed, Trace::default());
    let scenario =
        AssertUnwindSafe(|| World::new(networks, &plan.setting, trace.clone(), coverage).run(plan));
    // A panic must not hide the trace or the remaining seeds.
    let outcome = trace
        .capture(|| catch_unwind(scenario))
        .unwrap_or_else(|_| Err("the scenario has panicked".to_owned()));
    outcome.map_err(|failure| {
        let setting = &plan.setting;
        format!("{setting:?}\n{trace}\nseed {seed}: {failure}")
    })
}

/// Stops at the first failure only if `ORDAIN_FAIL_FAST` is set.
fn run_all(seeds: impl Iterator<Item = u64>, coverage: &Coverage) -> usize {
    let (networks, mut received, mut failed) = (Networks::create(), 0, Vec::new());
    for seed in seeds {
        match run(&networks, coverage, &Plan::generate(seed)) {
            Ok(payments) => received += payments,
            Err(failure) => {
                println!("{failure}\nrepeat it with: ORDAIN_SEED={seed} {LONG_RUN}");
                assert!(
                    std::env::var_os("ORDAIN_FAIL_FAST").is_none(),
                    "seed {seed} failed"
                );
                failed.push(seed);
            }
        }
    }
    assert!(failed.is_empty(), "the seeds {failed:?} failed");
    received
}

#[test]
fn invariants_hold_and_every_call_and_message_is_exercised() {
    let coverage = Coverage::default();
    regressions::exercise_rare_calls(&coverage);
    let more = (SHARE.end..COVERAGE_END).take_while(|_| coverage.missing().len() > NOT_SIMULATED.len());
    let received = run_all(SHARE.chain(more), &coverage);
    assert_eq!(
        coverage.missing(),
        NOT_SIMULATED.iter().map(ToString::to_string).collect()
    );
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
    let (chosen, coverage) = (
        std::env::var("ORDAIN_SEED").unwrap_or_else(|_| format!("{ALL:?}")),
        Coverage::default(),
    );
    let received = match chosen.split_once("..") {
        Some((first, end)) => run_all(number(first)..number(end), &coverage),
        None => run_all(std::iter::repeat_n(number(&chosen), REPETITIONS), &coverage),
    };
    println!(
        "{received} payments received; not exercised: {:?}",
        coverage.missing()
    );
}
