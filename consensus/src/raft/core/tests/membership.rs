use super::*;

fn voters(world: &World, id: u64) -> Vec<u64> {
    world.core(id).node.voters().iter().map(|id| id.0).collect()
}

#[test]
fn a_member_is_added_and_catches_up() {
    let mut world = World::running(&[1, 2, 3]);
    world.submit(1, "a");
    world.tick(1);
    let ticket = world.reconfigure(1, consenters(&[1, 2, 3, 4]), "add 4");
    world.tick(3);
    assert_eq!(world.ticket_outcome(1, ticket), Some(Ok(BlockNumber(2))));
    assert_eq!(world.metadata(1).consenter_ids, [1, 2, 3, 4]);
    assert_eq!(world.metadata(1).next_consenter_id, 5);
    assert_eq!(voters(&world, 1), [1, 2, 3, 4]);
    world.join_behind(4, 1);
    world.start(4).unwrap();
    world.tick(5);
    assert_eq!(world.leader(), Some(world.core(1).status().leader.unwrap().0));
    world.submit(4, "b");
    world.tick(3);
    assert_eq!(world.names(4), [vec!["a"], vec!["config"], vec!["b"]]);
    assert_eq!(world.core(4).voting.status(), VotingStatus::Voter);
    world.assert_no_fork();
}

#[test]
fn consensus_type_update_carries_previous_raft_index() {
    let mut world = World::running(&[1, 2, 3]);
    world.submit(1, "a");
    world.tick(1);
    let before = world.metadata(1).raft_index;
    world.reconfigure(1, consenters(&[1, 2, 3]), "same");
    world.tick(2);
    assert_eq!(world.metadata(1).raft_index, before);
    world.submit(1, "b");
    world.tick(2);
    assert_eq!(world.metadata(1).raft_index, before + 2);
    world.assert_no_fork();
}

#[test]
fn removed_member_stops_its_chain() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    let gone = world.follower();
    let rest: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != gone).collect();
    let ticket = world.reconfigure(gone, consenters(&rest), "remove");
    world.tick(3);
    assert_eq!(world.ticket_outcome(gone, ticket), Some(Ok(BlockNumber(1))));
    assert_eq!(world.nodes[&gone].ended, Some(Action::End(Ended::NotMember)));
    assert_eq!(voters(&world, leader), rest);
    assert_eq!(world.metadata(leader).consenter_ids, rest);
    world.submit(leader, "b");
    world.tick(2);
    assert_eq!(world.names(rest[0]), [["config"], ["b"]]);
    assert_eq!(world.names(rest[1]), [["config"], ["b"]]);
}

#[test]
fn leader_transfers_leadership_before_its_removal() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    let rest: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != leader).collect();
    let ticket = world.reconfigure(leader, consenters(&rest), "remove");
    world.tick(5);
    assert_eq!(world.ticket_outcome(leader, ticket), Some(Ok(BlockNumber(1))));
    assert_eq!(world.nodes[&leader].ended, Some(Action::End(Ended::NotMember)));
    world.crash(leader);
    assert!(rest.contains(&world.elect()));
    world.submit(rest[0], "b");
    world.tick(3);
    assert_eq!(world.names(rest[1]), [["config"], ["b"]]);
}

#[test]
fn a_rotated_certificate_keeps_the_id_and_changes_no_voters() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    let mut list = consenters(&[1, 2, 3]);
    let index = usize::try_from(leader - 1).unwrap();
    list[index].client_tls_cert = "renewed".into();
    let follower = world.follower();
    let ticket = world.reconfigure(follower, list, "rotate");
    world.tick(4);
    assert_eq!(world.ticket_outcome(follower, ticket), Some(Ok(BlockNumber(1))));
    assert_ne!(world.leader(), Some(leader), "it transferred leadership first");
    assert_eq!(world.metadata(leader).consenter_ids, [1, 2, 3]);
    assert_eq!(world.metadata(leader).next_consenter_id, 4);
    assert_eq!(voters(&world, leader), [1, 2, 3]);
    let ended = &world.nodes[&leader].ended;
    assert_eq!(
        *ended,
        Some(Action::End(Ended::NotMember)),
        "it comes back with the new one"
    );
}

#[test]
fn single_member_orders_its_own_certificate_rotation() {
    let mut world = World::running(&[1]);
    let mut list = consenters(&[1]);
    list[0].client_tls_cert = "renewed".into();
    let ticket = world.reconfigure(1, list, "rotate");
    world.tick(1);
    assert_eq!(world.ticket_outcome(1, ticket), Some(Ok(BlockNumber(1))));
    assert_eq!(world.nodes[&1].ended, Some(Action::End(Ended::NotMember)));
}

#[test]
fn single_member_adds_second_member_that_is_down() {
    let mut world = World::running(&[1]);
    let ticket = world.reconfigure(1, consenters(&[1, 2]), "add 2");
    world.tick(1);
    assert_eq!(world.ticket_outcome(1, ticket), Some(Ok(BlockNumber(1))));
    world.tick(3 * ELECTION);
    assert_eq!(world.leader(), None);
    assert!(world.nodes[&1].notices.contains(&Notice::NoLeader { members: 2 }));
    world.join_behind(2, 1);
    world.start(2).unwrap();
    world.tick(1);
    world.elect();
    world.submit(2, "a");
    world.tick(3);
    assert_eq!(world.names(2), [["config"], ["a"]]);
}

#[test]
fn new_leader_completes_pending_membership_change() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    world.nodes.get_mut(&leader).unwrap().is_ledger_slow = true;
    world.reconfigure(leader, consenters(&[1, 2, 3, 4]), "add 4");
    world.tick(2);
    let other = world.follower();
    assert_eq!(world.names(other), [["config"]], "committed");
    assert_eq!(
        voters(&world, other),
        [1, 2, 3],
        "the leader has not applied its config yet"
    );
    world.crash(leader);
    world.elect();
    world.tick(2);
    assert_eq!(voters(&world, other), [1, 2, 3, 4]);
}

#[test]
fn invalidated_envelope_is_dropped_and_reported_by_owner() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    world.cut.insert((follower, leader));
    let late = world.submit(follower, "bad");
    world.run();
    world.cut.clear();
    let ticket = world.reconfigure(leader, consenters(&[1, 2, 3]), "same");
    world.tick(2);
    assert_eq!(world.ticket_outcome(leader, ticket), Some(Ok(BlockNumber(1))));
    let reason = "bad is refused".to_owned();
    assert_eq!(
        world.ticket_outcome(follower, late),
        Some(Err(TicketError::Dropped { reason }))
    );
    world.tick(3 * ELECTION);
    assert_eq!(world.names(leader), [["config"]]);
}

/// The leader and the owner may disagree on member liveness. If one dropped the update, the other would keep waiting
/// for it.
#[test]
fn revalidating_accepted_update_ignores_member_liveness() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, gone) = (world.leader().unwrap(), world.follower());
    let owner = 6 - leader - gone;
    world.crash(gone);
    world.tick(2 * ELECTION);
    assert_eq!(world.core(leader).members().active.len(), 2);
    let tickets = ["first", "second"].map(|name| world.reconfigure(owner, consenters(&[1, 2, 3]), name));
    world.tick(3);
    for (ticket, number) in tickets.into_iter().zip(1..) {
        assert_eq!(world.ticket_outcome(owner, ticket), Some(Ok(BlockNumber(number))));
    }
}

#[test]
fn message_addressed_to_newer_id_stops_chain() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    let message = protos::wire::raftpb::Message {
        r#type: 8,
        to: 9,
        from: leader,
        term: 5,
        ..Default::default()
    };
    let payload = prost::Message::encode_to_vec(&message).into();
    let message = ClusterMessage::Consensus {
        payload,
        metadata: bytes::Bytes::new(),
    };
    let from = ConsenterId(leader);
    world.step(follower, Event::Received { from, message });
    let node = &world.nodes[&follower];
    assert!(node.notices.contains(&Notice::AddressedAs(ConsenterId(9))));
    assert_eq!(node.ended, Some(Action::End(Ended::NotMember)));
}

/// Removes `gone`, and crashes the leader before it has stored that the membership entry is committed.
fn crash_when_removed_member_leaves(world: &mut World, leader: u64, gone: u64) {
    let rest: Vec<_> = world.nodes.keys().copied().filter(|id| *id != gone).collect();
    world.reconfigure(leader, consenters(&rest), "remove");
    while voters(world, leader) != rest {
        let mut all = rest.iter().chain([&gone]);
        assert!(all.any(|id| world.sync(*id) || world.write(*id)) || world.deliver());
    }
    world.nodes.get_mut(&leader).unwrap().is_log_slow = true;
    world.run();
    assert_eq!(world.nodes[&gone].ended, Some(Action::End(Ended::NotMember)));
    world.crash(leader);
    world.nodes.get_mut(&leader).unwrap().is_log_slow = false;
    assert!(
        world.nodes[&leader]
            .log
            .members
            .voters
            .contains(&ConsenterId(gone))
    );
}

#[test]
fn remaining_member_of_two_continues_alone() {
    let mut world = World::running(&[1, 2]);
    let (stays, gone) = (world.leader().unwrap(), world.follower());
    crash_when_removed_member_leaves(&mut world, stays, gone);
    world.crash(gone);
    world.start(stays).unwrap();
    world.tick(1);
    assert_eq!(world.leader(), Some(stays));
    world.submit(stays, "a");
    world.tick(1);
    assert_eq!(world.names(stays), [["config"], ["a"]]);
}

/// Returns two stopped members, of which the first has the config block that removes the second, but no membership entry.
fn interrupted_removal() -> (World, u64, u64) {
    let mut world = World::running(&[1, 2]);
    let (stays, gone) = (world.leader().unwrap(), world.follower());
    world.nodes.get_mut(&stays).unwrap().is_ledger_slow = true;
    world.reconfigure(stays, consenters(&[stays]), "remove");
    world.run();
    let node = world.nodes.get_mut(&stays).unwrap();
    (node.is_ledger_slow, node.is_log_slow) = (false, true);
    world.write(stays);
    world.crash(gone);
    world.crash(stays);
    world.nodes.get_mut(&stays).unwrap().is_log_slow = false;
    (world, stays, gone)
}

#[test]
fn operator_lets_remaining_member_continue_without_removed_node() {
    let (mut world, stays, gone) = interrupted_removal();
    world.start(stays).unwrap();
    world.tick(5 * ELECTION);
    let problem = world.core(stays).status().trouble.unwrap();
    assert!(
        problem.contains(&format!("removal of member {gone} is not complete")),
        "{problem}"
    );
    assert!(world.allow_vote(stays));
    world.submit(stays, "a");
    world.tick(1);
    assert_eq!(world.names(stays), [["config"], ["a"]]);
}

#[test]
fn log_of_remaining_member_yields_consistent_voters() {
    let (mut world, stays, gone) = interrupted_removal();
    world.start_all();
    world.tick(5 * ELECTION);
    assert_eq!(world.nodes[&gone].ended, Some(Action::End(Ended::NotMember)));
    world.crash(gone);
    assert_eq!(world.leader(), Some(stays));
    world.reconfigure(stays, consenters(&[stays, 3]), "add 3");
    world.tick(1);
    world.join_behind(3, stays);
    world.start(3).unwrap();
    world.tick(5);
    assert_eq!(voters(&world, 3), [stays, 3]);
    assert_eq!(voters(&world, stays), [stays, 3]);
}

#[test]
fn new_member_of_even_cluster_votes_without_log() {
    let mut world = World::running(&[1, 2, 3]);
    world.reconfigure(1, consenters(&[1, 2, 3, 4]), "add 4");
    world.tick(3);
    let gone = world.leader().unwrap();
    world.crash(gone);
    world.join_behind(4, world.nodes.keys().copied().find(|id| *id != gone).unwrap());
    world.start(4).unwrap();
    world.tick(1);
    assert_ne!(world.elect(), 4);
}

#[test]
fn old_certificate_is_accepted_during_grace_period() {
    let mut world = World::running(&[1, 2, 3]);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    let mut list = consenters(&[1, 2, 3]);
    let index = usize::try_from(follower - 1).unwrap();
    list[index].client_tls_cert = "renewed".into();
    world.reconfigure(leader, list, "rotate");
    world.run();
    let certificate = |world: &World| {
        let peers = &world.nodes[&leader].peers;
        let peer = peers.iter().find(|peer| peer.id == ConsenterId(follower));
        peer.unwrap().client_tls_cert.clone()
    };
    assert_eq!(world.names(follower), [["config"]]);
    assert_eq!(certificate(&world), format!("client {follower}"));
    world.tick(ELECTION / 2);
    assert_eq!(certificate(&world), "renewed");
}

/// The leader briefly hears from no peer: it cannot transfer leadership, but has not yet lost its quorum.
#[test]
fn leader_removing_itself_waits_for_a_successor() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    let others: Vec<_> = [1, 2, 3].into_iter().filter(|id| *id != leader).collect();
    world.cut.extend(others.iter().map(|other| (*other, leader)));
    let stays = consenters(&others);
    let active = |core: &RaftCore| core.tracker.recently_active(view!(core));
    while active(world.core(leader)).len() > 1 {
        world.step(leader, Event::Tick);
    }
    assert_eq!(world.core(leader).status().leader, Some(ConsenterId(leader)));
    world.reconfigure(leader, stays, "without me");
    world.tick(2);
    world.cut.clear();
    world.tick(6 * ELECTION);
    world.elect();
    world.assert_no_fork();
}

/// All nodes lose power before the leader has stored the voter change, and the removed member never returns.
#[test]
fn new_majority_continues_without_removed_voter() {
    let mut world = World::running(&[1, 2, 3, 4]);
    let leader = world.leader().unwrap();
    let gone = world.follower();
    let rest: Vec<_> = [1, 2, 3, 4].into_iter().filter(|id| *id != gone).collect();
    crash_when_removed_member_leaves(&mut world, leader, gone);
    for id in 1..=4 {
        world.crash(id);
    }
    for id in &rest[..2] {
        world.start(*id).unwrap();
    }
    world.elect();
    world.submit(rest[0], "a");
    world.tick(3);
    assert_eq!(world.names(rest[1]), [["config"], ["a"]]);
    assert_eq!(voters(&world, rest[0]), rest, "the log says it now");
}

#[test]
fn queued_membership_change_is_not_applied_after_a_snapshot() {
    let mut world = World::with_members(&[1, 2, 3, 4]);
    world.snapshot_interval = 1;
    world.start_all();
    let leader = world.elect();
    let others: Vec<_> = (1..=4).filter(|id| *id != leader).collect();
    let (slow, removed) = (others[0], others[1]);
    world.nodes.get_mut(&slow).unwrap().is_ledger_slow = true;
    let remaining: Vec<_> = (1..=4).filter(|id| *id != removed).collect();
    world.reconfigure(leader, consenters(&remaining), "remove");
    world.tick(2);
    world.cut_off(slow);
    world.tick(ELECTION);
    for _ in 0..10 {
        world.order_large(leader, "large", 1 << 19);
    }
    world.cut.clear();
    world.tick(5);
    assert!(world.core(slow).delayed_snapshot.is_some());
    world.nodes.get_mut(&slow).unwrap().is_ledger_slow = false;
    world.tick(2);
    assert_eq!(world.nodes[&slow].log.members, world.nodes[&leader].log.members);
    assert_eq!(world.names(slow), world.names(leader));
}

#[test]
fn voter_added_by_a_pending_snapshot_is_not_dropped() {
    let mut world = World::with_members(&[1, 2, 3, 4]);
    world.snapshot_interval = 1;
    world.start_all();
    let (leader, slow) = (world.elect(), world.follower());
    world.nodes.get_mut(&slow).unwrap().is_ledger_slow = true;
    world.submit(leader, "not written yet");
    world.tick(2);
    world.cut_off(slow);
    world.reconfigure(leader, consenters(&[1, 2, 3, 4, 5]), "add 5");
    world.tick(2);
    for _ in 0..10 {
        world.order_large(leader, "large", 1 << 19);
    }
    world.cut.clear();
    world.tick(5);
    assert!(world.core(slow).delayed_snapshot.is_some());
    world.cut_off(slow);
    world.tick(6 * ELECTION);
    world.cut.clear();
    world.nodes.get_mut(&slow).unwrap().is_ledger_slow = false;
    world.tick(5);
    assert_eq!(voters(&world, slow), [1, 2, 3, 4, 5]);
}

/// A replaced leader may campaign after a fetch, because its uncommitted blocks have the numbers of the fetched blocks.
#[test]
fn replaced_leader_does_not_drop_voters_for_several_fetched_configs() {
    let mut world = World::running(&[1, 2, 3, 4, 5]);
    world.tick(2);
    let (old, follower) = (world.leader().unwrap(), world.follower());
    let rest: Vec<u64> = (1..=5).filter(|id| ![old, follower].contains(id)).collect();
    world.cut.extend(rest.iter().map(|id| (old, *id)));
    for count in 0..5 {
        world.submit(old, &format!("stale {count}"));
        world.run();
    }
    world.crash(old);
    world.crash(follower);
    world.cut.clear();
    let leader = world.elect();
    let mut members = vec![1, 2, 3, 4, 5, 6];
    world.reconfigure(leader, consenters(&members), "add 6");
    world.tick(3);
    world.join_behind(6, leader);
    world.start(6).unwrap();
    world.tick(5);
    for gone in rest.into_iter().filter(|id| *id != leader) {
        members.retain(|id| *id != gone);
        world.reconfigure(leader, consenters(&members), &format!("remove {gone}"));
        world.tick(3);
        world.crash(gone);
    }
    assert_eq!(world.names(leader).len(), 3);
    world.crash(leader);
    world.crash(6);
    world.start(old).unwrap();
    for number in [2, 3] {
        world.report_config(old, BlockNumber(number));
        world.tick(3 * ELECTION);
    }
    world.start(follower).unwrap();
    world.tick(3 * ELECTION);
    world.assert_no_fork();
    assert_eq!(voters(&world, old), [1, 2, 3, 4, 5]);
}
