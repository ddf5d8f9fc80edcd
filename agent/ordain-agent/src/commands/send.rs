//! `ordain-agent payment send`: pays a partner directly, or an invoice through intermediaries.

use clap::builder::NonEmptyStringValueParser;
use cli::Failure;
use futures::stream;
use serde_json::json;
use services::state::operations::random_key;
use tonic::Status;

use super::keys::{self, KeyArg};
use super::receipts::{Paid, Receipts};
use super::waiting::{CommandWaiter, Limit, Subject};
use super::{Agent, arguments, outcome, payment_channels};
use crate::api::v1::run_once_request::Operation;
use crate::api::v1::{
    PayCheckedInvoiceRequest, PayInvoiceRequest, PayRequest, Payment, PaymentChannel, RunOnceRequest,
    SinglePayment,
};
use crate::{in_flight, lookup};

/// Pay a partner within a payment channel, or pay an invoice through intermediaries.
///
/// The payment is off-chain, so it has no transaction id or block number. The intermediaries listed in --via lock the
/// amount until the recipient accepts it; otherwise it is refunded. An invoice is paid only once, even if the command
/// is repeated. Specify the payee and the amount with --invoice, so that any other invoice is refused.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent payment send south 250
  ordain-agent payment send south 250 --asset eur --reference 'order 17' --key order-17
  ordain-agent payment send south 250 --invoice $INVOICE
  ordain-agent payment send ACCOUNT 250 --asset eur --invoice $INVOICE --via bank,shop")]
pub(super) struct Args {
    /// Payment channel: partner, id or id prefix. With --invoice, the expected payee: partner or account.
    #[arg(required_unless_present = "invoice", requires = "amount")]
    to: Option<String>,
    /// Amount, in the asset's unit.
    #[arg(required_unless_present = "invoice", value_parser = arguments::amount)]
    amount: Option<u64>,
    /// Name of the asset, if the payment channel holds several.
    #[arg(long, value_name = "ASSET", default_value = "", requires = "to")]
    asset: String,
    /// Payment reference, visible only to the partner.
    #[arg(long, value_name = "TEXT", default_value = "")]
    reference: String,
    /// Id or id prefix of the sub-channel to pay in.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    sub: Option<String>,
    /// Invoice printed by the recipient's `payment request`. Without a payee and an amount, any invoice is paid.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["reference", "sub", "key"])]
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
    pub(super) limit: Limit,
}

impl Args {
    pub(super) fn may_repeat(&self) -> bool {
        self.key.key.is_some() || self.invoice.is_some()
    }

    pub(super) async fn run(self, api: &mut Agent, channel: String) -> Result<(), Failure> {
        if let Some(invoice) = self.invoice {
            let request = PayCheckedInvoiceRequest {
                channel,
                invoice,
                via: self.via,
                payee: self.to.unwrap_or_default(),
                amount: self.amount.unwrap_or_default(),
                asset: self.asset,
            };
            return pay_invoice(api, request, self.amount.is_some(), self.limit).await;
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
        let found = payment_channels::find(api, &channel, &to, self.limit).await?;
        if !self.again {
            refuse_repetition(api, &channel, &found.partner, &payment, self.limit).await?;
        }
        let mut waiting = CommandWaiter::new(api, &channel, Subject::Channel(found.id.clone()), self.limit);
        waiting.until_possible("nothing was paid").await?;
        let paid = describe(&found, &payment);
        let result = paid.add_to(json!({"id": found.id}));
        // Without a reference, the agent's check would make concurrent commands wait for each other.
        let once = !self.again && !payment.reference.is_empty();
        let payment = SinglePayment {
            channel,
            sub: match self.sub {
                None => String::new(),
                Some(name) => lookup::sub_channel(&found, &name)?,
            },
            to: found.id,
            payment: Some(payment),
            once,
        };
        let outcome_hint = "the payment will still be made as soon as possible, and closing the payment channel does \
             not cancel it; do not send it again while ordain-agent payment list shows it as in flight, and check \
             the balance afterwards";
        waiting.work(pay(api, payment), outcome_hint).await??;
        Receipts::default().print(&format!("paid {paid}"), result)
    }
}

fn describe(channel: &PaymentChannel, payment: &Payment) -> Paid {
    let asset = in_flight::asset(channel, payment);
    Paid::new(payment.amount, asset, lookup::partner(channel)).with_account(&channel.partner)
}

/// Pays an invoice. Unless `is_checked` is set, the expectations in `request` are ignored.
async fn pay_invoice(
    api: &mut Agent,
    request: PayCheckedInvoiceRequest,
    is_checked: bool,
    limit: Limit,
) -> Result<(), Failure> {
    let mut waiting = CommandWaiter::new(api, &request.channel, Subject::Route, limit);
    let paying = async {
        if is_checked {
            return Ok(api.pay_checked_invoice(request).await);
        }
        let request = PayInvoiceRequest {
            channel: request.channel,
            invoice: request.invoice,
            via: request.via,
        };
        Ok(api.pay_invoice(request).await)
    };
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

/// Makes a payment that has no key. Only a call with a key makes the agent check for a payment in flight, so `once`
/// adds a random one. Otherwise the payment gets none, because it would displace an old key.
async fn pay(api: &mut Agent, payment: SinglePayment) -> Result<Result<(), Failure>, Status> {
    if payment.once {
        let request = RunOnceRequest {
            key: random_key(),
            operation: Some(Operation::Pay(payment)),
            distinct_by_key: false,
        };
        return api.run_once(request).await.map(|_| Ok(()));
    }
    let request = PayRequest {
        channel: payment.channel,
        id: payment.to,
        sub: payment.sub,
        payments: Vec::from_iter(payment.payment),
    };
    let mut responses = api.pay(stream::iter([request])).await?.into_inner();
    let response = responses.message().await?.unwrap_or_default();
    Ok(match response.results.first() {
        Some(result) if result.error.is_empty() => Ok(()),
        Some(result) => Err(Failure::new(&result.error)),
        None => Err(
            outcome::undecided(Failure::new("the agent closed the stream without a response"))
                .hint("run ordain-agent payment list to check whether the payment was made"),
        ),
    })
}

/// The agent selects the payment channel, because the first command's payment channel may be closed by now.
async fn pay_once(api: &mut Agent, key: &str, payment: SinglePayment, limit: Limit) -> Result<(), Failure> {
    let found = payment_channels::find(api, &payment.channel, &payment.to, limit).await;
    let requested = payment.payment.clone().unwrap_or_default();
    let asset = found
        .as_ref()
        .map_or(&requested.asset[..], |found| in_flight::asset(found, &requested));
    let requested = Paid::new(requested.amount, asset, &payment.to);
    let subject = Subject::Channel(found.map(|found| found.id).unwrap_or_default());
    let mut waiting = CommandWaiter::new(api, &payment.channel, subject, limit);
    let request = RunOnceRequest {
        key: key.to_owned(),
        operation: Some(Operation::Pay(payment)),
        distinct_by_key: true,
    };
    let paying = async { Ok(api.run_once(request).await) };
    let hint = keys::undecided_hint(key);
    let response = waiting.wait(paying, &hint, &hint).await?;
    let response = response.map_err(|status| keys::failure(status, key, true))?;
    let paid = Paid::read(&response).unwrap_or(requested);
    Receipts::default().print(&format!("paid {paid}"), paid.add_to(json!({"key": key})))
}

/// Checks the listed payments, because the command sends nothing to the agent while the payment channel is blocked.
async fn refuse_repetition(
    api: &Agent,
    channel: &str,
    partner: &str,
    payment: &Payment,
    limit: Limit,
) -> Result<(), Failure> {
    let attempt = || async {
        let channels = match limit
            .bound(payment_channels::list(&mut api.clone(), channel))
            .await
        {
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
    in_flight::unless_pending(payment, Some(limit.deadline()), attempt)
        .await
        .map_err(refuse)?
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::ready;
    use std::sync::mpsc;

    use clap::Parser;
    use tonic::body::Body;
    use tonic::server::Grpc;
    use tonic::transport::server::TcpIncoming;
    use tonic::transport::{Endpoint, Server};
    use tonic::{Request, Response};
    use tonic_prost::ProstCodec;
    use tower::service_fn;

    use super::*;
    use crate::api::v1::{Done, ListPaymentChannelsResponse, PayResponse, PayResult};

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    async fn respond<M: prost::Message + Clone + 'static>(
        request: http::Request<Body>,
        message: M,
    ) -> http::Response<Body> {
        let method = service_fn(move |_: Request<()>| ready(Ok::<_, Status>(Response::new(message.clone()))));
        let mut grpc = Grpc::new(ProstCodec::<M, ()>::default());
        grpc.unary(method, request).await
    }

    /// Implements `Pay` and `RunOnce`, and sends the names of the calls that move money to `calls`.
    async fn mock_agent(
        request: http::Request<Body>,
        calls: mpsc::Sender<String>,
    ) -> Result<http::Response<Body>, Infallible> {
        let name = request.uri().path().rsplit('/').next().unwrap().to_owned();
        if name == "ListPaymentChannels" {
            let payment_channels = vec![PaymentChannel {
                partner_name: "south".to_owned(),
                ..PaymentChannel::default()
            }];
            return Ok(respond(request, ListPaymentChannelsResponse { payment_channels }).await);
        }
        calls.send(name.clone()).unwrap();
        if name == "RunOnce" {
            return Ok(respond(request, Done::default()).await);
        }
        if name != "Pay" {
            return Ok(Status::unimplemented("").into_http());
        }
        let results = vec![PayResult::default()];
        Ok(respond(request, PayResponse { results }).await)
    }

    async fn connect_to_mock_agent() -> (Agent, mpsc::Receiver<String>) {
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = format!("http://{}", incoming.local_addr().unwrap());
        let (sender, calls) = mpsc::channel();
        let agent = service_fn(move |request| mock_agent(request, sender.clone()));
        tokio::spawn(Server::builder().serve_with_incoming(agent, incoming));
        let api = Agent::new(Endpoint::from_shared(address).unwrap().connect().await.unwrap());
        (api, calls)
    }

    #[tokio::test]
    async fn payment_gets_a_key_only_for_the_duplicate_check() {
        let (mut api, calls) = connect_to_mock_agent().await;
        for (command, expected) in [
            ("send south 5", &["Pay"][..]),
            ("send south 5 --reference 17 --again", &["Pay"]),
            ("send south 5 --reference 17", &["RunOnce"]),
        ] {
            let args = Command::parse_from(command.split(' ')).args;
            let result = args.run(&mut api, String::new()).await;
            assert_eq!(result.map_err(|failure| failure.to_string()), Ok(()), "{command}");
            assert_eq!(calls.try_iter().collect::<Vec<_>>(), expected, "{command}");
        }
    }

    #[tokio::test]
    async fn checked_invoice_is_never_sent_unchecked() {
        cli::failure::explain_with(crate::failure::explain);
        let (mut api, calls) = connect_to_mock_agent().await;
        let args = Command::parse_from("send south 5 --invoice 00".split(' ')).args;
        let failure = args.run(&mut api, String::new()).await.unwrap_err();
        assert!(
            failure.to_string().contains("does not support this call"),
            "{failure}"
        );
        assert_eq!(failure.status(), outcome::FAILED);
        assert_eq!(calls.try_iter().collect::<Vec<_>>(), ["PayCheckedInvoice"]);
    }
}
