//! Looks up the message types that have a JSON form by name.

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, FieldDescriptor, MessageDescriptor};
use protos::wire::DESCRIPTORS;

use super::error::JsonError;

/// Messages of other packages have no JSON form (`docs/spec/tools.md` §3.1).
const PACKAGES: [&str; 8] = [
    "common",
    "msp",
    "orderer",
    "orderer.smartbft",
    "etcdraft",
    "protos",
    "rwset",
    "kvrwset",
];

/// Fields that Fabric does not have. They are shown only when set, so that Fabric's tools can read the output.
const OURS: [&str; 1] = ["orderer.SubmitRequest.mark"];

pub(super) const ANY: &str = "google.protobuf.Any";
pub(super) const EMPTY: &str = "google.protobuf.Empty";
pub(super) const TIMESTAMP: &str = "google.protobuf.Timestamp";

/// Descriptors for every message in the `protos` crate and for the well-known protobuf types.
static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut pool = DescriptorPool::global();
    if let Err(error) = pool.decode_file_descriptor_set(DESCRIPTORS) {
        // The bytes are embedded in the binary, and every test of this module decodes them.
        unreachable!("cannot decode the built-in descriptors: {error}");
    }
    pool
});

/// Returns the message type with this full name.
pub(super) fn find(name: &str) -> Result<MessageDescriptor, JsonError> {
    let found = POOL.get_message_by_name(name).filter(has_json_form);
    found.ok_or_else(|| {
        let name = name.to_owned();
        if POOL.get_enum_by_name(&name).is_some() {
            JsonError::EnumType { name }
        } else {
            JsonError::UnknownType { name }
        }
    })
}

/// Returns a built-in message type that the conversion rules refer to by name.
pub(super) fn built_in(name: &str) -> Result<MessageDescriptor, JsonError> {
    POOL.get_message_by_name(name)
        .ok_or_else(|| JsonError::UnknownType {
            name: name.to_owned(),
        })
}

/// Returns the full names of all messages that have a JSON form, in order.
pub fn type_names() -> Vec<String> {
    let known = POOL.all_messages().filter(has_json_form);
    let mut names: Vec<_> = known.map(|message| message.full_name().to_owned()).collect();
    names.sort();
    names
}

/// Whether this field is an Ordain extension that Fabric lacks.
pub(super) fn is_ours(field: &FieldDescriptor) -> bool {
    OURS.contains(&field.full_name())
}

fn has_json_form(message: &MessageDescriptor) -> bool {
    let listed = PACKAGES.contains(&message.package_name()) && !message.is_map_entry();
    listed || [ANY, EMPTY].contains(&message.full_name())
}

#[cfg(test)]
mod tests {
    use prost_reflect::Kind;

    use super::*;

    #[test]
    fn names_are_fully_qualified_and_case_sensitive() {
        for name in [
            "common.Block",
            "common.SignaturePolicy.NOutOf",
            "orderer.smartbft.Options",
            ANY,
            EMPTY,
        ] {
            assert_eq!(find(name).unwrap().full_name(), name);
            assert!(type_names().contains(&name.to_owned()));
        }
        for name in [
            "Block",
            "common.block",
            "msp.MSPPrincipal",
            "raftpb.Entry",
            "smartbftprotos.Message",
            "common.ConfigGroup.GroupsEntry",
            TIMESTAMP,
            "",
        ] {
            assert!(matches!(find(name), Err(JsonError::UnknownType { .. })), "{name}");
        }
        assert!(matches!(find("common.Status"), Err(JsonError::EnumType { .. })));
    }

    /// Ensures that the error for unsupported field kinds can never occur.
    #[test]
    fn no_message_has_unsupported_field_kind() {
        for name in type_names() {
            for field in find(&name).unwrap().fields() {
                let kind = match field.kind() {
                    Kind::Message(entry) if field.is_map() => {
                        assert_eq!(entry.map_entry_key_field().kind(), Kind::String, "{field:?}");
                        entry.map_entry_value_field().kind()
                    }
                    kind => kind,
                };
                let known = matches!(
                    kind,
                    Kind::Bool
                        | Kind::Int32
                        | Kind::Int64
                        | Kind::Uint32
                        | Kind::Uint64
                        | Kind::String
                        | Kind::Bytes
                        | Kind::Enum(_)
                        | Kind::Message(_)
                );
                assert!(known, "{field:?}");
                assert!(!field.is_group() && !field.is_required(), "{field:?}");
            }
        }
    }
}
