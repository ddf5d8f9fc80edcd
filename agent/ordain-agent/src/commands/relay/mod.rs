//! `ordain-agent relay`

mod gateway;
mod service;
mod status;

use clap::Subcommand;
use cli::{Failure, output};
use relayer::Piece;
use serde_json::json;
use tonic::{Response, Status};

use super::keys::{self, KeyArg};
use super::receipts::Receipts;
use super::waiting::OptionalLimit;
use super::{Agent, AgentArgs, Relay, arguments, orders, outcome};
use crate::api::v1::{Done, OfferRequest, StakeRequest};

/// Sell a metered service to other members, or buy one from them.
///
/// An application opens sessions with suppliers, and its agent signs each request. Suppliers submit claims to the
/// channel for the requests they served, and are paid unless they fail to prove a claim. The agent handles all of this
/// automatically. The `Relay` settings define the services that the agent supplies.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent relay service list
  ordain-agent relay gateway weather --highest-price eur=3 --stake eur=5000
  ordain-agent relay status")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Service(service::Args),
    /// Announce that this member supplies a service at the given URL.
    #[command(after_long_help = "Examples:
  ordain-agent relay offer weather https://relay.shop.example:9054
  ordain-agent relay offer model https://relay.shop.example:9054 --piece 64KB
  ordain-agent relay offer weather --end")]
    Offer {
        /// Name of the service.
        service: String,
        /// URL at which other members' gateways reach this agent's `Relay.ListenAddress`.
        #[arg(required_unless_present = "end")]
        url: Option<String>,
        /// Charge for long responses in pieces, each at the price of one request. A piece is a size (64KB) or a
        /// duration (10s).
        #[arg(long, conflicts_with = "end")]
        piece: Option<Piece>,
        /// Stop supplying the service after the open sessions end.
        #[arg(long, conflicts_with = "url")]
        end: bool,
    },
    /// Stake funds. Applications pay for requests from their stake, and suppliers use theirs as collateral.
    ///
    /// A session reserves the application's entire unreserved stake, split equally among its suppliers. The unused part
    /// is released when the session is settled. A supplier needs one bond for each of its open sessions.
    #[command(after_long_help = "Example:
  ordain-agent relay stake eur 5000")]
    Stake(StakeArgs),
    /// Withdraw a staked amount that no session has reserved.
    #[command(after_long_help = "Example:
  ordain-agent relay unstake eur 5000")]
    Unstake(StakeArgs),
    Status(status::Args),
    Gateway(gateway::Args),
}

#[derive(Debug, clap::Args)]
struct StakeArgs {
    /// Name of the asset.
    asset: String,
    /// Amount, in the asset's unit.
    #[arg(value_parser = arguments::amount)]
    amount: u64,
    #[command(flatten)]
    key: KeyArg,
    #[command(flatten)]
    limit: OptionalLimit,
}

impl StakeArgs {
    async fn run(
        self,
        agent: Agent,
        channel: String,
        verb: &str,
        call: impl AsyncFnOnce(StakeRequest) -> Result<Response<Done>, Status>,
    ) -> Result<(), Failure> {
        let Self {
            asset,
            amount,
            key,
            limit,
        } = self;
        let key = key.into_name();
        let message = format!("{verb} {amount} {asset}");
        let result = json!({"asset": asset, "amount": amount});
        let calling = call(StakeRequest {
            channel: channel.clone(),
            asset,
            amount,
            key: key.clone(),
        });
        let response = orders::send_with_key(&agent, &channel, limit.get(), calling, &key).await?;
        Receipts::read(&response).print(&message, result)
    }
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let transport = match &self.action {
            Action::Stake(args) | Action::Unstake(args) => {
                keys::connect(args.limit.get().bound(agent.transport()), args.key.may_repeat()?).await?
            }
            _ => agent.transport().await?,
        };
        let (mut api, channel) = (Relay::new(transport.clone()), agent.channel());
        match self.action {
            Action::Service(args) => args.run(transport, channel).await,
            Action::Offer {
                service,
                url,
                piece,
                end,
            } => {
                let url = url.filter(|_| !end);
                let url = match piece {
                    Some(piece) => url.map(|url| piece.offer(&url)),
                    None => url,
                };
                offer(&mut api, channel, service, url).await
            }
            Action::Stake(args) => {
                let stake = async |request| api.stake(request).await;
                args.run(Agent::new(transport), channel, "staked", stake).await
            }
            Action::Unstake(args) => {
                let unstake = async |request| api.unstake(request).await;
                let result = args
                    .run(Agent::new(transport), channel, "unstaked", unstake)
                    .await;
                result.map_err(|failure| match failure.status() {
                    outcome::FAILED => {
                        failure.and_hint("ordain-agent relay status shows the unreserved stake")
                    }
                    _ => failure,
                })
            }
            Action::Status(args) => args.run(&mut api, channel).await,
            Action::Gateway(args) => args.run(&mut api, channel).await,
        }
    }
}

/// An offer without a URL withdraws the service.
async fn offer(
    api: &mut Relay,
    channel: String,
    service: String,
    url: Option<String>,
) -> Result<(), Failure> {
    let message = match &url {
        Some(url) => format!("{service} is offered at {url}"),
        None => format!("{service} is no longer offered"),
    };
    let result = json!({"service": service, "url": url});
    let request = OfferRequest {
        channel,
        service,
        address: url.unwrap_or_default(),
    };
    let offered = api.offer(request).await.map_err(Failure::from);
    offered.map_err(|failure| {
        failure.hint(
            "if the service is unknown or your stake does not cover its bond, run ordain-agent relay service list \
             to see the services and their bonds",
        )
    })?;
    output::result(message, &result)
}
