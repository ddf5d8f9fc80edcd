//! Inspects serialized messages before they are decoded, because many small fields use far more memory than their
//! encoded size.

use bytes::Bytes;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};

/// The fields inside a protobuf group count too, because a group is one field that can hold any number of others.
pub(super) fn has_fields_up_to(max: usize, mut rest: &[u8]) -> bool {
    for _ in 0..max {
        if rest.is_empty() {
            return true;
        }
        let skipped = match decode_key(&mut rest) {
            Ok((_, WireType::StartGroup | WireType::EndGroup)) => Ok(()),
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
    if !has_fields_up_to(fields_max, &message) {
        return None;
    }
    T::decode(message)
        .ok()
        .filter(|decoded| decoded.encoded_len() == length)
}
