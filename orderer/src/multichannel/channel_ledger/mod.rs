//! One channel's ledger and current config, as written by its chain or follower.
//!
//! `support` implements the traits that chains use.

mod support;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::SystemTime;

use configtx::Bundle;
use consensus::{ConsenterMetadata, Member, WriteError};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ledger::{BlockReader, BlockStore, PruneError, ReadError, RepairError, SegmentRepair, UnreadableBlock};
use parking_lot::Mutex;
use protos::block::{self, Hash};
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId, Height, SealedBlock};

use super::LOGGER;
use super::block_writer::{BlockWriter, StoreWriter};
use super::descriptors::read_retrying;
use super::node_context::NodeContext;
use super::view::{ChannelError, NewestBlock, View};
use crate::cluster::catchup::verifier::Anchor;
use crate::cluster::catchup::{Appender, Tip};
use crate::metrics::ChannelMetrics;
use crate::processor::Rules;

/// One channel's current config and ledger. Does not reference the chain, so that the chain can own it.
pub struct ChannelLedger {
    channel: ChannelId,
    node: Arc<NodeContext>,
    view: Arc<View>,
    writer: BlockWriter,
    /// The last block handed to the writer, durable or not.
    tip: Mutex<Tip>,
    pub(super) metrics: Arc<ChannelMetrics>,
}

impl ChannelLedger {
    /// Opens the channel in `store`. `join` is the config of the join block, and serves as the current config while the
    /// store is empty.
    pub fn open(
        channel: ChannelId,
        store: BlockStore,
        join: Option<Arc<Bundle>>,
        node: &Arc<NodeContext>,
    ) -> Result<Arc<Self>, ChannelError> {
        let empty_under = join.filter(|_| store.height() == Height::EMPTY);
        let (view, tip, last_config) = if let Some(bundle) = empty_under {
            (View::under(bundle, store.reader(), node)?, Tip::EMPTY, None)
        } else {
            let (view, newest) = View::open(&channel, store.reader(), node)?;
            (view, Tip::from_block(&newest.sealed), Some(newest.last_config))
        };
        let view = Arc::new(view);
        for corruption in &store.recovery().damaged {
            view.damaged_blocks().add(UnreadableBlock::from(corruption));
        }
        // Corruption is reported only from this point on.
        let config = last_config.filter(|number| view.reader().check(*number).is_ok());
        if let Some(number) = config.filter(|number| store.copied() != Some(*number)) {
            store_spare_copy(
                &store,
                &channel,
                read_retrying(|| view.reader().get(number))?.as_ref(),
            );
        }
        let metrics = node.metrics.open_channel(&channel);
        let store = StoreWriter::new(
            store,
            last_config,
            Arc::clone(&view),
            Arc::clone(node),
            Arc::clone(&metrics),
        );
        Ok(Arc::new(Self {
            channel,
            node: Arc::clone(node),
            view,
            writer: BlockWriter::new(store, node.pool.clone()),
            tip: Mutex::new(tip),
            metrics,
        }))
    }

    /// Returns the current config and the blocks, for readers. Does not keep the ledger open for writing.
    pub fn view(&self) -> &Arc<View> {
        &self.view
    }

    pub fn rules(&self) -> Arc<Rules> {
        self.view.rules()
    }

    pub fn reader(&self) -> &BlockReader {
        self.view.reader()
    }

    /// Returns the consenters of the current config; none if they cannot be read.
    pub(super) fn members(&self) -> Vec<Member> {
        let members = self.node.members(self.rules().bundle());
        members.ok().flatten().unwrap_or_default()
    }

    /// Returns the oldest block that must still be searched for saved envelopes.
    pub(super) fn first_unsearched(&self) -> Option<BlockNumber> {
        self.node.saved_summary(&self.channel).first_unsearched
    }

    /// The consenter metadata of the newest block.
    pub fn consenter_metadata(&self) -> Result<ConsenterMetadata, ChannelError> {
        let newest = NewestBlock::read(self.reader())?;
        let metadata = block::orderer_metadata(&newest.block)?.unwrap_or_default();
        Ok(ConsenterMetadata(metadata.consenter_metadata))
    }

    /// Starts replacing the unreadable blocks in the segment file of block `number`. Performs blocking I/O.
    pub(super) fn begin_repair(&self, number: BlockNumber) -> Result<SegmentRepair, RepairError> {
        self.writer.with_store(|store| store.begin_repair(number))
    }

    /// Installs a completed repair. Performs blocking I/O.
    pub(super) fn finish_repair(&self, repair: SegmentRepair) -> Result<(), RepairError> {
        self.writer.with_store(|store| store.finish_repair(repair))
    }

    /// Deletes the segment files before block `end`. Performs blocking I/O.
    pub(super) fn prune(&self, end: BlockNumber) -> Result<(), PruneError> {
        self.writer.with_store(|store| store.prune(end))
    }

    /// Replaces one of the individual blocks kept before the first segment file. Performs blocking I/O.
    pub(super) fn replace_kept(&self, block: &SealedBlock) -> std::io::Result<()> {
        self.writer.with_store(|store| store.replace_kept(block))
    }

    /// Returns the last block that waits for another orderer's copy, because this node must not sign it.
    pub(super) fn last_refused(&self) -> Option<Anchor> {
        self.writer.last_refused()
    }

    /// Provides another orderer's verified copy of a block that this node must not sign. May wait for the disk.
    pub(super) fn supply(&self, copy: &SealedBlock) {
        self.writer.supply(copy);
    }

    /// Stops waiting for disk space. Blocks that are not yet durable fail.
    pub fn abandon(&self) {
        self.writer.abandon();
    }

    fn write(
        &self,
        block: Block,
        metadata: Option<ConsenterMetadata>,
        is_config: bool,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let Some(header) = &block.header else {
            let (number, reason) = (self.tip.lock().next(), "block has no header".to_owned());
            return async move { Err(WriteError { number, reason }) }.boxed();
        };
        let (number, previous) = (BlockNumber(header.number), &header.previous_hash);
        match self.advance(number, previous, || block::header_hash(header)) {
            Ok(()) => self.trace(number, self.writer.write(block, metadata, is_config)),
            Err(error) => async { Err(error) }.boxed(),
        }
    }

    /// Records when a block is written, for envelope traces.
    fn trace(
        &self,
        number: BlockNumber,
        written: BoxFuture<'static, Result<(), WriteError>>,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let Some(telemetry) = self.node.telemetry.clone() else {
            return written;
        };
        let (channel, since) = (self.channel.clone(), SystemTime::now());
        let traced = async move {
            let result = written.await;
            if result.is_ok() {
                telemetry.written(&channel, number, since);
            }
            result
        };
        traced.boxed()
    }

    /// Advances the tip to this block, if it follows the current tip.
    fn advance(
        &self,
        found: BlockNumber,
        previous: &[u8],
        hash: impl FnOnce() -> Hash,
    ) -> Result<(), WriteError> {
        let mut tip = self.tip.lock();
        let number = tip.next();
        // A genesis block has no predecessor.
        let links = previous == tip.hash || tip.height == Height::EMPTY;
        if found != number || !links {
            let reason = format!(
                "block {found} does not extend the ledger at height {}",
                tip.height
            );
            return Err(WriteError { number, reason });
        }
        *tip = Tip {
            height: Height::of_tip(number),
            hash: hash(),
        };
        Ok(())
    }
}

impl Appender for ChannelLedger {
    fn channel(&self) -> &ChannelId {
        &self.channel
    }

    fn tip(&self) -> Tip {
        *self.tip.lock()
    }

    fn bundle(&self) -> Option<Arc<Bundle>> {
        let has_blocks = self.reader().height() > Height::EMPTY;
        has_blocks.then(|| Arc::clone(self.rules().bundle()))
    }

    fn config_block(&self) -> Result<BlockNumber, WriteError> {
        let newest = NewestBlock::read(self.reader());
        newest
            .map(|newest| newest.last_config)
            .map_err(|error| WriteError {
                number: self.tip.lock().next(),
                reason: error.to_string(),
            })
    }

    fn block(&self, number: BlockNumber) -> Result<Option<SealedBlock>, ReadError> {
        match read_retrying(|| self.view.reader().get(number)) {
            Err(ReadError::Pruned { .. }) => Ok(None),
            read => read,
        }
    }

    fn append(
        &self,
        block: SealedBlock,
        config: Option<Arc<Bundle>>,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        match self.advance(block.number(), block.previous_hash(), || *block.hash()) {
            Ok(()) => self.writer.append(block, config),
            Err(error) => async { Err(error) }.boxed(),
        }
    }
}

/// Stores a backup copy of the latest config block, without which the channel cannot be opened.
pub(super) fn store_spare_copy(store: &BlockStore, channel: &ChannelId, config: Option<&SealedBlock>) {
    if let Some(error) = config.and_then(|config| store.store_spare_copy(config).err()) {
        tracing::debug!(target: LOGGER, "channel {channel}: cannot store a backup copy of the config block: {error}");
    }
}
