//! What the channels of this node need of the other orderers: the seam to `cluster`, `catchup` and `onboarding`.

use std::sync::Arc;

use configtx::identity::SigningIdentity;
use consensus::block_source::NoSource;
use consensus::transport::NoopTransport;
use consensus::{BlockSource, Member, Transport};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use protos::{ChannelId, ConsenterId};

use crate::cluster::catchup::Appender;
use crate::cluster::catchup::holder::BlockRange;
use crate::cluster::catchup::verifier::Anchor;
use crate::cluster::onboarding::recent::RecentBlocks;
use crate::cluster::onboarding::{
    FetchError, FollowerEnd, FollowerState, FollowerStatus, Gap, Host, JoinBlock,
};

/// Connects channels to the other orderers.
pub trait ClusterServices: Send + Sync {
    /// Why this node can take part in no channel with several consenters.
    fn lack(&self) -> Option<NoClusterIdentity> {
        None
    }

    /// The index of this node in `members`: the one whose server certificate has the public key of this node's cluster
    /// listener (`docs/spec/rules.md` §12).
    fn own_place(&self, members: &[Member]) -> Result<Option<usize>, NoClusterIdentity>;

    /// What to do where none of `members` is this node, but one has its address and another key.
    fn key_mismatch_hint(&self, _members: &[Member]) -> Option<String> {
        None
    }

    /// Sends messages to the other consenters of `channel`.
    fn transport(&self, channel: &ChannelId) -> Arc<dyn Transport>;

    /// The same for a BFT channel, of which this node is consenter `own`. Peers know it by signatures of `identity`.
    fn node_transport(
        &self,
        _channel: &ChannelId,
        _own: ConsenterId,
        _identity: Arc<SigningIdentity>,
    ) -> Arc<dyn Transport> {
        Arc::new(NoopTransport)
    }

    /// Fetches blocks for the channel of `appender`.
    fn block_source(&self, appender: Arc<dyn Appender>) -> Arc<dyn BlockSource>;

    /// Fetches blocks that this node has lost. Must be called within a `tokio` runtime.
    fn fetch_gap(&self, _gap: Gap) -> BoxFuture<'static, Result<(), FetchError>> {
        async { Err(FetchError::NoOthers) }.boxed()
    }

    /// The address of another orderer that serves these blocks.
    fn find_holder(&self, _wanted: BlockRange) -> BoxFuture<'static, Option<String>> {
        async { None }.boxed()
    }

    /// Fetches and proves what a ledger needs to begin at `at`, or else at the newest block.
    fn fetch_recent(
        &self,
        _join: JoinBlock,
        _at: Option<Anchor>,
    ) -> BoxFuture<'static, Result<RecentBlocks, FetchError>> {
        async { Err(FetchError::NoOthers) }.boxed()
    }

    /// Starts a follower. Must be called within a `tokio` runtime, which then runs it.
    fn follow(&self, spec: FollowerSpec) -> Arc<dyn Follower>;
}

/// What a follower works with.
pub struct FollowerSpec {
    pub appender: Arc<dyn Appender>,
    /// Asked after each config whether to go on.
    pub host: Arc<dyn Host>,
    /// The block that the channel was joined with, until the ledger has it.
    pub join: Option<JoinBlock>,
}

/// Takes blocks from other orderers while this node is no consenter of the channel.
pub trait Follower: Send + Sync {
    /// Progress, and what keeps it from getting blocks.
    fn status(&self) -> FollowerStatus;

    /// Stops it; ready when it appends nothing more.
    fn halt(&self) -> BoxFuture<'_, ()>;

    /// Ready when it has ended.
    fn ended(&self) -> BoxFuture<'static, FollowerEnd>;
}

/// Other orderers could not recognise this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node cannot take part in a channel of several orderers: {lack}")]
pub struct NoClusterIdentity {
    /// The missing setting or certificate.
    pub lack: &'static str,
}

/// A node without connections to other orderers.
#[derive(Clone, Copy, Debug)]
pub struct Standalone(NoClusterIdentity);

impl Default for Standalone {
    fn default() -> Self {
        let lack = "it was given no way to other orderers";
        Self(NoClusterIdentity { lack })
    }
}

impl ClusterServices for Standalone {
    fn lack(&self) -> Option<NoClusterIdentity> {
        Some(self.0)
    }

    fn own_place(&self, _members: &[Member]) -> Result<Option<usize>, NoClusterIdentity> {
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
            trouble: Some(self.0.to_string()),
        }
    }

    fn halt(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    fn ended(&self) -> BoxFuture<'static, FollowerEnd> {
        Box::pin(std::future::ready(FollowerEnd::Stopped))
    }
}
