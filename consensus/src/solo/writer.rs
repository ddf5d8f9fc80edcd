//! The writer task: creates blocks and passes them to the support in order, with many writes in flight.
//!
//! It is a separate task so that hashing, signing and syncing a block overlap with cutting the next blocks.

use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesOrdered, StreamExt};
use protos::wire::common::Block;
use protos::{BlockNumber, Envelope};
use tokio::sync::mpsc;

use super::SOLO;
use super::core::{BLOCKS_CUT_MAX, Event};
use crate::consenter::ConsenterMetadata;
use crate::support::{ConsenterSupport, WriteError};

/// A block to create and write.
#[derive(Debug)]
pub(super) enum Job {
    /// A block of normal envelopes.
    Block {
        number: BlockNumber,
        batch: Vec<Envelope>,
    },
    /// A block with one config envelope.
    ConfigBlock { number: BlockNumber, envelope: Envelope },
}

/// The driver's ends of the channels for jobs and events. Neither is ever full: the core cuts at most
/// [`BLOCKS_CUT_MAX`] blocks ahead of the last event.
pub(super) type WriterChannels = (mpsc::Sender<Job>, mpsc::Receiver<Event>);

/// Creates and writes a block for each job, and reports the result.
pub(super) struct Writer {
    support: Arc<dyn ConsenterSupport>,
    jobs: mpsc::Receiver<Job>,
    events: mpsc::Sender<Event>,
}

impl Writer {
    /// Creates a writer and the driver's ends of its channels.
    pub(super) fn new(support: Arc<dyn ConsenterSupport>) -> (Self, WriterChannels) {
        let (job_sender, jobs) = mpsc::channel(BLOCKS_CUT_MAX);
        let (events, event_receiver) = mpsc::channel(BLOCKS_CUT_MAX);
        let writer = Self {
            support,
            jobs,
            events,
        };
        (writer, (job_sender, event_receiver))
    }

    /// Runs until the driver is gone and every block is reported, or a write failed.
    pub(super) async fn run(mut self) {
        let mut writing = FuturesOrdered::new();
        let mut more = true;
        while more || !writing.is_empty() {
            tokio::select! {
                biased; // submit all queued blocks before waiting, so that one sync covers them
                job = self.jobs.recv(), if more => match job {
                    Some(job) => writing.push_back(self.submit(job)),
                    None => more = false,
                },
                Some(event) = writing.next(), if !writing.is_empty() => {
                    let failed = matches!(event, Event::WriteFailed(_));
                    // Fails if the driver has exited; the blocks are still awaited.
                    let _ = self.events.send(event).await;
                    if failed {
                        return;
                    }
                }
            }
        }
    }

    /// Passes the block to the support immediately. The future resolves to the resulting event.
    fn submit(&self, job: Job) -> BoxFuture<'static, Event> {
        match job {
            Job::Block { number, batch } => {
                let block = self.create_block(number, batch);
                let written = self.support.write_block(block, ConsenterMetadata::default());
                written
                    .map(move |result| report(result, || Event::Written { number }))
                    .boxed()
            }
            Job::ConfigBlock { number, envelope } => {
                let block = self.create_block(number, vec![envelope]);
                let written = self
                    .support
                    .write_config_block(block, ConsenterMetadata::default());
                let support = Arc::clone(&self.support);
                written
                    .map(move |result| report(result, || applied(&*support, number)))
                    .boxed()
            }
        }
    }

    fn create_block(&self, number: BlockNumber, batch: Vec<Envelope>) -> Block {
        let mut block = self.support.create_next_block(batch);
        protos::block_time::propose(&mut block, self.support.now());
        let created_number = block.header.as_ref().map(|header| header.number);
        assert_eq!(
            created_number,
            Some(number.0),
            "core and support disagree on the block number"
        );
        block
    }
}

fn applied(support: &dyn ConsenterSupport, number: BlockNumber) -> Event {
    if support.consensus_type() != SOLO {
        return Event::TypeChanged { number };
    }
    Event::ConfigApplied {
        number,
        config_seq: support.config_seq(),
        batch: support.batch_config(),
    }
}

fn report(result: Result<(), WriteError>, written: impl FnOnce() -> Event) -> Event {
    match result {
        Ok(()) => written(),
        Err(error) => Event::WriteFailed(error),
    }
}
