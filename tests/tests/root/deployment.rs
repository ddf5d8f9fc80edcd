//! Deployment folders from Fabric's tools, with three nodes in separate network namespaces. The nodes dial each other
//! by the host names in the channel config, which are in their hosts file.

use sdk::broadcast::Acknowledge;
use tests::fixture::cluster::Cluster;
use tests::fixture::cluster::deployment::{DeploymentSpec, KeySet, SettingsFile, named_addresses};
use tests::fixture::cluster::netns::Net;
use tests::fixture::cluster::walk::{Restarts, restart_under_load, walk};

/// With the channel's own tick interval, an election takes at least five seconds and would dominate a restart.
const QUICK_TICKS: (&str, &str) = ("ORDERER_CONSENSUS_TICKINTERVALOVERRIDE", "50ms");

fn three_nodes(keys: KeySet, file: SettingsFile, variables: &[(&str, &str)]) -> (Net, Cluster) {
    let net = Net::new(3);
    let variables = variables
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let spec = DeploymentSpec {
        keys,
        file,
        channel: "raft-three",
        addresses: named_addresses(&net),
        variables: variables.collect(),
    };
    (net, Cluster::from_deployment(&spec))
}

pub(crate) async fn three_ecdsa_nodes_run_with_shipped_sample() {
    let (_net, mut cluster) = three_nodes(KeySet::Ecdsa, SettingsFile::Shipped, &[]);
    walk(&mut cluster, KeySet::Ecdsa).await;
}

pub(crate) async fn three_ed25519_nodes_run_with_fabric_style_sample() {
    let (_net, mut cluster) = three_nodes(KeySet::Ed25519, SettingsFile::SampleLike, &[QUICK_TICKS]);
    walk(&mut cluster, KeySet::Ed25519).await;
}

pub(crate) async fn simultaneous_restarts_of_three_nodes_lose_nothing() {
    const FEW: Restarts = Restarts {
        rounds: 6,
        acknowledged: 50,
        level: Acknowledge::Committed,
    };
    let (_net, mut cluster) = three_nodes(KeySet::Ecdsa, SettingsFile::Shipped, &[QUICK_TICKS]);
    let all = cluster.all();
    cluster.launch(&all);
    cluster.join(&all).await;
    cluster.leader().await;
    restart_under_load(&mut cluster, FEW).await;
}
