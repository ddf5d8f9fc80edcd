//! Decodes only the parts of a config or an update that the caller needs, so that the sender cannot control memory
//! usage.
//!
//! A *template* is a config tree. Groups, values and policies whose paths are not in the template are skipped without
//! being decoded.

use std::fmt::Display;

use bytes::Bytes;
use prost::{DecodeError, Message};
use protos::decode::{decode_part, without_mistyped};
use protos::limits::{Field, contents, fields_with_maps};
use protos::wire::common::{ConfigEnvelope, ConfigGroup, ConfigUpdate, ConfigValue, Envelope};

use crate::keys::ORDERER;
use crate::tree::{Key, Kind, ROOT};

// Field numbers of `common.ConfigEnvelope`, `Config`, `ConfigUpdate`, `ConfigGroup` and map entries.
pub(crate) const CONFIG: u32 = 1;
pub(crate) const CHANNEL_GROUP: u32 = 2;
pub(crate) const READ_SET: u32 = 2;
pub(crate) const WRITE_SET: u32 = 3;
const ISOLATED_DATA: u32 = 5;
pub(crate) const GROUPS: u32 = 2;
pub(crate) const VALUES: u32 = 3;
pub(crate) const POLICIES: u32 = 4;
pub(crate) const ENTRY_KEY: u32 = 1;
pub(crate) const ENTRY_VALUE: u32 = 2;

/// The decoder rejects deeper messages.
const DECODER_DEPTH_MAX: usize = 100;

/// A decoded message that contains only the members listed in the template.
#[derive(Debug)]
pub struct Outline<M> {
    pub message: M,
    /// The first member that was skipped.
    pub skipped: Option<Key>,
}

#[derive(Message)]
struct LastUpdate {
    #[prost(message, optional, tag = "2")]
    last_update: Option<Envelope>,
}

/// Extracts the update from a serialized `common.ConfigEnvelope`.
pub fn last_update(envelope: Bytes) -> Result<Option<Envelope>, DecodeError> {
    Ok(decode_part::<ConfigEnvelope, LastUpdate>(envelope)?.last_update)
}

/// Returns a template that selects one value in the orderer group.
pub fn orderer_value(key: &str) -> ConfigGroup {
    let orderer = ConfigGroup {
        values: [(key.to_owned(), ConfigValue::default())].into(),
        ..ConfigGroup::default()
    };
    ConfigGroup {
        groups: [(ORDERER.to_owned(), orderer)].into(),
        ..ConfigGroup::default()
    }
}

/// Decodes the root config group from a serialized `common.ConfigEnvelope`.
pub fn config(envelope: &Bytes, template: &ConfigGroup) -> Result<Outline<ConfigGroup>, DecodeError> {
    let envelope = &without_mistyped::<ConfigEnvelope>(envelope.clone());
    let (mut reader, mut root) = (Reader::new(envelope), ConfigGroup::default());
    for encoded in contents(envelope, CONFIG).flat_map(|config| contents(config, CHANNEL_GROUP)) {
        reader.merge_group(&mut root, encoded, template, &format_args!("/{ROOT}"))?;
    }
    Ok(reader.finish(root))
}

/// Decodes a serialized `common.ConfigUpdate`, skipping its isolated data.
pub fn update(encoded: &Bytes, template: &ConfigGroup) -> Result<Outline<ConfigUpdate>, DecodeError> {
    let encoded = &without_mistyped::<ConfigUpdate>(encoded.clone());
    let (mut reader, mut update) = (Reader::new(encoded), ConfigUpdate::default());
    for field in update_fields(encoded) {
        let field = field?;
        let (set, content) = match (field.number, field.content) {
            (READ_SET, Some(content)) => (&mut update.read_set, content),
            (WRITE_SET, Some(content)) => (&mut update.write_set, content),
            (ISOLATED_DATA, _) => continue,
            _ => {
                reader.merge_field(&mut update, field)?;
                continue;
            }
        };
        reader.merge_group(
            set.get_or_insert_default(),
            content,
            template,
            &format_args!("/{ROOT}"),
        )?;
    }
    Ok(reader.finish(update))
}

fn update_fields(update: &[u8]) -> impl Iterator<Item = Result<Field<'_>, DecodeError>> {
    fields_with_maps(update, |number| number == ISOLATED_DATA)
}

pub(crate) fn group_fields(group: &[u8]) -> impl Iterator<Item = Result<Field<'_>, DecodeError>> {
    fields_with_maps(group, |number| matches!(number, GROUPS | VALUES | POLICIES))
}

/// Returns true if a serialized `common.ConfigUpdate` has a map entry with the wrong wire type. The decoder may accept
/// such an entry, but a schemaless element count would miss the elements that follow the entry.
pub(crate) fn has_mistyped_entry(update: &[u8]) -> bool {
    update_fields(update)
        .flatten()
        .any(|field| match (field.number, field.content) {
            (READ_SET | WRITE_SET, Some(group)) => group_has_mistyped_entry(group, DECODER_DEPTH_MAX),
            _ => is_mistyped(field),
        })
}

fn group_has_mistyped_entry(group: &[u8], depth: usize) -> bool {
    group_fields(group)
        .flatten()
        .any(|field| match (field.number, field.content) {
            (GROUPS, Some(entry)) if depth > 0 && !is_mistyped(field) => {
                contents(entry, ENTRY_VALUE).any(|below| group_has_mistyped_entry(below, depth - 1))
            }
            _ => is_mistyped(field),
        })
}

fn is_mistyped(field: Field<'_>) -> bool {
    // The wire type is in the low three bits of the key; 2 is length-delimited.
    field.content.is_some() && field.encoded.first().is_some_and(|key| key & 7 != 2)
}

struct Reader<'a> {
    /// The whole message, whose memory the decoded values share.
    source: &'a Bytes,
    skipped: Option<Key>,
}

impl<'a> Reader<'a> {
    fn new(source: &'a Bytes) -> Self {
        Self {
            source,
            skipped: None,
        }
    }

    fn finish<M>(self, message: M) -> Outline<M> {
        let skipped = self.skipped;
        Outline { message, skipped }
    }

    fn merge_field(&self, message: &mut impl Message, field: Field<'_>) -> Result<(), DecodeError> {
        message.merge(self.source.slice_ref(field.encoded))
    }

    /// Follows protobuf's rules: a repeated message is merged, and a repeated map key replaces the earlier entry.
    fn merge_group(
        &mut self,
        group: &mut ConfigGroup,
        encoded: &[u8],
        template: &ConfigGroup,
        path: &dyn Display,
    ) -> Result<(), DecodeError> {
        for field in group_fields(encoded) {
            let field = field?;
            let (GROUPS | VALUES | POLICIES, Some(entry)) = (field.number, field.content) else {
                self.merge_field(group, field)?;
                continue;
            };
            let name = contents(entry, ENTRY_KEY).last().unwrap_or_default();
            let name = std::str::from_utf8(name).unwrap_or_default();
            match field.number {
                GROUPS => {
                    let Some(template) = template.groups.get(name) else {
                        self.skip(Kind::Group, path, name);
                        continue;
                    };
                    let mut below = ConfigGroup::default();
                    let path = format_args!("{path}/{name}");
                    for encoded in contents(entry, ENTRY_VALUE) {
                        self.merge_group(&mut below, encoded, template, &path)?;
                    }
                    group.groups.insert(name.to_owned(), below);
                }
                VALUES if !template.values.contains_key(name) => self.skip(Kind::Value, path, name),
                POLICIES if !template.policies.contains_key(name) => self.skip(Kind::Policy, path, name),
                _ => self.merge_field(group, field)?,
            }
        }
        Ok(())
    }

    fn skip(&mut self, kind: Kind, path: &dyn Display, name: &str) {
        self.skipped.get_or_insert_with(|| Key {
            kind,
            path: format!("{path}/{name}"),
        });
    }
}
