//! Detects unknown fields in a config or a config update.
//!
//! Decoding drops unknown fields, but Fabric keeps and compares those of groups, values and policies. Fabric nodes
//! could not commit a config that omits them, so no such config may be proposed (`docs/spec/rules.md` §7). The messages
//! inside values and policies are kept as bytes and are not affected. A field with the wrong wire type is unknown too.

use std::fmt;

use bytes::{Buf, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use protos::decode::{first_mistyped, first_mistyped_among, without_mistyped};
use protos::limits::{contents, fields};
use protos::wire::common::{Config, ConfigEnvelope, ConfigGroup, ConfigUpdate};

use crate::outline::{CHANNEL_GROUP, CONFIG, ENTRY_KEY, ENTRY_VALUE, GROUPS, WRITE_SET};

/// An unknown field and its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownField {
    /// The path of enclosing messages, such as `write_set/Orderer/BatchSize`.
    pub path: String,
    pub number: u32,
}

impl fmt::Display for UnknownField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "field {} in {}", self.number, self.path)
    }
}

/// The unknown fields in the config of a block. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownFields {
    first: UnknownField,
    /// The serialized `common.ConfigEnvelope`.
    envelope: Bytes,
}

impl UnknownFields {
    pub(crate) fn find(envelope: &Bytes) -> Option<Self> {
        Some(Self {
            first: in_config(envelope)?,
            envelope: envelope.clone(),
        })
    }

    pub(crate) fn first(&self) -> &UnknownField {
        &self.first
    }

    /// Whether the fields are all in groups of `current` that `next` does not have. All nodes then compute the same
    /// config, so an organisation cannot prevent its removal with such a field.
    pub(crate) fn are_deleted(&self, current: &Config, next: &Config) -> bool {
        let are_in = |config: &Config| {
            let mut roots = contents(&self.envelope, CONFIG).flat_map(|one| contents(one, CHANNEL_GROUP));
            let listed = config.channel_group.as_ref();
            listed.is_some_and(|listed| roots.any(|root| self.are_in_group(root, listed)))
        };
        are_in(current) && !are_in(next)
    }

    /// Searches the serialized `group`, skipping the sub-groups that `listed` does not have.
    fn are_in_group(&self, group: &[u8], listed: &ConfigGroup) -> bool {
        fields(group).any(|field| {
            let Ok(field) = field else {
                return true;
            };
            let (GROUPS, Some(entry)) = (field.number, field.content) else {
                return first_mistyped::<ConfigGroup>(field.encoded).is_some()
                    || find(self.envelope.slice_ref(field.encoded), MessageType::Group, &"").is_some();
            };
            let name = String::from_utf8_lossy(contents(entry, ENTRY_KEY).last().unwrap_or_default());
            let below = listed.groups.get(name.as_ref());
            below.is_some_and(|below| contents(entry, ENTRY_VALUE).any(|part| self.are_in_group(part, below)))
        })
    }
}

/// The message types that are traversed.
#[derive(Clone, Copy)]
enum MessageType {
    Envelope,
    Config,
    Update,
    Group,
    Value,
    Policy,
    Rule,
}

enum Field {
    /// A field that cannot contain relevant unknown fields.
    Leaf,
    /// A nested message, with its field name.
    Message(&'static str, MessageType),
    /// Entries of a map from names to messages.
    Map(MessageType),
}

impl MessageType {
    fn field(self, number: u32) -> Option<Field> {
        Some(match (self, number) {
            (Self::Envelope, 1) => Field::Message("config", Self::Config),
            (Self::Config, 2) => Field::Message("Channel", Self::Group),
            (Self::Update, 3) => Field::Message("write_set", Self::Group),
            (Self::Group, 2) => Field::Map(Self::Group),
            (Self::Group, 3) => Field::Map(Self::Value),
            (Self::Group, 4) => Field::Map(Self::Policy),
            (Self::Policy, 2) => Field::Message("policy", Self::Rule),
            // Unknown fields of these messages are not compared.
            (Self::Envelope | Self::Config | Self::Update, _)
            | (Self::Group, 1 | 5)
            | (Self::Value, 1..=3)
            | (Self::Policy, 1 | 3)
            | (Self::Rule, 1 | 2) => Field::Leaf,
            _ => return None,
        })
    }
}

/// Finds an unknown field in a serialized `common.ConfigUpdate`.
pub(crate) fn in_update(update: &Bytes) -> Option<UnknownField> {
    mistyped::<ConfigGroup>(update, WRITE_SET, "config update/write_set").or_else(|| {
        find(
            without_mistyped::<ConfigUpdate>(update.clone()),
            MessageType::Update,
            &"config update",
        )
    })
}

/// Finds an unknown field in the config of a serialized `common.ConfigEnvelope`.
fn in_config(envelope: &Bytes) -> Option<UnknownField> {
    mistyped::<Config>(envelope, CONFIG, "config envelope/config").or_else(|| {
        find(
            without_mistyped::<ConfigEnvelope>(envelope.clone()),
            MessageType::Envelope,
            &"config envelope",
        )
    })
}

/// Searches the field of `message` that has this number and the type `M`.
fn mistyped<M: prost::Name>(message: &[u8], number: u32, path: &str) -> Option<UnknownField> {
    let field = first_mistyped_among::<M>(contents(message, number))?;
    Some(UnknownField {
        path: path.to_owned(),
        number: field.number,
    })
}

/// Returns `None` for malformed bytes, which are reported when they are decoded. `path` is formatted only for the
/// result, because a message can have millions of parts.
fn find(mut message: Bytes, message_type: MessageType, path: &dyn fmt::Display) -> Option<UnknownField> {
    while message.has_remaining() {
        let (number, wire_type) = decode_key(&mut message).ok()?;
        let field = message_type.field(number);
        let found = match field {
            None => {
                let path = path.to_string();
                return Some(UnknownField { path, number });
            }
            Some(Field::Leaf) => {
                skip_field(wire_type, number, &mut message, DecodeContext::default()).ok()?;
                None
            }
            Some(Field::Message(name, below)) => find(
                content(wire_type, &mut message)?,
                below,
                &format_args!("{path}/{name}"),
            ),
            Some(Field::Map(below)) => in_entry(&content(wire_type, &mut message)?, below, path),
        };
        if found.is_some() {
            return found;
        }
    }
    None
}

/// Searches one map entry, which consists of a name and a message that may be split into parts. Every decoder drops
/// its other fields.
fn in_entry(entry: &Bytes, below: MessageType, path: &dyn fmt::Display) -> Option<UnknownField> {
    let name = String::from_utf8_lossy(contents(entry, ENTRY_KEY).last().unwrap_or_default());
    let path = format_args!("{path}/{name}");
    contents(entry, ENTRY_VALUE).find_map(|part| find(entry.slice_ref(part), below, &path))
}

fn content(wire_type: WireType, rest: &mut Bytes) -> Option<Bytes> {
    if wire_type != WireType::LengthDelimited {
        return None;
    }
    let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
    (length <= rest.remaining()).then(|| rest.split_to(length))
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::testing::{channel, group, root, untouched};

    #[test]
    fn test_vectors_have_no_unknown_fields() {
        let current = channel("raft-three");
        let config = crate::encode::encode_config_envelope(current.config(), b"x");
        assert_eq!(in_config(&config.into()), None);
        let update = ConfigUpdate {
            write_set: Some(root(&current)),
            ..untouched(&current)
        };
        assert_eq!(in_update(&update.encode_to_vec().into()), None);
    }

    #[test]
    fn unknown_field_is_reported_with_its_path() {
        // write_set { groups { "Orderer" { field 9 } } }
        let group = [0x48, 1];
        let entry = [&[0x0a, 7][..], b"Orderer", &[0x12, 2], &group].concat();
        let set = [&[0x12, 13][..], &entry].concat();
        let update = Bytes::from([&[0x1a, 15][..], &set].concat());
        ConfigUpdate::decode(update.clone()).unwrap();
        assert_eq!(
            in_update(&update).unwrap().to_string(),
            "field 9 in config update/write_set/Orderer"
        );
    }

    /// Returns a `ConfigEnvelope` with `field` in the group at `path`. Decoders merge it into a preceding envelope.
    fn with_field(path: &str, field: &[u8]) -> Vec<u8> {
        let nested = |number: u32, content: &[u8]| {
            let mut encoded = Vec::new();
            prost::encoding::bytes::encode(number, &content.to_vec(), &mut encoded);
            encoded
        };
        let root = path.rsplit('/').fold(field.to_vec(), |inner, name| {
            let entry = [nested(ENTRY_KEY, name.as_bytes()), nested(ENTRY_VALUE, &inner)];
            nested(GROUPS, &entry.concat())
        });
        nested(CONFIG, &nested(CHANNEL_GROUP, &root))
    }

    #[test]
    fn fields_are_deleted_only_with_all_their_groups() {
        let current = channel("raft-three").config().clone();
        let mut next = current.clone();
        let application = group(next.channel_group.as_mut().unwrap(), "Application");
        let (name, _) = application.groups.pop_first().unwrap();
        let removed = format!("Application/{name}");
        let (unknown, mistyped) = ([0x48, 1], [0x0a, 0]);
        for field in [unknown, mistyped] {
            for (paths, expected) in [
                (&[removed.as_str()][..], true),
                (&[removed.as_str(), "Orderer/OrdererOrg"], false),
                (&[removed.as_str(), "Application"], false),
            ] {
                let envelope: Vec<_> = paths.iter().flat_map(|path| with_field(path, &field)).collect();
                let found = UnknownFields::find(&envelope.into()).unwrap();
                assert_eq!(found.are_deleted(&current, &next), expected, "{paths:?}");
                assert!(!found.are_deleted(&current, &current));
            }
        }
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            let bytes = Bytes::from(bytes);
            let _ = (in_update(&bytes), in_config(&bytes));
        }
    }
}
