//! Which members participate, and what a member does if it does not.

use prost::Message as _;
use protos::wire::etcdraft::ClusterMetadata;

use super::*;

/// The documented time within which all members know.
const DETECTION: u64 = 3 * ELECTION + 10;

/// Returns a cluster whose followers have a list, its leader, and one follower.
fn settled() -> (World, u64, u64) {
    let mut world = World::running(&[1, 2, 3]);
    world.order_large(world.leader().unwrap(), "first", 10);
    world.tick(ELECTION);
    for id in [1, 2, 3] {
        world.connect(id, true);
    }
    let (leader, follower) = (world.elect(), world.follower());
    (world, leader, follower)
}

impl World {
    fn connect(&mut self, id: u64, is_connected: bool) {
        let core = self.nodes.get_mut(&id).unwrap().core.as_mut().unwrap();
        core.check_connection(|_| is_connected);
    }

    fn is_ready(&self, id: u64) -> bool {
        self.core(id).status().trouble.is_none()
    }

    fn lists(&self, reporter: u64, id: u64) -> bool {
        self.core(reporter).status().active.contains(&ConsenterId(id))
    }

    /// Orders blocks without `absent`, until the log no longer has its next entry.
    fn outrun(&mut self, absent: u64) {
        self.crash(absent);
        let leader = self.elect();
        for number in 0..12 {
            self.order_large(leader, &format!("e{number}"), 100_000);
        }
        self.pass_two_sweeps(leader);
    }

    fn pass_two_sweeps(&mut self, leader: u64) {
        self.tick(2 * self.core(leader).clock.to_ticks(self.limits.sweep_interval));
    }

    /// Ticks all members, and delivers only the messages for which `passes` returns true. It may also change them.
    fn tick_filtered(&mut self, passes: impl Fn(u64, MessageKind, &mut ClusterMessage) -> bool) {
        for id in [1, 2, 3] {
            self.step(id, Event::Tick);
        }
        self.wire
            .retain_mut(|(_, to, kind, message)| passes(*to, *kind, message));
        while self.deliver() || [1, 2, 3].into_iter().any(|id| self.sync(id)) {
            self.wire
                .retain_mut(|(_, to, kind, message)| passes(*to, *kind, message));
        }
    }
}

#[test]
fn unheard_member_refuses_envelopes_and_keeps_earlier_ones() {
    let (mut world, leader, follower) = settled();
    world.cut.insert((follower, leader));
    let ticket = world.submit(follower, "early");
    while world.lists(follower, follower) {
        world.tick(1);
    }
    let waits = world.core(follower).intake();
    assert!(
        matches!(
            waits,
            Intake::NoLeader {
                known_lost: false,
                ..
            }
        ),
        "{waits:?}"
    );
    world.tick(2 * ELECTION);
    let fails = world.core(follower).intake();
    assert!(
        matches!(fails, Intake::NoLeader { known_lost: true, .. }),
        "{fails:?}"
    );
    assert!(
        world
            .core(follower)
            .status()
            .trouble
            .unwrap()
            .contains("does not hear")
    );

    world.cut.clear();
    world.tick(3);
    assert!(world.is_ready(follower));
    assert_eq!(world.core(follower).intake(), Intake::Open);
    world.open_stream(follower, leader, true);
    world.run();
    assert_eq!(world.ticket_outcome(follower, ticket), Some(Ok(BlockNumber(2))));
}

#[test]
fn unheard_member_stays_unready_under_a_new_leader() {
    let (mut world, leader, follower) = settled();
    world.cut.extend([1, 2, 3].map(|to| (follower, to)));
    world.tick(DETECTION);
    world.step(leader, Event::TransferLeadership);
    for _ in 0..DETECTION {
        world.tick(1);
        assert!(!world.is_ready(follower));
        assert_ne!(world.core(follower).intake(), Intake::Open);
    }
    assert_ne!(world.elect(), leader);
}

#[test]
fn list_of_the_previous_run_does_not_make_a_disconnected_member_ready() {
    let (mut world, leader, follower) = settled();
    world.crash(follower);
    world.cut.insert((follower, leader));
    world.start(follower).unwrap();
    for _ in 0..DETECTION {
        world.tick(1);
        world.connect(follower, false);
        assert!(!world.is_ready(follower) && !world.lists(follower, follower));
        assert_ne!(world.core(follower).intake(), Intake::Open);
    }
}

#[test]
fn restarted_member_ignores_a_list_from_before_its_return() {
    let (mut world, leader, follower) = settled();
    world.crash(follower);
    world.tick(3 * ELECTION);
    world.start(follower).unwrap();
    // The member gets the old list before the leader gets its first response.
    world.cut.insert((follower, leader));
    while world.core(follower).status().active.is_empty() {
        world.tick(1);
    }
    world.cut.clear();
    for _ in 0..DETECTION {
        world.connect(follower, true);
        assert!(world.is_ready(follower));
        assert_eq!(world.core(follower).intake(), Intake::Open);
        world.tick(1);
    }
    assert!(world.lists(follower, follower));
}

#[test]
fn change_of_leader_makes_no_member_unready() {
    let (mut world, leader, _) = settled();
    world.step(leader, Event::TransferLeadership);
    world.run();
    let successor = world.elect();
    assert_ne!(successor, leader);
    for _ in 0..DETECTION {
        for id in [1, 2, 3] {
            assert!(world.is_ready(id) && world.lists(successor, id));
            assert_eq!(world.core(id).intake(), Intake::Open);
        }
        world.tick(1);
    }
}

#[test]
fn fetching_member_is_not_active_and_refuses_envelopes() {
    let (mut world, leader, follower) = settled();
    world.outrun(follower);
    world.nodes.get_mut(&follower).unwrap().cannot_fetch = true;
    world.start(follower).unwrap();
    for _ in 0..DETECTION {
        world.tick(1);
        world.connect(follower, true);
        assert!([1, 2, 3].iter().all(|id| !world.lists(*id, follower)));
        assert!(matches!(world.core(follower).intake(), Intake::NoLeader { .. }));
    }
    assert!(matches!(
        world.core(follower).intake(),
        Intake::NoLeader { known_lost: true, .. }
    ));
    world.nodes.get_mut(&follower).unwrap().cannot_fetch = false;
    world.tick(3);
    assert_eq!(world.core(follower).intake(), Intake::Open);
    assert!(world.is_ready(follower) && world.lists(leader, follower));
}

#[test]
fn fetching_member_does_not_list_itself_under_a_leader_that_does() {
    let (mut world, _, follower) = settled();
    world.outrun(follower);
    world.start(follower).unwrap();
    for _ in 0..DETECTION {
        world.tick_filtered(|_, _, message| {
            if let ClusterMessage::Consensus { metadata, .. } = message {
                let all = ClusterMetadata {
                    active_nodes: vec![1, 2, 3],
                    taken_part: None,
                };
                *metadata = all.encode_to_vec().into();
            }
            true
        });
    }
    assert_eq!(world.core(follower).status().active.len(), 2);
    assert!(!world.lists(follower, follower));
}

#[test]
fn member_that_gets_heartbeats_but_no_entries_is_not_ready() {
    let (mut world, leader, follower) = settled();
    world.cut.insert((leader, follower));
    world.order_large(leader, "missed", 10);
    world.cut.clear();
    for _ in 0..DETECTION {
        world.tick_filtered(|to, kind, _| (to, kind) != (follower, MessageKind::Append));
    }
    assert!(!world.is_ready(follower) && !world.lists(leader, follower));
    assert_eq!(world.core(follower).intake(), Intake::Open);
}

#[test]
fn vote_requests_do_not_keep_a_member_active() {
    let (mut world, leader, follower) = settled();
    world.cut.insert((leader, follower));
    world.tick(ELECTION);
    for _ in 0..DETECTION {
        world.tick(1);
        assert!(!world.lists(leader, follower));
    }
}

#[test]
fn idle_leader_releases_its_log_although_a_member_is_fetching() {
    let (mut world, leader, follower) = settled();
    world.outrun(follower);
    world.nodes.get_mut(&follower).unwrap().cannot_fetch = true;
    world.start(follower).unwrap();
    world.tick(ELECTION);
    for number in 0..30 {
        world.order_large(leader, &format!("later{number}"), 100_000);
    }
    world.pass_two_sweeps(leader);
    assert_eq!(
        world.core(leader).node.window().bytes_through(u64::MAX) / 100_000,
        4
    );
}

#[test]
fn overtaken_response_does_not_make_a_member_active() {
    let (mut world, leader, follower) = settled();
    world.step(leader, Event::Tick);
    let is_response = |(from, to, ..): &&(u64, u64, _, _)| (*from, *to) == (follower, leader);
    let outdated = loop {
        if let Some(response) = world.wire.iter().find(is_response) {
            break response.clone();
        }
        assert!(world.deliver());
    };
    world.order_large(leader, "second", 10);
    world.tick(2);
    world.cut.insert((leader, follower));
    world.tick(DETECTION);

    world.wire.push_back(outdated);
    world.run();
    assert!(!world.lists(leader, follower));
}

#[test]
fn slow_log_write_of_any_length_causes_no_refusal() {
    for ticks in 1..2 * DETECTION {
        let (mut world, leader, follower) = settled();
        world.nodes.get_mut(&follower).unwrap().is_log_slow = true;
        world.order_large(leader, "slow", 10);
        for tick in 0..ticks + DETECTION {
            world.nodes.get_mut(&follower).unwrap().is_log_slow = tick < ticks;
            world.tick(1);
            assert_eq!(world.core(follower).intake(), Intake::Open, "{tick} of {ticks}");
            let problem = world.core(follower).status().trouble;
            assert!(world.lists(follower, follower) || problem.unwrap().contains("its disk"));
        }
        assert!(world.is_ready(follower));
    }
}

#[test]
fn unheard_member_refuses_envelopes_after_a_slow_log_write() {
    let (mut world, leader, follower) = settled();
    world.cut.insert((follower, leader));
    world.nodes.get_mut(&follower).unwrap().is_log_slow = true;
    world.order_large(leader, "slow", 10);
    world.tick(DETECTION);
    world.nodes.get_mut(&follower).unwrap().is_log_slow = false;
    world.tick(DETECTION);
    let intake = world.core(follower).intake();
    assert!(
        matches!(intake, Intake::NoLeader { known_lost: true, .. }),
        "{intake:?}"
    );
}
