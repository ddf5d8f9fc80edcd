use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use configtx::Bundle;
use parking_lot::Mutex;
use protos::{BlockNumber, Height, SealedBlock};

use super::*;
use crate::cluster::catchup::link::Link;
use crate::cluster::catchup::permits::STREAMS_MAX;
use crate::cluster::catchup::testing::{Chain, Fault, MemoryLedger, in_time, orderers, puller, raft_genesis};
use crate::testing;

/// Records the reported config blocks and stops the follower at a chosen block.
#[derive(Default)]
struct RecordingHost {
    numbers: Mutex<Vec<u64>>,
    stop_at: Option<BlockNumber>,
}

impl Host for RecordingHost {
    fn config_applied(&self, number: BlockNumber, _config: &Arc<Bundle>) -> FollowDecision {
        self.numbers.lock().push(number.0);
        if self.stop_at == Some(number) {
            FollowDecision::Stop
        } else {
            FollowDecision::Follow
        }
    }
}

fn start(ledger: &Arc<MemoryLedger>, join: Option<&SealedBlock>, host: &Arc<RecordingHost>) -> Follower {
    let join = join.map(|block| JoinBlock::read(&block.decode().unwrap()).unwrap());
    Follower::start(FollowerSpec {
        puller: puller(testing::orderer()),
        appender: Arc::clone(ledger) as _,
        join,
        host: Arc::clone(host) as _,
    })
}

/// Builds a chain of 100 blocks, of which 40 and 81 are config blocks.
async fn reconfigured(faults: &[Fault]) -> (Arc<Chain>, Vec<crate::cluster::catchup::testing::TestOrderer>) {
    let (chain, served) = orderers(40, faults).await;
    assert_eq!(chain.reconfigure("3s"), BlockNumber(40));
    chain.grow(40, 3000);
    assert_eq!(chain.reconfigure("5s"), BlockNumber(81));
    chain.grow(18, 3000);
    (chain, served)
}

#[tokio::test(flavor = "multi_thread")]
async fn join_with_later_block_fetches_history_and_follows() {
    let (chain, _served) = reconfigured(&[Fault::Byzantine, Fault::None, Fault::None]).await;
    let (ledger, host) = (MemoryLedger::empty(), Arc::<RecordingHost>::default());
    let follower = start(&ledger, Some(&chain.blocks()[40]), &host);
    assert_eq!(follower.status().state, FollowerState::Onboarding);
    in_time(testing::until(|| ledger.blocks().len() == 100)).await;
    assert_eq!(ledger.blocks(), chain.blocks());
    let status = follower.status();
    assert_eq!(
        (status.state, status.height),
        (FollowerState::Active, Height(100))
    );
    assert_eq!(
        *host.numbers.lock(),
        [40, 81],
        "configs below the join block are nobody's business"
    );
    in_time(follower.stop()).await;
    assert_eq!(in_time(follower.ended()).await, FollowerEnd::Stopped);
}

#[tokio::test(flavor = "multi_thread")]
async fn extra_endpoints_do_not_outvote_the_consenters_on_block_0() {
    let mut faults = [Fault::Byzantine; 9];
    faults[..2].fill(Fault::None);
    let (chain, served) = orderers(1, &faults).await;
    let config = Bundle::from_block(&raft_genesis(&served).decode().unwrap()).unwrap();
    let puller = puller(testing::orderer());
    let link = |source| Link::new(Arc::clone(&puller), source, config.channel_id().clone());
    let links: Vec<_> = puller.sources(&config).into_iter().map(link).collect();
    assert_eq!(links.len(), faults.len());
    let round = genesis::query_sources(&links, config.channel_id(), Duration::from_mins(1)).await;
    assert_eq!(round.chosen.unwrap().block, chain.genesis());
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_stops_exactly_at_the_hosts_config_block() {
    for stop_at in [40, 81] {
        let (chain, _served) = reconfigured(&[Fault::None, Fault::None]).await;
        let ledger = MemoryLedger::empty();
        let host = Arc::new(RecordingHost {
            stop_at: Some(BlockNumber(stop_at)),
            ..RecordingHost::default()
        });
        let follower = start(&ledger, Some(&chain.blocks()[40]), &host);
        assert_eq!(in_time(follower.ended()).await, FollowerEnd::Consenter);
        assert_eq!(ledger.blocks().last().unwrap().number().0, stop_at);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn chain_not_matching_the_join_block_is_rejected() {
    let (chain, _served) = reconfigured(&[Fault::None, Fault::None]).await;
    let mut other = chain.blocks()[40].decode().unwrap();
    other.header.as_mut().unwrap().previous_hash = Bytes::from_static(&[7; 32]);
    let other = SealedBlock::seal(&other).unwrap();
    let (ledger, host) = (MemoryLedger::empty(), Arc::<RecordingHost>::default());
    let follower = start(&ledger, Some(&other), &host);
    let is_reported = || {
        let error = follower.status().last_error.unwrap_or_default();
        error
            .matches("header of block 40 does not match the join block")
            .count()
            == 2
    };
    in_time(testing::until(is_reported)).await;
    assert_eq!(ledger.blocks(), chain.blocks()[..40]);
    assert_eq!(follower.status().state, FollowerState::Onboarding);
    assert!(host.numbers.lock().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn join_with_genesis_block_needs_no_source() {
    let chain = Chain::new(vec!["127.0.0.1:1".to_owned()]);
    let (ledger, host) = (MemoryLedger::empty(), Arc::<RecordingHost>::default());
    let follower = start(&ledger, Some(&chain.genesis()), &host);
    in_time(testing::until(|| follower.status().last_error.is_some())).await;
    assert_eq!(ledger.blocks(), chain.blocks());
    assert_eq!(follower.status().state, FollowerState::Active);
    let error = follower.status().last_error.unwrap();
    assert!(error.contains("127.0.0.1:1"), "{error}");
    assert_eq!(*host.numbers.lock(), [0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_block_is_replicated_promptly() {
    let (chain, _served) = orderers(20, &[Fault::None, Fault::None, Fault::None]).await;
    let (ledger, host) = (
        MemoryLedger::with_genesis(&chain),
        Arc::<RecordingHost>::default(),
    );
    let _follower = start(&ledger, None, &host);
    in_time(testing::until(|| ledger.blocks().len() == 20)).await;
    let mut delays = Vec::new();
    for number in 20..41 {
        // Sometimes long enough to span a height comparison.
        tokio::time::sleep(Duration::from_millis(120)).await;
        let started_at = Instant::now();
        chain.grow(1, 1000);
        in_time(testing::until(|| ledger.blocks().len() == number + 1)).await;
        delays.push(started_at.elapsed());
    }
    delays.sort();
    let middle = delays[delays.len() / 2];
    println!(
        "latency from block creation to append: median {middle:?}, maximum {:?}",
        delays.last().unwrap()
    );
    // Streaming takes milliseconds; polling heights alone would take seconds.
    assert!(middle < Duration::from_secs(1), "{delays:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_fails_over_when_its_source_dies() {
    let (chain, served) = orderers(20, &[Fault::None, Fault::None]).await;
    let (ledger, host) = (
        MemoryLedger::with_genesis(&chain),
        Arc::<RecordingHost>::default(),
    );
    let follower = start(&ledger, None, &host);
    in_time(testing::until(|| ledger.blocks().len() == 20)).await;
    for (orderer, height) in [(0, 25), (1, 30)] {
        chain.grow(5, 1000);
        in_time(testing::until(|| ledger.blocks().len() == height)).await;
        served[orderer].kill();
        if orderer == 0 {
            continue;
        }
        in_time(testing::until(|| follower.status().last_error.is_some())).await;
    }
    assert_eq!(ledger.blocks(), chain.blocks());
}

/// The test orderers have no health service, so they count as Fabric's.
#[tokio::test(flavor = "multi_thread")]
async fn followers_of_many_channels_share_few_streams() {
    for sources in [1, 3] {
        let (chain, _served) = orderers(5, &vec![Fault::None; sources]).await;
        let puller = puller(testing::orderer());
        let start = |_| {
            let ledger = MemoryLedger::with_genesis(&chain);
            let follower = Follower::start(FollowerSpec {
                puller: Arc::clone(&puller),
                appender: Arc::clone(&ledger) as _,
                join: None,
                host: Arc::<RecordingHost>::default(),
            });
            (ledger, follower)
        };
        let followers: Vec<_> = (0..2 * sources * STREAMS_MAX).map(start).collect();
        for _ in 0..3 {
            chain.grow(1, 100);
            let is_current = || {
                followers
                    .iter()
                    .all(|(ledger, _)| ledger.blocks() == chain.blocks())
            };
            in_time(testing::until(is_current)).await;
        }
        // Only the tails stay open.
        in_time(testing::until(|| chain.readers() <= sources * STREAMS_MAX)).await;
    }
}
