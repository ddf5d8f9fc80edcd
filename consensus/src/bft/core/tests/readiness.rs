//! The lag that a member reports (`docs/spec/bft.md` §3.9).

use super::forging::state;
use super::world::*;

/// Whether member 4 is ready, and the number of blocks that it lacks.
fn health(world: &World) -> (bool, u64) {
    (
        world.core(4).status().trouble.is_none(),
        world.core(4).load().behind,
    )
}

fn order(world: &mut World, blocks: u64) {
    for number in 0..blocks {
        world.submit(1, request(number.to_string().leak()));
        world.ticks(1);
    }
}

#[test]
fn restarted_member_is_ready_only_after_fetching() {
    for blocks in [1, 5] {
        let mut world = World::running(1..=4);
        world.crash(4);
        order(&mut world, blocks);
        world.node(4).is_fetching_slow = true;
        world.start(4);
        assert_eq!(health(&world), (false, 0));
        world.forge(3, 4, state(0, 0));
        world.ticks(10 * SECOND);
        assert_eq!(health(&world), (false, blocks));
        world.node(4).is_fetching_slow = false;
        world.ticks(2);
        assert_eq!(health(&world), (true, 0));
    }
}

#[test]
fn member_with_a_hung_ledger_reports_its_lag() {
    let mut world = World::running(1..=4);
    world.node(4).is_ledger_slow = true;
    order(&mut world, 30);
    world.ticks(3 * SECOND);
    assert_eq!(world.core(4).load().behind, 30);
}

#[test]
fn false_report_does_not_make_a_member_unready() {
    let mut world = World::running(1..=4);
    world.crash(3);
    for _ in 0..2 {
        world.forge(3, 4, state(0, u64::MAX));
        world.ticks(2);
        assert_eq!(health(&world), (true, 0));
    }
}
