//! The text form of resolution bodies.

use prost::Message as _;
use services::modules::resolution::KV_SET;
use services::wire::resolution::KvSet;

/// Converts text to bytes. Binary data is written as 0x followed by hexadecimal digits.
pub fn text_to_bytes(text: &str) -> Vec<u8> {
    let digits = text.strip_prefix("0x");
    let bytes = digits.and_then(|digits| hex::decode(digits).ok());
    bytes.unwrap_or_else(|| text.as_bytes().to_vec())
}

/// Returns the body for an event's text: the encoded fields for a `kv_set`, or else the text itself.
pub(super) fn body_from_text(kind: &str, text: String) -> Vec<u8> {
    let set = if kind == KV_SET { kv_set(&text) } else { None };
    set.map_or_else(|| text.into_bytes(), |set| set.encode_to_vec())
}

/// Parses `key=KEY value=VALUE number=NUMBER`. The value may contain spaces.
fn kv_set(text: &str) -> Option<KvSet> {
    let (key, rest) = text.strip_prefix("key=")?.split_once(" value=")?;
    let (value, number) = rest.rsplit_once(" number=")?;
    Some(KvSet {
        key: text_to_bytes(key).into(),
        value: text_to_bytes(value).into(),
        number: number.parse().ok()?,
    })
}

/// Returns advice for a rejected body.
pub(super) fn advice(kind: &str) -> &'static str {
    if kind == KV_SET {
        "use the format `key=rate value=1.25 number=1`, where number is the change count reported by \
         `ordain-agent resolutions value rate --json` plus 1"
    } else {
        "see docs/services/votes.md for the body format of this event type"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kv_set_text_is_encoded_from_its_fields() {
        let set = |key: &[u8], value: &[u8], number| {
            let (key, value) = (key.to_vec().into(), value.to_vec().into());
            KvSet { key, value, number }.encode_to_vec()
        };
        for (text, expected) in [
            ("key=rate value=1.25 number=3", set(b"rate", b"1.25", 3)),
            ("key=rate value=EUR 1.25 number=3", set(b"rate", b"EUR 1.25", 3)),
            ("key=rate value=0x01ff number=1", set(b"rate", &[1, 0xff], 1)),
            ("key=rate value=1.25", b"key=rate value=1.25".to_vec()),
        ] {
            assert_eq!(body_from_text(KV_SET, text.to_owned()), expected, "{text}");
        }
        let text = "key=rate value=1.25 number=3";
        assert_eq!(body_from_text("delivery", text.to_owned()), text.as_bytes());
    }
}
