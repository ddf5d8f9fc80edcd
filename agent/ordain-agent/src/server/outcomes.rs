//! Reports whether an operation that moves money is done, has failed permanently, or is undecided.
//!
//! Only an error with the trailer `ordain-outcome: failed` is final, so an error that does not pass through this module
//! counts as undecided.

use services::Code;
use services::member::{Member, MemberError, MessageError, PaymentError};
use services::state::operations::{Key, Outcome};
use services::state::receipt::Receipt;
use services::swaps::SwapError;
use tonic::metadata::MetadataValue;
use tonic::{Response, Status};

use super::receipts;
use crate::api::OUTCOME;
use crate::api::v1::Done;
use crate::refusal::{FAILED, UNDECIDED, UNKNOWN, failed, refuse_because};

const LOST: &str = "the outcome is unknown, because the agent has lost the records that would show it; this key will \
     move nothing now. Next: check the statement and the balance, or ask the recipient. After a restore, reconcile your \
     records, run ordain-agent restore --reconciled, and use a new key for each operation that is missing";

/// Converts the result of an order, which the submitter has decided. `reason` explains a rejection.
pub(super) fn order_outcome(
    (result, receipt): (Result<Code, MemberError>, Option<Receipt>),
    reason: impl FnOnce(Code) -> Option<String>,
) -> Outcome {
    match result {
        Ok(code) => Outcome::from_code(code, receipt, reason(code)),
        Err(error @ (MemberError::TakenBack(_) | MemberError::Behind(_))) => Outcome::failed(error),
        Err(MemberError::Lost) => Outcome::Lost,
        Err(error) => Outcome::Undecided(error.to_string()),
    }
}

/// Returns the status for an error of a payment channel.
#[allow(clippy::needless_pass_by_value, reason = "used with `map_err`")]
pub(super) fn payment_error(error: PaymentError) -> Status {
    mark(failed(&error), &error.outcome())
}

/// Adds the outcome of a swap channel's operation to the `status` of its error.
pub(super) fn swap_error(status: Status, error: &SwapError) -> Status {
    mark(status, &error.outcome())
}

/// Adds the outcome of a module's message to the `status` of its error.
pub(super) fn message_error(status: Status, error: &MessageError) -> Status {
    match error {
        MessageError::Open | MessageError::Store(_) => mark(status, &Outcome::Undecided(error.to_string())),
        _ => mark(status, &Outcome::failed(error)),
    }
}

/// Stores the outcome under the caller's key, and then reports it. An error in `result` means that the request was
/// refused before anything was sent.
pub(super) async fn finish(
    member: &Member,
    key: &Key,
    result: Result<Outcome, Status>,
) -> Result<Response<Done>, Status> {
    let mut outcome = result
        .clone()
        .unwrap_or_else(|refusal| Outcome::failed(refusal.message()));
    key.finish(&outcome).await.map_err(failed)?;
    if matches!(outcome, Outcome::Undecided(_)) {
        outcome = key.decision().map_err(failed)?.unwrap_or(outcome);
    }
    result.map_err(|refusal| mark(refusal, &outcome))?;
    respond(member, &outcome)
}

pub(super) fn respond(member: &Member, outcome: &Outcome) -> Result<Response<Done>, Status> {
    let status = match outcome {
        Outcome::Done(receipt) => return Ok(receipts::attach(Response::new(Done {}), member, *receipt)),
        Outcome::Failed {
            code: Some(code),
            reason,
        } => refuse_because(*code, Some(reason.as_str()).filter(|reason| !reason.is_empty())),
        Outcome::Failed { reason, .. } | Outcome::Undecided(reason) => failed(reason),
        Outcome::Lost => failed(LOST),
    };
    Err(mark(status, outcome))
}

/// Marks the refusal of a request that no earlier call can complete.
pub(super) fn refused(refusal: Status) -> Status {
    let outcome = Outcome::failed(refusal.message());
    mark(refusal, &outcome)
}

/// Whether a call with a key has failed permanently, or was refused before it used the key.
pub(super) fn has_failed(status: &Status) -> bool {
    let is_refused = matches!(
        status.code(),
        tonic::Code::InvalidArgument | tonic::Code::NotFound
    );
    status
        .metadata()
        .get(OUTCOME)
        .map_or(is_refused, |outcome| outcome == FAILED)
}

pub(super) fn is_unknown(status: &Status) -> bool {
    status
        .metadata()
        .get(OUTCOME)
        .is_some_and(|outcome| outcome == UNKNOWN)
}

pub(super) fn undecided(reason: String) -> Status {
    mark(failed(&reason), &Outcome::Undecided(reason))
}

pub(super) fn mark(mut status: Status, outcome: &Outcome) -> Status {
    let value = MetadataValue::from_static(match outcome {
        Outcome::Failed { .. } => FAILED,
        Outcome::Lost => UNKNOWN,
        Outcome::Done(_) | Outcome::Undecided(_) => UNDECIDED,
    });
    status.metadata_mut().insert(OUTCOME, value);
    status
}
