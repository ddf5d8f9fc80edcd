use client::config_update::UpdateEnvelope;
use configtx::genesis::application_group;
use configtx::system::request;
use protos::wire::common::HeaderType;
use protos::wire::orderer::ChannelRestrictions;

use super::*;
use crate::multichannel::manager::system::SystemChannel;

fn bootstrap(folder: &Path, block: &Block) -> Result<Arc<Manager>, OpenError> {
    let file = folder.join("bootstrap.block");
    std::fs::write(&file, block.encode_to_vec()).unwrap();
    let node = NodeContext {
        system: Arc::new(SystemChannel::new(Some(file))),
        ..testing::node()
    };
    Manager::open(&LedgerOptions::at(folder), node).map(Arc::new)
}

/// The returned node orders requests, but does not create their channels yet.
fn new_node() -> (tempfile::TempDir, Arc<Manager>) {
    let folder = tempfile::tempdir().unwrap();
    let manager = bootstrap(folder.path(), &Genesis::solo("system").system_block()).unwrap();
    (folder, manager)
}

/// Requests with different `acl`s differ in content.
fn creation(name: &str, acl: &str) -> Bytes {
    creation_by(&testing::client(), name, acl)
}

fn creation_by(sender: &identity::SigningIdentity, name: &str, acl: &str) -> Bytes {
    let mut application = client::genesis::default_application();
    application.acls.insert(acl.to_owned(), "Readers".to_owned());
    let channel = ChannelId::parse(name).unwrap();
    let update = request::for_application(&channel, "Open", application_group(&application).unwrap());
    UpdateEnvelope::new(channel, &update.unwrap()).seal(sender, rand::random(), SystemTime::now())
}

#[tokio::test]
async fn request_of_an_invalid_sender_is_refused() {
    let (_folder, manager) = new_node();
    for sender in [testing::non_member(), testing::impostor()] {
        let request = crate::processor::open(creation_by(&sender, "new", "a")).unwrap();
        let error = manager.check_creation(&request, SystemTime::now()).err().unwrap();
        assert!(error.to_string().contains("must be a valid member"), "{error}");
    }
}

#[tokio::test]
async fn first_request_creates_the_channel_before_its_acknowledgement() {
    let (_folder, manager) = new_node();
    let mut first = submit(&manager, creation("new", "a")).await.unwrap();
    let same = submit(&manager, creation("new", "a")).await.unwrap();
    let other = submit(&manager, creation("new", "b")).await.unwrap();
    testing::until(|| manager.get("system").unwrap().height() == Height(4)).await;
    assert!(futures::FutureExt::now_or_never(&mut first).is_none());
    manager.start_creating().await;
    assert_eq!(
        (first.await, same.await),
        (Ok(BlockNumber(1)), Ok(BlockNumber(2)))
    );
    assert!(matches!(other.await, Err(TicketError::Dropped { .. })));
    let rules = manager.get("new").unwrap().view().unwrap().rules();
    assert!(rules.bundle().application().unwrap().acls.contains_key("a"));
}

#[tokio::test]
async fn restart_creates_the_channel_of_a_durable_request() {
    let (folder, manager) = new_node();
    drop(submit(&manager, creation("new", "a")).await.unwrap());
    close(manager).await;
    let manager = reopen(folder.path()).await;
    assert_eq!(manager.system_channel_id().unwrap().as_str(), "system");
    assert!(manager.get("new").is_none());
    manager.start_creating().await;
    assert_eq!(manager.get("new").unwrap().health(), Health::Running);
}

#[tokio::test]
async fn request_is_rebuilt_after_a_system_config_change() {
    let (_folder, manager) = new_node();
    manager.start_creating().await;
    let early = manager
        .check(vec![creation("new", "a")], SystemTime::now())
        .remove(0)
        .unwrap();
    let rules = |name| manager.get(name).unwrap().view().unwrap().rules();
    let limit = ChannelRestrictions { max_count: 1 };
    let update = testing::orderer_value(
        rules("system").bundle(),
        "ChannelRestrictions",
        &limit,
        &testing::orderer(),
    );
    submit(&manager, update).await.unwrap().await.unwrap();
    assert!(submit(&manager, creation("concurrent", "a")).await.is_err());
    early
        .chain
        .enqueue(early.submission)
        .await
        .unwrap()
        .await
        .unwrap();
    assert_eq!(rules("new").bundle().orderer().channels_max, 1);
    let refusal = submit(&manager, creation("second", "a")).await.unwrap_err();
    assert!(refusal.info.ends_with("number of channels: 1"), "{refusal:?}");
}

#[tokio::test]
async fn other_ways_to_add_a_channel_are_refused() {
    let (_folder, manager) = new_node();
    assert_eq!(
        order(&manager, "new", "hello").await.unwrap_err().status,
        Status::NotFound
    );
    let wrapper = testing::signed(
        &testing::orderer(),
        "system",
        HeaderType::OrdererTransaction as i32,
        vec![0],
    );
    assert_eq!(
        submit(&manager, wrapper).await.unwrap_err().status,
        Status::BadRequest
    );
    let large = creation_by(&testing::non_member(), "new", &"a".repeat(70_000));
    let large = submit(&manager, large).await.unwrap_err();
    assert!(large.info.contains("must be sent by a member"), "{large:?}");
    let joined = manager.join(Genesis::solo("new").block()).await;
    assert!(matches!(joined, Err(JoinError::SystemChannelExists)));
}

#[tokio::test]
async fn bootstrap_needs_a_system_block_and_a_new_node() {
    let (folder, block) = (tempfile::tempdir().unwrap(), Genesis::solo("old").block());
    assert!(matches!(
        bootstrap(folder.path(), &block),
        Err(OpenError::Bootstrap { .. })
    ));
    let manager = open(folder.path());
    manager.join(block).await.unwrap();
    close(manager).await;
    let manager = bootstrap(folder.path(), &Genesis::solo("system").system_block()).unwrap();
    assert_eq!(manager.system_channel_id(), None);
}
