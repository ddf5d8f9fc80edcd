//! Members that start on what is left of an earlier run.

use protos::wire::smartbftprotos::PrePrepare;

use super::world::*;

#[test]
fn members_that_restart_together_repeat_their_votes_and_make_no_others() {
    let mut world = World::running(1..=4);
    world.loses = |_, _, content| matches!(content, Content::Commit(_));
    world.submit(1, request("a"));
    world.run();
    let before: Vec<_> = (1..=4).map(|id| world.node(id).votes(1)).collect();
    assert!(before.iter().all(|votes| votes.len() == 2));
    for id in 1..=4 {
        world.crash(id);
    }
    world.loses = |_, _, _| false;
    for id in 1..=4 {
        world.start(id);
    }
    world.ticks(2 * SECOND);
    let votes: Vec<_> = (1..=4).map(|id| world.node(id).votes(1)).collect();
    assert_eq!(votes, before);
    assert!(world.nodes.values().all(|node| node.height() == 2));
}

#[test]
fn a_restarted_member_knows_what_is_in_the_newest_blocks() {
    let mut world = World::running(1..=4);
    world.submit(1, request("a"));
    world.run();
    world.crash(3);
    world.start(3);
    let again = world.submit(3, request("a"));
    assert_eq!(world.node(3).told[&again], Ok(BlockNumber(1)));
}

#[test]
fn a_restarted_leader_proposes_the_same_again() {
    let mut world = World::running(1..=4);
    world.cut_off_all();
    world.submit(1, request("a"));
    world.run();
    let voted = world.node(1).votes(1);
    assert_eq!(voted.len(), 1);
    world.crash(1);
    world.cut.clear();
    world.start(1);
    world.submit(1, request("b"));
    world.ticks(SECOND);
    assert!(voted.is_subset(&world.node(1).votes(1)));
    assert!(world.nodes.values().all(|node| node.height() == 3));
}

#[test]
fn a_member_that_has_left_a_view_votes_in_it_no_more() {
    let mut world = World::running(1..=4);
    let proposal = build(
        &world.core(3).expected(),
        vec![request("a").submission.envelope.into_entry()],
    );
    world.crash(1);
    world.loses = |_, _, content| matches!(content, Content::NewView(_) | Content::ViewData(_));
    world.ticks(5 * SECOND);
    assert!(world.core(3).view().is_stopped);
    world.crash(3);
    world.start(3);
    let message = PrePrepare {
        view: 0,
        seq: 1,
        proposal: Some(proposal),
        prev_commit_signatures: Vec::new(),
    };
    world.forge(1, 3, Content::PrePrepare(message));
    world.ticks(1);
    assert!(world.core(3).view().is_stopped);
    assert!(world.node(3).votes(1).is_empty());
}

#[test]
fn a_member_without_its_log_is_silent_until_the_others_have_decided_more() {
    let mut world = World::running(1..=4);
    world.submit(1, request("a"));
    world.run();
    world.crash(4);
    let node = world.node(4);
    node.log = crate::raft::log::LogState::default();
    node.may_have_forgotten = true;
    node.sent.clear();
    world.start(4);
    world.ticks(SECOND);
    world.submit(1, request("b"));
    world.ticks(SECOND);
    assert!(world.node(4).votes(2).is_empty());
    assert!(world.node(4).notices.contains(&Notice::Silent { until: 2 }));
    assert_eq!(world.node(1).height(), 3);
    world.ticks(20 * SECOND);
    assert_eq!(world.node(4).height(), 3);
    assert!(!world.core(4).view().is_stopped);
    world.submit(1, request("c"));
    world.ticks(SECOND);
    assert_eq!(world.node(4).votes(3).len(), 2);
    assert!(world.node(4).log.identity.is_some());
}

#[test]
fn a_log_begins_before_the_first_vote() {
    let mut world = World::running(1..=4);
    for id in 1..=4 {
        let log = &world.node(id).log;
        assert_eq!(log.identity.as_ref().map(|own| own.id), Some(ConsenterId(id)));
        assert_eq!(log.entries.len(), 1);
    }
    for name in ["a", "b", "c"] {
        world.submit(1, request(name));
        world.ticks(1);
    }
    // The last proposal and its Commit are what a restart needs.
    assert_eq!(world.node(2).log.entries.len(), 2);
}

#[test]
fn a_member_that_is_told_to_end_leaves_what_is_in_no_block() {
    let mut world = World::running(1..=4);
    world.cut_off_all();
    world.submit(2, request("a"));
    world.step(2, Event::Halt);
    assert!(world.core(2).accepts());
    world.step(2, Event::AllSubmitted);
    assert!(!world.core(2).accepts());
    world.ticks(10 * SECOND);
    assert_eq!(world.node(2).ended, Some(Ended::Halted));
    assert_eq!(world.node(2).log.saved.waiting(), 1);
    world.cut.clear();
    world.start(2);
    world.ticks(30 * SECOND);
    assert!(world.nodes.values().all(|node| node.height() == 2));
    assert_eq!(world.node(2).log.saved.waiting(), 0);
}

#[test]
fn a_leader_that_is_told_to_end_orders_what_its_clients_have_sent() {
    let mut world = World::running(1..=4);
    let ticket = world.submit(1, request("a"));
    world.step(1, Event::Halt);
    world.step(1, Event::AllSubmitted);
    world.run();
    assert_eq!(world.node(1).told[&ticket], Ok(BlockNumber(1)));
    assert_eq!(world.node(1).ended, Some(Ended::Halted));
    let next = world.submit(2, request("b"));
    world.ticks(10 * SECOND);
    assert_eq!(world.node(2).told[&next], Ok(BlockNumber(2)));
}

fn halt(world: &mut World, id: u64) {
    world.step(id, Event::Halt);
    world.step(id, Event::AllSubmitted);
}

#[test]
fn a_leader_that_is_told_to_end_is_replaced_without_a_timeout() {
    for members in [4, 7] {
        let mut world = World::running(1..=members);
        halt(&mut world, 1);
        world.run();
        assert_eq!(world.node(1).ended, Some(Ended::Halted));
        let ticket = world.submit(3, request("a"));
        world.run();
        assert_eq!(world.core(3).view().view, 1);
        assert_eq!(world.node(3).told[&ticket], Ok(BlockNumber(1)));
        world.start(1);
        world.ticks(5 * SECOND);
        assert_eq!(world.core(1).view(), world.core(3).view());
    }
}

#[test]
fn members_that_are_told_to_end_together_stay_in_their_view() {
    let mut world = World::running(1..=4);
    for id in 2..=4 {
        world.step(id, Event::Halt);
    }
    halt(&mut world, 1);
    world.ticks(SECOND);
    assert_eq!(world.node(1).ended, Some(Ended::Halted));
    assert!((2..=4).all(|id| world.core(id).view().view == 0 && !world.core(id).view().is_stopped));
}
