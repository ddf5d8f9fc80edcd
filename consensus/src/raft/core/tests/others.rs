//! Tests with members of other implementations, which do not retain forwarded envelopes and do not deduplicate resent
//! ones.

use super::*;

#[test]
fn unmarked_envelopes_of_other_implementations_are_accepted() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    world.forward((follower, leader), "foreign", None);
    world.tick(1);
    assert_eq!(world.names(follower), [["foreign"]]);
}

/// The sender keeps no copy, so the receiver must forward the envelope to the next leader.
#[test]
fn unmarked_envelope_survives_leader_stepping_down() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    world.cut_off(leader);
    world.forward((follower, leader), "while it leads", None);
    world.tick(3 * ELECTION);
    world.forward((follower, leader), "while nobody does", None);
    world.cut.clear();
    world.elect();
    world.tick(3);
    assert_eq!(
        world.names(follower).concat(),
        ["while it leads", "while nobody does"]
    );
    world.assert_no_fork();
}

#[test]
fn unmarked_update_removing_the_leader_is_ordered() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    let rest: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != leader).collect();
    let message = ClusterMessage::Submit {
        envelope: config_envelope(consenters(&rest), true, "without the leader"),
        config_seq: ConfigSeq(0),
        mark: None,
    };
    let from = ConsenterId(follower);
    world.step(leader, Event::Received { from, message });
    world.tick(3);
    assert_eq!(world.names(follower), [["config"]]);
    assert_eq!(world.nodes[&leader].ended, Some(Action::End(Ended::NotMember)));
}

/// Returns a cluster with a batch size of ten, its leader and a follower.
fn waiting() -> (World, u64, u64) {
    let mut world = World::with_members(&[1, 2, 3]);
    world.batch = 10;
    world.start_all();
    let leader = world.elect();
    let follower = world.follower();
    (world, leader, follower)
}

/// Counts a node's forwarded envelopes that are still in flight.
fn forwarded_in_flight(world: &World, from: u64) -> usize {
    let sent = |(sender, _, kind, _): &&(u64, u64, MessageKind, ClusterMessage)| {
        *sender == from && *kind == MessageKind::Submit
    };
    world.wire.iter().filter(sent).count()
}

#[test]
fn envelopes_are_resent_before_the_batch_timeout_only_if_leader_supports_marks() {
    for (takes_marks, is_forwarded_again) in [(true, true), (false, false)] {
        let (mut world, leader, follower) = waiting();
        world.open_stream(follower, leader, takes_marks);
        world.submit(follower, "a");
        world.run();
        world.open_stream(follower, leader, takes_marks);
        let mut forwarded = forwarded_in_flight(&world, follower);
        // The batch timeout is one election timeout.
        for _ in 0..3 * ELECTION {
            (1..=3).for_each(|id| world.step(id, Event::Tick));
            forwarded += forwarded_in_flight(&world, follower);
            world.run();
        }
        assert_eq!(forwarded > 0, is_forwarded_again);
    }
}

#[test]
fn unsent_envelopes_are_retried_without_mark_support() {
    let (mut world, leader, follower) = waiting();
    world.open_stream(follower, leader, false);
    for name in ["here", "gone"] {
        world.submit(follower, name);
    }
    let keys = world.wire.drain(..).filter_map(|(.., message)| message.key());
    let (to, keys) = (ConsenterId(leader), keys.take(1).collect());
    world.step(follower, Event::Unsent { to, keys });
    assert_eq!(forwarded_in_flight(&world, follower), 0, "there is no stream yet");
    world.open_stream(follower, leader, false);
    assert_eq!(forwarded_in_flight(&world, follower), 1);
    world.open_stream(follower, leader, false);
    assert_eq!(forwarded_in_flight(&world, follower), 1, "now it has left");
}

/// Envelopes may then be ordered twice, which is preferable to losing them.
#[test]
fn envelopes_sent_to_foreign_leader_are_resent_to_successor() {
    let (mut world, leader, follower) = waiting();
    world.open_stream(follower, leader, false);
    let ticket = world.submit(follower, "a");
    world.run();
    world.crash(leader);
    let next = world.elect();
    world.tick(1);
    world.fire(next);
    assert_eq!(world.ticket_outcome(follower, ticket), Some(Ok(BlockNumber(1))));
}

#[test]
fn leader_accepts_envelopes_after_64_restarts_of_a_follower() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(2);
    let follower = world.follower();
    for run in 1..=65 {
        world.crash(follower);
        world.start(follower).unwrap();
        world.tick(3);
        let ticket = world.submit(follower, &format!("run {run}"));
        world.tick(3);
        if world.ticket_outcome(follower, ticket).is_none() {
            world.tick(610);
        }
        let outcome = world.ticket_outcome(follower, ticket);
        assert!(matches!(outcome, Some(Ok(_))), "run {run}: {outcome:?}");
    }
}

/// Fabric starts such a log when it migrates a channel from Kafka or solo.
#[test]
fn first_block_of_a_log_may_follow_older_blocks() {
    let mut solo = World::running(&[1, 2, 3]);
    let leader = solo.elect();
    solo.order_large(leader, "before the migration", 100);
    let (block, _) = solo.nodes[&leader].ledger[1].clone();
    let mut world = World::running(&[1, 2, 3]);
    for id in 1..=3 {
        world.crash(id);
        let ledger = &mut world.nodes.get_mut(&id).unwrap().ledger;
        ledger.push((block.clone(), ledger[0].1.clone()));
    }
    world.start_all();
    let leader = world.elect();
    world.submit(leader, "after the migration");
    world.tick(3);
    assert_eq!([1, 2, 3].map(|id| world.names(id).len()), [2; 3]);
}

/// Returns a cluster, its leader, a follower that runs Ordain, and one that runs Fabric, for both choices of that member.
fn mixed_clusters() -> [(World, u64, u64, u64); 2] {
    [1, 2].map(|offset| {
        let mut world = World::running(&[1, 2, 3]);
        let leader = world.elect();
        let fabric = (leader - 1 + offset) % 3 + 1;
        for node in world.nodes.values_mut() {
            node.core.as_mut().unwrap().identify_peers(|id| id.0 != fabric);
        }
        world.tick(ELECTION);
        (world, leader, 6 - leader - fabric, fabric)
    })
}

#[test]
fn stopping_leader_prefers_a_successor_that_runs_ordain() {
    for (mut world, leader, ordain, _) in mixed_clusters() {
        // The acknowledgement of the last entry is still in flight.
        world.nodes.get_mut(&ordain).unwrap().is_log_slow = true;
        world.order_large(leader, "last", 10);
        world.halt(leader);
        world.nodes.get_mut(&ordain).unwrap().is_log_slow = false;
        world.run();
        assert!(world.core(ordain).leads());
        assert!(!world.core(ordain).status().is_led_by_fabric);
    }
}

#[test]
fn leader_that_removes_itself_prefers_a_successor_that_runs_ordain() {
    for (mut world, leader, ordain, _) in mixed_clusters() {
        let rest: Vec<_> = (1..=3).filter(|id| *id != leader).collect();
        world.reconfigure(leader, consenters(&rest), "without the leader");
        world.tick(3);
        assert!(world.core(ordain).leads());
    }
}

#[test]
fn stopping_leader_skips_an_ordain_member_that_is_behind() {
    for (mut world, leader, ordain, fabric) in mixed_clusters() {
        world.cut.insert((leader, ordain));
        world.order_large(leader, "missed", 10);
        world.tick(2);
        world.halt(leader);
        world.cut.clear();
        world.tick(1);
        assert!(world.core(fabric).leads());
        assert!(world.core(ordain).status().is_led_by_fabric);
    }
}

#[test]
fn stopping_leader_replaces_a_successor_that_does_not_catch_up() {
    for (mut world, leader, ordain, fabric) in mixed_clusters() {
        world.cut.insert((leader, ordain));
        world.order_large(leader, "missed", 10);
        world.halt(leader);
        world.tick(3);
        assert!(world.core(fabric).leads());
    }
}

#[test]
fn leader_that_keeps_running_also_offers_leadership_to_fabric() {
    for (mut world, leader, _, fabric) in mixed_clusters() {
        let mut leaders = vec![leader];
        for _ in 0..2 {
            world.step(*leaders.last().unwrap(), Event::TransferLeadership);
            world.tick(2);
            leaders.push(world.elect());
        }
        assert!(leaders.contains(&fabric), "{leaders:?}");
    }
}
