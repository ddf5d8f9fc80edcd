//! Operator-visible behaviour of BFT channels: REST, readiness and the process log.

use std::time::Duration;

use node_api::participation::{ChannelInfo, Relation};
use sdk::participation::BlockChoice;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::wait;

use super::operations::status_until;

async fn info(cluster: &Cluster, node: usize) -> ChannelInfo {
    let info = cluster.admin(node).info(cluster.channel()).await;
    info.expect("the channel")
}

#[tokio::test(flavor = "multi_thread")]
async fn member_status_tracks_join_quorum_and_removal() {
    let mut cluster = Cluster::new(&ClusterSpec::bft(4));
    cluster.launch(&[1]);
    cluster.join(&[1]).await;
    let alone = info(&cluster, 1).await;
    let shown = (
        alone.status.as_str(),
        alone.consensus_relation.as_str(),
        alone.height,
    );
    assert_eq!(shown, ("active", "consenter", 1));
    let connection = cluster.connection_file(1);
    status_until(
        &connection,
        3,
        "1 of 4 consenters are responding, 3 are needed (no_quorum)",
    );

    cluster.launch(&[0, 2, 3]);
    cluster.join(&[0, 2, 3]).await;
    cluster.orders(&cluster.all(), &oracle()).await;
    let well = status_until(&connection, 0, "VIEW");
    assert!(well.contains("4 of 4 (min 3)"), "{well}");

    let address = cluster.members[3].addresses().cluster.to_string();
    cluster.configure(0, &["remove-consenter", &address]);
    let is_follower = async || info(&cluster, 3).await.consensus_relation == Relation::Follower;
    wait::until("the node to become a follower", TIMEOUT, is_follower).await;
    let newest = cluster
        .admin(3)
        .block(cluster.channel(), BlockChoice::Newest)
        .await;
    let refused = newest.unwrap_err().to_string();
    assert!(refused.contains("he is a follower"), "{refused}");
}

/// Logger names, function names and the last field must match the patterns that scripts search for.
#[tokio::test(flavor = "multi_thread")]
async fn member_log_has_the_lines_that_scripts_expect() {
    let mut spec = ClusterSpec::bft(4);
    // The lines refer to view 0, which must last until all members have joined and the first block is written.
    spec.leader_silence = Duration::from_secs(5);
    let logging = "info:orderer.consensus.smartbft=debug:grpc=debug".to_owned();
    spec.variables = vec![("FABRIC_LOGGING_SPEC".to_owned(), logging)];
    let mut cluster = Cluster::start(&spec).await;
    cluster.orders(&[0], &oracle()).await;
    let address = cluster.members[3].addresses().cluster.to_string();
    cluster.configure(0, &["remove-consenter", &address]);
    cluster.members[2].node.kill();
    for (node, text) in [
        (0, " INFO [orderer.consensus.smartbft.chain] "),
        (0, " -> SmartBFT-v3 is now servicing chain channel=fixture"),
        (
            0,
            " -> Changing to leader role, current view: 0, current leader: 1 channel=fixture",
        ),
        (
            1,
            " -> Changing to follower role, current view: 0, current leader: 1 channel=fixture",
        ),
        (
            0,
            " INFO [orderer.consensus.smartbft.consensus] startView -> Starting view with number 0, sequence 1, and \
             decisions 0 channel=fixture",
        ),
        (1, " DEBU [orderer.consensus.smartbft.chain] "),
        (1, " -> Message from 1 channel=fixture"),
        (1, " -> 2 got message from 1: <PrePrepare with view: 0, seq: 1"),
        (0, " deleteRequest -> Removed request "),
        (
            1,
            " INFO [orderer.consensus.smartbft] verifyConfigUpdateMsg -> Applying filters for config update of type \
             CONFIG to channel fixture channel=fixture",
        ),
        (3, " -> Evicted in reconfiguration, shutting down channel=fixture"),
        (
            1,
            " -> Closing: connection error: desc = \"error reading from server: EOF\"",
        ),
        (1, " DEBU [grpc] "),
        (
            1,
            " -> Subchannel Connectivity change to IDLE, last error: connection error: ",
        ),
    ] {
        cluster.members[node].node.wait_for(text, TIMEOUT);
    }
}
