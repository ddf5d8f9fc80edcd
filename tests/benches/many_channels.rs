//! Measures startup with many blocks and many channels, and the resource use of idle nodes:
//! `cargo bench -p tests --bench many_channels`. `ORDAIN_BENCH_CHANNELS` sets the number of channels.

use std::time::{Duration, Instant};

use bytes::Bytes;
use client::broadcast::{Acknowledge, BroadcastOptions, submit_all};
use client::genesis::BatchSpec;
use protos::ChannelId;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::cpu::CpuTimes;
use tests::fixture::memory;
use tests::fixture::variables::number;

const BLOCKS: usize = 10_000;
/// Settling time before idle nodes are measured.
const REST: Duration = Duration::from_secs(20);
/// Duration of the measurement.
const WATCHED: Duration = Duration::from_secs(20);

/// `cargo bench` passes `--bench`. Without that flag, as under `cargo test --all-targets`, the benchmark is skipped.
fn main() {
    if std::env::args().any(|argument| argument == "--bench") {
        let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
        runtime.block_on(start());
        runtime.block_on(idle());
    }
}

fn row(what: &str, value: &str) {
    println!("{what}: {value}");
}

fn channels() -> usize {
    number("ORDAIN_BENCH_CHANNELS", 500)
}

fn name(number: usize) -> ChannelId {
    ChannelId::parse(&format!("many{number:03}")).expect("the channel name should be valid")
}

fn spec(members: usize) -> ClusterSpec {
    let mut spec = ClusterSpec::with_members(members).named("many000");
    "500ms".clone_into(&mut spec.options.tick_interval);
    spec
}

/// Measures the time from process start to the first accepted envelope.
async fn start() {
    let mut spec = spec(1);
    spec.batch = BatchSpec {
        max_message_count: 1,
        ..spec.batch
    };
    let mut cluster = Cluster::start(&spec).await;
    let signer = cluster.signer();
    let envelopes = (0..BLOCKS).map(|_| signer.transaction(Bytes::from_static(b"one of many")).bytes);
    let options = BroadcastOptions {
        acknowledge: Some(Acknowledge::Committed),
        in_flight_max: 1000,
    };
    let connection = cluster.connect(0).await.expect("the connection should succeed");
    let sent = submit_all(&connection, options, envelopes).await;
    assert_eq!(sent.expect("all envelopes should be ordered"), BLOCKS as u64);
    restart(&mut cluster, &format!("one node with {BLOCKS} blocks")).await;
    let mut cluster = joined(1, channels()).await;
    restart(&mut cluster, &format!("one node with {} channels", channels())).await;
}

async fn restart(cluster: &mut Cluster, what: &str) {
    let oracle = oracle();
    cluster.orders(&[0], &oracle).await;
    cluster.members[0].node.kill();
    let started_at = Instant::now();
    cluster.members[0].node.start();
    let served = started_at.elapsed().as_secs_f64();
    cluster.orders(&[0], &oracle).await;
    let ordered = started_at.elapsed().as_secs_f64();
    row(
        &format!("start of {what}"),
        &format!("serves after {served:.2} s, orders after {ordered:.2} s"),
    );
}

/// Starts nodes and joins them to this many channels.
async fn joined(members: usize, channels: usize) -> Cluster {
    let mut cluster = Cluster::new(&spec(members));
    let all = cluster.all();
    cluster.launch(&all);
    for number in 0..channels {
        let block = cluster.first_block(name(number).as_str(), members);
        for node in &all {
            cluster.join_with(*node, &block).await;
        }
    }
    cluster.leader_of(&name(channels - 1)).await;
    cluster
}

/// Measures the resource use of idle nodes.
async fn idle() {
    for members in [1, 3] {
        for channels in [1, channels()] {
            let cluster = joined(members, channels).await;
            tokio::time::sleep(REST).await;
            print_report(&cluster, members, channels).await;
        }
    }
}

async fn print_report(cluster: &Cluster, members: usize, channels: usize) {
    let ids: Vec<u32> = cluster.members.iter().map(|member| member.node.id()).collect();
    let before: Vec<CpuTimes> = ids.iter().map(|id| CpuTimes::for_process(*id)).collect();
    tokio::time::sleep(WATCHED).await;
    for (node, (id, before)) in ids.iter().zip(&before).enumerate() {
        let used = CpuTimes::for_process(*id).since(before).total();
        row(
            &format!("node {} of {members} at rest, {channels} channels", node + 1),
            &format!(
                "{} MiB, {} threads, {} sockets, {:.1} % of a core",
                memory::resident_bytes(*id) >> 20,
                memory::threads(*id),
                memory::sockets(*id),
                used.as_secs_f64() / WATCHED.as_secs_f64() * 100.0
            ),
        );
    }
}
