//! Opens ledgers at startup, including partly corrupt or missing ones.
//!
//! | state | action |
//! |---|---|
//! | corrupt blocks followed by intact ones | the channel runs, and the blocks are [repaired](crate::multichannel::repair) |
//! | the latest blocks are corrupt or missing | if other orderers have the channel, the blocks are truncated and fetched again |
//! | no block, but a copy of the latest config block | if other orderers have the channel, it is rejoined with that copy |
//! | no block, but the index or a consenter's log records some | the channel is quarantined until it is rejoined |
//! | none of these | left over from a crash during a join or removal; the ledger is removed |

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use configtx::Bundle;
use input::advice::NEXT;
use ledger::BlockStore;
use ledger::disk::is_shortage;
use prost::Message as _;
use protos::wire::common::Block;
use protos::{ChannelId, Height};

use super::start::StoredChannel;
use super::{Manager, log_recovery};
use crate::multichannel::LOGGER;
use crate::multichannel::chain_support::ChainSupport;
use crate::multichannel::health::Health;
use crate::multichannel::join_files::JoinFile;

impl Manager {
    /// Quarantines channels that have lost all their blocks, unless they are being joined.
    pub(super) fn report_lost(&self, joined: &HashSet<ChannelId>) {
        let known: HashSet<_> = self.ledgers.channels().into_iter().collect();
        let consenters = self.node.consenters.consenters();
        let in_logs = consenters.flat_map(|consenter| consenter.channels());
        let in_logs = in_logs.filter(|channel| !known.contains(channel));
        let in_index = self.ledgers.lost_channels().into_iter();
        let in_index = in_index.map(|(channel, height)| (channel, format!("{height} blocks")));
        // The index also records the block count.
        let lost = in_logs.map(|channel| (channel, "blocks".to_owned()));
        let lost: BTreeMap<_, _> = lost.chain(in_index).collect();
        let mut quarantined = Vec::new();
        for (channel, blocks) in lost {
            if joined.contains(&channel) {
                continue;
            }
            let reason = format!(
                "the channel's {blocks} are missing from this node's disk{NEXT}rejoin the channel on this \
                 node with any of its config blocks: ordain channel join"
            );
            quarantined.push(ChainSupport::quarantined(channel.clone(), &self.node, &reason));
            self.lost.lock().insert(channel);
        }
        self.insert_all(&quarantined);
    }

    /// Opens one ledger. Returns `None` if it is empty.
    pub(super) fn open_ledger(&self, channel: &ChannelId) -> Option<Arc<ChainSupport>> {
        let opened = self.ledgers.open_channel(channel);
        match opened.or_else(|error| self.open_without_newest(channel, error)) {
            Ok(store) if store.height() == Height::EMPTY => {
                drop(store);
                self.open_empty(channel)
            }
            Ok(store) => {
                log_recovery(channel, store.recovery());
                self.open_one(StoredChannel::Store(channel.clone(), Box::new(store)))
            }
            Err(ledger::OpenError::RemovalPending { reason, .. }) => {
                let health = Health::HalfRemoved(reason);
                Some(ChainSupport::in_health(channel.clone(), &self.node, &health))
            }
            Err(error) if is_shortage(&error) => Some(self.postpone(channel, &error)),
            Err(error) => Some(self.open_damaged(channel, &error)),
        }
    }

    /// Truncates the corrupt or missing latest blocks if they can be fetched again from other orderers.
    fn open_without_newest(
        &self,
        channel: &ChannelId,
        error: ledger::OpenError,
    ) -> Result<BlockStore, ledger::OpenError> {
        let is_recoverable = error.corruption().is_some()
            && self.spare_config_if_replicated(channel).is_some()
            && self.ledgers.forget_index(channel).is_ok();
        if !is_recoverable {
            return Err(error);
        }
        tracing::error!(target: LOGGER, "{error}; fetching the missing blocks from other orderers");
        self.ledgers.open_channel(channel)
    }

    /// Returns the backup copy of the latest config block, if other orderers have the channel.
    fn spare_config_if_replicated(&self, channel: &ChannelId) -> Option<Block> {
        let block = self.ledgers.config_copy(channel)?.decode().ok()?;
        let bundle = Bundle::from_block(&block).ok()?;
        self.node.has_others(&bundle).then_some(block)
    }

    fn open_empty(&self, channel: &ChannelId) -> Option<Arc<ChainSupport>> {
        if let Some(block) = self.spare_config_if_replicated(channel) {
            tracing::error!(
                target: LOGGER,
                "channel {channel}: the blocks are missing from this node's disk; rejoining with the latest \
                 config block"
            );
            return Some(self.join_again(channel, block));
        }
        if self.ledgers.config_copy(channel).is_some() {
            let reason = format!(
                "the channel's blocks are missing from this node's disk, and no other node has \
                 them{NEXT}restore them from a backup: docs/operating/recover.md#corrupt-blocks"
            );
            return Some(ChainSupport::quarantined(channel.clone(), &self.node, &reason));
        }
        self.remove_empty(channel);
        None
    }

    /// Rejoins using a join file, so that the join survives a crash.
    fn join_again(&self, channel: &ChannelId, block: Block) -> Arc<ChainSupport> {
        let saved = self.joins.save(channel, &Bytes::from(block.encode_to_vec()));
        if let Err(error) = saved {
            if is_shortage(&error) {
                return self.postpone(channel, &error);
            }
            return ChainSupport::quarantined(channel.clone(), &self.node, &format!("join file: {error}"));
        }
        self.finish_join(JoinFile {
            channel: channel.clone(),
            block: Ok(block),
        })
    }

    /// Quarantines a channel whose ledger cannot be opened. Blocks before the corruption are still served.
    fn open_damaged(&self, channel: &ChannelId, error: &ledger::OpenError) -> Arc<ChainSupport> {
        let reader = error
            .corruption()
            .and_then(|corruption| self.ledgers.read_before(channel, corruption).ok());
        match reader {
            Some(reader) => ChainSupport::damaged(channel.clone(), reader, &self.node, error),
            None => ChainSupport::quarantined(channel.clone(), &self.node, error),
        }
    }

    fn remove_empty(&self, channel: &ChannelId) {
        match self.ledgers.remove(channel) {
            Ok(()) => tracing::info!(target: LOGGER, "channel {channel}: removed an empty ledger"),
            Err(error) => {
                tracing::warn!(target: LOGGER, "channel {channel}: cannot remove the empty ledger: {error}");
            }
        }
    }
}
