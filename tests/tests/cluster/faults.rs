//! Killed and paused leaders and followers, whole-cluster crashes, and envelopes in flight during a leader crash.

use std::time::{Duration, Instant};

use bytes::Bytes;
use protos::wire::common::Status;
use sdk::broadcast::Acknowledge;
use tests::fixture::cluster::check::{SubmitError, TIMEOUT, oracle};
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};

/// Number of acknowledgements that demonstrates progress.
const PROGRESS_ACKS: usize = 100;

pub(crate) async fn killed_leader_is_replaced_among_three() {
    kill_leader(3).await;
}

pub(crate) async fn killed_leader_is_replaced_among_five() {
    kill_leader(5).await;
}

/// Kills the leader twice, so that the second victim is a leader that was elected under load.
async fn kill_leader(nodes: usize) {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(nodes)).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    for _ in 0..2 {
        load.wait_for_progress(PROGRESS_ACKS).await;
        let leader = cluster.leader().await;
        cluster.members[leader].node.kill();
        load.wait_for_progress(PROGRESS_ACKS).await;
        assert_ne!(cluster.leader().await, leader);
        cluster.members[leader].node.start();
    }
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn killed_follower_causes_no_disruption_among_three() {
    kill_follower(3).await;
}

pub(crate) async fn killed_follower_causes_no_disruption_among_five() {
    kill_follower(5).await;
}

/// No election may occur. The timeout is long enough that CPU scheduling delays cannot trigger one.
async fn kill_follower(nodes: usize) {
    let mut spec = ClusterSpec::with_members(nodes);
    "500ms".clone_into(&mut spec.options.tick_interval);
    let mut cluster = Cluster::start(&spec).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    load.wait_for_progress(PROGRESS_ACKS).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % nodes;
    cluster.members[follower].node.kill();
    load.wait_for_progress(PROGRESS_ACKS).await;
    assert_eq!(cluster.leader().await, leader, "the leader should not change");
    cluster.members[follower].node.start();
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.orders(&all, &oracle).await;
    assert_eq!(cluster.leader().await, leader, "the leader should not change");
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn three_nodes_killed_together_recover() {
    kill_all(3).await;
}

pub(crate) async fn five_nodes_killed_together_recover() {
    kill_all(5).await;
}

async fn kill_all(nodes: usize) {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(nodes)).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    for _ in 0..2 {
        load.wait_for_progress(PROGRESS_ACKS).await;
        for member in &mut cluster.members {
            member.node.kill();
        }
        cluster.launch(&all);
    }
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn paused_leader_of_three_is_replaced_then_follows() {
    stop_leader(3).await;
}

pub(crate) async fn paused_leader_of_five_is_replaced_then_follows() {
    stop_leader(5).await;
}

/// The paused node considers itself the leader until it hears from its successor.
async fn stop_leader(nodes: usize) {
    let cluster = Cluster::start(&ClusterSpec::with_members(nodes)).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    load.wait_for_progress(PROGRESS_ACKS).await;
    let leader = cluster.leader().await;
    cluster.members[leader].node.pause();
    // Acknowledgements alone prove nothing: they may be for envelopes committed earlier.
    cluster.leader_other_than(leader).await;
    load.wait_for_progress(PROGRESS_ACKS).await;
    cluster.members[leader].node.resume();
    assert_ne!(cluster.leader_other_than(leader).await, leader);
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

/// The leader is paused first, so the envelopes forwarded to it are lost when it is killed. The next leader confirms them.
pub(crate) async fn forwarded_envelopes_are_ordered_once_after_leader_crash() {
    const ENVELOPES: usize = 50;
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&all, &oracle).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    cluster.members[leader].node.pause();
    let submit = async |_| {
        let envelope = cluster
            .signer()
            .transaction(Bytes::from_static(b"promised"))
            .bytes;
        oracle.sent(&envelope);
        match cluster
            .submit_at(follower, Acknowledge::Accepted, envelope.clone())
            .await
        {
            Ok(()) => oracle.acknowledged(&envelope),
            Err(SubmitError::Refused(status, _)) if status == Status::ServiceUnavailable as i32 => {}
            Err(other) => panic!("neither accepted nor refused: {other:?}"),
        }
    };
    let before = oracle.counts().acknowledged;
    futures::future::join_all((0..ENVELOPES).map(submit)).await;
    assert!(
        oracle.counts().acknowledged > before,
        "the follower accepted nothing"
    );
    cluster.members[leader].node.kill();
    cluster.leader_other_than(leader).await;
    cluster.orders(&[follower], &oracle).await;
    cluster.members[leader].node.start();
    cluster.assert_converged(&all, &oracle).await;
}

/// A timeout-driven election starts no earlier than one election timeout after the leader's last message.
pub(crate) async fn leader_transfers_leadership_before_shutdown() {
    hands_over_under(LoadSpec::default()).await;
}

/// The leader always has unordered envelopes pending.
pub(crate) async fn busy_leader_transfers_leadership_before_shutdown() {
    let busy = LoadSpec {
        send_interval: Duration::ZERO,
        ..LoadSpec::default()
    };
    hands_over_under(busy).await;
}

async fn hands_over_under(load: LoadSpec) {
    let mut spec = ClusterSpec::with_members(3);
    "500ms".clone_into(&mut spec.options.tick_interval);
    // A timeout-driven election must take much longer than a leadership transfer on a busy machine.
    spec.options.election_tick = 40;
    let mut cluster = Cluster::start(&spec).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, load);
    load.wait_for_progress(PROGRESS_ACKS).await;
    let leader = cluster.leader().await;
    cluster.members[leader].node.terminate();
    let started_at = Instant::now();
    cluster.leader_other_than(leader).await;
    let elapsed = started_at.elapsed();
    assert!(
        elapsed < spec.election_timeout(),
        "a new leader took over after {elapsed:?}"
    );
    let ended = cluster.members[leader].node.wait_for_end(TIMEOUT);
    assert!(ended.success(), "{ended}");
    load.wait_for_progress(PROGRESS_ACKS).await;
    cluster.members[leader].node.start();
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}
