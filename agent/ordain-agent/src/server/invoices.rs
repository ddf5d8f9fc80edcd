//! The calls that create and pay invoices.

use std::collections::BTreeSet;

use services::Account;
use services::member::{Invoice, PaymentError, Payments};
use services::state::operations::Paid;
use services::wire::payments::Verdict;
use tonic::{Response, Status};

use super::channels::{Channel, Channels};
use super::outcomes::{self, payment_error, undecided};
use super::{names, receipts};
use crate::api::v1::{
    PayCheckedInvoiceRequest, PayInvoiceResponse, RequestPaymentRequest, RequestPaymentResponse,
};
use crate::refusal::failed;

pub(super) async fn request(
    channels: &Channels,
    request: &RequestPaymentRequest,
) -> Result<RequestPaymentResponse, Status> {
    let payments = channels.get(&request.channel)?.member.payments();
    let invoice = payments.request(&request.asset, request.amount).await;
    let invoice = invoice.map_err(failed)?;
    Ok(RequestPaymentResponse {
        invoice: invoice.to_string(),
        hash: hex::encode(invoice.hash),
    })
}

pub(super) async fn pay_checked(
    channels: &Channels,
    request: &PayCheckedInvoiceRequest,
) -> Result<Response<PayInvoiceResponse>, Status> {
    let channel = channels.get(&request.channel)?;
    let (payments, invoice) = (channel.member.payments(), read(channel, &request.invoice)?);
    match check(payments, &invoice, request) {
        Ok(()) => pay(channel, &invoice, &request.via).await,
        // A failure would invite the payer to ask for a new invoice, and to pay twice.
        Err(refusal) if payments.may_pay(&invoice.hash) => Err(undecided(format!(
            "an earlier attempt has paid this invoice or may still pay it, but {}",
            refusal.message()
        ))),
        Err(refusal) => match payments.check_lost(None).await {
            Ok(()) => Err(outcomes::refused(refusal)),
            Err(lost) => {
                let refusal = Status::invalid_argument(format!("{}. Besides, {lost}", refusal.message()));
                Err(outcomes::mark(refusal, &lost.outcome()))
            }
        },
    }
}

fn read(channel: &Channel, text: &str) -> Result<Invoice, Status> {
    let payments = channel.member.payments();
    let invoice = payments.read_invoice(text);
    let invoice = invoice.map_err(|error| Status::invalid_argument(error.to_string()))?;
    recorded_payment(payments, &invoice)?;
    Ok(invoice)
}

/// Returns the record of the invoice's payment, and refuses an invoice whose hash belongs to another payment.
fn recorded_payment(payments: &Payments, invoice: &Invoice) -> Result<Option<Paid>, Status> {
    let recorded = payments.paid_with(&invoice.hash).map_err(|error| {
        undecided(format!(
            "cannot check whether the invoice is paid, so repeat the call later: {error}"
        ))
    })?;
    match recorded {
        Some(other) if other != Paid::from(invoice) => {
            Err(outcomes::refused(Status::invalid_argument(format!(
                "the invoice cannot be paid, because it has the same hash as an earlier invoice for {}; ask \
                 the payee for a new invoice",
                describe(payments, &other)
            ))))
        }
        recorded => Ok(recorded),
    }
}

fn describe(payments: &Payments, paid: &Paid) -> String {
    let payee = Account::from_bytes(&paid.payee).map(|payee| payments.name_of(payee));
    let asset = paid.asset.escape_debug();
    format!("{} {asset} to {}", paid.amount, payee.unwrap_or_default())
}

/// Compares an invoice with the payer's expectation.
fn check(payments: &Payments, invoice: &Invoice, request: &PayCheckedInvoiceRequest) -> Result<(), Status> {
    let payee = names::account(payments, "payee", &request.payee)?;
    let asset = match request.asset.as_str() {
        // A paid invoice moves nothing again, and its payment channel may be closed by now.
        "" if payments.preimages().get(&invoice.hash).is_some() => Some(invoice.asset.clone()),
        "" => only_asset(payments, request.via.first().unwrap_or(&request.payee)),
        asset => Some(asset.to_owned()),
    };
    let actual = format!("the invoice is for {}", describe(payments, &invoice.into()));
    let Some(asset) = asset else {
        return Err(Status::invalid_argument(format!(
            "{actual}, and the expected asset is unclear, because there is no payment channel with {} or \
             there are several assets; open a payment channel, or specify --asset",
            request.via.first().unwrap_or(&request.payee)
        )));
    };
    if (payee, request.amount, &asset) == (invoice.payee, invoice.amount, &invoice.asset) {
        return Ok(());
    }
    Err(Status::invalid_argument(format!(
        "{actual}, not {} {asset} to {}; correct the request, or ask the payee for the right invoice",
        request.amount, request.payee
    )))
}

/// Returns the asset of the payment channels with a partner, if they have exactly one. Closing ones count too, so that
/// the partner cannot switch the asset by starting a close.
fn only_asset(payments: &Payments, partner: &str) -> Option<String> {
    let partner = payments.resolve(partner)?;
    let channels = payments.list().into_iter().filter(|info| info.partner == partner);
    let balances = channels.flat_map(|info| info.assets);
    let mut assets: BTreeSet<_> = balances.map(|balance| balance.asset).collect();
    assets.pop_first().filter(|_| assets.is_empty())
}

async fn pay(
    channel: &Channel,
    invoice: &Invoice,
    via: &[String],
) -> Result<Response<PayInvoiceResponse>, Status> {
    let payments = channel.member.payments();
    let receipt = payments.send_over(via, invoice).await;
    let is_refunded = matches!(receipt, Err(PaymentError::GivenBack(_)));
    // The records may have turned out to be an old copy in the meantime.
    if is_refunded || receipt.is_err() && !payments.may_pay(&invoice.hash) {
        payments.check_lost(None).await.map_err(payment_error)?;
    }
    // The call may have waited for a concurrent payment of another invoice.
    let paid = recorded_payment(payments, invoice)?;
    let receipt = receipt.map_err(|error| {
        let may_succeed = payments.may_pay(&invoice.hash) && !is_refunded;
        if may_succeed {
            undecided(format!(
                "an attempt to pay this invoice may still succeed, so repeat the call later: {error}"
            ))
        } else if matches!(error, PaymentError::PassedOver(Verdict::Used)) {
            outcomes::refused(failed(
                "the invoice cannot be paid, because a payment has already used its hash, possibly this \
                 member's own before a restore; ask the payee whether the amount is still due",
            ))
        } else {
            payment_error(error)
        }
    })?;
    channel.sent.inc();
    let response = Response::new(PayInvoiceResponse {
        receipt: hex::encode(receipt),
    });
    Ok(match paid {
        Some(paid) => receipts::attach_paid(response, payments, &paid),
        None => response,
    })
}
