//! The end of a ledger, extended in memory by blocks that are verified as a peer or client would verify them.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use cli::Failure;
use configtx::Bundle;
use configtx::block_verify::verify_link;
use configtx::chain_verify::ChainVerifier;
use consensus::ConsenterMetadata;
use identity::SigningIdentity;
use ledger::disk::RealDisk;
use ledger::{BlockReader, FabricBlocks};
use protos::block::{self, Hash, SLOT_LAST_CONFIG};
use protos::wire::common::{Block, BlockData};
use protos::{BlockNumber, SealedBlock};

use super::super::damaged;
use super::super::import::broken;
use super::super::records::Records;
use crate::multichannel::seal;

type Blocks = Box<dyn Iterator<Item = Result<SealedBlock, Failure>>>;

/// Reads a backup file, or a directory with Fabric's block files.
pub(super) fn read_blocks(path: &Path) -> Result<Blocks, Failure> {
    let unreadable = |error| Failure::unreadable(path, &error);
    let blocks: Blocks = if path.is_dir() {
        let blocks = FabricBlocks::open(RealDisk::existing(path).map_err(unreadable)?)?;
        Box::new(blocks.map(|block| block.map_err(damaged)))
    } else {
        let mut records = Records::new(File::open(path).map_err(unreadable)?, path.display().to_string());
        Box::new(std::iter::from_fn(move || {
            records.next().map_err(broken).transpose()
        }))
    };
    let mut blocks = blocks.peekable();
    if blocks.peek().is_none() {
        return Err(Failure::new(format!("{} contains no blocks", path.display()))
            .hint("specify a backup file, or the directory that contains a peer's blockfile_000000"));
    }
    Ok(Box::new(blocks))
}

pub(super) struct ChainEnd {
    pub(super) newest: SealedBlock,
    pub(super) config: Arc<Bundle>,
    config_block: BlockNumber,
    verifier: ChainVerifier,
    ledger: BlockReader,
    /// The hashes of the added blocks, which end at `newest`.
    added: Vec<Hash>,
    added_configs: Vec<Bytes>,
    /// Whether the Raft log continues with a config block, which cannot be added.
    pub(super) omits_logged_config: bool,
}

impl ChainEnd {
    pub(super) fn read(ledger: BlockReader) -> Result<Self, Failure> {
        let missing =
            || damaged("the ledger has no config block").hint("import a backup of the channel first");
        let newest = ledger.tip()?.ok_or_else(missing)?;
        let config_block = newest.last_config()?;
        let config = ledger.get(config_block)?.ok_or_else(missing)?;
        let config = Arc::new(Bundle::from_block(&config.decode()?)?);
        Ok(Self {
            verifier: ChainVerifier::after(
                (newest.number(), *newest.hash()),
                config_block,
                Arc::clone(&config),
            ),
            newest,
            config,
            config_block,
            ledger,
            added: Vec::new(),
            added_configs: Vec::new(),
            omits_logged_config: false,
        })
    }

    pub(super) fn metadata(&self) -> Result<ConsenterMetadata, Failure> {
        let metadata = block::orderer_metadata(&self.newest.decode()?)?.unwrap_or_default();
        Ok(ConsenterMetadata(metadata.consenter_metadata))
    }

    /// Returns all config blocks, oldest first. A pruned ledger keeps them and their predecessors.
    pub(super) fn config_history(&self) -> Result<BlockData, Failure> {
        let read = |number: BlockNumber| -> Result<SealedBlock, Failure> {
            let found = self.ledger.get(number)?;
            found.ok_or_else(|| damaged(format!("block {number} is missing from the ledger")))
        };
        let (mut data, mut next) = (Vec::new(), self.ledger.tip()?);
        while let Some(later) = next {
            let number = later.last_config()?.min(later.number());
            data.push(read(number)?.bytes().clone());
            next = number.0.checked_sub(1).map(BlockNumber).map(read).transpose()?;
        }
        data.reverse();
        data.extend_from_slice(&self.added_configs);
        Ok(BlockData { data })
    }

    /// Adds a signed block. Returns false if the chain already has it.
    pub(super) fn add_copy(&mut self, copy: &SealedBlock, source: &Path) -> Result<bool, Failure> {
        let (number, source) = (copy.number(), source.display());
        if number <= self.newest.number() {
            if self.hash(number)?.is_some_and(|hash| hash != *copy.hash()) {
                return Err(damaged(format!(
                    "block {number} in {source} belongs to another channel, or to another history (a fork)"
                ))
                .hint("pass only the blocks of the history that you keep"));
            }
            return Ok(false);
        }
        // Peers store their validation results in the later slots.
        let mut block = copy.decode().map_err(damaged)?;
        let slots = block.metadata.get_or_insert_default().metadata.iter_mut();
        slots.skip(SLOT_LAST_CONFIG + 1).for_each(Bytes::clear);
        self.add(&SealedBlock::seal(&block)?).map_err(|error| {
            damaged(format!("{source}: {error}")).hint("pass intact copies of this channel, oldest first")
        })?;
        Ok(true)
    }

    /// Adds a block from the Raft log if it is the next one, because a lost leader may have acknowledged it. A config
    /// block is never added, since its Raft ids are unknown until it is applied.
    pub(super) fn add_logged(&mut self, block: Block, identity: &SigningIdentity) -> Result<bool, Failure> {
        if verify_link(self.newest.header(), &block).is_err() {
            return Ok(false);
        }
        if block::is_config_block(&block) {
            self.omits_logged_config = true;
            return Ok(false);
        }
        self.sign_and_add(block, self.metadata()?, identity)?;
        Ok(true)
    }

    pub(super) fn sign_and_add(
        &mut self,
        block: Block,
        metadata: ConsenterMetadata,
        identity: &SigningIdentity,
    ) -> Result<(), Failure> {
        let last_config = if block::is_config_block(&block) {
            self.verifier.next()
        } else {
            self.config_block
        };
        self.add(&seal(block, metadata, last_config, identity, &rand::random())?)
            .map_err(|error| {
                Failure::new(format!("peers would reject this node's block: {error}"))
                    .hint("set General.LocalMSPDir to an identity that may sign the channel's blocks")
            })
    }

    fn add(&mut self, block: &SealedBlock) -> Result<(), Failure> {
        let (block, config) = self.verifier.check_for_storage(block)?;
        if let Some(config) = config {
            (self.config, self.config_block) = (config, block.number());
            self.added_configs.push(block.bytes().clone());
        }
        self.added.push(*block.hash());
        self.newest = block;
        Ok(())
    }

    /// Returns the hash of a block up to `newest`, or `None` if the block is pruned.
    fn hash(&self, number: BlockNumber) -> Result<Option<Hash>, Failure> {
        let age = usize::try_from(self.newest.number().0 - number.0)?;
        Ok(match self.added.iter().rev().nth(age) {
            Some(hash) => Some(*hash),
            None if number < self.ledger.first() => None,
            None => self.ledger.get(number)?.map(|block| *block.hash()),
        })
    }
}
