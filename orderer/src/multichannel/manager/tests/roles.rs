//! Joining with genesis or later blocks, and switching between consenter and follower.

use consensus::{Ended, HandleChainError};
use node_api::participation::{Relation, Status as Shown};
use protos::{ConsenterId, SealedBlock};

use super::*;
use crate::api::admin::{BlockChoice, ChannelInfo, FetchError, Participation, Registrar as _};
use crate::api::deliver::source::Channels as _;
use crate::cluster::onboarding::FollowerEnd;
use crate::multichannel::error::RemoveError;
use crate::multichannel::fakes::{CHANNEL, Fakes, block};
use crate::multichannel::saved::OnRemoval;

/// Two hosts: one is listed in every config of the test vectors' channel, and the other in none.
pub(super) const MEMBER: &str = "o1.ord.vec.test";
pub(super) const UNKNOWN_HOST: &str = "nowhere.test";

struct Node {
    fakes: Fakes,
    manager: Arc<Manager>,
    folder: tempfile::TempDir,
}

impl Node {
    fn on(host: &'static str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let fakes = Fakes::on(host);
        let manager = open_with(folder.path(), &fakes);
        Self {
            fakes,
            manager,
            folder,
        }
    }

    fn rest(&self) -> Participation {
        Participation(Arc::clone(&self.manager))
    }

    async fn join(&self, number: u64) -> ChannelInfo {
        self.rest().join(block(number)).await.unwrap()
    }

    fn info(&self) -> ChannelInfo {
        self.rest().channel(&name()).unwrap()
    }

    fn shown(&self) -> (Relation, Shown, u64) {
        shown(&self.info())
    }

    fn health(&self) -> Health {
        self.manager.get(CHANNEL).unwrap().health()
    }

    async fn until(&self, health: Health) {
        testing::until(|| self.health() == health).await;
    }

    fn chains(&self) -> usize {
        self.fakes.consenter.chains.lock().len()
    }

    fn has_join_file(&self) -> bool {
        self.folder
            .path()
            .join("pendingops/join/raft-three.join")
            .exists()
    }

    async fn takes(&self, numbers: std::ops::RangeInclusive<u64>) {
        for number in numbers {
            self.fakes.follower().take(&block(number)).await;
        }
    }

    async fn restart(self) -> Self {
        let Self {
            fakes,
            manager,
            folder,
        } = self;
        close(manager).await;
        let manager = open_with(folder.path(), &fakes);
        Self {
            fakes,
            manager,
            folder,
        }
    }
}

pub(super) fn open_with(folder: &Path, fakes: &Fakes) -> Arc<Manager> {
    let opened = Manager::open(&LedgerOptions::at(folder), fakes.node(folder));
    Arc::new(opened.unwrap())
}

pub(super) fn name() -> ChannelId {
    ChannelId::parse(CHANNEL).unwrap()
}

fn shown(info: &ChannelInfo) -> (Relation, Shown, u64) {
    (info.relation.clone(), info.status.clone(), info.height.0)
}

const FOLLOWING: Health = Health::Following { reason: None };

#[tokio::test]
async fn member_joining_with_genesis_orders_immediately() {
    let node = Node::on(MEMBER);
    let info = node.join(0).await;
    assert_eq!(shown(&info), (Relation::Consenter, Shown::Active, 1));
    let consensus = node.info().consensus.unwrap();
    assert_eq!((consensus.kind.as_str(), consensus.cluster.term), ("etcdraft", 4));
    assert!(!node.has_join_file());
    assert!(node.fakes.chain().metadata.0.is_empty());
}

#[tokio::test]
async fn non_member_joining_with_genesis_follows_and_keeps_join_file() {
    let node = Node::on(UNKNOWN_HOST);
    let info = node.join(0).await;
    assert_eq!(shown(&info), (Relation::Follower, Shown::Onboarding, 0));
    assert_eq!(node.shown(), (Relation::Follower, Shown::Active, 1));
    assert!(node.has_join_file());
    let node = node.restart().await;
    assert_eq!(node.shown(), (Relation::Follower, Shown::Active, 1));
    node.takes(1..=2).await;
    assert_eq!(node.info().height, Height(3));
}

#[tokio::test]
async fn member_joining_with_later_block_catches_up_then_orders() {
    let node = Node::on(MEMBER);
    let info = node.join(3).await;
    assert_eq!(shown(&info), (Relation::Consenter, Shown::Onboarding, 0));
    node.takes(0..=1).await;
    // Block 0 lists this node as well, but the blocks up to the join block come first.
    assert_eq!(node.shown(), (Relation::Consenter, Shown::Onboarding, 2));
    let node = node.restart().await;
    assert_eq!(node.shown(), (Relation::Consenter, Shown::Onboarding, 2));
    assert!(node.has_join_file());
    node.takes(2..=3).await;
    node.until(Health::Running).await;
    assert_eq!(node.shown(), (Relation::Consenter, Shown::Active, 4));
    testing::until(|| !node.has_join_file()).await;
    let metadata = &node.fakes.chain().metadata.0[..];
    assert_eq!(metadata, b"\x0a\x09\x0a\x03\x01\x02\x03\x10\x04\x18\x07");
}

#[tokio::test]
async fn followers_serve_neither_clients_nor_blocks() {
    let node = Node::on(UNKNOWN_HOST);
    node.join(0).await;
    let refusal = order(&node.manager, CHANNEL, "a").await.unwrap_err();
    let refusal = (refusal.status, refusal.info);
    assert_eq!(refusal, (Status::BadRequest, "channel does not exist".to_owned()));
    let Err(status) = node.manager.find(CHANNEL) else {
        panic!("it is followed only");
    };
    assert_eq!(status, Status::NotFound);
    let fetched = node.rest().block(&name(), BlockChoice::Newest).await;
    assert!(matches!(fetched.err(), Some(FetchError::Follower)));
}

#[tokio::test]
async fn removed_member_becomes_follower_and_can_return() {
    let node = Node::on(MEMBER);
    node.join(0).await;
    *node.fakes.cluster.host.lock() = UNKNOWN_HOST;
    node.fakes.chain().end(Ended::NotMember);
    node.until(FOLLOWING).await;
    assert_eq!(*node.fakes.consenter.followed.lock(), [name()]);
    assert_eq!(node.shown(), (Relation::Follower, Shown::Active, 1));
    *node.fakes.cluster.host.lock() = MEMBER;
    node.takes(1..=3).await;
    node.until(Health::Running).await;
    assert_eq!(node.info().height, Height(4));
    assert_eq!(node.chains(), 2);
}

#[tokio::test]
async fn node_addressed_by_other_id_waits_for_new_config() {
    let node = Node::on(MEMBER);
    node.join(0).await;
    // Both the config and the chain give this node id 1.
    node.fakes.chain().end(Ended::NotMember);
    node.until(FOLLOWING).await;
    // Block 3 still lists the node with id 1.
    node.takes(1..=4).await;
    assert_eq!(node.health(), FOLLOWING);
    assert_eq!(node.chains(), 1);
}

#[tokio::test]
async fn relisted_node_participates_under_its_old_id() {
    let node = Node::on(MEMBER);
    node.join(0).await;
    node.fakes.chain().end(Ended::NotMember);
    node.until(FOLLOWING).await;
    *node.fakes.cluster.host.lock() = UNKNOWN_HOST;
    node.takes(1..=3).await;
    assert_eq!(node.health(), FOLLOWING);
    *node.fakes.cluster.host.lock() = MEMBER;
    let listed_again = SealedBlock::seal(&block(3)).unwrap();
    node.fakes.follower().notify_config(&listed_again);
    node.until(Health::Running).await;
}

#[tokio::test]
async fn chain_restarts_if_config_already_changed_its_id() {
    let node = Node::on(MEMBER);
    node.join(0).await;
    let first = node.fakes.chain();
    *first.id.lock() = ConsenterId(9);
    first.end(Ended::NotMember);
    testing::until(|| node.chains() == 2).await;
    node.until(Health::Running).await;
}

#[tokio::test]
async fn node_with_lost_log_reports_follower_and_serves_blocks() {
    let node = Node::on(MEMBER);
    node.join(0).await;
    let lost = || "its log is lost; remove and add it".to_owned();
    node.fakes.chain().end(Ended::LostLog { reason: lost() });
    node.until(Health::Following { reason: Some(lost()) }).await;
    assert_eq!(node.info().reason, Some(lost()));
    assert_eq!(node.shown(), (Relation::Follower, Shown::Active, 1));
    let refusal = order(&node.manager, CHANNEL, "a").await.unwrap_err();
    assert_eq!(refusal.status, Status::ServiceUnavailable);
    assert!(refusal.info.contains(&lost()), "{}", refusal.info);
    assert!(*node.manager.find(CHANNEL).ok().unwrap().errored().borrow());
    let fetched = node.rest().block(&name(), BlockChoice::Newest).await;
    assert!(fetched.is_ok());
    let refused = HandleChainError::LostLog { reason: lost() };
    node.fakes.consenter.refuses.lock().push_back(refused);
    let node = node.restart().await;
    assert_eq!(node.info().reason, Some(lost()));
}

#[tokio::test]
async fn role_failure_quarantines_the_channel() {
    let node = Node::on(UNKNOWN_HOST);
    node.join(0).await;
    node.fakes
        .follower()
        .end(FollowerEnd::Panicked("boom".to_owned()));
    testing::until(|| matches!(node.health(), Health::Quarantined(_))).await;
    assert_eq!(node.info().status, Shown::Inactive);
    assert_eq!(node.info().reason.as_deref(), Some("follower panicked: boom"));
}

#[tokio::test]
async fn node_without_cluster_identity_cannot_join_raft_channel() {
    let folder = tempfile::tempdir().unwrap();
    let fakes = Fakes::on(MEMBER);
    let context = NodeContext {
        cluster: testing::node().cluster,
        ..fakes.node(folder.path())
    };
    let manager = Arc::new(Manager::open(&LedgerOptions::at(folder.path()), context).unwrap());
    let error = manager.join(block(0)).await.unwrap_err().to_string();
    let expected = "cannot join: this node cannot participate in a multi-orderer channel: ";
    assert!(error.starts_with(expected), "{error}");
    assert!(manager.channels().is_empty());
}

#[tokio::test]
async fn a_removed_channel_is_joined_again_in_the_same_process() {
    let node = Node::on(MEMBER);
    for _ in 0..2 {
        node.join(0).await;
        node.manager.remove(name(), OnRemoval::Keep).await.unwrap();
        assert!(node.manager.channels().is_empty());
    }
    assert_eq!(*node.fakes.consenter.removed.lock(), [name(), name()]);
    let missing = node.manager.remove(name(), OnRemoval::Keep).await.unwrap_err();
    assert!(matches!(missing, RemoveError::NoChannel), "{missing}");
}

#[tokio::test]
async fn failed_removal_is_reported_and_resumes_on_retry() {
    let node = Node::on(MEMBER);
    node.join(0).await;
    *node.fakes.consenter.cannot_remove.lock() = Some("its log is stuck".to_owned());
    let error = node
        .manager
        .remove(name(), OnRemoval::Keep)
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("its log is stuck"), "{error}");
    assert_eq!(node.shown(), (Relation::Consenter, Shown::Failed, 0));
    let joined = node.rest().join(block(0)).await;
    assert!(matches!(joined, Err(JoinError::RemovalFailed)));
    *node.fakes.consenter.cannot_remove.lock() = None;
    node.manager.remove(name(), OnRemoval::Keep).await.unwrap();
    node.join(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn role_that_fails_during_a_shortage_starts_later() {
    let node = Node::on(MEMBER);
    let (consenter, reason) = (&node.fakes.consenter, "no space".to_owned());
    *consenter.shortages.lock() = Some(Arc::clone(&node.manager.node().metrics.log_shortages));
    *consenter.refuses.lock() = vec![HandleChainError::Unusable { reason }; 2].into();
    node.join(0).await;
    node.until(Health::Running).await;
    assert_eq!(node.chains(), 1);
}
