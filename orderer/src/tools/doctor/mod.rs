//! `orderer doctor`: diagnoses this node from its own machine and suggests fixes.
//!
//! ```text
//! config check ──> settings, files, keys, folders, dates ──┐
//! ports ─────────> their owners ──────────────────────────┼──> client::diagnostics::Diagnosis
//! running ───────> channel status from the node ───────────┤
//! channels ──────> current configs, from the running node  │
//!     ├─> own certificate against them ───────────────────┤
//!     └─> diagnostics::channel: the other consenters ─────┘
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `ports` | the process that listens on a port |
//! | `running` | channel status reported by the running node |
//! | `channels` | current configs, and this node's membership in them |
//! | `enrolment` | this node's membership in BFT channels |
//!
//! `docs/adr/020-two-doctors.md` explains why `ordain` has a separate doctor. This command changes nothing.

mod channels;
mod enrolment;
mod ports;
mod running;

use std::path::PathBuf;
use std::process::ExitCode;

use client::diagnostics::{Code, Diagnosis, Finding};

use super::config_check;
use crate::config::{Config, Environment, locate};

/// Exit status for problems and warnings.
const FOUND: u8 = 2;

const AFTER_HELP: &str = "\
Runs all checks of orderer config check, then checks: which processes use the node's ports; the channel problems \
that the running node reports; the current config of each channel; whether this node's certificates match those in \
the configs; and whether every other consenter can be reached with this node's certificate. \
Each finding gives the problem, its location and the next step, most severe first. The command changes nothing. Run \
it as the same user as the node.

Examples:
  orderer doctor  # use the file that the node would use
  FABRIC_CFG_PATH=/etc/my-node orderer doctor
  # if the node does not start, use the config from another node
  ordain channel fetch mychannel config -o config.block
  orderer doctor --block config.block
  orderer doctor --json | jq '.findings[] | select(.severity != \"ok\")'

Exit status: 0 no problems; 1 invalid command line; 2 problems or warnings.

To diagnose a whole cluster remotely, use ordain doctor.";

/// Arguments of `orderer doctor`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub struct Arguments {
    /// Use this channel config block instead of querying the running node; may be repeated
    #[arg(long, value_name = "FILE")]
    block: Vec<PathBuf>,
    /// Print the result as a JSON object
    #[arg(long)]
    json: bool,
}

/// Runs the diagnosis. The exit status indicates whether there are findings.
pub fn run(arguments: &Arguments, environment: &Environment) -> ExitCode {
    let diagnosis = Diagnosis {
        findings: examine(arguments, environment),
    };
    // Fails if the reader has closed the pipe.
    let _ = if arguments.json {
        cli::output::json(&diagnosis)
    } else {
        cli::output::text(diagnosis.text(false))
    };
    if diagnosis.is_healthy() {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(FOUND)
    }
}

fn examine(arguments: &Arguments, environment: &Environment) -> Vec<Finding> {
    let checked = config_check::check(environment);
    let mut findings = checked.findings().to_vec();
    // The `ports` module reports ports in use, together with the process that uses them.
    findings.retain(|finding| finding.code != Code::PortInUse);
    let config = locate(environment).and_then(|file| Config::read(&file, environment));
    // The fault was reported above.
    let Ok(config) = config else {
        return findings;
    };
    findings.extend(ports::findings(&config));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime {
        Ok(runtime) => findings.extend(runtime.block_on(channels::findings(&config, &arguments.block))),
        Err(error) => findings.push(Finding::problem(
            Code::ResourceLimit,
            "this machine",
            format!("cannot open network connections: {error}"),
        )),
    }
    findings
}
