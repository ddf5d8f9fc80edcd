//! Simulation tests of plans against random lagging, Byzantine, stalled and crashing sources.

mod world;

use std::time::Duration;

use protos::{BlockNumber, Height};

use super::*;
use world::{Behaviour, World, chain};

const MB: usize = 1 << 20;

fn limits() -> Limits {
    Limits {
        buffer_bytes: MB,
        block_bytes_max: 4 * MB,
        pull_timeout: Duration::from_secs(5),
        retry_backoff_max: Duration::from_secs(5),
        compare_interval: Duration::from_secs(10),
    }
}

fn probes(actions: &[Action], id: SourceId) -> bool {
    actions
        .iter()
        .any(|action| matches!(action, Action::Probe(source) if *source == id))
}

#[test]
fn honest_sources_share_the_work_and_fill_the_ledger_in_order() {
    let mut world = World::new(
        1,
        2000,
        &[Behaviour::Honest, Behaviour::Honest, Behaviour::Honest],
    );
    world.run(Goal::Through(BlockNumber(1999)), Duration::from_mins(5));
    assert_eq!(world.appended(), 2000);
    assert!(
        world.served.iter().all(|served| *served > 300),
        "{:?}",
        world.served
    );
    assert!(
        world.served.iter().sum::<u64>() < 2200,
        "hardly a block came twice: {:?}",
        world.served
    );
}

#[test]
fn slow_sources_do_not_delay_catch_up() {
    let time = |seed, behaviours: &[Behaviour]| {
        let mut world = World::new(seed, 3000, behaviours);
        world.run(Goal::Through(BlockNumber(2999)), Duration::from_hours(1));
        assert_eq!(world.appended(), 3000);
        world.check_bound(seed);
        world.now
    };
    for seed in 0..2 {
        let alone = time(seed, &[Behaviour::Honest; 2]);
        for (count, delay) in [(1, 40), (1, 400), (1, 900), (2, 400), (1, 4000)] {
            let behaviours = [vec![Behaviour::Slow(delay); count], vec![Behaviour::Honest; 2]].concat();
            let took = time(seed, &behaviours);
            assert!(
                took < alone * 6 / 5,
                "seed {seed}, {behaviours:?}: {took:?} instead of {alone:?}"
            );
        }
    }
}

#[test]
fn blocks_that_take_longer_than_the_pull_timeout_arrive() {
    for (sources, seconds) in [(1, 6), (2, 6), (2, 100)] {
        let mut world = World::new(1, 11, &vec![Behaviour::Slow(seconds * 1000); sources]);
        // Ten blocks, and the attempts before the timeout is long enough.
        world.run(Goal::Through(BlockNumber(10)), Duration::from_secs(14 * seconds));
        assert_eq!(world.appended(), 11, "{sources} sources, {seconds} s per block");
    }
}

#[test]
fn repeated_search_fetches_blocks_that_exceed_the_pull_timeout() {
    for (sources, seconds, searches) in [(1, 6, 2), (3, 6, 2), (3, 100, 6)] {
        let mut world = World::new(1, 4, &vec![Behaviour::Slow(seconds * 1000); sources]);
        let search = |factor, _| world.run_with_factor(Goal::Newest, Duration::from_hours(1), factor);
        let factor = (0..searches).fold(1, search);
        assert_eq!(
            (world.appended(), factor),
            (4, 1),
            "{sources} sources, {seconds} s per block"
        );
    }
}

#[test]
fn only_valid_blocks_are_appended_despite_faulty_sources() {
    for seed in 0..300 {
        let mut world = World::random(seed);
        let last = BlockNumber(world.chain.len() as u64 - 1);
        world.run(Goal::Through(last), Duration::from_hours(2));
        assert_eq!(
            world.appended(),
            world.chain.len(),
            "seed {seed}: {:?}",
            world.behaviours
        );
        world.check_bound(seed);
    }
}

#[test]
fn channel_is_followed_despite_faulty_sources() {
    for seed in 0..200 {
        let mut world = World::random(seed);
        world.grow_from(world.chain.len() / 2, Duration::from_millis(700));
        let time = Duration::from_mins(30);
        world.run(Goal::Follow, time);
        assert_eq!(
            world.appended(),
            world.chain.len(),
            "seed {seed}: {:?}",
            world.behaviours
        );
        world.check_bound(seed);
    }
}

#[test]
fn repeated_search_finds_newest_block_despite_faulty_sources() {
    for seed in 0..300 {
        let mut world = World::random(seed);
        // A search delayed by several silent sources ends early.
        for _ in 0..5 {
            world.run(Goal::Newest, Duration::from_hours(2));
        }
        assert_eq!(
            world.appended(),
            world.chain.len(),
            "seed {seed}: {:?}",
            world.behaviours
        );
        assert!(world.now < Duration::from_mins(5), "seed {seed}: {:?}", world.now);
    }
}

#[test]
fn false_height_delays_at_most_the_pull_timeout() {
    let mut plan = Plan::new(limits(), Goal::Newest, Height(10), 2);
    let _ = plan.poll(Duration::ZERO);
    plan.report_height(SourceId(0), Height(10), Duration::ZERO);
    plan.report_height(SourceId(1), Height(1000), Duration::ZERO);
    let (mut now, end) = (Duration::ZERO, limits().pull_timeout);
    while now < end {
        let _ = plan.poll(now);
        assert!(!plan.is_done(), "after {now:?}");
        now = plan.wake(now);
    }
    let _ = plan.poll(end);
    assert!(plan.is_done());
}

#[test]
fn search_ends_when_no_source_has_more_blocks() {
    let mut plan = Plan::new(limits(), Goal::Newest, Height(10), 2);
    let _ = plan.poll(Duration::ZERO);
    plan.report_height(SourceId(0), Height(10), Duration::ZERO);
    let _ = plan.poll(Duration::ZERO);
    assert!(!plan.is_done());
    plan.report_height(SourceId(1), Height(7), Duration::ZERO);
    let _ = plan.poll(Duration::ZERO);
    assert!(plan.is_done());
}

#[test]
fn new_block_arrives_without_polling() {
    let mut world = World::new(7, 50, &[Behaviour::Honest, Behaviour::Honest, Behaviour::Honest]);
    world.grow_from(40, Duration::from_secs(3));
    world.run(Goal::Follow, Duration::from_mins(2));
    assert_eq!(world.appended(), 50);
    let late = world.delays().max().unwrap();
    assert!(late < Duration::from_millis(300), "{late:?}");
    let probes = world.probes;
    assert!(
        probes < 3 * 2 * 15,
        "one comparison every 10 s and source: {probes}"
    );
}

#[test]
fn stalled_tail_is_replaced() {
    let mut world = World::new(3, 60, &[Behaviour::SilentFrom(40), Behaviour::Honest]);
    world.grow_from(30, Duration::from_secs(1));
    world.run(Goal::Follow, Duration::from_mins(2));
    assert_eq!(world.appended(), 60);
    let late = world.delays().max().unwrap();
    assert!(late < Duration::from_secs(13), "{late:?}");
}

#[test]
fn byzantine_source_is_rejected_with_increasing_backoff() {
    let mut world = World::new(5, 100, &[Behaviour::Byzantine(100)]);
    world.run(Goal::Through(BlockNumber(99)), Duration::from_hours(1));
    assert_eq!(world.appended(), 1, "the genesis block that was there");
    assert!(world.faults < 80, "{} tries in an hour", world.faults);
    assert!(world.faults > 50, "{} tries in an hour", world.faults);
}

#[test]
fn source_fault_and_recovery_are_reported_once() {
    let mut plan = Plan::new(limits(), Goal::Through(BlockNumber(9)), Height(1), 1);
    let id = SourceId(0);
    let refused = |plan: &mut Plan, now| {
        assert!(probes(&plan.poll(now), id));
        plan.failed(id, SourceError::Forbidden, now);
        let reports = plan
            .poll(now)
            .into_iter()
            .filter(|action| matches!(action, Action::Report(..)));
        reports.count()
    };
    let mut now = Duration::ZERO;
    let counts: Vec<_> = (0..4)
        .map(|_| {
            let count = refused(&mut plan, now);
            now += Duration::from_secs(5);
            count
        })
        .collect();
    assert_eq!(counts, [1, 0, 0, 0]);
    assert!(probes(&plan.poll(now), id));
    plan.report_height(id, Height(10), now);
    let opened = plan.poll(now);
    assert!(
        matches!(opened[..], [Action::Open { .. }, Action::Read(_)]),
        "{opened:?}"
    );
    let block = chain(1, 2).remove(1);
    plan.block(id, block, now);
    assert!(
        plan.poll(now)
            .iter()
            .any(|action| matches!(action, Action::Verify(_)))
    );
    plan.verified(1, None, now);
    assert!(
        plan.poll(now)
            .iter()
            .any(|action| matches!(action, Action::Report(source, None) if *source == id))
    );
}

#[test]
fn decreasing_height_triggers_backoff() {
    let mut plan = Plan::new(limits(), Goal::Follow, Height(10), 1);
    let (id, mut now) = (SourceId(0), Duration::ZERO);
    for (reported, is_error) in [(8, false), (5, true)] {
        assert!(probes(&plan.poll(now), id));
        plan.report_height(id, Height(reported), now);
        let errors: Vec<_> = plan.source_errors().flatten().cloned().collect();
        assert_eq!(!errors.is_empty(), is_error, "{errors:?}");
        now += Duration::from_secs(1);
    }
}

#[test]
fn oversized_or_out_of_order_block_is_discarded() {
    let blocks = chain(1, 5);
    for (block, limit) in [(&blocks[2], 4 * MB), (&blocks[1], 10)] {
        let limits = Limits {
            block_bytes_max: limit,
            ..limits()
        };
        let mut plan = Plan::new(limits, Goal::Through(BlockNumber(4)), Height(1), 1);
        let _ = plan.poll(Duration::ZERO);
        plan.report_height(SourceId(0), Height(5), Duration::ZERO);
        let _ = plan.poll(Duration::ZERO);
        plan.block(SourceId(0), block.clone(), Duration::ZERO);
        assert_eq!(plan.held_bytes(), 0);
        assert!(plan.source_errors().flatten().next().unwrap().is_byzantine());
    }
}
