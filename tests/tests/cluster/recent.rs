//! Nodes that join at a recent block without fetching the earlier blocks.

use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use protos::wire::common::Status;
use protos::{BlockNumber, SealedBlock};
use sdk::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use sdk::participation::BlockChoice;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ordain_command;
use tests::oracle::Oracle;

/// The number of a block that is neither a config block nor the predecessor of a config block.
const OLD: u64 = 3;

/// Starts a channel with a config block between normal blocks, and a spare node.
async fn with_history(spec: ClusterSpec, oracle: &Oracle) -> Cluster {
    let mut cluster = Cluster::start(&spec.with_spares(1)).await;
    cluster.launch(&[cluster.spec().members]);
    cluster.orders(&[0; 6], oracle).await;
    cluster.set_batch_count(0, 7).await;
    cluster.orders(&[0; 4], oracle).await;
    std::fs::write(cluster.folder().join("genesis.block"), cluster.genesis_bytes()).expect("a file");
    cluster
}

fn join_command(cluster: &Cluster, node: usize, how: &[&str]) -> Command {
    let join = ["channel", "join", "--block", "genesis.block"];
    let mut command = ordain_command(&cluster.connection_file(node), &join);
    command.args(how).current_dir(cluster.folder());
    command
}

fn join(cluster: &Cluster, node: usize, how: &[&str]) -> Result<(), String> {
    let Output { status, stderr, .. } = join_command(cluster, node, how)
        .output()
        .expect("the process should run");
    let printed = String::from_utf8_lossy(&stderr).into_owned();
    status.success().then_some(()).ok_or(printed)
}

async fn newest(cluster: &Cluster, node: usize) -> SealedBlock {
    let newest = cluster
        .admin(node)
        .block(cluster.channel(), BlockChoice::Newest)
        .await;
    newest.expect("the newest block")
}

/// Asserts that `node` counts towards the quorum while the `stopped` nodes are down, has the same chain as node 0, and
/// lacks the old blocks.
async fn assert_orders_without(cluster: &mut Cluster, node: usize, stopped: &[usize], oracle: &Oracle) {
    cluster.until_consenter(node).await;
    cluster.orders(&[node], oracle).await;
    cluster.stop(stopped);
    cluster.orders(&[node], oracle).await;
    cluster.members[node].node.kill();
    cluster.members[node].node.start();
    cluster.orders(&[node], oracle).await;
    cluster.equal_heights(&[0, node], cluster.channel()).await;
    assert_eq!(
        newest(cluster, node).await.hash(),
        newest(cluster, 0).await.hash()
    );
    let connection = cluster
        .connect(node)
        .await
        .expect("the connection should succeed");
    let seek = Seek::one(Position::Number(BlockNumber(OLD)));
    let old = DeliverStream::new(&connection, cluster.signer(), seek, Resume::NEVER)
        .next()
        .await;
    let is_not_found =
        matches!(old, Err(DeliverError::Refused { status }) if status == Status::NotFound as i32);
    assert!(is_not_found, "{old:?}");
    cluster.launch(stopped);
    let complete: Vec<_> = cluster.all().into_iter().filter(|other| *other != node).collect();
    cluster.assert_converged(&complete, oracle).await;
}

/// Returns the warnings printed by `ordain config add-consenter`.
fn warning(cluster: &Cluster, node: usize, more: &[&str]) -> String {
    let member = &cluster.members[node];
    let address = member.addresses().cluster.to_string();
    let add = ["config", "add-consenter", &address, "--dry-run"];
    let mut command = ordain_command(&cluster.connection_file(0), &add);
    command
        .args(more)
        .arg("--tls-cert")
        .arg(member.tls_files().certificate);
    let output = command.output().expect("the process should run");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

pub(crate) async fn recent_joiner_follows_then_orders_once_added() {
    let oracle = oracle();
    let mut cluster = with_history(ClusterSpec::with_members(3), &oracle).await;
    let admin = cluster.members[3].addresses().admin.to_string();
    assert!(warning(&cluster, 3, &[]).contains("cannot determine whether"));
    let printed = warning(&cluster, 3, &["--node-admin", &admin]);
    assert!(
        printed.contains("the node has not joined the channel and has 0 of"),
        "{printed}"
    );

    join(&cluster, 3, &["--recent"]).expect("the node should join");
    assert!(
        cluster.members[3]
            .node
            .log()
            .contains("verified using 2 of 3 consenters")
    );
    cluster.orders(&[0], &oracle).await;
    cluster
        .until_height(3, cluster.highest_other_height(3).await)
        .await;
    assert_eq!(warning(&cluster, 3, &["--node-admin", &admin]), "");
    let again = join(&cluster, 3, &["--recent"]).expect_err("it has the channel");
    assert!(again.contains("already exists"), "{again}");
    cluster.add_consenter(0, 3);
    assert_orders_without(&mut cluster, 3, &[1], &oracle).await;
}

pub(crate) async fn recent_join_without_majority_requires_operator_hash() {
    let oracle = oracle();
    let mut cluster = with_history(ClusterSpec::with_members(3), &oracle).await;
    // The node is a consenter before it joins.
    cluster.add(0, 3).await;
    cluster.orders(&[0, 0], &oracle).await;
    let tip = newest(&cluster, 0).await;
    cluster.stop(&[2]);
    let refused = join(&cluster, 3, &["--recent"]).expect_err("no majority");
    for part in ["only 2 of 4 consenters confirm", "next: start a majority", "--at"] {
        assert!(refused.contains(part), "{refused}");
    }
    let at = |hash: &[u8]| format!("{}@{}", tip.number(), hex::encode(hash));
    let refused = join(&cluster, 3, &["--at", &at(&[7; 32])]).expect_err("another hash");
    assert!(refused.contains(&hex::encode(tip.hash())), "{refused}");
    assert!(
        cluster.info(3).await.is_none(),
        "a rejected join should leave nothing behind"
    );

    join(&cluster, 3, &["--at", &at(tip.hash())]).expect("the node should join");
    cluster.launch(&[2]);
    assert_orders_without(&mut cluster, 3, &[1], &oracle).await;
}

pub(crate) async fn bft_recent_join_needs_only_one_member() {
    let oracle = oracle();
    let mut cluster = with_history(ClusterSpec::bft(4), &oracle).await;
    cluster.outgrow_bft_history(0, &oracle).await;
    let tip = newest(&cluster, 0).await.number().0;
    cluster.stop(&[1, 2, 3]);
    join(&cluster, 4, &["--recent"]).expect("the node should join");
    let first = cluster.until_pruned(4, 1).await.first_block;
    assert_eq!(
        first,
        tip - 4,
        "the member needs five blocks to recognise duplicates"
    );
    cluster.launch(&[1, 2, 3]);
    cluster.orders(&[0], &oracle).await;
    cluster.add_consenter(0, 4);
    assert_orders_without(&mut cluster, 4, &[1], &oracle).await;
}

pub(crate) async fn bft_member_that_joined_recent_recognises_duplicates() {
    let oracle = oracle();
    let mut cluster = with_history(ClusterSpec::bft(4), &oracle).await;
    let envelope = cluster.signer().transaction(b"once"[..].into()).bytes;
    oracle.sent(&envelope);
    cluster.submit(0, envelope.clone()).await.expect("committed");
    cluster.orders(&[0; 3], &oracle).await;
    cluster.members[1].node.kill();
    cluster.members[1].wipe();
    cluster.launch(&[1]);
    join(&cluster, 1, &["--recent"]).expect("the node should join");
    // A member that does not know the envelope would forward it or, as the leader, order it.
    let height = cluster.equal_heights(&[0, 1], cluster.channel()).await;
    cluster.members[2].node.kill();
    cluster.members[3].node.kill();
    cluster.submit(1, envelope).await.expect("known without a quorum");
    assert_eq!(cluster.equal_heights(&[0, 1], cluster.channel()).await, height);
}

pub(crate) async fn crash_during_recent_join_leaves_follower_or_nothing() {
    const CRASHES: u32 = 8;
    let oracle = oracle();
    let mut cluster = with_history(ClusterSpec::with_members(1), &oracle).await;
    let started_at = Instant::now();
    join(&cluster, 1, &["--recent"]).expect("the node should join");
    let whole: Duration = started_at.elapsed();
    for crash in 1..=CRASHES {
        cluster
            .admin(1)
            .remove(cluster.channel())
            .await
            .expect("the channel should be removed");
        let mut joining = join_command(&cluster, 1, &["--recent", "--timeout", "1s"]);
        let mut joining = joining
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the process should run");
        // The disk writes happen near the end of the join.
        tokio::time::sleep(whole * (CRASHES + crash) / (2 * CRASHES)).await;
        cluster.members[1].node.kill();
        let is_acknowledged = joining.wait().expect("the operation should finish").success();
        cluster.members[1].node.start();
        if cluster.info(1).await.is_none() {
            assert!(!is_acknowledged, "crash {crash} has lost the channel");
            join(&cluster, 1, &["--recent"]).expect("the node should join");
        }
        cluster.orders(&[0], &oracle).await;
        cluster
            .until_height(1, cluster.highest_other_height(1).await)
            .await;
    }
    cluster.assert_no_error();
}
