//! Errors converting between messages and JSON.

use std::fmt;

use super::DEPTH_MAX;

/// Maximum number of input characters quoted in an error message.
const REPEATED_MAX: usize = 100;

/// Truncates input for quoting in an error message.
pub(super) fn shortened(text: &str) -> String {
    let end = text.char_indices().nth(REPEATED_MAX);
    match end.and_then(|(end, _)| text.get(..end)) {
        Some(start) => format!("{start}..."),
        None => text.to_owned(),
    }
}

/// A conversion error, with its location.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    /// No message has this name.
    #[error("unknown message type {name}")]
    UnknownType {
        /// The requested name.
        name: String,
    },
    /// The name refers to an enum.
    #[error("{name} is an enum, not a message type")]
    EnumType {
        /// The requested name.
        name: String,
    },
    /// The input is not valid JSON, or exceeds a limit. The text includes the line and the column.
    #[error("{0}")]
    Syntax(String),
    /// A JSON member or message field is invalid.
    #[error("{path}: {reason}")]
    Member {
        /// The location of the error.
        path: MemberPath,
        /// The cause of the error.
        reason: Reason,
    },
}

impl JsonError {
    /// Prepends `name` to the error's path.
    pub(super) fn below(mut self, name: &str) -> Self {
        if let Self::Member { path, .. } = &mut self {
            path.0.push(shortened(name));
        }
        self
    }
}

impl From<Reason> for JsonError {
    fn from(reason: Reason) -> Self {
        Self::Member {
            path: MemberPath::default(),
            reason,
        }
    }
}

/// The path of a member from the root, formatted like `/payload/header/channel_header`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberPath(
    /// Innermost name first, because the path is built as the error propagates.
    Vec<String>,
);

impl fmt::Display for MemberPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("the message");
        }
        self.0.iter().rev().try_for_each(|name| write!(f, "/{name}"))
    }
}

/// The reason why a member or field is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    /// The bytes are not a valid message.
    #[error("not a {type_name}: {source}")]
    NotProtobuf {
        /// The expected message type.
        type_name: String,
        /// The decoding error.
        source: prost::DecodeError,
    },
    /// The message is too large to convert.
    #[error("the {type_name} {source}")]
    TooLarge {
        /// The message type.
        type_name: String,
        /// The limit.
        source: protos::limits::LimitError,
    },
    /// Messages are nested too deeply.
    #[error("messages are nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    /// The header specifies a type for which no message type is known.
    #[error("unknown message type for data with header type {0}")]
    PayloadType(i32),
    /// The header, which determines the type of the data, is missing.
    #[error("cannot determine the message type of data without a header")]
    NoHeader,
    /// Only endorser transactions have a known extension.
    #[error("extensions are supported only for endorser transactions (type 3), got type {0}")]
    Extension(i32),
    /// A policy has an unknown type.
    #[error("unsupported policy type {0}")]
    PolicyType(i32),
    /// An MSP has an unknown type.
    #[error("unsupported MSP type {0}")]
    MspType(i32),
    /// A principal has an unknown classification.
    #[error("unsupported principal classification {0}")]
    PrincipalClass(String),
    /// A read-write set has an unknown data model.
    #[error("unknown data model {0}")]
    DataModel(i32),
    /// A config value is unknown in its group.
    #[error("unknown config value for this group")]
    UnknownValue,
    /// A config group is unknown in its parent group.
    #[error("unknown config group at this level")]
    UnknownGroup,
    /// A map whose entries have no known meaning.
    #[error("unexpected map entry")]
    UnknownEntry,
    /// A timestamp is out of range.
    #[error("timestamp of {seconds} s and {nanos} ns is outside the years 1 to 9999")]
    Time {
        /// Seconds since the Unix epoch.
        seconds: i64,
        /// Nanoseconds within the second.
        nanos: i32,
    },
    /// The message has no such field.
    #[error("{type_name} has no such field")]
    UnknownField {
        /// The message type.
        type_name: String,
    },
    /// Two members refer to the same field.
    #[error("this field is specified twice, under both of its names")]
    Twice,
    /// Two members of the same oneof are set.
    #[error("conflicts with {0}: only one of them can be set")]
    OneOf(String),
    /// The JSON value has the wrong type.
    #[error("expected {expected}, got {got}")]
    Expected {
        /// The type that the field accepts.
        expected: &'static str,
        /// The actual value.
        got: String,
    },
    /// A number is invalid or out of range.
    #[error("{got} is not a {expected}")]
    Number {
        /// The range that the field accepts.
        expected: &'static str,
        /// The actual value.
        got: String,
    },
    /// An enum has no such name.
    #[error("{got:?} is not one of {expected}")]
    EnumName {
        /// The enum's valid names.
        expected: String,
        /// The actual value.
        got: String,
    },
    /// A bytes field is not valid base64.
    #[error("{0:?} is not valid base64")]
    Base64(String),
    /// A timestamp is not valid RFC 3339.
    #[error("{0:?} is not an RFC 3339 timestamp, such as 2026-03-01T01:02:03.5Z")]
    Timestamp(String),
    /// The field is of a kind that no Ordain message uses.
    #[error("fields of this kind are not supported")]
    Unsupported,
}
