//! Tests of forks caused by restoring a member from an undetected old copy.

use std::collections::BTreeSet;

use super::*;

/// Creates a fork. Two of the three members order `blocks` different blocks, and then the third member returns with the
/// history that it had committed together with one of them. Returns the third member and the leader of the other two.
fn forked(blocks: usize) -> (World, u64, u64) {
    let mut world = World::running(&[1, 2, 3]);
    let first = world.leader().unwrap();
    world.order_large(first, "shared", 10);
    world.tick(1);
    let copied = world.follower();
    let away = 6 - first - copied;
    let (log, ledger) = (
        world.nodes[&copied].log.clone(),
        world.nodes[&copied].ledger.clone(),
    );
    world.crash(away);
    for name in ["a", "b", "c", "d"] {
        world.order_large(first, name, 10);
    }
    world.tick(1);
    world.crash(first);
    world.crash(copied);
    let node = world.nodes.get_mut(&copied).unwrap();
    (node.log, node.ledger) = (log, ledger);
    world.start(copied).unwrap();
    world.start(away).unwrap();
    let leader = world.elect();
    for count in 0..blocks {
        world.order_large(leader, &format!("other {count}"), 10);
    }
    world.start(first).unwrap();
    (world, first, leader)
}

#[test]
fn both_sides_of_fork_request_ledger_comparison() {
    for blocks in [0, 1, 2, 10] {
        let (mut world, back, leader) = forked(blocks);
        world.tick(3);
        assert_eq!(world.nodes[&back].compared, [leader], "after {blocks}");
        assert_eq!(world.nodes[&leader].compared, [back], "after {blocks}");
        world.tick(3 * ELECTION);
        assert_eq!(world.nodes[&leader].compared.len(), 1, "not at each message");
        world.tick(3 * ELECTION);
        assert!(world.nodes[&leader].compared.len() > 1, "as long as it lasts");
    }
}

/// Both histories used the same terms.
#[test]
fn non_consecutive_leader_block_raises_fork_suspicion() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    world.order_large(leader, "shared", 10);
    world.tick(1);
    let follower = world.follower();
    let node = &world.core(follower).node;
    let last = node.window().position(node.last_index()).unwrap();
    let data = vec![bytes::Bytes::from_static(b"other")];
    let block = protos::block::next(BlockNumber(last.number + 2), &[7; 32], data);
    let entry = protos::wire::raftpb::Entry {
        term: last.term,
        index: last.index + 1,
        data: Some(prost::Message::encode_to_vec(&block).into()),
        ..Default::default()
    };
    let append = protos::wire::raftpb::Message {
        r#type: 3,
        to: follower,
        from: leader,
        term: node.term(),
        log_term: last.term,
        index: last.index,
        entries: vec![entry],
        ..Default::default()
    };
    let message = ClusterMessage::Consensus {
        payload: prost::Message::encode_to_vec(&append).into(),
        metadata: bytes::Bytes::new(),
    };
    let from = ConsenterId(leader);
    world.step(follower, Event::Received { from, message });
    assert_eq!(world.nodes[&follower].compared, [leader]);
}

/// The member that detected the fork first has stopped.
#[test]
fn without_a_leader_each_other_ledger_is_compared_in_turn() {
    let mut world = World::running(&[1, 2, 3]);
    world.crash(2);
    world.crash(3);
    world.tick(20 * ELECTION);
    let compared: BTreeSet<_> = world.nodes[&1].compared.iter().copied().collect();
    assert_eq!(compared, BTreeSet::from([2, 3]));
    assert!(world.nodes[&1].compared.len() <= 5, "not at each tick");
}

#[test]
fn returning_member_with_common_history_is_not_suspected() {
    let mut world = World::running(&[1, 2, 3]);
    let first = world.leader().unwrap();
    world.order_large(first, "shared", 10);
    world.crash(first);
    let leader = world.elect();
    world.order_large(leader, "more", 10);
    world.start(first).unwrap();
    world.tick(2 * ELECTION);
    assert!(world.nodes.values().all(|node| node.compared.is_empty()));
    world.assert_no_fork();
}
