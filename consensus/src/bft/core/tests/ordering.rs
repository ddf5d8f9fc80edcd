//! The normal case, and requests on their way into a block.

use super::world::*;

#[test]
fn members_order_a_request_and_tell_its_client() {
    for members in 1..=7 {
        let mut world = World::running(1..=members);
        let ticket = world.submit(members, request("a"));
        world.run();
        world.ticks(1);
        let told = world.node(members).told.get(&ticket).cloned();
        assert_eq!(told, Some(Ok(BlockNumber(1))), "{members} members");
        for node in world.nodes.values() {
            assert_eq!(node.height(), 2, "{members} members");
            assert_eq!(node.blocks[1].header, world.nodes[&1].blocks[1].header);
        }
    }
}

#[test]
fn an_idle_leader_proposes_at_once_and_then_after_the_batch_interval() {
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
fn a_full_batch_does_not_wait() {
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
fn a_config_request_is_alone_in_its_block() {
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
fn no_vote_is_sent_before_the_log_has_it() {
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
fn one_request_in_two_hands_is_ordered_once() {
    let mut world = World::running(1..=4);
    let tickets = [1, 2, 3, 4].map(|id| (id, world.submit(id, request("a"))));
    world.run();
    world.ticks(4);
    for (id, ticket) in tickets {
        assert_eq!(world.node(id).told[&ticket], Ok(BlockNumber(1)));
        assert_eq!(world.node(id).height(), 2);
    }
    let again = world.submit(3, request("a"));
    assert_eq!(world.node(3).told[&again], Ok(BlockNumber(1)));
}

#[test]
fn a_request_above_a_lowered_limit_is_dropped_and_stops_nobody() {
    let mut world = World::running(1..=4);
    let small = BftConfig {
        request_bytes_max: 10,
        ..config(1..=4)
    };
    world.next_config = Some(small);
    world.submit(1, config_request("c"));
    let ticket = world.submit(1, request("large"));
    world.run();
    assert!(matches!(
        world.node(1).told[&ticket],
        Err(TicketError::Dropped { .. })
    ));
    assert_eq!(world.core(1).dropped(), 1);
}

#[test]
fn an_expired_request_may_be_sent_again() {
    let mut world = World::with(&BftConfig {
        complain_timeout: Duration::from_secs(1),
        remove_timeout: Duration::from_secs(1),
        ..config(1..=4)
    });
    world.cut_off_all();
    let ticket = world.submit(1, request("a"));
    world.ticks(2 * SECOND);
    assert!(matches!(
        world.node(1).told[&ticket],
        Err(TicketError::Unknown { .. })
    ));
    world.cut.clear();
    world.ticks(60 * SECOND);
    let again = world.submit(1, request("a"));
    world.ticks(60 * SECOND);
    assert!(world.node(1).told[&again].is_ok());
}

#[test]
fn a_laggard_gets_the_votes_that_it_missed() {
    let mut world = World::running(1..=4);
    world.node(4).is_judging_slow = true;
    world.submit(1, request("a"));
    world.run();
    assert_eq!(world.node(1).height(), 2);
    // It has lost what the others sent so far.
    world.crash(4);
    world.start(4);
    world.node(4).is_judging_slow = false;
    assert_eq!(world.node(4).height(), 1);
    world.ticks(60 * SECOND);
    assert_eq!(world.node(4).height(), 2);
}

#[test]
fn a_member_that_missed_blocks_fetches_them() {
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
fn a_decided_block_waits_for_no_orderer_that_is_silent() {
    let mut world = World::running(1..=4);
    world.node(4).is_fetching_slow = true;
    world.node(4).core.as_mut().unwrap().sync.schedule();
    world.step(4, Event::Tick);
    let ticket = world.submit(4, request("a"));
    world.run();
    assert_eq!(world.node(4).told.get(&ticket), Some(&Ok(BlockNumber(1))));
    assert!(world.nodes.values().all(|node| node.height() == 2));
}

#[test]
fn the_block_being_decided_may_come_by_a_sync() {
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
    assert_eq!(world.node(4).told[&ticket], Ok(BlockNumber(1)));
    world.submit(4, request("b"));
    world.ticks(1);
    assert!(world.nodes.values().all(|node| node.height() == 3));
}

#[test]
fn a_member_tells_where_it_is_and_counts_what_it_has_done() {
    let mut world = World::running(1..=4);
    world.submit(2, request("a"));
    world.run();
    let state = world.core(2).state();
    let place = [
        state.view,
        state.leader,
        state.sequence,
        state.decisions,
        state.phase,
    ];
    assert_eq!(place, [0, 1, 2, 1, 0]);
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
fn a_leader_judges_its_own_proposal_only_after_a_change_of_config() {
    let mut world = World::running(1..=4);
    world.node(1).is_judging_slow = true;
    world.submit(1, request("a"));
    world.run();
    assert_eq!(world.node(4).height(), 2);
    world.node(1).is_judging_slow = false;
    world.submit(1, config_request("c"));
    world.ticks(2);
    assert_eq!(world.node(4).height(), 3);
    world.node(1).is_judging_slow = true;
    world.submit(1, request("b")); // checked under the config before
    world.ticks(1);
    assert_eq!(world.node(4).height(), 3);
    world.node(1).is_judging_slow = false;
    world.run();
    assert_eq!(world.node(4).height(), 4);
}
