//! The outer fields of a `smartbftprotos.Message`: the sender's protocol version, and the content
//! (`docs/spec/bft.md` §1.1).

use std::ops::RangeInclusive;

use bytes::Bytes;
use prost::Message as _;
use protos::limits::fields;

use super::fields::has_fields_up_to;

/// The field numbers of the content. A message has at most one of these fields.
const KINDS: RangeInclusive<u32> = 1..=10;
/// The content, the version, and fields that Fabric may add.
const FIELDS_MAX: usize = 16;

/// The version of the protocol that a member speaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Version {
    /// Ordain, and Fabric before v3.1.6. Their messages have no version field.
    #[default]
    Zero,
    /// Fabric v3.1.6. It differs from version 0 only in the sequence that heartbeats and states report (§3.7).
    One,
    /// A later version, whose messages are unsafe to process with these rules.
    Unsupported(u64),
}

impl Version {
    /// The least distance by which a reported sequence is ahead of its sender's last decision.
    pub(super) fn lead(self) -> u64 {
        u64::from(self == Self::One)
    }
}

#[derive(prost::Message)]
struct VersionField {
    #[prost(uint64, tag = "11")]
    version: u64,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum OutlineError {
    #[error(transparent)]
    Decode(#[from] prost::DecodeError),
    #[error("message has too many fields")]
    TooManyFields,
}

/// A message whose content has not been decoded.
pub(super) struct Outline {
    pub(super) version: Version,
    /// The field number and the encoded message. `None` if the message is of an unknown type.
    pub(super) content: Option<(u32, Bytes)>,
}

impl Outline {
    /// Skips unknown fields. The cost does not depend on the size of the message.
    pub(super) fn read(payload: &Bytes) -> Result<Self, OutlineError> {
        if !has_fields_up_to(FIELDS_MAX, payload) {
            return Err(OutlineError::TooManyFields);
        }
        let version = match VersionField::decode(&payload[..])?.version {
            0 => Version::Zero,
            1 => Version::One,
            later => Version::Unsupported(later),
        };
        let known = fields(payload)
            .flatten()
            .filter(|field| KINDS.contains(&field.number));
        let mut contents = known.filter_map(|field| Some((field.number, payload.slice_ref(field.content?))));
        match (contents.next(), contents.next()) {
            (content, None) => Ok(Self { version, content }),
            // A decoder would merge the contents, and only the first would have been checked.
            (_, Some(_)) => Err(OutlineError::TooManyFields),
        }
    }
}
