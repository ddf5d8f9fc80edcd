//! Writers and readers on every node, which record a timed history.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use protos::block::{data_hash, is_config_block};
use protos::{BlockNumber, SealedBlock};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use sdk::broadcast::{Acknowledge, BroadcastOptions, submit_all};
use sdk::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use sdk::{Connection, Target};
use tests::fixture::cluster::Cluster;
use tests::fixture::recorder::{Recorder, push};
use tests::history::{Block, Outcome, Read, Write};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The acknowledgement level of each writer on a node.
const LEVELS: [Acknowledge; 3] = [
    Acknowledge::Committed,
    Acknowledge::Committed,
    Acknowledge::Accepted,
];
const WRITE_INTERVAL_MILLIS_MAX: u64 = 1200;
/// Short enough that each node has acknowledged envelopes that are in no block yet.
const BUSY_INTERVAL: Duration = Duration::from_millis(20);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const RECONNECT_DELAY: Duration = Duration::from_millis(300);
const SMALL_BYTES: usize = 200;
/// Some envelopes are large, because a BFT member prunes only blocks that precede the newest 16 MB.
const LARGE_BYTES: usize = 80_000;
/// Number of blocks after which a reader opens a new stream.
const STREAM_BLOCKS: u64 = 100;
/// Number of old blocks that a reader requests between two streams. They may be in the archive.
const OLD_BLOCKS: u64 = 10;

/// Starts the clients. They run until they are aborted, which leaves the history consistent. While `is_busy` is set,
/// the writers at level `accepted` send small envelopes at a high rate.
pub(crate) fn start(
    cluster: &Cluster,
    recorder: &Arc<Recorder>,
    is_busy: &Arc<AtomicBool>,
    rng: &mut StdRng,
) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for node in cluster.all() {
        let mut client = || Client {
            node,
            target: cluster.target(node),
            signer: cluster.signer(),
            recorder: recorder.clone(),
            is_busy: is_busy.clone(),
            rng: StdRng::seed_from_u64(rng.random()),
        };
        for level in LEVELS {
            tasks.spawn(client().write_forever(level));
        }
        tasks.spawn(client().read_forever());
    }
    tasks
}

/// Reduces a block to the parts that must be equal on all nodes.
pub(crate) fn summarize(sealed: &SealedBlock) -> Block {
    let block = sealed.decode().expect("a delivered block should decode");
    let data = block.data.as_ref().filter(|_| !is_config_block(&block));
    let entries = data.iter().flat_map(|data| &data.data);
    Block {
        number: sealed.number().0,
        hash: *sealed.hash(),
        envelopes: entries.map(|entry| data_hash([&entry[..]])).collect(),
    }
}

struct Client {
    node: usize,
    target: Target,
    signer: EnvelopeSigner,
    recorder: Arc<Recorder>,
    is_busy: Arc<AtomicBool>,
    rng: StdRng,
}

impl Client {
    async fn connect(&self) -> Connection {
        loop {
            sleep(RECONNECT_DELAY).await;
            if let Ok(Ok(connection)) = timeout(RESPONSE_TIMEOUT, self.target.connect()).await {
                return connection;
            }
        }
    }

    async fn write_forever(mut self, level: Acknowledge) {
        loop {
            let connection = self.connect().await;
            while self.write(&connection, level).await != Outcome::Unknown {
                self.pause(level).await;
            }
        }
    }

    fn is_busy(&self, level: Acknowledge) -> bool {
        level == Acknowledge::Accepted && self.is_busy.load(Ordering::Relaxed)
    }

    /// Ends early if the writer becomes busy.
    async fn pause(&mut self, level: Acknowledge) {
        let pause = Duration::from_millis(self.rng.random_range(0..WRITE_INTERVAL_MILLIS_MAX));
        let started = Instant::now();
        loop {
            sleep(BUSY_INTERVAL).await;
            if self.is_busy(level) || started.elapsed() >= pause {
                return;
            }
        }
    }

    async fn write(&mut self, connection: &Connection, level: Acknowledge) -> Outcome {
        let bytes = if !self.is_busy(level) && self.rng.random_ratio(1, 15) {
            LARGE_BYTES
        } else {
            SMALL_BYTES
        };
        let envelope = self.signer.transaction(vec![0x5a; bytes].into()).bytes;
        let write = Write {
            envelope: data_hash([&envelope[..]]),
            node: self.node,
            sent: self.recorder.now(),
            outcome: Outcome::Unknown,
        };
        let index = push(&mut self.recorder.history().writes, write);
        let options = BroadcastOptions {
            acknowledge: Some(level),
            ..BroadcastOptions::default()
        };
        let outcome = match timeout(RESPONSE_TIMEOUT, submit_all(connection, options, [envelope])).await {
            Ok(Ok(1)) if level == Acknowledge::Committed => Outcome::Committed(self.recorder.now()),
            Ok(Ok(1)) => Outcome::Accepted,
            Ok(Err(error)) if !error.is_outcome_unknown() => Outcome::Rejected,
            _ => Outcome::Unknown,
        };
        self.recorder.history().writes[index].outcome = outcome;
        outcome
    }

    async fn read_forever(mut self) {
        let mut next = 0;
        loop {
            let connection = self.connect().await;
            let old = self.rng.random_range(0..=next);
            self.read(&connection, old, OLD_BLOCKS.min(next - old)).await;
            next += self.read(&connection, next, STREAM_BLOCKS).await;
        }
    }

    /// Reads up to `count` blocks on one stream, and returns the number of blocks that arrived in order.
    async fn read(&mut self, connection: &Connection, start: u64, count: u64) -> u64 {
        let seek = Seek {
            best_effort: self.rng.random(),
            ..Seek::follow(Position::Number(BlockNumber(start)))
        };
        let mut stream = DeliverStream::new(connection, self.signer.clone(), seek, Resume::NEVER);
        let read = Read {
            node: self.node,
            start,
            blocks: Vec::new(),
        };
        let index = push(&mut self.recorder.history().reads, read);
        let record = |block| {
            let now = self.recorder.now();
            self.recorder.history().reads[index].blocks.push((now, block));
        };
        for received in 0..count {
            match timeout(RESPONSE_TIMEOUT, stream.next()).await {
                Ok(Ok(Some(block))) => record(summarize(&block)),
                Ok(Err(DeliverError::OutOfTurn { got, .. })) => {
                    record(Block {
                        number: got.0,
                        ..Block::default()
                    });
                    return received;
                }
                Ok(Err(error @ DeliverError::Malformed { .. })) => panic!("node {}: {error}", self.node),
                _ => return received,
            }
        }
        count
    }
}
