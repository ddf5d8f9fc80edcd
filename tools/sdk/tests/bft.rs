//! Tests the client against a BFT channel with one Byzantine orderer.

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
async fn member_that_hides_the_migration_cannot_forge_blocks() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.migrated().blocks;
    members.serve(&members.raft.clone().with_data(9, "forged").blocks, &real);
    for (listed, has_genesis) in [(4, true), (4, false), (3, true), (2, true)] {
        for first in [0, 2, 5, 7] {
            let client = members
                .client(listed, has_genesis, LONG_TIMEOUT)
                .listed_orderers_only();
            assert_delivers(&client, &real[first..]).await;
            assert_eq!(client.bft_consenters().await, Some(4));
        }
    }
}

#[tokio::test]
async fn member_that_shows_the_migration_cannot_forge_earlier_blocks() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.migrated().blocks;
    let forged = members.raft.clone().with_data(3, "forged").migrated().blocks;
    // Test with and without BFT blocks after the migration.
    for height in [real.len(), forged.len()] {
        members.serve(
            &[&forged[..], &real[forged.len()..height]].concat(),
            &real[..height],
        );
        for first in [0, 2, 4] {
            assert_delivers(&members.client(4, true, LONG_TIMEOUT), &real[first..height]).await;
        }
    }
    members.serve(&[&forged[..], &real[forged.len()..]].concat(), &real);
    let mut blocks = members
        .client(1, true, LONG_TIMEOUT)
        .listed_orderers_only()
        .blocks(1)
        .await
        .unwrap();
    assert!(matches!(blocks.next().await, Err(Error::Untrusted { .. })));
}

#[tokio::test]
async fn raft_config_from_one_of_four_is_not_trusted() {
    let members = Members::start(&[Faults::default(), down(), down(), down()]).await;
    let forged = members.raft.clone().with_data(3, "forged").blocks;
    members.serve(&forged, &forged);
    for has_genesis in [true, false] {
        let client = members.client(4, has_genesis, SHORT_TIMEOUT);
        let error = client.blocks(0).await.unwrap_err();
        assert!(matches!(error, Error::Unavailable { .. }), "{error}");
        client.bft_broadcast(COMMITTED).await.unwrap_err();
    }
}

#[tokio::test]
async fn single_member_is_not_trusted_while_others_deny_reads() {
    let forbidding = Faults {
        deliver_status: Some(fakeorderer::FORBIDDEN),
        ..Faults::default()
    };
    let members = Members::start(&[Faults::default(), forbidding, forbidding, forbidding]).await;
    let forged = members.raft.clone().with_data(3, "forged").blocks;
    members.serve(&forged, &forged);
    let error = members.client(4, true, LONG_TIMEOUT).blocks(0).await.unwrap_err();
    assert!(matches!(error, Error::Refused { .. }), "{error}");
}

#[tokio::test]
async fn raft_is_read_with_a_minority_down_or_one_node_listed() {
    let members = Members::start(&[Faults::default(), down(), Faults::default(), Faults::default()]).await;
    let raft = members.raft.clone().with_data(3, "real").blocks;
    members.serve(&raft, &raft);
    for listed in 1..=4 {
        assert_delivers(
            &members.client(listed, true, LONG_TIMEOUT).listed_orderers_only(),
            &raft,
        )
        .await;
    }
}

/// Lets the cached config of all clients expire.
async fn outlive_cached_config() {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(11)).await;
    tokio::time::resume();
}

#[tokio::test]
async fn client_never_reverts_from_bft_to_raft() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.migrated().blocks;
    members.serve(&real, &real);
    let client = members.client(1, true, LONG_TIMEOUT).listed_orderers_only();
    assert_eq!(client.bft_consenters().await, Some(4));
    members.serve(&members.raft.clone().with_data(9, "forged").blocks, &real);
    outlive_cached_config().await;
    assert_eq!(client.bft_consenters().await, Some(4));
    assert!(matches!(client.blocks(8).await, Err(Error::Untrusted { .. })));
    let mut blocks = client.blocks(6).await.unwrap();
    assert!(matches!(blocks.next().await, Err(Error::Untrusted { .. })));
}

#[tokio::test]
async fn open_stream_detects_hidden_migration() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let raft = members.raft.clone().with_data(3, "real");
    members.serve(&raft.blocks, &raft.blocks);
    let mut blocks = members.client(4, true, LONG_TIMEOUT).blocks(3).await.unwrap();
    assert_eq!(blocks.next().await.unwrap().unwrap(), raft.blocks[3]);
    outlive_cached_config().await;
    let real = raft.clone().migrated().with_data(2, "real").blocks;
    members.serve(&raft.with_data(5, "forged").blocks, &real);
    for expected in &real[4..] {
        assert_eq!(blocks.next().await.unwrap().unwrap(), *expected);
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

#[tokio::test]
async fn quorum_blocks_of_another_channel_are_not_delivered() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.migrated().with_data(2, "real").blocks;
    let folder = tempfile::tempdir().unwrap();
    let mut other_channel = file(folder.path(), &members.addresses, None);
    other_channel.channel = "other".to_owned();
    let (signer, mut other) = (other_channel.signer().unwrap(), members.migrated());
    for _ in 0..2 {
        other.append(signer.transaction("foreign".into()).bytes);
    }
    members.serve(&other.blocks, &real);
    assert_delivers(&members.client(4, true, LONG_TIMEOUT), &real[9..]).await;
}

fn pruned(block: u64) -> Faults {
    Faults {
        pruned: Some(block),
        ..Faults::default()
    }
}

#[tokio::test]
async fn migration_block_needs_a_linked_quorum_or_two_members() {
    let members = Members::start(&[Faults::default(), down(), down(), down()]).await;
    let real = members.migrated().blocks;
    let forged = members.raft.clone().with_data(3, "forged").migrated().blocks;
    members.serve(&[&forged[..], &real[forged.len()..]].concat(), &real);
    assert_eq!(members.client(4, true, LONG_TIMEOUT).bft_consenters().await, None);
    members.serve(&real, &real);
    assert_eq!(
        members.client(4, true, LONG_TIMEOUT).bft_consenters().await,
        Some(4)
    );

    let members = Members::start(&[pruned(5); 4]).await;
    let real = members.migrated().blocks;
    members.serve(&real, &real);
    assert_delivers(&members.client(4, true, LONG_TIMEOUT), &real[7..]).await;
}

#[tokio::test]
async fn first_block_after_pruned_ones_is_delivered() {
    let members = Members::start(&[pruned(6); 4]).await;
    let real = members.migrated().with_data(1, "real").blocks;
    members.serve(&real, &real);
    assert_delivers(&members.client(4, true, LONG_TIMEOUT), &real[7..]).await;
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
        assert_eq!(client.height().await.unwrap(), real.len() as u64);
    }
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
async fn blocks_of_a_raft_channel_are_not_delivered() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.serve_foreign(&members.foreign().with_merged_raft_signatures());
    assert_delivers(&members.client(4, true, LONG_TIMEOUT), &real[8..]).await;
    let alone = members
        .client(1, true, LONG_TIMEOUT)
        .listed_orderers_only()
        .blocks(8)
        .await;
    assert!(matches!(alone, Err(Error::Untrusted { .. })), "{alone:?}");
}

#[tokio::test]
async fn content_and_signatures_do_not_prove_a_block_after_a_gap() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.serve_foreign(&members.foreign().blocks);
    for listed in 2..=4 {
        assert_delivers(
            &members.client(listed, true, LONG_TIMEOUT).listed_orderers_only(),
            &real[8..],
        )
        .await;
        assert_eq!(
            members
                .client(listed, true, LONG_TIMEOUT)
                .listed_orderers_only()
                .height()
                .await
                .unwrap(),
            10
        );
    }
}

#[tokio::test]
async fn member_listed_twice_confirms_a_block_once() {
    let mut members = Members::start(&[Faults::default(); 4]).await;
    let real = members.serve_foreign(&members.foreign().blocks);
    members.addresses.insert(0, members.addresses[0]);
    assert_delivers(&members.client(5, true, LONG_TIMEOUT), &real[8..]).await;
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
async fn last_running_member_proves_blocks_by_hash_links() {
    let members = Members::start(&[Faults::default(), down(), down(), down()]).await;
    let real = members.serve_foreign(&members.foreign().blocks);
    members
        .client(4, true, SHORT_TIMEOUT)
        .blocks(8)
        .await
        .unwrap_err();
    members.serve(&real, &real);
    assert_delivers(&members.client(4, true, LONG_TIMEOUT), &real[8..]).await;
}

#[tokio::test]
async fn block_that_others_have_pruned_is_linked_to_a_later_one() {
    let members = Members::start(&[pruned(5), pruned(7), pruned(7), pruned(7)]).await;
    let real = members.migrated().with_data(2, "real").blocks;
    members.serve(&real, &real);
    let client = members.client(4, true, LONG_TIMEOUT);
    assert_eq!(client.bft_consenters().await, Some(4));
    client.orderers()[0].prefer();
    let mut blocks = client.blocks(8).await.unwrap();
    assert_eq!(blocks.next().await.unwrap().unwrap(), real[8]);
    assert_eq!(blocks.orderer(), client.orderers()[0].address());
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
async fn invalid_raft_block_is_read_from_another_node() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.raft.clone().with_data(5, "real").blocks;
    members.serve(&SignedChain::without_signatures(&real, 2), &real);
    for first in [2, 3] {
        let mut blocks = members
            .client(3, true, LONG_TIMEOUT)
            .listed_orderers_only()
            .blocks(first as u64)
            .await
            .unwrap();
        assert_eq!(blocks.next().await.unwrap().unwrap(), real[first]);
    }
}

#[tokio::test]
async fn raft_reader_stops_at_a_fork_instead_of_failing_over() {
    let (mut orderers, mut addresses) = (Vec::new(), Vec::new());
    for _ in 0..4 {
        let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
        orderers.push(orderer);
        addresses.push(address);
    }
    let common = SignedChain::raft(&addresses);
    let [old, new] = ["old", "new"].map(|data| common.clone().with_data(2, data).blocks);
    for orderer in &orderers {
        orderer.set_blocks(CHANNEL, &old);
    }
    orderers[0].set_blocks(CHANNEL, &[&old[..2], &new[2..]].concat());
    for genesis in [Some(&old[0]), None] {
        let folder = tempfile::tempdir().unwrap();
        let mut blocks = client(folder.path(), &addresses, genesis)
            .blocks(1)
            .await
            .unwrap();
        assert_eq!(blocks.next().await.unwrap().unwrap(), old[1]);
        for _ in 0..2 {
            let error = blocks.next().await.unwrap_err().to_string();
            assert!(error.contains("(a fork): block 2"), "{error}");
        }
    }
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

/// Enough config updates that their verification stands out in the number of requests.
const UPDATES: usize = 40;

impl Members {
    /// Returns the newest config block that a new client of the first member finds, and its number of requests.
    async fn newest_config(&self, file: &ConnectionFile, history: &SharedHistory) -> (SealedBlock, usize) {
        self.orderers[0].seeks.lock().clear();
        let client = Client::sharing(file, Options::default(), history).unwrap();
        let client = client.listed_orderers_only();
        let config = client.verified_config_block().await.unwrap().unwrap();
        assert_delivers(&client, std::slice::from_ref(&config)).await;
        (config, self.orderers[0].seeks.lock().len())
    }

    /// Serves `chain`, and asserts whether a client in a new process verifies its whole history.
    async fn assert_repeats_history(&self, file: &ConnectionFile, chain: &SignedChain, expected: bool) {
        self.serve(&chain.blocks, &chain.blocks);
        let (config, requests) = self.newest_config(file, &SharedHistory::default()).await;
        let tip = chain.blocks.last().unwrap().decode().unwrap();
        let number = protos::block::last_config(&tip).unwrap();
        assert_eq!(config, chain.blocks[usize::try_from(number.0).unwrap()]);
        assert_eq!(requests >= UPDATES, expected, "{requests} requests");
    }
}

#[tokio::test]
async fn next_client_continues_from_the_verified_config() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let raft = members.raft.clone().with_updates(UPDATES);
    let (bft, migrated) = (members.raft.bft_from_genesis(), raft.clone().migrated());
    for chain in [raft, bft.with_updates(UPDATES), migrated.with_updates(1)] {
        let folder = tempfile::tempdir().unwrap();
        let file = file(folder.path(), &members.addresses[..1], Some(&chain.blocks[0]));
        members.assert_repeats_history(&file, &chain, true).await;
        members.assert_repeats_history(&file, &chain, false).await;
        let chain = chain.with_data(2, "real").with_updates(2).with_data(2, "real");
        members.assert_repeats_history(&file, &chain, false).await;
        members.assert_repeats_history(&file, &chain, false).await;
    }
}

#[tokio::test]
async fn checkpoint_of_an_abandoned_chain_is_replaced() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let folder = tempfile::tempdir().unwrap();
    let file = file(
        folder.path(),
        &members.addresses[..1],
        Some(&members.raft.blocks[0]),
    );
    let restored = members.raft.clone().with_updates(UPDATES);
    let recovered = members
        .raft
        .clone()
        .with_data(1, "other")
        .with_updates(UPDATES + 5);
    for chain in [restored.clone().with_updates(5), restored, recovered] {
        members.assert_repeats_history(&file, &chain, true).await;
        members.assert_repeats_history(&file, &chain, false).await;
    }
}

#[tokio::test]
async fn clients_share_their_work_if_no_checkpoint_can_be_saved() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let chain = members.raft.clone().with_updates(UPDATES);
    let folder = tempfile::tempdir().unwrap();
    let file = file(folder.path(), &members.addresses[..1], Some(&chain.blocks[0]));
    std::fs::create_dir(folder.path().join("genesis.block.verified")).unwrap();
    members.assert_repeats_history(&file, &chain, true).await;
    let history = SharedHistory::default();
    assert!(members.newest_config(&file, &history).await.1 >= UPDATES);
    assert!(members.newest_config(&file, &history).await.1 < UPDATES);
}

#[tokio::test]
async fn checkpoint_does_not_help_a_member_to_forge_blocks() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let raft = members.raft.clone().with_data(3, "real");
    let real = raft
        .clone()
        .migrated()
        .with_updates(4)
        .with_data(3, "real")
        .blocks;
    let forged = raft.with_updates(3).with_data(9, "forged").blocks;
    // The checkpoint is first a forged Raft config, and then a BFT config after the migration.
    for saved in [&forged, &real] {
        let folder = tempfile::tempdir().unwrap();
        let mut file = file(folder.path(), &members.addresses, Some(&real[0]));
        let all = file.orderers.clone();
        file.orderers.truncate(1);
        members.serve(saved, saved);
        members.newest_config(&file, &SharedHistory::default()).await;
        members.serve(&forged, &real);
        file.orderers = all;
        for first in [9, 2] {
            assert_delivers(&Client::new(&file, Options::default()).unwrap(), &real[first..]).await;
        }
    }
}

#[tokio::test]
async fn reader_that_discards_blocks_gets_no_forged_run() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.migrated().with_data(40, "real").blocks;
    let mut forged = members.migrated().with_data(30, "forged").blocks;
    for block in &mut forged[8..] {
        *block = with_two_signatures(block);
    }
    let spliced = [&forged[..20], &real[20..]].concat();
    for served in [forged, spliced] {
        members.serve(&served, &real);
        let client = members.client(4, true, LONG_TIMEOUT).listed_orderers_only();
        assert_delivers(&client.discarding_blocks(), &real).await;
    }
}

#[tokio::test]
async fn blocks_that_may_be_stored_each_have_valid_signatures() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.raft.clone().with_data(20, "real").blocks;
    members.serve(&SignedChain::without_signatures(&real, 10), &real);
    let client = members.client(4, true, LONG_TIMEOUT).listed_orderers_only();
    let mut blocks = client.blocks(0).await.unwrap();
    for expected in &real {
        assert_eq!(blocks.next().await.unwrap().unwrap(), *expected);
    }
}
