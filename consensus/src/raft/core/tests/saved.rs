//! Tests that pending envelopes are saved, and restored by the next run.

use std::assert_matches;

use super::configs::*;
use super::world::*;
use crate::saving::Exit;

/// Returns a three-member cluster, its leader and a follower.
pub(super) fn three() -> (World, u64, u64) {
    let mut world = World::running(&[1, 2, 3]);
    world.needs_save = true;
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    (world, leader, follower)
}

/// Like `three`, but the follower has saved an envelope that no other member has seen.
pub(super) fn left(name: &str) -> (World, u64, u64) {
    let (mut world, leader, follower) = three();
    world.cut_off(follower);
    world.submit(follower, name);
    world.run();
    assert_eq!(world.leave(follower), 1);
    (world, leader, follower)
}

/// Like `three`, but the leader cuts a block only when its timer is fired.
pub(super) fn with_open_batch() -> (World, u64, u64) {
    let (mut world, leader, follower) = three();
    world.batch = 100;
    world.reconfigure(leader, consenters(&[1, 2, 3]), "larger batches");
    world.tick(1);
    (world, leader, follower)
}

/// Stops the member and restarts it with full connectivity.
fn end_and_start(world: &mut World, id: u64) -> usize {
    let left = world.leave(id);
    world.cut.clear();
    world.start(id).unwrap();
    left
}

#[test]
fn undelivered_envelope_is_ordered_after_restart() {
    let (mut world, leader, follower) = three();
    world.cut_off(follower);
    world.submit(follower, "a");
    world.submit(follower, "b");
    world.run();
    assert_eq!(end_and_start(&mut world, follower), 2);
    world.tick(3 * ELECTION);
    assert_eq!(world.leader(), Some(leader), "of the same term");
    assert_eq!(world.names(leader), [["a"], ["b"]]);
    assert_eq!(world.save(follower), 0);
    assert!(
        world.nodes[&follower]
            .notices
            .contains(&Notice::Restored { waiting: 2 })
    );
}

#[test]
fn envelope_delivered_in_same_term_is_not_duplicated() {
    let (mut world, leader, follower) = three();
    world.submit(follower, "before");
    world.tick(2);
    world.submit(follower, "a");
    while world.deliver() {} // the envelope arrives, but the follower does not receive its block
    world.cut_off(follower);
    world.run();
    assert_eq!(world.names(leader), [["before"], ["a"]]);
    assert_eq!(world.names(follower), [["before"]]);
    assert_eq!(end_and_start(&mut world, follower), 1);
    world.submit(follower, "behind it");
    world.tick(3 * ELECTION);
    assert_eq!(world.leader(), Some(leader), "of the same term");
    assert_eq!(world.names(follower), [["before"], ["a"], ["behind it"]]);
    world.assert_no_fork();
}

#[test]
fn identical_saved_envelopes_are_counted_separately() {
    let (mut world, leader, follower) = three();
    world.submit(follower, "a");
    while world.deliver() {}
    world.cut_off(follower);
    world.run();
    world.submit(follower, "a");
    assert_eq!(end_and_start(&mut world, follower), 2);
    world.tick(3 * ELECTION);
    assert_eq!(world.names(leader), [["a"], ["a"]]);
}

#[test]
fn isolated_leader_saves_envelopes_for_next_leader() {
    let (mut world, leader, follower) = three();
    world.submit(leader, "a");
    world.tick(1);
    world.cut_off(leader);
    world.submit(leader, "b");
    world.run();
    assert_eq!(world.leave(leader), 1);
    let other = world.elect();
    world.submit(follower, "c");
    world.tick(1);
    world.cut.clear();
    world.start(leader).unwrap();
    world.tick(3 * ELECTION);
    assert_eq!(world.names(other), [["a"], ["c"], ["b"]]);
    world.assert_no_fork();
}

#[test]
fn saved_envelope_is_found_in_missed_blocks() {
    let (mut world, leader, follower) = three();
    world.submit(follower, "a");
    while world.deliver() {}
    world.cut_off(follower);
    world.run();
    assert_eq!(world.leave(follower), 1);
    let ledger = world.nodes[&leader].ledger.clone();
    let node = world.nodes.get_mut(&follower).unwrap();
    node.ledger = ledger;
    let identity = node.log.identity.clone().and_then(crate::wal::Identity::followed);
    node.log.identity = identity; // as a follower does when it pulls blocks without the log
    world.cut.clear();
    world.start(follower).unwrap();
    world.tick(3 * ELECTION);
    world.submit(follower, "b");
    world.tick(2);
    assert_eq!(world.names(follower), [["a"], ["b"]]);
}

#[test]
fn saved_envelopes_wait_indefinitely_for_a_leader() {
    let (mut world, leader, follower) = left("a");
    world.start(follower).unwrap();
    world.tick(1_000); // 100 s without messages from other members
    assert_eq!(world.core(follower).load().pending, 1);
    world.cut.clear();
    world.elect();
    world.tick(3 * ELECTION);
    assert_eq!(world.names(leader), [["a"]]);
}

#[test]
fn unordered_restored_envelopes_are_saved_again() {
    let (mut world, leader, follower) = left("a");
    for _ in 0..2 {
        world.start(follower).unwrap();
        world.run();
        assert_eq!(world.save(follower), 1);
        assert_eq!(world.leave(follower), 1);
    }
    world.cut.clear();
    world.start(follower).unwrap();
    world.tick(3 * ELECTION);
    assert_eq!(world.names(leader), [["a"]]);
}

#[test]
fn crashes_during_a_restore_repeat_nothing_within_one_term() {
    let (mut world, leader, follower) = with_open_batch();
    for (run, name) in ["a", "b", "c"].into_iter().enumerate() {
        world.submit(follower, name);
        assert_eq!(world.save(follower), run + 1);
        world.tick(3);
        world.crash(follower);
        world.start(follower).unwrap();
    }
    world.tick(3 * ELECTION);
    world.fire(leader);
    assert_eq!(world.names(leader).concat(), ["config", "a", "b", "c"]);
    assert_eq!(world.save(follower), 0);
}

#[test]
fn envelope_saved_before_it_was_forwarded_keeps_its_number() {
    let (mut world, leader, follower) = with_open_batch();
    world.crash(follower);
    world.start(follower).unwrap();
    world.submit(follower, "a");
    assert_eq!(
        (world.core(follower).status().leader, world.save(follower)),
        (None, 1)
    );
    world.tick(3);
    world.crash(follower);
    world.start(follower).unwrap();
    world.tick(3);
    world.fire(leader);
    assert_eq!(world.names(leader).concat(), ["config", "a"]);
}

#[test]
fn identical_envelope_waits_for_that_of_an_earlier_run() {
    let (mut world, leader, follower) = left("a");
    world.cut.clear();
    world.cut.insert((follower, leader));
    world.start(follower).unwrap();
    world.tick(2); // the restored copy is lost
    world.cut.clear();
    world.submit(follower, "a");
    world.tick(5 * ELECTION);
    assert_eq!(world.names(leader), [["a"], ["a"]]);
    assert_eq!(world.save(follower), 0);
}

#[test]
fn block_of_an_identical_committed_envelope_does_not_end_a_saved_one() {
    let (mut world, leader, follower) = three();
    world.needs_save = false;
    world.submit(follower, "a");
    while world.deliver() {}
    world.needs_save = true;
    world.submit(follower, "a");
    world.wire.clear();
    world.save(follower);
    world.tick(2);
    world.crash(follower);
    world.start(follower).unwrap();
    world.tick(3 * ELECTION);
    assert_eq!(world.names(leader), [["a"], ["a"]]);
}

#[test]
fn saved_envelope_outlasts_a_long_outage() {
    let (mut world, leader, follower) = three();
    world.cut_off(follower);
    world.submit(follower, "a");
    world.tick(2_000);
    world.cut.clear();
    world.tick(3 * ELECTION);
    assert_eq!(world.names(leader), [["a"]]);
}

#[test]
fn envelope_in_an_unreadable_block_is_ordered_again_and_leaves_the_node() {
    let (mut world, leader, follower) = three();
    world.submit(follower, "a");
    assert_eq!(world.save(follower), 1);
    world.tick(2);
    world.crash(follower);
    world.has_unreadable_blocks = true;
    world.start(follower).unwrap();
    world.tick(3);
    assert_eq!(world.names(leader), [["a"], ["a"]]);
    assert_eq!(world.save(follower), 0);
}

#[test]
fn restored_envelope_whose_number_was_skipped_blocks_no_later_one() {
    let (mut world, leader, follower) = three();
    world.cut_off(follower);
    world.needs_save = false;
    world.submit(follower, "expires");
    world.needs_save = true;
    world.submit(follower, "a");
    assert_eq!(world.save(follower), 2);
    world.tick(610);
    world.cut.clear();
    world.tick(700);
    assert_eq!(world.names(leader), [["a"]]);
    world.crash(follower);
    world.start(follower).unwrap();
    world.submit(follower, "b");
    world.tick(1_500);
    world.submit(follower, "expires");
    world.submit(follower, "c");
    world.tick(3 * ELECTION);
    assert_eq!(times_ordered(&world, leader, "c"), 1);
}

/// Forwards envelopes that wait in the leader's queue until a config update is applied.
fn forward_behind_config(world: &mut World, (leader, follower): (u64, u64), names: &[&str]) {
    world.nodes.get_mut(&leader).unwrap().is_build_slow = true;
    world.reconfigure(leader, consenters(&[1, 2, 3]), "ahead");
    for name in names {
        world.submit(follower, name);
    }
    world.run();
    world.nodes.get_mut(&leader).unwrap().is_build_slow = false;
}

pub(super) fn times_ordered(world: &World, id: u64, name: &str) -> usize {
    world.names(id).concat().iter().filter(|one| *one == name).count()
}

#[test]
fn valid_envelope_overtaken_by_another_nodes_copy_is_ordered_once() {
    let (mut world, leader, follower) = with_open_batch();
    world.submit(leader, "b");
    forward_behind_config(&mut world, (leader, follower), &["a", "b"]);
    world.tick(1_500);
    assert_eq!(world.save(follower), 1, "the leader's copy of b was matched");
    world.fire(leader);
    assert_eq!(times_ordered(&world, leader, "a"), 1);
}

#[test]
fn restored_envelope_overtaken_by_another_nodes_copy_is_ordered_once() {
    let (mut world, leader, follower) = with_open_batch();
    world.submit(leader, "b");
    forward_behind_config(&mut world, (leader, follower), &["a"]);
    assert_eq!(world.save(follower), 1);
    world.tick(2);
    world.crash(follower);
    world.start(follower).unwrap();
    world.tick(3);
    world.submit(follower, "b");
    world.tick(1_500);
    world.fire(leader);
    assert_eq!(times_ordered(&world, leader, "a"), 1);
}

#[test]
fn envelope_dropped_under_an_unchecked_config_is_validated_again() {
    let (mut world, leader, follower) = three();
    let name = "invalid under config 1";
    forward_behind_config(&mut world, (leader, follower), &[name, "b"]);
    // The follower's next check is under config 2, as after a fetch of two config blocks.
    world.nodes.get_mut(&follower).unwrap().config.sequence.0 += 1;
    world.tick(ELECTION);
    assert_eq!(times_ordered(&world, leader, name), 0);
    world.tick(1_500);
    assert_eq!(times_ordered(&world, leader, name), 1);
}

#[test]
fn envelope_overtaken_in_an_earlier_term_keeps_its_number() {
    let (mut world, _, follower) = three();
    world.batch = 100;
    world.cut_off(follower);
    world.submit(follower, "a");
    world.submit(follower, "b");
    assert_eq!(world.leave(follower), 2);
    world.start(follower).unwrap();
    // Another node's copy of "b" is ordered, and the next leader then holds "a" in its batch.
    let leader = (1..=3).find(|id| world.core(*id).leads()).unwrap();
    world.submit(leader, "b");
    world.reconfigure(leader, consenters(&[1, 2, 3]), "larger batches");
    world.cut.clear();
    world.cut.insert((follower, leader));
    world.tick(3);
    world.step(leader, Event::TransferLeadership);
    world.run();
    world.cut.clear();
    world.tick(1_500);
    let next = world.elect();
    world.fire(next);
    assert_eq!(times_ordered(&world, next, "a"), 1);
}

#[test]
fn removed_member_with_a_saved_envelope_stops_without_its_peer() {
    let mut world = World::running(&[1, 2]);
    world.needs_save = true;
    let (leader, removed) = (world.leader().unwrap(), world.follower());
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = true;
    world.reconfigure(leader, consenters(&[leader]), "without it");
    world.tick(2);
    world.crash(leader);
    world.submit(removed, "a");
    world.halt(removed);
    world.tick(3 * ELECTION);
    assert_eq!(
        world.nodes[&removed].ended,
        Some(Action::End(crate::Ended::Halted))
    );
}

/// Runs `ticks` under a leader that behaves as Fabric's and loses every envelope. Returns the ticks with a copy.
pub(super) fn copies_for_fabric(world: &mut World, ticks: u64) -> Vec<u64> {
    let mut copies = Vec::new();
    for tick in 0..ticks {
        (1..=3).for_each(|id| world.step(id, Event::Tick));
        loop {
            if world
                .wire
                .pop_front_if(|(_, _, kind, _)| *kind == MessageKind::Submit)
                .is_some()
            {
                copies.push(tick);
            } else if !(1..=3).any(|id| world.sync(id)) && !world.deliver_as_fabric() {
                break;
            }
        }
    }
    copies
}

#[test]
fn fabric_leader_gets_three_more_copies_each_after_a_wait() {
    let (mut world, leader, follower) = three();
    world.open_stream(follower, leader, false);
    world.submit(follower, "a");
    // The batch timeout and each election timeout are ten ticks.
    assert_eq!(copies_for_fabric(&mut world, 200), [0, 30, 61, 92]);
    let is_abandoned = |notice: &Notice| matches!(notice, Notice::GivenUp { count: 1, .. });
    assert!(world.nodes[&follower].notices.iter().any(is_abandoned));
    assert_matches!(world.losses(follower)[..], [(1, Exit::Refused(_))]);
    assert_eq!(world.save(follower), 0);
}

#[test]
fn restored_envelope_waits_for_the_copy_that_a_fabric_leader_may_hold() {
    let (mut world, _, follower) = left("a");
    world.cut.clear();
    world.start(follower).unwrap();
    let copies = copies_for_fabric(&mut world, 50);
    assert!(matches!(copies[..], [31..50]), "{copies:?}");
}

#[test]
fn invalid_saved_envelope_is_dropped_and_reported() {
    let (mut world, leader, follower) = left("bad");
    world.cut.clear();
    world.reconfigure(leader, consenters(&[1, 2, 3]), "same");
    world.tick(1);
    world.start(follower).unwrap();
    world.tick(3 * ELECTION);
    assert_eq!(world.names(leader), [["config"]]);
    assert_matches!(world.losses(follower)[..], [(1, Exit::Rejected(_))]);
    world.submit(follower, "good");
    world.tick(2);
    assert_eq!(world.names(leader), [["config"], ["good"]]);
}

/// Removes a follower that has one envelope in an unseen block and one undelivered envelope, then adds it again as
/// node 4. Also returns the leader.
fn put_back() -> (World, u64) {
    let (mut world, leader, gone) = three();
    world.submit(gone, "ordered");
    while world.deliver() {} // the envelope arrives, but the follower does not receive its block
    world.cut_off(gone);
    world.submit(gone, "nowhere");
    world.run();
    let rest: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != gone).collect();
    world.reconfigure(leader, consenters(&rest), "without it");
    world.tick(3);
    assert_eq!(world.leave(gone), 2);
    world.reconfigure(leader, consenters(&[rest[0], rest[1], gone]), "with it");
    world.tick(3);
    let log = world.nodes[&gone].log.clone();
    world.nodes.remove(&gone);
    world.join_behind(4, leader);
    world.nodes.get_mut(&4).unwrap().log = log;
    world.presented_certificates.insert(4, gone);
    world.cut.clear();
    (world, leader)
}

#[test]
fn readded_node_resumes_envelopes_under_new_id() {
    let (mut world, leader) = put_back();
    world.start(4).unwrap();
    world.submit(4, "new");
    world.tick(3 * ELECTION);
    assert_eq!(world.leader(), Some(leader), "of the same term");
    assert_eq!(
        world.names(leader).concat(),
        ["ordered", "config", "config", "nowhere", "new"]
    );
    assert_eq!(world.save(4), 0);
    world.assert_no_fork();
}

#[test]
fn queued_envelopes_of_a_removed_and_readded_member_are_ordered() {
    let (mut world, leader, gone) = three();
    let rest: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != gone).collect();
    let other = *rest.iter().find(|id| **id != leader).unwrap();
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = true;
    world.reconfigure(leader, consenters(&rest), "without it");
    world.run();
    world.reconfigure(other, consenters(&[rest[0], rest[1], gone]), "with it");
    world.run();
    world.submit(leader, "other");
    world.submit(gone, "as member");
    world.run();
    // The leader applies the config, but cannot commit the removal of the voter yet.
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = false;
    for id in &rest {
        world.nodes.get_mut(id).unwrap().is_log_slow = true;
    }
    world.run();
    world.submit(gone, "as voter");
    world.run();
    for id in &rest {
        world.nodes.get_mut(id).unwrap().is_log_slow = false;
    }
    world.tick(3);
    assert_eq!(
        world.names(leader).concat(),
        ["config", "config", "other", "as member", "as voter"]
    );
}

#[test]
fn saved_envelopes_are_given_up_if_all_nodes_pruned_their_blocks() {
    let (mut world, leader, follower) = left("a");
    for name in ["b", "c"] {
        world.submit(leader, name);
        world.tick(1);
    }
    world.start(follower).unwrap();
    // The driver skips pruned blocks, here the one with "b".
    let (block, _) = world.nodes[&leader].ledger.last().cloned().unwrap();
    world.step(follower, Event::Pulled { block });
    assert_eq!(world.save(follower), 0);
    let is_warning = |notice: &Notice| matches!(notice, Notice::GivenUp { count: 1, .. });
    assert!(world.nodes[&follower].notices.iter().any(is_warning));
    assert_matches!(world.losses(follower)[..], [(1, Exit::Untraceable(_))]);
}

#[test]
fn saved_envelopes_survive_a_lost_log() {
    let (mut world, _, follower) = left("a");
    let log = &mut world.nodes.get_mut(&follower).unwrap().log;
    log.hard_state.commit = 1_000;
    world.cut.clear();
    world.start(follower).unwrap();
    world.run();
    assert!(matches!(
        world.nodes[&follower].ended,
        Some(Action::End(crate::Ended::LostLog { .. }))
    ));
    assert_eq!((world.losses(follower), world.save(follower)), (vec![], 1));
}

#[test]
fn saved_envelope_is_ordered_after_the_channel_is_joined_again() {
    let (mut world, leader, follower) = left("a");
    world.cut.clear();
    world.submit(leader, "b");
    world.tick(1);
    world.rejoin(follower);
    world.tick(5 * ELECTION);
    assert_eq!(world.names(leader), [["b"], ["a"]]);
}

#[test]
fn forwarding_resumes_after_32_mib_have_expired() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(2);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    world.cut.insert((follower, leader));
    for minute in 0..2 {
        for number in 0..32 {
            let name = format!("{minute} {number}");
            world.submit_as(follower, crate::testing::normal(&name, 1 << 19, 0));
        }
        world.tick(610);
    }
    world.cut.clear();
    world.open_stream(follower, leader, true);
    world.tick(1000);
    assert_eq!(world.leader(), Some(leader));
    let ticket = world.submit(follower, "100 seconds after the link was repaired");
    world.tick(610);
    let outcome = world.ticket_outcome(follower, ticket);
    assert!(matches!(outcome, Some(Ok(_))), "{outcome:?}");
}

#[test]
fn saved_envelopes_stay_in_the_log_of_a_later_id() {
    let (mut world, _, follower) = left("waiting");
    let node = world.nodes.get_mut(&follower).unwrap();
    node.log.identity.as_mut().unwrap().id = protos::ConsenterId(9);
    let log = node.log.clone();
    world.start(follower).unwrap();
    world.run();
    assert_eq!(world.nodes[&follower].log, log);
}
