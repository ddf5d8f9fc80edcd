//! The `ordain` command line: one module per command, above shared modules that find channels, configs and the
//! organisation's directory. `docs/architecture.md` lists the levels.
//!
//! Exit codes: 0 success; 1 rejected, failed, or a guarantee was violated; 2 invalid command line; 3 the nodes have
//! problems; 130 interrupted by Ctrl-C. Results go to stdout, everything else to stderr. Progress and colours are shown
//! only on a terminal; `NO_COLOR` disables colours.

// A module that has submodules lives in NAME/mod.rs.
#![warn(clippy::self_named_module_files)]
// Use `cli::note!`, which escapes text from other members.
#![warn(clippy::print_stderr)]

mod admin_tls;
mod arguments;
mod backup;
mod bench;
mod block;
mod broadcast;
mod ca_chain;
mod channel;
mod config;
mod config_block;
mod connect;
mod consenters;
mod console;
mod copies;
mod crypto;
mod decode;
mod deliver;
mod diff;
mod doctor;
mod encode;
mod enrolment;
mod failover;
mod failure;
mod files;
mod find;
mod genesis;
mod health;
mod help;
mod joining;
mod lookup;
mod membership;
mod network;
mod node;
mod nodes;
mod organisation;
mod peers;
mod proof;
mod quorum;
mod send;
mod shares;
mod show;
mod status;
mod survey;
#[cfg(test)]
mod testing;
mod verify;
mod warnings;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use cli::help::SubcommandGroups as _;
use cli::{Failure, convention, output, prompt, table};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Set up and operate an ordering service, submit data, and read and verify blocks.
#[derive(Debug, Parser)]
#[command(
    name = "ordain",
    version,
    arg_required_else_help = true,
    subcommand_groups(help::ORDAIN),
    after_help = "Start here, with one node and a channel:
  orderer quickstart
  echo hello | ordain broadcast -c ordain-quickstart/connection.json
  ordain deliver -c ordain-quickstart/connection.json
  ordain console -c ordain-quickstart/connection.json

Set up and change a network:
  Found it alone      ordain network init my-network
  Found a consortium  ordain network init-member, assemble and join
  Add a channel       ordain channel create NAME
  Add a user          ordain network add-user NAME [--admin]
  Revoke a user       ordain config revoke MSPID --user NAME
  Add a node          ordain network add-node --only-files, config update-member
  Replace a node      the same, with update-member --remove HOST:PORT
  Admit a member      ordain config add-member MSPID.json --output FILE
  Approve and join    ordain config sign FILE, config submit FILE, network join
  Renew certificates  ordain crypto renew DIR
  Replace TLS keys    ordain crypto renew --new-key DIR, config rotate

Without -c, commands use the file in ORDAIN_CONNECTION, or ./connection.json.

Help and examples for a command: ordain COMMAND --help

Exit status: 0 success; 1 refused or failed; 2 invalid command line; 3 (status, doctor, can-stop) problems were found; \
4 (backup, deliver, find, proof) the result may be incomplete, because no node is ordering the channel or blocks are \
pruned; 130 interrupted by Ctrl-C."
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Network(network::Args),
    Crypto(crypto::Args),
    Genesis(genesis::Args),
    Channel(channel::Args),
    Config(config::Args),
    Broadcast(broadcast::Args),
    Deliver(deliver::Args),
    Status(status::Args),
    Doctor(doctor::Args),
    Console(console::Args),
    Find(find::Args),
    Proof(proof::Args),
    Verify(verify::Args),
    Node(node::Args),
    Backup(backup::Args),
    Bench(bench::Args),
    Block(block::Args),
    Decode(decode::Args),
    Encode(encode::Args),
    Diff(diff::Args),
    /// Print the version.
    #[command(after_long_help = "Example:
  ordain version --json | jq -r .Version")]
    Version,
    /// Print a completion script for a shell, such as bash, zsh or fish.
    #[command(after_long_help = "Examples:
  ordain completions bash > ~/.local/share/bash-completion/completions/ordain
  # with fpath+=~/.zfunc before compinit in ~/.zshrc
  ordain completions zsh > ~/.zfunc/_ordain
  ordain completions fish > ~/.config/fish/completions/ordain.fish")]
    Completions {
        /// The shell to generate completions for.
        shell: cli::Shell,
    },
    /// Write a man page for each command.
    #[command(
        hide = true,
        after_long_help = "Example:
  ordain man-pages ~/.local/share/man/man1"
    )]
    ManPages {
        /// The directory for the pages.
        folder: PathBuf,
    },
}

fn main() -> ExitCode {
    cli::failure::explain_with(failure::explain);
    let command = match convention::parse::<Cli>(cli::failure::USAGE) {
        Ok(line) => line.command,
        Err(status) => return status,
    };
    match run(command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure::report(failure),
    }
}

/// Runs the command on a single thread, to leave the other cores free for a node on the same machine.
fn run(command: Command) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(format!("cannot start: {error}")))?;
    match command {
        Command::Network(args) => runtime.block_on(args.run()),
        Command::Crypto(args) => args.run(),
        Command::Genesis(args) => args.run(),
        Command::Channel(args) => runtime.block_on(args.run()),
        Command::Config(args) => runtime.block_on(args.run()),
        Command::Broadcast(args) => finish(runtime, args.run()),
        Command::Deliver(args) => runtime.block_on(args.run()),
        Command::Status(args) => runtime.block_on(args.run()),
        Command::Doctor(args) => runtime.block_on(args.run()),
        Command::Console(args) => args.run(),
        Command::Find(args) => runtime.block_on(args.run()),
        Command::Proof(args) => runtime.block_on(args.run()),
        Command::Verify(args) => args.run(),
        Command::Node(args) => runtime.block_on(args.run()),
        Command::Backup(args) => runtime.block_on(args.run()),
        Command::Bench(args) => finish(runtime, args.run()),
        Command::Block(args) => runtime.block_on(args.run()),
        Command::Decode(args) => args.run(),
        Command::Encode(args) => args.run(),
        Command::Diff(args) => args.run(),
        Command::Version => output::version("ordain", env!("CARGO_PKG_VERSION")),
        Command::Completions { shell } => {
            output::lines(cli::manual::completions(convention::command::<Cli>(), shell).trim_end())
        }
        Command::ManPages { folder } => cli::manual::write_pages(convention::command::<Cli>(), &folder),
    }
}

/// Runs `work`, then shuts down the runtime without waiting for the signing threads or for the thread that reads
/// standard input, which cannot be interrupted.
fn finish(
    runtime: tokio::runtime::Runtime,
    work: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let outcome = runtime.block_on(work);
    runtime.shutdown_background();
    outcome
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
