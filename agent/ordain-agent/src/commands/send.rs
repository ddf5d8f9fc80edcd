//! `ordain-agent payment send`: pays a partner directly, or an invoice through intermediaries.

use cli::Failure;
use serde_json::json;
use services::state::operations::random_key;

use super::keys::{self, KeyArg};
use super::receipts::Receipts;
use super::waiting::{CommandWaiter, Limit, Subject};
use super::{Agent, arguments, outcome, payment_channels};
use crate::api::v1::run_once_request::Operation;
use crate::api::v1::{PayInvoiceRequest, Payment, RunOnceRequest, SinglePayment};
use crate::in_flight;

/// Pay a partner within a payment channel, or pay an invoice through intermediaries.
///
/// The payment is off-chain, so it has no transaction id or block number. The intermediaries listed in --via lock the
/// amount until the recipient accepts it; otherwise it is refunded. An invoice is paid only once, even if the command
/// is repeated.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent payment send south 250
  ordain-agent payment send south 250 --asset eur --reference 'order 17' --key order-17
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
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["to", "amount", "asset", "reference", "sub", "key"])]
    invoice: Option<String>,
    /// Intermediaries, nearest first. Specify each intermediary by its account, or by its name in the previous member's
    /// settings.
    #[arg(long, value_name = "MEMBERS", value_delimiter = ',', requires = "invoice")]
    via: Vec<String>,
    /// Pay even if a payment with the same reference is still in flight.
    #[arg(long, conflicts_with = "invoice")]
    again: bool,
    #[command(flatten)]
    key: KeyArg,
    #[command(flatten)]
    limit: Limit,
}

impl Args {
    pub(super) fn may_repeat(&self) -> bool {
        self.key.key.is_some() || self.invoice.is_some()
    }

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
        let to = self.to.unwrap_or_default();
        let payment = Payment {
            asset: self.asset,
            amount: self.amount.unwrap_or_default(),
            reference: self.reference.into(),
        };
        if let Some(key) = self.key.key {
            let payment = SinglePayment {
                channel,
                to,
                sub: self.sub.unwrap_or_default(),
                payment: Some(payment),
                once: !self.again,
            };
            return pay_once(api, &key, payment, self.limit).await;
        }
        let found = payment_channels::find(api, &channel, &to).await?;
        if !self.again {
            refuse_repetition(api, &channel, &found.partner, &payment).await?;
        }
        let mut waiting = CommandWaiter::new(api, &channel, Subject::Channel(found.id.clone()), self.limit);
        waiting.until_possible("nothing was paid").await?;
        let paid = json!({"id": found.id, "amount": payment.amount});
        let payment = SinglePayment {
            channel,
            to: found.id,
            sub: self.sub.unwrap_or_default(),
            payment: Some(payment),
            once: !self.again,
        };
        // Only a call with a key makes the agent check for a payment in flight.
        let paying = api.run_once(RunOnceRequest {
            key: random_key(),
            operation: Some(Operation::Pay(payment)),
        });
        let outcome_hint = "the payment will still be made as soon as possible, and closing the payment channel does \
             not cancel it; do not send it again while ordain-agent payment list shows it as in flight, and check \
             the balance afterwards";
        waiting.work(paying, outcome_hint).await?;
        Receipts::default().print("paid", paid)
    }
}

/// The agent selects the payment channel, because the first command's payment channel may be closed by now.
async fn pay_once(api: &mut Agent, key: &str, payment: SinglePayment, limit: Limit) -> Result<(), Failure> {
    let found = payment_channels::find(api, &payment.channel, &payment.to).await;
    let subject = Subject::Channel(found.map(|found| found.id).unwrap_or_default());
    let mut waiting = CommandWaiter::new(api, &payment.channel, subject, limit);
    let paid = json!({"key": key, "amount": payment.payment.as_ref().map(|payment| payment.amount)});
    let request = RunOnceRequest {
        key: key.to_owned(),
        operation: Some(Operation::Pay(payment)),
    };
    let paying = async { Ok(api.run_once(request).await) };
    let response = waiting.work(paying, &keys::undecided_hint(key)).await?;
    response.map_err(|status| keys::failure(status, key, true))?;
    Receipts::default().print("paid", paid)
}

/// Checks the listed payments, because the command sends nothing to the agent while the payment channel is blocked.
async fn refuse_repetition(
    api: &Agent,
    channel: &str,
    partner: &str,
    payment: &Payment,
) -> Result<(), Failure> {
    let attempt = || async {
        let channels = match payment_channels::list(&mut api.clone(), channel).await {
            Ok(channels) => channels,
            Err(failure) => return Ok(Err(failure)),
        };
        let is_repeated = |other: &&Payment| in_flight::repeats(payment, &other.reference, other.amount);
        for channel in channels.iter().filter(|channel| channel.partner == partner) {
            if let Some(pending) = channel.pending.iter().find(is_repeated) {
                return Err(in_flight::describe(channel, pending));
            }
        }
        Ok(Ok(()))
    };
    let refuse = |refusal| {
        Failure::new(refusal)
            .hint(in_flight::HINT)
            .with_status(outcome::UNKNOWN)
    };
    in_flight::unless_pending(payment, attempt)
        .await
        .map_err(refuse)?
}
