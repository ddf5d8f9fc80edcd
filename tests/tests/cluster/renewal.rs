//! Certificates of all nodes are renewed with new keys, the way operators do it: first the new files are put in place on
//! every node, then the channel is told of one node after the other, and that one is restarted (`docs/spec/dropin.md` §5).

use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::participation::BlockChoice;
use prost::Message as _;
use protos::wire::common::Config;
use protos::wire::etcdraft::{ConfigMetadata, Consenter};
use protos::wire::orderer::ConsensusType;
use tests::fixture::binaries;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::oracle::Oracle;

const ALL: [usize; 3] = [0, 1, 2];
/// Of a node that has found a certificate with another key.
const WAITS: &str = "takes effect on the next start";

/// Three nodes that have the files of their next certificates in place, and have looked at them.
async fn with_new_files() -> (Cluster, Arc<Oracle>) {
    let interval = ["ORDERER_GENERAL_CERTRELOADINTERVAL", "200ms"].map(str::to_owned);
    let spec = ClusterSpec {
        variables: vec![interval.into()],
        ..ClusterSpec::of(3)
    };
    let (cluster, oracle) = (Cluster::start(&spec).await, oracle());
    cluster.orders(&ALL, &oracle).await;
    for node in ALL {
        cluster.members[node].install(&cluster.second_tls_files(node));
    }
    for node in ALL {
        let read = "TLS files of block requests to other orderers are read again";
        cluster.members[node].node.wait_for(read, TIMEOUT);
    }
    (cluster, oracle)
}

/// Longer than it takes a leader to notice that nobody hears it.
async fn goes_on_ordering(cluster: &Cluster, oracle: &Oracle) {
    let long = cluster.spec().election_timeout() * 4;
    let began = Instant::now();
    while began.elapsed() < long {
        cluster.orders(&ALL, oracle).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// The two who follow, then the one who leads.
async fn followers_first(cluster: &Cluster) -> [usize; 3] {
    let leader = cluster.leader().await;
    [(leader + 1) % 3, (leader + 2) % 3, leader]
}

async fn gives_newest_block(cluster: &Cluster, node: usize) -> bool {
    let admin = cluster.admin(node);
    admin.block(cluster.channel(), BlockChoice::Newest).await.is_ok()
}

/// Starts a node again, which takes part then, has the newest block and tells who leads.
async fn restart(cluster: &mut Cluster, node: usize) {
    cluster.stop(&[node]);
    cluster.members[node].node.start();
    cluster.until_consenter(node).await;
    for text in ["Raft leader changed: 0 -> ", "Store ActiveNodes"] {
        cluster.members[node].node.wait_for(text, TIMEOUT);
    }
    cluster.equal_heights(&ALL, cluster.channel()).await;
    assert!(gives_newest_block(cluster, node).await);
}

pub(crate) async fn new_files_on_all_nodes_stop_nothing_and_are_exchanged_in_the_config_one_by_one() {
    let (mut cluster, oracle) = with_new_files().await;
    goes_on_ordering(&cluster, &oracle).await;
    // A config block has authorities taken over, which is no occasion to look at the node's own files.
    cluster.set_batch_count(0, 7).await;
    goes_on_ordering(&cluster, &oracle).await;
    for node in ALL {
        let told = cluster.members[node].node.stderr().matches(WAITS).count();
        assert_eq!(told, 1, "node {node} says it once");
    }
    for node in followers_first(&cluster).await {
        let files = cluster.second_tls_files(node);
        cluster.rotate((node + 1) % 3, node, &files).await;
        cluster.until_follower(node).await;
        assert!(!gives_newest_block(&cluster, node).await);
        restart(&mut cluster, node).await;
        cluster.orders(&ALL, &oracle).await;
    }
    cluster.assert_converged(&ALL, &oracle).await;
}

pub(crate) async fn new_certificates_are_added_as_further_members_and_the_old_ones_removed() {
    let (mut cluster, oracle) = with_new_files().await;
    for node in followers_first(&cluster).await {
        let through = (node + 1) % 3;
        let address = cluster.members[node].addresses().cluster.clone();
        let is_of_node =
            |member: &Consenter| member.host == address.host() && member.port == u32::from(address.port());
        let next = std::fs::read(cluster.members[node].tls_files().certificate);
        let next = Bytes::from(next.expect("a certificate"));
        let added = |members: &mut Vec<Consenter>| {
            let old = members
                .iter()
                .find(|member| is_of_node(member))
                .expect("a member");
            let member = Consenter {
                client_tls_cert: next.clone(),
                server_tls_cert: next.clone(),
                ..old.clone()
            };
            if !members.contains(&member) {
                members.push(member);
            }
        };
        cluster
            .change(through, |config| Ok(with_members(config, added)))
            .await;
        // It is still the old member, and takes part.
        cluster.equal_heights(&ALL, cluster.channel()).await;
        cluster.until_consenter(node).await;
        cluster.orders(&ALL, &oracle).await;
        restart(&mut cluster, node).await;
        let removed = |members: &mut Vec<Consenter>| {
            members.retain(|member| !is_of_node(member) || member.server_tls_cert == next);
        };
        cluster
            .change(through, |config| Ok(with_members(config, removed)))
            .await;
        cluster.until_consenter(node).await;
        cluster.orders(&ALL, &oracle).await;
    }
    cluster.assert_converged(&ALL, &oracle).await;
}

/// No config update can be ordered then, so the way out begins with the old files.
pub(crate) async fn a_majority_started_with_new_files_too_early_is_told_to_take_the_old_ones_back() {
    let mut cluster = Cluster::start(&ClusterSpec::of(3)).await;
    let old = [1, 2].map(|node| (node, cluster.members[node].tls_files()));
    let kept = cluster.folder().join("kept");
    std::fs::create_dir(&kept).expect("a folder");
    for (node, files) in &old {
        for (file, name) in [(&files.certificate, "crt"), (&files.key, "key")] {
            std::fs::copy(file, kept.join(format!("{node}.{name}"))).expect("a copy");
        }
    }
    cluster.stop(&[1, 2]);
    for node in [1, 2] {
        cluster.members[node].install(&cluster.second_tls_files(node));
        cluster.members[node].node.start();
    }
    let doctor = Command::new(binaries::ordain())
        .args(["doctor", "-c"])
        .arg(cluster.connection_file_of("all", &ALL))
        .output()
        .expect("ordain runs");
    let told = String::from_utf8_lossy(&doctor.stdout).into_owned();
    let advice = "next: first restore the old certificates and keys of a majority of the nodes";
    assert!(told.contains(advice), "{told}");
    cluster.stop(&[1]);
    for (file, name) in [(&old[0].1.certificate, "crt"), (&old[0].1.key, "key")] {
        std::fs::copy(kept.join(format!("1.{name}")), file).expect("the old file");
    }
    cluster.members[1].node.start();
    cluster.orders(&[0, 1], &oracle()).await;
}

/// The config with other members.
fn with_members(mut config: Config, edit: impl Fn(&mut Vec<Consenter>)) -> Config {
    let root = config.channel_group.as_mut().expect("a config");
    let orderer = root.groups.get_mut("Orderer").expect("a group");
    let value = orderer.values.get_mut("ConsensusType").expect("a value");
    let mut consensus = ConsensusType::decode(value.value.clone()).expect("a consensus type");
    let mut metadata = ConfigMetadata::decode(consensus.metadata).expect("members");
    edit(&mut metadata.consenters);
    consensus.metadata = metadata.encode_to_vec().into();
    value.value = consensus.encode_to_vec().into();
    config
}
