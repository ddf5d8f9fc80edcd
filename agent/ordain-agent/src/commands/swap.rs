//! `ordain-agent swap`

use std::time::Duration;

use cli::{Failure, output};
use serde_json::{Value, json};
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::keys::{self, KeyArg};
use super::receipts::Receipts;
use super::waiting::{Limit, OptionalLimit};
use super::{AgentArgs, arguments, outcome};
use crate::api::SwapsClient;
use crate::api::v1::{
    AcceptExchangeRequest, ListSwapChannelsRequest, OfferExchangeRequest, OpenSwapChannelRequest, SwapAmount,
    SwapChannel, SwapChannelRequest, SwapExchange,
};
use crate::{format, lookup};

type Api = SwapsClient<Channel>;

/// Exchange assets between two ordering channels.
///
/// The partner must be a member of both.
///
/// Both parties deposit funds into a swap channel and can then exchange them any number of times, without waiting for a
/// block. Write amounts as ASSET=AMOUNT, or as CHANNEL/ASSET=AMOUNT if both channels have the asset. Refer to a swap
/// channel by partner, id, or an id prefix of at least eight characters.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent swap open south --own eur=10000 --theirs usd=12000
  ordain-agent swap offer south --give eur=1000 --get usd=1100
  # run on the partner's agent
  ordain-agent swap accept north --give usd=1100 --get eur=1000
  ordain-agent swap finish south")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Open a swap channel with another member, and print its id.
    #[command(after_long_help = "Examples:
  ordain-agent swap open south --own eur=10000 --theirs usd=12000
  ordain-agent swap open south --own paris/eur=500 --own rome/eur=500 \\
      --window 1h")]
    Open {
        /// Name of the partner, as in the agent's settings of either channel.
        partner: String,
        /// This agent's deposit; can be given once for each of the two assets.
        #[arg(long, value_name = "ASSET=AMOUNT", value_parser = money)]
        own: Vec<SwapAmount>,
        /// The partner's deposit.
        #[arg(long, value_name = "ASSET=AMOUNT", value_parser = money)]
        theirs: Vec<SwapAmount>,
        /// Dispute window: how long each party may challenge an outdated state. A unilateral close takes one to eight
        /// windows.
        #[arg(long, value_name = "DURATION", default_value = "6h", value_parser = arguments::duration)]
        window: Duration,
        #[command(flatten)]
        key: KeyArg,
        #[command(flatten)]
        limit: Limit,
    },
    /// Offer an exchange to the partner, replacing any earlier offer.
    #[command(after_long_help = "Example:
  ordain-agent swap offer south --give eur=1000 --get usd=1100 --valid-for 1m \\
      --key deal-17")]
    Offer {
        #[command(flatten)]
        terms: Terms,
        /// How long the offer remains valid.
        #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = arguments::duration)]
        valid_for: Duration,
        #[command(flatten)]
        limit: OptionalLimit,
    },
    /// Accept the partner's offer if it matches these amounts.
    #[command(after_long_help = "Example:
  ordain-agent swap accept north --give usd=1100 --get eur=1000")]
    Accept {
        #[command(flatten)]
        terms: Terms,
        #[command(flatten)]
        limit: Limit,
    },
    /// Withdraw this agent's offer.
    #[command(after_long_help = "Example:
  ordain-agent swap withdraw south")]
    Withdraw {
        /// Swap channel: partner, id or id prefix.
        with: String,
        #[command(flatten)]
        limit: OptionalLimit,
    },
    /// List the swap channels with their balances and open offers.
    #[command(after_long_help = "Examples:
  ordain-agent swap list
  ordain-agent swap list --json | jq '.swap_channels[].partners_offer'")]
    List {
        /// Print a JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Close a swap channel cooperatively. Both parties receive their funds immediately.
    #[command(after_long_help = "Example:
  ordain-agent swap finish south")]
    Finish {
        /// Swap channel: partner, id or id prefix.
        with: String,
        #[command(flatten)]
        limit: Limit,
    },
    /// Close a swap channel unilaterally when the partner does not respond. Funds are paid out after the dispute ends.
    #[command(after_long_help = "Example:
  ordain-agent swap close south")]
    Close {
        /// Swap channel: partner, id or id prefix.
        with: String,
        #[command(flatten)]
        limit: OptionalLimit,
    },
}

#[derive(Debug, clap::Args)]
struct Terms {
    /// Swap channel: partner, id or id prefix.
    with: String,
    /// Amount to pay to the partner.
    #[arg(long, value_name = "ASSET=AMOUNT", value_parser = money)]
    give: SwapAmount,
    /// Amount to receive from the partner.
    #[arg(long, value_name = "ASSET=AMOUNT", value_parser = money)]
    get: SwapAmount,
    #[command(flatten)]
    key: KeyArg,
}

impl Terms {
    /// Returns the key, the swap channel and the exchange. The agent selects the swap channel, because the first
    /// command's may be closed by now.
    fn split(self) -> (String, String, Option<SwapExchange>) {
        let (give, get) = (Some(self.give), Some(self.get));
        (self.key.into_name(), self.with, Some(SwapExchange { give, get }))
    }
}

fn money(text: &str) -> Result<SwapAmount, String> {
    let wrong = "expected ASSET=AMOUNT or CHANNEL/ASSET=AMOUNT, such as eur=250";
    let (name, amount) = text.rsplit_once('=').ok_or(wrong)?;
    let (channel, asset) = name.split_once('/').unwrap_or(("", name));
    Ok(SwapAmount {
        channel: channel.to_owned(),
        asset: asset.to_owned(),
        amount: arguments::amount(amount)?,
    })
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Args {
    async fn connect(&self, agent: &AgentArgs) -> Result<Channel, Failure> {
        let (limit, may_repeat) = match &self.action {
            Action::List { .. } => return agent.transport().await,
            Action::Close { limit, .. } => return limit.get().bound(agent.urgent_transport()).await,
            Action::Open { key, limit, .. } => (*limit, key.may_repeat()?),
            Action::Offer { terms, limit, .. } => (limit.get(), terms.key.may_repeat()?),
            Action::Accept { terms, limit } => (*limit, terms.key.may_repeat()?),
            Action::Withdraw { limit, .. } => (limit.get(), false),
            Action::Finish { limit, .. } => (*limit, false),
        };
        keys::connect(limit.bound(agent.transport()), may_repeat).await
    }

    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let api = &SwapsClient::new(self.connect(agent).await?);
        let mut caller = api.clone();
        match self.action {
            Action::Open {
                partner,
                own,
                theirs,
                window,
                key,
                limit,
            } => {
                let key = key.into_name();
                let opening = caller.open_swap_channel(OpenSwapChannelRequest {
                    partner: partner.clone(),
                    own,
                    theirs,
                    window_ms: millis(window),
                    key: key.clone(),
                });
                let response = wait_keyed(api, &partner, limit, opening, &key).await?;
                Receipts::read(&response).print_id(&response.get_ref().id)
            }
            Action::Offer {
                terms,
                valid_for,
                limit,
            } => Box::pin(offer(api, terms, valid_for, limit.get())).await,
            Action::Accept { terms, limit } => Box::pin(accept(api, terms, limit)).await,
            Action::Withdraw { with, limit } => {
                let id = limit.get().bound(find(api, &with)).await?;
                let withdrawing = caller.withdraw_offer(SwapChannelRequest { id: id.clone() });
                let next = "the partner may still accept the offer; check with ordain-agent swap list";
                wait(api, &id, limit.get(), withdrawing, next).await?;
                output::result("withdrawn", &json!({"id": id}))
            }
            Action::List { json: false } => table(&list(api).await?),
            Action::List { json: true } => {
                let channels: Vec<_> = list(api).await?.iter().map(to_json).collect();
                output::json(&json!({ "swap_channels": channels }))
            }
            Action::Finish { with, limit } => {
                let id = limit.bound(find(api, &with)).await?;
                let finishing = caller.finish_swap_channel(SwapChannelRequest { id: id.clone() });
                let next = "both parties will be paid as soon as the partner agrees; to close the swap channel \
                     unilaterally, run ordain-agent swap close";
                let response = wait(api, &id, limit, finishing, next).await?;
                Receipts::read(&response).print(
                    "finished; funds were paid out on both channels",
                    json!({"id": id}),
                )
            }
            Action::Close { with, limit } => {
                let id = limit.get().bound(find(api, &with)).await?;
                let closing = caller.close_swap_channel(SwapChannelRequest { id: id.clone() });
                let next = "the swap channel may still close; check with ordain-agent swap list";
                wait(api, &id, limit.get(), closing, next).await?;
                Receipts::default().print(
                    "closing; keep the agent running, and run ordain-agent swap list to see when the payout is due",
                    json!({"id": id}),
                )
            }
        }
    }
}

async fn offer(api: &Api, terms: Terms, valid_for: Duration, limit: Limit) -> Result<(), Failure> {
    let (key, with, exchange) = terms.split();
    let id = limit.bound(find(api, &with)).await.ok();
    let valid_for_ms = millis(valid_for);
    let request = OfferExchangeRequest {
        id: with.clone(),
        exchange,
        valid_for_ms,
        key: key.clone(),
    };
    Box::pin(wait_keyed(
        api,
        &with,
        limit,
        api.clone().offer_exchange(request),
        &key,
    ))
    .await?;
    output::result(
        format_args!("offered for {}", format::duration(valid_for_ms)),
        &json!({"id": id, "valid_for_ms": valid_for_ms}),
    )
    .map_err(outcome::undecided)
}

async fn accept(api: &Api, terms: Terms, limit: Limit) -> Result<(), Failure> {
    let (key, with, exchange) = terms.split();
    let id = limit.bound(find(api, &with)).await.ok();
    let request = AcceptExchangeRequest {
        id: with.clone(),
        exchange,
        key: key.clone(),
    };
    let response = Box::pin(wait_keyed(
        api,
        &with,
        limit,
        api.clone().accept_exchange(request),
        &key,
    ))
    .await?;
    let version = response.into_inner().version;
    Receipts::default().print(
        &format!("exchanged; state {version}"),
        json!({"id": id, "version": version}),
    )
}

/// Like [`wait`], for a call with a key.
async fn wait_keyed<T>(
    api: &Api,
    with: &str,
    limit: Limit,
    call: impl Future<Output = Result<T, Status>>,
    key: &str,
) -> Result<T, Failure> {
    let hint = keys::undecided_hint(key);
    let explain = async { Ok(limit.timed_out(&delay_reason(list(api).await?, with)).hint(&hint)) };
    let call = async {
        tokio::select! {
            biased;
            response = call => response.map_err(|status| keys::failure(status, key)),
            interrupted = outcome::interruption() => Err(interrupted.hint(&hint)),
        }
    };
    limit.call(call, explain, &hint).await
}

/// Waits for a call on the swap channel named by `with`. `next` is the hint to show on timeout.
async fn wait<T>(
    api: &Api,
    with: &str,
    limit: Limit,
    call: impl Future<Output = Result<Response<T>, Status>>,
    next: &str,
) -> Result<Response<T>, Failure> {
    limit.check_before_call()?;
    let explain = async { Ok(limit.timed_out(&delay_reason(list(api).await?, with)).hint(next)) };
    let (call, check_hint) = (outcome::call(call, "swap list"), outcome::check_with("swap list"));
    limit.call(call, explain, &check_hint).await
}

fn delay_reason(mut channels: Vec<SwapChannel>, with: &str) -> String {
    channels.retain(|channel| !channel.trouble.is_empty());
    lookup::find(channels, with, &[]).map_or_else(
        |_| "the agent is waiting for confirmation from the ordering channels".to_owned(),
        |channel| channel.trouble,
    )
}

async fn list(api: &Api) -> Result<Vec<SwapChannel>, Failure> {
    let response = api.clone().list_swap_channels(ListSwapChannelsRequest {}).await?;
    Ok(response.into_inner().swap_channels)
}

/// Returns the id of the swap channel with this id, id prefix or partner.
async fn find(api: &Api, name: &str) -> Result<String, Failure> {
    let request = lookup::list_request(ListSwapChannelsRequest {}, name);
    let response = api.clone().list_swap_channels(request).await?;
    let reserved = lookup::reserved_names(&response);
    Ok(lookup::find(response.into_inner().swap_channels, name, &reserved)?.id)
}

fn table(channels: &[SwapChannel]) -> Result<(), Failure> {
    if channels.is_empty() {
        return output::line("no swap channels");
    }
    let rows = channels.iter().flat_map(|channel| {
        channel.balances.iter().map(move |balance| {
            let stage = match balance.paid_in_ms {
                None => channel.stage.clone(),
                Some(0) => "paid out".to_owned(),
                Some(millis) => format!("paid in {}", format::duration(millis)),
            };
            [
                format::short(&channel.id).to_owned(),
                channel.partner_name.clone(),
                stage,
                format!("{}/{}", balance.channel, balance.asset),
                balance.own.to_string(),
                balance.theirs.to_string(),
            ]
        })
    });
    let head = ["id", "partner", "stage", "asset", "own", "theirs"];
    output::table(head, &rows.collect::<Vec<_>>())?;
    for channel in channels {
        let offered = |who: &str, offer: &SwapExchange| format!("{who}: {}", flags(offer));
        let notes = [
            channel
                .own_offer
                .as_ref()
                .map(|offer| offered("this member offers", offer)),
            channel
                .partners_offer
                .as_ref()
                .map(|offer| offered("to accept the partner's offer", offer)),
            Some(channel.trouble.clone()).filter(|problem| !problem.is_empty()),
        ];
        for note in notes.iter().flatten() {
            output::line(format_args!("{}: {note}", format::short(&channel.id)))?;
        }
    }
    Ok(())
}

/// Formats an exchange as the flags of `swap offer` and `swap accept`.
fn flags(exchange: &SwapExchange) -> String {
    let [give, get] = [&exchange.give, &exchange.get].map(|money| {
        let money = money.clone().unwrap_or_default();
        format!("{}/{}={}", money.channel, money.asset, money.amount)
    });
    format!("--give {give} --get {get}")
}

fn to_json(channel: &SwapChannel) -> Value {
    let money =
        |money: &SwapAmount| json!({"channel": money.channel, "asset": money.asset, "amount": money.amount});
    let offer = |offer: &SwapExchange| json!({"give": offer.give.as_ref().map(money), "get": offer.get.as_ref().map(money)});
    let balances = channel.balances.iter().map(|balance| {
        json!({
            "channel": balance.channel,
            "asset": balance.asset,
            "own": balance.own,
            "theirs": balance.theirs,
            "paid_in_ms": balance.paid_in_ms,
        })
    });
    json!({
        "id": channel.id,
        "partner": channel.partner,
        "partner_name": channel.partner_name,
        "stage": channel.stage,
        "version": channel.version,
        "balances": balances.collect::<Vec<_>>(),
        "own_offer": channel.own_offer.as_ref().map(offer),
        "partners_offer": channel.partners_offer.as_ref().map(offer),
        "trouble": channel.trouble,
    })
}
