//! Tests the client against a BFT channel with one Byzantine orderer.

#[path = "../common/mod.rs"]
mod common;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fakeorderer::{FakeOrderer, Faults, SignedChain};
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::{HeaderType, Metadata};
use protos::{BlockNumber, SealedBlock};
use sdk::ConnectionFile;
use sdk::broadcast::{Acknowledge, BroadcastGroup, BroadcastOptions};
use sdk::connection::Target;
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use sdk::{Client, Error, Options, SharedHistory};
use tokio::time::timeout;

mod checkpoints;
mod migration;
mod readers;
mod sole_consenter;

/// The channel that the recorded blocks belong to.
const CHANNEL: &str = "bft-four";
/// Short timeouts, because these tests wait for them to expire.
const OPTIONS: Options = Options {
    connect: Duration::from_secs(5),
    silence: Duration::from_millis(300),
    settle: Duration::from_millis(300),
    patience: Duration::from_secs(20),
    in_flight_max: 100,
};

/// Loads a chain recorded from four Fabric consenters.
fn chain() -> Vec<SealedBlock> {
    chain_of(CHANNEL)
}

fn chain_of(channel: &str) -> Vec<SealedBlock> {
    fakeorderer::recorded(&format!("ecdsa/chain/{channel}"))
}

/// Returns a copy of the block with only two consenters' signatures, one fewer than required.
fn with_two_signatures(block: &SealedBlock) -> SealedBlock {
    let mut block = block.decode().unwrap();
    let slot = &mut block.metadata.as_mut().unwrap().metadata[0];
    let mut metadata = Metadata::decode(slot.clone()).unwrap();
    assert_eq!(metadata.signatures.len(), 3);
    metadata.signatures.truncate(2);
    *slot = metadata.encode_to_vec().into();
    SealedBlock::seal(&block).unwrap()
}

async fn orderer(faults: Faults, blocks: Vec<SealedBlock>) -> SocketAddr {
    FakeOrderer::start_with_blocks(faults, CHANNEL, blocks).await.1
}

fn client(folder: &Path, orderers: &[SocketAddr], genesis: Option<&SealedBlock>) -> Client {
    Client::new(&file(folder, orderers, genesis), OPTIONS).unwrap()
}

fn file(folder: &Path, orderers: &[SocketAddr], genesis: Option<&SealedBlock>) -> ConnectionFile {
    let genesis = genesis.map(|block| {
        let path = folder.join("genesis.block");
        std::fs::write(&path, block.bytes()).unwrap();
        path
    });
    ConnectionFile {
        channel: CHANNEL.to_owned(),
        genesis,
        ..common::file(folder, orderers)
    }
}

/// Creates a client for a cluster with three correct orderers and one Byzantine orderer that serves `forged`.
async fn client_with_byzantine_orderer(
    folder: &Path,
    forged: Vec<SealedBlock>,
    genesis: Option<&SealedBlock>,
) -> Client {
    let mut orderers = Vec::new();
    for blocks in [forged, chain(), chain(), chain()] {
        orderers.push(orderer(Faults::default(), blocks).await);
    }
    client(folder, &orderers, genesis)
}

#[tokio::test]
async fn block_requires_quorum_signatures() {
    let chain = chain();
    let mut forged = chain.clone();
    forged[1] = with_two_signatures(&chain[1]);
    // Without a genesis block in the connection file, the client uses the one that several orderers agree on.
    for genesis in [Some(&chain[0]), None] {
        let folder = tempfile::tempdir().unwrap();
        let client = client_with_byzantine_orderer(folder.path(), forged.clone(), genesis).await;
        let mut blocks = client.blocks(0).await.unwrap();
        for expected in &chain {
            assert_eq!(blocks.next().await.unwrap().unwrap(), *expected);
        }
    }
}

#[tokio::test]
async fn client_states_the_height_with_each_copy() {
    let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain()).await;
    let folder = tempfile::tempdir().unwrap();
    let client = client(folder.path(), &[address], Some(&chain()[0]));
    client.send("a").await.unwrap();
    assert_eq!(*orderer.heights.lock(), [protos::Height(chain().len() as u64)]);
}

#[tokio::test]
async fn single_orderer_cannot_forge_consensus_type_or_height() {
    let chain = chain();
    let raft = chain_of("raft-three").remove(0);
    let far = protos::block::next(BlockNumber(1_000_000), &[7; 32], Vec::new());
    let far = SealedBlock::seal(&far).unwrap();
    for forged in [vec![raft], [&chain[..], &[far]].concat()] {
        for genesis in [Some(&chain[0]), None] {
            let folder = tempfile::tempdir().unwrap();
            let client = client_with_byzantine_orderer(folder.path(), forged.clone(), genesis).await;
            assert_eq!(client.bft_consenters().await, Some(4));
            assert_eq!(client.height().await.unwrap(), chain.len() as u64);
        }
    }
}

#[tokio::test]
async fn envelope_is_refused_only_if_no_orderer_accepts_it() {
    let refusing = Faults {
        refuse_at: Some(0),
        ..Faults::default()
    };
    for bad in 1..=4 {
        let mut orderers = Vec::new();
        for index in 0..4 {
            let faults = if index < bad { refusing } else { Faults::default() };
            orderers.push(orderer(faults, chain()).await);
        }
        let folder = tempfile::tempdir().unwrap();
        let sent = client(folder.path(), &orderers, Some(&chain()[0]))
            .send("an order")
            .await;
        let is_expected = matches!(
            (bad, &sent),
            (1, Ok(_)) | (2 | 3, Err(Error::Unknown { .. })) | (4, Err(Error::Refused { .. }))
        );
        assert!(is_expected, "{bad} rejections: {sent:?}");
    }
}

/// Returns the header type that a client uses for data on a channel with these blocks.
async fn data_header_type(blocks: Vec<SealedBlock>) -> i32 {
    let height = BlockNumber(blocks.len() as u64);
    let (first, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks).await;
    let mut orderers = vec![address];
    for _ in 0..3 {
        orderers.push(first.start_replica(Faults::default()).await.1);
    }
    let folder = tempfile::tempdir().unwrap();
    let sender = client(folder.path(), &orderers, None);
    sender.send("an order").await.unwrap();
    // Bypass the client, because the new block is unsigned.
    let target = Target {
        address: address.to_string().parse().unwrap(),
        tls: None,
    };
    let connection = target.connect().await.unwrap();
    let seek = Seek::one(Position::Number(height));
    let mut stream = DeliverStream::new(&connection, sender.signer().clone(), seek, Resume::NEVER);
    let block = stream.next().await.unwrap().unwrap().decode().unwrap();
    let envelope = block.data.unwrap().data.remove(0);
    Opened::open(envelope).unwrap().channel_header.r#type
}

#[tokio::test]
async fn data_is_sent_as_endorser_transaction_only_on_bft() {
    assert_eq!(
        data_header_type(chain()).await,
        HeaderType::EndorserTransaction as i32
    );
    assert_eq!(
        data_header_type(chain_of("raft-three")).await,
        HeaderType::Message as i32
    );
}

/// Four orderers that start without any of the channel's blocks. Tests use the first as the faulty member.
struct Members {
    orderers: Vec<Arc<FakeOrderer>>,
    addresses: Vec<SocketAddr>,
    /// A chain that contains the Raft genesis block.
    raft: SignedChain,
}

impl Members {
    async fn start(faults: &[Faults; 4]) -> Self {
        let (mut orderers, mut addresses) = (Vec::new(), Vec::new());
        for &faults in faults {
            let (orderer, address) = FakeOrderer::start(faults, 1, None).await;
            orderers.push(orderer);
            addresses.push(address);
        }
        Self {
            raft: SignedChain::raft(&addresses),
            orderers,
            addresses,
        }
    }

    /// Blocks 1 to 3 use Raft, block 4 migrates, and blocks 5 to 7 use BFT.
    fn migrated(&self) -> SignedChain {
        let raft = self.raft.clone().with_data(3, "real");
        raft.migrated().with_data(3, "real")
    }

    fn serve(&self, first: &[SealedBlock], others: &[SealedBlock]) {
        self.orderers[0].set_blocks(CHANNEL, first);
        for orderer in &self.orderers[1..] {
            orderer.set_blocks(CHANNEL, others);
        }
    }

    /// Creates a client that lists the first `listed` members, and waits long enough for a loaded machine.
    fn client(&self, listed: usize, has_genesis: bool, timeout: Duration) -> Client {
        let folder = tempfile::tempdir().unwrap();
        let genesis = has_genesis.then_some(&self.raft.blocks[0]);
        let options = Options {
            patience: timeout,
            ..Options::default()
        };
        Client::new(&file(folder.path(), &self.addresses[..listed], genesis), options).unwrap()
    }
}

const LONG_TIMEOUT: Duration = Duration::from_mins(1);
/// For tests that wait for the client to give up.
const SHORT_TIMEOUT: Duration = Duration::from_millis(300);
const COMMITTED: BroadcastOptions = BroadcastOptions {
    acknowledge: Some(Acknowledge::Committed),
    in_flight_max: 8,
};

fn down() -> Faults {
    Faults {
        deliver_status: Some(503),
        ..Faults::default()
    }
}

/// Acknowledges the first envelope without ordering it.
fn losing() -> Faults {
    Faults {
        lose: Some(0),
        ..Faults::default()
    }
}

async fn assert_delivers(client: &Client, expected: &[SealedBlock]) {
    let mut blocks = client.blocks(expected[0].number().0).await.unwrap();
    for expected in expected {
        assert_eq!(blocks.next().await.unwrap().unwrap().hash(), expected.hash());
    }
}

#[tokio::test]
async fn one_success_of_two_listed_members_is_not_commit() {
    let breaking = Faults {
        break_at: Some(0),
        ..Faults::default()
    };
    let members = Members::start(&[losing(), breaking, Faults::default(), Faults::default()]).await;
    let folder = tempfile::tempdir().unwrap();
    let targets = file(folder.path(), &members.addresses[..2], None).targets();
    let (sender, mut responses) = BroadcastGroup::new(targets.unwrap()).open(4, COMMITTED);
    sender.send("an envelope".into()).await.unwrap();
    assert!(responses.next().await.unwrap_err().is_outcome_unknown());
}

#[tokio::test]
async fn commit_with_one_listed_member_waits_for_block() {
    let members = Members::start(&[losing(); 4]).await;
    let mut chain = members.migrated();
    members.serve(&chain.blocks, &chain.blocks);
    let client = members.client(1, true, LONG_TIMEOUT).listed_orderers_only();
    let (sender, mut responses) = client.bft_broadcast(COMMITTED).await.unwrap().unwrap();
    let envelope = client.signer().transaction("an order".into()).bytes;
    sender.send(envelope.clone()).await.unwrap();
    timeout(SHORT_TIMEOUT, responses.next()).await.unwrap_err();
    // A member has added an unknown field.
    chain.append([&envelope[..], &[0xfa, 0x01, 0x01, 0x7f]].concat().into());
    members.serve(&chain.blocks, &chain.blocks);
    assert_eq!(responses.next().await.unwrap(), Some(0));
    drop(sender);
    assert_eq!(responses.next().await.unwrap(), None);
}

fn pruned(block: u64) -> Faults {
    Faults {
        pruned: Some(block),
        ..Faults::default()
    }
}

#[tokio::test]
async fn height_is_verified_when_too_few_members_respond() {
    for (listed, last) in [(3, Faults::default()), (4, down())] {
        let members = Members::start(&[Faults::default(), Faults::default(), last, last]).await;
        let real = members.migrated().blocks;
        members.serve(&real, &real);
        let client = members.client(listed, true, LONG_TIMEOUT).listed_orderers_only();
        assert_eq!(client.bft_consenters().await, Some(4));
        let mut forged = members.migrated().with_data(1, "forged").blocks;
        forged[real.len()] = with_two_signatures(&forged[real.len()]);
        members.serve(&forged, &real);
        assert_eq!(client.available_height().await.unwrap(), real.len() as u64);
    }
}

#[tokio::test]
async fn end_is_unknown_while_too_few_members_respond() {
    let members = Members::start(&[Faults::default(), Faults::default(), down(), down()]).await;
    let real = members.migrated().blocks;
    members.serve(&real, &real);
    let client = members.client(4, true, Duration::from_millis(500));
    let error = client.listed_orderers_only().height().await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
}

#[tokio::test]
async fn endless_response_does_not_prolong_survey() {
    const CLAIMS: u64 = 50_000;
    let members = Members::start(&[Faults::default(), down(), down(), down()]).await;
    // Each block claims to be a config block, so the client asks for all of them.
    let claim = |number| {
        let number = BlockNumber(number);
        let mut block = protos::block::next(number, &[7; 32], Vec::new());
        let value = protos::block::orderer_metadata_value(number, bytes::Bytes::new());
        protos::block::set_signatures(&mut block, number, value, Vec::new());
        SealedBlock::seal(&block).unwrap()
    };
    let claims: Vec<_> = (0..CLAIMS).map(claim).collect();
    members.serve(&claims, &[]);
    let folder = tempfile::tempdir().unwrap();
    let client = client(folder.path(), &members.addresses, Some(&members.raft.blocks[0]));
    assert_eq!(client.bft_consenters().await, None);
    assert!((members.orderers[0].seeks.lock().len() as u64) < CLAIMS);
}

impl Members {
    /// Another chain with the same consenters and last config index, whose envelopes name this channel.
    fn foreign(&self) -> SignedChain {
        let raft = self.raft.clone().with_data(3, "foreign");
        raft.migrated().with_data(9, "foreign")
    }

    /// Serves ten blocks and returns them. The first member serves `foreign` from block 6 on.
    fn serve_foreign(&self, foreign: &[SealedBlock]) -> Vec<SealedBlock> {
        let real = self.migrated().with_data(2, "real").blocks;
        self.serve(&[&real[..6], &foreign[6..]].concat(), &real);
        real
    }
}

#[tokio::test]
async fn foreign_block_is_no_receipt() {
    let members = Members::start(&[losing(); 4]).await;
    let mut foreign = members.foreign();
    members.serve_foreign(&foreign.blocks);
    let client = members.client(2, true, LONG_TIMEOUT).listed_orderers_only();
    let (sender, mut responses) = client.bft_broadcast(COMMITTED).await.unwrap().unwrap();
    let envelope = client.signer().transaction("an order".into()).bytes;
    sender.send(envelope.clone()).await.unwrap();
    foreign.append(envelope);
    members.serve_foreign(&foreign.blocks);
    timeout(SHORT_TIMEOUT, responses.next()).await.unwrap_err();
}

#[tokio::test]
async fn paused_members_get_the_envelope_again_and_leave_it_unknown() {
    let paused = Faults {
        refuse_at: Some(0),
        refuse_with: Some((503, "intake is paused")),
        ..Faults::default()
    };
    let members = Members::start(&[paused; 4]).await;
    let real = members.migrated().blocks;
    members.serve(&real, &real);
    let client = members.client(4, true, Duration::from_secs(3));
    assert_eq!(client.bft_consenters().await, Some(4));
    let sent = client.send("an order").await;
    assert!(matches!(sent, Err(Error::Unknown { .. })), "{sent:?}");
    assert!(members.orderers[0].acknowledge.lock().len() > 1);
}

#[tokio::test]
async fn client_with_one_listed_member_learns_the_others() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.migrated().blocks;
    members.serve(&real, &real);
    let client = members.client(1, true, LONG_TIMEOUT);
    let learned = async {
        while client.targets().await.len() < 4 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(Duration::from_mins(1), learned).await.unwrap();
    members.serve(&members.raft.clone().with_data(9, "forged").blocks, &real);
    assert_delivers(&client, &real).await;
}
