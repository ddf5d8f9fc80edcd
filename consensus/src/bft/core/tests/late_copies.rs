//! Copies of a request that arrive after its block (`docs/spec/bft.md` §3.2).

use crate::saving::Unordered as _;
use protos::Height;

use super::world::*;

/// Restarts a member with a common window of one block, and a history of `requests` requests.
fn remember(world: &mut World, id: u64, requests: usize) {
    world.crash(id);
    world.node(id).history = HistoryLimits::new(1, requests);
    world.start(id);
}

fn remembering(requests: usize) -> World {
    let mut world = World::running(1..=4);
    (1..=4).for_each(|id| remember(&mut world, id, requests));
    world
}

/// Orders "a", "b" and "c" in blocks 1 to 3, and lets the forward timeout pass.
fn order_three(world: &mut World) {
    for name in ["a", "b", "c"] {
        world.submit(1, request(name));
        world.ticks(1);
    }
    world.ticks(3 * SECOND);
    assert_eq!(world.node(1).height(), 4);
}

fn stating(height: u64, name: &'static str) -> Request {
    let mut copy = request(name);
    copy.submission.envelope = copy.submission.envelope.with_absent_below(Height(height));
    copy
}

fn idempotent(height: u64, name: &'static str) -> Request {
    let mut copy = request(name);
    copy.submission.envelope = copy.submission.envelope.into_idempotent(Height(height));
    copy
}

#[test]
fn copy_is_ordered_only_from_its_height_on() {
    let mut world = World::running(1..=4);
    for id in 1..=4 {
        world.submit(id, idempotent(4, "d"));
        assert_eq!(world.node(id).placements, [Placement::Behind(Height(1))]);
    }
    order_three(&mut world);
    let ticket = world.submit(2, idempotent(4, "d"));
    world.ticks(SECOND);
    assert_eq!(world.node(2).outcomes[&ticket], Ok(BlockNumber(4)));
}

#[test]
fn unwritten_decision_counts_towards_the_height() {
    let mut world = World::running(1..=4);
    world.node(1).is_ledger_slow = true;
    world.submit(1, request("a"));
    world.ticks(1);
    let tickets = [(2, "b"), (3, "c")].map(|(height, name)| world.submit(1, idempotent(height, name)));
    assert_eq!(world.node(1).placements, [Placement::Behind(Height(1))]);
    world.node(1).is_ledger_slow = false;
    world.ticks(SECOND);
    assert_eq!(world.node(1).outcomes[&tickets[0]], Ok(BlockNumber(2)));
}

#[test]
fn copy_from_before_the_history_has_an_unknown_outcome() {
    let mut world = remembering(2);
    order_three(&mut world);
    let tickets = [(1, "a"), (1, "b"), (2, "d")].map(|(height, name)| world.submit(2, stating(height, name)));
    world.ticks(SECOND);
    let [a, b, d] = tickets.map(|ticket| world.node(2).outcomes[&ticket].clone());
    assert!(matches!(a, Err(TicketError::Unknown { .. })), "{a:?}");
    assert_eq!([b, d], [Ok(BlockNumber(2)), Ok(BlockNumber(4))]);
}

#[test]
fn copy_without_height_is_recognised_beyond_the_common_window() {
    let mut world = remembering(3);
    order_three(&mut world);
    let ticket = world.submit(2, request("a"));
    let (from, request) = (ConsenterId(3), request("a"));
    world.step(1, Event::Forwarded { from, request });
    world.ticks(SECOND);
    assert_eq!(world.node(2).outcomes[&ticket], Ok(BlockNumber(1)));
    assert_eq!(world.node(1).height(), 4);
}

#[test]
fn partitioned_member_gets_only_new_requests_ordered() {
    let mut world = remembering(0);
    world.cut_off(4);
    world.node(4).is_fetching_slow = true;
    let tickets = ["a", "d"].map(|name| world.submit(4, request(name)));
    order_three(&mut world);
    world.cut.clear();
    world.ticks(10 * SECOND);
    assert_eq!(world.node(1).height(), 4);
    world.node(4).is_fetching_slow = false;
    world.ticks(10 * SECOND);
    let outcomes = tickets.map(|ticket| world.node(4).outcomes[&ticket].clone());
    assert_eq!(outcomes, [Ok(BlockNumber(1)), Ok(BlockNumber(4))]);
    assert_eq!(world.core(1).view().view, 0);
}

#[test]
fn resubmission_to_members_with_short_histories_keeps_the_leader() {
    let mut world = remembering(3);
    order_three(&mut world);
    for id in [3, 4] {
        remember(&mut world, id, 0);
        world.submit(id, request("a"));
    }
    world.ticks(20 * SECOND);
    assert_eq!((world.node(1).height(), world.core(1).view().view), (5, 0));
}

#[test]
fn late_copies_are_not_saved() {
    let mut world = remembering(2);
    order_three(&mut world);
    let copies = [stating(1, "a"), request("b"), request("d"), idempotent(5, "e")];
    for copy in copies.clone() {
        world.submit(2, copy);
    }
    let saved: Vec<_> = world.core(2).unordered().map(|one| one.envelope).collect();
    assert_eq!(saved, [&copies[2].submission.envelope]);
}

#[test]
fn request_that_another_member_has_forwarded_is_saved_for_a_local_client() {
    let mut world = World::running(1..=4);
    world.cut_off_all();
    let mut forwarded = request("a");
    forwarded.submission.needs_save = false;
    let from = protos::ConsenterId(3);
    world.step(
        2,
        Event::Forwarded {
            from,
            request: forwarded,
        },
    );
    assert_eq!(world.core(2).unordered().count(), 0);
    world.submit(2, request("a"));
    assert_eq!(world.core(2).unordered().count(), 1);
}
