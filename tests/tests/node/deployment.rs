//! Runs a node on the deployment folders in the vectors, which Fabric's tools generated. The node is configured only by
//! environment variables, on top of the shipped `orderer.yaml` or a file like Fabric's sample. Each case joins, orders,
//! reads, updates, restarts, removes and rejoins.
//!
//! These cases use a single node, dialled as `localhost`. The `deployment` module of the `root` suite tests three nodes
//! that use the folder's host names.

use tests::fixture::cluster::Cluster;
use tests::fixture::cluster::deployment::{DeploymentSpec, KeySet, SettingsFile, local_addresses};
use tests::fixture::cluster::walk::walk;

async fn one_node(keys: KeySet, file: SettingsFile) {
    let spec = DeploymentSpec {
        keys,
        file,
        channel: "raft-one",
        addresses: vec![local_addresses()],
        variables: Vec::new(),
    };
    walk(&mut Cluster::from_deployment(&spec), keys).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ecdsa_deployment_runs_with_shipped_sample() {
    one_node(KeySet::Ecdsa, SettingsFile::Shipped).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ecdsa_deployment_runs_with_fabric_style_sample() {
    one_node(KeySet::Ecdsa, SettingsFile::SampleLike).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ed25519_deployment_runs_with_shipped_sample() {
    one_node(KeySet::Ed25519, SettingsFile::Shipped).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ed25519_deployment_runs_with_fabric_style_sample() {
    one_node(KeySet::Ed25519, SettingsFile::SampleLike).await;
}
