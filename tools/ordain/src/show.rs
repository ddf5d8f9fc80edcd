//! Formats blocks as text or JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::{ChannelHeader, HeaderType};
use protos::wire::msp::SerializedIdentity;
use protos::{SealedBlock, block};
use serde::Serialize;

/// Number of characters of envelope data shown in a table.
const PREVIEW_CHARS: usize = 60;

#[derive(Debug, Serialize)]
pub(super) struct BlockView {
    number: u64,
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
    #[serde(skip)]
    preview: String,
}

impl BlockView {
    /// `signer` returns the MSP ID of an envelope's validated signer.
    pub(super) fn new(
        sealed: &SealedBlock,
        verified: bool,
        signer: impl Fn(&Opened) -> Option<String>,
    ) -> Self {
        let decoded = sealed.decode().unwrap_or_default();
        let config = block::is_config_block(&decoded);
        let entries = decoded.data.iter().flat_map(|data| &data.data);
        Self {
            number: sealed.number().0,
            hash: hex::encode(sealed.hash()),
            previous_hash: hex::encode(sealed.previous_hash()),
            data_hash: hex::encode(&sealed.header().data_hash),
            bytes: sealed.bytes().len(),
            config,
            verified,
            entries: entries
                .map(|entry| EnvelopeView::new(entry, config, &signer))
                .collect(),
        }
    }

    /// Formats one line for the block and one line for each envelope.
    pub(super) fn table(&self) -> String {
        let lines = self.entries.iter().map(EnvelopeView::line);
        [self.head()]
            .into_iter()
            .chain(lines)
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// Formats the block's summary line.
    pub(super) fn head(&self) -> String {
        let count = self.entries.len();
        let what = match (self.config, count) {
            (true, _) => "config".to_owned(),
            (false, 1) => "1 envelope".to_owned(),
            (false, _) => format!("{count} envelopes"),
        };
        let verdict = if self.verified { "verified" } else { "not verified" };
        format!(
            "block {:<6} {what:<14} {:>9} bytes  {}  {verdict}",
            self.number,
            self.bytes,
            self.hash.get(..16).unwrap_or_default()
        )
    }
}

impl EnvelopeView {
    fn new(entry: &bytes::Bytes, config: bool, signer: impl Fn(&Opened) -> Option<String>) -> Self {
        let bytes = entry.len();
        let Ok(opened) = Opened::open(entry.clone()) else {
            return Self {
                bytes,
                preview: "(unreadable)".to_owned(),
                ..Self::default()
            };
        };
        let creator = opened.signature_header().unwrap_or_default().creator;
        let (msp_id, claimed_msp_id) = match signer(&opened) {
            Some(msp_id) => (msp_id, String::new()),
            None => (
                String::new(),
                SerializedIdentity::decode(creator).unwrap_or_default().mspid,
            ),
        };
        let header = opened.channel_header;
        Self {
            bytes,
            kind: Some(kind_name(&header)),
            time: header
                .timestamp
                .and_then(|at| Timestamp::new(at.seconds, at.nanos).ok())
                .map(|at| format!("{at:.3}")),
            msp_id,
            claimed_msp_id,
            tx_id: header.tx_id,
            preview: if config {
                String::new()
            } else {
                preview(&opened.data)
            },
            data: (!config).then(|| STANDARD.encode(&opened.data)),
        }
    }

    fn line(&self) -> String {
        let time = self.time.as_deref().unwrap_or("-");
        let tx_id = self.tx_id.get(..12).unwrap_or("-");
        let kind = self.kind.as_deref().unwrap_or("-");
        let signer = if self.claimed_msp_id.is_empty() {
            self.msp_id.as_str()
        } else {
            "(unverified)"
        };
        let line = format!("  {time}  {signer:<12} {tx_id}  {kind:<20} {}", self.preview);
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

    use super::*;
    use crate::testing::signer;

    fn block(data: &'static [u8]) -> BlockView {
        signed_by(Some("Org1MSP"), data)
    }

    fn signed_by(msp_id: Option<&str>, data: &'static [u8]) -> BlockView {
        let envelope = signer().transaction(data.into()).bytes;
        let block = protos::block::next(protos::BlockNumber(7), &[1; 32], vec![envelope]);
        BlockView::new(&SealedBlock::seal(&block).unwrap(), true, |_| {
            msp_id.map(str::to_owned)
        })
    }

    #[test]
    fn unvalidated_signer_is_only_a_claim() {
        let shown = signed_by(None, b"hello");
        assert!(shown.table().contains("(unverified)") && !shown.table().contains("Org1MSP"));
        let json = serde_json::to_value(shown).unwrap();
        assert_eq!(json["entries"][0].get("msp_id"), None);
        assert_eq!(json["entries"][0]["claimed_msp_id"], "Org1MSP");
    }

    #[test]
    fn preview_shows_text_or_binary_size() {
        let hello = block(b"hello");
        let table = hello.table();
        assert!(
            table.starts_with("block 7") && table.contains("verified"),
            "{table}"
        );
        assert!(table.contains("Org1MSP") && table.ends_with("hello"), "{table}");
        assert_eq!(table.lines().next(), Some(hello.head().as_str()));
        assert!(block(&[0xff, 1, 2]).table().ends_with("(3 bytes)"));
    }

    #[test]
    fn control_characters_of_an_envelope_are_escaped() {
        let mut view = block("a\u{202e}b".as_bytes());
        view.entries[0].tx_id = "\x1b[1A\n0123456789".to_owned();
        let table = view.table();
        assert!(
            table.contains(r"\u{1b}[1A\n0123456") && table.ends_with(r"a\u{202e}b"),
            "{table}"
        );
    }

    #[test]
    fn json_contains_full_data() {
        let json = serde_json::to_value(block(b"hello")).unwrap();
        assert_eq!(json["entries"][0]["data"], "aGVsbG8=");
        assert_eq!(json["entries"][0]["type"], "ENDORSER_TRANSACTION");
        assert_eq!(json["previous_hash"], "01".repeat(32));
    }

    #[test]
    fn unreadable_entry_is_marked() {
        let block = protos::block::next(protos::BlockNumber(1), &[1; 32], vec!["junk".into()]);
        let shown = BlockView::new(&SealedBlock::seal(&block).unwrap(), false, |_| None);
        assert!(shown.table().contains("(unreadable)"));
    }
}
