//! Pending orders: parses recipients, reports progress, and handles cancellation by the user.

use std::pin::pin;

use cli::Failure;
use serde_json::{Value, json};
use services::account::{Account, Checksum};
use tokio::signal;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::Agent;
use super::waiting::{BLOCK_QUIET_TIME, QUIET_TIME, call_failure};
use crate::api::v1::{ChannelRequest, OpenOrder, TakeBackOrderRequest};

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

/// Returns the user's orders that are not in a block yet. Older agents report none.
pub(super) async fn open(api: &mut Agent, channel: &str) -> Result<Vec<OpenOrder>, Failure> {
    let request = ChannelRequest {
        channel: channel.to_owned(),
    };
    match api.list_open_orders(request).await {
        Ok(response) => Ok(response.into_inner().orders),
        Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
        Err(status) => Err(status.into()),
    }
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

/// Waits for the response to an order, reports progress, and cancels the order on Ctrl-C if possible. `is_same`
/// identifies the order by its content.
pub(super) async fn wait<T>(
    api: &Agent,
    channel: &str,
    response: impl Future<Output = Result<T, Status>>,
    is_same: impl Fn(&OpenOrder) -> bool,
) -> Result<T, Failure> {
    let mut api = api.clone();
    // The call does not start until it is polled, so orders that are already pending belong to other callers.
    let before = open(&mut api, channel).await?;
    let is_own = |order: &OpenOrder| is_same(order) && before.iter().all(|other| other.id != order.id);
    let mut response = pin!(response);
    let begin = Instant::now();
    let mut quiet = pin!(sleep(QUIET_TIME));
    let mut has_reported = false;
    loop {
        tokio::select! {
            response = &mut response => return response.map_err(|status| call_failure(status, "statement")),
            () = &mut quiet, if !has_reported => {
                let open = open(&mut api, channel).await.unwrap_or_default();
                let own = open.iter().find(|order| is_own(order));
                if own.is_some_and(|own| own.may_be_ordered) && begin.elapsed() < BLOCK_QUIET_TIME {
                    quiet.as_mut().reset(begin + BLOCK_QUIET_TIME);
                    continue;
                }
                has_reported = true;
                eprintln!("{}", progress_message(own));
            }
            Ok(()) = signal::ctrl_c() => {
                let own = open(&mut api, channel).await?.into_iter().find(&is_own);
                return Err(Failure::interrupted(cancel(&mut api, channel, own).await?));
            }
        }
    }
}

fn progress_message(own: Option<&OpenOrder>) -> String {
    match own {
        Some(own) if own.may_be_ordered => {
            format!("waiting: {}; the order can no longer be cancelled", own.waits_for)
        }
        Some(own) => format!("waiting: {}; press Ctrl-C to cancel", own.waits_for),
        None => "waiting: an earlier order from this account is still pending; press Ctrl-C to cancel the new order"
            .to_owned(),
    }
}

/// Tries to cancel the order, and returns a description of the outcome.
async fn cancel(api: &mut Agent, channel: &str, own: Option<OpenOrder>) -> Result<String, Failure> {
    let Some(own) = own else {
        return Ok("interrupted before the order was sent; run ordain-agent statement to check whether it was executed anyway".to_owned());
    };
    let request = TakeBackOrderRequest {
        channel: channel.to_owned(),
        id: own.id,
    };
    let response = api.take_back_order(request).await?.into_inner();
    let (kind, amount, asset) = (own.kind, own.amount, own.asset);
    Ok(if response.is_taken_back {
        format!("cancelled: the {kind} of {amount} {asset} will not be executed")
    } else {
        format!(
            "the {kind} of {amount} {asset} will still be executed if it is included in a block; do not \
             repeat it if ordain-agent statement lists it, either as open or as booked"
        )
    })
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
