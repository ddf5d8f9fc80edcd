//! The state of a Raft node.

use std::sync::Arc;

use bytes::Bytes;
use consensus::raft::core::{Origin, Tip};
use ledger::disk::SimDisk;
use ledger::index::MemoryIndex;
use ledger::{BlockStore, LedgerFactory, LedgerOptions};
use prost::Message as _;
use protos::block::{Hash, last_config, orderer_metadata};
use protos::wire::common::{Block, BlockHeader, Metadata};
use protos::wire::etcdraft::{BlockMetadata, ConfigMetadata, Consenter};
use protos::{BlockNumber, ConsenterId, Height, SealedBlock};

use super::block_writer::{AppendedBlock, QueuedBlock};
use super::config::{Checks, Configs};
use crate::kernel::{Material, Run, SimResult, violation};

/// An upper bound on the size of the header that the ledger writes before each block.
const RECORD_HEADER_BYTES: u64 = 40;

#[derive(Default)]
pub struct NodeState {
    /// An older copy of the disk.
    pub(super) backup: Option<SimDisk>,
    /// The ledger height that is known to be synced.
    pub(super) synced: Height,
    /// The node stays a follower until it has caught up, even if the genesis block lists it.
    pub(super) joins_late: bool,
    /// The node joined with a later block, and stays a follower until it reaches this height.
    pub(super) join_height: Height,
    /// The id under which the node has a complete log.
    pub(super) voter_id: Option<ConsenterId>,
    /// An id that the node has learned it must no longer use.
    pub(super) stale_id: Option<ConsenterId>,
    /// The index of the TLS certificate in use.
    pub(super) certificate: usize,
    pub(super) is_previous_release: bool,
}

pub struct ProcessState {
    pub(super) store: BlockStore,
    factory: LedgerFactory,
    pub(super) checks: Checks,
    pub(super) last_config: BlockNumber,
    /// The header of the newest appended block.
    pub(super) tip: BlockHeader,
    /// The Raft metadata of the newest block that has any.
    metadata: BlockMetadata,
}

#[derive(Default)]
pub struct MemberState {
    /// The number of voters according to the log.
    pub(super) voters: usize,
    pub(super) queued_blocks: Vec<QueuedBlock>,
    pub(super) unsynced_blocks: Vec<AppendedBlock>,
    /// The last block that the core has requested to be pulled.
    pub(super) catch_up: Option<BlockNumber>,
    pub(super) is_checking_if_new: bool,
    /// The former members to ask, besides the consenters, while the core checks whether it was removed.
    pub(super) former_members: Option<Vec<usize>>,
}

impl ProcessState {
    /// Opens the ledger on `disk`, and initializes an empty one with `genesis`.
    pub(super) fn open(disk: &SimDisk, run: Run, genesis: &Block, configs: &Configs) -> SimResult<Self> {
        let material = Material::get();
        let index = Arc::new(MemoryIndex::default());
        let factory =
            LedgerFactory::open_on(&disk.root(), index, LedgerOptions::at("/sim")).map_err(violation)?;
        let mut store = factory.open_channel(&material.channel).map_err(violation)?;
        if store.next_number() == BlockNumber::GENESIS {
            store
                .append(&SealedBlock::seal(genesis).map_err(violation)?)
                .map_err(violation)?;
            store.sync().map_err(violation)?;
        }
        let tip = read_block(&store, store.height().tip().ok_or("the ledger is empty")?)?;
        let last_config = last_config(&tip).map_err(violation)?;
        let config = read_block(&store, last_config)?;
        let rules = configs
            .get(&config)
            .ok_or("the ledger contains an unknown config block")?;
        Ok(Self {
            store,
            factory,
            checks: Checks::new(rules, Arc::clone(&material.nodes[run.node]), run.number),
            last_config,
            metadata: block_metadata(&tip).map_or_else(|| genesis_metadata(&config), Ok)?,
            tip: tip.header.ok_or("a block has no header")?,
        })
    }

    /// Returns the newest block in the form that the core needs.
    pub(super) fn chain_tip(&self) -> SimResult<Tip> {
        let sealed = self
            .store
            .reader()
            .tip()
            .map_err(violation)?
            .ok_or("the ledger is empty")?;
        let mut block = sealed.decode().map_err(violation)?;
        for slot in &mut block.metadata.get_or_insert_default().metadata {
            slot.clear();
        }
        Ok(Tip {
            number: sealed.number(),
            hash: *sealed.hash(),
            metadata: self.metadata.clone(),
            entry: block.encode_to_vec().into(),
        })
    }

    pub(super) fn block(&self, number: BlockNumber) -> SimResult<Block> {
        read_block(&self.store, number)
    }

    /// Returns the Raft index of the newest durable block.
    pub(super) fn newest_entry(&self) -> Option<u64> {
        let newest = self.block(self.store.height().tip()?).ok()?;
        Some(block_metadata(&newest)?.raft_index)
    }

    /// Returns an upper bound on the bytes that the first `count` blocks occupy in the ledger's file.
    pub(super) fn prefix_bytes(&self, count: u64) -> Option<u64> {
        let blocks = (0..count).map(|number| self.store.reader().get(BlockNumber(number)).ok().flatten());
        blocks
            .map(|block| Some(block?.bytes().len() as u64 + RECORD_HEADER_BYTES))
            .sum()
    }

    pub(super) fn origin(&self) -> SimResult<Origin> {
        let hash = |number| -> SimResult<Option<Hash>> {
            let block = self.store.reader().get(BlockNumber(number)).map_err(violation)?;
            Ok(block.map(|block| *block.hash()))
        };
        Ok(Origin {
            genesis: hash(0)?.ok_or("the ledger is empty")?,
            first: hash(1)?,
        })
    }

    pub(super) fn consensus_metadata(&self) -> Bytes {
        self.checks
            .rules()
            .bundle()
            .orderer()
            .consensus_type
            .metadata
            .clone()
    }

    pub(super) fn remove_ledger(self) {
        drop(self.store);
        // If the disk stops, the next start either completes the removal or finds the ledger intact.
        let _ = self.factory.remove(&Material::get().channel);
    }

    /// Makes an appended block the tip.
    pub(super) fn advance(&mut self, block: &Block) {
        if let Some(header) = &block.header {
            self.tip = header.clone();
        }
        if let Some(metadata) = block_metadata(block) {
            self.metadata = metadata;
        }
    }

    /// Returns the current id of the consenter with this TLS certificate.
    pub(super) fn id_of(&self, consenters: &[Consenter], certificate: &Bytes) -> Option<ConsenterId> {
        let index = consenters
            .iter()
            .position(|consenter| consenter.client_tls_cert == *certificate)?;
        self.metadata.consenter_ids.get(index).copied().map(ConsenterId)
    }
}

fn read_block(store: &BlockStore, number: BlockNumber) -> SimResult<Block> {
    let sealed = store.reader().get(number).map_err(violation)?;
    sealed
        .ok_or("a block below the height is missing")?
        .decode()
        .map_err(violation)
}

/// Returns the Raft metadata of a block. A genesis block has none.
pub(super) fn block_metadata(block: &Block) -> Option<BlockMetadata> {
    let value = orderer_metadata(block).ok()??.consenter_metadata;
    if value.is_empty() {
        return None;
    }
    BlockMetadata::decode(Metadata::decode(value).ok()?.value).ok()
}

fn genesis_metadata(genesis: &Block) -> SimResult<BlockMetadata> {
    let bundle = configtx::Bundle::from_block(genesis).map_err(violation)?;
    let metadata =
        ConfigMetadata::decode(bundle.orderer().consensus_type.metadata.clone()).map_err(violation)?;
    let count = metadata.consenters.len() as u64;
    Ok(BlockMetadata {
        consenter_ids: (1..=count).collect(),
        next_consenter_id: count + 1,
        raft_index: 0,
    })
}
