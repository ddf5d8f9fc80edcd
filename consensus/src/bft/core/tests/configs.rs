//! Adding and removing members, and migrating from and to other consensus types.

use super::forging::{assert_no_fork_after_other_proposal, view_change};
use super::world::*;

#[test]
fn removed_member_stops_and_others_continue() {
    let mut world = World::running(1..=5);
    world.next_config = Some(config(2..=5));
    world.submit(1, config_request("c"));
    world.run();
    assert_eq!(world.node(1).ended, Some(Ended::NotMember));
    let ticket = world.submit(4, request("a"));
    world.ticks(SECOND);
    assert_eq!(world.node(4).outcomes[&ticket], Ok(BlockNumber(2)));
    assert_eq!(world.core(4).view().leader, ConsenterId(2));
    assert_eq!(world.core(4).view().view, 0);
}

#[test]
fn removed_member_cannot_vote_in_new_view() {
    use protos::wire::smartbftprotos::{NewView, Proposal, ViewData};

    use crate::bft::signature::sign_view_data;
    use crate::bft::testing::{TestKeys, genesis};

    let mut world = World::running(1..=5);
    world.next_config = Some(config(1..=4));
    world.submit(1, config_request("without 5"));
    world.ticks(SECOND);
    assert_eq!(world.node(5).ended, Some(Ended::NotMember));

    // Members 1, 2 and 3 commit block 2. Only member 1 receives the Commits and writes the block.
    world.loses = |_, to, content| match content {
        Content::PrePrepare(_) => to == 4,
        Content::Commit(_) => to != 1,
        _ => false,
    };
    world.submit(1, request("p"));
    world.ticks(1);
    assert_eq!([1, 3, 4].map(|id| world.node(id).height()), [3, 2, 2]);
    world.cut_off(1);
    world.crash(2); // member 2 is Byzantine: the following messages are forged
    world.loses = |_, _, _| false;

    world.ticks(5 * SECOND);
    for to in [3, 4] {
        world.forge(2, to, view_change(1));
    }
    world.run();
    let from_4 = world.node(4).sent.iter().find_map(|sent| match sent {
        Content::ViewData(signed) => Some(signed.clone()),
        _ => None,
    });
    let nothing_after = |last: Proposal, id| {
        let data = ViewData {
            next_view: 1,
            last_decision: Some(last),
            ..ViewData::default()
        };
        sign_view_data(&data, ConsenterId(id), &TestKeys(id)).unwrap()
    };
    let from_2 = nothing_after(world.node(4).tip().decision.proposal, 2);
    // The parent of the last block is an acceptable decision, so only the signer makes this entry invalid.
    let from_5 = nothing_after(genesis().proposal, 5);
    let signed_view_data = vec![from_2, from_4.unwrap(), from_5];
    for to in [3, 4] {
        let signed_view_data = signed_view_data.clone();
        world.forge(2, to, Content::NewView(NewView { signed_view_data }));
    }
    world.run();

    assert_no_fork_after_other_proposal(&mut world, 2);
}

#[test]
fn removed_member_saves_its_pending_requests() {
    let mut world = World::running(1..=5);
    world.next_config = Some(config(1..=4));
    world.cut.insert((5, 1)); // its requests are never delivered
    world.submit(5, request("a"));
    world.submit(1, config_request("c"));
    world.ticks(20 * SECOND);
    assert_eq!(world.node(5).ended, Some(Ended::NotMember));
    assert_eq!(world.node(5).log.saved.envelopes.len(), 1);
}

#[test]
fn consensus_type_change_stops_the_core() {
    let mut world = World::running(1..=4);
    world.step(2, Event::CaughtUpToOtherType);
    assert_eq!(world.node(2).ended, Some(Ended::OtherType));
}

/// Returns the number, view and sequence of a member's last block.
fn newest(world: &mut World, id: u64) -> (u64, u64, u64) {
    let tip = world.node(id).tip();
    let metadata = tip.decision.metadata();
    (tip.number.0, metadata.view_id, metadata.latest_sequence)
}

#[test]
fn sequences_after_raft_start_at_one_with_constant_offset() {
    let mut world = World::after_raft(1..=4, 5);
    world.submit(1, request("a"));
    world.run();
    assert_eq!(newest(&mut world, 4), (6, 0, 1));
    world.crash(1);
    world.submit(2, request("b"));
    world.ticks(20 * SECOND);
    assert_eq!(newest(&mut world, 4), (7, 1, 2));
    // Member 1 fetches the blocks that it missed.
    world.start(1);
    world.ticks(10 * SECOND);
    world.submit(1, request("c"));
    world.ticks(SECOND);
    for id in 1..=4 {
        assert_eq!(newest(&mut world, id), (8, 1, 3));
    }
}

#[test]
fn ordering_after_raft_starts_without_first_leader() {
    let mut world = World::after_raft(1..=4, 5);
    world.crash(1);
    let ticket = world.submit(3, request("a"));
    world.ticks(20 * SECOND);
    assert_eq!(world.node(3).outcomes[&ticket], Ok(BlockNumber(6)));
    assert_eq!(newest(&mut world, 3), (6, 1, 1));
}
