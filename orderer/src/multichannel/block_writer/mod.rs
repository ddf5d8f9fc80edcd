//! Writes the blocks of one channel in order, with one sync per group of blocks.
//!
//! ```text
//! ChannelLedger ── BlockWriter ──> queue ──> a thread of the WriterPool: StoreWriter ──> ledger
//!                                            seal or keep, check configs, append, sync
//! ```
//!
//! All blocks queued when a thread becomes free are appended together and made durable by one sync; an HSM signs them
//! concurrently. While the disk is full or the HSM is failing, the blocks wait without occupying a thread. Any other
//! error stops the writer permanently, and the chain receives the error as the block's result.
//!
//! Blocks of the channel's own chain get metadata and a signature (`docs/spec/rules.md` §2), unless its consenters have
//! signed them together; those of other orderers are kept as they were received. If the channel would reject this
//! node's signature, a block waits until `repair` supplies another orderer's copy.

mod sealing;
mod store_writer;

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use configtx::Bundle;
use consensus::{ConsenterMetadata, WriteError};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ledger::BlockStore;
use parking_lot::Mutex;
use protos::wire::common::Block;
use protos::{BlockNumber, SealedBlock};
use tokio::sync::oneshot;

use super::writer_pool::{NextRun, Work, WriterPool};
use crate::cluster::catchup::verifier::Anchor;
use crate::metrics::open_writes::{OpenWrites, WriteTarget};
use crate::processor::verify_pool::panic_text;

pub use sealing::seal;
pub(super) use store_writer::StoreWriter;

/// Maximum number of blocks per sync.
const GROUP_MAX: usize = 64;
/// Delay before retrying a write after a full disk or an HSM failure.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Queues the blocks of one channel for the writer threads. The ledger is closed once this is dropped and the queue is
/// empty.
pub(super) struct BlockWriter {
    queue: Arc<BlockQueue>,
    pool: WriterPool,
}

/// A channel's entry in the pool.
struct BlockQueue {
    state: Mutex<QueueState>,
    /// Locked by the thread that is currently writing for this channel.
    store: Mutex<StoreWriter>,
    open_writes: Arc<OpenWrites>,
}

/// Bounded by the number of blocks that a chain or fetch keeps in flight.
#[derive(Default)]
struct QueueState {
    jobs: VecDeque<Job>,
    /// Whether the channel is queued or running in the pool.
    is_scheduled: bool,
    /// The reason the writer stopped waiting for disk space.
    given_up: Option<&'static str>,
    /// [`StoreWriter::last_refused`], which can be read here without waiting for the disk.
    last_refused: Option<Anchor>,
}

struct Job {
    number: BlockNumber,
    block: QueuedBlock,
    queued_at: Instant,
    done: oneshot::Sender<Result<(), WriteError>>,
}

enum QueuedBlock {
    /// Created by this channel's chain.
    Ordered {
        block: Block,
        /// The consenter metadata, or `None` if the block already has its metadata and consenter signatures.
        metadata: Option<ConsenterMetadata>,
        is_config: bool,
    },
    /// Fetched from another orderer, and verified.
    Fetched {
        block: SealedBlock,
        /// The config in a config block.
        config: Option<Arc<Bundle>>,
    },
}

impl std::fmt::Debug for BlockWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "BlockWriter({} queued)", self.queue.state.lock().jobs.len())
    }
}

impl BlockWriter {
    pub(super) fn new(store: StoreWriter, pool: WriterPool) -> Self {
        let queue = Arc::new(BlockQueue {
            state: Mutex::default(),
            open_writes: store.open_writes(),
            store: Mutex::new(store),
        });
        Self { queue, pool }
    }

    /// Queues a block from this channel's chain, and signs it if `metadata` is given. Completes once the block is
    /// durable and, for a config block, its config is active.
    pub(super) fn write(
        &self,
        block: Block,
        metadata: Option<ConsenterMetadata>,
        is_config: bool,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let number = number_of(&block);
        let block = QueuedBlock::Ordered {
            block,
            metadata,
            is_config,
        };
        self.push(number, block)
    }

    /// Queues a verified block from another orderer, with its config, if any. Completes like [`write`](Self::write).
    pub(super) fn append(
        &self,
        block: SealedBlock,
        config: Option<Arc<Bundle>>,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        self.push(block.number(), QueuedBlock::Fetched { block, config })
    }

    /// Calls `work` with the ledger between two groups of blocks. `work` may block, but must finish quickly.
    pub(super) fn with_store<T>(&self, work: impl FnOnce(&mut BlockStore) -> T) -> T {
        work(self.queue.store.lock().store())
    }

    pub(super) fn last_refused(&self) -> Option<Anchor> {
        self.queue.state.lock().last_refused
    }

    /// See [`StoreWriter::supply`]. The copy is written at the next retry.
    pub(super) fn supply(&self, copy: &SealedBlock) {
        let mut store = self.queue.store.lock();
        store.supply(copy);
        self.queue.state.lock().last_refused = store.last_refused();
    }

    /// Stops waiting for disk space. Blocks that are not yet durable fail, as do all later blocks.
    pub(super) fn abandon(&self) {
        let mut state = self.queue.state.lock();
        state.given_up.get_or_insert("the channel is being removed");
        self.schedule(&mut state);
    }

    fn push(&self, number: BlockNumber, block: QueuedBlock) -> BoxFuture<'static, Result<(), WriteError>> {
        let (done, result) = oneshot::channel();
        let job = Job {
            number,
            block,
            queued_at: Instant::now(),
            done,
        };
        let mut state = self.queue.state.lock();
        state.jobs.push_back(job);
        self.schedule(&mut state);
        drop(state);
        let stopped = move |_| Err(write_error(number, "the channel's writer has stopped"));
        result.map(move |result| result.unwrap_or_else(stopped)).boxed()
    }

    fn schedule(&self, state: &mut QueueState) {
        if std::mem::replace(&mut state.is_scheduled, true) {
            return;
        }
        if let Err(error) = self.pool.schedule(Arc::clone(&self.queue) as _) {
            state.is_scheduled = false;
            let reason = format!("cannot spawn a writer thread: {error}");
            for job in state.jobs.drain(..) {
                complete(job.done, Err(write_error(job.number, &reason)));
            }
        }
    }
}

impl Drop for BlockWriter {
    /// Stops waiting for disk space. A waiting writer would keep the ledger open for a result that is no longer needed.
    fn drop(&mut self) {
        let mut state = self.queue.state.lock();
        if state.is_scheduled {
            state.given_up.get_or_insert("the write was cancelled");
        }
    }
}

impl Work for BlockQueue {
    fn run(&self) -> NextRun {
        // Pruning and repairs hold this lock while they write.
        let mut store = self.open_writes.track(WriteTarget::Ledger, || self.store.lock());
        let (jobs, given_up) = self.next_group(store.is_waiting());
        let result = catch_unwind(AssertUnwindSafe(|| store.write_group(jobs, given_up)));
        self.state.lock().last_refused = store.last_refused();
        match result {
            Ok(None) => {}
            Ok(Some(delay)) => return NextRun::After(delay),
            // The group's senders are dropped by the panic, which notifies the chain.
            Err(panic) => store.fail(&format!("the writer panicked: {}", panic_text(&*panic))),
        }
        let mut state = self.state.lock();
        if state.jobs.is_empty() {
            state.is_scheduled = false;
            return NextRun::Idle;
        }
        NextRun::Again
    }
}

impl BlockQueue {
    /// Returns the next blocks to write; empty while older blocks wait for disk space or a signature.
    fn next_group(&self, is_waiting: bool) -> (Vec<Job>, Option<&'static str>) {
        let mut state = self.state.lock();
        let count = match (is_waiting, state.given_up) {
            (true, None) => 0,
            _ => state.jobs.len().min(GROUP_MAX),
        };
        let group = state.jobs.drain(..count).collect();
        (group, state.given_up)
    }
}

fn number_of(block: &Block) -> BlockNumber {
    BlockNumber(block.header.as_ref().map_or(0, |header| header.number))
}

fn write_error(number: BlockNumber, reason: &(impl ToString + ?Sized)) -> WriteError {
    WriteError {
        number,
        reason: reason.to_string(),
    }
}

fn complete(done: oneshot::Sender<Result<(), WriteError>>, result: Result<(), WriteError>) {
    // Fails if the chain has stopped.
    let _ = done.send(result);
}
