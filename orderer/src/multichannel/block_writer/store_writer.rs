//! Seals, appends and syncs groups of blocks, and activates their configs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use configtx::Bundle;
use configtx::block_time::{Clock, stored_block_time};
use consensus::{ConsenterMetadata, WriteError};
use ledger::{AppendError, BlockStore, SyncError};
use protos::block::{SealError, header_hash};
use protos::status::IDENTITY_REFUSED;
use protos::wire::common::Block;
use protos::{BlockNumber, BlockTime, ChannelId, SealedBlock, block_time};
use tokio::sync::oneshot;

use super::sealing::UnsignedBlock;
use super::{Job, QueuedBlock, RETRY_DELAY, complete, number_of, write_error};
use crate::cluster::catchup::verifier::Anchor;
use crate::metrics::ChannelMetrics;
use crate::metrics::open_writes::{OpenWrites, WriteTarget};
use crate::multichannel::LOGGER;
use crate::multichannel::channel_ledger::store_spare_copy;
use crate::multichannel::disk_space::DiskSpaceWaiter;
use crate::multichannel::node_context::NodeContext;
use crate::multichannel::refused;
use crate::multichannel::view::View;
use crate::processor::Rules;

/// The write side of one channel's ledger, used by the pool's threads.
pub(in crate::multichannel) struct StoreWriter {
    channel: ChannelId,
    store: BlockStore,
    node: Arc<NodeContext>,
    metrics: Arc<ChannelMetrics>,
    /// Receives the new rules when a config block becomes durable.
    view: Arc<View>,
    last_config: BlockNumber,
    /// The rules from block `last_config`, which may not be durable yet. `None` before the first block.
    newest: Option<Arc<Rules>>,
    /// Whether this node signs blocks under `newest`.
    may_sign: bool,
    /// Blocks that wait for the HSM or for another orderer's copy. They come after those in `waiting`.
    unsigned: Vec<(BlockNumber, PreparedBlock<Draft>)>,
    /// Blocks waiting for disk space or file descriptors.
    waiting: Option<(Vec<PreparedBlock>, Shortage)>,
    /// The error that stopped the writer.
    failed: Option<String>,
}

/// A block ready to append, with the actions to take once it is durable.
struct PreparedBlock<B = SealedBlock> {
    block: B,
    rules: Option<Arc<Rules>>,
    queued_at: Instant,
    done: oneshot::Sender<Result<(), WriteError>>,
}

enum Shortage {
    DiskSpace { _waiter: DiskSpaceWaiter },
    Descriptors,
}

enum Draft {
    Sealed(SealedBlock),
    Unsigned(Box<UnsignedBlock>),
    /// The channel would reject this node's signature, so only another orderer's copy can be written.
    Refused(Anchor),
}

impl StoreWriter {
    /// Creates a writer that appends to `store`. `last_config` is the number of the latest config block, or `None` for
    /// an empty ledger.
    pub(in crate::multichannel) fn new(
        store: BlockStore,
        last_config: Option<BlockNumber>,
        view: Arc<View>,
        node: Arc<NodeContext>,
        metrics: Arc<ChannelMetrics>,
    ) -> Self {
        Self {
            channel: view.reader().channel().clone(),
            store,
            node,
            metrics,
            newest: last_config.map(|_| view.rules()),
            may_sign: view.may_sign(),
            view,
            last_config: last_config.unwrap_or(BlockNumber::GENESIS),
            unsigned: Vec::new(),
            waiting: None,
            failed: None,
        }
    }

    pub(super) fn store(&mut self) -> &mut BlockStore {
        &mut self.store
    }

    pub(super) fn open_writes(&self) -> Arc<OpenWrites> {
        Arc::clone(&self.node.metrics.open_writes)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.waiting.is_some() || !self.unsigned.is_empty()
    }

    /// Returns the last block that waits for another orderer's copy.
    pub(super) fn last_refused(&self) -> Option<Anchor> {
        self.unsigned
            .iter()
            .rev()
            .find_map(|(_, prepared)| match prepared.block {
                Draft::Refused(anchor) => Some(anchor),
                Draft::Sealed(_) | Draft::Unsigned(_) => None,
            })
    }

    /// Uses a verified `copy` instead of the refused block with the same header, if there is one.
    pub(super) fn supply(&mut self, copy: &SealedBlock) {
        for (_, prepared) in &mut self.unsigned {
            if matches!(prepared.block, Draft::Refused(anchor) if anchor.hash == *copy.hash()) {
                prepared.block = Draft::Sealed(copy.clone());
            }
        }
    }

    /// Writes the waiting blocks, then `jobs`. Returns the retry delay if any blocks are still waiting.
    pub(super) fn write_group(&mut self, jobs: Vec<Job>, given_up: Option<&'static str>) -> Option<Duration> {
        if let Some((blocks, waiting)) = self.waiting.take() {
            self.persist(blocks, Some(waiting), given_up);
        }
        if self.waiting.is_none() {
            self.prepare_all(jobs);
            let held = self.split_off_refused(given_up);
            let blocks = self.sign_all(given_up);
            self.unsigned.extend(held);
            if !blocks.is_empty() {
                self.persist(blocks, None, given_up);
            }
        }
        self.is_waiting().then_some(RETRY_DELAY)
    }

    /// Removes the first refused block and its successors, unless they are about to fail.
    fn split_off_refused(
        &mut self,
        given_up: Option<&'static str>,
    ) -> Vec<(BlockNumber, PreparedBlock<Draft>)> {
        let mut drafts = self.unsigned.iter().map(|(_, prepared)| &prepared.block);
        match drafts.position(|draft| matches!(draft, Draft::Refused(_))) {
            Some(first) if given_up.is_none() && self.failed.is_none() => self.unsigned.split_off(first),
            _ => Vec::new(),
        }
    }

    /// Stops the writer, unless it has already failed.
    pub(super) fn fail(&mut self, reason: &str) {
        if self.failed.is_none() {
            tracing::error!(target: LOGGER, "channel {}: the block writer has stopped: {reason}", self.channel);
            self.failed = Some(reason.to_owned());
        }
    }

    /// Prepares blocks until one fails; that block and all later ones fail.
    fn prepare_all(&mut self, jobs: Vec<Job>) {
        for Job {
            number,
            block,
            queued_at,
            done,
        } in jobs
        {
            let result = match &self.failed {
                Some(reason) => Err(write_error(number, reason)),
                None => self.prepare(number, block),
            };
            match result {
                Ok((block, rules)) => {
                    let prepared = PreparedBlock {
                        block,
                        rules,
                        queued_at,
                        done,
                    };
                    self.unsigned.push((number, prepared));
                }
                Err(error) => {
                    self.fail(&error.to_string());
                    complete(done, Err(error));
                }
            }
        }
    }

    /// Signs the prepared blocks together, up to the first that cannot be sealed. While the HSM is failing, returns no
    /// blocks and keeps them, unless the writer has given up.
    fn sign_all(&mut self, given_up: Option<&'static str>) -> Vec<PreparedBlock> {
        let messages = self
            .unsigned
            .iter()
            .filter_map(|(_, prepared)| match &prepared.block {
                Draft::Sealed(_) | Draft::Refused(_) => None,
                Draft::Unsigned(block) => Some(block.message()),
            });
        let signed = self.node.identity.try_sign_all(&messages.collect::<Vec<_>>());
        let mut failure = match (&signed, given_up) {
            (Ok(_), _) => None,
            (Err(_), None) => return Vec::new(),
            (Err(_), Some(reason)) => Some(reason.to_owned()),
        };
        let mut signatures = signed.unwrap_or_default().into_iter();
        let mut sealed = Vec::with_capacity(self.unsigned.len());
        for (
            number,
            PreparedBlock {
                block,
                rules,
                queued_at,
                done,
            },
        ) in std::mem::take(&mut self.unsigned)
        {
            let result = match (&failure, block) {
                (Some(reason), _) => Err(reason.clone()),
                (None, Draft::Sealed(block)) => Ok(block),
                (None, Draft::Refused(_)) => Err(given_up.unwrap_or(IDENTITY_REFUSED).to_owned()),
                (None, Draft::Unsigned(block)) => {
                    let signature = signatures
                        .next()
                        .expect("the signer returns one signature per message");
                    block.seal(signature).map_err(|error| error.to_string())
                }
            };
            match result {
                Ok(block) => sealed.push(PreparedBlock {
                    block,
                    rules,
                    queued_at,
                    done,
                }),
                Err(reason) => {
                    self.fail(&reason);
                    complete(done, Err(write_error(number, &reason)));
                    failure = Some(reason);
                }
            }
        }
        sealed
    }

    fn prepare(
        &mut self,
        number: BlockNumber,
        block: QueuedBlock,
    ) -> Result<(Draft, Option<Arc<Rules>>), WriteError> {
        match block {
            QueuedBlock::Ordered {
                block,
                metadata,
                is_config,
            } => {
                // A config block is signed under the preceding config.
                let may_sign = self.may_sign;
                let time = match metadata {
                    Some(_) => self.time_to_sign(&block),
                    None => self.signed_time(&block),
                };
                self.view.note_block_time(time);
                let config = is_config.then(|| self.next_config(&block)).transpose()?;
                let rules = config.map(|config| self.advance(number, config)).transpose()?;
                if let Some(rules) = &rules {
                    self.node.log_refused_signer(rules.bundle());
                }
                let draft = self.draft(block, metadata, may_sign, time);
                Ok((draft.map_err(|error| write_error(number, &error))?, rules))
            }
            QueuedBlock::Fetched { block, config } => {
                let time = block.decode().ok().and_then(|block| self.signed_time(&block));
                self.view.note_block_time(time);
                let rules = config.map(|config| self.advance(number, config)).transpose()?;
                Ok((Draft::Sealed(block), rules))
            }
        }
    }

    /// Returns the leader's time, unless the previous block's is later (`docs/spec/time.md` §3). This node's own clock
    /// never counts, because the block may have waited in the log for days.
    fn time_to_sign(&self, block: &Block) -> Option<BlockTime> {
        let clock = Clock::new(block_time::proposed(block)?, self.newest.as_ref()?.bundle());
        Some(clock.time_after(self.view.newest_block_time()))
    }

    fn signed_time(&self, block: &Block) -> Option<BlockTime> {
        stored_block_time(block, self.newest.as_ref()?.bundle())
    }

    fn draft(
        &self,
        block: Block,
        metadata: Option<ConsenterMetadata>,
        may_sign: bool,
        time: Option<BlockTime>,
    ) -> Result<Draft, SealError> {
        match metadata {
            None => SealedBlock::seal(&block).map(Draft::Sealed),
            Some(metadata) if may_sign => {
                let identity = &self.node.identity;
                let nonce = block_time::nonce(&rand::random(), time);
                UnsignedBlock::new(block, metadata, self.last_config, identity, nonce)
                    .map(|block| Draft::Unsigned(Box::new(block)))
            }
            Some(_) => Ok(Draft::Refused(Anchor {
                number: number_of(&block),
                hash: header_hash(block.header.as_ref().ok_or(SealError::NoHeader)?),
            })),
        }
    }

    /// Sets `bundle`, the config in block `number`, as the latest config.
    fn advance(&mut self, number: BlockNumber, bundle: Arc<Bundle>) -> Result<Arc<Rules>, WriteError> {
        let rules = self.node.rules(bundle);
        let rules = rules.map_err(|error| write_error(number, &error))?;
        let rules = Arc::new(rules.after(self.newest.as_deref()));
        self.last_config = number;
        self.may_sign = self.node.may_sign(rules.bundle());
        self.newest = Some(Arc::clone(&rules));
        Ok(rules)
    }

    /// Validates a config block against the preceding config. A failure indicates a fork or a bug.
    fn next_config(&self, block: &Block) -> Result<Arc<Bundle>, WriteError> {
        let Some(newest) = &self.newest else {
            return Err(write_error(
                number_of(block),
                "no config block precedes this block",
            ));
        };
        refused::validate(newest.bundle(), self.last_config, block)
            .map(Arc::new)
            .map_err(|refused| {
                let reason = self.node.reports.write(&self.channel, &refused);
                write_error(refused.block, &reason)
            })
    }

    /// Makes blocks durable and completes them, or keeps them during a shortage.
    fn persist(
        &mut self,
        blocks: Vec<PreparedBlock>,
        waiting: Option<Shortage>,
        given_up: Option<&'static str>,
    ) {
        let writes = self.open_writes();
        let persisted = match writes.track_result(WriteTarget::Ledger, || self.append_and_sync(&blocks)) {
            Err(error) if (error.is_disk_full() || error.is_out_of_descriptors()) && given_up.is_none() => {
                let is_same =
                    |old: &Shortage| matches!(old, Shortage::DiskSpace { .. }) == error.is_disk_full();
                let waiting = waiting
                    .filter(is_same)
                    .unwrap_or_else(|| self.begin_to_wait(&error));
                self.waiting = Some((blocks, waiting));
                return;
            }
            persisted => persisted.map_err(|error| given_up.map_or_else(|| error.to_string(), str::to_owned)),
        };
        // Drop before sending the results, because their receivers may immediately check for free space.
        drop(waiting);
        if let Err(reason) = &persisted {
            self.fail(reason);
        }
        for PreparedBlock {
            block,
            rules,
            queued_at,
            done,
        } in blocks
        {
            if persisted.is_ok() {
                self.metrics.writing().durable(queued_at);
            }
            if let (Some(rules), Ok(())) = (rules, &persisted) {
                writes.track(WriteTarget::Ledger, || {
                    store_spare_copy(&self.store, &self.channel, Some(&block));
                });
                self.view.set_rules(rules, &self.node);
                self.node.configs.send_modify(|count| *count += 1);
            }
            let result = persisted
                .as_ref()
                .map_err(|reason| write_error(block.number(), reason));
            complete(done, result.copied());
        }
    }

    fn begin_to_wait(&self, error: &PersistError) -> Shortage {
        if error.is_out_of_descriptors() {
            tracing::error!(target: LOGGER, "channel {}: blocks are waiting for file descriptors: {error}", self.channel);
            return Shortage::Descriptors;
        }
        let waiting = Shortage::DiskSpace {
            _waiter: self.node.space.wait(),
        };
        tracing::error!(target: LOGGER, "channel {}: intake is paused until disk space is available: {error}", self.channel);
        waiting
    }

    fn append_and_sync(&mut self, blocks: &[PreparedBlock]) -> Result<(), PersistError> {
        let started_at = Instant::now();
        let height = self.store.height();
        // After a disk-full error, skip the blocks that the store already has.
        let next = self.store.next_number();
        for PreparedBlock { block, .. } in blocks.iter().filter(|prepared| prepared.block.number() >= next) {
            tracing::debug!(target: LOGGER, "Writing block [{}] channel={}", block.number(), self.channel);
            self.store.append(block)?;
        }
        let durable = self.store.sync()?.0 - height.0;
        let blocks = usize::try_from(durable).unwrap_or(usize::MAX);
        self.metrics.writing().synced(blocks, started_at.elapsed());
        Ok(())
    }
}

#[derive(Debug, thiserror::Error)]
enum PersistError {
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Sync(#[from] SyncError),
}

impl PersistError {
    fn is_out_of_descriptors(&self) -> bool {
        matches!(
            self,
            Self::Append(AppendError::Write(ledger::WriteError::OutOfDescriptors { .. }))
        )
    }

    fn is_disk_full(&self) -> bool {
        match self {
            Self::Append(error) => error.is_disk_full(),
            Self::Sync(error) => error.is_disk_full(),
        }
    }
}
