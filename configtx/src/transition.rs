//! Checks a new config against its predecessor, for changes that no signatures can authorize.
//!
//! Source: the general part of `docs/spec/rules.md` §8.3. Consensus metadata is checked in
//! [`intake`](crate::intake). The structure checks (§8.1) already ensure that every orderer organisation of a `V3_0`
//! channel has endpoints.

use crate::Bundle;

/// A change that no channel may make.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransitionError {
    /// The application group was removed.
    #[error("the current config has an Application group, but the new one does not")]
    ApplicationGone,
    /// The consortiums group was added or removed.
    #[error("group Consortiums cannot be added or removed")]
    Consortiums,
    /// The consensus type changes, but the capabilities do not allow that.
    #[error(
        "consensus type may not change from {old:?} to {new:?} without channel capability V1_4_2 or later"
    )]
    ConsensusType { old: String, new: String },
    /// An existing organisation changes its MSP ID.
    #[error("organisation {org} may not change its MSP ID from {old} to {new}")]
    MspId {
        /// Path of the organisation's group.
        org: String,
        old: String,
        new: String,
    },
}

/// Checks `new` against the current config `old`.
pub fn check(old: &Bundle, new: &Bundle) -> Result<(), TransitionError> {
    if old.application().is_some() && new.application().is_none() {
        return Err(TransitionError::ApplicationGone);
    }
    if old.has_consortiums() != new.has_consortiums() {
        return Err(TransitionError::Consortiums);
    }
    check_consensus_type(old, new)?;
    check_msp_ids(old, new)
}

fn check_consensus_type(old: &Bundle, new: &Bundle) -> Result<(), TransitionError> {
    let kind = |bundle: &Bundle| bundle.orderer().consensus_type.kind.clone();
    let (from, to) = (kind(old), kind(new));
    if from == to || old.capabilities().consensus_type_change() {
        return Ok(());
    }
    Err(TransitionError::ConsensusType { old: from, new: to })
}

fn check_msp_ids(old: &Bundle, new: &Bundle) -> Result<(), TransitionError> {
    for (org, before) in old.msps().org_msp_ids() {
        let Some(after) = new.msps().org_msp_id(org) else {
            continue;
        };
        if before != after {
            return Err(TransitionError::MspId {
                org: org.to_owned(),
                old: before.to_owned(),
                new: after.to_owned(),
            });
        }
    }
    Ok(())
}
