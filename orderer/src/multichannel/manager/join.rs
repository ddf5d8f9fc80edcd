//! Joining a channel, by a request or by a join file at the start.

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
use crate::multichannel::error::JoinError;
use crate::multichannel::health::Health;
use crate::multichannel::join_block::CheckedJoin;
use crate::multichannel::membership::ConfiguredRole;

/// A channel that was joined just now.
#[derive(Debug)]
pub struct JoinedChannel {
    pub channel: Arc<ChainSupport>,
    /// This node's role by the join block.
    pub role: ConfiguredRole,
    /// It began by fetching the blocks up to the join block, and may be further by now.
    pub follows_first: bool,
}

impl Manager {
    /// Joins the channel of `join`. Ready when that survives a crash and chain or follower has started.
    pub async fn join(self: &Arc<Self>, join: Block) -> Result<JoinedChannel, JoinError> {
        let join = CheckedJoin::check(join, &self.node, SystemTime::now())?;
        self.join_checked(join, None).await
    }

    /// The same with a ledger that begins at block `at`, or else at the newest one. Nothing is stored before that block is proven,
    /// and then everything in one step: a crash leaves the whole join or nothing.
    pub async fn join_recent(
        self: &Arc<Self>,
        join: Block,
        at: Option<Anchor>,
    ) -> Result<JoinedChannel, JoinError> {
        let join = CheckedJoin::check(join, &self.node, SystemTime::now())?;
        self.check_joinable(&join.channel)?;
        let block = JoinBlock::read(&join.block).map_err(JoinError::invalid)?;
        let recent = self.node.cluster.fetch_recent(block, at).await;
        let recent = recent.map_err(JoinError::refused)?;
        // A chain of which nothing would be left out stays one that older programs can open.
        let has_gaps = std::iter::zip(0.., &recent.blocks).any(|(place, block)| block.number().0 != place);
        self.join_checked(join, has_gaps.then_some(recent)).await
    }

    fn check_joinable(&self, channel: &ChannelId) -> Result<(), JoinError> {
        if self.removing.lock().contains(channel) {
            return Err(JoinError::PendingRemoval);
        }
        match self.get(channel.as_str()).map(|channel| channel.health()) {
            None => Ok(()),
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
        // Before the lock as well, which a removal holds to its end.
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
        // A ledger that was copied there while the node runs must not be removed.
        let existed = self.ledgers.channels().contains(name);
        let bytes = Bytes::from(join.block.encode_to_vec());
        self.joins.save(name, &bytes).map_err(JoinError::internal)?;
        Ok(JoinedChannel {
            channel: self.open_joined(name, existed, || self.join_ledger(name, join))?,
            role: join.role,
            follows_first: !join.orders_at_once(),
        })
    }

    /// Needs no join file: the ledger has a config from its first moment.
    fn join_at_tip(&self, name: &ChannelId, recent: &RecentBlocks) -> Result<JoinedChannel, JoinError> {
        let role = self.node.role(&recent.config).map_err(JoinError::refused)?;
        if role == ConfiguredRole::Alone {
            let reason =
                "a solo channel cannot be joined at a recent block: two nodes would order it, each by itself";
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

    /// Keeps the channel that `open` returns, or undoes the join if it cannot run.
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
        self.keep(&channel);
        self.lost.lock().remove(name);
        Ok(channel)
    }

    /// Opens the channel. A genesis block is in its ledger then, durable.
    pub(super) fn join_ledger(
        &self,
        channel: &ChannelId,
        join: &CheckedJoin,
    ) -> Result<Arc<ChainSupport>, JoinError> {
        if join.channel != *channel {
            let reason = format!("it is for channel {}", join.channel);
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

    /// Cleans up after a failed join; the next start does what fails now.
    fn undo_join(&self, channel: &ChannelId, keeps_ledger: bool) {
        self.node.metrics.forget_channel(channel);
        let removed = if keeps_ledger {
            self.joins.remove(channel).map_err(Into::into)
        } else {
            self.remove_ledger(channel)
        };
        if let Err(error) = removed {
            tracing::warn!(target: LOGGER, "channel {channel}: cleaning up a failed join: {error}");
        }
    }
}

/// Writes the genesis block, unless the ledger has it already.
fn put_genesis(store: &mut BlockStore, join: &Block) -> Result<(), JoinError> {
    let genesis = SealedBlock::seal(join).map_err(JoinError::internal)?;
    if store.next_number() == BlockNumber::GENESIS {
        store.append(&genesis).map_err(JoinError::internal)?;
        return store.sync().map(drop).map_err(JoinError::internal);
    }
    let first = store.reader().get(BlockNumber::GENESIS);
    let first = first.map_err(JoinError::internal)?;
    if first.is_none_or(|first| first.hash() != genesis.hash()) {
        let reason = "the channel's ledger begins with another block";
        return Err(JoinError::refused(reason));
    }
    Ok(())
}
