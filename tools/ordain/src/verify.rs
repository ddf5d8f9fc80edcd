//! `ordain verify`

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hex::FromHex as _;
use protos::block::Hash;
use protos::{BlockNumber, SealedBlock};
use sdk::proof::{self, ProofError, Proven, Signer};
use serde_json::{Value, json};

use super::{Failure, files, output};

const GENESIS_HINT: &str = "pass the channel's genesis block to --genesis, or the 64 digits of its header hash, \
                            which is not the SHA-256 of the file";

/// Verify a proof from `ordain proof`, without a network, an identity or a connection file.
///
/// Get the genesis block or its hash from a source that you trust, not from the sender of the proof. To rule out a
/// forgery with retired keys, also compare the printed config hash with that source.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain verify order.proof --genesis mychannel.block
  ordain verify order.proof --genesis $HASH --json | jq -r .payload_base64 | base64 -d

Exit status: 0 if the proof is valid; 1 if it is not.")]
pub(super) struct Args {
    /// The proof.
    file: PathBuf,
    /// The channel's genesis block, or its header hash in hexadecimal.
    #[arg(long, value_name = "FILE|HASH")]
    genesis: PathBuf,
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        let content = files::read(&self.file)?;
        let proven = proof::verify(&content, &genesis_hash(&self.genesis)?);
        let proven = proven.map_err(|error| {
            let message = format!("cannot verify {}: {error}", self.file.display());
            let failure = Failure::new(escaped(&message)).hint(match error {
                ProofError::OtherGenesis => GENESIS_HINT,
                _ => "do not rely on this file; ask a member of the channel to run `ordain proof` again",
            });
            files::explained(failure, &content)
        })?;
        output::result(text(&proven), &to_json(&proven))
    }
}

fn genesis_hash(argument: &Path) -> Result<Hash, Failure> {
    if let Ok(digits) = argument.to_string_lossy().parse::<transaction_index::IdPrefix>()
        && let Ok(hash) = Hash::from_hex(digits.to_string())
    {
        return Ok(hash);
    }
    let content = files::read(argument).map_err(|failure| failure.hint(GENESIS_HINT))?;
    let failure = Failure::new(format!("{} is not a genesis block", argument.display()));
    match SealedBlock::from_bytes(content.clone().into()) {
        Ok(block) if block.number() == BlockNumber::GENESIS => Ok(*block.hash()),
        _ => Err(files::explained(failure.hint(GENESIS_HINT), &content)),
    }
}

fn text(proven: &Proven) -> String {
    let name = |signer: &Signer| {
        format!(
            "{} ({})",
            signer.msp_id,
            signer.subject.as_deref().unwrap_or("anonymous")
        )
    };
    let mut rows = vec![
        ("channel", proven.channel.clone()),
        (
            "position",
            format!("block {}, envelope {}", proven.block, proven.index),
        ),
        ("transaction", proven.tx_id.to_string()),
        ("signer", name(&proven.signer)),
    ];
    rows.extend(time(proven).map(|time| ("time", format!("{time}, according to the signer"))));
    rows.extend(
        proven
            .orderers
            .iter()
            .map(|orderer| ("vouched by", name(orderer))),
    );
    let trust = if proven.is_bft {
        "BFT: more members vouch than may be faulty"
    } else {
        "not BFT: one orderer's key is enough to make a proof"
    };
    rows.push(("trust", trust.to_owned()));
    rows.push((
        "config",
        format!(
            "block {}, hash {}",
            proven.config_block,
            hex::encode(proven.config_hash)
        ),
    ));
    if proven.discloses_block {
        rows.push((
            "discloses",
            "the whole block, with its other transactions".to_owned(),
        ));
    }
    rows.push(match std::str::from_utf8(&proven.data) {
        Ok(text) => ("payload", text.to_owned()),
        Err(_) => ("payload (base64)", STANDARD.encode(&proven.data)),
    });
    let lines: Vec<_> = rows
        .iter()
        .map(|(name, value)| format!("  {name:11}  {}", escaped(value)))
        .collect();
    format!("the proof is valid\n{}", lines.join("\n"))
}

/// Escapes invisible characters, with which a signer could imitate other lines of the output.
fn escaped(text: &str) -> String {
    text.escape_debug()
        .to_string()
        .replace("\\\"", "\"")
        .replace("\\'", "'")
}

fn time(proven: &Proven) -> Option<String> {
    Some(jiff::Timestamp::try_from(proven.time?).ok()?.to_string())
}

fn to_json(proven: &Proven) -> Value {
    let signer = |signer: &Signer| json!({"msp_id": signer.msp_id, "subject": signer.subject});
    json!({
        "channel": proven.channel,
        "block": proven.block,
        "index": proven.index,
        "tx_id": proven.tx_id.to_string(),
        "signer": signer(&proven.signer),
        "time": time(proven),
        "payload": std::str::from_utf8(&proven.data).ok(),
        "payload_base64": STANDARD.encode(&proven.data),
        "orderers": proven.orderers.iter().map(signer).collect::<Vec<_>>(),
        "bft": proven.is_bft,
        "config_block": proven.config_block,
        "config_hash": hex::encode(proven.config_hash),
        "discloses_block": proven.discloses_block,
    })
}
