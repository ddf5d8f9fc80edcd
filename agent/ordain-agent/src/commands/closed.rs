//! `ordain-agent payment closed`

use cli::{Failure, output};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::AgentArgs;
use crate::api::ArbitratorClient;
use crate::api::v1::{ClosedChannel, ContractResult, ReadClosedChannelsRequest};
use crate::format::short;

/// Show closed payment channels, with the closing party, the final state and the payout status.
///
/// The agent keeps the 10,000 most recently closed payment channels.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent payment closed
  ordain-agent payment closed --json | jq 'select(.kind == \"breach\")'
  ordain-agent payment closed --first 120 --follow")]
pub(super) struct Args {
    /// Show only entries with this number or higher. A payment channel's entry gets a new number each time it changes.
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    first: u64,
    /// Print a JSON object for each payment channel.
    #[arg(long)]
    json: bool,
    /// Keep printing new and updated entries, one JSON object each, until interrupted with Ctrl-C.
    #[arg(short, long)]
    follow: bool,
}

impl Args {
    pub(super) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let request = ReadClosedChannelsRequest {
            channel: agent.channel(),
            first: self.first,
            follow: self.follow,
        };
        let mut api = ArbitratorClient::new(agent.transport().await?);
        let mut messages = api.read_closed_channels(request).await?.into_inner();
        let mut table = Vec::new();
        while let Some(closed) = messages.message().await? {
            if self.json || self.follow {
                output::json(&to_json(&closed))?;
            } else {
                table.extend(closed.contracts.iter().map(|contract| row(&closed, contract)));
            }
        }
        if self.json || self.follow {
            return Ok(());
        }
        if table.is_empty() {
            return output::line("no closed payment channels");
        }
        let head = [
            "id", "partner", "closed", "how", "state", "what", "asset", "amount", "outcome",
        ];
        output::table(head, &table)
    }
}

fn row(closed: &ClosedChannel, contract: &ContractResult) -> [String; 9] {
    let partner = match closed.partner_name.as_str() {
        "" => closed.partner.as_str(),
        name => name,
    };
    let date = Timestamp::from_second(closed.sent_at);
    [
        short(&closed.id).to_owned(),
        partner.to_owned(),
        date.map_or_default(|date| date.to_string()),
        closed.kind.clone(),
        state(closed),
        contract.what.clone(),
        contract.asset.clone(),
        contract.amount.to_string(),
        contract.outcome.replace('_', " "),
    ]
}

fn state(closed: &ClosedChannel) -> String {
    let (first, last, own) = (closed.first_version, closed.version, closed.own_version);
    let shown = if first == last {
        last.to_string()
    } else {
        format!("{first}, then {last}")
    };
    if own > last {
        return format!("{shown} (newest: {own})");
    }
    shown
}

fn to_json(closed: &ClosedChannel) -> Value {
    let contracts = closed.contracts.iter().map(|contract| {
        json!({
            "what": contract.what,
            "asset": contract.asset,
            "amount": contract.amount,
            "hash": contract.hash,
            "outcome": contract.outcome,
        })
    });
    json!({
        "number": closed.number,
        "id": closed.id,
        "partner": closed.partner,
        "partner_name": closed.partner_name,
        "kind": closed.kind,
        "is_requested": closed.is_requested,
        "version": closed.version,
        "first_version": closed.first_version,
        "own_version": closed.own_version,
        "block": closed.block,
        "sent_at": closed.sent_at,
        "is_resolved": closed.is_resolved,
        "contracts": contracts.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outdated_state_is_shown_with_the_newer_version() {
        let shown = |first_version, version| {
            state(&ClosedChannel {
                version,
                first_version,
                own_version: 9,
                ..ClosedChannel::default()
            })
        };
        assert_eq!(
            [shown(9, 9), shown(2, 9), shown(2, 2)],
            ["9", "2, then 9", "2 (newest: 9)"]
        );
    }
}
