//! `ordain-agent payment send`: to a partner, or an invoice over other members.

use cli::Failure;
use futures::stream;
use serde_json::json;

use super::receipts::Receipts;
use super::waiting::{CommandWaiter, Limit, Subject};
use super::{Agent, arguments, payment_channels, sub};
use crate::api::v1::{PayInvoiceRequest, PayRequest, Payment, PaymentChannel};

/// Pay a partner within a payment channel, or pay an invoice through intermediaries.
///
/// The payment is off-chain, so it has no transaction id and no block. The intermediaries of --via lock the amount until the recipient
/// accepts it; otherwise it is refunded. An invoice is paid only once, even if the command is repeated.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent payment send south 250
  ordain-agent payment send south 250 --asset eur --reference 'order 17'
  ordain-agent payment send --invoice $INVOICE --via bank,shop")]
pub(super) struct Args {
    /// The payment channel: partner, id, or the beginning of the id.
    #[arg(required_unless_present = "invoice")]
    to: Option<String>,
    /// How much, in the asset's unit.
    #[arg(required_unless_present = "invoice", value_parser = arguments::amount)]
    amount: Option<u64>,
    /// Name of the asset, where the payment channel has several.
    #[arg(long, value_name = "ASSET", default_value = "")]
    asset: String,
    /// What for. Only the partner sees it.
    #[arg(long, value_name = "TEXT", default_value = "")]
    reference: String,
    /// The sub-channel in which to pay: its id, or the beginning of that.
    #[arg(long, value_name = "ID")]
    sub: Option<String>,
    /// What the receiver's `payment request` has printed.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["to", "amount", "asset", "reference", "sub"])]
    invoice: Option<String>,
    /// Members over which the money goes, the nearest first: each by its account, or by its name in the settings of the one before.
    #[arg(long, value_name = "MEMBERS", value_delimiter = ',', requires = "invoice")]
    via: Vec<String>,
    /// Pay although a payment with the same reference, whose command was broken off, is still under way.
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
            let becomes = "the money arrives, or comes back; call this again with the same invoice, which is paid once, to see which";
            let paid = waiting.work(paying, becomes).await?;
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
            let mut answers = api.pay(stream::iter([request])).await?.into_inner();
            Ok(answers.message().await?.unwrap_or_default())
        };
        let becomes = "it will still be paid, as soon as that is possible: do not send it again; ordain-agent payment list shows the \
                       balance";
        let answer = waiting.work(paying, becomes).await?;
        match answer.results.first() {
            Some(result) if result.error.is_empty() => Receipts::default().print("paid", paid),
            Some(result) => Err(Failure::new(&result.error)),
            None => Err(Failure::new("the agent has ended the call without an answer")
                .hint("ordain-agent payment list shows whether it was paid")),
        }
    }
}

/// A reference tells payments apart; without one, the amount does.
fn refuse_repetition(channel: &PaymentChannel, payment: &Payment) -> Result<(), Failure> {
    let is_same = |pending: &&Payment| {
        pending.reference == payment.reference
            && (!payment.reference.is_empty() || pending.amount == payment.amount)
    };
    let Some(pending) = channel.pending.iter().find(is_same) else {
        return Ok(());
    };
    let what = format!(
        "nothing was paid: {} is under way and will still be paid",
        payment_channels::describe(channel, pending)
    );
    Err(Failure::new(what)
        .hint("ordain-agent payment list shows it until then; add --again to pay a second time"))
}
