//! Plots throughput, latency and cost curves: `cargo bench -p tests --bench curves`.
//!
//! Measures the node. If `ORDAIN_OTHER` is set, runs alternate between the node and a second binary: another build, or
//! Hyperledger Fabric's orderer, built separately. Every run is a row of the printed table and a point in one of the
//! plots:
//!
//! | plot | shows |
//! |---|---|
//! | `throughput.svg` | envelopes per second by number of persistent streams, and by number of envelopes in flight with a stream per envelope |
//! | `latency.svg` | latency to the block by load, up to 90 % of the throughput just measured with the same number of streams |
//! | `blocks.svg` | CPU time per block by chain length |
//!
//! The last plot covers only Ordain on a channel without Raft, because that is the only case in which a long chain can
//! be written without ordering it.
//!
//! | variable | default | meaning |
//! |---|---|---|
//! | `ORDAIN_OTHER` | - | a binary to compare with |
//! | `ORDAIN_OTHER_NAME` | `other` | its name in the plots |
//! | `ORDAIN_ORDERER` | built by cargo | the binary under test |
//! | `ORDAIN_BENCH_FOLDER` | `docs/performance` | output folder; existing plots are replaced |
//! | `ORDAIN_BENCH_NODES` | 1 | cluster size for each binary; the load goes to the leader |
//! | `ORDAIN_BENCH_KEY` | `ed25519` | or `p256` |
//! | `ORDAIN_BENCH_SECONDS` | 2 | maximum duration of a run |
//! | `ORDAIN_BENCH_BLOCKS` | 100000 | length of the longest chain; 1000000 takes 2 GB of disk and several more minutes |
//!
//! Envelopes are 1 KiB, or 16 bytes for the last plot. No timing is asserted.

mod blocks;
mod latency;
mod plot;
mod throughput;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use client::broadcast::Acknowledge;
use client::load::LoadSpec;
use indicatif::HumanFloatCount;
use tests::fixture::candidate::{BATCH_TIMEOUT, BLOCK_ENVELOPES, Candidate, Figures, Program, Terms};
use tests::fixture::cpu;
use tests::fixture::variables::{in_repository, number, path};

const TIMEOUT: Duration = Duration::from_mins(1);
/// Number of envelopes signed for a run at full speed. Most runs use fewer.
const ENVELOPES: usize = 100_000;

/// Options shared by all parts.
struct Options {
    terms: Terms,
    folder: PathBuf,
    seconds: u32,
    /// Number of blocks in the longest chain.
    blocks: u32,
}

impl Options {
    fn from_environment() -> Self {
        let folder = path("ORDAIN_BENCH_FOLDER");
        Self {
            terms: Terms::from_environment(),
            folder: folder.unwrap_or_else(|| in_repository(Path::new("docs/performance"))),
            seconds: number("ORDAIN_BENCH_SECONDS", 2),
            blocks: number("ORDAIN_BENCH_BLOCKS", 100_000),
        }
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.seconds.into())
    }

    /// Describes the number of nodes, for plot titles.
    fn nodes(&self) -> String {
        match self.terms.nodes {
            1 => "one node".to_owned(),
            nodes => format!("{nodes} nodes"),
        }
    }
}

/// `cargo bench` passes `--bench`. Without that flag, as under `cargo test --all-targets`, the benchmark is skipped
/// because it takes minutes.
fn main() {
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let options = Options::from_environment();
    // Fail now, rather than after minutes, if the plots cannot be written.
    fs::create_dir_all(&options.folder).expect("a folder for the plots");
    let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
    runtime.block_on(run(&options));
    println!("\nThe plots are in {}", options.folder.display());
}

async fn run(options: &Options) {
    println!(
        "{} of each program, {:?} keys, a block at {BLOCK_ENVELOPES} envelopes or after {BATCH_TIMEOUT:?}, \
         load average {}\n",
        options.nodes(),
        options.terms.key,
        cpu::load_average()
    );
    let mut candidates = Vec::new();
    for program in [Some(Program::ours()), Program::other()].iter().flatten() {
        let candidate = Candidate::start(options.terms, program).await;
        // Warm up, because a node's first run is slower than the others.
        candidate.measure(&load(), options.timeout()).await;
        candidates.push(candidate);
    }
    println!(
        "| program | load | envelopes a second | median, ms | 99th percentile, ms | CPU time of each, us |\n\
         |---|---|---|---|---|---|"
    );
    let rates = throughput::run(options, &candidates).await;
    latency::run(options, &candidates, &rates).await;
    // Stop the candidates so that they do not disturb the next measurements.
    drop(candidates);
    blocks::run(options).await;
}

/// Returns the settings common to all loads.
fn load() -> LoadSpec {
    LoadSpec {
        envelopes: ENVELOPES,
        acknowledge: Some(Acknowledge::Accepted),
        patience: TIMEOUT,
        ..LoadSpec::new(Vec::new(), Vec::new())
    }
}

/// Returns an empty plot line for each candidate.
fn lines(candidates: &[Candidate]) -> Vec<plot::Line> {
    let line = |candidate: &Candidate| plot::Line::new(&candidate.name);
    candidates.iter().map(line).collect()
}

/// Prints one table row as soon as it is measured.
fn row(program: &str, load: &str, figures: &Figures) {
    println!(
        "| {program} | {load} | {:.0} | {:.1} | {:.1} | {:.1} |",
        HumanFloatCount(figures.rate),
        figures.p50_ms,
        figures.p99_ms,
        figures.cpu_us
    );
}
