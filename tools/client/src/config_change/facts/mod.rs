//! Represents a config value as labelled strings, so that two values can be compared.
//!
//! A value's key determines its message type (`docs/spec/rules.md` §5). An unknown or undecodable value is shown as a
//! single entry with its length and fingerprint.

mod consensus;
pub(super) mod msp;

use std::collections::BTreeMap;
use std::fmt::Display;

use bytes::Bytes;
use configtx::keys;
use prost::{Message as _, Name};
use protos::wire::common::{
    BlockDataHashingStructure, Capabilities, ConfigPolicy, Consortium, HashingAlgorithm, OrdererAddresses,
    Policy,
};
use protos::wire::orderer::{BatchSize, BatchTimeout, ChannelRestrictions};
use protos::wire::protos::{AcLs, AnchorPeers};
use sha2::{Digest as _, Sha256};

use super::policy_text;

/// Entries with equal texts count as unchanged, so it must be infeasible to imitate a fingerprint.
const FINGERPRINT_BYTES: usize = 16;
pub(super) const UNKNOWN_FIELDS: &str = "unknown or redundant fields";

/// One part of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fact {
    /// Label, unique within the value.
    pub label: String,
    /// Text; empty if the label alone is sufficient.
    pub text: String,
}

impl Fact {
    fn new(label: impl AsRef<str>, text: impl Display) -> Self {
        Self {
            label: plain(label.as_ref()),
            text: plain(&text.to_string()),
        }
    }

    fn present(label: impl AsRef<str>) -> Self {
        Self::new(label, "")
    }
}

/// Splits the value at `path` into labelled parts.
pub fn value(path: &str, bytes: &Bytes) -> Vec<Fact> {
    let key = path.rsplit('/').next().unwrap_or_default();
    let mut facts = decode(key, bytes).unwrap_or_else(|| vec![Fact::new("content", fingerprint(bytes))]);
    let mut counts = BTreeMap::<String, usize>::new();
    for fact in &mut facts {
        // A numbered label may itself be taken.
        loop {
            let count = counts.entry(fact.label.clone()).or_default();
            *count += 1;
            if *count == 1 {
                break;
            }
            fact.label = format!("{} (entry {count})", fact.label);
        }
    }
    facts
}

/// Describes a policy's rule.
pub fn policy(policy: &ConfigPolicy) -> Vec<Fact> {
    let rule = policy.policy.as_ref().map(policy_text::policy);
    vec![Fact::new("rule", rule.unwrap_or_else(|| "none".to_owned()))]
}

fn decode(key: &str, bytes: &Bytes) -> Option<Vec<Fact>> {
    match key {
        keys::BATCH_SIZE => describe(bytes, batch_size),
        keys::BATCH_TIMEOUT => describe(bytes, |value: BatchTimeout| {
            vec![Fact::new("timeout", value.timeout)]
        }),
        keys::CAPABILITIES => capabilities(bytes),
        keys::ORDERER_ADDRESSES | keys::ENDPOINTS => {
            describe(bytes, |value: OrdererAddresses| present(value.addresses))
        }
        keys::ANCHOR_PEERS => describe(bytes, |value: AnchorPeers| {
            present(
                value
                    .anchor_peers
                    .iter()
                    .map(|peer| format!("{}:{}", peer.host, peer.port)),
            )
        }),
        keys::ACLS => describe(bytes, acls),
        keys::CONSENSUS_TYPE => describe(bytes, |value| consensus::consensus_type(&value)),
        keys::ORDERERS => describe(bytes, |value| consensus::orderers(&value)),
        keys::MSP => describe(bytes, |value| msp::msp(&value)),
        keys::HASHING_ALGORITHM => describe(bytes, |value: HashingAlgorithm| {
            vec![Fact::new("name", value.name)]
        }),
        keys::BLOCK_DATA_HASHING_STRUCTURE => describe(bytes, |value: BlockDataHashingStructure| {
            vec![Fact::new("width", value.width)]
        }),
        keys::CONSORTIUM => describe(bytes, |value: Consortium| vec![Fact::new("name", value.name)]),
        keys::CHANNEL_CREATION_POLICY => describe(bytes, |value: Policy| {
            vec![Fact::new("rule", policy_text::policy(&value))]
        }),
        keys::CHANNEL_RESTRICTIONS => describe(bytes, |value: ChannelRestrictions| {
            vec![Fact::new("max_count", value.max_count)]
        }),
        _ => None,
    }
}

/// Decodes and describes a message, including the bytes that decoding drops.
fn describe<M: Name + Default>(bytes: &Bytes, facts: impl FnOnce(M) -> Vec<Fact>) -> Option<Vec<Fact>> {
    let message = protos::decode::decode::<M>(bytes.clone()).ok()?;
    let dropped = unknown_fields(bytes, message.encoded_len());
    Some(facts(message).into_iter().chain(dropped).collect())
}

fn unknown_fields(bytes: &[u8], known_bytes: usize) -> Option<Fact> {
    (bytes.len() > known_bytes).then(|| Fact::new(UNKNOWN_FIELDS, format!("in {}", fingerprint(bytes))))
}

fn capabilities(bytes: &Bytes) -> Option<Vec<Fact>> {
    let value = protos::decode::decode::<Capabilities>(bytes.clone()).ok()?;
    // Go encodes the empty value of each map entry in two bytes, which prost omits.
    let dropped = unknown_fields(bytes, value.encoded_len() + 2 * value.capabilities.len());
    Some(
        value
            .capabilities
            .into_keys()
            .map(Fact::present)
            .chain(dropped)
            .collect(),
    )
}

fn present(names: impl IntoIterator<Item = String>) -> Vec<Fact> {
    names.into_iter().map(Fact::present).collect()
}

fn batch_size(value: BatchSize) -> Vec<Fact> {
    vec![
        Fact::new("max_message_count", value.max_message_count),
        Fact::new("absolute_max_bytes", bytes_text(value.absolute_max_bytes)),
        Fact::new("preferred_max_bytes", bytes_text(value.preferred_max_bytes)),
    ]
}

fn acls(value: AcLs) -> Vec<Fact> {
    let entries = value.acls.into_iter();
    entries
        .map(|(resource, guard)| Fact::new(resource, guard.policy_ref))
        .collect()
}

/// Formats a number of bytes, adding the value in KiB or MiB if it is an exact multiple of that unit.
fn bytes_text(bytes: u32) -> String {
    for (unit, name) in [(1 << 20, "MiB"), (1 << 10, "KiB")] {
        if bytes >= unit && bytes.is_multiple_of(unit) {
            return format!("{bytes} ({} {name})", bytes / unit);
        }
    }
    bytes.to_string()
}

/// Returns the length and SHA-256 prefix of a value that cannot be shown.
pub fn fingerprint(bytes: &[u8]) -> String {
    let hash = hex::encode(&Sha256::digest(bytes)[..FINGERPRINT_BYTES]);
    format!("{} bytes, SHA-256 {hash}...", bytes.len())
}

/// Replaces control characters, which could manipulate a terminal.
pub fn plain(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}
