//! Members that temporarily cannot sign because their HSM fails, and members whose signatures are invalid.

use super::world::*;
use crate::bft::signature::distinct_valid;
use crate::bft::testing::TestKeys;

#[test]
fn commit_is_sent_once_signing_recovers() {
    let mut world = World::running(1..=4);
    world.crash(4); // every remaining vote is now needed
    world.node(2).can_sign = false;
    let ticket = world.submit(1, request("a"));
    world.ticks(SECOND);
    assert_eq!(world.node(2).votes(1).len(), 1, "only its prepare");
    assert_eq!(world.node(1).height(), 1);
    world.node(2).can_sign = true;
    world.ticks(1);
    assert_eq!(world.node(1).outcomes[&ticket], Ok(BlockNumber(1)));
}

#[test]
fn view_change_resumes_once_signing_recovers() {
    for member in [2, 3] {
        let mut world = World::running(1..=4);
        world.crash(1);
        world.node(member).can_sign = false;
        let ticket = world.submit(4, request("a"));
        world.ticks(6 * SECOND);
        assert!(world.core(4).view().is_stopped);
        world.node(member).can_sign = true;
        world.ticks(1);
        assert_eq!(world.core(4).view().view, 1);
        assert!(!world.core(4).view().is_stopped);
        world.ticks(8 * SECOND);
        assert_eq!(world.node(4).outcomes[&ticket], Ok(BlockNumber(1)));
    }
}

#[test]
fn in_flight_proposal_is_finished_once_signing_recovers() {
    let mut world = World::running(1..=4);
    world.loses = |_, _, content| matches!(content, Content::Commit(_) | Content::NewView(_));
    world.submit(1, request("a"));
    world.run();
    world.crash(1);
    world.ticks(5 * SECOND);
    let is_new_view = |sent: &&Content| matches!(sent, Content::NewView(_));
    let new_view = world.node(2).sent.iter().find(is_new_view).unwrap().clone();
    world.loses = |_, _, content| matches!(content, Content::NewView(_));
    world.node(3).can_sign = false;
    for member in [3, 4] {
        world.forge(2, member, new_view.clone());
    }
    world.ticks(SECOND);
    assert_eq!(world.node(3).height(), 1);
    world.node(3).can_sign = true;
    world.ticks(4 * SECOND); // its Commit follows after a delay
    for id in [2, 3, 4] {
        assert_eq!(world.node(id).height(), 2, "member {id}");
        assert_eq!(world.core(id).view().view, 1, "member {id}");
    }
}

#[test]
fn every_member_stores_a_quorum_without_the_invalid_signer() {
    for invalid in 0..4 {
        let mut config = config(1..=4);
        config.members[invalid].identity.as_mut().unwrap().msp_id = "revoked".to_owned();
        let mut world = World::with(&config);
        world.submit(1, request("a"));
        world.ticks(SECOND);
        for id in 1..=4 {
            let block = &world.node(id).blocks[1];
            let decision = crate::bft::proposal::Decision::from_block(block, config.sequence).unwrap();
            let valid = distinct_valid(&decision, &config, &TestKeys(id));
            assert_eq!((valid, decision.signatures.len()), (3, 3), "{invalid} at {id}");
        }
    }
}
