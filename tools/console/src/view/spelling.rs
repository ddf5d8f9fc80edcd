//! Compares text as a person reads it, however a program has encoded it.

use std::borrow::Cow;
use std::sync::OnceLock;

use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};

/// Joins letters with their accents, which macOS stores separately.
pub(super) fn composed(text: &str) -> Cow<'_, str> {
    ComposingNormalizerBorrowed::new_nfc().normalize(text)
}

/// Removes differences of case and typography.
pub(super) fn folded(text: &str) -> String {
    let mut folded = String::with_capacity(text.len());
    text.chars().for_each(|char| push_folded(&mut folded, char));
    folded
}

/// Looks most characters up in a table, because the standard library's case mappings take several times as long.
fn push_folded(folded: &mut String, char: char) {
    /// For each page of 256 characters, those that become a single character other than a space.
    static PAGES: [OnceLock<Vec<Option<char>>>; 256] = [const { OnceLock::new() }; 256];
    let (page, offset) = (char as usize / 256, char as usize % 256);
    let single = |offset| {
        let mut folded = String::new();
        push_folded_slowly(&mut folded, char::from_u32(u32::from(char) & !0xff | offset)?);
        folded.parse().ok().filter(|char| *char != ' ')
    };
    match PAGES
        .get(page)
        .and_then(|page| page.get_or_init(|| (0..256).map(single).collect())[offset])
    {
        Some(char) => folded.push(char),
        None => push_folded_slowly(folded, char),
    }
}

fn push_folded_slowly(folded: &mut String, char: char) {
    match char {
        _ if char.is_whitespace() => folded.extend((!folded.ends_with(' ')).then_some(' ')),
        '‘' | '’' => folded.push('\''),
        '“' | '”' | '„' => folded.push('"'),
        '\u{2010}'..='\u{2014}' | '\u{2212}' => folded.push('-'),
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{feff}' => {}
        'İ' => folded.push('i'),
        // Upper case first, so that ß equals ss.
        _ => folded.extend(char.to_uppercase().flat_map(char::to_lowercase)),
    }
}

/// Discards the parts of a payload that cannot belong to a match, which are almost all of a binary payload.
pub(super) struct Sieve {
    /// Whether a match can contain each byte: the needle's bytes in either case, escapes, spaces and other UTF-8.
    is_usable: [bool; 256],
    /// The length of the shortest match.
    bytes_min: usize,
}

impl Sieve {
    /// `needle` must be [`folded`] and not empty. Returns `None` if invalid UTF-8 can match it.
    pub(super) fn new(needle: &str) -> Option<Self> {
        let letters = DecomposingNormalizerBorrowed::new_nfd().normalize(needle);
        let mut is_usable = [false; 256];
        for byte in letters
            .bytes()
            .chain(*b"\\\"/0123456789abcdefnrtu \t\n\x0b\x0c\r")
            .chain(0x80..=0xf4)
        {
            is_usable[usize::from(byte)] = true;
            is_usable[usize::from(byte.to_ascii_uppercase())] = true;
        }
        // Two bytes become at most three characters, and at most two of ASCII.
        let bytes_min = if needle.is_ascii() {
            needle.len()
        } else {
            (2 * needle.chars().count()).div_ceil(3)
        };
        (!needle.contains('\u{fffd}')).then_some(Self { is_usable, bytes_min })
    }

    /// Returns a text that matches if `data` matches.
    #[expect(
        clippy::needless_bitwise_bool,
        reason = "branches on random bytes are mispredicted"
    )]
    pub(super) fn candidates(&self, data: &[u8]) -> String {
        let byte = |at: usize| data.get(at).copied().unwrap_or_default();
        // Without branches, which random data would mispredict.
        let is_unusable = |at: &usize| {
            let (before, this, after) = (byte(at.wrapping_sub(1)), byte(*at), byte(at + 1));
            let is_stray = (this >> 6 == 2) & (before < 0x80) | (this >= 0xc0) & (after >> 6 != 2);
            is_stray | !self.is_usable[usize::from(this)]
        };
        let (mut runs, mut start) = (Vec::new(), 0);
        while start + self.bytes_min <= data.len() {
            let window = start..start + self.bytes_min;
            start = 1 + window.clone().rfind(is_unusable).unwrap_or_else(|| {
                let end = (window.end..data.len()).find(is_unusable).unwrap_or(data.len());
                // The previous byte may be the letter that takes this run's first accent.
                runs.extend_from_slice(&data[start.saturating_sub(1)..end]);
                runs.push(0);
                end
            });
        }
        String::from_utf8(runs).unwrap_or_else(|runs| {
            let texts = runs.as_bytes().utf8_chunks().map(|chunk| chunk.valid());
            texts
                .filter(|text| text.len() >= self.bytes_min)
                .flat_map(|text| [text, "\0"])
                .collect()
        })
    }
}

/// Returns the offset in `text` of the first match of `needle`, which must be [`folded`].
pub(super) fn find(text: &str, needle: &str) -> Option<usize> {
    let (found, mut prefix) = (folded(text).find(needle)?, String::new());
    text.char_indices().find_map(|(offset, char)| {
        push_folded(&mut prefix, char);
        (prefix.len() > found).then_some(offset)
    })
}

/// Resolves JSON escapes, also where the JSON is part of a binary message. Returns `None` if there are none.
pub(super) fn unescaped(text: &str) -> Option<String> {
    let (mut plain, mut rest) = (String::new(), text);
    while let Some(at) = rest.find('\\') {
        let (char, bytes) = escape(&rest[at..]).unwrap_or(('\\', 1));
        plain.push_str(&rest[..at]);
        plain.push(char);
        rest = &rest[at + bytes..];
    }
    (plain.len() + rest.len() < text.len()).then(|| plain + rest)
}

/// Returns the character and the length of the JSON escape at the start of `text`.
fn escape(text: &str) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let mut bytes = [0; 2];
        hex::decode_to_slice(text.get(at..at + 6)?.strip_prefix("\\u")?, &mut bytes).ok()?;
        Some(u16::from_be_bytes(bytes))
    };
    let letter = text.as_bytes().get(1)?;
    if let Some(at) = br#""\/bfnrt"#.iter().position(|known| known == letter) {
        return Some((b"\"\\/\x08\x0c\n\r\t"[at].into(), 2));
    }
    let char = char::decode_utf16([0, 6].into_iter().map_while(unit))
        .next()?
        .ok()?;
    Some((char, 6 * char.len_utf16()))
}
