//! This node's role in a channel, consenter or follower, and the transitions between them.

use std::fmt::Display;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use consensus::{Chain, Consenter, ConsenterSupport as _, Ended, HandleChainError};
use futures::FutureExt as _;
use parking_lot::Mutex;
use protos::ConsenterId;
use tokio::sync::watch;

use super::ChainSupport;
use crate::cause::cause;
use crate::cluster::onboarding::FollowerEnd;
use crate::multichannel::LOGGER;
use crate::multichannel::channel_ledger::ChannelLedger;
use crate::multichannel::cluster_services::{Follower, FollowerSpec};
use crate::multichannel::error::RoleError;
use crate::multichannel::health::Health;
use crate::multichannel::manager::system::tracker::Tracker;
use crate::multichannel::membership::{ConfiguredRole, StopWhenConsenter};
use crate::multichannel::saved;
use crate::multichannel::view::{ChannelError, NewestBlock};
use crate::processor::verify_pool::panic_text;

/// A role that ends within this time counts as a failed start.
const SHORT_ROLE: Duration = Duration::from_secs(2);
/// Consecutive short roles allowed without a delay. One is normal for a node that became a consenter while it was down.
const SHORT_ROLES_MAX: u32 = 3;
/// Delay before the next role starts, once too many consecutive roles have ended early.
const SHORT_ROLES_DELAY: Duration = Duration::from_secs(5);
/// Delay between attempts to start a role during a shortage.
const SHORTAGE_DELAY: Duration = Duration::from_secs(2);

/// How long to wait for the previous role's last blocks to become durable.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);

/// This node's role in a channel.
pub enum ChannelRole {
    /// The channel is quarantined or not started.
    None,
    Chain {
        chain: Arc<dyn Chain>,
        /// The consensus type that the chain was created for.
        consensus_type: String,
        /// The number of envelopes that the channel had lost when the chain started.
        lost_before: u64,
    },
    /// The node fetches blocks from other orderers.
    Follower {
        follower: Arc<dyn Follower>,
        /// The reason the node does not order, if the config lists it as a consenter.
        reason: Option<String>,
    },
}

impl ChannelRole {
    /// Whether a follower with this `reason` serves Deliver. A consenter that cannot order does; a node that the config
    /// does not list does not, as in Fabric.
    pub fn follower_serves_blocks(reason: Option<&str>) -> bool {
        reason.is_some()
    }

    /// The chain, if there is one.
    pub fn chain(&self) -> Option<&Arc<dyn Chain>> {
        match self {
            Self::Chain { chain, .. } => Some(chain),
            Self::None | Self::Follower { .. } => None,
        }
    }
}

/// The role to prepare next.
#[derive(Clone)]
enum NextRole {
    FromConfig,
    /// Like `FromConfig`, after other orderers have confirmed that the config is the newest.
    Confirmed,
    Follower(FollowReason),
}

/// A role that has not been started yet.
enum PreparedRole {
    Chain {
        chain: Arc<dyn Chain>,
        consensus_type: String,
    },
    Follower(FollowReason),
}

/// The reason the node is a follower. The default means that the config does not list this node.
#[derive(Clone, Default)]
struct FollowReason {
    /// The id under which this node cannot participate. The node follows until a config assigns a different id.
    unusable_id: Option<ConsenterId>,
    /// The config lists only this node, but may be outdated.
    is_confirming: bool,
    /// The explanation shown to operators.
    reason: Option<String>,
}

/// Starts the role that the config assigns to this node, and starts each subsequent role while the channel is open.
pub(super) fn start(support: &Arc<ChainSupport>, ledger: Arc<ChannelLedger>) {
    let supervisor = RoleSupervisor {
        support: Arc::clone(support),
        ledger,
        started: Instant::now(),
        short_roles: 0,
    };
    let key_changes = support.node.tls_key_changes.subscribe();
    support.node.summarize_saved(&support.channel);
    let prepared = if support.saved_summary().has_origin {
        Ok(None) // other orderers may have to be asked first
    } else {
        supervisor.try_prepare(NextRole::FromConfig)
    };
    let has_begun = match prepared {
        Ok(role) => role.map(|role| supervisor.begin(role)).is_some(),
        Err(reason) => return supervisor.quarantine(reason),
    };
    let running = async move {
        if has_begun || supervisor.begin_next(NextRole::FromConfig).await {
            supervisor.run(key_changes).await;
        }
    };
    let support = Arc::clone(support);
    tokio::spawn(async move {
        if let Err(panic) = AssertUnwindSafe(running).catch_unwind().await {
            let reason = format!("the role supervisor panicked: {}", panic_text(&*panic));
            support.health.set(&Health::Quarantined(reason));
        }
    });
}

/// Replaces the role of one channel whenever it ends.
#[derive(Clone)]
struct RoleSupervisor {
    support: Arc<ChainSupport>,
    ledger: Arc<ChannelLedger>,
    /// Start time of the current role.
    started: Instant,
    /// Number of consecutive roles that ended early.
    short_roles: u32,
}

impl RoleSupervisor {
    async fn run(mut self, mut key_changes: watch::Receiver<()>) {
        while let Some(next) = self.next_role(&mut key_changes).await {
            self.support.count_losses();
            self.back_off_after_short_roles().await;
            self.settle().await;
            if !self.begin_next(next).await {
                return;
            }
            self.started = Instant::now();
        }
    }

    /// Prepares and starts a role, waiting for the end of any shortage. Returns false if the channel has stopped.
    async fn begin_next(&self, next: NextRole) -> bool {
        loop {
            let (supervisor, next) = (self.clone(), next.clone());
            let prepared = if saved::may_begin(&self.support, &self.ledger).await {
                // Preparing a role reads the consenter's log, which blocks.
                tokio::task::spawn_blocking(move || supervisor.try_prepare(next)).await
            } else {
                Ok(Ok(None))
            };
            match prepared {
                Ok(Ok(Some(role))) => {
                    self.begin(role);
                    return true;
                }
                Ok(Ok(None)) => {
                    tokio::time::sleep(SHORTAGE_DELAY).await;
                    if !*self.support.is_closed.lock() {
                        continue;
                    }
                    self.support.health.set(&Health::Stopped);
                }
                Ok(Err(error)) => self.quarantine(error),
                Err(panic) => self.quarantine(panic),
            }
            return false;
        }
    }

    /// Like [`prepare`](Self::prepare), but returns `None` if a shortage may have caused the failure. Consenters return
    /// their errors as text, so the cause is taken from the log.
    fn try_prepare(&self, next: NextRole) -> Result<Option<PreparedRole>, RoleError> {
        let shortages = || self.support.node.metrics.log_shortages.load(Ordering::Relaxed);
        let before = shortages();
        match self.prepare(next) {
            Err(error) if shortages() != before => {
                let channel = &self.support.channel;
                tracing::warn!(target: LOGGER, "channel {channel}: waiting for disk space or file descriptors: {error}");
                Ok(None)
            }
            prepared => prepared.map(Some),
        }
    }

    /// Waits for the current role to end, or stops it when this node's TLS keys change and its membership depends on
    /// them.
    async fn next_role(&self, key_changes: &mut watch::Receiver<()>) -> Option<NextRole> {
        loop {
            tokio::select! {
                biased;
                Ok(()) = key_changes.changed() => {}
                next = self.ended() => return next,
            }
            let members = self.support.members().unwrap_or_default();
            if members.iter().any(|member| member.identity.is_none()) {
                return self.restart().await;
            }
        }
    }

    async fn restart(&self) -> Option<NextRole> {
        match &*self.support.role() {
            ChannelRole::None => return None,
            ChannelRole::Chain { chain, .. } => {
                chain.halt().await;
                if let Err(failure) = chain.ended().await {
                    return self.failed(failure);
                }
            }
            ChannelRole::Follower { follower, .. } => follower.halt().await,
        }
        if *self.support.is_closed.lock() {
            return self.stopped();
        }
        Some(NextRole::FromConfig)
    }

    /// Waits for the current role to end. Returns `None` if there is no next role.
    async fn ended(&self) -> Option<NextRole> {
        match &*self.support.role() {
            ChannelRole::None => None,
            ChannelRole::Chain { chain, .. } => match chain.ended().await {
                Ok(Ended::Halted) => self.stopped(),
                Ok(Ended::OtherType) => Some(NextRole::FromConfig),
                Ok(Ended::NotMember) => Some(self.after_not_member(&**chain)),
                Ok(Ended::LostLog { reason }) => Some(NextRole::Follower(FollowReason {
                    unusable_id: own_id(&**chain),
                    is_confirming: false,
                    reason: Some(reason),
                })),
                Err(failure) => self.failed(failure),
            },
            ChannelRole::Follower { follower, .. } => match follower.ended().await {
                FollowerEnd::Stopped => self.stopped(),
                FollowerEnd::Consenter => Some(NextRole::FromConfig),
                FollowerEnd::Confirmed => Some(NextRole::Confirmed),
                FollowerEnd::Failed(error) => self.failed(error),
                FollowerEnd::Panicked(message) => self.failed(format!("follower panicked: {message}")),
            },
        }
    }

    /// The current config may list this node under a different id than the chain used.
    fn after_not_member(&self, chain: &dyn Chain) -> NextRole {
        let old_id = own_id(chain);
        match self.configured_id() {
            None => NextRole::Follower(FollowReason::default()),
            id if id == old_id => NextRole::Follower(FollowReason {
                unusable_id: old_id,
                is_confirming: false,
                reason: None,
            }),
            Some(_) => NextRole::FromConfig,
        }
    }

    /// Returns this node's consenter id as of the latest block.
    fn configured_id(&self) -> Option<ConsenterId> {
        let (node, rules, reader) = (&self.support.node, self.ledger.rules(), self.ledger.reader());
        let ConfiguredRole::Consenter(index) = node.role(rules.bundle()).ok()? else {
            return None;
        };
        node.consenter_id(rules.bundle(), index, reader, reader.height().tip()?)
    }

    fn stopped(&self) -> Option<NextRole> {
        self.support.health.set(&Health::Stopped);
        None
    }

    fn failed(&self, reason: impl Display) -> Option<NextRole> {
        self.quarantine(reason);
        None
    }

    fn quarantine(&self, reason: impl Display) {
        self.support.health.set(&Health::Quarantined(reason.to_string()));
    }

    async fn back_off_after_short_roles(&mut self) {
        let is_short = self.started.elapsed() < SHORT_ROLE;
        self.short_roles = if is_short { self.short_roles + 1 } else { 0 };
        if self.short_roles > SHORT_ROLES_MAX {
            tokio::time::sleep(SHORT_ROLES_DELAY).await;
        }
    }

    /// Waits for the previous role's blocks to become durable, because the next role starts from the durable height.
    async fn settle(&self) {
        let (mut heights, taken) = (self.ledger.view().heights(), self.ledger.height());
        let durable = heights.wait_for(|height| *height >= taken);
        // If the disk stays full for longer, the next role detects that itself.
        let _ = tokio::time::timeout(SETTLE_TIMEOUT, durable).await;
    }

    /// Prepares the next role. Performs blocking I/O.
    fn prepare(&self, next: NextRole) -> Result<PreparedRole, RoleError> {
        let (node, rules) = (&self.support.node, self.ledger.rules());
        let bundle = rules.bundle();
        bundle.check_supported()?;
        if bundle.has_consortiums() && !node.system.is(bundle.channel_id()) {
            return Err(RoleError::SystemChannel);
        }
        let consensus_type = &bundle.orderer().consensus_type.kind;
        let consenter = node.consenters.consenter(consensus_type)?;
        let configured = node.role(bundle)?;
        let has_chain = || configured.orders() || consenter.runs_after_removal(&*self.ledger);
        let role = match next {
            NextRole::Follower(reason) => PreparedRole::Follower(reason),
            NextRole::FromConfig if self.support.is_onboarding() || !has_chain() => {
                PreparedRole::Follower(FollowReason::default())
            }
            NextRole::FromConfig if node.must_confirm_sole_consenter(bundle, &**consenter) => {
                PreparedRole::Follower(FollowReason {
                    is_confirming: true,
                    ..FollowReason::default()
                })
            }
            NextRole::FromConfig | NextRole::Confirmed => self.prepare_chain(&**consenter, consensus_type)?,
        };
        if let PreparedRole::Follower(_) = role {
            self.ledger.view().search_past_configs(node);
            let channel = &self.support.channel;
            let prepared = match NewestBlock::read(self.ledger.reader()) {
                Ok(newest) => consenter.before_following_from(channel, &newest.block),
                Err(ChannelError::Empty) => consenter.before_following(channel),
                Err(error) => return Err(RoleError::Ledger(cause(error))),
            };
            prepared.map_err(RoleError::Consenter)?;
        }
        Ok(role)
    }

    fn prepare_chain(
        &self,
        consenter: &dyn Consenter,
        consensus_type: &str,
    ) -> Result<PreparedRole, RoleError> {
        let metadata = self
            .ledger
            .consenter_metadata()
            .map_err(|error| RoleError::Ledger(cause(error)))?;
        match consenter.handle_chain(Arc::clone(&self.ledger) as _, metadata) {
            Ok(chain) => {
                self.support.node.log_refused_signer(self.ledger.rules().bundle());
                Ok(PreparedRole::Chain {
                    chain,
                    consensus_type: consensus_type.to_owned(),
                })
            }
            Err(HandleChainError::NotMember) => Ok(PreparedRole::Follower(FollowReason::default())),
            Err(HandleChainError::LostLog { reason }) => Ok(PreparedRole::Follower(FollowReason {
                unusable_id: self.configured_id(),
                is_confirming: false,
                reason: Some(reason),
            })),
            Err(error) => Err(error.into()),
        }
    }

    /// Starts a role, unless the channel was closed meanwhile.
    fn begin(&self, role: PreparedRole) {
        let support = &self.support;
        let is_closed = support.is_closed.lock();
        if *is_closed {
            support.role.store(Arc::new(ChannelRole::None));
            support.health.set(&Health::Stopped);
            return;
        }
        match role {
            PreparedRole::Chain {
                chain,
                consensus_type,
            } => {
                let lost_before = self.ledger.metrics.lost.get();
                chain.start();
                let role = ChannelRole::Chain {
                    chain,
                    consensus_type,
                    lost_before,
                };
                support.role.store(Arc::new(role));
                support.health.set(&Health::Running);
                tracing::info!(target: LOGGER, "Created and started new channel {}", support.channel);
                self.remove_join_file();
            }
            PreparedRole::Follower(reason) => self.follow(reason),
        }
    }

    fn follow(&self, cause: FollowReason) {
        let FollowReason {
            unusable_id,
            is_confirming,
            reason,
        } = cause;
        let support = &self.support;
        let host = StopWhenConsenter {
            node: Arc::clone(&support.node),
            reader: self.ledger.reader().clone(),
            unusable_id: Mutex::new(unusable_id),
        };
        let join = support.join.as_ref().filter(|_| support.is_onboarding());
        let spec = FollowerSpec {
            appender: Arc::clone(&self.ledger) as _,
            host: Arc::new(host),
            join: join.map(|join| join.block.clone()),
        };
        let follower = if support.node.system.exists() && reason.is_none() && join.is_none() {
            Arc::new(Tracker::start(
                Arc::clone(&support.node),
                self.ledger.config(),
                spec,
                is_confirming,
            ))
        } else {
            support.node.cluster.follow(spec)
        };
        let follower = saved::with_hand_over(follower, &support.node, &self.ledger);
        let reason = reason.map(|reason| match &support.members().unwrap_or_default()[..] {
            [first, _] if first.identity.is_none() => format!(
                "{reason}. With two consenters there is no quorum for a config update: see `orderer ledger allow-vote --help`"
            ),
            _ => reason,
        });
        if let Some(reason) = &reason {
            tracing::warn!(target: LOGGER, "channel {}: this node is a non-voting follower: {reason}", support.channel);
        }
        let role = ChannelRole::Follower {
            follower,
            reason: reason.clone(),
        };
        support.role.store(Arc::new(role));
        support.health.set(&Health::Following { reason });
        tracing::info!(target: LOGGER, "Created and started a follower.Chain for channel {}", support.channel);
    }

    /// A consenter no longer needs its join file. A leftover file is harmless at the next start.
    fn remove_join_file(&self) {
        let support = &self.support;
        if let Some(join) = &support.join
            && let Err(error) = join.files.remove(&support.channel)
        {
            tracing::warn!(target: LOGGER, "channel {}: cannot delete the join file: {error}", support.channel);
        }
    }
}

/// Returns the id under which `chain` participates.
fn own_id(chain: &dyn Chain) -> Option<ConsenterId> {
    chain.status().cluster.map(|cluster| cluster.id)
}
