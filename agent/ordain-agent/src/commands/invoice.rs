//! `ordain-agent payment send --invoice`: pays an invoice whose payee and amount the user has stated or confirmed.

use cli::{Failure, prompt};
use prost::Message as _;
use serde_json::json;
use services::Account;
use services::wire::payments::Invoice;

use super::receipts::{Paid, Receipts};
use super::waiting::{CommandWaiter, Limit, Subject};
use super::{Agent, outcome, payment_channels};
use crate::api::v1::PayCheckedInvoiceRequest;

/// Asks the user to confirm what the invoice asks for, and makes that the expectation of `request`. The agent verifies
/// the invoice's signature.
pub(super) async fn confirm(
    api: &mut Agent,
    request: &mut PayCheckedInvoiceRequest,
    limit: Limit,
) -> Result<(), Failure> {
    let (payee, Invoice { asset, amount, .. }) = decode(&request.invoice).ok_or_else(|| {
        Failure::usage("the invoice is malformed").hint("copy the invoice again, as one line")
    })?;
    let payee = payee.to_string();
    let channels = limit.bound(payment_channels::list(api, &request.channel)).await?;
    let partner = channels.iter().find(|channel| channel.partner == payee);
    let name = partner.map_or(&payee, |channel| &channel.partner_name);
    let action = format!("pay {amount} {} to {name}", asset.escape_debug());
    let hint = "state the payee and the amount that you owe: ordain-agent payment send PAYEE AMOUNT --invoice INVOICE";
    prompt::require_terminal(false, &action, hint)?;
    prompt::confirm(&action, "nothing was paid")?;
    (request.payee, request.amount, request.asset) = (payee, amount, asset);
    Ok(())
}

fn decode(text: &str) -> Option<(Account, Invoice)> {
    let invoice = Invoice::decode(&hex::decode(text.trim_ascii()).ok()?[..]).ok()?;
    Some((Account::from_bytes(&invoice.payee).ok()?, invoice))
}

pub(super) async fn pay(
    api: &mut Agent,
    request: PayCheckedInvoiceRequest,
    limit: Limit,
) -> Result<(), Failure> {
    let mut waiting = CommandWaiter::new(api, &request.channel, Subject::Route, limit);
    let paying = async { Ok(api.pay_checked_invoice(request).await) };
    let check_hint =
        "to check the outcome, repeat the command with the same invoice (an invoice is never paid twice)";
    let outcome_hint = format!("the payment will either complete or be refunded; {check_hint}");
    let response = waiting.wait(paying, &outcome_hint, check_hint).await?;
    let response = response
        .map_err(|status| outcome::failure_of_repeatable(status, &outcome::check_with("payment list")))?;
    let receipt = &response.get_ref().receipt;
    let result = json!({"receipt": receipt});
    match Paid::read(&response) {
        Some(paid) => {
            Receipts::default().print(&format!("paid {paid}; receipt {receipt}"), paid.add_to(result))
        }
        None => Receipts::default().print(&format!("paid; receipt {receipt}"), result),
    }
}
