//! `orderer config check`: prints the effective settings with their origins, and whether the node would start with
//! them.
//!
//! ```text
//! search paths ────> Config (reports all problems) ─> settings with their origins ─┐
//!                                  └─> checks: files, keys, folders, addresses ────┴─> Report ─> text, JSON
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`report`] | the result, as text and JSON |
//! | [`dry_run`] | dry run of the startup steps |
//! | [`resources`] | folders and addresses |
//! | `archive` | access to the archive, and whether it has the pruned blocks |
//! | `takeover` | the conditions that apply only before a takeover |
//! | `names` | server certificates without names |

mod archive;
pub mod dry_run;
mod names;
pub mod report;
pub mod resources;
mod takeover;

use std::process::ExitCode;

use client::diagnostics::Code;
use settings::SettingsError;

use crate::config::{Config, ConfigError, Environment, locate};
use report::{Report, problem, warning};

const AFTER_HELP: &str = "\
Reads orderer.yaml and the ORDERER_* variables as the node does at startup. Prints each effective setting and its \
origin: file and line, variable, default, or the setting that it is derived from. Then checks the startup \
requirements: files are readable, keys match their certificates, certificates are valid, directories are writable, and \
addresses belong to this machine. Tests signing with the HSM and access to the archive. Prints no secrets and \
changes nothing, so it can run while the node is running.

Examples:
  orderer config check  # check the file that the node would use
  FABRIC_CFG_PATH=/etc/my-node orderer config check
  ORDERER_GENERAL_LISTENPORT=7055 orderer config check  # try a variable
  orderer config check --json | jq '.findings[] | select(.level != \"ok\")'

Exit status: 0 the node would start, possibly with warnings; 1 it would not, and all reasons are listed.";

/// Configuration subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Check orderer.yaml and the environment, and print the effective settings
    #[command(after_long_help = AFTER_HELP)]
    Check(Arguments),
}

/// Arguments of `orderer config check`.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Print the result as a JSON object
    #[arg(long)]
    json: bool,
}

/// Runs the check. The exit status indicates whether the node would start.
pub fn run(Command::Check(arguments): &Command, environment: &Environment) -> ExitCode {
    let report = check(environment);
    // Fails if the reader has closed the pipe.
    let _ = if arguments.json {
        cli::output::json_text(&report.json())
    } else {
        cli::output::text(report.text())
    };
    if report.would_start() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Checks the configuration that the node would read in this environment.
pub fn check(environment: &Environment) -> Report {
    let file = match locate(environment) {
        Ok(file) => file,
        Err(error) => return Report::from_file(None, vec![problem(Code::InvalidSetting, error.to_string())]),
    };
    let config = match Config::read(&file, environment) {
        Ok(config) => config,
        Err(ConfigError::Settings(SettingsError::Invalid { problems, .. })) => {
            let problems = problems
                .iter()
                .map(|fault| problem(Code::InvalidSetting, fault.located(&file)));
            return Report::from_file(Some(file.clone()), problems.collect());
        }
        Err(error) => {
            let code = match error {
                ConfigError::Settings(SettingsError::Unreadable { .. }) => Code::FileUnreadable,
                _ => Code::InvalidSetting,
            };
            return Report::from_file(Some(file), vec![problem(code, error.to_string())]);
        }
    };
    let warnings = config
        .warnings
        .iter()
        .map(|text| warning(Code::SuspiciousSetting, text));
    let mut findings: Vec<_> = warnings.collect();
    findings.extend(dry_run::all(&config, environment));
    Report::from_config(&config, findings)
}

#[cfg(test)]
mod tests;
