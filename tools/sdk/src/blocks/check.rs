//! Verifies blocks from the genesis block on, even if reading starts later.
//!
//! The config before a block has its signers, and the config before that has who may change them. So to start with a later block,
//! the config blocks from the genesis block to the one before it are verified:
//!
//! ```text
//! genesis ─signs─▶ last block under it ◀─link─ config block ─signs─▶ ... ─signs─▶ block before the first
//! ```

use std::sync::Arc;

use configtx::Bundle;
use configtx::chain_verify::{ChainError, ChainVerifier};
use protos::{BlockNumber, SealedBlock, block};

use crate::channel::{Channel, NodeError};
use crate::connection::Connection;
use crate::deliver::{Position, Seek};
use crate::verify::check_after_gap;

/// Checks the blocks of a chain whose first block is known.
#[derive(Debug)]
pub(super) struct BlockVerifier {
    genesis: protos::block::Hash,
    chain: ChainVerifier,
}

impl From<ChainError> for NodeError {
    fn from(error: ChainError) -> Self {
        Self::Untrusted(error.to_string())
    }
}

impl BlockVerifier {
    /// Prepares for block `first`. Fetches two blocks for each config before it.
    pub(super) async fn before(
        channel: &Channel,
        connection: &Connection,
        first: BlockNumber,
        genesis: &SealedBlock,
    ) -> Result<Self, NodeError> {
        let mut check = Self {
            genesis: *genesis.hash(),
            chain: ChainVerifier::of(Some(channel.signer.channel().clone())),
        };
        if let Some(previous) = first.0.checked_sub(1).map(BlockNumber) {
            check.next(genesis)?;
            for number in steps(channel, connection, previous).await? {
                let seek = Seek {
                    best_effort: true,
                    ..Seek::one(Position::Number(number))
                };
                let block = channel.block(connection, seek).await?;
                check_after_gap(&mut check.chain, &block).map_err(NodeError::Untrusted)?;
            }
        }
        Ok(check)
    }

    /// Checks the next block. After an error the state is unchanged.
    pub(super) fn next(&mut self, block: &SealedBlock) -> Result<(), NodeError> {
        if block.number() == BlockNumber::GENESIS && *block.hash() != self.genesis {
            let reason = "block 0 is not the one in the connection file's genesis block";
            return Err(NodeError::Untrusted(reason.to_owned()));
        }
        self.chain.check(block)?;
        Ok(())
    }
}

/// The number of an orderer's newest config block, and its config: verified, if the connection file has the genesis block. None if
/// it is block `known`, or has no config that can be read.
pub(crate) async fn newest_config(
    channel: &Channel,
    connection: &Connection,
    known: Option<BlockNumber>,
) -> Result<(BlockNumber, Option<Arc<Bundle>>), NodeError> {
    let newest = channel.newest(connection, true).await?;
    let number = last_config(&newest)?;
    if known == Some(number) {
        return Ok((number, None));
    }
    if let Some(genesis) = &channel.genesis {
        let next = newest.number().next();
        let check = BlockVerifier::before(channel, connection, next, genesis).await?;
        return Ok((number, check.chain.bundle().cloned()));
    }
    let seek = Seek {
        best_effort: true,
        ..Seek::one(Position::Number(number))
    };
    let block = channel.block(connection, seek).await?;
    let config = block
        .decode()
        .ok()
        .and_then(|block| Bundle::from_block(&block).ok());
    Ok((number, config.map(Arc::new)))
}

fn last_config(sealed: &SealedBlock) -> Result<BlockNumber, NodeError> {
    let block = sealed.decode().map_err(ChainError::from)?;
    block::last_config(&block).map_err(|error| NodeError::Untrusted(error.to_string()))
}

/// The blocks from the genesis block to `last` that are needed: each config block and the one before it.
async fn steps(
    channel: &Channel,
    connection: &Connection,
    last: BlockNumber,
) -> Result<Vec<BlockNumber>, NodeError> {
    let (mut steps, mut at) = (Vec::new(), last);
    while at != BlockNumber::GENESIS {
        steps.push(at);
        let seek = Seek {
            headers_only: true,
            best_effort: true,
            ..Seek::one(Position::Number(at))
        };
        let named = last_config(&channel.block(connection, seek).await?)?;
        // The number decreases in each step, whatever the orderer answers, so this ends.
        at = named.min(BlockNumber(at.0 - 1));
    }
    steps.reverse();
    Ok(steps)
}
