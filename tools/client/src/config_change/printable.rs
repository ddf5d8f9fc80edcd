//! Prepares text from a config for a terminal, where it could otherwise hide or imitate other lines.

use super::facts::fingerprint;

/// Longer than any legal name or hash.
const WORD_BYTES_MAX: usize = 512;
/// How much of the start and of the end of a longer word is shown.
const EXCERPT_BYTES: usize = 100;

/// Returns `text` as one line. Invisible characters are escaped, padding is counted, and very long words are shortened.
/// No word is omitted.
pub fn printable(text: &str) -> String {
    let runs = text.as_bytes().chunk_by(|a, b| (*a == b' ') == (*b == b' '));
    let runs: Vec<_> = runs.collect();
    let shown = runs.iter().enumerate().map(|(index, run)| {
        let is_inside = index > 0 && index + 1 < runs.len();
        match run {
            [b' '] if is_inside => " ".to_owned(),
            [b' ', ..] => format!("[{} space(s)]", run.len()),
            _ => word(run),
        }
    });
    shown.collect()
}

fn word(bytes: &[u8]) -> String {
    let text = |part: &[u8]| escaped(&String::from_utf8_lossy(part));
    if bytes.len() <= WORD_BYTES_MAX {
        return text(bytes);
    }
    let start = text(&bytes[..EXCERPT_BYTES]);
    let end = text(&bytes[bytes.len() - EXCERPT_BYTES..]);
    format!("{start}[shortened: {}]{end}", fingerprint(bytes))
}

/// Escapes all characters except printable ASCII, `§` and the letters of Latin-1. Others can be invisible, reorder or
/// overdraw the line, or look like another letter.
pub fn escaped(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for one in text.chars() {
        if matches!(one, ' '..='~' | '§' | '\u{c0}'..='\u{ff}' | char::REPLACEMENT_CHARACTER) {
            shown.push(one);
        } else {
            shown.extend(one.escape_unicode());
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_text_is_unchanged() {
        for text in ["", "OR('Org1MSP.admin', 'Org2MSP.admin')", "L=Z\u{fc}rich, CN=ca"] {
            assert_eq!(printable(text), text);
        }
    }

    #[test]
    fn invisible_and_confusable_characters_are_escaped() {
        for one in
            "\n\r\u{1b}\u{9b}\u{a0}\u{ad}\u{301}\u{43e}\u{200b}\u{2028}\u{202e}\u{2066}\u{3164}".chars()
        {
            assert_eq!(
                printable(&format!("a{one}b")),
                format!("a{}b", one.escape_unicode())
            );
        }
    }

    #[test]
    fn padding_is_counted() {
        let padded = format!(" a{}needs ", " ".repeat(70));
        assert_eq!(printable(&padded), "[1 space(s)]a[70 space(s)]needs[1 space(s)]");
    }

    #[test]
    fn long_word_does_not_hide_later_words() {
        let shown = printable(&format!("OR('{}.admin', 'X.admin')", "\u{20ac}".repeat(100_000)));
        assert!(
            shown.len() < 1000 && shown.ends_with(".admin', 'X.admin')"),
            "{shown}"
        );
    }
}
