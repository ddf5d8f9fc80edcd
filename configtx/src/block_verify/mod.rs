//! Verifies a received block against the previous block and the current config.
//!
//! ```text
//! verify_block = verify_link        number and previous hash
//!              + verify_content     metadata slots, well-formed data, data hash
//!              + verify_signatures  policy BlockValidation of the config that applies before the block
//! ```
//!
//! Blocks from other nodes (in catch-up, onboarding and clients) must pass all three checks. After a config block, its
//! [`Bundle`] becomes the current config. Source: `docs/spec/rules.md` §2.

mod signatures;
#[cfg(test)]
mod tests;

use identity::SigningIdentity;
use prost::Message;
use protos::block::{self, IllFormed, MetadataError, SLOT_SIGNATURES};
use protos::wire::common::{Block, BlockHeader, Consenter, Metadata, Orderers};
use protos::{BlockNumber, SealedBlock};

use crate::Bundle;
use crate::keys::{BLOCK_VALIDATION_PATH, ORDERER, ORDERERS};
use crate::outline;
use crate::policy::PolicyError;
pub(crate) use signatures::SlotOutline;

/// Blocks written before Fabric 1.4.2 lack the fifth slot, which no hash or signature covers.
const METADATA_SLOTS_MIN: usize = 4;

/// An error from verifying a block as the next block of its channel.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockVerifyError {
    #[error("block has no header")]
    NoHeader,
    #[error("block has number {found}, expected {expected}")]
    Number {
        expected: BlockNumber,
        found: BlockNumber,
    },
    #[error("previous hash of block {number} does not match the hash of the preceding block")]
    PreviousHash { number: BlockNumber },
    #[error("block {number} has {found} metadata slots, expected at least {METADATA_SLOTS_MIN}")]
    MetadataSlots { number: BlockNumber, found: usize },
    /// The block data is malformed.
    #[error("block {number}: {source}")]
    Data { number: BlockNumber, source: IllFormed },
    #[error("data hash of block {number} does not match its data")]
    DataHash { number: BlockNumber },
    /// The signature slot cannot be read.
    #[error("block {number}: {source}")]
    Metadata {
        number: BlockNumber,
        source: MetadataError,
    },
    /// A signature's header cannot be read, which makes the block invalid whatever the other signatures are.
    #[error("block {number}: cannot decode the header of signature {index}: {source}")]
    SignatureHeader {
        number: BlockNumber,
        /// Zero-based index of the signature.
        index: usize,
        source: prost::DecodeError,
    },
    /// The signatures do not satisfy the policy.
    #[error("invalid signatures on block {number}: {source}")]
    Signatures {
        number: BlockNumber,
        source: PolicyError,
    },
}

/// Verifies that `block` is a valid successor of `previous`. `bundle` is the config that applies after `previous`.
pub fn verify_block(previous: &BlockHeader, block: &Block, bundle: &Bundle) -> Result<(), BlockVerifyError> {
    verify_link(previous, block)?;
    verify_unlinked(block, bundle)
}

/// Verifies the content and the signatures of a block whose predecessor is not available.
pub fn verify_unlinked(block: &Block, bundle: &Bundle) -> Result<(), BlockVerifyError> {
    verify_content(block)?;
    verify_signatures(block, bundle)
}

/// Checks the block's number and previous hash.
pub fn verify_link(previous: &BlockHeader, block: &Block) -> Result<(), BlockVerifyError> {
    let header = header(block)?;
    let expected = BlockNumber(previous.number).next();
    let found = BlockNumber(header.number);
    if found != expected {
        return Err(BlockVerifyError::Number { expected, found });
    }
    if header.previous_hash[..] != block::header_hash(previous) {
        return Err(BlockVerifyError::PreviousHash { number: found });
    }
    Ok(())
}

/// Checks the metadata slots, the data and the data hash. Does not check signatures.
pub fn verify_content(block: &Block) -> Result<(), BlockVerifyError> {
    let header = header(block)?;
    let number = BlockNumber(header.number);
    let found = block.metadata.as_ref().map_or(0, |slots| slots.metadata.len());
    if found < METADATA_SLOTS_MIN {
        return Err(BlockVerifyError::MetadataSlots { number, found });
    }
    let data = block.data.as_ref().ok_or(BlockVerifyError::Data {
        number,
        source: IllFormed::Empty,
    })?;
    block::check_well_formed(data).map_err(|source| BlockVerifyError::Data { number, source })?;
    if header.data_hash[..] != block::block_data_hash(data) {
        return Err(BlockVerifyError::DataHash { number });
    }
    Ok(())
}

/// Checks that the block's signatures satisfy the `BlockValidation` policy in `bundle`.
pub fn verify_signatures(block: &Block, bundle: &Bundle) -> Result<(), BlockVerifyError> {
    proving_signatures(block, bundle).map(drop)
}

/// Like [`verify_signatures`], but also returns slot 0 with only the signatures that count.
pub(crate) fn proving_signatures(block: &Block, bundle: &Bundle) -> Result<Metadata, BlockVerifyError> {
    // Signers may be identified by consenter ID only if the capabilities allow it or the channel uses a signature
    // quorum. Quorum-signed blocks always identify signers by ID.
    let by_number = bundle.capabilities().v3() || bundle.orderer().has_signature_quorum();
    let consenters = by_number.then_some(&bundle.orderer().consenters[..]);
    signatures::proof(block, bundle, consenters)
}

/// Checks the signatures of a config block at any height after `bundle`. If the channel has since migrated to BFT, the
/// signers are the consenters listed in the block, and they must still satisfy the policy of `bundle`.
pub fn verify_later_config(block: &Block, bundle: &Bundle) -> Result<(), BlockVerifyError> {
    match listed_consenters(block).filter(|_| !bundle.orderer().has_signature_quorum()) {
        Some(consenters) => signatures::proof(block, bundle, Some(&consenters)).map(drop),
        None => verify_signatures(block, bundle),
    }
}

/// Returns the BFT consenters in a config block. Does not build a [`Bundle`], because that is too expensive for an
/// unverified block.
fn listed_consenters(block: &Block) -> Option<Vec<Consenter>> {
    let data = block.data.as_ref().filter(|data| block::is_config_data(data))?;
    let envelope = protos::envelope::Opened::open(data.data.first()?.clone())
        .ok()?
        .data;
    let root = outline::config(&envelope, &outline::orderer_value(ORDERERS))
        .ok()?
        .message;
    let listed = root.groups.get(ORDERER)?.values.get(ORDERERS)?;
    Some(
        protos::limits::decode::<Orderers>(listed.value.clone())
            .ok()?
            .consenter_mapping,
    )
}

/// Returns a verified block in its stored form, with `proof` in slot 0. If `has_quorum` is true, the other slots, which
/// are unsigned, are also rebuilt. If nothing has to be removed, the block's bytes are unchanged.
pub(crate) fn without_additions(
    received: &SealedBlock,
    mut block: Block,
    proof: Metadata,
    has_quorum: bool,
) -> Result<SealedBlock, block::SealError> {
    let slots = block.metadata.clone();
    match block::last_config(&block) {
        Ok(last_config) if has_quorum => {
            block.metadata = None;
            block::set_signatures(&mut block, last_config, proof.value, proof.signatures);
        }
        _ if block::metadata(&block, SLOT_SIGNATURES).is_ok_and(|slot| slot == proof) => {}
        _ => {
            let slots = &mut block.metadata.get_or_insert_default().metadata;
            if let Some(slot) = slots.get_mut(SLOT_SIGNATURES) {
                *slot = proof.encode_to_vec().into();
            }
        }
    }
    let is_padded = has_quorum && block.encoded_len() != received.bytes().len();
    if block.metadata == slots && !is_padded {
        return Ok(received.clone());
    }
    SealedBlock::seal(&block)
}

/// Checks that a single signature by `identity` satisfies the `BlockValidation` policy in `bundle`, so that other nodes
/// accept its blocks. Does not apply to BFT, where one signature is never enough. Does not sign anything, because an
/// HSM may be slow.
pub fn accepts_signer(bundle: &Bundle, identity: &SigningIdentity) -> Result<(), PolicyError> {
    let unknown = || PolicyError::Unknown {
        policy: BLOCK_VALIDATION_PATH.to_owned(),
    };
    let policy = bundle.policy(BLOCK_VALIDATION_PATH).ok_or_else(unknown)?;
    match bundle.identify(identity.serialized()) {
        Ok(identity) => policy.evaluate_identities(&[identity]),
        Err(_) if policy.evaluate_identities(&[]).is_ok() => Ok(()),
        Err(error) => Err(PolicyError::NotSatisfied {
            policy: BLOCK_VALIDATION_PATH.to_owned(),
            reason: error.to_string(),
        }),
    }
}

fn header(block: &Block) -> Result<&BlockHeader, BlockVerifyError> {
    block.header.as_ref().ok_or(BlockVerifyError::NoHeader)
}
