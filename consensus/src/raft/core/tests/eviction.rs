//! Tests of member removal, certificate replacement and halt timeouts.

use super::*;
use crate::raft::core::eviction::Eviction;

/// Returns the times, in seconds, at which a leaderless member fetches the newest config during one minute of 500 ms
/// ticks.
fn fetch_times(after: u64, election_timeout: u64) -> Vec<u64> {
    let mut leaving = Eviction::new(2 * after, 2 * election_timeout);
    let ticks = 1..=120;
    let fetches = ticks.filter(|tick| leaving.should_fetch(*tick, *tick, 4 * election_timeout));
    fetches.map(|tick| tick / 2).collect()
}

#[test]
fn member_requests_votes_before_suspecting_eviction() {
    assert_eq!(fetch_times(5, 5), [10, 20, 30, 40, 50, 60]);
    assert_eq!(fetch_times(35, 5), [35, 45, 55]);
    assert_eq!(fetch_times(5, 1)[..3], [5, 7, 9]);
    assert!(fetch_times(600, 5).is_empty());
}

/// Returns a follower that was removed while partitioned, and the remaining members.
fn removed_unheard() -> (World, u64, Vec<u64>) {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, gone) = (world.leader().unwrap(), world.follower());
    let rest: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != gone).collect();
    world.cut_off(gone);
    world.reconfigure(leader, consenters(&rest), "remove");
    world.tick(3);
    world.submit(leader, "after");
    world.tick(3);
    assert_eq!(world.names(leader), [vec!["config"], vec!["after"]]);
    (world, gone, rest)
}

fn newest_config(lists_this_node: bool) -> Event {
    Event::NewestConfig {
        number: BlockNumber(1),
        lists_this_node: Ok(lists_this_node),
    }
}

#[test]
fn partitioned_member_detects_removal_and_pulls_eviction_block() {
    let (mut world, gone, rest) = removed_unheard();
    let suspicion = 6_000 + 2 * ELECTION; // ticks of 100 ms, after it has lost its leader
    for _ in 0..suspicion {
        world.step(gone, Event::Tick);
    }
    let node = &world.nodes[&gone];
    assert!(node.config_query);
    let leaderless = std::time::Duration::from_mins(10);
    assert!(node.notices.contains(&Notice::SuspectingEviction { leaderless }));
    world.cut.retain(|(_, to)| *to != gone); // the node can receive but not send
    world.step(gone, newest_config(false));
    let message = ClusterMessage::Submit {
        envelope: crate::testing::envelope("from other software", 50),
        config_seq: ConfigSeq(0),
        mark: None,
    };
    let from = ConsenterId(rest[0]);
    world.step(gone, Event::Received { from, message });
    world.run();
    let node = &world.nodes[&gone];
    assert_eq!(node.ended, Some(Action::End(Ended::NotMember)));
    assert_eq!(world.names(gone), [["config"]], "and no further");
    let last_notices: Vec<_> = node.notices.iter().rev().take(2).rev().collect();
    let number = BlockNumber(1);
    assert_eq!(
        last_notices,
        [&Notice::Evicted { number }, &Notice::PulledToEviction]
    );
    assert_eq!(world.save(gone), 1, "nobody else has it");
}

#[test]
fn member_with_log_waits_for_eviction_suspicion() {
    let (mut world, gone, _) = removed_unheard();
    world.cut.retain(|(_, to)| *to != gone);
    world.tick(10 * ELECTION);
    assert_eq!(world.nodes[&gone].ended, None);
}

#[test]
fn member_with_leader_ignores_newest_config() {
    let mut world = World::running(&[1, 2, 3]);
    let follower = world.follower();
    let before = world.nodes[&follower].notices.len();
    world.step(follower, newest_config(false));
    world.run();
    let node = &world.nodes[&follower];
    assert_eq!((node.notices.len(), &node.ended), (before, &None));
}

/// The member has since been added again, but the responding node does not know yet.
#[test]
fn older_config_does_not_evict_member() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    world.reconfigure(leader, consenters(&[1, 2, 3]), "same");
    world.tick(3);
    world.cut_off(follower);
    world.tick(3 * ELECTION);
    world.step(follower, newest_config(false));
    world.run();
    assert_eq!(world.nodes[&follower].ended, None);
}

#[test]
fn isolated_removed_member_leaves_after_timeout() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, gone) = (world.leader().unwrap(), world.follower());
    let rest: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != gone).collect();
    // The leader has not applied the config, so it does not remove the voter yet.
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = true;
    world.reconfigure(leader, consenters(&rest), "remove");
    world.tick(2);
    assert_eq!(world.names(gone), [["config"]]);
    world.cut_off(gone);
    let mut ticks = 0;
    while world.nodes[&gone].ended.is_none() {
        world.step(gone, Event::Tick);
        ticks += 1;
    }
    assert_eq!(world.nodes[&gone].ended, Some(Action::End(Ended::NotMember)));
    assert!((2 * ELECTION..=4 * ELECTION).contains(&ticks), "{ticks}");
}

#[test]
fn member_stays_two_election_timeouts_after_type_change() {
    let mut world = World::running(&[1]);
    world.needs_save = true;
    world.nodes.get_mut(&1).unwrap().is_ledger_slow = true;
    world.reconfigure(1, consenters(&[1]), "to another type");
    world.run();
    let late = world.submit(1, "late");
    let (number, kind) = (BlockNumber(1), "BFT".to_owned());
    let changed = Event::TypeChanged {
        number,
        kind: kind.clone(),
    };
    world.step(1, changed);
    let notice = Notice::TypeChanged { number, kind };
    assert!(world.nodes[&1].notices.contains(&notice));
    for _ in 1..2 * ELECTION {
        world.step(1, Event::Tick);
    }
    assert_eq!(world.nodes[&1].ended, None);
    world.step(1, Event::Tick);
    assert_eq!(world.nodes[&1].ended, Some(Action::End(Ended::OtherType)));
    // The next chain orders envelopes that arrived too late for this one.
    assert_eq!(world.ticket_outcome(1, late), None);
    assert_eq!(world.save(1), 1);
}

#[test]
fn member_that_missed_type_change_fetches_it_and_stops() {
    let mut world = World::running(&[1, 2, 3]);
    let late = world.follower();
    world.cut_off(late);
    for _ in 0..8 * ELECTION {
        world.step(late, Event::Tick);
    }
    assert!(world.nodes[&late].config_query);
    let number = BlockNumber(1);
    world.report_config(late, number);
    world.run();
    assert_eq!(world.nodes[&late].catch_up, Some(number));
    world.step(late, Event::CaughtUpToOtherType);
    assert_eq!(world.nodes[&late].ended, Some(Action::End(Ended::OtherType)));
}

/// Returns the number of ticks that a partitioned node takes to halt.
fn ticks_until_halt(world: &mut World, id: u64) -> u64 {
    world.cut_off(id);
    world.submit(id, "a");
    world.halt(id);
    let mut ticks = 0;
    while world.nodes[&id].ended.is_none() {
        world.step(id, Event::Tick);
        ticks += 1;
    }
    assert_eq!(world.nodes[&id].ended, Some(Action::End(Ended::Halted)));
    ticks
}

#[test]
fn halt_times_out_after_two_seconds_or_three_for_leader() {
    let mut world = World::running(&[1, 2, 3]);
    world.needs_save = true;
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    assert_eq!(ticks_until_halt(&mut world, follower), 20);
    assert_eq!(world.save(follower), 1);
    world.cut.clear();
    // The node stays leader for slightly more than its one-second election timeout.
    assert!((20..=30).contains(&ticks_until_halt(&mut world, leader)));
}

#[test]
fn last_member_is_elected_after_a_crash_during_the_removal() {
    let mut world = World::running(&[1, 2]);
    world.tick(ELECTION);
    let (leader, gone) = (world.leader().unwrap(), world.follower());
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = true;
    world.reconfigure(leader, consenters(&[leader]), "remove");
    world.tick(2);
    assert_eq!(world.names(gone), [["config"]]);
    world.crash(leader);
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = false;
    world.tick(5 * ELECTION);
    if world.nodes[&gone].ended == Some(Action::End(Ended::NotMember)) {
        world.crash(gone); // a follower neither votes nor serves blocks
    }
    world.start(leader).unwrap();
    world.tick(1000 * ELECTION);
    assert!(world.core(leader).leads(), "{:?}", world.core(leader).status());
}

/// Returns the leader, and the removed one of four members, which has the config block but misses the membership entry.
fn removed_before_membership_entry() -> (World, u64, u64) {
    let mut world = World::running(&[1, 2, 3, 4]);
    let (leader, gone) = (world.leader().unwrap(), world.follower());
    let rest: Vec<_> = (1..=4).filter(|id| *id != gone).collect();
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = true;
    world.reconfigure(leader, consenters(&rest), "remove");
    world.tick(2);
    world.cut.insert((leader, gone));
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = false;
    world.tick(10 * ELECTION);
    assert_eq!(world.nodes[&gone].ended, None);
    (world, leader, gone)
}

#[test]
fn removed_member_leaves_when_it_sees_a_later_block() {
    let (mut world, leader, gone) = removed_before_membership_entry();
    world.submit(leader, "a");
    world.tick(3 * ELECTION);
    assert_eq!(world.nodes[&gone].ended, Some(Action::End(Ended::NotMember)));
}

#[test]
fn removed_member_leaves_idle_channel_after_eviction_suspicion() {
    let (mut world, _, gone) = removed_before_membership_entry();
    world.tick(6_000);
    assert_eq!(world.nodes[&gone].ended, Some(Action::End(Ended::NotMember)));
}
