//! The main path of the ordering service with real processes, once for each protocol: `cargo suite smoke`.
//!
//! `cargo test-ordering` runs this suite instead of `node` and `cluster`, which test each step in depth.

use std::fs;

use serde_json::Value;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;

/// Number of acknowledgements that demonstrates progress.
const PROGRESS_ACKS: usize = 100;

#[tokio::test(flavor = "multi_thread")]
async fn raft_proves_a_transaction_after_failover_and_update() {
    let proven = fail_over_update_and_prove(&ClusterSpec::with_members(3)).await;
    assert_eq!(proven["bft"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn bft_proves_a_transaction_after_failover_and_update() {
    let proven = fail_over_update_and_prove(&ClusterSpec::bft(4)).await;
    assert_eq!(proven["bft"], true);
}

/// Returns the output of `ordain verify`.
async fn fail_over_update_and_prove(spec: &ClusterSpec) -> Value {
    let mut cluster = Cluster::start(spec).await;
    kill_leader_under_load(&mut cluster).await;
    update_config(&cluster).await;
    prove_transaction(&cluster).await
}

async fn kill_leader_under_load(cluster: &mut Cluster) {
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(cluster, &all, &oracle, LoadSpec::default());
    load.wait_for_progress(PROGRESS_ACKS).await;
    let leader = cluster.leader().await;
    cluster.members[leader].node.kill();
    cluster.leader_other_than(leader).await;
    load.wait_for_progress(PROGRESS_ACKS).await;
    cluster.members[leader].node.start();
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

async fn update_config(cluster: &Cluster) {
    let before = cluster.config_block(0).await;
    cluster.configure(0, &["set-batch", "--absolute-bytes", "5000000"]);
    cluster.equal_heights(&cluster.all(), cluster.channel()).await;
    for node in cluster.all() {
        assert_ne!(cluster.config_block(node).await.header, before.header);
    }
}

async fn prove_transaction(cluster: &Cluster) -> Value {
    let connection = cluster.connection_file_of("all", &cluster.all());
    let client = sdk::Client::open(&connection).expect("the connection file should be valid");
    let receipt = client
        .submit("hello")
        .await
        .expect("the transaction should commit");
    cluster.equal_heights(&cluster.all(), cluster.channel()).await;

    let id = receipt.tx_id.to_string();
    let connection = connection.display().to_string();
    let prove = ["proof", &id, "-o", "proof", "--cache", "cache", "-c", &connection];
    ended_with(0, &cluster.ordain(&prove));
    fs::write(cluster.folder().join("genesis"), cluster.genesis_bytes())
        .expect("the folder should be writable");
    let verified = cluster.ordain(&["verify", "proof", "--genesis", "genesis", "--json"]);
    let proven: Value = serde_json::from_str(&ended_with(0, &verified)).expect("the output should be JSON");
    assert_eq!(proven["payload"], "hello");
    proven
}
