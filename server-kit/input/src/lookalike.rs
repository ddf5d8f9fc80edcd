//! Names the characters that documents and web pages put in place of ASCII syntax. They are hard to see in an error
//! message, and a parser may accept them as part of a value.

use std::fmt;

use icu_properties::CodePointSetData;
use icu_properties::props::{DefaultIgnorableCodePoint, JoinControl, VariationSelector};

/// The Latin, Greek and Cyrillic letters precede this character. They need no joiners or variation selectors.
const FIRST_JOINING: char = '\u{600}';

/// A character that is probably not what its author intended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lookalike {
    /// The position in bytes.
    pub offset: usize,
    character: char,
    /// The name and the fix.
    description: (&'static str, &'static str),
}

/// Whether `character`, which follows `before`, is invisible or is white space outside of ASCII. Emoji and scripts such
/// as Persian need some invisible characters.
fn is_space(before: &str, character: char) -> bool {
    let is_spelling = before.ends_with(|previous| previous >= FIRST_JOINING)
        && (CodePointSetData::new::<JoinControl>().contains(character)
            || CodePointSetData::new::<VariationSelector>().contains(character));
    let is_invisible = CodePointSetData::new::<DefaultIgnorableCodePoint>().contains(character);
    !character.is_ascii() && !is_spelling && (is_invisible || character.is_whitespace())
}

/// Returns the first lookalike in an unquoted value. Quotes and dashes are ordinary text, except at the beginning.
pub fn find(value: &str) -> Option<Lookalike> {
    const SPACE: &str = "replace it with an ordinary space, or delete it";
    value.char_indices().find_map(|(offset, character)| {
        let description = match (offset, character) {
            (0, '‘'..='‟') => ("a typographic quote", "type \" or ' instead"),
            (0, '‐'..='―' | '−') => ("a typographic dash", "type - instead"),
            (0, '`') if value.starts_with("```") => ("a Markdown code fence", "delete its line"),
            (_, '\u{a0}' | '\u{202f}') => ("a no-break space", SPACE),
            _ if !is_space(&value[..offset], character) => return None,
            _ if character.is_whitespace() => ("a non-ASCII space", SPACE),
            _ => ("an invisible character", "delete it"),
        };
        Some(Lookalike {
            offset,
            character,
            description,
        })
    })
}

/// Returns a space lookalike at either end of a value in which any other character is valid, such as a secret.
pub fn find_at_ends(value: &str) -> Option<Lookalike> {
    let mut characters = value.char_indices();
    let mut ends = [characters.next(), characters.next_back()].into_iter().flatten();
    let (offset, _) = ends.find(|&(offset, character)| is_space(&value[..offset], character))?;
    find(&value[offset..]).map(|found| Lookalike { offset, ..found })
}

impl fmt::Display for Lookalike {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, fix) = self.description;
        write!(f, "{name} (U+{:04X}); {fix}", u32::from(self.character))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookalikes_are_named_with_their_offset() {
        for (value, offset, name) in [
            ("–channel", 0, "a typographic dash (U+2013); type - instead"),
            ("“shop”", 0, "a typographic quote (U+201C)"),
            ("```yaml", 0, "a Markdown code fence"),
            ("--channel\u{a0}trade", 9, "a no-break space (U+00A0)"),
            ("-\u{3000}a", 1, "a non-ASCII space (U+3000)"),
            ("trade\u{200e}", 5, "an invisible character (U+200E)"),
            ("Bank\u{ad}MSP", 4, "an invisible character (U+00AD)"),
            ("\u{2068}Bank\u{2069}", 0, "an invisible character (U+2068)"),
            ("Bank\u{3164}", 4, "an invisible character (U+3164)"),
            ("Café\u{200d}", 5, "an invisible character (U+200D)"),
        ] {
            let found = find(value).unwrap();
            assert_eq!(found.offset, offset, "{value:?}");
            assert!(found.to_string().starts_with(name), "{found}");
        }
    }

    #[test]
    fn joiners_that_a_spelling_needs_are_accepted() {
        for value in ["می\u{200c}رود", "👩\u{200d}💻", "❤\u{fe0f}"] {
            assert_eq!(find(value).or(find_at_ends(value)), None, "{value:?}");
        }
    }

    #[test]
    fn ordinary_text_has_no_lookalikes() {
        for value in ["", "--channel", "Müller – Söhne", "O’Neil", "a\nb\t", "`a`"] {
            assert_eq!(find(value), None, "{value:?}");
        }
    }
}
