//! Benchmarks a cluster of real nodes on one machine: `cargo bench -p tests --bench cluster`.
//!
//! | part | measures |
//! |---|---|
//! | `failover` | time from SIGKILL of the leader to the next accepted and the next committed envelope |
//! | `catch_up` | how fast a new node fetches a chain, from one source and from three |
//! | `start` | time from process start to the first accepted envelope: 10,000 blocks, 500 channels |
//! | `idle` | resident memory, threads, sockets and idle CPU use, with 1 and with 500 channels |
//! | `throughput` | envelopes per second through the leader and through a follower |
//! | `lone` | latency of one envelope on an idle channel, with and without `CutWhenIdle` |
//! | `bft` | four BFT nodes compared with four Raft nodes |
//!
//! | variable | default | meaning |
//! |---|---|---|
//! | `ORDAIN_BENCH_PARTS` | all | parts to run |
//! | `ORDAIN_BENCH_KILLS` | 20 | number of leader kills |
//! | `ORDAIN_BENCH_CHAIN_MIB` | 256 | size of the chain for `catch_up` |
//! | `ORDAIN_BENCH_CHANNELS` | 500 | number of channels in the many-channel cases |
//! | `ORDAIN_BENCH_ENVELOPES` | 60000 | envelopes per run of `throughput` and `bft` |
//! | `ORDAIN_BENCH_ROUNDS` | 3 | runs per configuration of `throughput` and `bft`; the median is reported |
//!
//! No timing is asserted. Election times are in units of one election timeout, which is 10 ticks of 500 ms.

mod bft;
mod catch_up;
mod failover;
mod lone;
mod many;
mod probes;
mod throughput;

use std::future::Future;
use std::pin::Pin;

use tests::fixture::cpu;

type Part = (&'static str, fn() -> Pin<Box<dyn Future<Output = ()>>>);

const PARTS: [Part; 7] = [
    ("failover", || Box::pin(failover::run())),
    ("catch_up", || Box::pin(catch_up::run())),
    ("start", || Box::pin(many::start())),
    ("idle", || Box::pin(many::idle())),
    ("throughput", || Box::pin(throughput::run())),
    ("lone", || Box::pin(lone::run())),
    ("bft", || Box::pin(bft::run())),
];

/// `cargo bench` passes `--bench`. Without that flag, as under `cargo test --all-targets`, the benchmark is skipped
/// because it takes minutes.
fn main() {
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let chosen = std::env::var("ORDAIN_BENCH_PARTS").ok();
    let wanted = |name: &str| {
        let parts = chosen.as_deref();
        parts.is_none_or(|parts| parts.split(',').any(|part| part == name))
    };
    let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
    println!("| measured | value |\n|---|---|");
    for (name, part) in PARTS {
        if wanted(name) {
            runtime.block_on(part());
        }
    }
    row("load average at the end", &cpu::load_average());
}

/// Prints one table row as soon as it is measured.
fn row(what: &str, value: &str) {
    println!("| {what} | {value} |");
}

/// Returns the quantile `share` of the values.
fn quantile(values: &mut [f64], share: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a few dozen values"
    )]
    let index = (values.len() as f64 * share).ceil() as usize;
    values[index.clamp(1, values.len()) - 1]
}
