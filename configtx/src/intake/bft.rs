//! The rules for the consensus settings of BFT configs (`docs/spec/rules.md` §8.4, §8.5).
//!
//! Members vote on proposals with [`check`] and [`check_proposal`], so all releases must agree on their results. A new
//! rule belongs in [`check_for_ordering`].

use std::collections::BTreeSet;

use identity::Certificate;
use protos::wire::common::Consenter;
use protos::wire::orderer::smartbft::options::Rotation;

use super::metadata::MetadataError;
use crate::Bundle;
use crate::bft::{self, BftOptionsError};
use crate::keys::{BLOCK_VALIDATION, BLOCK_VALIDATION_PATH, ORDERER};
use crate::validator::consenters::{Fault, address, new_shared_key};

/// An error in the consensus settings of a BFT channel's config.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum BftMetadataError {
    /// The options are invalid.
    #[error(transparent)]
    Options(#[from] BftOptionsError),
    #[error("the Orderers config value lists no consenters")]
    NoConsenters,
    /// Two consenters share an id, so their signatures cannot be distinguished.
    #[error("two consenters in the Orderers config value have id {id}")]
    SharedId { id: u32 },
    /// A node cannot start with consenter id 0.
    #[error("consenter {address} has id 0, but ids must start at 1")]
    NoId {
        /// The consenter's address as `host:port`.
        address: String,
    },
    /// Fabric does not accept Ed25519 consenters.
    #[error(
        "consenter {address} has an Ed25519 enrolment certificate, which BFT does not support; next: use a \
         certificate whose key and CA are P-256 (create one with ordain crypto --key p256)"
    )]
    Ed25519 {
        /// The consenter's address as `host:port`.
        address: String,
    },
    /// The block validation policy does not require exactly a quorum of the consenters.
    #[error(
        "policy {BLOCK_VALIDATION_PATH} does not match the policy derived from the {consenters} consenters"
    )]
    BlockValidation { consenters: usize },
    /// Leader rotation is enabled, which Fabric does not support.
    #[error("BFT option LeaderRotation is not supported and must be disabled")]
    Rotation,
    #[error(transparent)]
    SharedKey(Box<Fault>),
}

impl From<BftMetadataError> for MetadataError {
    fn from(error: BftMetadataError) -> Self {
        let reason = error.to_string();
        Self::Settings { reason }
    }
}

/// Validates the successor of a BFT config, or a BFT join block if `old` is `None`. The maintenance check decides which
/// consensus type may follow.
pub fn check(old: Option<&Bundle>, new: &Bundle) -> Result<(), BftMetadataError> {
    let orderer = new.orderer();
    if !orderer.is_bft() {
        return Ok(());
    }
    match bft::effective_options(&orderer.consensus_type.metadata, &orderer.batch_size) {
        // As in Fabric, leader rotation is rejected only after the other checks below.
        Ok(_) | Err(BftOptionsError::Rotation) => {}
        Err(error) => return Err(error.into()),
    }
    match old {
        Some(_) => check_ids(&orderer.consenters),
        None => check_proposal(None, new),
    }
}

/// Also applies to a channel that is migrating to BFT, whose configs another consensus type has validated until now.
pub fn check_for_ordering(old: Option<&Bundle>, new: &Bundle) -> Result<(), BftMetadataError> {
    check_proposal(old, new)?;
    let shared = old.and_then(|old| new_shared_key(old, new));
    shared.map_or(Ok(()), |fault| Err(BftMetadataError::SharedKey(Box::new(fault))))
}

/// The part of [`check_for_ordering`] that applies to a config that another member proposes.
pub fn check_proposal(old: Option<&Bundle>, new: &Bundle) -> Result<(), BftMetadataError> {
    let consenters = &new.orderer().consenters;
    check_ids(consenters)?;
    check_agreement(new)?;
    // Existing consenters are exempt, because otherwise no other config change would be possible.
    let known = old.map_or(&[][..], |old| &old.orderer().consenters[..]);
    let is_new = |one: &&Consenter| known.iter().all(|before| before.identity != one.identity);
    consenters.iter().filter(is_new).try_for_each(check_key)
}

pub fn check_ids(consenters: &[Consenter]) -> Result<(), BftMetadataError> {
    let mut seen = BTreeSet::new();
    for consenter in consenters {
        let id = consenter.id;
        if id == 0 {
            let address = address(consenter);
            return Err(BftMetadataError::NoId { address });
        }
        if !seen.insert(id) {
            return Err(BftMetadataError::SharedId { id });
        }
    }
    Ok(())
}

/// Checks the algorithms in the enrolment certificate of a new consenter, at founding and in updates.
pub fn check_key(consenter: &Consenter) -> Result<(), BftMetadataError> {
    if Certificate::from_pem(&consenter.identity).is_ok_and(|certificate| certificate.uses_ed25519()) {
        let address = address(consenter);
        return Err(BftMetadataError::Ed25519 { address });
    }
    Ok(())
}

/// Checks the settings that every BFT config needs for its consenters to agree on blocks.
fn check_agreement(bundle: &Bundle) -> Result<(), BftMetadataError> {
    let consenters = &bundle.orderer().consenters;
    if consenters.is_empty() {
        return Err(BftMetadataError::NoConsenters);
    }
    if !has_derived_policy(bundle) {
        let consenters = consenters.len();
        return Err(BftMetadataError::BlockValidation { consenters });
    }
    let orderer = bundle.orderer();
    let options = bft::effective_options(&orderer.consensus_type.metadata, &orderer.batch_size)?;
    if options.leader_rotation() == Rotation::On {
        return Err(BftMetadataError::Rotation);
    }
    Ok(())
}

/// Whether the policy for block signatures is exactly the one that is derived from the consenters.
pub fn has_derived_policy(config: &Bundle) -> bool {
    let root = config.config().channel_group.as_ref();
    let policy = root.and_then(|root| root.groups.get(ORDERER)?.policies.get(BLOCK_VALIDATION));
    let derived = bft::block_validation_policy(&config.orderer().consenters);
    policy.and_then(|policy| policy.policy.as_ref()) == Some(&derived)
}
