//! Reads the fields of a serialized message one at a time.
//!
//! Messages with repeated fields are not decoded as a whole: an empty element takes two bytes on the wire, and thirty times as
//! much in memory. Decoding would also fail as a whole on one string that is not UTF-8.

use bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

enum Value {
    Number(u64),
    Bytes(Bytes),
    Other,
}

/// The expected fields of a message, numbered from 1.
pub(crate) type Shape = &'static [Field];

pub(crate) enum Field {
    Number,
    Bytes,
    RepeatedBytes,
    Message(Shape),
    Repeated(Shape),
}

/// Iterates over the fields and their numbers. Ends with a `None` item at malformed bytes.
fn fields(message: &Bytes) -> impl Iterator<Item = Option<(u32, Value)>> + use<> {
    let mut rest = message.clone();
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let field = take_field(&mut rest);
        if field.is_none() {
            rest.clear();
        }
        Some(field)
    })
}

fn take_field(rest: &mut Bytes) -> Option<(u32, Value)> {
    let (number, wire_type) = decode_key(rest).ok()?;
    let context = DecodeContext::default();
    let value = match wire_type {
        WireType::Varint => Value::Number(decode_varint(rest).ok()?),
        WireType::LengthDelimited => {
            let mut value = Bytes::new();
            prost::encoding::bytes::merge(wire_type, &mut value, rest, context).ok()?;
            Value::Bytes(value)
        }
        _ => skip_field(wire_type, number, rest, context)
            .map(|()| Value::Other)
            .ok()?,
    };
    Some((number, value))
}

/// Iterates over the bytes, string or message values of field `number`, stopping at the first malformed field.
pub(crate) fn all(message: &Bytes, number: u32) -> impl Iterator<Item = Bytes> + use<> {
    fields(message).flatten().filter_map(move |field| match field {
        (found, Value::Bytes(value)) if found == number => Some(value),
        _ => None,
    })
}

/// Returns the value at the end of a path of nested fields.
pub(crate) fn at(message: &Bytes, path: &[u32]) -> Option<Bytes> {
    let mut value = message.clone();
    for number in path {
        // As in protobuf, the last occurrence wins.
        value = all(&value, *number).last()?;
    }
    Some(value)
}

/// Returns the value of a bytes, string or message field, or empty bytes if the field is absent.
pub(crate) fn bytes(message: &Bytes, number: u32) -> Bytes {
    all(message, number).last().unwrap_or_default()
}

/// Returns the value of an integer or boolean field, or 0 if the field is absent.
pub(crate) fn number(message: &Bytes, number: u32) -> u64 {
    let values = fields(message).flatten().filter_map(|field| match field {
        (found, Value::Number(value)) if found == number => Some(value),
        _ => None,
    });
    values.last().unwrap_or_default()
}

/// Counts the fields that the functions above would skip: unknown, malformed or overridden ones.
pub(crate) fn unexpected(message: &Bytes, shape: Shape) -> usize {
    let mut seen = 0_u64;
    let mut count = |(number, value): (u32, Value)| {
        let field = shape.get(usize::try_from(number).ok()?.checked_sub(1)?)?;
        let is_first = seen & (1 << number) == 0;
        seen |= 1 << number;
        match (field, value) {
            (Field::RepeatedBytes, Value::Bytes(_)) => Some(0),
            (Field::Repeated(inner), Value::Bytes(value)) => Some(unexpected(&value, inner)),
            (Field::Number, Value::Number(_)) | (Field::Bytes, Value::Bytes(_)) if is_first => Some(0),
            (Field::Message(inner), Value::Bytes(value)) if is_first => Some(unexpected(&value, inner)),
            _ => None,
        }
    };
    fields(message)
        .map(|field| field.and_then(&mut count).unwrap_or(1))
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_read_up_to_malformed_bytes() {
        let message = Bytes::from_static(&[0x0a, 1, 7, 0x10, 5, 0x0a, 0, 0x12, 2, 0x0a, 0, 0x0a, 9]);
        let expected = [Bytes::from_static(&[7]), Bytes::new()];
        assert_eq!(all(&message, 1).collect::<Vec<_>>(), expected);
        assert_eq!(at(&message, &[2, 1]).unwrap(), Bytes::new());
        assert_eq!(at(&message, &[3]), None);
        assert_eq!(number(&message, 2), 5);
        assert_eq!(unexpected(&message, &[Field::RepeatedBytes, Field::Number]), 2);
        assert_eq!(unexpected(&message, &[Field::Bytes]), 4);
    }
}
