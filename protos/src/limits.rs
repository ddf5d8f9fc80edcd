//! Counts the fields of a serialized message before it is decoded. A two-byte field can occupy hundreds of bytes in
//! memory, so limiting the size of a message does not limit the cost of decoding it.
//!
//! An *element* is a length-delimited field: a message, a map entry, a string or a byte string. Counting needs no schema, so it
//! also covers messages that are nested in byte strings. `docs/spec/limits.md` lists the limits.

use bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost::{DecodeError, Message};

/// The number of elements that a list may always have, regardless of its size.
pub const LIST_ELEMENTS_FLOOR: usize = 250_000;
/// Minimum size per element for lists above the floor. Envelopes and signatures are all larger, so valid blocks always
/// pass.
const ELEMENT_BYTES_MIN: usize = 16;

/// An input is larger than its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("exceeds the limit of {limit} {unit}")]
pub struct LimitError {
    pub limit: usize,
    /// The unit that was counted, as a plural noun.
    pub unit: &'static str,
}

impl LimitError {
    pub fn check(found: usize, limit: usize, unit: &'static str) -> Result<(), Self> {
        if found > limit {
            return Err(Self { limit, unit });
        }
        Ok(())
    }
}

/// A message is malformed, or too large to decode.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BoundedDecodeError {
    #[error("the message {0}")]
    Limit(#[from] LimitError),
    #[error(transparent)]
    Malformed(#[from] DecodeError),
}

/// One field of a serialized message.
#[derive(Clone, Copy, Debug)]
pub struct Field<'a> {
    pub number: u32,
    /// The whole field, with its key.
    pub encoded: &'a [u8],
    /// None unless the field is length-delimited.
    pub content: Option<&'a [u8]>,
}

/// Iterates over the fields of `message`. Iteration stops after the first error.
#[inline]
pub fn fields(message: &[u8]) -> impl Iterator<Item = Result<Field<'_>, DecodeError>> {
    fields_with_maps(message, |_| false)
}

/// Like [`fields`], but reads a map entry as length-delimited regardless of its wire type, as [`crate::decode`] may.
#[inline]
pub fn fields_with_maps(
    mut message: &[u8],
    is_map: impl Fn(u32) -> bool,
) -> impl Iterator<Item = Result<Field<'_>, DecodeError>> {
    std::iter::from_fn(move || {
        let field = (!message.is_empty()).then(|| first_field(message, &is_map))?;
        message = field
            .as_ref()
            .map_or(&[], |field| &message[field.encoded.len()..]);
        Some(field)
    })
}

#[inline]
fn first_field(message: &[u8], is_map: impl Fn(u32) -> bool) -> Result<Field<'_>, DecodeError> {
    short_element(message).map_or_else(|| any_field(message, &is_map), Ok)
}

/// Reads the usual kind of field: an element with a number below 16 and a length below 16 KiB.
#[inline]
fn short_element(message: &[u8]) -> Option<Field<'_>> {
    let (key, start, length) = match *message {
        [key @ 8..0x80, length @ ..0x80, ..] => (key, 2, usize::from(length)),
        [key @ 8..0x80, low, high @ ..0x80, ..] => (key, 3, usize::from(low & 0x7f) | usize::from(high) << 7),
        _ => return None,
    };
    let encoded = message.get(..start + length)?;
    (key & 7 == WireType::LengthDelimited as u8).then(|| Field {
        number: u32::from(key >> 3),
        encoded,
        content: Some(&encoded[start..]),
    })
}

fn any_field<'a>(message: &'a [u8], is_map: &dyn Fn(u32) -> bool) -> Result<Field<'a>, DecodeError> {
    let mut rest = message;
    let (number, mut wire_type) = decode_key(&mut rest)?;
    if is_map(number) {
        wire_type = WireType::LengthDelimited;
    }
    let after_key = rest;
    skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
    let mut value = &after_key[..after_key.len() - rest.len()];
    let is_element = wire_type == WireType::LengthDelimited;
    if is_element {
        decode_varint(&mut value)?;
    }
    Ok(Field {
        number,
        encoded: &message[..message.len() - rest.len()],
        content: is_element.then_some(value),
    })
}

/// The contents of the elements with this field number, up to the first malformed field.
#[inline]
pub fn contents(message: &[u8], number: u32) -> impl Iterator<Item = &[u8]> {
    let matching = fields(message)
        .flatten()
        .filter(move |field| field.number == number);
    matching.filter_map(|field| field.content)
}

/// Checks that `message` has at most `limit` elements in its first `levels` levels. Malformed bytes are left to the decoder.
pub fn check_elements(message: &[u8], levels: usize, limit: usize) -> Result<(), LimitError> {
    // Each element takes at least two bytes.
    if message.len() / 2 <= limit {
        return Ok(());
    }
    let (mut open, mut found) = (vec![fields(message)], 0);
    while let Some(innermost) = open.last_mut() {
        let Some(content) = innermost.flatten().find_map(|field| field.content) else {
            open.pop();
            continue;
        };
        found += 1;
        LimitError::check(found, limit, "elements")?;
        if open.len() < levels {
            open.push(fields(content));
        }
    }
    Ok(())
}

/// Returns the maximum number of elements for a list of `bytes` bytes.
pub fn list_limit(bytes: usize) -> usize {
    LIST_ELEMENTS_FLOOR.max(bytes / ELEMENT_BYTES_MIN)
}

/// Decodes a message whose lists are in its first two levels, such as a block or its signatures, within [`list_limit`].
pub fn decode<M: Message + Default>(message: Bytes) -> Result<M, BoundedDecodeError> {
    check_elements(&message, 2, list_limit(message.len()))?;
    Ok(M::decode(message)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::common::{Block, BlockData};

    fn block(entries: usize, entry: &'static [u8]) -> Bytes {
        let data = vec![Bytes::from_static(entry); entries];
        let block = Block {
            data: Some(BlockData { data }),
            ..Block::default()
        };
        block.encode_to_vec().into()
    }

    #[test]
    fn short_elements_are_read_as_by_the_decoder() {
        let (mut message, mut count) = ([0; 1000], 0);
        for start in 0..1_u32 << 24 {
            message[..4].copy_from_slice(&start.to_le_bytes());
            if let Some(short) = short_element(&message) {
                let parts =
                    |field: Field<'_>| (field.number, field.encoded.len(), field.content.map(<[u8]>::len));
                assert_eq!(
                    parts(short),
                    parts(any_field(&message, &|_| false).unwrap()),
                    "{start:x}"
                );
                count += 1;
            }
        }
        assert!(count > 100_000, "{count}");
    }

    #[test]
    fn empty_entries_above_the_limit_are_rejected() {
        assert!(decode::<Block>(block(LIST_ELEMENTS_FLOOR - 1, b"")).is_ok());
        let error = decode::<Block>(block(LIST_ELEMENTS_FLOOR, b"")).unwrap_err();
        assert!(
            error
                .to_string()
                .ends_with("exceeds the limit of 250000 elements"),
            "{error}"
        );
    }

    #[test]
    fn any_number_of_real_entries_is_accepted() {
        assert!(decode::<Block>(block(2 * LIST_ELEMENTS_FLOOR, &[0x0a; ELEMENT_BYTES_MIN])).is_ok());
    }

    #[test]
    fn elements_after_groups_and_before_malformed_bytes_are_counted() {
        let message = [
            &[0x1b, 0x1c][..],
            &[0x0a, 0x04, 0x0a, 0x00, 0x0a, 0x00],
            &[0xff; 9],
        ]
        .concat();
        assert!(check_elements(&message, usize::MAX, 3).is_ok());
        assert!(check_elements(&message, usize::MAX, 2).is_err());
        assert!(check_elements(&message, 1, 1).is_ok());
    }
}
