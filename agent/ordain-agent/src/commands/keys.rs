//! The option `--key`, which makes it safe to repeat a command.

use std::fs::File;
use std::io::{self, IsTerminal as _};

use cli::Failure;
use rustix::process::{getpgrp, getpid};
use services::state::operations::random_key;
use tonic::Status;

use super::outcome;
use crate::api::OUTCOME;
use crate::refusal::FAILED;

#[derive(Debug, clap::Args)]
pub(super) struct KeyArg {
    /// Your own unique name for this operation (at most 64 bytes). Repeating the command with the same key reports the
    /// first outcome and moves no funds again. Required in scripts; at a terminal, the command chooses one.
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Has no effect, because operations with different keys are always distinct.
    #[arg(long = "again", hide = true, requires = "key")]
    _again: bool,
}

impl KeyArg {
    /// Returns whether the command may repeat an earlier one. Refuses a script without a key, so call this first.
    pub(super) fn may_repeat(&self) -> Result<bool, Failure> {
        if self.key.is_some() || is_typed() {
            return Ok(self.key.is_some());
        }
        let message = "nothing was moved: a script must pass --key, so that repeating it cannot pay twice";
        Err(Failure::usage(message).hint(format!(
            "give this operation its own unique name, and use it for every repetition: {}",
            command_with("order-17")
        )))
    }

    /// Returns the given key, or chooses one and prints how to repeat the command with it.
    pub(super) fn into_name(self) -> String {
        self.key.unwrap_or_else(|| {
            let key = random_key();
            cli::note!(
                "to repeat this command without paying twice: {}",
                command_with(&key)
            );
            key
        })
    }
}

/// Whether a person has typed this command. A script that was started at a terminal has that terminal too, but only
/// an interactive shell gives a command its own process group on the controlling terminal.
pub(super) fn is_typed() -> bool {
    io::stdin().is_terminal() && (getpgrp() == getpid() || File::open("/dev/tty").is_err())
}

fn command_with(key: &str) -> String {
    let arguments = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned());
    let arguments: Vec<_> = arguments.collect();
    let words = arguments.iter().map(String::as_str).chain(["--key", key]);
    shlex::try_join(words).unwrap_or_default() // arguments contain no null bytes
}

/// Connects to the agent. A command with a key or an invoice `may_repeat` an operation, whose outcome stays undecided if
/// the agent is unreachable.
pub(super) async fn connect<T>(
    connecting: impl Future<Output = Result<T, Failure>>,
    may_repeat: bool,
) -> Result<T, Failure> {
    match connecting.await {
        Err(failure) if may_repeat => Err(outcome::undecided(failure)),
        connected => connected,
    }
}

/// Returns the advice for an operation whose outcome the command has not learned.
pub(super) fn undecided_hint(key: &str) -> String {
    format!("to learn the outcome, repeat the command with --key {key:?}, which never pays twice")
}

/// Converts the error of an operation with a key.
pub(super) fn failure(status: Status, key: &str) -> Failure {
    let is_final = status
        .metadata()
        .get(OUTCOME)
        .is_some_and(|outcome| outcome == FAILED);
    if is_final {
        Failure::from(status).and_hint("no funds were moved; a new attempt needs a new --key")
    } else {
        outcome::failure_of_repeatable(status, &undecided_hint(key))
    }
}
