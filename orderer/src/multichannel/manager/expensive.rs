//! Opens the channels with expensive configs after the node has started, so that they delay no other channel.

use std::cmp::Reverse;
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};
use std::time::Duration;

use configtx::config_block::ConfigBlock;
use configtx::share::highest_cost;
use configtx::validator::open_update;
use parking_lot::Mutex;
use protos::ChannelId;
use protos::limits::contents;
use protos::status::NODE_STOPPING;
use protos::wire::common::Block;
use supervisor::{Task, run_blocking};

use super::Manager;
use super::start::StoredChannel;
use crate::cause::cause;
use crate::multichannel::LOGGER;
use crate::multichannel::chain_support::ChainSupport;
use crate::multichannel::error::RemoveError;
use crate::multichannel::health::Health;
use crate::processor::cpu_budget::CORES;

/// The highest [`cost`] for which startup waits, about 20 ms of CPU time.
const COST_MAX: usize = 256;
/// A config block costs one unit for this many bytes, so startup waits for blocks of up to 1 MiB.
const BYTES_PER_UNIT: usize = 4 << 10;
/// The cost of one signer of the block's update, with a P-521 CA.
const SIGNATURE_COST: usize = 8;
/// A field of `common.ConfigUpdateEnvelope`.
const SIGNATURES: u32 = 2;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The channels that wait to be opened, each with its cost.
pub(super) type Expensive = Vec<(usize, StoredChannel)>;

/// Estimates the cost of reading a config block, without verifying a signature.
pub(super) fn cost(block: &Block) -> usize {
    let by_size = prost::Message::encoded_len(block) / BYTES_PER_UNIT;
    if by_size > COST_MAX {
        return by_size;
    }
    let Ok(read) = ConfigBlock::read(block) else {
        return 0;
    };
    let update = read.last_update.and_then(|update| open_update(&update).ok());
    let signatures = update.map_or(0, |update| contents(&update, SIGNATURES).count());
    highest_cost(&read.config).max(signatures * SIGNATURE_COST)
}

/// Whether startup should not wait for this config block to be read.
pub(in crate::multichannel) fn is_expensive(block: &Block) -> bool {
    cost(block) > COST_MAX
}

impl Manager {
    /// During startup, exchanges a channel with expensive configs for a placeholder.
    pub(super) fn defer_if_expensive(
        &self,
        stored: StoredChannel,
    ) -> ControlFlow<Arc<ChainSupport>, StoredChannel> {
        let is_starting = self.expensive.lock().is_some();
        let cost = if is_starting { stored.cost() } else { 0 };
        if cost > COST_MAX
            && let Some(expensive) = &mut *self.expensive.lock()
        {
            let channel = stored.channel().clone();
            tracing::info!(target: LOGGER, "channel {channel}: its config is expensive to read, so it starts in the background");
            expensive.push((cost, stored));
            return ControlFlow::Break(ChainSupport::in_health(channel, &self.node, &Health::Starting));
        }
        ControlFlow::Continue(stored)
    }

    /// Opens the expensive channels on half of the cores, the cheapest first.
    pub(super) fn start_expensive(self: &Arc<Self>) {
        let mut expensive = self.expensive.lock().take().unwrap_or_default();
        expensive.sort_by_key(|(cost, _)| Reverse(*cost));
        let tasks = CORES.div_ceil(2).min(expensive.len());
        let expensive = Arc::new(Mutex::new(expensive));
        for _ in 0..tasks {
            Task::scoped("channel opening").spawn(open_each(Arc::downgrade(self), Arc::clone(&expensive)));
        }
    }

    /// Waits for the channels whose state decides the removal of `name`. For the system channel, these are all channels.
    pub(super) async fn until_removable(&self, name: &ChannelId) -> Result<(), RemoveError> {
        let is_awaited = |channel: &Arc<ChainSupport>| {
            channel.is_opening() && (channel.id() == name || self.node.system.is(name))
        };
        while self.channels().values().any(is_awaited) {
            if self.is_closed() {
                return Err(RemoveError::Failed(cause(NODE_STOPPING)));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

async fn open_each(manager: Weak<Manager>, expensive: Arc<Mutex<Expensive>>) {
    while let Some(manager) = manager.upgrade().filter(|manager| !manager.is_closed()) {
        let Some((_, stored)) = expensive.lock().pop() else {
            return;
        };
        let opener = Arc::clone(&manager);
        let Some(channel) = run_blocking(move || opener.open_one(stored)).await else {
            continue;
        };
        manager.insert(&channel);
        // The shutdown may have missed this channel.
        if manager.is_closed() {
            channel.halt().await;
        } else if manager.postponed.lock().contains(channel.id()) {
            manager.retry_postponed();
        }
    }
}
