//! States that a hand-back must accept, and the snapshot that it writes.

use std::fs;

use consensus::raft::read_block_metadata;
use ledger::FabricBlocks;
use ledger::disk::RealDisk;
use prost::Message as _;
use protos::wire::common::Block;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};

use crate::nodes::{
    assert_ledger_tool, channel, fabric_chain, files_below, hand_back, order_block, take_over,
};
use crate::refusals::start_empty;
use crate::stored::sole_node;

/// A Fabric member that lacks only this block stores it, and reads the consenters' IDs from it at its next start.
pub(crate) async fn snapshot_has_the_ledgers_copy_of_its_block() {
    let mut cluster = start_empty(ClusterSpec::with_members(3).with_ledger("FabricVersion", "3")).await;
    cluster.orders(&cluster.all(), &oracle()).await;
    cluster.remove(0, 1).await;
    cluster.until_follower(1).await;
    let config = cluster.config_block(0).await;
    order_block(&cluster, &[0, 2], cluster.channel()).await;
    cluster.stop(&[0]);
    hand_back(&mut cluster, 0).await.expect("a hand-back");
    let member = &cluster.members[0];
    let blocks = FabricBlocks::open(RealDisk::at(&member.data_folder().join("chains/fixture")));
    let mut blocks = blocks
        .expect("a folder")
        .map(|block| block.expect("a block").decode().expect("a block"));
    let stored = blocks
        .find(|block| block.header == config.header)
        .expect("the config block");
    assert_snapshot_contains(&cluster, &stored);
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_block(&cluster, &[0, 2], cluster.channel()).await;
}

/// Fabric resumes this log if the node joins the channel again.
pub(crate) async fn snapshot_of_a_removed_channel_has_the_ledgers_block() {
    let mut cluster = start_empty(ClusterSpec::with_members(3).with_ledger("FabricVersion", "3")).await;
    cluster.orders(&cluster.all(), &oracle()).await;
    cluster.remove(0, 1).await;
    cluster.until_follower(1).await;
    order_block(&cluster, &[0, 2], cluster.channel()).await;
    let stored = cluster.config_block(0).await;
    assert!(matches!(read_block_metadata(&stored), Ok(Some(metadata)) if metadata.consenter_ids == [1, 3]));
    cluster
        .admin(0)
        .remove(cluster.channel())
        .await
        .expect("a removal");
    cluster.stop(&[0]);
    hand_back(&mut cluster, 0).await.expect("a hand-back");
    assert_snapshot_contains(&cluster, &stored);
}

#[track_caller]
fn assert_snapshot_contains(cluster: &Cluster, block: &Block) {
    let [snapshot] = &files_below(&cluster.members[0].snap_folder())[..] else {
        panic!("a hand-back should write one snapshot");
    };
    let (snapshot, block) = (fs::read(snapshot).expect("a file"), block.encode_to_vec());
    assert!(snapshot.windows(block.len()).any(|part| part == block));
}

pub(crate) async fn missing_snapshot_folder_and_unstarted_channel_are_handed_back() {
    let mut cluster = start_empty(ClusterSpec::with_members(2).with_ledger("FabricVersion", "3")).await;
    let (genesis, unstarted) = (cluster.first_block("unstarted", 2), channel("unstarted"));
    cluster.join_with(0, &genesis).await;
    order_block(&cluster, &[0, 1], cluster.channel()).await;
    cluster.stop(&[0]);
    fs::remove_dir_all(cluster.members[0].snap_folder()).expect("a folder");
    hand_back(&mut cluster, 0).await.expect("a hand-back");
    assert_eq!(fabric_chain(&cluster, 0, &unstarted).len(), 1);
    take_over(&mut cluster, 0).await.expect("a takeover");
    cluster.join_with(1, &genesis).await;
    for name in [cluster.channel(), &unstarted] {
        order_block(&cluster, &[0, 1], name).await;
    }

    let with_snapshot = sole_node();
    assert_ledger_tool(&with_snapshot, &["take-over"], 0, "took over");
    fs::remove_dir_all(with_snapshot.members[0].snap_folder()).expect("a folder");
    for command in [&["hand-back", "--dry-run"][..], &["hand-back"]] {
        assert_ledger_tool(&with_snapshot, command, 0, "Fabric needs the Raft snapshots");
    }
}
