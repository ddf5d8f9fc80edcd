//! View changes after unresponsive or Byzantine leaders.

use protos::wire::smartbftprotos::{HeartBeat, Prepare};

use super::forging::{assert_no_fork_after_other_proposal, pre_prepare, prepare, view_change};
use super::world::*;

#[test]
fn crashed_leader_is_replaced_and_requests_are_ordered() {
    let mut world = World::running(1..=4);
    world.crash(1);
    let ticket = world.submit(3, request("a"));
    world.ticks(8 * SECOND);
    assert_eq!(world.core(3).view().view, 1);
    assert_eq!(world.node(3).outcomes[&ticket], Ok(BlockNumber(1)));
    world.start(1);
    world.ticks(20 * SECOND);
    assert_eq!(world.core(1).view(), world.core(3).view());
    assert_eq!(world.node(1).height(), 2);
}

#[test]
fn two_consecutive_crashed_leaders_are_replaced() {
    let mut world = World::running(1..=7);
    world.crash(1);
    world.crash(2);
    let ticket = world.submit(5, request("a"));
    world.ticks(60 * SECOND);
    assert_eq!(world.core(5).view().view, 2);
    assert_eq!(world.node(5).outcomes[&ticket], Ok(BlockNumber(1)));
}

#[test]
fn unsigned_metadata_does_not_block_view_change() {
    let mut world = World::running(1..=4);
    world.cut_off(4);
    world.submit(1, request("a"));
    world.ticks(1);
    // Member 1 is Byzantine. It makes member 4 fetch a copy of the block with an altered metadata slot, then stops
    // responding.
    world.node(1).blocks[1].metadata.as_mut().unwrap().metadata[2] = vec![1].into();
    world.cut.remove(&(1, 4));
    world.forge(1, 4, Content::HeartBeat(HeartBeat { view: 0, seq: 3 }));
    world.run();
    assert_eq!(world.node(4).height(), 2);
    world.crash(1);
    world.cut.clear();

    let heights = |world: &mut World| [2, 3, 4].map(|id| world.node(id).height());
    world.ticks(600 * SECOND);
    for id in [2, 3, 4] {
        world.crash(id);
        world.start(id);
    }
    world.submit(3, request("b"));
    world.ticks(600 * SECOND);
    assert_eq!(heights(&mut world), [3; 3], "three honest members order nothing");
}

#[test]
fn lone_complaining_member_keeps_voting() {
    let mut world = World::running(1..=4);
    world.cut.insert((1, 4));
    world.ticks(5 * SECOND);
    assert!(
        world
            .node(4)
            .sent
            .iter()
            .any(|sent| matches!(sent, Content::ViewChange(_)))
    );
    world.cut.clear();
    world.crash(2); // every remaining vote is now needed
    let ticket = world.submit(1, request("a"));
    world.ticks(SECOND);
    assert_eq!(world.node(1).outcomes[&ticket], Ok(BlockNumber(1)));
    assert_eq!(world.core(4).view().view, 0);
    // The member no longer requests a view change.
    world.node(4).sent.clear();
    world.ticks(10 * SECOND);
    assert!(
        !world
            .node(4)
            .sent
            .iter()
            .any(|sent| matches!(sent, Content::ViewChange(_)))
    );
}

#[test]
fn overdue_request_of_one_member_replaces_unreachable_leader() {
    let mut world = World::running(1..=4);
    world.cut.extend([(2, 1), (3, 1), (4, 1)]);
    let ticket = world.submit(4, request("a"));
    world.ticks(30 * SECOND);
    assert_eq!(world.core(4).view().view, 1);
    assert_eq!(world.node(4).outcomes[&ticket], Ok(BlockNumber(1)));
}

#[test]
fn leader_with_overdue_request_requests_next_view() {
    let mut world = World::running(1..=4);
    world.crash(2);
    world.crash(3);
    world.submit(1, request("a"));
    world.ticks(10 * SECOND);
    let asks = |sent: &Content| matches!(sent, Content::ViewChange(_));
    assert!(world.node(1).sent.iter().any(asks));
}

#[test]
fn next_view_finishes_proposal_decided_by_one_member() {
    let mut world = World::running(1..=4);
    world.loses = |_, to, content| to != 1 && matches!(content, Content::Commit(_));
    world.submit(1, request("a"));
    world.run();
    let decided = world.node(1).blocks[1].header.clone();
    assert_eq!(world.node(2).height(), 1);
    world.crash(1);
    world.submit(2, request("b"));
    world.ticks(5 * SECOND);
    assert!(world.core(2).view().is_stopped);
    assert_eq!(world.node(2).height(), 1);
    world.loses = |_, _, _| false;
    world.ticks(10 * SECOND);
    for id in [2, 3, 4] {
        assert_eq!(world.node(id).blocks[1].header, decided, "member {id}");
        assert_eq!(world.node(id).height(), 3, "member {id}");
        assert_eq!(world.core(id).view().view, 1, "member {id}");
    }
}

#[test]
fn view_data_from_other_channel_is_rejected() {
    use protos::wire::smartbftprotos::{NewView, ViewData};

    use crate::bft::signature::sign_view_data;
    use crate::bft::testing::TestKeys;

    // The same four nodes, with the same keys, serve a shorter channel, which changes to view 1.
    let mut other = World::running(1..=4);
    other.submit(1, request("in the other channel"));
    other.ticks(1);
    other.crash(1);
    other.ticks(8 * SECOND);
    let [from_3, from_4] = [3, 4].map(|id| {
        let signed = other.node(id).sent.iter().find_map(|sent| match sent {
            Content::ViewData(signed) => Some(signed.clone()),
            _ => None,
        });
        signed.unwrap()
    });

    let mut world = World::running(1..=4);
    for name in ["a", "b"] {
        world.submit(1, request(name));
        world.ticks(1);
    }
    // All members commit block 3. Only member 1 receives the Commits and writes the block.
    world.loses = |_, to, content| to != 1 && matches!(content, Content::Commit(_));
    world.submit(1, request("p"));
    world.ticks(1);
    assert_eq!([1, 3, 4].map(|id| world.node(id).height()), [4, 3, 3]);
    world.cut_off(1);
    world.crash(2); // member 2 is Byzantine: the following messages are forged
    world.ticks(5 * SECOND);

    let data = ViewData {
        next_view: 1,
        last_decision: Some(world.node(4).tip().decision.proposal),
        ..ViewData::default()
    };
    let from_2 = sign_view_data(&data, ConsenterId(2), &TestKeys(2)).unwrap();
    for to in [3, 4] {
        world.forge(2, to, view_change(1));
        let signed_view_data = vec![from_2.clone(), from_3.clone(), from_4.clone()];
        world.forge(2, to, Content::NewView(NewView { signed_view_data }));
    }
    world.run();
    world.loses = |_, _, _| false;

    assert_no_fork_after_other_proposal(&mut world, 3);
}

#[test]
fn member_votes_for_one_proposal_of_equivocating_leader() {
    let mut world = World::running(1..=4);
    let expected = world.core(2).expected();
    let proposals = ["a", "b"].map(|name| {
        let entry = request(name).submission.envelope.into_entry();
        build(&expected, vec![entry])
    });
    for proposal in &proposals {
        world.forge(1, 2, Content::PrePrepare(pre_prepare(proposal)));
        world.run();
    }
    let votes = world.node(2).votes(1);
    assert_eq!(votes.len(), 1);
    assert!(votes.contains(&("prepare", 0, digest(&proposals[0]))));
}

#[test]
fn equivocating_leader_cannot_block_the_next_view() {
    let mut world = World::running(1..=4);
    let expected = world.core(2).expected();
    world.crash(1); // the following messages are forged
    for (name, to) in [("a", 2), ("a", 3), ("b", 4)] {
        let entry = request(name).submission.envelope.into_entry();
        let proposal = build(&expected, vec![entry]);
        world.forge(1, to, Content::PrePrepare(pre_prepare(&proposal)));
        world.forge(1, to, Content::Prepare(prepare(&proposal, 0)));
    }
    world.run();
    assert_eq!([2, 3, 4].map(|id| world.node(id).votes(1).len()), [2, 2, 1]);
    world.ticks(12 * SECOND);
    for id in [2, 3, 4] {
        assert_eq!(world.node(id).height(), 2, "member {id}");
        assert_eq!(world.core(id).view().view, 1, "member {id}");
    }
    let entries = &world.node(4).blocks[1].data.as_ref().unwrap().data;
    assert_eq!(entries, &[request("a").submission.envelope.into_entry()]);
}

#[test]
fn quorum_recovers_from_lone_prepared_member() {
    let mut world = World::running(1..=4);
    // Only member 1 receives the Prepares of view 0.
    world.loses = |_, to, content| to != 1 && matches!(content, Content::Prepare(vote) if vote.view == 0);
    world.submit(1, request("p"));
    world.ticks(1);
    assert_eq!([1, 2, 3, 4].map(|id| world.node(id).votes(1).len()), [2, 1, 1, 1]);

    // The others start view 1 without member 1. Then their leader crashes, and they request view 2.
    world.cut_off(1);
    world.ticks(8 * SECOND);
    assert_eq!([3, 4].map(|id| world.core(id).view().view), [1, 1]);
    world.crash(2);
    world.ticks(5 * SECOND);

    // Member 1 receives these requests before it learns of view 1.
    world.cut.clear();
    world.loses = |_, _, content| matches!(content, Content::StateTransferResponse(_));
    world.ticks(SECOND);
    world.loses = |_, _, _| false;

    world.ticks(600 * SECOND);
    world.submit(3, request("a"));
    world.ticks(600 * SECOND);
    let heights = [1, 3, 4].map(|id| world.node(id).height());
    assert!(
        heights.iter().all(|height| *height > 1),
        "three honest members order nothing: heights {heights:?}"
    );
}

#[test]
fn invalid_proposal_causes_complaint_without_stopping_members() {
    let mut world = World::running(1..=4);
    let mut expected = world.core(2).expected();
    expected.number = BlockNumber(7);
    let entry = request("a").submission.envelope.into_entry();
    world.forge(
        1,
        2,
        Content::PrePrepare(pre_prepare(&build(&expected, vec![entry]))),
    );
    world.run();
    world.ticks(1);
    assert!(
        world
            .node(2)
            .sent
            .iter()
            .any(|sent| matches!(sent, Content::ViewChange(_)))
    );
    world.submit(1, request("b"));
    world.ticks(SECOND);
    assert_eq!(world.node(2).height(), 2);
    assert_eq!(world.node(2).votes(1).len(), 2);
}

#[test]
fn proposal_validated_after_leaving_view_gets_no_vote() {
    let mut world = World::running(1..=4);
    world.node(4).is_validation_slow = true;
    world.node(3).is_validation_slow = true;
    world.submit(1, request("a"));
    world.run();
    world.crash(1);
    world.ticks(8 * SECOND);
    assert_eq!(world.core(4).view().view, 1);
    world.node(3).is_validation_slow = false;
    world.node(4).is_validation_slow = false;
    world.ticks(SECOND);
    let former = world
        .node(4)
        .votes(1)
        .into_iter()
        .filter(|(_, view, _)| *view == 0);
    assert_eq!(former.count(), 0);
}

#[test]
fn byzantine_leader_cannot_force_withdrawal() {
    use protos::wire::smartbftprotos::{NewView, ViewData};

    use crate::bft::signature::sign_view_data;
    use crate::bft::testing::TestKeys;

    for is_byzantine in [false, true] {
        let mut world = World::running(1..=4);
        let entry = request("invented").submission.envelope.into_entry();
        let invented = build(&world.core(2).expected(), vec![entry]);
        // Member 1 is prepared, member 3 has accepted the proposal, and member 4 has not received it.
        world.loses = |_, to, content| match content {
            Content::PrePrepare(message) => message.view == 0 && to == 4,
            Content::Prepare(vote) => vote.view == 0 && to != 1,
            _ => false,
        };
        world.submit(1, request("p"));
        world.ticks(1);
        assert_eq!([1, 3, 4].map(|id| world.node(id).votes(1).len()), [2, 1, 0]);
        world.crash(2); // member 2 is Byzantine: the following messages are forged
        world.ticks(12 * SECOND);
        world.loses = |_, _, _| false;

        let [from_3, from_4] = [3, 4].map(|id| {
            let signed = world.node(id).sent.iter().find_map(|sent| match sent {
                Content::ViewData(signed) => Some(signed.clone()),
                _ => None,
            });
            signed.unwrap()
        });
        let data = ViewData {
            next_view: 1,
            last_decision: Some(world.node(3).tip().decision.proposal),
            in_flight_proposal: Some(invented),
            in_flight_prepared: true,
            ..ViewData::default()
        };
        let from_2 = sign_view_data(&data, ConsenterId(2), &TestKeys(2)).unwrap();
        if is_byzantine {
            let signed_view_data = vec![from_2, from_3, from_4];
            world.forge(2, 3, Content::NewView(NewView { signed_view_data }));
        }

        world.ticks(600 * SECOND);
        for id in [1, 3, 4] {
            world.crash(id);
            world.start(id);
        }
        world.submit(3, request("a"));
        world.ticks(600 * SECOND);
        let heights = [1, 3, 4].map(|id| world.node(id).height());
        assert!(
            heights.iter().all(|height| *height > 1),
            "three honest members order nothing: heights {heights:?}, with the lie: {is_byzantine}"
        );
    }
}

#[test]
fn late_messages_from_earlier_view_are_ignored() {
    let mut world = World::running(1..=4);
    world.crash(1);
    world.ticks(8 * SECOND);
    let before = world.core(3).view();
    assert_eq!(before.view, 1);
    let late = Prepare {
        view: 0,
        seq: 1,
        digest: "a".repeat(64),
        assist: false,
    };
    world.forge(2, 3, Content::Prepare(late));
    world.ticks(1);
    assert_eq!(world.core(3).view(), before);
    assert!(
        !world
            .node(3)
            .notices
            .contains(&Notice::ViewChangeStarted { last_view: 1 })
    );
}

#[test]
fn member_that_missed_view_change_learns_the_view() {
    let mut world = World::running(1..=7);
    world.cut_off(7);
    world.crash(1);
    world.ticks(8 * SECOND);
    assert_eq!(world.core(2).view().view, 1);
    assert_eq!(world.core(7).view().view, 0);
    world.cut.clear();
    world.ticks(2 * SECOND);
    assert_eq!(world.core(7).view(), world.core(2).view());
}

#[test]
fn members_in_different_views_converge() {
    /// Members 1 and 2 are Byzantine. They send requests for the highest view to members 3, 4 and 5, and nothing else.
    fn pass(world: &mut World, seconds: u64) {
        for _ in 0..seconds * SECOND {
            for (from, to) in [(1, 3), (1, 4), (1, 5), (2, 3), (2, 4), (2, 5)] {
                world.forge(from, to, view_change(u64::MAX));
            }
            world.ticks(1);
        }
    }

    for speeds_up_view_change in [true, false] {
        let mut world = World::with(&BftConfig {
            view_change_timeout: Duration::from_secs(4),
            speeds_up_view_change,
            ..config(1..=7)
        });
        world.crash(1);
        world.crash(2);
        world.cut_off(6);
        world.cut_off(7);
        pass(&mut world, 140); // ten timeouts
        world.cut.clear();
        pass(&mut world, 800); // fifty more

        let views = [3, 4, 5, 6, 7].map(|id| world.core(id).views.current());
        assert!(
            views.iter().all(|view| *view == views[0]),
            "honest members are in views {views:?}, with speed_up_view_change: {speeds_up_view_change}"
        );
        world.submit(3, request("a"));
        pass(&mut world, 60);
        assert_eq!(
            world.node(7).height(),
            2,
            "speed_up_view_change: {speeds_up_view_change}"
        );
    }
}

#[test]
fn one_byzantine_member_triggers_no_view_change_or_sync() {
    let mut world = World::running(1..=4);
    world.ticks(1);
    world.node(2).notices.clear();
    for next_view in [1, 2, u64::MAX] {
        world.forge(4, 2, view_change(next_view));
        let heartbeat = HeartBeat {
            view: next_view,
            seq: u64::MAX,
        };
        world.forge(4, 2, Content::HeartBeat(heartbeat));
    }
    world.ticks(SECOND);
    assert_eq!(world.core(2).view().view, 0);
    assert!(!world.node(2).notices.contains(&Notice::SyncStarted));
}

#[test]
fn leader_buffers_early_view_data() {
    let mut world = World::running(1..=4);
    world.crash(1);
    world.loses = |_, to, content| to == 2 && matches!(content, Content::ViewChange(_));
    world.ticks(5 * SECOND);
    assert!(world.core(3).view().is_stopped);
    assert!(!world.core(2).view().is_stopped);
    world.loses = |_, to, content| to == 2 && matches!(content, Content::ViewData(_));
    world.ticks(2 * SECOND);
    for id in [2, 3, 4] {
        assert_eq!(world.core(id).view().view, 1, "member {id}");
        assert!(!world.core(id).view().is_stopped, "member {id}");
    }
}

#[test]
fn padded_signatures_do_not_block_view_change() {
    use prost::Message as _;
    use protos::block::{SLOT_SIGNATURES, metadata};

    let mut world = World::running(1..=4);
    world.submit(1, request("a"));
    world.ticks(1);
    world.crash(4);
    let block = &mut world.node(4).blocks[1];
    let mut slot = metadata(block, SLOT_SIGNATURES).unwrap();
    slot.signatures.extend(vec![slot.signatures[0].clone(); 1000]);
    block.metadata.as_mut().unwrap().metadata[SLOT_SIGNATURES] = slot.encode_to_vec().into();
    world.start(4);

    world.crash(1);
    let ticket = world.submit(3, request("b"));
    world.ticks(10 * SECOND);
    assert_eq!(world.node(3).outcomes[&ticket], Ok(BlockNumber(2)));
}
