//! `orderer ledger`: verifies a data folder, and exports and imports channels.
//!
//! ```text
//! folder ──> Inspection (ledger) ──> Sequence: links, configs ──> pipeline: data hashes, signatures ──> verify: problems
//!    └─────> index, raft log, markers ────────────────────────────────────────────────────────────────────┘
//! folder ──> Inspection ──> export: record sequence ───> import ──> Sequence, pipeline ──> a new channel of a folder
//! block files of a Fabric orderer ───────> import --fabric ────────┘        └── all members stopped: a new raft log
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `verify`, `export`, `import` | the commands of the same names |
//! | `takeover` | `take-over` and `hand-back`: a Fabric orderer's volume, with its consensus logs |
//! | `accept_copy` | accepts a data folder that was moved or restored, or has lost BFT logs |
//! | `allow_vote` | lets a Raft member vote without its log |
//! | `force_recovery` | replaces the consenters of a Raft channel that has lost its majority |
//! | `folder` | locates and reads the data folder, and detects a running node |
//! | `sequence` | checks a chain, tracking the current config |
//! | `records` | reads a portable copy |
//!
//! Invariants: verify and export never write to the data folder. A channel is imported completely, with every block
//! verified, or not at all.

mod accept_copy;
mod allow_vote;
mod export;
mod folder;
mod force_recovery;
mod import;
mod records;
mod sequence;
pub(crate) mod takeover;
mod verify;

use std::fmt::Display;
use std::process::ExitCode;

use clap::Subcommand;
use cli::Failure;
use indicatif::ProgressBar;

/// Exit status if damage was found.
const DAMAGED: u8 = 2;
const BAR: &str = "{msg} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}";

const AFTER_HELP: &str = "\
Examples:
  orderer ledger verify  # all channels in the directory set in orderer.yaml
  orderer ledger verify --location /var/ordain mychannel --json
  orderer ledger export mychannel -o mychannel.blocks
  orderer ledger import mychannel.blocks
  orderer ledger take-over --dry-run";

/// Verify, copy and restore the blocks on this machine's disk
///
/// verify and export are read-only and can be used while the node is running. Stop the node before running import,
/// hand-back, accept-copy, allow-vote or force-recovery.
#[derive(Clone, Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Verify the blocks, signatures, index and raft log in a data directory
    #[command(after_long_help = verify::AFTER_HELP)]
    Verify(verify::Arguments),
    /// Export the blocks of a channel to a single file
    #[command(after_long_help = export::AFTER_HELP)]
    Export(export::Arguments),
    /// Import a channel from a backup file or from the data directory of a Fabric orderer
    #[command(after_long_help = import::AFTER_HELP)]
    Import(import::Arguments),
    /// Take over the volume of a Fabric orderer in place, as the same member
    TakeOver(takeover::TakeOverArguments),
    /// Return a volume that was taken over to Fabric
    HandBack(takeover::HandBackArguments),
    /// Let a node vote again after its data directory was moved or restored, or its BFT log was lost
    #[command(after_long_help = accept_copy::AFTER_HELP)]
    AcceptCopy(accept_copy::Arguments),
    /// Let a Raft member vote without its log, if the channel cannot elect a leader otherwise
    #[command(after_long_help = allow_vote::AFTER_HELP)]
    AllowVote(allow_vote::Arguments),
    /// Replace the consenters of a Raft channel whose majority is permanently lost
    #[command(after_long_help = force_recovery::AFTER_HELP)]
    ForceRecovery(force_recovery::Arguments),
}

/// Runs an `orderer ledger` subcommand.
pub fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    match &arguments.action {
        Action::Verify(arguments) => verify::run(arguments),
        Action::Export(arguments) => export::run(arguments).map(|()| ExitCode::SUCCESS),
        Action::Import(arguments) => import::run(arguments).map(|()| ExitCode::SUCCESS),
        Action::TakeOver(arguments) => arguments.run().map(|()| ExitCode::SUCCESS),
        Action::HandBack(arguments) => arguments.run().map(|()| ExitCode::SUCCESS),
        Action::AllowVote(arguments) => allow_vote::run(arguments).map(|()| ExitCode::SUCCESS),
        Action::ForceRecovery(arguments) => force_recovery::run(arguments).map(|()| ExitCode::SUCCESS),
        Action::AcceptCopy(arguments) => accept_copy::run(arguments).map(|()| ExitCode::SUCCESS),
    }
}

/// Returns a failure that reports corrupt blocks.
fn damaged(what: impl Display) -> Failure {
    Failure::new(what).with_status(DAMAGED)
}

/// Creates a progress bar with a total of `bytes` bytes.
fn progress(bytes: u64, what: &str) -> ProgressBar {
    let bar = cli::progress::bar(bytes, BAR);
    bar.set_message(what.to_owned());
    bar
}

/// Prints a result line. Write errors are ignored, because the exit status still reports the result.
fn print_line(line: impl Display) {
    let _ = cli::output::lines(line);
}

fn print_json(value: &impl serde::Serialize) {
    let _ = cli::output::json(value);
}

#[cfg(test)]
mod tests;
