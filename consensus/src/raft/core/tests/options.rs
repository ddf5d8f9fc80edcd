//! Raft options that change while the members run.

use std::time::Duration;

use configtx::consensus_metadata::RaftOptions;

use super::*;

/// Returns a channel whose options were changed without an election, and its leader.
fn changed(change: impl FnOnce(&mut RaftOptions)) -> (World, u64) {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.elect();
    let term = world.core(leader).status().term;
    change(&mut world.options);
    world.reconfigure(leader, consenters(&[1, 2, 3]), "options");
    world.tick(3 * ELECTION);
    assert_eq!(world.names(leader), [["config"]]);
    assert_eq!(
        (world.leader(), world.core(leader).status().term),
        (Some(leader), term)
    );
    (world, leader)
}

#[test]
fn new_election_timeout_applies_to_leader_and_followers() {
    for ticks in [3, 70] {
        let (mut world, leader) = changed(|options| options.election_ticks = ticks);
        let led =
            |world: &World| [1, 2, 3].map(|id| world.core(id).status().leader == Some(ConsenterId(leader)));
        world.cut_off(leader);
        world.tick(u64::from(ticks) - 1);
        assert_eq!(led(&world), [true; 3], "{ticks}");
        world.tick(u64::from(ticks) + 1);
        assert_eq!(led(&world), [false; 3], "{ticks}");
    }
}

#[test]
fn new_heartbeat_interval_applies_to_the_leader() {
    let (mut world, leader) = changed(|options| options.heartbeat_ticks = 4);
    let mut heartbeats = 0;
    for _ in 0..20 {
        world.step(leader, Event::Tick);
        heartbeats += world.wire.len();
        world.run();
    }
    assert_eq!(heartbeats, 2 * 5);
}

#[test]
fn new_inflight_limit_applies_to_the_leader() {
    for (limit, expected) in [(2, 2), (9, 9), (u32::MAX, 12)] {
        let (mut world, leader) = changed(|options| options.inflight_blocks_max = limit);
        for number in 0..12 {
            world.submit(leader, &format!("e{number}"));
        }
        assert_eq!(world.wire.len(), 2 * expected, "{limit}");
    }
}

#[test]
fn shutdown_keeps_its_duration_with_a_longer_tick() {
    let mut world = World::running(&[1, 2, 3]);
    let follower = world.follower();
    let core = world.nodes.get_mut(&follower).unwrap().core.as_mut().unwrap();
    core.set_tick_interval(Duration::from_secs(1));
    world.cut_off(follower);
    world.submit(follower, "a");
    world.halt(follower);
    world.tick(1);
    assert!(world.nodes[&follower].ended.is_none());
    world.tick(1);
    assert!(world.nodes[&follower].ended.is_some());
}
