//! Finds and decodes the first PEM block in a text, as Fabric does.
//!
//! A block begins with `-----BEGIN LABEL-----` at the start of a line and ends with the END line of the same label.
//! Surrounding text, header lines and the label itself are ignored (`docs/spec/rules.md` §10.2). A malformed block is
//! skipped in favour of the next one.

use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use zeroize::Zeroizing;

const DASHES: &[u8] = b"-----";
const BEGIN: &[u8] = b"-----BEGIN ";
const END: &[u8] = b"-----END ";
/// Base64 characters per line when encoding.
const LINE_CHARACTERS: usize = 64;

/// Padding is required. Unused bits in the last character may have any value.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::RequireCanonical),
);

/// Returns the content of the first well-formed block, if any. Always runs in linear time, because the input comes from
/// clients.
pub(crate) fn first_block(text: &[u8]) -> Option<Vec<u8>> {
    let mut rest = text;
    let mut last: Option<Body<'_>> = None;
    loop {
        rest = after_begin(rest)?;
        let (first_line, below) = split_line(rest);
        rest = below;
        let Some(label) = first_line.strip_suffix(DASHES) else {
            continue;
        };
        // A BEGIN line may be a header line of the previous block, in which case they share a body.
        let shared = last.take().filter(|body| below.len() >= body.begin.len());
        let mut body = shared.unwrap_or_else(|| Body::below(below));
        if let Some(content) = body.read(label, below.len() > body.begin.len()) {
            return Some(content);
        }
        last = Some(body);
    }
}

/// Like [`first_block`], but also skips the blocks that Go 1.26 skips: those with a BEGIN or END marker in a header,
/// and those that end in CR without LF.
pub(crate) fn first_block_in_go(text: &[u8]) -> Option<Vec<u8>> {
    let (mut start, mut end) = (None, 0);
    text.split_inclusive(|byte| *byte == b'\n').find_map(|line| {
        end += line.len();
        if line.starts_with(END) {
            return first_block(&text[start.take()?..end]).filter(|_| !line.ends_with(b"\r"));
        }
        if let Some(column) = line.windows(BEGIN.len()).rposition(|window| window == BEGIN) {
            start = (column == 0).then_some(end - line.len());
        }
        None
    })
}

/// Returns the contents of all blocks, if there are any and each is well formed, has this label and has no headers.
/// All parsers find the same blocks in such a text. Comment lines around the blocks are allowed.
pub fn plain_blocks(text: &[u8], label: &str) -> Option<Vec<Vec<u8>>> {
    let [begin, end] = [BEGIN, END].map(|marker| [marker, label.as_bytes(), DASHES].concat());
    let (mut blocks, mut body, mut rest) = (Vec::new(), None::<Vec<u8>>, text);
    while !rest.is_empty() {
        let (line, below) = split_line(rest);
        match &mut body {
            None if line == begin => body = Some(Vec::new()),
            None if find(line, BEGIN).or(find(line, END)).is_some() => return None,
            None => {}
            Some(_) if line == end => blocks.push(decode(&body.take()?)?),
            Some(base64) => base64.extend(line),
        }
        rest = below;
    }
    (body.is_none() && !blocks.is_empty() && !text.ends_with(b"\r")).then_some(blocks)
}

/// The part of a block after its header lines.
struct Body<'a> {
    /// The text from the start of the body onward.
    begin: &'a [u8],
    /// The base64 and the text after `-----END `. `None` if the body is malformed.
    parts: Option<(&'a [u8], &'a [u8])>,
}

impl<'a> Body<'a> {
    /// Finds the body for the BEGIN line that precedes `text`.
    fn below(text: &'a [u8]) -> Self {
        let mut begin = text;
        while let (line, next) = split_line(begin)
            && line.contains(&b':')
        {
            begin = next;
        }
        // Base64 has no dash, so the first dash starts the END line unless the body is malformed.
        let dash = begin.iter().position(|byte| *byte == b'-');
        let (before, after) = begin.split_at(dash.unwrap_or_default());
        Self {
            begin,
            parts: before.strip_suffix(b"\n").zip(after.strip_prefix(END)),
        }
    }

    /// Returns the decoded content if the END line has this label.
    fn read(&mut self, label: &[u8], has_headers: bool) -> Option<Vec<u8>> {
        let (base64, trailer) = match self.begin.strip_prefix(END) {
            Some(trailer) if !has_headers => (&self.begin[..0], trailer),
            _ => self.parts?,
        };
        if !is_end_line(label, trailer) {
            return None;
        }
        let content = decode(base64);
        if content.is_none() {
            self.parts = None; // the body is invalid with any label
        }
        content
    }
}

/// Returns the text after the next BEGIN at the start of a line. `text` itself starts a line.
fn after_begin(text: &[u8]) -> Option<&[u8]> {
    let next_line = || find(text, &[b"\n", BEGIN].concat()).map(|start| &text[start + 1 + BEGIN.len()..]);
    text.strip_prefix(BEGIN).or_else(next_line)
}

/// Whether `trailer`, which follows `-----END `, ends a block with this label.
fn is_end_line(label: &[u8], trailer: &[u8]) -> bool {
    let suffix = trailer
        .strip_prefix(label)
        .and_then(|rest| rest.strip_prefix(DASHES));
    let Some(suffix) = suffix else {
        return false;
    };
    let blanks = suffix.iter().take_while(|byte| b" \t".contains(byte)).count();
    matches!(&suffix[blanks..], [] | [b'\r'] | [b'\n', ..] | [b'\r', b'\n', ..])
}

fn decode(base64: &[u8]) -> Option<Vec<u8>> {
    // The block may be a private key.
    let characters: Zeroizing<Vec<u8>> = base64
        .iter()
        .copied()
        .filter(|c| !b" \t\r\n".contains(c))
        .collect::<Vec<u8>>()
        .into();
    BASE64.decode(characters.as_slice()).ok()
}

/// Splits off the first line, without its line ending and trailing whitespace.
fn split_line(text: &[u8]) -> (&[u8], &[u8]) {
    let (line, rest) = match text.iter().position(|byte| *byte == b'\n') {
        Some(end) => (&text[..end], &text[end + 1..]),
        None => (text, &text[text.len()..]),
    };
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let used = line
        .iter()
        .rposition(|byte| !b" \t".contains(byte))
        .map_or(0, |last| last + 1);
    (&line[..used], rest)
}

fn find(text: &[u8], wanted: &[u8]) -> Option<usize> {
    text.windows(wanted.len()).position(|window| window == wanted)
}

/// Encodes `content` as a PEM block with the given label and 64-character lines.
pub(crate) fn encode(label: &str, content: &[u8]) -> String {
    let base64 = BASE64.encode(content);
    let mut out = format!("-----BEGIN {label}-----\n");
    let mut rest = base64.as_str();
    while !rest.is_empty() {
        let (line, next) = rest.split_at(rest.len().min(LINE_CHARACTERS));
        out.push_str(line);
        out.push('\n');
        rest = next;
    }
    out.push_str("-----END ");
    out.push_str(label);
    out.push_str("-----\n");
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(text: &str) -> Option<Vec<u8>> {
        first_block(text.as_bytes())
    }

    #[test]
    fn encoding_and_decoding_round_trip() {
        for length in [0, 1, 47, 48, 49, 500] {
            let content = vec![0xa5; length];
            assert_eq!(block(&encode("CERTIFICATE", &content)), Some(content), "{length}");
        }
    }

    #[test]
    fn label_and_surrounding_text_do_not_matter() {
        let text = "notes\n-----BEGIN JUNK-----\r\nAQ ID\t\r\n-----END JUNK----- \r\nmore";
        assert_eq!(block(text), Some(vec![1, 2, 3]));
    }

    #[test]
    fn header_lines_are_skipped() {
        assert_eq!(
            block("-----BEGIN A-----\nKey: value\n\nAQID\n-----END A-----"),
            Some(vec![1, 2, 3])
        );
    }

    #[test]
    fn malformed_block_is_skipped() {
        let good = "\n-----BEGIN B-----\nAQID\n-----END B-----\n";
        for bad in [
            "-----BEGIN A-----\n!!!!\n-----END A-----",
            "-----BEGIN A\nAQI\n",
            "-----BEGIN A-----\nAAAA\n-----END C-----",
            "-----BEGIN A-----\nAAAA\n-----END A-----x",
        ] {
            assert_eq!(block(&format!("{bad}{good}")), Some(vec![1, 2, 3]), "{bad}");
        }
    }

    #[test]
    fn begin_counts_only_at_the_start_of_a_line() {
        assert_eq!(block(" -----BEGIN A-----\nAQID\n-----END A-----\n"), None);
        assert_eq!(block("AQID"), None);
        assert_eq!(block(""), None);
    }

    #[test]
    fn padding_is_required_and_trailing_bits_are_ignored() {
        assert_eq!(block("-----BEGIN A-----\nAQ\n-----END A-----\n"), None);
        assert_eq!(block("-----BEGIN A-----\nAR==\n-----END A-----\n"), Some(vec![1]));
    }

    #[test]
    fn begin_line_among_headers_starts_a_block() {
        let begins = "-----BEGIN A:-----\n-----BEGIN B:-----\n";
        for (label, content) in [
            ("A:", Some(vec![1, 2, 3])),
            ("B:", Some(vec![1, 2, 3])),
            ("C:", None),
        ] {
            let text = format!("{begins}AQID\n-----END {label}-----\n");
            assert_eq!(block(&text), content, "{label}");
        }
    }

    #[test]
    fn end_line_directly_after_headers_is_rejected() {
        assert_eq!(block("-----BEGIN A-----\n-----END A-----\n"), Some(vec![]));
        assert_eq!(block("-----BEGIN A-----\nKey: value\n-----END A-----\n"), None);
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test measures elapsed time")]
    fn long_malformed_text_is_rejected_quickly() {
        for (begin, end) in [
            ("-----BEGIN A-----\n", ""),
            ("-----BEGIN A:-----\n", "AAAAA\n-----END A:-----\n"),
        ] {
            let text = begin.repeat(100_000) + end;
            let started_at = std::time::Instant::now();
            assert_eq!(block(&text), None);
            assert!(
                started_at.elapsed() < std::time::Duration::from_secs(10),
                "{begin}"
            );
        }
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_text_never_panics(text in "(-----(BEGIN|END) [A:]?-----|\n|[A-Za-z0-9=: ]){0,40}") {
            let _ = block(&text);
        }
    }
}
