//! Tests of members whose log is lost, copied, corrupt or belongs to a former ID.

use crate::wal::{Identity, Loss};

use super::logs::far_behind;
use super::*;

#[test]
fn log_without_entries_is_permanently_lost() {
    let mut world = World::running(&[1, 2, 3]);
    let lost = world.follower();
    world.crash(lost);
    world.nodes.get_mut(&lost).unwrap().log.entries.clear();
    world.start(lost).unwrap();
    world.run();
    let ended = &world.nodes[&lost].ended;
    assert!(
        matches!(ended, Some(Action::End(Ended::LostLog { .. }))),
        "{ended:?}"
    );
    assert!(matches!(world.start(lost), Err(OpenError::LostLog { .. })));
}

#[test]
fn a_log_behind_the_ledger_is_lost() {
    let mut world = World::running(&[1, 2, 3]);
    let lost = world.follower();
    let before = world.nodes[&lost].log.clone();
    world.submit(lost, "a");
    world.tick(1);
    world.crash(lost);
    world.nodes.get_mut(&lost).unwrap().log = before;
    world.start(lost).unwrap();
    world.run();
    let Some(Action::End(Ended::LostLog { reason })) = &world.nodes[&lost].ended else {
        panic!("the member participates despite its lost log");
    };
    assert_eq!(
        reason,
        "the log ends at entry 4, but the ledger contains the block from entry 5: remove this node from the consenters and add it again"
    );
}

#[test]
fn log_with_voter_zero_is_reported_as_corrupt() {
    let mut world = World::running(&[1, 2, 3]);
    let lost = world.follower();
    world.crash(lost);
    let members = &mut world.nodes.get_mut(&lost).unwrap().log.members;
    members.voters.push(ConsenterId(0));
    world.start(lost).unwrap();
    world.run();
    let Some(Action::End(Ended::LostLog { reason })) = &world.nodes[&lost].ended else {
        panic!("the member participates despite its corrupt log");
    };
    assert!(reason.contains("include the invalid id 0"), "{reason}");
    assert!(reason.ends_with("add it again"), "{reason}");
}

#[test]
fn copied_log_blocks_startup_until_accepted() {
    let mut world = World::running(&[1, 2, 3]);
    let copied = world.follower();
    world.crash(copied);
    let identity = world.nodes[&copied].log.identity.clone().unwrap();
    let lost = identity.clone().copied().unwrap();
    world.nodes.get_mut(&copied).unwrap().log.identity = Some(lost.clone());
    assert!(matches!(world.start(copied), Err(OpenError::LostLog { .. })));
    assert_eq!(lost.clone().copied(), None, "once");
    assert_eq!(lost.accepted(), Some(identity.clone()));
    assert_eq!(identity.clone().accepted(), None);
    world.nodes.get_mut(&copied).unwrap().log.identity = Some(identity);
    world.start(copied).unwrap();
    let ticket = world.submit(copied, "after");
    world.tick(2);
    assert!(world.ticket_outcome(copied, ticket).unwrap().is_ok());
}

#[test]
fn saved_envelopes_of_copied_log_are_not_reordered() {
    for is_copied in [false, true] {
        let mut world = World::running(&[1, 2, 3]);
        world.needs_save = true;
        let node = if world.leader() == Some(3) { 2 } else { 3 };
        world.cut_off(node);
        world.submit(node, "left");
        assert_eq!(world.leave(node), 1);
        let log = &mut world.nodes.get_mut(&node).unwrap().log;
        let identity = log.identity.take().unwrap();
        let former = Identity {
            id: ConsenterId(1),
            ..identity
        };
        log.identity = if is_copied { former.copied() } else { Some(former) };
        world.cut.clear();
        world.start(node).unwrap();
        assert_eq!(world.core(node).load().pending, u64::from(!is_copied));
        world.tick(2 * ELECTION);
        assert_eq!(world.save(node), usize::from(!is_copied));
    }
}

#[test]
fn leader_commit_beyond_log_reveals_log_loss() {
    let mut world = World::running(&[1, 2, 3]);
    let lost = world.follower();
    world.submit(lost, "a");
    world.tick(1);
    world.crash(lost);
    world.nodes.get_mut(&lost).unwrap().log = LogState::default();
    world.start(lost).unwrap();
    world.tick(1);
    let Some(Action::End(Ended::LostLog { reason })) = &world.nodes[&lost].ended else {
        panic!("the member participates despite its lost log");
    };
    assert!(reason.starts_with("the leader's commit index is 5"), "{reason}");
    assert!(reason.ends_with("add it again"), "{reason}");
    let identity = world.nodes[&lost].log.identity.as_ref().unwrap();
    assert_eq!(identity.lost, Some(Loss::Incomplete(reason.clone())));
}

#[test]
fn member_without_log_neither_votes_nor_campaigns_until_synced() {
    let mut world = World::running(&[1, 2, 3]);
    world.submit(1, "a");
    world.tick(1);
    let leader = world.leader().unwrap();
    let [empty, other] = [1, 2, 3]
        .into_iter()
        .filter(|id| *id != leader)
        .collect::<Vec<_>>()[..]
    else {
        panic!();
    };
    for id in [1, 2, 3] {
        world.crash(id);
    }
    world.nodes.get_mut(&empty).unwrap().log = LogState::default();
    world.start(empty).unwrap();
    world.start(other).unwrap();
    world.tick(5 * ELECTION);
    assert_eq!(world.leader(), None, "its vote would be needed");
    world.start(leader).unwrap();
    world.tick(1);
    world.elect();
    world.tick(3);
    assert_eq!(world.core(empty).voting.status(), VotingStatus::Voter);
    assert_eq!(world.names(empty), [["a"]]);
}

#[test]
fn member_with_unknown_commit_votes_after_next_block() {
    let mut world = World::running(&[1, 2, 3]);
    let uninformed = world.follower();
    world.crash(uninformed);
    let log = &mut world.nodes.get_mut(&uninformed).unwrap().log;
    log.identity.as_mut().unwrap().votes_from = u64::MAX;
    world.start(uninformed).unwrap();
    world.tick(3);
    let problem = world.core(uninformed).status().trouble.unwrap();
    assert!(problem.contains("cannot be elected yet"), "{problem}");
    let leader = world.leader().unwrap();
    world.submit(leader, "a");
    world.tick(2);
    assert_eq!(world.core(uninformed).status().trouble, None);
    world.crash(leader);
    world.elect();
}

#[test]
fn a_log_of_a_former_id_is_dropped() {
    let mut world = World::running(&[1, 2, 3]);
    let gone = world.follower();
    let rest: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != gone).collect();
    world.reconfigure(rest[0], consenters(&rest), "remove");
    world.tick(3);
    let mut again = consenters(&rest);
    again.push(consenter(gone));
    world.reconfigure(rest[0], again, "add again");
    world.tick(3);
    assert_eq!(world.metadata(rest[0]).consenter_ids, [rest[0], rest[1], 4]);
    let log = world.nodes[&gone].log.clone();
    world.crash(gone);
    world.nodes.remove(&gone);
    world.join_behind(4, rest[0]);
    world.nodes.get_mut(&4).unwrap().log = log;
    world.start(4).unwrap();
    world.tick(5);
    world.submit(4, "a");
    world.tick(3);
    assert_eq!(world.names(4), [["config"], ["config"], ["a"]]);
    assert_eq!(world.nodes[&4].log.identity.as_ref().unwrap().id, ConsenterId(4));
}

#[test]
fn member_keeps_its_id_after_following() {
    let mut world = World::running(&[1, 2, 3]);
    let away = world.follower();
    world.submit(away, "a");
    world.tick(1);
    let identity = world.core(away).voting.retired_identity().unwrap();
    world.crash(away);
    world.nodes.get_mut(&away).unwrap().log.identity = Some(identity);
    let leader = world.leader().unwrap();
    for name in ["b", "c"] {
        world.submit(leader, name);
        world.tick(1);
    }
    let ledger = world.nodes[&leader].ledger.clone();
    world.nodes.get_mut(&away).unwrap().ledger = ledger;
    world.start(away).unwrap();
    world.tick(2);
    assert_eq!(world.nodes[&away].ended, None);
    world.submit(away, "d");
    world.tick(2);
    assert_eq!(world.names(away), [["a"], ["b"], ["c"], ["d"]]);
    let identity = world.nodes[&away].log.identity.clone().unwrap();
    assert_eq!(
        (identity.pulled, identity.lost),
        (0, None),
        "the log is ahead again"
    );
}

#[test]
fn log_truncated_soon_after_following_is_lost() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, away) = (world.leader().unwrap(), world.follower());
    let identity = world.core(away).voting.retired_identity();
    world.crash(away);
    world.nodes.get_mut(&away).unwrap().log.identity = identity;
    world.start(away).unwrap();
    world.tick(2);
    let truncated = world.nodes[&away].log.clone();
    world.submit(leader, "a");
    world.tick(2);
    assert_eq!(world.names(away), [["a"]]);
    world.crash(away);
    world.nodes.get_mut(&away).unwrap().log = truncated;
    world.start(away).unwrap();
    world.run();
    let ended = &world.nodes[&away].ended;
    assert!(
        matches!(ended, Some(Action::End(Ended::LostLog { .. }))),
        "{ended:?}"
    );
}

/// If the old log were kept, its entries would be attributed to the new id after a crash.
#[test]
fn first_write_deletes_log_of_former_id() {
    let (mut world, behind) = far_behind();
    let node = world.leader().unwrap();
    world.crash(node);
    let before = world.nodes[&node].log.clone();
    assert!(before.checkpoint.is_some() && !before.entries.is_empty());
    let log = &mut world.nodes.get_mut(&node).unwrap().log;
    log.identity.as_mut().unwrap().id = ConsenterId(9);
    world.start(node).unwrap();
    world.start(behind).unwrap();
    world.nodes.get_mut(&node).unwrap().is_log_slow = true;
    for _ in 0..2 * ELECTION {
        world.tick(1);
        if !world.nodes[&node].log_writes.is_empty() {
            break;
        }
    }
    let (_, first) = world
        .nodes
        .get_mut(&node)
        .unwrap()
        .log_writes
        .pop_front()
        .unwrap();
    let mut log = before;
    log.apply(&first);
    assert_eq!((log.entries, log.checkpoint), (first.entries, first.checkpoint));
    assert_eq!(log.identity.unwrap().id, ConsenterId(node));
    assert!(log.members.voters.is_empty());
    assert!(log.hard_state.commit == 0 || first.hard_state == Some(log.hard_state));
}

/// The leader still counts the acknowledgement that the member sent before it was wiped.
#[test]
fn wiped_member_that_acknowledged_in_this_term_does_not_vote() {
    let all = [1, 2, 3, 4, 5];
    let mut world = World::running(&all);
    let leader = world.leader().unwrap();
    let others: Vec<_> = all.into_iter().filter(|id| *id != leader).collect();
    let (wiped, third) = (others[0], others[1]);
    world.submit(leader, "a");
    world.tick(ELECTION);
    world.cut.extend(others[1..].iter().map(|id| (leader, *id)));
    let ticket = world.submit_as(leader, crate::testing::normal("acknowledged", 1 << 17, 0));
    world.run();

    world.crash(wiped);
    world.join(wiped, &all);
    world.start(wiped).unwrap();
    let to = ConsenterId(wiped);
    world.step(leader, Event::Unreachable { to });
    world.run();
    // An append arrives before the first heartbeat.
    world.submit(leader, "next");
    world.run();

    world.cut.insert((leader, wiped));
    world.cut.remove(&(leader, third));
    world.tick(3);
    let outcome = world.ticket_outcome(leader, ticket);
    world.crash(leader);
    world.crash(third);
    world.cut.clear();
    world.tick(10 * ELECTION);
    if let (Some(Ok(_)), Some(next)) = (outcome, world.leader()) {
        world.submit(next, "other");
        world.tick(3);
        assert_eq!(world.names(next)[1], ["acknowledged"], "a fork at block 2");
    }
}
