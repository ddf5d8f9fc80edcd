//! Measures the cost of a long chain: `cargo bench -p tests --bench long_chain`.
//!
//! Writes a chain of small signed blocks into a data folder and starts a node on it twice: with an index, as after a
//! shutdown, and without one, so that all blocks are read. It then fetches individual old blocks while new ones are
//! ordered, and reads the whole chain once, as a backup does. Resident memory is printed after each step. Nothing is
//! asserted.
//!
//! | variable | default | meaning |
//! |---|---|---|
//! | `ORDAIN_BENCH_BLOCKS` | 1000000 | blocks in the chain, about 1.9 KB each |
//! | `ORDAIN_BENCH_ORDERED` | 20000 | blocks to order during the reads, with one envelope each |

use std::fs;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::genesis::BatchSpec;
use ledger::factory::INDEX;
use protos::BlockNumber;
use sdk::broadcast::{BroadcastOptions, submit_all};
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use tests::fixture::cpu::{self, CpuTimes};
use tests::fixture::network::{Network, NetworkSpec};
use tests::fixture::process::READY;
use tests::fixture::variables::number;
use tests::fixture::{chain, memory};

/// Number of old blocks fetched individually.
const SEEKS: u64 = 500;
/// A prime, which spreads the fetched blocks over the whole chain.
const SEEK_STEP: u64 = 7_368_787;
const TIMEOUT: Duration = Duration::from_mins(10);

/// `cargo bench` passes `--bench`. Without that flag, as under `cargo test --all-targets`, the benchmark is skipped
/// because it writes gigabytes of data.
fn main() {
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let blocks = number("ORDAIN_BENCH_BLOCKS", 1_000_000);
    let mut network = Network::new(&NetworkSpec {
        batch: BatchSpec {
            max_message_count: 1,
            ..BatchSpec::default()
        },
        ..NetworkSpec::default()
    });
    let envelope = network.signer().transaction(Bytes::from_static(&[7; 16])).bytes;
    chain::write(&network, &network.data_folder(), blocks, &[envelope]);
    println!("{blocks} blocks; load average {}", cpu::load_average());
    fs::remove_dir_all(network.data_folder().join(INDEX)).expect("the index should exist");
    start(&mut network, "start without an index");
    network.node.terminate();
    network.node.wait_for_end(TIMEOUT);
    start(&mut network, "start with an index");
    let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
    runtime.block_on(async {
        let ordered = number("ORDAIN_BENCH_ORDERED", 20_000);
        let ordering = order(&network, ordered);
        let (times, ()) = tokio::join!(seek(&network, blocks), ordering);
        let (middle, last) = (times[times.len() / 2], times[times.len() - 1]);
        print_report(
            &network,
            &format!("{ordered} blocks ordered, {SEEKS} old ones fetched meanwhile"),
        );
        println!("    median {middle:.1?}, maximum {last:.1?}");
        let started_at = Instant::now();
        read_all(&network, blocks).await;
        print_report(
            &network,
            &format!("the whole chain read in {:.1?}", started_at.elapsed()),
        );
    });
}

fn start(network: &mut Network, what: &str) {
    let started_at = Instant::now();
    network.node.launch();
    network.node.wait_for(READY, TIMEOUT);
    let elapsed = started_at.elapsed();
    let used = CpuTimes::for_process(network.node.id()).total();
    print_report(network, &format!("{what}: {elapsed:.2?}, {used:.2?} of a core"));
}

fn print_report(network: &Network, what: &str) {
    let process = network.node.id();
    let (now, peak) = (
        memory::resident_bytes(process) >> 20,
        memory::peak_bytes(process) >> 20,
    );
    println!("  {what}: {now} MiB resident, peak {peak} since startup");
}

async fn order(network: &Network, count: u64) {
    let signer = network.signer();
    let envelopes = (0..count).map(|_| signer.transaction(Bytes::from_static(&[7; 16])).bytes);
    let envelopes: Vec<_> = envelopes.collect();
    submit_all(&network.connect().await, BroadcastOptions::default(), envelopes)
        .await
        .expect("all submissions should be accepted");
}

/// Fetches old blocks, each on a new stream, and returns the sorted durations.
async fn seek(network: &Network, blocks: u64) -> Vec<Duration> {
    let connection = network.connect().await;
    let mut times = Vec::new();
    for step in 0..SEEKS {
        let number = Position::Number(BlockNumber(step * SEEK_STEP % blocks));
        let started_at = Instant::now();
        let seek = Seek::one(number);
        let mut stream = DeliverStream::new(&connection, network.signer(), seek, Resume::NEVER);
        stream.next().await.expect("a stream").expect("a block");
        times.push(started_at.elapsed());
    }
    times.sort();
    times
}

async fn read_all(network: &Network, blocks: u64) {
    let connection = network.connect().await;
    let last = Position::Number(BlockNumber(blocks - 1));
    let seek = Seek::range(Position::Oldest, last);
    let mut stream = DeliverStream::new(&connection, network.signer(), seek, Resume::NEVER);
    while stream.next().await.expect("a stream").is_some() {}
}
