//! Converts messages to JSON and back, so that operators can read them, filter them with `jq`, and edit them.
//!
//! ```text
//!  bytes ──protobuf──▶ message ──show──▶ JSON ──text──▶ text       decode
//!  bytes ◀────wire──── message ◀──read── JSON ◀──text── text       encode
//!                        │
//!                  schema: descriptors; opaque, config_tree: messages nested in bytes fields
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `schema` | the messages that have a JSON form, by name |
//! | `opaque` | the bytes fields that contain a message, and its type |
//! | `config_tree` | the groups and values of a channel's config |
//! | `show`, `read` | conversion of a message to JSON, and back |
//! | `wire` | the canonical encoding, which config updates compare |
//! | `text` | JSON parsing and formatting |
//! | `number`, `base64`, `timestamp`, `any` | values with special JSON forms |
//! | `depth`, `limits` | limits on nesting and on memory |
//!
//! Conversions are driven by the message descriptors; only `opaque` and `config_tree` name specific messages. All input
//! is untrusted: depth is bounded, and every error gives its location.
//!
//! Decoding a block and encoding it again does not restore its data bytes (map order, unknown fields), so its
//! signatures and data hash break. Source: `docs/spec/tools.md` §3.

#![warn(missing_docs)]

mod any;
mod base64;
mod config_tree;
mod depth;
mod error;
mod limits;
mod number;
mod opaque;
mod read;
mod schema;
mod show;
#[cfg(test)]
mod tests;
mod text;
mod timestamp;
mod wire;

use bytes::Bytes;
use prost::Message as _;
use protos::wire::common::ConfigGroup;

use config_tree::GroupKind;
use depth::Depth;
use limits::OutputBudget;
use opaque::{FieldView, View};
use read::Read;
use show::Show;

pub use error::{JsonError, MemberPath, Reason};
pub use schema::type_names;

/// Maximum message nesting, including through opaque fields. The deepest real block needs a tenth of this.
pub const DEPTH_MAX: usize = 200;

/// Maximum message nesting within one serialized message. All of Ordain's decoders reject anything deeper.
const LAYER_DEPTH_MAX: usize = 100;

/// Maximum nesting of JSON lists and objects. Each message may be wrapped in one list or map.
const TEXT_DEPTH_MAX: usize = 2 * DEPTH_MAX + 2;

/// Controls how strictly content must match its expected type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Shows opaque content of an unexpected or unknown type as base64, and accepts base64 in its place. Unknown config
    /// groups are also shown, with their values as base64.
    ///
    /// If false, one such entry fails the whole conversion, unless it is in a policy or known value of an organisation.
    pub lenient: bool,
}

/// The kind of an organisation's config group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Organisation {
    /// An orderer organisation, with the values `MSP` and `Endpoints`.
    Orderer,
    /// An application organisation, with the values `MSP` and `AnchorPeers`.
    Application,
}

/// Converts `bytes` to JSON as a message of type `type_name` (a full name, such as `common.Block`).
///
/// The text ends with one line break. Unknown fields are left out.
pub fn decode(type_name: &str, bytes: &[u8], options: Options) -> Result<String, JsonError> {
    let kind = schema::find(type_name)?;
    let bytes = Bytes::copy_from_slice(bytes);
    let output = &OutputBudget::for_input(bytes.len());
    let json = Show { options, output }.bytes(kind, bytes, View::Open, Depth::full())?;
    Ok(text::write(&json))
}

/// Reads a message of type `type_name` from the first value in `json`, and serializes it.
pub fn encode(type_name: &str, json: &str, options: Options) -> Result<Vec<u8>, JsonError> {
    let kind = schema::find(type_name)?;
    let json = text::parse(json)?;
    let message = Read { options }.message(kind, json, View::Open, Depth::full())?;
    Ok(wire::encode(&message)?)
}

/// Converts an organisation's group to JSON, with its values decoded.
pub fn group(group: &ConfigGroup, organisation: Organisation) -> Result<String, JsonError> {
    let group_kind = match organisation {
        Organisation::Orderer => GroupKind::OrdererOrg,
        Organisation::Application => GroupKind::ApplicationOrg,
    };
    let kind = schema::built_in("common.ConfigGroup")?;
    let bytes = Bytes::from(group.encode_to_vec());
    let options = Options::default();
    let output = &OutputBudget::for_input(bytes.len());
    let json = Show { options, output }.bytes(kind, bytes, View::Group(group_kind), Depth::full())?;
    Ok(text::write(&json))
}

impl Options {
    /// Returns the options for a map entry with this view. An organisation edits its group alone, and must not be able
    /// to make the whole config unreadable.
    fn for_entry(self, map: FieldView, entry: View) -> Self {
        let is_of_organisation = match (map, entry) {
            (FieldView::OrganisationPolicies, _) => true,
            (FieldView::Values(group_kind), View::Value(Some(_))) => group_kind.is_organisation(),
            _ => false,
        };
        Self {
            lenient: self.lenient || is_of_organisation,
        }
    }

    /// Returns the view for the map entry `key`.
    fn entry_view(self, map: FieldView, key: &str) -> Result<View, Reason> {
        match map {
            FieldView::Is(view) => Ok(view),
            FieldView::OrganisationPolicies => Ok(View::Open),
            FieldView::Groups(group_kind) => match group_kind.group(key) {
                Some(below) => Ok(View::Group(below)),
                None if self.lenient => Ok(View::Open),
                None => Err(Reason::UnknownGroup),
            },
            // Consortiums have no values, not even empty ones.
            FieldView::Values(GroupKind::Consortiums) if !self.lenient => Err(Reason::UnknownValue),
            FieldView::Values(group_kind) => Ok(View::Value(group_kind.value(key))),
            FieldView::Unknown if self.lenient => Ok(View::Plain),
            FieldView::Unknown => Err(Reason::UnknownEntry),
            FieldView::Holds => Err(Reason::Unsupported),
        }
    }
}
