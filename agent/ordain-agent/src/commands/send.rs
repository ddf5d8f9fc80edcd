//! `ordain-agent payment send`: pays a partner directly, or an invoice through intermediaries.

use cli::Failure;
use futures::stream;
use serde_json::json;

use super::receipts::Receipts;
use super::waiting::{CommandWaiter, Limit, Subject};
use super::{Agent, arguments, payment_channels, sub};
use crate::api::v1::{PayInvoiceRequest, PayRequest, Payment, PaymentChannel};

/// Pay a partner within a payment channel, or pay an invoice through intermediaries.
///
/// The payment is off-chain, so it has no transaction id or block number. The intermediaries listed in --via lock the
/// amount until the recipient accepts it; otherwise it is refunded. An invoice is paid only once, even if the command
/// is repeated.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent payment send south 250
  ordain-agent payment send south 250 --asset eur --reference 'order 17'
  ordain-agent payment send --invoice $INVOICE --via bank,shop")]
pub(super) struct Args {
    /// Payment channel: partner, id or id prefix.
    #[arg(required_unless_present = "invoice")]
    to: Option<String>,
    /// Amount, in the asset's unit.
    #[arg(required_unless_present = "invoice", value_parser = arguments::amount)]
    amount: Option<u64>,
    /// Name of the asset, if the payment channel holds several.
    #[arg(long, value_name = "ASSET", default_value = "")]
    asset: String,
    /// Payment reference, visible only to the partner.
    #[arg(long, value_name = "TEXT", default_value = "")]
    reference: String,
    /// Id or id prefix of the sub-channel to pay in.
    #[arg(long, value_name = "ID")]
    sub: Option<String>,
    /// Invoice printed by the recipient's `payment request`.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["to", "amount", "asset", "reference", "sub"])]
    invoice: Option<String>,
    /// Intermediaries, nearest first. Specify each intermediary by its account, or by its name in the previous member's
    /// settings.
    #[arg(long, value_name = "MEMBERS", value_delimiter = ',', requires = "invoice")]
    via: Vec<String>,
    /// Pay even if an interrupted payment with the same reference is still in flight.
    #[arg(long, conflicts_with = "invoice")]
    again: bool,
    #[command(flatten)]
    limit: Limit,
}

impl Args {
    pub(super) async fn run(self, api: &mut Agent, channel: String) -> Result<(), Failure> {
        if let Some(invoice) = self.invoice {
            let mut waiting = CommandWaiter::new(api, &channel, Subject::Route, self.limit);
            let request = PayInvoiceRequest {
                channel,
                invoice,
                via: self.via,
            };
            let paying = async { Ok(api.pay_invoice(request).await?.into_inner()) };
            let outcome_hint = "the payment will either complete or be refunded; to check the outcome, repeat the command with \
                 the same invoice (an invoice is never paid twice)";
            let paid = waiting.work(paying, outcome_hint).await?;
            let text = format!("paid; receipt {}", paid.receipt);
            return Receipts::default().print(&text, json!({"receipt": paid.receipt}));
        }
        let found = payment_channels::find(api, &channel, &self.to.unwrap_or_default()).await?;
        let payment = Payment {
            asset: self.asset,
            amount: self.amount.unwrap_or_default(),
            reference: self.reference.into(),
        };
        if !self.again {
            refuse_repetition(&found, &payment)?;
        }
        let mut waiting = CommandWaiter::new(api, &channel, Subject::Channel(found.id.clone()), self.limit);
        waiting.until_possible("nothing was paid").await?;
        let paid = json!({"id": found.id, "amount": payment.amount});
        let request = PayRequest {
            channel,
            sub: match self.sub {
                None => String::new(),
                Some(name) => sub::choose(&found, &name)?,
            },
            id: found.id,
            payments: vec![payment],
        };
        let paying = async {
            let mut responses = api.pay(stream::iter([request])).await?.into_inner();
            Ok(responses.message().await?.unwrap_or_default())
        };
        let outcome_hint = "the payment will still be made as soon as possible, so do not send it again; run ordain-agent \
             payment list to check the balance";
        let response = waiting.work(paying, outcome_hint).await?;
        match response.results.first() {
            Some(result) if result.error.is_empty() => Receipts::default().print("paid", paid),
            Some(result) => Err(Failure::new(&result.error)),
            None => Err(Failure::new("the agent closed the stream without a response")
                .hint("run ordain-agent payment list to check whether the payment was made")),
        }
    }
}

/// Payments are compared by reference, and also by amount if the reference is empty.
fn refuse_repetition(channel: &PaymentChannel, payment: &Payment) -> Result<(), Failure> {
    let is_same = |pending: &&Payment| {
        pending.reference == payment.reference
            && (!payment.reference.is_empty() || pending.amount == payment.amount)
    };
    let Some(pending) = channel.pending.iter().find(is_same) else {
        return Ok(());
    };
    let what = format!(
        "nothing was paid: {} is in flight and will still be paid",
        payment_channels::describe(channel, pending)
    );
    Err(Failure::new(what).hint(
        "run ordain-agent payment list to track the pending payment, or pass --again to pay a second time",
    ))
}
