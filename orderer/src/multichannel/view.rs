//! Read access to a channel's current config and blocks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use configtx::Bundle;
use configtx::block_time::stored_block_time;
use ledger::BlockReader;
use parking_lot::Mutex;
use protos::block::{self, Hash};
use protos::wire::common::Block;
use protos::{BlockNumber, BlockTime, ChannelId, Height, SealedBlock};
use tokio::sync::watch;

use super::damaged_blocks::DamagedBlocks;
use super::descriptors::read_retrying;
use super::manager::is_expensive;
use super::node_context::NodeContext;
use super::refused::{self, RefusedConfig};
use super::retention::ChannelRetention;
use crate::processor::Rules;

/// How many configs a follower searches for an entry of its own, each in at most about 20 ms.
const PAST_CONFIGS_MAX: usize = 64;
/// How many blocks before an untimed last block are searched for a time at the start.
const UNTIMED_BLOCKS_MAX: usize = 8;

/// One channel's current config and blocks.
#[derive(Debug)]
pub struct View {
    rules: ArcSwap<Rules>,
    /// Signals each change of `rules`.
    rule_changes: watch::Sender<()>,
    /// Whether this node signs blocks under `rules`.
    may_sign: AtomicBool,
    /// Whether the current or an earlier config is known to list this node as a consenter.
    was_listed: AtomicBool,
    reader: BlockReader,
    heights: watch::Receiver<Height>,
    /// Each Deliver request holds a clone.
    readers: Arc<()>,
    /// When the last block arrived, or the channel was opened.
    last_block: Arc<Mutex<Instant>>,
    /// The last known result of [`newest_hash`](Self::newest_hash).
    newest_hash: Mutex<Option<(BlockNumber, Hash)>>,
    newest_block_time: Mutex<Option<BlockTime>>,
    damaged_blocks: Arc<DamagedBlocks>,
    retention: Arc<ChannelRetention>,
}

/// The newest block of a channel.
pub(super) struct NewestBlock {
    pub(super) sealed: SealedBlock,
    pub(super) block: Block,
    pub(super) last_config: BlockNumber,
}

/// Why a channel cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum ChannelError {
    /// The ledger could not be read.
    #[error(transparent)]
    Read(#[from] ledger::ReadError),
    /// The ledger has no block.
    #[error("ledger is empty")]
    Empty,
    /// The last block does not name its config block.
    #[error("last block: {0}")]
    Metadata(#[from] block::MetadataError),
    /// The config block is missing or cannot be decoded.
    #[error("config block {0} cannot be read")]
    NoConfigBlock(BlockNumber),
    /// The config is not valid.
    #[error("config block: {0}")]
    Bundle(#[from] configtx::bundle::BundleError),
    /// The newest config is not a valid successor of the previous config.
    #[error(transparent)]
    Refused(#[from] Box<RefusedConfig>),
    /// The batch limits of the config contradict each other.
    #[error("config block: {0}")]
    Limits(#[from] blockcutter::LimitsError),
    /// The ledger belongs to another channel.
    #[error("ledger belongs to channel {found}")]
    OtherChannel {
        /// The channel named in the ledger's config.
        found: ChannelId,
    },
}

impl View {
    /// Reads the latest block and the current config of `channel`.
    pub(super) fn open(
        channel: &ChannelId,
        reader: BlockReader,
        node: &NodeContext,
    ) -> Result<(Self, NewestBlock), ChannelError> {
        let newest = NewestBlock::read(&reader)?;
        let bundle = current_config(&reader, newest.last_config)?;
        if bundle.channel_id() != channel {
            let found = bundle.channel_id().clone();
            return Err(ChannelError::OtherChannel { found });
        }
        let time = newest.latest_time(&reader, &bundle);
        let view = Self::under(Arc::new(bundle), reader, node)?;
        view.note_block_time(time);
        Ok((view, newest))
    }

    /// Creates a view of `reader`'s blocks, with `bundle` as the current config.
    pub(super) fn under(
        bundle: Arc<Bundle>,
        reader: BlockReader,
        node: &NodeContext,
    ) -> Result<Self, ChannelError> {
        let rules = node.rules(bundle)?;
        let last_block = Arc::new(Mutex::new(Instant::now()));
        let damaged_blocks = DamagedBlocks::new(node.repair_signal.clone());
        let found = Arc::clone(&damaged_blocks);
        reader.on_corruption(Box::new(move |block| found.add(block)));
        Ok(Self {
            may_sign: node.may_sign(rules.bundle()).into(),
            was_listed: node.is_listed(rules.bundle()).into(),
            rules: ArcSwap::from_pointee(rules),
            rule_changes: watch::Sender::new(()),
            heights: watch_heights(&reader, last_block.clone()),
            readers: Arc::default(),
            last_block,
            newest_hash: Mutex::default(),
            newest_block_time: Mutex::default(),
            retention: ChannelRetention::new(&node.retention, reader.clone()),
            reader,
            damaged_blocks,
        })
    }

    pub fn rules(&self) -> Arc<Rules> {
        self.rules.load_full()
    }

    /// Activates a config whose block is durable.
    pub(super) fn set_rules(&self, rules: Arc<Rules>, node: &NodeContext) {
        self.may_sign
            .store(node.may_sign(rules.bundle()), Ordering::Relaxed);
        if !self.was_listed() && node.is_listed(rules.bundle()) {
            self.was_listed.store(true, Ordering::Relaxed);
        }
        self.rules.store(rules);
        self.rule_changes.send_replace(());
    }

    /// Subscribes to changes of the [`rules`](Self::rules).
    pub fn rule_changes(&self) -> watch::Receiver<()> {
        self.rule_changes.subscribe()
    }

    /// Whether this node is or was a consenter. Covers the configs from before this view only after
    /// [`search_past_configs`](Self::search_past_configs).
    pub(super) fn was_listed(&self) -> bool {
        self.was_listed.load(Ordering::Relaxed)
    }

    /// Performs blocking I/O.
    pub(super) fn search_past_configs(&self, node: &NodeContext) {
        let blocks = newest_configs(&self.reader).take(PAST_CONFIGS_MAX);
        let mut configs = blocks
            .filter(|block| !is_expensive(block))
            .filter_map(|block| Bundle::from_block(&block).ok());
        if !self.was_listed() && configs.any(|config| node.is_listed(&config)) {
            self.was_listed.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn may_sign(&self) -> bool {
        self.may_sign.load(Ordering::Relaxed)
    }

    pub fn reader(&self) -> &BlockReader {
        &self.reader
    }

    /// Returns the time since the last block arrived, or since the channel was opened.
    pub fn since_block(&self) -> Duration {
        self.last_block.lock().elapsed()
    }

    /// Returns the hash of the latest block header, or `None` if the block cannot be read. May perform disk I/O.
    pub fn newest_hash(&self) -> Option<Hash> {
        let number = self.reader.height().tip()?;
        let known = *self.newest_hash.lock();
        if let Some((_, hash)) = known.filter(|(known, _)| *known == number) {
            return Some(hash);
        }
        let hash = *self.reader.get(number).ok()??.hash();
        *self.newest_hash.lock() = Some((number, hash));
        Some(hash)
    }

    /// Returns the time of the newest block that has one, among the ledger's last blocks at the start and all later ones.
    pub(super) fn newest_block_time(&self) -> Option<BlockTime> {
        *self.newest_block_time.lock()
    }

    /// Records the time of the block that is about to be written.
    pub(super) fn note_block_time(&self, time: Option<BlockTime>) {
        if time.is_some() {
            *self.newest_block_time.lock() = time;
        }
    }

    /// Blocks that cannot be read.
    pub fn damaged_blocks(&self) -> &Arc<DamagedBlocks> {
        &self.damaged_blocks
    }

    /// Returns the state of the pruned blocks.
    pub fn retention(&self) -> &Arc<ChannelRetention> {
        &self.retention
    }

    /// Counts a client as a reader until the result is dropped.
    pub(crate) fn count_reader(&self) -> Arc<()> {
        Arc::clone(&self.readers)
    }

    pub(super) fn has_readers(&self) -> bool {
        Arc::strong_count(&self.readers) > 1
    }

    /// Subscribes to the durable height.
    pub fn heights(&self) -> watch::Receiver<Height> {
        self.heights.clone()
    }
}

impl NewestBlock {
    pub(super) fn read(reader: &BlockReader) -> Result<Self, ChannelError> {
        let sealed = read_retrying(|| reader.tip())?.ok_or(ChannelError::Empty)?;
        let block = sealed
            .decode()
            .map_err(|_| ChannelError::NoConfigBlock(sealed.number()))?;
        Ok(Self {
            last_config: block::last_config(&block)?,
            sealed,
            block,
        })
    }

    /// Returns the time of this block, or else of a recent one since the last config, which is `config`.
    fn latest_time(&self, reader: &BlockReader, config: &Bundle) -> Option<BlockTime> {
        stored_block_time(&self.block, config).or_else(|| {
            let earlier = (self.last_config.0..self.sealed.number().0).rev();
            earlier
                .take(UNTIMED_BLOCKS_MAX)
                .map_while(|number| reader.get(BlockNumber(number)).ok()??.decode().ok())
                .find_map(|block| stored_block_time(&block, config))
        })
    }
}

/// Reads the latest config, in block `number`. It is revalidated against the preceding config, since the data on disk
/// may be corrupt.
fn current_config(reader: &BlockReader, number: BlockNumber) -> Result<Bundle, ChannelError> {
    let block = read_block(reader, number)?;
    let Some(before) = number.0.checked_sub(1).map(BlockNumber) else {
        return Ok(Bundle::from_block(&block)?);
    };
    let previous = read_block(reader, before)
        .and_then(|before| Ok(block::last_config(&before)?))
        .and_then(|previous| Ok((previous, read_block(reader, previous)?)));
    match previous {
        Ok((previous, config)) => {
            let bundle = Bundle::from_block(&config)?;
            Ok(refused::validate(&Arc::new(bundle), previous, &block)?)
        }
        // The backup copy was written after the config became active. Without it the block cannot be trusted: envelopes
        // in the corrupt block may contain data that looks like a block.
        Err(ChannelError::Read(read_error)) => match reader.copy(number) {
            Some(copy) => {
                let block = copy.decode().map_err(|_| ChannelError::NoConfigBlock(number))?;
                Ok(Bundle::from_block(&block)?)
            }
            None => Err(read_error.into()),
        },
        Err(error) => Err(error),
    }
}

/// Returns the config blocks from the newest one backwards, as far as they are readable. [`View::open`] reads two.
pub(super) fn newest_configs(reader: &BlockReader) -> impl Iterator<Item = Block> {
    let config_at = |number| {
        let config = block::last_config(&read_block(reader, number).ok()?).ok();
        config.filter(|config| *config <= number)
    };
    let newest = reader.height().tip().and_then(config_at);
    std::iter::successors(newest, move |later| {
        config_at(BlockNumber(later.0.checked_sub(1)?))
    })
    .filter_map(|number| read_block(reader, number).ok())
}

fn read_block(reader: &BlockReader, number: BlockNumber) -> Result<Block, ChannelError> {
    let found = read_retrying(|| reader.get(number))?.ok_or(ChannelError::NoConfigBlock(number))?;
    found.decode().map_err(|_| ChannelError::NoConfigBlock(number))
}

fn watch_heights(reader: &BlockReader, last_block: Arc<Mutex<Instant>>) -> watch::Receiver<Height> {
    let (sender, heights) = watch::channel(reader.height());
    let latest = sender.clone();
    reader.on_height(Box::new(move |height| {
        *last_block.lock() = Instant::now();
        sender.send_replace(height);
    }));
    // Registered first, so that no height is missed in between.
    latest.send_replace(reader.height());
    heights
}
