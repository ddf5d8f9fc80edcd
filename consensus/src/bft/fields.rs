//! Inspects serialized messages before they are decoded, because many small fields use far more memory than their
//! encoded size.

use bytes::Bytes;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use protos::limits::{BoundedDecodeError, LimitError};

/// Returns the number of the first field, which must be complete.
pub(super) fn first_field(message: &Bytes) -> Result<u32, BoundedDecodeError> {
    let mut rest = message.clone();
    let (number, wire_type) = decode_key(&mut rest)?;
    LimitError::check(
        usize::from(wire_type == WireType::StartGroup),
        0,
        "protobuf groups",
    )?;
    skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
    Ok(number)
}

/// Returns the content of a message's first field, or empty bytes if that field is not a nested message.
pub(super) fn inner(payload: &Bytes) -> Bytes {
    let mut rest = payload.clone();
    let mut content = Bytes::new();
    let read = decode_key(&mut rest).and_then(|(_, wire_type)| {
        prost::encoding::bytes::merge(wire_type, &mut content, &mut rest, DecodeContext::default())
    });
    read.map_or(Bytes::new(), |()| content)
}

/// Returns false for a message with a protobuf group, which is one field that can hold any number of others.
pub(super) fn has_fields_up_to(max: usize, mut rest: Bytes) -> bool {
    for _ in 0..max {
        if rest.is_empty() {
            return true;
        }
        let skipped = match decode_key(&mut rest) {
            Ok((_, WireType::StartGroup)) => return false,
            Ok((tag, wire_type)) => skip_field(wire_type, tag, &mut rest, DecodeContext::default()),
            Err(error) => Err(error),
        };
        if skipped.is_err() {
            return true; // decoding will report the error
        }
    }
    rest.is_empty()
}

/// Decodes a message if it uses the shortest encoding and has at most `fields_max` fields.
pub(super) fn canonical<T: Message + Default>(message: Bytes, fields_max: usize) -> Option<T> {
    let length = message.len();
    if !has_fields_up_to(fields_max, message.clone()) {
        return None;
    }
    T::decode(message)
        .ok()
        .filter(|decoded| decoded.encoded_len() == length)
}
