//! Tests of events that arrive while a block is being built.

use super::*;

/// Returns a cluster and its leader, which is building the block for envelope "a".
fn building() -> (World, u64) {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    world.nodes.get_mut(&leader).unwrap().is_build_slow = true;
    world.submit(leader, "a");
    (world, leader)
}

fn finish_builds(world: &mut World, id: u64) {
    world.nodes.get_mut(&id).unwrap().is_build_slow = false;
    world.tick(2);
}

#[test]
fn block_built_for_an_earlier_term_is_ignored() {
    let (mut world, leader) = building();
    world.step(leader, Event::TransferLeadership);
    world.tick(2);
    let successor = world.leader().unwrap();
    // The third member falls behind, so that leadership returns to the first leader.
    let third = (1..=3).find(|id| ![leader, successor].contains(id));
    world.cut_off(third.unwrap());
    world.submit(successor, "b");
    world.tick(2);
    world.step(successor, Event::TransferLeadership);
    world.tick(2);
    world.submit(leader, "c");
    assert_eq!(world.nodes[&leader].builds.len(), 2);
    finish_builds(&mut world, leader);
    assert_eq!(world.names(leader), [["a"], ["b"], ["c"]]);
}

#[test]
fn built_block_survives_an_aborted_leadership_transfer() {
    let (mut world, leader) = building();
    let term = world.core(leader).status().term;
    world.step(leader, Event::TransferLeadership);
    world.wire.clear();
    finish_builds(&mut world, leader);
    assert!(world.names(leader).is_empty());
    world.tick(2 * ELECTION);
    assert_eq!(world.names(leader), [["a"]]);
    assert_eq!(world.core(leader).status().term, term);
}

#[test]
fn envelope_behind_an_unbuilt_config_is_revalidated() {
    let (mut world, leader) = building();
    world.reconfigure(leader, consenters(&[1, 2, 3]), "config");
    let ticket = world.submit(leader, "bad");
    finish_builds(&mut world, leader);
    assert_eq!(world.nodes[&leader].ledger.len(), 3);
    let outcome = world.ticket_outcome(leader, ticket);
    assert!(
        matches!(outcome, Some(Err(TicketError::Dropped { .. }))),
        "{outcome:?}"
    );
}
