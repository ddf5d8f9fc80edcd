//! Tests of reader memory usage: in-flight blocks and disk reads.

use std::sync::atomic::{AtomicUsize, Ordering};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use ledger::ReadError;
use protos::{BlockNumber, Height, SealedBlock};

use super::*;
use crate::api::deliver::memory_budget::{PART_BYTES_MIN, READS_MAX};
use crate::api::deliver::source::Source;
use crate::metrics::Gauge;
use crate::processor::Rules;

/// Channels whose disk reads block until the test releases them.
struct SlowDisk {
    manager: Arc<Manager>,
    reads: Arc<Reads>,
}

#[derive(Default)]
struct Reads {
    in_flight: AtomicUsize,
    /// Peak number of concurrent reads.
    peak: AtomicUsize,
    may_end: watch::Sender<bool>,
}

struct SlowSource {
    source: Arc<dyn Source>,
    reads: Arc<Reads>,
}

impl Channels for SlowDisk {
    fn find(&self, channel: &str) -> Result<Arc<dyn Source>, WireStatus> {
        Ok(Arc::new(SlowSource {
            source: Channels::find(&*self.manager, channel)?,
            reads: Arc::clone(&self.reads),
        }))
    }
}

impl Source for SlowSource {
    fn rules(&self) -> Arc<Rules> {
        self.source.rules()
    }

    fn heights(&self) -> watch::Receiver<Height> {
        self.source.heights()
    }

    fn errored(&self) -> watch::Receiver<bool> {
        self.source.errored()
    }

    fn read(
        &self,
        first: BlockNumber,
        end: BlockNumber,
    ) -> BoxFuture<'static, Result<Vec<SealedBlock>, ReadError>> {
        let (read, reads) = (self.source.read(first, end), Arc::clone(&self.reads));
        // Like a thread, the read continues even if the caller stops waiting.
        let reading = tokio::spawn(async move {
            let in_flight = reads.in_flight.fetch_add(1, Ordering::Relaxed) + 1;
            reads.peak.fetch_max(in_flight, Ordering::Relaxed);
            // Cannot fail: `reads` owns the sender.
            let _ = reads.may_end.subscribe().wait_for(|may_end| *may_end).await;
            reads.in_flight.fetch_sub(1, Ordering::Relaxed);
            read.await
        });
        async move { reading.await.unwrap() }.boxed()
    }
}

#[tokio::test]
async fn reads_of_disconnected_clients_count_until_finished() {
    let mut world = World::with_blocks(1).await;
    let reads = Arc::new(Reads::default());
    world.service.channels = Arc::new(SlowDisk {
        manager: Arc::clone(&world.manager),
        reads: Arc::clone(&reads),
    });
    let calls = || -> Vec<Call> {
        let call = |_| {
            let call = world.call();
            call.send(&range(oldest(), newest()));
            call
        };
        (0..READS_MAX).map(call).collect()
    };
    let gone = calls();
    testing::until(|| reads.in_flight.load(Ordering::Relaxed) == READS_MAX).await;
    drop(gone);
    let others = calls();
    let channel = world.service.metrics.channel("ch").unwrap();
    testing::until(|| channel.deliver().requests_received.get() == 2 * READS_MAX as u64).await;
    reads.may_end.send_replace(true);
    for call in others {
        let (blocks, statuses, code) = call.end().await;
        assert_eq!(
            (numbers(&blocks), statuses, code),
            (vec![0, 1], vec![200], Code::Ok)
        );
    }
    assert_eq!(reads.peak.load(Ordering::Relaxed), READS_MAX);
}

#[tokio::test]
async fn block_exceeding_the_budget_is_sent_in_parts() {
    let mut world = World::with_blocks(0).await;
    world.service.memory = MemoryBudget::new(0, Gauge::default());
    let long = "x".repeat(80_000);
    assert!(long.len() > 2 * PART_BYTES_MIN);
    for text in ["before", long.as_str(), "after"] {
        world.order(text).await;
    }
    let call = world.call();
    call.send(&range(oldest(), newest()));
    let (blocks, statuses, code) = call.end().await;
    assert_eq!(
        (numbers(&blocks), statuses, code),
        (vec![0, 1, 2, 3], vec![200], Code::Ok)
    );
    let reader = world.manager.get("ch").unwrap().view().unwrap().reader().clone();
    for block in blocks {
        let number = BlockNumber(block.header.as_ref().unwrap().number);
        assert_eq!(reader.get(number).unwrap().unwrap().decode().unwrap(), block);
    }
}

#[tokio::test]
async fn stalled_reader_is_limited_to_its_share() {
    let mut world = World::with_blocks(0).await;
    let gauge = Gauge::default();
    world.service.memory = MemoryBudget::new(0, gauge.clone());
    for number in 0..20 {
        world.order(&format!("{number}{}", "x".repeat(20_000))).await;
    }
    let stalled = world.call();
    stalled.send(&range(oldest(), at(u64::MAX)));
    testing::until(|| gauge.get() > 0.0).await;
    let all: Vec<u64> = (0..=20).collect();
    assert_eq!(world.seek(&range(oldest(), newest())).await, (all, 200));
    let most = Gauge::default();
    most.set_count(2 * PART_BYTES_MIN);
    assert!(gauge.get() <= most.get(), "{} bytes are held", gauge.get());
    drop(stalled);
    testing::until(|| gauge.get() <= 0.0).await;
}
