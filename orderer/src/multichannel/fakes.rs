//! Fake Raft consenter and cluster services, controlled by the test.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use configtx::{Bundle, validator};
use consensus::block_source::NoSource;
use consensus::raft::RaftValidator;
use consensus::transport::NoopTransport;
use consensus::{
    BlockSource, Chain, ChainFailure, ChainStatus, ClusterMessage, ClusterStatus, Consenter,
    ConsenterMetadata, ConsenterSupport, ConsenterType, Ended, EnqueueError, HandleChainError, Member, Phase,
    ReceiveError, Submission, Tickets, Transport,
};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message as _;
use protos::wire::common::Block;
use protos::{ChannelId, ConsenterId, Height, SealedBlock, block};
use tokio::sync::watch;

use super::cluster_services::{ClusterServices, Follower, FollowerSpec, NoClusterIdentity};
use super::node_context::NodeContext;
use super::refused::Reports;
use crate::cluster::catchup::Appender;
use crate::cluster::onboarding::{FollowDecision, FollowerEnd, FollowerState, FollowerStatus};
use crate::testing;

/// The channel that the Raft blocks in the test vectors belong to.
pub(super) const CHANNEL: &str = "raft-three";

/// Returns a block of the channel as ordered by Fabric. Blocks 0 and 3 are config blocks.
pub(super) fn block(number: u64) -> Block {
    let file = testing::vectors().join(format!("chain/raft-three/o1-00{number}.block"));
    Block::decode(Bytes::from(std::fs::read(file).unwrap())).unwrap()
}

/// A node whose raft chains and followers are the fakes.
#[derive(Clone)]
pub(super) struct Fakes {
    pub(super) consenter: Arc<FakeConsenter>,
    pub(super) cluster: Arc<FakeCluster>,
}

impl Fakes {
    /// Creates fakes in which this node is the consenter on `host`.
    pub(super) fn on(host: &'static str) -> Self {
        Self {
            consenter: Arc::default(),
            cluster: Arc::new(FakeCluster {
                host: Mutex::new(host),
                followers: Mutex::default(),
            }),
        }
    }

    pub(super) fn node(&self, folder: &Path) -> NodeContext {
        let raft = ConsenterType {
            membership: Arc::new(RaftValidator),
            validator: Arc::new(RaftValidator),
            consenter: Some(Arc::clone(&self.consenter) as _),
        };
        let consenters = consensus::consenters(None).with("etcdraft", raft);
        NodeContext {
            cluster: Arc::clone(&self.cluster) as _,
            ..NodeContext::standalone(Arc::new(testing::orderer()), Reports::below(folder), consenters)
        }
    }

    /// The newest chain.
    pub(super) fn chain(&self) -> Arc<FakeChain> {
        Arc::clone(self.consenter.chains.lock().last().unwrap())
    }

    /// The newest follower.
    pub(super) fn follower(&self) -> Arc<FakeFollower> {
        Arc::clone(self.cluster.followers.lock().last().unwrap())
    }
}

#[derive(Default)]
pub(super) struct FakeConsenter {
    pub(super) chains: Mutex<Vec<Arc<FakeChain>>>,
    /// Errors to return when the next chains are created.
    pub(super) refuses: Mutex<VecDeque<HandleChainError>>,
    /// If set, counts each of these errors as a shortage.
    pub(super) shortages: Mutex<Option<Arc<AtomicU64>>>,
    pub(super) removed: Mutex<Vec<ChannelId>>,
    /// Channels that have switched to following.
    pub(super) followed: Mutex<Vec<ChannelId>>,
    pub(super) cannot_remove: Mutex<Option<String>>,
}

impl Consenter for FakeConsenter {
    fn handle_chain(
        &self,
        support: Arc<dyn ConsenterSupport>,
        metadata: ConsenterMetadata,
    ) -> Result<Arc<dyn Chain>, HandleChainError> {
        if let Some(error) = self.refuses.lock().pop_front() {
            if let Some(count) = &*self.shortages.lock() {
                count.fetch_add(1, Ordering::Relaxed);
            }
            return Err(error);
        }
        let chain = Arc::new(FakeChain {
            id: Mutex::new(ConsenterId(1)),
            support: Mutex::new(Some(support)),
            metadata,
            ended: watch::Sender::new(None),
        });
        self.chains.lock().push(Arc::clone(&chain));
        Ok(chain)
    }

    fn before_following(&self, channel: &ChannelId) -> Result<(), String> {
        self.followed.lock().push(channel.clone());
        Ok(())
    }

    fn remove_channel(&self, channel: &ChannelId) -> Result<(), String> {
        if let Some(reason) = self.cannot_remove.lock().clone() {
            return Err(reason);
        }
        self.removed.lock().push(channel.clone());
        Ok(())
    }
}

pub(super) struct FakeChain {
    pub(super) id: Mutex<ConsenterId>,
    support: Mutex<Option<Arc<dyn ConsenterSupport>>>,
    pub(super) metadata: ConsenterMetadata,
    ended: watch::Sender<Option<Result<Ended, ChainFailure>>>,
}

impl FakeChain {
    pub(super) fn end(&self, how: Ended) {
        *self.support.lock() = None;
        self.ended.send_if_modified(|ended| {
            let first = ended.is_none();
            ended.get_or_insert(Ok(how));
            first
        });
    }
}

impl Chain for FakeChain {
    fn enqueue_all(&self, _: Vec<Submission>) -> BoxFuture<'_, Result<Tickets, EnqueueError>> {
        let reason = "it is a fake".to_owned();
        async { Err(EnqueueError::NoLeader { reason }) }.boxed()
    }

    fn errored(&self) -> watch::Receiver<bool> {
        watch::channel(false).1
    }

    fn receive(&self, _: ConsenterId, _: ClusterMessage) -> Result<(), ReceiveError> {
        Err(ReceiveError::Full)
    }

    fn status(&self) -> ChainStatus {
        let id = *self.id.lock();
        ChainStatus {
            phase: Phase::Running,
            dropped: 0,
            cluster: Some(ClusterStatus {
                id,
                members: vec![id],
                quorum: 1,
                term: 4,
                leader: None,
                active: Vec::new(),
                is_led_by_fabric: false,
                lacks_holder: false,
                incompatible: Vec::new(),
                answering: None,
                trouble: Some("nobody leads".to_owned()),
            }),
        }
    }

    fn start(&self) {}

    fn halt(&self) -> BoxFuture<'_, ()> {
        self.end(Ended::Halted);
        async {}.boxed()
    }

    fn ended(&self) -> BoxFuture<'static, Result<Ended, ChainFailure>> {
        let mut ended = self.ended.subscribe();
        async move {
            let how = ended.wait_for(Option::is_some).await;
            how.ok().and_then(|how| how.clone()).unwrap_or(Ok(Ended::Halted))
        }
        .boxed()
    }
}

pub(super) struct FakeCluster {
    /// This node's host in the channel's config.
    pub(super) host: Mutex<&'static str>,
    followers: Mutex<Vec<Arc<FakeFollower>>>,
}

impl ClusterServices for FakeCluster {
    fn own_index(&self, members: &[Member]) -> Result<Option<usize>, NoClusterIdentity> {
        let host = *self.host.lock();
        Ok(members.iter().position(|member| member.host == host))
    }

    fn transport(&self, _: &ChannelId) -> Arc<dyn Transport> {
        Arc::new(NoopTransport)
    }

    fn block_source(&self, _: Arc<dyn Appender>) -> Arc<dyn BlockSource> {
        Arc::new(NoSource)
    }

    fn follow(&self, spec: FollowerSpec) -> Arc<dyn Follower> {
        let follower = Arc::new(FakeFollower {
            spec: Mutex::new(Some(spec)),
            ended: watch::Sender::new(None),
        });
        self.followers.lock().push(Arc::clone(&follower));
        follower
    }
}

pub(super) struct FakeFollower {
    spec: Mutex<Option<FollowerSpec>>,
    ended: watch::Sender<Option<FollowerEnd>>,
}

impl FakeFollower {
    /// Appends the next block as if fetched from another orderer, and consults the host as onboarding does.
    pub(super) async fn take(&self, block: &Block) {
        let sealed = SealedBlock::seal(block).unwrap();
        let (appended, join) = {
            let spec = self.spec.lock();
            let spec = spec.as_ref().unwrap();
            let config = block::is_config_block(block).then(|| match spec.appender.bundle() {
                None => Arc::new(Bundle::from_block(block).unwrap()),
                Some(before) => Arc::new(validator::validate(&before, block).unwrap()),
            });
            let join = spec.join.as_ref().map(|join| join.number().0);
            (spec.appender.append(sealed.clone(), config), join)
        };
        appended.await.unwrap();
        if block::is_config_block(block) && join.is_none_or(|join| join <= sealed.number().0) {
            self.notify_config(&sealed);
        }
    }

    /// Notifies the host that a block's config has become active.
    pub(super) fn notify_config(&self, sealed: &SealedBlock) {
        let continues = {
            let spec = self.spec.lock();
            let spec = spec.as_ref().unwrap();
            spec.host
                .config_applied(sealed.number(), &spec.appender.bundle().unwrap())
        };
        if continues == FollowDecision::Stop {
            self.end(FollowerEnd::Consenter);
        }
    }

    pub(super) fn end(&self, how: FollowerEnd) {
        *self.spec.lock() = None;
        self.ended.send_if_modified(|ended| {
            let first = ended.is_none();
            ended.get_or_insert(how);
            first
        });
    }
}

impl Follower for FakeFollower {
    fn status(&self) -> FollowerStatus {
        let spec = self.spec.lock();
        let height = spec
            .as_ref()
            .map_or(Height::EMPTY, |spec| spec.appender.tip().height);
        let join = spec.as_ref().and_then(|spec| spec.join.as_ref());
        let is_onboarding = join.is_some_and(|join| height.0 <= join.number().0);
        FollowerStatus {
            state: if is_onboarding {
                FollowerState::Onboarding
            } else {
                FollowerState::Active
            },
            height,
            known: Height::EMPTY,
            last_error: None,
        }
    }

    fn halt(&self) -> BoxFuture<'_, ()> {
        self.end(FollowerEnd::Stopped);
        async {}.boxed()
    }

    fn ended(&self) -> BoxFuture<'static, FollowerEnd> {
        let mut ended = self.ended.subscribe();
        async move {
            let how = ended.wait_for(Option::is_some).await;
            how.ok()
                .and_then(|how| how.clone())
                .unwrap_or(FollowerEnd::Stopped)
        }
        .boxed()
    }
}
