//! Blocks that are corrupt on one member's disk and are fetched from the others.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use ledger::disk::RealDisk;
use ledger::{InspectedRecord, Inspection};
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::oracle::Oracle;

/// The node whose disk fails.
const DAMAGED: usize = 2;

/// Starts three members, orders some blocks and stops the last member. `check_rate` is its corruption scan rate in
/// bytes per second.
async fn with_one_stopped(oracle: &Oracle, check_rate: &str) -> Cluster {
    with_one_stopped_from_spec(ClusterSpec::with_members(3), oracle, check_rate).await
}

async fn with_one_stopped_from_spec(mut spec: ClusterSpec, oracle: &Oracle, check_rate: &str) -> Cluster {
    spec.variables = vec![("ORDERER_FILELEDGER_CHECKRATE".to_owned(), check_rate.to_owned())];
    let mut cluster = Cluster::start(&spec).await;
    let all = cluster.all();
    for _ in 0..8 {
        cluster.orders(&all, oracle).await;
    }
    cluster.agree(&all, oracle).await;
    cluster.stop(&[DAMAGED]);
    cluster
}

fn chain_folder(cluster: &Cluster) -> PathBuf {
    let chains = cluster.members[DAMAGED].data_folder().join("chains");
    chains.join(cluster.channel().as_str())
}

/// Overwrites some bytes of the only block file, at `share` percent of its length.
fn corrupt(cluster: &Cluster, share: u64) {
    let file = chain_folder(cluster).join("blocks-00000000000000000000.v1");
    let file = fs::OpenOptions::new().write(true).open(file).expect("the blocks");
    let len = file.metadata().expect("its length").len();
    file.write_all_at(b"DAMAGED", len * share / 100).expect("damaged");
    assert!(!is_sound(cluster));
}

/// Whether every record on the disk is intact.
fn is_sound(cluster: &Cluster) -> bool {
    let folder = RealDisk::open(&chain_folder(cluster)).expect("the folder");
    let mut found = Inspection::open(folder).expect("its files");
    found.all(|found| matches!(found, Ok(InspectedRecord::Block { .. })))
}

/// Asserts that all nodes serve the whole chain, no problem is reported, and the disk is intact.
async fn assert_repaired(mut cluster: Cluster, oracle: &Oracle) {
    cluster.orders(&cluster.all(), oracle).await;
    cluster.assert_converged(&cluster.all(), oracle).await;
    cluster
        .until_info(DAMAGED, "nothing to report", |info| info.reason.is_none())
        .await;
    cluster.stop(&[DAMAGED]);
    assert!(is_sound(&cluster));
}

pub(crate) async fn member_with_corrupt_block_serves_the_whole_chain() {
    let oracle = oracle();
    let mut cluster = with_one_stopped(&oracle, "0").await;
    corrupt(&cluster, 50);
    cluster.launch(&[DAMAGED]);
    assert_repaired(cluster, &oracle).await;
}

pub(crate) async fn unread_corrupt_block_is_detected_and_replaced() {
    let oracle = oracle();
    let mut cluster = with_one_stopped(&oracle, "10 MB").await;
    corrupt(&cluster, 50);
    cluster.launch(&[DAMAGED]);
    cluster.members[DAMAGED]
        .node
        .wait_for(": repaired: block ", TIMEOUT);
    assert!(is_sound(&cluster));
    assert_repaired(cluster, &oracle).await;
}

/// A BFT member reads its newest blocks when it starts.
pub(crate) async fn bft_member_votes_despite_corrupt_recent_block() {
    let oracle = oracle();
    let mut cluster = with_one_stopped_from_spec(ClusterSpec::bft(4), &oracle, "0").await;
    corrupt(&cluster, 85);
    cluster.launch(&[DAMAGED]);
    assert_repaired(cluster, &oracle).await;
}

/// Without the index, all blocks are read at startup.
pub(crate) async fn member_votes_despite_corruption_found_at_startup() {
    let oracle = oracle();
    let mut cluster = with_one_stopped(&oracle, "0").await;
    corrupt(&cluster, 30);
    corrupt(&cluster, 60);
    fs::remove_dir_all(cluster.members[DAMAGED].data_folder().join("index-v2")).expect("removed");
    cluster.launch(&[DAMAGED]);
    cluster.members[DAMAGED]
        .node
        .wait_for(": repaired: block ", TIMEOUT);
    assert_repaired(cluster, &oracle).await;
}

pub(crate) async fn lost_newest_blocks_are_fetched_again() {
    let oracle = oracle();
    let mut cluster = with_one_stopped(&oracle, "0").await;
    corrupt(&cluster, 99);
    cluster.launch(&[DAMAGED]);
    assert_repaired(cluster, &oracle).await;
}

pub(crate) async fn member_without_blocks_reports_it_and_can_rejoin() {
    let oracle = oracle();
    let cluster = with_one_stopped(&oracle, "0").await;
    fs::remove_dir_all(chain_folder(&cluster)).expect("removed");
    reports_loss_and_rejoins(cluster, &oracle).await;
}

pub(crate) async fn channel_only_in_raft_log_is_reported_and_rejoinable() {
    let oracle = oracle();
    let cluster = with_one_stopped(&oracle, "0").await;
    fs::remove_dir_all(cluster.members[DAMAGED].data_folder()).expect("removed");
    reports_loss_and_rejoins(cluster, &oracle).await;
}

async fn reports_loss_and_rejoins(mut cluster: Cluster, oracle: &Oracle) {
    cluster.launch(&[DAMAGED]);
    let is_reported = |reason: &String| reason.contains("are missing from this node's disk");
    cluster
        .until_info(DAMAGED, "the loss", |info| {
            info.reason.as_ref().is_some_and(is_reported)
        })
        .await;
    cluster.join(&[DAMAGED]).await;
    assert_repaired(cluster, oracle).await;
}
