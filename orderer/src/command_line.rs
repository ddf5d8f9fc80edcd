//! The `orderer` binary: command line, configuration, logging and exit codes.

use std::error::Error as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Parser, Subcommand};
use cli::{Failure, convention, output};
use http_server::operations::probe;
use http_server::operations::systemd::{is_permanent, settings_exit_status};
use rustix::process::{Signal, getpid, kill_process};
use sdk::connection::dial::Proxy;

use crate::LOGGER;
use crate::config::{self, Config, ConfigError, Effective, Environment, environment};
use crate::loggers::LOGGERS;
use crate::quickstart;
use crate::server::operations::version;
use crate::server::{self, RunError};
use crate::tools::{config_check, doctor, ledger};

/// Exit status for an invalid command line or invalid settings. It is 2 in the other binaries, but here 2 means [`NODE_FAILURE`].
const USAGE: u8 = 1;
/// Exit status for node failures that are not caused by the settings.
const NODE_FAILURE: u8 = 2;

const TEACHING: &str = "\
Get started without a config file:
  orderer quickstart

Run a node:
  orderer --config /etc/my-node/orderer.yaml

Without --config, the node reads orderer.yaml from $FABRIC_CFG_PATH, the current directory, or \
/etc/hyperledger/fabric, in that order. The file uses the same keys as Hyperledger Fabric's orderer.yaml. Environment \
variables override them: ORDERER_GENERAL_LISTENPORT overrides General.ListenPort. FABRIC_LOGGING_SPEC and \
FABRIC_LOGGING_FORMAT configure the log on standard error.

Join channels with ordain channel join or osnadmin, through the admin listener (Admin.ListenAddress).

Help, examples and exit statuses of a command: orderer COMMAND --help";

/// An ordering service node: accepts envelopes, agrees on their order with the other orderers, and serves blocks.
#[derive(Debug, Parser)]
#[command(name = "orderer", version, after_help = TEACHING)]
struct CommandLine {
    /// Path to the node's orderer.yaml [default: search `FABRIC_CFG_PATH`, the current directory, then
    /// /etc/hyperledger/fabric]
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<Command>,
}

const TEACHING_START: &str = "\
Reads orderer.yaml, opens the channels in the data directory, and serves them until SIGTERM. The node then stops \
accepting envelopes, orders the pending envelopes, and transfers leadership. A second SIGTERM stops the node \
immediately. SIGUSR1 logs a report on its threads and channels.

Examples:
  FABRIC_CFG_PATH=/etc/my-node orderer start
  # override a key of orderer.yaml
  ORDERER_GENERAL_LISTENPORT=7050 orderer start
  FABRIC_LOGGING_SPEC=debug orderer start  # enable debug logging

To run on the volume of a stopped Fabric orderer, set ORDERER_FILELEDGER_FABRICDATA=take-over. The value hand-back \
returns the volume to Fabric.

The node is ready when it logs `Beginning to serve requests`. To generate an orderer.yaml, run orderer quickstart.

Exit status: 0 after SIGTERM; 1 invalid command line or settings, or a listener cannot start; 2 invalid identity, data \
directory, logging spec or logging format, or after SIGQUIT; 143 or 130 after a second SIGTERM or SIGINT.";

const TEACHING_CONFIG: &str = "\
Examples:
  orderer config check  # check the file that orderer start would use
  FABRIC_CFG_PATH=/etc/my-node orderer config check --json";

const TEACHING_HEALTH: &str = "\
Requests /healthz at the address in the node's settings. A node without a quorum is healthy, because a restart would \
not help.

Examples:
  orderer health
  orderer health --config /etc/my-node/orderer.yaml

Exit status: 0 healthy; 1 the node does not respond, or needs a restart.";

const TEACHING_VERSION: &str = "\
Examples:
  orderer version
  orderer version | grep 'Commit SHA'
  orderer version --json | jq -r .CommitSHA";

const TEACHING_COMPLETIONS: &str = "\
Examples:
  orderer completions bash > ~/.local/share/bash-completion/completions/orderer
  # with fpath+=~/.zfunc before compinit in ~/.zshrc
  orderer completions zsh > ~/.zfunc/_orderer
  orderer completions fish > ~/.config/fish/completions/orderer.fish";

const TEACHING_MAN_PAGES: &str = "\
Examples:
  orderer man-pages ~/.local/share/man/man1";

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node (the default command)
    #[command(after_long_help = TEACHING_START)]
    Start(Start),
    /// Check the configuration
    #[command(subcommand, after_long_help = TEACHING_CONFIG)]
    Config(config_check::Command),
    /// Diagnose this node and suggest fixes
    Doctor(doctor::Arguments),
    /// Check that the node on this machine is alive
    #[command(after_long_help = TEACHING_HEALTH)]
    Health,
    /// Print the version, commit and platform
    #[command(after_long_help = TEACHING_VERSION)]
    Version {
        /// Print the output as a single JSON object
        #[arg(long)]
        json: bool,
    },
    /// Start a complete local network for testing
    Quickstart(quickstart::Arguments),
    Ledger(ledger::Arguments),
    /// Print a completion script for a shell
    #[command(after_long_help = TEACHING_COMPLETIONS)]
    Completions {
        /// The shell to generate completions for
        shell: cli::Shell,
    },
    /// Write a man page for each command
    #[command(hide = true, after_long_help = TEACHING_MAN_PAGES)]
    ManPages {
        /// The directory for the pages
        folder: PathBuf,
    },
}

#[derive(Debug, Default, clap::Args)]
struct Start {
    /// Stop when standard input is closed, so that the node does not outlive its parent process
    #[arg(long, hide = true)]
    until_stdin_ends: bool,
}

/// Runs the orderer with the arguments of this process. A binary with a custom consensus type must
/// [register](consensus::register_consenter) it first.
pub fn run() -> ExitCode {
    let line = match convention::parse::<CommandLine>(USAGE) {
        Ok(line) => line,
        Err(status) => return status,
    };
    let mut environment = environment();
    if let Some(file) = &line.config {
        environment.insert(config::FILE_FLAG.to_owned(), file.display().to_string());
    }
    // An unusable value is reported with the settings.
    if let Ok(Some(proxy)) = Proxy::from_variables(&environment) {
        proxy.install();
    }
    let command = line.command.unwrap_or(Command::Start(Start::default()));
    execute(command, &environment).unwrap_or_else(|failure| failure.report("orderer"))
}

/// Sends SIGTERM to this process when its standard input closes. That is a pipe from the parent, which closes however the
/// parent exits.
fn stop_with_parent() {
    std::thread::spawn(|| {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        let _ = kill_process(getpid(), Signal::TERM);
    });
}

fn execute(command: Command, environment: &Environment) -> Result<ExitCode, Failure> {
    match command {
        Command::Start(how) => {
            if how.until_stdin_ends {
                stop_with_parent();
            }
            return start(environment);
        }
        Command::Config(command) => return Ok(config_check::run(&command, environment)),
        Command::Doctor(arguments) => return Ok(doctor::run(&arguments, environment)),
        Command::Health => health(environment)?,
        Command::Quickstart(_) if environment.contains_key(config::FILE_FLAG) => {
            return Err(Failure::new(
                "quickstart does not accept --config, because it generates its own settings",
            )
            .hint("use --dir to choose the quickstart directory"));
        }
        Command::Quickstart(arguments) => return Ok(quickstart::run(&arguments)),
        Command::Ledger(arguments) => return ledger::run(&arguments),
        Command::Version { json: false } => output::text(version::text())?,
        Command::Version { json: true } => output::text(version::json())?,
        Command::Completions { shell } => {
            output::text(cli::manual::completions(
                convention::command::<CommandLine>(),
                shell,
            ))?;
        }
        Command::ManPages { folder } => {
            cli::manual::write_pages(convention::command::<CommandLine>(), &folder)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Initialises logging first, so that all later steps are logged.
fn start(environment: &Environment) -> Result<ExitCode, Failure> {
    let logging = logging::init(environment, LOGGERS)
        .map_err(|error| Failure::new(error).with_status(settings_exit_status(NODE_FAILURE)))?;
    let config =
        load(environment).map_err(|error| Failure::from(error).with_status(settings_exit_status(USAGE)))?;
    announce(&config);
    Ok(
        match server::run(&config, Arc::new(logging), ledger::takeover::at_startup) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                tracing::error!(target: LOGGER, "{error}");
                if output::is_json() {
                    return Err(Failure::new(&error).with_status(exit_status(&error)));
                }
                ExitCode::from(exit_status(&error))
            }
        },
    )
}

fn health(environment: &Environment) -> Result<(), Failure> {
    let config = match config::locate(environment) {
        Ok(file) => Config::read(&file, environment)?,
        // The variables alone can locate the listener.
        Err(_) => Config::parse(
            Path::new("orderer.yaml"),
            "FileLedger: {Location: .}",
            environment,
        )?,
    };
    probe::check(
        &config.operations.listen,
        config.operations.tls.as_ref(),
        &config.general.listen,
    )?;
    output::result("healthy", &serde_json::json!({"healthy": true}))
}

fn load(environment: &Environment) -> Result<Config, ConfigError> {
    let file = config::locate(environment)?;
    Config::read(&file, environment)
}

fn announce(config: &Config) {
    tracing::info!(target: LOGGER, "Starting {}", version::text());
    tracing::info!(
        target: LOGGER,
        "Orderer config values from {}:\n{}",
        config.file.display(),
        lines(&config.effective)
    );
    for warning in &config.warnings {
        tracing::warn!(target: LOGGER, "{warning}");
    }
}

fn lines(settings: &[Effective]) -> String {
    let lines: Vec<String> = settings.iter().map(ToString::to_string).collect();
    lines.join("\n")
}

fn exit_status(error: &RunError) -> u8 {
    let status = match error {
        RunError::Tls { .. } | RunError::ClusterTls(_) | RunError::Listen { .. } | RunError::Task(_) => USAGE,
        // Status 2 tells a service manager not to start the node again.
        _ if error.is_hsm_outage() => USAGE,
        _ => NODE_FAILURE,
    };
    if is_settings_error(error) {
        settings_exit_status(status)
    } else {
        status
    }
}

/// Whether each start fails in the same way until the operator corrects a setting, or a file that a setting names.
fn is_settings_error(error: &RunError) -> bool {
    match error {
        RunError::Tls { .. } | RunError::ClusterTls(_) | RunError::Foreign(_) | RunError::Takeover(_) => true,
        RunError::LocalMsp(_) => !error.is_hsm_outage(),
        _ => std::iter::successors(error.source(), |cause| (*cause).source())
            .filter_map(|cause| cause.downcast_ref())
            .any(is_permanent),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_examples_in_its_help() {
        cli::manual::check_help(&convention::command::<CommandLine>());
    }

    #[test]
    fn every_command_follows_the_flag_convention() {
        assert_eq!(
            convention::violations(convention::command::<CommandLine>()),
            [""; 0]
        );
    }
}
