//! `BftValidator`: the consenter's part of a BFT channel's config (`docs/spec/rules.md` §8.4, §8.5).

use std::collections::BTreeSet;

use configtx::Bundle;
use configtx::bft::{self, BftOptionsError};
use configtx::consensus_metadata::BFT;
use configtx::identity::Certificate;
use configtx::keys::{BLOCK_VALIDATION, BLOCK_VALIDATION_PATH, ORDERER};
use configtx::validator::consenters::{address, new_shared_key};
use protos::wire::common::{Consenter, Policy};
use protos::wire::orderer::smartbft::options::Rotation;

use crate::consenter::{ConfigChange, MetadataError, MetadataValidator};

/// Checks configs of BFT channels.
#[derive(Clone, Copy, Debug, Default)]
pub struct BftValidator;

/// What is wrong with the consenter's part of a BFT channel's config.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BftMetadataError {
    /// The options are not good.
    #[error(transparent)]
    Options(#[from] BftOptionsError),
    #[error("the value Orderers lists no consenters")]
    NoConsenters,
    /// Two consenters have one number, so that signatures cannot be told apart.
    #[error("two consenters in the value Orderers have id {id}")]
    SharedId { id: u32 },
    /// Its node could not start.
    #[error("consenter {address} has id 0, but ids begin at 1")]
    NoId {
        /// `host:port`.
        address: String,
    },
    /// The reference takes no such consenter.
    #[error(
        "consenter {address} has an Ed25519 enrolment certificate, which BFT does not take; next: give it one whose key and \
         authority are P-256 (ordain crypto --key p256 makes such)"
    )]
    Ed25519 {
        /// `host:port`.
        address: String,
    },
    /// Blocks would need other signatures than a quorum of the consenters.
    #[error("policy {BLOCK_VALIDATION_PATH} is not the one that follows from the {consenters} consenters")]
    BlockValidation { consenters: usize },
    /// Leaders would take turns, which the reference does not support.
    #[error("BFT option LeaderRotation must not be on")]
    Rotation,
}

impl From<BftMetadataError> for MetadataError {
    fn from(error: BftMetadataError) -> Self {
        let reason = error.to_string();
        Self::Settings { reason }
    }
}

impl MetadataValidator for BftValidator {
    /// Its options stay good while it is a BFT channel, and so do the limits on batches that take the place of some of them.
    /// Which type may follow is for the maintenance step to say.
    fn validate(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        let new = &change.new.orderer().consensus_type;
        if new.kind != BFT {
            return Ok(());
        }
        match bft::options_in_force(&new.metadata, &change.new.orderer().batch_size) {
            // Any rotation is refused below, as the reference does, at the end.
            Ok(_) | Err(BftOptionsError::Rotation) => {}
            Err(error) => return Err(BftMetadataError::Options(error).into()),
        }
        check_ids(change.new)?;
        if change.old.is_none() {
            self.validate_proposal(change)?;
        }
        Ok(())
    }

    /// Also of a channel that becomes one of BFT: until now another type has judged its configs.
    fn validate_for_ordering(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        self.validate_proposal(change)?;
        match change.old.and_then(|old| new_shared_key(old, change.new)) {
            Some(fault) => Err(MetadataError::Settings {
                reason: fault.to_string(),
            }),
            None => Ok(()),
        }
    }

    fn validate_proposal(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        check_ids(change.new)?;
        check_agreement(change.new)?;
        Ok(check_keys(change)?)
    }
}

fn check_ids(bundle: &Bundle) -> Result<(), BftMetadataError> {
    let mut seen = BTreeSet::new();
    for consenter in &bundle.orderer().consenters {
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

/// A consenter that the config in force has already stays: the others could not change anything else otherwise.
fn check_keys(change: &ConfigChange<'_>) -> Result<(), BftMetadataError> {
    let known = change.old.map_or(&[][..], |old| &old.orderer().consenters[..]);
    let is_new = |one: &&Consenter| known.iter().all(|before| before.identity != one.identity);
    let is_refused = |one: &&Consenter| {
        Certificate::from_pem(&one.identity).is_ok_and(|certificate| certificate.uses_ed25519())
    };
    let mut consenters = change.new.orderer().consenters.iter().filter(is_new);
    match consenters.find(is_refused).map(address) {
        Some(address) => Err(BftMetadataError::Ed25519 { address }),
        None => Ok(()),
    }
}

/// What every config of a BFT channel must have for its consenters to agree on blocks.
fn check_agreement(bundle: &Bundle) -> Result<(), BftMetadataError> {
    let consenters = &bundle.orderer().consenters;
    if consenters.is_empty() {
        return Err(BftMetadataError::NoConsenters);
    }
    if block_validation(bundle) != Some(&bft::block_validation_policy(consenters)) {
        let consenters = consenters.len();
        return Err(BftMetadataError::BlockValidation { consenters });
    }
    let orderer = bundle.orderer();
    let options = bft::options_in_force(&orderer.consensus_type.metadata, &orderer.batch_size)?;
    if options.leader_rotation() == Rotation::On {
        return Err(BftMetadataError::Rotation);
    }
    Ok(())
}

/// The policy as the config has it, byte for byte.
fn block_validation(bundle: &Bundle) -> Option<&Policy> {
    let root = bundle.config().channel_group.as_ref()?;
    let orderer = root.groups.get(ORDERER)?;
    orderer.policies.get(BLOCK_VALIDATION)?.policy.as_ref()
}

#[cfg(test)]
mod tests;
