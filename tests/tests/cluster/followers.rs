//! Nodes that only follow a channel, although it publishes their endpoints.

use bytes::Bytes;
use protos::status::Condition;
use protos::wire::common::Status;
use tests::fixture::cluster::check::{SubmitError, TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;
use tests::fixture::http::Caller;
use tests::fixture::metrics::Scrape;

const WARNING: &str = "published_without_vote";

async fn start_with_metrics(spec: ClusterSpec) -> Cluster {
    let settings = "Metrics:\n  Provider: prometheus\n".to_owned();
    Cluster::start(&ClusterSpec { settings, ..spec }).await
}

/// Waits until `node` is a follower with all blocks. Asserts the status of its refusal, and returns the transaction ID.
async fn assert_refuses(cluster: &Cluster, node: usize, expected: Status) -> String {
    cluster.until_follower(node).await;
    cluster.equal_heights(&[0, node], cluster.channel()).await;
    let envelope = cluster.signer().transaction(Bytes::from_static(b"x"));
    let response = cluster.submit(node, envelope.bytes).await;
    let Err(SubmitError::Refused(status, info)) = response else {
        panic!("expected a rejection, got {response:?}");
    };
    assert_eq!(status, expected as i32, "{info}");
    assert!(Condition::from_info(&info).is_not_taken(), "{info}");
    envelope.tx_id.to_string()
}

/// Asserts that the metric and `ordain status` agree with `is_reported`.
async fn assert_reported(cluster: &Cluster, node: usize, is_reported: bool) {
    let tls = cluster.admin_tls_files();
    let shows = Some((tls.certificate.as_path(), tls.key.as_path()));
    let caller = Caller::tls(&cluster.members[node].addresses().operations, &tls.ca, shows);
    let (_, metrics) = caller.get("/metrics").await.expect("the metrics");
    let value = Scrape::parse(&metrics).value(&format!("ordain_channel_{WARNING}{{channel=\"fixture\"}}"));
    assert_eq!(value > 0.0, is_reported);
    let status = cluster.until_status(node, true).await;
    assert_eq!(status.contains(WARNING), is_reported, "{status}");
    assert!(!(is_reported && status.contains("all well")), "{status}");
}

pub(crate) async fn former_consenter_stays_unavailable_after_restart_and_replacement() {
    let mut cluster = start_with_metrics(ClusterSpec::with_members(3)).await;
    cluster.orders(&cluster.all(), &oracle()).await;
    assert_reported(&cluster, 2, false).await;
    cluster.remove(0, 2).await;
    for count in [7, 8] {
        cluster.set_batch_count(0, count).await;
    }
    let tx_id = assert_refuses(&cluster, 2, Status::ServiceUnavailable).await;
    cluster.members[2]
        .node
        .wait_for(&format!("is not a consenter (transaction {tx_id})"), TIMEOUT);
    assert_reported(&cluster, 2, true).await;

    cluster.stop(&[2]);
    cluster.launch(&[2]);
    assert_refuses(&cluster, 2, Status::ServiceUnavailable).await;

    // No config has ever listed the key of the replacement.
    cluster.stop(&[2]);
    cluster.members[2].wipe();
    cluster.members[2].install(&cluster.second_tls_files(2));
    cluster.launch(&[2]);
    cluster.join_with(2, &cluster.config_block(0).await).await;
    assert_refuses(&cluster, 2, Status::ServiceUnavailable).await;
    assert_reported(&cluster, 2, true).await;

    cluster.add(0, 2).await;
    cluster.until_consenter(2).await;
    cluster.orders(&cluster.all(), &oracle()).await;
    assert_reported(&cluster, 2, false).await;
}

pub(crate) async fn doctor_advises_activating_a_key_that_the_config_lists() {
    let cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    cluster.orders(&cluster.all(), &oracle()).await;
    let files = cluster.second_tls_files(2);
    cluster.members[2].install(&files);
    cluster.rotate(0, 2, &files).await;
    assert_refuses(&cluster, 2, Status::ServiceUnavailable).await;
    let connection = cluster
        .connection_file_of("all", &cluster.all())
        .display()
        .to_string();
    let report = ended_with(3, &cluster.ordain(&["doctor", "-c", &connection]));
    let report = report.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        report.contains("next: activate the key") && report.contains("publishes this node's endpoint"),
        "{report}"
    );
    for text in [report, cluster.members[2].node.log()] {
        assert!(!text.contains("restore the node's old"), "{text}");
    }
}

pub(crate) async fn published_follower_that_never_voted_keeps_fabrics_response() {
    let mut cluster = start_with_metrics(ClusterSpec::with_members(1).with_spares(1)).await;
    cluster.launch(&[1]);
    cluster.join(&[1]).await;
    assert_refuses(&cluster, 1, Status::BadRequest).await;
    assert_reported(&cluster, 1, false).await;
    let [first, second] = [0, 1].map(|node| cluster.members[node].addresses().client.to_string());
    cluster.configure(0, &["set-endpoints", "OrdererMSP", &first, &second]);
    let tx_id = assert_refuses(&cluster, 1, Status::BadRequest).await;
    cluster.members[1].node.wait_for(&tx_id, TIMEOUT);
    assert_reported(&cluster, 1, true).await;
}
