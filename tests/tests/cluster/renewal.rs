//! Renews the certificates of all nodes with new keys, as operators do (`docs/spec/dropin.md` §5). The new files are
//! first installed on every node. Then, for one node at a time, the channel config is updated and the node is
//! restarted.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message as _;
use protos::wire::common::Config;
use protos::wire::etcdraft::{ConfigMetadata, Consenter};
use protos::wire::orderer::ConsensusType;
use sdk::participation::BlockChoice;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::{assert_has, ordain, stdout};
use tests::oracle::Oracle;

const ALL: [usize; 3] = [0, 1, 2];
/// Logged by a node that has found a certificate with a different key.
const WAITS: &str = "takes effect on the next start";

/// Starts three nodes, installs new certificates, and waits until the nodes detect the new files.
async fn with_new_files() -> (Cluster, Arc<Oracle>) {
    let interval = ["ORDERER_GENERAL_CERTRELOADINTERVAL", "200ms"].map(str::to_owned);
    let spec = ClusterSpec {
        variables: vec![interval.into()],
        ..ClusterSpec::with_members(3)
    };
    let (cluster, oracle) = (Cluster::start(&spec).await, oracle());
    cluster.orders(&ALL, &oracle).await;
    for node in ALL {
        cluster.members[node].install(&cluster.second_tls_files(node));
    }
    for node in ALL {
        let read = "TLS files for block requests to other orderers were reloaded";
        cluster.members[node].node.wait_for(read, TIMEOUT);
    }
    (cluster, oracle)
}

/// Keeps ordering for longer than a leader needs to detect that it is isolated.
async fn assert_keeps_ordering(cluster: &Cluster, oracle: &Oracle) {
    let long = cluster.spec().election_timeout() * 4;
    let started_at = Instant::now();
    while started_at.elapsed() < long {
        cluster.orders(&ALL, oracle).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Returns the two followers, then the leader.
async fn followers_first(cluster: &Cluster) -> [usize; 3] {
    let leader = cluster.leader().await;
    [(leader + 1) % 3, (leader + 2) % 3, leader]
}

async fn gives_newest_block(cluster: &Cluster, node: usize) -> bool {
    let admin = cluster.admin(node);
    admin.block(cluster.channel(), BlockChoice::Newest).await.is_ok()
}

/// Restarts a node and waits until it votes, has the newest block and reports the leader.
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

pub(crate) async fn new_files_are_harmless_and_adopted_one_by_one() {
    let (mut cluster, oracle) = with_new_files().await;
    assert_keeps_ordering(&cluster, &oracle).await;
    // A config block reloads the CAs, but must not reload the node's own files.
    cluster.set_batch_count(0, 7).await;
    assert_keeps_ordering(&cluster, &oracle).await;
    for node in ALL {
        let count = cluster.members[node].node.stderr().matches(WAITS).count();
        assert_eq!(count, 1, "node {node} should log this once");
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

pub(crate) async fn renewal_by_adding_new_and_removing_old_members() {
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
        // The node still votes under its old identity.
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

/// No config update can be ordered in this state, so recovery starts by restoring the old files.
pub(crate) async fn premature_majority_restart_advises_restoring_old_files() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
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
    let doctor = ordain(&cluster.connection_file_of("all", &ALL), &["doctor"]);
    let advice = "next: first restore the old certificates and keys on a majority of the nodes";
    assert_has(&stdout(&doctor), advice);
    cluster.stop(&[1]);
    for (file, name) in [(&old[0].1.certificate, "crt"), (&old[0].1.key, "key")] {
        std::fs::copy(kept.join(format!("1.{name}")), file).expect("the old file");
    }
    cluster.members[1].node.start();
    cluster.orders(&[0, 1], &oracle()).await;
}

/// Returns the config with an edited member list.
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
