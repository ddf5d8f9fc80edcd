//! Names the characters that documents and web pages put in place of ASCII syntax. They are hard to see in an error
//! message, and a parser may accept them as part of a value.

use std::fmt;

/// A character that is probably not what its author intended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lookalike {
    /// The position in bytes.
    pub offset: usize,
    character: char,
    /// The name and the fix.
    description: (&'static str, &'static str),
}

/// Whether `character` is invisible, or is white space outside of ASCII.
fn is_space(character: char) -> bool {
    matches!(character, '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}' | '\u{feff}')
        || (character.is_whitespace() && !character.is_ascii())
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
            _ if !is_space(character) => return None,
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
    let (offset, _) = ends.find(|(_, character)| is_space(*character))?;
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
        ] {
            let found = find(value).unwrap();
            assert_eq!(found.offset, offset, "{value:?}");
            assert!(found.to_string().starts_with(name), "{found}");
        }
    }

    #[test]
    fn ordinary_text_has_no_lookalikes() {
        for value in ["", "--channel", "Müller – Söhne", "O’Neil", "a\nb\t", "`a`"] {
            assert_eq!(find(value), None, "{value:?}");
        }
    }
}
