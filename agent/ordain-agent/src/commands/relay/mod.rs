//! `ordain-agent relay`

mod gateway;
mod service;
mod status;

use clap::Subcommand;
use cli::{Failure, output};
use relayer::Piece;
use serde_json::json;

use super::receipts::Receipts;
use super::waiting::OptionalLimit;
use super::{Agent, AgentArgs, Relay, arguments, orders, outcome};
use crate::api::v1::{OfferRequest, StakeRequest};

/// Sell a metered service to other members, or buy one from them.
///
/// An application opens sessions with suppliers, and its agent signs each request. Suppliers submit claims to the
/// channel for the requests they served, and are paid unless they fail to prove a claim. The agent handles all of this
/// automatically. The `Relay` settings define the services that the agent supplies.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent relay service list
  ordain-agent relay gateway weather --stake 5000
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
    Stake {
        /// Name of the asset.
        asset: String,
        /// Amount, in the asset's unit.
        #[arg(value_parser = arguments::amount)]
        amount: u64,
        #[command(flatten)]
        limit: OptionalLimit,
    },
    /// Withdraw a staked amount that no session has reserved.
    #[command(after_long_help = "Example:
  ordain-agent relay unstake eur 5000")]
    Unstake {
        /// Name of the asset.
        asset: String,
        /// Amount, in the asset's unit.
        #[arg(value_parser = arguments::amount)]
        amount: u64,
        #[command(flatten)]
        limit: OptionalLimit,
    },
    Status(status::Args),
    Gateway(gateway::Args),
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let transport = match self.action {
            Action::Stake { limit, .. } | Action::Unstake { limit, .. } => {
                limit.get().bound(agent.transport()).await?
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
            Action::Stake { asset, amount, limit } => {
                let message = format!("staked {amount} {asset}");
                let result = json!({"asset": asset, "amount": amount});
                let request = StakeRequest {
                    channel: channel.clone(),
                    asset,
                    amount,
                };
                let (agent, staking) = (Agent::new(transport), api.stake(request));
                let staked =
                    orders::send_without_key(&agent, &channel, limit.get(), staking, "statement").await?;
                Receipts::read(&staked).print(&message, result)
            }
            Action::Unstake { asset, amount, limit } => {
                let message = format!("unstaked {amount} {asset}");
                let result = json!({"asset": asset, "amount": amount});
                let request = StakeRequest {
                    channel: channel.clone(),
                    asset,
                    amount,
                };
                let (agent, unstaking) = (Agent::new(transport), api.unstake(request));
                let taken =
                    orders::send_without_key(&agent, &channel, limit.get(), unstaking, "statement").await;
                let taken = taken.map_err(|failure| match failure.status() {
                    outcome::FAILED if failure.next().is_none() => {
                        failure.hint("run ordain-agent relay status to see the unreserved stake")
                    }
                    _ => failure,
                })?;
                Receipts::read(&taken).print(&message, result)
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
