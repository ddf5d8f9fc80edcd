//! A mistake in a renewal shows in `ordain status` while the node still runs.

use std::fs;
use std::path::Path;

use testca::{Authority, Pair};
use tests::fixture::clients::until;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::{ordain, printed};

fn status(cluster: &Cluster) -> String {
    printed(&ordain(&cluster.connection_file(0), &["status", "--once"]))
}

/// Replaces `file` and reloads it. The status must report `fault`, and new clients must still be served.
async fn assert_is_reported(cluster: &Cluster, file: &Path, replacement: &str, fault: &str) {
    let original = fs::read(file).expect("the file should exist");
    assert!(!status(cluster).contains(fault));
    fs::write(file, replacement).expect("the file should be writable");
    let node = &cluster.members[0].node;
    let reloads = || node.log().matches("TLS files for").count();
    let before = reloads();
    node.reload();
    until("a reload", TIMEOUT, || reloads() > before).await;
    let shown = status(cluster);
    assert!(shown.contains(fault), "{shown}");
    assert!(!shown.contains("next: restart the node"), "{shown}");
    cluster.orders(&[0], &oracle()).await;
    fs::write(file, original).expect("the file should be writable");
    assert!(!status(cluster).contains(fault));
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_without_its_key_is_reported() {
    let cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    let other = Authority::new("ca").issue("node").certificate;
    let tls = cluster.members[0].tls_files().certificate;
    assert_is_reported(&cluster, &tls, &other, "with key").await;
    assert_is_reported(&cluster, &cluster.node_certificate(0), &other, "no private key").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_without_the_nodes_host_is_not_served() {
    let cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    cluster.orders(&[0], &oracle()).await;
    let files = cluster.members[0].tls_files();
    let [certificate, key] =
        [&files.certificate, &files.key].map(|file| fs::read_to_string(file).expect("PEM"));
    let renewed = Authority::new("ca").renew_for_host("other.example", &Pair { certificate, key });
    let fault = "by which a channel config reaches this node";
    assert_is_reported(&cluster, &files.certificate, &renewed.certificate, fault).await;
}
