//! Leaders that meet every timeout, but order slowly (`docs/spec/bft.md` §3.2).

use protos::wire::smartbftprotos::HeartBeat;

use super::forging::{pre_prepare, proposal};
use super::world::*;
use crate::BuildJob as _;
use crate::bft::testing::with_options;

#[test]
fn leader_that_delays_every_block_is_replaced() {
    let mut world = World::with(&generated_config(1..=4));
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

    /// Lets every leader build one proposal per second, and returns the view after `seconds`.
    fn view_after_overload(&mut self, seconds: u64) -> u64 {
        for node in self.world.nodes.values_mut() {
            node.is_build_slow = true;
        }
        for _ in 0..seconds {
            self.refill();
            self.world.ticks(SECOND);
            for id in 1..=4 {
                if let Some(job) = self.world.node(id).build.take() {
                    self.world.step(id, job.run());
                }
            }
            self.world.run();
        }
        self.world.core(3).view().view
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
    // Each request waits for 8 s.
    assert!(!Load::new(ALL, 80).replaces_leader(SECOND));
}

#[test]
fn overload_of_all_leaders_ends_after_f_plus_one_view_changes() {
    // Each request waits for 15 s, which exceeds the complain timeout.
    assert_eq!(Load::new(ALL, 150).view_after_overload(120), 2);
}

#[test]
fn overload_of_several_complain_timeouts_ends_view_changes() {
    for members in [ALL, &[2]] {
        for wait_seconds in [25, 45] {
            let mut load = Load::new(members, wait_seconds);
            for id in 1..=4 {
                load.configure(id, |config| config.batch_count_max = 1);
            }
            let view = load.view_after_overload(300);
            let context = format!("{wait_seconds} s at {members:?}");
            assert!(view <= wait_seconds / 10 * 2, "{context}: view {view}");
            assert_eq!(load.view_after_overload(100), view, "{context}");
        }
    }
}

/// Faulty leader 1 proposes one block per second, and never the request that `receivers` have accepted. Returns the
/// seconds until the request is ordered.
fn seconds_behind_filler(
    receivers: &[u64],
    filler: fn(u64) -> Vec<Request>,
    other_backlog: usize,
) -> Option<u64> {
    let mut world = World::with(&generated_config(1..=4));
    world.other_backlog = other_backlog;
    world.crash(1);
    for id in receivers {
        world.submit(*id, request("censored"));
    }
    (1..=60).find(|second| {
        // A config block that changes an option restarts the view.
        let mut config = world.node(2).config.clone();
        config.pool_size += 1;
        world.next_config = Some(config);
        let message = pre_prepare(&proposal(&world, 2, 0, filler(*second)));
        let seq = world.core(2).snapshot().reported_sequence;
        for to in 2..=4 {
            world.forge(1, to, Content::HeartBeat(HeartBeat { view: 0, seq }));
            world.forge(1, to, Content::PrePrepare(message.clone()));
        }
        world.ticks(SECOND);
        assert!(
            world.node(2).height() as u64 > *second,
            "the filler should be valid"
        );
        !world.node(2).outcomes.is_empty()
    })
}

#[test]
fn no_kind_of_block_extends_the_complain_timeout() {
    let fillers: [fn(u64) -> Vec<Request>; 4] = [
        |_| vec![request("small")],
        |_| vec![request("large".repeat(1_500).leak())],
        |_| (0..10).map(|index| request(index.to_string().leak())).collect(),
        |second| vec![config_request(second.to_string().leak())],
    ];
    for (index, filler) in fillers.into_iter().enumerate() {
        for (receivers, limit) in [(&[2, 3, 4][..], 11), (&[2][..], 21)] {
            let took = seconds_behind_filler(receivers, filler, 0);
            assert!(
                took.is_some_and(|took| took <= limit),
                "filler {index} and {receivers:?}: {took:?}"
            );
        }
    }
}

#[test]
fn backlog_of_other_channels_gives_a_censor_at_most_15_seconds() {
    for (receivers, limit) in [(&[2, 3, 4][..], 26), (&[2][..], 36)] {
        let took = seconds_behind_filler(receivers, |_| vec![request("small")], usize::MAX);
        assert!(took.is_some_and(|took| took <= limit), "{receivers:?}: {took:?}");
    }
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
