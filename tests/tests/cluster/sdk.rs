//! An application built with the `sdk` crate uses three nodes, which are killed one after another.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use sdk::{Client, ConnectionFile, Options, Receipt, Start};
use tests::fixture::clients::until;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tokio::task::JoinSet;

/// Number of tasks, each of which submits transactions sequentially.
const SUBMITTERS: usize = 16;
/// Number of submissions that must succeed before and after each kill.
const RECEIPTS: usize = 100;
/// The follower is restarted after this many transactions.
const RUN: usize = 150;

type Receipts = Arc<Mutex<Vec<Receipt>>>;

/// Transaction IDs by block number and index.
type Seen = BTreeMap<(u64, usize), String>;

/// Writes an application's connection file, with all nodes and the genesis block used to verify their blocks.
fn connection_file(cluster: &Cluster) -> PathBuf {
    let path = cluster.connection_file_of("application", &[0, 1, 2]);
    let genesis = cluster.folder().join("genesis.block");
    std::fs::write(&genesis, cluster.genesis_bytes()).expect("a genesis block");
    let mut file = ConnectionFile::read(&path).expect("a connection file");
    file.genesis = Some(genesis);
    file.write(&path).expect("a connection file");
    path
}

async fn keep_submitting(client: Client, receipts: Receipts, stop: Arc<AtomicBool>) {
    while !stop.load(Ordering::Relaxed) {
        let receipt = client.submit("an order").await.expect("a receipt");
        receipts.lock().expect("receipts").push(receipt);
    }
}

/// Runs an application that stops midway and keeps only its cursor.
async fn follow(connection: &Path, cursor: &Path, count: usize, seen: &mut Seen) {
    let client = Client::open(connection).expect("a client");
    let start = Start::from_cursor(cursor).expect("a cursor");
    let mut transactions = client.follow(start).await.expect("transactions").keep_repeats();
    for _ in 0..count {
        let transaction = transactions.next().await.expect("a transaction");
        let transaction = transaction.expect("one more transaction");
        let position = (transaction.block, transaction.index);
        let before = seen.insert(position, transaction.tx_id.to_string());
        assert_eq!(before, None, "{position:?} came twice");
        transactions.save_cursor().expect("a saved cursor");
    }
}

pub(crate) async fn submissions_are_ordered_and_read_once_despite_killed_nodes() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let connection = connection_file(&cluster);
    let client = Client::open(&connection).expect("a client");
    let (receipts, stop) = (Receipts::default(), Arc::new(AtomicBool::new(false)));
    let mut submitters = JoinSet::new();
    for _ in 0..SUBMITTERS {
        submitters.spawn(keep_submitting(client.clone(), receipts.clone(), stop.clone()));
    }
    let timeout = Options::default().settle;
    let assert_progress = async |what: &str| {
        let count = || receipts.lock().expect("receipts").len();
        let wanted = count() + RECEIPTS;
        until(what, timeout, || count() >= wanted).await;
    };

    let (cursor, mut seen) = (cluster.folder().join("seen.cursor"), Seen::new());
    for node in 0..3 {
        assert_progress("receipts before a kill").await;
        cluster.members[node].node.kill();
        assert_progress("receipts without a node").await;
        follow(&connection, &cursor, RUN, &mut seen).await;
        cluster.launch(&[node]);
        cluster.until_consenter(node).await;
        cluster.leader().await;
    }
    stop.store(true, Ordering::Relaxed);
    while let Some(ended) = submitters.join_next().await {
        ended.expect("every submission has a receipt");
    }

    let receipts = receipts.lock().expect("receipts").clone();
    follow(&connection, &cursor, receipts.len() - seen.len(), &mut seen).await;
    let reported = receipts
        .iter()
        .map(|receipt| ((receipt.block, receipt.index), receipt.tx_id.to_string()));
    assert_eq!(
        reported.collect::<Seen>(),
        seen,
        "receipts should match the delivered transactions"
    );
    let ids: BTreeSet<_> = seen.values().collect();
    assert_eq!(
        ids.len(),
        receipts.len(),
        "no transaction should be in the chain twice"
    );

    // Check that nothing else follows: the next transaction must be this new one.
    let last = client.submit("the last one").await.expect("a receipt");
    let before = seen.len();
    follow(&connection, &cursor, 1, &mut seen).await;
    assert_eq!(seen.len(), before + 1);
    assert_eq!(seen[&(last.block, last.index)], last.tx_id.to_string());
    cluster.assert_no_panic();
}
