//! Outdated or fabricated evidence. The Byzantine member's messages are forged.

use protos::wire::common::BlockHeader;
use protos::wire::smartbftprotos::{NewView, Proposal, SignedViewData, ViewData};

use super::forging::*;
use super::world::*;

fn last_view_data(world: &World, id: u64) -> SignedViewData {
    let signed = world.nodes[&id].sent.iter().rev().find_map(|sent| match sent {
        Content::ViewData(signed) => Some(signed.clone()),
        _ => None,
    });
    signed.unwrap()
}

fn send(world: &mut World, from: u64, receivers: &[u64], content: &Content) {
    for to in receivers {
        world.forge(from, *to, content.clone());
    }
    world.run();
}

fn accepted_by(world: &World, id: u64) -> Proposal {
    world.core(id).round.accepted().unwrap().proposal.clone()
}

/// The Byzantine leader of `view` proposes another block, and votes for it.
fn propose_other(world: &mut World, leader: u64, view: u64, receivers: &[u64]) {
    let other = proposal(world, receivers[0], view, vec![request("other")]);
    for content in [
        Content::PrePrepare(pre_prepare(&other)),
        Content::Prepare(prepare(&other, view)),
        Content::Commit(commit(&other, leader, view)),
    ] {
        send(world, leader, receivers, &content);
    }
    world.ticks(SECOND);
}

fn assert_no_fork(world: &World, decided: &BlockHeader, ids: &[u64]) {
    let number = decided.number;
    for id in ids {
        let block = world.nodes[id].blocks.get(usize::try_from(number).unwrap());
        assert!(
            block.is_none_or(|block| block.header.as_ref() == Some(decided)),
            "members 1 and {id} have written different blocks {number}"
        );
    }
}

#[test]
fn view_started_under_former_members_releases_no_lock() {
    change_members_with_an_old_proposal(false);
    change_members_with_an_old_proposal(true);
}

fn change_members_with_an_old_proposal(restarts: bool) {
    // The initial members are 1 to 4, and member 5 replaces member 3. Only member 4 is Byzantine.
    let mut world = World::running(1..=5);
    for id in 1..=5 {
        world.crash(id);
    }
    for id in 1..=4 {
        world.node(id).config.members.pop();
        world.start(id);
    }
    world.next_config = Some(config([1, 2, 4, 5]));
    let replacement = proposal(&world, 1, 0, vec![config_request("5 replaces 3")]);

    // Member 1 stays in view 0. The other members start view 1 and then leave it.
    world.cut_off(1);
    world.ticks(8 * SECOND);
    assert_eq!([2, 3].map(|id| world.core(id).view().view), [1, 1]);
    world.crash(4);
    world.loses = |from, _, content| from == 2 && matches!(content, Content::HeartBeat(_));
    world.ticks(5 * SECOND);
    send(&mut world, 4, &[2, 3], &view_change(2));
    world.loses = |_, _, _| false;

    // View 2 finishes the config block, whose metadata names view 0.
    let reported = view_data(&world, 4, 3, 2, Some(&replacement));
    send(&mut world, 4, &[3], &Content::ViewData(reported));
    send(
        &mut world,
        4,
        &[2, 3],
        &Content::Prepare(prepare(&replacement, 2)),
    );
    send(
        &mut world,
        4,
        &[2, 3],
        &Content::Commit(commit(&replacement, 4, 2)),
    );
    world.ticks(5 * SECOND);
    assert_eq!(world.node(2).height(), 2);

    if restarts {
        world.crash(2);
        world.start(2);
    }

    // Members 1 and 5 fetch the config block, and decide block 2 together with member 4 in view 0. Only member 1 writes
    // block 2.
    world.cut.clear();
    world.ticks(11 * SECOND);
    assert_eq!(world.node(1).height(), 2);
    world.node(5).blocks = world.node(2).blocks.clone();
    world.node(5).config = BftConfig {
        own_id: Some(ConsenterId(5)),
        ..world.node(2).config.clone()
    };
    world.start(5);
    world.submit(1, request("p"));
    world.run();
    let decided = accepted_by(&world, 1);
    send(&mut world, 4, &[1, 5], &Content::Prepare(prepare(&decided, 0)));
    send(&mut world, 4, &[1], &Content::Commit(commit(&decided, 4, 0)));
    let decided = world.node(1).blocks[2].header.clone().unwrap();
    world.cut_off(1);

    // Member 4 reports view 1 at sequence 2. Member 2 must not confirm this, although it once started view 1.
    world.ticks(3 * SECOND);
    send(&mut world, 4, &[5], &state(1, 2));
    send(&mut world, 4, &[5], &view_change(2));
    let signed_view_data = vec![
        view_data(&world, 4, 5, 2, None),
        last_view_data(&world, 2),
        last_view_data(&world, 5),
    ];
    let new_view = Content::NewView(NewView { signed_view_data });
    send(&mut world, 4, &[2, 5], &new_view);
    propose_other(&mut world, 4, 2, &[2, 5]);
    assert_no_fork(&world, &decided, &[2, 5]);
}

#[test]
fn member_that_lost_blocks_releases_no_lock() {
    // Only member 2 is Byzantine. Member 1 writes block 1, member 3 is locked on that block, and member 4 has not
    // received it.
    let mut world = World::running(1..=4);
    world.crash(2);
    for id in [1, 3, 4] {
        world.node(id).is_fetching_slow = true;
    }
    world.loses =
        |_, to, content| to == 4 && matches!(content, Content::PrePrepare(_) | Content::HeartBeat(_));
    world.submit(1, request("p"));
    world.run();
    let decided = accepted_by(&world, 1);
    send(&mut world, 2, &[1, 3], &Content::Prepare(prepare(&decided, 0)));
    send(&mut world, 2, &[1], &Content::Commit(commit(&decided, 2, 0)));
    let decided = world.node(1).blocks[1].header.clone().unwrap();

    // Member 1 starts view 1 after block 1.
    world.cut_off(3);
    world.ticks(5 * SECOND);
    send(&mut world, 2, &[1, 4], &view_change(1));
    let signed_view_data = vec![
        view_data(&world, 2, 1, 1, None),
        last_view_data(&world, 1),
        last_view_data(&world, 4),
    ];
    send(
        &mut world,
        2,
        &[1],
        &Content::NewView(NewView { signed_view_data }),
    );
    assert_eq!(world.core(1).view().view, 1);

    // Member 1 loses the block and detects this from its log. Member 2 reports view 1 at sequence 1, which member 1
    // must not confirm.
    world.crash(1);
    world.node(1).blocks.truncate(1);
    world.start(1);
    assert!(world.core(1).snapshot().is_missing_blocks);
    world.cut.clear();
    world.loses = |_, _, _| false;
    world.ticks(2 * SECOND);
    send(&mut world, 2, &[3, 4], &state(1, 1));
    propose_other(&mut world, 2, 1, &[3, 4]);
    assert_no_fork(&world, &decided, &[3, 4]);
}

#[test]
fn view_data_replaced_during_validation_does_not_stop_leader() {
    // Only member 2 is Byzantine, and member 1 leads view 4.
    let mut world = World::running(1..=4);
    world.crash(2);
    let valid = proposal(&world, 1, 0, vec![request("a")]);
    let invalid = proposal(&world, 1, 0, vec![request("b"), request("b")]);
    for (id, records) in [(1, Vec::new()), (3, Vec::new()), (4, locked(&valid, 4, 0))] {
        restart_with(&mut world, id, records, 4);
    }
    world.node(1).is_validation_slow = true;
    let invented = view_data(&world, 2, 1, 4, Some(&invalid));
    send(&mut world, 2, &[1], &Content::ViewData(invented));
    world.ticks(2 * SECOND);
    assert!(world.core(1).verifier.is_busy(&Limits::default()));

    let replaced = view_data(&world, 2, 1, 4, None);
    send(&mut world, 2, &[1], &Content::ViewData(replaced));
    world.node(1).is_validation_slow = false;
    world.ticks(15 * SECOND);
    assert_eq!(world.core(1).view().view, 4, "the leader has sent no NewView");
}

#[test]
fn unsigned_view_data_does_not_fetch_new_view_each_tick() {
    use prost::Message as _;

    let mut world = World::running(1..=4);
    world.crash(1);
    world.ticks(8 * SECOND);
    assert_eq!(world.core(2).view().view, 1);
    world.node(2).sent.clear();
    let data = ViewData {
        next_view: 1,
        ..ViewData::default()
    };
    let unsigned = Content::ViewData(SignedViewData {
        raw_view_data: data.encode_to_vec().into(),
        ..SignedViewData::default()
    });
    let seconds = 10;
    for _ in 0..seconds * SECOND {
        send(&mut world, 1, &[2], &unsigned);
        world.ticks(1);
    }
    let sent = world.node(2).sent.iter();
    let copies = sent.filter(|sent| matches!(sent, Content::NewView(_))).count() as u64;
    assert!(
        copies <= seconds,
        "{copies} NewViews in {seconds} resend intervals"
    );
}
