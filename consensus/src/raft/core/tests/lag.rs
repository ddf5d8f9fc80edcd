//! The status of a restarted member, before and after it has compared its height with the leader's.

use prost::Message as _;
use protos::wire::raftpb;

use super::*;

/// Restarts a follower that has missed `blocks` blocks. Returns the leader and the follower.
fn restarted(blocks: u64) -> (World, u64, u64) {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.elect(), world.follower());
    world.crash(follower);
    for number in 0..blocks {
        world.submit(leader, &format!("e{number}"));
        world.run();
    }
    world.start(follower).unwrap();
    (world, leader, follower)
}

/// Delivers one heartbeat of the leader, and drops the responses.
fn heartbeat(world: &mut World, leader: u64, announces_commit: bool) {
    world.step(leader, Event::Tick);
    for (_, to, _, mut message) in std::mem::take(&mut world.wire) {
        if let (ClusterMessage::Consensus { payload, .. }, false) = (&mut message, announces_commit) {
            let sent = raftpb::Message::decode(payload.clone()).unwrap();
            *payload = raftpb::Message { index: 0, ..sent }.encode_to_vec().into();
        }
        let from = ConsenterId(leader);
        world.step(to, Event::Received { from, message });
    }
    world.wire.clear();
}

#[test]
fn restarted_follower_reports_its_lag_until_it_catches_up() {
    let (mut world, leader, follower) = restarted(20);
    heartbeat(&mut world, leader, true);
    let problem = world.core(follower).status().trouble.unwrap();
    assert!(problem.starts_with("catching up with the leader"), "{problem}");
    assert_eq!(world.core(follower).load().behind, 20);
    world.tick(2);
    assert_eq!(world.core(follower).status().trouble, None);
    assert_eq!(world.core(follower).load().behind, 0);
}

#[test]
fn current_follower_of_idle_channel_needs_only_heartbeats() {
    for (announces_commit, needed) in [(true, 1), (false, 3)] {
        let (mut world, leader, follower) = restarted(0);
        for _ in 0..needed {
            assert!(world.core(follower).status().trouble.is_some());
            heartbeat(&mut world, leader, announces_commit);
        }
        assert_eq!(world.core(follower).status().trouble, None);
    }
}
