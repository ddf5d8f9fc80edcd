//! `BftValidator`: validates the consensus settings in a BFT channel's config (`docs/spec/rules.md` §8.4, §8.5).

use std::collections::BTreeSet;

use configtx::Bundle;
use configtx::bft::{self, BftOptionsError};
use configtx::consensus_metadata::BFT;
use configtx::identity::Certificate;
use configtx::keys::{BLOCK_VALIDATION, BLOCK_VALIDATION_PATH, ORDERER};
use configtx::validator::consenters::{address, new_shared_key};
use protos::BlockNumber;
use protos::wire::common::{Consenter, Policy};
use protos::wire::orderer::smartbft::options::Rotation;

use super::options::BftConfig;
use crate::consenter::{ConfigChange, MetadataError, MetadataValidator};
use crate::member::Member;

/// Checks configs of BFT channels.
#[derive(Clone, Copy, Debug, Default)]
pub struct BftValidator;

/// An error in the consensus settings of a BFT channel's config.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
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
}

impl From<BftMetadataError> for MetadataError {
    fn from(error: BftMetadataError) -> Self {
        let reason = error.to_string();
        Self::Settings { reason }
    }
}

impl MetadataValidator for BftValidator {
    /// The options, and the batch limits that replace some of them, must stay valid while the channel uses BFT. The
    /// maintenance check decides which consensus type may follow.
    fn validate(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        let new = &change.new.orderer().consensus_type;
        if new.kind != BFT {
            return Ok(());
        }
        match bft::effective_options(&new.metadata, &change.new.orderer().batch_size) {
            // As in Fabric, leader rotation is rejected only after the other checks below.
            Ok(_) | Err(BftOptionsError::Rotation) => {}
            Err(error) => return Err(BftMetadataError::Options(error).into()),
        }
        check_ids(change.new)?;
        if change.old.is_none() {
            self.validate_proposal(change)?;
        }
        Ok(())
    }

    /// Also applies to a channel that is migrating to BFT, whose configs another consensus type has validated until
    /// now.
    fn validate_for_ordering(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        self.validate_proposal(change)?;
        check_issuers(change)?;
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
        // The chain makes the same call after it has written the block.
        BftConfig::new(change.new, BlockNumber::GENESIS, Member::listed(change.new), None)
            .map_err(BftMetadataError::Options)?;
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

/// Rejects new consenters with Ed25519 certificates. Consenters in the current config are exempt, because otherwise no
/// other config change would be possible.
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

/// Rejects a channel's first consenter with an RSA-signed certificate, which would exclude Fabric's orderers. This does not
/// apply to proposals and joins, because earlier releases accept such consenters.
fn check_issuers(change: &ConfigChange<'_>) -> Result<(), MetadataError> {
    let find_rsa = |bundle: &Bundle| {
        let is_rsa = |one: &&Consenter| {
            Certificate::from_pem(&one.identity).is_ok_and(|certificate| certificate.has_rsa_signature())
        };
        bundle.orderer().consenters.iter().find(is_rsa).map(address)
    };
    match (change.old.map(find_rsa), find_rsa(change.new)) {
        (Some(None), Some(address)) => Err(MetadataError::Settings {
            reason: format!(
                "consenter {address} has an enrolment certificate with an RSA signature, which BFT does not \
                 support; next: use a certificate whose key and CA are P-256"
            ),
        }),
        _ => Ok(()),
    }
}

/// Checks the settings that every BFT config needs for its consenters to agree on blocks.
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
    let options = bft::effective_options(&orderer.consensus_type.metadata, &orderer.batch_size)?;
    if options.leader_rotation() == Rotation::On {
        return Err(BftMetadataError::Rotation);
    }
    Ok(())
}

/// Returns the policy exactly as stored in the config.
fn block_validation(bundle: &Bundle) -> Option<&Policy> {
    let root = bundle.config().channel_group.as_ref()?;
    let orderer = root.groups.get(ORDERER)?;
    orderer.policies.get(BLOCK_VALIDATION)?.policy.as_ref()
}

#[cfg(test)]
mod tests;
