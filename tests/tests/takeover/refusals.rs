//! Volumes that must not be converted. Each refusal leaves Fabric's files unchanged.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;

use bytes::Bytes;
use client::genesis::ConsensusKind;
use sdk::broadcast::Acknowledge;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;

use crate::nodes::{
    FENCE, assert_ledger_tool, channel, copy_folder, edit_settings, fabric_files, files_below, hand_back,
    move_to_another_mount, order_block, start_without_variable, take_over, truncate,
};
use crate::stored::{order_in_both_channels, sole_node, unreachable_bft_nodes};

pub(crate) fn lock_as_fabric(cluster: &Cluster) -> File {
    let lock = File::open(cluster.members[0].data_folder().join("index/LOCK")).expect("Fabric's lock file");
    lock.lock().expect("a lock");
    lock
}

#[track_caller]
fn assert_refused(cluster: &Cluster, arguments: &[&str], status: i32, text: &str) {
    let state = || {
        (
            fabric_files(cluster),
            cluster.members[0].data_folder().join(FENCE).exists(),
        )
    };
    let before = state();
    assert_ledger_tool(cluster, arguments, status, text);
    assert!(state() == before, "{arguments:?} has changed Fabric's files");
}

/// Hides a file or folder during `check`.
fn without(cluster: &Cluster, path: &Path, check: impl FnOnce()) {
    let hidden = cluster.folder().join("hidden");
    fs::rename(path, &hidden).expect("an existing path");
    check();
    fs::rename(&hidden, path).expect("a free path");
}

pub(crate) async fn fabrics_volume_needs_the_variable_and_the_lock() {
    let mut cluster = sole_node();
    let (before, lock) = (fabric_files(&cluster), lock_as_fabric(&cluster));
    let error = start_without_variable(&mut cluster, 0)
        .await
        .expect_err("a refusal");
    assert!(
        error.contains("ORDERER_FILELEDGER_FABRICDATA=take-over"),
        "{error}"
    );
    let error = take_over(&mut cluster, 0).await.expect_err("a refusal");
    assert!(error.contains("Fabric is running on this volume"), "{error}");
    assert!(fabric_files(&cluster) == before);
    drop(lock);
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_in_both_channels(&cluster).await;
    assert!(fabric_files(&cluster) == before);
    cluster.stop(&[0]);
    hand_back(&mut cluster, 0).await.expect("a hand-back");
    start_without_variable(&mut cluster, 0)
        .await
        .expect_err("Fabric owns the volume again");
    assert_refused(&cluster, &["hand-back"], 0, "Fabric can start");
}

/// Asserts that `config check`, the dry run and the start all refuse the takeover, and leave the volume to Fabric.
async fn assert_refused_everywhere(cluster: &mut Cluster, text: &str) {
    let mut check = cluster.orderer_command(0, &["config", "check"]);
    let report = check.env("ORDERER_FILELEDGER_FABRICDATA", "take-over").output();
    let report = ended_with(1, &report.expect("orderer runs"));
    assert!(report.contains(text), "{report}");
    assert_refused(cluster, &["take-over", "--dry-run"], 1, text);
    let error = take_over(cluster, 0).await.expect_err("a refusal");
    assert!(error.contains(text), "{error}");
    assert!(!cluster.members[0].data_folder().join("_ordain").exists());
}

pub(crate) async fn takeover_needs_listeners_that_can_start() {
    let mut cluster = sole_node();
    let addresses = cluster.members[0].addresses();
    let [admin, operations] = [&addresses.admin, &addresses.operations].map(ToString::to_string);
    edit_settings(&cluster, 0, &admin, &operations);
    assert_refused_everywhere(&mut cluster, "have the same address").await;
    edit_settings(&cluster, 0, &operations, &admin);

    // The dry run must assume that Fabric is listening.
    let other = TcpListener::bind(&admin).expect("a free port");
    edit_settings(&cluster, 0, "{Enabled: true", "{Enabled: false");
    assert_refused(
        &cluster,
        &["take-over", "--dry-run"],
        0,
        "warning: ChannelParticipation.Enabled",
    );
    let error = take_over(&mut cluster, 0).await.expect_err("a refusal");
    assert!(error.contains(&format!("{admin} is in use")), "{error}");
    assert!(!cluster.members[0].data_folder().join(FENCE).exists());
    drop(other);
    take_over(&mut cluster, 0).await.expect("a takeover");
}

pub(crate) async fn takeover_needs_all_folders_on_one_mount() {
    for name in ["chains", "index", "chains/second"] {
        let mut cluster = sole_node();
        let _other = move_to_another_mount(&cluster.members[0].data_folder().join(name));
        assert_refused_everywhere(&mut cluster, &format!("data/{name} is on another mount")).await;
    }
}

pub(crate) async fn damaged_volume_is_unchanged_and_converts_after_repair() {
    let mut cluster = sole_node();
    for (folder, status, text) in [
        ("data/chains/second", 2, "channel second: block 0"),
        ("wal/fixture", 1, "channel fixture: the log file"),
        ("wal/second", 1, "channel second: the log file"),
    ] {
        let files = files_below(&cluster.members[0].folder().join(folder));
        let file = files
            .iter()
            .find(|file| file.extension().is_none_or(|end| end == "wal"))
            .expect("a file");
        let intact = fs::read(file).expect("a file");
        fs::write(file, [&intact[..700], &[!intact[700]], &intact[701..]].concat()).expect("a file");
        assert_refused(&cluster, &["take-over", "--dry-run"], status, text);
        assert_refused(&cluster, &["take-over"], status, text);
        fs::write(file, intact).expect("a file");
    }
    without(&cluster, &cluster.members[0].wal_folder().join("fixture"), || {
        for text in ["has no log", "wal/fixture"] {
            assert_refused(&cluster, &["take-over"], 1, text);
        }
    });
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_in_both_channels(&cluster).await;

    // The second member has signed its newest block.
    let mut forgetful = unreachable_bft_nodes();
    forgetful.members.swap(0, 1);
    for file in files_below(&forgetful.members[0].wal_folder()) {
        truncate(&file, |bytes| bytes.len() / 2);
    }
    assert_refused(&forgetful, &["take-over"], 1, "older than the blocks");
}

pub(crate) async fn deleted_fence_or_owner_stops_takeover_and_hand_back() {
    let mut cluster = sole_node();
    assert_ledger_tool(&cluster, &["take-over"], 0, "took over");
    let data = cluster.members[0].data_folder();
    for (path, text) in [
        (FENCE, "Fabric may have voted"),
        ("_ordain/owner", "is missing"),
        ("_ordain", "is missing"),
    ] {
        without(&cluster, &data.join(path), || {
            for command in ["take-over", "hand-back", "accept-copy"] {
                assert_refused(&cluster, &[command], 1, text);
            }
        });
    }
    fs::remove_dir_all(data.join(FENCE)).expect("the fence");
    start_without_variable(&mut cluster, 0)
        .await
        .expect_err("a refusal");
    fs::create_dir_all(data.join(FENCE).join("blockfile_000000")).expect("a new fence");
    start_without_variable(&mut cluster, 0).await.expect("a start");
    order_in_both_channels(&cluster).await;
}

pub(crate) async fn unmounted_or_restored_ledger_volume_keeps_the_logs() {
    let mut cluster = sole_node();
    let data = cluster.members[0].data_folder();
    let [backup, current] = ["backup", "current"].map(|name| cluster.folder().join(name));
    fs::rename(&data, &current).expect("a folder");
    let error = take_over(&mut cluster, 0).await.expect_err("a refusal");
    assert!(error.contains("the volume is mounted"), "{error}");
    fs::rename(&current, &data).expect("a folder");

    assert_ledger_tool(&cluster, &["take-over", "--prepare"], 0, "can be taken over");
    copy_folder(&data, &backup);
    assert_ledger_tool(&cluster, &["take-over"], 0, "took over");
    without(&cluster, &data, || {
        fs::rename(&backup, &data).expect("a folder");
        assert_refused(&cluster, &["take-over"], 1, "restored from an old copy");
        assert_refused(&cluster, &["hand-back"], 1, "restored from an old copy");
        fs::remove_dir_all(&data).expect("a folder");
    });
    take_over(&mut cluster, 0).await.expect("a start");
    order_in_both_channels(&cluster).await;
}

pub(crate) async fn hand_back_needs_a_stopped_node_and_its_original_log() {
    let mut cluster = sole_node();
    take_over(&mut cluster, 0).await.expect("a takeover");
    assert_refused(&cluster, &["hand-back"], 1, "in use by another process");
    cluster.stop(&[0]);
    let logs = cluster.members[0].wal_folder().join("_ordain");
    without(&cluster, &logs, || {
        assert_refused(&cluster, &["hand-back"], 1, "Consensus.WALDir");
    });
    // A copy of the volume does not have the original marker file.
    for file in files_below(&logs)
        .iter()
        .filter(|file| file.to_string_lossy().contains("marker-"))
    {
        fs::remove_file(file).expect("a file");
    }
    assert_refused(&cluster, &["hand-back"], 1, "is a copy");
    assert_ledger_tool(&cluster, &["accept-copy"], 0, "will vote again");
    assert_ledger_tool(&cluster, &["hand-back"], 0, "Fabric can start");
}

/// Starts Ordain on empty volumes that can be handed to Fabric.
pub(crate) async fn start_empty(spec: ClusterSpec) -> Cluster {
    Cluster::start(&spec.with_ledger("FabricData", "take-over")).await
}

pub(crate) async fn hand_back_needs_a_version_that_runs_all_channels() {
    let mut cluster = start_empty(ClusterSpec::with_members(1)).await;
    cluster
        .join_with(0, &cluster.first_block_with(ConsensusKind::Solo, "solo", &[0]))
        .await;
    cluster.stop(&[0]);
    assert_refused(
        &cluster,
        &["hand-back"],
        1,
        "V3_0 needs Fabric 3, but the target version is unknown",
    );
    assert_refused(
        &cluster,
        &["hand-back", "--fabric-version", "2.5.16"],
        1,
        "the target version is 2.5",
    );
    assert_refused(
        &cluster,
        &["hand-back", "--fabric-version", "3"],
        1,
        "channel solo: ",
    );
    cluster.launch(&[0]);
    cluster
        .admin(0)
        .remove(&channel("solo"))
        .await
        .expect("a removal");
    cluster.stop(&[0]);
    cluster.set_ledger(0, "FabricVersion", "3");
    hand_back(&mut cluster, 0).await.expect("a hand-back");
}

/// The log still has the saved envelope, because the node records the block only at its next tick.
pub(crate) async fn hand_back_after_a_crash_finds_saved_envelopes_in_blocks() {
    let mut spec = ClusterSpec::with_members(1).with_ledger("FabricVersion", "3");
    "1h".clone_into(&mut spec.options.tick_interval);
    spec.batch.timeout = std::time::Duration::from_millis(300);
    let mut cluster = start_empty(spec).await;
    let envelope = cluster.signer().transaction(Bytes::from_static(b"saved")).bytes;
    cluster
        .submit_at(0, Acknowledge::Accepted, envelope)
        .await
        .expect("an accepted envelope");
    cluster.until_height(0, 2).await;
    cluster.members[0].node.kill();
    hand_back(&mut cluster, 0).await.expect("a hand-back");
}

pub(crate) async fn hand_back_discards_accepted_envelopes_only_on_request() {
    let spec = ClusterSpec::with_members(2).without_leader_timeout();
    let mut cluster = start_empty(spec.with_ledger("FabricVersion", "3")).await;
    order_block(&cluster, &[0, 1], cluster.channel()).await;
    cluster.members[1].node.pause();
    let envelope = cluster.signer().transaction(Bytes::from_static(b"pending")).bytes;
    cluster.strand(0, envelope).await;
    cluster.stop(&[0]);
    assert_refused(
        &cluster,
        &["hand-back"],
        1,
        "accepted envelopes are not ordered yet",
    );
    assert_ledger_tool(&cluster, &["hand-back", "--discard-envelopes"], 0, "discards");
}
