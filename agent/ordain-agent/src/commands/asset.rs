//! `ordain-agent asset`

use clap::Subcommand;
use cli::{Failure, output};
use serde_json::json;

use super::keys::{self, KeyArg};
use super::orders::Recipient;
use super::receipts::{Paid, Receipts};
use super::waiting::OptionalLimit;
use super::{Agent, AgentArgs, arguments, orders};
use crate::api::v1::run_once_request::Operation;
use crate::api::v1::{ChannelRequest, IssueRequest, RedeemRequest, TransferRequest};

/// List, issue, transfer and redeem the channel's assets.
///
/// Amounts are whole numbers in the asset's unit: for an asset with the unit `EUR 0.01`, 500 means 5 euros. Each
/// command waits until its transaction is included in a block, and prints the transaction id and the block number.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent asset list
  ordain-agent asset transfer eur 500 \\
      --to 8a88e3dd7409f195fd52db2d3cba5d72ca6709bf1d94121bf3748801b40f6f5c")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the assets, with their units and the amounts in circulation.
    #[command(after_long_help = "Examples:
  ordain-agent asset list
  ordain-agent asset list --json | jq -r '.assets[].name'")]
    List {
        /// Print a JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Issue an amount of an asset (issuer only).
    #[command(after_long_help = "Examples:
  ordain-agent asset issue eur 100000  # to the agent's own account
  ordain-agent asset issue eur 100000 --to ACCOUNT")]
    Issue {
        /// Name of the asset.
        asset: String,
        /// Amount, in the asset's unit.
        #[arg(value_parser = arguments::amount)]
        amount: u64,
        /// Recipient: an account, or the name of a partner [default: the agent's own account].
        #[arg(long, value_name = "ACCOUNT")]
        to: Option<String>,
        /// Accept an account that has no checksum and has not appeared on the channel yet.
        #[arg(long)]
        new_account: bool,
        #[command(flatten)]
        key: KeyArg,
        #[command(flatten)]
        limit: OptionalLimit,
    },
    /// Transfer funds to another account.
    ///
    /// Ctrl-C cancels the transfer if it has not left the agent. `ordain-agent statement` lists pending transfers.
    #[command(after_long_help = "Examples:
  # to a partner listed in Channel.Partners
  ordain-agent asset transfer eur 500 --to shop --note 'invoice 17'
  # safe to repeat
  ordain-agent asset transfer eur 500 --to ACCOUNT --key invoice-17")]
    Transfer {
        /// Name of the asset.
        asset: String,
        /// Amount, in the asset's unit.
        #[arg(value_parser = arguments::amount)]
        amount: u64,
        /// Recipient: an account, or the name of a partner.
        #[arg(long, value_name = "ACCOUNT")]
        to: String,
        /// Note to attach to the transfer (at most 64 bytes, visible to all members).
        #[arg(long, value_name = "TEXT", default_value = "")]
        note: String,
        /// Accept an account that has no checksum and has not appeared on the channel yet.
        #[arg(long)]
        new_account: bool,
        #[command(flatten)]
        key: KeyArg,
        #[command(flatten)]
        limit: OptionalLimit,
    },
    /// Redeem an amount with the issuer, who pays it out off-chain.
    #[command(after_long_help = "Example:
  ordain-agent asset redeem eur 500 --to 'DE02 1203 0000 0000 2020 51'")]
    Redeem {
        /// Name of the asset.
        asset: String,
        /// Amount, in the asset's unit.
        #[arg(value_parser = arguments::amount)]
        amount: u64,
        /// Payout destination (at most 64 bytes, visible to all members).
        #[arg(long, value_name = "WHERE")]
        to: String,
        #[command(flatten)]
        key: KeyArg,
        #[command(flatten)]
        limit: OptionalLimit,
    },
}

impl Args {
    async fn connect(&self, agent: &AgentArgs) -> Result<Agent, Failure> {
        match &self.action {
            Action::List { .. } => agent.connect().await,
            Action::Issue { key, limit, .. }
            | Action::Transfer { key, limit, .. }
            | Action::Redeem { key, limit, .. } => {
                keys::connect(limit.get().bound(agent.connect()), key.may_repeat()?).await
            }
        }
    }

    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let (mut api, channel) = (self.connect(agent).await?, agent.channel());
        let (order, key, limit, verb, paid) = match self.action {
            Action::List { json } => {
                let reply = api.list_assets(ChannelRequest { channel }).await?;
                return list(reply.into_inner().assets, json);
            }
            Action::Issue {
                asset,
                amount,
                to,
                new_account,
                key,
                limit,
            } => {
                let paid = Paid::new(amount, &asset, to.as_deref().unwrap_or_default());
                let to = to.map(|to| Recipient::read(&to, new_account)).transpose()?;
                let request = IssueRequest {
                    channel: channel.clone(),
                    known_only: to.as_ref().is_some_and(|to| to.known_only),
                    account: to.map_or_default(|to| to.name),
                    asset,
                    amount,
                };
                (Operation::Issue(request), key, limit, "issued", paid)
            }
            Action::Transfer {
                asset,
                amount,
                to,
                note,
                new_account,
                key,
                limit,
            } => {
                let paid = Paid::new(amount, &asset, &to);
                let to = Recipient::read(&to, new_account)?;
                let request = TransferRequest {
                    channel: channel.clone(),
                    asset,
                    to: to.name,
                    amount,
                    note,
                    known_only: to.known_only,
                };
                (Operation::Transfer(request), key, limit, "transferred", paid)
            }
            Action::Redeem {
                asset,
                amount,
                to,
                key,
                limit,
            } => {
                let paid = Paid::new(amount, &asset, &to);
                let request = RedeemRequest {
                    channel: channel.clone(),
                    asset,
                    amount,
                    to,
                };
                (Operation::Redeem(request), key, limit, "redeemed", paid)
            }
        };
        let response = orders::send(&api, &channel, order, &key.into_name(), limit.get()).await?;
        let paid = Paid::read(&response).unwrap_or(paid);
        Receipts::read(&response).print(&format!("{verb} {paid}"), paid.add_to(json!({})))
    }
}

fn list(assets: Vec<crate::api::v1::Asset>, json: bool) -> Result<(), Failure> {
    if json {
        let assets = assets.iter().map(|asset| {
            json!({"name": asset.name, "unit": asset.unit, "issuer": asset.issuer, "limit": asset.limit, "total": asset.total})
        });
        return output::json(&json!({"assets": assets.collect::<Vec<_>>()}));
    }
    if assets.is_empty() {
        return output::line("the channel has no assets; add them with ordain-agent setup make");
    }
    let rows = assets.into_iter().map(|asset| {
        let limit = asset.limit.to_string();
        [
            asset.name,
            asset.unit,
            asset.issuer,
            limit,
            asset.total.to_string(),
        ]
    });
    output::table(
        ["asset", "unit", "issuer", "limit", "in circulation"],
        &rows.collect::<Vec<_>>(),
    )
}
