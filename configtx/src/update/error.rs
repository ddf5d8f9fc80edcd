//! Errors from applying an update to a config.

use std::fmt;

use identity::SignerName;
use protos::ChannelId;

use crate::tree::{IllegalKey, Key, KeyError, MissingMember};

/// Maximum number of unmet policies, and of invalid signatures, named in a message.
pub(super) const SHOWN_MAX: usize = 3;

/// An error from applying an update. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpdateError {
    #[error("cannot decode {what}: {source}")]
    Decode {
        what: &'static str,
        source: prost::DecodeError,
    },
    /// The update is for a different channel.
    #[error("config update is for channel {found:?}, but this is channel {expected}")]
    Channel { found: String, expected: ChannelId },
    /// The read set or write set contains an illegal key.
    #[error("{set}: {source}")]
    Key { set: Set, source: IllegalKey },
    /// The read set has an element that the config lacks.
    #[error(
        "read set contains {element}, which does not exist in the current config; recompute the update from \
         the latest config"
    )]
    ReadMissing { element: Key },
    /// The update was computed from a different config.
    #[error(
        "read set has {element} at version {found}, but the current version is {current}; recompute the \
         update from the latest config"
    )]
    ReadVersion {
        element: Key,
        /// Version in the read set.
        found: u64,
        /// Version in the config.
        current: u64,
    },
    #[error("update has no effect: every element of its write set is in its read set at the same version")]
    NoEffect,
    /// A written element without a mod policy.
    #[error("mod_policy of {element} is not set")]
    NoModPolicy { element: Key },
    /// The mod policy of a written element is not a valid policy name.
    #[error("mod_policy {mod_policy:?} of {element} has an invalid path element: {reason}")]
    ModPolicy {
        element: Key,
        mod_policy: String,
        reason: KeyError,
    },
    /// A new element has a version other than 0.
    #[error("new element {element} is written at version {found}, expected 0")]
    NewVersion { element: Key, found: u64 },
    /// A changed element that is not written at the next version.
    #[error(
        "{element} is written at version {found}, expected {} (current version is {current})",
        current.wrapping_add(1)
    )]
    Version {
        element: Key,
        /// Version in the write set.
        found: u64,
        /// Version in the config.
        current: u64,
    },
    /// The header of a config signature cannot be read, which makes the update invalid whatever the other signatures
    /// are.
    #[error("cannot decode the header of config signature {index}: {source}")]
    SignatureHeader {
        /// Zero-based index of the signature.
        index: usize,
        source: prost::DecodeError,
    },
    /// The signatures are insufficient.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The X.509 signatures are insufficient, and this build cannot verify Idemix signatures.
    #[error(
        "{0}; to verify signatures of the channel's Idemix organisation, build with the Cargo feature `idemix` of `sdk`"
    )]
    IdemixDisabled(Denied),
    /// Never returned for a committed block.
    #[error(
        "policy {policy} has too many rules to evaluate for this number of signatures; remove unneeded \
         signatures, or add those of organisations with smaller policies"
    )]
    TooManyRules { policy: String },
    /// A group lists a member that does not exist.
    #[error(transparent)]
    Member(#[from] MissingMember),
}

/// Identifies the read set or the write set of an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Set {
    /// The elements that the update was computed from.
    Read,
    Write,
}

impl fmt::Display for Set {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read set",
            Self::Write => "write set",
        })
    }
}

/// Policies that the signatures of an update do not satisfy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Denied {
    /// Never empty, and ordered by element.
    pub unmet: Vec<UnmetPolicy>,
    /// Number of signatures on the update.
    pub given: usize,
    /// Each signer whose signature counts.
    pub counted: Vec<SignerName>,
    /// Why some signatures satisfy no policy.
    pub(super) faults: Vec<String>,
}

/// A changed element, and the policy that does not allow the change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnmetPolicy {
    pub element: Key,
    pub policy: String,
    /// False if the config has no such policy, so that the element cannot be changed.
    pub exists: bool,
}

impl fmt::Display for UnmetPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            element,
            policy,
            exists,
        } = self;
        let state = if *exists {
            "is not satisfied"
        } else {
            "does not exist"
        };
        write!(f, "policy {policy} for {element} {state}")
    }
}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, unmet) in self.unmet.iter().take(SHOWN_MAX).enumerate() {
            let comma = if index == 0 { "" } else { ", " };
            write!(f, "{comma}{unmet}")?;
        }
        if let Some(more) = self.unmet.len().checked_sub(SHOWN_MAX).filter(|more| *more > 0) {
            write!(f, " and {more} more")?;
        }
        let (counted, given) = (self.counted.len(), self.given);
        write!(f, "; {counted} of {given} config signatures accepted")?;
        if counted > 0 {
            let names: Vec<_> = self.counted.iter().map(SignerName::to_string).collect();
            write!(f, ": {}", names.join(", "))?;
        }
        for fault in &self.faults {
            write!(f, "; {fault}")?;
        }
        Ok(())
    }
}
