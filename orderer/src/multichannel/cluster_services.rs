//! The interface between this node's channels and other orderers, implemented by `cluster`, `catchup` and `onboarding`.

use std::sync::Arc;

use configtx::Bundle;
use consensus::block_source::NoSource;
use consensus::transport::NoopTransport;
use consensus::{BlockSource, Member, Transport};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use identity::SigningIdentity;
use protos::{ChannelId, ConsenterId};

use crate::cluster::catchup::holder::BlockRange;
use crate::cluster::catchup::verifier::Anchor;
use crate::cluster::catchup::{Appender, Puller};
use crate::cluster::onboarding::recent::RecentBlocks;
use crate::cluster::onboarding::{
    FetchError, FollowerEnd, FollowerState, FollowerStatus, Gap, Host, JoinBlock,
};

/// Connects channels to the other orderers.
pub trait ClusterServices: Send + Sync {
    /// Returns the reason this node cannot participate in channels with several consenters, if any.
    fn missing_identity(&self) -> Option<NoClusterIdentity> {
        None
    }

    /// Returns the index in `members` of this node, which is the member whose server certificate has the same public
    /// key as this node's cluster listener (`docs/spec/rules.md` §12).
    fn own_index(&self, members: &[Member]) -> Result<Option<usize>, NoClusterIdentity>;

    /// Returns advice for the case where no member matches this node, but one has its address with a different key.
    fn key_mismatch_hint(&self, _members: &[Member]) -> Option<String> {
        None
    }

    /// Returns whether one of `members` has this node's address, regardless of its keys.
    fn has_own_address(&self, _members: &[Member]) -> bool {
        false
    }

    /// Returns whether `config` directs peers and clients to this node, which belongs to `msp_id`.
    fn is_published(&self, _config: &Bundle, _msp_id: &str) -> bool {
        false
    }

    /// Returns the consenters of `channel` that are connected to this node at `address`.
    fn reached_by(&self, _channel: &ChannelId, _address: &str) -> Vec<ConsenterId> {
        Vec::new()
    }

    /// Returns the milliseconds by which this node's clock is ahead of most other consenters of `channel`, if known.
    fn clock_lead(&self, _channel: &ChannelId) -> Option<i64> {
        None
    }

    /// Returns the transport to the other consenters of `channel`.
    fn transport(&self, channel: &ChannelId) -> Arc<dyn Transport>;

    /// Returns the transport for a BFT channel in which this node is consenter `own`. The node authenticates to its
    /// peers by signing with `identity`.
    fn node_transport(
        &self,
        _channel: &ChannelId,
        _own: ConsenterId,
        _identity: Arc<SigningIdentity>,
    ) -> Arc<dyn Transport> {
        Arc::new(NoopTransport)
    }

    /// Returns a block source for the channel that `appender` writes to.
    fn block_source(&self, appender: Arc<dyn Appender>) -> Arc<dyn BlockSource>;

    /// Fetches blocks that this node has lost. Must be called within a `tokio` runtime.
    fn fetch_gap(&self, _gap: Gap) -> BoxFuture<'static, Result<(), FetchError>> {
        async { Err(FetchError::NoOthers) }.boxed()
    }

    /// Returns the address of another orderer that serves the given blocks.
    fn find_holder(&self, _wanted: BlockRange) -> BoxFuture<'static, Option<String>> {
        async { None }.boxed()
    }

    /// Fetches and verifies the blocks needed to start a ledger at `at`, or at the latest block by default.
    fn fetch_recent(
        &self,
        _join: JoinBlock,
        _at: Option<Anchor>,
    ) -> BoxFuture<'static, Result<RecentBlocks, FetchError>> {
        async { Err(FetchError::NoOthers) }.boxed()
    }

    /// Returns the connections for reading blocks from other orderers.
    fn puller(&self) -> Option<Arc<Puller>> {
        None
    }

    /// Starts a follower. Must be called within a `tokio` runtime, which then runs it.
    fn follow(&self, spec: FollowerSpec) -> Arc<dyn Follower>;
}

/// The parameters for starting a follower.
pub struct FollowerSpec {
    pub appender: Arc<dyn Appender>,
    /// Decides after each config whether to continue.
    pub host: Arc<dyn Host>,
    /// The join block, or `None` once it is in the ledger.
    pub join: Option<JoinBlock>,
}

/// Fetches blocks from other orderers while this node is not a consenter of the channel.
pub trait Follower: Send + Sync {
    /// Returns the progress, and any error that prevents fetching blocks.
    fn status(&self) -> FollowerStatus;

    /// Stops the follower. Completes when no more blocks will be appended.
    fn halt(&self) -> BoxFuture<'_, ()>;

    /// Completes when the follower has stopped.
    fn ended(&self) -> BoxFuture<'static, FollowerEnd>;
}

/// The error returned when this node has no identity that other orderers could recognise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node cannot participate in a multi-orderer channel: {missing}")]
pub struct NoClusterIdentity {
    /// The missing setting or certificate.
    pub missing: &'static str,
}

/// A node without connections to other orderers.
#[derive(Clone, Copy, Debug)]
pub struct Standalone(NoClusterIdentity);

impl Default for Standalone {
    fn default() -> Self {
        let missing = "no connection to other orderers is configured";
        Self(NoClusterIdentity { missing })
    }
}

impl ClusterServices for Standalone {
    fn missing_identity(&self) -> Option<NoClusterIdentity> {
        Some(self.0)
    }

    fn own_index(&self, _members: &[Member]) -> Result<Option<usize>, NoClusterIdentity> {
        Err(self.0)
    }

    fn transport(&self, _channel: &ChannelId) -> Arc<dyn Transport> {
        Arc::new(NoopTransport)
    }

    fn block_source(&self, _appender: Arc<dyn Appender>) -> Arc<dyn BlockSource> {
        Arc::new(NoSource)
    }

    fn follow(&self, _spec: FollowerSpec) -> Arc<dyn Follower> {
        Arc::new(IdleFollower(self.0))
    }
}

/// A follower without sources.
struct IdleFollower(NoClusterIdentity);

impl Follower for IdleFollower {
    fn status(&self) -> FollowerStatus {
        FollowerStatus {
            state: FollowerState::Onboarding,
            height: protos::Height::EMPTY,
            known: protos::Height::EMPTY,
            last_error: Some(self.0.to_string()),
        }
    }

    fn halt(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    fn ended(&self) -> BoxFuture<'static, FollowerEnd> {
        Box::pin(std::future::ready(FollowerEnd::Stopped))
    }
}
