//! Lost connections, slow links, and members that open too many connections.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use tests::fixture::clients::commit;
use tests::fixture::cluster::byzantine::ByzantineStream;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::peer::PeerConnection;
use tests::fixture::cluster::relay::Relay;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::memory::peak_bytes;
use tests::fixture::raw::{RawCall, prefix};
use tests::oracle::Oracle;
use tokio::task::JoinSet;

const ROUND_TRIP: Duration = Duration::from_millis(50);
const LARGE_BYTES: usize = 9_000_000;
/// A large block takes longer than the default pull timeout of 5 s.
const SLOW_BYTES_PER_SECOND: u32 = 1_500_000;

async fn start_behind_relays(mut spec: ClusterSpec) -> (Cluster, Vec<Relay>) {
    let relays = spec.delay_links(ROUND_TRIP).await;
    // Members fetch blocks from the endpoints.
    spec.endpoints = Some(spec.addresses.iter().map(|node| node.cluster.clone()).collect());
    (Cluster::start(&spec).await, relays)
}

async fn killed_leaders_are_replaced_without_a_timeout(members: usize) {
    let spec = ClusterSpec::with_members(members).without_leader_timeout();
    let (mut cluster, _relays) = start_behind_relays(spec).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    for _ in 0..2 {
        cluster.orders(&all, &oracle).await;
        let leader = cluster.leader().await;
        cluster.members[leader].node.kill();
        cluster.leader_other_than(leader).await;
        load.wait_for_progress(10).await;
        cluster.launch(&[leader]);
    }
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn killed_leader_of_three_is_replaced_without_a_timeout() {
    killed_leaders_are_replaced_without_a_timeout(3).await;
}

pub(crate) async fn killed_bft_leader_is_replaced_without_a_timeout() {
    let (mut cluster, _relays) = start_behind_relays(ClusterSpec::bft(4).without_leader_timeout()).await;
    let (all, oracle) = (cluster.all(), oracle());
    // Without pending requests, only the lost connections can cause a complaint.
    cluster.orders(&all, &oracle).await;
    cluster.equal_heights(&all, cluster.channel()).await;
    let leader = cluster.leader().await;
    cluster.members[leader].node.kill();
    cluster.leader_other_than(leader).await;
    cluster.launch(&[leader]);
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn killed_leader_of_five_is_replaced_without_a_timeout() {
    killed_leaders_are_replaced_without_a_timeout(5).await;
}

pub(crate) async fn early_election_keeps_strict_deliver_streams_open() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3).without_leader_timeout()).await;
    let oracle = oracle();
    cluster.orders(&cluster.all(), &oracle).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let connection = cluster.connect(follower).await.expect("a connection");
    let seek = Seek::follow(Position::Oldest);
    let mut stream = DeliverStream::new(&connection, cluster.signer(), seek, Resume::NEVER);
    stream.next().await.expect("the genesis block");

    cluster.members[leader].node.kill();
    cluster.leader_other_than(leader).await;
    cluster.orders(&[follower], &oracle).await;
    let info = cluster.info(follower).await.expect("the node should respond");
    for _ in 1..info.height {
        assert!(
            stream
                .next()
                .await
                .expect("the stream should stay open")
                .is_some()
        );
    }
}

async fn term(cluster: &Cluster, node: usize) -> u64 {
    let info = cluster.info(node).await.expect("the node should respond");
    info.consensus.expect("a consenter").term
}

pub(crate) async fn restarted_proxies_do_not_depose_the_leader() {
    let spec = ClusterSpec::with_members(3).without_leader_timeout();
    let (cluster, relays) = start_behind_relays(spec).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&all, &oracle).await;
    let leader = cluster.leader().await;
    let before = term(&cluster, leader).await;
    let mut relays: Vec<_> = relays.into_iter().map(Some).collect();
    for restarted in [vec![leader], vec![(leader + 1) % 3], all.clone()] {
        for node in &restarted {
            relays[*node].take().expect("a running relay").kill();
        }
        // The outage outlasts several attempts to reconnect.
        tokio::time::sleep(Duration::from_secs(1)).await;
        for node in restarted {
            let addresses = cluster.members[node].addresses();
            let [public, own]: [SocketAddr; 2] = [&addresses.cluster, &addresses.client]
                .map(|address| address.to_string().parse().expect("an address"));
            relays[node] = Some(Relay::start(public, own, ROUND_TRIP / 2).await);
        }
        cluster.orders(&all, &oracle).await;
        assert_eq!(term(&cluster, leader).await, before);
    }
    cluster.assert_converged(&all, &oracle).await;
}

async fn order_large(cluster: &Cluster, node: usize, oracle: &Oracle) {
    let envelope = cluster.signer().transaction(vec![7; LARGE_BYTES].into()).bytes;
    oracle.sent(&envelope);
    let connection = cluster.connect(node).await.expect("a connection");
    let submitted = tokio::time::timeout(TIMEOUT, commit(&connection, [envelope.clone()])).await;
    submitted.expect("a response").expect("a committed envelope");
    oracle.acknowledged(&envelope);
}

pub(crate) async fn new_leader_sends_a_large_block_once_over_a_slow_link() {
    let (mut cluster, relays) = start_behind_relays(ClusterSpec::with_members(3).with_stable_leader()).await;
    let oracle = oracle();
    cluster.orders(&cluster.all(), &oracle).await;
    let leader = cluster.leader().await;
    let lagging = (leader + 1) % 3;
    cluster.stop(&[lagging]);
    order_large(&cluster, leader, &oracle).await;
    cluster.members[leader].node.kill();

    relays[lagging].limit(SLOW_BYTES_PER_SECOND);
    cluster.launch(&[lagging]);
    cluster.orders(&[lagging], &oracle).await;
    let received = relays[lagging].inbound_bytes();
    assert!(received < LARGE_BYTES * 3 / 2, "{received} bytes");
    cluster.launch(&[leader]);
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

pub(crate) async fn member_fetches_a_large_block_over_slow_links() {
    let mut spec = ClusterSpec::with_members(3).with_stable_leader();
    spec.options.snapshot_interval_size = 1;
    let (mut cluster, relays) = start_behind_relays(spec).await;
    let oracle = oracle();
    cluster.orders(&cluster.all(), &oracle).await;
    let leader = cluster.leader().await;
    let lagging = (leader + 1) % 3;
    cluster.stop(&[lagging]);
    // A leader retains entries for a follower that was recently active.
    let is_alone = |info: &node_api::participation::ChannelInfo| {
        info.consensus
            .as_ref()
            .is_some_and(|consensus| consensus.active.len() == 2)
    };
    cluster.until_info(leader, "an inactive follower", is_alone).await;
    order_large(&cluster, leader, &oracle).await;
    for _ in 0..8 {
        cluster.orders(&[leader], &oracle).await;
    }

    for relay in &relays {
        relay.limit(SLOW_BYTES_PER_SECOND);
    }
    cluster.launch(&[lagging]);
    cluster.members[lagging]
        .node
        .wait_for("no data received from the source", TIMEOUT);
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

/// The last member opens many connections, and leaves a large message unfinished on each. Its node then restarts.
async fn connections_of_a_member_are_bounded<C: Send + 'static>(
    spec: ClusterSpec,
    open: impl AsyncFn(&Cluster, usize) -> (C, RawCall),
) {
    const CONNECTIONS: usize = 48;
    const CONNECTIONS_MAX: usize = 6;
    let (mut cluster, oracle) = (Cluster::start(&spec).await, oracle());
    cluster.orders(&cluster.all(), &oracle).await;
    let faulty = spec.members - 1;
    cluster.stop(&[faulty]);
    let before = peak_bytes(cluster.members[0].node.id());
    let data = Bytes::from(vec![0; 15 << 20]);
    let mut calls = JoinSet::new();
    for _ in 0..CONNECTIONS {
        let (connection, mut call) = open(&cluster, faulty).await;
        for bytes in [prefix(60 << 20), data.slice(..512 << 10)] {
            // A busy node may admit the connections out of order, and so close this one first.
            let _ = call.send(bytes).await;
        }
        let data = data.clone();
        calls.spawn(async move {
            // The trickle keeps the node from ending the stream as stalled.
            let mut next = data.clone();
            while call.send(next).await.is_ok() {
                next = data.slice(..1);
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            drop(connection);
        });
    }
    let closed = async {
        while calls.len() > CONNECTIONS_MAX {
            calls.join_next().await;
        }
    };
    tokio::time::timeout(TIMEOUT, closed)
        .await
        .expect("the older connections should be closed");
    let growth = peak_bytes(cluster.members[0].node.id()) - before;
    assert!(growth < 300 << 20, "{growth} bytes");

    cluster.launch(&[faulty]);
    cluster.members[1].node.kill();
    cluster.orders(&[0, faulty], &oracle).await;
    cluster.launch(&[1]);
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

pub(crate) async fn raft_member_with_many_connections_is_bounded_and_reconnects() {
    let open = async |cluster: &Cluster, from: usize| {
        let files = cluster.members[from].tls_files();
        let connection = PeerConnection::open(cluster, 0, &files).await;
        let call = connection.call().await;
        (connection, call)
    };
    connections_of_a_member_are_bounded(ClusterSpec::with_members(3).with_stable_leader(), open).await;
}

pub(crate) async fn bft_member_with_many_connections_is_bounded_and_reconnects() {
    let open = async |cluster: &Cluster, from| ByzantineStream::open(cluster, from, 0).await.into_parts();
    connections_of_a_member_are_bounded(ClusterSpec::bft(4), open).await;
}
