//! Orders for the `asset` module, their recipients, and the list of pending orders.

use services::account::Account;
use services::member::{AssetOrder, Member};
use services::modules::{asset, setup};
use services::state::operations::{Key, Outcome};
use services::state::receipt;
use services::wire::asset::Total;
use services::wire::setup::asset::Source;
use services::{Code, StateTx};
use tonic::Status;

use super::{checks, names, outcomes};
use crate::api::v1::{IssueRequest, ListOpenOrdersResponse, OpenOrder, RedeemRequest, TransferRequest};
use crate::refusal::failed;

/// An order's outcome, or the reason why it was refused before anything was sent.
type OrderResult = Result<Outcome, Status>;

pub(super) async fn issue(member: &Member, request: &IssueRequest, key: Key) -> OrderResult {
    let to = match request.account.as_str() {
        "" => member.account(),
        named => recipient(member, "account", named, request.known_only)?,
    };
    let order = AssetOrder::Issue { to };
    send(member, order, (&request.asset, request.amount), key).await
}

pub(super) async fn transfer(member: &Member, request: &TransferRequest, key: Key) -> OrderResult {
    let order = AssetOrder::Transfer {
        to: recipient(member, "to", &request.to, request.known_only)?,
        note: &request.note,
    };
    send(member, order, (&request.asset, request.amount), key).await
}

pub(super) async fn redeem(member: &Member, request: &RedeemRequest, key: Key) -> OrderResult {
    let next = member.replica().position().borrow().height;
    let setup = member.replica().read(|state| setup::for_block(state, next));
    checks::redemption(&setup.map_err(failed)?, request).map_err(Status::invalid_argument)?;
    let order = AssetOrder::Redeem { to: &request.to };
    send(member, order, (&request.asset, request.amount), key).await
}

async fn send(member: &Member, order: AssetOrder<'_>, (asset, amount): (&str, u64), key: Key) -> OrderResult {
    let sending = member.send_order(order.to_item(asset, amount), Some(key));
    let explain = |code| {
        let reason = member
            .replica()
            .read(|state| rejection_reason(state, member.account(), order, asset, code));
        reason.ok().flatten()
    };
    let result = receipt::of_submission(sending).await;
    Ok(outcomes::order_outcome(result, explain))
}

pub(super) fn list(member: &Member) -> ListOpenOrdersResponse {
    let orders = member.open_orders().into_iter().map(|order| OpenOrder {
        id: order.id,
        kind: order.kind,
        asset: order.asset,
        amount: order.amount,
        to: order.to,
        note: order.note,
        may_be_ordered: order.may_be_ordered,
        waits_for: order.waits_for,
    });
    ListOpenOrdersResponse {
        orders: orders.collect(),
    }
}

/// Resolves `text`, an account or a partner's name, to an account. `field` names the request field in errors.
fn recipient(member: &Member, field: &str, text: &str, known_only: bool) -> Result<Account, Status> {
    let account = names::account(member.payments(), field, text)?;
    let known_only = known_only && !member.payments().is_partner_name(text);
    if known_only && !member.has_seen(account).map_err(failed)? {
        return Err(failed(format!(
            "the account {account} is unknown to the channel and to all partners; if it is mistyped, the \
             funds will be lost. Next: enter the account with its checksum (capital letters) as printed by \
             its owner's `ordain-agent account`, or verify it and pass --new-account"
        )));
    }
    Ok(account)
}

/// Explains a rejection with the balance, the issuer or the unknown asset.
fn rejection_reason(
    state: &StateTx<'_>,
    own: Account,
    order: AssetOrder<'_>,
    name: &str,
    code: Code,
) -> Option<String> {
    if !matches!(code, Code::InsufficientFunds | Code::Denied | Code::Unknown) {
        return None;
    }
    let assets = setup::current(state).assets;
    let Some(found) = assets.into_iter().find(|asset| asset.name == name) else {
        return Some(format!("unknown asset {name:?}"));
    };
    if code == Code::Unknown {
        return None;
    }
    if !matches!(order, AssetOrder::Issue { .. }) {
        if code != Code::InsufficientFunds {
            return None;
        }
        let balance = asset::balance(state, own, name);
        return Some(format!("the account has {balance} {name}"));
    }
    let Some(Source::Issuer(issuer)) = found.source else {
        return None;
    };
    if code == Code::Denied {
        return Some(format!("only {} issues {name}", issuer.organisation));
    }
    let total: Option<Total> = state.read_of(asset::NAME, format!("asset/{name}").as_bytes());
    let total = total.unwrap_or_default().amount;
    let limit = issuer.limit;
    Some(format!(
        "{total} {name} are in circulation, and the limit in the setup is {limit}"
    ))
}
