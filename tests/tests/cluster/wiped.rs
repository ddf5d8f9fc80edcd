//! Nodes that lost their data or their log.

use std::fs;
use std::time::Duration;

use node_api::participation::ChannelInfo;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::deployment::local_addresses;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::oracle::Oracle;

/// How long to check that no leader is elected while one of the two running nodes is not allowed to vote. Spans several
/// election timeouts.
const LEADERLESS_PERIOD: Duration = Duration::from_secs(4);

/// Starts three members, orders some blocks, stops the last member and applies `wipe` to it.
async fn with_one_wiped(oracle: &Oracle, wipe: impl Fn(&Cluster, usize)) -> Cluster {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    cluster.orders(&cluster.all(), oracle).await;
    cluster.agree(&cluster.all(), oracle).await;
    for member in &mut cluster.members {
        member.node.kill();
    }
    wipe(&cluster, 2);
    cluster
}

/// Asserts that the newly started `nodes` elect no leader, because too few of them may vote.
pub(crate) async fn assert_does_not_vote(cluster: &Cluster, nodes: &[usize]) {
    tokio::time::sleep(LEADERLESS_PERIOD).await;
    for node in nodes {
        let log = cluster.members[*node].node.log();
        assert!(
            !log.contains("Start accepting requests as Raft leader"),
            "node {node} was elected with the vote of a node that lost its log"
        );
    }
}

/// Removes and re-adds a node that reports a lost log, and waits until it votes.
pub(crate) async fn repair(cluster: &Cluster, oracle: &Oracle, node: usize) {
    cluster.orders(&[0, 1], oracle).await;
    // The node detects the loss once it hears from the leader.
    let height = cluster.equal_heights(&[0, 1], cluster.channel()).await;
    cluster.until_height(node, height).await;
    // A newly elected leader has not heard from the others yet, and rejects member removals.
    let two_are_alive =
        |info: &ChannelInfo| info.consensus.as_ref().is_some_and(|raft| raft.active.len() >= 2);
    cluster
        .until_info(0, "two members that are alive", two_are_alive)
        .await;
    cluster.remove_and_add(0, node);
    cluster.until_consenter(node).await;
    cluster.orders(&[0, 1, node], oracle).await;
}

/// Asserts that the repaired node votes: with another member down, the majority depends on it.
pub(crate) async fn assert_counts(cluster: &mut Cluster, oracle: &Oracle) {
    cluster.members[0].node.kill();
    cluster.orders(&[1, 2], oracle).await;
    cluster.members[0].node.start();
    cluster.assert_converged(&[0, 1, 2], oracle).await;
}

pub(crate) async fn wiped_node_does_not_vote_until_repaired() {
    let oracle = oracle();
    let mut cluster = with_one_wiped(&oracle, |cluster, node| cluster.members[node].wipe()).await;
    cluster.launch(&[0, 2]);
    cluster.join(&[2]).await;
    assert_does_not_vote(&cluster, &[0, 2]).await;
    cluster.members[1].node.start();
    repair(&cluster, &oracle, 2).await;
    assert_counts(&mut cluster, &oracle).await;
}

pub(crate) async fn node_without_log_does_not_vote_until_repaired() {
    let oracle = oracle();
    let mut cluster = with_one_wiped(&oracle, |cluster, node| cluster.members[node].wipe_log()).await;
    cluster.launch(&[0, 2]);
    assert_does_not_vote(&cluster, &[0, 2]).await;
    cluster.assert_stale_reads(2);
    cluster.members[1].node.start();
    repair(&cluster, &oracle, 2).await;
    assert_counts(&mut cluster, &oracle).await;
}

/// Uses the default `EvictionSuspicion`, so that no case can pass by waiting for that timeout.
fn with_default_suspicion(mut spec: ClusterSpec) -> ClusterSpec {
    let variable = ("ORDERER_CONSENSUS_EVICTIONSUSPICION".to_owned(), "10m".to_owned());
    spec.variables.push(variable);
    spec
}

fn restart_wiped(cluster: &mut Cluster, node: usize) {
    cluster.members[node].node.kill();
    cluster.members[node].wipe();
    cluster.launch(&[node]);
}

pub(crate) async fn wiped_member_catches_up_with_readded_leader() {
    let mut cluster = Cluster::start(&with_default_suspicion(ClusterSpec::with_members(3))).await;
    let oracle = oracle();
    for node in [0, 1] {
        cluster.remove(2, node).await;
        cluster.until_follower(node).await;
        cluster.add(2, node).await;
        cluster.until_consenter(node).await;
        cluster.orders(&cluster.all(), &oracle).await;
    }
    restart_wiped(&mut cluster, 2);
    cluster.remove(0, 2).await;
    cluster.join(&[2]).await;
    cluster.until_follower(2).await;
    cluster.add(0, 2).await;
    cluster.until_consenter(2).await;
    cluster.orders(&cluster.all(), &oracle).await;
    assert_counts(&mut cluster, &oracle).await;
}

/// Grows a channel from node 0 to three members, then wipes node 0 and replaces its raft id.
async fn with_founder_wiped(mut cluster: Cluster, oracle: &Oracle) -> Cluster {
    cluster.launch(&[0, 1, 2]);
    cluster.join(&[0, 1, 2]).await;
    for node in [1, 2] {
        cluster.add(0, node).await;
        cluster.until_consenter(node).await;
        cluster.orders(&[0, node], oracle).await;
    }
    restart_wiped(&mut cluster, 0);
    cluster.remove(1, 0).await;
    cluster.add(1, 0).await;
    cluster
}

/// The genesis block does not contain the address of any other node, so the command must choose a later block.
pub(crate) async fn wiped_founder_joins_with_newest_config_block() {
    let spec = with_default_suspicion(ClusterSpec::with_members(1).with_spares(2));
    let oracle = oracle();
    let cluster = with_founder_wiped(Cluster::new(&spec), &oracle).await;
    let genesis = cluster.folder().join("founder.block");
    fs::write(&genesis, cluster.genesis_bytes()).expect("a block file");
    let connection = cluster.connection_file_of("all", &[0, 1, 2]);
    let admin = cluster.members[0].addresses().admin.to_string();
    let (genesis, connection) = (genesis.display().to_string(), connection.display().to_string());
    let output = cluster.ordain(&[
        "channel",
        "join",
        "-b",
        &genesis,
        "-c",
        &connection,
        "--admin",
        &admin,
    ]);
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{printed}");
    assert!(printed.contains("joining with config block"), "{printed}");
    cluster.until_consenter(0).await;
    cluster.assert_converged(&[0, 1, 2], &oracle).await;
}

/// The genesis block lists only one consenter, but includes the endpoints of all nodes.
pub(crate) async fn wiped_founder_finds_channel_at_other_endpoints() {
    let mut spec = with_default_suspicion(ClusterSpec::with_members(1).with_spares(2));
    spec.addresses = (0..3).map(|_| local_addresses()).collect();
    spec.endpoints = Some(spec.addresses.iter().map(|node| node.client.clone()).collect());
    let oracle = oracle();
    let cluster = with_founder_wiped(Cluster::new(&spec), &oracle).await;
    cluster.join(&[0]).await;
    let height = cluster.equal_heights(&[1, 2], cluster.channel()).await;
    cluster.until_height(0, height).await;
    cluster.assert_converged(&[0, 1, 2], &oracle).await;
}

/// `docs/spec/dropin.md` §5: a stopped node's snapshot folder is deleted, but its log is kept.
pub(crate) async fn deleted_snapshots_are_recreated() {
    let oracle = oracle();
    let mut spec = ClusterSpec::with_members(3);
    spec.options.snapshot_interval_size = 1 << 10;
    let mut cluster = Cluster::start(&spec).await;
    let all = cluster.all();
    for _ in 0..8 {
        cluster.orders(&all, &oracle).await;
    }
    let folder = cluster.members[2].snap_folder().join("fixture");
    let count = |what: &str| {
        let entries = fs::read_dir(&folder).unwrap_or_else(|error| panic!("{what}: {error}"));
        entries.count()
    };
    assert!(count("before") >= 4, "{} checkpoints", count("before"));
    cluster.members[2].node.kill();
    fs::remove_dir_all(cluster.members[2].snap_folder()).expect("removed");
    for _ in 0..4 {
        cluster.orders(&[0, 1], &oracle).await;
    }
    cluster.members[2].node.start();
    for _ in 0..4 {
        cluster.orders(&all, &oracle).await;
    }
    let there = async || (count("after") > 0).then_some(());
    cluster.wait_for_some("a checkpoint", there).await;
    cluster.members[2]
        .node
        .wait_for("channel=fixture node=3", TIMEOUT);
    cluster.assert_converged(&all, &oracle).await;
}
