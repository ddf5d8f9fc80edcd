//! Members whose writes do not finish.

use std::collections::BTreeSet;

use super::*;

fn set_log_hung(world: &mut World, id: u64, is_hung: bool) {
    world.nodes.get_mut(&id).unwrap().is_log_slow = is_hung;
}

fn set_ledger_hung(world: &mut World, id: u64, is_hung: bool) {
    world.nodes.get_mut(&id).unwrap().is_ledger_slow = is_hung;
}

fn unsynced_mebibytes(world: &World, id: u64) -> usize {
    let writes = world.nodes[&id].log_writes.iter();
    let entries = writes.flat_map(|(_, write)| &write.entries);
    entries.map(|entry| entry.data.len()).sum::<usize>() >> 20
}

#[test]
fn leader_with_hung_log_pauses_and_can_hand_over() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.elect(), world.follower());
    set_log_hung(&mut world, leader, true);
    for number in 0..40 {
        world.order_large(follower, &format!("e{number}"), 1_000_000);
    }
    assert_eq!(unsynced_mebibytes(&world, leader), 32);
    assert!(world.core(leader).load().behind > 32);
    world.step(leader, Event::TransferLeadership);
    world.tick(2);
    assert_ne!(world.elect(), leader);
    assert_eq!(world.names(follower).len(), 40);
    set_log_hung(&mut world, leader, false);
    world.tick(ELECTION);
    assert_eq!(world.names(leader).len(), 40);
    world.assert_no_fork();
}

#[test]
fn follower_with_hung_log_drops_appends_at_its_limit() {
    let mut world = World::with_members(&[1, 2, 3]);
    world.options.inflight_blocks_max = 1000;
    world.start_all();
    let (leader, follower) = (world.elect(), world.follower());
    set_log_hung(&mut world, follower, true);
    for number in 0..72 {
        world.order_large(leader, &format!("e{number}"), 1_000_000);
    }
    assert_eq!(unsynced_mebibytes(&world, follower), 64);
    assert_eq!(world.core(follower).load().behind, 72);
    set_log_hung(&mut world, follower, false);
    world.tick(ELECTION);
    assert_eq!(world.names(follower).len(), 72);
}

#[test]
fn follower_with_hung_log_holds_limited_responses() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.elect(), world.follower());
    set_log_hung(&mut world, follower, true);
    world.submit(leader, "a");
    let held_max = crate::raft::Limits::default().held_readies;
    world.tick(held_max as u64 + 10 * ELECTION);
    set_log_hung(&mut world, follower, false);
    while world.sync(follower) {}
    // The append that announced the commit gets no response.
    assert_eq!(world.wire.len(), held_max - 1);
    world.tick(2);
    assert_eq!(world.leader(), Some(leader));
    assert_eq!(world.names(follower), [["a"]]);
}

#[test]
fn follower_requests_dropped_appends_without_a_heartbeat() {
    for inflight_blocks_max in [1, 5] {
        let mut world = World::with_members(&[1, 2]);
        world.options.inflight_blocks_max = inflight_blocks_max;
        world.limits.backlog_bytes = 1;
        world.start_all();
        let (leader, follower) = (world.elect(), world.follower());
        set_ledger_hung(&mut world, follower, true);
        for name in ["a", "b", "c"] {
            world.submit(leader, name);
            world.run();
        }
        assert_eq!(world.names(leader), [["a"]]);
        set_ledger_hung(&mut world, follower, false);
        world.run();
        assert_eq!(world.names(leader), [["a"], ["b"], ["c"]]);
    }
}

#[test]
fn follower_requests_entries_after_dropping_an_empty_append() {
    let mut world = World::with_members(&[1, 2]);
    (world.limits.backlog_bytes, world.limits.unsynced_bytes) = (1, 1);
    world.start_all();
    let (leader, follower) = (world.elect(), world.follower());
    set_ledger_hung(&mut world, follower, true);
    set_log_hung(&mut world, follower, true);
    world.submit(leader, "a");
    world.run();
    set_log_hung(&mut world, follower, false);
    while world.sync(follower) {}
    set_log_hung(&mut world, follower, true);
    // The follower drops "c" because "b" is not synced.
    for name in ["b", "c"] {
        world.submit(leader, name);
        world.run();
    }
    // It then commits "a", which fills its backlog, and drops the leader's empty appends.
    world.tick(1);
    set_log_hung(&mut world, follower, false);
    world.run();
    assert_eq!(world.names(leader), [["a"], ["b"]]);
    set_ledger_hung(&mut world, follower, false);
    world.run();
    assert_eq!(world.names(leader), [["a"], ["b"], ["c"]]);
}

#[test]
fn slow_ledger_causes_few_retransmissions() {
    const BLOCK_BYTES: usize = 100_000;
    let mut world = World::with_members(&[1, 2, 3]);
    world.limits.backlog_bytes = 20 * BLOCK_BYTES;
    world.start_all();
    let (leader, follower) = (world.elect(), world.follower());
    set_ledger_hung(&mut world, follower, true);
    for number in 0..60 {
        world.submit_as(
            leader,
            crate::testing::normal(&number.to_string(), BLOCK_BYTES, 0),
        );
        world.run();
    }
    set_ledger_hung(&mut world, follower, false);
    let mut sent = 0;
    while world.write(follower) {
        while let Some((.., message)) = world.wire.front() {
            if matches!(message, ClusterMessage::Consensus { payload, .. } if payload.len() >= BLOCK_BYTES) {
                sent += 1;
            }
            world.deliver();
            while world.sync(follower) {}
        }
    }
    assert_eq!(world.names(follower).len(), 60);
    assert!(sent < 80, "{sent} blocks were sent instead of 40");
}

#[test]
fn repeated_handovers_reach_every_member() {
    let mut world = World::running(&[1, 2, 3, 4, 5]);
    let mut leaders = BTreeSet::new();
    for _ in 0..5 {
        let leader = world.elect();
        leaders.insert(leader);
        world.step(leader, Event::TransferLeadership);
        world.tick(2);
    }
    assert_eq!(leaders.len(), 5);
}

#[test]
fn failed_handover_is_retried_with_another_member() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.elect();
    let mut offers = BTreeSet::new();
    for _ in 0..2 {
        world.step(leader, Event::TransferLeadership);
        offers.extend(world.wire.drain(..).map(|(_, to, ..)| to));
        world.tick(ELECTION);
    }
    assert_eq!(offers.len(), 2);
}
