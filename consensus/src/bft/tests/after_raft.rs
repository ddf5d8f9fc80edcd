//! Members of a channel that has just migrated from Raft.

use bytes::Bytes;
use prost::Message as _;
use protos::{ChannelId, ConsenterId};

use super::world::{World, normal};
use super::{assert_exactly_once, height, names, submit};
use crate::bft::testing::raft_config;
use crate::testing::chains::{open_log, until};
use crate::testing::saving;
use crate::wal::{EntryKind, HardState, Identity, LogEntry, LogWrite, Wal as _};

/// The state that a stopped Raft chain leaves: its log, and one pending envelope.
fn raft_log(name: &str, newest: &[u8]) -> LogWrite {
    let entry = |index, data: Bytes| LogEntry {
        index,
        term: 2,
        kind: EntryKind::Normal,
        data,
    };
    LogWrite {
        identity: Some(Identity {
            id: ConsenterId(9), // differs from the BFT id
            lost: None,
            votes_from: 0,
            pulled: 0,
        }),
        hard_state: Some(HardState {
            term: 2,
            vote: 9,
            commit: 2,
        }),
        entries: vec![entry(1, Bytes::new()), entry(2, newest.to_vec().into())],
        ..saving(&normal(name))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn migrated_members_vote_immediately_and_order_saved_envelopes() {
    let world = World::new(4);
    let channel = ChannelId::parse("testchannel").unwrap();
    for id in world.ids() {
        let newest = raft_config(&world.ledger(id)[0]);
        // raft-engine caches each thread's last read by its position and size, so the logs must differ in size.
        let write = raft_log(
            &format!("left {}", 10_u64.pow(id.try_into().unwrap())),
            &newest.encode_to_vec(),
        );
        let log = open_log(&world.folder(id));
        log.write(&[(channel.clone(), write)]).unwrap();
        world.append(id, newest);
    }
    world.ids().for_each(|id| world.start(id));
    let outcomes = submit(&world, 2, names("a", 20)).await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    // The Raft block, the new envelopes, and one saved envelope per member.
    let expected = 1 + 20 + 4;
    until("the envelopes of before", || {
        (world.blocks(3).iter().flatten().count() >= expected).then_some(())
    })
    .await;
    assert_exactly_once(&world.blocks(3), expected);

    for id in world.ids() {
        world.stop(id).await;
    }
    world.ids().for_each(|id| world.start(id));
    let outcomes = submit(&world, 1, names("b", 20)).await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    let height = height(&world, 1);
    world.converge(&[1, 2, 3, 4], height).await;
    assert_exactly_once(&world.blocks(1), expected + 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_raft_log_prevents_voting_after_migration() {
    let world = World::new(4);
    let channel = ChannelId::parse("testchannel").unwrap();
    let newest = raft_config(&world.ledger(1)[0]);
    let write_raft_log = |id| {
        let write = LogWrite {
            save: None,
            ..raft_log("unused", &newest.encode_to_vec())
        };
        let log = open_log(&world.folder(id));
        log.write(&[(channel.clone(), write)]).unwrap();
    };
    for id in world.ids() {
        write_raft_log(id);
        world.append(id, newest.clone());
    }
    // With member 3 stopped, every block is signed by member 4.
    for id in [1, 2, 4] {
        world.start(id);
    }
    submit(&world, 1, vec!["a".to_owned()]).await;
    world.converge(&[1, 2, 4], 3).await;

    // Reset the member's log to its state before the migration, as after a truncation or a restore from a disk
    // snapshot.
    world.stop(4).await;
    std::fs::remove_dir_all(world.folder(4)).unwrap();
    write_raft_log(4);
    world.start(4);
    let cluster = until("its status", || world.chain(4).status().cluster).await;
    assert!(
        cluster
            .trouble
            .is_some_and(|problem| problem.contains("accept-copy")),
        "4 votes immediately, although its log lacks its votes"
    );
}
