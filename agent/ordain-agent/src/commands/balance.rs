//! `ordain-agent balance`

use std::collections::BTreeMap;

use cli::{Failure, output};
use serde_json::json;

use super::{AgentArgs, payment_channels};
use crate::api::v1::{Balance, ListBalancesRequest, PaymentChannel};

/// Show the balances of an account.
///
/// Funds in payment channels are not included; see `ordain-agent payment list`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent balance
  ordain-agent balance \\
      8a88e3dd7409f195fd52db2d3cba5d72ca6709bf1d94121bf3748801b40f6f5c
  ordain-agent balance --json | jq .balances.eur")]
pub(crate) struct Args {
    /// Account to show, or a partner's name [default: the agent's own].
    account: Option<String>,
    /// Print a JSON object.
    #[arg(long)]
    json: bool,
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let is_own = self.account.is_none();
        let request = ListBalancesRequest {
            channel: agent.channel(),
            account: self.account.unwrap_or_default(),
        };
        let mut api = agent.connect().await?;
        let response = api.list_balances(request).await?;
        let balances = response.into_inner().balances;
        if self.json {
            let by_asset = balances
                .into_iter()
                .map(|balance| (balance.asset, json!(balance.amount)));
            let by_asset: serde_json::Map<_, _> = by_asset.collect();
            return output::json(&json!({"balances": by_asset}));
        }
        table(balances)?;
        if is_own {
            let channels = payment_channels::list(&mut api, &agent.channel()).await;
            for (asset, amount) in own_funds(&channels.unwrap_or_default()) {
                cli::note!(
                    "not included: {amount} {asset} in payment channels; see ordain-agent payment list"
                );
            }
        }
        Ok(())
    }
}

fn table(balances: Vec<Balance>) -> Result<(), Failure> {
    if balances.is_empty() {
        return output::line("nothing");
    }
    let rows = balances
        .into_iter()
        .map(|balance| [balance.asset, balance.amount.to_string()]);
    output::table(["asset", "amount"], &rows.collect::<Vec<_>>())
}

/// Sums this member's balances in payment channels and their sub-channels, by asset.
fn own_funds(channels: &[PaymentChannel]) -> BTreeMap<&str, u128> {
    let mut sums = BTreeMap::new();
    for channel in channels {
        let in_subs = channel.sub_channels.iter().flat_map(|sub| &sub.balances);
        for balance in channel
            .balances
            .iter()
            .chain(in_subs)
            .filter(|balance| balance.own > 0)
        {
            *sums.entry(balance.asset.as_str()).or_default() += u128::from(balance.own);
        }
    }
    sums
}
