//! Tests `sdk::Client` against orderers with injected faults.

mod common;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use common::file;
use fakeorderer::{FakeOrderer, Faults};
use futures_util::future::join_all;
use protos::SealedBlock;
use sdk::{Client, Error, Options, Start};
use tempfile::TempDir;

/// Short timeouts, because these tests wait for them to expire.
const OPTIONS: Options = Options {
    connect: Duration::from_secs(5),
    silence: Duration::from_millis(300),
    settle: Duration::from_millis(300),
    patience: Duration::from_secs(20),
    in_flight_max: 100,
};

/// Returns an address without a listener.
fn unused_address() -> SocketAddr {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap()
}

fn client(orderers: &[SocketAddr]) -> Client {
    client_with(orderers, OPTIONS)
}

/// Returns a client that does not treat a late response as a broken stream.
fn client_without_silence_timeout(orderers: &[SocketAddr]) -> Client {
    let options = Options {
        silence: OPTIONS.patience,
        ..OPTIONS
    };
    client_with(orderers, options)
}

fn client_with(orderers: &[SocketAddr], options: Options) -> Client {
    let folder = tempfile::tempdir().unwrap();
    Client::new(&file(folder.path(), orderers), options).unwrap()
}

/// Returns the data of all transactions in the chain.
async fn ordered(orderer: &FakeOrderer, address: SocketAddr) -> Vec<Bytes> {
    let count: usize = orderer
        .blocks()
        .iter()
        .map(|block| block.decode().unwrap().data.map_or(0, |data| data.data.len()))
        .sum();
    let mut transactions = client(&[address])
        .follow(Start::Oldest)
        .await
        .unwrap()
        .keep_repeats();
    let mut found = Vec::new();
    while found.len() < count {
        found.push(transactions.next().await.unwrap().unwrap().data);
    }
    found
}

#[tokio::test]
async fn receipt_position_matches_followed_transaction() {
    let (_orderer, address) = FakeOrderer::start(Faults::default(), 3, None).await;
    let client = client(&[address]);
    let mut transactions = client.follow(Start::Next).await.unwrap();
    let receipt = client.submit("hello").await.unwrap();
    let transaction = transactions.next().await.unwrap().unwrap();
    assert_eq!((receipt.block, receipt.index), (3, 0));
    assert_eq!((transaction.block, transaction.index), (3, 0));
    assert_eq!(transaction.tx_id, receipt.tx_id);
    assert_eq!(transaction.data, "hello");
    assert_eq!(transaction.msp_id, "", "no config validates the signer");
}

#[tokio::test]
async fn each_way_to_submit_puts_the_height_into_the_nonce() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 3, None).await;
    let client = || client_without_silence_timeout(&[address]);
    client().submit("a").await.unwrap();
    client().submit("b").await.unwrap();
    let saved = client().prepare("c").await.unwrap().to_bytes();
    let has_height = |bytes: &[u8], height: u64| {
        let prefix = [b"OTN1", &height.to_be_bytes()[..]].concat();
        bytes.windows(prefix.len()).any(|part| part == prefix)
    };
    assert!(has_height(&saved, 5));
    client().send("d").await.unwrap();
    assert_eq!(ordered(&orderer, address).await, ["a", "b", "d"]);
    for block in &orderer.blocks()[3..] {
        assert!(has_height(block.bytes(), block.number().0));
    }
}

#[tokio::test]
async fn many_submissions_share_one_stream() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    // A late response would cause another stream to be opened.
    let client = client_without_silence_timeout(&[address]);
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
async fn client_fails_over_when_orderer_is_down() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    let client = client(&[unused_address(), unused_address(), address]);
    client.submit("one").await.unwrap();
    client.send("two").await.unwrap();
    assert_eq!(ordered(&orderer, address).await, ["one", "two"]);
}

#[tokio::test]
async fn all_orderers_down_reports_reason_in_time() {
    let options = Options {
        patience: Duration::from_millis(500),
        ..OPTIONS
    };
    let client = client_with(&[unused_address()], options);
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
async fn plain_envelope_is_not_resent_after_a_break() {
    let faults = Faults {
        break_at: Some(0),
        ..Faults::default()
    };
    let (orderer, first) = FakeOrderer::start(faults, 1, None).await;
    let (_replica, second) = orderer.start_replica(Faults::default()).await;
    let error = client(&[first, second]).submit("hello").await.unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
    assert_eq!(orderer.blocks().len(), 1);
}

#[tokio::test]
async fn envelope_is_not_resent_after_break_following_ordering() {
    let faults = Faults {
        break_behind: Some(0),
        ..Faults::default()
    };
    let (orderer, first) = FakeOrderer::start(faults, 1, None).await;
    let (_replica, second) = orderer.start_replica(Faults::default()).await;
    let options = Options {
        settle: OPTIONS.patience,
        ..OPTIONS
    };
    let client = client_with(&[first, second], options);
    assert_eq!(client.submit("hello").await.unwrap().block, 1);
    assert_eq!(client.submit("again").await.unwrap().block, 2);
    assert_eq!(ordered(&orderer, second).await, ["hello", "again"]);
}

#[tokio::test]
async fn client_fails_over_from_silent_orderer() {
    let faults = Faults {
        silent_from: Some(0),
        ..Faults::default()
    };
    let (orderer, first) = FakeOrderer::start(faults, 1, None).await;
    let (_replica, second) = orderer.start_replica(Faults::default()).await;
    let client = client(&[first, second]);
    assert!(matches!(client.submit("lost").await, Err(Error::Unknown { .. })));
    client.submit("hello").await.unwrap();
    assert_eq!(ordered(&orderer, second).await, ["hello"]);
}

#[tokio::test]
async fn unknown_outcome_is_reported_without_resending() {
    let faults = Faults {
        refuse_at: Some(0),
        refuse_with: Some((503, "outcome unknown: the node stopped first")),
        ..Faults::default()
    };
    let (orderer, first) = FakeOrderer::start(faults, 1, None).await;
    let (_replica, second) = orderer.start_replica(Faults::default()).await;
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
async fn send_without_receipt_never_resends() {
    let faults = Faults {
        break_at: Some(1),
        ..Faults::default()
    };
    let (orderer, address) = FakeOrderer::start(faults, 1, None).await;
    let client = client_without_silence_timeout(&[address]);
    client.send("one").await.unwrap();
    let error = client.send("two").await.unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
    assert_eq!(*orderer.acknowledge.lock(), [Some("accepted".to_owned())]);
    assert_eq!(ordered(&orderer, address).await, ["one"]);
}

#[tokio::test]
async fn rejection_affects_only_its_own_submission() {
    let faults = Faults {
        refuse_at: Some(2),
        ..Faults::default()
    };
    let (orderer, address) = FakeOrderer::start(faults, 1, None).await;
    let client = client_without_silence_timeout(&[address]);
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
async fn leaderless_orderer_is_skipped() {
    let faults = Faults {
        refuse_at: Some(0),
        refuse_with: Some((503, "no Raft leader: as asked")),
        ..Faults::default()
    };
    let (orderer, first) = FakeOrderer::start(faults, 1, None).await;
    let (_replica, second) = orderer.start_replica(Faults::default()).await;
    client(&[first, second]).submit("hello").await.unwrap();
    assert_eq!(ordered(&orderer, second).await, ["hello"]);
}

#[tokio::test]
async fn repeats_are_kept_only_on_request() {
    let faults = Faults {
        duplicate: Some(0),
        ..Faults::default()
    };
    let (orderer, address) = FakeOrderer::start(faults, 1, None).await;
    submit(address, 2).await;
    assert_eq!(ordered(&orderer, address).await, ["0", "0", "1"]);
    let mut transactions = client(&[address]).follow(Start::Oldest).await.unwrap();
    for block in [1, 3] {
        assert_eq!(transactions.next().await.unwrap().unwrap().block, block);
    }
}

/// Orders "0" to "59", the repeats of "0" and "30", and "new". Returns the position of "59", which `cursor` also has.
async fn with_repeats(orderer: &FakeOrderer, address: SocketAddr, cursor: &Path) -> String {
    let folder = tempfile::tempdir().unwrap();
    let signer = file(folder.path(), &[address]).signer().unwrap();
    let sign = |data: String| signer.transaction(data.into()).bytes;
    let mut entries: Vec<_> = (0..60).map(|number| sign(number.to_string())).collect();
    entries.extend([entries[0].clone(), entries[30].clone(), sign("new".to_owned())]);
    for entry in entries {
        orderer.append(vec![entry]);
    }
    let start = Start::from_cursor(cursor).unwrap();
    let mut transactions = client_without_silence_timeout(&[address])
        .follow(start)
        .await
        .unwrap();
    for _ in 0..60 {
        transactions.next().await.unwrap();
    }
    transactions.save_cursor().unwrap();
    transactions.position().unwrap()
}

#[tokio::test]
async fn repeats_are_dropped_after_a_position_or_a_cursor_without_its_window() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    let folder = tempfile::tempdir().unwrap();
    let cursor = folder.path().join("cursor");
    let position = with_repeats(&orderer, address, &cursor).await;
    std::fs::remove_file(folder.path().join("cursor.seen")).unwrap();
    for start in [Start::after(&position), Start::from_cursor(&cursor)] {
        let mut transactions = client_without_silence_timeout(&[address])
            .follow(start.unwrap())
            .await
            .unwrap();
        let next = loop {
            // A cancelled call must not restart the reading.
            if let Ok(next) = tokio::time::timeout(Duration::from_millis(1), transactions.next()).await {
                break next;
            }
        };
        assert_eq!(next.unwrap().unwrap().data, "new");
    }
}

#[tokio::test]
async fn only_a_cursor_remembers_pruned_transactions() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    let folder = tempfile::tempdir().unwrap();
    let cursor = folder.path().join("cursor");
    let position = with_repeats(&orderer, address, &cursor).await;
    let faults = Faults {
        pruned_below: Some(31),
        ..Faults::default()
    };
    let (_replica, pruned) = orderer.start_replica(faults).await;
    let orderers = [pruned, unused_address()];
    let (data, _) = first_from(&orderers, Start::from_cursor(&cursor).unwrap())
        .await
        .unwrap();
    assert_eq!(data, "new");
    let start = Start::after(&position).unwrap();
    let mut transactions = client_without_silence_timeout(&orderers)
        .follow(start)
        .await
        .unwrap();
    for data in ["0", "new"] {
        assert_eq!(transactions.next().await.unwrap().unwrap().data, data);
    }
}

/// Submits `count` transactions, each in its own block.
async fn submit(address: SocketAddr, count: u32) {
    let client = client_without_silence_timeout(&[address]);
    for number in 0..count {
        client.submit(number.to_string()).await.unwrap();
    }
}

#[tokio::test]
async fn broken_streams_cause_no_gaps_or_duplicates() {
    let faults = Faults {
        break_deliver_after: Some(2),
        ..Faults::default()
    };
    let (orderer, good) = FakeOrderer::start(Faults::default(), 1, None).await;
    let (_breaks, first) = orderer.start_replica(faults).await;
    let (_too, second) = orderer.start_replica(faults).await;
    submit(good, 9).await;
    let mut transactions = client(&[first, second]).follow(Start::Oldest).await.unwrap();
    for number in 0..9 {
        let transaction = transactions.next().await.unwrap().unwrap();
        assert_eq!(transaction.data, number.to_string());
    }
}

#[tokio::test]
async fn client_fails_over_from_stalled_orderer() {
    let (orderer, good) = FakeOrderer::start(Faults::default(), 1, None).await;
    let faults = Faults {
        height_max: Some(3),
        ..Faults::default()
    };
    let (_behind, behind) = orderer.start_replica(faults).await;
    submit(good, 5).await;
    let mut transactions = client(&[behind, good]).follow(Start::Oldest).await.unwrap();
    for number in 0..5 {
        let transaction = transactions.next().await.unwrap().unwrap();
        assert_eq!(transaction.data, number.to_string());
    }
}

#[tokio::test]
async fn existing_blocks_are_marked_stale_without_consensus() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    submit(address, 2).await;
    orderer.is_idle.store(true, Ordering::SeqCst);
    let client = client(&[unused_address(), address]);
    let mut transactions = client.follow(Start::Oldest).await.unwrap();
    for number in 0..2 {
        let next = tokio::time::timeout(OPTIONS.silence * 10, transactions.next()).await;
        let transaction = next.expect("no waiting").unwrap().unwrap();
        assert_eq!(transaction.data, number.to_string());
    }
    assert!(transactions.may_be_stale());
    assert_eq!(client.available_height().await.unwrap(), 3);
    // New blocks arrive as soon as ordering resumes.
    orderer.is_idle.store(false, Ordering::SeqCst);
    submit(address, 1).await;
    assert_eq!(transactions.next().await.unwrap().unwrap().data, "0");
    while transactions.may_be_stale() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn ordering_node_is_preferred_over_lagging_one() {
    let (orderer, good) = FakeOrderer::start(Faults::default(), 1, None).await;
    let faults = Faults {
        height_max: Some(2),
        ..Faults::default()
    };
    let (lagging, behind) = orderer.start_replica(faults).await;
    lagging.is_idle.store(true, Ordering::SeqCst);
    submit(good, 3).await;
    let client = client(&[behind, good]);
    assert_eq!(client.height().await.unwrap(), 4);
    // A temporary outage of the other orderer is no reason to stay with the lagging one.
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
async fn waiting_without_consensus_returns_unavailable() {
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

/// A transaction missing from a lagging orderer may still be in a block.
#[tokio::test]
async fn without_stale_reads_only_ordering_nodes_are_read() {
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
        client.height().await.map(drop),
        strict.available_height().await.map(drop),
        strict.follow(Start::Next).await.map(drop),
    ] {
        let error = outcome.unwrap_err();
        assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    }
}

#[tokio::test]
async fn cancelled_next_loses_no_transaction() {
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
async fn cursor_resumes_in_middle_of_block() {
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
async fn cursor_of_another_chain_is_rejected() {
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

/// Returns the data and position of the first transaction from `start`.
async fn first_from(orderers: &[SocketAddr], start: Start) -> Result<(Bytes, String), Error> {
    let mut transactions = client_without_silence_timeout(orderers).follow(start).await?;
    assert_eq!(transactions.position(), None);
    let data = transactions.next().await?.unwrap().data;
    Ok((data, transactions.position().unwrap()))
}

#[tokio::test]
async fn position_resumes_within_and_after_a_block() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    let folder = tempfile::tempdir().unwrap();
    let signer = file(folder.path(), &[address]).signer().unwrap();
    for block in [["a", "b"], ["c", "d"]] {
        orderer.append(block.map(|data| signer.transaction(data.into()).bytes).to_vec());
    }
    let mut start = Start::Oldest;
    for expected in ["a", "b", "c", "d"] {
        let (data, position) = first_from(&[address], start).await.unwrap();
        assert_eq!(data, expected);
        start = Start::after(&position).unwrap();
    }
}

#[tokio::test]
async fn position_is_lost_on_a_restored_channel_but_not_a_lagging_node() {
    let (_one, original) = FakeOrderer::start(Faults::default(), 1, None).await;
    let (_other, restored) = FakeOrderer::start(Faults::default(), 1, None).await;
    submit(original, 2).await;
    let (_, position) = first_from(&[original], Start::Oldest).await.unwrap();
    let start = Start::after(&position).unwrap();
    let mut transactions = client(&[restored, original]).follow(start.clone()).await.unwrap();
    assert_eq!(transactions.next().await.unwrap().unwrap().block, 2);
    let impatient = client_with(
        &[restored],
        Options {
            patience: Duration::ZERO,
            silence: OPTIONS.patience,
            ..OPTIONS
        },
    );
    let error = impatient.follow(start.clone()).await.unwrap_err();
    assert!(
        matches!(&error, Error::Unavailable { reason } if reason.contains("lack block 1")),
        "{error:?}"
    );
    let orderers = [restored];
    let (result, ..) = tokio::join!(first_from(&orderers, start), submit(restored, 2));
    assert!(matches!(result, Err(Error::PositionLost { .. })), "{result:?}");
    let foreign = first_from(&[original], Start::after(&format!("other{position}")).unwrap()).await;
    assert!(
        matches!(foreign, Err(Error::InvalidPosition { .. })),
        "{foreign:?}"
    );
}

#[tokio::test]
async fn cursor_file_waits_for_a_lagging_node() {
    let (one, ahead) = FakeOrderer::start(Faults::default(), 1, None).await;
    let (other, lagging) = FakeOrderer::start(Faults::default(), 1, None).await;
    let folder = tempfile::tempdir().unwrap();
    let signer = file(folder.path(), &[ahead]).signer().unwrap();
    let block = ["a", "b"].map(|data| signer.transaction(data.into()).bytes);
    one.append(block.to_vec());
    let start = || Start::from_cursor(folder.path().join("seen.cursor")).unwrap();
    let mut transactions = client(&[ahead]).follow(start()).await.unwrap();
    transactions.next().await.unwrap();
    transactions.save_cursor().unwrap();
    let mut transactions = client(&[lagging]).follow(start()).await.unwrap();
    other.append(block.to_vec());
    assert_eq!(transactions.next().await.unwrap().unwrap().data, "b");
}

#[tokio::test]
async fn save_cursor_fails_without_cursor_file() {
    let (_orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    let mut transactions = client(&[address]).follow(Start::Next).await.unwrap();
    let error = transactions.save_cursor().unwrap_err().to_string();
    assert!(error.contains("Start::from_cursor"), "{error}");
}

/// Loads a signed chain recorded from Fabric orderers, including config blocks.
fn signed_chain() -> Vec<SealedBlock> {
    fakeorderer::recorded("ecdsa/chain/raft-three")
}

/// Creates a client that trusts `genesis`.
fn verifying(folder: &TempDir, genesis: &SealedBlock, orderers: &[SocketAddr]) -> Client {
    let path: PathBuf = folder.path().join("genesis.block");
    std::fs::write(&path, genesis.bytes()).unwrap();
    let mut file = file(folder.path(), orderers);
    file.genesis = Some(path);
    let bundle = configtx::Bundle::from_block(&signed_chain()[0].decode().unwrap()).unwrap();
    file.channel = bundle.channel_id().to_string();
    Client::new(&file, OPTIONS).unwrap()
}

/// Starts an orderer that serves these blocks on the signed chain's channel.
async fn with_blocks(blocks: Vec<SealedBlock>) -> SocketAddr {
    let bundle = configtx::Bundle::from_block(&signed_chain()[0].decode().unwrap()).unwrap();
    let channel = bundle.channel_id().to_string();
    FakeOrderer::start_with_blocks(Faults::default(), &channel, blocks)
        .await
        .1
}

/// Returns a copy of the block without its signatures.
fn unsigned(block: &SealedBlock) -> SealedBlock {
    let mut block = block.decode().unwrap();
    block.metadata.as_mut().unwrap().metadata[0] = Bytes::new();
    SealedBlock::seal(&block).unwrap()
}

#[tokio::test]
async fn signed_chain_is_followed_from_any_block() {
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
async fn invalid_block_is_fetched_from_another_orderer() {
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
async fn different_genesis_block_is_untrusted() {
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

#[tokio::test]
async fn concurrent_preparations_share_their_height_query() {
    const CALLS: usize = 200;
    let (orderer, address) = FakeOrderer::start(Faults::default(), 3, None).await;
    let client = client_without_silence_timeout(&[address]);
    for prepared in join_all((0..CALLS).map(|_| client.prepare("a"))).await {
        prepared.unwrap();
    }
    assert!(orderer.seeks.lock().len() < CALLS / 4);
}

#[tokio::test]
async fn busy_fabric_orderer_orders_each_submission_once() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    let client = client_without_silence_timeout(&[address]);
    // The idempotent stream is refused first, and then the plain ones.
    orderer.busy_streams.store(2, Ordering::SeqCst);
    client.submit("a").await.unwrap();
    orderer.busy_streams.store(2, Ordering::SeqCst);
    client.send("b").await.unwrap();
    assert_eq!(orderer.busy_streams.load(Ordering::SeqCst), 0);
    assert_eq!(ordered(&orderer, address).await, ["a", "b"]);
}
