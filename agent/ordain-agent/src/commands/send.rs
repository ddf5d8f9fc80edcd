//! `ordain-agent payment send`: pays a partner directly, or an invoice through intermediaries.

use clap::builder::NonEmptyStringValueParser;
use cli::Failure;
use serde_json::json;

use super::keys::KeyArg;
use super::receipts::{Paid, Receipts};
use super::waiting::{CommandWaiter, Limit, Subject};
use super::{Agent, arguments, invoice, payment_channels};
use crate::api::v1::run_once_request::Operation;
use crate::api::v1::{PayCheckedInvoiceRequest, Payment, RunOnceRequest, SinglePayment};

/// Pay a partner within a payment channel, or pay an invoice through intermediaries.
///
/// The payment is off-chain, so it has no transaction id or block number. The intermediaries listed in --via lock the
/// amount until the recipient accepts it; otherwise it is refunded. An invoice is paid only once, even if the command
/// is repeated. An invoice for another payee or amount is refused.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent payment send south 250
  ordain-agent payment send south 250 --asset eur --reference 'order 17' \\
      --key order-17
  ordain-agent payment send south 250 --invoice $INVOICE
  ordain-agent payment send ACCOUNT 250 --asset eur --invoice $INVOICE \\
      --via bank,shop")]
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
    /// Invoice printed by the recipient's `payment request`. Without a payee and an amount, the command asks you to
    /// confirm them at a terminal.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["reference", "sub", "key"])]
    invoice: Option<String>,
    /// Intermediaries, nearest first. Specify each intermediary by its account, or by its name in the previous member's
    /// settings.
    #[arg(long, value_name = "MEMBERS", value_delimiter = ',', requires = "invoice")]
    via: Vec<String>,
    #[command(flatten)]
    key: KeyArg,
    #[command(flatten)]
    pub(super) limit: Limit,
}

impl Args {
    pub(super) fn may_repeat(&self) -> Result<bool, Failure> {
        Ok(self.invoice.is_some() || self.key.may_repeat()?)
    }

    pub(super) async fn run(self, api: &mut Agent, channel: String) -> Result<(), Failure> {
        if let Some(invoice) = self.invoice {
            let mut request = PayCheckedInvoiceRequest {
                channel,
                invoice,
                via: self.via,
                payee: self.to.unwrap_or_default(),
                amount: self.amount.unwrap_or_default(),
                asset: self.asset,
            };
            let mut limit = self.limit;
            if self.amount.is_none() {
                invoice::confirm(api, &mut request, limit).await?;
                limit.restart();
            }
            return invoice::pay(api, request, limit).await;
        }
        let payment = Payment {
            asset: self.asset,
            amount: self.amount.unwrap_or_default(),
            reference: self.reference.into(),
            key: String::new(),
        };
        let payment = SinglePayment {
            channel,
            to: self.to.unwrap_or_default(),
            sub: self.sub.unwrap_or_default(),
            payment: Some(payment),
        };
        pay_once(api, &self.key.into_name(), payment, self.limit).await
    }
}

/// The agent selects the payment channel, because the first command's payment channel may be closed by now.
async fn pay_once(api: &mut Agent, key: &str, payment: SinglePayment, limit: Limit) -> Result<(), Failure> {
    let found = payment_channels::find(api, &payment.channel, &payment.to, limit).await;
    let requested = payment.payment.clone().unwrap_or_default();
    let requested = Paid::new(requested.amount, &requested.asset, &payment.to);
    let subject = Subject::Channel(found.map_or_default(|found| found.id));
    let mut waiting = CommandWaiter::new(api, &payment.channel, subject, limit);
    let request = RunOnceRequest {
        key: key.to_owned(),
        operation: Some(Operation::Pay(payment)),
    };
    let response = waiting.keyed(api.run_once(request), key).await?;
    let paid = Paid::read(&response).unwrap_or(requested);
    Receipts::default().print(&format!("paid {paid}"), paid.add_to(json!({"key": key})))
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
    use tonic::{Request, Response, Status};
    use tonic_prost::ProstCodec;
    use tower::service_fn;

    use super::*;
    use crate::api::v1::{Done, ListPaymentChannelsResponse, PayResponse, PayResult, PaymentChannel};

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
    async fn checked_invoice_is_never_sent_unchecked() {
        cli::failure::explain_with(crate::failure::explain);
        let (mut api, calls) = connect_to_mock_agent().await;
        let args = Command::parse_from("send south 5 --invoice 00".split(' ')).args;
        let failure = args.run(&mut api, String::new()).await.unwrap_err();
        assert!(
            failure.to_string().contains("does not support this call"),
            "{failure}"
        );
        assert_eq!(failure.status(), crate::commands::outcome::FAILED);
        assert_eq!(calls.try_iter().collect::<Vec<_>>(), ["PayCheckedInvoice"]);
    }
}
