//! Normal-case ordering and request handling.

use super::world::*;

#[test]
fn ordered_request_resolves_its_ticket() {
    for members in 1..=7 {
        let mut world = World::running(1..=members);
        let ticket = world.submit(members, request("a"));
        world.run();
        world.ticks(1);
        let outcomes = world.node(members).outcomes.get(&ticket).cloned();
        assert_eq!(outcomes, Some(Ok(BlockNumber(1))), "{members} members");
        for node in world.nodes.values() {
            assert_eq!(node.height(), 2, "{members} members");
            assert_eq!(node.blocks[1].header, world.nodes[&1].blocks[1].header);
        }
    }
}

#[test]
fn idle_leader_proposes_immediately_then_waits_batch_interval() {
    let mut world = World::running(1..=4);
    world.submit(1, request("a"));
    world.run();
    assert_eq!(world.node(4).height(), 2);
    world.submit(1, request("b"));
    world.submit(1, request("c"));
    world.run();
    assert_eq!(world.node(4).height(), 2);
    world.ticks(1);
    let block = &world.node(4).blocks[2];
    assert_eq!(block.data.as_ref().unwrap().data.len(), 2);
}

#[test]
fn leader_waits_for_the_shorter_of_its_own_and_the_channels_interval() {
    for (own, expected) in [(None, 50), (Some(20), 20), (Some(80), 50)] {
        let mut world = World::running(1..=4);
        world.crash(1);
        world.node(1).batch_interval_max = own.map(Duration::from_millis);
        world.start(1);
        world.submit(1, request("a"));
        world.run();
        assert_eq!(world.node(1).timer_duration, Duration::from_millis(expected));
        assert_eq!(
            world.core(1).members.config().batch_interval,
            Duration::from_millis(50)
        );
    }
}

#[test]
fn follower_with_hung_log_queues_limited_proposals() {
    let mut world = World::running(1..=4);
    world.node(4).is_log_slow = true;
    for name in "a b c d e f g h i j k l".split(' ') {
        world.submit(1, request(name));
        world.ticks(20 * SECOND);
    }
    assert_eq!(world.node(4).height(), 13);
    assert_eq!(
        world.node(4).log_writes.len() as u64,
        Limits::default().open_writes
    );
    world.node(4).is_log_slow = false;
    world.crash(3);
    world.submit(1, request("m"));
    world.ticks(SECOND);
    assert_eq!(world.node(4).height(), 14);
}

#[test]
fn full_batch_is_proposed_immediately() {
    let mut world = World::with(&BftConfig {
        batch_count_max: 2,
        ..config(1..=4)
    });
    for name in ["a", "b", "c", "d", "e"] {
        world.submit(1, request(name));
        world.run();
    }
    assert_eq!(world.node(2).height(), 4); // a, then b and c, then d and e
}

#[test]
fn config_request_gets_its_own_block() {
    let mut world = World::running(1..=4);
    world.submit(1, request("a"));
    world.submit(1, request("b"));
    world.submit(1, config_request("c"));
    world.submit(1, request("d"));
    for _ in 0..4 {
        world.run();
        world.ticks(1);
    }
    let blocks = &world.node(3).blocks;
    let sizes = blocks.iter().map(|block| block.data.as_ref().unwrap().data.len());
    assert_eq!(sizes.collect::<Vec<_>>(), [1, 1, 1, 1, 1]);
    assert_eq!(world.node(3).config.last_config, BlockNumber(3));
}

#[test]
fn vote_is_sent_only_after_it_is_logged() {
    let mut world = World::running(1..=4);
    world.node(2).is_log_slow = true;
    world.submit(1, request("a"));
    world.run();
    assert!(world.node(2).votes(1).is_empty());
    assert_eq!(world.node(1).height(), 2);
    world.node(2).is_log_slow = false;
    world.run();
    assert_eq!(world.node(2).votes(1).len(), 2);
    assert_eq!(world.node(2).height(), 2);
}

#[test]
fn request_submitted_to_several_members_is_ordered_once() {
    let mut world = World::running(1..=4);
    let tickets = [1, 2, 3, 4].map(|id| (id, world.submit(id, request("a"))));
    world.run();
    world.ticks(4);
    for (id, ticket) in tickets {
        assert_eq!(world.node(id).outcomes[&ticket], Ok(BlockNumber(1)));
        assert_eq!(world.node(id).height(), 2);
    }
    let again = world.submit(3, request("a"));
    assert_eq!(world.node(3).outcomes[&again], Ok(BlockNumber(1)));
}

#[test]
fn request_above_lowered_limit_is_dropped_without_stalling() {
    let mut world = World::running(1..=4);
    let small = BftConfig {
        request_bytes_max: 10,
        ..config(1..=4)
    };
    world.next_config = Some(small);
    world.submit(1, config_request("c"));
    let ticket = world.submit(1, request("large"));
    world.ticks(SECOND);
    assert!(matches!(
        world.node(1).outcomes[&ticket],
        Err(TicketError::Dropped { .. })
    ));
    std::assert_matches!(world.losses(1)[..], [(1, crate::saving::Exit::Rejected(_))]);
}

#[test]
fn expired_request_can_be_resubmitted() {
    let mut world = World::with(&BftConfig {
        complain_timeout: Duration::from_secs(1),
        remove_timeout: Duration::from_secs(1),
        ..config(1..=4)
    });
    world.cut_off_all();
    let mut unsaved = request("a");
    unsaved.submission.needs_save = false;
    let ticket = world.submit(1, unsaved);
    world.ticks(2 * SECOND);
    assert!(matches!(
        world.node(1).outcomes[&ticket],
        Err(TicketError::Unknown { .. })
    ));
    world.cut.clear();
    world.ticks(60 * SECOND);
    let again = world.submit(1, request("a"));
    world.ticks(60 * SECOND);
    assert!(world.node(1).outcomes[&again].is_ok());
}

#[test]
fn lagging_member_receives_missed_votes() {
    let mut world = World::running(1..=4);
    world.node(4).is_validation_slow = true;
    world.submit(1, request("a"));
    world.run();
    assert_eq!(world.node(1).height(), 2);
    // The restart discards the messages that member 4 has received so far.
    world.crash(4);
    world.start(4);
    world.node(4).is_validation_slow = false;
    assert_eq!(world.node(4).height(), 1);
    world.ticks(60 * SECOND);
    assert_eq!(world.node(4).height(), 2);
}

#[test]
fn lagging_member_fetches_missed_blocks() {
    let mut world = World::running(1..=4);
    world.cut_off(4);
    for name in ["a", "b", "c"] {
        world.submit(1, request(name));
        world.ticks(1);
    }
    assert_eq!((world.node(1).height(), world.node(4).height()), (4, 1));
    world.cut.clear();
    world.ticks(10 * SECOND);
    assert_eq!(world.node(4).height(), 4);
    assert_eq!(world.core(4).view(), world.core(1).view());
}

#[test]
fn decided_block_does_not_wait_for_unresponsive_orderer() {
    let mut world = World::running(1..=4);
    world.node(4).is_fetching_slow = true;
    world.node(4).core.as_mut().unwrap().sync.schedule();
    world.step(4, Event::Tick);
    let ticket = world.submit(4, request("a"));
    world.run();
    assert_eq!(world.node(4).outcomes.get(&ticket), Some(&Ok(BlockNumber(1))));
    assert!(world.nodes.values().all(|node| node.height() == 2));
}

#[test]
fn block_being_decided_can_arrive_by_sync() {
    let mut world = World::running(1..=4);
    world.node(4).is_fetching_slow = true;
    world.node(4).core.as_mut().unwrap().sync.schedule();
    world.step(4, Event::Tick);
    world.loses = |_, to, content| to == 4 && matches!(content, Content::Commit(_));
    let ticket = world.submit(4, request("a"));
    world.run();
    assert_eq!((world.node(1).height(), world.node(4).height()), (2, 1));
    world.loses = |_, _, _| false;
    world.node(4).is_fetching_slow = false;
    world.run();
    assert_eq!(world.node(4).height(), 2);
    assert_eq!(world.node(4).outcomes[&ticket], Ok(BlockNumber(1)));
    world.submit(4, request("b"));
    world.ticks(1);
    assert!(world.nodes.values().all(|node| node.height() == 3));
}

#[test]
fn state_reports_position_and_counters() {
    let mut world = World::running(1..=4);
    world.submit(2, request("a"));
    world.run();
    let state = world.core(2).state();
    let position = [
        state.view,
        state.leader,
        state.sequence,
        state.decisions,
        state.phase as u64,
    ];
    assert_eq!(position, [0, 1, 2, 1, 0]);
    assert_eq!((state.proposed, state.waiting), (1, 0));
    let counts = state.counts;
    let counted = [
        counts.requests,
        counts.forwarded,
        counts.blocks,
        counts.transactions,
    ];
    assert_eq!(counted, [1; 4]);
    assert!(counts.block_bytes > 100);
    world.crash(1);
    world.submit(2, request("b"));
    world.ticks(8 * SECOND);
    let state = world.core(2).state();
    assert_eq!([state.view, state.committed_view, state.asked_view], [1; 3]);
    assert_eq!((state.leader, state.decisions), (2, 1));
}

#[test]
fn leader_validates_own_proposal_only_after_config_change() {
    let mut world = World::running(1..=4);
    world.node(1).is_validation_slow = true;
    world.submit(1, request("a"));
    world.run();
    assert_eq!(world.node(4).height(), 2);
    world.node(1).is_validation_slow = false;
    world.submit(1, config_request("c"));
    world.ticks(2);
    assert_eq!(world.node(4).height(), 3);
    world.node(1).is_validation_slow = true;
    world.submit(1, request("b")); // validated under the previous config
    world.ticks(1);
    assert_eq!(world.node(4).height(), 3);
    world.node(1).is_validation_slow = false;
    world.run();
    assert_eq!(world.node(4).height(), 4);
}

fn one_request_per_block() -> World {
    World::with(&BftConfig {
        batch_count_max: 1,
        ..config(1..=4)
    })
}

#[test]
fn next_proposal_is_built_before_the_decision() {
    let mut world = one_request_per_block();
    world.node(1).is_log_slow = true;
    world.submit(1, request("a"));
    world.submit(1, request("b"));
    world.run();
    assert_eq!(world.node(1).height(), 1);
    world.node(1).is_build_slow = true;
    world.node(1).is_log_slow = false;
    world.run();
    assert_eq!(world.node(4).height(), 3);
}

#[test]
fn draft_from_before_a_config_change_is_discarded() {
    let mut world = one_request_per_block();
    world.submit(1, config_request("c"));
    world.submit(1, request("a"));
    world.run();
    assert_eq!(world.node(4).height(), 3);
    assert_eq!(world.node(4).tip().decision.proposal.verification_sequence, 1);
}
