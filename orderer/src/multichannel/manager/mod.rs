//! The Manager: all channels of this node, by name.
//!
//! | module | contents |
//! |---|---|
//! | `start` | opening the data folder, and every channel in it |
//! | `ledgers` | opening ledgers, including partly corrupt or missing ones |
//! | `expensive` | opening channels with expensive configs in the background |
//! | `join` | joining, on request or from a join file at startup |
//! | `reopen` | opening channels after a shortage |
//! | `remove` | removing a channel with its blocks |
//! | `system` | the system channel, and the channels that it creates |

mod expensive;
mod join;
mod ledgers;
mod remove;
mod reopen;
mod start;
pub(crate) mod system;

use std::collections::{HashMap, HashSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use consensus::Chain;
use futures::future::join_all;
use identity::BatchVerifier;
use ledger::{LedgerFactory, Recovery, RemoveError as LedgerRemoveError, TornTail};
use ordain_tls::authorities::OrganisationCas;
use parking_lot::Mutex as SyncMutex;
use protos::ChannelId;
use tokio::sync::Mutex;

use super::LOGGER;
use super::chain_support::ChainSupport;
use super::error::CleanupError;
use super::join_files::JoinFiles;
use super::node_context::NodeContext;
use crate::cluster::Receivers;
use crate::processor::Rules;
use crate::processor::verify_pool::panic_text;

pub(super) use expensive::is_expensive;
pub use join::JoinedChannel;
pub(super) use remove::removed_chain;
pub use start::OpenError;
pub(crate) use start::retry_while_locked;

pub type Channels = HashMap<ChannelId, Arc<ChainSupport>>;

/// How long the ledger of a removed channel may stay in use.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// All channels of this node.
pub struct Manager {
    ledgers: Arc<LedgerFactory>,
    joins: JoinFiles,
    markers: system::markers::Markers,
    node: Arc<NodeContext>,
    channels: ArcSwap<Channels>,
    /// Locked while a channel is joined or removed.
    changing: Mutex<()>,
    /// Channels that have lost all their blocks. They can be rejoined without being removed first.
    lost: SyncMutex<HashSet<ChannelId>>,
    /// Channels that a shortage has kept from opening.
    postponed: SyncMutex<HashSet<ChannelId>>,
    /// Channels that are opened after startup. `None` while every channel is opened immediately.
    expensive: SyncMutex<Option<expensive::Expensive>>,
    /// Channels that are being removed.
    removing: SyncMutex<HashSet<ChannelId>>,
    /// Set once intake is closed and all envelopes are rejected.
    is_closed: AtomicBool,
}

impl Manager {
    /// Returns the channel with the given name.
    pub fn get(&self, channel: &str) -> Option<Arc<ChainSupport>> {
        self.channels.load().get(channel).cloned()
    }

    pub(crate) fn ledgers(&self) -> Arc<LedgerFactory> {
        Arc::clone(&self.ledgers)
    }

    /// Returns a snapshot of all channels, for repeated lookups.
    pub fn channels(&self) -> Arc<Channels> {
        self.channels.load_full()
    }

    /// Returns the verifier for envelope signatures.
    pub fn signatures(&self) -> &BatchVerifier {
        &self.node.signatures
    }

    pub fn node(&self) -> &Arc<NodeContext> {
        &self.node
    }

    /// Durably removes a channel's ledger and all its other stored data.
    fn remove_ledger(&self, channel: &ChannelId) -> Result<(), CleanupError> {
        let forget = |channel: &ChannelId| forget_rest(channel, &self.joins, &self.node);
        let started_at = Instant::now();
        loop {
            match self.ledgers.remove_with(channel, &|channel| Ok(forget(channel)?)) {
                Ok(()) => return Ok(()),
                // A channel in quarantine may have had no ledger.
                Err(LedgerRemoveError::Unknown { .. }) => {
                    self.ledgers.forget_index(channel)?;
                    return forget(channel);
                }
                Err(LedgerRemoveError::StillOpen { .. }) if started_at.elapsed() < RELEASE_TIMEOUT => {
                    std::thread::sleep(RELEASE_POLL_INTERVAL);
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Removes a channel from the table.
    fn forget(&self, channel: &ChannelId) {
        self.channels.rcu(|channels| {
            let mut channels = Channels::clone(channels);
            channels.remove(channel);
            channels
        });
        self.lost.lock().remove(channel);
        self.node.metrics.forget_channel(channel);
        self.node.configs.send_modify(|count| *count += 1);
    }

    /// Adds a channel to the table.
    fn insert(&self, channel: &Arc<ChainSupport>) {
        self.insert_all(std::slice::from_ref(channel));
    }

    fn insert_all(&self, opened: &[Arc<ChainSupport>]) {
        for channel in opened {
            self.node.metrics.open_channel(channel.id());
            self.node.summarize_saved(channel.id());
            channel.count_losses();
        }
        self.channels.rcu(|channels| {
            let mut channels = Channels::clone(channels);
            let named = opened
                .iter()
                .map(|channel| (channel.id().clone(), Arc::clone(channel)));
            channels.extend(named);
            channels
        });
        self.node.configs.send_modify(|count| *count += 1);
    }

    /// Returns the TLS CAs of all organisations in all channels.
    pub fn tls_cas(&self) -> OrganisationCas {
        let channels = self.channels();
        let rules: Vec<_> = channels
            .values()
            .filter_map(|channel| Some(channel.view()?.rules()))
            .collect();
        OrganisationCas::from_channels(rules.iter().map(|rules| rules.bundle().named_msps()))
    }

    /// Refuses every envelope from now on with `SERVICE_UNAVAILABLE`.
    pub fn close_intake(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    /// True once the intake is closed.
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Stops all chains. Completes when all accepted envelopes are durable.
    pub async fn halt(&self) {
        let channels = self.channels();
        join_all(channels.values().map(|channel| channel.halt())).await;
    }
}

impl Receivers for Manager {
    fn chain(&self, channel: &ChannelId) -> Option<Arc<dyn Chain>> {
        self.get(channel.as_str())?.chain()
    }

    fn rules(&self, channel: &ChannelId) -> Option<Arc<Rules>> {
        Some(self.get(channel.as_str())?.view()?.rules())
    }
}

/// Logs the repairs made while opening a ledger.
fn log_recovery(channel: &ChannelId, recovery: &Recovery) {
    if let Some(TornTail { file, offset, bytes }) = &recovery.torn {
        let file = file.display();
        tracing::warn!(
            target: LOGGER,
            "channel {channel}: removed {bytes} bytes of an incomplete write from {file}, starting at byte {offset}"
        );
    }
    if let Some(copy) = &recovery.saved_tail {
        tracing::warn!(
            target: LOGGER,
            "channel {channel}: saved the removed bytes as {}. This is expected after a power failure. Otherwise the disk is \
             corrupt and the file may contain committed blocks; compare the channel's height with other nodes and peers",
            copy.display()
        );
    }
    if recovery.reindexed > 0 {
        let count = recovery.reindexed;
        tracing::info!(target: LOGGER, "channel {channel}: added {count} blocks to the index");
    }
}

/// Deletes a removed channel's data other than its ledger. Idempotent.
fn forget_rest(channel: &ChannelId, joins: &JoinFiles, node: &NodeContext) -> Result<(), CleanupError> {
    for consenter in node.consenters.consenters() {
        consenter
            .remove_channel(channel)
            .map_err(CleanupError::Consenter)?;
    }
    Ok(joins.remove(channel)?)
}

#[derive(Debug, thiserror::Error)]
#[error("panic: {0}")]
struct Panic(String);

fn catch_panic<T>(open: impl FnOnce() -> T) -> Result<T, Panic> {
    // The closure shares only the ledger factory, whose lock is held for complete operations.
    catch_unwind(AssertUnwindSafe(open)).map_err(|panic| Panic(panic_text(&*panic)))
}

#[cfg(test)]
mod tests;
