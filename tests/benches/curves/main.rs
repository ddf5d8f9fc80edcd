//! Throughput, latency and cost as curves: `cargo bench -p tests --bench curves`.
//!
//! Measures the node, or with `ORDAIN_OTHER` two programs in turns: another build, or the orderer of Hyperledger Fabric,
//! built elsewhere. Every run is a row of the table that is printed, and a point in one of the plots:
//!
//! | plot | shows |
//! |---|---|
//! | `throughput.svg` | envelopes a second with more and more long streams; with a stream for each envelope, and more and more of them unanswered |
//! | `latency.svg` | how long an envelope takes into a block, at more and more load: up to 90 % of the throughput just measured with as many streams |
//! | `blocks.svg` | processor time of a block with more and more blocks in the chain |
//!
//! The last one is about our node alone, on a channel without Raft: only there can a long chain be written without
//! ordering it.
//!
//! | variable | default | says |
//! |---|---|---|
//! | `ORDAIN_OTHER` | - | a binary to compare with |
//! | `ORDAIN_OTHER_NAME` | `other` | its name in the plots |
//! | `ORDAIN_ORDERER` | built by cargo | the binary that is looked at |
//! | `ORDAIN_BENCH_FOLDER` | `docs/performance` | where the plots go; those that are there are replaced |
//! | `ORDAIN_BENCH_NODES` | 1 | nodes of each program that order together; the load goes to the one that leads |
//! | `ORDAIN_BENCH_KEY` | `ed25519` | or `p256` |
//! | `ORDAIN_BENCH_SECONDS` | 2 | how long a run lasts at most |
//! | `ORDAIN_BENCH_BLOCKS` | 100000 | the longest chain; 1000000 takes 2 GB of disk and some minutes more |
//!
//! Envelopes have 1 KiB, those of the last plot 16 bytes. Nothing is asserted about time.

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
/// Signed for a run that is as fast as it can be: more than most use up.
const ENVELOPES: usize = 100_000;

/// What all parts need to know.
struct Options {
    terms: Terms,
    folder: PathBuf,
    seconds: u32,
    /// In the longest chain.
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

    fn time_max(&self) -> Duration {
        Duration::from_secs(self.seconds.into())
    }

    /// For the titles of plots.
    fn nodes(&self) -> String {
        match self.terms.nodes {
            1 => "one node".to_owned(),
            nodes => format!("{nodes} nodes"),
        }
    }
}

/// `cargo bench` says `--bench`; whoever builds all targets and runs them wants no minutes of load.
fn main() {
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let options = Options::from_environment();
    // Now, and not after minutes, it shows whether plots can be written.
    fs::create_dir_all(&options.folder).expect("a folder for the plots");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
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
        // The first run of a node is slower than all others.
        candidate.measure(&load(), options.time_max()).await;
        candidates.push(candidate);
    }
    println!(
        "| program | load | envelopes a second | median, ms | 99th percentile, ms | processor time of each, us |\n\
         |---|---|---|---|---|---|"
    );
    let rates = throughput::run(options, &candidates).await;
    latency::run(options, &candidates, &rates).await;
    // They would only disturb what follows.
    drop(candidates);
    blocks::run(options).await;
}

/// What all loads have in common.
fn load() -> LoadSpec {
    LoadSpec {
        envelopes: ENVELOPES,
        acknowledge: Some(Acknowledge::Accepted),
        patience: TIMEOUT,
        ..LoadSpec::new(Vec::new(), Vec::new())
    }
}

/// A line without points for each candidate.
fn lines(candidates: &[Candidate]) -> Vec<plot::Line> {
    let line = |candidate: &Candidate| plot::Line::new(&candidate.name);
    candidates.iter().map(line).collect()
}

/// One line of the table, as soon as it is known.
fn row(program: &str, load: &str, figures: &Figures) {
    println!(
        "| {program} | {load} | {:.0} | {:.1} | {:.1} | {:.1} |",
        HumanFloatCount(figures.rate),
        figures.p50_ms,
        figures.p99_ms,
        figures.processor_us
    );
}
