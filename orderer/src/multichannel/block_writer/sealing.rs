//! Adds metadata and this node's signature to a block (`docs/spec/rules.md` §2), and serializes it once.

use bytes::Bytes;
use consensus::ConsenterMetadata;
use identity::SigningIdentity;
use protos::block::{self, SealError};
use protos::block_time::{self, NONCE_BYTES};
use protos::wire::common::{Block, MetadataSignature};
use protos::{BlockNumber, SealedBlock};

/// A block that only needs the signature over [`message`](Self::message).
pub(super) struct UnsignedBlock {
    block: Block,
    last_config: BlockNumber,
    value: Bytes,
    signature: MetadataSignature,
    message: Vec<u8>,
}

impl UnsignedBlock {
    pub(super) fn new(
        block: Block,
        metadata: ConsenterMetadata,
        last_config: BlockNumber,
        identity: &SigningIdentity,
        nonce: Bytes,
    ) -> Result<Self, SealError> {
        let header = block.header.as_ref().ok_or(SealError::NoHeader)?;
        let value = block::orderer_metadata_value(last_config, metadata.0);
        let creator = identity.serialized().clone();
        let signature = block::signature(&value, header, creator, nonce, |_| Bytes::new());
        Ok(Self {
            message: block::signed_bytes(&value, &signature.signature_header, header),
            block,
            last_config,
            value,
            signature,
        })
    }

    pub(super) fn message(&self) -> &[u8] {
        &self.message
    }

    pub(super) fn seal(mut self, signature: Vec<u8>) -> Result<SealedBlock, SealError> {
        self.signature.signature = signature.into();
        block::set_signatures(
            &mut self.block,
            self.last_config,
            self.value,
            vec![self.signature],
        );
        SealedBlock::seal(&self.block)
    }
}

/// Fills metadata slots 0 and 1, signs, and serializes the block.
pub fn seal(
    block: Block,
    metadata: ConsenterMetadata,
    last_config: BlockNumber,
    identity: &SigningIdentity,
    nonce: &[u8; NONCE_BYTES],
) -> Result<SealedBlock, SealError> {
    let nonce = block_time::nonce(nonce, block_time::proposed(&block));
    let unsigned = UnsignedBlock::new(block, metadata, last_config, identity, nonce)?;
    let signature = identity.sign(unsigned.message());
    unsigned.seal(signature)
}
