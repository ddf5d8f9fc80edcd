//! An envelope, its payload, and what a peer says of it.

use axum::http::StatusCode;
use bytes::Bytes;
use client::json;
use configtx::Bundle;
use protos::envelope::Opened;
use protos::wire::common::{Block, BlockMetadataIndex, HeaderType};
use sdk::deliver::DeliverService;
use serde::Serialize;
use serde_json::Value;
use transaction_index::EnvelopeHead;

use super::transaction::{self, FabricTransaction};
use super::{Check, Signer, name, readable, time};
use crate::app::App;
use crate::refusal::Refusal;

/// Larger payloads are not shown.
const SHOWN_BYTES_MAX: usize = 256 << 10;

/// An envelope in a list.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct EnvelopeLine {
    index: usize,
    bytes: usize,
    pub(crate) tx_id: Option<String>,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) msp_id: Option<String>,
    /// Subject of the sender's certificate.
    creator: Option<String>,
    time: Option<String>,
    chaincode: Option<String>,
    function: Option<String>,
    pub(crate) verdict: Verdict,
}

/// Validity of an envelope, which only peers decide. From an orderer all are `Ordered`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(crate) enum Verdict {
    Valid,
    Invalid { code: String },
    Ordered,
}

/// A peer's verdicts of a block's envelopes, a byte each.
pub(crate) struct Verdicts(Bytes);

impl Verdicts {
    /// Orderers do not judge, so what their blocks have in that place is not looked at.
    pub(crate) fn of(block: &Block, service: DeliverService) -> Self {
        let slots = block
            .metadata
            .as_ref()
            .filter(|_| service == DeliverService::Peer);
        let slot = slots.and_then(|slots| {
            slots
                .metadata
                .get(BlockMetadataIndex::TransactionsFilter as usize)
        });
        Self(slot.cloned().unwrap_or_default())
    }

    fn get(&self, index: usize) -> Verdict {
        match self.0.get(index) {
            None => Verdict::Ordered,
            Some(0) => Verdict::Valid,
            Some(code) => Verdict::Invalid {
                code: transaction::code_name(*code),
            },
        }
    }
}

impl EnvelopeLine {
    pub(crate) fn of(index: usize, entry: &Bytes, verdicts: &Verdicts) -> Self {
        let opened = Opened::open(entry.clone()).ok();
        let head = opened
            .as_ref()
            .map_or_else(|| EnvelopeHead::read(entry), EnvelopeHead::of);
        let is_transaction = is_transaction(opened.as_ref());
        let data = opened.map(|opened| opened.data).filter(|_| is_transaction);
        Self {
            index,
            bytes: entry.len(),
            tx_id: head.tx_id.map(|id| id.to_string()),
            kind: head.kind,
            creator: Signer::of(&head.creator).subject,
            msp_id: head.msp_id.as_deref().map(name),
            time: time(head.time_ms),
            chaincode: head.chaincode.as_deref().map(name),
            function: data.and_then(|data| transaction::function(&data)),
            verdict: verdicts.get(index),
        }
    }
}

fn is_transaction(opened: Option<&Opened>) -> bool {
    opened.is_some_and(|opened| opened.channel_header.r#type == HeaderType::EndorserTransaction as i32)
}

#[derive(Debug, Serialize)]
pub(crate) struct EnvelopeView {
    #[serde(flatten)]
    line: EnvelopeLine,
    block: u64,
    /// None: the block before it is not known, or the envelope has no sender.
    pub(crate) signature: Option<Check>,
    pub(crate) transaction: Option<FabricTransaction>,
    pub(crate) payload: Payload,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(crate) enum Payload {
    Json { value: Value },
    Text { text: String },
    Hex { text: String },
    Large { bytes: usize },
}

pub(crate) async fn envelope(app: &App, number: u64, index: usize) -> Result<EnvelopeView, Refusal> {
    let (block, entry) = entry(app, number, index).await?;
    let before = app.config_before(number).await.ok().flatten();
    let opened = Opened::open(entry.clone()).ok();
    let signature = opened.as_ref().zip(before.as_ref());
    let data = opened.as_ref().filter(|_| is_transaction(opened.as_ref()));
    Ok(EnvelopeView {
        line: EnvelopeLine::of(index, &entry, &Verdicts::of(&block, app.source.service)),
        block: number,
        signature: signature.and_then(|(opened, (_, (_, config)))| check_signature(opened, config)),
        transaction: data.and_then(|opened| FabricTransaction::read(&opened.data)),
        payload: opened.as_ref().map_or_else(|| other(&entry), payload),
    })
}

/// The serialized envelope, and its block.
pub(crate) async fn entry(app: &App, number: u64, index: usize) -> Result<(Block, Bytes), Refusal> {
    let block = app
        .source
        .block(number)
        .await?
        .decode()
        .map_err(Refusal::unreadable)?;
    let entries = block.data.as_ref().map_or(&[][..], |data| &data.data[..]);
    let count = entries.len();
    let entry = entries.get(index).cloned().ok_or_else(|| {
        let error = format!("block {number} has no envelope {index}");
        Refusal::new(
            StatusCode::NOT_FOUND,
            error,
            format!("it has {count}, counted from 0"),
        )
    })?;
    Ok((block, entry))
}

/// Uses the config before the block, like the orderer.
fn check_signature(opened: &Opened, config: &Bundle) -> Option<Check> {
    let creator = opened.signature_header().ok()?.creator;
    if creator.is_empty() {
        return None;
    }
    let identity = match config.identify(&creator) {
        Ok(identity) => identity,
        Err(error) => return Some(Check::fails(super::block::sentence(error))),
    };
    let (msp_id, subject) = (name(identity.msp_id()), name(identity.certificate().subject()));
    Some(if identity.verify(&opened.payload, &opened.signature) {
        Check::holds(format!("Signed by {subject} of {msp_id}."))
    } else {
        Check::fails(format!(
            "This is no signature of {subject} of {msp_id}, whom it names."
        ))
    })
}

fn payload(opened: &Opened) -> Payload {
    let data = &opened.data;
    if data.len() > SHOWN_BYTES_MAX {
        return Payload::Large { bytes: data.len() };
    }
    let message = match HeaderType::try_from(opened.channel_header.r#type) {
        Ok(HeaderType::Config) => Some("common.ConfigEnvelope"),
        Ok(HeaderType::ConfigUpdate) => Some("common.ConfigUpdateEnvelope"),
        Ok(HeaderType::EndorserTransaction) if transaction::function(data).is_some() => {
            Some("protos.Transaction")
        }
        _ => None,
    };
    let lenient = json::Options { lenient: true };
    let decoded = message.and_then(|message| json::decode(message, data, lenient).ok());
    let decoded = decoded.and_then(|text| serde_json::from_str(&text).ok());
    decoded.map_or_else(|| other(data), |value| Payload::Json { value })
}

/// JSON, another text, or bytes.
fn other(data: &[u8]) -> Payload {
    if data.len() > SHOWN_BYTES_MAX {
        return Payload::Large { bytes: data.len() };
    }
    let Some(text) = readable(data, data.len()) else {
        let text = hex::encode(data);
        return Payload::Hex { text };
    };
    let is_json = text.trim_start().starts_with(['{', '[']);
    match serde_json::from_str(text) {
        Ok(value) if is_json => Payload::Json { value },
        _ => Payload::Text {
            text: text.to_owned(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_are_shown_as_what_they_are() {
        let value = serde_json::json!({ "a": 1 });
        assert_eq!(other(br#"{"a":1}"#), Payload::Json { value });
        let text = "{no json".to_owned();
        assert_eq!(other(text.as_bytes()), Payload::Text { text: text.clone() });
        assert_eq!(other(b"7"), Payload::Text { text: "7".to_owned() });
        assert_eq!(
            other(&[0, 255]),
            Payload::Hex {
                text: "00ff".to_owned()
            }
        );
        let large = vec![b'x'; 12 << 20];
        assert_eq!(other(&large), Payload::Large { bytes: large.len() });
    }

    #[test]
    fn only_a_peer_says_what_is_valid() {
        let mut block = protos::block::next(protos::BlockNumber(1), &[0; 32], vec![]);
        if let Some(slots) = &mut block.metadata {
            slots.metadata[2] = Bytes::from_static(&[0, 11, 77]);
        }
        let verdicts = Verdicts::of(&block, DeliverService::Peer);
        let invalid = |code: &str| Verdict::Invalid {
            code: code.to_owned(),
        };
        let expected = [
            Verdict::Valid,
            invalid("MVCC_READ_CONFLICT"),
            invalid("77"),
            Verdict::Ordered,
        ];
        assert_eq!([0, 1, 2, 3].map(|index| verdicts.get(index)), expected);
        assert_eq!(
            Verdicts::of(&block, DeliverService::Orderer).get(0),
            Verdict::Ordered
        );
    }
}
