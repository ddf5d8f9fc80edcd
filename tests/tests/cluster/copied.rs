//! Nodes that run on copies of their data folders.

use std::path::PathBuf;
use std::process::Command;

use tests::fixture::binaries;
use tests::fixture::candidate::Program;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::oracle::Oracle;

use super::wiped::{assert_counts, assert_does_not_vote, repair};

/// Message that a node reports for a copied folder.
const COPIED: &str = "the raft log is a copy";

/// The node whose folder is copied, the node that is down in the meantime, and the node that fails afterwards.
const COPIED_NODE: usize = 2;
const AWAY: usize = 1;
const FAILING: usize = 0;

/// Copies a stopped node's data, preserving all attributes that `cp` can preserve.
fn back_up(cluster: &Cluster, node: usize) -> PathBuf {
    let backup = cluster.folder().join(format!("backup-{node}"));
    copy(&cluster.members[node].folder().join("."), &backup);
    backup
}

fn copy(from: &std::path::Path, to: &std::path::Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("cp starts").success());
}

/// Replaces the files of a stopped node by copies.
pub(crate) fn relocate(cluster: &Cluster, node: usize) {
    let backup = back_up(cluster, node);
    cluster.members[node].wipe();
    copy(&backup.join("."), cluster.members[node].folder());
}

/// Node 2 is backed up and then commits more blocks with node 0. Both fail, and node 2 is restored from the backup.
async fn with_an_old_copy(oracle: &Oracle, in_place: bool) -> Cluster {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    cluster.orders(&cluster.all(), oracle).await;
    cluster.stop(&[COPIED_NODE]);
    let backup = back_up(&cluster, COPIED_NODE);
    cluster.launch(&[COPIED_NODE]);
    cluster.members[AWAY].node.kill();
    for _ in 0..5 {
        cluster.orders(&[FAILING, COPIED_NODE], oracle).await;
    }
    cluster.members[COPIED_NODE].node.kill();
    cluster.members[FAILING].node.kill();
    if !in_place {
        cluster.members[COPIED_NODE].wipe();
    }
    copy(&backup.join("."), cluster.members[COPIED_NODE].folder());
    cluster
}

async fn assert_stale_copy_does_not_vote(in_place: bool) {
    let oracle = oracle();
    let mut cluster = with_an_old_copy(&oracle, in_place).await;
    cluster.launch(&[COPIED_NODE, AWAY]);
    assert_does_not_vote(&cluster, &[COPIED_NODE, AWAY]).await;
    assert!(cluster.members[COPIED_NODE].node.log().contains(COPIED));
    cluster.members[FAILING].node.start();
    repair(&cluster, &oracle, COPIED_NODE).await;
    assert_counts(&mut cluster, &oracle).await;
}

pub(crate) async fn stale_copy_does_not_vote_until_repaired() {
    assert_stale_copy_does_not_vote(false).await;
}

pub(crate) async fn stale_copy_restored_in_place_does_not_vote() {
    assert_stale_copy_does_not_vote(true).await;
}

pub(crate) async fn relocated_members_resume_ordering_after_accept_copy() {
    let oracle = oracle();
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let all = cluster.all();
    cluster.orders(&all, &oracle).await;
    cluster.stop(&all);
    for node in &all {
        relocate(&cluster, *node);
    }
    cluster.launch(&all);
    assert_does_not_vote(&cluster, &all).await;
    cluster.stop(&all);
    cluster.accept_copy(&all);
    cluster.launch(&all);
    cluster.assert_converged(&all, &oracle).await;
}

/// Runs `orderer ledger allow-vote`, and returns its output.
fn allow_vote(cluster: &Cluster, node: usize, channel: &str, status: i32) -> String {
    let mut command = Command::new(binaries::orderer());
    command.args(["ledger", "allow-vote", channel]);
    command.env("FABRIC_CFG_PATH", cluster.members[node].folder());
    let output = command.output().expect("the process should run");
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

pub(crate) async fn second_of_two_members_votes_after_allow_vote() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(2)).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&all, &oracle).await;
    cluster.stop(&all);
    assert!(allow_vote(&cluster, 0, "fixture", 0).contains("nothing to do"));
    let backup = back_up(&cluster, 1);
    cluster.members[1].wipe();
    copy(&backup.join("."), cluster.members[1].folder());
    cluster.launch(&all);
    cluster.members[1]
        .node
        .wait_for("orderer ledger allow-vote", TIMEOUT);
    assert!(allow_vote(&cluster, 1, "fixture", 1).contains("a node is running"));
    cluster.stop(&[1]);
    assert!(allow_vote(&cluster, 1, "other", 1).contains("does not have the channel"));
    assert!(allow_vote(&cluster, 1, "fixture", 0).contains("will vote"));
    cluster.launch(&[1]);
    cluster.orders(&all, &oracle).await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn bft_channel_with_two_lost_logs_orders_after_accept_copy() {
    let oracle = oracle();
    let mut cluster = Cluster::start(&ClusterSpec::bft(4)).await;
    let (all, lost) = (cluster.all(), [2, 3]);
    cluster.orders(&[0], &oracle).await;
    cluster.equal_heights(&all, cluster.channel()).await;
    cluster.stop(&lost);
    for node in lost {
        cluster.members[node].wipe_log();
    }
    cluster.launch(&lost);
    let advice = cluster.channel_info(2, cluster.channel());
    assert!(advice.contains("orderer ledger accept-copy"), "{advice}");
    cluster.stop(&lost);
    cluster.accept_copy(&lost);
    cluster.launch(&lost);
    cluster.assert_converged(&all, &oracle).await;
}

/// An operator accepts a stale copy. Both sides detect the fork and halt, reporting the first differing block.
pub(crate) async fn proven_fork_halts_the_channel() {
    let oracle = oracle();
    let mut cluster = with_an_old_copy(&oracle, false).await;
    cluster.accept_copy(&[COPIED_NODE]);
    cluster.launch(&[COPIED_NODE, AWAY]);
    cluster.orders(&[COPIED_NODE, AWAY], &oracle).await;
    let leader = cluster.leader().await;
    cluster.members[FAILING].node.start();
    let mut reported = Vec::new();
    for node in [FAILING, leader] {
        let text = "is quarantined: ";
        cluster.members[node].node.wait_for(text, TIMEOUT);
        let log = cluster.members[node].node.log();
        let (_, reason) = log.split_once(text).expect("a reason");
        let (_, block) = reason.split_once("both validly signed: block ").expect("a block");
        let (number, hashes) = block.split_once(" has hash ").expect("hashes");
        let mut hashes: Vec<_> = hashes
            .split_whitespace()
            .filter(|word| word.len() == 64)
            .take(2)
            .collect();
        hashes.sort_unstable();
        reported.push((number.to_owned(), hashes.join(" ")));
        let info = cluster.channel_info(node, cluster.channel());
        assert!(info.contains("two histories"), "{info}");
    }
    assert_eq!(reported[0], reported[1], "both name the same two blocks");
    let status = cluster.ordain(&[
        "status",
        "--once",
        "-c",
        &cluster.connection_file(leader).display().to_string(),
    ]);
    assert_eq!(status.status.code(), Some(3), "{status:?}");
}

/// The other program is Fabric's orderer. Its vote requests state no spare vote.
pub(crate) async fn wiped_member_elects_another_program_after_allow_vote() {
    let mut spec = ClusterSpec::with_members(2).for_fabric();
    spec.key = client::crypto::KeyType::P256;
    let mut cluster = Cluster::new(&spec);
    let program = Program::other().expect("ORDAIN_OTHER should be set to another orderer");
    cluster.members[0].node.set_program(program.path);
    let (all, oracle) = (cluster.all(), oracle());
    cluster.launch(&all);
    cluster.join(&all).await;
    cluster.orders(&[1], &oracle).await;
    cluster.until_height(0, 2).await;
    for member in &mut cluster.members {
        member.node.kill();
    }
    cluster.members[1].wipe();
    cluster.launch(&all);
    cluster.join(&[1]).await;
    cluster.members[1]
        .node
        .wait_for("orderer ledger allow-vote", TIMEOUT);
    cluster.stop(&[1]);
    assert!(allow_vote(&cluster, 1, "fixture", 0).contains("will vote"));
    cluster.launch(&[1]);
    cluster.orders(&[1], &oracle).await;
}
