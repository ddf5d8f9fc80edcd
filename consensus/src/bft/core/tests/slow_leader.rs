//! Leaders that meet every timeout, but order slowly (`docs/spec/bft.md` §3.2).

use super::world::*;
use crate::BuildJob as _;
use crate::bft::testing::with_options;

#[test]
fn leader_that_delays_every_block_is_replaced() {
    // The options that `ordain` writes into new channels.
    let mut world = World::with(&BftConfig {
        heartbeat_timeout: Duration::from_secs(3),
        complain_timeout: Duration::from_secs(10),
        view_change_timeout: Duration::from_secs(5),
        ..config(1..=4)
    });
    // One client sends to all members, and waits for each commit. Leader 1 holds each proposal back for 9.5 s.
    let mut ticks = 0;
    while ticks < 600 * SECOND && world.core(2).view().view == 0 {
        let name = ticks.to_string().leak();
        world.node(1).is_build_slow = true;
        for id in 1..=4 {
            world.submit(id, request(name));
        }
        world.ticks(38);
        world.node(1).is_build_slow = false;
        world.run();
        ticks += 38;
    }
    let (view, blocks) = (world.core(2).view().view, world.node(2).height() - 1);
    assert!(
        view > 0,
        "the leader has ordered {blocks} requests in 10 minutes, and still leads view 0"
    );
}

#[test]
fn prompt_leader_is_kept_under_the_shortest_timeouts() {
    let bundle = with_options(|options| {
        options.request_forward_timeout = "1ms".to_owned();
        options.request_complain_timeout = "1ms".to_owned();
        options.leader_heartbeat_timeout = "1ms".to_owned();
    });
    let shortest = BftConfig::new(&bundle, BlockNumber(0), Vec::new(), None).unwrap();
    let mut world = World::with(&BftConfig {
        complain_timeout: shortest.complain_timeout,
        heartbeat_timeout: shortest.heartbeat_timeout,
        ..config(1..=4)
    });
    for id in 1..=4 {
        world.submit(id, request("directly before a tick"));
    }
    world.ticks(2 * SECOND);
    assert_eq!((world.node(2).height(), world.core(2).view().view), (2, 0));
}

/// A channel whose clients keep a number of requests pending.
struct Load {
    world: World,
    /// The members that receive the requests.
    members: &'static [u64],
    pending: u64,
    sent: u64,
}

impl Load {
    fn new(members: &'static [u64], pending: u64) -> Self {
        let world = World::with(&BftConfig {
            complain_timeout: Duration::from_secs(10),
            batch_bytes_max: 1 << 20,
            ..config(1..=4)
        });
        Self {
            world,
            members,
            pending,
            sent: 0,
        }
    }

    fn refill(&mut self) {
        for _ in self.world.core(2).load().pending..self.pending {
            self.sent += 1;
            let request = request(self.sent.to_string().leak());
            for id in self.members {
                self.world.submit(*id, request.clone());
            }
        }
    }

    /// Lets member 1 build one proposal per `ticks`, for two minutes. Returns whether it was replaced.
    fn replaces_leader(&mut self, ticks: u64) -> bool {
        self.world.node(1).is_build_slow = true;
        for _ in 0..120 * SECOND / ticks {
            self.refill();
            self.world.ticks(ticks);
            if let Some(job) = self.world.node(1).build.take() {
                self.world.step(1, job.run());
            }
            self.world.run();
            if self.world.core(3).view().view > 0 {
                return true;
            }
        }
        false
    }

    fn configure(&mut self, id: u64, change: impl FnOnce(&mut BftConfig)) {
        self.world.crash(id);
        change(&mut self.world.node(id).config);
        self.world.start(id);
    }
}

const ALL: &[u64] = &[1, 2, 3, 4];

#[test]
fn leader_is_replaced_for_delays_far_below_the_timeout() {
    assert!(Load::new(ALL, 1).replaces_leader(SECOND));
    assert!(Load::new(ALL, 20).replaces_leader(2 * SECOND));
}

#[test]
fn leader_that_delays_the_clients_of_one_follower_is_replaced() {
    assert!(Load::new(&[2], 1).replaces_leader(6 * SECOND));
}

#[test]
fn leader_that_proposes_tiny_batches_is_replaced() {
    let mut load = Load::new(ALL, 20);
    load.configure(1, |config| config.batch_count_max = 1);
    assert!(load.replaces_leader(1));
}

#[test]
fn leader_that_orders_one_of_many_requests_per_allowance_is_replaced() {
    let mut load = Load::new(ALL, 200);
    load.configure(1, |config| config.batch_count_max = 1);
    assert!(load.replaces_leader(2));
    // Two blocks per second, for less than 20 s. The height would also count the next leader's blocks.
    let ordered = load.sent - load.pending;
    assert!(ordered < 40, "{ordered} blocks");
}

#[test]
fn distant_or_overloaded_leader_is_kept() {
    assert!(!Load::new(&[2, 3, 4], 1).replaces_leader(2));
    // Each request waits for 15 s, which exceeds the complain timeout.
    assert!(!Load::new(ALL, 150).replaces_leader(SECOND));
}

#[test]
fn full_blocks_do_not_hide_censorship() {
    let mut load = Load::new(ALL, 20);
    load.configure(1, |config| config.request_bytes_max = 500);
    load.world.submit(2, request("censored".repeat(100).leak()));
    assert!(load.replaces_leader(1));
}

/// Fabric's leaders wait for the batch interval even on an idle channel.
#[test]
fn leader_that_waits_for_the_batch_interval_is_kept() {
    let mut load = Load::new(ALL, 1);
    for id in 1..=4 {
        load.configure(id, |config| config.batch_interval = Duration::from_secs(5));
    }
    assert!(!load.replaces_leader(5 * SECOND));
}

#[test]
fn leader_is_kept_while_all_members_are_slow() {
    let mut load = Load::new(ALL, 1);
    for _ in 0..30 {
        load.world
            .nodes
            .values_mut()
            .for_each(|node| node.is_log_slow = true);
        load.refill();
        load.world.ticks(2 * SECOND);
        load.world.node(1).is_log_slow = false;
        load.world.ticks(2 * SECOND);
        load.world
            .nodes
            .values_mut()
            .for_each(|node| node.is_log_slow = false);
        load.world.run();
    }
    assert_eq!(
        (load.world.node(2).height(), load.world.core(2).view().view),
        (31, 0)
    );
}

#[test]
fn requests_withheld_from_the_leader_do_not_replace_it() {
    let mut world = World::running(1..=4);
    for number in 0..30 {
        for to in [2, 3] {
            let (from, request) = (ConsenterId(4), request(number.to_string().leak()));
            world.step(to, Event::Forwarded { from, request });
        }
        world.ticks(2 * SECOND + 1);
    }
    assert_eq!((world.node(2).height(), world.core(2).view().view), (31, 0));
}
