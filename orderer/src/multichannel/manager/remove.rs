//! Removes a channel and its blocks from this node (`docs/spec/behaviour.md` §4.5).
//!
//! ```text
//! intake closes ─> chain or follower halts ─> marker ─> consenter's log, join file ─> index, files ─> marker deleted ─> 204
//!            Raft state and saves are retained after this, a crash only delays the removal
//! ```
//!
//! A failed removal leaves the channel partially removed and records the reason. Another request or the next restart
//! completes the removal.

use std::sync::Arc;

use consensus::RemovedChain;
use ledger::{BlockReader, ReadError};
use protos::block::Hash;
use protos::{BlockNumber, ChannelId};

use super::{Manager, RELEASE_TIMEOUT};
use crate::cause::cause;
use crate::multichannel::LOGGER;
use crate::multichannel::chain_support::ChainSupport;
use crate::multichannel::descriptors::read_retrying;
use crate::multichannel::error::{CleanupError, RemoveError};
use crate::multichannel::health::Health;
use crate::multichannel::saved::{OnRemoval, prepare_removal};
use crate::multichannel::view::View;

impl Manager {
    /// Removes `channel`. Completes when all its data is deleted.
    pub async fn remove(self: &Arc<Self>, channel: ChannelId, saved: OnRemoval) -> Result<(), RemoveError> {
        self.until_removable(&channel).await?;
        self.check_system_removal(&channel)?;
        if self.get(channel.as_str()).is_none() {
            return Err(RemoveError::NoChannel);
        }
        if !self.removing.lock().insert(channel.clone()) {
            return Err(RemoveError::Pending);
        }
        let manager = Arc::clone(self);
        // Run the removal in its own task, so that a client disconnect does not cancel it.
        let removing = tokio::spawn(async move {
            let removed = manager.remove_permanently(&channel, saved).await;
            manager.removing.lock().remove(&channel);
            removed
        });
        removing
            .await
            .map_err(|error| RemoveError::Failed(cause(error)))?
    }

    /// Lets the consenters retain the data that the channel's remaining nodes may still need.
    fn retire(&self, channel: &ChainSupport) -> Result<(), CleanupError> {
        let Some(chain) = channel.view().and_then(|view| removed_chain(view)) else {
            return Ok(()); // the chain cannot be identified
        };
        for consenter in self.node.consenters.consenters() {
            consenter
                .retire_channel(channel.id(), chain.clone())
                .map_err(CleanupError::Consenter)?;
        }
        Ok(())
    }

    fn retain_blocks(&self, channel: &ChainSupport) {
        let read_block = |number| {
            let reader = channel.view()?.reader();
            read_retrying(|| reader.get(number)).ok()??.decode().ok()
        };
        for consenter in self.node.consenters.consenters() {
            consenter.retain_blocks(channel.id(), &read_block);
        }
    }

    pub(super) async fn remove_whole(
        self: &Arc<Self>,
        name: &ChannelId,
        saved: OnRemoval,
    ) -> Result<(), RemoveError> {
        let _one_at_a_time = self.changing.lock().await;
        let channel = self.get(name.as_str()).ok_or(RemoveError::NoChannel)?;
        self.postponed.lock().remove(name);
        tracing::info!(target: LOGGER, "Removing channel {name}");
        self.insert(&ChainSupport::in_health(
            name.clone(),
            &self.node,
            &Health::Removing,
        ));
        let has_stopped = tokio::time::timeout(RELEASE_TIMEOUT, channel.halt())
            .await
            .is_ok();
        if !has_stopped {
            // The channel may be waiting for disk space, which this removal frees.
            tracing::warn!(target: LOGGER, "channel {name} did not stop in time; removing it anyway");
            channel.abandon_writes();
        }
        let manager = Arc::clone(self);
        let removed = tokio::task::spawn_blocking(move || {
            let name = channel.id().clone();
            prepare_removal(&channel, saved)?;
            manager.retire(&channel)?;
            if has_stopped {
                manager.retain_blocks(&channel);
            }
            drop(channel);
            manager.remove_ledger(&name)
        });
        match removed
            .await
            .map_err(cause)
            .and_then(|removed| removed.map_err(cause))
        {
            Ok(()) => {
                self.forget(name);
                Ok(())
            }
            Err(error) => {
                let health = Health::HalfRemoved(error.to_string());
                self.insert(&ChainSupport::in_health(name.clone(), &self.node, &health));
                Err(RemoveError::Failed(error))
            }
        }
    }
}

/// Identifies the chain in this ledger. Returns `None` if too many of its first blocks are unreadable.
pub(in crate::multichannel) fn removed_chain(view: &View) -> Option<RemovedChain> {
    Some(RemovedChain {
        genesis: hash_of(view.reader(), BlockNumber::GENESIS).ok()??,
        first: hash_of(view.reader(), BlockNumber(1)).ok()?,
        metadata: view.rules().bundle().orderer().consensus_type.metadata.clone(),
    })
}

/// Returns a block's hash, taken from the next block if this one is corrupt. Returns `None` if the block does not
/// exist.
fn hash_of(reader: &BlockReader, number: BlockNumber) -> Result<Option<Hash>, ReadError> {
    read_retrying(|| reader.get(number)).map_or_else(
        |corruption| {
            let next = reader.get(number.next())?;
            let hash = next.and_then(|next| Hash::try_from(next.previous_hash()).ok());
            hash.map(Some).ok_or(corruption)
        },
        |block| Ok(block.map(|block| *block.hash())),
    )
}
