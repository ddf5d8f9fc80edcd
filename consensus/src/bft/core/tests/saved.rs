//! Tests when a saved request may leave a member, and when a restored one is forwarded.

use std::assert_matches;

use super::world::*;
use crate::saving::{Exit, Saver, Unordered as _};

/// A config whose requests expire long before a member counts as inactive.
fn impatient() -> BftConfig {
    BftConfig {
        complain_timeout: Duration::from_secs(1),
        remove_timeout: Duration::from_secs(5),
        heartbeat_timeout: Duration::from_mins(1),
        ..config(1..=4)
    }
}

fn saved(world: &World, id: u64) -> usize {
    world.core(id).unordered().count()
}

fn save_and_crash(world: &mut World, id: u64) {
    let node = world.node(id);
    let mut saver = Saver::new(&node.log.saved);
    crate::testing::save(&mut saver, node.core.as_ref().unwrap(), &mut node.log.saved);
    world.crash(id);
}

fn assert_ordered_once(world: &mut World, entries: usize) {
    for id in 1..=4 {
        let data = world.nodes[&id].blocks[1..].iter().flat_map(|block| &block.data);
        assert_eq!(data.map(|data| data.data.len()).sum::<usize>(), entries);
        assert_eq!((world.losses(id), saved(world, id)), (vec![], 0));
    }
}

#[test]
fn saved_requests_outlast_an_outage() {
    for down in [[3, 4], [1, 4]] {
        let mut world = World::with(&impatient());
        world.ticks(SECOND);
        for id in down {
            world.crash(id);
        }
        let running = (1..=4).filter(|id| !down.contains(id));
        for (id, names) in running.zip([["a", "b"], ["c", "d"]]) {
            for name in names {
                world.submit(id, request(name));
                world.ticks(SECOND);
            }
        }
        world.ticks(300 * SECOND);
        for id in down {
            world.start(id);
        }
        world.ticks(120 * SECOND);
        assert_ordered_once(&mut world, 4);
    }
}

#[test]
fn request_that_a_working_leader_refuses_is_a_counted_loss() {
    let mut world = World::with(&impatient());
    world.ignore_requests = (1..=4).collect();
    world.submit(2, request("a"));
    world.ticks(5 * SECOND);
    assert_eq!(saved(&world, 2), 1);
    world.ticks(10 * SECOND);
    assert_eq!(saved(&world, 2), 0);
    assert_matches!(world.losses(2)[..], [(1, Exit::Refused(_))]);
}

#[test]
fn request_in_an_undecided_proposal_is_not_refused() {
    let mut world = World::with(&BftConfig {
        complain_timeout: Duration::from_millis(1),
        remove_timeout: Duration::from_millis(1),
        ..impatient()
    });
    world.ticks(SECOND);
    world.loses = |_, to, content| to == 2 && matches!(content, Content::Commit(_));
    world.node(2).is_fetching_slow = true;
    world.submit(2, request("a"));
    world.run();
    world.ticks(SECOND);
    assert_eq!((world.node(1).height(), world.node(2).height()), (2, 1));
    assert_eq!((world.losses(2), saved(&world, 2)), (vec![], 1));
}

#[test]
fn full_pool_waits_through_maintenance_and_a_restart() {
    let mut world = World::with(&BftConfig {
        pool_size: 2,
        ..impatient()
    });
    world.rejecting_config = Some((1, true));
    world.ticks(SECOND);
    world.submit(1, config_request("on"));
    world.submit(2, request("a"));
    world.submit(2, request("b"));
    assert!(!world.core(2).accepts());
    world.ticks(300 * SECOND);
    assert_eq!((world.node(2).height(), saved(&world, 2)), (2, 2));
    assert_eq!(world.core(2).view().view, 0, "nobody has complained");
    save_and_crash(&mut world, 2);
    world.start(2);
    world.ticks(5 * SECOND);
    assert!(world.core(2).accepts());
    world.submit(2, config_request("off"));
    world.ticks(SECOND);
    assert_ordered_once(&mut world, 4);
}

#[test]
fn config_that_a_lagging_member_applies_drops_nothing() {
    let mut world = World::running(1..=4);
    world.rejecting_config = Some((1, false));
    world.ticks(SECOND);
    world.ignore_requests = (1..=4).collect();
    world.node(2).is_ledger_slow = true;
    world.submit(2, request("a"));
    for name in ["revoke", "restore", "other"] {
        world.submit(1, config_request(name));
        world.ticks(1);
    }
    world.ignore_requests.clear();
    world.node(2).is_ledger_slow = false;
    world.ticks(20 * SECOND);
    assert_ordered_once(&mut world, 4);
}

#[test]
fn restored_request_is_not_forwarded_before_a_quorum_responds() {
    let mut world = World::running(1..=4);
    world.cut_off(2);
    world.submit(2, request("a"));
    save_and_crash(&mut world, 2);
    world.submit(1, request("a"));
    world.ticks(SECOND);
    let sent = world.node(2).envelope_bytes;
    world.start(2);
    world.ticks(60 * SECOND);
    assert_eq!(saved(&world, 2), 1);
    world.cut.clear();
    world.ticks(60 * SECOND);
    assert_eq!(world.node(2).envelope_bytes, sent);
    assert_ordered_once(&mut world, 1);
}
