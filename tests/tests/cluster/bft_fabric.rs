//! BFT channels that Ordain nodes share with Hyperledger Fabric nodes or take over from them.
//!
//! `ORDAIN_OTHER` is the path of Fabric's orderer, or of another release for the group `mixed`.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use bytes::Bytes;
use client::config_edit::settings::set_maintenance;
use protos::SealedBlock;
use tests::fixture::candidate::Program;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::oracle::Oracle;

use super::bft::ledger;
use super::migration::{change_type, raft_cluster};

const ALL: [usize; 4] = [0, 1, 2, 3];
/// Members lead in numerical order, so leadership alternates between the implementations.
const FABRIC: [usize; 2] = [0, 2];
const OURS: [usize; 2] = [1, 3];
/// Number of acknowledgements that demonstrates progress.
const PROGRESS_ACKS: usize = 100;
/// Time for a member to detect that it is lagging.
const NOTICES_WITHIN: Duration = Duration::from_secs(5);

/// Starts a BFT channel of four members, of which `fabric` run Fabric's orderer.
async fn start(fabric: &[usize]) -> Cluster {
    start_as(ClusterSpec::bft(ALL.len()), fabric).await
}

pub(crate) async fn start_as(spec: ClusterSpec, fabric: &[usize]) -> Cluster {
    start_adapted(&spec.for_fabric(), fabric).await
}

/// Like [`start_as`], for a spec that is already adapted to Fabric.
pub(crate) async fn start_adapted(spec: &ClusterSpec, fabric: &[usize]) -> Cluster {
    let program = Program::other().expect("ORDAIN_OTHER should be set to Fabric's orderer");
    let mut cluster = Cluster::new(spec);
    for node in fabric {
        cluster.members[*node].node.set_program(program.path.clone());
    }
    cluster.launch(&ALL);
    cluster.join(&ALL).await;
    cluster.leader().await;
    cluster
}

/// Orders an envelope that is sent only to this Fabric node. Its SUCCESS status only confirms receipt.
async fn orders_through_fabric(cluster: &Cluster, node: usize, oracle: &Oracle) {
    let envelope = cluster
        .signer()
        .transaction(Bytes::from_static(b"by Fabric"))
        .bytes;
    oracle.sent(&envelope);
    cluster
        .submit(node, envelope.clone())
        .await
        .expect("a healthy member should accept the envelope");
    oracle.acknowledged(&envelope);
    let has_it = |block: &SealedBlock| {
        let data = block.decode().ok().and_then(|block| block.data);
        data.is_some_and(|data| data.data.contains(&envelope))
    };
    let ordered = async || {
        let chain = cluster.chain_of(node, &cluster.signer()).await.ok()?;
        chain.iter().any(has_it).then_some(())
    };
    cluster
        .wait_for_some(
            "the envelopes that Fabric's node accepted are in a block",
            ordered,
        )
        .await;
}

/// Asserts that every node orders envelopes and that all nodes have the same chain.
async fn assert_converged(cluster: &Cluster, oracle: &Oracle) {
    for node in FABRIC {
        orders_through_fabric(cluster, node, oracle).await;
    }
    cluster.orders(&OURS, oracle).await;
    cluster.agree(&ALL, oracle).await;
    cluster.assert_no_panic();
}

async fn pause(load: Load, cluster: &Cluster, oracle: &Oracle) {
    load.stop().await;
    catch_up(cluster, oracle).await;
}

/// Waits for all members to catch up. Under load, a lagging Fabric member only fetches blocks. If
/// that member is missing just the last block, it detects the gap when the next block is ordered.
async fn catch_up(cluster: &Cluster, oracle: &Oracle) {
    let level = async || {
        cluster.orders(&OURS[..1], oracle).await;
        let heights = cluster.equal_heights(&ALL, cluster.channel());
        tokio::time::timeout(NOTICES_WITHIN, heights).await.ok()
    };
    cluster.wait_for_some("all members have all blocks", level).await;
}

pub(crate) async fn mixed_cluster_rotates_leader_as_each_is_killed() {
    let mut cluster = start(&FABRIC).await;
    let (oracle, mut killed) = (oracle(), BTreeSet::new());
    while killed.len() < ALL.len() {
        let load = Load::start(&cluster, &OURS, &oracle, LoadSpec::default());
        load.wait_for_progress(PROGRESS_ACKS).await;
        let leader = cluster.leader().await;
        cluster.members[leader].node.kill();
        load.wait_for_progress(PROGRESS_ACKS).await;
        assert_ne!(cluster.leader_other_than(leader).await, leader);
        cluster.members[leader].node.start();
        cluster.until_consenter(leader).await;
        pause(load, &cluster, &oracle).await;
        killed.insert(leader);
    }
    assert_converged(&cluster, &oracle).await;
}

pub(crate) async fn mixed_cluster_removes_and_readds_members_under_load() {
    let mut cluster = start(&FABRIC).await;
    let oracle = oracle();
    for (node, through) in [(FABRIC[1], OURS[0]), (OURS[1], FABRIC[0])] {
        let load = Load::start(&cluster, &[OURS[0]], &oracle, LoadSpec::default());
        cluster.remove_consenter(through, node);
        load.wait_for_progress(PROGRESS_ACKS).await;
        if FABRIC.contains(&node) {
            // The node detects the change at its next start.
            cluster.members[node].node.kill();
            cluster.members[node].node.start();
        }
        cluster.until_follower(node).await;
        cluster.add_consenter(through, node);
        cluster.until_consenter(node).await;
        load.wait_for_progress(PROGRESS_ACKS).await;
        pause(load, &cluster, &oracle).await;
    }
    assert_converged(&cluster, &oracle).await;
}

pub(crate) async fn mixed_cluster_migrates_from_raft_to_bft() {
    let mut cluster = start_as(raft_cluster(), &FABRIC).await;
    let oracle = oracle();
    cluster.orders(&OURS, &oracle).await;
    change_type(&cluster, OURS[0]).await;
    cluster.equal_heights(&ALL, cluster.channel()).await;
    for node in FABRIC {
        // The node keeps using Raft until its next start.
        cluster.members[node].node.kill();
        cluster.members[node].node.start();
    }
    cluster
        .change(OURS[0], |config| set_maintenance(config, false))
        .await;
    // A quorum can end maintenance mode while a Fabric member is still starting.
    catch_up(&cluster, &oracle).await;
    assert_converged(&cluster, &oracle).await;
}

pub(crate) async fn stopped_fabric_channel_resumes_on_ordain_nodes() {
    let mut cluster = start(&ALL).await;
    let oracle = oracle();
    for node in ALL {
        orders_through_fabric(&cluster, node, &oracle).await;
    }
    cluster.equal_heights(&ALL, cluster.channel()).await;
    let mut stopped_at = None;
    for node in ALL {
        let member = &mut cluster.members[node];
        member.node.kill();
        let old = member.folder().join("fabric");
        fs::rename(member.data_folder(), &old).expect("the old data should be movable");
        member.wipe();
        member.node.set_program(Program::ours().path);
    }
    for node in ALL {
        let old = cluster.members[node]
            .folder()
            .join("fabric")
            .display()
            .to_string();
        let words = stopped_at.get_or_insert_with(|| {
            let printed = ledger(&cluster, node, &["import", "--fabric", &old, "--dry-run"]);
            let words = printed
                .lines()
                .find_map(|line| line.trim().strip_prefix("--all-stopped-at "));
            words
                .expect("the output should contain the common stop token")
                .to_owned()
        });
        ledger(
            &cluster,
            node,
            &["import", "--fabric", &old, "--all-stopped-at", words],
        );
    }
    cluster.launch(&ALL);
    cluster.assert_converged(&ALL, &oracle).await;
}
