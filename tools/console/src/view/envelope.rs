//! An envelope, its signature, and a peer's verdict on it.

use axum::http::StatusCode;
use bytes::Bytes;
use configtx::Bundle;
use protos::envelope::Opened;
use protos::wire::common::{Block, BlockMetadataIndex, HeaderType};
use sdk::deliver::DeliverService;
use sdk::verify::envelope_signer;
use serde::Serialize;
use transaction_index::EnvelopeHead;

use super::agent::AgentMessage;
use super::changes::last_signers;
use super::payload::{PREVIEW_CHARS_MAX, Payload, is_json, preview, unwrapped};
use super::transaction::{self, FabricTransaction};
use super::{Check, Signer, name, time};
use crate::app::App;
use crate::refusal::Refusal;

/// An envelope in a list.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct EnvelopeLine {
    pub(crate) index: usize,
    bytes: usize,
    pub(crate) tx_id: Option<String>,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    /// Organisation of the validated signer.
    pub(crate) msp_id: Option<String>,
    /// Subject of the validated signer's certificate.
    creator: Option<String>,
    /// The organisation that the envelope names, without validation.
    claimed_msp_id: Option<String>,
    /// For a config, the valid signers of its update. The envelope itself is signed by an orderer.
    update_signers: Vec<Signer>,
    time: Option<String>,
    chaincode: Option<String>,
    function: Option<String>,
    /// Module and action of an agent's transaction, such as `asset transfer`.
    action: Option<String>,
    /// The start of the payload, or a summary if it is decoded.
    preview: String,
    /// Whether the preview is the start of valid JSON, which a truncated text cannot show.
    preview_is_json: bool,
    pub(crate) verdict: Verdict,
}

/// The validity of an envelope, which only peers determine. Envelopes read from an orderer are always `Ordered`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(crate) enum Verdict {
    Valid,
    Invalid { code: String },
    Ordered,
}

/// A peer's validation codes for a block's envelopes, one byte each.
pub(crate) struct Verdicts(Bytes);

impl Verdicts {
    /// Orderers do not validate transactions, so this metadata entry is ignored in their blocks.
    pub(crate) fn from_block(block: &Block, service: DeliverService) -> Self {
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

/// Returns the name of the validation code that a peer has stored in `block` for the envelope at `index`.
pub fn validation_code(block: &Block, index: usize) -> Option<String> {
    let Verdicts(codes) = Verdicts::from_block(block, DeliverService::Peer);
    codes.get(index).copied().map(transaction::code_name)
}

impl EnvelopeLine {
    /// `config` is the config before the block.
    pub(crate) fn from_entry(
        index: usize,
        entry: &Bytes,
        verdicts: &Verdicts,
        config: Option<&Bundle>,
    ) -> Self {
        let opened = Opened::open(entry.clone()).ok();
        let signer = opened.as_ref().zip(config);
        let signer = signer.and_then(|(opened, config)| envelope_signer(opened, config).ok());
        let signer = signer.as_ref().map_or_default(Signer::new);
        let head = opened
            .as_ref()
            .map_or_else(|| EnvelopeHead::read(entry), EnvelopeHead::from_opened);
        let agent = opened.as_ref().and_then(AgentMessage::read);
        let data = opened.as_ref().map_or(entry, |opened| &opened.data);
        let is_fabric = agent.is_none() && has_type(opened.as_ref(), HeaderType::EndorserTransaction);
        let fabric = is_fabric.then_some(data);
        let is_config = has_type(opened.as_ref(), HeaderType::Config);
        let update_signers = match (&opened, config) {
            (Some(opened), Some(before)) if is_config => last_signers(opened, before),
            _ => Vec::new(),
        };
        let summary = agent.as_ref().map(AgentMessage::summary);
        let summary = summary.or_else(|| fabric.and_then(transaction::arguments_preview));
        Self {
            index,
            bytes: entry.len(),
            tx_id: head.tx_id.map(|id| id.to_string()),
            kind: head.kind,
            creator: signer.subject,
            msp_id: signer.msp_id,
            claimed_msp_id: head.msp_id.as_deref().map(name),
            update_signers: update_signers.iter().map(Signer::new).collect(),
            time: time(head.time_ms),
            chaincode: head.chaincode.as_deref().map(name),
            function: fabric.and_then(transaction::function),
            action: agent.map(|agent| format!("{} {}", agent.module, agent.action)),
            preview_is_json: summary.is_none() && is_json(unwrapped(data)),
            preview: summary.unwrap_or_else(|| {
                if is_config {
                    String::new()
                } else {
                    preview(unwrapped(data), PREVIEW_CHARS_MAX)
                }
            }),
            verdict: verdicts.get(index),
        }
    }
}

fn has_type(opened: Option<&Opened>, kind: HeaderType) -> bool {
    opened.is_some_and(|opened| opened.channel_header.r#type == kind as i32)
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct EnvelopeView {
    #[serde(flatten)]
    line: EnvelopeLine,
    block: u64,
    /// The id in the header, if it is not the one computed from nonce and creator.
    header_tx_id: Option<String>,
    /// `None` if the config is unavailable, or the envelope has no creator.
    pub(crate) signature: Option<Check>,
    pub(crate) transaction: Option<FabricTransaction>,
    agent: Option<AgentMessage>,
    pub(crate) payload: Payload,
}

pub(crate) async fn envelope(app: &App, number: u64, index: usize) -> Result<EnvelopeView, Refusal> {
    let (block, entry) = entry(app, number, index).await?;
    let config = app.signing_config(&app.source.block(number).await?).await;
    let config = config.as_deref();
    let opened = Opened::open(entry.clone()).ok();
    let signature = opened.as_ref().zip(config);
    let agent = opened.as_ref().and_then(AgentMessage::read);
    let data = opened
        .as_ref()
        .filter(|opened| agent.is_none() && has_type(Some(opened), HeaderType::EndorserTransaction));
    let verdicts = Verdicts::from_block(&block, app.source.service);
    let line = EnvelopeLine::from_entry(index, &entry, &verdicts, config);
    let header_tx_id = opened.as_ref().map(|opened| name(&opened.channel_header.tx_id));
    Ok(EnvelopeView {
        header_tx_id: header_tx_id.filter(|id| !id.is_empty() && Some(id) != line.tx_id.as_ref()),
        line,
        block: number,
        agent,
        signature: signature.and_then(|(opened, config)| check_signature(opened, config)),
        transaction: data.and_then(|opened| FabricTransaction::read(&opened.data, config)),
        payload: opened
            .as_ref()
            .map_or_else(|| Payload::from_bytes(&entry), Payload::from_opened),
    })
}

/// Returns the serialized envelope, and its block.
pub(crate) async fn entry(app: &App, number: u64, index: usize) -> Result<(Block, Bytes), Refusal> {
    let block = app.block(number).await?.decode().map_err(Refusal::unreadable)?;
    let entries = block.data.as_ref().map_or(&[][..], |data| &data.data[..]);
    let count = entries.len();
    let entry = entries.get(index).cloned().ok_or_else(|| {
        let error = format!("block {number} has no envelope {index}");
        Refusal::new(
            StatusCode::NOT_FOUND,
            error,
            format!("envelopes are numbered from 0, and the block has {count}"),
        )
    })?;
    Ok((block, entry))
}

/// Verifies the envelope's signature against the config that was active before the block, as the orderer does.
fn check_signature(opened: &Opened, config: &Bundle) -> Option<Check> {
    let creator = opened.signature_header().ok()?.creator;
    if creator.is_empty() {
        return None;
    }
    Some(match envelope_signer(opened, config) {
        Ok(signer) => {
            let msp_id = name(signer.msp_id());
            let subject = name(&signer.name().subject);
            Check::passes(format!("Signed by {subject} of {msp_id}."))
        }
        Err(reason) => Check::fails(super::block::sentence(reason)),
    })
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    fn idemix_vector(file: &str) -> Bytes {
        let path = format!("{}/../../tests/vectors/idemix/{file}", env!("CARGO_MANIFEST_DIR"));
        std::fs::read(path).unwrap().into()
    }

    #[test]
    fn idemix_signature_passes_only_with_its_proven_pseudonym() {
        let config = Bundle::from_block(&Block::decode(idemix_vector("genesis.block")).unwrap()).unwrap();
        let check = |file| check_signature(&Opened::open(idemix_vector(file)).unwrap(), &config).unwrap();
        let member = check("message-member.pb");
        assert!(member.ok && member.text.contains("IdemixMSP"), "{member:?}");
        let mismatch = check("message-mismatch.pb");
        assert!(
            !mismatch.ok && mismatch.text.contains("a different pseudonym"),
            "{mismatch:?}"
        );
    }

    #[test]
    fn only_a_validated_signer_is_named() {
        let config = Bundle::from_block(&Block::decode(idemix_vector("genesis.block")).unwrap()).unwrap();
        let line =
            |file, config| EnvelopeLine::from_entry(0, &idemix_vector(file), &Verdicts(Bytes::new()), config);
        assert_eq!(
            line("message-member.pb", Some(&config)).msp_id.unwrap(),
            "IdemixMSP"
        );
        for unnamed in [
            line("message-mismatch.pb", Some(&config)),
            line("message-member.pb", None),
        ] {
            assert_eq!((unnamed.msp_id, unnamed.creator), (None, None));
            assert_eq!(unnamed.claimed_msp_id.unwrap(), "IdemixMSP");
        }
    }

    #[test]
    fn validity_is_read_only_from_peer_blocks() {
        let mut block = protos::block::next(protos::BlockNumber(1), &[0; 32], vec![]);
        if let Some(slots) = &mut block.metadata {
            slots.metadata[2] = Bytes::from_static(&[0, 11, 77]);
        }
        let verdicts = Verdicts::from_block(&block, DeliverService::Peer);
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
            Verdicts::from_block(&block, DeliverService::Orderer).get(0),
            Verdict::Ordered
        );
    }
}
