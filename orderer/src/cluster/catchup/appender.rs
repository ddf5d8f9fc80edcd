//! Interface for appending fetched blocks to a channel's ledger.

use std::sync::Arc;

use configtx::Bundle;
use consensus::WriteError;
use futures::future::BoxFuture;
use ledger::ReadError;
use protos::block::Hash;
use protos::{BlockNumber, ChannelId, Height, SealedBlock};

/// Appends verified blocks from other orderers to one channel.
///
/// Called by one task at a time. The channel writes no blocks itself meanwhile: a chain writes nothing while it catches
/// up, and a follower has no chain.
pub trait Appender: Send + Sync {
    fn channel(&self) -> &ChannelId;

    /// The end of the chain, including blocks that are not durable yet.
    fn tip(&self) -> Tip;

    /// The config as of the newest *durable* block, or `None` for an empty ledger.
    fn bundle(&self) -> Option<Arc<Bundle>>;

    /// Returns the number of the current config block.
    ///
    /// # Errors
    /// Returns an error if the ledger cannot be read. No block may be appended in that case.
    fn config_block(&self) -> Result<BlockNumber, WriteError>;

    /// Reads a durable block. Returns `None` if it is pruned or above the tip.
    fn block(&self, number: BlockNumber) -> Result<Option<SealedBlock>, ReadError>;

    /// Appends `block` byte for byte, preserving the source's metadata and signatures (`docs/spec/rules.md` §2). The
    /// block is submitted *during the call*; the future only reports the result, once the block is durable.
    ///
    /// The caller has verified the number, previous hash, data hash and signatures. `config` is set only for a config
    /// block and holds the new config, validated against the previous one. When the future completes,
    /// [`bundle`](Self::bundle) returns that config.
    ///
    /// # Errors
    /// Returns an error if the ledger no longer accepts blocks. If the disk is full, waits for free space instead.
    fn append(
        &self,
        block: SealedBlock,
        config: Option<Arc<Bundle>>,
    ) -> BoxFuture<'static, Result<(), WriteError>>;
}

/// The end of a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tip {
    pub height: Height,
    /// Hash of the newest header; zeros for an empty chain.
    pub hash: Hash,
}

impl Tip {
    /// The end of an empty chain.
    pub const EMPTY: Self = Self {
        height: Height::EMPTY,
        hash: [0; 32],
    };

    /// The end of a chain whose last block is `block`.
    pub fn from_block(block: &SealedBlock) -> Self {
        Self {
            height: block.height(),
            hash: *block.hash(),
        }
    }

    /// The number of the next block.
    pub fn next(&self) -> BlockNumber {
        self.height.next_number()
    }
}
