//! Inserts fields that a later release of Fabric could add into every level of a message, for property tests.

use std::sync::LazyLock;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::Index;
use prost::encoding::{self, WireType, encode_key};
use prost_reflect::{DescriptorPool, FieldDescriptor, MessageDescriptor};
use protos::limits::fields;

static SCHEMA: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(protos::wire::DESCRIPTORS).expect("the descriptors are valid"));

/// The full names of `bytes` fields, each with the type of the message in it.
pub type Embedded<'a> = &'a [(&'a str, &'a str)];

/// A few fields, which stay within every limit on the size and the number of fields.
#[derive(Clone, Debug)]
pub struct UnknownFields(Vec<(Index, u32, Value)>);

#[derive(Clone, Debug)]
enum Value {
    Varint(u64),
    Fixed32(u32),
    Fixed64(u64),
    Bytes(Vec<u8>),
    Group,
}

/// Generates fields of every wire type, at any position.
pub fn unknown_fields() -> impl Strategy<Value = UnknownFields> {
    let value = prop_oneof![
        any::<u64>().prop_map(Value::Varint),
        any::<u32>().prop_map(Value::Fixed32),
        any::<u64>().prop_map(Value::Fixed64),
        prop::collection::vec(any::<u8>(), 0..40).prop_map(Value::Bytes),
        // Bytes that resemble a message with many fields.
        Just(Value::Bytes([0x08, 0].repeat(20))),
        Just(Value::Group),
    ];
    // Ordain's own additions have the numbers between these ranges.
    let number = prop_oneof![3 => 1..30_u32, 1 => 2000..1_u32 << 29];
    prop::collection::vec((any::<Index>(), number, value), 1..=3).prop_map(UnknownFields)
}

impl UnknownFields {
    /// Inserts the fields into `message`, which has the type `name`, and into all messages in it.
    pub fn insert(&self, name: &str, message: &[u8], embedded: Embedded<'_>) -> Bytes {
        self.insert_into(&message_type(name), message, embedded).into()
    }

    fn insert_into(&self, kind: &MessageDescriptor, message: &[u8], embedded: Embedded<'_>) -> Vec<u8> {
        let mut parts = Vec::new();
        for field in fields(message) {
            let field = field.expect("the message is valid");
            let nested = kind
                .get_field(field.number)
                .and_then(|declared| nested_type(&declared, embedded));
            parts.push(match nested.zip(field.content) {
                Some((nested, content)) => {
                    Value::Bytes(self.insert_into(&nested, content, embedded)).encode(field.number)
                }
                None => field.encoded.to_vec(),
            });
        }
        for (position, number, value) in &self.0 {
            let is_reserved = kind.reserved_ranges().any(|range| range.contains(number));
            if kind.get_field(*number).is_none() && !is_reserved {
                parts.insert(position.index(parts.len() + 1), value.encode(*number));
            }
        }
        parts.concat()
    }
}

fn message_type(name: &str) -> MessageDescriptor {
    let found = SCHEMA.get_message_by_name(name);
    found.unwrap_or_else(|| panic!("no message has the name {name}"))
}

fn nested_type(field: &FieldDescriptor, embedded: Embedded<'_>) -> Option<MessageDescriptor> {
    let listed = embedded.iter().find(|(name, _)| *name == field.full_name());
    let listed = listed.map(|(_, kind)| message_type(kind));
    listed.or_else(|| field.kind().as_message().cloned())
}

impl Value {
    fn encode(&self, number: u32) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Self::Varint(value) => encoding::uint64::encode(number, value, &mut out),
            Self::Fixed32(value) => encoding::fixed32::encode(number, value, &mut out),
            Self::Fixed64(value) => encoding::fixed64::encode(number, value, &mut out),
            Self::Bytes(value) => encoding::bytes::encode(number, value, &mut out),
            Self::Group => {
                encode_key(number, WireType::StartGroup, &mut out);
                encoding::uint64::encode(1, &1, &mut out);
                encode_key(number, WireType::EndGroup, &mut out);
            }
        }
        out
    }
}
