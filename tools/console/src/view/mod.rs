//! The API's responses, as JSON in camelCase. `docs/operating/console.md` lists the routes.
//!
//! | module | contents |
//! |---|---|
//! | `messages` | pages of envelopes across blocks |
//! | `blocks` | pages of blocks, and lookup by number or id |
//! | `dates` | lookup by date |
//! | `block` | a block, with the checks of its link, data and signatures |
//! | `envelope`, `payload` | an envelope, and its payload as signed |
//! | `transaction`, `rwset`, `fields` | Fabric transactions |
//! | `agent` | transactions of `ordain-agent` |
//! | `search`, `spelling` | payload search |
//! | `config`, `policy` | a readable view of the config |
//! | `changes` | the changes of each config block |
//! | `explain` | present and missing signatures of a config update |
//! | `cluster` | the nodes and their problems |

mod agent;
pub(crate) mod block;
pub(crate) mod blocks;
pub(crate) mod changes;
pub(crate) mod cluster;
pub(crate) mod config;
mod dates;
pub(crate) mod envelope;
pub(crate) mod explain;
mod fields;
pub(crate) mod messages;
mod payload;
mod policy;
mod rwset;
pub(crate) mod search;
mod spelling;
pub(crate) mod transaction;

use bytes::Bytes;
use configtx::Bundle;
use configtx::policy::SignedData;
use configtx::update::Update;
use identity::AnyIdentity;
use jiff::Timestamp;
use serde::Serialize;

/// Maximum size of a value in bytes. Longer values are truncated.
const TEXT_BYTES_MAX: usize = 4 << 10;
/// Maximum length of a name in characters. Longer names are truncated.
const NAME_CHARS_MAX: usize = 256;
/// Longer words, such as hashes, may be truncated in the middle.
const WORD_CHARS_MAX: usize = 40;
/// Maximum number of entries shown for each list in a transaction.
const ENTRIES_MAX: usize = 200;

/// Result of a check, with its explanation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Check {
    pub(crate) ok: bool,
    pub(crate) text: String,
}

impl Check {
    pub(crate) fn passes(text: impl Into<String>) -> Self {
        Self {
            ok: true,
            text: text.into(),
        }
    }

    pub(crate) fn fails(text: impl Into<String>) -> Self {
        Self {
            ok: false,
            text: text.into(),
        }
    }
}

/// Names the parts of a transaction that a view leaves out, such as `800 writes`.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Omissions(Vec<String>);

impl Omissions {
    fn add(&mut self, count: usize, what: &str) {
        match count {
            0 => {}
            1 => self.0.push(format!("1 of the {what}")),
            _ => self.0.push(format!("{count} {what}")),
        }
    }

    /// Converts the first entries, and records how many are left out.
    fn first<E, U>(
        &mut self,
        what: &str,
        mut entries: impl Iterator<Item = E>,
        show: impl Fn(E) -> U,
    ) -> Vec<U> {
        let shown = entries.by_ref().take(ENTRIES_MAX).map(show).collect();
        self.add(entries.count(), what);
        shown
    }
}

/// A prefix of a byte string, shown as text if it is readable and in hex otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Excerpt {
    kind: &'static str,
    text: String,
    /// Length in bytes of the original data.
    bytes: usize,
}

impl Excerpt {
    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        Self::new(bytes, readable(bytes, TEXT_BYTES_MAX))
    }

    /// Creates an excerpt of a key. Any valid UTF-8 is shown as text, because composite keys separate their parts with
    /// U+0000.
    fn key(bytes: &[u8]) -> Self {
        Self::new(bytes, utf8_start(bytes, TEXT_BYTES_MAX))
    }

    fn hex(bytes: &[u8]) -> Self {
        Self::new(bytes, None)
    }

    fn new(bytes: &[u8], text: Option<&str>) -> Self {
        let hex = || hex::encode(&bytes[..bytes.len().min(TEXT_BYTES_MAX / 2)]);
        let whole_words = |text: &str| {
            let longer = String::from_utf8_lossy(&bytes[..bytes.len().min(text.len() + 4 * WORD_CHARS_MAX)]);
            text[..word_start(&longer, text.len())].to_owned()
        };
        Self {
            kind: if text.is_some() { "text" } else { "hex" },
            text: text.map_or_else(hex, whole_words),
            bytes: bytes.len(),
        }
    }
}

/// Returns the first `bytes_max` bytes, if they are text: UTF-8 of which at most a quarter is control characters other than
/// white space and the escape of a colour code. The page marks the characters that could deceive.
pub(crate) fn readable(bytes: &[u8], bytes_max: usize) -> Option<&str> {
    let is_binary = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace() && *byte != 0x1b;
    utf8_start(bytes, bytes_max).filter(|text| text.bytes().filter(is_binary).count() <= text.len() / 4)
}

fn utf8_start(bytes: &[u8], bytes_max: usize) -> Option<&str> {
    let start = &bytes[..bytes.len().min(bytes_max)];
    match std::str::from_utf8(start) {
        Ok(text) => Some(text),
        // The limit may fall in the middle of a character.
        Err(error) if error.error_len().is_none() && start.len() < bytes.len() => {
            std::str::from_utf8(&start[..error.valid_up_to()]).ok()
        }
        Err(_) => None,
    }
}

/// Sanitises an untrusted name with [`visible`].
pub(crate) fn name(text: &str) -> String {
    visible(text, NAME_CHARS_MAX)
}

/// Like [`name`], for bytes that may not be UTF-8, in which case they are escaped.
fn name_from_bytes(bytes: &[u8]) -> String {
    let start = &bytes[..bytes.len().min(NAME_CHARS_MAX + 1)];
    utf8_start(bytes, 4 * NAME_CHARS_MAX + 4).map_or_else(|| name(&start.escape_ascii().to_string()), name)
}

/// Like [`one_line`], but also escapes control characters and direction embeddings, which no name needs.
pub(crate) fn visible(text: &str, chars_max: usize) -> String {
    shortened(text, chars_max, |char| {
        char.is_control() || matches!(char, '\u{202a}'..='\u{202e}') || is_isolate(char)
    })
}

/// Escapes line breaks and tabs, and truncates with an ellipsis.
fn one_line(text: &str, chars_max: usize) -> String {
    shortened(text, chars_max, |char| matches!(char, '\n' | '\r' | '\t'))
}

fn shortened(text: &str, chars_max: usize, is_escaped: fn(char) -> bool) -> String {
    let limit = text.char_indices().nth(chars_max);
    let end = limit.map_or(text.len(), |(at, _)| word_start(text, at));
    let mut shown = String::new();
    for char in text[..end].chars() {
        if is_escaped(char) {
            shown.extend(char.escape_default());
        } else {
            shown.push(char);
        }
    }
    shown.extend(limit.map(|_| '…'));
    shown
}

/// Moves the character boundary `at` back to the start of its word or number, because `15` must not stand for `1500`.
fn word_start(text: &str, at: usize) -> usize {
    let (before, after) = text.split_at(at);
    let start = |is_inside: fn(&char) -> bool| {
        let head: String = before
            .chars()
            .rev()
            .take_while(is_inside)
            .take(WORD_CHARS_MAX)
            .collect();
        match after.chars().take_while(is_inside).take(WORD_CHARS_MAX).count() {
            0 => Some(at),
            tail => (head.chars().count() + tail < WORD_CHARS_MAX).then(|| at - head.len()),
        }
    };
    // Punctuation belongs to `1,500.00`, but separates the items of a long list without spaces.
    start(|char| !char.is_whitespace() && *char != '"')
        .or_else(|| start(|char| char.is_alphanumeric()))
        .unwrap_or(at)
}

/// Lets an item of a list have its own writing direction, so that it cannot change places with its neighbours.
fn isolated(item: String) -> String {
    if item.trim_end_matches('…').is_ascii() {
        item
    } else {
        format!("\u{2068}{}\u{2069}", shortened(&item, usize::MAX, is_isolate))
    }
}

fn is_isolate(char: char) -> bool {
    matches!(char, '\u{2066}'..='\u{2069}')
}

/// Formats milliseconds since the Unix epoch in RFC 3339. Returns `None` if out of range.
pub(crate) fn time(milliseconds: Option<i64>) -> Option<String> {
    let time = Timestamp::from_millisecond(milliseconds?).ok()?;
    Some(format!("{time:.3}"))
}

/// A validated signer. Both fields are `None` if there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Signer {
    pub(crate) msp_id: Option<String>,
    /// Subject of the certificate.
    pub(crate) subject: Option<String>,
}

impl Signer {
    fn new(identity: &AnyIdentity) -> Self {
        Self {
            msp_id: Some(name(identity.msp_id())),
            subject: match identity {
                AnyIdentity::X509(identity) => Some(name(identity.certificate().subject())),
                AnyIdentity::Idemix(_) => None,
            },
        }
    }

    /// Names the signer only if it is valid in `config` and its signature verifies.
    fn validated(signed: &SignedData<'_>, config: Option<&Bundle>) -> Self {
        let identity = config.and_then(|config| config.signer(signed).ok());
        identity.as_ref().map_or_default(Self::new)
    }
}

/// Returns the valid signers of a serialized `common.ConfigUpdateEnvelope`.
fn update_signers(update: Bytes, config: &Bundle) -> Vec<AnyIdentity> {
    let signers = Update::read(update).and_then(|update| update.signers(config.msps()));
    let mut accepted = signers.map_or_default(|signers| signers.accepted);
    accepted.retain(|signer| signer.validate().and(signer.check_pseudonym()).is_ok());
    accepted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_truncated_at_char_boundary_and_binary_is_hex() {
        let long = "ä".repeat(TEXT_BYTES_MAX);
        let text = Excerpt::from_bytes(&[&b"x"[..], long.as_bytes()].concat());
        assert_eq!((text.kind, text.bytes), ("text", 2 * TEXT_BYTES_MAX + 1));
        assert_eq!(text.text.len(), TEXT_BYTES_MAX - 1);
        for (bytes, kind) in [
            (&b"{}\n"[..], "text"),
            (&b"\0a"[..], "hex"),
            (&b"\xff"[..], "hex"),
            (&b"a\xc3"[..], "hex"),
        ] {
            assert_eq!(Excerpt::from_bytes(bytes).kind, kind, "{bytes:?}");
        }
    }

    #[test]
    fn direction_marks_and_few_controls_stay_text() {
        for text in [
            "8\u{200f}/1",
            "a\u{202e}b",
            "\x1b[31mE\x1b[0m\r\n",
            "8=FIX.4.4\x019=5\x01",
        ] {
            let excerpt = Excerpt::from_bytes(text.as_bytes());
            assert_eq!((excerpt.kind, &*excerpt.text), ("text", text));
        }
    }

    #[test]
    fn names_are_escaped_and_truncated_visibly() {
        assert_eq!(name("Org1\u{202e}PSM\0"), r"Org1\u{202e}PSM\u{0}");
        assert_eq!(name(&"x".repeat(99_999)), "x".repeat(NAME_CHARS_MAX) + "…");
        assert_eq!(name("דנה\u{200f} 1"), "דנה\u{200f} 1");
        assert_eq!(name("a\u{2066}.\u{2069}"), r"a\u{2066}.\u{2069}");
        assert_eq!(name_from_bytes(b"a\xff"), r"a\xff");
    }

    #[test]
    fn truncation_keeps_words_and_numbers_whole() {
        let list = "1500,".repeat(20);
        for (text, chars_max, shown) in [
            ("pay 1500 now", 6, "pay …"),
            ("pay 1,500.25 now", 9, "pay …"),
            ("pay 1500 now", 8, "pay 1500…"),
            ("1500", 2, "…"),
            ("לא לשלם", 5, "לא …"),
            (&list, 7, "1500,…"),
            (&"ab".repeat(32), 4, "abab…"),
        ] {
            assert_eq!(one_line(text, chars_max), shown);
        }
        let padding = " ".repeat(TEXT_BYTES_MAX - 2);
        assert_eq!(
            Excerpt::from_bytes(format!("{padding}1500").as_bytes()).text,
            padding
        );
    }

    #[test]
    fn list_item_cannot_close_its_isolate() {
        assert_eq!(isolated("\u{2069}א".to_owned()), "\u{2068}\\u{2069}א\u{2069}");
    }

    #[test]
    fn out_of_range_times_are_omitted() {
        assert_eq!(time(Some(0)).unwrap(), "1970-01-01T00:00:00.000Z");
        assert_eq!(time(Some(i64::MAX)), None);
    }
}
