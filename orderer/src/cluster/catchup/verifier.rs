//! Verifies received blocks against the chain so far. Performs no I/O.

use std::sync::Arc;

use configtx::Bundle;
use configtx::chain_verify::{ChainError, ChainVerifier};
use consensus::Requirements;
use protos::block::Hash;
use protos::{BlockNumber, SealedBlock};
use sdk::history::{Ancestry, HistoryError};

/// Reason for rejecting a received block.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The block does not extend the chain.
    #[error(transparent)]
    Chain(#[from] ChainError),
    /// The block differs from the trusted block with this number.
    #[error("header of block {number} does not match the join block")]
    Anchor { number: BlockNumber },
    /// The block is signed by a single member and is not an ancestor of the migration to BFT.
    #[error(transparent)]
    History(#[from] HistoryError),
}

/// A block with a trusted header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Anchor {
    pub number: BlockNumber,
    pub hash: Hash,
}

/// Verifies consecutive blocks of a chain. A failed verification leaves the verifier unchanged.
#[derive(Clone, Debug)]
pub struct Verifier {
    pub(super) chain: ChainVerifier,
    anchor: Option<Anchor>,
    /// Proves the blocks that precede a migration to BFT. Set once the channel is known to use BFT.
    pub(super) ancestry: Option<Ancestry>,
}

#[derive(Debug)]
pub struct VerifiedBlock {
    /// The block as it will be stored, without unsigned additions by the source.
    pub block: SealedBlock,
    /// The new config, for a config block.
    pub config: Option<Arc<Bundle>>,
    pub received_bytes: usize,
}

/// The result of verifying a batch of blocks.
#[derive(Debug)]
pub struct Verdict {
    pub good: Vec<VerifiedBlock>,
    /// The error for the first invalid block.
    pub fault: Option<VerifyError>,
}

impl Verifier {
    pub fn new(chain: ChainVerifier, anchor: Option<Anchor>) -> Self {
        Self {
            chain,
            anchor,
            ancestry: None,
        }
    }

    /// Verifies blocks in order. Stops after a config block, or at a block that is invalid or whose hash must be traced
    /// first.
    pub fn run(&mut self, blocks: Vec<SealedBlock>) -> Verdict {
        let mut verdict = Verdict {
            good: Vec::with_capacity(blocks.len()),
            fault: None,
        };
        for block in blocks {
            if self
                .required_ancestry()
                .is_some_and(|ancestry| ancestry.needs_trace(block.number()))
            {
                break;
            }
            match self.check(&block) {
                Ok(verified) => {
                    let is_config = verified.config.is_some();
                    verdict.good.push(verified);
                    if is_config {
                        break;
                    }
                }
                Err(fault) => {
                    verdict.fault = Some(fault);
                    break;
                }
            }
        }
        verdict
    }

    /// Verifies `block` as the next one.
    fn check(&mut self, block: &SealedBlock) -> Result<VerifiedBlock, VerifyError> {
        let number = block.number();
        if self
            .anchor
            .is_some_and(|anchor| anchor.number == number && anchor.hash != *block.hash())
        {
            return Err(VerifyError::Anchor { number });
        }
        if let Some(ancestry) = self.required_ancestry() {
            ancestry.check(block)?;
        }
        let received_bytes = block.bytes().len();
        let (block, config) = self.chain.check_for_storage(block)?;
        Ok(VerifiedBlock {
            block,
            config,
            received_bytes,
        })
    }

    /// Returns the ancestry that must contain the next block, if the block's signatures are not sufficient proof.
    fn required_ancestry(&self) -> Option<&Ancestry> {
        self.ancestry.as_ref().filter(|_| !requires_quorum(&self.chain))
    }
}

/// Whether the next block of `chain` needs the signatures of a quorum.
pub fn requires_quorum(chain: &ChainVerifier) -> bool {
    chain
        .bundle()
        .is_some_and(|config| Requirements::for_config(config).signature_quorum)
}
