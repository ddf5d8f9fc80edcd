//! Shutdown on SIGTERM: graceful, bounded regardless of the other members, and with little disruption to clients.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use sdk::broadcast::Acknowledge;
use tests::fixture::cluster::check::{SubmitError, TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::oracle::Oracle;

/// The shutdown bound, plus slack for CPU scheduling delays.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(12);

/// How long clients are observed after the leader stops.
const WATCHED: Duration = Duration::from_secs(4);

/// Starts a working cluster and returns it with its leader.
async fn three_that_order() -> (Cluster, Arc<Oracle>, usize) {
    let cluster = Cluster::start(&ClusterSpec::with_members(3).with_stable_leader()).await;
    let oracle = oracle();
    cluster.orders(&cluster.all(), &oracle).await;
    let leader = cluster.leader().await;
    (cluster, oracle, leader)
}

/// Submits through `node` at level `accepted`, so that envelopes are in flight. Returns the number accepted.
async fn put_in_flight(cluster: &Cluster, node: usize, oracle: &Oracle) -> usize {
    let mut taken = 0;
    for _ in 0..20 {
        let envelope = cluster.signer().transaction(Bytes::from_static(b"x")).bytes;
        oracle.sent(&envelope);
        // A rejection is fine here.
        if cluster
            .submit_at(node, Acknowledge::Accepted, envelope.clone())
            .await
            .is_ok()
        {
            oracle.acknowledged(&envelope);
            taken += 1;
        }
    }
    taken
}

const STRANDED: usize = 3;

/// Gives envelopes to a leader that has not noticed yet that it is alone.
async fn strand(cluster: &Cluster, leader: usize, oracle: &Oracle) {
    for _ in 0..STRANDED {
        let envelope = cluster.signer().transaction(Bytes::from_static(b"x")).bytes;
        oracle.sent(&envelope);
        oracle.acknowledged(&envelope);
        cluster.strand(leader, envelope).await;
    }
}

/// Sends SIGTERM to `node`, and checks its shutdown log and that it exits with status 0.
fn ends_in_time(cluster: &mut Cluster, node: usize) {
    let started_at = Instant::now();
    cluster.members[node].node.terminate();
    let status = cluster.members[node].node.wait_for_end(SHUTDOWN_TIMEOUT);
    assert!(status.success(), "{status}, after {:?}", started_at.elapsed());
    let log = cluster.members[node].node.stderr();
    let end = &log[log.rfind("Received signal: 15 (terminated)").expect("the signal")..];
    assert!(end.contains("Stopped after "), "{end}");
    assert!(!end.contains("aborting the remaining tasks"), "{end}");
}

pub(crate) async fn leader_shuts_down_in_time_with_follower_down() {
    let (mut cluster, oracle, leader) = three_that_order().await;
    let [down, left] = [(leader + 1) % 3, (leader + 2) % 3];
    cluster.members[down].node.kill();
    put_in_flight(&cluster, leader, &oracle).await;
    ends_in_time(&mut cluster, leader);
    let text = format!(
        "Transferring leadership to {} channel=fixture node={}",
        left + 1,
        leader + 1
    );
    let log = cluster.members[leader].node.stderr();
    assert!(log.contains(&text), "{log}");
    cluster.members[down].node.start();
    cluster.members[leader].node.start();
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

pub(crate) async fn shutdown_without_quorum_is_bounded_and_keeps_accepted_envelopes() {
    let (mut cluster, oracle, leader) = three_that_order().await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    for node in others {
        cluster.members[node].node.kill();
    }
    // The node still considers itself the leader, but cannot order these envelopes.
    strand(&cluster, leader, &oracle).await;
    ends_in_time(&mut cluster, leader);
    let kept = format!("{STRANDED} accepted envelopes are not in a block yet: they were saved");
    let log = cluster.members[leader].node.stderr();
    assert!(log.contains(&kept), "{log}");
    for node in cluster.all() {
        cluster.members[node].node.launch();
    }
    cluster.orders(&cluster.all(), &oracle).await;
    let log = cluster.members[leader].node.stderr();
    let resuming = format!("Resuming with {STRANDED} envelopes that were accepted before the last shutdown");
    assert!(log.contains(&resuming), "{log}");
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

/// The other members are paused, so the graceful shutdown after the first signal does not finish immediately.
pub(crate) async fn second_signal_stops_the_node_immediately() {
    let (mut cluster, oracle, leader) = three_that_order().await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    for node in others {
        cluster.members[node].node.pause();
    }
    strand(&cluster, leader, &oracle).await;
    cluster.members[leader].node.terminate();
    cluster.members[leader]
        .node
        .wait_for("Received signal: 15 (terminated)", TIMEOUT);
    cluster.members[leader].node.terminate();
    let status = cluster.members[leader].node.wait_for_end(SHUTDOWN_TIMEOUT);
    assert_eq!(status.code(), Some(143), "{status}");
    let log = cluster.members[leader].node.stderr();
    assert!(log.contains("second signal; stopping immediately"), "{log}");
    assert!(
        !log.contains("Stopped after "),
        "the graceful shutdown should not finish: {log}"
    );
    for node in others {
        cluster.members[node].node.resume();
    }
    cluster.members[leader].node.start();
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

/// Measures the longest interval between two envelopes ordered through `node`.
async fn longest_gap(cluster: &Cluster, node: usize, oracle: &Oracle) -> Duration {
    let (started_at, mut last, mut longest) = (Instant::now(), Instant::now(), Duration::ZERO);
    while started_at.elapsed() < WATCHED || longest < last.elapsed() {
        let envelope = cluster.signer().transaction(Bytes::from_static(b"x")).bytes;
        oracle.sent(&envelope);
        match cluster.submit(node, envelope.clone()).await {
            Ok(()) => {
                oracle.acknowledged(&envelope);
                longest = longest.max(last.elapsed());
                last = Instant::now();
            }
            Err(SubmitError::Refused(..) | SubmitError::NoResponse(_)) => {}
            Err(error) => panic!("{error:?}"),
        }
        assert!(started_at.elapsed() < TIMEOUT, "nothing is ordered any more");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    longest
}

/// Prints both durations.
pub(crate) async fn graceful_leader_shutdown_disrupts_less_than_silent_leader() {
    // Make timeout-driven elections slow enough to distinguish them from a leadership transfer.
    let spec = ClusterSpec::with_members(3).with_stable_leader();
    let mut cluster = Cluster::start(&spec).await;
    let (all, oracle) = (cluster.all(), oracle());
    let mut gaps = Vec::new();
    for is_asked in [true, false] {
        cluster.orders(&all, &oracle).await;
        let leader = cluster.leader().await;
        if is_asked {
            cluster.members[leader].node.terminate();
        } else {
            cluster.members[leader].node.pause();
        }
        gaps.push(longest_gap(&cluster, (leader + 1) % 3, &oracle).await);
        if is_asked {
            let status = cluster.members[leader].node.wait_for_end(TIMEOUT);
            assert!(status.success(), "{status}");
            cluster.members[leader].node.start();
        } else {
            cluster.members[leader].node.resume();
        }
    }
    println!(
        "longest time without an ordered envelope: {:?} after a graceful leader shutdown, {:?} after a pause",
        gaps[0], gaps[1]
    );
    assert!(gaps[0] < spec.election_timeout(), "{gaps:?}");
    assert!(gaps[0] < gaps[1], "{gaps:?}");
    cluster.assert_converged(&all, &oracle).await;
}
