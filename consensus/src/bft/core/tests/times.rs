//! The times that members sign (`docs/spec/time.md` §3).

use configtx::block_time::Clock;
use protos::BlockTime;

use super::world::*;
use crate::bft::signature::signed_time;

const FAR_AHEAD: u64 = 9_000_000;

/// Orders a block while the members' clocks show these times. Returns the time of each member's copy.
fn order(world: &mut World, name: &'static str, mode: fn(BlockTime) -> Clock, clocks: [u64; 4]) -> Vec<u64> {
    let height = world.node(1).height();
    for (id, millis) in (1..).zip(clocks) {
        let core = world.node(id).core.as_mut().unwrap();
        core.set_clock(BlockTime::from_millis(millis).map(mode));
    }
    world.submit(1, request(name));
    world.run();
    world.ticks(1);
    let median = |node: &Node| {
        assert_eq!(node.height(), height + 1);
        let signatures = node.tip().decision.signatures;
        let mut times: Vec<_> = signatures.iter().filter_map(signed_time).collect();
        times.sort_unstable();
        times.get(1).map_or(0, |time| time.millis())
    };
    world.nodes.values().map(median).collect()
}

#[test]
fn skewed_clocks_never_make_any_copy_decrease() {
    for fast in 0..16_u64 {
        let (mut world, mut latest) = (World::running(1..=4), 0);
        for (now, name) in (1000..).zip(["a", "b", "c"]) {
            let clocks = [0, 1, 2, 3].map(|member| now + (fast >> member & 1) * 500);
            let times = order(&mut world, name, Clock::Ordering, clocks);
            let allowed = latest.max(now)..=now + 500;
            assert!(times.iter().all(|time| allowed.contains(time)), "{times:?}");
            latest = times.into_iter().max().unwrap();
        }
    }
}

#[test]
fn one_member_far_ahead_does_not_move_the_others() {
    let mut world = World::running(1..=4);
    for (now, name) in (1000..).zip(["a", "b", "c"]) {
        let times = order(&mut world, name, Clock::Ordering, [FAR_AHEAD, now, now, now]);
        assert_eq!(times, [now; 4]);
    }
}

#[test]
fn time_waits_for_clocks_that_step_back_even_after_restarts() {
    let mut world = World::running(1..=4);
    order(&mut world, "a", Clock::Ordering, [1000; 4]);
    for id in 2..=4 {
        world.crash(id);
        world.start(id);
    }
    world.ticks(2 * SECOND);
    assert_eq!(order(&mut world, "b", Clock::Ordering, [10; 4]), [1000; 4]);
    assert_eq!(order(&mut world, "c", Clock::Ordering, [1001; 4]), [1001; 4]);
}

#[test]
fn maintenance_resets_a_time_that_was_far_ahead() {
    let mut world = World::running(1..=4);
    order(&mut world, "a", Clock::Ordering, [FAR_AHEAD; 4]);
    assert_eq!(order(&mut world, "b", Clock::Maintenance, [10; 4]), [10; 4]);
    assert_eq!(order(&mut world, "c", Clock::Ordering, [11; 4]), [11; 4]);
}

#[test]
fn members_without_a_usable_clock_still_order() {
    let mut world = World::running(1..=4);
    assert_eq!(order(&mut world, "a", Clock::Ordering, [0; 4]), [0; 4]);
}
