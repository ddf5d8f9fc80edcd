//! Tests the rules for funds against an adversary who holds all keys but one.
//!
//! A seed determines an episode: the requests of both sides, what the adversary signs, drops, replays and submits to
//! the channel, and when each message is ordered. Members, guards and the channel run the real code, in memory.
//!
//! | file | contents |
//! |---|---|
//! | `world` | the channel, and the invariants checked after every block |
//! | `member`, `partner` | the two sides of a payment channel |
//! | `payments` | episodes of payments, old states, restores and unilateral closes |
//! | `families`, `family` | episodes of sub-channels and hash locks, with arbitrary states signed by both keys |
//! | `alarms` | scheduled entries, for `clock` |
//! | `impostor` | messages forged in an organisation's name |
//! | `routes` | sub-channels and hash locks as members negotiate them, with payments routed through the honest member |
//! | `clock` | episodes of tickers, some of them dishonest |
//! | `relays` | episodes of sessions with honest and dishonest suppliers and applications |
//! | `samples` | episodes of sampled sessions: secrets, hidden subtrees and closest leaves |
//! | `leaves` | trees of dishonest suppliers, and the leaves that they can prove |
//! | `polls` | episodes of votes in any order, while voters join and leave |
//! | `deposits`, `outside` | episodes of deposits on an external chain that reorganises |
//! | `redemptions` | episodes of withdrawals to that chain, while voters leave |
//! | `batches` | the same blocks, folded in different batches |
//! | `faults` | deliberate faults, which the episodes must detect |
//!
//! The table lists each attack and the code change that would let it succeed. Each change is injected by a test in
//! `noticed` or by a patch in `tests/faults`, to verify that it is caught:
//!
//! | the adversary | succeeds with |
//! |---|---|
//! | sells a service, refuses every request and claims them all | `SignsOn`, `BelievesSupplier`, `refusals-cost-nothing` |
//! | claims requests that it never received, and ignores the challenge | `SilentIsFree` |
//! | chooses its secret after the requests, or the closest leaf itself | `AnySecret`, `AnyClosest` |
//! | opens sessions of one request each | `WholeBond`, `ServesUncovered` |
//! | offers a service under many free accounts | `FreeOffers` |
//! | uses a supplier that is also a buyer | `BuysWithBonds` |
//! | has the certificate of an organisation's user | `AnyCertificate` |
//! | replays organisations' messages from an older channel of the same name | `messages-of-older-channels-count` |
//! | redeems dust | `SmallRedemptions` |
//! | profits when voters have left the channel | `LeaversAreSilent`, `leavers-cannot-hand-over` |
//! | tries to remove the votes module while redemptions are unpaid | `UnpaidIsForgotten` |
//! | withholds new blocks from a member, and pays it in a closed payment channel | `AcceptsOutdated` |
//! | waits for a guard that checks too late | `GuardChecksLate`, `GuardIsBehind` |
//!
//! Other crates test the attacks that need sockets and disks: `payments` covers offers from thousands of accounts and
//! guards with full disks, and `listeners` covers Byzantine Ethereum nodes and redemptions queued behind many small
//! ones.
//!
//! A failed episode is rerun with a trace line for each message. Source: `docs/spec/services.md` §2.5 to §2.8 and §4.

mod alarms;
mod batches;
mod clock;
mod deposits;
mod families;
mod family;
mod faults;
mod impostor;
mod leaves;
mod member;
mod outside;
mod partner;
mod payments;
mod polls;
mod redemptions;
mod relays;
mod routes;
mod samples;
mod world;

use std::ops::Range;

use faults::Fault;

/// Runs the episode for a seed, with a fault and optional tracing. The error names the violated property.
type Episode = fn(u64, Fault, bool) -> Result<(), String>;

/// Asserts that none of these episodes violates a property.
fn assert_quiet(episode: Episode, seeds: Range<u64>) {
    for seed in seeds {
        if let Err(broken) = episode(seed, Fault::Nothing, false) {
            println!("episode {seed}:");
            let again = episode(seed, Fault::Nothing, true);
            panic!("episode {seed}: {broken} (rerun: {again:?})");
        }
    }
}

/// Asserts that the fault violates a property in one of the first `seeds` episodes.
fn assert_noticed(episode: Episode, fault: Fault, seeds: u64) {
    let found = (0..seeds).find_map(|seed| Some((seed, episode(seed, fault, false).err()?)));
    println!("NOTICED {fault:?} {found:?}");
    let is_noticed = found.is_some();
    assert!(is_noticed, "{fault:?} is not noticed in {seeds} episodes");
}

#[test]
fn honest_member_loses_nothing_in_direct_payments() {
    assert_quiet(payments::run, 0..300);
}

#[test]
fn latest_states_of_channel_and_sub_channels_are_paid() {
    assert_quiet(families::run, 0..200);
}

#[test]
fn honest_member_loses_nothing_in_forwarded_payments() {
    assert_quiet(routes::run, 0..200);
}

#[test]
fn beats_and_deadlines_are_never_early_or_late() {
    assert_quiet(clock::run, 0..100);
}

#[test]
fn suppliers_are_paid_for_served_requests() {
    assert_quiet(relays::run, 0..100);
}

#[test]
fn sampled_sessions_pay_only_for_the_committed_sample() {
    assert_quiet(samples::run, 0..70);
}

#[test]
fn tree_proves_no_more_leaves_than_signed_requests() {
    assert_quiet(leaves::run, 0..300);
}

#[test]
fn votes_count_once_in_their_term_and_attempt() {
    assert_quiet(polls::run, 0..100);
}

#[test]
fn only_real_deposits_are_credited_exactly_once() {
    assert_quiet(deposits::run, 0..60);
}

#[test]
fn redemptions_are_paid_although_voters_leave() {
    assert_quiet(redemptions::run, 0..30);
}

/// Returns the seeds for a kind that has `episodes` in every 100,000. `ORDAIN_SEED` sets the first seed, and
/// `ORDAIN_EPISODES` the approximate total of all kinds.
fn long_run_seeds(episodes: u64) -> Range<u64> {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect(name));
    let first = number("ORDAIN_SEED", 1_000_000);
    first..first + (episodes * number("ORDAIN_EPISODES", 100_000)).div_ceil(100_000)
}

/// Defines a long test for each kind of episode, to run after a change of the rules. About 100,000 episodes in total.
macro_rules! many_more {
    ($($kind:ident: $episodes:literal,)*) => {
        mod many_more {
            use super::assert_quiet;
            $(
                #[test]
                #[ignore = "takes minutes; run `cargo episodes`"]
                fn $kind() {
                    assert_quiet(super::$kind::run, super::long_run_seeds($episodes));
                }
            )*
        }
    };
}

// Roughly the same proportions as in the regular run.
many_more! {
    payments: 25_000,
    families: 14_000,
    routes: 12_000,
    clock: 10_000,
    relays: 6_000,
    samples: 2_000,
    leaves: 20_000,
    polls: 7_000,
    deposits: 4_000,
    redemptions: 2_000,
}

#[test]
#[ignore = "takes minutes: one episode in a thousand detects the fault; run `cargo episodes`"]
fn guard_that_skips_check_on_new_state_is_detected() {
    assert_noticed(payments::run, Fault::GuardWaits, 20_000);
}

/// Defines a test for each fault: its name, the kind of episode that detects it, and the maximum number of episodes.
macro_rules! noticed {
    ($($name:ident: $fault:expr, $kind:ident, $seeds:literal;)*) => {
        mod noticed {
            use super::{Fault, assert_noticed};
            $(
                #[test]
                fn $name() {
                    assert_noticed(super::$kind::run, $fault, $seeds);
                }
            )*
        }
    };
}

noticed! {
    an_order_without_a_number: Fault::OrderAgain, payments, 1_000;
    a_restarted_dispute_window: Fault::WindowRestarts, payments, 1_000;
    version_0_that_needs_signatures: Fault::ZeroNeedsSignatures, payments, 1_000;
    a_closed_id_that_is_forgotten: Fault::ClosedIsForgotten, payments, 1_000;
    two_signed_states_of_a_version: Fault::SignsTwice, payments, 3_000;
    a_signature_after_a_final_state: Fault::SignsAfterFinal, payments, 3_000;
    a_signature_in_a_dispute: Fault::SignsInDispute, payments, 1_000;
    a_refused_state_accepted_after_its_void: Fault::AcceptsRefused, payments, 5_000;
    a_void_of_a_final_state: Fault::VoidsLast, payments, 5_000;
    a_signature_on_an_unchecked_state: Fault::SignsUnchecked, payments, 1_000;
    money_counted_before_the_guard_has_it: Fault::GuardIsBehind, payments, 1_000;
    a_guard_that_checks_too_late: Fault::GuardChecksLate, payments, 5_000;
    a_restored_member_that_keeps_signing: Fault::RestoredMemberContinues, payments, 1_000;
    a_payment_accepted_without_new_blocks: Fault::AcceptsOutdated, payments, 3_000;

    an_old_state_that_refuses_all: Fault::OldRefusesAll, families, 1_000;
    a_sub_state_that_needs_a_newer_ledger_state: Fault::SubNeedsLedger, families, 1_000;
    a_shorter_window_for_sub_channels: Fault::ShortSubWindow, families, 1_000;
    a_final_state_with_locks_paid_immediately: Fault::LockedPaysAtOnce, families, 1_000;
    balances_paid_twice: Fault::PaidTwice, families, 1_000;
    a_reveal_at_the_expiry: Fault::LateReveal, families, 1_000;
    a_guard_without_preimages: Fault::GuardLacksPreimages, families, 1_000;
    a_partial_refutation_by_a_guard: Fault::GuardRespondsPartially, families, 5_000;

    money_issued_with_a_stolen_certificate: Fault::AnyCertificate, payments, 1_000;
    a_tick_with_a_stolen_certificate: Fault::AnyCertificate, clock, 1_000;
    a_vote_with_a_stolen_certificate: Fault::AnyCertificate, polls, 1_000;

    a_beat_without_a_majority: Fault::FewerTicks, clock, 1_000;
    a_tick_from_a_removed_ticker: Fault::RemovedTick, clock, 1_000;
    a_window_that_is_too_short: Fault::ShortWindow, clock, 1_000;
    an_entry_that_runs_too_early: Fault::DueEarly, clock, 1_000;

    a_supplier_with_two_shares: Fault::SameSupplier, relays, 1_000;
    a_claim_that_changes: Fault::NewRoot, relays, 1_000;
    a_claim_of_any_sum: Fault::AnySum, relays, 1_000;
    a_challenge_that_blocks_other_challenges: Fault::OneChallenge, relays, 1_000;
    a_leaf_of_another_session: Fault::AnySession, relays, 3_000;
    a_bond_lost_by_silence: Fault::SilentBond, relays, 1_000;
    a_bond_kept_despite_silence: Fault::SilentIsFree, relays, 1_000;
    a_secret_chosen_after_the_requests: Fault::AnySecret, samples, 100;
    an_arbitrary_closest_leaf: Fault::AnyClosest, samples, 100;
    a_claim_paid_in_full: Fault::PaysOverShare, relays, 1_000;
    a_share_that_is_not_fully_released: Fault::ShareKept, relays, 1_000;
    a_full_bond_for_a_cheap_session: Fault::WholeBond, relays, 1_000;
    an_application_that_never_leaves_a_supplier: Fault::SignsOn, relays, 1_000;
    a_count_of_signed_requests_by_the_supplier: Fault::BelievesSupplier, relays, 1_000;
    a_supplier_without_enough_bonds: Fault::ServesUncovered, relays, 1_000;
    a_supplier_that_buys_with_its_bonds: Fault::BuysWithBonds, relays, 1_000;
    an_offer_without_a_stake: Fault::FreeOffers, relays, 100;
    a_supplier_of_leaves_that_are_too_long: Fault::ServesLong, relays, 1_000;
    a_supplier_below_its_price: Fault::ServesCheap, relays, 1_000;
    a_claim_of_unsynced_relays: Fault::ClaimsUnsynced, relays, 1_000;
    an_unchecked_proof: Fault::ShowsUnchecked, relays, 3_000;

    a_leaf_with_an_arbitrary_key: Fault::AnyKey, leaves, 1_000;
    a_leaf_for_any_number: Fault::AnyNumber, leaves, 1_000;

    a_threshold_that_is_rounded_down: Fault::RoundedDown, polls, 1_000;
    a_decision_without_any_voter: Fault::PassesWithoutVoters, polls, 1_000;
    a_vote_of_an_old_term: Fault::OldTermCounts, polls, 1_000;
    a_replayed_vote_that_counts: Fault::OldTurnCounts, polls, 1_000;
    voting_power_of_a_departed_voter: Fault::AwayInTotal, polls, 1_000;
    a_returning_voter_with_its_old_term: Fault::ReturnsWithOldTerm, polls, 1_000;
    a_forgotten_term_of_a_removed_voter: Fault::TermIsForgotten, polls, 1_000;
    a_vote_that_cannot_be_taken_back: Fault::TakeBackIgnored, polls, 1_000;
    votes_that_are_not_counted_again: Fault::NotCountedAgain, polls, 1_000;
    a_clock_that_pauses_too_early: Fault::ClockStopsBeforeRetry, polls, 1_000;
    a_resolution_executed_twice: Fault::DoneIsForgotten, polls, 1_000;

    an_in_flight_vote_that_is_not_retracted: Fault::InFlightIgnored, deposits, 1_000;
    a_voter_who_votes_once_for_all_terms: Fault::VotesOnce, deposits, 1_000;
    a_redemption_of_dust: Fault::SmallRedemptions, redemptions, 100;
    a_signature_that_counts_from_members_only: Fault::LeaversAreSilent, redemptions, 200;
    a_setup_that_forgets_redemptions: Fault::UnpaidIsForgotten, redemptions, 1_000;

    a_cursor_stored_before_the_events: Fault::CursorFirst, deposits, 1_000;
    a_retracted_event_that_cannot_be_resubmitted: Fault::TakenBackIsKnown, deposits, 1_000;
}
