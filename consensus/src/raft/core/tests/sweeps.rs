//! Tests of log compaction on quiet channels.

use super::*;

const BLOCK_BYTES: usize = 100_000;

fn order(world: &mut World, blocks: usize) {
    let leader = world.elect();
    for _ in 0..blocks {
        let name = format!("e{}", world.names(leader).len());
        world.order_large(leader, &name, BLOCK_BYTES);
    }
}

fn pass_sweeps(world: &mut World, count: u64) {
    let running = world.nodes.values().find_map(|node| node.core.as_ref());
    let clock = &running.unwrap().clock;
    world.tick(count * clock.to_ticks(world.limits.sweep_interval));
}

fn blocks_in_memory(world: &World, id: u64) -> usize {
    world.core(id).node.window().bytes_through(u64::MAX) / BLOCK_BYTES
}

fn restart(world: &mut World, id: u64) {
    world.crash(id);
    world.start(id).unwrap();
    world.elect();
}

#[test]
fn idle_log_keeps_four_blocks_after_two_sweeps_and_a_restart() {
    let mut world = World::running(&[1, 2, 3]);
    order(&mut world, 12);
    for expected in [12, 4] {
        pass_sweeps(&mut world, 1);
        assert_eq!([1, 2, 3].map(|id| blocks_in_memory(&world, id)), [expected; 3]);
    }
    restart(&mut world, 1);
    assert_eq!(blocks_in_memory(&world, 1), 4);
    order(&mut world, 1);
    world.tick(1);
    assert_eq!(world.names(1).len(), 13);
}

#[test]
fn trickle_does_not_grow_the_log() {
    let mut world = World::running(&[1]);
    for _ in 0..20 {
        order(&mut world, 1);
        pass_sweeps(&mut world, 1);
        assert!(blocks_in_memory(&world, 1) <= 4 + world.limits.sweep_bytes / BLOCK_BYTES);
    }
}

#[test]
fn entries_of_elections_do_not_count_as_kept_blocks() {
    let mut world = World::running(&[1]);
    order(&mut world, 12);
    for _ in 0..6 {
        restart(&mut world, 1);
    }
    pass_sweeps(&mut world, 3);
    assert_eq!(blocks_in_memory(&world, 1), 4);
    restart(&mut world, 1);
    order(&mut world, 1);
    assert_eq!(world.names(1).len(), 13);
}

#[test]
fn frequent_restarts_do_not_postpone_the_checkpoint() {
    let mut world = World::with_members(&[1]);
    world.snapshot_interval = u32::try_from(5 * BLOCK_BYTES).unwrap();
    world.join(1, &[1]);
    world.start_all();
    for _ in 0..3 {
        order(&mut world, 2);
        restart(&mut world, 1);
    }
    let checkpoint = world.nodes[&1].log.checkpoint.as_ref().unwrap();
    assert_eq!(checkpoint.block_number, BlockNumber(5));
}

#[test]
fn absent_follower_catches_up_after_a_sweep() {
    let mut world = World::running(&[1, 2, 3]);
    let absent = world.follower();
    world.crash(absent);
    order(&mut world, 12);
    pass_sweeps(&mut world, 2);
    assert_eq!(blocks_in_memory(&world, world.leader().unwrap()), 4);
    world.start(absent).unwrap();
    world.tick(5);
    assert_eq!(world.names(absent).len(), 12);
    world.assert_no_fork();
}

#[test]
fn sole_member_rewrites_lost_blocks_after_a_sweep() {
    let mut world = World::running(&[1]);
    order(&mut world, 12);
    pass_sweeps(&mut world, 2);
    world.crash(1);
    let node = world.nodes.get_mut(&1).unwrap();
    // A hand-back gives Fabric only the entries after the checkpoint.
    assert_eq!(node.log.checkpoint.as_ref().unwrap().block_number, BlockNumber(8));
    node.ledger.pop();
    world.start(1).unwrap();
    world.tick(1);
    assert_eq!(world.names(1).len(), 12);
}

#[test]
fn sweep_keeps_a_later_checkpoint() {
    let mut world = World::with_members(&[1]);
    world.snapshot_interval = u32::try_from(10 * BLOCK_BYTES).unwrap();
    world.join(1, &[1]);
    world.start_all();
    order(&mut world, 12);
    pass_sweeps(&mut world, 2);
    assert_eq!(blocks_in_memory(&world, 1), 4);
    let checkpoint = world.nodes[&1].log.checkpoint.as_ref().unwrap();
    assert_eq!(checkpoint.block_number, BlockNumber(10));
}

#[test]
fn checkpoint_of_a_sweep_has_the_voters_of_its_entry() {
    let mut world = World::running(&[1, 2, 3]);
    order(&mut world, 12);
    let leader = world.elect();
    world.reconfigure(leader, consenters(&[1, 2, 3, 4]), "add 4");
    pass_sweeps(&mut world, 2);
    let log = &world.nodes[&leader].log;
    let checkpoint = log.checkpoint.as_ref().unwrap();
    assert_eq!(
        (checkpoint.block_number, checkpoint.voters.len()),
        (BlockNumber(13), 4)
    );
    assert_eq!(blocks_in_memory(&world, leader), 3);
}

#[test]
fn member_with_only_fetched_blocks_accepts_entries_after_a_sweep() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, absent) = (world.elect(), world.follower());
    world.cut_off(absent);
    for number in 1..=6 {
        world.order_large(leader, &format!("e{number}"), 100);
    }
    world.tick(3 * ELECTION);
    world.report_config(absent, BlockNumber(6));
    world.run();
    world.cut.clear();
    assert!(world.pull(absent));
    world.cut_off(absent);
    world.limits.sweep_bytes = 1;
    for _ in 0..2 {
        world.crash(absent);
        world.start(absent).unwrap();
        pass_sweeps(&mut world, 2);
    }
    world.cut.clear();
    world.tick(ELECTION);
    world.order_large(leader, "e7", 100);
    world.tick(1);
    assert_eq!(world.names(absent).len(), 7);
}

#[test]
fn log_of_a_recreated_channel_survives_a_sweep_and_a_restart() {
    let mut world = World::running(&[1, 2, 3]);
    order(&mut world, 30);
    pass_sweeps(&mut world, 2);
    (1..=3).for_each(|id| world.remove(id));
    world.start_all();
    order(&mut world, 12);
    pass_sweeps(&mut world, 2);
    assert_eq!(blocks_in_memory(&world, 1), 4);
    (1..=3).for_each(|id| world.crash(id));
    world.start_all();
    assert_eq!(world.nodes[&1].log.identity.as_ref().unwrap().lost, None);
    order(&mut world, 1);
    world.tick(1);
    assert_eq!(world.names(1).len(), 13);
}
