//! Late joiners, followers, and joins with a later config block.

use std::time::Duration;

use bytes::Bytes;
use client::genesis::BatchSpec;
use node_api::participation::{ChannelInfo, Status as ChannelStatus};
use protos::wire::common::Status;
use sdk::broadcast::{Acknowledge, BroadcastOptions, submit_all};
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use tests::fixture::candidate::Program;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::oracle::Oracle;

/// Sends `count` envelopes through a node, concurrently. Rejections are not retried, so the leader must be stable.
async fn fill(cluster: &Cluster, node: usize, oracle: &Oracle, count: usize) {
    let signer = cluster.signer();
    let envelopes: Vec<Bytes> = (0..count)
        .map(|_| signer.transaction(Bytes::from_static(b"one of many")).bytes)
        .collect();
    for envelope in &envelopes {
        oracle.sent(envelope);
    }
    let options = BroadcastOptions {
        acknowledge: Some(Acknowledge::Committed),
        in_flight_max: 1000,
    };
    let connection = cluster
        .connect(node)
        .await
        .expect("the connection should succeed");
    let acknowledged = submit_all(&connection, options, envelopes.clone()).await;
    assert_eq!(
        acknowledged.expect("all envelopes should be ordered"),
        count as u64
    );
    for envelope in &envelopes {
        oracle.acknowledged(envelope);
    }
}

pub(crate) async fn a_late_joiner_10_000_blocks_behind_catches_up() {
    const BLOCKS: usize = 10_000;
    let mut spec = ClusterSpec::with_members(3).with_stable_leader();
    spec.batch = BatchSpec {
        max_message_count: 1,
        ..spec.batch
    };
    // Force snapshots, so that the start of the log is compacted.
    spec.options.snapshot_interval_size = 1 << 20;
    let mut cluster = Cluster::new(&spec);
    let (all, oracle) = (cluster.all(), oracle());
    cluster.launch(&all);
    cluster.join(&[0, 1]).await;
    let leader = cluster.leader().await;
    fill(&cluster, leader, &oracle, BLOCKS).await;
    cluster.join(&[2]).await;
    cluster.until_height(2, BLOCKS as u64).await;
    // Verify that the node votes: with another member down, the majority depends on it.
    cluster.members[leader].node.kill();
    cluster.orders(&[1 - leader, 2], &oracle).await;
    cluster.members[leader].node.start();
    let chain = cluster.assert_converged(&all, &oracle).await;
    assert!(chain.len() > BLOCKS);
}

/// Starts three nodes, of which those in `fabric` run Fabric's orderer. None has joined the channel.
fn launch_mixed(fabric: &[usize], snapshot_interval_bytes: u32) -> Cluster {
    let mut spec = ClusterSpec::with_members(3).for_any_fabric();
    spec.batch.max_message_count = 1;
    spec.options.snapshot_interval_size = snapshot_interval_bytes;
    let mut cluster = Cluster::new(&spec);
    for node in fabric {
        let program = Program::other().expect("ORDAIN_OTHER should be set to Fabric's orderer");
        cluster.members[*node].node.set_program(program.path);
    }
    cluster.launch(&cluster.all());
    cluster
}

/// The third member joins after the log has been compacted, and the quorum needs it immediately.
async fn snapshot_restores_quorum(fabric: &[usize]) {
    let (mut cluster, oracle) = (launch_mixed(fabric, 1 << 20), oracle());
    cluster.join(&[0, 1]).await;
    cluster
        .grow_by(cluster.leader().await, 20, 1 << 18, &oracle)
        .await;
    cluster.until_height(0, 21).await;
    cluster.until_height(1, 21).await;
    let leader = cluster.leader().await;
    cluster.join(&[2]).await;
    cluster.until_height(2, 2).await;
    cluster.members[1 - leader].node.kill();
    cluster.orders(&[leader, 2], &oracle).await;
    cluster.until_height(2, 23).await;
    cluster.agree(&[leader, 2], &oracle).await;
}

pub(crate) async fn member_restores_quorum_after_a_snapshot() {
    snapshot_restores_quorum(&[]).await;
}

pub(crate) async fn snapshots_are_exchanged_with_fabric() {
    snapshot_restores_quorum(&[0, 1]).await;
    snapshot_restores_quorum(&[2]).await;
}

/// A follower that has missed one block gets it from the log, and one that has missed ten needs a snapshot.
async fn follower_returns_after_an_idle_checkpoint(missed: usize) {
    let (mut cluster, oracle) = (launch_mixed(&[2], 16 << 20), oracle());
    let all = cluster.all();
    cluster.join(&[0, 1]).await;
    let leader = cluster.leader().await;
    cluster.join(&[2]).await;
    cluster.grow_by(leader, 12 - missed, 100_000, &oracle).await;
    cluster.equal_heights(&all, cluster.channel()).await;
    cluster.members[2].node.kill();
    cluster.grow_by(leader, missed, 100_000, &oracle).await;
    let height = cluster.equal_heights(&[0, 1], cluster.channel()).await;
    // Two sweeps must pass, which is longer than the timeout of one wait.
    tokio::time::sleep(consensus::raft::Limits::default().sweep_interval).await;
    let node = &cluster.members[leader].node;
    let is_compacted = async || node.log().contains("Created a checkpoint").then_some(());
    cluster.wait_for_some("an idle checkpoint", is_compacted).await;
    cluster.launch(&[2]);
    cluster.until_height(2, height).await;
    cluster.members[1 - leader].node.kill();
    cluster.orders(&[leader], &oracle).await;
    cluster.agree(&[leader, 2], &oracle).await;
}

pub(crate) async fn other_follower_returns_after_an_idle_checkpoint() {
    tokio::join!(
        follower_returns_after_an_idle_checkpoint(1),
        follower_returns_after_an_idle_checkpoint(10)
    );
}

pub(crate) async fn node_added_later_joins_with_config_block_and_votes() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(2).with_stable_leader().with_spares(1)).await;
    let oracle = oracle();
    fill(&cluster, 0, &oracle, 200).await;
    cluster.launch(&[2]);
    cluster.add(0, 2).await;
    let block = cluster.config_block(0).await;
    assert!(block.header.as_ref().is_some_and(|header| header.number > 0));
    let joined = cluster
        .admin(2)
        .join(prost::Message::encode_to_vec(&block).into())
        .await;
    let info = joined.expect("the node should join");
    assert_eq!(
        (
            info.status.as_str(),
            info.consensus_relation.as_str(),
            info.height
        ),
        ("onboarding", "consenter", 0)
    );
    cluster.until_consenter(2).await;
    cluster.orders(&[0, 1, 2], &oracle).await;
    cluster.members[0].node.kill();
    cluster.orders(&[1, 2], &oracle).await;
    cluster.members[0].node.start();
    cluster.assert_converged(&[0, 1, 2], &oracle).await;
}

/// One member has never started. The others order some blocks, then one of them stops and the majority is lost.
async fn new_member_restores_quorum(members: usize) {
    let mut cluster = Cluster::new(&ClusterSpec::with_members(members));
    let (newcomer, oracle) = (members - 1, oracle());
    let first: Vec<_> = (0..newcomer).collect();
    cluster.launch(&first);
    cluster.join(&first).await;
    cluster.orders(&first, &oracle).await;
    cluster.members[1].node.kill();
    let has_no_leader = |info: &ChannelInfo| info.consensus.as_ref().is_some_and(|raft| raft.leader == 0);
    cluster.until_info(0, "nobody leads", has_no_leader).await;

    cluster.launch(&[newcomer]);
    cluster.join(&[newcomer]).await;
    let up: Vec<_> = (0..members).filter(|node| *node != 1).collect();
    cluster.orders(&up, &oracle).await;
    cluster.agree(&up, &oracle).await;
    cluster.members[1].node.start();
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

pub(crate) async fn first_start_of_member_restores_quorum_of_three() {
    new_member_restores_quorum(3).await;
}

pub(crate) async fn first_start_of_member_restores_quorum_of_four() {
    new_member_restores_quorum(4).await;
}

pub(crate) async fn non_member_follows_and_rejects_clients() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3).with_spares(1)).await;
    let (members, oracle) = ([0, 1, 2], oracle());
    cluster.orders(&members, &oracle).await;
    cluster.launch(&[3]);
    let joined = cluster
        .admin(3)
        .join(prost::Message::encode_to_vec(cluster.genesis()).into())
        .await;
    let info = joined.expect("the node should join");
    assert_eq!(
        (
            info.status.as_str(),
            info.consensus_relation.as_str(),
            info.height
        ),
        ("onboarding", "follower", 0)
    );
    let height = cluster.equal_heights(&members, cluster.channel()).await;
    cluster.until_height(3, height).await;
    cluster
        .until_info(3, "an active follower", |info| {
            info.status == ChannelStatus::Active
        })
        .await;
    let envelope = cluster.signer().transaction(Bytes::from_static(b"x")).bytes;
    let response = cluster.submit(3, envelope).await;
    let refusal = (Status::BadRequest as i32, "channel does not exist".to_owned());
    match response {
        Err(tests::fixture::cluster::check::SubmitError::Refused(status, info)) => {
            assert_eq!(status, refusal.0);
            assert!(info.contains(&refusal.1), "{info}");
        }
        other => panic!("expected a rejection, got {other:?}"),
    }
    let connection = cluster.connect(3).await.expect("the connection should succeed");
    let seek = Seek::one(Position::Newest);
    let mut stream = DeliverStream::new(&connection, cluster.signer(), seek, Resume::NEVER);
    stream.next().await.expect_err("a follower delivers nothing");
    // The follower streams blocks, so new blocks arrive immediately.
    cluster.orders(&members, &oracle).await;
    let height = cluster.equal_heights(&members, cluster.channel()).await;
    let soon = cluster.until_height(3, height);
    tokio::time::timeout(Duration::from_secs(5), soon)
        .await
        .expect("the follower should keep up");
    cluster.assert_converged(&members, &oracle).await;
}
