//! The payload of an envelope. Signed text is passed on unchanged: parsing would round numbers, sort keys and drop duplicates.

use protos::envelope::Opened;
use protos::wire::common::HeaderType;
use serde::Serialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::{WORD_CHARS_MAX, one_line, readable, transaction};

/// Larger payloads are not part of the JSON response. They have their own route.
const SHOWN_BYTES_MAX: usize = 256 << 10;
pub(crate) const PREVIEW_CHARS_MAX: usize = 160;

#[derive(Debug, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(crate) enum Payload {
    Json {
        value: Box<RawValue>,
        /// The same JSON as a string, for clients whose JSON parser would alter it.
        text: String,
        /// The protobuf type that the text was decoded from, or `None` if the payload itself is this text.
        message: Option<&'static str>,
    },
    Text {
        text: String,
    },
    Hex {
        text: String,
    },
    Large {
        bytes: usize,
    },
}

impl Payload {
    pub(crate) fn from_opened(opened: &Opened) -> Self {
        Self::decoded(opened).unwrap_or_else(|| Self::from_bytes(unwrapped(&opened.data)))
    }

    fn decoded(opened: &Opened) -> Option<Self> {
        let data = Some(&opened.data).filter(|data| data.len() <= SHOWN_BYTES_MAX)?;
        let message = match HeaderType::try_from(opened.channel_header.r#type).ok()? {
            HeaderType::Config => "common.ConfigEnvelope",
            HeaderType::ConfigUpdate => "common.ConfigUpdateEnvelope",
            HeaderType::EndorserTransaction if transaction::function(data).is_some() => "protos.Transaction",
            _ => return None,
        };
        let text = protojson::decode(message, data, protojson::Options { lenient: true }).ok()?;
        Self::json(&text, Some(message))
    }

    /// Represents the data as JSON, plain text or hex.
    pub(crate) fn from_bytes(data: &[u8]) -> Self {
        if data.len() > SHOWN_BYTES_MAX {
            return Self::Large { bytes: data.len() };
        }
        let Some(text) = readable(data, data.len()) else {
            return Self::Hex {
                text: hex::encode(data),
            };
        };
        Self::json(text, None).unwrap_or_else(|| Self::Text {
            text: text.to_owned(),
        })
    }

    fn json(text: &str, message: Option<&'static str>) -> Option<Self> {
        // Unlike `RawValue`, `Value` limits the nesting, which protects the parsers of API clients.
        let parsed: serde_json::Value = serde_json::from_str(text).ok()?;
        let value = RawValue::from_string(text.to_owned()).ok()?;
        (parsed.is_object() || parsed.is_array()).then(|| Self::Json {
            value,
            text: text.to_owned(),
            message,
        })
    }
}

/// Removes the wrapper for Fabric's peers from text. Binary data keeps it, so that its hex form is complete.
pub(crate) fn unwrapped(data: &[u8]) -> &[u8] {
    let is_text = |content: &&[u8]| !content.is_empty() && readable(content, content.len()).is_some();
    protos::peer_data::content(data).filter(is_text).unwrap_or(data)
}

/// Whether `data` is a JSON object or array.
pub(crate) fn is_json(data: &[u8]) -> bool {
    matches!(data.trim_ascii_start(), [b'{' | b'[', ..]) && serde_json::from_slice::<IgnoredAny>(data).is_ok()
}

/// Formats the start of `data` on one line, as text if possible.
pub(crate) fn preview(data: &[u8], chars_max: usize) -> String {
    // A character has at most four bytes, so truncated input always gets its ellipsis.
    let hex = || format!("0x{}", hex::encode(&data[..data.len().min(PREVIEW_CHARS_MAX)]));
    let text = readable(data, 4 * (PREVIEW_CHARS_MAX + WORD_CHARS_MAX)).map_or_else(hex, str::to_owned);
    one_line(&text, chars_max)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn json_keeps_numbers_key_order_and_duplicate_keys() {
        let signed = r#"{"to":"alice","wei":1234567890123456789012,"price":1.10,"to":"bob"}"#;
        let response = serde_json::to_string(&Payload::from_bytes(signed.as_bytes())).unwrap();
        assert!(response.contains(&format!(r#""value":{signed}"#)), "{response}");
        assert!(
            response.contains(&format!(r#""text":{}"#, json!(signed))),
            "{response}"
        );
    }

    #[test]
    fn other_payloads_are_text_hex_or_large() {
        let shown = |data: &[u8]| json!(Payload::from_bytes(data));
        assert_eq!(shown(b"{no json"), json!({ "kind": "text", "text": "{no json" }));
        assert_eq!(shown(b"7"), json!({ "kind": "text", "text": "7" }));
        assert_eq!(shown(&[0, 255]), json!({ "kind": "hex", "text": "00ff" }));
        assert_eq!(
            shown(&vec![b'x'; 12 << 20]),
            json!({ "kind": "large", "bytes": 12 << 20 })
        );
    }

    #[test]
    fn only_text_is_shown_without_its_wrapper() {
        let [text, binary] = [&b"{}"[..], b"\xff"].map(protos::peer_data::wrap);
        assert_eq!(unwrapped(&text), b"{}");
        assert_eq!(unwrapped(&binary), &binary[..]);
    }

    #[test]
    fn preview_is_one_line_and_marks_truncation() {
        let preview = |data: &[u8]| preview(data, PREVIEW_CHARS_MAX);
        assert_eq!(preview(b"a\nb"), "a\\nb");
        assert_eq!(preview(&[0, 255]), "0x00ff");
        assert!(preview(&[b'x'; 999]).ends_with("x…") && preview(&[0; 999]).ends_with("0…"));
    }
}
