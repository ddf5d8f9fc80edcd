//! When a follower forwards requests (`docs/spec/bft.md` §3.2).

use super::world::*;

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
