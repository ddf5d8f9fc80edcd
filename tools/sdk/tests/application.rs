//! `sdk::Client` against orderers that misbehave as told.

mod common;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use common::file;
use fakeorderer::{CHANNEL, FakeOrderer, Faults};
use futures_util::future::join_all;
use protos::SealedBlock;
use sdk::{Client, Error, Options, Start};
use tempfile::TempDir;

/// Short, since these tests wait for them.
const OPTIONS: Options = Options {
    connect: Duration::from_secs(5),
    silence: Duration::from_millis(300),
    settle: Duration::from_millis(300),
    patience: Duration::from_secs(20),
    in_flight_max: 100,
};

/// An address at which nobody listens.
fn nobody() -> SocketAddr {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap()
}

fn client(orderers: &[SocketAddr]) -> Client {
    client_with(orderers, OPTIONS)
}

fn client_with(orderers: &[SocketAddr], options: Options) -> Client {
    let folder = tempfile::tempdir().unwrap();
    Client::new(&file(folder.path(), orderers), options).unwrap()
}

/// The data of all transactions in the chain.
async fn ordered(orderer: &FakeOrderer, address: SocketAddr) -> Vec<Bytes> {
    let count: usize = orderer
        .blocks()
        .iter()
        .map(|block| block.decode().unwrap().data.map_or(0, |data| data.data.len()))
        .sum();
    let mut transactions = client(&[address]).follow(Start::Oldest).await.unwrap();
    let mut found = Vec::new();
    while found.len() < count {
        found.push(transactions.next().await.unwrap().unwrap().data);
    }
    found
}

#[tokio::test]
async fn a_receipt_names_the_place_at_which_followers_find_it() {
    let (_orderer, address) = FakeOrderer::start(Faults::default(), 3, None).await;
    let client = client(&[address]);
    let mut transactions = client.follow(Start::Next).await.unwrap();
    let receipt = client.submit("hello").await.unwrap();
    let transaction = transactions.next().await.unwrap().unwrap();
    assert_eq!((receipt.block, receipt.index), (3, 0));
    assert_eq!((transaction.block, transaction.index), (3, 0));
    assert_eq!(transaction.tx_id, receipt.tx_id);
    assert_eq!(transaction.data, "hello");
    assert_eq!(transaction.msp_id, "Org1MSP");
}

#[tokio::test]
async fn many_submissions_share_one_stream() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    // A late answer would be a reason for another stream.
    let options = Options {
        silence: OPTIONS.patience,
        ..OPTIONS
    };
    let client = client_with(&[address], options);
    let receipts = join_all((0..500).map(|number: u32| client.submit(number.to_string()))).await;
    let mut blocks: Vec<u64> = receipts
        .into_iter()
        .map(|receipt| receipt.unwrap().block)
        .collect();
    blocks.sort_unstable();
    assert_eq!(blocks, (1..=500).collect::<Vec<_>>());
    assert_eq!(*orderer.acknowledge.lock(), [Some("committed".to_owned())]);
}

#[tokio::test]
async fn the_next_orderer_stands_in_for_one_that_is_down() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    let client = client(&[nobody(), nobody(), address]);
    client.submit("one").await.unwrap();
    client.send("two").await.unwrap();
    assert_eq!(ordered(&orderer, address).await, ["one", "two"]);
}

#[tokio::test]
async fn without_any_orderer_the_reason_is_told_in_time() {
    let options = Options {
        patience: Duration::from_millis(500),
        ..OPTIONS
    };
    let client = client_with(&[nobody()], options);
    for outcome in [
        client.submit("a").await.map(drop),
        client.send("a").await.map(drop),
    ] {
        let error = outcome.unwrap_err();
        assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
        assert!(
            error.to_string().contains("cannot connect to 127.0.0.1:"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn what_broke_before_it_was_ordered_is_sent_again() {
    let faults = Faults {
        break_at: Some(0),
        ..Faults::default()
    };
    let (orderer, first) = FakeOrderer::start(faults, 1, None).await;
    let (_beside, second) = orderer.start_beside(Faults::default()).await;
    let receipt = client(&[first, second]).submit("hello").await.unwrap();
    assert_eq!(receipt.block, 1);
    assert_eq!(ordered(&orderer, second).await, ["hello"]);
}

#[tokio::test]
async fn what_broke_behind_its_order_is_found_and_not_sent_again() {
    let faults = Faults {
        break_behind: Some(0),
        ..Faults::default()
    };
    let (orderer, first) = FakeOrderer::start(faults, 1, None).await;
    let (_beside, second) = orderer.start_beside(Faults::default()).await;
    let client = client(&[first, second]);
    assert_eq!(client.submit("hello").await.unwrap().block, 1);
    assert_eq!(client.submit("again").await.unwrap().block, 2);
    assert_eq!(ordered(&orderer, second).await, ["hello", "again"]);
}

#[tokio::test]
async fn an_orderer_that_takes_and_never_answers_is_left() {
    let faults = Faults {
        silent_from: Some(0),
        ..Faults::default()
    };
    let (orderer, first) = FakeOrderer::start(faults, 1, None).await;
    let (_beside, second) = orderer.start_beside(Faults::default()).await;
    let client = client(&[first, second]);
    client.submit("hello").await.unwrap();
    assert_eq!(ordered(&orderer, second).await, ["hello"]);
}

#[tokio::test]
async fn what_an_orderer_may_have_kept_is_told_as_unknown_and_not_sent_again() {
    let faults = Faults {
        refuse_at: Some(0),
        refuse_with: Some((503, "outcome unknown: the node stopped first")),
        ..Faults::default()
    };
    let (orderer, first) = FakeOrderer::start(faults, 1, None).await;
    let (_beside, second) = orderer.start_beside(Faults::default()).await;
    let options = Options {
        patience: Duration::from_secs(1),
        ..OPTIONS
    };
    let client = client_with(&[first, second], options);
    let error = client.submit("hello").await.unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
    assert!(error.to_string().contains("the node stopped first"), "{error}");
    assert_eq!(orderer.blocks().len(), 1);
}

#[tokio::test]
async fn what_was_only_accepted_is_sent_once() {
    let faults = Faults {
        break_at: Some(1),
        ..Faults::default()
    };
    let (orderer, address) = FakeOrderer::start(faults, 1, None).await;
    let client = client(&[address]);
    client.send("one").await.unwrap();
    let error = client.send("two").await.unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
    assert_eq!(*orderer.acknowledge.lock(), [Some("accepted".to_owned())]);
    assert_eq!(ordered(&orderer, address).await, ["one"]);
}

#[tokio::test]
async fn a_refusal_is_told_and_hits_nobody_else() {
    let faults = Faults {
        refuse_at: Some(2),
        ..Faults::default()
    };
    let (orderer, address) = FakeOrderer::start(faults, 1, None).await;
    let client = client(&[address]);
    let outcomes = join_all((0..4).map(|number: u32| client.submit(number.to_string()))).await;
    let refused: Vec<_> = outcomes
        .iter()
        .filter_map(|outcome| outcome.as_ref().err())
        .collect();
    let [Error::Refused { status, reason }] = &refused[..] else {
        panic!("{refused:?}")
    };
    assert_eq!(
        (status.as_str(), reason.as_str()),
        ("FORBIDDEN", "permission denied")
    );
    assert_eq!(ordered(&orderer, address).await.len(), 3);
}

#[tokio::test]
async fn an_orderer_without_a_leader_is_passed_over() {
    let faults = Faults {
        refuse_at: Some(0),
        refuse_with: Some((503, "no Raft leader: as asked")),
        ..Faults::default()
    };
    let (orderer, first) = FakeOrderer::start(faults, 1, None).await;
    let (_beside, second) = orderer.start_beside(Faults::default()).await;
    client(&[first, second]).submit("hello").await.unwrap();
    assert_eq!(ordered(&orderer, second).await, ["hello"]);
}

/// Submits so many transactions, each a block of its own.
async fn submit(address: SocketAddr, count: u32) {
    let client = client(&[address]);
    for number in 0..count {
        client.submit(number.to_string()).await.unwrap();
    }
}

#[tokio::test]
async fn streams_that_break_leave_no_gap_and_repeat_nothing() {
    let faults = Faults {
        break_deliver_after: Some(2),
        ..Faults::default()
    };
    let (orderer, good) = FakeOrderer::start(Faults::default(), 1, None).await;
    let (_breaks, first) = orderer.start_beside(faults).await;
    let (_too, second) = orderer.start_beside(faults).await;
    submit(good, 9).await;
    let mut transactions = client(&[first, second]).follow(Start::Oldest).await.unwrap();
    for number in 0..9 {
        let transaction = transactions.next().await.unwrap().unwrap();
        assert_eq!(transaction.data, number.to_string());
    }
}

#[tokio::test]
async fn an_orderer_that_stalls_behind_the_others_is_left() {
    let (orderer, good) = FakeOrderer::start(Faults::default(), 1, None).await;
    let faults = Faults {
        height_max: Some(3),
        ..Faults::default()
    };
    let (_behind, behind) = orderer.start_beside(faults).await;
    submit(good, 5).await;
    let mut transactions = client(&[behind, good]).follow(Start::Oldest).await.unwrap();
    for number in 0..5 {
        let transaction = transactions.next().await.unwrap().unwrap();
        assert_eq!(transaction.data, number.to_string());
    }
}

#[tokio::test]
async fn without_consensus_the_existing_blocks_come_at_once_and_are_said_to_be_stale() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    submit(address, 2).await;
    orderer.is_idle.store(true, Ordering::SeqCst);
    let client = client(&[nobody(), address]);
    let mut transactions = client.follow(Start::Oldest).await.unwrap();
    for number in 0..2 {
        let next = tokio::time::timeout(OPTIONS.silence * 10, transactions.next()).await;
        let transaction = next.expect("no waiting").unwrap().unwrap();
        assert_eq!(transaction.data, number.to_string());
    }
    assert!(transactions.may_be_stale());
    assert_eq!(client.height().await.unwrap(), 3);
    // New blocks come as soon as the channel orders again.
    orderer.is_idle.store(false, Ordering::SeqCst);
    submit(address, 1).await;
    assert_eq!(transactions.next().await.unwrap().unwrap().data, "0");
    while transactions.may_be_stale() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn an_orderer_that_orders_is_preferred_to_one_that_lags() {
    let (orderer, good) = FakeOrderer::start(Faults::default(), 1, None).await;
    let faults = Faults {
        height_max: Some(2),
        ..Faults::default()
    };
    let (lagging, behind) = orderer.start_beside(faults).await;
    lagging.is_idle.store(true, Ordering::SeqCst);
    submit(good, 3).await;
    let client = client(&[behind, good]);
    assert_eq!(client.height().await.unwrap(), 4);
    // What the one that lags cannot do is no reason to follow it: the other one returns.
    orderer.is_idle.store(true, Ordering::SeqCst);
    let mut blocks = client.blocks(0).await.unwrap();
    for number in 0..4 {
        assert_eq!(blocks.next().await.unwrap().unwrap().number().0, number);
    }
    orderer.is_idle.store(false, Ordering::SeqCst);
    while blocks.may_be_stale() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(blocks.orderer().to_string(), good.to_string());
}

#[tokio::test]
async fn who_waits_for_blocks_without_consensus_is_told_so() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    orderer.is_idle.store(true, Ordering::SeqCst);
    let options = Options {
        patience: Duration::from_millis(500),
        ..OPTIONS
    };
    let mut blocks = client_with(&[address], options).blocks(0).await.unwrap();
    assert_eq!(blocks.next().await.unwrap().unwrap().number().0, 0);
    for _ in 0..2 {
        let error = blocks.next().await.unwrap_err();
        assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    }
    orderer.append(vec![]);
    assert_eq!(blocks.next().await.unwrap().unwrap().number().0, 1);
}

/// What is not in the blocks of such an orderer may be in a block all the same.
#[tokio::test]
async fn where_a_missing_transaction_matters_only_orderers_that_order_are_read() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    orderer.is_idle.store(true, Ordering::SeqCst);
    let options = Options {
        patience: Duration::from_millis(500),
        ..OPTIONS
    };
    let client = client_with(&[address], options);
    let strict = client.clone().without_stale_reads();
    for outcome in [
        client.submit("a").await.map(drop),
        strict.height().await.map(drop),
        strict.follow(Start::Next).await.map(drop),
    ] {
        let error = outcome.unwrap_err();
        assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    }
}

#[tokio::test]
async fn giving_up_waiting_loses_nothing() {
    let (_orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    let mut transactions = client(&[address]).follow(Start::Oldest).await.unwrap();
    for _ in 0..20 {
        let waited = tokio::time::timeout(Duration::from_millis(1), transactions.next()).await;
        assert!(waited.is_err(), "nothing was submitted yet: {waited:?}");
    }
    submit(address, 2).await;
    assert_eq!(transactions.next().await.unwrap().unwrap().data, "0");
    assert_eq!(transactions.next().await.unwrap().unwrap().data, "1");
}

#[tokio::test]
async fn a_cursor_goes_on_in_the_middle_of_a_block() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    let folder = tempfile::tempdir().unwrap();
    let signer = file(folder.path(), &[address]).signer().unwrap();
    let entries = ["a", "b", "c"].map(|data| signer.transaction(data.into()).bytes);
    orderer.append(entries.to_vec());
    let path = folder.path().join("seen.cursor");
    let mut seen = Vec::new();
    for _ in 0..3 {
        let start = Start::from_cursor(&path).unwrap();
        let mut transactions = client(&[address]).follow(start).await.unwrap();
        seen.push(transactions.next().await.unwrap().unwrap().data);
        transactions.save_cursor().unwrap();
    }
    assert_eq!(seen, ["a", "b", "c"]);
}

#[tokio::test]
async fn a_cursor_is_not_taken_to_another_chain() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("seen.cursor");
    let (_one, first) = FakeOrderer::start(Faults::default(), 1, None).await;
    let (_other, second) = FakeOrderer::start(Faults::default(), 1, None).await;
    submit(first, 1).await;
    submit(second, 1).await;
    let start = || Start::from_cursor(&path).unwrap();
    let mut transactions = client(&[first]).follow(start()).await.unwrap();
    transactions.next().await.unwrap();
    transactions.save_cursor().unwrap();
    let mut transactions = client(&[second]).follow(start()).await.unwrap();
    for _ in 0..2 {
        let error = transactions.next().await.unwrap_err();
        assert!(matches!(error, Error::Untrusted { .. }), "{error:?}");
    }
}

#[tokio::test]
async fn a_cursor_is_saved_only_where_one_was_given() {
    let (_orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    let mut transactions = client(&[address]).follow(Start::Next).await.unwrap();
    let error = transactions.save_cursor().unwrap_err().to_string();
    assert!(error.contains("Start::from_cursor"), "{error}");
}

/// A signed chain that reference orderers made; of its blocks some change the config.
fn signed_chain() -> Vec<SealedBlock> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ecdsa/chain/raft-three");
    let read = |number: u32| std::fs::read(folder.join(format!("o1-{number:03}.block"))).ok();
    let blocks = (0..).map_while(read);
    blocks
        .map(|bytes| SealedBlock::from_bytes(bytes.into()).unwrap())
        .collect()
}

/// A client that trusts `genesis`.
fn verifying(folder: &TempDir, genesis: &SealedBlock, orderers: &[SocketAddr]) -> Client {
    let path: PathBuf = folder.path().join("genesis.block");
    std::fs::write(&path, genesis.bytes()).unwrap();
    let mut file = file(folder.path(), orderers);
    file.genesis = Some(path);
    let bundle = configtx::Bundle::from_block(&signed_chain()[0].decode().unwrap()).unwrap();
    file.channel = bundle.channel_id().to_string();
    Client::new(&file, OPTIONS).unwrap()
}

/// An orderer of the signed chain's channel that has these blocks.
async fn with_blocks(blocks: Vec<SealedBlock>) -> SocketAddr {
    let bundle = configtx::Bundle::from_block(&signed_chain()[0].decode().unwrap()).unwrap();
    let channel = bundle.channel_id().to_string();
    FakeOrderer::start_with_blocks(Faults::default(), &channel, blocks)
        .await
        .1
}

/// The same block without its signatures.
fn unsigned(block: &SealedBlock) -> SealedBlock {
    let mut block = block.decode().unwrap();
    block.metadata.as_mut().unwrap().metadata[0] = Bytes::new();
    SealedBlock::seal(&block).unwrap()
}

#[tokio::test]
async fn a_signed_chain_is_followed_from_each_of_its_blocks() {
    let chain = signed_chain();
    let address = with_blocks(chain.clone()).await;
    for first in 0..chain.len() as u64 {
        let folder = tempfile::tempdir().unwrap();
        let client = verifying(&folder, &chain[0], &[address]);
        let mut blocks = client.blocks(first).await.unwrap();
        let block = blocks.next().await.unwrap().unwrap();
        assert_eq!(block, chain[usize::try_from(first).unwrap()]);
    }
}

#[tokio::test]
async fn a_block_that_does_not_verify_is_taken_from_another_orderer() {
    let chain = signed_chain();
    let mut changed = chain.clone();
    changed[2] = unsigned(&chain[2]);
    let (bad, good) = (with_blocks(changed).await, with_blocks(chain.clone()).await);
    for (orderers, is_good) in [(vec![bad, good], true), (vec![bad], false)] {
        let folder = tempfile::tempdir().unwrap();
        let client = verifying(&folder, &chain[0], &orderers);
        let mut blocks = client.blocks(0).await.unwrap();
        for expected in &chain[..2] {
            assert_eq!(blocks.next().await.unwrap().unwrap(), *expected);
        }
        match blocks.next().await {
            Ok(block) => assert!(is_good && block.as_ref() == Some(&chain[2])),
            Err(error) => assert!(!is_good && matches!(error, Error::Untrusted { .. }), "{error}"),
        }
    }
}

#[tokio::test]
async fn another_genesis_block_is_another_chain() {
    let chain = signed_chain();
    let address = with_blocks(chain.clone()).await;
    let mut other = chain[0].decode().unwrap();
    other.header.as_mut().unwrap().previous_hash = Bytes::from_static(b"other");
    let other = SealedBlock::seal(&other).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let client = verifying(&folder, &other, &[address]);
    let outcome = match client.follow(Start::Oldest).await {
        Ok(mut transactions) => transactions.next().await.map(drop),
        Err(error) => Err(error),
    };
    let error = outcome.unwrap_err();
    assert!(matches!(error, Error::Untrusted { .. }), "{error:?}");
}
