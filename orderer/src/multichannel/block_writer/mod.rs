//! Writes the blocks of one channel, in order and many with one sync.
//!
//! ```text
//! ChannelLedger ── BlockWriter ──> queue ──> a thread of the WriterPool: StoreWriter ──> ledger
//!                                            seal or keep, check configs, append, sync
//! ```
//!
//! All blocks that wait when a thread is free are appended together and made durable by one sync; an HSM signs them at
//! the same time. While the disk is full or the HSM fails they wait, off the threads. Any other fault ends the writer: it
//! writes nothing more, and its chain learns why from the result of the block.
//!
//! Blocks of the channel's own chain get metadata and a signature (`docs/spec/rules.md` §2), unless its consenters have
//! signed them together; those of other orderers are kept as they were received.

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
use crate::processor::verify_pool::panic_text;

pub use sealing::seal;
pub(super) use store_writer::StoreWriter;

/// Most blocks that one sync covers.
const GROUP_MAX: usize = 64;
/// Pause before a write is tried again on a full disk, or with an HSM that fails.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Queues the blocks of one channel for the threads that write. Once it is dropped and the queue is empty, the ledger is
/// closed.
pub(super) struct BlockWriter {
    queue: Arc<BlockQueue>,
    pool: WriterPool,
}

/// A channel's place in the pool.
struct BlockQueue {
    state: Mutex<QueueState>,
    /// Locked by the one thread that works for this channel.
    store: Mutex<StoreWriter>,
}

/// Bounded by the blocks that a chain, or a fetch, keeps open.
#[derive(Default)]
struct QueueState {
    jobs: VecDeque<Job>,
    /// The pool has this channel in its queue, or works for it.
    is_scheduled: bool,
    /// Why the writer waits for room on the disk no longer.
    given_up: Option<&'static str>,
}

struct Job {
    number: BlockNumber,
    block: QueuedBlock,
    queued_at: Instant,
    done: oneshot::Sender<Result<(), WriteError>>,
}

enum QueuedBlock {
    /// Made by this channel's chain.
    Ordered {
        block: Block,
        /// None for a block that has its metadata and the signatures of its consenters.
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
            store: Mutex::new(store),
        });
        Self { queue, pool }
    }

    /// Queues a block of this channel's chain, which is signed here if it comes with `metadata`. Ready once it is durable, and for a config block once its config is in
    /// force.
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

    /// Queues a verified block of another orderer, with the config in it. Ready as for [`write`](Self::write).
    pub(super) fn append(
        &self,
        block: SealedBlock,
        config: Option<Arc<Bundle>>,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        self.push(block.number(), QueuedBlock::Fetched { block, config })
    }

    /// Calls `work` with the ledger, between two groups of blocks. Must be short, and may block.
    pub(super) fn with_store<T>(&self, work: impl FnOnce(&mut BlockStore) -> T) -> T {
        work(self.queue.store.lock().store())
    }

    /// Waits for room on the disk no longer: blocks that are not durable fail, and so do those to come.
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
            let reason = format!("cannot start a thread to write with: {error}");
            for job in state.jobs.drain(..) {
                complete(job.done, Err(write_error(job.number, &reason)));
            }
        }
    }
}

impl Drop for BlockWriter {
    /// A writer that waits for space on the disk would keep its ledger open for a result that is not needed.
    fn drop(&mut self) {
        let mut state = self.queue.state.lock();
        if state.is_scheduled {
            state.given_up.get_or_insert("nobody waits for it any more");
        }
    }
}

impl Work for BlockQueue {
    fn run(&self) -> NextRun {
        let mut store = self.store.lock();
        let (jobs, given_up) = self.next_group(store.is_waiting());
        let result = catch_unwind(AssertUnwindSafe(|| store.write_group(jobs, given_up)));
        match result {
            Ok(None) => {}
            Ok(Some(pause)) => return NextRun::After(pause),
            // The senders of the group are dropped with it, which its chain learns of.
            Err(panic) => store.fail(&format!("its writer panicked: {}", panic_text(&*panic))),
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
    /// The blocks to write now: none while older ones wait for room or for the HSM.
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
    // Fails if the chain has ended.
    let _ = done.send(result);
}
