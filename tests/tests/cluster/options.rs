//! Raft options that change while the nodes run.

use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};

/// With the old value of either option, the election would take longer than the test waits.
pub(crate) async fn changed_raft_options_apply_without_a_restart() {
    let mut spec = ClusterSpec::with_members(3);
    (spec.options.tick_interval, spec.options.election_tick) = ("1s".to_owned(), 10_000);
    let (oracle, mut cluster) = (oracle(), Cluster::start(&spec).await);
    cluster.configure(
        cluster.leader().await,
        &["set-options", "TickInterval=20ms", "ElectionTick=100"],
    );
    for member in &cluster.members {
        member.node.wait_for("election timeout 2s", TIMEOUT);
    }
    let leader = cluster.leader().await;
    cluster.members[leader].node.kill();
    cluster.leader_other_than(leader).await;
    cluster.launch(&[leader]);
    cluster.assert_converged(&cluster.all(), &oracle).await;
}
