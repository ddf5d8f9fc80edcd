//! `ordain-agent escrow`

use cli::{Failure, output};
use serde_json::json;

use super::AgentArgs;
use crate::api::v1::{BringSignatureRequest, Escrow, GetEscrowRequest, Voter};

/// Inspect an asset's escrow contract on Ethereum.
///
/// The contract pays out redemptions that two thirds of the voters have signed. When the voter set changes, the
/// previous voters sign the new voter list, and agents submit it to the contract.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent escrow show
  ordain-agent escrow show eth")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Show an asset's contract, and which voters still have to sign the latest voter list.
    ///
    /// Without an asset, print the channel tag, which is needed to deploy a new contract.
    #[command(after_long_help = "Examples:
  ordain-agent escrow show
  ordain-agent escrow show eth
  ordain-agent escrow show eth --json | jq -r '.lists[].missing[]'")]
    Show {
        /// Name of the asset.
        asset: Option<String>,
        /// Print a JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Submit a signature on the new voter list for a former voter whose organisation has left the channel.
    ///
    /// The voter uses its release key to sign the hash that `escrow show` prints. The hash is signed without a message
    /// prefix.
    #[command(after_long_help = "Example:
  ordain-agent escrow sign eth 2 \\
      \"$(cast wallet sign --no-hash --account release 0xHASH)\"")]
    Sign {
        /// Name of the asset.
        asset: String,
        /// Number of the voter list.
        list: u64,
        /// Signature: 0x followed by 130 hexadecimal digits.
        signature: String,
    },
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let (mut api, channel) = (agent.connect_to_votes().await?, agent.channel());
        match self.action {
            Action::Show { asset, json } => {
                let asset = asset.unwrap_or_default();
                let found = api.get_escrow(GetEscrowRequest { channel, asset }).await?;
                let found = found.into_inner();
                if json {
                    output::json(&to_json(&found))
                } else {
                    output::text(text(&found))
                }
            }
            Action::Sign {
                asset,
                list,
                signature,
            } => {
                let result = json!({"asset": asset, "list": list});
                let request = BringSignatureRequest {
                    channel,
                    asset,
                    list,
                    signature: parse_signature(&signature)?.into(),
                };
                api.bring_signature(request).await?;
                output::result("the signature is recorded on the channel", &result)
            }
        }
    }
}

/// Returns whether the remaining voters hold two thirds of the signing power for contracts on other chains.
pub(super) fn is_payable_without(voters: &[Voter], leaving: &[String]) -> bool {
    let signing = || {
        voters
            .iter()
            .filter(|voter| voter.power > 0 && !voter.release_key.is_empty())
    };
    let stays = |voter: &&Voter| voter.is_in_config && !leaving.contains(&voter.organisation);
    let total: u128 = signing().map(|voter| u128::from(voter.power)).sum();
    let left: u128 = signing().filter(stays).map(|voter| u128::from(voter.power)).sum();
    3 * left >= 2 * total
}

fn parse_signature(text: &str) -> Result<Vec<u8>, Failure> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    let signature = hex::decode(digits).ok().filter(|bytes| bytes.len() == 65);
    signature
        .ok_or_else(|| Failure::usage("invalid signature: expected 0x followed by 130 hexadecimal digits"))
}

fn hex_of(bytes: &[u8]) -> String {
    format!("0x{}", hex::encode(bytes))
}

fn to_json(escrow: &Escrow) -> serde_json::Value {
    let lists = escrow.lists.iter().map(|list| {
        json!({
            "number": list.number, "hash": hex_of(&list.digest), "signed": list.signed, "missing": list.missing,
        })
    });
    json!({
        "channel_tag": hex_of(&escrow.channel_tag),
        "chain": escrow.chain_id,
        "contract": hex_of(&escrow.contract),
        "lists": lists.collect::<Vec<_>>(),
    })
}

fn text(escrow: &Escrow) -> String {
    if escrow.contract.is_empty() {
        return format!("{}\n", hex_of(&escrow.channel_tag));
    }
    let channel = match &escrow.channel_tag[..] {
        [] => "none (the contract predates rules version 2)".to_owned(),
        tag => hex_of(tag),
    };
    let mut lines = vec![
        format!(
            "contract  {} on chain {}",
            hex_of(&escrow.contract),
            escrow.chain_id
        ),
        format!("channel   {channel}"),
    ];
    if escrow.lists.is_empty() {
        lines.push("voters    up to date, or the latest list is ready for agents to submit".to_owned());
    }
    for list in &escrow.lists {
        let missing = list.missing.join(", ");
        lines.push(format!(
            "voters    list {} needs signatures from {missing}",
            list.number
        ));
        lines.push(format!("          each signs {}", hex_of(&list.digest)));
    }
    lines.push(String::new());
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::v1::VoterList;

    #[test]
    fn missing_signers_and_hash_are_shown() {
        let escrow = Escrow {
            channel_tag: vec![1; 32].into(),
            chain_id: 5,
            contract: vec![7; 20].into(),
            lists: vec![VoterList {
                number: 2,
                digest: vec![9; 32].into(),
                signed: Vec::new(),
                missing: vec!["north".to_owned(), "south".to_owned()],
            }],
        };
        let shown = text(&escrow);
        assert!(
            shown.contains("list 2 needs signatures from north, south"),
            "{shown}"
        );
        assert!(shown.contains(&"09".repeat(32)), "{shown}");
        assert_eq!(to_json(&escrow)["lists"][0]["missing"][1], "south");
    }

    #[test]
    fn malformed_signature_is_rejected() {
        assert_eq!(
            parse_signature(&format!("0x{}", "ab".repeat(65))).unwrap(),
            [0xab; 65]
        );
        for text in ["", "0x12", &"zz".repeat(65)] {
            parse_signature(text).unwrap_err();
        }
    }
}
