//! Adding and removing nodes, certificate rotation, and a node that misses its own removal.

use std::time::Duration;

use sdk::broadcast::Acknowledge;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};

/// Number of acknowledgements that demonstrates progress.
const PROGRESS_ACKS: usize = 60;

/// Returns any member other than `node`.
fn other_than(node: usize, members: &[usize]) -> usize {
    let other = members.iter().copied().find(|member| *member != node);
    other.expect("another member")
}

pub(crate) async fn nodes_are_added_and_removed_under_load() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3).with_spares(2)).await;
    let oracle = oracle();
    let mut members = vec![0, 1, 2];
    let load = Load::start(&cluster, &members, &oracle, LoadSpec::default());
    for newcomer in [3, 4] {
        cluster.launch(&[newcomer]);
        cluster.add(members[0], newcomer).await;
        let block = cluster.config_block(members[0]).await;
        cluster.join_with(newcomer, &block).await;
        cluster.until_consenter(newcomer).await;
        members.push(newcomer);
        load.wait_for_progress(PROGRESS_ACKS).await;
        let leaver = members.remove(0);
        cluster.remove(members[0], leaver).await;
        cluster.until_follower(leaver).await;
        load.wait_for_progress(PROGRESS_ACKS).await;
    }
    load.stop().await;
    cluster.orders(&members, &oracle).await;
    // Removed nodes continue as followers.
    let height = cluster.equal_heights(&members, cluster.channel()).await;
    for leaver in [0, 1] {
        cluster.until_height(leaver, height).await;
    }
    cluster.assert_converged(&members, &oracle).await;
}

pub(crate) async fn all_certificates_are_rotated_sequentially_under_load() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    for node in 0..3 {
        load.wait_for_progress(PROGRESS_ACKS).await;
        let files = cluster.second_tls_files(node);
        cluster.rotate(other_than(node, &all), node, &files).await;
        cluster.until_follower(node).await;
        cluster.members[node].node.kill();
        cluster.members[node].install(&files);
        cluster.members[node].node.start();
        cluster.until_consenter(node).await;
    }
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn self_removed_leader_transfers_leadership_and_follows() {
    let cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&all, &oracle).await;
    let leader = cluster.leader().await;
    cluster.remove(leader, leader).await;
    cluster.until_follower(leader).await;
    let members: Vec<usize> = all.into_iter().filter(|node| *node != leader).collect();
    cluster.orders(&members, &oracle).await;
    let height = cluster.equal_heights(&members, cluster.channel()).await;
    cluster.until_height(leader, height).await;
    cluster.assert_converged(&members, &oracle).await;
}

/// The follower does not yet know which members are alive. The update must wait for that information instead of being
/// rejected.
pub(crate) async fn membership_changes_through_just_started_follower() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(4)).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&all, &oracle).await;
    let leader = cluster.leader().await;
    let (follower, gone) = ((leader + 1) % 4, (leader + 2) % 4);
    let update = cluster.removal(leader, gone).await;
    cluster.members[follower].node.kill();
    cluster.members[follower].node.start();
    let led = async || {
        cluster
            .info(follower)
            .await?
            .consensus
            .filter(|now| now.leader != 0)
    };
    cluster.wait_for_some("a leader", led).await;
    let updated = cluster.admin(follower).update(update).await;
    updated.unwrap_or_else(|error| panic!("rejected immediately: {error}"));
    cluster.until_follower(gone).await;
    let members: Vec<usize> = all.into_iter().filter(|node| *node != gone).collect();
    cluster.assert_converged(&members, &oracle).await;
}

pub(crate) async fn node_removed_while_down_detects_its_eviction() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(4)).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&all, &oracle).await;
    cluster.members[3].node.kill();
    cluster.remove(0, 3).await;
    cluster.orders(&[0, 1, 2], &oracle).await;
    cluster.members[3].node.start();
    cluster.until_follower(3).await;
    cluster.orders(&[0, 1, 2], &oracle).await;
    let height = cluster.equal_heights(&[0, 1, 2], cluster.channel()).await;
    cluster.until_height(3, height).await;
    // A further restart changes nothing.
    cluster.members[3].node.kill();
    cluster.members[3].node.start();
    cluster.until_follower(3).await;
    cluster.assert_converged(&[0, 1, 2], &oracle).await;
}

pub(crate) async fn readded_node_votes_under_its_new_id() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&all, &oracle).await;
    let node = 2;
    // Remove and re-add the node twice: once while it runs, and once while it is down.
    cluster.remove(0, node).await;
    cluster.until_follower(node).await;
    cluster.add(0, node).await;
    cluster.until_consenter(node).await;
    cluster.orders(&all, &oracle).await;
    cluster.members[node].node.kill();
    cluster.remove(0, node).await;
    cluster.orders(&[0, 1], &oracle).await;
    cluster.add(0, node).await;
    cluster.members[node].node.start();
    cluster.until_consenter(node).await;
    cluster.orders(&all, &oracle).await;
    // IDs are not reused: 3 and 4 were removed, so the node now has ID 5.
    let id = "channel=fixture node=5";
    cluster.members[node].node.wait_for(id, TIMEOUT);
    cluster.assert_converged(&all, &oracle).await;
}

/// Throughout the test, clients submit through the leader and get SUCCESS before the block is written.
pub(crate) async fn removed_and_readded_leader_loses_no_accepted_envelope() {
    const AWAY: Duration = Duration::from_secs(3);
    let cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let (all, oracle) = (cluster.all(), oracle());
    let spec = LoadSpec {
        acknowledge: Acknowledge::Accepted,
        ..LoadSpec::default()
    };
    let load = Load::start(&cluster, &all, &oracle, spec);
    load.wait_for_progress(PROGRESS_ACKS).await;
    for _ in 0..2 {
        let leader = cluster.leader().await;
        let through = other_than(leader, &all);
        cluster.remove(through, leader).await;
        tokio::time::sleep(AWAY).await;
        cluster.add(through, leader).await;
        cluster.until_consenter(leader).await;
        load.wait_for_progress(10 * PROGRESS_ACKS).await;
    }
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn one_node_grows_to_two_and_to_three() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(1).with_spares(2)).await;
    let oracle = oracle();
    cluster.orders(&[0], &oracle).await;
    // The second node is not running yet, so the only member loses its majority as soon as it orders the update.
    cluster.add(0, 1).await;
    let block = cluster.config_block(0).await;
    cluster.launch(&[1, 2]);
    cluster.join_with(1, &block).await;
    cluster.until_consenter(1).await;
    cluster.orders(&[0, 1], &oracle).await;
    cluster.add(1, 2).await;
    let block = cluster.config_block(1).await;
    cluster.join_with(2, &block).await;
    cluster.until_consenter(2).await;
    cluster.assert_converged(&[0, 1, 2], &oracle).await;
}

/// The node's ledger is ahead of its log when it resumes voting under its old ID.
pub(crate) async fn node_votes_after_certificate_rotation_while_down() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&all, &oracle).await;
    cluster.members[2].node.kill();
    let files = cluster.second_tls_files(2);
    cluster.rotate(0, 2, &files).await;
    cluster.orders(&[0, 1, 0, 1], &oracle).await;
    cluster.members[2].install(&files);
    cluster.members[2].node.start();
    cluster.until_consenter(2).await;
    cluster.orders(&all, &oracle).await;
    // Verify that the node votes: with another member down, the majority depends on it.
    cluster.members[0].node.kill();
    cluster.orders(&[1, 2], &oracle).await;
    cluster.members[0].node.start();
    cluster.assert_converged(&all, &oracle).await;
}
