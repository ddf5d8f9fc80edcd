//! Changes one field of a nested protobuf message, corrects the enclosing lengths, and signs the enclosing envelopes
//! again.

use std::collections::BTreeSet;

use bytes::Bytes;
use identity::SigningIdentity;
use prost::encoding::{WireType, encode_key, encode_varint};
use protos::envelope::Opened;
use protos::limits::{Field, fields};

/// A field number that no message uses.
pub(crate) const UNKNOWN: u32 = 15;

/// The field numbers that lead to a field. Each selects the first field with that number.
pub(crate) type Path = Vec<u32>;

pub(crate) fn element(number: u32, content: &[u8]) -> Vec<u8> {
    let mut head = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut head);
    encode_varint(content.len() as u64, &mut head);
    [&head, content].concat()
}

pub(crate) fn varint(number: u32, value: u64) -> Vec<u8> {
    let mut encoded = Vec::new();
    prost::encoding::uint64::encode(number, &value, &mut encoded);
    encoded
}

/// Returns the first field with each number, or nothing if the bytes are not a message.
pub(crate) fn distinct_fields(message: &[u8]) -> Vec<Field<'_>> {
    let mut all: Vec<_> = fields(message).collect::<Result<_, _>>().unwrap_or_default();
    let mut seen = BTreeSet::new();
    all.retain(|field| seen.insert(field.number));
    all
}

/// Returns the paths of the fields in the first `levels` levels.
pub(crate) fn paths(message: &[u8], levels: usize) -> Vec<Path> {
    let mut found = Vec::new();
    for field in distinct_fields(message) {
        found.push(vec![field.number]);
        if let Some(content) = field.content.filter(|_| levels > 1) {
            let below = paths(content, levels - 1).into_iter();
            found.extend(below.map(|path| [vec![field.number], path].concat()));
        }
    }
    found
}

/// Replaces the field at `path` with the result of `change`. Does nothing if there is no such field. Renews the
/// signatures of `signer`.
pub(crate) fn replace(
    message: &[u8],
    path: &[u32],
    signer: &SigningIdentity,
    change: &dyn Fn(Field<'_>) -> Vec<u8>,
) -> Vec<u8> {
    let (mut changed, mut is_done) = (Vec::new(), false);
    for field in fields(message).flatten() {
        if field.number != path[0] || std::mem::replace(&mut is_done, true) {
            changed.extend_from_slice(field.encoded);
        } else if path.len() == 1 {
            changed.append(&mut change(field));
        } else {
            let content = replace(field.content.unwrap_or_default(), &path[1..], signer, change);
            if field.number == 1 && is_envelope_of(signer, message) {
                return [element(1, &content), element(2, &signer.sign(&content))].concat();
            }
            changed.append(&mut element(field.number, &content));
        }
    }
    changed
}

fn is_envelope_of(signer: &SigningIdentity, message: &[u8]) -> bool {
    let opened = Opened::open(Bytes::copy_from_slice(message)).ok();
    let header = opened.and_then(|opened| opened.signature_header().ok());
    header.is_some_and(|header| header.creator == signer.serialized())
}
