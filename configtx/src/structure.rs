//! Reads the groups of the config tree: checks for allowed keys and decodes values.
//!
//! Source: `docs/spec/rules.md` §5 (the table and "Rules of the tree") and §8.1.

use identity::MspManagerError;
use prost::Name;
use protos::decode::decode;
use protos::duration::DurationError;
use protos::wire::common::ConfigGroup;

/// An error in the groups and values of a config, excluding policies.
#[derive(Debug, thiserror::Error)]
pub enum StructureError {
    /// A sub-group that is not allowed at this path. Organisations allow none.
    #[error("group {path} is not allowed")]
    UnexpectedGroup { path: String },
    /// A value whose key is not allowed in its group.
    #[error("unexpected key {key} in the values of {group}")]
    UnexpectedKey {
        /// The group that contains the value.
        group: String,
        key: String,
    },
    /// A value that does not decode as the message type for its key.
    #[error("cannot decode value {path}: {source}")]
    Decode {
        path: String,
        source: prost::DecodeError,
    },
    /// A hashing algorithm other than SHA256 and `SHA3_256`.
    #[error("unknown hashing algorithm {name:?}")]
    HashingAlgorithm { name: String },
    /// A block data hashing width other than 4294967295.
    #[error("block data hashing width is {width}, but only {} is supported", u32::MAX)]
    HashingWidth { width: u32 },
    /// There is no channel-wide address, but the capabilities require one.
    #[error("no orderer addresses are set for the channel")]
    NoOrdererAddresses,
    /// There are channel-wide addresses, but the capabilities forbid them.
    #[error("global OrdererAddresses are not allowed with V3_0 capability, use org specific addresses only")]
    GlobalAddresses,
    /// No group `/Channel/Orderer`.
    #[error("config has no Orderer group")]
    NoOrdererGroup,
    /// A field of `BatchSize` is 0.
    #[error("batch size {field} must be greater than 0")]
    BatchSizeZero { field: &'static str },
    /// The preferred size is above the limit.
    #[error("preferred batch size {preferred} exceeds the absolute maximum {absolute}")]
    BatchSizeOrder {
        /// `preferred_max_bytes`.
        preferred: u32,
        /// `absolute_max_bytes`.
        absolute: u32,
    },
    /// The batch timeout is not a valid duration.
    #[error("batch timeout: {0}")]
    BatchTimeout(#[from] DurationError),
    /// A batch timeout that is not positive.
    #[error("batch timeout {timeout} must be greater than 0")]
    BatchTimeoutNotPositive { timeout: String },
    /// An orderer organisation has endpoints, but the capabilities do not allow them.
    #[error("endpoints of org {org} need channel capability V1_4_2 or later")]
    EndpointsTooEarly {
        /// Name of the organisation's group.
        org: String,
    },
    /// An orderer organisation has no endpoint, but the capabilities require one.
    #[error("endpoints of org {org} are missing")]
    EndpointsMissing {
        /// Name of the organisation's group.
        org: String,
    },
    /// The `ACLs` value is present without the required capability.
    #[error("ACLs require application capability V1_2 or later")]
    AclsTooEarly,
    /// An organisation's MSP has no name.
    #[error("msp of {org} has an empty MSP ID")]
    MspIdEmpty {
        /// Path of the organisation's group.
        org: String,
    },
    /// An organisation's MSP cannot be set up, or two organisations define one MSP ID differently.
    #[error(transparent)]
    Msp(#[from] MspManagerError),
}

/// A group with its path.
#[derive(Clone, Copy)]
pub(crate) struct GroupAt<'a> {
    group: &'a ConfigGroup,
    parent: Option<&'a GroupAt<'a>>,
    name: &'a str,
}

impl<'a> GroupAt<'a> {
    pub(crate) fn root(group: &'a ConfigGroup) -> Self {
        Self {
            group,
            parent: None,
            name: crate::tree::ROOT,
        }
    }

    /// Every sub-group with its name.
    pub(crate) fn children(&'a self) -> impl Iterator<Item = Self> {
        self.group.groups.iter().map(move |(name, group)| Self {
            group,
            parent: Some(self),
            name,
        })
    }

    pub(crate) fn child(&'a self, name: &str) -> Option<Self> {
        self.children().find(|child| child.name == name)
    }

    pub(crate) fn name(&self) -> &'a str {
        self.name
    }

    /// Returns the absolute path, such as `/Channel/Orderer/Org`.
    pub(crate) fn path(&self) -> String {
        let above = self.parent.map_or_default(GroupAt::path);
        format!("{above}/{}", self.name)
    }

    pub(crate) fn has_value(&self, key: &str) -> bool {
        self.group.values.contains_key(key)
    }

    /// Rejects values that are not in `known`.
    pub(crate) fn check_values(&self, known: &[&str]) -> Result<(), StructureError> {
        let mut keys = self.group.values.keys();
        match keys.find(|key| !known.contains(&key.as_str())) {
            None => Ok(()),
            Some(key) => Err(StructureError::UnexpectedKey {
                group: self.path(),
                key: key.clone(),
            }),
        }
    }

    /// Rejects sub-groups that are not in `known`.
    pub(crate) fn check_groups(&self, known: &[&str]) -> Result<(), StructureError> {
        let mut children = self.children();
        match children.find(|child| !known.contains(&child.name)) {
            None => Ok(()),
            Some(child) => Err(StructureError::UnexpectedGroup { path: child.path() }),
        }
    }

    /// Decodes a value. A missing value yields the default message.
    pub(crate) fn value<M: Name + Default>(&self, key: &str) -> Result<M, StructureError> {
        let Some(found) = self.group.values.get(key) else {
            return Ok(M::default());
        };
        decode::<M>(found.value.clone()).map_err(|source| StructureError::Decode {
            path: format!("{}/{key}", self.path()),
            source,
        })
    }
}
