//! Partitioned, one-way, slow and high-latency links.

use std::time::Duration;

use bytes::Bytes;
use node_api::participation::ChannelInfo;
use sdk::broadcast::Acknowledge;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::netns::Net;
use tests::fixture::cluster::relay::Relay;
use tests::fixture::cluster::{Cluster, ClusterSpec};

/// Number of acknowledgements that demonstrates progress.
const PROGRESS_ACKS: usize = 100;

/// Duration of a partition without a quorum. Spans several election timeouts.
const CUT: Duration = Duration::from_secs(4);

/// Starts a working cluster on a private network.
async fn on_a_network(nodes: usize) -> (Net, Cluster) {
    let net = Net::new(nodes);
    let mut spec = ClusterSpec::with_members(nodes);
    spec.addresses = net.node_addresses();
    let cluster = Cluster::start(&spec).await;
    (net, cluster)
}

pub(crate) async fn isolated_leader_is_replaced_and_follows_after_healing() {
    cut_off_leader(3, 0).await;
}

pub(crate) async fn leader_in_minority_of_five_is_replaced() {
    cut_off_leader(5, 1).await;
}

/// Partitions the leader together with `companions` other nodes. Clients can reach both sides.
async fn cut_off_leader(nodes: usize, companions: usize) {
    let (net, cluster) = on_a_network(nodes).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    load.wait_for_progress(PROGRESS_ACKS).await;
    let leader = cluster.leader().await;
    let minority: Vec<usize> = (0..=companions).map(|step| (leader + step) % nodes).collect();
    net.cut_off(&minority);
    load.wait_for_progress(PROGRESS_ACKS).await;
    assert!(!minority.contains(&cluster.leader_other_than(leader).await));
    // The minority must not acknowledge anything.
    let envelope = cluster.signer().transaction(Bytes::from_static(b"x")).bytes;
    oracle.sent(&envelope);
    for node in &minority {
        let log = &cluster.members[*node].node;
        let text = if *node == leader {
            "stepped down to follower since quorum is not active"
        } else {
            "-> 0 channel"
        };
        log.wait_for(text, tests::fixture::cluster::check::TIMEOUT);
    }
    let response = cluster.submit_at(leader, Acknowledge::Accepted, envelope).await;
    let text = response.expect_err("the minority orders nothing").unavailable();
    assert!(text.contains("no Raft leader"), "{text}");
    net.heal();
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn isolated_follower_catches_up_without_disrupting_leader() {
    let (net, cluster) = on_a_network(3).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    load.wait_for_progress(PROGRESS_ACKS).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    for _ in 0..2 {
        net.cut_off(&[follower]);
        tokio::time::sleep(CUT).await;
        load.wait_for_progress(PROGRESS_ACKS).await;
        net.heal();
        load.wait_for_progress(PROGRESS_ACKS).await;
    }
    load.stop().await;
    cluster.orders(&all, &oracle).await;
    assert_eq!(
        cluster.leader().await,
        leader,
        "the returning node should not depose the leader"
    );
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn fully_partitioned_cluster_resumes_after_healing() {
    let (net, cluster) = on_a_network(3).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    load.wait_for_progress(PROGRESS_ACKS).await;
    for node in &all {
        net.unplug(*node);
    }
    tokio::time::sleep(CUT).await;
    for node in &all {
        net.plug(*node);
    }
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn raft_member_that_cannot_dial_out_refuses_envelopes() {
    member_cannot_dial_out(ClusterSpec::with_members(3)).await;
}

pub(crate) async fn bft_member_that_cannot_dial_out_refuses_envelopes() {
    member_cannot_dial_out(ClusterSpec::bft(4)).await;
}

/// A firewall drops the connections that one follower opens, first while it runs, and then across a restart.
async fn member_cannot_dial_out(mut spec: ClusterSpec) {
    let net = Net::new(spec.members);
    spec.addresses = net.node_addresses();
    let (mut cluster, oracle) = (Cluster::start(&spec).await, oracle());
    let all = cluster.all();
    cluster.orders(&all, &oracle).await;
    let leader = cluster.leader().await;
    let (unheard, healthy) = ((leader + 1) % spec.members, (leader + 2) % spec.members);
    let others: Vec<_> = all.iter().copied().filter(|node| *node != unheard).collect();
    for other in &others {
        net.block(unheard, *other);
    }
    assert_refuses(&cluster, unheard).await;
    cluster.members[unheard].node.kill();
    cluster.launch(&[unheard]);
    assert_refuses(&cluster, unheard).await;

    for other in &others {
        net.unblock(unheard, *other);
    }
    // An operator stops the next node as soon as this one is ready.
    cluster
        .until_info(unheard, "readiness", ChannelInfo::is_ordering)
        .await;
    cluster.stop(&[healthy]);
    cluster.orders(&[unheard], &oracle).await;
    cluster.launch(&[healthy]);
    cluster.assert_converged(&all, &oracle).await;
}

/// Waits until a node is not ready and responds with `SERVICE_UNAVAILABLE`.
async fn assert_refuses(cluster: &Cluster, node: usize) {
    let is_unheard = |info: &ChannelInfo| {
        let trouble = info
            .consensus
            .as_ref()
            .and_then(|consensus| consensus.trouble.as_ref());
        trouble.is_some_and(|trouble| trouble.contains("does not hear this node"))
    };
    cluster.until_info(node, "an unheard member", is_unheard).await;
    let envelope = cluster.signer().transaction(Bytes::from_static(b"x")).bytes;
    let response = cluster.submit_at(node, Acknowledge::Accepted, envelope).await;
    let text = response
        .expect_err("the node should acknowledge nothing")
        .unavailable();
    assert!(text.contains("does not hear this node"), "{text}");
}

/// The load of large envelopes exceeds the bandwidth of one follower's link.
pub(crate) async fn slow_follower_link_does_not_delay_others() {
    let (net, cluster) = on_a_network(3).await;
    let (all, oracle) = (cluster.all(), oracle());
    let leader = cluster.leader().await;
    let [quick, slow] = [(leader + 1) % 3, (leader + 2) % 3];
    net.slow_down(slow, 1_000);
    let spec = LoadSpec {
        data_bytes: 10_000,
        send_interval: Duration::from_millis(10),
        ..LoadSpec::default()
    };
    let load = Load::start(&cluster, &[leader, quick], &oracle, spec);
    load.wait_for_progress(3 * PROGRESS_ACKS).await;
    // Heartbeats are not queued behind blocks, so the slow follower keeps its leader.
    let log = cluster.members[slow].node.log();
    assert!(!log.contains("-> 0 channel"), "{log}");
    assert_eq!(cluster.leader().await, leader, "the leader should not change");
    net.speed_up(slow);
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn a_leader_behind_slow_links_keeps_leading() {
    let (net, cluster) = on_a_network(3).await;
    let (all, oracle) = (cluster.all(), oracle());
    let leader = cluster.leader().await;
    net.slow_down(leader, 2_000);
    let spec = LoadSpec {
        data_bytes: 10_000,
        send_interval: Duration::from_millis(20),
        in_flight_max: 16,
        ..LoadSpec::default()
    };
    let load = Load::start(&cluster, &[leader], &oracle, spec);
    load.wait_for_progress(PROGRESS_ACKS).await;
    assert_eq!(cluster.leader().await, leader, "the leader should not change");
    net.speed_up(leader);
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

/// Adds 80 ms of delay in each direction on every link.
pub(crate) async fn delayed_links_order_and_elect() {
    const DELAY: Duration = Duration::from_millis(80);
    let net = Net::new(3);
    let mut spec = ClusterSpec::with_members(3);
    spec.addresses = net.addresses_behind_relays();
    let mut relays = Vec::new();
    for node in 0..3 {
        let (from, to) = net.relay(node);
        relays.push(Relay::start(from, to, DELAY).await);
    }
    let mut cluster = Cluster::start(&spec).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    load.wait_for_progress(PROGRESS_ACKS).await;
    let leader = cluster.leader().await;
    cluster.members[leader].node.kill();
    cluster.leader_other_than(leader).await;
    load.wait_for_progress(PROGRESS_ACKS).await;
    cluster.members[leader].node.start();
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
    drop(relays);
}
