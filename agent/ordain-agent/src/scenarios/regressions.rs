//! Fixed plans for known faults, which the seeds of a regular run may miss.

use std::time::Duration;

use super::agent::Outage;
use super::member::Action;
use super::orderers::Fault;
use super::partner::Move;
use super::plan::Event::{self, Member, MemberOutage, OrdererFault, Partner};
use super::plan::{Feature, Plan, Setting};
use super::{Coverage, Networks};

fn run(is_bft: bool, events: &[(u64, Event)]) {
    run_with(&Coverage::default(), is_bft, 0, events);
}

/// Runs events, each after a delay in milliseconds, with several seeds for the partner's choices.
fn run_with(coverage: &Coverage, is_bft: bool, guards: usize, events: &[(u64, Event)]) {
    let networks = Networks::create();
    for seed in 0..4 {
        let setting = Setting {
            seed,
            is_bft,
            guards,
            confirmations: 1,
            features: vec![Feature::Payments, Feature::Orders, Feature::Restores],
            partner_answers_recall: false,
            block_time: Duration::from_millis(150),
        };
        let round = events
            .iter()
            .map(|(delay, event)| (Duration::from_millis(*delay), *event));
        let plan = Plan {
            setting,
            rounds: vec![round.collect()],
        };
        super::run(&networks, coverage, &plan).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

/// These calls succeed only in an order of events that few seeds draw.
pub(super) fn exercise_rare_calls(coverage: &Coverage) {
    let events = [
        (0, Event::MemberEarns),
        (0, Partner(Move::Open)),
        (5000, Member(Action::UseModule)),
        (0, Member(Action::Read)),
        (2000, Partner(Move::Pay)),
        (0, Event::MemberPaysInvoice),
        (5000, OrdererFault(0, Fault::Refusing)),
        (500, Member(Action::Transfer)),
        (500, Member(Action::CancelOrder)),
    ];
    run_with(coverage, false, 0, &events);
}

#[test]
fn transfer_in_another_envelope_is_paid_once() {
    run(
        false,
        &[
            (0, Event::MemberEarns),
            (0, OrdererFault(0, Fault::Rewrapping)),
            (500, Member(Action::Transfer)),
        ],
    );
}

#[test]
fn rejected_transfer_is_not_paid_after_funds_arrive() {
    // Events repeat because the amounts and the replayed envelope are random. The transfers exhaust the balance.
    let mut events = vec![(1000, Member(Action::Transfer)); 5];
    for _ in 0..5 {
        events.extend([(10_000, Event::MemberEarns), (500, Partner(Move::ReplayEnvelope))]);
    }
    run(false, &events);
}

#[test]
fn import_with_pending_messages_blocks_nothing() {
    for order in [Action::Transfer, Action::Issue] {
        run(
            true,
            &[
                (0, Member(order)),
                (0, Member(Action::UseModule)),
                (100, MemberOutage(&[Outage::Import])),
            ],
        );
    }
}

#[test]
fn rejected_order_that_an_orderer_submits_is_paid_once() {
    run(
        false,
        &[
            (0, Event::MemberEarns),
            (0, OrdererFault(0, Fault::Refusing)),
            (500, Member(Action::Transfer)),
            (500, Member(Action::CancelOrder)),
            (500, Partner(Move::ReplayEnvelope)),
        ],
    );
}

#[test]
fn payments_of_a_stalling_partner_are_reported_after_the_payout() {
    for opening in [Partner(Move::Open), Member(Action::Open)] {
        for payment in [Member(Action::RequestPayment), Partner(Move::Pay)] {
            run(false, &[(0, opening), (5000, Partner(Move::Stall)), (0, payment)]);
        }
    }
}

#[test]
fn pending_and_identical_orders_are_decided_after_a_restart() {
    for order in [Action::Transfer, Action::Issue, Action::Redeem] {
        for outage in [&[Outage::Renew], &[Outage::Rebuild]] {
            run(false, &[(0, Member(order)), (100, MemberOutage(outage))]);
        }
    }
}

#[test]
fn orders_that_are_repeated_after_a_restore_are_paid_once() {
    for outage in [&[Outage::Restore], &[Outage::Rollback]] {
        let mut events = vec![(0, Event::MemberEarns)];
        for delay in [5000, 0] {
            events.extend(
                [Action::Transfer, Action::Issue, Action::Redeem].map(|order| (delay, Member(order))),
            );
        }
        events.push((100, MemberOutage(outage)));
        run_with(&Coverage::default(), false, 1, &events);
    }
}

#[test]
fn rejected_issuance_that_is_signed_again_is_decided() {
    // Only some issuances have an asset that the setup lacks.
    let events = [
        (30_000, Member(Action::Issue)),
        (100, MemberOutage(&[Outage::Renew])),
    ];
    run(false, &events.repeat(8));
}

#[test]
fn old_state_is_refuted_although_blocks_only_trickle() {
    let mut events = vec![(0, Partner(Move::Open))];
    events.extend([(5000, Partner(Move::Pay)); 4]);
    events.push((1000, OrdererFault(0, Fault::Throttled(Duration::from_secs(9)))));
    // The throttled orderer needs longer than a dispute window for these blocks.
    events.extend([(200, Event::MemberEarns); 50]);
    events.extend([(200, Partner(Move::Close)), (300_000, Event::OrderersRecover)]);
    run(false, &events);
}

#[test]
fn reassigned_name_pays_only_its_new_owner() {
    let mut events = vec![(0, Partner(Move::Open))];
    for _ in 0..4 {
        events.extend([(5000, Member(Action::PayByName)); 2]);
        events.push((1000, Event::ReassignNames));
    }
    let coverage = Coverage::default();
    // The guard is another member that answers at its address.
    run_with(&coverage, false, 1, &events);
    assert!(!coverage.missing().contains("Agent/RunOnce"), "no name was paid");
}

/// The first seed repeats a sub-channel's opening after a rollback. The second cancels an order that is about to get its
/// turn.
#[test]
fn seeds_of_known_faults() {
    super::run_all([1030, 1048].into_iter(), &Coverage::default());
}
