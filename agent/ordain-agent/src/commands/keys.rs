//! The option `--key`, which makes it safe to repeat a command.

use cli::Failure;
use tonic::Status;

use super::{Agent, outcome};
use crate::api::OUTCOME;
use crate::refusal::FAILED;

#[derive(Debug, clap::Args)]
pub(super) struct KeyArg {
    /// Your own unique name for this operation (at most 64 bytes). Repeating the command with the same key reports the
    /// first outcome and moves no funds again.
    #[arg(long, value_name = "KEY")]
    pub(super) key: Option<String>,
}

/// Connects to the agent. A command with a key or an invoice `may_repeat` an operation, whose outcome stays undecided if
/// the agent is unreachable.
pub(super) async fn connect(
    connecting: impl Future<Output = Result<Agent, Failure>>,
    may_repeat: bool,
) -> Result<Agent, Failure> {
    match connecting.await {
        Err(failure) if may_repeat => Err(outcome::undecided(failure)),
        connected => connected,
    }
}

/// Returns the advice for an operation whose outcome the command has not learned.
pub(super) fn undecided_hint(key: &str) -> String {
    format!("to learn the outcome, repeat the command with --key {key:?}, which never pays twice")
}

/// Converts the error of an operation with a key. `is_chosen` is set if the user has given the key.
pub(super) fn failure(status: Status, key: &str, is_chosen: bool) -> Failure {
    let is_final = status
        .metadata()
        .get(OUTCOME)
        .is_some_and(|outcome| outcome == FAILED);
    if !is_chosen {
        outcome::failure(status, &undecided_hint(key))
    } else if is_final {
        Failure::from(status).hint("no funds were moved; a new attempt needs a new --key")
    } else {
        outcome::failure_of_repeatable(status, &undecided_hint(key))
    }
}
