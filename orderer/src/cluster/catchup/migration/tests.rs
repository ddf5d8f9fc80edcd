//! Tests of catch-up from four members of a migrated channel. The first member is faulty.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use configtx::Bundle;
use consensus::{BlockSource as _, Member};
use fakeorderer::{FakeOrderer, Faults, SignedChain};
use protos::{BlockNumber, ConsenterId, SealedBlock};
use sdk::history::Ancestry;
use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::cluster::catchup::driver::{Job, NoWatcher, drive};
use crate::cluster::catchup::endpoints::Endpoint;
use crate::cluster::catchup::holder::{self, BlockRange};
use crate::cluster::catchup::link::Link;
use crate::cluster::catchup::plan::{Goal, Limits};
use crate::cluster::catchup::testing::{MemoryLedger, in_time, limits};
use crate::cluster::catchup::verifier::Anchor;
use crate::cluster::catchup::{ChannelSource, Puller};
use crate::testing;

struct Members {
    orderers: Vec<Arc<FakeOrderer>>,
    first: Member,
    /// The real chain up to block 40.
    migrated: SignedChain,
    /// Blocks 1 to 39 are Raft blocks, block 40 migrates, and blocks 41 and 42 are BFT blocks.
    real: Vec<SealedBlock>,
    /// Raft blocks forged by one member.
    forged: Vec<SealedBlock>,
}

impl Members {
    /// Starts members that all serve the real chain.
    async fn start() -> Self {
        Self::start_with_delay(None).await
    }

    /// Delays the responses of the honest members.
    async fn start_with_delay(delay: Option<Duration>) -> Self {
        let (mut orderers, mut addresses) = (Vec::new(), Vec::new());
        for index in 0..4 {
            let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
            orderers.push(orderer);
            addresses.push(match delay {
                Some(delay) if index > 0 => delaying_proxy(address, delay).await,
                _ => address,
            });
        }
        let raft = SignedChain::raft(&addresses);
        let migrated = raft.clone().with_data(39, "real").migrated();
        let members = Self {
            orderers,
            first: member(addresses[0]),
            forged: raft.with_data(50, "forged").blocks,
            real: migrated.clone().with_data(2, "real").blocks,
            migrated,
        };
        members.serve(0..4, &members.real);
        members
    }

    fn serve(&self, indexes: std::ops::Range<usize>, blocks: &[SealedBlock]) {
        for orderer in &self.orderers[indexes] {
            orderer.set_blocks(SignedChain::CHANNEL, blocks);
        }
    }
}

fn member(address: SocketAddr) -> Member {
    Member {
        id: ConsenterId(1),
        host: address.ip().to_string(),
        port: address.port(),
        client_tls_cert: Bytes::new(),
        server_tls_cert: Bytes::new(),
        identity: None,
    }
}

async fn delaying_proxy(target: SocketAddr, delay: Duration) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay(client, target, delay));
        }
    });
    address
}

async fn relay(mut client: TcpStream, target: SocketAddr, delay: Duration) -> io::Result<()> {
    let mut server = TcpStream::connect(target).await?;
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.split(), server.split());
    let responses = async {
        let mut buffer = vec![0; 1 << 20];
        while let count @ 1.. = from_server.read(&mut buffer).await? {
            tokio::time::sleep(delay).await;
            to_client.write_all(&buffer[..count]).await?;
        }
        Ok(())
    };
    tokio::try_join!(io::copy(&mut from_client, &mut to_server), responses).map(drop)
}

fn puller() -> Arc<Puller> {
    let limits = Limits {
        pull_timeout: Duration::from_secs(20),
        ..limits()
    };
    Arc::new(Puller::plain(Arc::new(testing::orderer()), limits))
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_forged_under_the_raft_config_are_not_stored() {
    let members = Members::start().await;
    members.serve(0..1, &members.forged);
    let join = Anchor {
        number: BlockNumber(40),
        hash: *members.real[40].hash(),
    };
    // Each fetch begins with a random source.
    for anchor in [Some(join), None].repeat(5) {
        let ledger = MemoryLedger::with_blocks(&members.real[..1]);
        let job = Job {
            puller: puller(),
            appender: ledger.clone(),
            goal: Goal::Through(BlockNumber(42)),
            endpoints: None,
            anchor,
            has_quorum: anchor.is_some(),
        };
        in_time(drive(job, &mut NoWatcher)).await.unwrap();
        assert_eq!(ledger.blocks(), members.real);
    }
}

/// With the faulty member, three former consenters would be a majority that reports no migration.
#[tokio::test(flavor = "multi_thread")]
async fn queried_former_consenters_cannot_hide_a_migration() {
    let members = Members::start_with_delay(Some(Duration::from_millis(100))).await;
    members.serve(0..1, &members.forged);
    let mut former = Vec::new();
    for _ in 0..3 {
        let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
        orderer.set_blocks(SignedChain::CHANNEL, &members.real[..1]);
        former.push(member(address));
    }
    let ledger = MemoryLedger::with_blocks(&members.real[..1]);
    let source = ChannelSource::new(puller(), ledger.clone());
    in_time(source.heights(former)).await;
    let fetched = in_time(source.catch_up(BlockNumber(42))).await;
    assert_eq!(ledger.blocks()[1].hash(), members.real[1].hash());
    fetched.unwrap();
    assert_eq!(ledger.blocks(), members.real);
}

#[tokio::test(flavor = "multi_thread")]
async fn extra_endpoints_cannot_hide_a_migration() {
    let members = Members::start_with_delay(Some(Duration::from_millis(100))).await;
    members.serve(0..1, &members.forged);
    let config = Bundle::from_block(&members.real[0].decode().unwrap()).unwrap();
    let mut sources = puller().sources(&config);
    let extra = Endpoint {
        is_consenter: false,
        is_counted: false,
        ..sources[0].clone()
    };
    sources.extend(vec![extra; 8]);
    let ledger = MemoryLedger::with_blocks(&members.real[..1]);
    let job = Job {
        puller: puller(),
        appender: ledger.clone(),
        goal: Goal::Through(BlockNumber(42)),
        endpoints: Some(sources),
        anchor: None,
        has_quorum: false,
    };
    in_time(drive(job, &mut NoWatcher)).await.unwrap();
    assert_eq!(ledger.blocks(), members.real);
}

#[tokio::test(flavor = "multi_thread")]
async fn block_with_one_signature_proves_no_fork_under_bft() {
    let members = Members::start().await;
    members.serve(0..1, &members.forged);
    // The same applies to a member that missed the migration.
    for height in [43, 20] {
        let source = ChannelSource::new(puller(), MemoryLedger::with_blocks(&members.real[..height]));
        assert_eq!(in_time(source.find_fork(members.first.clone())).await, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fetched_block_is_stored_without_unsigned_additions() {
    let members = Members::start().await;
    let mut altered = members.real[42].decode().unwrap();
    altered.metadata.as_mut().unwrap().metadata[2] = Bytes::from_static(b"x");
    let altered = [SealedBlock::seal(&altered).unwrap()];
    members.serve(0..4, &[&members.real[..42], &altered].concat());
    let ledger = MemoryLedger::with_blocks(&members.real[..41]);
    let source = ChannelSource::new(puller(), ledger.clone());
    in_time(source.catch_up(BlockNumber(42))).await.unwrap();
    assert_eq!(ledger.blocks(), members.real);
}

#[tokio::test(flavor = "multi_thread")]
async fn pruning_under_bft_needs_more_holders_than_may_be_faulty() {
    let members = Members::start().await;
    members.serve(0..4, &members.forged);
    let held = |config: usize| {
        let config = Bundle::from_block(&members.real[config].decode().unwrap()).unwrap();
        let wanted = BlockRange {
            config: Arc::new(config),
            first: BlockNumber(2),
            last: (BlockNumber(30), *members.real[30].hash()),
        };
        in_time(Box::pin(holder::find(puller(), wanted)))
    };
    members.serve(0..1, &members.real);
    assert!(held(0).await.is_some(), "one holder is enough under Raft");
    assert_eq!(held(40).await, None);
    members.serve(3..4, &members.real);
    assert!(held(40).await.is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn endpoints_beyond_the_consenters_are_not_holders() {
    let members = Members::start().await;
    members.serve(1..4, &members.forged);
    let (extra, address) = FakeOrderer::start(Faults::default(), 1, None).await;
    extra.set_blocks(SignedChain::CHANNEL, &members.real);
    let config = Bundle::from_block(&members.real[40].decode().unwrap()).unwrap();
    let config = testing::with_organisation(&config, "Orderer/OrdererOrg", |org| {
        let listed = &mut org.values.get_mut("Endpoints").unwrap().value;
        let addresses = vec![address.to_string()];
        let added = protos::wire::common::OrdererAddresses { addresses };
        *listed = [&listed[..], &prost::Message::encode_to_vec(&added)]
            .concat()
            .into();
    });
    let wanted = BlockRange {
        config: Arc::new(config),
        first: BlockNumber(2),
        last: (BlockNumber(30), *members.real[30].hash()),
    };
    assert_eq!(in_time(Box::pin(holder::find(puller(), wanted))).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn quorum_block_proves_a_fork_only_after_the_same_block() {
    let members = Members::start().await;
    let source = ChannelSource::new(puller(), MemoryLedger::with_blocks(&members.real));
    let other = members.migrated.clone().with_data(2, "other").blocks;
    // The other block 42 follows a block that the ledger does not have, like a block of another channel.
    for (first, expected) in [(42, None), (41, Some(BlockNumber(41)))] {
        members.serve(0..1, &[&members.real[..first], &other[first..]].concat());
        let fork = in_time(source.find_fork(members.first.clone())).await;
        assert_eq!(fork.map(|fork| fork.number), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_source_does_not_delay_the_headers() {
    let members = Members::start().await;
    // The first source never sends block 20, and never times out.
    members.serve(0..1, &members.real[..20]);
    let limits = Limits {
        pull_timeout: Duration::from_hours(1),
        ..limits()
    };
    let puller = Arc::new(Puller::plain(Arc::new(testing::orderer()), limits));
    let config = Bundle::from_block(&members.real[0].decode().unwrap()).unwrap();
    let link = |endpoint| {
        Arc::new(Link::new(
            Arc::clone(&puller),
            endpoint,
            config.channel_id().clone(),
        ))
    };
    let links: Vec<_> = puller.sources(&config).into_iter().map(link).collect();
    let mut ancestry = Ancestry::new((BlockNumber(41), *members.real[41].hash()));
    in_time(super::trace(&links, &mut ancestry, BlockNumber(1), limits)).await;
    ancestry.check(&members.real[1]).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn each_invalid_block_is_fetched_from_another_source() {
    let members = Members::start().await;
    for index in 0..4 {
        members.serve(
            index..index + 1,
            &SignedChain::without_signatures(&members.real, 5 + index),
        );
    }
    let ledger = MemoryLedger::with_blocks(&members.real[..1]);
    let source = ChannelSource::new(puller(), ledger.clone());
    in_time(source.catch_up(BlockNumber(42))).await.unwrap();
    assert_eq!(ledger.blocks(), members.real);
}
