//! Tests an honest member and its guard against a Byzantine partner, on two ledgers with the real rules.
//!
//! Time advances in steps of the shortest beat. A guard checks every second step and a message takes up to one step, so
//! both fit into the four-beat window. The seed determines the leader, the exchanges, the member's downtime and the
//! partner's actions.

mod adversary;
mod episode;
mod members;

use std::ops::Range;

use episode::{Episode, Fault, World};
use state::modules::swap_channel::testing::ledger;

const WORLDS: [World; 4] = [World::Timely, World::Slow, World::LeakedPermit, World::Stalled];

/// Returns the first episode that violates the guarantee for `world`.
fn broken(world: World, fault: Option<Fault>, seeds: Range<u64>) -> Option<String> {
    let ledgers = [ledger(0), ledger(1)];
    seeds.into_iter().find_map(|seed| {
        let broken = Episode::new(world, fault, seed, ledgers.clone()).play().err()?;
        Some(format!("{world:?}, seed {seed}: {broken}"))
    })
}

#[test]
fn ledgers_agree_on_balances_despite_byzantine_partner() {
    assert_eq!(broken(World::Timely, None, 0..200), None);
}

#[test]
fn losses_are_bounded_with_slow_clock_leak_or_stall() {
    for world in &WORLDS[1..] {
        assert_eq!(broken(*world, None, 0..60), None);
    }
}

#[test]
#[ignore = "takes minutes; run `cargo test -p payments --lib many_more_episodes -- --ignored`"]
fn many_more_episodes() {
    for world in WORLDS {
        assert_eq!(broken(world, None, 1000..4000), None);
    }
}

#[test]
fn each_injected_fault_is_detected() {
    for (world, fault) in [
        (World::Timely, Fault::DisputeNotCopied),
        (World::Timely, Fault::StateNotCopied),
        (World::Timely, Fault::NoPermit),
        (World::Timely, Fault::WaivesAtOnce),
        (World::Timely, Fault::SignsBeforeTheGuardHasIt),
        (World::Timely, Fault::SignsOnOneFundedLedger),
        (World::Timely, Fault::SignsInADispute),
        (World::Timely, Fault::ForgetsItsUnansweredState),
        (World::Slow, Fault::GivesUpAfterFourWindows),
    ] {
        let caught = broken(world, Some(fault), 0..500);
        println!("{fault:?}: {caught:?}");
        assert!(caught.is_some(), "{fault:?} goes unnoticed");
    }
}
