//! A backlog makes a channel slower, but neither replaces its leader nor multiplies its traffic (`docs/spec/bft.md` §3.2).

use super::slow_links::{SlowLinks, large_request, seconds_to_order};
use super::world::*;

const REQUEST_BYTES: usize = 8_000;
/// The bytes that the timers may send to one member in two seconds without a block.
const TRICKLE_BYTES: usize = (64 << 10) + 2 * REQUEST_BYTES;

fn backlog(count: usize) -> impl Iterator<Item = Request> {
    (0..count).map(|number| request(format!("{number:0>REQUEST_BYTES$}").leak()))
}

/// Orders a block that shares its links with other channels, and therefore takes 16 s.
fn order_on_shared_links(other_backlog: usize) -> (World, Option<u64>) {
    let mut world = World::with(&generated_config(1..=4));
    (world.links, world.other_backlog) = (Some(SlowLinks::new(16)), other_backlog);
    let took = seconds_to_order(&mut world, &large_request(), 20);
    (world, took)
}

#[test]
fn block_behind_other_channels_is_sent_once_without_complaints() {
    let (world, took) = order_on_shared_links(36_000_000);
    assert!(took.is_some());
    let sent = || world.nodes.values().flat_map(|node| &node.sent);
    assert!(!sent().any(|sent| matches!(sent, Content::ViewChange(_))));
    let proposals = sent().filter(|sent| matches!(sent, Content::PrePrepare(_)));
    assert_eq!(proposals.count(), 3);
}

#[test]
fn late_block_without_other_backlog_replaces_the_leader() {
    assert!(order_on_shared_links(0).0.core(2).snapshot().current > 0);
}

#[test]
fn blocks_behind_other_channels_do_not_make_the_leader_slow() {
    let mut world = World::with(&generated_config(1..=4));
    (world.links, world.other_backlog) = (Some(SlowLinks::new(8)), 36_000_000);
    for request in backlog(5) {
        assert!(seconds_to_order(&mut world, &request, 10).is_some());
    }
    assert_eq!(world.core(2).snapshot().current, 0);
}

/// Member 2 starts its view just in time, and then proposes nothing.
#[test]
fn slow_start_of_a_view_uses_up_the_grace() {
    let mut world = World::with(&generated_config(1..=4));
    world.other_backlog = usize::MAX;
    world.node(2).is_build_slow = true;
    world.loses = |_, _, content| matches!(content, Content::ViewData(_));
    world.step(1, Event::TransferLeadership);
    world.run();
    let tickets = [1, 3, 4].map(|id| world.submit(id, request("a")));
    world.ticks(3 * SECOND);
    world.loses = |_, _, _| false;
    world.ticks(21 * SECOND);
    assert_eq!(world.core(4).view().view, 1);
    world.ticks(2 * SECOND);
    assert_eq!(world.node(4).outcomes.get(&tickets[2]), Some(&Ok(BlockNumber(1))));
}

#[test]
fn lost_proposal_is_repeated_before_followers_complain() {
    let mut world = World::with(&generated_config(1..=4));
    world.other_backlog = usize::MAX;
    world.loses = |_, _, content| matches!(content, Content::PrePrepare(_));
    assert_eq!(seconds_to_order(&mut world, &request("a"), 1), None);
    world.loses = |_, _, _| false;
    world.ticks(21 * SECOND);
    assert_eq!((world.node(4).height(), world.core(4).view().view), (2, 0));
}

#[test]
fn expired_timers_send_a_trickle_of_any_backlog() {
    for is_between_views in [false, true] {
        let mut world = World::with(&generated_config(1..=4));
        world.loses = |_, _, content| matches!(content, Content::ViewData(_));
        if is_between_views {
            world.step(1, Event::TransferLeadership);
            world.run();
        }
        world.cut_off(3);
        for request in backlog(300) {
            world.submit(3, request);
        }
        world.ticks(20 * SECOND);
        assert_eq!(world.core(3).snapshot().is_in_view(), !is_between_views);
        let sent = world.node(3).envelope_bytes;
        assert!(
            (TRICKLE_BYTES..3 * 10 * TRICKLE_BYTES).contains(&sent),
            "{sent} bytes"
        );
    }
}

/// The oldest request is the one that a censoring leader omits. It has also been forwarded most recently.
#[test]
fn overdue_backlog_is_shared_in_order_of_arrival() {
    let mut world = World::with(&generated_config(1..=4));
    world.cut.insert((2, 1));
    let requests: Vec<_> = backlog(300).collect();
    for request in &requests {
        world.submit(2, request.clone());
    }
    world.ticks(10 * SECOND + 1);
    let is_shared = |request: &Request| world.core(3).pool.queue().contains(&request.id);
    assert_eq!([&requests[0], &requests[299]].map(is_shared), [true, false]);
}

/// The leader has built its block before the backlog arrived.
#[test]
fn late_block_with_free_capacity_does_not_repeat_the_backlog() {
    let mut world = World::with(&generated_config(1..=4));
    world.node(3).is_ledger_slow = true;
    world.submit(1, request("a"));
    world.run();
    world.cut.insert((3, 1));
    for request in backlog(100) {
        world.submit(3, request);
    }
    world.ticks(3 * SECOND);
    world.node(3).is_ledger_slow = false;
    world.ticks(2);
    assert_eq!(world.node(3).height(), 2);
    assert!(world.node(3).envelope_bytes < 2 * TRICKLE_BYTES);
}

#[test]
fn channel_with_overdue_requests_reports_no_backlog() {
    let mut world = World::with(&generated_config(1..=4));
    world.cut_off(3);
    world.submit(3, large_request());
    assert!(world.core(3).link_backlog() > REQUEST_BYTES);
    world.ticks(10 * SECOND);
    assert_eq!(world.core(3).link_backlog(), 0);
}

#[test]
fn lost_backlog_is_forwarded_again_after_the_next_block() {
    let mut world = World::with(&BftConfig {
        batch_bytes_max: 1 << 20,
        ..generated_config(1..=4)
    });
    world.cut.insert((2, 1));
    for request in backlog(100) {
        world.submit(2, request);
    }
    world.ticks(3 * SECOND);
    world.cut.clear();
    world.ticks(3 * SECOND);
    assert_eq!(world.node(2).outcomes.len(), 100);
}

/// Every block is full. The followers must forward the backlog of faulty member 4 before they complain about it.
#[test]
fn backlog_withheld_from_the_leader_does_not_replace_it() {
    let mut world = World::with(&generated_config(1..=4));
    for request in backlog(100) {
        for to in [2, 3] {
            let (from, request) = (ConsenterId(4), request.clone());
            world.step(to, Event::Forwarded { from, request });
        }
    }
    world.ticks(12 * SECOND);
    let state = world.core(2).state();
    assert_eq!((state.waiting, state.view, state.counts.overdue), (0, 0, 0));
}
