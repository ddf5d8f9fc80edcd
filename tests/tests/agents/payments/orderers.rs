//! Byzantine orderers.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use fakeorderer::{FakeOrderer, Faults};
use protos::{SealedBlock, block};
use sdk::connection_file::OrdererAddresses;
use sdk::{Client, ConnectionFile, Options};
use services::modules::Rules;
use services::replica::{Position, Replica};
use services::store::Store;
use services::tasks::TaskGroup;

use super::*;

fn connection(members: &Members) -> ConnectionFile {
    ConnectionFile::read(&members.settings("south").connection).expect("a connection file")
}

/// The blocks that the node has signed.
async fn blocks(members: &Members, count: u64) -> Vec<SealedBlock> {
    let client = Client::new(&connection(members), Options::default()).expect("a client");
    let mut following = in_time(client.blocks(0)).await.expect("blocks");
    let mut blocks = Vec::new();
    while (blocks.len() as u64) < count {
        let next = in_time(following.next()).await.expect("a block");
        blocks.push(next.expect("one more block"));
    }
    blocks
}

/// Returns a copy of the chain with one message duplicated and the following blocks relinked. Only the signatures are
/// invalid.
fn forge(blocks: &[SealedBlock], at: usize) -> Vec<SealedBlock> {
    let mut forged = blocks[..at].to_vec();
    for (number, block) in blocks.iter().enumerate().skip(at) {
        let mut block = block.decode().expect("a block");
        let mut entries = block.data.take().expect("data").data;
        if number == at {
            entries.push(entries[0].clone());
        }
        let previous = &forged[number - 1];
        let next = block::next(previous.number().next(), previous.hash(), entries);
        (block.header, block.data) = (next.header, next.data);
        forged.push(SealedBlock::seal(&block).expect("a block"));
    }
    forged
}

/// Starts a fake orderer with these blocks, without TLS.
async fn orderer(members: &Members, blocks: Vec<SealedBlock>) -> SocketAddr {
    let channel = connection(members).channel;
    FakeOrderer::start_with_blocks(Faults::default(), &channel, blocks)
        .await
        .1
}

/// Starts a new replica of the channel's state that reads from these orderers.
fn follow(members: &Members, orderers: &[SocketAddr], folder: &Path, tasks: &TaskGroup) -> Replica {
    let listed = |address: &SocketAddr| OrdererAddresses {
        address: address.to_string(),
        ..OrdererAddresses::default()
    };
    let file = ConnectionFile {
        tls: None,
        orderers: orderers.iter().map(listed).collect(),
        ..connection(members)
    };
    let options = Options {
        silence: Duration::from_millis(300),
        ..Options::default()
    };
    let client = Client::new(&file, options).expect("a client");
    let genesis = std::fs::read(file.genesis.expect("a genesis block")).expect("a genesis block");
    let genesis = SealedBlock::from_bytes(genesis.into()).expect("a block");
    let store = Store::open(&folder.join("state.redb")).expect("a store");
    Replica::start(None, client, &genesis, Rules::default(), store, tasks).expect("a replica")
}

async fn wait_for(replica: &Replica, holds: impl FnMut(&Position) -> bool) {
    let mut position = replica.position();
    let held = in_time(position.wait_for(holds)).await.is_ok();
    assert!(held, "the replica has ended");
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_block_is_rejected_and_fetched_elsewhere() {
    let (members, bank, north) = channel(&["bank"]).await;
    for amount in 1..=5 {
        let transfer = in_time(north.transfer(bank.account(), EURO, amount, "")).await;
        assert_eq!(transfer.expect("the request should get a response"), Code::Ok);
    }
    // Copies of the last transfer may follow it, because a message is resent until its block is seen.
    let bookings = north
        .statement(north.account(), 0, i64::MAX)
        .expect("a statement");
    let last = bookings.last().expect("a booking").block;
    // A transfer can return before the replica has published the position after its block.
    wait_for(north.replica(), |position| position.height > last).await;
    let height = north.replica().position().borrow().height;
    let blocks = blocks(&members, height).await;
    let at = usize::try_from(last - 1).expect("a small number");
    let forged = orderer(&members, forge(&blocks, at)).await;
    let right = orderer(&members, blocks).await;
    let folders = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
    let tasks = TaskGroup::default();

    let misled = follow(&members, &[forged], folders[0].path(), &tasks);
    let is_stopped = |position: &Position| position.height == at as u64 && position.trouble.is_some();
    wait_for(&misled, is_stopped).await;
    let led = follow(&members, &[forged, right], folders[1].path(), &tasks);
    wait_for(&led, |position| position.height == height).await;
    let has = |replica: &Replica| {
        let read = replica.read(|state| services::modules::asset::balance(state, north.account(), EURO));
        read.expect("the state should be readable")
    };
    assert_eq!(has(&led), 1000 - 15);
    assert!(has(&misled) > 1000 - 15, "it has stopped before");
    tasks.end().await;
}

/// A node restored from an older copy of its disk signs a different block with a block number that the agents have
/// already seen.
#[tokio::test(flavor = "multi_thread")]
async fn conflicting_block_raises_alarm_and_changes_nothing() {
    let (mut members, bank, north) = channel(&["bank"]).await;
    let (data, copy) = (
        members.node.folder().join("data"),
        members.node.folder().join("copy"),
    );
    members.node.kill();
    let copied = Command::new("cp").arg("-a").args([&data, &copy]).status();
    assert!(copied.expect("cp starts").success());
    members.node.start();
    let transfer = in_time(north.transfer(bank.account(), EURO, 1, "")).await;
    assert_eq!(transfer.expect("the request should get a response"), Code::Ok);
    // The transfer was resent until its block was seen. This envelope is ordered after all copies of the transfer.
    let client = Client::new(&connection(&members), Options::default()).expect("a client");
    in_time(client.submit("the last one")).await.expect("a receipt");
    in_time(north.replica().catch_up(&client)).await;
    let height = north.replica().position().borrow().height;

    members.node.kill();
    std::fs::remove_dir_all(&data).expect("removed");
    std::fs::rename(&copy, &data).expect("the old copy should be restored");
    members.node.start();
    let client = Client::new(&connection(&members), Options::default()).expect("a client");
    while in_time(client.height()).await.expect("a height") <= height {
        in_time(client.submit("something else")).await.expect("a receipt");
    }
    wait_for(north.replica(), |position| {
        let last_error = position.trouble.as_deref().unwrap_or_default();
        last_error.contains("the orderers have a different chain")
    })
    .await;
    assert_eq!(north.replica().position().borrow().height, height);
    assert_eq!(balance(&north), 999);
}
