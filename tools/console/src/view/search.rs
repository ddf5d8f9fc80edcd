//! Searches the payloads of a block range.
//!
//! Each request does a bounded amount of work and returns the position to continue from. The caller can therefore show
//! progress, and can cancel by not sending the next request.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use bytes::Bytes;
use protos::SealedBlock;
use protos::envelope::Opened;
use protos::wire::common::Block;
use serde::{Deserialize, Serialize};
use tokio::task::{JoinError, spawn_blocking};

use super::agent::AgentMessage;
use super::envelope::{EnvelopeLine, Verdicts};
use super::{one_line, spelling, word_start};
use crate::app::App;
use crate::refusal::Refusal;
use crate::source::SourceError;

const HITS_MAX: usize = 100;
/// Time after which a request stops reading further blocks.
const TIME_SLICE: Duration = Duration::from_millis(500);
const TEXT_BYTES_MAX: usize = 1024;
/// Smaller blocks are searched on the calling thread, because switching threads would cost more than the search.
const BLOCKING_BYTES_MIN: usize = 64 << 10;
/// Bytes shown before and after a match.
const CONTEXT_BYTES: (usize, usize) = (24, 120);
/// Maximum length of a match that can be located. Two levels of JSON escapes make a character seven bytes long.
const MATCH_BYTES_MAX: usize = 16 * TEXT_BYTES_MAX;

#[derive(Debug, Deserialize)]
pub(crate) struct SearchQuery {
    text: String,
    #[serde(default)]
    from: u64,
    /// Index of the first envelope to search in block `from`.
    #[serde(default)]
    envelope: usize,
    /// Last block, inclusive.
    to: Option<u64>,
}

#[derive(Debug, Serialize)]
pub(crate) struct SearchPage {
    hits: Vec<Hit>,
    /// Parameters for the next request, or `None` at the end of the range.
    next: Option<Position>,
    /// Last block of the range, limited to the height.
    to: u64,
    /// Number of blocks that were skipped because no node has them.
    missing: u64,
}

#[derive(Debug, Serialize)]
struct Position {
    from: u64,
    envelope: usize,
}

#[derive(Debug, Serialize)]
struct Hit {
    block: u64,
    #[serde(flatten)]
    envelope: EnvelopeLine,
    /// The first match with its context.
    excerpt: String,
}

pub(crate) async fn search(app: &App, query: SearchQuery) -> Result<SearchPage, Refusal> {
    let needle = Arc::new(Needle::new(&query.text)?);
    let newest = app.live().await?.height.saturating_sub(1);
    let to = query.to.map_or(newest, |to| to.min(newest));
    if query.from > to {
        let error = format!("the range from block {} to block {to} is empty", query.from);
        return Err(Refusal::invalid(
            error,
            format!("specify blocks between 0 and {newest}, with the lower number first"),
        ));
    }
    let mut page = SearchPage {
        hits: Vec::new(),
        next: None,
        to,
        missing: 0,
    };
    let started_at = Instant::now();
    let mut blocks = app.source.range(to).await;
    let mut first = query.envelope;
    let mut config = None;
    let mut config_key = None;
    for number in query.from..=to {
        if number > query.from && started_at.elapsed() >= TIME_SLICE {
            page.next = Some(Position {
                from: number,
                envelope: 0,
            });
            break;
        }
        let first = std::mem::take(&mut first);
        let block = match blocks.get(number).await {
            Err(SourceError::Missing { .. }) => {
                page.missing += 1;
                continue;
            }
            block => block?,
        };
        let decoded = block.decode().map_err(Refusal::unreadable)?;
        let verdicts = Verdicts::from_block(&decoded, app.source.service);
        let (needle, limit) = (Arc::clone(&needle), HITS_MAX - page.hits.len());
        let find = move || needle.matches(decoded, first, limit);
        let matches = if block.bytes().len() < BLOCKING_BYTES_MIN {
            find()
        } else {
            spawn_blocking(find).await.map_err(|error| failed(&error))?
        };
        if matches.is_empty() {
            continue;
        }
        let key = Some(signing_config_key(&block));
        if key != config_key {
            // The range holds one of the few permits that fetching the config needs.
            drop(blocks);
            config = app.signing_config(&block).await;
            config_key = key;
            blocks = app.source.range(to).await;
        }
        page.hits
            .extend(matches.into_iter().map(|(index, entry, excerpt)| Hit {
                block: number,
                envelope: EnvelopeLine::from_entry(index, &entry, &verdicts, config.as_deref()),
                excerpt,
            }));
        if let Some(last) = page.hits.get(HITS_MAX - 1) {
            page.next = Some(Position {
                from: number,
                envelope: last.envelope.index + 1,
            });
            break;
        }
    }
    Ok(page)
}

#[derive(Debug, Serialize)]
pub(crate) struct Match {
    /// `None` if the payload's bytes have no match, as when only an agent's decoded fields have one.
    offset: Option<usize>,
}

/// Finds the first match of `text` in `payload`.
pub(crate) async fn locate(payload: Bytes, text: &str) -> Result<Match, Refusal> {
    let needle = Needle::new(text)?;
    let offset = spawn_blocking(move || needle.offset(&payload)).await;
    offset
        .map(|offset| Match { offset })
        .map_err(|error| failed(&error))
}

fn failed(error: &JoinError) -> Refusal {
    let error = format!("the search failed: {error}");
    Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error, "try again")
}

/// Returns a value that differs between blocks with different signing configs.
fn signing_config_key(sealed: &SealedBlock) -> Option<(u64, bool)> {
    let named = sealed.last_config().ok()?;
    Some((named.0, named == sealed.number()))
}

struct Needle {
    /// The search text without differences of case and typography.
    text: String,
    /// The decoded bytes, if the search text is hex with a `0x` prefix.
    bytes: Option<Vec<u8>>,
    sieve: Option<spelling::Sieve>,
}

impl Needle {
    fn new(text: &str) -> Result<Self, Refusal> {
        if !(1..=TEXT_BYTES_MAX).contains(&text.len()) {
            let error = format!("the search text is {} bytes long", text.len());
            return Err(Refusal::invalid(
                error,
                format!("enter between 1 and {TEXT_BYTES_MAX} bytes"),
            ));
        }
        let text = spelling::folded(&spelling::composed(text)).trim().to_owned();
        if text.is_empty() {
            return Err(Refusal::invalid(
                "the search text is blank",
                "enter a word, or bytes such as 0x20",
            ));
        }
        let bytes = text
            .strip_prefix("0x")
            .and_then(|digits| hex::decode(digits).ok());
        Ok(Self {
            sieve: spelling::Sieve::new(&text),
            text,
            bytes: bytes.filter(|bytes| !bytes.is_empty()),
        })
    }

    /// Returns the index, the entry and the excerpt of up to `limit` matching envelopes, starting at index `first`.
    fn matches(&self, block: Block, first: usize, limit: usize) -> Vec<(usize, Bytes, String)> {
        let entries = block
            .data
            .unwrap_or_default()
            .data
            .into_iter()
            .enumerate()
            .skip(first);
        let found = entries
            .filter_map(|(index, entry)| self.in_envelope(&entry).map(|excerpt| (index, entry, excerpt)));
        found.take(limit).collect()
    }

    fn in_envelope(&self, entry: &Bytes) -> Option<String> {
        let opened = Opened::open(entry.clone()).ok();
        let agent = opened.as_ref().and_then(AgentMessage::read);
        let data = opened.as_ref().map_or(entry, |opened| &opened.data);
        agent
            .and_then(|agent| self.in_text(&agent.text()))
            .or_else(|| self.in_data(data))
            .or_else(|| self.in_bytes(data))
    }

    /// Bisects, because a search in normalised text does not yield the position in the original bytes.
    fn offset(&self, data: &[u8]) -> Option<usize> {
        let has_match = |part: &[u8]| self.in_data(part).or_else(|| self.in_bytes(part)).is_some();
        let window = |start: usize| &data[start..data.len().min(start + 2 * MATCH_BYTES_MAX)];
        let mut starts = (0..data.len()).step_by(MATCH_BYTES_MAX);
        let start = starts.find(|start| has_match(window(*start)))?;
        let window = window(start);
        let offsets: Vec<usize> = (0..window.len()).collect();
        let end = offsets.partition_point(|end| !has_match(&window[..*end]));
        let after = offsets[..end].partition_point(|start| has_match(&window[*start..end]));
        Some(start + after.saturating_sub(1))
    }

    fn in_data(&self, data: &[u8]) -> Option<String> {
        if let Some(sieve) = &self.sieve {
            self.in_text(&sieve.candidates(data))?;
        }
        self.in_text(&String::from_utf8_lossy(data))
    }

    fn in_text(&self, text: &str) -> Option<String> {
        self.excerpt(text).or_else(|| {
            let plain = spelling::unescaped(text)?;
            // Chaincode arguments are often JSON inside a JSON string.
            self.excerpt(&plain)
                .or_else(|| self.excerpt(&spelling::unescaped(&plain)?))
        })
    }

    fn excerpt(&self, text: &str) -> Option<String> {
        let text = spelling::composed(text);
        let found = spelling::find(&text, &self.text)?;
        let start = (0..=found.saturating_sub(CONTEXT_BYTES.0)).rfind(|at| text.is_char_boundary(*at))?;
        let start = word_start(&text, start);
        let excerpt = one_line(&text[start..], found - start + self.text.len() + CONTEXT_BYTES.1);
        Some(if start > 0 {
            format!("…{excerpt}")
        } else {
            excerpt
        })
    }

    fn in_bytes(&self, data: &[u8]) -> Option<String> {
        let wanted = self.bytes.as_ref()?;
        let found = memchr::memmem::find(data, wanted)?;
        Some(format!("{} at byte {found}", self.text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_found_however_it_is_encoded() {
        for (typed, payload, excerpt) in [
            ("ZÜRICH", r"Z\u00fcrich", "Zürich"),
            ("Zürich", "Zu\u{308}rich", "Zürich"),
            (r"Z\u00fc", r"Z\u00fcrich", r"Z\u00fcrich"),
            ("\u{338}x", "h\u{307}\u{338}x", "ḣ\u{338}x"),
            ("a & b", r"a \\u0026 b", "a & b"),
            ("a/😀", r"\ud83d a\/\ud83d\ude00\", r"\ud83d a/😀\"),
            (r"c:\new", r"C:\\new", r"C:\new"),
            ("strasse 1", "Straße\u{a0} 1", "Straße\u{a0} 1"),
            (" O’Neil\u{200b} ", "O'Neil", "O'Neil"),
        ] {
            let needle = Needle::new(typed).unwrap();
            assert_eq!(needle.in_text(payload).as_deref(), Some(excerpt), "{typed}");
            assert_eq!(needle.in_text(r"other \u00fc"), None);
            let binary = [b"\xff", payload.as_bytes(), b"\xc3"].concat();
            assert_eq!(
                needle.in_data(&binary),
                Some(format!("\u{fffd}{excerpt}\u{fffd}"))
            );
        }
    }

    #[test]
    fn first_match_is_located_in_the_original_bytes() {
        for padding in [0, 5, MATCH_BYTES_MAX - 1, 100_000] {
            let before = [r"\u00e4ß ".repeat(padding / 9).as_bytes(), b"\xff "].concat();
            let data = [&before, r"Z\u00fcrich or Zürich".as_bytes()].concat();
            for typed in ["zürich", "0x5a5c"] {
                assert_eq!(Needle::new(typed).unwrap().offset(&data), Some(before.len()));
            }
            assert_eq!(Needle::new("Bern").unwrap().offset(&data), None);
        }
    }

    #[test]
    fn excerpt_does_not_start_inside_a_number() {
        let text = format!("pay 1500 {}pears", "x ".repeat(10) + " ");
        let excerpt = Needle::new("pears").unwrap().in_text(&text).unwrap();
        assert!(excerpt.starts_with("…1500 "), "{excerpt}");
    }

    #[test]
    fn match_spans_invalid_bytes_only_if_typed() {
        let is_found = |typed| Needle::new(typed).unwrap().in_data(b"pears\xffapples").is_some();
        assert_eq!(
            ["pearsapples", "pears\0apples", "s\u{fffd}a"].map(is_found),
            [false, false, true]
        );
    }

    #[test]
    fn sieve_keeps_every_spelling_of_every_character() {
        let nfd = icu_normalizer::DecomposingNormalizerBorrowed::new_nfd();
        for char in ('!'..='\u{3100}')
            .chain('\u{fb00}'..='\u{fb4f}')
            .chain(['한', '😀'])
        {
            let text = char.to_string().repeat(2);
            let Ok(needle) = Needle::new(&text) else { continue };
            let escaped: Vec<_> = text.encode_utf16().map(|unit| format!("\\u{unit:04X}")).collect();
            for spelling in [
                &text,
                &*nfd.normalize(&text),
                &text.to_uppercase(),
                &escaped.concat(),
            ] {
                let data = [b"\xff", spelling.as_bytes(), b"\xc3"].concat();
                let expected = needle.in_text(&String::from_utf8_lossy(&data));
                assert_eq!(needle.in_data(&data), expected, "{spelling}");
            }
        }
    }
}
