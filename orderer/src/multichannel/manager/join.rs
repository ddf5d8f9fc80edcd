//! Joins a channel, on request or from a join file at startup.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use ledger::BlockStore;
use prost::Message as _;
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId, SealedBlock};

use super::{Manager, catch_panic, log_recovery};
use crate::cluster::catchup::verifier::Anchor;
use crate::cluster::onboarding::JoinBlock;
use crate::cluster::onboarding::recent::RecentBlocks;
use crate::multichannel::LOGGER;
use crate::multichannel::chain_support::{ChainSupport, PendingJoin};
use crate::multichannel::descriptors::check_capacity_for_channel;
use crate::multichannel::error::JoinError;
use crate::multichannel::health::Health;
use crate::multichannel::join_block::CheckedJoin;
use crate::multichannel::membership::ConfiguredRole;

/// A newly joined channel.
#[derive(Debug)]
pub struct JoinedChannel {
    pub channel: Arc<ChainSupport>,
    /// This node's role according to the join block.
    pub role: ConfiguredRole,
    /// True if the node started by fetching the blocks up to the join block. It may have progressed since.
    pub follows_first: bool,
}

impl Manager {
    /// Joins the channel that the block `join` belongs to. Completes when the join is durable and the chain or follower
    /// has started.
    pub async fn join(self: &Arc<Self>, join: Block) -> Result<JoinedChannel, JoinError> {
        let join = supervisor::block_in_place(|| CheckedJoin::check(join, &self.node, SystemTime::now()))?;
        self.check_system_join(&join)?;
        self.join_checked(join, None).await
    }

    /// Joins with a ledger that starts at block `at`, or at the latest block by default. Nothing is stored until that
    /// block is verified, and then everything is stored atomically.
    pub async fn join_recent(
        self: &Arc<Self>,
        join: Block,
        at: Option<Anchor>,
    ) -> Result<JoinedChannel, JoinError> {
        let join = supervisor::block_in_place(|| CheckedJoin::check(join, &self.node, SystemTime::now()))?;
        self.check_system_join(&join)?;
        if self.node.system.is(&join.channel) {
            return Err(JoinError::refused(
                "a system channel needs all its blocks; omit --recent",
            ));
        }
        self.check_joinable(&join.channel)?;
        let block = JoinBlock::read(&join.block).map_err(JoinError::invalid)?;
        let recent = self.node.cluster.fetch_recent(block, at).await;
        let recent = recent.map_err(JoinError::refused)?;
        // If no block would be omitted, this is an ordinary join.
        let has_gaps = std::iter::zip(0.., &recent.blocks).any(|(index, block)| block.number().0 != index);
        self.join_checked(join, has_gaps.then_some(recent)).await
    }

    fn check_joinable(&self, channel: &ChannelId) -> Result<(), JoinError> {
        if self.removing.lock().contains(channel) {
            return Err(JoinError::PendingRemoval);
        }
        match self.get(channel.as_str()).map(|channel| channel.health()) {
            None => check_capacity_for_channel(self).map_err(JoinError::refused),
            Some(Health::HalfRemoved(_)) => Err(JoinError::RemovalFailed),
            Some(Health::Removing) => Err(JoinError::PendingRemoval),
            Some(_) if self.lost.lock().contains(channel) => Ok(()),
            Some(_) => Err(JoinError::AlreadyExists),
        }
    }

    async fn join_checked(
        self: &Arc<Self>,
        join: CheckedJoin,
        recent: Option<RecentBlocks>,
    ) -> Result<JoinedChannel, JoinError> {
        // Also check before taking the lock, which a removal holds until it completes.
        self.check_joinable(&join.channel)?;
        let _one_at_a_time = self.changing.lock().await;
        self.check_joinable(&join.channel)?;
        tracing::info!(target: LOGGER, "Joining channel {}", join.channel);
        let manager = Arc::clone(self);
        let runtime = tokio::runtime::Handle::current();
        let joined = tokio::task::spawn_blocking(move || {
            let _entered = runtime.enter();
            match recent {
                Some(recent) => manager.join_at_tip(&join.channel, &recent),
                None => manager.join_blocking(&join),
            }
        });
        joined.await.map_err(JoinError::internal)?
    }

    fn join_blocking(&self, join: &CheckedJoin) -> Result<JoinedChannel, JoinError> {
        let name = &join.channel;
        // Do not remove a ledger that was copied into the data folder while the node was running.
        let existed = self.ledgers.channels().contains(name);
        let bytes = Bytes::from(join.block.encode_to_vec());
        self.joins.save(name, &bytes).map_err(JoinError::internal)?;
        Ok(JoinedChannel {
            channel: self.open_joined(name, existed, || self.join_ledger(name, join))?,
            role: join.role,
            follows_first: !join.orders_immediately(),
        })
    }

    /// No join file is needed, because the ledger is created with a config.
    fn join_at_tip(&self, name: &ChannelId, recent: &RecentBlocks) -> Result<JoinedChannel, JoinError> {
        let role = self.node.role(&recent.config).map_err(JoinError::refused)?;
        if role == ConfiguredRole::Standalone {
            let reason = "cannot join a solo channel at a recent block: two nodes would order the channel independently";
            return Err(JoinError::refused(reason));
        }
        let (single, consecutive) = recent.split();
        let created = self.ledgers.create_pruned(name, single, consecutive);
        created.map_err(JoinError::internal)?;
        let open = || {
            let store = self.ledgers.open_channel(name).map_err(JoinError::internal)?;
            Ok(ChainSupport::open(name.clone(), store, None, &self.node))
        };
        Ok(JoinedChannel {
            channel: self.open_joined(name, false, open)?,
            role,
            follows_first: false,
        })
    }

    /// Registers the channel that `open` returns, or rolls back the join if the channel cannot run.
    fn open_joined(
        &self,
        name: &ChannelId,
        keeps_ledger: bool,
        open: impl FnOnce() -> Result<Arc<ChainSupport>, JoinError>,
    ) -> Result<Arc<ChainSupport>, JoinError> {
        let opened = catch_panic(open).map_err(JoinError::internal).flatten();
        let channel = opened.inspect_err(|_| self.undo_join(name, keeps_ledger))?;
        if let Health::Quarantined(reason) = channel.health() {
            drop(channel);
            self.undo_join(name, keeps_ledger);
            return Err(JoinError::internal(reason));
        }
        self.insert(&channel);
        self.lost.lock().remove(name);
        Ok(channel)
    }

    /// Opens the channel. If the join block is a genesis block, it is durable in the ledger on return.
    pub(super) fn join_ledger(
        &self,
        channel: &ChannelId,
        join: &CheckedJoin,
    ) -> Result<Arc<ChainSupport>, JoinError> {
        if join.channel != *channel {
            let reason = format!("the block belongs to channel {}", join.channel);
            return Err(JoinError::invalid(reason));
        }
        let mut store = self.ledgers.open_channel(channel).map_err(JoinError::internal)?;
        log_recovery(channel, store.recovery());
        if join.number() == BlockNumber::GENESIS {
            put_genesis(&mut store, &join.block)?;
        }
        let join = PendingJoin {
            block: JoinBlock::read(&join.block).map_err(JoinError::internal)?,
            files: self.joins.clone(),
        };
        Ok(ChainSupport::open(channel.clone(), store, Some(join), &self.node))
    }

    /// Cleans up after a failed join. Any step that fails is retried at the next start.
    fn undo_join(&self, channel: &ChannelId, keeps_ledger: bool) {
        self.node.metrics.forget_channel(channel);
        let removed = if keeps_ledger {
            self.joins.remove(channel).map_err(Into::into)
        } else {
            self.remove_ledger(channel)
        };
        if let Err(error) = removed {
            tracing::warn!(target: LOGGER, "channel {channel}: cannot clean up after a failed join: {error}");
        }
    }
}

/// Writes the genesis block, unless the ledger has it already.
pub(super) fn put_genesis(store: &mut BlockStore, join: &Block) -> Result<(), JoinError> {
    let genesis = SealedBlock::seal(join).map_err(JoinError::internal)?;
    if store.next_number() == BlockNumber::GENESIS {
        store.append(&genesis).map_err(JoinError::internal)?;
        return store.sync().map(drop).map_err(JoinError::internal);
    }
    let first = store.reader().get(BlockNumber::GENESIS);
    let first = first.map_err(JoinError::internal)?;
    if first.is_none_or(|first| first.hash() != genesis.hash()) {
        let reason = "the channel's ledger starts with a different block";
        return Err(JoinError::refused(reason));
    }
    Ok(())
}
