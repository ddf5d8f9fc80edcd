//! Two builds of the node in turns, under the same load:
//! `ORDAIN_OTHER=PATH/TO/orderer cargo bench -p tests --bench two_builds`.
//!
//! The other one may also be the orderer of Hyperledger Fabric (v3.1.5 was tried), built elsewhere: it gets the same
//! settings.
//!
//! Both run all the time, each on a node or more of its own with a channel of their own. Of more nodes, the load goes to
//! the one that leads, and on a BFT channel to all. Runs come in pairs, and every other pair begins with the other build. What is looked at is
//! the ratio within a pair, and the geometric mean and range of all: whatever else the machine does, it does to both. A first pair
//! warms up and does not count. Nothing is asserted.
//!
//! | variable | default | says |
//! |---|---|---|
//! | `ORDAIN_OTHER` | - | the binary to compare with |
//! | `ORDAIN_ORDERER` | built by cargo | the binary that is looked at |
//! | `ORDAIN_BENCH_NODES` | 1 | nodes of each that order together; their processor time is added up |
//! | `ORDAIN_BENCH_CONSENSUS` | `etcdraft` | or `bft`, which is of use with 4 nodes and more |
//! | `ORDAIN_BENCH_PAIRS` | 8 | how many pairs |
//! | `ORDAIN_BENCH_LOAD` | `one-by-one` | a stream for each envelope, or `streams`: long ones |
//! | `ORDAIN_BENCH_KEY` | `ed25519` | or `p256` |
//! | `ORDAIN_BENCH_ENVELOPES` | 20000 | how many in each run |
//! | `ORDAIN_BENCH_PAYLOAD` | 1024 | bytes of data in each |
//! | `ORDAIN_BENCH_CONNECTIONS` | 4 | how many; long streams have one each |
//! | `ORDAIN_BENCH_IN_FLIGHT` | 32 | unanswered envelopes of each connection |

use std::time::Duration;

use client::broadcast::Acknowledge;
use client::load::LoadSpec;
use tests::fixture::candidate::{Candidate, Figures, NO_TIME_MAX, Program, Terms};
use tests::fixture::cpu;
use tests::fixture::variables::{choice, number};

const TIMEOUT: Duration = Duration::from_mins(1);

/// Name, unit and value of a figure.
type Column = (&'static str, &'static str, fn(&Figures) -> f64);

/// What is compared: envelopes a second, median latency to the block, processor time of nodes and load for each envelope.
const COLUMNS: [Column; 4] = [
    ("rate", "/s", |figures| figures.rate),
    ("p50", " ms", |figures| figures.p50_ms),
    ("processor", " us", |figures| figures.processor_us),
    ("load", " us", |figures| figures.load_us),
];

struct Options {
    pairs: usize,
    terms: Terms,
    /// Who sends to whom is filled in for each run.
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

    fn told(&self) -> String {
        let Self { terms, load, .. } = self;
        let streams = if load.one_by_one {
            "a stream for each"
        } else {
            "long streams"
        };
        format!(
            "{} node(s) each with {:?}, {} envelopes of {} bytes a run, {:?} keys, {streams}, {} connections with {} in flight",
            terms.nodes,
            terms.consensus,
            load.envelopes,
            load.payload_bytes,
            terms.key,
            load.streams,
            load.in_flight_max
        )
    }
}

/// `cargo bench` says `--bench`; whoever builds all targets and runs them wants no minutes of load.
fn main() {
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let Some(other) = Program::other() else {
        println!("two_builds: left out, since ORDAIN_OTHER names no binary to compare with");
        return;
    };
    let options = Options::from_environment();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(compare(&options, &[Program::ours(), other]));
}

async fn compare(options: &Options, [a, b]: &[Program; 2]) {
    println!(
        "A {}\nB {}\n{}",
        a.path.display(),
        b.path.display(),
        options.told()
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
        println!("processor of each node of {name}, the busiest first: {nodes:.1?} us");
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
    candidate.measure(&options.load, NO_TIME_MAX).await
}

fn line([a, b]: &[Figures; 2]) -> String {
    let columns = COLUMNS.iter().map(|(name, unit, value)| {
        let (a, b) = (value(a), value(b));
        format!("   {name} {a:.1} / {b:.1}{unit} = {:.3}", a / b)
    });
    columns.collect::<Vec<_>>().concat()
}

#[expect(clippy::cast_precision_loss, reason = "some dozens")]
fn to_f64(count: usize) -> f64 {
    count as f64
}
