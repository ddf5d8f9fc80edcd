//! Pending orders: parses recipients, reports progress, and handles cancellation by the user.

use std::convert::Infallible;
use std::pin::pin;

use cli::Failure;
use serde_json::{Value, json};
use services::account::{Account, Checksum};
use services::state::operations::KEY_ID;
use tokio::signal;
use tokio::time::{Instant, sleep_until};
use tonic::{Response, Status};

use super::waiting::{BLOCK_QUIET_TIME, Limit, NO_BLOCK, QUIET_TIME};
use super::{Agent, keys, outcome};
use crate::api::v1::run_once_request::Operation;
use crate::api::v1::{ChannelRequest, Done, OpenOrder, RunOnceRequest, TakeBackOrderRequest};

/// The recipient of an order: a lower-case account, or the name of a partner.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Recipient {
    pub(super) name: String,
    /// Set if the account has no checksum, so an unknown account may be a typo.
    pub(super) known_only: bool,
}

impl Recipient {
    pub(super) fn read(text: &str, is_new: bool) -> Result<Self, Failure> {
        let Ok(account) = text.parse::<Account>() else {
            return Ok(Self {
                name: text.to_owned(),
                known_only: false,
            });
        };
        let checksum = account.checksum(text);
        if checksum == Checksum::Wrong {
            let what =
                format!("the account {text} is mistyped: its checksum (the capital letters) does not match");
            return Err(
                Failure::usage(what).hint("ask the account's owner for the output of `ordain-agent account`")
            );
        }
        Ok(Self {
            name: account.to_string(),
            known_only: checksum == Checksum::Missing && !is_new,
        })
    }
}

/// Returns the user's orders that are not in a block yet.
pub(super) async fn open(api: &mut Agent, channel: &str) -> Result<Vec<OpenOrder>, Failure> {
    let request = ChannelRequest {
        channel: channel.to_owned(),
    };
    Ok(api.list_open_orders(request).await?.into_inner().orders)
}

pub(super) fn to_json(order: &OpenOrder) -> Value {
    json!({
        "id": order.id,
        "kind": order.kind,
        "asset": order.asset,
        "amount": order.amount,
        "to": order.to,
        "note": order.note,
        "may_be_ordered": order.may_be_ordered,
        "waits_for": order.waits_for,
    })
}

/// Returns a human-readable line for the order.
pub(super) fn describe(order: &OpenOrder) -> String {
    let OpenOrder {
        kind,
        asset,
        amount,
        to,
        note,
        waits_for,
        ..
    } = order;
    if asset.is_empty() {
        return format!("open: {kind} order: {waits_for}");
    }
    let note = if note.is_empty() {
        String::new()
    } else {
        format!(", '{note}'")
    };
    format!("open: {kind} of {amount} {asset} to {to}{note}: {waits_for}")
}

/// Sends an order, reports progress, and cancels the order on Ctrl-C if possible.
pub(super) async fn send(
    api: &Agent,
    channel: &str,
    order: Operation,
    key: &str,
    limit: Limit,
) -> Result<Response<Done>, Failure> {
    let mut response = pin!(call(api.clone(), order.clone(), key));
    let progress = report_progress(api.clone(), channel, &order);
    let sending = async {
        tokio::select! {
            response = &mut response => response,
            never = progress => match never {},
            Ok(()) = signal::ctrl_c() => Err(cancel(&mut api.clone(), channel, &order, key).await),
        }
    };
    Box::pin(wait(api, channel, limit, sending, &keys::undecided_hint(key))).await
}

/// Makes a call that has this key and waits for a block.
pub(super) async fn send_with_key<T>(
    api: &Agent,
    channel: &str,
    limit: Limit,
    call: impl Future<Output = Result<T, Status>>,
    key: &str,
) -> Result<T, Failure> {
    let hint = keys::undecided_hint(key);
    let sending = async {
        tokio::select! {
            biased;
            response = call => response.map_err(|status| keys::failure(status, key)),
            interrupted = outcome::interruption() => Err(interrupted.hint(&hint)),
        }
    };
    Box::pin(wait(api, channel, limit, sending, &hint)).await
}

/// Makes a call that has no key and waits for a block. `command` shows its outcome.
pub(super) async fn send_without_key<T>(
    api: &Agent,
    channel: &str,
    limit: Limit,
    call: impl Future<Output = Result<T, Status>>,
    command: &str,
) -> Result<T, Failure> {
    limit.check_before_call()?;
    let hint = outcome::check_with(command);
    Box::pin(wait(api, channel, limit, outcome::call(call, command), &hint)).await
}

/// Waits for a call until the timeout. The oldest pending order explains a delay, because the others wait for it.
async fn wait<T>(
    api: &Agent,
    channel: &str,
    limit: Limit,
    call: impl Future<Output = Result<T, Failure>>,
    hint: &str,
) -> Result<T, Failure> {
    let explain = async {
        let open = open(&mut api.clone(), channel).await?;
        let reason = open.first().map_or(NO_BLOCK, |order| &order.waits_for);
        Ok(limit.timed_out(reason).hint(hint))
    };
    limit.call(call, explain, hint).await
}

async fn call(mut api: Agent, order: Operation, key: &str) -> Result<Response<Done>, Failure> {
    let request = RunOnceRequest {
        key: key.to_owned(),
        operation: Some(order),
    };
    api.run_once(request)
        .await
        .map_err(|status| keys::failure(status, key))
}

/// Returns an order's kind, amount and asset.
fn summary(order: &Operation) -> (&'static str, u64, &str) {
    match order {
        Operation::Issue(issue) => ("issue", issue.amount, &issue.asset),
        Operation::Transfer(transfer) => ("transfer", transfer.amount, &transfer.asset),
        Operation::Redeem(redeem) => ("redeem", redeem.amount, &redeem.asset),
        Operation::Pay(_) => ("payment", 0, ""),
    }
}

/// Prints one message if the order is slow.
async fn report_progress(mut api: Agent, channel: &str, order: &Operation) -> Infallible {
    let begin = Instant::now();
    for quiet_time in [QUIET_TIME, BLOCK_QUIET_TIME] {
        sleep_until(begin + quiet_time).await;
        let open = open(&mut api, channel).await.unwrap_or_default();
        let own = open
            .iter()
            .rfind(|open| (&open.kind[..], open.amount, &open.asset[..]) == summary(order));
        // An order that was sent usually just waits for its block.
        if quiet_time == BLOCK_QUIET_TIME || own.is_none_or(|own| !own.may_be_ordered) {
            cli::note!("{}", progress_message(own));
            break;
        }
    }
    std::future::pending().await
}

fn progress_message(own: Option<&OpenOrder>) -> String {
    match own {
        Some(own) if own.may_be_ordered => {
            format!("waiting: {}; the order can no longer be cancelled", own.waits_for)
        }
        Some(own) => format!("waiting: {}; press Ctrl-C to cancel", own.waits_for),
        None => "waiting: the agent has not responded yet; press Ctrl-C to cancel".to_owned(),
    }
}

/// Tries to cancel the order, and reports the outcome. A second Ctrl-C stops waiting for the agent.
async fn cancel(api: &mut Agent, channel: &str, order: &Operation, key: &str) -> Failure {
    let request = TakeBackOrderRequest {
        channel: channel.to_owned(),
        id: format!("{KEY_ID}{key}"),
    };
    let is_cancelled = tokio::select! {
        response = api.take_back_order(request) => response.is_ok_and(|response| response.get_ref().is_taken_back),
        Ok(()) = signal::ctrl_c() => false,
    };
    let (kind, amount, asset) = summary(order);
    if is_cancelled {
        return Failure::interrupted(format!(
            "cancelled: the {kind} of {amount} {asset} will not be executed"
        ));
    }
    let what = format!("the {kind} of {amount} {asset} will still be executed if it is included in a block");
    outcome::undecided(Failure::new(what)).hint(keys::undecided_hint(key))
}

#[cfg(test)]
mod tests {
    use services::AccountKey;

    use super::*;

    #[test]
    fn recipient_needs_valid_checksum_or_known_account() {
        let account = AccountKey::from_seed([7; 32]).account();
        let (digits, checked) = (account.to_string(), account.with_checksum());
        let read =
            |text: &str, is_new| Recipient::read(text, is_new).map(|read| (read.name, read.known_only));
        assert_eq!(read(&checked, false).unwrap(), (digits.clone(), false));
        assert_eq!(read(&digits, false).unwrap(), (digits.clone(), true));
        assert_eq!(read(&digits, true).unwrap(), (digits, false));
        assert_eq!(read("shop", false).unwrap(), ("shop".to_owned(), false));
        let digit = if checked.starts_with('1') { "2" } else { "1" };
        read(&format!("{digit}{}", &checked[1..]), true).unwrap_err();
    }
}
