//! Formats blocks as text or JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::timeline::format_time;
use jiff::Timestamp;
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::{ChannelHeader, HeaderType};
use protos::wire::msp::SerializedIdentity;
use sdk::blocks::{OpenedBlock, OpenedEntry};
use serde::Serialize;

/// Number of characters of envelope data shown in a table.
const PREVIEW_CHARS: usize = 60;

#[derive(Debug, Serialize)]
pub(super) struct BlockView {
    number: u64,
    /// The time that the orderers have signed, or null if it is unknown.
    time: Option<String>,
    hash: String,
    previous_hash: String,
    data_hash: String,
    bytes: usize,
    config: bool,
    /// Whether the hash link, data hash and signatures were verified. Always false with `--no-verify`.
    verified: bool,
    entries: Vec<EnvelopeView>,
}

/// A decoded envelope; fields that cannot be decoded are omitted.
#[derive(Debug, Default, Serialize)]
struct EnvelopeView {
    bytes: usize,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    kind: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    tx_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    msp_id: String,
    /// The organisation that the envelope names, if none of its valid members has signed it.
    #[serde(skip_serializing_if = "String::is_empty")]
    claimed_msp_id: String,
    /// The envelope's data in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<String>,
}

impl BlockView {
    pub(super) fn new(opened: &OpenedBlock, verified: bool) -> Self {
        let sealed = &opened.block;
        let with_data = |entry: &OpenedEntry| {
            let envelope = entry.envelope();
            let data = envelope.as_ref().filter(|_| !opened.is_config);
            EnvelopeView {
                data: data.map(|envelope| STANDARD.encode(&envelope.data)),
                ..EnvelopeView::without_data(entry, envelope)
            }
        };
        Self {
            number: sealed.number().0,
            time: time(opened, verified),
            hash: hex::encode(sealed.hash()),
            previous_hash: hex::encode(sealed.previous_hash()),
            data_hash: hex::encode(&sealed.header().data_hash),
            bytes: sealed.bytes().len(),
            config: opened.is_config,
            verified,
            entries: opened.entries.iter().map(with_data).collect(),
        }
    }
}

/// Formats one line for the block and one line for each envelope.
pub(super) fn table(opened: &OpenedBlock, verified: bool) -> String {
    let lines = opened.entries.iter().map(|entry| {
        let envelope = entry.envelope();
        let preview = match &envelope {
            None => "(unreadable)".to_owned(),
            Some(_) if opened.is_config => String::new(),
            Some(envelope) => preview(protos::peer_data::content(&envelope.data).unwrap_or(&envelope.data)),
        };
        EnvelopeView::without_data(entry, envelope).line(&preview)
    });
    let lines: Vec<_> = [head(opened, verified)].into_iter().chain(lines).collect();
    lines.join("\n")
}

/// Formats the block's summary line.
pub(super) fn head(opened: &OpenedBlock, verified: bool) -> String {
    let sealed = &opened.block;
    let what = if opened.is_config {
        "config".to_owned()
    } else {
        cli::output::counted(opened.entries.len(), "envelope")
    };
    let time = time(opened, verified).unwrap_or_else(|| "time unknown".to_owned());
    let verdict = if verified { "verified" } else { "not verified" };
    format!(
        "block {:<6} {what:<14} {:>9} bytes  {}  {verdict}  {time}",
        sealed.number().0,
        sealed.bytes().len(),
        hex::encode(&sealed.hash()[..8])
    )
}

/// Only verified signatures prove a time.
fn time(opened: &OpenedBlock, verified: bool) -> Option<String> {
    verified.then(|| opened.time()).flatten().map(format_time)
}

impl EnvelopeView {
    fn without_data(entry: &OpenedEntry, envelope: Option<Opened>) -> Self {
        let unreadable = Self {
            bytes: entry.bytes.len(),
            ..Self::default()
        };
        let Some(opened) = envelope else {
            return unreadable;
        };
        let (msp_id, claimed_msp_id) = if let Some(signer) = &entry.signer {
            (signer.msp_id().to_owned(), String::new())
        } else {
            let creator = opened.signature_header().unwrap_or_default().creator;
            (
                String::new(),
                SerializedIdentity::decode(creator).unwrap_or_default().mspid,
            )
        };
        let header = opened.channel_header;
        Self {
            kind: Some(kind_name(&header)),
            time: header
                .timestamp
                .and_then(|at| Timestamp::new(at.seconds, at.nanos).ok())
                .map(|at| format!("{at:.3}")),
            msp_id,
            claimed_msp_id,
            tx_id: header.tx_id,
            ..unreadable
        }
    }

    fn line(&self, preview: &str) -> String {
        let time = self.time.as_deref().unwrap_or("-");
        let tx_id = self.tx_id.get(..12).unwrap_or("-");
        let kind = self.kind.as_deref().unwrap_or("-");
        let signer = if self.claimed_msp_id.is_empty() {
            self.msp_id.as_str()
        } else {
            "(unverified)"
        };
        let line = format!("  {time}  {signer:<12} {tx_id}  {kind:<20} {preview}");
        input::escape::line(line.trim_end())
    }
}

fn kind_name(header: &ChannelHeader) -> String {
    HeaderType::try_from(header.r#type).map_or_else(
        |_| header.r#type.to_string(),
        |known| known.as_str_name().to_owned(),
    )
}

/// Returns a preview of printable text, or the size of binary data.
fn preview(data: &[u8]) -> String {
    let printable = |text: &&str| !text.chars().any(|c| c.is_control() && c != '\t');
    match std::str::from_utf8(data).ok().filter(printable) {
        Some(text) if text.chars().count() > PREVIEW_CHARS => {
            text.chars().take(PREVIEW_CHARS).chain(['…']).collect()
        }
        Some(text) => text.to_owned(),
        None => format!("({} bytes)", data.len()),
    }
}

#[cfg(test)]
mod tests {
    use configtx::Bundle;
    use protos::SealedBlock;

    use super::*;
    use crate::testing::signer;

    fn opened(entry: bytes::Bytes) -> OpenedBlock {
        let block = protos::block::next(protos::BlockNumber(7), &[1; 32], vec![entry]);
        OpenedBlock::new(SealedBlock::seal(&block).unwrap())
    }

    fn unvalidated(data: &'static [u8]) -> OpenedBlock {
        opened(signer().transaction(data.into()).bytes)
    }

    fn block(data: &'static [u8]) -> OpenedBlock {
        let genesis = fakeorderer::recorded("ecdsa/chain/raft-three").remove(0);
        let config = Bundle::from_block(&genesis.decode().unwrap()).unwrap();
        let mut block = unvalidated(data);
        block.entries[0].signer = Some(config.identify(signer().creator()).unwrap().into());
        block
    }

    fn json(block: &OpenedBlock) -> serde_json::Value {
        serde_json::to_value(BlockView::new(block, true)).unwrap()
    }

    #[test]
    fn unvalidated_signer_is_only_a_claim() {
        let shown = unvalidated(b"hello");
        let (table, json) = (table(&shown, true), json(&shown));
        assert!(table.contains("(unverified)") && !table.contains("Org1MSP"));
        assert_eq!(json["entries"][0].get("msp_id"), None);
        assert_eq!(json["entries"][0]["claimed_msp_id"], "Org1MSP");
    }

    #[test]
    fn preview_shows_text_or_binary_size() {
        let hello = block(b"hello");
        let text = table(&hello, true);
        assert!(text.starts_with("block 7") && text.contains("verified"), "{text}");
        assert!(text.contains("Org1MSP") && text.ends_with("hello"), "{text}");
        assert_eq!(text.lines().next(), Some(head(&hello, true).as_str()));
        assert!(table(&block(&[0xff, 1, 2]), true).ends_with("(3 bytes)"));
    }

    #[test]
    fn control_characters_of_an_envelope_are_escaped() {
        let view = EnvelopeView {
            tx_id: "\x1b[1A\n0123456789".to_owned(),
            ..EnvelopeView::default()
        };
        let table = view.line("") + &table(&block("a\u{202e}b".as_bytes()), true);
        assert!(
            table.contains(r"\u{1b}[1A\n0123456") && table.ends_with(r"a\u{202e}b"),
            "{table}"
        );
    }

    #[test]
    fn json_contains_full_data() {
        let json = json(&block(b"hello"));
        assert_eq!(json["entries"][0]["data"], "aGVsbG8=");
        assert_eq!(json["entries"][0]["type"], "ENDORSER_TRANSACTION");
        assert_eq!(json["previous_hash"], "01".repeat(32));
    }

    #[test]
    fn unreadable_entry_is_marked() {
        assert!(table(&opened("junk".into()), false).contains("(unreadable)"));
    }
}
