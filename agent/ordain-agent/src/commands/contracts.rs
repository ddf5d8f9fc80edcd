//! `ordain-agent payment contracts`, and the contract details that `payment list` and `payment close` print.

use cli::{Failure, output};
use serde_json::{Value, json};

use super::Agent;
use super::receipts::Receipts;
use crate::api::v1::{ChannelRequest, Contract, PaymentChannel};
use crate::format::{duration, short};

/// Show open contracts: unsettled payments, and funds in closed payment channels.
///
/// The agent resolves each contract automatically, even after a restart.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent payment contracts
  ordain-agent payment contracts --json | jq '.contracts[] | select(.is_urgent)'")]
pub(crate) struct Args {
    /// Print a JSON object.
    #[arg(long)]
    json: bool,
}

impl Args {
    pub(crate) async fn run(self, api: &mut Agent, channel: &str) -> Result<(), Failure> {
        let contracts = fetch(api, channel).await?;
        if self.json {
            let contracts: Vec<_> = contracts.iter().map(to_json).collect();
            return output::json(&json!({"contracts": contracts}));
        }
        if contracts.is_empty() {
            return output::line("no open contracts");
        }
        let head = ["id", "partner", "what", "asset", "amount", "left", "next"];
        output::table(head, &contracts.iter().map(row).collect::<Vec<_>>())
    }
}

async fn fetch(api: &mut Agent, channel: &str) -> Result<Vec<Contract>, Failure> {
    let request = ChannelRequest {
        channel: channel.to_owned(),
    };
    let response = api.list_contracts(request).await?;
    Ok(response.into_inner().contracts)
}

fn row(contract: &Contract) -> [String; 7] {
    let id = short(&contract.id).to_owned();
    let (partner, what) = (contract.partner.clone(), contract.what.clone());
    let (asset, amount) = (contract.asset.clone(), contract.amount.to_string());
    let left = match contract.left_ms {
        0 => "-".to_owned(),
        left => duration(left),
    };
    [id, partner, what, asset, amount, left, contract.next.clone()]
}

fn to_json(contract: &Contract) -> Value {
    json!({
        "id": contract.id,
        "partner": contract.partner,
        "what": contract.what,
        "asset": contract.asset,
        "amount": contract.amount,
        "left_ms": contract.left_ms,
        "next": contract.next,
        "is_urgent": contract.is_urgent,
    })
}

/// Prints when a payment channel that was just closed will be paid out.
pub(super) async fn print_closed(
    api: &mut Agent,
    channel: &str,
    id: &str,
    receipts: &Receipts,
) -> Result<(), Failure> {
    let left_ms = longest(&fetch(api, channel).await?, id);
    let left = left_ms.map_or_else(String::new, |left| format!(" in {}", duration(left)));
    receipts.print(
        &format!("closed; funds will be paid out{left}; see ordain-agent payment contracts"),
        json!({"id": id, "left_ms": left_ms}),
    )
}

/// Appends information about open contracts to the stage shown for each payment channel.
pub(super) async fn add_to_stages(
    api: &mut Agent,
    channel: &str,
    payment_channels: &mut [PaymentChannel],
) -> Result<(), Failure> {
    let contracts = fetch(api, channel).await?;
    for payment_channel in payment_channels {
        payment_channel.stage = stage(payment_channel, &contracts);
    }
    Ok(())
}

fn stage(payment_channel: &PaymentChannel, contracts: &[Contract]) -> String {
    let PaymentChannel { id, stage, .. } = payment_channel;
    let open = contracts.iter().filter(|contract| contract.id == *id).count();
    match longest(contracts, id) {
        Some(left) if stage == "closing" => format!("{stage}, {} left", duration(left)),
        _ if stage == "open" && open > 0 => format!("{stage}, {open} in flight"),
        _ => stage.clone(),
    }
}

/// Returns the milliseconds until all contracts of a payment channel are settled.
fn longest(contracts: &[Contract], id: &str) -> Option<u64> {
    let own = contracts.iter().filter(|contract| contract.id == id);
    own.map(|contract| contract.left_ms)
        .max()
        .filter(|left| *left > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contract(id: &str, left_ms: u64) -> Contract {
        Contract {
            id: id.to_owned(),
            left_ms,
            ..Contract::default()
        }
    }

    #[test]
    fn stage_summarizes_open_contracts() {
        let contracts = [
            contract("ab", 60_000),
            contract("ab", 7_200_000),
            contract("cd", 0),
        ];
        let stage = |id: &str, stage: &str| {
            let payment_channel = PaymentChannel {
                id: id.to_owned(),
                stage: stage.to_owned(),
                ..PaymentChannel::default()
            };
            super::stage(&payment_channel, &contracts)
        };
        assert_eq!(stage("ab", "closing"), "closing, 2h left");
        assert_eq!(stage("cd", "closing"), "closing");
        assert_eq!(stage("ab", "open"), "open, 2 in flight");
        assert_eq!(stage("ef", "open"), "open");
    }
}
