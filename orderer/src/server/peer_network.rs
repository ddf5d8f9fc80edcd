//! Gives the channels access to other orderers: messages through `cluster`, blocks through `catchup` and `onboarding`.

use std::sync::Arc;

use configtx::Bundle;
use consensus::{BlockSource, Member, Transport};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use identity::SigningIdentity;
use protos::{ChannelId, ConsenterId};

use crate::cluster::Cluster;
use crate::cluster::catchup::holder::{self, BlockRange};
use crate::cluster::catchup::verifier::Anchor;
use crate::cluster::catchup::{Appender, ChannelSource, Puller};
use crate::cluster::onboarding::FetchError;
use crate::cluster::onboarding::recent::{self, RecentBlocks};
use crate::cluster::onboarding::{self, FollowerEnd, FollowerStatus, Gap, JoinBlock, gap};
use crate::multichannel::cluster_services::{ClusterServices, Follower, FollowerSpec, NoClusterIdentity};

/// A node's access to the other orderers.
pub(super) struct PeerNetwork {
    pub(super) cluster: Arc<Cluster>,
    pub(super) puller: Arc<Puller>,
}

impl ClusterServices for PeerNetwork {
    fn missing_identity(&self) -> Option<NoClusterIdentity> {
        let missing = self.cluster.missing_setting()?;
        Some(NoClusterIdentity { missing })
    }

    fn own_index(&self, members: &[Member]) -> Result<Option<usize>, NoClusterIdentity> {
        if let Some(missing) = self.missing_identity() {
            return Err(missing);
        }
        Ok(self.cluster.own_index(members))
    }

    fn key_mismatch_hint(&self, members: &[Member]) -> Option<String> {
        self.cluster.key_mismatch_hint(members)
    }

    fn has_own_address(&self, members: &[Member]) -> bool {
        self.cluster.at_own_address(members).is_some()
    }

    fn is_published(&self, config: &Bundle, msp_id: &str) -> bool {
        self.cluster.is_published(config, msp_id)
    }

    fn clock_lead(&self, channel: &ChannelId) -> Option<i64> {
        self.cluster.clock_lead(channel)
    }

    fn reached_by(&self, channel: &ChannelId, address: &str) -> Vec<ConsenterId> {
        self.cluster.reached_by(channel, address)
    }

    fn transport(&self, channel: &ChannelId) -> Arc<dyn Transport> {
        self.cluster.transport(channel)
    }

    fn node_transport(
        &self,
        channel: &ChannelId,
        own: ConsenterId,
        identity: Arc<SigningIdentity>,
    ) -> Arc<dyn Transport> {
        self.cluster.node_transport(channel, own, identity)
    }

    fn block_source(&self, appender: Arc<dyn Appender>) -> Arc<dyn BlockSource> {
        Arc::new(ChannelSource::new(Arc::clone(&self.puller), appender))
    }

    fn fetch_gap(&self, gap: Gap) -> BoxFuture<'static, Result<(), FetchError>> {
        gap::fetch(Arc::clone(&self.puller), gap).boxed()
    }

    fn find_holder(&self, wanted: BlockRange) -> BoxFuture<'static, Option<String>> {
        holder::find(Arc::clone(&self.puller), wanted).boxed()
    }

    fn fetch_recent(
        &self,
        join: JoinBlock,
        at: Option<Anchor>,
    ) -> BoxFuture<'static, Result<RecentBlocks, FetchError>> {
        recent::fetch(Arc::clone(&self.puller), join, at).boxed()
    }

    fn puller(&self) -> Option<Arc<Puller>> {
        Some(Arc::clone(&self.puller))
    }

    fn follow(&self, spec: FollowerSpec) -> Arc<dyn Follower> {
        Arc::new(onboarding::Follower::start(onboarding::FollowerSpec {
            puller: Arc::clone(&self.puller),
            appender: spec.appender,
            join: spec.join,
            host: spec.host,
        }))
    }
}

impl Follower for onboarding::Follower {
    fn status(&self) -> FollowerStatus {
        Self::status(self)
    }

    fn halt(&self) -> BoxFuture<'_, ()> {
        self.stop().boxed()
    }

    fn ended(&self) -> BoxFuture<'static, FollowerEnd> {
        Self::ended(self)
    }
}
