//! Tests of checkpoints, snapshot transfer and shutdown.

use crate::support::WriteError;

use super::*;

/// Returns three members that create a checkpoint after every block.
fn three_with_frequent_checkpoints() -> World {
    let mut world = World::with_members(&[1, 2, 3]);
    world.snapshot_interval = 1;
    for id in [1, 2, 3] {
        world.join(id, &[1, 2, 3]);
    }
    world.start_all();
    world
}

/// Returns a cluster and a member that was down until the leader had compacted the entries it needs.
pub(super) fn far_behind() -> (World, u64) {
    let mut world = three_with_frequent_checkpoints();
    world.elect();
    let behind = world.follower();
    world.crash(behind);
    let leader = world.elect();
    for count in 0..30 {
        world.order_large(leader, &format!("e{count}"), 100_000);
    }
    (world, behind)
}

#[test]
fn checkpoints_bound_the_log_on_disk_and_in_memory() {
    let (world, _) = far_behind();
    let leader = world.leader().unwrap();
    let log = &world.nodes[&leader].log;
    let bytes: usize = log.entries.iter().map(|entry| entry.data.len()).sum();
    assert!(bytes < 3 << 20, "{bytes}");
    assert!(world.core(leader).node.window().bytes_through(u64::MAX) < 3 << 20);
    let checkpoint = log.checkpoint.as_ref().unwrap();
    assert_eq!(checkpoint.block_number, BlockNumber(30));
    assert!(log.entries[0].index <= checkpoint.index);
}

/// Returns the block numbers of the checkpoints created on `id`.
fn checkpoints(world: &World, id: u64) -> Vec<u64> {
    let notices = world.nodes[&id].notices.iter();
    let checkpoints = notices.filter_map(|notice| match notice {
        Notice::CheckpointCreated { block } => Some(block.0),
        _ => None,
    });
    checkpoints.collect()
}

#[test]
fn checkpoint_per_block_but_only_one_when_catching_up() {
    let mut world = three_with_frequent_checkpoints();
    let leader = world.elect();
    let behind = world.follower();
    world.crash(behind);
    for name in ["a", "b", "c", "d"] {
        world.submit(leader, name);
        world.tick(1);
    }
    assert_eq!(checkpoints(&world, leader), [1, 2, 3, 4]);
    world.start(behind).unwrap();
    world.tick(2);
    assert_eq!(world.names(behind).len(), 4);
    assert_eq!(checkpoints(&world, behind), [4]);
}

#[test]
fn follower_missing_one_large_block_needs_no_snapshot() {
    let mut world = three_with_frequent_checkpoints();
    let leader = world.elect();
    let behind = world.follower();
    world.order_large(leader, "before", 100);
    world.tick(1);
    world.crash(behind);
    world.order_large(leader, "large", 3 << 20);
    world.start(behind).unwrap();
    world.tick(3);
    assert_eq!(world.names(behind).len(), 2);
    let taken_over = world.core(behind).node.window().base().index;
    assert!(taken_over < 5, "it took over the state at {taken_over}");
}

/// If the snapshot were overwritten, the log would start at a block that no entries follow.
#[test]
fn late_block_write_does_not_overwrite_leader_snapshot() {
    let mut world = three_with_frequent_checkpoints();
    let leader = world.elect();
    let behind = world.follower();
    world.nodes.get_mut(&behind).unwrap().is_ledger_slow = true;
    world.submit(leader, "a");
    world.tick(1);
    assert_eq!(world.nodes[&behind].writes.len(), 1);
    world.cut.extend([(leader, behind), (behind, leader)]);
    for count in 0..30 {
        world.order_large(leader, &format!("e{count}"), 100_000);
    }
    world.cut.clear();
    world.tick(3);
    assert!(world.core(behind).delayed_snapshot.is_some());
    world.nodes.get_mut(&behind).unwrap().is_ledger_slow = false;
    world.tick_without_pulling(behind);
    world.crash(behind);
    world.start(behind).unwrap();
    world.tick(5);
    assert_eq!(world.nodes[&behind].ended, None);
    assert_eq!(world.names(behind).len(), 31);
}

#[test]
fn raised_checkpoint_interval_applies_from_its_config_block() {
    let mut world = World::with_members(&[1]);
    world.snapshot_interval = 1;
    world.join(1, &[1]);
    world.start_all();
    world.elect();
    world.order_large(1, "a", 100);
    let checkpoint = |world: &World| {
        let log = &world.nodes[&1].log;
        log.checkpoint.as_ref().map(|checkpoint| checkpoint.block_number)
    };
    assert_eq!(checkpoint(&world), Some(BlockNumber(1)));
    world.snapshot_interval = 1 << 20;
    world.reconfigure(1, consenters(&[1]), "raise");
    world.run();
    assert_eq!(world.names(1), [vec!["a"], vec!["config"]]);
    assert_eq!(checkpoint(&world), Some(BlockNumber(1)));
}

#[test]
fn a_member_starts_from_its_checkpoint() {
    let (mut world, _) = far_behind();
    let leader = world.leader().unwrap();
    world.crash(leader);
    world.start(leader).unwrap();
    world.tick(1);
    world.elect();
    world.order_large(leader, "after", 100);
    world.tick(2);
    assert_eq!(world.names(leader).len(), 31);
    assert_eq!(world.nodes[&leader].ended, None);
}

#[test]
fn lagging_member_installs_snapshot_and_pulls_blocks() {
    let (mut world, behind) = far_behind();
    world.start(behind).unwrap();
    world.tick(5);
    assert_eq!(world.names(behind).len(), 30);
    assert!(world.core(behind).node.window().base().index > 3, "by its state");
    let ticket = world.submit(behind, "after");
    world.tick(2);
    assert_eq!(world.ticket_outcome(behind, ticket), Some(Ok(BlockNumber(31))));
    world.assert_no_fork();
}

/// The leader has just restarted and its only follower lacks compacted entries, so nothing commits until the follower
/// catches up.
#[test]
fn restarted_leader_can_send_snapshot_immediately() {
    let (mut world, behind) = far_behind();
    let leader = world.leader().unwrap();
    let other = 6 - leader - behind;
    world.crash(other);
    world.crash(leader);
    world.start(leader).unwrap();
    world.start(behind).unwrap();
    world.elect();
    world.tick(5);
    assert_eq!(world.names(behind).len(), 30);
    let ticket = world.submit(behind, "after");
    world.tick(2);
    assert_eq!(world.ticket_outcome(behind, ticket), Some(Ok(BlockNumber(31))));
    world.assert_no_fork();
}

#[test]
fn lost_membership_block_is_fetched_again() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, behind) = (world.leader().unwrap(), world.follower());
    let config = world.nodes[&behind].config.clone();
    world.submit(leader, "a");
    world.tick(1);
    world.reconfigure(leader, consenters(&[1, 2, 3, 4]), "add 4");
    world.tick(3);
    world.crash(behind);
    let node = world.nodes.get_mut(&behind).unwrap();
    node.ledger.pop();
    node.config = config;
    world.start(behind).unwrap();
    world.submit(leader, "b");
    world.tick(5);
    assert_eq!(world.nodes[&behind].ended, None);
    assert_eq!(world.names(behind), [["a"], ["config"], ["b"]]);
}

#[test]
fn crash_during_block_fetch_is_not_log_loss() {
    let (mut world, behind) = far_behind();
    let others: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != behind).collect();
    world.start(behind).unwrap();
    for _ in 0..40 {
        // Messages are delivered, but block fetches stall.
        let pulled = world.nodes[&behind].catch_up.is_some();
        if pulled {
            break;
        }
        world.tick_without_pulling(behind);
    }
    assert!(world.nodes[&behind].catch_up.is_some());
    world.crash(behind);
    assert_eq!(world.names(behind).len(), 0);
    world.start(behind).unwrap();
    world.tick(3);
    assert_eq!(world.names(behind).len(), 30);
    assert!(others.contains(&world.leader().unwrap()));
    world.assert_no_fork();
}

/// Returns a cluster in which one member forwarded an envelope and was then partitioned until the leader had compacted
/// its log.
fn handed_before_a_state_is_taken_over(is_ordered: bool) -> (World, u64, u64) {
    let mut world = three_with_frequent_checkpoints();
    let leader = world.elect();
    let behind = world.follower();
    let ticket = world.submit(behind, "handed");
    if is_ordered {
        world.deliver();
    } else {
        world.wire.clear(); // lost in transit
    }
    world.cut.extend([(leader, behind), (behind, leader)]);
    for count in 0..30 {
        world.order_large(leader, &format!("e{count}"), 100_000);
    }
    world.cut.clear();
    world.elect();
    (world, behind, ticket)
}

#[test]
fn forwarded_envelope_is_found_in_blocks_pulled_for_snapshot() {
    let (mut world, behind, ticket) = handed_before_a_state_is_taken_over(true);
    world.tick(5);
    assert!(world.core(behind).node.window().base().index > 3, "by its state");
    let outcome = world.ticket_outcome(behind, ticket).unwrap().unwrap();
    let names = world.names(behind);
    assert!(
        names[usize::try_from(outcome.0).unwrap() - 1].contains(&"handed".to_owned()),
        "{outcome:?} {names:?}"
    );
}

#[test]
fn forwarded_envelope_is_found_when_block_precedes_snapshot() {
    let mut world = three_with_frequent_checkpoints();
    let leader = world.elect();
    let behind = world.follower();
    let ticket = world.submit(behind, "handed");
    world.deliver();
    for other in [1, 2, 3] {
        world.cut.extend([(other, behind), (behind, other)]);
    }
    for count in 0..30 {
        world.order_large(leader, &format!("e{count}"), 100_000);
    }
    world.tick(3 * ELECTION);
    world.cut.clear();
    let through = BlockNumber(30);
    world.report_config(behind, through);
    world.run();
    world.elect();
    world.tick(4 * ELECTION);
    assert!(world.core(behind).node.window().base().index > 3, "by its state");
    assert!(world.ticket_outcome(behind, ticket).unwrap().is_ok());
    let all = world.names(behind).concat();
    assert_eq!(all.iter().filter(|name| *name == "handed").count(), 1);
}

#[test]
fn undelivered_envelope_is_forwarded_again_after_snapshot() {
    let (mut world, behind, ticket) = handed_before_a_state_is_taken_over(false);
    world.tick(4 * ELECTION);
    let outcome = world.ticket_outcome(behind, ticket).unwrap().unwrap();
    assert!(outcome.0 > 30, "{outcome:?}");
    let all = world.names(behind).concat();
    assert_eq!(all.iter().filter(|name| *name == "handed").count(), 1);
    world.assert_no_fork();
}

#[test]
fn halting_leader_orders_pending_and_transfers_leadership() {
    let mut world = World::with_members(&[1, 2, 3]);
    world.batch = 10;
    for id in [1, 2, 3] {
        world.join(id, &[1, 2, 3]);
    }
    world.start_all();
    let leader = world.elect();
    world.tick(ELECTION);
    let ticket = world.submit(leader, "a");
    world.run();
    world.halt(leader);
    world.run();
    assert_eq!(world.ticket_outcome(leader, ticket), Some(Ok(BlockNumber(1))));
    assert_eq!(world.nodes[&leader].ended, Some(Action::End(Ended::Halted)));
    world.crash(leader);
    assert!(world.leader().is_some(), "a leader should be elected immediately");
}

#[test]
fn halting_follower_waits_for_forwarded_envelopes() {
    let mut world = World::running(&[1, 2, 3]);
    let follower = world.follower();
    let ticket = world.submit(follower, "a");
    world.halt(follower);
    assert_eq!(world.nodes[&follower].ended, None);
    assert!(!world.core(follower).accepts());
    world.tick(2);
    assert_eq!(world.ticket_outcome(follower, ticket), Some(Ok(BlockNumber(1))));
    assert_eq!(world.nodes[&follower].ended, Some(Action::End(Ended::Halted)));
}

#[test]
fn halting_single_member_orders_accepted_envelopes() {
    let mut world = World::running(&[1]);
    world.nodes.get_mut(&1).unwrap().is_ledger_slow = true;
    let ticket = world.submit(1, "a");
    world.run();
    world.halt(1);
    assert_eq!(world.nodes[&1].ended, None);
    world.nodes.get_mut(&1).unwrap().is_ledger_slow = false;
    world.run();
    assert_eq!(world.ticket_outcome(1, ticket), Some(Ok(BlockNumber(1))));
    assert_eq!(world.nodes[&1].ended, Some(Action::End(Ended::Halted)));
}

#[test]
fn failed_write_fails_chain_with_unknown_outcomes() {
    let mut world = World::running(&[1]);
    world.nodes.get_mut(&1).unwrap().is_ledger_slow = true;
    let tickets = ["a", "b"].map(|name| world.submit(1, name));
    world.run();
    let error = WriteError {
        number: BlockNumber(1),
        reason: "disk gone".to_owned(),
    };
    world.step(1, Event::WriteFailed(error.clone()));
    for ticket in tickets {
        assert!(matches!(
            world.ticket_outcome(1, ticket),
            Some(Err(TicketError::Unknown { .. }))
        ));
    }
    assert_eq!(world.nodes[&1].ended, Some(Action::Errored(error)));
}

#[test]
fn block_not_linking_to_ledger_is_reported_as_fork() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    let follower = world.follower();
    world.crash(follower);
    let (block, _) = &mut world.nodes.get_mut(&follower).unwrap().ledger[0];
    block.header.as_mut().unwrap().data_hash = "another".into();
    world.start(follower).unwrap();
    world.tick(1);
    world.submit(leader, "a");
    world.tick(1);
    let Some(Action::Errored(error)) = &world.nodes[&follower].ended else {
        panic!("the block was written");
    };
    let text = error.to_string();
    assert!(
        text.contains("entry 5: fork: the block's previous hash is "),
        "{text}"
    );
}

#[test]
fn missing_blocks_are_pulled_while_leaderless() {
    let mut world = World::running(&[1, 2, 3]);
    let behind = world.follower();
    for other in [1, 2, 3] {
        world.cut.extend([(other, behind), (behind, other)]);
    }
    let others = world.nodes.keys().copied().find(|id| *id != behind).unwrap();
    world.submit(others, "a");
    world.tick(3 * ELECTION);
    world.cut.clear();
    world.report_config(behind, BlockNumber(1));
    world.run();
    assert_eq!(world.names(behind), [["a"]]);
    world.crash(behind);
    world.start(behind).unwrap();
    world.run();
    assert_eq!(
        world.nodes[&behind].ended, None,
        "that its log is behind is on record"
    );
    world.elect();
    world.submit(behind, "b");
    world.tick(3);
    assert_eq!(world.names(behind), [["a"], ["b"]]);
    world.assert_no_fork();
}

#[test]
fn fetched_config_block_does_not_commit_stale_entries_at_restart() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(2);
    let old = world.leader().unwrap();
    let commit = world.core(old).node.commit();
    world.cut_off(old);
    for name in ["stale 1", "stale 2"] {
        world.submit(old, name);
        world.run();
    }
    world.crash(old);
    world.cut.clear();
    let leader = world.elect();
    world.submit(leader, "a");
    world.tick(2);
    for name in ["first", "second"] {
        world.reconfigure(leader, consenters(&[1, 2, 3]), name);
        world.tick(2);
    }
    assert_eq!(world.metadata(leader).raft_index, commit + 2);
    world.start(old).unwrap();
    world.report_config(old, BlockNumber(3));
    world.run();
    assert_eq!(world.names(old).len(), 3);
    world.crash(old);
    world.start(old).unwrap();
    world.crash(6 - old - leader);
    world.tick(6 * ELECTION);
    let leader = world.elect();
    let ticket = world.submit(leader, "b");
    world.tick(3);
    assert_eq!(world.ticket_outcome(leader, ticket), Some(Ok(BlockNumber(4))));
}
