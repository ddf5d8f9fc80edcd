//! BFT clusters whose links have limited bandwidth.

use std::time::Duration;

use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::relay::Relay;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::oracle::Oracle;

const ROUND_TRIP: Duration = Duration::from_millis(20);

async fn start_behind_relays(mut spec: ClusterSpec) -> (Cluster, Vec<Relay>) {
    let relays = spec.delay_links(ROUND_TRIP).await;
    (Cluster::start(&spec).await, relays)
}

/// Makes a block of `bytes` bytes the newest block of `nodes`.
async fn order_large(cluster: &Cluster, nodes: &[usize], bytes: usize, oracle: &Oracle) {
    cluster.orders(nodes, oracle).await;
    let height = cluster.equal_heights(nodes, cluster.channel()).await;
    let envelope = cluster.signer().transaction(vec![7; bytes].into()).bytes;
    oracle.sent(&envelope);
    // The response may time out on a loaded machine, so the heights decide.
    if cluster.submit(nodes[0], envelope.clone()).await.is_ok() {
        oracle.acknowledged(&envelope);
    }
    for node in nodes {
        cluster.until_height(*node, height + 1).await;
    }
}

async fn leader_is_replaced(spec: ClusterSpec, block_bytes: usize, bytes_per_second: u32) {
    let (mut cluster, relays) = start_behind_relays(spec).await;
    let (all, oracle) = (cluster.all(), oracle());
    order_large(&cluster, &all, block_bytes, &oracle).await;
    let leader = cluster.leader().await;
    let others: Vec<_> = all.iter().copied().filter(|node| *node != leader).collect();
    for relay in &relays {
        relay.limit(bytes_per_second);
    }
    cluster.members[leader].node.kill();
    cluster.leader_other_than(leader).await;
    cluster.orders(&others, &oracle).await;

    for relay in &relays {
        relay.limit(u32::MAX);
    }
    cluster.launch(&[leader]);
    cluster.assert_converged(&all, &oracle).await;
}

/// The messages of one view change take 4 s, twice the view-change timeout.
pub(crate) async fn view_change_ends_although_it_exceeds_its_timeout() {
    leader_is_replaced(ClusterSpec::bft(4), 400_000, 500_000).await;
}

/// The generated timeouts, and nearly the largest block.
pub(crate) async fn view_change_ends_after_a_9_mb_block_on_slow_links() {
    let spec = ClusterSpec {
        leader_silence: Duration::from_secs(3),
        ..ClusterSpec::bft(4)
    };
    leader_is_replaced(spec, 9_000_000, 2_000_000).await;
}

pub(crate) async fn member_fetches_a_block_that_exceeds_the_pull_timeout() {
    let mut spec = ClusterSpec::bft(4);
    let pull_timeout = "ORDERER_GENERAL_CLUSTER_REPLICATIONPULLTIMEOUT";
    spec.variables.push((pull_timeout.to_owned(), "1s".to_owned()));
    let (mut cluster, relays) = start_behind_relays(spec).await;
    let (all, oracle) = (cluster.all(), oracle());
    let (others, lagging) = ([0, 1, 2], 3);
    cluster.orders(&all, &oracle).await;
    cluster.stop(&[lagging]);
    order_large(&cluster, &others, 1_000_000, &oracle).await;
    // A view change could otherwise carry the large block.
    cluster.orders(&others, &oracle).await;
    let height = cluster.highest_other_height(lagging).await;

    for relay in &relays {
        relay.limit(400_000);
    }
    cluster.launch(&[lagging]);
    cluster.until_height(lagging, height).await;
    cluster.assert_converged(&all, &oracle).await;
}
