//! States that a hand-back must accept, the snapshot that it writes, and its dry run.

use std::fs;

use ledger::FabricBlocks;
use ledger::disk::RealDisk;
use prost::Message as _;
use tests::fixture::cluster::ClusterSpec;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::retention::ended_with;

use crate::nodes::{
    FENCE, assert_ledger_tool, channel, edit_settings, fabric_chain, fabric_files, files_below, hand_back,
    order_block, take_over,
};
use crate::refusals::start_empty;
use crate::stored::{order_in_both_channels, sole_node};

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
    let stored = stored.encode_to_vec();
    let [snapshot] = &files_below(&member.snap_folder())[..] else {
        panic!("a hand-back should write one snapshot");
    };
    let snapshot = fs::read(snapshot).expect("a file");
    assert!(snapshot.windows(stored.len()).any(|part| part == stored));
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_block(&cluster, &[0, 2], cluster.channel()).await;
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

pub(crate) async fn dry_run_beside_the_node_names_keys_and_unchecked_states() {
    const DRY_RUN: &[&str] = &["hand-back", "--dry-run"];
    let mut cluster = sole_node();
    assert_ledger_tool(&cluster, DRY_RUN, 0, "nothing to convert");
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_in_both_channels(&cluster).await;
    let before = fabric_files(&cluster);
    let output = ended_with(0, &cluster.ledger_tool(0, DRY_RUN));
    let height = cluster.info(0).await.expect("a channel").height;
    for text in [
        &format!("channel fixture: height {height}, etcdraft consenter 1"),
        "not checked while the node runs",
        "can be handed back",
    ] {
        assert!(output.contains(text), "no {text:?} in: {output}");
    }
    let for_2_5 = [DRY_RUN, &["--fabric-version", "2.5"]].concat();
    assert_ledger_tool(&cluster, &for_2_5, 1, "needs Fabric 3");

    let keys = "General:\n  broadcast: {CutWhenIdle: true}\n  Backoff: {MaxDelay: 1s}\n  Tracing:\n";
    edit_settings(
        &cluster,
        0,
        "General:\n",
        &format!("Kafka: {{Verbose: false}}\n{keys}"),
    );
    let refused = "orderer.yaml: General.Broadcast, Kafka;";
    assert_ledger_tool(&cluster, DRY_RUN, 3, refused);
    cluster.stop(&[0]);
    let output = ended_with(3, &cluster.ledger_tool(0, DRY_RUN));
    assert!(
        output.contains("can be handed back") && !output.contains("not checked"),
        "{output}"
    );
    assert!(fabric_files(&cluster) == before && cluster.members[0].data_folder().join(FENCE).exists());
    assert_ledger_tool(&cluster, &["hand-back"], 0, refused);
}
