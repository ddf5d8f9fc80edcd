//! Links on which a block takes longer than the timeouts (`docs/spec/bft.md` §3.2, §3.8).

use std::collections::{BTreeMap, VecDeque};

use protos::wire::smartbftprotos::ViewChange;

use super::world::*;
use crate::bft::signature::sign_view_data;
use crate::bft::testing::TestKeys;
use crate::transport::{ClusterMessage, MessageKind};

const BLOCK_BYTES: usize = 8_000;
/// Smaller messages take no time, but keep their order.
const LARGE_BYTES_MIN: usize = BLOCK_BYTES / 2;

/// A message and its remaining bytes.
type Transfer = (ClusterMessage, usize);

/// One stream per sender, receiver and kind. Like the transport, it drops a copy of a queued large message, and moves a
/// later copy to the stream for envelopes.
pub(super) struct SlowLinks {
    bytes_per_tick: usize,
    streams: BTreeMap<(u64, u64, MessageKind), VecDeque<Transfer>>,
    sent: Vec<(u64, u64, ClusterMessage)>,
}

impl SlowLinks {
    pub(super) fn new(seconds_per_block: u64) -> Self {
        Self {
            bytes_per_tick: BLOCK_BYTES / usize::try_from(seconds_per_block * SECOND).unwrap(),
            streams: BTreeMap::new(),
            sent: Vec::new(),
        }
    }

    pub(super) fn send(&mut self, from: u64, to: u64, mut kind: MessageKind, message: ClusterMessage) {
        let mut bytes = match &message {
            ClusterMessage::Consensus { payload, .. } => payload.len(),
            ClusterMessage::Submit { envelope, .. } => envelope.size(),
        };
        let sent = (from, to, message.clone());
        if bytes < LARGE_BYTES_MIN {
            bytes = 0;
        } else if self.sent.contains(&sent) {
            let kinds = [MessageKind::Append, MessageKind::Submit];
            let streams = kinds
                .iter()
                .filter_map(|kind| self.streams.get(&(from, to, *kind)));
            if streams.flatten().any(|(queued, _)| *queued == message) {
                return;
            }
            kind = MessageKind::Submit;
        } else {
            self.sent.push(sent);
        }
        let stream = self.streams.entry((from, to, kind)).or_default();
        stream.push_back((message, bytes));
    }

    pub(super) fn tick(&mut self) {
        for (_, bytes) in self.streams.values_mut().filter_map(VecDeque::front_mut) {
            *bytes = bytes.saturating_sub(self.bytes_per_tick);
        }
    }

    pub(super) fn next_arrival(&mut self) -> Option<(u64, u64, ClusterMessage)> {
        self.streams.iter_mut().find_map(|((from, to, _), stream)| {
            let (message, _) = stream.pop_front_if(|(_, bytes)| *bytes == 0)?;
            Some((*from, *to, message))
        })
    }
}

pub(super) fn large_request() -> Request {
    request("x".repeat(BLOCK_BYTES).leak())
}

/// Submits a request to all members, and returns the seconds until the last member has ordered it.
pub(super) fn seconds_to_order(world: &mut World, request: &Request, seconds_max: u64) -> Option<u64> {
    let members: Vec<_> = world.nodes.keys().copied().collect();
    let tickets: Vec<_> = members
        .iter()
        .map(|id| world.submit(*id, request.clone()))
        .collect();
    let (id, ticket) = (members[members.len() - 1], tickets[tickets.len() - 1]);
    (1..=seconds_max).find(|_| {
        world.ticks(SECOND);
        world.node(id).outcomes.get(&ticket).is_some_and(Result::is_ok)
    })
}

/// The test keys repeat the signed bytes in the signature, so view data has the size of two blocks.
fn view_change_seconds(world: &World, seconds_per_block: u64) -> u64 {
    (world.nodes[&2].config.quorum() as u64 + 1) * 2 * seconds_per_block
}

#[test]
fn crashed_leader_is_replaced_within_a_few_transfer_times() {
    for seconds_per_block in [1, 2, 5, 20, 50] {
        let mut world = World::with(&generated_config(1..=4));
        world.submit(1, large_request());
        world.run();
        world.links = Some(SlowLinks::new(seconds_per_block));
        world.crash(1);
        let limit = 30 + 5 * view_change_seconds(&world, seconds_per_block);
        let took = seconds_to_order(&mut world, &request("a"), limit);
        assert!(took.is_some(), "{seconds_per_block} s per block");
    }
}

#[test]
fn late_new_view_makes_the_second_timeout_long_enough() {
    let mut world = World::with(&generated_config(1..=4));
    world.submit(1, large_request());
    world.run();
    world.links = Some(SlowLinks::new(2));
    world.crash(1);
    let limit = 15 + 2 * view_change_seconds(&world, 2);
    assert!(seconds_to_order(&mut world, &request("a"), limit).is_some());
}

/// The followers need no request from the new leader to leave its view.
#[test]
fn view_change_ends_with_more_members_than_a_quorum() {
    for (members, seconds_per_block) in [(4, 2), (4, 10), (7, 2)] {
        let mut world = World::with(&generated_config(1..=members));
        world.submit(1, large_request());
        world.run();
        world.links = Some(SlowLinks::new(seconds_per_block));
        world.step(1, Event::TransferLeadership);
        let took = seconds_to_order(&mut world, &request("a"), 2_000);
        assert!(
            took.is_some(),
            "{members} members, {seconds_per_block} s per block"
        );
    }
}

#[test]
fn block_that_takes_longer_than_the_complain_timeout_is_ordered() {
    for seconds_per_block in [12, 40] {
        let mut world = World::with(&generated_config(1..=4));
        world.links = Some(SlowLinks::new(seconds_per_block));
        let took = seconds_to_order(&mut world, &large_request(), 3_000);
        assert!(took.is_some(), "{seconds_per_block} s per block");
    }
}

#[test]
fn outage_does_not_extend_the_timeout_of_a_faulty_leader() {
    let mut world = World::with(&generated_config(1..=4));
    world.loses = |_, _, content| matches!(content, Content::ViewData(_));
    world.step(1, Event::TransferLeadership);
    world.run();
    world.cut_off_all();
    world.ticks(600 * SECOND);
    world.cut.clear();
    // Member 3 responds, but never starts view 2.
    world.loses = |_, to, content| matches!(to, 2 | 3) && matches!(content, Content::ViewData(_));
    assert!(seconds_to_order(&mut world, &request("a"), 15).is_some());
    assert_eq!(world.core(4).view().view, 3);
}

/// Member 3 responds throughout, but neither requests nor starts a view.
fn long_outage_of_member_2() -> World {
    let mut world = World::with(&generated_config(1..=4));
    world.loses = |from, to, content| match content {
        Content::ViewChange(_) => from == 3,
        Content::ViewData(_) => matches!(to, 2 | 3),
        _ => false,
    };
    world.step(1, Event::TransferLeadership);
    world.run();
    world.cut_off(2);
    world.ticks(600 * SECOND);
    world
}

#[test]
fn wait_for_a_quorum_of_requests_does_not_extend_the_timeout() {
    let mut world = long_outage_of_member_2();
    world.cut.clear();
    assert!(seconds_to_order(&mut world, &request("a"), 20).is_some());
    assert_eq!(world.core(4).view().view, 3);
}

/// Member 3 requests its own view shortly before member 2 returns.
#[test]
fn outage_during_an_earlier_attempt_does_not_extend_the_timeout() {
    let mut world = long_outage_of_member_2();
    world.loses = |from, to, content| match content {
        Content::ViewChange(request) => from == 3 && request.next_view != 2,
        Content::ViewData(_) => matches!(to, 2 | 3),
        _ => false,
    };
    world.ticks(10 * SECOND);
    assert_eq!(world.core(4).snapshot().current, 2);
    world.cut.clear();
    assert!(seconds_to_order(&mut world, &request("a"), 20).is_some());
    assert_eq!(world.core(4).view().view, 3);
}

/// Members 2 and 3 are faulty. Member 2 stops responding shortly before member 7 returns, so as many members respond as before.
#[test]
fn silent_member_does_not_hide_the_return_of_another() {
    let mut world = World::with(&generated_config(1..=7));
    world.loses = |from, to, content| match content {
        Content::ViewChange(request) => matches!(from, 2 | 3) || to == 2 && request.next_view > 1,
        Content::ViewData(_) => matches!(to, 2 | 3),
        _ => false,
    };
    world.step(1, Event::TransferLeadership);
    world.run();
    world.cut_off(7);
    world.ticks(600 * SECOND);
    world.loses = |from, to, content| match content {
        Content::ViewChange(request) => matches!(from, 2 | 3) || to == 2 && request.next_view > 1,
        Content::ViewData(_) => to == 3,
        _ => false,
    };
    let has_started = (0..60 * SECOND).any(|_| {
        world.ticks(1);
        world.core(4).snapshot().running == 1
    });
    assert!(has_started);
    world.crash(2);
    world.ticks(5 * SECOND);
    world.cut.clear();
    assert!(seconds_to_order(&mut world, &request("a"), 30).is_some());
    assert_eq!(world.core(4).view().view, 3);
}

/// Member 4 helps members 1 and 2 to start their views, and ends each view late, but before its `NewView` arrives. For these
/// two members it also disappears and returns, which limits the growth of their timeouts to one step per attempt.
#[test]
#[ignore = "slow: cargo unit -- --ignored slow_links::"]
fn timeouts_grow_while_a_faulty_member_ends_each_view_late() {
    const VIEW_TICKS: u64 = 35 * SECOND;
    const ABSENCE_TICKS: u64 = 14;
    let mut world = World::with(&generated_config(1..=4));
    world.submit(1, large_request());
    world.run();
    world.links = Some(SlowLinks::new(50));
    world.crash(4);
    world.step(1, Event::TransferLeadership);
    let ticket = world.submit(3, request("a"));
    let (mut next_view, mut view_age) = (1, 0);
    let is_ordered = (0..40_000 * SECOND).any(|tick| {
        let view = world.core(3).snapshot().current;
        let leader = world.core(3).next_leader().0;
        let state = (leader <= 2).then(|| world.core(leader).snapshot());
        let has_started = state.is_some_and(|state| state.running == view);
        let is_present = tick % ABSENCE_TICKS == 0;
        view_age = if has_started { view_age + 1 } else { 0 };
        if leader > 2 || view_age > VIEW_TICKS {
            next_view = view + 1;
        }
        if is_present && !has_started && state.is_some_and(|state| state.current == view) {
            let data = sign_view_data(&world.own_view_data(leader), ConsenterId(4), &TestKeys(4));
            world.forge(4, leader, Content::ViewData(data.unwrap()));
        }
        for to in (1..=3).filter(|to| *to == 3 || is_present) {
            let request = ViewChange {
                next_view,
                ..ViewChange::default()
            };
            world.forge(4, to, Content::ViewChange(request));
        }
        world.ticks(1);
        world.node(3).outcomes.get(&ticket).is_some_and(Result::is_ok)
    });
    assert!(is_ordered);
}

/// The view data is lost for five minutes, so the timeouts have grown when a view starts.
fn extended_timeouts() -> World {
    let mut world = World::with(&generated_config(1..=4));
    world.loses = |_, _, content| matches!(content, Content::ViewData(_));
    world.step(1, Event::TransferLeadership);
    world.ticks(300 * SECOND);
    world.loses = |_, _, _| false;
    world
}

/// Whether `member` gives the next leader no more than the first timeout of 5 s.
fn has_first_timeout(world: &mut World, member: u64) -> bool {
    let leader = world.core(member).next_leader();
    world.loses = |_, _, content| matches!(content, Content::ViewData(_) | Content::PrePrepare(_));
    world.step(leader.0, Event::TransferLeadership);
    world.node(member).notices.clear();
    world.ticks(7 * SECOND);
    let mut notices = world.node(member).notices.iter();
    notices.any(|notice| matches!(notice, Notice::ViewChangeTimedOut { .. }))
}

#[test]
fn idle_view_resets_the_timeout() {
    let mut world = extended_timeouts();
    world.ticks(300 * SECOND);
    assert!(has_first_timeout(&mut world, 1));
}

#[test]
fn busy_view_resets_the_timeout_of_a_member_that_fetches_its_last_block() {
    let mut world = extended_timeouts();
    let mut names = (0..).map(|number| &*format!("{number}").leak());
    let mut load = |world: &mut World, seconds: u64| {
        for name in names.by_ref().take(usize::try_from(seconds * SECOND).unwrap()) {
            world.submit(1, request(name));
            world.submit(2, request(name));
            world.ticks(1);
        }
    };
    load(&mut world, 200);
    world.cut_off(1);
    load(&mut world, 1);
    world.loses = |_, _, content| matches!(content, Content::PrePrepare(_));
    world.cut.clear();
    load(&mut world, 3);
    assert_eq!(world.node(1).height(), world.node(2).height());
    assert!(has_first_timeout(&mut world, 1));
}
