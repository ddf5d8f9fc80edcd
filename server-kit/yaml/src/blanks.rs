//! Finds characters that look like spaces but are not YAML whitespace. They are common in text copied from web pages
//! and documents.

use std::fmt;
use std::ops::RangeInclusive;

/// A space lookalike where YAML expects whitespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OddBlank {
    /// The 1-based line number.
    pub line: usize,
    /// The 1-based column, in characters.
    pub column: usize,
    pub character: char,
}

/// Whether `character` looks like a space or is invisible, and is neither space nor tab.
pub fn is_odd(character: char) -> bool {
    is_invisible(character) || (character.is_whitespace() && !character.is_ascii())
}

/// Zero-width characters, and the direction marks that Windows adds to copied text.
fn is_invisible(character: char) -> bool {
    matches!(character, '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}' | '\u{feff}')
}

/// Returns the last lookalike in `lines` (1-based) that changes the meaning: in the indentation, next to a colon, after
/// a list dash, or at the end of the line.
pub fn find(text: &str, lines: RangeInclusive<usize>) -> Option<OddBlank> {
    // A file may begin with a byte-order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let numbered = (1..).zip(text.lines());
    let within = numbered.filter(|(line, _)| lines.contains(line));
    let found = within.filter_map(|(line, content)| {
        let (column, character) = in_line(content)?;
        Some(OddBlank {
            line,
            column,
            character,
        })
    });
    found.last()
}

/// Returns the first significant lookalike in a line, with its column.
fn in_line(line: &str) -> Option<(usize, char)> {
    let is_blank = |character: char| character.is_whitespace() || is_odd(character);
    // The number of non-blank characters so far, and the last of them.
    let (mut count, mut last) = (0_usize, None);
    let mut odd = None;
    for (column, character) in (1..).zip(line.chars()) {
        if is_blank(character) {
            odd = odd.or(is_odd(character).then_some((column, character)));
            continue;
        }
        if count == 0 && character == '#' {
            return None;
        }
        let is_first = count == 0 || (count == 1 && last == Some('-'));
        if odd.is_some() && (is_first || last == Some(':') || character == ':') {
            return odd;
        }
        (count, last, odd) = (count + 1, Some(character), None);
    }
    odd
}

/// Formats a message such as `column 3 is a no-break space (U+00A0); ...`.
impl fmt::Display for OddBlank {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "column {} is {}", self.column, described(self.character))
    }
}

/// Describes the character and how to fix it.
pub fn described(character: char) -> String {
    let name = match character {
        '\u{a0}' | '\u{202f}' => "a no-break space",
        '\u{3000}' => "a full-width space",
        _ if is_invisible(character) => "an invisible character",
        _ => "a non-ASCII whitespace character",
    };
    let code = u32::from(character);
    format!("{name} (U+{code:04X}); replace it with an ordinary space, or delete it")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> Option<(usize, usize)> {
        find(text, 1..=9).map(|blank| (blank.line, blank.column))
    }

    #[test]
    fn significant_space_lookalikes_are_found() {
        for (text, location) in [
            ("A: 1\n\u{a0}\u{a0}B: 2", (2, 1)),
            ("  \u{a0}B: 2", (1, 3)),
            ("A:\u{a0}1", (1, 3)),
            ("A\u{a0}: 1", (1, 2)),
            ("-\u{3000}A: 1", (1, 2)),
            ("A: 1\u{200b}\nB: 2", (1, 5)),
            ("\u{feff}A:\u{a0}1", (1, 3)),
        ] {
            assert_eq!(found(text), Some(location), "{text:?}");
        }
    }

    #[test]
    fn lookalikes_in_values_and_comments_are_ignored() {
        for text in [
            "A: Z\u{a0}B",
            "# A:\u{a0}1",
            "\u{feff}A: 1",
            "A: 'x\u{a0}'",
            "A: 1\t",
        ] {
            assert_eq!(found(text), None, "{text:?}");
        }
        assert_eq!(find("A:\u{a0}1\nB: 2\n", 2..=2), None);
    }

    #[test]
    fn message_names_character_and_fix() {
        assert_eq!(
            find("A:\u{a0}1", 1..=1).unwrap().to_string(),
            "column 3 is a no-break space (U+00A0); replace it with an ordinary space, or delete it"
        );
    }
}
