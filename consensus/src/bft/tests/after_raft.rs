//! Members whose channel was one of raft until now.

use bytes::Bytes;
use prost::Message as _;
use protos::{BlockNumber, ChannelId, ConsenterId};

use super::world::{World, normal};
use super::{assert_exactly_once, height, names, submit};
use crate::bft::testing::raft_config;
use crate::chain::Submission;
use crate::testing::chains::{open_log, until};
use crate::wal::{
    EntryKind, EnvelopeState, HardState, Identity, LogEntry, LogWrite, SavedEnvelope, SavedEnvelopes,
    Wal as _,
};

/// What a raft chain has left when it ended: its log, and an envelope that is in no block.
fn raft_log(name: &str, newest: &[u8]) -> LogWrite {
    let entry = |index, data: Bytes| LogEntry {
        index,
        term: 2,
        kind: EntryKind::Normal,
        data,
    };
    let Submission {
        envelope,
        kind,
        config_seq,
    } = normal(name);
    let left = SavedEnvelope {
        envelope,
        kind,
        config_seq,
        number: Some(3),
        forwarded_at: Some(BlockNumber(0)),
        state: EnvelopeState::Pending,
    };
    LogWrite {
        identity: Some(Identity {
            id: ConsenterId(9), // another one than with BFT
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
        saved: Some(Box::new(SavedEnvelopes {
            term: 2,
            numbers: 3,
            forwarded: 1,
            envelopes: vec![left],
            ..SavedEnvelopes::default()
        })),
        ..LogWrite::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_a_former_raft_channel_vote_at_once_and_order_what_its_chain_has_left() {
    let world = World::new(4);
    let channel = ChannelId::parse("testchannel").unwrap();
    for id in world.ids() {
        let newest = raft_config(&world.ledger(id)[0]);
        let write = raft_log(&format!("left {id}"), &newest.encode_to_vec());
        let log = open_log(&world.folder(id));
        log.write(&[(channel.clone(), write)]).unwrap();
        world.append(id, newest);
    }
    world.ids().for_each(|id| world.start(id));
    let outcomes = submit(&world, 2, names("a", 20)).await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    // The block of raft, these, and one that each member had.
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
            saved: None,
            ..raft_log("unused", &newest.encode_to_vec())
        };
        let log = open_log(&world.folder(id));
        log.write(&[(channel.clone(), write)]).unwrap();
    };
    for id in world.ids() {
        write_raft_log(id);
        world.append(id, newest.clone());
    }
    // Without 3, each block has a signature of 4.
    for id in [1, 2, 4] {
        world.start(id);
    }
    submit(&world, 1, vec!["a".to_owned()]).await;
    world.converge(&[1, 2, 4], 3).await;

    // Its log is as it was before the migration, as after a cut, or from a snapshot of the log's disk.
    world.stop(4).await;
    std::fs::remove_dir_all(world.folder(4)).unwrap();
    write_raft_log(4);
    world.start(4);
    let cluster = until("its status", || world.chain(4).status().cluster).await;
    assert!(
        cluster.trouble.is_some(),
        "4 votes at once, although its log lacks its votes"
    );
}
