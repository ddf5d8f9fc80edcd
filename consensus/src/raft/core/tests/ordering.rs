use protos::ConsenterId;

use super::*;
use crate::testing::normal;

#[test]
fn a_block_reaches_every_ledger_with_the_same_metadata() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    let ticket = world.submit(leader, "a");
    world.tick(1);
    assert_eq!(world.ticket_outcome(leader, ticket), Some(Ok(BlockNumber(1))));
    for id in [1, 2, 3] {
        assert_eq!(world.names(id), [["a"]]);
        let metadata = world.metadata(id);
        assert_eq!(metadata.consenter_ids, [1, 2, 3]);
        assert_eq!((metadata.next_consenter_id, metadata.raft_index), (4, 5));
    }
}

#[test]
fn follower_submission_is_ordered_by_leader() {
    let mut world = World::running(&[1, 2, 3]);
    let follower = world.follower();
    let tickets: Vec<_> = ["a", "b", "c"].map(|name| world.submit(follower, name)).into();
    world.tick(2);
    assert_eq!(world.names(1), [["a"], ["b"], ["c"]]);
    for (ticket, number) in tickets.into_iter().zip(1..) {
        assert_eq!(
            world.ticket_outcome(follower, ticket),
            Some(Ok(BlockNumber(number)))
        );
    }
}

#[test]
fn restarted_member_resumes_where_it_stopped() {
    let mut world = World::running(&[1, 2, 3]);
    for name in ["a", "b", "c"] {
        world.submit(1, name);
        world.run();
    }
    let follower = world.follower();
    world.crash(follower);
    let leader = world.leader().unwrap();
    world.submit(leader, "d");
    world.tick(1);
    world.start(follower).unwrap();
    world.tick(3);
    assert_eq!(world.names(follower), [["a"], ["b"], ["c"], ["d"]]);
    assert_eq!(world.nodes[&follower].ended, None);
    world.assert_no_fork();
}

#[test]
fn cluster_recovers_after_all_members_crash() {
    let mut world = World::running(&[1, 2, 3]);
    world.submit(1, "a");
    world.tick(1);
    for id in [1, 2, 3] {
        world.crash(id);
    }
    world.start_all();
    let leader = world.elect();
    world.submit(leader, "b");
    world.tick(2);
    for id in [1, 2, 3] {
        assert_eq!(world.names(id), [["a"], ["b"]]);
    }
}

#[test]
fn accepted_envelope_survives_leader_failure() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    world.cut.insert((follower, leader));
    let ticket = world.submit(follower, "a");
    world.run();
    world.crash(leader);
    world.cut.clear();
    world.elect();
    world.tick(2);
    assert_eq!(world.ticket_outcome(follower, ticket), Some(Ok(BlockNumber(1))));
    world.start(leader).unwrap();
    world.tick(3);
    assert_eq!(world.names(leader), [["a"]]);
}

#[test]
fn deposed_leader_forwards_its_envelopes_to_successor() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    for other in [1, 2, 3] {
        world.cut.extend([(leader, other), (other, leader)]);
    }
    let ticket = world.submit(leader, "a");
    world.tick(3 * ELECTION);
    world.cut.clear();
    world.elect();
    world.tick(3);
    assert_eq!(world.ticket_outcome(leader, ticket), Some(Ok(BlockNumber(1))));
    assert_eq!(world.names(1), [["a"]]);
    world.assert_no_fork();
}

#[test]
fn reopened_stream_causes_no_duplicates() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    for name in ["a", "b", "c"] {
        world.submit(follower, name);
    }
    world.open_stream(follower, leader, true);
    world.tick(2);
    assert_eq!(world.names(leader), [["a"], ["b"], ["c"]]);
}

#[test]
fn envelopes_lost_with_stream_are_resent() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    let tickets = ["a", "b"].map(|name| {
        world.cut.insert((follower, leader));
        let ticket = world.submit(follower, name);
        world.run();
        ticket
    });
    world.cut.clear();
    let late = world.submit(follower, "c");
    world.run();
    assert_eq!(world.names(leader), [[""; 0]; 0], "the gap is seen");
    world.tick(2 * ELECTION + 1);
    assert_eq!(world.names(leader), [["a"], ["b"], ["c"]]);
    assert_eq!(
        world.ticket_outcome(follower, tickets[0]),
        Some(Ok(BlockNumber(1)))
    );
    assert_eq!(world.ticket_outcome(follower, late), Some(Ok(BlockNumber(3))));
}

#[test]
fn messages_wait_for_their_writes_to_be_durable() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    let [slow, fast] = [1, 2, 3]
        .into_iter()
        .filter(|id| *id != leader)
        .collect::<Vec<_>>()[..]
    else {
        panic!();
    };
    world.nodes.get_mut(&slow).unwrap().is_log_slow = true;
    world.crash(fast);
    let ticket = world.submit(leader, "a");
    world.tick(3);
    assert_eq!(
        world.ticket_outcome(leader, ticket),
        None,
        "one log of three is no majority"
    );
    world.nodes.get_mut(&slow).unwrap().is_log_slow = false;
    world.tick(1);
    assert_eq!(world.ticket_outcome(leader, ticket), Some(Ok(BlockNumber(1))));
}

#[test]
fn a_leader_commits_with_the_others_while_its_own_disk_is_slow() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    world.nodes.get_mut(&leader).unwrap().is_log_slow = true;
    let ticket = world.submit(leader, "a");
    world.tick(2);
    assert_eq!(world.names(world.follower()), [["a"]]);
    assert_eq!(
        world.ticket_outcome(leader, ticket),
        None,
        "it applies only what it has in its own log"
    );
    world.nodes.get_mut(&leader).unwrap().is_log_slow = false;
    world.tick(1);
    assert_eq!(world.ticket_outcome(leader, ticket), Some(Ok(BlockNumber(1))));
}

#[test]
fn slow_ledger_counts_as_lag_only_in_a_cluster() {
    for (names, lag) in [(&[1][..], 0), (&[1, 2, 3], 1)] {
        let mut world = World::running(names);
        let leader = world.leader().unwrap();
        world.nodes.get_mut(&leader).unwrap().is_ledger_slow = true;
        world.submit(leader, "a");
        world.tick(1);
        assert_eq!(world.nodes[&leader].writes.len(), 1);
        assert_eq!(world.core(leader).load().behind, lag);
    }
}

#[test]
fn batch_timer_cuts_pending_envelopes() {
    let mut world = World::with_members(&[1]);
    world.batch = 10;
    world.nodes.clear();
    world.join(1, &[1]);
    world.start_all();
    world.submit(1, "a");
    world.submit(1, "b");
    world.run();
    world.fire(1);
    assert_eq!(world.names(1), [["a", "b"]]);
    assert_eq!(world.nodes[&1].timer, None);
}

#[test]
fn cut_when_idle_batches_only_while_a_block_is_in_flight() {
    let mut world = World::with_members(&[1, 2, 3]);
    (world.batch, world.cut_when_idle) = (3, true);
    world.start_all();
    world.elect();
    let leader = world.leader().unwrap();
    for name in ["a", "b", "c", "d", "e", "f"] {
        world.submit(leader, name);
    }
    world.run();
    assert_eq!(world.names(leader), [&["a"][..], &["b", "c", "d"], &["e", "f"]]);
    assert_eq!(world.nodes[&leader].timer, None);
}

#[test]
fn minimum_interval_delays_only_partial_batches_after_a_cut() {
    let mut world = World::with_members(&[1, 2, 3]);
    (world.batch, world.cut_when_idle) = (3, true);
    world.min_cut_interval = std::time::Duration::from_millis(50);
    world.start_all();
    world.elect();
    let leader = world.leader().unwrap();
    let submit = |world: &mut World, names: &[&str]| {
        for name in names {
            world.submit(leader, name);
            world.run();
        }
    };
    submit(&mut world, &["a", "b", "c", "d", "e", "f"]);
    assert_eq!(world.names(leader), [&["a"][..], &["b", "c", "d"]]);
    world.fire(leader);
    submit(&mut world, &["g"]);
    assert_eq!(world.names(leader)[2..], [["e", "f"]]);
    world.fire(leader);
    world.fire(leader);
    assert_eq!(world.nodes[&leader].timer, None);
    submit(&mut world, &["h"]);
    assert_eq!(world.names(leader)[3..], [["g"], ["h"]]);
}

#[test]
fn cut_when_idle_does_not_wait_for_distant_followers() {
    let mut world = World::with_members(&[1, 2, 3]);
    (world.batch, world.cut_when_idle) = (100, true);
    world.start_all();
    world.elect();
    let leader = world.leader().unwrap();
    world.cut.extend([1, 2, 3].map(|other| (other, leader)));
    for count in 0..50 {
        world.submit(leader, &format!("e{count}"));
        world.run();
    }
    let node = &world.core(leader).node;
    assert_eq!(node.last_index() - node.commit(), 5);
    world.cut.clear();
    world.tick(3);
    let sizes: Vec<_> = world.names(leader).iter().map(Vec::len).collect();
    assert!(sizes[0] < sizes[4], "{sizes:?}");
    assert_eq!(sizes.iter().sum::<usize>(), 50);
}

#[test]
fn shutdown_with_a_full_window_does_not_wait_for_the_timer() {
    let mut world = World::with_members(&[1]);
    world.batch = 3;
    world.start_all();
    world.elect();
    for count in 0..20 {
        world.submit(1, &format!("e{count}"));
    }
    world.halt(1);
    world.run();
    assert_eq!(world.names(1).concat().len(), 20);
}

#[test]
fn envelopes_lost_on_the_way_to_fabric_do_not_fill_the_pipeline() {
    for supports_marks in [true, false] {
        let mut world = World::running(&[1, 2, 3]);
        let (leader, follower) = (world.leader().unwrap(), world.follower());
        world.open_stream(follower, leader, supports_marks);
        for count in 0..20 {
            world.submit(follower, &format!("e{count}"));
        }
        assert_eq!(world.core(follower).backlog().fills_pipeline, supports_marks);
    }
}

#[test]
fn envelope_forwarded_during_shutdown_does_not_wait_for_the_timer() {
    let mut world = World::with_members(&[1, 2, 3]);
    world.batch = 3;
    world.start_all();
    let (leader, follower) = (world.elect(), world.follower());
    world.submit(leader, "early");
    world.halt(leader);
    world.submit(follower, "late");
    world.run();
    assert_eq!(world.names(leader).concat(), ["early", "late"]);
}

#[test]
fn overdue_batch_does_not_wait_for_invalid_envelopes() {
    let mut world = World::with_members(&[1, 2, 3]);
    (world.batch, world.limits.checks) = (3, 1);
    world.start_all();
    let (leader, follower) = (world.elect(), world.follower());
    let term = world.core(leader).node.term();
    world.reconfigure(leader, consenters(&[1, 2, 3]), "update");
    for number in 1..200 {
        let name = if number == 1 { "good" } else { "bad" };
        world.forward((follower, leader), name, Some((term, number, follower)));
    }
    world.run();
    world.fire(leader);
    assert_eq!(world.names(leader).concat(), ["config", "good"]);
}

#[test]
fn proposals_respect_in_flight_block_limit() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    for other in [1, 2, 3] {
        world.cut.extend([(other, leader)]);
    }
    for count in 0..9 {
        world.submit(leader, &format!("e{count}"));
    }
    world.run();
    let before = world.core(leader).node.commit();
    assert_eq!(world.core(leader).node.last_index() - before, 5);
    world.cut.clear();
    world.tick(3);
    assert_eq!(world.names(leader).len(), 9);
}

#[test]
fn stale_duplicate_and_early_marks_are_dropped() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    let term = world.core(leader).status().term;
    for (term, number, name) in [
        (term - 1, 1, "old"),
        (term, 2, "early"),
        (term, 1, "first"),
        (term, 1, "doubled"),
        (term, 2, "second"),
    ] {
        world.forward((follower, leader), name, Some((term, number, follower)));
    }
    world.tick(1);
    assert_eq!(world.names(follower), [["first"], ["second"]]);
}

/// The sender was removed and added again, but has not learned its new id yet. Once it has, it forwards its unordered
/// envelopes again.
#[test]
fn envelopes_with_stale_sender_id_are_ignored() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    let term = world.core(leader).status().term;
    world.forward((follower, leader), "as the old one", Some((term, 1, 9)));
    world.forward((follower, leader), "as itself", Some((term, 1, follower)));
    world.tick(1);
    assert_eq!(world.names(follower), [["as itself"]]);
}

#[test]
fn dropped_envelope_leaves_no_sequence_gap() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    world.cut.insert((follower, leader));
    let dropped = world.submit(follower, "bad");
    world.run();
    world.cut.clear();
    world.reconfigure(leader, consenters(&[1, 2, 3]), "same");
    world.tick(2);
    assert!(matches!(
        world.ticket_outcome(follower, dropped),
        Some(Err(TicketError::Dropped { .. }))
    ));
    world.submit(follower, "a");
    world.open_stream(follower, leader, true);
    world.tick(2);
    assert_eq!(world.names(leader), [["config"], ["a"]]);
}

#[test]
fn envelope_does_not_match_block_from_before_forwarding() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    world.submit(leader, "a");
    world.tick(1);
    let again = world.submit(follower, "a");
    world.tick(1);
    assert_eq!(world.ticket_outcome(follower, again), Some(Ok(BlockNumber(2))));
}

#[test]
fn identical_envelopes_resolve_oldest_first() {
    let mut world = World::running(&[1, 2, 3]);
    let follower = world.follower();
    let tickets = ["same", "same"].map(|name| world.submit(follower, name));
    world.tick(2);
    assert_eq!(world.names(follower), [["same"], ["same"]]);
    assert_eq!(
        world.ticket_outcome(follower, tickets[0]),
        Some(Ok(BlockNumber(1)))
    );
    assert_eq!(
        world.ticket_outcome(follower, tickets[1]),
        Some(Ok(BlockNumber(2)))
    );
}

#[test]
fn envelope_expires_after_a_minute_without_leader() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    for other in [1, 2, 3] {
        world.cut.extend([(leader, other), (other, leader)]);
    }
    world.tick(3 * ELECTION);
    let ticket = world.submit(leader, "a");
    world.tick(601);
    let reason = "no leader accepted the envelope within 60 seconds".to_owned();
    assert_eq!(
        world.ticket_outcome(leader, ticket),
        Some(Err(TicketError::Dropped { reason }))
    );
}

/// Two nodes receive identical envelopes. A node may find the other node's copy in a block, so the leader must not wait
/// for that sequence number.
#[test]
fn leader_is_notified_of_skipped_sequence_numbers() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, sender) = (world.leader().unwrap(), world.follower());
    world.cut.insert((sender, leader));
    let (equal, after) = (world.submit(sender, "equal"), world.submit(sender, "after"));
    world.run();
    world.cut.clear();
    world.submit(leader, "equal");
    world.run();
    assert!(matches!(world.ticket_outcome(sender, equal), Some(Ok(_))));
    assert_eq!(
        world.ticket_outcome(sender, after),
        None,
        "it was lost on its way"
    );
    world.tick(3 * ELECTION);
    assert!(matches!(world.ticket_outcome(sender, after), Some(Ok(_))));
    assert_eq!(world.names(sender).concat(), ["equal", "after"]);
    world.assert_no_fork();
}

#[test]
fn single_member_has_lower_pending_limit() {
    let taken_in = |members: &[u64]| {
        let mut world = World::running(members);
        let leader = world.leader().unwrap();
        let mut count = 0;
        while world.core(leader).accepts() {
            world.submit_as(leader, normal("x", 1 << 20, 0));
            count += 1;
        }
        count
    };
    assert_eq!(taken_in(&[1]), 8);
    assert_eq!(taken_in(&[1, 2, 3]), 16);
}

#[test]
fn single_member_with_slow_ledger_applies_backpressure() {
    let mut world = World::running(&[1]);
    world.nodes.get_mut(&1).unwrap().is_ledger_slow = true;
    let mut count = 0;
    while world.core(1).accepts() {
        world.submit_as(1, normal("x", 1 << 20, 0));
        world.run();
        count += 1;
    }
    assert_eq!(count, 16 + 8, "committed, and on their way to that");
}

#[test]
fn expired_envelope_is_not_retransmitted() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(2);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    world.cut_off(follower);
    let first = world.submit(follower, "payment");
    world.tick(700);
    assert!(matches!(world.ticket_outcome(follower, first), Some(Err(_))));
    world.submit(leader, "payment");
    world.tick(2);
    assert_eq!(world.names(leader), [["payment"]]);
    world.cut.clear();
    world.tick(700);
    assert_eq!(world.names(leader), [["payment"]], "ordered twice");
}

/// `Dropped` promises that the envelope is in no block.
#[test]
fn dropped_envelope_is_not_retransmitted() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(2);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    world.cut.insert((follower, leader));
    let ticket = world.submit(follower, "invalid under config 1");
    world.reconfigure(leader, consenters(&[1, 2, 3]), "enter maintenance");
    world.tick(3);
    let outcome = world.ticket_outcome(follower, ticket);
    assert!(matches!(outcome, Some(Err(TicketError::Dropped { .. }))));
    world.reconfigure(leader, consenters(&[1, 2, 3]), "leave maintenance");
    world.tick(3);
    world.cut.clear();
    world.tick(10 * ELECTION);
    let blocks = world.names(leader);
    assert_eq!(blocks, [["config"], ["config"]], "ordered after it was dropped");
}

fn finish_disk_work(world: &mut World) {
    for id in [1, 2, 3] {
        while world.build(id) || world.sync(id) || world.write(id) {}
    }
}

/// Delivers all messages except those that `is_lost` selects by sender. Returns their number, including the lost ones.
fn exchange(world: &mut World, is_lost: impl Fn(u64) -> bool) -> usize {
    let mut count = 0;
    loop {
        finish_disk_work(world);
        match world.wire.front() {
            None => return count,
            Some((from, ..)) if is_lost(*from) => drop(world.wire.pop_front()),
            Some(_) => assert!(world.deliver()),
        }
        count += 1;
    }
}

#[test]
fn block_takes_an_append_a_response_and_a_commit_per_follower() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    world.submit(leader, "a");
    assert_eq!(exchange(&mut world, |_| false), 2 * 3);
    for id in [1, 2, 3] {
        assert_eq!(world.names(id), [["a"]]);
    }
}

#[test]
fn fabric_leader_gets_a_response_to_every_append() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    world.submit(leader, "a");
    let mut count = 0;
    loop {
        finish_disk_work(&mut world);
        if !world.deliver_as_fabric() {
            break;
        }
        count += 1;
    }
    assert_eq!(count, 2 * 4);
}

#[test]
fn lost_append_response_is_repeated_after_a_heartbeat() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    let follower = world.follower();
    world.submit(leader, "a");
    exchange(&mut world, |from| from == follower);
    let is_acknowledged = |world: &World| {
        let node = &world.core(leader).node;
        node.matched(ConsenterId(follower)) == node.last_index()
    };
    assert!(!is_acknowledged(&world));
    world.tick(1);
    assert!(is_acknowledged(&world));
}
