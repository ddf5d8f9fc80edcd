//! `RaftValidator`: the rules of [`configtx::intake::raft`], and the quorum of live members.

use configtx::consensus_metadata::ETCDRAFT;
use configtx::intake::raft;

use super::membership::MemberChange;
use crate::consenter::{ConfigChange, MetadataError, MetadataValidator};

/// Checks configs of raft channels.
#[derive(Clone, Copy, Debug, Default)]
pub struct RaftValidator;

impl MetadataValidator for RaftValidator {
    fn validate(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        raft::check(change.old, change.new, change.now)?;
        self.validate_at_intake(change)
    }

    fn validate_at_intake(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        let stays_raft = change.new.orderer().consensus_type.kind == ETCDRAFT;
        let Some(old) = change.old.filter(|_| stays_raft) else {
            return Ok(());
        };
        let new = raft::consenters(change.new);
        MemberChange::between(&raft::consenters(old), &change.members.ids, &new)?
            .check_quorum(new.len(), &change.members.active)
            .map_err(|loss| MetadataError::Settings {
                reason: loss.to_string(),
            })
    }
}

#[cfg(test)]
mod tests;
