//! A follower whose heartbeats arrive long before its entries.

use std::collections::VecDeque;

use super::*;
use crate::testing::normal;

const BLOCK_BYTES: usize = 200_000;

/// The appends from the leader to one follower, which arrive only on request.
struct SlowLink {
    world: World,
    leader: u64,
    follower: u64,
    queued: VecDeque<ClusterMessage>,
}

impl SlowLink {
    /// The follower lacks `blocks` large blocks, and the leader probes it.
    fn lagging(blocks: usize) -> Self {
        let mut world = World::running(&[1, 2, 3]);
        let (leader, follower) = (world.leader().unwrap(), world.follower());
        world.cut_off(follower);
        for number in 0..blocks {
            world.submit_as(leader, normal(&number.to_string(), BLOCK_BYTES, 0));
            world.run();
        }
        world.step(
            leader,
            Event::Unreachable {
                to: ConsenterId(follower),
            },
        );
        world.cut.clear();
        Self {
            world,
            leader,
            follower,
            queued: VecDeque::new(),
        }
    }

    fn tick(&mut self, count: u64) {
        for _ in 0..count {
            self.world.step(self.leader, Event::Tick);
            self.run();
        }
    }

    fn run(&mut self) {
        loop {
            while self.world.sync(self.follower) || self.world.write(self.follower) {}
            let is_slow = |(_, to, kind, _): &mut (u64, u64, MessageKind, ClusterMessage)| {
                *to == self.follower && *kind == MessageKind::Append
            };
            match self.world.wire.pop_front_if(is_slow) {
                Some((.., message)) => self.queued.push_back(message),
                None if self.world.deliver() => {}
                None => return,
            }
        }
    }

    fn deliver_queued(&mut self) {
        for message in std::mem::take(&mut self.queued) {
            let from = ConsenterId(self.leader);
            self.world.step(self.follower, Event::Received { from, message });
        }
        self.run();
    }

    fn queued_blocks(&self) -> usize {
        let is_block = |message: &&ClusterMessage| matches!(message, ClusterMessage::Consensus { payload, .. } if payload.len() >= BLOCK_BYTES);
        self.queued.iter().filter(is_block).count()
    }
}

#[test]
fn large_entries_are_sent_once_and_within_the_window() {
    let mut link = SlowLink::lagging(8);
    for in_flight in [1, 5, 2] {
        link.tick(10 * ELECTION);
        assert_eq!(link.queued_blocks(), in_flight);
        link.deliver_queued();
    }
    link.world.tick(1);
    assert_eq!(link.world.names(link.follower).len(), 8);
    assert_eq!(link.world.leader(), Some(link.leader));
}

#[test]
fn lost_large_entries_are_sent_again() {
    for delivered_rounds in [0, 1] {
        let mut link = SlowLink::lagging(8);
        link.tick(1);
        for _ in 0..delivered_rounds {
            link.deliver_queued();
        }
        link.queued.clear();
        link.world.tick(3);
        assert_eq!(link.world.names(link.follower).len(), 8);
    }
}

#[test]
fn slow_follower_keeps_the_leader_in_its_quorum() {
    let mut link = SlowLink::lagging(1);
    link.world.crash(6 - link.leader - link.follower);
    link.tick(10 * ELECTION);
    assert!(link.world.core(link.leader).leads());
    assert!(link.queued.len() < 15, "{} appends", link.queued.len());
}
