//! Errors that invalidate a whole config.

use crate::config_block::ConfigBlockError;
use crate::policy::PolicyTreeError;
use crate::structure::StructureError;
use crate::tree::IllegalKey;

/// An error from building a [`Bundle`](super::Bundle).
#[derive(Debug, thiserror::Error)]
pub enum BundleError {
    /// The block holds no config.
    #[error(transparent)]
    Block(#[from] ConfigBlockError),
    /// The config has no root group.
    #[error("config has no channel group")]
    NoChannelGroup,
    /// A group has capabilities, but the orderer group has no `Capabilities` value.
    #[error("capabilities in group {group} require capabilities in the Orderer group")]
    CapabilitiesWithoutOrderer { group: &'static str },
    /// A group, a value or an MSP is invalid. Tools match the prefix of this message.
    #[error("initializing channelconfig failed: {0}")]
    Structure(#[source] StructureError),
    /// A policy does not compile.
    #[error("initializing policymanager failed: {0}")]
    Policies(#[from] PolicyTreeError),
    #[error(transparent)]
    Key(#[from] IllegalKey),
}

/// The config requires capabilities that this version does not support.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{group} capabilities {} are required but not supported", names.join(", "))]
pub struct UnsupportedCapabilities {
    /// The group that requires the capabilities.
    pub group: &'static str,
    /// The unsupported capabilities.
    pub names: Vec<String>,
}
