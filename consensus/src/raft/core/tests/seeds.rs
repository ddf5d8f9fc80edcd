//! Regression tests for bugs found by the simulation.

use raft::Storage as _;

use super::*;
use crate::raft::node::window::block_number;

/// Asserts that the member's snapshot contains the latest block at or before the snapshot's entry.
fn assert_offers_a_true_state(world: &World, id: u64) {
    let window = world.core(id).node.window();
    let state = window.snapshot(0, 0).unwrap();
    let position = window.position(state.get_metadata().index).unwrap();
    assert_eq!(
        block_number(&state.data),
        Some(position.number),
        "at entry {}",
        position.index
    );
}

#[test]
fn snapshot_excludes_blocks_ahead_of_the_log() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, behind) = (world.leader().unwrap(), world.follower());
    world.order_large(leader, "a", 100);
    world.tick(1);
    world.cut_off(behind);
    for name in ["b", "c"] {
        world.order_large(leader, name, 100);
    }
    world.tick(3 * ELECTION);
    world.cut.clear();
    let through = BlockNumber(3);
    world.report_config(behind, through);
    world.run();
    assert_eq!(world.names(behind).len(), 3);
    assert_offers_a_true_state(&world, behind);
    world.crash(behind);
    world.start(behind).unwrap();
    assert_offers_a_true_state(&world, behind);
    world.elect();
    world.tick(3);
    for id in [1, 2, 3] {
        assert_offers_a_true_state(&world, id);
    }
}

/// Only one member has written the last block, and it has the longer log.
#[test]
fn block_lost_with_removed_ledger_does_not_stall_rejoin() {
    let mut world = World::running(&[1, 2]);
    let (leader, other) = (world.leader().unwrap(), world.follower());
    world.order_large(leader, "a", 100);
    world.tick(1);
    world.submit(leader, "b");
    while world.names(leader).len() < 2 {
        let worked = world.sync(leader) || world.write(leader) || world.sync(other) || world.deliver();
        assert!(worked);
    }
    world.wire.clear();
    world.submit(leader, "c");
    while world.sync(leader) {}
    assert_eq!(world.names(other).len(), 1);
    world.remove(leader);
    world.start(leader).unwrap();
    world.run();
    world.elect();
    world.tick(3);
    for id in [1, 2] {
        assert_eq!(world.names(id), [["a"], ["b"], ["c"]]);
    }
}

/// Each update removes the member that received it, so each leader transfers leadership to the other.
#[test]
fn competing_self_removals_do_not_transfer_leadership_forever() {
    let mut world = World::running(&[1, 2]);
    let tickets = [1, 2].map(|id| {
        let stays = consenters(&[3 - id]);
        (id, world.reconfigure(id, stays, &format!("without {id}")))
    });
    world.tick(3 * ELECTION);
    let outcomes = tickets.map(|(id, ticket)| world.ticket_outcome(id, ticket));
    assert!(outcomes.contains(&Some(Ok(BlockNumber(1)))), "{outcomes:?}");
    world.assert_no_fork();
}

#[test]
fn forwarded_removal_of_the_leader_survives_failed_transfers() {
    // One of the two followers is the leader's first choice.
    for down in 0..2 {
        let mut world = World::with_members(&[1, 2, 3]);
        world.limits.transfers = 1;
        world.start_all();
        let leader = world.elect();
        world.tick(2);
        let rest: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != leader).collect();
        let sender = rest[1 - down];
        world.crash(rest[down]);
        let ticket = world.reconfigure(sender, consenters(&rest), "remove");
        world.tick(10 * ELECTION);
        assert_eq!(world.ticket_outcome(sender, ticket), Some(Ok(BlockNumber(1))));
    }
}

#[test]
fn leader_that_removes_itself_tries_another_successor() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.elect();
    let rest: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != leader).collect();
    world.reconfigure(leader, consenters(&rest), "remove");
    let (_, first, ..) = world.wire.pop_back().unwrap();
    world.tick(2 * ELECTION);
    assert_eq!(world.leader(), rest.into_iter().find(|id| *id != first));
}
