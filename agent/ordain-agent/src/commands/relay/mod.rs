//! `ordain-agent relay`

mod gateway;
mod service;
mod status;

use clap::Subcommand;
use cli::{Failure, output};
use relayer::Piece;
use serde_json::json;

use super::receipts::Receipts;
use super::{AgentArgs, Relay, arguments};
use crate::api::v1::{OfferRequest, StakeRequest};

/// Sell a service to other members by use, or buy one from them.
///
/// An application opens sessions with suppliers, and its agent signs each request. Suppliers claim on the channel what they have
/// served, and are paid unless they cannot show it. The agent does all that by itself; what it serves is in its settings (`Relay`).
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
    /// Tell the other members that this one serves a service, and where.
    #[command(after_long_help = "Examples:
  ordain-agent relay offer weather https://relay.shop.example:9054
  ordain-agent relay offer model https://relay.shop.example:9054 --piece 64KB
  ordain-agent relay offer weather --end")]
    Offer {
        /// Name of the service.
        service: String,
        /// URL at which the gateways of others reach `Relay.ListenAddress` of this agent.
        #[arg(required_unless_present = "end")]
        url: Option<String>,
        /// Have long answers paid in pieces, each at the price of a request: so many bytes (64KB), or so long (10s).
        #[arg(long, conflicts_with = "end")]
        piece: Option<Piece>,
        /// Serve it no more, once the open sessions are over.
        #[arg(long, conflicts_with = "url")]
        end: bool,
    },
    /// Stake an amount: applications pay from it, and suppliers post it as collateral.
    ///
    /// A session reserves all that its application has staked and not reserved yet, in equal parts for its suppliers. What was not
    /// used is free again when the session is settled. A supplier needs the bond of each of its open sessions.
    #[command(after_long_help = "Example:
  ordain-agent relay stake eur 5000")]
    Stake {
        /// Name of the asset.
        asset: String,
        /// How much, in the asset's unit.
        #[arg(value_parser = arguments::amount)]
        amount: u64,
    },
    /// Withdraw a staked amount that no session has reserved.
    #[command(after_long_help = "Example:
  ordain-agent relay unstake eur 5000")]
    Unstake {
        /// Name of the asset.
        asset: String,
        /// How much, in the asset's unit.
        #[arg(value_parser = arguments::amount)]
        amount: u64,
    },
    Status(status::Args),
    Gateway(gateway::Args),
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let transport = agent.transport().await?;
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
            Action::Stake { asset, amount } => {
                let message = format!("staked {amount} {asset}");
                let result = json!({"asset": asset, "amount": amount});
                let request = StakeRequest {
                    channel,
                    asset,
                    amount,
                };
                Receipts::read(&api.stake(request).await?).print(&message, result)
            }
            Action::Unstake { asset, amount } => {
                let message = format!("took back {amount} {asset}");
                let result = json!({"asset": asset, "amount": amount});
                let request = StakeRequest {
                    channel,
                    asset,
                    amount,
                };
                let taken = api.unstake(request).await.map_err(Failure::from);
                let taken =
                    taken.map_err(|failure| failure.hint("ordain-agent relay status shows what is free"))?;
                Receipts::read(&taken).print(&message, result)
            }
            Action::Status(args) => args.run(&mut api, channel).await,
            Action::Gateway(args) => args.run(&mut api, channel).await,
        }
    }
}

/// An offer without a URL ends the service.
async fn offer(
    api: &mut Relay,
    channel: String,
    service: String,
    url: Option<String>,
) -> Result<(), Failure> {
    let message = match &url {
        Some(url) => format!("{service} is offered at {url}"),
        None => format!("{service} is not offered any more"),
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
            "ordain-agent relay service list shows the services of the channel, whose bond is staked first",
        )
    })?;
    output::result(message, &result)
}
