//! Decodes protobuf messages as Go does.
//!
//! Go treats a field with the wrong wire type as an unknown field, whereas prost fails. Fabric can commit such fields, so
//! they are removed before decoding (`docs/spec/rules.md` §8.7).
//!
//! Older releases of Ordain could commit a map entry whose key has the wrong wire type, but is followed by a length and
//! the entry. If a message is malformed for Go, such entries are read as length-delimited.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use prost::encoding::{WireType, decode_key};
use prost::{DecodeError, Message, Name};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet, MessageOptions};

use crate::limits::{Field, fields, fields_with_maps};

/// prost rejects deeper messages.
const DEPTH_MAX: usize = 100;

/// The fields of one message type.
type Schema = &'static [Declared];

/// A field's descriptor, reduced so that classifying a field needs no lookup by name.
#[derive(PartialEq)]
struct Declared {
    number: u32,
    wire_type: WireType,
    cardinality: Cardinality,
    /// The index of the field's message type in [`SCHEMAS`].
    message: Option<usize>,
}

#[derive(Clone, Copy, PartialEq)]
enum Cardinality {
    /// At most one value.
    Single,
    /// A list, which may be packed if it contains numbers.
    List,
    /// A list of map entries.
    Map,
}

/// Sorted by full name, with a leading period.
static SCHEMAS: LazyLock<Vec<(String, Vec<Declared>)>> = LazyLock::new(|| {
    let descriptors = descriptors();
    let names: Vec<&str> = descriptors.keys().map(String::as_str).collect();
    let schemas = descriptors.iter().map(|(name, message)| {
        let fields = message.field.iter();
        let fields = fields.map(|field| Declared::new(field, &names, descriptors.get(field.type_name())));
        (name.clone(), fields.collect())
    });
    schemas.collect()
});

fn descriptors() -> BTreeMap<String, DescriptorProto> {
    let files =
        FileDescriptorSet::decode(crate::wire::DESCRIPTORS).expect("the build writes valid descriptors");
    let top_level = files
        .file
        .into_iter()
        .map(|file| (format!(".{}", file.package()), file.message_type));
    let mut scopes: Vec<(String, Vec<DescriptorProto>)> = top_level.collect();
    let mut schemas = BTreeMap::new();
    while let Some((scope, messages)) = scopes.pop() {
        for mut message in messages {
            let name = format!("{scope}.{}", message.name());
            scopes.push((name.clone(), std::mem::take(&mut message.nested_type)));
            schemas.insert(name, message);
        }
    }
    schemas
}

impl Declared {
    fn new(field: &FieldDescriptorProto, names: &[&str], message: Option<&DescriptorProto>) -> Self {
        let options = message.and_then(|message| message.options.as_ref());
        // A message type without a descriptor gets an index past the end, and so has no fields.
        let index = || names.binary_search(&field.type_name()).unwrap_or(names.len());
        Self {
            number: field.number().unsigned_abs(),
            wire_type: match field.r#type() {
                Type::Message | Type::String | Type::Bytes => WireType::LengthDelimited,
                Type::Fixed32 | Type::Sfixed32 | Type::Float => WireType::ThirtyTwoBit,
                Type::Fixed64 | Type::Sfixed64 | Type::Double => WireType::SixtyFourBit,
                _ => WireType::Varint,
            },
            cardinality: match field.label() {
                Label::Repeated if options.is_some_and(MessageOptions::map_entry) => Cardinality::Map,
                Label::Repeated => Cardinality::List,
                Label::Optional | Label::Required => Cardinality::Single,
            },
            message: (field.r#type() == Type::Message).then(index),
        }
    }
}

/// Decodes a message of a committed config, skipping fields with the wrong wire type.
pub fn decode<M: Name + Default>(message: Bytes) -> Result<M, DecodeError> {
    M::decode(without_mistyped::<M>(message))
}

/// Like [`decode`], for a `Part` that has some fields of `M`, no maps, and no message field kept as raw bytes. prost then
/// fails on every mistyped field that affects the result, so a well-typed message is read only once.
pub fn decode_part<M: Name, Part: Message + Default>(message: Bytes) -> Result<Part, DecodeError> {
    Part::decode(message.clone()).or_else(|_| Part::decode(without_mistyped::<M>(message)))
}

/// Removes the mistyped fields of a serialized `M`, in linear time. In a malformed message, only the wire types of
/// map entries are corrected.
pub fn without_mistyped<M: Name>(message: Bytes) -> Bytes {
    if first_mistyped::<M>(&message).is_none() {
        return message;
    }
    let mut kept = Vec::with_capacity(message.len());
    if copy_well_typed(&message, schema_of::<M>(), DEPTH_MAX, &mut kept).is_none() {
        message[..].clone_into(&mut kept);
        retype_map_entries(&message, schema_of::<M>(), DEPTH_MAX, &mut kept);
    }
    kept.into()
}

/// Finds a field with the wrong wire type in a serialized `M`. Malformed bytes count as such a field, with number 0.
pub fn first_mistyped<M: Name>(message: &[u8]) -> Option<Field<'_>> {
    first_mistyped_among::<M>([message])
}

/// Like [`first_mistyped`] for several messages, with only one lookup of their schema.
pub fn first_mistyped_among<'a, M: Name>(messages: impl IntoIterator<Item = &'a [u8]>) -> Option<Field<'a>> {
    let schema = schema_of::<M>();
    let mut messages = messages.into_iter();
    messages.find_map(|message| find(message, schema, DEPTH_MAX, Kind::Mistyped))
}

/// Finds a field that `M` does not declare.
pub fn first_unknown<M: Name>(message: &[u8]) -> Option<Field<'_>> {
    find(message, schema_of::<M>(), DEPTH_MAX, Kind::Unknown)
}

#[derive(Clone, Copy, PartialEq)]
enum Kind<'a> {
    Scalar,
    Message(Schema, &'a [u8]),
    Unknown,
    Mistyped,
}

fn schema_of<M: Name>() -> Schema {
    let name = format!(".{}", M::full_name());
    let index = SCHEMAS.binary_search_by(|(known, _)| known.cmp(&name));
    index.map_or(&[], schema_at)
}

fn schema_at(index: usize) -> Schema {
    SCHEMAS.get(index).map_or(&[], |(_, fields)| fields.as_slice())
}

fn classify(field: Field<'_>, schema: Schema) -> Kind<'_> {
    let Some(declared) = schema.iter().find(|one| one.number == field.number) else {
        return Kind::Unknown;
    };
    let has_declared_type =
        || decode_key(&mut &*field.encoded).is_ok_and(|(_, found)| found == declared.wire_type);
    match (field.content, declared.message) {
        (Some(content), Some(index)) => Kind::Message(schema_at(index), content),
        // Repeated numbers may be packed.
        (Some(_), None) if declared.cardinality == Cardinality::List => Kind::Scalar,
        _ if has_declared_type() => Kind::Scalar,
        _ => Kind::Mistyped,
    }
}

fn find<'a>(message: &'a [u8], schema: Schema, depth: usize, wanted: Kind<'_>) -> Option<Field<'a>> {
    fields(message).find_map(|field| {
        let Ok(field) = field else {
            return (wanted == Kind::Mistyped).then_some(Field {
                number: 0,
                encoded: message,
                content: None,
            });
        };
        match classify(field, schema) {
            Kind::Message(inner, content) => find(content, inner, depth.checked_sub(1)?, wanted),
            kind => (kind == wanted).then_some(field),
        }
    })
}

fn copy_well_typed(message: &[u8], schema: Schema, depth: usize, kept: &mut Vec<u8>) -> Option<()> {
    for field in fields(message) {
        let field = field.ok()?;
        match classify(field, schema) {
            Kind::Mistyped => {}
            Kind::Scalar | Kind::Unknown => kept.extend_from_slice(field.encoded),
            Kind::Message(inner, content) => {
                let mut head = &field.encoded[..field.encoded.len() - content.len()];
                kept.extend_from_slice(head);
                decode_key(&mut head).ok()?;
                let start = kept.len();
                copy_well_typed(content, inner, depth.checked_sub(1)?, kept)?;
                let length = kept.len() - start;
                overwrite_varint(&mut kept[start - head.len()..start], length);
            }
        }
    }
    Some(())
}

/// Marks each map entry in `copy`, which equals `message`, as length-delimited.
fn retype_map_entries(message: &[u8], schema: Schema, depth: usize, copy: &mut [u8]) {
    let is_map = |number| {
        let mut declared = schema.iter();
        declared.any(|one| one.number == number && one.cardinality == Cardinality::Map)
    };
    let mut start = 0;
    for field in fields_with_maps(message, is_map).flatten() {
        let end = start + field.encoded.len();
        if is_map(field.number) {
            // The wire type is in the low three bits of the key.
            copy[start] = copy[start] & !7 | WireType::LengthDelimited as u8;
        }
        if let (Kind::Message(inner, content), Some(depth)) = (classify(field, schema), depth.checked_sub(1))
        {
            retype_map_entries(content, inner, depth, &mut copy[end - content.len()..end]);
        }
        start = end;
    }
}

/// Stores a smaller value in a varint without changing its width, so that the content after it need not move.
fn overwrite_varint(varint: &mut [u8], mut value: usize) {
    for byte in varint {
        *byte = *byte & 0x80 | value.to_le_bytes()[0] & 0x7f;
        value >>= 7;
    }
}

#[cfg(test)]
mod tests {
    use crate::wire::common::{Capabilities, ConfigUpdate};
    use crate::wire::protos::AnchorPeers;

    use super::*;

    #[test]
    fn nested_mistyped_field_is_skipped() {
        // anchor_peers { port: 127 bytes of text, host: "h" }
        let message = [&[0x0a, 0x84, 1, 0x12, 127][..], &[b'7'; 127], &[0x0a, 1, b'h']].concat();
        assert_eq!(first_mistyped::<AnchorPeers>(&message).unwrap().number, 2);
        let peers = decode::<AnchorPeers>(message.into()).unwrap().anchor_peers;
        assert_eq!((peers[0].host.as_str(), peers[0].port), ("h", 0));
    }

    #[test]
    fn number_in_place_of_map_entry_is_skipped() {
        assert_eq!(
            decode(Bytes::from_static(&[0x08, 0])),
            Ok(Capabilities::default())
        );
    }

    /// Each key has the wire type of a 64-bit number, and skipping eight bytes leaves no valid field.
    #[test]
    fn map_entry_that_go_cannot_skip_is_length_delimited() {
        let capabilities = decode::<Capabilities>(Bytes::from_static(&[0x09, 3, 0x0a, 1, b'a'])).unwrap();
        assert!(capabilities.capabilities.keys().eq(["a"]));
        // write_set { groups { key: "gg", value { values { key: "v" } } } }
        let update = *b"\x1a\x0d\x11\x0b\x0a\x02gg\x12\x05\x19\x03\x0a\x01v";
        let written = decode::<ConfigUpdate>(update.to_vec().into()).unwrap().write_set;
        assert!(written.unwrap().groups["gg"].values.keys().eq(["v"]));
    }

    #[test]
    fn malformed_message_with_another_mistyped_field_is_rejected() {
        // channel_id as a number, then isolated_data as in the previous test
        let update = [0x08, 0, 0x29, 3, 0x0a, 1, b'a'];
        decode::<ConfigUpdate>(update[2..].to_vec().into()).unwrap();
        decode::<ConfigUpdate>(update.to_vec().into()).unwrap_err();
    }

    proptest::proptest! {
        #[test]
        fn changed_message_has_no_mistyped_field(bytes in proptest::collection::vec(0..0x24_u8, 0..12)) {
            let kept = without_mistyped::<ConfigUpdate>(bytes.clone().into());
            let is_malformed = copy_well_typed(&bytes, schema_of::<ConfigUpdate>(), DEPTH_MAX, &mut Vec::new()).is_none();
            if is_malformed {
                let is_retyped = |(new, old): (&u8, &u8)| new == old || *new == old & !7 | 2;
                assert!(kept.len() == bytes.len() && kept.iter().zip(&bytes).all(is_retyped));
            } else {
                assert!(first_mistyped::<ConfigUpdate>(&kept).is_none());
            }
        }
    }
}
