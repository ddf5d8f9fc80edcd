//! The exit status and the JSON field of a command that moves money, if the command is neither done nor has failed.

use std::error::Error as _;
use std::process::ExitCode;

use cli::{Failure, output};
use tokio::signal;
use tonic::{Code, Status};

use crate::api::OUTCOME;
use crate::refusal;

/// Exit status if no funds have moved, or can still move.
pub(super) const FAILED: u8 = 1;
/// Exit status if funds may have moved, or may still move.
pub(super) const UNDECIDED: u8 = 4;
/// Like [`UNDECIDED`], but repeating the command will not reveal the outcome.
pub(super) const UNKNOWN: u8 = 5;

/// Prints a failure, with the field `outcome` if its exit status stands for one.
pub(crate) fn report(failure: &Failure, prefix: &str) -> ExitCode {
    let status = failure.status();
    let outcome = match status {
        UNDECIDED if output::is_json() => refusal::UNDECIDED,
        UNKNOWN if output::is_json() => refusal::UNKNOWN,
        _ => return failure.report(prefix),
    };
    let mut error = failure.to_json();
    error["outcome"] = outcome.into();
    cli::note!("{}", input::escape::json(&error.to_string()));
    ExitCode::from(status)
}

/// Marks a failure that does not prove that the operation has failed.
pub(super) fn undecided(failure: Failure) -> Failure {
    match failure.status() {
        FAILED => failure.with_status(UNDECIDED),
        _ => failure,
    }
}

/// Converts the error of a call that moves money. `hint` is the advice for an undecided outcome.
pub(super) fn failure(status: Status, hint: &str) -> Failure {
    // A status sent by the agent has no source.
    if status.source().is_some() {
        let what = format!(
            "the connection to the agent was lost before it responded: {}",
            status.message()
        );
        return undecided(Failure::new(what)).hint(hint);
    }
    // Invalid requests, denied access and the channel's rejections need not state an outcome.
    let is_refused = status.metadata().contains_key(refusal::CODE)
        || matches!(
            status.code(),
            Code::InvalidArgument
                | Code::NotFound
                | Code::OutOfRange
                | Code::PermissionDenied
                | Code::Unimplemented
        );
    match status.metadata().get(OUTCOME) {
        Some(outcome) if outcome == refusal::FAILED => status.into(),
        Some(outcome) if outcome == refusal::UNKNOWN => Failure::from(status).with_status(UNKNOWN),
        None if is_refused => status.into(),
        _ => undecided(status.into()).hint(hint),
    }
}

/// Like [`failure`], for a call that may repeat an earlier command. Denied access reveals nothing of that one's outcome.
pub(super) fn failure_of_repeatable(status: Status, hint: &str) -> Failure {
    if status.code() == Code::PermissionDenied && !status.metadata().contains_key(refusal::CODE) {
        return undecided(status.into()).hint(hint);
    }
    failure(status, hint)
}

/// Returns the advice for an operation without a key. `command` shows the operation's outcome.
pub(super) fn check_with(command: &str) -> String {
    format!(
        "the request may have been executed, or may still be executed; check with ordain-agent {command} before retrying"
    )
}

/// Waits for Ctrl-C during a call that cannot be cancelled.
pub(super) async fn interruption() -> Failure {
    if signal::ctrl_c().await.is_err() {
        return std::future::pending().await;
    }
    undecided(Failure::new(
        "interrupted, but the agent has already received the request",
    ))
}

/// Makes a call that moves money and has no key. `command` shows its outcome.
pub(super) async fn call<T>(
    call: impl Future<Output = Result<T, Status>>,
    command: &str,
) -> Result<T, Failure> {
    tokio::select! {
        biased;
        response = call => response.map_err(|status| failure(status, &check_with(command))),
        interrupted = interruption() => Err(interrupted.hint(check_with(command))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_proven_failure_exits_as_failed() {
        let marked = |outcome: &str| {
            let mut status = refusal::failed("no");
            status.metadata_mut().insert(OUTCOME, outcome.parse().unwrap());
            status
        };
        for (status, expected) in [
            (marked("failed"), FAILED),
            (marked("undecided"), UNDECIDED),
            (marked("unknown"), UNKNOWN),
            (marked("a later value"), UNDECIDED),
            (refusal::failed("the channel did not start"), UNDECIDED),
            (refusal::refuse(services::Code::InsufficientFunds), FAILED),
            (Status::invalid_argument("no invoice"), FAILED),
            (
                Status::from_error(std::io::Error::other("reset").into()),
                UNDECIDED,
            ),
        ] {
            let failure = failure(status, "repeat");
            assert_eq!(failure.status(), expected, "{failure}");
            assert_eq!(
                failure.next() == Some("repeat"),
                expected == UNDECIDED,
                "{failure}"
            );
        }
    }
}
