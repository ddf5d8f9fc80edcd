//! `ordain-agent payment`

use std::time::Duration;

use clap::Subcommand;
use cli::{Failure, output};
use serde_json::{Value, json};

use super::keys::KeyArg;
use super::payment_channels::{find, list};
use super::receipts::Receipts;
use super::waiting::{CommandWaiter, Limit, Subject};
use super::{Agent, AgentArgs, arguments, closed, contracts, keys, orders, outcome, received, send, sub};
use crate::api::v1::{
    ChannelRequest, OpenPaymentChannelRequest, Payment, PaymentChannel, PaymentChannelBalance,
    PaymentChannelRequest, RequestPaymentRequest, SubChannel,
};
use crate::lookup::partner;

/// Pay another member through a payment channel.
///
/// Payments complete in milliseconds, without waiting for a block.
///
/// Both parties deposit funds into a payment channel and can then pay each other any number of times. The ordering
/// channel records only its opening and closing. Refer to a payment channel by partner, id, or an id prefix of at
/// least eight characters.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent payment open south eur --own 10000 --theirs 10000
  ordain-agent payment send south 250
  ordain-agent payment send south 250 --invoice $INVOICE
  ordain-agent payment finish south")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Open a payment channel with another member.
    #[command(after_long_help = "Examples:
  ordain-agent payment open south eur --own 10000
  ordain-agent payment open south eur --own 10000 --theirs 10000 --window 6h \\
      --key south-2026")]
    Open {
        /// Name of the partner, as in the agent's settings.
        partner: String,
        /// Name of the asset.
        asset: String,
        /// This agent's deposit, in the asset's unit.
        #[arg(long, value_name = "AMOUNT", value_parser = arguments::amount)]
        own: u64,
        /// The partner's deposit.
        #[arg(long, value_name = "AMOUNT", default_value_t = 0, value_parser = arguments::amount)]
        theirs: u64,
        /// Dispute window: how long each party may challenge an outdated state. A unilateral close takes at least this long.
        #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = arguments::duration)]
        window: Duration,
        #[command(flatten)]
        key: KeyArg,
        #[command(flatten)]
        limit: Limit,
    },
    Send(send::Args),
    /// Create an invoice and print it. Any member can pay it, directly or through intermediaries.
    #[command(after_long_help = "Example:
  ordain-agent payment request eur 250")]
    Request {
        /// Name of the asset.
        asset: String,
        /// Amount, in the asset's unit.
        #[arg(value_parser = arguments::amount)]
        amount: u64,
    },
    Sub(sub::Args),
    /// Close a payment channel cooperatively. Both parties receive their funds immediately.
    #[command(after_long_help = "Example:
  ordain-agent payment finish south")]
    Finish {
        /// Payment channel: partner, id or id prefix.
        with: String,
        #[command(flatten)]
        limit: Limit,
    },
    /// Close a payment channel unilaterally when the partner does not respond. Funds are paid out after the dispute
    /// window.
    #[command(after_long_help = "Example:
  ordain-agent payment close south")]
    Close {
        /// Payment channel: partner, id or id prefix.
        with: String,
        /// Close with the state from a backup, if the partner and the guards are permanently unavailable. Payments
        /// received since the backup are lost.
        #[arg(long)]
        from_backup: bool,
        #[command(flatten)]
        limit: Limit,
    },
    /// List the payment channels and their sub-channels, with their balances.
    #[command(after_long_help = "Examples:
  ordain-agent payment list
  ordain-agent payment list --json | jq '.payment_channels[].balances'")]
    List {
        /// Print a JSON object, including the most recently received payments.
        #[arg(long)]
        json: bool,
    },
    /// Print incoming payments as they arrive, one JSON object each, until Ctrl-C.
    #[command(after_long_help = "Example:
  ordain-agent payment watch | jq -r .amount")]
    Watch,
    Received(received::Args),
    Contracts(contracts::Args),
    Closed(closed::Args),
}

impl Args {
    async fn connect(&self, agent: &AgentArgs) -> Result<Agent, Failure> {
        match &self.action {
            Action::Send(args) => keys::connect(args.limit.bound(agent.connect()), args.may_repeat()?).await,
            Action::Close { limit, .. } => limit.bound(agent.connect_urgently()).await,
            Action::Open { key, limit, .. } => {
                keys::connect(limit.bound(agent.connect()), key.may_repeat()?).await
            }
            Action::Finish { limit, .. } => limit.bound(agent.connect()).await,
            Action::Sub(args) => keys::connect(args.limit().bound(agent.connect()), args.may_repeat()?).await,
            _ => agent.connect().await,
        }
    }

    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let mut api = self.connect(agent).await?;
        let channel = agent.channel();
        match self.action {
            Action::Open {
                partner,
                asset,
                own,
                theirs,
                window,
                key,
                limit,
            } => {
                let key = key.into_name();
                let subject = Subject::Opening(partner.clone());
                let mut waiting = CommandWaiter::new(&api, &channel, subject, limit);
                let request = OpenPaymentChannelRequest {
                    channel,
                    partner,
                    asset,
                    own,
                    theirs,
                    window_ms: u64::try_from(window.as_millis()).unwrap_or(u64::MAX),
                    key: key.clone(),
                };
                let reply = waiting.keyed(api.open_payment_channel(request), &key).await?;
                Receipts::read(&reply).print_id(&reply.get_ref().id)
            }
            Action::Send(args) => args.run(&mut api, channel).await,
            Action::Request { asset, amount } => {
                let request = RequestPaymentRequest {
                    channel,
                    asset,
                    amount,
                };
                let reply = api.request_payment(request).await?;
                let reply = reply.into_inner();
                output::result(
                    &reply.invoice,
                    &json!({"invoice": reply.invoice, "hash": reply.hash}),
                )
            }
            Action::Sub(args) => args.run(&mut api, channel).await,
            Action::Finish { with, limit } => {
                let found = find(&mut api, &channel, &with, limit).await?;
                let subject = Subject::Channel(found.id.clone());
                let mut waiting = CommandWaiter::new(&api, &channel, subject, limit);
                waiting
                    .until_possible("the payment channel was not closed")
                    .await?;
                let id = found.id;
                let request = PaymentChannelRequest {
                    channel,
                    id: id.clone(),
                    ..PaymentChannelRequest::default()
                };
                let finishing = api.finish_payment_channel(request);
                let outcome_hint = "if the request reached the partner, both parties will be paid as soon as the partner \
                     agrees; run ordain-agent payment list to check whether the channel is closing, or close it \
                     unilaterally with ordain-agent payment close";
                let response = waiting.work(finishing, outcome_hint).await?;
                Receipts::read(&response).print("finished; both parties have been paid", json!({"id": id}))
            }
            Action::Close {
                with,
                from_backup,
                limit,
            } => {
                let id = find(&mut api, &channel, &with, limit).await?.id;
                let mut waiting = CommandWaiter::new(&api, &channel, Subject::Block, limit);
                let request = PaymentChannelRequest {
                    channel: channel.clone(),
                    id: id.clone(),
                    from_backup,
                };
                let closing = api.close_payment_channel(request);
                let outcome_hint = "the agent will keep trying, and the payment channel will close as soon as an orderer \
                     accepts the request";
                let response = waiting.work(closing, outcome_hint).await?;
                let receipts = Receipts::read(&response);
                limit
                    .bound(contracts::print_closed(&mut api, &channel, &id, &receipts))
                    .await
                    .map_err(outcome::undecided)
            }
            Action::List { json } => print_list(&mut api, &channel, json).await,
            Action::Watch => watch(&mut api, channel).await,
            Action::Received(args) => args.run(&mut api, channel).await,
            Action::Contracts(args) => args.run(&mut api, &channel).await,
            Action::Closed(args) => args.run(agent).await,
        }
    }
}

async fn print_list(api: &mut Agent, channel: &str, json: bool) -> Result<(), Failure> {
    let mut found = list(api, channel).await?;
    let open = orders::open(api, channel).await?;
    if json {
        let channels: Vec<_> = found.iter().map(to_json).collect();
        let open: Vec<_> = open.iter().map(orders::to_json).collect();
        let newest = received::newest(api, channel).await?;
        return output::json(
            &json!({"payment_channels": channels, "open_orders": open, "newest_payments": newest}),
        );
    }
    contracts::add_to_stages(api, channel, &mut found).await?;
    table(&found)?;
    for found in &found {
        for sub in &found.sub_channels {
            output::line(describe_sub(found, sub))?;
        }
        for pending in &found.pending {
            output::line(format!("in flight: {}", describe(found, pending)))?;
        }
    }
    open.iter()
        .try_for_each(|order| output::line(orders::describe(order)))
}

/// Returns a human-readable description of a payment in `channel`.
fn describe(channel: &PaymentChannel, payment: &Payment) -> String {
    let text = format!(
        "a payment of {} {} to {}",
        payment.amount,
        payment.asset,
        partner(channel)
    );
    if payment.reference.is_empty() {
        return text;
    }
    format!(
        "{text}, '{}'",
        String::from_utf8_lossy(&payment.reference).escape_debug()
    )
}

/// Returns a human-readable line for a sub-channel of `channel`. The table omits sub-channel balances.
fn describe_sub(channel: &PaymentChannel, sub: &SubChannel) -> String {
    let balances = sub.balances.iter();
    let balances =
        balances.map(|balance| format!("{} own {}, theirs {}", balance.asset, balance.own, balance.theirs));
    let balances = balances.collect::<Vec<_>>().join("; ");
    format!("sub-channel {} with {}: {balances}", sub.id, partner(channel))
}

fn table(channels: &[PaymentChannel]) -> Result<(), Failure> {
    if channels.is_empty() {
        return output::line("no payment channels");
    }
    let rows = channels.iter().flat_map(|channel| {
        let partner = partner(channel);
        let balances = channel.balances.iter();
        balances.map(move |balance| {
            let (own, theirs) = (balance.own.to_string(), balance.theirs.to_string());
            let (id, asset) = (channel.id.clone(), balance.asset.clone());
            [id, partner.clone(), channel.stage.clone(), asset, own, theirs]
        })
    });
    let head = ["id", "partner", "stage", "asset", "own", "theirs"];
    output::table(head, &rows.collect::<Vec<_>>())
}

fn to_json(channel: &PaymentChannel) -> Value {
    let subs = channel.sub_channels.iter();
    let subs = subs.map(|sub| json!({"id": sub.id, "balances": balances(&sub.balances)}));
    let pending = channel.pending.iter().map(|payment| {
        json!({"asset": payment.asset, "amount": payment.amount, "reference": String::from_utf8_lossy(&payment.reference)})
    });
    json!({
        "id": channel.id,
        "partner": channel.partner,
        "partner_name": channel.partner_name,
        "stage": channel.stage,
        "waits_for": channel.waits_for,
        "pending": pending.collect::<Vec<_>>(),
        "balances": balances(&channel.balances),
        "sub_channels": subs.collect::<Vec<_>>(),
    })
}

fn balances(balances: &[PaymentChannelBalance]) -> Vec<Value> {
    let to_json = |balance: &PaymentChannelBalance| {
        json!({
            "asset": balance.asset,
            "own": balance.own,
            "theirs": balance.theirs,
            "locked": balance.locked,
        })
    };
    balances.iter().map(to_json).collect()
}

async fn watch(api: &mut Agent, channel: String) -> Result<(), Failure> {
    let mut messages = api.watch_payments(ChannelRequest { channel }).await?.into_inner();
    while let Some(message) = messages.message().await? {
        for payment in message.payments {
            output::json(&json!({
                "id": payment.id,
                "asset": payment.asset,
                "amount": payment.amount,
                "reference": String::from_utf8_lossy(&payment.reference),
            }))?;
        }
    }
    Err(Failure::new("the agent has stopped"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sub_channel_line_shows_partner_and_balances() {
        let channel = PaymentChannel {
            partner_name: "shop".to_owned(),
            ..PaymentChannel::default()
        };
        let balance = |asset: &str, own, theirs| PaymentChannelBalance {
            asset: asset.to_owned(),
            own,
            theirs,
            locked: 0,
        };
        let sub = SubChannel {
            id: "4f09".to_owned(),
            balances: vec![balance("eur", 995, 5), balance("usd", 0, 7)],
        };
        assert_eq!(
            describe_sub(&channel, &sub),
            "sub-channel 4f09 with shop: eur own 995, theirs 5; usd own 0, theirs 7"
        );
    }
}
