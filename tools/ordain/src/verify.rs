//! `ordain verify`

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hex::FromHex as _;
use protos::block::{Hash, is_config_block};
use protos::{BlockNumber, SealedBlock};
use sdk::proof::{self, ProofError, Proven, Signer};
use serde_json::{Value, json};

use super::{Failure, files, output};

const GENESIS_HINT: &str = "pass the channel's genesis block to --genesis, or the 64 digits of its header hash, \
                            which is not the SHA-256 of the file";
const CONFIG_HINT: &str =
    "pass a config block, or the 64 digits of its header hash, which is not the SHA-256 of the file";

/// Verify a proof offline, without an identity or a connection file.
///
/// Get the genesis block or its hash from a source that you trust, not from the sender of the proof. To rule out keys
/// that the channel has revoked or replaced, also get the current config's hash from that source and pass it to
/// --config-hash. The key of a removed Raft node stays valid until its certificate is revoked.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain verify order.proof --genesis mychannel.block
  ordain verify order.proof --trusted-config config.block --require-bft
  ordain verify order.proof --genesis $HASH --json | jq -r .payload_base64 \\
      | base64 -d

Exit status: 0 if the proof is valid and meets the requirements; 1 if it does not.")]
pub(super) struct Args {
    /// The proof.
    file: PathBuf,
    /// The channel's genesis block, or its header hash in hexadecimal.
    #[arg(long, value_name = "FILE|HASH", required_unless_present = "trusted_config")]
    genesis: Option<PathBuf>,
    /// Start from this later config block or header hash instead. The proof must contain that config.
    #[arg(long, value_name = "FILE|HASH", conflicts_with = "genesis")]
    trusted_config: Option<PathBuf>,
    /// Reject the proof unless it ends at this config block or header hash.
    #[arg(long, value_name = "FILE|HASH")]
    config_hash: Option<PathBuf>,
    /// Reject the proof if one orderer's key is enough to make it.
    #[arg(long)]
    require_bft: bool,
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        let content = files::read(&self.file)?;
        let trusted = match (&self.genesis, &self.trusted_config) {
            (Some(genesis), _) => genesis_hash(genesis)?,
            (None, Some(config)) => config_hash(config)?,
            (None, None) => return Err(Failure::usage("--genesis is missing")),
        };
        let required = self.config_hash.as_deref().map(config_hash).transpose()?;
        let mut proven = proof::verify(&content, &trusted);
        if self.require_bft {
            proven = proven.and_then(Proven::require_bft);
        }
        if let Some(required) = &required {
            proven = proven.and_then(|proven| proven.require_config(required));
        }
        let proven = proven.map_err(|error| files::explained(self.failure(&error), &content))?;
        warn_if_weak(&proven);
        output::result(text(&proven), &to_json(&proven))
    }

    fn failure(&self, error: &ProofError) -> Failure {
        let (reason, hint) = match error {
            ProofError::OtherGenesis if self.genesis.is_some() => (error.to_string(), GENESIS_HINT),
            ProofError::OtherGenesis => (
                "the proof does not contain the trusted config".to_owned(),
                "check --trusted-config, or ask for a proof that was made after that config",
            ),
            ProofError::OtherStart { .. } => (
                error.to_string(),
                "get that config block from a source that you trust and pass it to --trusted-config, or ask for a \
                 proof with an earlier --from-config",
            ),
            ProofError::NotBft => (
                error.to_string(),
                "ask for a new proof once the channel is BFT with at least four consenters",
            ),
            _ => (
                error.to_string(),
                "do not rely on this file; ask a member of the channel to run `ordain proof` again",
            ),
        };
        Failure::new(escaped(&format!(
            "cannot verify {}: {reason}",
            self.file.display()
        )))
        .hint(hint)
    }
}

pub(super) fn warn_if_weak(proven: &Proven) {
    if proven.lacks_orderer_role {
        output::warn(&[
            "the organisations that vouch for the proof do not define the orderer OU, so any of their users could \
             have made it"
                .to_owned(),
        ]);
    }
}

pub(super) fn genesis_hash(argument: &Path) -> Result<Hash, Failure> {
    let is_genesis = |block: &SealedBlock| block.number() == BlockNumber::GENESIS;
    block_hash(argument, is_genesis, "genesis", GENESIS_HINT)
}

fn config_hash(argument: &Path) -> Result<Hash, Failure> {
    let is_config = |block: &SealedBlock| block.decode().is_ok_and(|block| is_config_block(&block));
    block_hash(argument, is_config, "config", CONFIG_HINT)
}

/// Reads a header hash, or a block file of the expected kind.
fn block_hash(
    argument: &Path,
    is_expected: impl Fn(&SealedBlock) -> bool,
    kind: &str,
    hint: &'static str,
) -> Result<Hash, Failure> {
    if let Ok(digits) = argument.to_string_lossy().parse::<transaction_index::IdPrefix>()
        && let Ok(hash) = Hash::from_hex(digits.to_string())
    {
        return Ok(hash);
    }
    let content = files::read(argument).map_err(|failure| failure.hint(hint))?;
    let failure = Failure::new(format!("{} is not a {kind} block", argument.display()));
    match SealedBlock::from_bytes(content.clone().into()) {
        Ok(block) if is_expected(&block) => Ok(*block.hash()),
        _ => Err(files::explained(failure.hint(hint), &content)),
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
    rows.extend(time(proven.time).map(|time| ("time", format!("{time}, according to the signer"))));
    rows.push(("ordered", ordered(proven)));
    rows.extend(
        proven
            .orderers
            .iter()
            .map(|orderer| ("vouched by", name(orderer))),
    );
    rows.push(("trust", trust(proven).to_owned()));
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

fn ordered(proven: &Proven) -> String {
    match time(proven.ordered_no_later_than) {
        Some(time) if proven.is_time_bft => {
            format!("no later than {time}, by the clocks of more BFT members than may be faulty")
        }
        Some(time) => format!("no later than {time}, by one orderer's clock"),
        None => "at an unknown time".to_owned(),
    }
}

fn trust(proven: &Proven) -> &'static str {
    if proven.orderers.is_empty() {
        "hashes link the block to the trusted config"
    } else if proven.is_bft {
        "BFT: more members vouch than may be faulty"
    } else if proven.lacks_orderer_role {
        "not BFT: the key of any member of an orderer organisation is enough to make a proof"
    } else {
        "not BFT: one orderer's key is enough to make a proof"
    }
}

/// Escapes invisible characters, with which a signer could imitate other lines of the output.
fn escaped(text: &str) -> String {
    text.escape_debug()
        .to_string()
        .replace("\\\"", "\"")
        .replace("\\'", "'")
}

fn time(time: Option<SystemTime>) -> Option<String> {
    Some(jiff::Timestamp::try_from(time?).ok()?.to_string())
}

fn to_json(proven: &Proven) -> Value {
    let signer = |signer: &Signer| json!({"msp_id": signer.msp_id, "subject": signer.subject});
    json!({
        "channel": proven.channel,
        "block": proven.block,
        "index": proven.index,
        "tx_id": proven.tx_id.to_string(),
        "signer": signer(&proven.signer),
        "time": time(proven.time),
        "ordered_no_later_than": time(proven.ordered_no_later_than),
        "time_bft": proven.is_time_bft,
        "payload": std::str::from_utf8(&proven.data).ok(),
        "payload_base64": STANDARD.encode(&proven.data),
        "orderers": proven.orderers.iter().map(signer).collect::<Vec<_>>(),
        "bft": proven.is_bft,
        "config_block": proven.config_block,
        "config_hash": hex::encode(proven.config_hash),
        "discloses_block": proven.discloses_block,
        "lacks_orderer_role": proven.lacks_orderer_role,
    })
}
