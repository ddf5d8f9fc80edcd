//! Orders on their way into a block: whom they pay, what they wait for, and what is left of one that the user breaks off.

use std::pin::pin;

use cli::Failure;
use serde_json::{Value, json};
use services::account::{Account, Checksum};
use tokio::signal;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::Agent;
use super::waiting::{QUIET_TIME, QUIET_TIME_OF_BLOCK, failure_of_call};
use crate::api::v1::{ChannelRequest, OpenOrder, TakeBackOrderRequest};

/// Whom an order pays: an account in small letters, or the name of a partner.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Recipient {
    pub(super) name: String,
    /// The account has no checksum, so one that nobody has seen may be mistyped.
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
                format!("a digit of the account {text} is mistyped: it does not fit the capital letters");
            return Err(
                Failure::usage(what).hint("copy it from what `ordain-agent account` prints at its owner's")
            );
        }
        Ok(Self {
            name: account.to_string(),
            known_only: checksum == Checksum::Missing && !is_new,
        })
    }
}

/// What of a user's own orders is in no block yet. An older agent does not say.
pub(super) async fn open(api: &mut Agent, channel: &str) -> Result<Vec<OpenOrder>, Failure> {
    let request = ChannelRequest {
        channel: channel.to_owned(),
    };
    match api.list_open_orders(request).await {
        Ok(answer) => Ok(answer.into_inner().orders),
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

/// A line for people.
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
        return format!("open: an order for {kind}: {waits_for}");
    }
    let note = if note.is_empty() {
        String::new()
    } else {
        format!(", '{note}'")
    };
    format!("open: {kind} of {amount} {asset} to {to}{note}: {waits_for}")
}

/// Waits for the answer to an order, says what it waits for, and takes it back on Ctrl-C if it can. `is_alike` knows the order by its
/// content.
pub(super) async fn wait<T>(
    api: &Agent,
    channel: &str,
    answer: impl Future<Output = Result<T, Status>>,
    is_alike: impl Fn(&OpenOrder) -> bool,
) -> Result<T, Failure> {
    let mut api = api.clone();
    // The call begins when it is waited for. What is open before that belongs to others.
    let before = open(&mut api, channel).await?;
    let is_own = |order: &OpenOrder| is_alike(order) && before.iter().all(|other| other.id != order.id);
    let mut answer = pin!(answer);
    let begin = Instant::now();
    let mut quiet = pin!(sleep(QUIET_TIME));
    let mut has_told = false;
    loop {
        tokio::select! {
            answer = &mut answer => return answer.map_err(|status| failure_of_call(status, "statement")),
            () = &mut quiet, if !has_told => {
                let open = open(&mut api, channel).await.unwrap_or_default();
                let own = open.iter().find(|order| is_own(order));
                if own.is_some_and(|own| own.may_be_ordered) && begin.elapsed() < QUIET_TIME_OF_BLOCK {
                    quiet.as_mut().reset(begin + QUIET_TIME_OF_BLOCK);
                    continue;
                }
                has_told = true;
                eprintln!("{}", told(own));
            }
            Ok(()) = signal::ctrl_c() => {
                let own = open(&mut api, channel).await?.into_iter().find(&is_own);
                return Err(Failure::interrupted(break_off(&mut api, channel, own).await?));
            }
        }
    }
}

fn told(own: Option<&OpenOrder>) -> String {
    match own {
        Some(own) if own.may_be_ordered => {
            format!("waiting: {}; it cannot be taken back any more", own.waits_for)
        }
        Some(own) => format!("waiting: {}; Ctrl-C takes it back", own.waits_for),
        None => {
            "waiting: an earlier order of this account is in no block yet; Ctrl-C ends this one".to_owned()
        }
    }
}

/// Returns what is left of the order.
async fn break_off(api: &mut Agent, channel: &str, own: Option<OpenOrder>) -> Result<String, Failure> {
    let Some(own) = own else {
        return Ok("broken off before it was sent; ordain-agent statement shows whether it was carried out all the same".to_owned());
    };
    let request = TakeBackOrderRequest {
        channel: channel.to_owned(),
        id: own.id,
    };
    let answer = api.take_back_order(request).await?.into_inner();
    let (kind, amount, asset) = (own.kind, own.amount, own.asset);
    Ok(if answer.is_taken_back {
        format!("taken back: the {kind} of {amount} {asset} is not carried out")
    } else {
        format!(
            "the {kind} of {amount} {asset} will still be carried out if it comes into a block; ordain-agent statement lists it until \
             then, so do not repeat it"
        )
    })
}

#[cfg(test)]
mod tests {
    use services::AccountKey;

    use super::*;

    #[test]
    fn a_mistyped_account_is_refused_and_one_without_a_checksum_has_to_be_known() {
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
