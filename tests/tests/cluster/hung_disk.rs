//! Members whose disk syncs do not return.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use client::genesis::ConsensusKind;
use sdk::broadcast::Acknowledge;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::member::Member;
use tests::fixture::cluster::{Cluster, ClusterSpec};

/// Starts a cluster with `hung_disk.c`. Returns the path of the link that selects the hung folder.
async fn start(spec: &ClusterSpec) -> (Cluster, PathBuf) {
    start_preloading(spec, "hung_disk.c", "HUNG_LINK").await
}

/// Starts a cluster with the library built from `source`. Returns the path of the link, which the library finds in `variable`.
pub(crate) async fn start_preloading(spec: &ClusterSpec, source: &str, variable: &str) -> (Cluster, PathBuf) {
    let mut cluster = Cluster::new(spec);
    let [library, link] = ["preloaded.so", "link"].map(|name| cluster.folder().join(name));
    let source = format!("{}/tests/cluster/{source}", env!("CARGO_MANIFEST_DIR"));
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", &source, "-o"])
        .arg(&library)
        .status();
    assert!(built.expect("a C compiler").success());
    for member in &mut cluster.members {
        member.node.set_variable("LD_PRELOAD", &library.to_string_lossy());
        member.node.set_variable(variable, &link.to_string_lossy());
    }
    let all = cluster.all();
    cluster.launch(&all);
    cluster.join(&all).await;
    (cluster, link)
}

async fn leader_is_replaced_and_recovers(spec: ClusterSpec, folder: fn(&Member) -> PathBuf, setting: &str) {
    let (oracle, (cluster, link)) = (oracle(), start(&spec).await);
    cluster.orders(&cluster.all(), &oracle).await;
    let hung = cluster.leader().await;
    let other = [(hung + 1) % spec.members];
    symlink(
        folder(&cluster.members[hung]).canonicalize().expect("the folder"),
        &link,
    )
    .expect("a link");
    cluster.orders(&other, &oracle).await;

    let cause = format!("the disk hangs: a write to {setting}");
    cluster.members[hung].node.wait_for(&cause, TIMEOUT);
    let status = cluster.until_status(hung, false).await;
    assert!(
        status.contains("disk_hangs") && status.contains(&cause),
        "{status}"
    );
    let refused = cluster
        .submit(hung, cluster.signer().transaction("x".into()).bytes)
        .await;
    assert!(
        refused
            .expect_err("intake is paused")
            .unavailable()
            .contains(&cause)
    );
    cluster.orders(&other, &oracle).await;
    let is_replaced = |info: &node_api::participation::ChannelInfo| {
        let leader = info.consensus.as_ref().map(|consensus| consensus.leader);
        leader.is_some_and(|id| id != 0 && id != hung as u64 + 1)
    };
    cluster.until_info(other[0], "another leader", is_replaced).await;

    fs::remove_file(link).expect("the link");
    cluster.until_status(hung, true).await;
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

pub(crate) async fn raft_leader_with_hung_log_hands_over() {
    leader_is_replaced_and_recovers(
        ClusterSpec::with_members(3),
        Member::wal_folder,
        "Consensus.WALDir",
    )
    .await;
}

pub(crate) async fn raft_leader_with_hung_ledger_hands_over() {
    leader_is_replaced_and_recovers(
        ClusterSpec::with_members(3),
        Member::data_folder,
        "FileLedger.Location",
    )
    .await;
}

pub(crate) async fn bft_leader_with_hung_log_is_not_ready() {
    leader_is_replaced_and_recovers(ClusterSpec::bft(4), Member::wal_folder, "Consensus.WALDir").await;
}

/// The node cannot commit: a Raft member applies only entries in its own log, and the other BFT members are paused. Its
/// SUCCESS must therefore wait for its own sync, and then outlast a crash of all nodes.
async fn success_follows_the_sync(spec: ClusterSpec) {
    /// Far longer than a response from memory takes, and far shorter than the node waits for its disk.
    const WATCHED: Duration = Duration::from_millis(300);
    let (oracle, (mut cluster, link)) = (oracle(), start(&spec).await);
    let all = cluster.all();
    cluster.orders(&all, &oracle).await;
    let node = (cluster.leader().await + 1) % spec.members;
    for other in all
        .iter()
        .filter(|other| **other != node && spec.consensus == ConsensusKind::Bft)
    {
        cluster.members[*other].node.pause();
    }
    let folder = cluster.members[node]
        .wal_folder()
        .canonicalize()
        .expect("the folder");
    symlink(folder, &link).expect("a link");
    let envelope = cluster.signer().transaction("saved".into()).bytes;
    oracle.sent(&envelope);
    {
        let mut response = std::pin::pin!(cluster.submit_at(node, Acknowledge::Accepted, envelope.clone()));
        let early = tokio::time::timeout(WATCHED, &mut response).await;
        assert!(early.is_err(), "a response before the sync: {early:?}");
        fs::remove_file(link).expect("the link");
        response.await.expect("SUCCESS after the sync");
    }
    oracle.acknowledged(&envelope);
    cluster.members.iter_mut().for_each(|member| member.node.kill());
    cluster.launch(&all);
    cluster.orders(&all, &oracle).await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn raft_success_follows_the_sync_and_survives_a_crash() {
    success_follows_the_sync(ClusterSpec::with_members(3).with_stable_leader()).await;
}

pub(crate) async fn bft_success_follows_the_sync_and_survives_a_crash() {
    success_follows_the_sync(ClusterSpec::bft(4)).await;
}
