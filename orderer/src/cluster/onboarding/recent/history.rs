//! Fetches from one orderer the blocks that lead from block 0 to a later block, and verifies them.

use std::sync::Arc;

use configtx::Bundle;
use configtx::chain_verify::ChainVerifier;
use consensus::Requirements;
use protos::wire::common::Block;
use protos::{BlockNumber, SealedBlock, block};
use sdk::history::jump;

use super::newest;
use crate::cluster::catchup::link::{Link, with_timeout};
use crate::cluster::catchup::verifier::requires_quorum;
use crate::cluster::onboarding::error::ProofError;

/// Memory limit for blocks held until all are verified. Sufficient for 500 config blocks, each preceded by a 2 MB
/// block.
pub(super) const BYTES_MAX: usize = 1 << 30;
/// Number of blocks before the tip to search for consenter metadata, which Fabric may omit from some blocks
/// (`docs/spec/wire.md` §12).
const LOOKBACK_MAX: u64 = 16;

pub(super) struct History {
    /// The blocks in ascending order, from block 0 to the tip.
    pub(super) blocks: Vec<SealedBlock>,
    /// Blocks that need only one signature: under Raft, all except block 0.
    pub(super) singly_signed: Vec<SealedBlock>,
    pub(super) tip: SealedBlock,
    /// The config under which the tip was signed.
    pub(super) signers: Arc<Bundle>,
    /// The config in effect after the tip.
    pub(super) config: Arc<Bundle>,
    /// True if the channel rejects duplicates and the orderer is missing some of the channel's [newest] blocks.
    pub(super) is_missing_newest: bool,
}

impl History {
    /// Returns the last block of each run of consecutive blocks. The first run starts at block 0.
    pub(super) fn run_ends(&self) -> Vec<&SealedBlock> {
        let runs = self
            .blocks
            .chunk_by(|block, next| block.number().next() == next.number());
        runs.filter_map(<[_]>::last).collect()
    }
}

pub(super) async fn fetch(
    link: &Link,
    genesis: &SealedBlock,
    tip: BlockNumber,
) -> Result<History, ProofError> {
    let mut blocks = walk_back(link, tip).await?;
    blocks.reverse();
    let history = verify_off_task(genesis, blocks).await?;
    if !Requirements::for_config(&history.config).rejects_duplicates {
        return Ok(history);
    }
    let newest = newest::fetch(link, &history.tip).await?;
    let mut blocks: Vec<_> = history.blocks.into_iter().skip(1).chain(newest.blocks).collect();
    blocks.sort_by_key(SealedBlock::number);
    blocks.dedup_by_key(|block| block.number());
    Ok(History {
        is_missing_newest: !newest.is_complete,
        // Hashes link the added blocks to the tip.
        singly_signed: history.singly_signed,
        ..verify_off_task(genesis, blocks).await?
    })
}

async fn verify_off_task(genesis: &SealedBlock, later: Vec<SealedBlock>) -> Result<History, ProofError> {
    let genesis = genesis.clone();
    tokio::task::spawn_blocking(move || verify(genesis, later)).await?
}

/// Walks from `tip` back to block 1, following each block's last-config index.
async fn walk_back(link: &Link, tip: BlockNumber) -> Result<Vec<SealedBlock>, ProofError> {
    let (mut blocks, mut bytes, mut at) = (Vec::new(), 0, tip);
    let mut is_searching = true;
    while at != BlockNumber::GENESIS {
        let fetched = with_timeout(link.pull_timeout(), link.block(at)).await;
        let fetched = fetched.map_err(|source| ProofError::Block { number: at, source })?;
        if fetched.number() != at {
            return Err(ProofError::WrongBlock {
                expected: at,
                got: fetched.number(),
            });
        }
        bytes += fetched.bytes().len();
        if bytes > BYTES_MAX {
            return Err(too_large("config blocks and their predecessors"));
        }
        is_searching &= tip.0 - at.0 < LOOKBACK_MAX && !has_consenter_metadata(&fetched);
        let before = BlockNumber(at.0 - 1);
        // The number decreases at each step regardless of the response. Block 1 distinguishes two chains with the same
        // block 0.
        at = if is_searching {
            before
        } else {
            last_config(&fetched)?.max(BlockNumber(1)).min(before)
        };
        blocks.push(fetched);
    }
    Ok(blocks)
}

fn verify(genesis: SealedBlock, later: Vec<SealedBlock>) -> Result<History, ProofError> {
    let mut chain = ChainVerifier::default();
    let first = chain.check(&genesis)?;
    let config = first.ok_or(ProofError::NoConfig)?;
    let mut history = History {
        tip: genesis.clone(),
        blocks: vec![genesis],
        singly_signed: Vec::new(),
        signers: Arc::clone(&config),
        config,
        is_missing_newest: false,
    };
    for block in later {
        let has_quorum = requires_quorum(&chain);
        jump(&mut chain, &block)?;
        let (block, _) = chain.check_for_storage(&block)?;
        if !has_quorum {
            history.singly_signed.push(block.clone());
        }
        history.signers = Arc::clone(&history.config);
        if let Some(config) = chain.bundle() {
            history.config = Arc::clone(config);
        }
        history.tip = block.clone();
        history.blocks.push(block);
    }
    Ok(history)
}

pub(super) fn last_config(sealed: &SealedBlock) -> Result<BlockNumber, ProofError> {
    let number = sealed.number();
    block::last_config(&decode(sealed)?).map_err(|source| ProofError::Metadata { number, source })
}

pub(super) fn decode(sealed: &SealedBlock) -> Result<Block, ProofError> {
    let number = sealed.number();
    sealed
        .decode()
        .map_err(|source| ProofError::Undecodable { number, source })
}

pub(super) fn too_large(blocks: &'static str) -> ProofError {
    let mebibytes_max = BYTES_MAX >> 20;
    ProofError::TooLarge {
        blocks,
        mebibytes_max,
    }
}

fn has_consenter_metadata(sealed: &SealedBlock) -> bool {
    let decoded = sealed.decode().ok();
    let metadata = decoded.and_then(|decoded| block::orderer_metadata(&decoded).ok().flatten());
    metadata.is_some_and(|metadata| !metadata.consenter_metadata.is_empty())
}
