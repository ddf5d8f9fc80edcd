//! Verifies parts of a chain without reading all of its blocks. Used by both clients and nodes.
//!
//! [`advance`] walks forward through the config blocks:
//!
//! ```text
//! genesis ─signs─▶ last block under it ◀─link─ config block ─signs─▶ ... ─signs─▶ any later block
//! ```
//!
//! [`Ancestry`] walks backward along the hash links. A block from before a migration to BFT has a single signature,
//! which any member can produce at any time. Such a block is proven only by the links from a block that a quorum has
//! signed.

mod checkpoint;
mod progress;
mod search;

use std::collections::BTreeMap;
use std::time::Duration;

use configtx::Bundle;
use configtx::block_verify::verify_signatures;
use configtx::chain_verify::{ChainError, ChainVerifier};
use prost::Message as _;
use protos::block::{self, Hash, SLOT_SIGNATURES};
use protos::envelope::Opened;
use protos::{BlockNumber, SealedBlock};

use crate::consensus::VerifiedConfig;
use crate::deliver::{BlockReader, DeliverError, Position, Resume, Seek};
use crate::verify::keys_for_block;
pub(crate) use checkpoint::Checkpoint;
use checkpoint::FirstQuorum;
pub(crate) use progress::Progress;
pub(crate) use search::{Search, Wanted};

/// An [`Ancestry`] keeps this many consecutive hashes, followed by one hash per window of this size. The hashes for 100
/// million blocks take about 1 MB.
const WINDOW_BLOCKS: u64 = 4096;

/// An error verifying a node's blocks.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HistoryError {
    /// The node failed to deliver a block.
    #[error(transparent)]
    Deliver(#[from] DeliverError),
    /// A block failed verification.
    #[error(transparent)]
    Chain(#[from] ChainError),
    /// A block is not among the ancestors of a trusted block.
    #[error("block {number} is not part of the chain that leads to the trusted block {trusted}")]
    NotAncestor {
        /// The number of the block.
        number: BlockNumber,
        /// The number of the trusted block.
        trusted: BlockNumber,
    },
    /// A block that follows a gap belongs to another channel.
    #[error("block {number} belongs to another channel")]
    OtherChannel {
        /// The number of the block.
        number: BlockNumber,
    },
}

/// The verifier states that [`advance`] recorded along the chain.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Milestones {
    /// The state after the first verified block that a BFT quorum has signed.
    pub first_quorum: Option<ChainVerifier>,
    /// The state after the last config block.
    pub last_config: Option<ChainVerifier>,
    /// The last config block.
    pub(crate) config: Option<Checkpoint>,
    /// The config block before it.
    pub(crate) previous_config: Option<Checkpoint>,
    /// The content of `first_quorum`, if it follows a migration.
    migration: Option<FirstQuorum>,
    /// Header hash of the block that migrates the channel to BFT, unless a quorum-signed block links to it. Without
    /// that link, a single member could have forged it by replaying the real update at the number of a later config
    /// block.
    pub(crate) unlinked_migration: Option<Hash>,
    pub(crate) links: Links,
}

/// The reliability of the hash links between the passed BFT blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Links {
    /// Each block needed several keys, so one member cannot link another history to them.
    #[default]
    Binding,
    /// A sole consenter has signed a block. It can sign another history, and replay the later updates in it.
    Forgeable,
}

pub(crate) fn has_sole_consenter(chain: &ChainVerifier) -> bool {
    chain.has_signature_quorum() && chain.bundle().is_some_and(|config| keys_for_block(config) == 1)
}

impl Milestones {
    /// Verifies `block`, which may follow a gap.
    fn pass(&mut self, chain: &mut ChainVerifier, block: &SealedBlock) -> Result<(), HistoryError> {
        let needs_quorum = chain.has_signature_quorum();
        let is_linked = block.number() == chain.next();
        if has_sole_consenter(chain) {
            self.links = Links::Forgeable;
        }
        jump(chain, block)?;
        let config = chain.check(block)?.map(|bundle| VerifiedConfig {
            block: block.clone(),
            bundle,
        });
        if !needs_quorum {
            self.unlinked_migration = chain.has_signature_quorum().then(|| *block.hash());
        } else if self.first_quorum.is_none() {
            self.first_quorum = Some(chain.clone());
            if self.unlinked_migration.take_if(|_| is_linked).is_some() {
                let current = config
                    .clone()
                    .or_else(|| Some(self.config.as_ref()?.config.clone()));
                let block = (block.number(), *block.hash());
                self.migration = current.map(|config| FirstQuorum { block, config });
            }
        }
        if let Some(config) = config {
            self.last_config = Some(chain.clone());
            self.enter(config);
        }
        Ok(())
    }

    fn enter(&mut self, config: VerifiedConfig) {
        let successor = config.block.number();
        let previous = self.config.replace(Checkpoint {
            config,
            successor: BlockNumber::GENESIS,
            first_quorum: self.migration.clone(),
        });
        self.previous_config = previous.map(|previous| Checkpoint {
            successor,
            ..previous
        });
    }

    /// Continues like [`advance`], with many requests per round trip.
    pub(crate) async fn advance(
        self,
        chain: &mut ChainVerifier,
        last: BlockNumber,
        reader: &BlockReader,
        timeout: Duration,
        progress: Option<&Progress>,
    ) -> Result<Self, HistoryError> {
        let search = Search::new(Wanted::Chain, (chain.next(), last), reader, timeout, progress);
        Box::pin(self.pass_all(chain, search, reader, timeout)).await
    }

    async fn pass_all(
        mut self,
        chain: &mut ChainVerifier,
        mut search: Search<'_>,
        reader: &BlockReader,
        timeout: Duration,
    ) -> Result<Self, HistoryError> {
        while let Some(block) = Box::pin(search.next()).await? {
            let has_just_migrated = self.unlinked_migration.is_some() && self.first_quorum.is_none();
            if has_just_migrated
                && block.number() > chain.next()
                && let Ok(successor) = reader.one(whole(chain.next()), timeout).await
            {
                // If the successor is pruned or invalid, the migration stays unlinked.
                let _ = self.pass(chain, &successor);
            }
            self.pass(chain, &block)?;
        }
        Ok(self)
    }
}

/// Prepares `chain` to check `block`, which may follow a gap.
///
/// Under BFT, rejects a block after a gap that was evidently signed for another channel. Passing this check does not
/// prove that the block belongs to the chain: the caller must establish a hash link or the agreement of f + 1 members,
/// as [`Client`](crate::Client) does.
pub fn jump(chain: &mut ChainVerifier, block: &SealedBlock) -> Result<(), HistoryError> {
    let number = block.number();
    let follows_gap = number > chain.next();
    if follows_gap
        && chain.has_signature_quorum()
        && let Some(config) = chain.bundle()
    {
        if channel_of(block).as_deref() != Some(config.channel_id().as_str()) {
            return Err(HistoryError::OtherChannel { number });
        }
        verify_bft_signatures(block, config)?;
    }
    chain.jump_to(block);
    Ok(())
}

/// Counts only signatures by consenter ID. Raft nodes, which use the other form, sign envelopes that name any channel.
fn verify_bft_signatures(block: &SealedBlock, config: &Bundle) -> Result<(), ChainError> {
    let mut block = block.decode()?;
    // This limits the number of signatures before they are decoded.
    verify_signatures(&block, config)?;
    let mut slot = block::metadata(&block, SLOT_SIGNATURES).unwrap_or_default();
    slot.signatures.retain(|one| one.signature_header.is_empty());
    block.metadata.get_or_insert_default().metadata = vec![slot.encode_to_vec().into()];
    Ok(verify_signatures(&block, config)?)
}

/// Returns the channel ID in the first envelope of `block`.
pub(crate) fn channel_of(block: &SealedBlock) -> Option<String> {
    let first = block.decode().ok()?.data?.data.into_iter().next()?;
    Some(Opened::open(first).ok()?.channel_header.channel_id)
}

/// Moves `chain` forward to block `last`. Verifies two blocks for each config in between, each fetched within `timeout`.
/// Gaps are crossed with [`jump`], so the caller must confirm the result.
pub async fn advance(
    chain: &mut ChainVerifier,
    last: BlockNumber,
    reader: &BlockReader,
    timeout: Duration,
) -> Result<Milestones, HistoryError> {
    // A node calls this concurrently for all sources of all its channels, so it cannot afford a client's streams and
    // buffers.
    let search = Search::new(Wanted::Chain, (chain.next(), last), reader, timeout, None).sequential();
    Box::pin(Milestones::default().pass_all(chain, search, reader, timeout)).await
}

/// Checks that headers link the blocks with these numbers and hashes.
pub(crate) async fn check_link(
    (number, hash): (BlockNumber, Hash),
    later: (BlockNumber, Hash),
    reader: &BlockReader,
    timeout: Duration,
) -> Result<(), HistoryError> {
    let mut ancestry = Ancestry::new(later);
    ancestry.trace(number, reader, timeout).await?;
    if ancestry.hashes.get(&number) == Some(&hash) {
        return Ok(());
    }
    Err(HistoryError::OtherChannel { number: later.0 })
}

/// Returns the last config block number recorded in `sealed`, without verification.
pub(crate) fn last_config(sealed: &SealedBlock) -> Result<BlockNumber, ChainError> {
    let number = sealed.number();
    block::last_config(&sealed.decode()?).map_err(|source| ChainError::NoLastConfig { number, source })
}

pub(crate) fn whole(number: BlockNumber) -> Seek {
    Seek {
        best_effort: true,
        ..Seek::one(Position::Number(number))
    }
}

pub(crate) fn header(number: BlockNumber) -> Seek {
    Seek {
        headers_only: true,
        ..whole(number)
    }
}

/// The header hashes of the blocks up to a trusted block, fetched on demand from any node.
#[derive(Clone, Debug)]
pub struct Ancestry {
    trusted: BlockNumber,
    hashes: BTreeMap<BlockNumber, Hash>,
}

impl Ancestry {
    /// Trusts the block with this number and header hash.
    pub fn new((trusted, hash): (BlockNumber, Hash)) -> Self {
        Self {
            trusted,
            hashes: BTreeMap::from([(trusted, hash)]),
        }
    }

    /// Whether block `number` is the trusted block or comes before it.
    pub fn covers(&self, number: BlockNumber) -> bool {
        number <= self.trusted
    }

    /// Whether [`trace`](Self::trace) must be called before block `number` can be checked.
    pub fn needs_trace(&self, number: BlockNumber) -> bool {
        self.covers(number) && !self.hashes.contains_key(&number)
    }

    /// Checks that the header of `block` matches the trusted block or one of its traced ancestors.
    pub fn check(&self, block: &SealedBlock) -> Result<(), HistoryError> {
        if self.hashes.get(&block.number()) == Some(block.hash()) {
            return Ok(());
        }
        Err(self.not_ancestor(block.number()))
    }

    /// Fetches the hashes from block `first` onwards, by following the headers up to the next known hash. Each header
    /// must arrive within `timeout`. The state is unchanged on error. With ascending block numbers, each header is
    /// fetched about twice in total.
    pub async fn trace(
        &mut self,
        first: BlockNumber,
        reader: &BlockReader,
        timeout: Duration,
    ) -> Result<(), HistoryError> {
        let next_known = self.hashes.range(first..).next();
        let Some((&last, &expected)) = next_known.filter(|(number, _)| **number > first) else {
            return Ok(());
        };
        let seek = Seek {
            stop: Some(Position::Number(last)),
            fail_if_missing: true,
            ..header(first)
        };
        let mut headers = reader.stream(seek, Resume::NEVER);
        let mut traced = Vec::new();
        let mut previous: Option<Hash> = None;
        for number in first.0..=last.0 {
            let header = headers.next_within(timeout).await?;
            if previous.is_some_and(|previous| header.previous_hash() != previous) {
                return Err(self.not_ancestor(first));
            }
            previous = Some(*header.hash());
            if number - first.0 < WINDOW_BLOCKS || number.is_multiple_of(WINDOW_BLOCKS) {
                traced.push((BlockNumber(number), *header.hash()));
            }
        }
        if previous != Some(expected) {
            return Err(self.not_ancestor(first));
        }
        self.hashes = self.hashes.split_off(&first);
        self.hashes.extend(traced);
        Ok(())
    }

    fn not_ancestor(&self, number: BlockNumber) -> HistoryError {
        let trusted = self.trusted;
        HistoryError::NotAncestor { number, trusted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::deliver::DeliverService;
    use crate::fake_orderer::{FakeOrderer, Faults, signer, target};

    #[tokio::test]
    async fn ancestry_longer_than_its_window_proves_every_block() {
        let (orderer, address) = FakeOrderer::start(Faults::default(), 2 * WINDOW_BLOCKS + 9, None).await;
        let connection = target(address).connect().await.unwrap();
        let reader = BlockReader::new(connection, signer(), DeliverService::Orderer);
        let blocks = orderer.blocks();
        let tip = blocks.last().unwrap();
        let mut ancestry = Ancestry::new((tip.number(), *tip.hash()));
        for block in &blocks[3..] {
            let traced = ancestry.trace(block.number(), &reader, Duration::from_mins(1));
            traced.await.unwrap();
            ancestry.check(block).unwrap();
            assert!(ancestry.hashes.len() as u64 <= WINDOW_BLOCKS + 3);
        }
    }
}
