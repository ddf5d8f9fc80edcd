//! On Raft, an acknowledged envelope survives the loss of any one node (ADR 016).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::config_edit::settings::set_maintenance;
use sdk::broadcast::Acknowledge;
use tests::fixture::binaries;
use tests::fixture::candidate::Program;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;
use tests::fixture::process::Node;
use tests::oracle::Oracle;

const ACKNOWLEDGED: u64 = 5;

/// Only the timeout cuts a batch, so the nodes nearly always have envelopes that are in no block.
fn with_batch_timeout(timeout: Duration) -> ClusterSpec {
    let mut spec = ClusterSpec::with_members(3);
    (spec.batch.timeout, spec.batch.max_message_count) = (timeout, 10_000);
    spec
}

fn load(cluster: &Cluster, oracle: &Arc<Oracle>) -> Load {
    let spec = LoadSpec {
        acknowledge: Acknowledge::Accepted,
        send_interval: Duration::from_millis(10),
        ..LoadSpec::default()
    };
    Load::start(cluster, &cluster.all(), oracle, spec)
}

fn others(node: usize) -> [usize; 2] {
    [(node + 1) % 3, (node + 2) % 3]
}

async fn lose_leader(fail: fn(&mut Node), recover: fn(&mut Node)) {
    let (mut cluster, oracle) = (
        Cluster::start(&with_batch_timeout(Duration::from_secs(1))).await,
        oracle(),
    );
    let leader = cluster.leader().await;
    let load = load(&cluster, &oracle);
    load.wait_for_progress(200).await;
    fail(&mut cluster.members[leader].node);
    load.wait_for_progress(50).await;
    load.stop().await;
    cluster.assert_converged(&others(leader), &oracle).await;
    recover(&mut cluster.members[leader].node);
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

pub(crate) async fn envelopes_of_a_killed_leader_are_ordered_once_without_it() {
    lose_leader(Node::kill, Node::start).await;
}

pub(crate) async fn envelopes_of_a_frozen_leader_are_ordered_once_without_it() {
    lose_leader(|node| node.pause(), |node| node.resume()).await;
}

/// Returns a leader that is down, and the envelopes that only its disk has, because the holder has crashed too.
async fn crash_leader_and_holder(oracle: &Oracle) -> (Cluster, usize, Vec<Bytes>) {
    let mut spec = with_batch_timeout(Duration::from_hours(1));
    spec.options.election_tick = 30;
    let mut cluster = Cluster::start(&spec).await;
    let leader = cluster.leader().await;
    let sign = |_| {
        cluster
            .signer()
            .transaction(Bytes::from_static(b"acknowledged"))
            .bytes
    };
    let envelopes: Vec<_> = (0..ACKNOWLEDGED).map(sign).collect();
    for envelope in &envelopes {
        oracle.sent(envelope);
        let response = cluster.submit_at(leader, Acknowledge::Accepted, envelope.clone());
        assert_eq!(response.await, Ok(()));
    }
    for member in &mut cluster.members {
        member.node.kill();
        member
            .node
            .set_variable("ORDERER_GENERAL_BROADCAST_CUTWHENIDLE", "true");
    }
    cluster.launch(&others(leader));
    let chain = cluster.assert_converged(&others(leader), oracle).await;
    let blocks = chain.iter().map(|block| block.decode().expect("a block"));
    let mut entries = blocks.flat_map(|block| block.data.unwrap_or_default().data);
    assert!(entries.all(|entry| !envelopes.contains(&entry)));
    (cluster, leader, envelopes)
}

pub(crate) async fn owner_that_returns_after_a_maintenance_orders_its_saves() {
    let oracle = oracle();
    let (mut cluster, owner, envelopes) = crash_leader_and_holder(&oracle).await;
    for is_on in [true, false] {
        cluster
            .change(others(owner)[0], |config| set_maintenance(config, is_on))
            .await;
    }
    for envelope in &envelopes {
        oracle.acknowledged(envelope);
    }
    cluster.launch(&[owner]);
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

/// The batch timeout delays the hand-over beyond the end of the test.
pub(crate) async fn removed_owner_keeps_its_channel_while_it_has_saves() {
    let (mut cluster, owner, _) = crash_leader_and_holder(&oracle()).await;
    cluster.remove(others(owner)[0], owner).await;
    cluster.launch(&[owner]);
    cluster.until_follower(owner).await;
    let removal = cluster.ordain_at(owner, &["channel", "remove", "fixture", "--yes", "--last-copy"]);
    ended_with(1, &removal);
    assert!(String::from_utf8_lossy(&removal.stderr).contains("--discard-envelopes"));
    let info = cluster.info(owner).await.expect("the channel");
    assert_eq!(info.saved_envelopes.map(|saved| saved.count), Some(ACKNOWLEDGED));
}

/// In one run, the old leader outlasts both followers. In the other, it is upgraded first.
pub(crate) async fn rolling_upgrade_under_load_loses_and_repeats_nothing() {
    for first in [1, 0] {
        let (mut cluster, oracle) = (
            Cluster::new(&with_batch_timeout(Duration::from_secs(3))),
            oracle(),
        );
        for member in &mut cluster.members {
            member
                .node
                .set_program(Program::other().expect("ORDAIN_OTHER").path);
        }
        let all = cluster.all();
        cluster.launch(&all);
        cluster.join(&all).await;
        let leader = cluster.leader().await;
        let load = load(&cluster, &oracle);
        for node in (first..first + 3).map(|step| (leader + step) % 3) {
            load.wait_for_progress(600).await;
            cluster.stop(&[node]);
            cluster.members[node]
                .node
                .set_program(binaries::orderer().to_owned());
            cluster.launch(&[node]);
            cluster.orders(&[node], &oracle).await;
        }
        load.stop().await;
        cluster.assert_converged(&all, &oracle).await;
    }
}
