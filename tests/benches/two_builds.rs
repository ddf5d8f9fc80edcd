//! Compares two builds of the node under the same load: `ORDAIN_OTHER=PATH/TO/orderer cargo bench -p tests --bench
//! two_builds`.
//!
//! The other binary may also be Hyperledger Fabric's orderer (tested with v3.1.5), built separately. It gets the same
//! settings.
//!
//! Both builds run throughout, each with its own nodes and channel. With several nodes, the load goes to the leader, or
//! to all nodes on a BFT channel. Runs are paired, and the pairs alternate which build goes first. The results are the
//! ratio within each pair, and the geometric mean and range of the ratios, because background load affects both runs
//! alike. The first pair is a warm-up and is discarded. Nothing is asserted.
//!
//! | variable | default | meaning |
//! |---|---|---|
//! | `ORDAIN_OTHER` | - | the binary to compare with |
//! | `ORDAIN_ORDERER` | built by cargo | the binary under test |
//! | `ORDAIN_BENCH_NODES` | 1 | cluster size for each build; the CPU time of its nodes is summed |
//! | `ORDAIN_BENCH_CONSENSUS` | `etcdraft` | or `bft`, which is useful with 4 or more nodes |
//! | `ORDAIN_BENCH_RTT_MS` | 0 | round-trip time between nodes, added by a TCP relay whose CPU time counts as load |
//! | `ORDAIN_BENCH_PAIRS` | 8 | number of pairs |
//! | `ORDAIN_BENCH_LOAD` | `one-by-one` | a stream per envelope, or `streams` for persistent streams |
//! | `ORDAIN_BENCH_KEY` | `ed25519` | or `p256` |
//! | `ORDAIN_BENCH_ENVELOPES` | 20000 | envelopes per run |
//! | `ORDAIN_BENCH_PAYLOAD` | 1024 | payload bytes per envelope |
//! | `ORDAIN_BENCH_CONNECTIONS` | 4 | number of connections; each persistent stream has its own |
//! | `ORDAIN_BENCH_IN_FLIGHT` | 32 | envelopes in flight per connection |

use std::time::Duration;

use client::broadcast::Acknowledge;
use client::load::LoadSpec;
use tests::fixture::candidate::{Candidate, Figures, NO_TIME_LIMIT, Program, Terms};
use tests::fixture::cpu;
use tests::fixture::variables::{choice, number};

const TIMEOUT: Duration = Duration::from_mins(1);

/// The name, unit and value accessor of a metric.
type Column = (&'static str, &'static str, fn(&Figures) -> f64);

/// The metrics to compare: envelopes per second, median latency from submission to block, and per-envelope CPU time for
/// the nodes and the load generator.
const COLUMNS: [Column; 4] = [
    ("rate", "/s", |figures| figures.rate),
    ("p50", " ms", |figures| figures.p50_ms),
    ("CPU time", " us", |figures| figures.cpu_us),
    ("load", " us", |figures| figures.load_us),
];

struct Options {
    pairs: usize,
    terms: Terms,
    /// Targets and signers are filled in for each run.
    load: LoadSpec,
}

impl Options {
    fn from_environment() -> Self {
        Self {
            pairs: number("ORDAIN_BENCH_PAIRS", 8),
            terms: Terms::from_environment(),
            load: LoadSpec {
                envelopes: number("ORDAIN_BENCH_ENVELOPES", 20_000),
                payload_bytes: number("ORDAIN_BENCH_PAYLOAD", 1024),
                streams: number("ORDAIN_BENCH_CONNECTIONS", 4),
                in_flight_max: number("ORDAIN_BENCH_IN_FLIGHT", 32),
                one_by_one: choice("ORDAIN_BENCH_LOAD", [("one-by-one", true), ("streams", false)]),
                acknowledge: Some(Acknowledge::Accepted),
                patience: TIMEOUT,
                ..LoadSpec::new(Vec::new(), Vec::new())
            },
        }
    }

    fn describe(&self) -> String {
        let Self { terms, load, .. } = self;
        let streams = if load.one_by_one {
            "one stream per envelope"
        } else {
            "persistent streams"
        };
        format!(
            "{} node(s) each with {:?}, round trip {:?}, {} envelopes of {} bytes per run, {:?} keys, {streams}, {} connections with {} in flight",
            terms.nodes,
            terms.consensus,
            terms.round_trip,
            load.envelopes,
            load.payload_bytes,
            terms.key,
            load.streams,
            load.in_flight_max
        )
    }
}

/// `cargo bench` passes `--bench`. Without that flag, as under `cargo test --all-targets`, the benchmark is skipped
/// because it takes minutes.
fn main() {
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let Some(other) = Program::other() else {
        println!("two_builds: skipped, because ORDAIN_OTHER is not set");
        return;
    };
    let options = Options::from_environment();
    let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
    runtime.block_on(compare(&options, &[Program::ours(), other]));
}

async fn compare(options: &Options, [a, b]: &[Program; 2]) {
    println!(
        "A {}\nB {}\n{}",
        a.path.display(),
        b.path.display(),
        options.describe()
    );
    let candidates = [
        Candidate::start(options.terms, a).await,
        Candidate::start(options.terms, b).await,
    ];
    for candidate in &candidates {
        measure(options, candidate).await;
    }
    let mut pairs = Vec::new();
    for pair in 1..=options.pairs {
        let rows = measure_pair(options, &candidates, pair).await;
        println!(
            "pair {pair:>2}{}   load average {}",
            line(&rows),
            cpu::load_average()
        );
        pairs.push(rows);
    }
    for (name, unit, value) in COLUMNS {
        let of_a: Vec<_> = pairs.iter().map(|[a, _]| value(a)).collect();
        let ratios: Vec<_> = pairs.iter().map(|[a, b]| value(a) / value(b)).collect();
        let lowest = ratios.iter().copied().fold(f64::INFINITY, f64::min);
        let highest = ratios.iter().copied().fold(0.0, f64::max);
        println!(
            "{name}: A {:.1}{unit}, A / B {:.3} ({lowest:.3} to {highest:.3})",
            geometric_mean(&of_a),
            geometric_mean(&ratios)
        );
    }
    for (side, name) in ["A", "B"].iter().enumerate() {
        let of_node = |node: usize| {
            let times: Vec<_> = pairs.iter().map(|pair| pair[side].nodes_us[node]).collect();
            geometric_mean(&times)
        };
        let nodes: Vec<_> = (0..options.terms.nodes).map(of_node).collect();
        println!("CPU time of each node of {name}, the busiest first: {nodes:.1?} us");
    }
}

fn geometric_mean(values: &[f64]) -> f64 {
    let logarithms: f64 = values.iter().map(|value| value.ln()).sum();
    (logarithms / to_f64(values.len())).exp()
}

/// Every other pair begins with the second candidate.
async fn measure_pair(options: &Options, [a, b]: &[Candidate; 2], pair: usize) -> [Figures; 2] {
    if pair.is_multiple_of(2) {
        let of_b = measure(options, b).await;
        return [measure(options, a).await, of_b];
    }
    [measure(options, a).await, measure(options, b).await]
}

async fn measure(options: &Options, candidate: &Candidate) -> Figures {
    candidate.measure(&options.load, NO_TIME_LIMIT).await
}

fn line([a, b]: &[Figures; 2]) -> String {
    let columns = COLUMNS.iter().map(|(name, unit, value)| {
        let (a, b) = (value(a), value(b));
        format!("   {name} {a:.1} / {b:.1}{unit} = {:.3}", a / b)
    });
    columns.collect::<Vec<_>>().concat()
}

#[expect(clippy::cast_precision_loss, reason = "a few dozen values")]
fn to_f64(count: usize) -> f64 {
    count as f64
}
