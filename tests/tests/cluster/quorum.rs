//! Quorum loss: the reports to clients, operators and the log, and automatic recovery.

use std::time::{Duration, Instant};

use bytes::Bytes;
use sdk::broadcast::Acknowledge;
use tests::fixture::clients::commit;
use tests::fixture::cluster::check::{SubmitError, TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::oracle::Oracle;

/// Allowance for CPU scheduling delays. It is shorter than the 5 s for which a submission waits for a leader.
const SLACK: Duration = Duration::from_secs(4);

/// Prefix of the messages about a missing leader.
const NO_LEADER: &str = "no Raft leader";

pub(crate) async fn quorum_loss_is_reported_and_recovery_is_automatic() {
    let mut spec = ClusterSpec::with_members(3);
    spec.options.election_tick = 30;
    let mut cluster = Cluster::start(&spec).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&all, &oracle).await;
    let leader = cluster.leader().await;
    let [first, second] = [(leader + 1) % 3, (leader + 2) % 3];
    for node in [first, second] {
        cluster.members[node].node.kill();
    }
    // The loss is not detected yet, which takes up to two election timeouts.
    let envelope = cluster.signer().transaction(Bytes::from_static(b"x")).bytes;
    oracle.sent(&envelope);
    let response = cluster.submit_at(leader, Acknowledge::Accepted, envelope).await;
    let text = response.expect_err("no member holds the envelope").unavailable();
    assert!(text.contains(NO_LEADER), "{text}");
    let text = "stepped down to follower since quorum is not active";
    cluster.members[leader].node.wait_for(text, TIMEOUT);
    // The loss has now been detected.
    assert_refused(&cluster, leader, &oracle).await;
    assert_reported(&cluster, leader);
    assert_delivers(&cluster, leader).await;
    cluster.assert_stale_reads(leader);

    cluster.members[first].node.start();
    cluster.orders(&[leader, first], &oracle).await;
    cluster.members[second].node.start();
    cluster.assert_converged(&all, &oracle).await;
}

/// Asserts an immediate `SERVICE_UNAVAILABLE` response with the reason.
async fn assert_refused(cluster: &Cluster, node: usize, oracle: &Oracle) {
    let envelope = cluster.signer().transaction(Bytes::from_static(b"x")).bytes;
    oracle.sent(&envelope);
    let started_at = Instant::now();
    let response = cluster
        .submit_at(node, Acknowledge::Accepted, envelope.clone())
        .await;
    let elapsed = started_at.elapsed();
    let text = response.expect_err("accepted without a majority").unavailable();
    assert!(text.contains(NO_LEADER), "{text}");
    oracle.refused(&envelope, &text);
    assert!(elapsed < SLACK, "the response took {elapsed:?}");
}

/// Asserts that `ordain channel info` reports the problem.
fn assert_reported(cluster: &Cluster, node: usize) {
    let text = cluster.channel_info(node, cluster.channel());
    assert!(
        text.contains("no leader yet") && text.contains("consenters are responding"),
        "the loss was not reported: {text}"
    );
}

/// Asserts that existing blocks can still be read.
async fn assert_delivers(cluster: &Cluster, node: usize) {
    let chain = cluster.chain_of(node, &cluster.signer()).await.expect("blocks");
    assert!(chain.len() > 1, "{} blocks", chain.len());
}

/// The channel config lists addresses that only clients can reach. Nodes must query each other and fetch blocks at
/// their cluster addresses.
pub(crate) async fn nodes_connect_despite_unreachable_client_addresses() {
    let mut spec = ClusterSpec::with_members(3);
    spec.endpoints = Some(vec!["127.0.0.1:9".parse().expect("the address should be valid")]);
    let mut cluster = Cluster::start(&spec).await;
    let oracle = oracle();
    cluster.orders(&cluster.all(), &oracle).await;
    cluster.members[2].node.kill();
    cluster.members[2].wipe();
    cluster.members[2].node.start();
    cluster.join(&[2]).await;
    let height = cluster.equal_heights(&[0, 1], cluster.channel()).await;
    cluster.until_height(2, height).await;
    cluster.agree(&cluster.all(), &oracle).await;
    cluster.assert_converged(&[0, 1], &oracle).await;
}

pub(crate) async fn channel_reports_members_that_never_joined() {
    let mut cluster = Cluster::new(&ClusterSpec::with_members(3));
    let (all, oracle) = (cluster.all(), oracle());
    cluster.launch(&[0]);
    cluster.join(&[0]).await;
    let info = cluster.info(0).await.expect("the request should get a response");
    assert_eq!(
        (
            info.consensus_relation.as_str(),
            info.status.as_str(),
            info.height
        ),
        ("consenter", "active", 1)
    );
    let envelope = cluster.signer().transaction(Bytes::from_static(b"x")).bytes;
    let text = cluster
        .submit(0, envelope)
        .await
        .expect_err("nobody leads")
        .unavailable();
    assert!(text.contains(NO_LEADER), "{text}");
    cluster.launch(&[1, 2]);
    cluster.join(&[1]).await;
    // Two of the three nodes form a quorum.
    cluster.orders(&[0, 1], &oracle).await;
    cluster.join(&[2]).await;
    cluster.assert_converged(&all, &oracle).await;
}

const LEADER_WAIT: &str = "ORDERER_GENERAL_BROADCAST_LEADERWAIT";

/// Retries a submission until the node is listening. Returns the response and the duration of the last attempt.
async fn first_response(
    cluster: &Cluster,
    node: usize,
    envelope: &Bytes,
) -> (Result<(), SubmitError>, Duration) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let started_at = Instant::now();
        match cluster.submit(node, envelope.clone()).await {
            Err(SubmitError::NotSent(error)) => assert!(started_at < deadline, "{error}"),
            response => return (response, started_at.elapsed()),
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// In the first run, the timeout is shorter than an election, so only the timeout can end the wait. In the second run,
/// the timeout is long enough for a leader to be elected.
pub(crate) async fn submission_after_startup_waits_for_leader_until_timeout() {
    let mut spec = ClusterSpec::with_members(3);
    "500ms".clone_into(&mut spec.options.tick_interval);
    let mut cluster = Cluster::start(&spec).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&all, &oracle).await;
    for member in &mut cluster.members {
        member.node.kill();
    }
    is_refused_after_the_wait(&mut cluster, &oracle).await;
    is_ordered_within_the_wait(&mut cluster, &oracle).await;
    cluster.assert_converged(&all, &oracle).await;
}

async fn is_refused_after_the_wait(cluster: &mut Cluster, oracle: &Oracle) {
    const WAIT: Duration = Duration::from_millis(1500);
    cluster.members[0].node.set_variable(LEADER_WAIT, "1500ms");
    cluster.members[0].node.launch();
    let envelope = cluster
        .signer()
        .transaction(Bytes::from_static(b"too early"))
        .bytes;
    oracle.sent(&envelope);
    let (response, elapsed) = first_response(cluster, 0, &envelope).await;
    let text = response.expect_err("nobody leads").unavailable();
    assert!(
        text.contains(NO_LEADER) && text.contains("1 of 3 consenters are responding, 2 are needed"),
        "{text}"
    );
    let times = WAIT..cluster.spec().election_timeout();
    assert!(times.contains(&elapsed), "the response took {elapsed:?}");
    oracle.refused(&envelope, &text);
    cluster.members[0].node.kill();
}

async fn is_ordered_within_the_wait(cluster: &mut Cluster, oracle: &Oracle) {
    cluster.members[0].node.set_variable(LEADER_WAIT, "60s");
    cluster.members[0].node.start();
    let envelope = cluster.signer().transaction(Bytes::from_static(b"in time")).bytes;
    oracle.sent(&envelope);
    let connection = cluster.connect(0).await.expect("the connection should succeed");
    let waiting = [envelope.clone()];
    let waiting = tokio::spawn(async move { commit(&connection, waiting).await });
    cluster.launch(&[1, 2]);
    let ordered = tokio::time::timeout(TIMEOUT, waiting)
        .await
        .expect("the request should get a response");
    assert_eq!(
        ordered
            .expect("no task should panic")
            .expect("the envelope should be ordered"),
        1
    );
    oracle.acknowledged(&envelope);
}
