//! Consenter and follower roles in BFT channels.

use consensus::bft::BftValidator;
use consensus::{ConsenterType, Ended};
use identity::SigningIdentity;

use super::roles::UNKNOWN_HOST;
use super::*;
use crate::multichannel::fakes::Fakes;
use crate::testing::{bft_block, bft_consenter};

const CHANNEL: &str = "bft-four";

/// Opens the manager for a node with the given identity.
fn node_of(identity: SigningIdentity, fakes: &Fakes, folder: &Path) -> Arc<Manager> {
    let bft = ConsenterType {
        membership: Arc::new(BftValidator),
        validator: Arc::new(BftValidator),
        consenter: Some(Arc::clone(&fakes.consenter) as _),
    };
    let node = NodeContext {
        identity: Arc::new(identity),
        consenters: Arc::new(consensus::consenters(None).with("BFT", bft)),
        ..fakes.node(folder)
    };
    Arc::new(Manager::open(&LedgerOptions::at(folder), node).unwrap())
}

#[tokio::test]
async fn consenter_recognised_by_enrolment_key_orders_immediately() {
    let (folder, fakes) = (tempfile::tempdir().unwrap(), Fakes::on(UNKNOWN_HOST));
    let manager = node_of(bft_consenter(4), &fakes, folder.path());
    let joined = manager.join(bft_block(1, 0)).await.unwrap();
    assert!(!joined.follows_first);
    assert_eq!(joined.channel.health(), Health::Running);
    assert_eq!(fakes.consenter.chains.lock().len(), 1);
}

#[tokio::test]
async fn follower_keeps_all_block_signatures() {
    let (folder, fakes) = (tempfile::tempdir().unwrap(), Fakes::on(UNKNOWN_HOST));
    let manager = node_of(bft_consenter(5), &fakes, folder.path());
    let joined = manager.join(bft_block(1, 0)).await.unwrap();
    testing::until(|| joined.channel.health() == Health::Following { reason: None }).await;
    for number in 1..4 {
        fakes.follower().take(&bft_block(2, number)).await;
    }
    let reader = joined.channel.view().unwrap().reader();
    for number in 1..4 {
        let kept = reader
            .get(BlockNumber(number))
            .unwrap()
            .unwrap()
            .decode()
            .unwrap();
        assert_eq!(kept, bft_block(2, u32::try_from(number).unwrap()));
    }
    let newest = manager.get(CHANNEL).unwrap().view().unwrap().rules();
    assert_eq!(newest.bundle().sequence(), ConfigSeq(1));
}

#[tokio::test]
async fn node_with_lost_raft_log_keeps_id_in_bft() {
    let (folder, fakes) = (tempfile::tempdir().unwrap(), Fakes::on(UNKNOWN_HOST));
    let manager = node_of(bft_consenter(1), &fakes, folder.path());
    let joined = manager.join(bft_block(1, 0)).await.unwrap();
    let reason = "its log is lost".to_owned();
    fakes.chain().end(Ended::LostLog {
        reason: reason.clone(),
    });
    let following = Health::Following { reason: Some(reason) };
    testing::until(|| joined.channel.health() == following).await;
    for number in 1..3 {
        fakes.follower().take(&bft_block(2, number)).await;
    }
    testing::until(|| joined.channel.health() == Health::Running).await;
}

#[tokio::test]
async fn channel_with_ed25519_consenters_cannot_be_joined() {
    let (folder, fakes) = (tempfile::tempdir().unwrap(), Fakes::on(UNKNOWN_HOST));
    let manager = node_of(bft_consenter(1), &fakes, folder.path());
    let genesis = std::fs::read(testing::vectors().join("blocks/bft-four.block")).unwrap();
    let refused = manager.join(Block::decode(&*genesis).unwrap()).await.unwrap_err();
    assert!(
        refused.to_string().contains("ordain crypto --key p256"),
        "{refused}"
    );
    assert!(manager.channels().is_empty());
}
