//! One channel of this node: its ledger and current config, its chain or follower, and its health.
//!
//! ```text
//!            ┌──── config lists this node, or its new id ────┐
//!            v                                               │
//! open ─> Chain ── no longer a member, or log lost ─────> Follower <─ joined with a later block, or not a member
//!            └── broken ──> quarantine <── ledger broken ────┘
//! ```
//!
//! Switching between chain and follower does not affect the ledger, the config or deliver streams. When a config block
//! changes the consensus type, a new chain replaces the old one, and envelopes that arrive in between wait
//! (`next_chain`).

mod next_chain;
mod role;

use std::sync::Arc;

use arc_swap::ArcSwap;
use consensus::wal::SavedSummary;
use consensus::{Chain, Member};
use input::advice::NEXT;
use ledger::{BlockReader, BlockStore};
use parking_lot::Mutex;
use protos::status::IDENTITY_REFUSED;
use protos::status::{CHAIN_NOT_STARTED, NOT_SERVED};
use protos::{ChannelId, Height};

use super::LOGGER;
use super::channel_ledger::ChannelLedger;
use super::clock_skew::ClockSkew;
use super::health::{Health, HealthCell};
use super::join_files::JoinFiles;
use super::membership::ConfiguredRole;
use super::node_context::NodeContext;
use super::refused::RefusedConfig;
use super::saved;
use super::view::{ChannelError, View};
use crate::cluster::clock::now_millis;
use crate::cluster::onboarding::JoinBlock;
use crate::processor::{ProcessError, Rules};

use next_chain::NextChain;
pub use role::ChannelRole;

/// One channel. A quarantined channel has only the parts that could be opened.
pub struct ChainSupport {
    channel: ChannelId,
    node: Arc<NodeContext>,
    health: Arc<HealthCell>,
    /// The current config and the blocks, if they can be read.
    view: Option<Arc<View>>,
    /// The writable ledger; `None` if the channel has not been healthy since startup.
    ledger: Option<Arc<ChannelLedger>>,
    join: Option<PendingJoin>,
    role: Arc<ArcSwap<ChannelRole>>,
    /// Set once no further role may start. Locked while a role is starting.
    is_closed: Mutex<bool>,
}

/// The join block and join file of a channel, while that file exists.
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
    /// Opens a channel and starts its chain or follower. The ledger must contain the genesis block, unless the channel
    /// is being joined with a later block. A channel that cannot be opened is quarantined. Must be called within a
    /// `tokio` runtime.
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

    /// Creates a placeholder for a quarantined channel that holds only the reason.
    pub(super) fn quarantined(
        channel: ChannelId,
        node: &Arc<NodeContext>,
        reason: &(impl ToString + ?Sized),
    ) -> Arc<Self> {
        Self::in_health(channel, node, &Health::Quarantined(reason.to_string()))
    }

    /// Creates a placeholder channel that holds only a health state.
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

    /// Creates a quarantined channel whose latest config does not follow the preceding one. Blocks are still served
    /// under the preceding config.
    fn refused(
        channel: ChannelId,
        reader: BlockReader,
        node: &Arc<NodeContext>,
        refused: &RefusedConfig,
    ) -> Arc<Self> {
        let reason = node.reports.write(&channel, refused);
        // This config was active before, so its limits are valid.
        let view = View::under(Arc::clone(&refused.active_config), reader, node);
        Self::readable(channel, node, view.ok(), &reason)
    }

    /// Creates a channel whose ledger is corrupt. `reader` has the blocks before the corruption.
    pub(super) fn damaged(
        channel: ChannelId,
        reader: BlockReader,
        node: &Arc<NodeContext>,
        reason: &(impl ToString + ?Sized),
    ) -> Arc<Self> {
        let view = View::open(&channel, reader, node).map(|(view, _)| view);
        if let Err(error) = &view {
            tracing::warn!(target: LOGGER, "cannot read channel {channel}: {error}");
        }
        Self::readable(channel, node, view.ok(), &reason.to_string())
    }

    fn readable(channel: ChannelId, node: &Arc<NodeContext>, view: Option<View>, reason: &str) -> Arc<Self> {
        if let Some(view) = &view {
            saved::search_quarantined(node, &channel, view);
        }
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

    /// Whether this is the placeholder of a channel that opens in the background. Its config is not known yet.
    pub(crate) fn is_opening(&self) -> bool {
        self.view.is_none() && self.health() == Health::Starting
    }

    /// Returns the state shared by all channels.
    pub(super) fn node(&self) -> &Arc<NodeContext> {
        &self.node
    }

    /// Returns the writable ledger; `None` if the channel has not been healthy since startup.
    pub(super) fn ledger(&self) -> Option<&Arc<ChannelLedger>> {
        self.ledger.as_ref()
    }

    /// Returns the current config and the blocks, if they can be read.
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

    /// Describes the envelopes that this node has saved and not yet seen in a block.
    pub(crate) fn saved_summary(&self) -> SavedSummary {
        self.node.saved_summary(&self.channel)
    }

    /// Counts the losses that no chain reports to its meter: those of a corrupt log, and of a custom consensus type.
    pub(crate) fn count_losses(&self) {
        let Some(meter) = self.node.metrics.channel(self.channel.as_str()) else {
            return;
        };
        if let Some(log) = self.node.consenters.log() {
            log.take_exits(&self.channel).report(&self.channel, &*meter);
        }
        if let ChannelRole::Chain {
            chain, lost_before, ..
        } = &*self.role()
        {
            meter
                .lost
                .raise_to(lost_before.saturating_add(chain.status().dropped));
        }
    }

    /// Returns true until the join block is in the ledger.
    pub fn is_onboarding(&self) -> bool {
        let number = self.join.as_ref().map(|join| join.block.number());
        number.is_some_and(|number| self.height().0 <= number.0)
    }

    /// Returns this node's role under the current config, or under the join block while the channel is onboarding.
    pub fn configured_role(&self) -> Option<ConfiguredRole> {
        self.node.role(&*self.newest_config()?).ok()
    }

    /// Returns the current config, or the join block's config while the channel is onboarding.
    pub(super) fn newest_config(&self) -> Option<Arc<configtx::Bundle>> {
        Some(match self.join.as_ref().filter(|_| self.is_onboarding()) {
            Some(join) => Arc::clone(join.block.config()),
            None => Arc::clone(self.view.as_ref()?.rules().bundle()),
        })
    }

    /// Whether this node only follows the channel, although the config publishes its endpoint. With a system channel,
    /// that is normal for a node that is not a consenter.
    pub(crate) fn is_published_without_vote(&self) -> bool {
        let node = &self.node;
        let is_published =
            |config: Arc<configtx::Bundle>| node.cluster.is_published(&config, node.identity.msp_id());
        matches!(&*self.role(), ChannelRole::Follower { reason, .. } if reason.is_some() || !node.system.exists())
            && self.newest_config().is_some_and(is_published)
    }

    pub(crate) fn clock_skew(&self) -> ClockSkew {
        let newest_block = self.view.as_ref().and_then(|view| view.newest_block_time());
        ClockSkew::new(
            self.node.cluster.clock_lead(self.id()),
            newest_block,
            now_millis(),
        )
    }

    /// Returns the consenters of the current config, in order; `None` if the consensus type has no members.
    pub fn members(&self) -> Option<Vec<Member>> {
        let rules = self.view.as_ref()?.rules();
        self.node.members(rules.bundle()).ok()?
    }

    /// Returns the consenters that are connected to this node at `address`.
    pub(crate) fn reached_by(&self, address: &str) -> Vec<protos::ConsenterId> {
        self.node.cluster.reached_by(self.id(), address)
    }

    /// Returns advice if the current config lists a different key for this node.
    pub fn key_mismatch_hint(&self) -> Option<String> {
        self.node.key_mismatch_hint(&self.members()?)
    }

    /// Returns the reason and the next step if the channel rejects this consenter's MSP id or certificate.
    pub fn identity_refusal(&self) -> Option<String> {
        self.chain()?;
        self.node.identity_refusal(self.view.as_ref()?.rules().bundle())
    }

    /// Returns the reason and the next step if the channel cannot store blocks because the node's disk hangs.
    pub(crate) fn disk_hang(&self) -> Option<String> {
        let hang = self.node.metrics.open_writes.hang()?;
        Some(format!("{hang}{NEXT}check the disk (dmesg, iostat)"))
    }

    /// False while this node signs no blocks, because the current config would reject them.
    pub(crate) fn may_sign(&self) -> bool {
        self.view.as_ref().is_none_or(|view| view.may_sign())
    }

    /// Like [`ordering`](Self::ordering), but also fails if this node could not sign an envelope's block.
    pub(super) fn accepting(&self) -> Result<(Arc<dyn Chain>, Arc<Rules>), ProcessError> {
        let ordering = self.ordering()?;
        self.may_sign()
            .then_some(ordering)
            .ok_or_else(|| ProcessError::Unavailable {
                reason: format!(
                    "{IDENTITY_REFUSED}; use another node, or see \
                     docs/operating/recover.md#a-refused-identity"
                ),
            })
    }

    /// Returns the chain that accepts envelopes, and the current rules. During a change of consensus type, submitted
    /// envelopes wait for the new chain.
    ///
    /// # Errors
    /// Returns an error if this node is not currently ordering the channel.
    pub fn ordering(&self) -> Result<(Arc<dyn Chain>, Arc<Rules>), ProcessError> {
        let unavailable = |reason| Err(ProcessError::Unavailable { reason });
        match (&**self.role.load(), &self.view) {
            (
                ChannelRole::Chain {
                    chain,
                    consensus_type,
                    ..
                },
                Some(view),
            ) => {
                let rules = view.rules();
                let current_kind = &rules.bundle().orderer().consensus_type.kind;
                if current_kind == consensus_type {
                    return Ok((Arc::clone(chain), rules));
                }
                match self.health.get() {
                    Health::Running => Ok((self.next_chain(current_kind, chain), rules)),
                    health => unavailable(format!("channel is {health}")),
                }
            }
            (ChannelRole::Follower { reason: None, .. }, _) if self.node.system.exists() => {
                unavailable(format!("channel {} {NOT_SERVED}", self.channel))
            }
            // A gateway tries another node only after this status, and the prefix means to clients that the envelope was
            // not accepted. A node that is onboarding has yet to read the configs that may have listed it.
            (ChannelRole::Follower { reason: None, .. }, Some(view))
                if view.was_listed() || (self.is_onboarding() && self.is_published_without_vote()) =>
            {
                unavailable(format!(
                    "{CHAIN_NOT_STARTED}: this node follows the channel, but is not a consenter"
                ))
            }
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

    /// Runs `work` unless the channel is closed, and keeps it open meanwhile.
    pub(super) fn unless_closed<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        let is_closed = self.is_closed.lock();
        (!*is_closed).then(work)
    }

    /// Stops the chain or follower. Completes when everything it accepted is durable.
    pub async fn halt(&self) {
        *self.is_closed.lock() = true;
        match &*self.role() {
            ChannelRole::Chain { chain, .. } => chain.halt().await,
            ChannelRole::Follower { follower, .. } => follower.halt().await,
            ChannelRole::None => {}
        }
    }

    /// Stops waiting for disk space. Blocks that are not yet durable fail.
    pub(super) fn abandon_writes(&self) {
        if let Some(ledger) = &self.ledger {
            ledger.abandon();
        }
    }
}

#[cfg(test)]
mod tests;
