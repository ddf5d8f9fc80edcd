//! Just enough strict DER for block headers, proposals, signatures, keys and certificates.
//!
//! Only single-byte tags and definite lengths in their shortest form are accepted. Reading anything else returns
//! `None`.

pub const INTEGER: u8 = 0x02;
/// Tag of a BIT STRING.
pub const BIT_STRING: u8 = 0x03;
/// Tag of an OCTET STRING.
pub const OCTET_STRING: u8 = 0x04;
/// Tag of an OBJECT IDENTIFIER.
pub const OBJECT_IDENTIFIER: u8 = 0x06;
pub const SEQUENCE: u8 = 0x30;

/// Maximum number of length bytes. Allows 2^32 - 1 bytes of content, more than any message has.
const LENGTH_BYTES_MAX: usize = 4;

/// Encodes one element whose content is the concatenation of `contents`.
pub fn encode(tag: u8, contents: &[&[u8]]) -> Vec<u8> {
    let length = contents.iter().map(|part| part.len()).sum::<usize>();
    let mut out = Vec::with_capacity(length + HEAD_BYTES_MAX);
    put_head(&mut out, tag, length);
    for part in contents {
        out.extend_from_slice(part);
    }
    out
}

/// Maximum size of a tag and length.
const HEAD_BYTES_MAX: usize = 2 + size_of::<usize>();

/// Encodes the tag and length of an element with `length` bytes of content, for callers that avoid copying the content.
pub fn head(tag: u8, length: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEAD_BYTES_MAX);
    put_head(&mut out, tag, length);
    out
}

fn put_head(out: &mut Vec<u8>, tag: u8, length: usize) {
    out.push(tag);
    let digits = length.to_be_bytes();
    let used = digits.iter().skip_while(|digit| **digit == 0).count();
    if length >= 0x80 {
        // A usize has at most 8 bytes, so the count fits the low bits.
        out.push(0x80 | u8::try_from(used).unwrap_or(8));
        out.extend_from_slice(&digits[digits.len() - used..]);
    } else {
        out.push(digits[digits.len() - 1]);
    }
}

/// Encodes an unsigned number, given as big-endian bytes, as an INTEGER.
pub fn encode_unsigned(bytes: &[u8]) -> Vec<u8> {
    let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
    let magnitude = &bytes[zeros..];
    match magnitude.first() {
        Some(first) if first & 0x80 == 0 => encode(INTEGER, &[magnitude]),
        // Zero, or a number whose first bit would read as a sign.
        _ => encode(INTEGER, &[&[0], magnitude]),
    }
}

/// Encodes text as `PrintableString` where every character allows it, else as `UTF8String`.
pub fn encode_text(text: &str) -> Vec<u8> {
    const PRINTABLE_STRING: u8 = 0x13;
    const UTF8_STRING: u8 = 0x0c;
    let is_printable = |c: char| c.is_ascii_alphanumeric() || " '()+,-./:=?".contains(c);
    let is_printable = text.chars().all(is_printable);
    let tag = if is_printable {
        PRINTABLE_STRING
    } else {
        UTF8_STRING
    };
    encode(tag, &[text.as_bytes()])
}

/// Encodes a signed number as an INTEGER.
pub fn encode_signed(value: i64) -> Vec<u8> {
    let bytes = value.to_be_bytes();
    // A first byte that only repeats the sign of the next one is left out.
    let repeats_sign = |pair: &&[u8]| pair[0] == if pair[1] & 0x80 == 0 { 0 } else { 0xff };
    let skipped = bytes.windows(2).take_while(repeats_sign).count();
    encode(INTEGER, &[&bytes[skipped..]])
}

/// Reads elements one after the other.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Reads the content of the next element, which must have this tag.
    pub fn read(&mut self, tag: u8) -> Option<&'a [u8]> {
        let (found, content, rest) = split(self.rest)?;
        if found != tag {
            return None;
        }
        self.rest = rest;
        Some(content)
    }

    /// Reads the content of the next element if it has this tag. Otherwise consumes nothing.
    pub fn read_optional(&mut self, tag: u8) -> Option<&'a [u8]> {
        if self.rest.first() == Some(&tag) {
            self.read(tag)
        } else {
            None
        }
    }

    /// Like [`read_optional`](Self::read_optional), but returns `default` if the element is absent, and `None` only if
    /// it is malformed.
    pub fn read_or(&mut self, tag: u8, default: &'a [u8]) -> Option<&'a [u8]> {
        if self.rest.first() == Some(&tag) {
            self.read(tag)
        } else {
            Some(default)
        }
    }

    /// Reads the next element, which must be a SEQUENCE, and returns a reader over its content.
    pub fn sequence(&mut self) -> Option<Reader<'a>> {
        self.read(SEQUENCE).map(Reader::new)
    }

    /// Reads the next element, which must be a minimally encoded non-negative INTEGER, and returns its magnitude
    /// without leading zeros.
    pub fn magnitude(&mut self) -> Option<&'a [u8]> {
        match self.read(INTEGER)? {
            [] => None,
            [0] => Some(&[]),
            [0, rest @ ..] if rest[0] & 0x80 != 0 => Some(rest),
            [first, ..] if *first == 0 || *first & 0x80 != 0 => None,
            content => Some(content),
        }
    }

    /// Reads the tag and content of the next element, of any type.
    pub fn any(&mut self) -> Option<(u8, &'a [u8])> {
        let (tag, content, rest) = split(self.rest)?;
        self.rest = rest;
        Some((tag, content))
    }

    /// Reads the whole next element: tag, length and content.
    pub fn element(&mut self) -> Option<&'a [u8]> {
        let (_, _, rest) = split(self.rest)?;
        let whole = &self.rest[..self.rest.len() - rest.len()];
        self.rest = rest;
        Some(whole)
    }
}

/// Splits `bytes` into the first element's tag and content, and the remainder.
fn split(bytes: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&tag, rest) = bytes.split_first()?;
    let (&first, rest) = rest.split_first()?;
    if tag & 0x1f == 0x1f {
        return None;
    }
    let (length, rest) = if first < 0x80 {
        (usize::from(first), rest)
    } else {
        long_length(usize::from(first & 0x7f), rest)?
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some((tag, content, rest))
}

/// Decodes a length of `count` bytes, and rejects non-minimal encodings.
fn long_length(count: usize, bytes: &[u8]) -> Option<(usize, &[u8])> {
    if count == 0 || count > LENGTH_BYTES_MAX {
        return None;
    }
    let (digits, rest) = bytes.split_at_checked(count)?;
    let length = digits.iter().fold(0, |sum, digit| sum << 8 | usize::from(*digit));
    let shortest = length >= 0x80 && digits[0] != 0;
    shortest.then_some((length, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_minimal() {
        let head = |length: usize| {
            let encoded = encode(
                OCTET_STRING,
                &[&vec![7; length / 2], &vec![7; length - length / 2]],
            );
            encoded[..encoded.len() - length].to_vec()
        };
        assert_eq!(head(0), [4, 0]);
        assert_eq!(head(127), [4, 127]);
        assert_eq!(head(128), [4, 0x81, 128]);
        assert_eq!(head(300), [4, 0x82, 1, 44]);
        assert_eq!(head(65_536), [4, 0x83, 1, 0, 0]);
    }

    #[test]
    fn numbers_are_minimal_and_positive() {
        assert_eq!(encode_unsigned(&[]), [2, 1, 0]);
        assert_eq!(encode_unsigned(&[0, 0]), [2, 1, 0]);
        assert_eq!(encode_unsigned(&[0, 0x7f]), [2, 1, 0x7f]);
        assert_eq!(encode_unsigned(&[0x80]), [2, 2, 0, 0x80]);
    }

    #[test]
    fn signed_numbers_are_minimal() {
        let cases: [(i64, &[u8]); 8] = [
            (0, &[2, 1, 0]),
            (127, &[2, 1, 0x7f]),
            (128, &[2, 2, 0, 0x80]),
            (-1, &[2, 1, 0xff]),
            (-128, &[2, 1, 0x80]),
            (-129, &[2, 2, 0xff, 0x7f]),
            (1 << 40, &[2, 6, 1, 0, 0, 0, 0, 0]),
            (i64::MIN, &[2, 8, 0x80, 0, 0, 0, 0, 0, 0, 0]),
        ];
        for (value, expected) in cases {
            assert_eq!(encode_signed(value), expected, "{value}");
        }
    }

    #[test]
    fn elements_longer_than_127_bytes_round_trip() {
        for length in [0, 1, 127, 128, 255, 256, 65_535, 65_536] {
            let content = vec![7; length];
            let encoded = encode(OCTET_STRING, &[&content]);
            let mut reader = Reader::new(&encoded);
            assert_eq!(reader.read(OCTET_STRING), Some(content.as_slice()), "{length}");
            assert!(reader.is_empty());
        }
    }

    #[test]
    fn lengths_not_in_shortest_form_are_refused() {
        for bytes in [&[4, 0x80][..], &[4, 0x81, 1, 0], &[4, 0x82, 0, 0x80], &[4, 2, 0]] {
            assert_eq!(Reader::new(bytes).read(OCTET_STRING), None, "{bytes:?}");
        }
    }

    #[test]
    fn integers_are_non_negative_and_shortest() {
        let read = |content: &[u8]| {
            let encoded = encode(INTEGER, &[content]);
            Reader::new(&encoded).magnitude().map(<[u8]>::to_vec)
        };
        assert_eq!(read(&[0]), Some(vec![]));
        assert_eq!(read(&[0x7f]), Some(vec![0x7f]));
        assert_eq!(read(&[0, 0x80]), Some(vec![0x80]));
        for refused in [&[][..], &[0x80], &[0, 0], &[0, 0x7f], &[0xff, 1]] {
            assert_eq!(read(refused), None, "{refused:?}");
        }
    }
}
