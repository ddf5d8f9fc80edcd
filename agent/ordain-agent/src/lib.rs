//! The `ordain-agent` binary: runs next to an application, follows ordering channels, and serves a gRPC API. Its
//! commands are clients of that API.
//!
//! ```text
//! application ──gRPC──► server ──► services::member, one for each ordering channel ──► orderers, other agents
//! commands ─────gRPC──►   │
//!        └── config, key_file, setup_file: local files
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`api`] | the generated API |
//! | `config` | `agent.yaml` and its variables |
//! | `server` | the agent itself |
//! | `commands` | one file for each command |
//! | `key_file`, `setup_file` | the account's key; a setup that administrators sign |
//! | `demo` | demos on a local channel with four members |
//! | `lookup` | channels and resolutions by partner or id |
//! | `messages` | messages of the channel's modules as JSON |
//! | `orderers` | the orderers' heights and config |
//! | `refusal` | gRPC statuses for rejected calls |
//! | `failure` | hints for errors |
//! | `format` | human-readable ids and durations |
//!
//! The crate is a library, so a binary with custom modules needs only three lines: see `docs/services/modules.md`.

// Modules with submodules use NAME/mod.rs.
#![warn(clippy::self_named_module_files)]
// Use `cli::note!`, which escapes text from other members.
#![warn(clippy::print_stderr)]

pub mod api;
mod commands;
mod config;
mod demo;
mod failure;
mod finding;
mod format;
mod key_file;
mod lookup;
mod messages;
mod orderers;
mod owner;
mod refusal;
#[cfg(test)]
mod scenarios;
mod server;
mod setup_file;

use std::path::PathBuf;
use std::process::ExitCode;

use ::settings::environment;
use clap::{Parser, Subcommand};
use cli::help::{Group, SubcommandGroups as _};
use cli::{Failure, convention, output};
use logging::LoggerNames;
use services::arbitrator::Extensions;
use services::modules::Rules;

use commands::AgentArgs;
use config::Config;
use server::channels::Program;

/// The prefix of error messages.
const PREFIX: &str = "error";

/// Names of the modules in logging specs.
const LOGGERS: LoggerNames = LoggerNames(&[
    ("ordain_agent", "agent"),
    ("relayer", "agent.relay"),
    ("services", "agent.services"),
    ("payments", "agent.services"),
    ("state", "agent.services"),
    ("votes", "agent.services"),
    ("listeners", "agent.listeners"),
    ("http_server", "agent.server"),
    ("h2", "grpc"),
    ("hyper", "grpc"),
    ("hyper_util", "grpc"),
    ("tonic", "grpc"),
    ("tower", "grpc"),
    ("alloy_pubsub", "ethereum"),
    ("alloy_rpc_client", "ethereum"),
    ("alloy_transport_ws", "ethereum"),
]);

const GROUPS: &[Group] = &[
    ("Accounts", "account balance statement asset events"),
    ("Payments", "payment swap relay"),
    ("Channel", "setup resolutions listeners escrow module"),
    ("Operate", "status state doctor health backup restore"),
    ("Other", "demo version completions"),
];

/// An agent for a member of an ordering channel: manages the member's account and makes its payments.
///
/// Without a command, the agent runs until SIGTERM. Commands connect to a running agent.
#[derive(Debug, Parser)]
#[command(
    name = "ordain-agent",
    version,
    subcommand_groups(GROUPS),
    after_help = "Start here, in a directory with the connection.json of a channel:
  ordain-agent account  # create the key of the agent's account
  ordain-agent          # run the agent
  ordain-agent doctor   # check the agent, from another terminal

To create a test channel with two agents that can pay each other:
  ordain network init pay --agents

Settings are in agent.yaml, or in the file that --config names. Each has an environment variable: \
Channel.Connection is ORDAIN_AGENT_CHANNEL_CONNECTION. \
FABRIC_LOGGING_SPEC and FABRIC_LOGGING_FORMAT configure logging, as for the orderer.

Help and examples for a command: ordain-agent COMMAND --help

Exit status: 0 success or requested shutdown; 1 refused or failed; 2 invalid command line; 3 (doctor) problems were found; \
4 undecided: funds may have moved or may still move; 5 unknown: like 4, but repeating will not reveal the outcome"
)]
struct Cli {
    #[command(flatten)]
    agent: AgentArgs,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    Account(commands::account::Args),
    Setup(commands::setup::Args),
    Asset(commands::asset::Args),
    Balance(commands::balance::Args),
    Statement(commands::statement::Args),
    Payment(commands::payment::Args),
    Swap(commands::swap::Args),
    Relay(commands::relay::Args),
    #[command(visible_alias = "resolution")]
    Resolutions(commands::resolutions::Args),
    #[command(visible_alias = "listener")]
    Listeners(commands::listeners::Args),
    Escrow(commands::escrow::Args),
    Module(commands::module::Args),
    State(commands::state::Args),
    /// Show the agent's height and digests; the same as state show.
    #[command(after_long_help = "Example:
  ordain-agent status --json")]
    Status,
    #[command(visible_alias = "event")]
    Events(commands::events::Args),
    Backup(commands::backup::Args),
    Restore(commands::backup::RestoreArgs),
    Doctor(commands::doctor::Args),
    /// Check that the agent on this machine is alive.
    ///
    /// Connects to the address in the agent's settings.
    #[command(after_long_help = "Example:
  ordain-agent health")]
    Health,
    Demo(demo::Args),
    /// Print the version.
    #[command(after_long_help = "Example:
  ordain-agent version --json | jq -r .Version")]
    Version,
    /// Print a completion script for a shell, such as bash, zsh or fish.
    #[command(after_long_help = "Examples:
  ordain-agent completions bash \\
      > ~/.local/share/bash-completion/completions/ordain-agent
  # with fpath+=~/.zfunc before compinit in ~/.zshrc
  ordain-agent completions zsh > ~/.zfunc/_ordain-agent
  ordain-agent completions fish > ~/.config/fish/completions/ordain-agent.fish")]
    Completions {
        /// Shell to generate the script for.
        shell: cli::Shell,
    },
    /// Write a man page for each command.
    #[command(
        hide = true,
        after_long_help = "Example:
  ordain-agent man-pages ~/.local/share/man/man1"
    )]
    ManPages {
        /// Output directory.
        folder: PathBuf,
    },
}

/// Runs the binary with the modules in `rules`. Registers the built-in listeners of the `listeners` crate; register any
/// custom listeners before this call.
pub fn run(rules: &Rules) -> ExitCode {
    run_with(rules, &Extensions::default())
}

/// Like [`run`], with custom resolvers or logs for the arbitrator of each ordering channel.
pub fn run_with(rules: &Rules, arbitrator: &Extensions) -> ExitCode {
    cli::failure::explain_with(failure::explain);
    let Cli { agent, command } = match convention::parse(cli::failure::USAGE) {
        Ok(line) => line,
        Err(status) => return status,
    };
    if let Err(error) = listeners::register() {
        return Failure::new(error).report(PREFIX);
    }
    let done = match command {
        None => serve(&agent, Program { rules, arbitrator }),
        Some(command) => execute(command, &agent, rules),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => commands::outcome::report(&failure, PREFIX),
    }
}

/// Initializes logging first, so that no message is lost.
fn serve(agent: &AgentArgs, program: Program<'_>) -> Result<(), Failure> {
    let environment = environment();
    let logging = logging::init(&environment, LOGGERS)
        .map_err(Failure::new)
        .map_err(failure::in_settings)?;
    let config = agent.config(&environment).map_err(failure::in_settings)?;
    announce(&config);
    server::run(&config, program, logging)
}

fn announce(config: &Config) {
    let lines: Vec<_> = config.effective.iter().map(ToString::to_string).collect();
    let file = config.file.display();
    let missing = if config.file.exists() {
        ""
    } else {
        " (file not found)"
    };
    tracing::info!(
        "ordain-agent {}, settings from {file}{missing}:\n{}",
        env!("CARGO_PKG_VERSION"),
        lines.join("\n")
    );
    for warning in config
        .warnings
        .iter()
        .cloned()
        .chain(config.local_access_warning())
    {
        tracing::warn!("{warning}");
    }
    if key_file::is_open(&config.account_key) {
        let key = config.account_key.display();
        tracing::warn!("the account key {key} is readable by other users; restrict it with chmod 600");
    }
}

fn execute(command: Command, agent: &AgentArgs, rules: &Rules) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(format!("cannot start: {error}")))?;
    match command {
        Command::Account(args) => args.run(agent),
        Command::Setup(args) => runtime.block_on(args.run(agent)),
        Command::Asset(args) => runtime.block_on(args.run(agent)),
        Command::Balance(args) => runtime.block_on(args.run(agent)),
        Command::Statement(args) => runtime.block_on(args.run(agent)),
        Command::Payment(args) => runtime.block_on(args.run(agent)),
        Command::Swap(args) => runtime.block_on(args.run(agent)),
        Command::Relay(args) => runtime.block_on(args.run(agent)),
        Command::Resolutions(args) => runtime.block_on(args.run(agent)),
        Command::Listeners(args) => runtime.block_on(args.run(agent)),
        Command::Escrow(args) => runtime.block_on(args.run(agent)),
        Command::Module(args) => runtime.block_on(args.run(agent)),
        Command::State(args) => runtime.block_on(args.run(agent, rules)),
        Command::Status => runtime.block_on(commands::state::show(agent, output::is_json())),
        Command::Events(args) => runtime.block_on(args.run(agent)),
        Command::Backup(args) => runtime.block_on(args.run(agent)),
        Command::Restore(args) => runtime.block_on(args.run(agent)),
        Command::Doctor(args) => runtime.block_on(args.run(agent)),
        Command::Health => {
            let Config { operations, api, .. } = agent.settings()?;
            http_server::operations::probe::check(&operations.listen, operations.tls.as_ref(), &api.listen)?;
            output::result("healthy", &serde_json::json!({"healthy": true}))
        }
        Command::Demo(args) => {
            runtime.block_on(args.run())?;
            output::summary(&serde_json::json!({"ok": true}))
        }
        Command::Version => output::version("ordain-agent", env!("CARGO_PKG_VERSION")),
        Command::Completions { shell } => {
            output::lines(cli::manual::completions(convention::command::<Cli>(), shell).trim_end())
        }
        Command::ManPages { folder } => cli::manual::write_pages(convention::command::<Cli>(), &folder),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_an_example() {
        cli::manual::check_help(&convention::command::<Cli>());
    }

    #[test]
    fn every_command_follows_the_flag_convention() {
        assert_eq!(convention::violations(convention::command::<Cli>()), [""; 0]);
    }
}
