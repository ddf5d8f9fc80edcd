//! The state of a Raft node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::raft::responses::ChannelQuery;
use consensus::raft::{ChannelState, first_block_metadata, read_block_metadata};
use consensus::support::BlockReadError;
use consensus::ticket::TicketId;
use consensus::wal::{LogWrite, Participants};
use consensus::{BacklogLimit, BatchConfig, ConsenterMetadata, Member};
use ledger::disk::SimDisk;
use ledger::index::MemoryIndex;
use ledger::{BlockStore, LedgerFactory, LedgerOptions};
use protos::block::{last_config, orderer_metadata};
use protos::wire::common::{Block, BlockHeader};
use protos::wire::etcdraft::{BlockMetadata, Consenter};
use protos::{BlockNumber, ChannelId, ConfigSeq, ConsenterId, Height, SealedBlock};

use super::block_writer::{AppendedBlock, QueuedBlock};
use super::config::{Checks, Configs, consenters};
use crate::kernel::{Material, Micros, Run, SimResult, violation};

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
    /// The node has lost its log, and has not become a voter again.
    pub(super) has_lost_log: bool,
    /// The highest id under which the node has lost its log.
    pub(super) lost_id: Option<ConsenterId>,
    /// The highest ledger height before a loss of blocks.
    pub(super) former_height: Height,
    /// The node has removed the channel at least once.
    pub(super) has_removed_channel: bool,
    /// The config block that the node joined with. A follower uses the sources listed in that block until the block is
    /// in its ledger.
    pub(super) join_block: BlockNumber,
    /// The durable term and list of participants.
    pub(super) term: u64,
    pub(super) seen: Participants,
    /// An id that the node has learned it must no longer use.
    pub(super) stale_id: Option<ConsenterId>,
    /// The index of the TLS certificate in use.
    pub(super) certificate: usize,
    pub(super) is_previous_release: bool,
    /// The last time in the quorum phase at which the leader was cut off from the node or had a slow disk.
    pub(super) delayed_at: Option<Micros>,
    /// The operator runs `allow-vote` before the next core opens.
    pub(super) is_vote_allowed: bool,
    /// The operator runs `force-recovery` before the next start, with these blocks from the other nodes.
    pub(super) recovery_blocks: Option<Vec<Block>>,
}

impl NodeState {
    pub(super) fn has_all_blocks(&self) -> bool {
        self.synced >= self.former_height
    }

    pub(super) fn record_synced(&mut self, write: &LogWrite) {
        if let Some(identity) = &write.identity {
            self.voter_id = (identity.votes_from == 0 && identity.lost.is_none()).then_some(identity.id);
            self.has_lost_log &= self.voter_id.is_none();
        }
        if let Some(seen) = write.participants.as_deref() {
            self.seen = seen.clone();
        }
        self.term = write.hard_state.map_or(self.term, |state| state.term);
    }
}

pub struct ProcessState {
    /// The TLS certificate that the process presents.
    certificate: &'static Bytes,
    pub(super) cut_when_idle: bool,
    pub(super) min_cut_interval: Duration,
    /// The height at which the node, as a follower, last checked whether it may be a consenter.
    pub(super) role_checked_at: Option<Height>,
    /// Why the node follows although the config listed it.
    pub(super) follow_reason: Option<String>,
    /// The node's core has ended as a non-member before `EvictionSuspicion`.
    pub(super) has_left_early: bool,
    /// Whether each fetched config block lists this node. Cached, because reading a config is expensive.
    pub(super) listed_in: BTreeMap<BlockNumber, bool>,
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
    /// When the core was opened, or last received a message while it knew a leader.
    pub(super) led_at: Micros,
    pub(super) queued_blocks: Vec<QueuedBlock>,
    pub(super) unsynced_blocks: Vec<AppendedBlock>,
    /// The last block that the core has requested to be pulled.
    pub(super) catch_up: Option<BlockNumber>,
    pub(super) channel_query: Option<ChannelQuery>,
    pub(super) accepted_at: BTreeMap<TicketId, Micros>,
    pub(super) backlog_limit: BacklogLimit,
}

impl ProcessState {
    /// Opens the ledger on `disk`, and initializes an empty one with `genesis`.
    pub(super) fn open(
        disk: &SimDisk,
        run: Run,
        certificate: &'static Bytes,
        genesis: &Block,
        configs: &Configs,
    ) -> SimResult<Self> {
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
        let members = consenters(&rules)?.len();
        Ok(Self {
            certificate,
            cut_when_idle: false,
            min_cut_interval: Duration::ZERO,
            role_checked_at: None,
            follow_reason: None,
            has_left_early: false,
            listed_in: BTreeMap::new(),
            store,
            factory,
            checks: Checks::new(rules, Arc::clone(&material.nodes[run.node]), run.number),
            last_config,
            metadata: block_metadata(&tip).unwrap_or_else(|| first_block_metadata(members)),
            tip: tip.header.ok_or("a block has no header")?,
        })
    }

    /// Returns the consenter metadata of the newest block.
    pub(super) fn consenter_metadata(&self) -> SimResult<ConsenterMetadata> {
        let metadata = orderer_metadata(&self.block(BlockNumber(self.tip.number))?).map_err(violation)?;
        Ok(ConsenterMetadata(metadata.unwrap_or_default().consenter_metadata))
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

    /// Returns the current id of this node, if it is one of `consenters`.
    pub(super) fn own_id(&self, consenters: &[Consenter]) -> Option<ConsenterId> {
        let index = consenters
            .iter()
            .position(|consenter| consenter.client_tls_cert == *self.certificate)?;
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
    read_block_metadata(block).ok()?
}

impl ChannelState for ProcessState {
    fn channel_id(&self) -> &ChannelId {
        &Material::get().channel
    }

    fn height(&self) -> Height {
        Height(self.store.next_number().0)
    }

    fn config_seq(&self) -> ConfigSeq {
        self.checks.rules().bundle().sequence()
    }

    fn batch_config(&self) -> BatchConfig {
        BatchConfig {
            cut_when_idle: self.cut_when_idle,
            min_cut_interval: self.min_cut_interval,
            ..self.checks.rules().batch()
        }
    }

    fn consensus_type(&self) -> String {
        self.checks.rules().bundle().orderer().consensus_type.kind.clone()
    }

    fn consensus_metadata(&self) -> Bytes {
        self.checks
            .rules()
            .bundle()
            .orderer()
            .consensus_type
            .metadata
            .clone()
    }

    fn own_index(&self, members: &[Member]) -> Option<usize> {
        members
            .iter()
            .position(|member| member.client_tls_cert == *self.certificate)
    }

    fn find_block(&self, number: BlockNumber) -> Result<Option<Block>, BlockReadError> {
        if number.0 >= self.store.height().0 {
            return Ok(None);
        }
        self.block(number).map(Some).map_err(BlockReadError::Unreadable)
    }
}
