//! `ordain-agent balance`

use cli::{Failure, output};
use serde_json::json;

use super::AgentArgs;
use crate::api::v1::ListBalancesRequest;

/// Show the balances of an account.
///
/// Funds in payment channels are not included; see `ordain-agent payment list`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent balance
  ordain-agent balance 8a88e3dd7409f195fd52db2d3cba5d72ca6709bf1d94121bf3748801b40f6f5c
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
        let request = ListBalancesRequest {
            channel: agent.channel(),
            account: self.account.unwrap_or_default(),
        };
        let response = agent.connect().await?.list_balances(request).await?;
        let balances = response.into_inner().balances;
        if self.json {
            let by_asset = balances
                .into_iter()
                .map(|balance| (balance.asset, json!(balance.amount)));
            let by_asset: serde_json::Map<_, _> = by_asset.collect();
            return output::json(&json!({"balances": by_asset}));
        }
        if balances.is_empty() {
            return output::line("nothing");
        }
        let rows = balances
            .into_iter()
            .map(|balance| [balance.asset, balance.amount.to_string()]);
        output::table(["asset", "amount"], &rows.collect::<Vec<_>>())
    }
}
