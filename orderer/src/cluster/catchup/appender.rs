//! The seam to a channel's ledger, for fetched blocks.

use std::sync::Arc;

use configtx::Bundle;
use consensus::WriteError;
use futures::future::BoxFuture;
use ledger::ReadError;
use protos::block::Hash;
use protos::{BlockNumber, ChannelId, Height, SealedBlock};

/// Appends verified blocks of other orderers to one channel.
///
/// Called by one task at a time. The channel writes no blocks itself meanwhile: a chain writes nothing while it catches
/// up, and a follower has no chain.
pub trait Appender: Send + Sync {
    fn channel(&self) -> &ChannelId;

    /// The end of the chain, including blocks that are not durable yet.
    fn tip(&self) -> Tip;

    /// The config in force after the newest *durable* block; none for an empty ledger.
    fn bundle(&self) -> Option<Arc<Bundle>>;

    /// The block that has brought the config in force.
    ///
    /// # Errors
    /// The ledger cannot be read, so nothing may be appended.
    fn config_block(&self) -> Result<BlockNumber, WriteError>;

    /// A durable block; none above the tip, or if it is pruned.
    fn block(&self, number: BlockNumber) -> Result<Option<SealedBlock>, ReadError>;

    /// Appends `block` with the bytes it came with: metadata and signatures stay those of its source
    /// (`docs/spec/rules.md` §2). The block is taken *when called*; the future only reports, and is ready when the
    /// block survives a crash.
    ///
    /// It was checked to be the next one: number, link, data hash, signatures. `config` is there exactly for a
    /// config block: what it brings into force, checked against the config before it; ready means then that this
    /// config is in force, so that [`bundle`](Self::bundle) answers it.
    ///
    /// # Errors
    /// The ledger takes no more blocks. A full disk is waited out and no error.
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
    pub fn of(block: &SealedBlock) -> Self {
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
