//! The `RunOnce` call, which runs an operation at most once for each key.

use prost::Message as _;
use services::member::Payments;
use services::state::operations::{Claim, KeyError, Pending};
use tonic::{Response, Status};

use super::channels::{Channel, Channels};
use super::{names, orders, outcomes, pay, receipts};
use crate::api::v1::run_once_request::Operation;
use crate::api::v1::{Done, RunOnceRequest};
use crate::refusal::failed;

pub(super) async fn run(channels: &Channels, request: RunOnceRequest) -> Result<Response<Done>, Status> {
    let operation = request.operation.as_ref().ok_or_else(|| {
        Status::invalid_argument("the operation is missing; set one of issue, transfer, redeem and pay")
    })?;
    let (name, once, arguments) = split(operation.clone());
    let channel = channels.get(&name)?;
    let response = run_in(channel, &request, operation, once, &arguments).await?;
    // The funds have moved, so a read error must not turn the response into an error.
    Ok(match channel.member.submitter().keys().paid(&request.key) {
        Ok(Some(paid)) => receipts::attach_paid(response, channel.member.payments(), &paid),
        _ => response,
    })
}

async fn run_in(
    channel: &Channel,
    request: &RunOnceRequest,
    operation: &Operation,
    once: bool,
    arguments: &[u8],
) -> Result<Response<Done>, Status> {
    let member = &channel.member;
    // The key is looked up first, because a partner's name or a payment channel may no longer be known.
    let key = match member
        .submitter()
        .keys()
        .claim_with(&request.key, arguments, !once)
        .await
    {
        Ok(Claim::New(key)) => key,
        Ok(Claim::Repeated(outcome)) => return outcomes::respond(member, &outcome),
        Ok(Claim::Replayable(key, order)) => {
            let outcome = member.submitter().replay_outcome(order);
            return outcomes::finish(member, Some(key), Ok(outcome)).await;
        }
        Err(error @ (KeyError::Length(_) | KeyError::OtherArguments(_))) => {
            return Err(Status::invalid_argument(error.to_string()));
        }
        Err(error) => return Err(failed(error)),
    };
    // This refusal is not stored, so the key can be used once the name has an account.
    check_recipient(member.payments(), operation)?;
    key.set_chosen(request.distinct_by_key);
    let among = if key.is_chosen() && !has_reference(operation) {
        Pending::WithoutChosenKey
    } else {
        Pending::All
    };
    let result = match operation {
        Operation::Issue(issue) => orders::issue(member, issue, Some(key.clone()), among).await,
        Operation::Transfer(transfer) => orders::transfer(member, transfer, Some(key.clone()), among).await,
        Operation::Redeem(redeem) => orders::redeem(member, redeem, Some(key.clone()), among).await,
        Operation::Pay(payment) => pay::once(channel, payment, key.clone(), among).await,
    };
    outcomes::finish(member, Some(key), result).await
}

fn check_recipient(payments: &Payments, operation: &Operation) -> Result<(), Status> {
    match operation {
        Operation::Issue(issue) if !issue.account.is_empty() => {
            names::account(payments, "account", &issue.account).map(drop)
        }
        Operation::Transfer(transfer) => names::account(payments, "to", &transfer.to).map(drop),
        Operation::Pay(payment) => names::check_selection(payments, &payment.to),
        Operation::Issue(_) | Operation::Redeem(_) => Ok(()),
    }
}

/// Whether the operation has a reference or note. Other operations are compared by amount.
fn has_reference(operation: &Operation) -> bool {
    match operation {
        Operation::Issue(_) | Operation::Redeem(_) => false,
        Operation::Transfer(transfer) => !transfer.note.is_empty(),
        Operation::Pay(pay) => pay
            .payment
            .as_ref()
            .is_some_and(|payment| !payment.reference.is_empty()),
    }
}

/// Returns the channel's name, the field `once`, and the arguments that a repeated call must match. These omit the
/// optional checks.
fn split(mut operation: Operation) -> (String, bool, Vec<u8>) {
    let (channel, once) = match &mut operation {
        Operation::Issue(issue) => {
            issue.known_only = false;
            (&mut issue.channel, &mut issue.once)
        }
        Operation::Transfer(transfer) => {
            transfer.known_only = false;
            (&mut transfer.channel, &mut transfer.once)
        }
        Operation::Redeem(redeem) => (&mut redeem.channel, &mut redeem.once),
        Operation::Pay(payment) => (&mut payment.channel, &mut payment.once),
    };
    let (channel, once) = (std::mem::take(channel), std::mem::take(once));
    let arguments = RunOnceRequest {
        operation: Some(operation),
        ..RunOnceRequest::default()
    };
    (channel, once, arguments.encode_to_vec())
}
