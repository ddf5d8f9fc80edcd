//! Verifies the blocks of a stream, even if it starts after the genesis block.

use std::sync::Arc;

use configtx::Bundle;
use configtx::block_verify::verify_content;
use configtx::chain_verify::{ChainError, ChainVerifier};
use protos::{BlockNumber, SealedBlock};

use crate::channel::{Channel, NodeError};
use crate::connection::Connection;
use crate::consensus::Trust;
use crate::history::Ancestry;

#[derive(Debug)]
pub(super) struct BlockVerifier {
    /// Verifies the blocks up to the first block of `chain`.
    ancestry: Ancestry,
    /// Verifies all later blocks.
    chain: ChainVerifier,
}

impl BlockVerifier {
    /// Creates a verifier that starts at block `first`. Returns `None` if there is no trust anchor.
    pub(super) async fn before(
        first: BlockNumber,
        trust: &Trust,
        channel: &Arc<Channel>,
        connection: &Connection,
    ) -> Result<Option<Self>, NodeError> {
        let Some(mut chain) = trust.before(first).cloned() else {
            return Ok(None);
        };
        let (trusted, previous) = (chain.tip(), BlockNumber(first.0.saturating_sub(1)));
        match channel.advance(&mut chain, previous, connection).await {
            // The previous block may be pruned, but the members can confirm the first block itself.
            Err(NodeError::Refused { status: 404, .. }) if chain.has_signature_quorum() => {
                channel.advance(&mut chain, first, connection).await?;
            }
            advanced => advanced?,
        }
        // No real block would link to a forged one, so the stream could not continue with any orderer.
        if let Some(tip) = chain.tip().filter(|tip| Some(*tip) != trusted) {
            channel.confirm_sole_signature(&chain, tip).await?;
        }
        let ancestry = chain.tip().map(Ancestry::new);
        Ok(ancestry.map(|ancestry| Self { ancestry, chain }))
    }

    /// Returns the config before block `number`, if the verifier is directly before that block.
    pub(super) fn config_before(&self, number: BlockNumber) -> Option<Arc<Bundle>> {
        if self.chain.next() != number {
            return None;
        }
        self.chain.bundle().cloned()
    }

    pub(super) fn proves_fork(&self, block: &SealedBlock) -> bool {
        self.chain
            .bundle()
            .is_some_and(|config| crate::verify::proves_fork(block, config))
    }

    /// Verifies the leading data blocks by the last one's signatures, and returns their number.
    pub(super) async fn run(
        &mut self,
        blocks: &[SealedBlock],
        channel: &Arc<Channel>,
    ) -> Result<usize, NodeError> {
        let mut after = self.chain.clone();
        let count = match blocks {
            [first, ..] if !self.ancestry.covers(first.number()) => after.check_run(blocks),
            _ => 0,
        };
        if let Some(last) = blocks[..count].last() {
            let last = (last.number(), *last.hash());
            channel.confirm_sole_signature(&self.chain, last).await?;
        }
        self.chain = after;
        Ok(count)
    }

    /// Verifies the next block. After an error, the same block number is expected again.
    pub(super) async fn next(
        &mut self,
        block: &SealedBlock,
        channel: &Arc<Channel>,
        connection: &Connection,
    ) -> Result<(), NodeError> {
        let id = (block.number(), *block.hash());
        channel.confirm_sole_signature(&self.chain, id).await?;
        if !self.ancestry.covers(block.number()) {
            self.chain.check(block)?;
            return Ok(());
        }
        let reader = channel.reader(connection);
        let traced = self
            .ancestry
            .trace(block.number(), &reader, channel.options.silence);
        traced.await?;
        if block.number() == BlockNumber::GENESIS && self.ancestry.check(block).is_err() {
            let reason = "block 0 does not match the connection file's genesis block";
            return Err(NodeError::Untrusted(reason.to_owned()));
        }
        self.ancestry.check(block)?;
        let decoded = block.decode().map_err(ChainError::from)?;
        Ok(verify_content(&decoded).map_err(ChainError::from)?)
    }
}
