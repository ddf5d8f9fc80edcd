//! Members that restart from the state of an earlier run.

use identity::key::Signer;
use protos::wire::smartbftprotos::{PrePrepare, Prepare, ViewChange};

use super::forging::{pre_prepare, state};
use super::world::*;
use crate::bft::testing::{decide, genesis};
use crate::testing::vector;

#[test]
fn restarted_members_repeat_votes_and_cast_no_others() {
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
fn restarted_member_remembers_requests_of_recent_blocks() {
    let mut world = World::running(1..=4);
    world.submit(1, request("a"));
    world.run();
    world.crash(3);
    world.start(3);
    let again = world.submit(3, request("a"));
    assert_eq!(world.node(3).outcomes[&again], Ok(BlockNumber(1)));
}

#[test]
fn restarted_leader_repeats_its_proposal() {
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
fn member_never_votes_in_a_view_it_left() {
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
    world.forge(1, 3, Content::PrePrepare(pre_prepare(&proposal)));
    world.ticks(1);
    assert!(world.core(3).view().is_stopped);
    assert!(world.node(3).votes(1).is_empty());
}

#[test]
fn member_without_log_is_silent_until_later_decisions() {
    let mut world = World::running(1..=4);
    world.submit(1, request("a"));
    world.run();
    world.crash(4);
    let node = world.node(4);
    node.log = crate::wal::LogState::default();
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
fn restored_member_does_not_vote_twice() {
    let mut world = World::running(1..=4);
    for name in ["a", "b", "c", "d"] {
        world.submit(1, request(name));
        world.ticks(1);
    }
    // Member 1 is Byzantine. It sends member 4 one proposal for sequence 5 now, and a different one later.
    let [first, second] = ["first", "second"].map(|name| {
        let entry = request(name).submission.envelope.into_entry();
        Content::PrePrepare(PrePrepare {
            view: 0,
            seq: 5,
            proposal: Some(build(&world.core(4).expected(), vec![entry])),
            prev_commit_signatures: Vec::new(),
        })
    });
    world.forge(1, 4, first);
    world.run();
    let voted = world.node(4).votes(5);
    assert_eq!(voted.len(), 1);

    // Member 4 starts from a copy that ends at block 1, and is partitioned at first.
    world.crash(4);
    let node = world.node(4);
    node.blocks.truncate(2);
    node.log = crate::wal::LogState::default();
    node.may_have_forgotten = true;
    world.cut_off(4);
    world.start(4);
    world.ticks(30 * SECOND);
    world.cut.clear();
    world.ticks(20 * SECOND);
    assert_eq!([2, 4].map(|id| world.node(id).height()), [5, 5]);

    world.forge(1, 4, second);
    world.run();
    let notices = world.node(4).notices.clone();
    let silence = notices
        .iter()
        .filter(|notice| matches!(notice, Notice::Silent { .. } | Notice::VotesAgain));
    assert!(
        world.node(4).votes(5) == voted,
        "4 has prepared two proposals for view 0, sequence 5, after {:?}",
        silence.collect::<Vec<_>>()
    );
}

#[test]
fn silent_leader_does_not_propose_again_after_delayed_new_view() {
    let mut world = World::running(1..=4);
    world.loses = |_, _, content| matches!(content, Content::HeartBeat(_) | Content::NewView(_));
    for _ in 0..20 * SECOND {
        if world.core(2).snapshot().running == 0 {
            world.ticks(1);
        }
    }
    world.cut_off(2);
    world.submit(2, request("a"));
    world.run();
    let voted = world.node(2).votes(1);
    assert_eq!(voted.len(), 1);
    let is_new_view = |content: &&Content| matches!(content, Content::NewView(_));
    let new_view = world.node(2).sent.iter().find(is_new_view).unwrap().clone();

    // The leader of view 1 loses its log and receives no indication that view 1 is starting.
    world.crash(2);
    let node = world.node(2);
    node.log = crate::wal::LogState::default();
    node.may_have_forgotten = true;
    world.cut.clear();
    world.loses = |_, _, content| matches!(content, Content::ViewChange(_) | Content::ViewData(_));
    world.start(2);
    world.ticks(2 * SECOND);
    for id in [1, 3, 4] {
        world.forge(2, id, new_view.clone());
    }
    world.submit(2, request("b"));
    world.ticks(10 * SECOND);
    assert_eq!(world.core(2).snapshot().running, 1);
    assert_eq!(world.node(2).votes(1), voted);

    world.loses = |_, _, _| false;
    world.ticks(60 * SECOND);
    assert!(world.node(2).notices.contains(&Notice::VotesAgain));
    assert!(world.nodes.values().all(|node| node.height() == 2));
}

#[test]
fn log_is_initialized_before_the_first_vote() {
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
    // A restart needs only the last proposal and its Commit.
    assert_eq!(world.node(2).log.entries.len(), 2);
}

#[test]
fn halted_member_saves_pending_requests() {
    let mut world = World::running(1..=4);
    world.cut_off_all();
    world.submit(2, request("a"));
    world.step(2, Event::Halt);
    assert!(world.core(2).accepts());
    world.step(2, Event::AllSubmitted);
    assert!(!world.core(2).accepts());
    world.ticks(10 * SECOND);
    assert_eq!(world.node(2).ended, Some(Ended::Halted));
    assert_eq!(world.node(2).log.saved.envelopes.len(), 1);
    world.cut.clear();
    world.start(2);
    world.ticks(30 * SECOND);
    assert!(world.nodes.values().all(|node| node.height() == 2));
    assert_eq!(crate::saving::Unordered::unordered(world.core(2)).count(), 0);
}

#[test]
fn halting_leader_orders_its_clients_requests() {
    let mut world = World::running(1..=4);
    let ticket = world.submit(1, request("a"));
    world.step(1, Event::Halt);
    world.step(1, Event::AllSubmitted);
    world.run();
    assert_eq!(world.node(1).outcomes[&ticket], Ok(BlockNumber(1)));
    assert_eq!(world.node(1).ended, Some(Ended::Halted));
    let next = world.submit(2, request("b"));
    world.ticks(10 * SECOND);
    assert_eq!(world.node(2).outcomes[&next], Ok(BlockNumber(2)));
}

fn halt(world: &mut World, id: u64) {
    world.step(id, Event::Halt);
    world.step(id, Event::AllSubmitted);
}

#[test]
fn halting_leader_is_replaced_without_timeout() {
    for members in [4, 7] {
        let mut world = World::running(1..=members);
        halt(&mut world, 1);
        world.run();
        assert_eq!(world.node(1).ended, Some(Ended::Halted));
        let ticket = world.submit(3, request("a"));
        world.run();
        assert_eq!(world.core(3).view().view, 1);
        assert_eq!(world.node(3).outcomes[&ticket], Ok(BlockNumber(1)));
        world.start(1);
        world.ticks(5 * SECOND);
        assert_eq!(world.core(1).view(), world.core(3).view());
    }
}

#[test]
fn members_halted_together_keep_their_view() {
    let mut world = World::running(1..=4);
    for id in 2..=4 {
        world.step(id, Event::Halt);
    }
    halt(&mut world, 1);
    world.ticks(SECOND);
    assert_eq!(world.node(1).ended, Some(Ended::Halted));
    assert!((2..=4).all(|id| world.core(id).view().view == 0 && !world.core(id).view().is_stopped));
}

/// Returns a channel with `count` blocks after genesis, each signed by member 4.
fn signed_by_4(count: usize) -> World {
    let mut world = World::running(1..=4);
    world.loses = |from, _, content| from == 3 && matches!(content, Content::Commit(_));
    for name in ["a", "b", "c", "d"].into_iter().take(count) {
        world.submit(1, request(name));
        world.ticks(1);
    }
    world.loses = |_, _, _| false;
    world
}

/// Returns a leader message with a proposal that member 4 would currently accept.
fn proposal_for_4(world: &World, name: &'static str) -> Content {
    let expected = world.core(4).expected();
    let entry = request(name).submission.envelope.into_entry();
    Content::PrePrepare(pre_prepare(&build(&expected, vec![entry])))
}

/// Deletes member 4's log and all of its blocks from `height` onward.
fn lose_disk_of_4(world: &mut World, height: usize, is_noticed: bool) {
    world.crash(4);
    let node = world.node(4);
    node.blocks.truncate(height);
    node.log = crate::wal::LogState::default();
    node.may_have_forgotten = is_noticed;
}

fn order_two_blocks(world: &mut World) {
    for name in ["y", "z"] {
        world.submit(2, request(name));
        world.ticks(15 * SECOND);
    }
}

#[test]
fn wiped_member_joined_with_genesis_does_not_vote_twice() {
    let mut world = signed_by_4(3);
    let [first, second] = ["first", "second"].map(|name| proposal_for_4(&world, name));
    world.forge(1, 4, first);
    world.run();
    let voted = world.node(4).votes(4);
    assert_eq!(voted.len(), 1);

    lose_disk_of_4(&mut world, 1, false);
    world.start(4);
    world.ticks(5 * SECOND);
    assert_eq!(world.node(4).height(), 4);
    world.forge(1, 4, second);
    world.run();
    assert_eq!(world.node(4).votes(4), voted);
    let identity = world.node(4).log.identity.clone().unwrap();
    assert!(identity.lost.is_some(), "a restart must not end the silence");

    order_two_blocks(&mut world);
    assert_eq!(world.node(4).votes(5).len(), 2);
    assert_eq!(world.node(4).log.identity.clone().unwrap().lost, None);
}

/// Member 4 has signed block 1 and prepared sequence 2. It rejoins with the genesis block, handles `messages` while it is
/// partitioned, restarts, and fetches block 1.
fn assert_silent_after_rejoining(messages: fn(&World) -> Vec<(u64, Content)>) {
    let mut world = signed_by_4(1);
    let [first, second] = ["first", "second"].map(|name| proposal_for_4(&world, name));
    world.forge(1, 4, first);
    world.run();
    let voted = world.node(4).votes(2);

    lose_disk_of_4(&mut world, 1, false);
    world.cut_off(4);
    world.start(4);
    for (from, content) in messages(&world) {
        world.forge(from, 4, content);
        world.run();
    }
    assert!(world.node(4).records().len() > 1 || !world.node(4).votes(1).is_empty());
    world.crash(4);
    world.start(4);
    world.cut.clear();
    world.ticks(20 * SECOND);
    assert_eq!(world.node(4).height(), 2);
    assert!(world.core(4).snapshot().is_silent);
    world.forge(1, 4, second);
    world.run();
    assert_eq!(world.node(4).votes(2), voted);
}

#[test]
fn new_prepare_does_not_hide_a_lost_signature() {
    assert_silent_after_rejoining(|world| vec![(1, proposal_for_4(world, "other"))]);
}

#[test]
fn new_commit_does_not_hide_a_lost_signature() {
    assert_silent_after_rejoining(|world| {
        let entry = request("other").submission.envelope.into_entry();
        let proposal = build(&world.core(4).expected(), vec![entry]);
        let prepare = Content::Prepare(Prepare {
            seq: 1,
            digest: digest(&proposal),
            ..Prepare::default()
        });
        let proposal = Content::PrePrepare(pre_prepare(&proposal));
        vec![(1, proposal), (1, prepare.clone()), (2, prepare)]
    });
}

#[test]
fn new_view_change_does_not_hide_a_lost_signature() {
    assert_silent_after_rejoining(|_| {
        let request = Content::ViewChange(ViewChange {
            next_view: 1,
            ..ViewChange::default()
        });
        vec![(1, request.clone()), (2, request)]
    });
}

/// A fetched config block takes effect before the core sees it. Like a config that has replaced the member's key, the test keys
/// reject this real signature.
#[test]
fn signature_with_a_replaced_key_is_a_lost_vote() {
    let file = |name| vector(&format!("crypto/ordererOrganizations/ord.vec.test/ca/{name}"));
    let key = Signer::from_pem(std::str::from_utf8(&file("priv_sk")).unwrap()).unwrap();
    let mut config = config(1..=4);
    config.members[3].identity.as_mut().unwrap().certificate = file("ca.ord.vec.test-cert.pem");
    let mut decision = decide(&genesis(), "a", &[1, 2, 4]);
    let message = decision.signatures[2].value.slice("4".len()..);
    for (signed, is_lost) in [(&message[..], true), (b"another block", false)] {
        let mut world = World::with(&config);
        decision.signatures[2].value = key.sign(signed).into();
        let block = into_block(&decision.proposal, &decision.signatures).unwrap();
        world.step(4, Event::Pulled { block });
        assert_eq!(world.core(4).snapshot().is_silent, is_lost);
    }
}

#[test]
fn late_member_that_never_voted_is_not_silenced() {
    let mut world = World::running(1..=4);
    lose_disk_of_4(&mut world, 1, false);
    order_two_blocks(&mut world);
    world.start(4);
    world.ticks(5 * SECOND);
    world.crash(3);
    let ticket = world.submit(1, request("a"));
    world.ticks(SECOND);
    assert_eq!(world.node(1).outcomes[&ticket], Ok(BlockNumber(3)));
}

#[test]
fn silent_member_sends_no_view_data() {
    let mut world = signed_by_4(1);
    lose_disk_of_4(&mut world, 2, true);
    world.node(4).sent.clear();
    world.start(4);
    world.ticks(SECOND);
    world.crash(1);
    world.ticks(60 * SECOND);
    let is_claim = |content: &Content| matches!(content, Content::ViewData(_) | Content::NewView(_));
    assert!(!world.node(4).sent.iter().any(is_claim));
    assert!(world.core(4).view().is_stopped);
}

#[test]
fn silent_leader_votes_again_in_the_next_view() {
    let mut world = signed_by_4(1);
    world.crash(1);
    world.node(1).log = crate::wal::LogState::default();
    world.node(1).may_have_forgotten = true;
    world.start(1);
    world.ticks(20 * SECOND);
    assert_eq!(world.core(1).view().view, 1);
    assert!(!world.core(1).view().is_stopped);
}

#[test]
fn view_that_was_starting_does_not_end_silence() {
    let mut world = signed_by_4(1);
    // All members leave view 0, but view 1 does not start yet. Its leader could have sent member 4 a `NewView` and a
    // proposal.
    world.loses = |_, _, content| {
        matches!(
            content,
            Content::HeartBeat(_) | Content::Commit(_) | Content::ViewData(_)
        )
    };
    world.ticks(6 * SECOND);
    lose_disk_of_4(&mut world, 2, true);
    world.start(4);
    world.ticks(3 * SECOND);
    world.loses = |_, _, _| false;
    world.ticks(10 * SECOND);
    assert_eq!(world.core(4).view().view, 1);
    assert!(world.core(4).view().is_stopped);
    order_two_blocks(&mut world);
    assert!(!world.core(4).view().is_stopped);
}

#[test]
fn false_state_neither_shortens_nor_prolongs_silence() {
    for claimed in [0, u64::MAX] {
        let mut world = signed_by_4(4);
        lose_disk_of_4(&mut world, 2, true);
        world.cut_off(4);
        world.start(4);
        world.ticks(30 * SECOND);
        world.forge(1, 4, state(claimed, claimed));
        world.cut.retain(|(from, to)| ![from, to].contains(&&2));
        world.ticks(20 * SECOND);
        assert_eq!(world.node(4).height(), 5);
        assert!(world.core(4).view().is_stopped, "{claimed}");
        world.cut.clear();
        order_two_blocks(&mut world);
        assert!(!world.core(4).view().is_stopped, "{claimed}");
    }
}

#[test]
fn own_signature_beyond_the_goal_restarts_silence() {
    let mut world = signed_by_4(1);
    world.cut_off(2);
    for name in ["b", "c", "d"] {
        world.submit(1, request(name));
        world.ticks(1);
    }
    let [first, second] = ["first", "second"].map(|name| proposal_for_4(&world, name));
    world.forge(1, 4, first);
    world.run();
    let voted = world.node(4).votes(5);
    assert_eq!(voted.len(), 1);

    // Member 4 receives states only from member 2, which is behind, and from member 1, which falsely claims to be
    // behind.
    lose_disk_of_4(&mut world, 2, true);
    world.cut_off(4);
    world.cut.retain(|pair| ![(2, 4), (4, 2)].contains(pair));
    world.start(4);
    world.forge(1, 4, state(0, 1));
    world.ticks(5 * SECOND);
    assert!(world.node(4).notices.contains(&Notice::Silent { until: 2 }));

    world.cut.clear();
    world.cut_off(2);
    world.ticks(20 * SECOND);
    assert_eq!(world.node(4).height(), 5);
    world.forge(1, 4, second);
    world.run();
    assert_eq!(world.node(4).votes(5), voted);

    world.cut.clear();
    order_two_blocks(&mut world);
    assert!(!world.core(4).view().is_stopped);
}

#[test]
fn view_stated_by_one_member_does_not_end_silence() {
    let mut world = signed_by_4(1);
    halt(&mut world, 1);
    world.run();
    world.start(1);
    world.ticks(5 * SECOND);
    assert_eq!(world.core(4).view().view, 1);
    let [first, second] = ["first", "second"].map(|name| proposal_for_4(&world, name));
    world.forge(2, 4, first);
    world.run();
    let voted = world.node(4).votes(2);
    assert_eq!(voted.len(), 1);

    // Member 4 receives states only from member 3 and from the leader, which conceals its view at first.
    lose_disk_of_4(&mut world, 2, true);
    world.cut_off(4);
    world.cut.retain(|pair| ![(3, 4), (4, 3)].contains(pair));
    world.start(4);
    world.forge(2, 4, state(0, 2));
    world.ticks(10 * SECOND);
    world.forge(2, 4, state(1, 2));
    world.ticks(SECOND);
    assert_eq!(world.core(4).view().view, 1);
    world.forge(2, 4, second);
    world.run();
    assert_eq!(world.node(4).votes(2), voted);

    world.cut.clear();
    order_two_blocks(&mut world);
    assert!(!world.core(4).view().is_stopped);
}

#[test]
fn pending_requests_are_given_up_at_a_pruned_block() {
    let mut world = World::running(1..=4);
    world.cut_off(4);
    let ticket = world.submit(4, request("y"));
    order_two_blocks(&mut world);
    let block = world.node(1).blocks[2].clone();
    world.step(4, Event::Pulled { block });
    let outcome = &world.node(4).outcomes[&ticket];
    assert!(matches!(outcome, Err(TicketError::Unknown { .. })), "{outcome:?}");
    assert_eq!(world.core(4).load().pending, 0);
}

#[test]
fn isolated_member_fetches_blocks_before_heartbeat_timeout() {
    let mut world = World::with(&BftConfig {
        heartbeat_timeout: Duration::from_mins(1),
        ..config(1..=4)
    });
    order_two_blocks(&mut world);
    lose_disk_of_4(&mut world, 1, false);
    // Simulates a member whose id in the genesis block is no longer valid.
    world.loses = |from, to, _| from == 4 || to == 4;
    world.start(4);
    world.ticks(5 * SECOND);
    assert_eq!(world.node(4).height(), 3);
}
