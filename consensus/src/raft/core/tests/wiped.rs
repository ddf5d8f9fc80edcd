//! Members whose ledger has an old config: after a wipe, or after a long absence.

use protos::wire::raftpb;

use super::*;
use crate::raft::core::seen_members::SeenMembers;

/// Resets node `id` to a genesis block that lists the members in `genesis`.
fn wipe(world: &mut World, id: u64, genesis: &[u64]) {
    world.crash(id);
    world.join(id, genesis);
}

/// Adds member `id` to a cluster that consists of all lower ids, and starts the member.
fn grow(world: &mut World, id: u64) {
    let leader = world.elect();
    let members: Vec<_> = (1..=id).collect();
    world.tick(ELECTION);
    world.reconfigure(leader, consenters(&members), &format!("add {id}"));
    world.tick(2);
    world.join_behind(id, leader);
    world.start(id).unwrap();
    world.tick(2 * ELECTION);
}

/// Returns a cluster of members 1 to 3 after 1 and 2 were replaced by 4 and 5.
fn others_replaced() -> World {
    let mut world = World::running(&[1, 2, 3]);
    grow(&mut world, 4);
    grow(&mut world, 5);
    for (gone, rest) in [(1, &[2, 3, 4, 5][..]), (2, &[3, 4, 5])] {
        world.tick(ELECTION);
        world.reconfigure(4, consenters(rest), &format!("remove {gone}"));
        world.tick(3 * ELECTION);
        world.crash(gone);
        world.elect();
    }
    assert_eq!(world.metadata(4).consenter_ids, [3, 4, 5]);
    world
}

#[test]
fn wiped_member_fetches_newest_config_immediately() {
    let mut world = others_replaced();
    wipe(&mut world, 3, &[1, 2, 3]);
    world.start(3).unwrap();
    world.run();
    world.tick(1);
    assert_eq!(world.names(3), world.names(4));
}

#[test]
fn wiped_member_leaves_immediately_if_removed() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(ELECTION);
    world.reconfigure(1, consenters(&[1, 2]), "remove 3");
    world.tick(3 * ELECTION);
    wipe(&mut world, 3, &[1, 2, 3]);
    world.start(3).unwrap();
    world.run();
    world.tick(1);
    assert_eq!(world.nodes[&3].ended, Some(Action::End(Ended::NotMember)));
    assert_eq!(world.names(3), [["config"]]);
}

#[test]
fn log_of_later_id_survives_catching_up() {
    let mut world = others_replaced();
    let mut log = world.nodes[&3].log.clone();
    log.identity.as_mut().unwrap().id = ConsenterId(9);
    wipe(&mut world, 3, &[1, 2, 3]);
    world.nodes.get_mut(&3).unwrap().log = log.clone();
    world.start(3).unwrap();
    world.run();
    world.tick(1);
    assert_eq!(world.nodes[&3].ended, Some(Action::End(Ended::NotMember)));
    assert_eq!(world.nodes[&3].log, log);
}

/// Blocks that are fetched without a record in the log would make that log appear truncated.
#[test]
fn evicted_member_with_log_of_later_id_fetches_nothing() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(ELECTION);
    let mut log = world.nodes[&3].log.clone();
    log.identity.as_mut().unwrap().id = ConsenterId(9);
    wipe(&mut world, 3, &[1, 2, 3]);
    let leader = world.elect();
    world.submit(leader, "a");
    world.reconfigure(leader, consenters(&[1, 2]), "remove 3");
    world.tick(3 * ELECTION);
    world.nodes.get_mut(&3).unwrap().log = log;
    world.start(3).unwrap();
    world.run();
    world.tick(1);
    let node = &world.nodes[&3];
    assert_eq!(node.ended, Some(Action::End(Ended::NotMember)));
    let identity = node.log.identity.as_ref().unwrap();
    assert_eq!(find_loss(&node.log, identity, &tip(&node.ledger)), None);
}

/// Delivers a heartbeat from `from` with the sender id `claimed`.
fn heartbeat_as(world: &mut World, (from, claimed): (u64, u64), to: u64) {
    let mut heartbeat = raftpb::Message {
        from: claimed,
        to,
        term: 9,
        ..Default::default()
    };
    heartbeat.set_type(raftpb::MessageType::Heartbeat);
    let message = ClusterMessage::Consensus {
        payload: prost::Message::encode_to_vec(&heartbeat).into(),
        metadata: bytes::Bytes::new(),
    };
    let from = ConsenterId(from);
    world.step(to, Event::Received { from, message });
}

#[test]
fn newer_sender_id_triggers_fetch_and_one_warning() {
    let mut world = World::running(&[1, 2, 3]);
    world.crash(3);
    world.start(3).unwrap();
    heartbeat_as(&mut world, (1, 4), 3);
    assert!(world.nodes[&3].config_query);
    let warnings = |world: &World| {
        let notices = world.nodes[&3].notices.iter();
        let warnings = notices.filter(|notice| {
            matches!(
                notice,
                Notice::Refused {
                    is_repeated: false,
                    ..
                }
            )
        });
        warnings.count()
    };
    for _ in 1..300 {
        world.step(3, Event::Tick);
        heartbeat_as(&mut world, (1, 4), 3);
    }
    assert_eq!(warnings(&world), 1);
    world.step(3, Event::Tick);
    heartbeat_as(&mut world, (1, 4), 3);
    assert_eq!(warnings(&world), 2, "after 30 seconds");
}

#[test]
fn wiped_founder_does_not_restart_a_grown_channel() {
    let mut world = World::running(&[1]);
    grow(&mut world, 2);
    grow(&mut world, 3);
    wipe(&mut world, 1, &[1]);
    world.start(1).unwrap();
    world.run();
    assert!(!world.core(1).leads());
    world.tick(1);
    assert_eq!(world.names(1), [["config"], ["config"]]);
}

/// Restarts the members without their lists of seen members, like other implementations.
fn restart_without_lists(world: &mut World, ids: &[u64]) {
    for id in ids {
        world.crash(*id);
        world.nodes.get_mut(id).unwrap().log.participants = Participants::default();
        world.start(*id).unwrap();
    }
}

#[test]
fn wiped_member_votes_when_member_count_is_even() {
    for (members, up) in [(&[1, 2][..], &[2][..]), (&[1, 2, 3, 4], &[2, 3])] {
        let mut world = World::running(members);
        world.submit(1, "a");
        world.tick(3);
        for id in members {
            world.crash(*id);
        }
        world.join(1, members);
        world.start(1).unwrap();
        restart_without_lists(&mut world, up);
        world.elect();
        world.submit(2, "b");
        world.tick(3);
        assert_eq!(world.names(1), [["a"], ["b"]]);
    }
}

#[test]
fn second_member_votes_without_being_known_as_new() {
    let mut world = World::running(&[1]);
    world.reconfigure(1, consenters(&[1, 2]), "add 2");
    world.tick(3 * ELECTION);
    restart_without_lists(&mut world, &[1]);
    world.join_behind(2, 1);
    world.start(2).unwrap();
    assert_eq!(world.elect(), 1);
}

#[test]
fn fourth_member_votes_once_two_others_campaign() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(ELECTION);
    world.reconfigure(1, consenters(&[1, 2, 3, 4]), "add 4");
    world.tick(3);
    world.crash(3);
    restart_without_lists(&mut world, &[1, 2]);
    world.join_behind(4, 1);
    world.start(4).unwrap();
    world.elect();
}

/// Only two of the four members have a log, so there can never be a third candidate.
#[test]
fn earlier_removal_does_not_block_election_after_addition() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(ELECTION);
    world.reconfigure(1, consenters(&[1, 2]), "remove 3");
    world.tick(3 * ELECTION);
    world.crash(3);
    for (members, name) in [(&[1, 2, 4][..], "add 4"), (&[1, 2, 4, 5], "add 5")] {
        let leader = world.elect();
        world.reconfigure(leader, consenters(members), name);
        world.tick(3);
    }
    assert_eq!(world.metadata(1).consenter_ids, [1, 2, 4, 5]);
    restart_without_lists(&mut world, &[1, 2]);
    for id in [4, 5] {
        world.join_behind(id, 1);
        world.start(id).unwrap();
    }
    world.elect();
}

/// The candidate has the config block that lists four members, but still counts votes among three.
#[test]
fn wiped_member_refuses_candidate_with_unapplied_member_change() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(ELECTION);
    let (wiped, behind) = (world.leader().unwrap(), world.follower());
    let holder = 6 - wiped - behind;
    world.nodes.get_mut(&wiped).unwrap().is_ledger_slow = true;
    world.reconfigure(wiped, consenters(&[1, 2, 3, 4]), "add 4");
    world.tick(2);
    assert_eq!(world.names(behind), [["config"]]);
    world.crash(behind);
    world.nodes.get_mut(&wiped).unwrap().is_ledger_slow = false;
    world.run();
    world.join_behind(4, wiped);
    world.start(4).unwrap();
    world.tick(2);
    let ticket = world.submit(wiped, "acknowledged");
    world.tick(2);
    assert!(matches!(world.ticket_outcome(wiped, ticket), Some(Ok(_))));

    world.crash(holder);
    world.crash(4);
    wipe(&mut world, wiped, &[1, 2, 3]);
    world.start(wiped).unwrap();
    world.start(behind).unwrap();
    world.tick(10 * ELECTION);
    assert_eq!(world.names(wiped), [["config"]]);
    assert!(!world.core(behind).leads());
    assert!(
        world.nodes[&wiped]
            .notices
            .contains(&Notice::VoteRefused(ConsenterId(behind)))
    );
}

/// The leader, the removed member and the wiped one commit the membership entry. The two candidates lack it.
#[test]
fn wiped_member_cannot_undo_committed_removal() {
    let all = [1, 2, 3, 4, 5];
    let mut world = World::running(&all);
    world.tick(ELECTION);
    let leader = world.leader().unwrap();
    let others: Vec<_> = all.into_iter().filter(|id| *id != leader).collect();
    let (gone, wiped, behind) = (others[0], others[1], [others[2], others[3]]);
    let rest: Vec<_> = all.into_iter().filter(|id| *id != gone).collect();
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = true;
    world.reconfigure(leader, consenters(&rest), "remove one");
    world.tick(2);
    for id in behind {
        assert_eq!(world.names(id), [["config"]]);
        world.crash(id);
    }
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = false;
    world.tick(2);
    assert_eq!(world.core(leader).node.voters().len(), 4);

    world.crash(leader);
    world.crash(gone);
    wipe(&mut world, wiped, &all);
    for id in [wiped, behind[0], behind[1]] {
        world.start(id).unwrap();
    }
    world.tick(10 * ELECTION);

    world.start(leader).unwrap();
    let next = world.elect();
    world.submit(next, "after");
    world.tick(5 * ELECTION);
    for id in rest {
        assert_eq!(world.names(id), [["config"], ["after"]], "member {id}");
    }
}

/// Until the next block, the wiped member may have formed a majority with the removed one.
#[test]
fn wiped_member_votes_after_removal_leaves_two() {
    let mut world = World::running(&[1, 2, 3]);
    world.tick(ELECTION);
    world.reconfigure(1, consenters(&[1, 2]), "remove 3");
    world.tick(3 * ELECTION);
    world.crash(3);
    world.crash(1);
    wipe(&mut world, 2, &[1, 2, 3]);
    world.start(1).unwrap();
    world.start(2).unwrap();
    world.tick(5 * ELECTION);
    assert_eq!(world.leader(), None);
    assert!(world.allow_vote(2));
    assert_eq!(world.elect(), 1);
}

/// The candidate was down whenever the wiped member participated, and so reports it as new.
#[test]
fn restored_member_refuses_candidate_behind_its_ledger() {
    let mut world = World::with_members(&[1, 2, 3]);
    for id in [1, 2] {
        world.start(id).unwrap();
    }
    world.elect();
    world.submit(1, "a");
    world.tick(2 * ELECTION);
    world.crash(2);
    world.start(3).unwrap();
    world.elect();
    world.submit(1, "acknowledged");
    world.tick(3);
    world.crash(1);
    world.crash(3);
    world.join_behind(3, 1);
    assert!(SeenMembers::from_log(&world.nodes[&2].log).is_new(ConsenterId(3)));
    world.start(2).unwrap();
    world.start(3).unwrap();
    world.tick(10 * ELECTION);
    assert!(!world.core(2).leads());
}

#[test]
fn member_with_log_behind_ledger_does_not_campaign() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, behind) = (world.leader().unwrap(), world.follower());
    world.cut_off(behind);
    world.submit(leader, "a");
    world.tick(3 * ELECTION);
    let may_campaign = |core: &RaftCore| core.voting.may_campaign(view!(core));
    assert!(may_campaign(world.core(behind)));
    world.cut.clear();
    world.report_config(behind, BlockNumber(1));
    world.run();
    assert!(!may_campaign(world.core(behind)));
    world.tick(3);
    assert!(may_campaign(world.core(behind)));
}

/// A config block that changes the consenters repeats the raft index of the previous block, which is 0 here.
#[test]
fn member_that_fetched_only_config_blocks_does_not_campaign() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, behind) = (world.leader().unwrap(), world.follower());
    world.cut_off(behind);
    world.reconfigure(leader, consenters(&[1, 2, 3, 4]), "add 4");
    world.tick(3 * ELECTION);
    world.cut.clear();
    world.report_config(behind, BlockNumber(1));
    world.run();
    assert_eq!(world.names(behind), [["config"]]);
    assert_eq!(world.metadata(behind).raft_index, 0);
    let core = world.core(behind);
    assert!(!core.voting.may_campaign(view!(core)));
}

/// The candidate's ledger shows four members, but its log has the fifth.
#[test]
fn wiped_member_refuses_candidate_with_stalled_ledger() {
    let all = [1, 2, 3, 4];
    let mut world = World::running(&all);
    world.tick(ELECTION);
    let wiped = world.leader().unwrap();
    let others: Vec<_> = all.into_iter().filter(|id| *id != wiped).collect();
    let (stalled, behind, holder) = (others[0], others[1], others[2]);
    world.submit(wiped, "a");
    world.tick(2);
    world.crash(behind);
    world.nodes.get_mut(&stalled).unwrap().is_ledger_slow = true;
    for number in 0..64 {
        world.submit(wiped, &format!("filler {number}"));
        world.run();
    }
    world.reconfigure(wiped, consenters(&[1, 2, 3, 4, 5]), "add 5");
    world.tick(2);
    assert_eq!(world.core(wiped).node.voters().len(), 5);
    world.crash(stalled);
    world.join_behind(5, wiped);
    world.start(5).unwrap();
    world.tick(ELECTION);
    let ticket = world.submit(wiped, "acknowledged");
    world.tick(2);
    assert_eq!(world.ticket_outcome(wiped, ticket), Some(Ok(BlockNumber(67))));

    world.crash(holder);
    world.crash(5);
    wipe(&mut world, wiped, &all);
    for id in [wiped, stalled, behind] {
        world.start(id).unwrap();
    }
    world.tick(20 * ELECTION);
    world.nodes.get_mut(&stalled).unwrap().is_ledger_slow = false;
    world.tick(5 * ELECTION);
    if world.core(stalled).leads() {
        world.submit(stalled, "other");
        world.tick(5);
    }
    if let Some(block) = world.names(stalled).get(66) {
        assert_eq!(*block, world.names(holder)[66], "a fork at block 67");
    }
}

/// The candidate has fetched a block of four members, but counts votes among three, and its entries are stale.
#[test]
fn wiped_member_refuses_candidate_with_fetched_blocks() {
    let mut world = World::with_members(&[1, 2, 3]);
    world.snapshot_interval = 1;
    world.start_all();
    let old = world.elect();
    world.tick(ELECTION);
    world.cut_off(old);
    for number in 0..5 {
        world.submit(old, &format!("stale {number}"));
        world.run();
    }
    world.crash(old);
    world.cut.clear();
    grow(&mut world, 4);
    let leader = world.elect();
    for number in 0..10 {
        world.order_large(leader, &format!("large {number}"), 1 << 19);
    }
    world.start(old).unwrap();
    for _ in 0..ELECTION {
        if world.nodes[&old].catch_up.is_none() {
            world.tick_without_pulling(old);
        }
    }
    assert!(world.nodes[&old].catch_up.is_some());
    let others: Vec<_> = (1..=3).filter(|id| *id != old).collect();
    let (wiped, holder) = (others[0], others[1]);
    for id in [wiped, holder, 4] {
        world.crash(id);
    }
    // The fetch for the snapshot stalls after two blocks.
    world.nodes.get_mut(&old).unwrap().catch_up = Some(BlockNumber(2));
    assert!(world.pull(old));
    wipe(&mut world, wiped, &[1, 2, 3]);
    world.start(wiped).unwrap();
    world.tick(20 * ELECTION);
    let ended = [old, wiped].map(|id| &world.nodes[&id].ended);
    assert_eq!(ended, [&None, &None], "stale entries were committed");
}

/// Advances time while all messages lose their metadata, as if the senders ran Fabric.
fn tick_without_metadata(world: &mut World, ticks: u64) {
    let ids: Vec<_> = world.nodes.keys().copied().collect();
    for id in (0..ticks).flat_map(|_| &ids) {
        world.step(*id, Event::Tick);
        loop {
            if let Some((.., ClusterMessage::Consensus { metadata, .. })) = world.wire.front_mut() {
                metadata.clear();
            }
            if !world.deliver() && !ids.iter().any(|id| world.sync(*id)) {
                break;
            }
        }
    }
}

#[test]
fn wiped_member_votes_for_other_implementation_only_if_allowed() {
    let mut world = World::running(&[1, 2]);
    world.submit(1, "a");
    world.tick(3);
    world.crash(1);
    wipe(&mut world, 2, &[1, 2]);
    world.start_all();
    tick_without_metadata(&mut world, 10 * ELECTION);
    assert!(world.core(2).status().trouble.unwrap().contains("allow-vote"));
    assert!(!world.allow_vote(1), "its log is complete");
    assert!(world.allow_vote(2));
    tick_without_metadata(&mut world, 5 * ELECTION);
    assert_eq!(world.leader(), Some(1));
    world.submit(2, "b");
    world.tick(3);
    assert_eq!(world.names(2), [["a"], ["b"]]);
    assert_eq!(world.core(2).voting.status(), VotingStatus::Voter);
}

#[test]
fn second_of_two_members_recovers_lost_log_if_allowed() {
    let unreadable = |log: LogState| log.without_entries("corrupt");
    let copied = |log: LogState| LogState {
        identity: log.identity.clone().unwrap().copied(),
        ..log
    };
    for lose in [unreadable, copied] {
        let mut world = World::running(&[1, 2]);
        let old = world.nodes[&2].log.clone();
        world.submit(1, "a");
        world.tick(3);
        world.crash(2);
        world.nodes.get_mut(&2).unwrap().log = lose(old);
        assert!(matches!(world.start(2), Err(OpenError::LostLog { .. })));
        world.tick(3 * ELECTION);
        assert!(world.allow_vote(2));
        assert_eq!(world.elect(), 1);
        world.submit(2, "b");
        world.tick(3);
        assert_eq!(world.names(2), [["a"], ["b"]]);
    }
}

#[test]
fn allowed_copy_with_uncommitted_entry_elects_the_other_member() {
    let mut world = World::running(&[1, 2]);
    let (copied, intact) = (world.leader().unwrap(), world.follower());
    world.submit(copied, "a");
    world.tick(3);
    world.crash(intact);
    world.submit(copied, "uncommitted");
    world.run();
    world.crash(copied);
    let log = &mut world.nodes.get_mut(&copied).unwrap().log;
    log.identity = log.identity.take().unwrap().copied();
    world.start(intact).unwrap();
    assert!(world.allow_vote(copied));
    assert_eq!(world.elect(), intact);
    world.submit(intact, "b");
    world.tick(3);
    assert_eq!(world.names(copied), [["a"], ["b"]]);
}

#[test]
fn founder_with_outdated_ledger_cannot_be_allowed_to_continue_alone() {
    let mut world = World::running(&[1]);
    grow(&mut world, 2);
    let log = world.nodes[&1].log.clone();
    wipe(&mut world, 1, &[1]);
    world.nodes.get_mut(&1).unwrap().log = log;
    assert!(!world.allow_vote(1));
}

/// A member that has not applied the addition can still be elected by two of the first three members.
#[test]
fn only_added_member_gets_spare_vote_until_next_block() {
    let mut world = World::running(&[1, 2, 3]);
    let spare = |world: &World| [2, 4].map(|id| world.core(1).node.has_spare_vote(ConsenterId(id)));
    assert_eq!(spare(&world), [false, false]);
    grow(&mut world, 4);
    assert_eq!(spare(&world), [false, true]);
    world.submit(1, "a");
    world.tick(2);
    assert_eq!(spare(&world), [true, true]);
}

#[test]
fn added_member_gets_spare_vote_after_the_candidate_has_rejoined() {
    let mut world = World::running(&[1, 2, 3]);
    grow(&mut world, 4);
    world.rejoin(1);
    world.tick(3);
    let spare = [2, 4].map(|id| world.core(1).node.has_spare_vote(ConsenterId(id)));
    assert_eq!(spare, [false, true]);
}

#[test]
fn spare_vote_has_fixed_encoding() {
    let metadata = crate::raft::wire::VoteMetadata { has_spare_vote: true };
    assert_eq!(prost::Message::encode_to_vec(&metadata), [0xa8, 0x06, 1]);
}

/// Delivers an append from member 1 to member 3.
fn append(world: &mut World, fields: raftpb::Message) {
    let append = raftpb::Message {
        r#type: raftpb::MessageType::App as i32,
        from: 1,
        to: 3,
        ..fields
    };
    let message = ClusterMessage::Consensus {
        payload: prost::Message::encode_to_vec(&append).into(),
        metadata: bytes::Bytes::new(),
    };
    let from = ConsenterId(1);
    world.step(3, Event::Received { from, message });
}

/// The leader may have received the acknowledgement of entry 20 after it sent the heartbeat.
#[test]
fn wiped_member_needs_the_entries_that_the_current_leader_presumes() {
    let mut world = World::with_members(&[1, 2, 3]);
    world.start(3).unwrap();
    heartbeat_as(&mut world, (1, 1), 3);
    for (term, index, goal) in [(9, 20, 20), (9, 10, 20), (10, 12, 12)] {
        let fields = raftpb::Message {
            term,
            index,
            log_term: 9,
            commit: 5,
            ..Default::default()
        };
        append(&mut world, fields);
        assert_eq!(world.core(3).voting.status(), VotingStatus::CatchingUp(goal));
    }
}

/// A new leader's commit index may be too low, and a leader that already probes from the start presumes no entries.
#[test]
fn wiped_member_needs_an_entry_of_the_current_term() {
    let mut world = World::with_members(&[1, 2, 3]);
    world.start(3).unwrap();
    heartbeat_as(&mut world, (1, 1), 3);
    for (index, log_term, term, status) in [
        (0, 0, 8, VotingStatus::CatchingUp(1)),
        (1, 8, 9, VotingStatus::Voter),
    ] {
        let entry = raftpb::Entry {
            index: index + 1,
            term,
            ..Default::default()
        };
        let fields = raftpb::Message {
            term: 9,
            index,
            log_term,
            entries: vec![entry],
            commit: 1,
            ..Default::default()
        };
        append(&mut world, fields);
        while world.sync(3) {}
        assert_eq!(world.core(3).node.persisted_index(), index + 1);
        assert_eq!(world.core(3).voting.status(), status);
    }
}
