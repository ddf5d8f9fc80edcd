//! Tests of the conditions under which a follower forwards requests (`docs/spec/bft.md` §3.2).

use super::world::*;
use crate::bft::core::pool::Pool;

fn forwarded(world: &World, id: u64) -> u64 {
    world.core(id).state().counts.forwarded
}

#[test]
fn request_on_idle_channel_is_forwarded_immediately() {
    let mut world = World::running(1..=4);
    for (count, name) in (1..).zip(["a", "b"]) {
        world.submit(2, request(name));
        assert_eq!(forwarded(&world, 2), count);
        world.run();
    }
}

#[test]
fn requests_sent_to_all_members_cost_one_forward_per_block() {
    let mut world = World::with(&BftConfig {
        batch_count_max: 10,
        ..config(1..=4)
    });
    world.submit(1, request("first"));
    world.run();
    for number in 0..35 {
        for id in 1..=4 {
            world.submit(id, request(number.to_string().leak()));
        }
    }
    world.run();
    world.ticks(10 * SECOND);
    assert_eq!((world.node(2).outcomes.len(), world.node(2).height()), (35, 6));
    assert_eq!(forwarded(&world, 2), 4);
}

#[test]
fn proposal_with_free_capacity_releases_omitted_requests() {
    let mut world = World::running(1..=4);
    for name in ["a", "b", "c", "d"] {
        world.submit(2, request(name));
    }
    assert_eq!(forwarded(&world, 2), 1);
    world.run();
    assert_eq!(forwarded(&world, 2), 4);
    world.ticks(1);
    assert_eq!(world.node(2).outcomes.len(), 4);
}

#[test]
fn lost_probe_delays_later_requests_only_briefly() {
    let mut world = World::with(&BftConfig {
        forward_timeout: Duration::from_secs(10),
        complain_timeout: Duration::from_secs(20),
        ..config(1..=4)
    });
    world.cut.insert((2, 1));
    world.submit(2, request("lost"));
    world.run();
    world.cut.clear();
    let ticket = world.submit(2, request("b"));
    world.ticks(2 * SECOND);
    assert_eq!(world.node(2).outcomes.get(&ticket), Some(&Ok(BlockNumber(1))));
}

#[test]
fn halting_member_forwards_held_requests() {
    let mut world = World::running(1..=4);
    for name in ["a", "b", "c"] {
        world.submit(2, request(name));
    }
    world.step(2, Event::Halt);
    assert_eq!(forwarded(&world, 2), 3);
}

/// Orders three requests while member 4 cannot write blocks. The leader's duplicate window has only the last block.
fn with_lagging_follower(loses: fn(u64, u64, &Content) -> bool) -> World {
    let mut world = World::with(&BftConfig {
        batch_count_max: 1,
        ..config(1..=4)
    });
    world.loses = loses;
    world.node(1).core.as_mut().unwrap().pool = Pool::new(RequestHistory::new(HistoryLimits::new(1, 0), []));
    world.node(4).is_ledger_slow = true;
    for name in ["a", "b", "c"] {
        world.submit(1, request(name));
        world.submit(4, request(name));
    }
    world.run();
    world.node(4).is_ledger_slow = false;
    world.run();
    world
}

#[test]
fn lagging_follower_keeps_its_requests() {
    let mut world = with_lagging_follower(|_, _, _| false);
    assert_eq!((world.node(1).height(), world.node(4).height()), (4, 4));
    assert_eq!(forwarded(&world, 4), 2, "only the first and the last request");
}

#[test]
fn late_forward_outside_the_duplicate_window_is_ignored() {
    let mut world = with_lagging_follower(|_, to, content| {
        to == 4 && matches!(content, Content::Commit(vote) if vote.seq > 1)
    });
    assert_eq!((forwarded(&world, 4), world.node(1).height()), (2, 4));
}
