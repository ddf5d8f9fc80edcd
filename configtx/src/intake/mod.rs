//! The verdict on a config update: everything that intake decides from the config and the update alone.
//!
//! ```text
//! limits -> new config -> consensus metadata -> the receiving node -> maintenance step -> consenter entries
//! ```
//!
//! Nodes call [`verdict`], and commands call it through [`preview`]. Tools rely on this order, because an update with
//! several faults is rejected with the first error found (`docs/spec/rules.md` §8). The verdict must never decide whether
//! a block is valid.
//!
//! | module | contents |
//! |---|---|
//! | [`metadata`] | selects the rules of a consensus type, for updates and join blocks; the rules of solo |
//! | [`raft`], [`bft`] | the rules of these types |

pub mod bft;
pub mod metadata;
pub mod raft;

use std::time::SystemTime;

use bytes::Bytes;
use protos::limits::LimitError;
use protos::status::INVALID_MAPPING;

use crate::encode::encode_config_envelope;
use crate::maintenance::{self, MaintenanceError};
use crate::update::Signatures;
use crate::validator::consenters::{self, ConsenterError, SharedRaftId};
use crate::validator::{self, Proposal, ProposeError};
use crate::{Bundle, limits};
use metadata::MetadataError;

/// The reason that intake rejects an update. `E` is the error of the receiving node's own checks.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal<E = TooLarge> {
    #[error("config update {0}; split it, or remove unneeded signatures")]
    Limit(#[from] LimitError),
    /// The update does not apply, or the resulting config is invalid.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The current consensus type rejects the new settings.
    #[error("consensus metadata update for channel config update is invalid: {0}")]
    Metadata(#[source] MetadataError),
    #[error(transparent)]
    Node(E),
    #[error(transparent)]
    Maintenance(#[from] MaintenanceError),
    /// The new consensus type could not order under the new config.
    #[error(transparent)]
    Ordering(MetadataError),
    #[error(transparent)]
    SharedRaftId(#[from] SharedRaftId),
    /// A consenter entry is not valid under the MSPs of the new config.
    #[error("{INVALID_MAPPING}: {0}")]
    Entry(#[from] ConsenterError),
}

/// The envelope with the new config and its update would exceed the channel's limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the new config and its update need {bytes} bytes, but AbsoluteMaxBytes is {bytes_max}")]
pub struct TooLarge {
    bytes: usize,
    bytes_max: usize,
}

/// Validates `data`, a serialized `common.ConfigUpdateEnvelope`, and returns the new config with the result of `node`.
///
/// `node` checks the new config against what only the receiving node knows: its identity, the live members, and the
/// rules of a custom consensus type.
pub fn verdict<T, E>(
    current: &Bundle,
    data: Bytes,
    signatures: Signatures,
    now: SystemTime,
    node: impl FnOnce(&Bundle) -> Result<T, E>,
) -> Result<(Bundle, T), Refusal<E>> {
    limits::check_update_envelope(&data)?;
    let Proposal { update, bundle: new } = validator::propose(current, data, signatures)?;
    metadata::check(Some(current), &new, now).map_err(Refusal::Metadata)?;
    let output = node(&new).map_err(Refusal::Node)?;
    maintenance::check(current, &new, &update)?;
    consenters::check_raft_ids(current, &new)?;
    if new.orderer().is_bft() {
        bft::check_for_ordering(Some(current), &new).map_err(|error| Refusal::Ordering(error.into()))?;
        consenters::check_update(current, &new, now)?;
    }
    Ok((new, output))
}

/// Returns the [`verdict`] that a healthy node gives once the update has its signatures.
///
/// The size limit also covers those signatures and the headers of the sender and the node. `reserved_bytes` is the
/// allowance for them; with 0, only an update that cannot fit is rejected.
pub fn preview(
    current: &Bundle,
    data: &Bytes,
    reserved_bytes: usize,
    now: SystemTime,
) -> Result<Bundle, Refusal> {
    let check_size = |new: &Bundle| {
        let bytes = reserved_bytes.saturating_add(encode_config_envelope(new.config(), data).len());
        let bytes_max = current.orderer().batch_size.absolute_max_bytes as usize;
        if bytes > bytes_max {
            return Err(TooLarge { bytes, bytes_max });
        }
        Ok(())
    };
    verdict(current, data.clone(), Signatures::Incomplete, now, check_size).map(|(new, ())| new)
}
