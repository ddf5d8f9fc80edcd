//! The dry run of a hand-back refuses the volumes that the hand-back would fail on, or names the omitted checks.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Command, Output};

use bytes::Bytes;
use client::msp_folder;
use protos::{block, block_file};
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;

use crate::nodes::{
    FENCE, assert_ledger_tool, edit_settings, fabric_files, files_below, hand_back, order_block, take_over,
};
use crate::refusals::start_empty;
use crate::stored::{order_in_both_channels, sole_node};

const DRY_RUN: &[&str] = &["hand-back", "--dry-run"];

pub(crate) async fn keys_and_unchecked_states_are_named_beside_the_node() {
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

pub(crate) async fn limits_are_named_only_for_a_release_that_lacks_them() {
    let mut cluster = sole_node();
    let keys = "General:\n  MaxConcurrentStreams: 2500\n  Limits: {DeliverSeekTimeout: -1s, Concurrency: {DeliverService: -1}}\n";
    edit_settings(&cluster, 0, "General:\n", keys);
    cluster.set_ledger(0, "FabricVersion", "3.1.5");
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_in_both_channels(&cluster).await;
    cluster.set_ledger(0, "FabricVersion", "");
    let to = |version| [DRY_RUN, &["--fabric-version", version]].concat();
    let refused = "orderer.yaml: General.MaxConcurrentStreams, General.Limits;";
    assert_ledger_tool(&cluster, DRY_RUN, 3, refused);
    assert_ledger_tool(&cluster, &to("3"), 0, "only Fabric 3.1.6 accepts General.Limits");
    let output = ended_with(0, &cluster.ledger_tool(0, &to("v3.1.6")));
    assert!(!output.contains("orderer.yaml"), "{output}");

    edit_settings(&cluster, 0, "Limits: {", "Limits: {Handshakes: 9, ");
    assert_ledger_tool(
        &cluster,
        &to("3.1.6"),
        3,
        "orderer.yaml: General.Limits.Handshakes;",
    );
}

/// Returns Ordain's block files of a channel, oldest first.
fn segments(cluster: &Cluster, channel: &str) -> Vec<PathBuf> {
    let mut files = files_below(
        &cluster.members[0]
            .data_folder()
            .join("_ordain/chains")
            .join(channel),
    );
    files.retain(|file| file.to_string_lossy().contains("/blocks-"));
    files.sort();
    files
}

/// Asserts that the dry run beside the node, the dry run after its stop and the hand-back all fail in the same way.
#[track_caller]
fn assert_refused_before_and_after_stop(cluster: &mut Cluster, status: i32, text: &str) {
    assert_ledger_tool(cluster, DRY_RUN, status, text);
    cluster.members[0].node.kill();
    assert_ledger_tool(cluster, DRY_RUN, status, text);
    assert_ledger_tool(cluster, &["hand-back"], status, text);
}

pub(crate) async fn corrupt_block_is_found_in_any_exported_file() {
    let mut cluster = sole_node();
    cluster.set_ledger(0, "SegmentSize", "4 KB");
    take_over(&mut cluster, 0).await.expect("a takeover");
    let first_new = segments(&cluster, "fixture").len();
    cluster.grow(0, 24, &oracle()).await;
    // The node must not repair the block.
    cluster.members[0].node.pause();
    let files = segments(&cluster, "fixture");
    let file = &files[first_new.midpoint(files.len())];
    let mut bytes = fs::read(file).expect("a file");
    bytes[500] ^= 1;
    fs::write(file, bytes).expect("a file");
    assert_refused_before_and_after_stop(&mut cluster, 2, "recover.md#corrupt-blocks");
}

pub(crate) async fn lost_blocks_are_found_beside_the_node() {
    let mut cluster = sole_node();
    assert_ledger_tool(&cluster, &["take-over"], 0, "took over");
    take_over(&mut cluster, 0).await.expect("a start");
    cluster.stop(&[0]);
    for file in segments(&cluster, "second") {
        fs::remove_file(file).expect("a file");
    }
    take_over(&mut cluster, 0).await.expect("a start");
    assert_refused_before_and_after_stop(&mut cluster, 1, "channel second: its blocks are missing");

    // Only the node's index distinguishes this loss from a removal.
    fs::remove_dir_all(cluster.members[0].data_folder().join("_ordain/chains/second")).expect("a folder");
    take_over(&mut cluster, 0).await.expect("a start");
    assert_ledger_tool(
        &cluster,
        DRY_RUN,
        0,
        "whether it has lost the directory of a channel",
    );
    cluster.stop(&[0]);
    assert_ledger_tool(&cluster, DRY_RUN, 1, "channel second: its blocks are missing");
}

/// Runs the dry run subject to the files' modes, even as root.
fn unprivileged_dry_run(cluster: &Cluster) -> Output {
    let mut direct = cluster.orderer_command(0, &[&["ledger"], DRY_RUN].concat());
    if !rustix::process::geteuid().is_root() {
        return direct.output().expect("orderer runs");
    }
    Command::new("setpriv")
        .args(["--bounding-set=-dac_override", "--inh-caps=-dac_override"])
        .arg(direct.get_program())
        .args(direct.get_args())
        .envs(direct.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .current_dir(cluster.folder())
        .output()
        .expect("setpriv runs")
}

pub(crate) async fn missing_write_access_is_found() {
    let mut cluster = sole_node();
    take_over(&mut cluster, 0).await.expect("a takeover");
    ended_with(0, &unprivileged_dry_run(&cluster));
    for name in [
        "data/chains",
        "data/_fabric",
        "data/_fabric/second/blockfile_000000",
        "data/index/LOCK",
        "data/pendingops",
        "wal/fixture",
    ] {
        let path = cluster.members[0].folder().join(name);
        let permissions = path.metadata().expect("a path").permissions();
        fs::set_permissions(&path, Permissions::from_mode(0o500)).expect("a mode");
        let output = unprivileged_dry_run(&cluster);
        fs::set_permissions(&path, permissions).expect("a mode");
        let output = ended_with(1, &output);
        assert!(output.contains(&format!("{name}: Permission denied")), "{output}");
    }
}

/// Fabric stores a block without the consenters' IDs if it takes the block from a snapshot.
pub(crate) async fn missing_consenter_ids_are_found_beside_the_node() {
    let mut cluster = start_empty(ClusterSpec::with_members(3).with_ledger("FabricVersion", "3")).await;
    cluster.orders(&cluster.all(), &oracle()).await;
    cluster.remove(0, 1).await;
    cluster.until_follower(1).await;
    order_block(&cluster, &[0, 2], cluster.channel()).await;
    cluster.stop(&cluster.all());
    hand_back(&mut cluster, 0).await.expect("a hand-back");

    let data = cluster.members[0].data_folder();
    let folder = data.join("chains/fixture");
    let blocks = ledger::FabricBlocks::open(ledger::disk::RealDisk::at(&folder)).expect("a folder");
    let mut blocks: Vec<_> = blocks
        .map(|block| block.expect("a block").decode().expect("a block"))
        .collect();
    let newest = blocks.last_mut().expect("a block");
    let signer = msp_folder::signing_identity(&cluster.node_msp(0), "OrdererMSP").expect("an identity");
    let last_config = block::last_config(newest).expect("a number");
    let value = block::orderer_metadata_value(last_config, Bytes::new());
    let (header, creator) = (
        newest.header.as_ref().expect("a header"),
        signer.serialized().clone(),
    );
    let signature = block::signature(&value, header, creator, Bytes::from_static(b"nonce"), |bytes| {
        signer.sign(bytes).into()
    });
    block::set_signatures(newest, last_config, value, vec![signature]);
    let records: Vec<_> = blocks.iter().flat_map(block_file::record).collect();
    fs::write(folder.join("blockfile_000000"), records).expect("a file");
    fs::remove_dir_all(data.join("_ordain")).expect("a folder");

    take_over(&mut cluster, 0).await.expect("a takeover");
    assert_refused_before_and_after_stop(&mut cluster, 1, "Fabric would assign other IDs");
}
