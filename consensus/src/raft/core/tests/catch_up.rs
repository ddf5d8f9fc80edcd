//! Tests in which the leader fails or is replaced while a member is catching up.

use super::*;

/// Runs the logs, the network and the clocks of three members, but writes and fetches no blocks.
fn run_until(world: &mut World, is_done: impl Fn(&World) -> bool) {
    for _ in 0..10_000 {
        if is_done(world) {
            return;
        }
        if !(1..=3).any(|id| world.sync(id)) && !world.deliver() {
            (1..=3).for_each(|id| world.step(id, Event::Tick));
        }
    }
    panic!("the condition was never met");
}

fn assert_orders_without(world: &mut World, failed: u64) {
    world.crash(failed);
    world.cut.clear();
    world.cut_off(failed);
    world.tick(10 * ELECTION);
    for id in 1..=3 {
        if world.nodes[&id].catch_up.is_some() {
            world.end_fetch(id);
        }
    }
    world.tick(10 * ELECTION);
    let leader = world.elect();
    let ticket = world.submit(leader, "after");
    world.tick(5);
    assert!(matches!(world.ticket_outcome(leader, ticket), Some(Ok(_))));
    world.assert_no_fork();
}

#[test]
fn fetch_without_source_does_not_block_the_log() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(2);
    let leader = world.leader().unwrap();
    let commit = world.core(leader).node.commit();
    world.reconfigure(leader, consenters(&[1, 2, 3]), "same");
    run_until(&mut world, |world| world.core(leader).node.commit() > commit);
    (1..=3).for_each(|id| world.cut_off(id));
    world.tick(3 * ELECTION);
    for id in (1..=3).filter(|id| *id != leader) {
        world.report_config(id, BlockNumber(1));
    }
    assert_orders_without(&mut world, leader);
}

/// Returns the leader, and a member that is fetching a snapshot's block. No other ledger has that block, and the third
/// member is cut off.
fn fetching_snapshot() -> (World, u64, u64) {
    let mut world = World::with_members(&[1, 2, 3]);
    world.snapshot_interval = 1;
    world.start_all();
    let (leader, slow) = (world.elect(), world.follower());
    world.cut_off(slow);
    world.tick(ELECTION);
    for _ in 0..10 {
        world.order_large(leader, "large", 1 << 19);
    }
    let commit = world.core(leader).node.commit();
    world.submit(leader, "only in one ledger");
    run_until(&mut world, |world| world.core(leader).node.commit() > commit);
    world.cut_off(leader);
    world.run();
    world.cut.clear();
    world.cut_off(6 - leader - slow);
    run_until(&mut world, |world| world.nodes[&slow].catch_up.is_some());
    (world, leader, slow)
}

fn submit_without_fetching(world: &mut World, leader: u64) {
    world.submit(leader, "later");
    let deadline = world.core(leader).clock.now + 5;
    run_until(world, |world| world.core(leader).clock.now == deadline);
}

#[test]
fn member_acknowledges_a_snapshot_only_after_fetching_its_blocks() {
    let (mut world, leader, slow) = fetching_snapshot();
    let commit = world.core(leader).node.commit();
    submit_without_fetching(&mut world, leader);
    assert_eq!(world.core(leader).node.commit(), commit);
    assert_eq!(world.nodes[&slow].log.checkpoint, None);
    world.tick(5);
    assert_eq!(world.names(slow).last().unwrap(), &["later"]);
}

#[test]
fn stalled_fetch_for_a_snapshot_is_repeated() {
    let (mut world, leader, slow) = fetching_snapshot();
    world.end_fetch(slow);
    assert!(world.core(slow).load().behind > 0);
    world.tick(5);
    assert_eq!(world.names(slow), world.names(leader));
}

#[test]
fn leader_retains_the_entries_that_follow_a_delayed_snapshot() {
    let (mut world, leader, slow) = fetching_snapshot();
    world.cut.clear();
    let tick = |world: &mut World| {
        (1..=3).for_each(|id| world.step(id, Event::Tick));
        while (1..=3).any(|id| world.sync(id) || world.write(id)) || world.deliver() {}
    };
    for _ in 0..10 {
        world.submit_as(leader, crate::testing::normal("load", 1 << 19, 0));
        tick(&mut world);
    }
    assert!(world.pull(slow));
    (0..5).for_each(|_| tick(&mut world));
    assert_eq!(world.names(slow).len(), 21, "a single fetch should suffice");
    world.order_large(leader, "caught up", 100);
    assert!(world.core(leader).node.window().bytes_through(u64::MAX) <= 2 << 20);
}

#[test]
fn fetch_for_a_snapshot_does_not_block_the_election() {
    let (mut world, leader, _) = fetching_snapshot();
    submit_without_fetching(&mut world, leader);
    assert_orders_without(&mut world, leader);
}

#[test]
fn new_member_with_the_longest_log_campaigns() {
    let mut world = World::with_members(&[1, 2, 3]);
    (1..=2).for_each(|id| world.start(id).unwrap());
    let leader = world.elect();
    world.submit(leader, "a");
    world.tick(2);
    let (other, commit) = (3 - leader, world.core(leader).node.commit());
    world.crash(other);
    for name in ["uncommitted 1", "uncommitted 2"] {
        world.order_large(leader, name, 1 << 17);
    }
    world.crash(leader);
    (1..=2).for_each(|id| world.start(id).unwrap());
    run_until(&mut world, |world| world.core(leader).node.leads());
    world.cut_off(other);
    world.start(3).unwrap();
    run_until(&mut world, |world| world.core(3).node.persisted_index() > commit);
    assert!(world.core(3).seen.is_new(ConsenterId(3)));
    assert_orders_without(&mut world, leader);
}

#[test]
fn blocks_from_a_join_do_not_commit_stale_entries_at_restart() {
    let mut world = World::with_members(&[1, 2, 3, 4, 5]);
    (1..=4).for_each(|id| world.start(id).unwrap());
    let old = world.elect();
    world.tick(2);
    let commit = world.core(old).node.commit();
    world.cut_off(old);
    for name in ["stale 1", "stale 2"] {
        world.submit(old, name);
        world.run();
    }
    let paused = world.nodes.get_mut(&old).unwrap().core.take();
    let leader = world.elect();
    world.submit(leader, "a");
    world.tick(2);
    for name in ["first", "second"] {
        world.reconfigure(leader, consenters(&[1, 2, 3, 4, 5]), name);
        world.tick(2);
    }
    world.join_behind(5, leader);
    world.cut_off(5);
    world.cut.retain(|pair| ![(old, 5), (5, old)].contains(pair));
    world.nodes.get_mut(&old).unwrap().core = paused;
    world.start(5).unwrap();
    world.tick(3);
    assert_eq!(world.core(5).voting.status(), VotingStatus::Voter);
    world.crash(5);
    world.start(5).unwrap();
    assert_eq!(world.core(5).node.commit(), commit);
}

#[test]
fn member_that_its_leader_does_not_hear_fetches_the_newest_config() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, unheard) = (world.elect(), world.follower());
    world.crash(unheard);
    world.reconfigure(leader, consenters(&[1, 2, 3]), "move");
    world.tick(1);
    world.cut.insert((unheard, leader));
    world.start(unheard).unwrap();
    world.tick(5 * world.core(leader).clock.election);
    assert_eq!(world.core(unheard).status().leader, Some(ConsenterId(leader)));
    assert_eq!(world.nodes[&unheard].config.sequence, ConfigSeq(1));
}
