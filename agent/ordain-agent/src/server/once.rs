//! The `RunOnce` call, which runs an operation at most once for each key.

use prost::Message as _;
use services::member::{Member, Payments};
use services::state::operations::Paid;
use tonic::{Response, Status};

use super::channels::Channels;
use super::{keys, names, orders, pay, receipts};
use crate::api::v1::run_once_request::Operation;
use crate::api::v1::{Done, RunOnceRequest};
use crate::refusal::failed;

pub(super) async fn run(channels: &Channels, request: RunOnceRequest) -> Result<Response<Done>, Status> {
    let operation = request.operation.as_ref().ok_or_else(|| {
        Status::invalid_argument("the operation is missing; set one of issue, transfer, redeem and pay")
    })?;
    let (name, arguments) = split(operation.clone());
    let channel = channels.get(&name)?;
    let member = &channel.member;
    // The key is looked up first, because a partner's name or a payment channel may no longer be known.
    let check = || check_recipient(member.payments(), operation);
    let send = |key| async move {
        match operation {
            Operation::Issue(issue) => orders::issue(member, issue, key).await,
            Operation::Transfer(transfer) => orders::transfer(member, transfer, key).await,
            Operation::Redeem(redeem) => orders::redeem(member, redeem, key).await,
            Operation::Pay(payment) => pay::once(channel, payment, key).await,
        }
    };
    let response = keys::run(member, (&request.key, &arguments), check, send).await?;
    // The funds have moved, so a read error must not turn the response into an error.
    Ok(match member.submitter().keys().paid(&request.key) {
        Ok(Some(paid)) => receipts::attach_paid(response, member.payments(), &paid),
        _ => response,
    })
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

/// Returns the channel's name, and the arguments that a repeated call must match. These omit the optional checks.
pub(super) fn split(mut operation: Operation) -> (String, Vec<u8>) {
    let channel = std::mem::take(match &mut operation {
        Operation::Issue(issue) => {
            issue.known_only = false;
            &mut issue.channel
        }
        Operation::Transfer(transfer) => {
            transfer.known_only = false;
            &mut transfer.channel
        }
        Operation::Redeem(redeem) => &mut redeem.channel,
        Operation::Pay(single) => {
            single.payment.iter_mut().for_each(|payment| payment.key.clear());
            &mut single.channel
        }
    });
    let arguments = RunOnceRequest {
        operation: Some(operation),
        ..RunOnceRequest::default()
    };
    (channel, arguments.encode_to_vec())
}

/// Returns the arguments of a call that has its own request. `call` keeps them distinct from those of other calls.
pub(super) fn arguments(call: &str, request: &impl prost::Message) -> Vec<u8> {
    [call.as_bytes(), &request.encode_to_vec()].concat()
}

/// Returns what the operation with this key has stored with its success.
pub(super) fn result(member: &Member, key: &str) -> Result<Paid, Status> {
    Ok(member
        .submitter()
        .keys()
        .paid(key)
        .map_err(failed)?
        .unwrap_or_default())
}
