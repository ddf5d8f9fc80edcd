use super::*;
use crate::raft::core::seen_members::SeenMembers;

/// Creates members 1 to `members`. All but the last have ordered `a`; the last has never started.
fn without_the_last(members: u64) -> World {
    let names: Vec<_> = (1..=members).collect();
    let mut world = World::with_members(&names);
    for id in 1..members {
        world.start(id).unwrap();
    }
    world.run();
    world.elect();
    world.submit(1, "a");
    world.tick(2 * ELECTION);
    world
}

/// Resets a node to only the genesis block.
fn wipe(world: &mut World, id: u64) {
    world.crash(id);
    world.join(id, &[1, 2, 3]);
}

/// Asserts that a leader is elected within two election timeouts and orders an envelope submitted to `id`.
fn assert_orders_soon(world: &mut World, id: u64) {
    world.tick(2 * ELECTION);
    assert!(world.leader().is_some(), "{:?}", world.core(id).status());
    let ticket = world.submit(id, "after");
    world.tick(3);
    assert!(matches!(world.ticket_outcome(id, ticket), Some(Ok(_))));
    assert_eq!(world.names(id).last().unwrap(), &["after"]);
    world.assert_no_fork();
}

#[test]
fn first_time_member_helps_elect_leader() {
    for (members, gone) in [(3, &[1][..]), (3, &[2]), (4, &[2]), (5, &[1, 2]), (5, &[2, 3])] {
        let mut world = without_the_last(members);
        for gone in gone {
            world.crash(*gone);
        }
        world.tick(3 * ELECTION);
        world.start(members).unwrap();
        world.run();
        let problem = world.core(members).status().trouble.unwrap();
        assert!(problem.contains("has blocks"), "{problem}");
        assert_orders_soon(&mut world, members);
    }
}

#[test]
fn first_time_member_helps_elect_restarted_member() {
    for stays in [1, 2] {
        let mut world = without_the_last(3);
        world.crash(1);
        world.crash(2);
        world.start(stays).unwrap();
        world.start(3).unwrap();
        assert_orders_soon(&mut world, 3);
    }
}

#[test]
fn member_first_started_after_leader_loss_helps_elect() {
    let mut world = World::running(&[1, 2]);
    world.reconfigure(1, consenters(&[1, 2, 3]), "add 3");
    world.tick(2 * ELECTION);
    let leader = world.leader().unwrap();
    world.crash(leader);
    world.tick(3 * ELECTION);
    world.join_behind(3, 3 - leader);
    world.start(3).unwrap();
    assert_orders_soon(&mut world, 3);
}

/// Raft still has four voters, so its quorum is three, although the config has only three members.
#[test]
fn new_member_votes_while_removed_voter_remains() {
    let mut world = World::running(&[1, 2, 3]);
    world.reconfigure(1, consenters(&[1, 2, 3, 4]), "add 4");
    world.tick(2 * ELECTION);
    let (leader, gone) = (world.leader().unwrap(), world.follower());
    let stay: Vec<_> = (1..=4).filter(|id| *id != gone).collect();
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = true;
    world.reconfigure(leader, consenters(&stay), "remove one");
    world.run();
    world.crash(gone);
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = false;
    world.tick(3 * ELECTION);
    assert_eq!(world.leader(), None);
    assert_eq!(world.core(leader).node.voters().len(), 4);
    world.join_behind(4, leader);
    world.start(4).unwrap();
    assert_orders_soon(&mut world, 4);
}

/// The member answers a pre-vote while it knows of four members, and its vote is needed once it knows of three.
#[test]
fn pre_vote_response_keeps_member_new() {
    let mut world = World::running(&[1, 2, 3]);
    world.reconfigure(1, consenters(&[1, 2, 3, 4]), "add 4");
    world.tick(2 * ELECTION);
    let (leader, gone) = (world.leader().unwrap(), world.follower());
    let other = 6 - leader - gone;
    world.join_behind(4, leader);
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = true;
    world.reconfigure(leader, consenters(&[leader, other, 4]), "remove one");
    world.run();
    world.crash(gone);
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = false;
    world.run();
    for id in [leader, other] {
        world.crash(id);
    }
    world.start(other).unwrap();
    world.start(4).unwrap();
    let is_commit_unknown = |world: &World| world.core(4).voting.status() == VotingStatus::CommitUnknown;
    while !is_commit_unknown(&world) {
        world.tick(1);
    }
    assert_eq!(
        world.core(other).node.voters().len(),
        4,
        "no vote was asked for yet"
    );
    world.report_config(4, world.core(other).apply.tip().number);
    world.tick(1);
    assert_eq!(world.core(4).members().ids.len(), 3);
    world.start(gone).unwrap();
    world.tick(5 * ELECTION);
    world.crash(gone);
    assert_orders_soon(&mut world, 4);
}

/// A new member must catch up to the Raft index in its ledger, even if the leader reports a lower commit index.
/// Otherwise its log would appear to have lost the blocks that were stored before the log existed.
#[test]
fn new_member_uses_ledger_index_above_leader_commit() {
    let mut world = World::running(&[1, 2]);
    let leader = world.leader().unwrap();
    for name in ["a", "b"] {
        world.submit(leader, name);
        world.tick(2);
    }
    world.reconfigure(leader, consenters(&[1, 2, 3]), "add 3");
    world.tick(2);
    world.join_behind(3, leader);
    world.start(3).unwrap();
    let written = world.metadata(leader).raft_index;
    let append = protos::wire::raftpb::Message {
        r#type: 3,
        to: 3,
        from: leader,
        term: 9,
        commit: 2,
        ..Default::default()
    };
    let message = ClusterMessage::Consensus {
        payload: prost::Message::encode_to_vec(&append).into(),
        metadata: bytes::Bytes::new(),
    };
    let from = ConsenterId(leader);
    world.step(3, Event::Received { from, message });
    assert_eq!(world.core(3).voting.status(), VotingStatus::CatchingUp(written));
}

#[test]
fn messages_under_former_id_keep_member_new() {
    let mut world = World::running(&[1, 2]);
    let leader = world.leader().unwrap();
    world.reconfigure(leader, consenters(&[1, 2, 3]), "add 3");
    world.tick(2);
    let pre_vote = protos::wire::raftpb::Message {
        r#type: protos::wire::raftpb::MessageType::PreVote as i32,
        to: leader,
        from: 3 - leader,
        term: 9,
        ..Default::default()
    };
    let from = ConsenterId(3);
    for _ in 0..3 * ELECTION {
        let message = ClusterMessage::Consensus {
            payload: prost::Message::encode_to_vec(&pre_vote).into(),
            metadata: bytes::Bytes::new(),
        };
        world.step(leader, Event::Received { from, message });
        world.tick(1);
    }
    assert!(!world.core(leader).status().active.contains(&from));
    assert!(world.core(3 - leader).seen.is_new(from));
}

#[test]
fn member_added_immediately_by_new_leader_counts_as_new() {
    let mut world = World::running(&[1, 2]);
    for id in [1, 2] {
        world.crash(id);
        // The previous leader ran an older version.
        world.nodes.get_mut(&id).unwrap().log.participants = Participants::default();
        world.start(id).unwrap();
    }
    let leader = world.elect();
    world.reconfigure(leader, consenters(&[1, 2, 3]), "add 3");
    world.tick(2);
    world.join_behind(3, leader);
    world.crash(leader);
    world.start(3).unwrap();
    world.elect();
    assert_orders_soon(&mut world, 3);
}

#[test]
fn new_member_votes_for_next_leader_before_catching_up() {
    let mut world = without_the_last(3);
    for count in 0..30 {
        world.order_large(1, &format!("e{count}"), 1000);
    }
    let leader = world.leader().unwrap();
    world.start(3).unwrap();
    for _ in 0..10_000 {
        if matches!(world.core(3).voting.status(), VotingStatus::CatchingUp(_)) {
            break;
        }
        if !world.sync(3) && !world.deliver() {
            world.step(leader, Event::Tick);
        }
    }
    assert!(matches!(
        world.core(3).voting.status(),
        VotingStatus::CatchingUp(_)
    ));
    world.crash(leader);
    let other = world.nodes.get_mut(&(3 - leader)).unwrap();
    other.core.as_mut().unwrap().seen.mark_seen(ConsenterId(3));
    world.tick(3 * ELECTION);
    assert_orders_soon(&mut world, 3);
}

#[test]
fn wiped_member_refuses_vote_and_reports_remedy() {
    let mut world = World::running(&[1, 2, 3]);
    world.submit(1, "a");
    world.tick(2 * ELECTION);
    let leader = world.leader().unwrap();
    let wiped = world.follower();
    let other = 6 - leader - wiped;
    for id in [leader, other] {
        world.crash(id);
    }
    wipe(&mut world, wiped);
    world.start(wiped).unwrap();
    world.start(other).unwrap();
    world.tick(10 * ELECTION);
    assert_eq!(world.leader(), None);
    let problem = world.core(wiped).status().trouble.unwrap();
    assert!(
        problem.contains("remove this member from the channel and add it again"),
        "{problem}"
    );
    let refused = Notice::VoteRefused(ConsenterId(other));
    let reported = world.nodes[&wiped]
        .notices
        .iter()
        .filter(|notice| **notice == refused);
    assert_eq!(reported.count(), 1);
    world.start(leader).unwrap();
    world.elect();
    world.tick(3);
    assert_eq!(world.core(wiped).status().trouble, None);
    assert_eq!(world.names(wiped), [["a"]]);
}

#[test]
fn wiped_member_cannot_undo_committed_block() {
    let mut world = World::running(&[1, 2, 3]);
    let wiped = world.leader().unwrap();
    let others: Vec<_> = (1..=3).filter(|id| *id != wiped).collect();
    let (holder, behind) = (others[0], others[1]);
    world.cut_off(behind);
    // Each of these blocks needs an append of its own.
    world.order_large(wiped, "a", 100_000);
    world.tick(2);

    // The leader commits block 2 with `holder` and acknowledges it to the client, then loses its disk before notifying
    // `holder`.
    let ticket = world.submit_as(wiped, crate::testing::normal("acknowledged", 100_000, 0));
    while world.sync(wiped) {}
    while world.deliver() {}
    world.cut.insert((wiped, holder));
    world.run();
    assert_eq!(world.ticket_outcome(wiped, ticket), Some(Ok(BlockNumber(2))));
    wipe(&mut world, wiped);
    world.cut.clear();

    // `behind` elects `holder`, and is cut off again before it gets entries.
    for _ in 0..10 * ELECTION {
        if world.core(holder).leads() {
            break;
        }
        world.step(holder, Event::Tick);
        world.step(behind, Event::Tick);
        while !world.core(holder).leads() && (world.sync(holder) || world.sync(behind) || world.deliver()) {}
    }
    assert!(world.core(holder).leads());
    world.cut_off(behind);

    // The wiped member rejoins with the genesis block. `holder` crashes once the wiped member has block 1.
    world.start(wiped).unwrap();
    while world.names(wiped).is_empty() {
        let works = [wiped, holder]
            .into_iter()
            .any(|id| world.sync(id) || world.write(id));
        if !works && !world.deliver() {
            world.step(holder, Event::Tick);
        }
    }
    world.crash(holder);
    world.cut.clear();
    world.tick(5 * ELECTION);
    if let Some(leader) = world.leader() {
        world.submit(leader, "other");
    }
    world.tick(3);

    world.start(holder).unwrap();
    world.tick(5 * ELECTION);
    for id in [1, 2, 3] {
        assert_eq!(world.names(id)[1], ["acknowledged"], "block 2 of member {id}");
    }
}

/// Version 7f6f75e does not keep this record, but advances the term.
#[test]
fn candidate_without_participant_record_claims_no_new_members() {
    for forgets in [
        |log: &mut LogState| log.participants = Participants::default(),
        |log: &mut LogState| log.hard_state.term += 1,
    ] {
        let mut world = without_the_last(3);
        world.crash(1);
        world.crash(2);
        forgets(&mut world.nodes.get_mut(&1).unwrap().log);
        world.start(1).unwrap();
        world.start(3).unwrap();
        world.tick(10 * ELECTION);
        assert_eq!(world.leader(), None);
    }
}

/// Only one other member has the entry that the wiped member helped to commit.
#[test]
fn wiped_member_does_not_elect_absent_member_while_another_runs() {
    for away in [1, 2] {
        let mut world = without_the_last(3);
        let stays = 3 - away;
        world.crash(away);
        world.start(3).unwrap();
        world.elect();
        world.submit(stays, "b");
        world.tick(2 * ELECTION);
        assert_eq!(world.names(stays), [["a"], ["b"]]);
        world.crash(stays);
        wipe(&mut world, 3);
        world.start_all();
        world.elect();
        world.submit(3, "c");
        world.tick(3);
        for id in [1, 2, 3] {
            assert_eq!(world.names(id), [["a"], ["b"], ["c"]], "{away} was away");
        }
    }
}

#[test]
fn wiped_member_ignores_genesis_member_count() {
    for first in [&[1, 2, 3][..], &[1, 2]] {
        let mut world = World::running(first);
        let leader = world.leader().unwrap();
        world.submit(leader, "a");
        world.tick(2);
        if first.len() == 2 {
            world.reconfigure(leader, consenters(&[1, 2, 3]), "add 3");
            world.tick(2);
            world.join_behind(3, leader);
            world.start(3).unwrap();
        }
        world.tick(2 * ELECTION);

        // Members 1 and 3 order a block while member 2 is down.
        world.crash(2);
        world.elect();
        let ticket = world.submit(1, "acknowledged");
        world.tick(2 * ELECTION);
        assert!(matches!(world.ticket_outcome(1, ticket), Some(Ok(_))));

        // Member 3 is down. Member 1 has a new disk and joins with the genesis block. Member 2 restarts.
        world.crash(3);
        world.crash(1);
        world.join(1, first);
        world.start(1).unwrap();
        world.start(2).unwrap();
        world.tick(10 * ELECTION);
        if let Some(leader) = world.leader() {
            world.submit(leader, "other");
            world.tick(3);
        }
        let (names_2, names_3) = (world.names(2), world.names(3));
        assert!(
            names_3.starts_with(&names_2),
            "a fork, with the genesis block of {first:?}: 2 has {names_2:?}, 3 has {names_3:?}"
        );
    }
}

#[test]
fn seen_ids_survive_restart_and_reset_on_overflow() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(2 * ELECTION);
    for id in [1, 2, 3] {
        let known = world.nodes[&id].log.known();
        assert_eq!(known.known_from, 0);
        let others: Vec<_> = known.ids.iter().filter(|seen| seen.0 != id).collect();
        assert_eq!(others.len(), 2, "{known:?}");
    }
    let mut known = SeenMembers::from_log(&world.nodes[&1].log);
    assert!(known.is_new(ConsenterId(1000)));
    for id in 10..1000 {
        known.mark_seen(ConsenterId(id));
    }
    assert!(!known.is_new(ConsenterId(1000)));
}
