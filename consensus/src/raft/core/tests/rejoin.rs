//! Tests in which a channel is removed from one or all nodes and then rejoined with the same genesis block.

use super::*;
use crate::wal::Loss;

/// Returns three members that have ordered a few blocks and created checkpoints.
fn ordered() -> World {
    let mut world = World::with_members(&[1, 2, 3]);
    world.snapshot_interval = 1000;
    for id in [1, 2, 3] {
        world.join(id, &[1, 2, 3]);
    }
    world.start_all();
    let leader = world.elect();
    for count in 0..12 {
        world.order_large(leader, &format!("e{count}"), 300);
    }
    world
}

fn order_everywhere(world: &mut World, name: &str) {
    world.elect();
    for id in [1, 2, 3] {
        let ticket = world.submit(id, &format!("{name} {id}"));
        world.tick(3);
        assert!(
            matches!(world.ticket_outcome(id, ticket), Some(Ok(_))),
            "node {id}"
        );
    }
    world.assert_no_fork();
}

#[test]
fn rejoined_member_resumes_its_log() {
    for is_leader in [false, true] {
        let mut world = ordered();
        let node = if is_leader {
            world.leader().unwrap()
        } else {
            world.follower()
        };
        let term = world.core(node).status().term;
        world.rejoin(node);
        world.tick(3);
        assert_eq!(world.nodes[&node].ended, None);
        assert!(world.core(node).status().term >= term);
        assert_eq!(world.nodes[&node].log.retired, None);
        order_everywhere(&mut world, "after");
        assert_eq!(world.nodes[&node].ledger.len(), 1 + 12 + 3);
        // The member votes, and forms a majority with one other member.
        let gone = (1..=3).find(|id| *id != node).unwrap();
        world.crash(gone);
        let leader = world.elect();
        world.order_large(leader, "two are enough", 100);
        assert_eq!(world.names(node).len(), 16);
    }
}

/// Other members may have committed entries based on this member's acknowledgement.
#[test]
fn acknowledged_entries_survive_channel_removal() {
    let mut world = ordered();
    let leader = world.leader().unwrap();
    let node = world.follower();
    let other = 6 - leader - node;
    world.crash(other);
    // The member has the entry, and does not know that it is committed.
    world.submit(leader, "confirmed");
    let last = world.core(leader).node.last_index();
    while world.core(node).node.persisted_index() < last {
        assert!(world.sync(leader) || world.sync(node) || world.deliver());
    }
    world.run();
    world.remove(node);
    world.crash(leader);
    world.start(other).unwrap();
    world.start(node).unwrap();
    world.tick(5 * ELECTION);
    let names = world.names(other);
    assert_eq!(names.last(), Some(&vec!["confirmed".to_owned()]), "{names:?}");
    assert_eq!(world.leader(), Some(node), "the other one lacks the entry");
}

#[test]
fn member_stays_silent_while_channel_status_is_unknown() {
    let mut world = ordered();
    let node = world.follower();
    world.remove(node);
    for other in (1..=3).filter(|id| *id != node) {
        world.cut.insert((other, node)); // the node receives no messages
    }
    world.start(node).unwrap();
    world.wire.clear();
    for _ in 0..3 * ELECTION {
        world.step(node, Event::Tick);
    }
    assert!(world.wire.iter().all(|(from, ..)| *from != node));
    let heartbeats: Vec<_> = (1..=3).filter(|id| *id != node).collect();
    for other in heartbeats {
        let probe = raft_heartbeat(other, node, 9, 40);
        world.step(
            node,
            Event::Received {
                from: ConsenterId(other),
                message: probe,
            },
        );
    }
    assert!(
        world.nodes[&node].log_writes.is_empty(),
        "nothing is written either"
    );
    assert_eq!(world.nodes[&node].ended, None);
    let problem = world.core(node).status().trouble.unwrap();
    assert!(problem.contains("channel was previously removed"), "{problem}");
    world.cut.clear();
    world.tick(3);
    order_everywhere(&mut world, "after");
}

fn raft_heartbeat(from: u64, to: u64, term: u64, commit: u64) -> ClusterMessage {
    use prost::Message as _;
    use protos::wire::raftpb::{Message, MessageType};
    let mut message = Message {
        from,
        to,
        term,
        commit,
        ..Message::default()
    };
    message.set_type(MessageType::Heartbeat);
    ClusterMessage::Consensus {
        payload: message.encode_to_vec().into(),
        metadata: bytes::Bytes::new(),
    }
}

#[test]
fn channel_removed_from_all_nodes_starts_fresh() {
    let mut world = ordered();
    let terms: Vec<_> = [1, 2, 3].map(|id| world.core(id).status().term).to_vec();
    for _ in 0..3 {
        for id in [1, 2, 3] {
            world.remove(id);
        }
        for id in [1, 2, 3] {
            world.start(id).unwrap();
        }
        world.run();
        order_everywhere(&mut world, "anew");
        assert_eq!(world.names(1).len(), 3, "nothing of the former chain came back");
    }
    for (id, before) in [1, 2, 3].into_iter().zip(terms) {
        assert!(
            world.core(id).status().term > before,
            "a vote could be given twice"
        );
    }
}

#[test]
fn last_member_of_recreated_channel_drops_its_log() {
    let mut world = ordered();
    for id in [1, 2, 3] {
        world.remove(id);
    }
    // The third member reports that it has no blocks, but starts only after the others have made progress.
    world.start(3).unwrap();
    world.nodes.get_mut(&3).unwrap().removal_query = None;
    world.start(1).unwrap();
    world.start(2).unwrap();
    world.run();
    world.crash(3);
    let leader = world.elect();
    world.order_large(leader, "anew", 100);
    world.start(3).unwrap();
    world.tick(5);
    order_everywhere(&mut world, "and on");
    assert_eq!(world.names(3).len(), 4);
}

/// Two of three members removed the channel, so the third may have the only copy.
#[test]
fn a_majority_that_removed_the_channel_waits_for_the_blocks() {
    let mut world = ordered();
    world.crash(3);
    world.remove(1);
    world.remove(2);
    world.start(1).unwrap();
    world.start(2).unwrap();
    world.tick(5 * ELECTION);
    assert_eq!((world.leader(), world.names(1).len()), (None, 0));
    world.start(3).unwrap();
    world.tick(3);
    order_everywhere(&mut world, "after");
    assert_eq!(world.names(1).len(), 15);
}

#[test]
fn different_genesis_block_ignores_former_log() {
    let mut world = ordered();
    let other = World::running(&[1, 2, 3]);
    for id in [1, 2, 3] {
        world.remove(id);
        let node = world.nodes.get_mut(&id).unwrap();
        node.ledger = other.nodes[&id].ledger[..1].to_vec();
        node.ledger[0].0.header.get_or_insert_default().data_hash = vec![9; 32].into();
        world.start(id).unwrap();
    }
    world.run();
    order_everywhere(&mut world, "another");
    assert_eq!(world.names(1).len(), 3);
}

/// The node was removed and added again, so the genesis block assigns it a former id.
#[test]
fn log_of_later_id_is_kept_until_ledger_catches_up() {
    let mut world = ordered();
    let node = world.follower();
    let identity = |world: &World| world.nodes[&node].log.identity.clone().unwrap();
    let mut later = identity(&world);
    later.id = ConsenterId(7);
    world.remove(node);
    world.nodes.get_mut(&node).unwrap().log.identity = Some(later.clone());
    world.start(node).unwrap();
    world.run();
    assert_eq!(world.nodes[&node].ended, Some(Action::End(Ended::NotMember)));
    assert_eq!(identity(&world), later);
    assert!(world.nodes[&node].log.retired.is_some());
}

#[test]
fn lost_log_stays_lost_after_rejoin() {
    let mut world = ordered();
    let node = world.follower();
    world.remove(node);
    let identity = &mut world.nodes.get_mut(&node).unwrap().log.identity;
    identity.as_mut().unwrap().lost = Some(Loss::Incomplete("deleted".to_owned()));
    world.start(node).unwrap();
    world.run();
    let reason = "deleted".to_owned();
    let lost = Action::End(Ended::LostLog { reason });
    assert_eq!(world.nodes[&node].ended, Some(lost));
}

/// The retained log cannot record a fetch yet, so it would appear to have lost the entries of the fetched blocks.
#[test]
fn member_evicted_during_removal_check_leaves_without_fetching() {
    let mut world = ordered();
    let node = world.follower();
    world.cut_off(node);
    world.rejoin(node);
    for _ in 0..6_000 + 2 * ELECTION {
        world.step(node, Event::Tick);
    }
    assert_eq!(world.core(node).voting.status(), VotingStatus::CheckingIfRemoved);
    let newest = Event::NewestConfig {
        number: BlockNumber(20),
        lists_this_node: Ok(false),
    };
    world.step(node, newest);
    assert_eq!(world.nodes[&node].catch_up, None);
    assert_eq!(world.nodes[&node].ended, Some(Action::End(Ended::NotMember)));
}

#[test]
fn envelope_from_fabric_does_not_replace_the_retained_log() {
    let mut world = ordered();
    world.needs_save = true;
    let (leader, node) = (world.leader().unwrap(), world.follower());
    world.remove(node);
    let log = world.nodes[&node].log.clone();
    world.start(node).unwrap();
    let message = ClusterMessage::Submit {
        envelope: crate::testing::envelope("unmarked", 50),
        config_seq: ConfigSeq(0),
        mark: None,
    };
    let from = ConsenterId(leader);
    world.step(node, Event::Received { from, message });
    world.halt(node);
    while world.nodes[&node].ended.is_none() {
        world.step(node, Event::Tick);
    }
    assert_eq!(world.save(node), 0);
    if let Some(write) = world.core(node).last_write() {
        world.nodes.get_mut(&node).unwrap().log.apply(&write);
    }
    world.crash(node);
    world.start(node).unwrap();
    while world.sync(node) {}
    assert_eq!(world.nodes[&node].log, log);
}
