use super::*;

#[test]
fn single_member_leads_immediately() {
    let mut world = World::with_members(&[1]);
    world.start_all();
    assert_eq!(world.leader(), Some(1));
    let notices = &world.nodes[&1].notices;
    let changed = Notice::LeaderChanged {
        from: None,
        to: Some(ConsenterId(1)),
    };
    assert!(notices.contains(&changed), "{notices:?}");
    assert!(notices.contains(&Notice::Leading { tip: BlockNumber(0) }));
}

#[test]
fn single_member_leads_immediately_after_restart() {
    let mut world = World::running(&[1]);
    world.submit(1, "a");
    world.run();
    world.crash(1);
    world.start(1).unwrap();
    world.run();
    assert_eq!(world.leader(), Some(1));
    world.submit(1, "b");
    world.run();
    assert_eq!(world.names(1), [["a"], ["b"]]);
}

#[test]
fn first_leader_is_derived_from_channel_name() {
    assert_eq!(open::first_leader("testchannel", 3) + 1, 2);
    assert_eq!(open::first_leader("testchannel", 4) + 1, 1);
    let mut world = World::with_members(&[1, 2, 3]);
    world.channel = "testchannel";
    world.start_all();
    world.tick(4);
    assert_eq!(world.leader(), Some(2));
}

#[test]
fn two_of_three_elect_a_leader_and_the_third_joins_later() {
    let mut world = World::with_members(&[1, 2, 3]);
    world.channel = "testchannel";
    world.start(1).unwrap();
    world.start(2).unwrap();
    world.run();
    world.elect();
    world.submit(1, "a");
    world.tick(1);
    world.start(3).unwrap();
    world.tick(3);
    assert_eq!(world.names(3), [["a"]]);
    world.tick(1);
    assert_eq!(world.core(3).voting.status(), VotingStatus::Voter);
    world.assert_no_fork();
}

#[test]
fn members_wait_until_channel_is_known_to_be_new() {
    let mut world = World::with_members(&[1, 2, 3]);
    world.start(1).unwrap();
    world.tick(5 * ELECTION);
    assert_eq!(world.core(1).status().term, 0);
    assert!(world.core(1).status().trouble.unwrap().contains("first election"));
    assert_eq!(world.nodes[&1].log, LogState::default());
}

#[test]
fn new_leader_is_elected_after_leader_failure() {
    let mut world = World::running(&[1, 2, 3]);
    let first = world.leader().unwrap();
    world.crash(first);
    let second = world.elect();
    assert_ne!(first, second);
    world.start(first).unwrap();
    world.tick(3);
    assert_eq!(world.leader(), Some(second));
}

#[test]
fn leader_without_majority_steps_down_and_logs_it() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    for other in [1, 2, 3] {
        world.cut.extend([(leader, other), (other, leader)]);
    }
    world.tick(2 * ELECTION + 1);
    assert!(world.nodes[&leader].notices.contains(&Notice::QuorumLost));
    let Intake::NoLeader { reason, known_lost } = world.core(leader).intake() else {
        panic!("expected no leader");
    };
    assert!(known_lost);
    assert_eq!(reason, "1 of 3 consenters are responding, 2 are needed");
    world.cut.clear();
    world.elect();
    assert_eq!(world.core(leader).intake(), Intake::Open);
}

#[test]
fn followers_receive_active_member_list() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(ELECTION);
    let leader = world.leader().unwrap();
    for id in [1, 2, 3] {
        let mut active = world.core(id).members().active;
        assert_eq!(active[0].0, leader);
        active.sort_unstable();
        assert_eq!(active, [ConsenterId(1), ConsenterId(2), ConsenterId(3)]);
    }
    let gone = world.follower();
    world.crash(gone);
    world.tick(2 * ELECTION);
    assert_eq!(world.core(leader).members().active.len(), 2);
}

#[test]
fn complete_list_of_a_new_channel_is_sent_without_delay() {
    let mut world = World::with_members(&[1, 2, 3]);
    world.start_all();
    while world.leader().is_none() {
        world.tick(1);
    }
    world.tick(2);
    for id in [1, 2, 3] {
        assert_eq!(world.core(id).members().active.len(), 3);
    }
}

#[test]
fn restarted_follower_gets_active_members_before_a_long_timeout() {
    let mut world = World::with_members(&[1, 2, 3]);
    world.options.election_ticks = 1000;
    world.start_all();
    world.elect();
    world.tick(ELECTION);
    let follower = world.follower();
    world.crash(follower);
    world.start(follower).unwrap();
    world.tick(31);
    assert_eq!(world.core(follower).members().active.len(), 3);
}

#[test]
fn removed_member_is_not_counted_as_active() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(ELECTION);
    let (leader, gone) = (world.leader().unwrap(), world.follower());
    let stay = [leader, 6 - leader - gone];
    world.reconfigure(leader, consenters(&stay), "remove one");
    world.run();
    for id in stay {
        let members = world.core(id).members();
        assert_eq!(members.ids, stay.map(ConsenterId));
        assert_eq!(members.active, stay.map(ConsenterId), "by {id}");
    }
}

#[test]
fn follower_logs_active_members_only_on_change() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    let others: Vec<u64> = [1, 2, 3].into_iter().filter(|id| *id != leader).collect();
    let (follower, other) = (others[0], others[1]);
    let reported = |world: &World| {
        let lists = world.nodes[&follower]
            .notices
            .iter()
            .filter_map(|notice| match notice {
                Notice::ActiveNodesReceived(ids) => Some(ids.len()),
                _ => None,
            });
        lists.collect::<Vec<_>>()
    };
    world.tick(10 * ELECTION);
    assert_eq!(reported(&world), [3]);
    world.crash(other);
    world.tick(10 * ELECTION);
    assert_eq!(reported(&world), [3, 2]);
    world.start(other).unwrap();
    world.tick(10 * ELECTION);
    assert_eq!(reported(&world), [3, 2, 3]);
    world.reconfigure(leader, consenters(&[1, 2, 3, 4]), "add 4");
    world.tick(10 * ELECTION);
    assert_eq!(reported(&world), [3, 2, 3, 3]);
}

#[test]
fn halting_member_of_two_votes_for_the_other() {
    let mut world = World::running(&[1, 2]);
    world.tick(ELECTION);
    let leader = world.leader().unwrap();
    let other = world.follower();
    world.halt(leader);
    world.run();
    assert_eq!(world.nodes[&leader].ended, Some(Action::End(Ended::Halted)));
    assert_eq!(world.core(other).status().leader, Some(ConsenterId(other)));
}

#[test]
fn intake_reports_waiting_for_majority_before_first_election() {
    let mut world = World::with_members(&[1, 2, 3]);
    world.start(1).unwrap();
    let Intake::NoLeader { reason, .. } = world.core(1).intake() else {
        panic!("expected no leader");
    };
    assert!(reason.contains("before the first election"), "{reason}");
}
