//! Finds stored blocks that were signed with an identity that their channel refused.

use std::sync::Arc;

use bytes::Bytes;
use configtx::Bundle;
use configtx::block_verify::{BlockVerifyError, verify_signatures};
use consensus::Requirements;
use ledger::BlockReader;
use prost::Message as _;
use protos::block::{self, SLOT_SIGNATURES};
use protos::wire::common::{Block, SignatureHeader};
use protos::{BlockNumber, SealedBlock};

use super::filler::config_at;

/// Checks the blocks of one channel. Of consecutive blocks with the same signer and config only the first is verified,
/// because checksums already protect the stored signatures.
#[derive(Default)]
pub(super) struct SignerCheck {
    config: Option<(BlockNumber, Arc<Bundle>)>,
    /// The last signer that `config` has accepted.
    accepted: Option<Bytes>,
}

impl SignerCheck {
    /// Returns why readers reject the block's signatures. Returns `None` if its config cannot be read.
    pub(super) fn rejection(
        &mut self,
        reader: &BlockReader,
        block: &SealedBlock,
    ) -> Option<BlockVerifyError> {
        let previous = BlockNumber(block.number().0.checked_sub(1)?);
        let block = block.decode().ok()?;
        // A config block names itself, but is signed under the config of its predecessor.
        let config = self.config_after(reader, block::last_config(&block).ok()?.min(previous))?;
        if Requirements::for_config(&config).signature_quorum {
            return None; // verified before it was stored
        }
        let signer = only_signer(&block);
        if signer.is_some() && signer == self.accepted {
            return None;
        }
        verify_signatures(&block, &config)
            .map(|()| self.accepted = signer)
            .err()
    }

    fn config_after(&mut self, reader: &BlockReader, number: BlockNumber) -> Option<Arc<Bundle>> {
        if self.config.as_ref().is_none_or(|(known, _)| *known != number) {
            self.config = config_at(reader, number).ok();
            self.accepted = None;
        }
        self.config.as_ref().map(|(_, config)| Arc::clone(config))
    }
}

fn only_signer(block: &Block) -> Option<Bytes> {
    let slot = block::metadata(block, SLOT_SIGNATURES).ok()?;
    let [signature] = &slot.signatures[..] else {
        return None;
    };
    Some(
        SignatureHeader::decode(signature.signature_header.clone())
            .ok()?
            .creator,
    )
}
