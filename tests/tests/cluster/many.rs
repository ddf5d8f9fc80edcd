//! Tests the resource use of nodes with 500 channels, and of an idle channel.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt as _;
use protos::ChannelId;
use tests::fixture::clients::commit;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::memory;

const CHANNELS: usize = 500;

/// Number of channels that receive submissions concurrently.
const AT_A_TIME: usize = 32;

/// `docs/spec/dropin.md` §7: a node is ready within 15 s, even with all channels.
const START_TIMEOUT: Duration = Duration::from_secs(15);

/// Thread limit per node. The thread count depends on the number of CPUs, not of channels.
const THREADS_MAX: u64 = 64;

/// Socket limit per node: its listeners, three connections to and from each peer, and this test's connections.
const SOCKETS_MAX: usize = 64;

/// Resident memory limit per node.
const RESIDENT_BYTES_MAX: u64 = 1 << 30;

fn name(number: usize) -> ChannelId {
    ChannelId::parse(&format!("many{number:03}")).expect("the channel name should be valid")
}

/// Uses the production tick interval. At 100 ms, the heartbeats of 500 channels would dominate the test.
fn spec(members: usize) -> ClusterSpec {
    let mut spec = ClusterSpec::with_members(members).named("many000");
    "500ms".clone_into(&mut spec.options.tick_interval);
    spec
}

/// Starts nodes and joins them to all channels.
async fn joined(members: usize) -> Cluster {
    let mut cluster = Cluster::new(&spec(members));
    let all = cluster.all();
    cluster.launch(&all);
    let blocks: Vec<_> = (0..CHANNELS)
        .map(|number| cluster.first_block(name(number).as_str(), members))
        .collect();
    let joins = all.iter().map(|node| async {
        for block in &blocks {
            cluster.join_with(*node, block).await;
        }
    });
    futures::future::join_all(joins).await;
    cluster
}

/// Orders an envelope on every channel through a node.
async fn all_order(cluster: &Cluster, node: usize) {
    let connection = cluster
        .connect(node)
        .await
        .expect("the connection should succeed");
    let submissions = futures::stream::iter(0..CHANNELS).map(|number| {
        let (signer, connection) = (cluster.signer_of(&name(number)), connection.clone());
        async move {
            let started_at = Instant::now();
            loop {
                let envelope = signer.transaction(Bytes::from_static(b"one each")).bytes;
                match commit(&connection, [envelope]).await {
                    Ok(_) => return,
                    Err(error) => assert!(started_at.elapsed() < TIMEOUT, "{}: {error}", signer.channel()),
                }
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
    });
    submissions.buffer_unordered(AT_A_TIME).collect::<Vec<()>>().await;
}

fn assert_bounded(cluster: &Cluster) {
    for (node, member) in cluster.members.iter().enumerate() {
        let id = member.node.id();
        let (threads, sockets) = (memory::threads(id), memory::sockets(id));
        let resident = memory::resident_bytes(id);
        println!(
            "node {node} with {CHANNELS} channels: {threads} threads, {sockets} sockets, {} MiB",
            resident >> 20
        );
        assert!(threads <= THREADS_MAX, "node {node}: {threads} threads");
        assert!(sockets <= SOCKETS_MAX, "node {node}: {sockets} sockets");
        assert!(
            resident <= RESIDENT_BYTES_MAX,
            "node {node}: {} MiB",
            resident >> 20
        );
    }
}

pub(crate) async fn one_node_orders_500_channels_with_bounded_resources() {
    let mut cluster = joined(1).await;
    all_order(&cluster, 0).await;
    assert_bounded(&cluster);
    cluster.members[0].node.kill();
    let started_at = Instant::now();
    cluster.members[0].node.start();
    let elapsed = started_at.elapsed();
    println!("one node with {CHANNELS} channels starts in {elapsed:?}");
    assert!(elapsed < START_TIMEOUT, "the start took {elapsed:?}");
    all_order(&cluster, 0).await;
    assert_bounded(&cluster);
    cluster.assert_no_panic();
}

pub(crate) async fn three_nodes_order_500_channels_with_bounded_threads_sockets_and_memory() {
    let cluster = joined(3).await;
    all_order(&cluster, 0).await;
    all_order(&cluster, 1).await;
    assert_bounded(&cluster);
    assert_spread(&cluster);
    cluster.assert_no_panic();
}

/// The channel name determines the first leader, so each of three nodes leads about a third of the channels.
fn assert_spread(cluster: &Cluster) {
    let mut leads = vec![0; cluster.members.len()];
    for number in 0..CHANNELS {
        if let Some(leader) = cluster.leader_now(&name(number)) {
            leads[leader] += 1;
        }
    }
    println!("leaders of {CHANNELS} channels: {leads:?}");
    for (node, count) in leads.iter().enumerate() {
        assert!(
            *count > CHANNELS / 6,
            "node {node} leads {count} of {CHANNELS}: {leads:?}"
        );
    }
}

pub(crate) async fn idle_channel_returns_its_memory() {
    const BLOCKS: usize = 200;
    const BLOCK_BYTES: usize = 250_000;
    const LOG_BYTES: u64 = (BLOCKS * BLOCK_BYTES) as u64;
    let mut spec = ClusterSpec::with_members(1);
    spec.batch.max_message_count = 1;
    spec.options.snapshot_interval_size = 64 << 20;
    let (cluster, oracle) = (Cluster::start(&spec).await, oracle());
    cluster.orders(&[0], &oracle).await;
    let resident = || memory::resident_bytes(cluster.members[0].node.id());
    let before = resident();
    cluster.grow_by(0, BLOCKS, BLOCK_BYTES, &oracle).await;
    // Two sweeps must pass, which is longer than the timeout of one wait.
    tokio::time::sleep(consensus::raft::Limits::default().sweep_interval).await;
    let is_returned = async || (resident() < before + LOG_BYTES / 2).then_some(());
    cluster.wait_for_some("the memory is returned", is_returned).await;
}
