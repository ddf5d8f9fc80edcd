//! Copies of an idempotent submission (`docs/spec/idempotent.md`).

use protos::idempotent::Position;
use protos::{BlockNumber, Height};

use super::world::*;
use crate::testing::copy;
use crate::ticket::Placement;

fn first_of(block: u64) -> Placement {
    Placement::At(Position::new(BlockNumber(block), 0))
}

fn running() -> (World, u64, u64) {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(2);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    (world, leader, follower)
}

#[test]
fn concurrent_copies_on_all_nodes_share_one_position() {
    let (mut world, leader, _) = running();
    for id in [1, 2, 3, 1, 2, 3] {
        world.submit_as(id, copy("a", 1));
    }
    world.tick(2);
    assert_eq!(world.names(leader), [["a"]]);
    for node in world.nodes.values() {
        assert_eq!(node.placements, [first_of(1); 2]);
    }
}

#[test]
fn new_leader_finds_copy_in_an_unwritten_block() {
    let (mut world, leader, _) = running();
    world
        .nodes
        .values_mut()
        .for_each(|node| node.is_ledger_slow = true);
    world.submit_as(leader, copy("a", 1));
    world.run();
    world.crash(leader);
    let next = world.elect();
    let ticket = world.submit_as(next, copy("a", 1));
    world.tick(2);
    assert_eq!(world.ticket_outcome(next, ticket), None);
    world
        .nodes
        .values_mut()
        .for_each(|node| node.is_ledger_slow = false);
    world.tick(2);
    assert_eq!(world.names(next), [["a"]]);
    assert_eq!(world.ticket_outcome(next, ticket), Some(Ok(BlockNumber(1))));
}

#[test]
fn leader_without_deduplication_gets_no_copy() {
    let (mut world, leader, follower) = running();
    world.crash(follower);
    world.start(follower).unwrap();
    world.run();
    world.step(leader, Event::Tick);
    while world.deliver_as_fabric() {}
    world.submit_as(follower, copy("a", 1));
    world.tick(2);
    assert_eq!(world.nodes[&follower].placements, [Placement::Unsupported]);
    assert_eq!(world.names(leader).len(), 0);
}

#[test]
fn false_height_does_not_leave_a_copy_pending() {
    let (mut world, leader, follower) = running();
    for (id, height) in [(leader, 1), (follower, 99)] {
        let ticket = world.submit_as(id, copy("a", height));
        world.tick(2);
        assert!(world.ticket_outcome(id, ticket).is_some());
    }
}

#[test]
fn copy_is_ordered_only_from_its_height_on() {
    let (mut world, leader, follower) = running();
    for id in [leader, follower] {
        world.submit_as(id, copy("b", 2));
        world.tick(2);
        assert_eq!(world.nodes[&id].placements, [Placement::Behind(Height(1))]);
    }
    for (id, name, height) in [(leader, "a", 1), (follower, "b", 2), (leader, "b", 2)] {
        world.submit_as(id, copy(name, height));
        world.tick(2);
    }
    assert_eq!(world.names(leader), [["a"], ["b"]]);
}
