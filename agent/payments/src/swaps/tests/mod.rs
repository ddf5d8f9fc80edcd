//! An honest member and its guard against a partner that tries everything, on two ledgers with the real rules.
//!
//! Time goes in steps of the shortest beat. A guard looks at every second step and a message takes up to one, so both fit into the
//! window of four beats. Each seed decides who leads, what is exchanged, when the member is off, and what the partner does.

mod adversary;
mod episode;
mod members;

use std::ops::Range;

use episode::{Episode, Fault, World};
use state::modules::swap_channel::testing::ledger;

const WORLDS: [World; 4] = [World::Timely, World::Slow, World::LeakedPermit, World::Stalled];

/// The first episode that breaks the promise of its world.
fn broken(world: World, fault: Option<Fault>, seeds: Range<u64>) -> Option<String> {
    let ledgers = [ledger(0), ledger(1)];
    seeds.into_iter().find_map(|seed| {
        let broken = Episode::new(world, fault, seed, ledgers.clone()).play().err()?;
        Some(format!("{world:?}, seed {seed}: {broken}"))
    })
}

#[test]
fn both_ledgers_end_with_the_same_balances_whatever_the_partner_does() {
    assert_eq!(broken(World::Timely, None, 0..200), None);
}

#[test]
fn a_slow_clock_or_a_leaked_permit_costs_nothing_and_a_stall_one_unanswered_exchange_at_most() {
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
fn each_planted_fault_is_caught() {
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
