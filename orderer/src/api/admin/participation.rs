//! The admin API for the Manager.

use std::sync::Arc;

use bytes::Bytes;
use consensus::{ClusterStatus, Member};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use input::advice::NEXT;
use ledger::ReadError;
use node_api::participation::recent::TrustedBlock;
use node_api::participation::{Relation, SavedEnvelopes, Status};
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId, Height, SealedBlock};

use super::registrar::{BlockChoice, ChannelInfo, ConsensusInfo, FetchError, Registrar};
use crate::cause::{BoxedError, cause};
use crate::cluster::catchup::verifier::Anchor;
use crate::cluster::onboarding::FollowerState;
use crate::multichannel::error::{JoinError, RemoveError, UpdateError};
use crate::multichannel::manager::JoinedChannel;
use crate::multichannel::membership::ConfiguredRole;
use crate::multichannel::retention::{Acceptance, PruneError, PruneReport, PruneRequest, Pruning};
use crate::multichannel::saved::OnRemoval;
use crate::multichannel::{ChainSupport, ChannelRole, Health, Manager};

/// Implements the admin API on top of the Manager.
#[derive(Clone)]
pub struct Participation(pub Arc<Manager>);

impl Participation {
    /// Runs `work` on a thread that may block. Returns `None` if the channel does not exist.
    fn with_pruning<T: Send + 'static>(
        &self,
        channel: &ChannelId,
        work: impl FnOnce(Pruning) -> Result<T, PruneError> + Send + 'static,
    ) -> Option<BoxFuture<'_, Result<T, PruneError>>> {
        let channel = self.0.get(channel.as_str())?;
        let pruning = Pruning::for_channel(&channel, tokio::runtime::Handle::current());
        let running = tokio::task::spawn_blocking(move || work(pruning?));
        Some(
            running
                .map(|result| result.unwrap_or(Err(PruneError::Stopped)))
                .boxed(),
        )
    }
}

impl Registrar for Participation {
    fn channels(&self) -> Vec<ChannelId> {
        let mut names: Vec<_> = self.0.channels().keys().cloned().collect();
        names.sort();
        names
    }

    fn system_channel(&self) -> Option<ChannelId> {
        self.0.system_channel_id()
    }

    fn channel(&self, channel: &ChannelId) -> Option<ChannelInfo> {
        self.0.get(channel.as_str()).map(|channel| info(&channel))
    }

    fn saved_envelopes(&self, channel: &ChannelId) -> Option<SavedEnvelopes> {
        let saved = self.0.node().saved_summary(channel);
        (saved.count > 0).then_some(SavedEnvelopes {
            count: saved.count,
            unfit_for_bft: saved.unfit_for_bft,
        })
    }

    fn join(&self, block: Block) -> BoxFuture<'_, Result<ChannelInfo, JoinError>> {
        async move { self.0.join(block).await.map(|done| joined(&done)) }.boxed()
    }

    fn join_recent(
        &self,
        block: Block,
        at: Option<TrustedBlock>,
    ) -> BoxFuture<'_, Result<ChannelInfo, JoinError>> {
        let at = at.map(|TrustedBlock { number, hash }| Anchor { number, hash });
        async move { self.0.join_recent(block, at).await.map(|done| joined(&done)) }.boxed()
    }

    fn update(&self, envelope: Bytes) -> BoxFuture<'_, Result<ChannelInfo, UpdateError>> {
        async move { self.0.update(envelope).await.map(|channel| info(&channel)) }.boxed()
    }

    fn remove<'a>(
        &'a self,
        channel: &'a ChannelId,
        saved: OnRemoval,
    ) -> BoxFuture<'a, Result<(), RemoveError>> {
        self.0.remove(channel.clone(), saved).boxed()
    }

    fn prune(
        &self,
        channel: &ChannelId,
        request: PruneRequest,
    ) -> Option<BoxFuture<'_, Result<PruneReport, PruneError>>> {
        self.with_pruning(channel, move |pruning| pruning.on_request(request))
    }

    fn accept_archive(
        &self,
        channel: &ChannelId,
        is_dry_run: bool,
    ) -> Option<BoxFuture<'_, Result<Acceptance, PruneError>>> {
        self.with_pruning(channel, move |pruning| pruning.accept_archive(is_dry_run))
    }

    fn rebuild_archive(&self, channel: &ChannelId) -> Option<BoxFuture<'_, Result<Acceptance, PruneError>>> {
        self.with_pruning(channel, Pruning::rebuild_archive)
    }

    fn block<'a>(
        &'a self,
        channel: &'a ChannelId,
        choice: BlockChoice,
    ) -> BoxFuture<'a, Result<SealedBlock, FetchError>> {
        let found = self.0.get(channel.as_str()).ok_or(FetchError::NoChannel);
        async move {
            let channel = found?;
            let retention = channel.view().map(|view| Arc::clone(view.retention()));
            let read = tokio::task::spawn_blocking(move || fetch(&channel, choice));
            let read = read.await.map_err(failed)?;
            match (read, retention) {
                (Err(pruned @ FetchError::Pruned { block, .. }), Some(retention)) => {
                    retention.serve(block, 1).await.pop().ok_or(pruned)
                }
                (read, _) => read,
            }
        }
        .boxed()
    }
}

/// The state of a channel (`docs/spec/behaviour.md` §4.2).
fn info(channel: &ChainSupport) -> ChannelInfo {
    let role = channel.role();
    let (relation, status) = match (&*role, channel.health()) {
        (_, Health::HalfRemoved(_)) => (Relation::Consenter, Status::Failed),
        (ChannelRole::Follower { follower, .. }, Health::Following { .. }) => {
            following(follower.status().state, channel)
        }
        (ChannelRole::Follower { .. }, _) => (Relation::Follower, Status::Inactive),
        (ChannelRole::Chain { .. }, Health::Running) if channel.ordering().is_ok() => {
            (Relation::Consenter, Status::Active)
        }
        _ => (Relation::Consenter, Status::Inactive),
    };
    ChannelInfo {
        name: channel.id().clone(),
        relation,
        status,
        height: channel.height(),
        consensus: consensus(channel, &role),
        reason: reason(channel, &role),
        retention: channel.view().and_then(|view| view.retention().info()),
    }
}

/// A follower that will become a consenter is shown as one while it is onboarding.
fn following(state: FollowerState, channel: &ChainSupport) -> (Relation, Status) {
    let role = channel.configured_role();
    match state {
        FollowerState::Onboarding if role.is_some_and(ConfiguredRole::orders) => {
            (Relation::Consenter, Status::Onboarding)
        }
        FollowerState::Onboarding => (Relation::Follower, Status::Onboarding),
        FollowerState::Tracking => (Relation::ConfigTracker, Status::Inactive),
        FollowerState::Active => (Relation::Follower, Status::Active),
    }
}

/// Returns this member's view of the cluster, or `None` for consensus types without members.
fn consensus(channel: &ChainSupport, role: &ChannelRole) -> Option<ConsensusInfo> {
    let ChannelRole::Chain {
        chain,
        consensus_type,
        ..
    } = role
    else {
        return None;
    };
    let mut cluster = chain.status().cluster?;
    cluster.trouble = channel.disk_hang().or(cluster.trouble);
    let addresses = addresses(channel, &cluster);
    let own = std::iter::zip(&cluster.members, &addresses).find(|(id, _)| **id == cluster.id);
    let reached_by = own.map_or_else(Vec::new, |(_, address)| channel.reached_by(address));
    // The status of a stopped chain is stale.
    (channel.health() == Health::Running).then(|| ConsensusInfo {
        kind: consensus_type.clone(),
        addresses,
        reached_by,
        cluster,
    })
}

/// Returns the member addresses from the current config; empty until the chain has applied that config.
fn addresses(channel: &ChainSupport, cluster: &ClusterStatus) -> Vec<String> {
    let members = channel.members();
    let members = members.filter(|members| members.len() == cluster.members.len());
    members.iter().flatten().map(Member::address).collect()
}

/// Explains to operators why a channel is not active, or which problem an active channel has.
fn reason(channel: &ChainSupport, role: &ChannelRole) -> Option<String> {
    match (channel.health(), role) {
        (Health::Quarantined(reason) | Health::HalfRemoved(reason), _) => Some(reason),
        (Health::Following { reason }, ChannelRole::Follower { follower, .. }) => {
            let follower_error = || Some(with_key_hint(follower.status().last_error?, channel));
            reason.or_else(follower_error)
        }
        (Health::Running, ChannelRole::Chain { .. }) => {
            let unavailable = channel.ordering().err().map(|error| error.to_string());
            unavailable
                .or_else(|| channel.identity_refusal())
                .or_else(|| damaged(channel))
        }
        _ => None,
    }
}

/// Describes the first unreadable block and the suggested fix.
fn damaged(channel: &ChainSupport) -> Option<String> {
    let damaged_blocks = channel.view()?.damaged_blocks();
    let report = damaged_blocks.report()?;
    let advice = damaged_blocks.advice().map(|advice| format!("{NEXT}{advice}"));
    Some(report + &advice.unwrap_or_default())
}

/// Appends a hint to a follower's error if a key mismatch is the cause.
fn with_key_hint(error: String, channel: &ChainSupport) -> String {
    match channel.key_mismatch_hint() {
        Some(hint) => format!("{error}; {hint}"),
        None => error,
    }
}

/// Builds the join response. A newly started follower is always reported as onboarding.
fn joined(joined: &JoinedChannel) -> ChannelInfo {
    let info = info(&joined.channel);
    if !joined.follows_first {
        return info;
    }
    let relation = if joined.role.orders() {
        Relation::Consenter
    } else {
        Relation::Follower
    };
    ChannelInfo {
        relation,
        status: Status::Onboarding,
        height: Height::EMPTY,
        consensus: None,
        ..info
    }
}

fn fetch(channel: &ChainSupport, choice: BlockChoice) -> Result<SealedBlock, FetchError> {
    // Tools interpret this error to mean that the node is no longer a member (`docs/spec/dropin.md` §3).
    if let ChannelRole::Follower { reason: None, .. } = &*channel.role() {
        return Err(FetchError::Follower);
    }
    let Some(view) = channel.view() else {
        return Err(failed(format!("channel is {}", channel.health())));
    };
    let reader = view.reader();
    let tip = reader.height().tip().unwrap_or(BlockNumber::GENESIS);
    let number = match choice {
        BlockChoice::Newest => tip,
        BlockChoice::Oldest => BlockNumber::GENESIS,
        BlockChoice::Number(number) => number,
        BlockChoice::Config => {
            let tip = reader
                .tip()
                .map_err(failed)?
                .ok_or_else(|| failed("ledger is empty"))?;
            tip.last_config().map_err(failed)?
        }
    };
    match reader.get(number) {
        Ok(block) => block.ok_or(FetchError::NoBlock(number)),
        Err(ReadError::Pruned { block, first }) => Err(FetchError::Pruned { block, first }),
        Err(error) => Err(failed(error)),
    }
}

fn failed(error: impl Into<BoxedError>) -> FetchError {
    FetchError::Failed(cause(error))
}
