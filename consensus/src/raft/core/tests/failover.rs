//! Early elections, and the resignation of a leader whose write has failed. Tests advance the clock explicitly.

use std::collections::BTreeSet;

use prost::Message as _;
use protos::wire::etcdraft::ClusterMetadata;

use super::*;
use crate::support::WriteError;
use crate::transport::MessageKind;

/// Returns a running channel, its leader and its followers.
fn running(members: u64) -> (World, u64, Vec<u64>) {
    let ids: Vec<_> = (1..=members).collect();
    let mut world = World::running(&ids);
    world.tick(ELECTION);
    let leader = world.leader().unwrap();
    (
        world,
        leader,
        ids.into_iter().filter(|id| *id != leader).collect(),
    )
}

fn assert_orders_immediately(world: &mut World, through: u64) {
    let ticket = world.submit(through, "after");
    world.run();
    assert!(matches!(world.ticket_outcome(through, ticket), Some(Ok(_))));
    world.assert_no_fork();
}

#[test]
fn lost_leader_is_replaced_in_one_term_without_a_tick() {
    for members in 3..=7 {
        for first in 0..usize::try_from(members).unwrap() - 1 {
            for is_simultaneous in [true, false] {
                let (mut world, leader, mut followers) = running(members);
                let term = world.core(leader).status().term;
                world.crash(leader);
                followers.rotate_left(first);
                for id in &followers {
                    world.report_lost(*id, &[leader]);
                    if !is_simultaneous {
                        world.run();
                    }
                }
                world.run();
                assert_eq!(world.core(world.leader().unwrap()).status().term, term + 1);
                assert_orders_immediately(&mut world, followers[0]);
            }
        }
    }
}

#[test]
fn follower_with_the_newer_log_wins_an_early_election() {
    for lagging in [0, 1] {
        let (mut world, leader, followers) = running(3);
        world.cut.insert((leader, followers[lagging]));
        world.submit(leader, "a");
        world.run();
        world.crash(leader);
        for id in &followers {
            world.report_lost(*id, &[leader]);
            world.run();
        }
        assert_eq!(world.leader(), Some(followers[1 - lagging]));
        assert_eq!(world.names(followers[lagging]), [["a"]]);
    }
}

#[test]
fn channels_of_a_lost_node_get_different_leaders() {
    let successor = |channel| {
        let mut world = World::with_members(&[1, 2, 3]);
        world.channel = channel;
        world.start_all();
        let leader = world.elect();
        world.crash(leader);
        let followers: Vec<_> = (1..=3).filter(|id| *id != leader).collect();
        for id in &followers {
            world.report_lost(*id, &[leader]);
        }
        world.run();
        world.leader().unwrap() == followers[0]
    };
    let outcomes = BTreeSet::from(["a", "b", "c", "d", "e", "f", "g", "h"].map(successor));
    assert_eq!(outcomes.len(), 2);
}

#[test]
fn false_alarms_of_a_minority_are_invisible() {
    for members in [2, 3, 4, 5] {
        let (mut world, leader, followers) = running(members);
        let confused = &followers[..usize::try_from(members / 2).unwrap()];
        let status = world.core(leader).status();
        for _ in 0..3 * ELECTION {
            for id in confused {
                world.report_lost(*id, &[]);
                world.report_lost(*id, &[leader]);
            }
            world.run();
            assert_eq!(world.leader(), Some(leader));
            world.tick(1);
        }
        assert_eq!(world.core(leader).status().term, status.term);
        assert_orders_immediately(&mut world, confused[0]);
    }
}

#[test]
fn message_from_the_leader_ends_the_suspicion() {
    let (mut world, leader, followers) = running(3);
    for id in followers {
        world.report_lost(id, &[leader]);
        world.run();
        world.tick(1);
    }
    assert_eq!(world.leader(), Some(leader));
}

#[test]
fn outage_of_all_links_does_not_depose_the_leader() {
    let (mut world, leader, followers) = running(3);
    for (id, other) in [(followers[0], followers[1]), (followers[1], followers[0])] {
        for lost in [&[leader][..], &[leader, other], &[leader]] {
            world.report_lost(id, lost);
        }
    }
    // The queued pre-votes arrive before the leader has reconnected.
    world.cut_off(leader);
    world.run();
    world.tick(2);
    assert_eq!(world.leader(), Some(leader));
}

#[test]
fn ignored_early_election_does_not_delay_the_regular_one() {
    let ticks_until_election = |is_reported: bool| {
        let (mut world, leader, followers) = running(3);
        world.crash(leader);
        if is_reported {
            world.report_lost(followers[0], &[leader]);
        }
        (1..20 * ELECTION).find(|_| {
            world.tick(1);
            world.leader().is_some()
        })
    };
    assert!(ticks_until_election(true).unwrap() <= ticks_until_election(false).unwrap());
}

#[test]
fn lost_early_pre_votes_are_repeated_at_the_next_tick() {
    let (mut world, leader, followers) = running(3);
    world.crash(leader);
    for id in followers {
        world.report_lost(id, &[leader]);
    }
    world.wire.clear();
    world.tick(1);
    assert!(world.leader().is_some());
}

/// The leader's heartbeat reaches its followers after one of them has won the pre-vote, and before its vote requests.
fn abandoned_early_election(members: u64) -> (World, u64) {
    let (mut world, leader, followers) = running(members);
    world.cut_off(leader);
    for id in &followers {
        world.report_lost(*id, &[leader]);
        world.nodes.get_mut(id).unwrap().is_log_slow = true;
    }
    world.run();
    assert!(followers.iter().any(|id| world.core(*id).node.is_candidate()));
    world.cut.clear();
    world.step(leader, Event::Tick);
    world.run();
    for id in &followers {
        world.report_lost(*id, &[]);
        world.nodes.get_mut(id).unwrap().is_log_slow = false;
    }
    world.run();
    assert!((1..=members).all(|id| !world.core(id).node.leads()));
    (world, leader)
}

#[test]
fn leader_deposed_by_a_false_alarm_is_reelected_at_the_next_tick() {
    for members in 3..=7 {
        let (mut world, leader) = abandoned_early_election(members);
        world.tick(1);
        assert_eq!(world.leader(), Some(leader));
        assert_orders_immediately(&mut world, leader);
    }
}

#[test]
fn leader_that_loses_its_quorum_to_a_false_alarm_is_reelected_in_two_ticks() {
    let (mut world, leader, followers) = running(4);
    world.cut_off(leader);
    for id in &followers {
        world.report_lost(*id, &[leader]);
        world.nodes.get_mut(id).unwrap().is_log_slow = true;
    }
    world.run();
    // One follower returns to the leader and gets a newer log, so the candidate cannot win.
    let is_follower = |id: &&u64| !world.core(**id).node.is_candidate();
    let returning = *followers.iter().find(is_follower).unwrap();
    world
        .cut
        .retain(|(from, to)| *from != returning && *to != returning);
    world.submit(leader, "a");
    world.run();
    for id in &followers {
        world.report_lost(*id, &[]);
        world.nodes.get_mut(id).unwrap().is_log_slow = false;
    }
    while world.core(leader).node.leads() {
        world.run();
        world.step(leader, Event::Tick);
    }
    assert!(followers.iter().all(|id| !world.core(*id).node.leads()));
    world.cut.clear();
    world.tick(2);
    assert_eq!(world.leader(), Some(leader));
    assert_orders_immediately(&mut world, leader);
}

#[test]
fn deposed_leader_repeats_lost_pre_votes_without_an_outage() {
    let (mut world, leader) = abandoned_early_election(5);
    world.cut_off(leader);
    world.tick(3);
    assert!((1..=5).all(|id| !world.core(id).has_outage()));
    world.cut.clear();
    world.tick(1);
    assert_eq!(world.leader(), Some(leader));
}

#[test]
fn deposed_leader_repeats_lost_vote_requests_in_the_same_term() {
    let (mut world, leader) = abandoned_early_election(5);
    world.report_lost(leader, &[1, 2, 3, 4, 5]);
    world.step(leader, Event::Tick);
    while !world.core(leader).node.is_candidate() {
        assert!((1..=5).any(|id| world.sync(id)) || world.deliver());
    }
    let term = world.core(leader).status().term;
    world.cut_off(leader);
    world.run();
    world.cut.clear();
    world.tick(1);
    assert_eq!(world.leader(), Some(leader));
    assert_eq!(world.core(leader).status().term, term);
}

#[test]
fn replacement_of_a_frozen_leader_is_no_outage() {
    let (mut world, leader, followers) = running(3);
    let (lagging, newer) = (followers[0], followers[1]);
    world.cut.insert((leader, lagging));
    world.submit(leader, "a");
    world.run();
    world.crash(leader);
    // The other follower rejects the pre-vote, and campaigns as late as it can.
    let core = world.nodes.get_mut(&newer).unwrap().core.as_mut().unwrap();
    core.node.step_down();
    while world.core(lagging).status().leader.is_some() {
        world.step(lagging, Event::Tick);
    }
    for _ in 0..ELECTION {
        world.run();
        world.step(lagging, Event::Tick);
        assert!(!world.core(lagging).has_outage());
    }
    assert_eq!(world.elect(), newer);
}

#[test]
fn long_election_is_an_outage_until_it_ends() {
    let (mut world, leader) = abandoned_early_election(3);
    world.cut_off(leader);
    world.tick(ELECTION + 1);
    assert!(world.core(leader).has_outage());
    world.cut.clear();
    world.elect();
    assert!(!world.core(leader).has_outage());
}

#[test]
fn deposed_leader_does_not_disturb_its_successor() {
    let (mut world, leader, followers) = running(3);
    world.cut_off(leader);
    for id in &followers {
        world.report_lost(*id, &[leader]);
    }
    world.run();
    let elected = world.core(followers[0]).status();
    let successor = elected.leader.unwrap().0;
    world.cut = [(successor, leader)].into();
    world.tick(2 * ELECTION);
    assert!(world.core(successor).node.leads());
    assert_eq!(world.core(leader).status().term, elected.term);
}

/// A message with its sender, receiver and kind.
type HeldMessage = (u64, u64, MessageKind, ClusterMessage);

/// Two candidates win the pre-vote, and each gets the vote of one other member. Returns the better candidate, and the
/// vote requests that would arrive too late.
fn split_early_vote() -> (World, u64, Vec<HeldMessage>) {
    let (mut world, leader, followers) = running(5);
    let [newer, older, first, second] = followers[..] else {
        panic!("expected four followers");
    };
    world.cut = [older, first, second].map(|id| (leader, id)).into();
    world.submit(leader, "a");
    world.run();
    world.crash(leader);
    // Members without a leader support both candidates.
    for id in [first, second] {
        let core = world.nodes.get_mut(&id).unwrap().core.as_mut().unwrap();
        core.node.step_down();
    }
    world.cut = [(newer, older), (older, newer)].into();
    for id in [older, newer] {
        world.report_lost(id, &[leader]);
        world.nodes.get_mut(&id).unwrap().is_log_slow = true;
    }
    world.run();
    assert!(world.core(newer).node.is_candidate() && world.core(older).node.is_candidate());
    world.cut.clear();
    for id in [older, newer] {
        world.nodes.get_mut(&id).unwrap().is_log_slow = false;
        while world.sync(id) {}
    }
    let (late, early): (Vec<_>, Vec<_>) = std::mem::take(&mut world.wire)
        .into_iter()
        .partition(|(from, to, ..)| [(newer, second), (older, first)].contains(&(*from, *to)));
    world.wire.extend(early);
    world.run();
    assert_eq!(world.leader(), None);
    (world, newer, late)
}

#[test]
fn split_early_vote_is_repeated_after_the_last_response() {
    let (mut world, newer, late) = split_early_vote();
    world.wire.extend(late);
    world.run();
    assert_eq!(world.leader(), Some(newer));
}

#[test]
fn split_early_vote_with_lost_requests_is_repeated_at_the_next_tick() {
    let (mut world, newer, _) = split_early_vote();
    world.tick(1);
    assert_eq!(world.leader(), Some(newer));
}

/// The second follower still follows the leader, and ignores the requests.
#[test]
fn unanswered_early_pre_votes_identify_no_new_members() {
    let (mut world, leader, followers) = running(3);
    world.crash(leader);
    world.report_lost(followers[0], &[leader]);
    for _ in 1..ELECTION - 1 {
        world.step(followers[0], Event::Tick);
        assert!(!world.wire.is_empty());
        for (.., message) in std::mem::take(&mut world.wire) {
            let ClusterMessage::Consensus { metadata, .. } = message else {
                panic!("expected a pre-vote");
            };
            assert_eq!(ClusterMetadata::decode(metadata).unwrap().taken_part, None);
        }
    }
}

#[test]
fn wiped_member_does_not_vote_in_an_early_election() {
    let (mut world, leader, followers) = running(3);
    world.submit(leader, "a");
    world.tick(1);
    world.crash(leader);
    world.crash(followers[1]);
    world.join(followers[1], &[1, 2, 3]);
    world.start(followers[1]).unwrap();
    for id in followers {
        world.report_lost(id, &[leader]);
    }
    world.tick(5 * ELECTION);
    assert_eq!(world.leader(), None);
}

#[test]
fn leader_with_a_failed_write_resigns_behind_its_entries() {
    let (mut world, leader, followers) = running(3);
    assert_eq!(world.core(followers[0]).resignation(), None);
    world.submit(leader, "a");
    let error = WriteError {
        number: BlockNumber(1),
        reason: "read-only file system".to_owned(),
    };
    world.step(leader, Event::WriteFailed(error));
    let resignation = world.core(leader).resignation().unwrap();
    world.execute(leader, vec![resignation]);
    world.nodes.get_mut(&leader).unwrap().core = None;
    world.run();
    assert_orders_immediately(&mut world, followers[0]);
    assert_eq!(world.names(followers[0]), [["a"], ["after"]]);
}
