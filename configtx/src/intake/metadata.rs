//! Validates the consensus settings of a proposed config or a join block, never of a committed config.

use std::time::SystemTime;

use super::{bft, raft};
use crate::Bundle;
use crate::consensus_metadata::{BFT, ETCDRAFT, SOLO};
use crate::orderer_config::ConsensusType;

/// An error in the consensus settings of a config.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    /// Metadata was supplied for a consensus type that has no settings.
    #[error("consensus metadata of type {kind} must be empty, got {bytes} bytes")]
    NotEmpty { kind: String, bytes: usize },
    /// The current consensus type does not allow a type change.
    #[error("cannot change consensus type from {old} to {new}")]
    TypeChange { old: String, new: String },
    /// The consensus type rejects the settings.
    #[error("{reason}")]
    Settings { reason: String },
}

/// Validates `new` with the rules of the current consensus type. `old` is `None` for a genesis or join block. Only the
/// nodes can validate a custom type.
pub fn check(old: Option<&Bundle>, new: &Bundle, now: SystemTime) -> Result<(), MetadataError> {
    match old.unwrap_or(new).orderer().consensus_type.kind.as_str() {
        SOLO => check_solo(old, new, now),
        ETCDRAFT => Ok(raft::check(old, new, now)?),
        BFT => Ok(bft::check(old, new)?),
        _ => Ok(()),
    }
}

pub fn check_solo(old: Option<&Bundle>, new: &Bundle, now: SystemTime) -> Result<(), MetadataError> {
    let consensus = &new.orderer().consensus_type;
    if old.is_some() && consensus.kind == ETCDRAFT {
        // A change to Raft adds the first consenters. Only one is allowed, since no other node has the blocks.
        return Ok(raft::check(old, new, now)?);
    }
    check_solo_type(old.map(|old| &old.orderer().consensus_type), consensus)
}

/// Solo has no settings, and can only change to raft (`docs/spec/rules.md` §8.3).
fn check_solo_type(old: Option<&ConsensusType>, new: &ConsensusType) -> Result<(), MetadataError> {
    if let Some(old) = old.filter(|old| old.kind != new.kind) {
        return Err(MetadataError::TypeChange {
            old: old.kind.clone(),
            new: new.kind.clone(),
        });
    }
    if new.metadata.is_empty() {
        return Ok(());
    }
    Err(MetadataError::NotEmpty {
        kind: new.kind.clone(),
        bytes: new.metadata.len(),
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::orderer_config::ConsensusState;

    #[test]
    fn solo_rejects_metadata_and_type_changes() {
        let value = |kind: &str, metadata: &'static [u8]| ConsensusType {
            kind: kind.to_owned(),
            metadata: Bytes::from_static(metadata),
            state: ConsensusState::Normal,
        };
        assert_eq!(check_solo_type(None, &value(SOLO, b"")), Ok(()));
        assert_eq!(
            check_solo_type(None, &value(SOLO, b"x")).unwrap_err().to_string(),
            "consensus metadata of type solo must be empty, got 1 bytes"
        );
        let change = check_solo_type(Some(&value(SOLO, b"")), &value("BFT", b"x"));
        assert_eq!(
            change.unwrap_err().to_string(),
            "cannot change consensus type from solo to BFT"
        );
    }
}
