//! Detects a fork between this node and another orderer. The proof is two different blocks with the same number, both
//! signed as the channel config requires. Once the channel uses BFT, they must be signed by a quorum.

use std::sync::Arc;

use configtx::Bundle;
use configtx::block_verify::{verify_content, verify_signatures};
use configtx::chain_verify::ChainVerifier;
use consensus::Requirements;
use consensus::block_source::Fork;
use protos::block::last_config;
use protos::wire::common::Block;
use protos::{BlockNumber, SealedBlock};

use super::link::{Link, with_timeout};
use super::plan::{Limits, SourceError};
use super::{Appender, migration};
use crate::cause::cause;

/// Finds the first differing block by binary search and proves the fork. Returns `None` if the chains match or no fork
/// can be proved. `sources` are all orderers of the channel.
pub(super) async fn find(
    link: &Link,
    ledger: &dyn Appender,
    sources: &[Arc<Link>],
    limits: Limits,
) -> Result<Option<Fork>, SourceError> {
    let search = Search {
        link,
        ledger,
        sources,
        limits,
    };
    let (theirs, ours) = (search.newest().await?, ledger.tip().height.tip());
    let last = ours.unwrap_or_default().min(theirs);
    // A different genesis block means a different channel with the same name.
    if !search.differs(last).await? || search.differs(BlockNumber::GENESIS).await? {
        return Ok(None);
    }
    let (mut same, mut other) = (BlockNumber::GENESIS.0, last.0);
    while other - same > 1 {
        let middle = same + (other - same) / 2;
        if search.differs(BlockNumber(middle)).await? {
            other = middle;
        } else {
            same = middle;
        }
    }
    search.prove(BlockNumber(other)).await
}

struct Search<'a> {
    link: &'a Link,
    ledger: &'a dyn Appender,
    sources: &'a [Arc<Link>],
    limits: Limits,
}

impl Search<'_> {
    async fn newest(&self) -> Result<BlockNumber, SourceError> {
        let newest = self.with_timeout(self.link.newest()).await?;
        Ok(newest.number())
    }

    /// Compares the remote header, unverified, with the local one. A pruned block counts as equal, so that the search
    /// continues among the later blocks.
    async fn differs(&self, number: BlockNumber) -> Result<bool, SourceError> {
        let theirs = match self.with_timeout(self.link.header(number)).await {
            Err(SourceError::NotFound) => return Ok(false),
            theirs => theirs?,
        };
        let own = self.ledger.block(number).map_err(|error| unreadable(&error))?;
        Ok(own.is_some_and(|own| own.hash() != theirs.hash()))
    }

    async fn prove(&self, number: BlockNumber) -> Result<Option<Fork>, SourceError> {
        // Genesis blocks are unsigned.
        let Some(before) = number.0.checked_sub(1).map(BlockNumber) else {
            return Ok(None);
        };
        let theirs = self.with_timeout(self.link.block(number)).await?;
        let ours = self.own(number)?;
        let config = last_config(&decode(&self.own(before)?)?).map_err(|error| unreadable(&error))?;
        let config = decode(&self.own(config)?)?;
        let config =
            supervisor::block_in_place(|| Bundle::from_block(&config)).map_err(|error| unreadable(&error))?;
        for block in [&ours, &theirs] {
            let block = decode(block)?;
            verify_content(&block).map_err(SourceError::bad_block)?;
            verify_signatures(&block, &config).map_err(SourceError::bad_block)?;
        }
        // Signatures do not cover the channel ID. Only the previous hash distinguishes this block from a block that the
        // same consenters signed for another channel.
        let is_sibling = theirs.number() == number && theirs.previous_hash() == ours.previous_hash();
        let is_fork = is_sibling && theirs.hash() != ours.hash();
        let is_proven =
            is_fork && (Requirements::for_config(&config).signature_quorum || !self.has_migrated().await?);
        Ok(is_proven.then(|| Fork {
            number,
            own: *ours.hash(),
            other: *theirs.hash(),
            source: self.link.endpoint().address.to_string(),
        }))
    }

    /// Returns whether the channel now requires a signature quorum, according to the local ledger or any source.
    async fn has_migrated(&self) -> Result<bool, SourceError> {
        let bundle = self
            .ledger
            .bundle()
            .ok_or_else(|| unreadable(&"the ledger is empty"))?;
        if Requirements::for_config(&bundle).signature_quorum {
            return Ok(true);
        }
        let config = self.ledger.config_block().map_err(|error| unreadable(&error))?;
        let chain = ChainVerifier::after((config, *self.own(config)?.hash()), config, bundle);
        Ok(migration::discover(self.sources, &chain, self.limits)
            .await
            .is_some())
    }

    fn own(&self, number: BlockNumber) -> Result<SealedBlock, SourceError> {
        let found = self.ledger.block(number).map_err(|error| unreadable(&error))?;
        found.ok_or_else(|| unreadable(&format!("block {number} is not in the ledger")))
    }

    async fn with_timeout<T>(
        &self,
        request: impl Future<Output = Result<T, SourceError>>,
    ) -> Result<T, SourceError> {
        with_timeout(self.link.pull_timeout(), request).await
    }
}

fn decode(block: &SealedBlock) -> Result<Block, SourceError> {
    block.decode().map_err(SourceError::bad_block)
}

/// Wraps a local ledger error. The fork stays unproved, and the component that needs the block reports the cause.
fn unreadable(error: &dyn std::fmt::Display) -> SourceError {
    SourceError::Broken(cause(format!("cannot compare the chains: {error}")))
}
