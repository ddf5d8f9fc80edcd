//! Gaps in the forwarding numbers, which expired and dropped envelopes leave.

use super::configs::consenters;
use super::world::*;

/// Returns a world in which the follower cannot reach the leader, the leader, and that follower.
fn with_cut_link(release_0_8: &[u64]) -> (World, u64, u64) {
    let mut world = World::with_members(&[1, 2, 3]);
    world.release_0_8.extend(release_0_8);
    world.start_all();
    world.elect();
    world.tick(2);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    world.cut.insert((follower, leader));
    (world, leader, follower)
}

#[test]
fn gap_does_not_skip_an_envelope_that_is_lost_again() {
    // A leader of 0.8.0 also gets three empty envelopes.
    let cases = (0..2).map(|lost| (&[][..], 2, lost));
    for (release_0_8, count, lost) in cases.chain((0..5).map(|lost| (&[1, 2, 3][..], 5, lost))) {
        let (mut world, leader, follower) = with_cut_link(release_0_8);
        for name in ["bad 1", "a", "bad 2", "bad 3", "b"] {
            world.submit(follower, name);
        }
        world.reconfigure(leader, consenters(&[1, 2, 3]), "revoke");
        world.tick(3);
        world.cut.clear();
        world.open_stream(follower, leader, true);
        assert_eq!(world.wire.len(), count);
        world.wire.remove(lost);
        world.tick(1);
        world.open_stream(follower, leader, true);
        world.tick(3);
        assert_eq!(world.names(leader), [["config"], ["a"], ["b"]], "{lost}");
    }
}

#[test]
fn forwarding_resumes_while_envelopes_expire_on_every_tick() {
    let (mut world, leader, follower) = with_cut_link(&[]);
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
fn envelopes_of_a_new_run_do_not_overtake_restored_ones() {
    let (mut world, leader, follower) = with_cut_link(&[]);
    world.needs_save = true;
    world.submit(follower, "restored");
    assert_eq!(world.leave(follower), 1);
    world.start(follower).unwrap();
    world.tick(2);
    world.cut.clear();
    world.submit(follower, "new");
    world.tick(3 * ELECTION);
    assert_eq!(world.names(leader), [["restored"], ["new"]]);
}

#[test]
fn leader_of_0_8_gets_an_envelope_that_it_has_dropped_without_a_key() {
    let (mut world, leader, follower) = with_cut_link(&[1, 2, 3]);
    world.cut.clear();
    (world.maintenance, world.needs_save) = (1..2, true);
    world.reconfigure(leader, consenters(&[1, 2, 3]), "on");
    world.submit(follower, "dropped");
    if let Some((.., ClusterMessage::Submit { mark: Some(mark), .. })) = world.wire.back_mut() {
        mark.is_saved = false; // 0.8.0 does not read this field
    }
    world.tick(1);
    world.reconfigure(leader, consenters(&[1, 2, 3]), "off");
    world.tick(1);
    world.submit(follower, "later");
    world.tick(1_500);
    assert_eq!(
        world.names(leader).concat(),
        ["config", "config", "later", "dropped"]
    );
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
