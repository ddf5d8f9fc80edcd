//! One channel of this node: its ledger under the config in force, the chain that orders it or the follower that fetches
//! its blocks, and its health.
//!
//! ```text
//!            ┌──── config lists this node, or its new id ────┐
//!            v                                               │
//! open ─> Chain ── no longer a member, or log lost ─────> Follower <─ joined with a later block, or not a member
//!            └── broken ──> quarantine <── ledger broken ────┘
//! ```
//!
//! A change between the two leaves ledger, config and deliver streams as they are. Where a config block changes the consensus
//! type, one chain follows another, and what comes in meanwhile waits (`next_chain`).

mod next_chain;
mod role;

use std::sync::Arc;

use arc_swap::ArcSwap;
use consensus::{Chain, Member};
use ledger::{BlockReader, BlockStore};
use parking_lot::Mutex;
use protos::{ChannelId, Height};

use super::LOGGER;
use super::channel_ledger::ChannelLedger;
use super::health::{Health, HealthCell};
use super::join_files::JoinFiles;
use super::membership::ConfiguredRole;
use super::node_context::NodeContext;
use super::refused::RefusedConfig;
use super::view::{ChannelError, View};
use crate::cluster::onboarding::JoinBlock;
use crate::processor::{ProcessError, Rules};

use next_chain::NextChain;
pub use role::ChannelRole;

/// One channel. A quarantined one has as much as could be opened.
pub struct ChainSupport {
    channel: ChannelId,
    node: Arc<NodeContext>,
    health: Arc<HealthCell>,
    /// Config in force and blocks, if they can be read.
    view: Option<Arc<View>>,
    /// The same for writing; none if the channel was never in order since the start.
    ledger: Option<Arc<ChannelLedger>>,
    join: Option<PendingJoin>,
    role: Arc<ArcSwap<ChannelRole>>,
    /// True once no role may begin any more. Locked while one begins.
    is_closed: Mutex<bool>,
}

/// How a channel was joined, while its join file exists.
#[derive(Clone)]
pub(super) struct PendingJoin {
    pub(super) block: JoinBlock,
    pub(super) files: JoinFiles,
}

impl std::fmt::Debug for ChainSupport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ChainSupport({}, {})", self.channel, self.health.get())
    }
}

impl ChainSupport {
    /// Opens a channel and starts its chain or follower. Its ledger has at least the genesis block, or the channel is
    /// being joined with a later one. Must be called within a `tokio` runtime. A channel that cannot be opened is
    /// quarantined.
    pub(super) fn open(
        channel: ChannelId,
        store: BlockStore,
        join: Option<PendingJoin>,
        node: &Arc<NodeContext>,
    ) -> Arc<Self> {
        let reader = store.reader();
        let bundle = join.as_ref().map(|join| Arc::clone(join.block.config()));
        let ledger = match ChannelLedger::open(channel.clone(), store, bundle, node) {
            Ok(ledger) => ledger,
            Err(ChannelError::Refused(refused)) => return Self::refused(channel, reader, node, &refused),
            Err(error) => return Self::quarantined(channel, node, &error),
        };
        let support = Arc::new(Self {
            view: Some(Arc::clone(ledger.view())),
            ledger: Some(Arc::clone(&ledger)),
            join,
            is_closed: Mutex::new(false),
            ..Self::closed(channel, node)
        });
        role::start(&support, ledger);
        support
    }

    /// A channel that has no more than the reason of its quarantine.
    pub(super) fn quarantined(
        channel: ChannelId,
        node: &Arc<NodeContext>,
        reason: &(impl ToString + ?Sized),
    ) -> Arc<Self> {
        Self::in_health(channel, node, &Health::Quarantined(reason.to_string()))
    }

    /// A channel that has no more than its health.
    pub(super) fn in_health(channel: ChannelId, node: &Arc<NodeContext>, health: &Health) -> Arc<Self> {
        let support = Self::closed(channel, node);
        support.health.set(health);
        Arc::new(support)
    }

    fn closed(channel: ChannelId, node: &Arc<NodeContext>) -> Self {
        Self {
            health: Arc::new(HealthCell::starting(&channel)),
            channel,
            node: Arc::clone(node),
            view: None,
            ledger: None,
            join: None,
            role: Arc::new(ArcSwap::from_pointee(ChannelRole::None)),
            is_closed: Mutex::new(true),
        }
    }

    /// A channel whose newest config does not follow the one before it, under which its blocks are still served.
    fn refused(
        channel: ChannelId,
        reader: BlockReader,
        node: &Arc<NodeContext>,
        refused: &RefusedConfig,
    ) -> Arc<Self> {
        let reason = node.reports.write(&channel, refused);
        // It was in force, so its limits are good.
        let view = View::under(Arc::clone(&refused.in_force), reader, node);
        Self::readable(channel, node, view.ok(), &reason)
    }

    /// A channel whose ledger is damaged; `reader` has the blocks before the damage.
    pub(super) fn damaged(
        channel: ChannelId,
        reader: BlockReader,
        node: &Arc<NodeContext>,
        reason: &(impl ToString + ?Sized),
    ) -> Arc<Self> {
        let view = View::open(&channel, reader, node).map(|(view, _)| view);
        if let Err(error) = &view {
            tracing::warn!(target: LOGGER, "channel {channel} cannot be read: {error}");
        }
        Self::readable(channel, node, view.ok(), &reason.to_string())
    }

    fn readable(channel: ChannelId, node: &Arc<NodeContext>, view: Option<View>, reason: &str) -> Arc<Self> {
        let support = Self {
            view: view.map(Arc::new),
            ..Self::closed(channel, node)
        };
        support.health.set(&Health::Quarantined(reason.to_owned()));
        Arc::new(support)
    }

    pub fn id(&self) -> &ChannelId {
        &self.channel
    }

    pub fn health(&self) -> Health {
        self.health.get()
    }

    /// What all channels share.
    pub(super) fn node(&self) -> &Arc<NodeContext> {
        &self.node
    }

    /// The same for writing; none if the channel was never in order since the start.
    pub(super) fn ledger(&self) -> Option<&Arc<ChannelLedger>> {
        self.ledger.as_ref()
    }

    /// Config in force and blocks, if they can be read.
    pub fn view(&self) -> Option<&Arc<View>> {
        self.view.as_ref()
    }

    /// The running chain or follower.
    pub fn role(&self) -> Arc<ChannelRole> {
        self.role.load_full()
    }

    /// The chain, while this node orders the channel.
    pub fn chain(&self) -> Option<Arc<dyn Chain>> {
        self.role.load().chain().map(Arc::clone)
    }

    /// Number of durable blocks; 0 if the ledger cannot be read.
    pub fn height(&self) -> Height {
        self.view
            .as_ref()
            .map_or(Height::EMPTY, |view| view.reader().height())
    }

    /// True until the ledger has the block that the channel was joined with.
    pub fn is_onboarding(&self) -> bool {
        let number = self.join.as_ref().map(|join| join.block.number());
        number.is_some_and(|number| self.height().0 <= number.0)
    }

    /// This node's role by the config in force, or by the join block while the channel is onboarding.
    pub fn configured_role(&self) -> Option<ConfiguredRole> {
        let join = self.join.as_ref().filter(|_| self.is_onboarding());
        let bundle = match join {
            Some(join) => Arc::clone(join.block.config()),
            None => Arc::clone(self.view.as_ref()?.rules().bundle()),
        };
        self.node.role(&bundle).ok()
    }

    /// The consenters by the config in force, in its order; none if the consensus type has no members.
    pub fn members(&self) -> Option<Vec<Member>> {
        let rules = self.view.as_ref()?.rules();
        self.node.members(rules.bundle()).ok()?
    }

    /// What to do where the config in force has another key for this node.
    pub fn key_mismatch_hint(&self) -> Option<String> {
        self.node.key_mismatch_hint(&self.members()?)
    }

    /// Why the channel does not accept the MSP id or the certificate with which this node orders it, and the next step.
    pub fn identity_refusal(&self) -> Option<String> {
        self.chain()?;
        self.node.identity_refusal(self.view.as_ref()?.rules().bundle())
    }

    /// The chain that takes envelopes, with the rules in force. While the chain of another consensus type follows, those
    /// that are handed to it wait for that.
    ///
    /// # Errors
    /// Nothing is ordered here now; why.
    pub fn ordering(&self) -> Result<(Arc<dyn Chain>, Arc<Rules>), ProcessError> {
        let unavailable = |reason| Err(ProcessError::Unavailable { reason });
        match (&**self.role.load(), &self.view) {
            (
                ChannelRole::Chain {
                    chain,
                    consensus_type,
                },
                Some(view),
            ) => {
                let rules = view.rules();
                let in_force = &rules.bundle().orderer().consensus_type.kind;
                if in_force == consensus_type {
                    return Ok((Arc::clone(chain), rules));
                }
                match self.health.get() {
                    Health::Running => Ok((self.next_chain(in_force, chain), rules)),
                    health => unavailable(format!("channel is {health}")),
                }
            }
            // Clients take this as the sign to ask another node.
            (ChannelRole::Follower { reason: None, .. }, _) => Err(ProcessError::UnknownChannel),
            _ => unavailable(format!("channel is {}", self.health.get())),
        }
    }

    fn next_chain(&self, consensus_type: &str, old_chain: &Arc<dyn Chain>) -> Arc<dyn Chain> {
        Arc::new(NextChain {
            consensus_type: consensus_type.to_owned(),
            role: Arc::clone(&self.role),
            health: Arc::clone(&self.health),
            old_chain: Arc::clone(old_chain),
        })
    }

    /// Stops chain or follower; ready when all it has accepted is durable.
    pub async fn halt(&self) {
        *self.is_closed.lock() = true;
        match &*self.role() {
            ChannelRole::Chain { chain, .. } => chain.halt().await,
            ChannelRole::Follower { follower, .. } => follower.halt().await,
            ChannelRole::None => {}
        }
    }

    /// Waits for room on the disk no longer: blocks that are not durable fail.
    pub(super) fn abandon_writes(&self) {
        if let Some(ledger) = &self.ledger {
            ledger.abandon();
        }
    }
}

#[cfg(test)]
mod tests;
