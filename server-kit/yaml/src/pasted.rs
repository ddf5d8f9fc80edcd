//! Normalizes text that was altered by an editor, a mail client or a clipboard.

use std::io;
use std::path::Path;

use crate::blanks::is_odd;

/// Decodes UTF-8, or UTF-16 with a byte-order mark, which Windows PowerShell writes. The mark is removed.
pub fn decode(bytes: &[u8]) -> Option<String> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let units = pairs.iter().copied().map(unit);
        let text: Result<String, _> = char::decode_utf16(units).collect();
        text.ok().filter(|_| rest.is_empty())
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
    }
}

/// Reads a text file in any encoding that [`decode`] accepts.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    let invalid = "the file is not valid UTF-8 or UTF-16 text; save it as UTF-8";
    decode(&input::file::read(path)?).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, invalid))
}

/// Converts ASCII text with a byte-order mark to plain ASCII. Other content is unchanged, since a key may be binary.
pub fn normalize_key(content: Vec<u8>) -> Vec<u8> {
    let text = decode(&content).filter(|text| text.is_ascii());
    text.map_or(content, String::into_bytes)
}

/// Removes white space and invisible characters from both ends.
pub fn trim(text: &str) -> &str {
    text.trim_matches(is_blank)
}

/// Removes the characters that mail and chat programs add to a long hexadecimal string: line breaks, indentation,
/// reply markers, soft hyphens, the soft breaks of quoted-printable, quotes and a final full stop.
pub fn unwrap_hex(text: &str) -> String {
    let is_added = |character| is_blank(character) || "<>=\u{ad}\"'`“”„‘’".contains(character);
    let digits: String = text.chars().filter(|&character| !is_added(character)).collect();
    digits.trim_end_matches('.').to_owned()
}

/// Describes a character in a command-line argument that is hard to see and was probably not intended.
pub fn suspicious_character(argument: &str) -> Option<String> {
    if argument.ends_with('\r') {
        return Some("a carriage return; save the script with Unix line endings".to_owned());
    }
    match argument.chars().next()? {
        '‐'..='―' | '−' => return Some("a typographic dash; type - or -- instead".to_owned()),
        '“' | '”' | '„' | '‘' | '’' => {
            return Some(
                "typographic quotes, which the shell does not strip; type \" or ' instead".to_owned(),
            );
        }
        _ => {}
    }
    argument
        .chars()
        .find(|&character| is_odd(character))
        .map(crate::blanks::described)
}

fn is_blank(character: char) -> bool {
    character.is_whitespace() || is_odd(character)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved_forms(text: &str) -> [Vec<u8>; 4] {
        let marked = format!("\u{feff}{text}");
        [
            text.into(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.into(),
        ]
    }

    #[test]
    fn all_windows_encodings_decode_to_the_same_text() {
        for saved in saved_forms("Pin: zwölf\r\n") {
            assert_eq!(decode(&saved).as_deref(), Some("Pin: zwölf\r\n"));
        }
        assert_eq!(decode(b"\xff\xfea\0b"), None);
        assert_eq!(decode(b"zw\xf6lf"), None);
    }

    #[test]
    fn text_keys_are_normalized_and_binary_keys_unchanged() {
        for saved in saved_forms("c0ffee\r\n") {
            assert_eq!(normalize_key(saved), b"c0ffee\r\n");
        }
        let binary = b"\xff\xfe\x81\x17\x33\x90".to_vec();
        assert_eq!(normalize_key(binary.clone()), binary);
    }

    #[test]
    fn wrapped_and_quoted_hex_is_restored() {
        for pasted in [
            "0a\r\n1b2c",
            "> 0a1\n> b2c\n",
            "0a1=\r\nb2c",
            "“0a\u{200b}1b\u{a0}2c”.",
        ] {
            assert_eq!(unwrap_hex(pasted), "0a1b2c", "{pasted:?}");
        }
        assert_eq!(unwrap_hex("0a…2c"), "0a…2c");
    }

    #[test]
    fn suspicious_characters_are_named() {
        for (argument, cause) in [
            ("eur\r", "carriage return"),
            ("–channel", "dash"),
            ("“shop”", "quotes"),
            ("--channel\u{a0}trade", "no-break space"),
            ("trade\u{200e}", "invisible"),
        ] {
            assert!(
                suspicious_character(argument).unwrap().contains(cause),
                "{argument:?}"
            );
        }
        for argument in ["", "--channel", "Müller – Söhne", "a\nb"] {
            assert_eq!(suspicious_character(argument), None);
        }
    }
}
