//! Tests that saved envelopes outlast maintenance mode, replayed configs and the removal of their node.

use std::assert_matches;

use super::configs::*;
use super::saved::{copies_for_fabric, left, three};
use super::world::*;
use crate::testing::{copy, normal};

/// Orders a config without a change of members.
fn update(world: &mut World, through: u64, name: &str) {
    world.reconfigure(through, consenters(&[1, 2, 3]), name);
    world.run();
}

/// Returns a channel in maintenance mode, whose leader and follower have each accepted an envelope too late for a block.
fn in_maintenance() -> (World, u64, u64) {
    let (mut world, leader, follower) = three();
    world.maintenance = 1..2;
    world.reconfigure(leader, consenters(&[1, 2, 3]), "on");
    world.submit(leader, "own");
    world.submit(follower, "forwarded");
    world.tick(1);
    assert_eq!(world.names(leader), [["config"]]);
    (world, leader, follower)
}

/// Returns the sorted names in a member's ledger, without configs.
fn ordered(world: &World, id: u64) -> Vec<String> {
    let mut names = world.names(id).concat();
    names.retain(|name| name != "config");
    names.sort();
    names
}

fn assert_nothing_is_left(world: &mut World) {
    for id in 1..=3 {
        assert_eq!((world.losses(id), world.save(id)), (vec![], 0));
    }
}

#[test]
fn saved_envelopes_are_ordered_once_after_a_long_maintenance() {
    let (mut world, leader, follower) = in_maintenance();
    world.tick(100 * ELECTION);
    assert_eq!((world.save(leader), world.save(follower)), (1, 1));
    update(&mut world, follower, "off");
    assert_eq!(ordered(&world, leader), ["forwarded", "own"]);
    world.tick(100 * ELECTION);
    assert_eq!(ordered(&world, leader), ["forwarded", "own"]);
    assert_nothing_is_left(&mut world);
}

#[test]
fn postponed_envelope_keeps_its_place_after_an_update_has_overtaken_it() {
    let (mut world, leader, follower) = in_maintenance();
    world.maintenance = 1..3;
    update(&mut world, follower, "during maintenance");
    world.tick(5 * ELECTION);
    update(&mut world, follower, "off");
    world.submit(follower, "later");
    world.run();
    assert_eq!(world.names(leader)[3..], [["own"], ["forwarded"], ["later"]]);
}

#[test]
fn postponed_envelopes_survive_a_restart_and_a_new_leader() {
    let (mut world, leader, follower) = in_maintenance();
    for id in [follower, leader] {
        assert_eq!(world.save(id), 1);
        world.crash(id);
        world.start(id).unwrap();
        world.tick(5 * ELECTION);
    }
    update(&mut world, follower, "off");
    world.tick(1);
    assert_eq!(ordered(&world, leader), ["forwarded", "own"]);
    assert_nothing_is_left(&mut world);
}

#[test]
fn envelope_without_a_save_does_not_wait_for_maintenance() {
    let (mut world, leader, follower) = three();
    (world.maintenance, world.needs_save) = (1..2, false);
    world.reconfigure(leader, consenters(&[1, 2, 3]), "on");
    let ticket = world.submit(follower, "a");
    world.tick(1);
    let outcome = world.ticket_outcome(follower, ticket);
    assert_matches!(outcome, Some(Err(TicketError::Unknown { .. })));
    update(&mut world, leader, "off");
    world.tick(ELECTION);
    assert_eq!(world.names(leader), [["config"], ["config"]]);
    assert_nothing_is_left(&mut world);
}

/// `Dropped` promises that the envelope is in no block.
#[test]
fn envelope_that_a_restart_orders_after_maintenance_is_not_reported_as_dropped() {
    let (mut world, leader, follower) = three();
    world.maintenance = 1..2;
    world.cut.insert((follower, leader));
    world.needs_save = false;
    let ticket = world.submit(follower, "committed");
    world.needs_save = true;
    world.submit(follower, "accepted");
    assert_eq!(world.save(follower), 2);
    update(&mut world, leader, "on");
    world.tick(1);
    let outcome = world.ticket_outcome(follower, ticket);
    world.crash(follower);
    world.cut.clear();
    update(&mut world, leader, "off");
    world.start(follower).unwrap();
    world.tick(ELECTION);
    assert_eq!(ordered(&world, leader), ["accepted", "committed"]);
    assert_matches!(outcome, Some(Err(TicketError::Unknown { .. })));
}

/// Clients take the text of a refusal in maintenance mode to mean that the node has not read their later envelopes.
#[test]
fn maintenance_does_not_refuse_an_envelope_that_an_update_follows() {
    let (mut world, leader, follower) = three();
    (world.maintenance, world.needs_save) = (1..2, false);
    world.crash(follower);
    update(&mut world, leader, "on");
    world.step(leader, Event::TransferLeadership);
    world.tick(3 * ELECTION);
    world.start(follower).unwrap();
    let ticket = world.submit(follower, "a");
    world.reconfigure(follower, consenters(&[1, 2, 3]), "off");
    world.tick(ELECTION);
    let outcome = world.ticket_outcome(follower, ticket);
    assert_matches!(outcome, Some(Err(TicketError::Unknown { .. })));
}

#[test]
fn leader_keeps_envelopes_that_exceed_the_limit_of_their_queues() {
    let mut world = World::with_members(&[1, 2, 3]);
    (world.limits.pending_bytes, world.preferred_bytes) = (1, 10_000);
    (world.maintenance, world.needs_save) = (1..2, true);
    world.start_all();
    let leader = world.elect();
    world.tick(ELECTION);
    world.reconfigure(leader, consenters(&[1, 2, 3]), "on");
    for id in 1..=3 {
        world.submit_as(id, normal(&format!("e{id}"), 500_000, 0));
    }
    world.tick(1);
    update(&mut world, leader, "off");
    world.tick(ELECTION);
    assert_eq!(ordered(&world, leader), ["e1", "e2", "e3"]);
}

#[test]
fn full_held_queue_admits_the_update_that_ends_maintenance() {
    let mut world = World::with_members(&[1, 2, 3]);
    (world.limits.pending_bytes, world.preferred_bytes) = (1, 10_000);
    (world.maintenance, world.needs_save) = (1..2, true);
    world.start_all();
    let (leader, follower) = (world.elect(), world.follower());
    world.tick(ELECTION);
    world.reconfigure(leader, consenters(&[1, 2, 3]), "on");
    world.submit_as(follower, normal("large", 500_000, 0));
    world.tick(1);
    update(&mut world, follower, "off");
    world.tick(ELECTION);
    assert_eq!(ordered(&world, leader), ["large"]);
}

#[test]
fn full_queue_admits_the_update_that_ends_maintenance() {
    let mut world = World::with_members(&[1, 2, 3]);
    world.limits.pending_bytes = 1;
    (world.limits.checks, world.maintenance, world.needs_save) = (1, 1..3, true);
    world.start_all();
    let (leader, follower) = (world.elect(), world.follower());
    world.tick(ELECTION);
    world.reconfigure(leader, consenters(&[1, 2, 3]), "on");
    let mut count = 0;
    while world.core(follower).accepts() {
        world.submit_as(follower, normal(&format!("e{count}"), 10_000, 0));
        count += 1;
    }
    world.tick(1);
    update(&mut world, follower, "during maintenance");
    update(&mut world, follower, "off");
    assert_eq!(world.names(leader)[..3], [["config"]; 3]);
    world.tick(5 * ELECTION);
    assert_eq!(ordered(&world, leader).len(), count);
    assert_nothing_is_left(&mut world);
}

#[test]
fn resent_envelope_does_not_hold_back_the_update_that_ends_maintenance() {
    let (mut world, leader, follower) = left("a");
    world.maintenance = 1..2;
    world.start(follower).unwrap();
    world.submit(follower, "a");
    update(&mut world, leader, "on");
    world.cut.clear();
    world.tick(ELECTION);
    update(&mut world, follower, "off");
    world.tick(1);
    assert_eq!(ordered(&world, leader), ["a", "a"]);
    assert_nothing_is_left(&mut world);
}

#[test]
fn config_that_a_member_only_replays_drops_nothing() {
    let (mut world, leader, follower) = left("invalid under config 1");
    world.cut.clear();
    update(&mut world, leader, "revoke");
    update(&mut world, leader, "restore");
    world.start(follower).unwrap();
    world.tick(ELECTION);
    assert_eq!(ordered(&world, leader), ["invalid under config 1"]);
    assert_nothing_is_left(&mut world);
}

#[test]
fn fabric_leader_gets_another_copy_only_after_maintenance() {
    let (mut world, leader, follower) = three();
    world.maintenance = 1..2;
    world.submit(follower, "a");
    world.wire.clear();
    world.save(follower);
    world.crash(follower);
    update(&mut world, leader, "on");
    world.start(follower).unwrap();
    world.open_stream(follower, leader, false);
    assert_eq!(copies_for_fabric(&mut world, 300).len(), 0);
    assert_eq!((world.losses(follower), world.save(follower)), (vec![], 1));
    update(&mut world, leader, "off");
    assert_eq!(copies_for_fabric(&mut world, 40).len(), 1);
}

#[test]
fn hand_over_does_not_repeat_the_copy_in_the_leaders_batch() {
    for needs_save in [true, false] {
        hand_over_while_the_leader_has_a_copy(needs_save);
    }
}

fn hand_over_while_the_leader_has_a_copy(needs_save: bool) {
    let (mut world, leader, removed) = three();
    (world.batch, world.needs_save) = (100, needs_save);
    update(&mut world, leader, "larger batches");
    let remaining: Vec<_> = (1..=3).filter(|id| *id != removed).collect();
    world.reconfigure(leader, consenters(&remaining), "remove");
    let mut plain = copy("a", 0);
    plain.envelope = protos::Envelope::from_received(plain.envelope.into_entry()).unwrap();
    plain.config_seq = world.nodes[&removed].config.sequence;
    world.submit_as(removed, plain);
    world.tick(2);
    world.needs_save = false;
    let ticket = world.submit_as(leader, copy("a", 3));
    world.run();
    world.fire(leader);
    assert_eq!(ordered(&world, leader), ["a"]);
    assert_matches!(world.ticket_outcome(leader, ticket), Some(Ok(_)));
}

#[test]
fn restored_copy_does_not_repeat_the_hand_over_in_the_leaders_batch() {
    let (mut world, leader, follower) = three();
    world.batch = 100;
    update(&mut world, leader, "larger batches");
    let mut plain = copy("a", 0);
    plain.envelope = protos::Envelope::from_received(plain.envelope.into_entry()).unwrap();
    world.submit_as(follower, plain);
    assert_eq!(world.leave(follower), 1);
    world.needs_save = false;
    world.submit_as(leader, copy("a", 2));
    world.start(follower).unwrap();
    world.tick(3);
    world.fire(leader);
    world.tick(5 * ELECTION);
    assert_eq!(ordered(&world, leader), ["a"]);
    assert_nothing_is_left(&mut world);
}
