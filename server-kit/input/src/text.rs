//! Decodes text: UTF-8, or UTF-16 with a byte-order mark, which Windows PowerShell writes.

use std::io;

use encoding_rs::{Encoding, UTF_8};

/// Returns the text without its byte-order mark. Line endings are unchanged.
///
/// # Errors
/// Gives the line and column of the first invalid bytes, or of a NUL, which YAML would take for the end of the file.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    let (wrong, cause) = if is_malformed {
        (
            char::REPLACEMENT_CHARACTER,
            format!("is not valid {}", encoding.name()),
        )
    } else {
        ('\0', "is a NUL character".to_owned())
    };
    let Some((before, _)) = text.split_once(wrong) else {
        return Ok(text.into_owned());
    };
    let line = before.split('\n').count();
    let column = before.chars().rev().take_while(|&other| other != '\n').count() + 1;
    let message = format!("line {line}, column {column} {cause}; save the file as UTF-8 text");
    Err(io::Error::new(io::ErrorKind::InvalidData, message))
}

/// Converts text with a byte-order mark to plain UTF-8, and returns any other content unchanged.
///
/// A random key can begin like a mark, so the content counts as text only if it is mostly ASCII, as PEM and JSON are.
pub fn decode_unless_binary(content: Vec<u8>) -> Vec<u8> {
    let is_text = |text: &String| {
        let is_binary = |character: char| character.is_control() && !character.is_whitespace();
        !text.contains(is_binary) && 2 * text.bytes().filter(u8::is_ascii).count() >= text.len()
    };
    let text = Encoding::for_bom(&content).and_then(|_| decode(&content).ok());
    text.filter(is_text).map_or(content, String::into_bytes)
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
        for text in ["Pin: zwölf\r\n", "c0ffee\r\n", "replaced: \u{fffd}", ""] {
            for saved in saved_forms(text) {
                assert_eq!(decode(&saved).unwrap(), text);
                assert_eq!(decode_unless_binary(saved), text.as_bytes());
            }
        }
    }

    #[test]
    fn invalid_text_is_reported_with_location() {
        for (bytes, cause) in [
            (&b"\xff\xfea\0b"[..], "line 1, column 2 is not valid UTF-16LE"),
            (b"a\r\n\xc3\xa9 zw\xf6lf", "line 2, column 5 is not valid UTF-8"),
            (b"\0a\0:", "line 1, column 1 is a NUL character"),
        ] {
            let error = decode(bytes).unwrap_err().to_string();
            assert_eq!(error, format!("{cause}; save the file as UTF-8 text"));
        }
    }

    #[test]
    fn binary_content_is_unchanged() {
        for binary in [
            &b"\x30\x82\x01"[..],
            b"\xff\xfe\x81\x17\x33\x90",
            b"\xff\xfe\n\0\x02\0a\0b\0",
            b"\xef\xbb\xbf\x81\x17",
        ] {
            assert_eq!(decode_unless_binary(binary.to_vec()), binary);
        }
    }
}
