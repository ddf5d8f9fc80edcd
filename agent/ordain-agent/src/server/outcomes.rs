//! Reports whether an operation that moves money is done, has failed permanently, or is undecided.
//!
//! Only an error with the trailer `ordain-outcome: failed` is final, so an error that does not pass through this module
//! counts as undecided.

use services::Code;
use services::member::{Member, MemberError, PaymentError};
use services::state::operations::{Key, Outcome};
use services::state::receipt::Receipt;
use services::swaps::SwapError;
use tonic::metadata::MetadataValue;
use tonic::{Response, Status};

use super::receipts;
use crate::api::OUTCOME;
use crate::api::v1::Done;
use crate::refusal::{FAILED, UNDECIDED, failed, refuse_because};

/// Returns the outcome of an order. `reason` explains a rejection.
pub(super) fn order_outcome(
    (result, receipt): (Result<Code, MemberError>, Option<Receipt>),
    reason: impl FnOnce(Code) -> Option<String>,
) -> Outcome {
    match result {
        Ok(Code::Ok | Code::Same) => Outcome::Done(receipt),
        Ok(code) => Outcome::Failed {
            code: Some(code),
            reason: reason(code).unwrap_or_default(),
        },
        Err(error @ (MemberError::TakenBack(_) | MemberError::Behind(_))) => Outcome::failed(error),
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
    let outcome = match error {
        SwapError::Terms(error) => error.outcome(),
        SwapError::Unknown { .. }
        | SwapError::NoAsset { .. }
        | SwapError::AmbiguousAsset { .. }
        | SwapError::NotTwoLedgers
        | SwapError::NoModule { .. }
        | SwapError::NotOpen(_)
        | SwapError::Impossible
        | SwapError::NotOffered
        | SwapError::Withdrawn => Outcome::failed(error),
        _ => Outcome::Undecided(error.to_string()),
    };
    mark(status, &outcome)
}

/// Stores the outcome under the caller's key, and then reports it. An error in `result` means that the request was
/// refused before anything was sent.
pub(super) async fn finish(
    member: &Member,
    key: Option<Key>,
    result: Result<Outcome, Status>,
) -> Result<Response<Done>, Status> {
    let outcome = result
        .clone()
        .unwrap_or_else(|refusal| Outcome::failed(refusal.message()));
    if let Some(key) = key {
        key.finish(&outcome).await.map_err(failed)?;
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
    };
    Err(mark(status, outcome))
}

pub(super) fn undecided(reason: String) -> Status {
    mark(failed(&reason), &Outcome::Undecided(reason))
}

fn mark(mut status: Status, outcome: &Outcome) -> Status {
    let is_final = matches!(outcome, Outcome::Failed { .. });
    let value = MetadataValue::from_static(if is_final { FAILED } else { UNDECIDED });
    status.metadata_mut().insert(OUTCOME, value);
    status
}
