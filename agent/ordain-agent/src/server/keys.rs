//! Runs an operation that moves money at most once for each key.

use services::member::Member;
use services::state::operations::{Claim, Key, KeyError, Outcome};
use tonic::{Response, Status};

use super::outcomes;
use crate::api::v1::Done;
use crate::refusal::failed;

/// Runs `operation` if the key `name` is unused, and otherwise reports the first outcome. A repeated call must have the
/// same `arguments`.
///
/// A refusal by `check` leaves the key unused. An error from `operation` means that nothing was sent, and is final.
pub(super) async fn run<F: Future<Output = Result<Outcome, Status>>>(
    member: &Member,
    (name, arguments): (&str, &[u8]),
    check: impl FnOnce() -> Result<(), Status>,
    operation: impl FnOnce(Key) -> F,
) -> Result<Response<Done>, Status> {
    member.until_keys_are_known().await.map_err(|error| {
        outcomes::undecided(format!(
            "the restored agent has not caught up with the channel yet: {error}"
        ))
    })?;
    let (key, result) = match member
        .submitter()
        .keys()
        .claim(name, arguments)
        .await
        .map_err(refusal)?
    {
        Claim::New(key) => {
            if let Some(outcome) = member.outcome_in_blocks(&key).map_err(refusal)? {
                (key, Ok(outcome))
            } else {
                check()?;
                (key.clone(), operation(key).await)
            }
        }
        Claim::Repeated(outcome) => {
            return outcomes::respond(member, &member.corrected(name, outcome).map_err(failed)?);
        }
        Claim::Replayable(key, order) => (key, Ok(member.submitter().replay_outcome(order))),
    };
    outcomes::finish(member, &key, result).await
}

fn refusal(error: KeyError) -> Status {
    match error {
        KeyError::Store(error) => failed(error),
        error => Status::invalid_argument(error.to_string()),
    }
}
