//! Validates envelopes before they are ordered.
//!
//! ```text
//! bytes -> Opened -> classify -> maintenance -> empty -> size -> expiry -> signer may write -> signature
//!                                                                         (policy, cached)     (batched) |
//!                                          ValidEnvelope, to be ordered <── normal ── Verdict <──────────'
//!                                   AdmittedUpdate, see `config_update` <── update ──'
//! ```
//!
//! All checks are functions of the envelope, one [`Rules`] and the time. The signature is verified last, as a separate
//! step, so that callers can verify many signatures as one batch. [`process`] checks a single envelope.
//!
//! | module | contents |
//! |---|---|
//! | [`error`] | [`ProcessError`] and the status of each variant |
//! | [`rules`] | [`Rules`]: a config, and the signers that it allows |
//! | [`config_update`] | computes the config that results from an update |
//! | [`filter`] | the individual checks |
//! | `proposal`, `verified` | validation of other consenters' BFT proposals, and its cache |
//! | `forwarded`, `cpu_budget` | limits and checks for envelopes from other consenters, and the CPU time that each may use |
//! | [`verify_pool`] | threads for the checks |
//!
//! The order of the checks and their error messages follow `docs/spec/behaviour.md` §1.2 and §1.3.

pub mod config_update;
pub(crate) mod cpu_budget;
pub mod error;
pub mod filter;
mod forwarded;
mod proposal;
pub mod rules;
mod verified;
pub mod verify_pool;

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use protos::envelope::Opened;
use protos::wire::common::HeaderType;

pub use config_update::{AdmittedUpdate, Proposer};
pub use error::ProcessError;
pub use rules::{Rules, UnverifiedEnvelope, ValidEnvelope, Verdict};

/// How an envelope is handled, based only on its header type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Ordered unchanged. Covers all types without special handling, including unknown ones.
    Normal,
    /// A request to change the config.
    ConfigUpdate,
}

impl Class {
    /// Wraps a filter error in the form that clients expect for this class.
    fn refusal(self, error: ProcessError) -> ProcessError {
        match self {
            Self::Normal => error,
            Self::ConfigUpdate => ProcessError::InitialChecks(Box::new(error)),
        }
    }
}

/// Classifies a header type (`docs/spec/behaviour.md` §1.2).
pub fn classify(header_type: i32) -> Result<Class, ProcessError> {
    match HeaderType::try_from(header_type) {
        Ok(HeaderType::ConfigUpdate) => Ok(Class::ConfigUpdate),
        Ok(HeaderType::Config) => Err(ProcessError::NotDirect),
        Ok(HeaderType::OrdererTransaction) => Err(ProcessError::NoLongerSupported),
        _ => Ok(Class::Normal),
    }
}

pub fn open(received: Bytes) -> Result<Opened, ProcessError> {
    Opened::open(received).map_err(ProcessError::Unreadable)
}

/// Checks one received envelope, its signature included.
///
/// `rules_of` looks up a channel's rules by name, and returns `None` if this node does not have the channel.
pub fn process<F>(received: Bytes, rules_of: F, now: SystemTime) -> Result<Verdict, ProcessError>
where
    F: FnOnce(&str) -> Option<Arc<Rules>>,
{
    let opened = open(received)?;
    let channel = &opened.channel_header.channel_id;
    let rules = rules_of(channel).ok_or(ProcessError::UnknownChannel)?;
    let prepared = rules.prepare(opened, now)?;
    let verified = prepared.signature().verify();
    prepared.verdict(verified)
}

#[cfg(test)]
mod organisation_tests;
#[cfg(test)]
mod tests;
