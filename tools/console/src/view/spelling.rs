//! Compares text as a person reads it, however a program has encoded it.

use std::borrow::Cow;

use icu_normalizer::ComposingNormalizerBorrowed;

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

fn push_folded(folded: &mut String, char: char) {
    match char {
        _ if char.is_whitespace() => folded.extend((!folded.ends_with(' ')).then_some(' ')),
        // Binary payloads consist mostly of these, which need no table lookup.
        '\0'..='\x7f' | '\u{fffd}' => folded.push(char.to_ascii_lowercase()),
        '‘' | '’' => folded.push('\''),
        '“' | '”' | '„' => folded.push('"'),
        '\u{2010}'..='\u{2014}' | '\u{2212}' => folded.push('-'),
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{feff}' => {}
        'İ' => folded.push('i'),
        // Upper case first, so that ß equals ss.
        _ => folded.extend(char.to_uppercase().flat_map(char::to_lowercase)),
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
    /// The lengths of `\n`, of `\u00fc` and of a surrogate pair.
    const ESCAPE_BYTES: [usize; 3] = [2, 6, 12];
    let (mut plain, mut rest) = (String::new(), text);
    while let Some(at) = rest.find('\\') {
        let escape = ESCAPE_BYTES.into_iter().find_map(|bytes| {
            let quoted = format!("\"{}\"", rest.get(at..at + bytes)?);
            Some((serde_json::from_str::<char>(&quoted).ok()?, bytes))
        });
        let (char, bytes) = escape.unwrap_or(('\\', 1));
        plain.push_str(&rest[..at]);
        plain.push(char);
        rest = &rest[at + bytes..];
    }
    (plain.len() + rest.len() < text.len()).then(|| plain + rest)
}
