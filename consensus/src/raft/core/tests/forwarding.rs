//! Gaps in the forwarding numbers, which expired and dropped envelopes leave.

use protos::ConsenterId;

use super::configs::consenters;
use super::world::*;

/// Returns a world in which the follower cannot reach the leader, the leader, and that follower.
fn with_cut_link() -> (World, u64, u64) {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(2);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    world.cut.insert((follower, leader));
    (world, leader, follower)
}

#[test]
fn gap_does_not_skip_an_envelope_that_is_lost_again() {
    for lost in 0..5 {
        let (mut world, leader, follower) = with_cut_link();
        for name in ["bad 1", "a", "bad 2", "bad 3", "b"] {
            world.submit(follower, name);
        }
        world.reconfigure(leader, consenters(&[1, 2, 3]), "revoke");
        world.tick(3);
        world.cut.clear();
        world.open_stream(follower, leader, true);
        assert_eq!(world.wire.len(), 5);
        world.wire.remove(lost);
        world.tick(1);
        world.open_stream(follower, leader, true);
        world.tick(3);
        assert_eq!(world.names(leader), [["config"], ["a"], ["b"]], "{lost}");
    }
}

#[test]
fn forwarding_resumes_while_envelopes_expire_on_every_tick() {
    let (mut world, leader, follower) = with_cut_link();
    for tick in 0..700 + 2 * ELECTION {
        if tick == 700 {
            world.cut.clear();
        }
        world.submit(follower, &format!("tick {tick}"));
        world.tick(1);
    }
    let names = world.names(leader).concat();
    assert!(names.iter().any(|name| name == "tick 700"));
    assert!(names.iter().all(|name| name != "tick 0"));
}

#[test]
fn leader_does_not_order_its_own_expired_envelope() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = true;
    world.reconfigure(leader, consenters(&[1, 2, 3]), "pauses the leader");
    let ticket = world.submit(leader, "late");
    world.tick(610);
    assert!(matches!(world.ticket_outcome(leader, ticket), Some(Err(_))));
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = false;
    world.submit(leader, "timely");
    world.tick(3);
    assert_eq!(world.names(leader), [["config"], ["timely"]]);
}

#[test]
fn leader_ends_its_term_instead_of_forgetting_a_run() {
    let (mut world, leader, follower) = with_cut_link();
    let (from, term) = (ConsenterId(follower), world.core(leader).node.term());
    let envelope = crate::testing::envelope("out of order", 50);
    for incarnation in 0..=1 << 16 {
        assert!(world.core(leader).leads());
        let message = ClusterMessage::Submit {
            envelope: envelope.clone(),
            config_seq: protos::ConfigSeq(0),
            mark: Some(ForwardMark {
                term,
                incarnation,
                number: 2,
                sender: None,
                is_saved: false,
            }),
        };
        world.step(leader, Event::Received { from, message });
    }
    assert!(!world.core(leader).leads());
}

#[test]
fn paused_leader_queues_all_that_a_member_may_have_pending() {
    let mut world = World::with_members(&[1, 2, 3]);
    (world.limits.pending_bytes, world.limits.forwarded_factor) = (1, 1);
    world.start_all();
    let (leader, follower) = (world.elect(), world.follower());
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = true;
    world.reconfigure(leader, consenters(&[1, 2, 3]), "pauses the leader");
    for name in ["a", "b", "c"] {
        world.submit(follower, name);
    }
    world.tick(1);
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = false;
    world.tick(3);
    assert_eq!(world.names(leader), [["config"], ["a"], ["b"], ["c"]]);
}
