use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use consensus::ConsenterMetadata;
use identity::{Certificate, ExternalKey, SignError, SigningIdentity};
use ledger::disk::{Fault, SimDisk};
use ledger::index::MemoryIndex;
use ledger::{BlockReader, LedgerFactory, LedgerOptions};
use protos::{ChannelId, Height};

use super::*;
use crate::cluster::catchup::Appender;
use crate::multichannel::{ChannelLedger, NodeContext};
use crate::testing::{self, Genesis};
use consensus::ConsenterSupport as _;

/// A test fixture with several channels on one simulated disk.
struct World {
    disk: SimDisk,
    ledgers: LedgerFactory,
    node: Arc<NodeContext>,
}

impl World {
    fn new() -> Self {
        let disk = SimDisk::new(3);
        let index = Arc::new(MemoryIndex::default());
        let ledgers = LedgerFactory::open_on(&disk.root(), index, LedgerOptions::at("/unused")).unwrap();
        Self {
            disk,
            ledgers,
            node: Arc::new(testing::node()),
        }
    }

    fn channel(&self, name: &'static str) -> Arc<ChannelLedger> {
        let id = ChannelId::parse(name).unwrap();
        let mut store = self.ledgers.open_channel(&id).unwrap();
        let genesis = Genesis::solo(name).block();
        store.append(&SealedBlock::seal(&genesis).unwrap()).unwrap();
        store.sync().unwrap();
        ChannelLedger::open(id, store, None, &self.node).unwrap()
    }
}

/// Signs as the node while plugged in, and records the number of messages per call.
#[derive(Debug)]
struct FakeHsm {
    key: SigningIdentity,
    is_plugged_in: AtomicBool,
    calls: Mutex<Vec<usize>>,
}

impl ExternalKey for FakeHsm {
    fn sign_all(&self, messages: &[&[u8]]) -> Result<Vec<Vec<u8>>, SignError> {
        let fault = self.fault();
        self.calls.lock().push(messages.len());
        fault.map_or_else(|| self.key.try_sign_all(messages), Err)
    }

    fn fault(&self) -> Option<SignError> {
        (!self.is_plugged_in.load(Ordering::SeqCst)).then(|| SignError::new("unplugged"))
    }

    fn wait_until_available(&self) {
        panic!("a thread of the pool must not wait for the HSM")
    }
}

fn world_with_unplugged_hsm() -> (World, Arc<FakeHsm>) {
    let hsm = Arc::new(FakeHsm {
        key: testing::orderer(),
        is_plugged_in: AtomicBool::new(false),
        calls: Mutex::default(),
    });
    let certificate = Certificate::from_pem(hsm.key.certificate().to_pem().as_bytes()).unwrap();
    let identity = SigningIdentity::with_external_key("OrdererMSP", certificate, Arc::clone(&hsm) as _);
    let node = Arc::new(NodeContext {
        identity: Arc::new(identity),
        ..testing::node()
    });
    (World { node, ..World::new() }, hsm)
}

fn write(ledger: &ChannelLedger, text: &str) -> BoxFuture<'static, Result<(), WriteError>> {
    let message = testing::message(&testing::client(), ledger.channel_id().as_str(), text);
    let envelope = protos::Envelope::from_received(message).unwrap();
    let block = ledger.create_next_block(vec![envelope]);
    ledger.write_block(block, ConsenterMetadata::default())
}

fn numbers(reader: &BlockReader) -> Vec<u64> {
    let blocks = reader.iter(BlockNumber(0));
    blocks.map(|block| block.unwrap().number().0).collect()
}

#[tokio::test]
async fn many_channels_write_in_order_with_few_threads() {
    let world = World::new();
    let names: Vec<&'static str> = (0..60).map(|number| &*format!("ch{number}").leak()).collect();
    let channels: Vec<_> = names.into_iter().map(|name| world.channel(name)).collect();
    let mut written = Vec::new();
    for round in 0..20 {
        written.extend(channels.iter().map(|channel| write(channel, &round.to_string())));
    }
    for outcome in futures::future::join_all(written).await {
        outcome.unwrap();
    }
    for channel in &channels {
        assert_eq!(numbers(channel.reader()), (0..=20).collect::<Vec<_>>());
    }
    let threads = world.node.pool.threads();
    assert!(
        threads <= crate::multichannel::writer_pool::THREADS_MAX,
        "{threads} threads"
    );
}

#[tokio::test]
async fn write_failure_stops_only_its_own_channel() {
    let world = World::new();
    let [bad, good] = ["bad", "good"].map(|name| world.channel(name));
    write(&bad, "a").await.unwrap();
    world.disk.inject(Fault::Sync);
    write(&bad, "b").await.unwrap_err();
    let error = write(&bad, "c").await.unwrap_err();
    assert_eq!(error.number, BlockNumber(3));
    assert_eq!(numbers(bad.reader()), [0, 1]);
    write(&good, "a").await.unwrap();
    assert_eq!(good.reader().height(), Height(2));
}

#[tokio::test]
async fn abandoning_writer_on_full_disk_releases_ledger() {
    let world = World::new();
    let ledger = world.channel("ch");
    world.disk.set_capacity(Some(world.disk.used()));
    let [first, second] = ["a", "b"].map(|text| write(&ledger, text));
    let space = world.node.space.clone();
    testing::until(|| space.is_full()).await;
    ledger.abandon();
    let error = first.await.unwrap_err();
    assert_eq!(error.reason, "the channel is being removed");
    second.await.unwrap_err();
    assert!(!space.is_full());
    let id = ledger.channel_id().clone();
    drop(ledger);
    testing::until(|| world.ledgers.remove(&id).is_ok()).await;
}

#[tokio::test]
async fn blocks_wait_for_hsm_and_are_signed_together() {
    let (world, hsm) = world_with_unplugged_hsm();
    let ledger = world.channel("ch");
    let mut written = vec![write(&ledger, "first")];
    testing::until(|| !hsm.calls.lock().is_empty()).await;
    written.extend((0..20).map(|number| write(&ledger, &number.to_string())));
    assert_eq!(numbers(ledger.reader()), [0]);
    hsm.is_plugged_in.store(true, Ordering::SeqCst);
    futures::future::try_join_all(written).await.unwrap();
    assert_eq!(numbers(ledger.reader()), (0..=21).collect::<Vec<_>>());
    assert_eq!(hsm.calls.lock().last(), Some(&20));
}

#[tokio::test]
async fn a_writer_that_waits_for_the_hsm_can_be_abandoned() {
    let (world, hsm) = world_with_unplugged_hsm();
    let ledger = world.channel("ch");
    let first = write(&ledger, "a");
    testing::until(|| !hsm.calls.lock().is_empty()).await;
    let second = write(&ledger, "b");
    ledger.abandon();
    assert_eq!(first.await.unwrap_err().reason, "the channel is being removed");
    second.await.unwrap_err();
    assert_eq!(numbers(ledger.reader()), [0]);
}

fn world_with_refused_identity() -> World {
    let node = Arc::new(NodeContext {
        identity: Arc::new(testing::non_member()),
        ..testing::node()
    });
    World { node, ..World::new() }
}

#[tokio::test]
async fn refused_node_writes_only_a_copy_of_its_block() {
    let ledger = world_with_refused_identity().channel("ch");
    let [copy, other] = ["a", "b"].map(|text| {
        let message = testing::message(&testing::client(), "ch", text);
        let block = ledger.create_next_block(vec![protos::Envelope::from_received(message).unwrap()]);
        let (metadata, signer) = (ConsenterMetadata::default(), testing::orderer());
        seal(block, metadata, BlockNumber::GENESIS, &signer, &[0; 24]).unwrap()
    });
    let written = ledger.write_block(copy.decode().unwrap(), ConsenterMetadata::default());
    testing::until(|| ledger.last_refused().is_some()).await;
    ledger.supply(&other);
    assert_eq!(ledger.last_refused().unwrap().hash, *copy.hash());
    assert_eq!(numbers(ledger.reader()), [0]);
    ledger.supply(&copy);
    written.await.unwrap();
    assert_eq!(ledger.reader().tip().unwrap(), Some(copy));
}

#[tokio::test]
async fn writer_that_waits_for_a_copy_can_be_abandoned() {
    let ledger = world_with_refused_identity().channel("ch");
    let written = write(&ledger, "a");
    testing::until(|| ledger.last_refused().is_some()).await;
    ledger.abandon();
    assert_eq!(written.await.unwrap_err().reason, "the channel is being removed");
    assert_eq!(numbers(ledger.reader()), [0]);
}

#[tokio::test]
async fn fetched_blocks_are_stored_unchanged_and_activate_configs() {
    let world = World::new();
    let source = world.channel("ch");
    let genesis = source.reader().get(BlockNumber(0)).unwrap().unwrap();
    write(&source, "a").await.unwrap();
    let first = source.reader().get(BlockNumber(1)).unwrap().unwrap();

    let other = World::new();
    let id = ChannelId::parse("ch").unwrap();
    let bundle = Arc::new(Bundle::from_block(&genesis.decode().unwrap()).unwrap());
    let store = other.ledgers.open_channel(&id).unwrap();
    let ledger = ChannelLedger::open(id, store, Some(Arc::clone(&bundle)), &other.node).unwrap();
    let appender: Arc<dyn Appender> = Arc::clone(&ledger) as _;
    assert!(appender.bundle().is_none());
    appender.append(first.clone(), None).await.unwrap_err();
    appender.append(genesis, Some(bundle)).await.unwrap();
    assert!(appender.bundle().is_some());
    assert_eq!(*other.node.configs.borrow(), 1);
    appender.append(first.clone(), None).await.unwrap();
    let kept = ledger.reader().get(BlockNumber(1)).unwrap().unwrap();
    assert_eq!(kept.bytes(), first.bytes());
    // The channel can then write its own next block.
    write(&ledger, "b").await.unwrap();
    assert_eq!(numbers(ledger.reader()), [0, 1, 2]);
}
