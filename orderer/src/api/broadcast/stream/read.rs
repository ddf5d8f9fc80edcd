//! The first stage of a stream: reads envelopes in batches and submits them to the validation pool.

use std::sync::Arc;

use bytes::Bytes;
use hyper::body::Body;
use prost::Message as _;
use protos::idempotent::IdempotentRequest;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::Instant;
use tonic::Status;

use super::reclaim::LargeMessage;
use super::{ReaderOutput, Stream, ThrottledClient};
use crate::api::broadcast::reply;
use crate::api::throttle;
use crate::codec::MessageStream;
use crate::codec::budget::{LARGE_BYTES_MIN, MemoryPermit};
use crate::tasks;

/// Maximum number of messages validated together. It is large enough for batch verification and small enough to spread
/// work across the pool.
const BATCH_COUNT_MAX: usize = reply::SUCCESSES_MAX;
/// Size in bytes at which a batch is closed.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Per-stream memory limit for in-flight messages, in units. It also bounds the responses queued for a client that does
/// not read them.
const STREAM_UNITS: usize = 16 * 1024;
/// A message costs one unit, plus one for every full `UNIT_BYTES` of its length.
const UNIT_BYTES: usize = 1024;
/// Maximum cost of one batch. Large messages cost no more, since the process-wide budget and then their chain bound them.
const BATCH_UNITS: u32 = 128 + (1 << 10) + (256 << 10 >> 10);
const _: () =
    assert!(BATCH_UNITS as usize == BATCH_COUNT_MAX + (BATCH_BYTES_MAX + LARGE_BYTES_MIN) / UNIT_BYTES);

impl Stream {
    /// Reads until the client half-closes or the node stops.
    pub(super) async fn read<B>(
        &self,
        mut messages: MessageStream<B>,
        next: mpsc::Sender<ReaderOutput>,
        large: mpsc::UnboundedSender<LargeMessage>,
    ) where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let memory = Arc::new(Semaphore::new(STREAM_UNITS));
        let mut stopping = self.service.stopping.clone();
        loop {
            // Acquired before anything is read, so that a stream which waits for memory holds no messages.
            let Ok(permit) = Arc::clone(&memory).acquire_many_owned(BATCH_UNITS).await else {
                return; // the semaphore is never closed
            };
            let count_max = self.batch_count_max();
            let mut batch = Vec::with_capacity(count_max);
            let read = tokio::select! {
                biased;
                read = messages.next_batch(&mut batch, count_max, BATCH_BYTES_MAX) => read,
                () = tasks::stop_requested(&mut stopping) => Err(super::stopping()),
            };
            let half_closed = batch.is_empty() && read.is_ok();
            let reservation = messages.take_reservation();
            if let Some(memory) = reservation.clone() {
                let received_at = Instant::now();
                let _ = large.send(LargeMessage { memory, received_at }); // the receiver outlives this stage
            }
            self.pace(batch.len(), &mut stopping).await;
            if !batch.is_empty() && !self.check(batch, permit, reservation, &next).await {
                return;
            }
            let end = match read {
                Ok(()) if half_closed => Status::ok(""),
                Ok(()) => continue,
                Err(status) => status,
            };
            // Fails if the stream has already ended.
            let _ = next.send(ReaderOutput::End(end)).await;
            return;
        }
    }

    fn batch_count_max(&self) -> usize {
        match self.throttled {
            Some(_) => throttle::BATCH_COUNT_MAX,
            None => BATCH_COUNT_MAX,
        }
    }

    /// Waits until the client's rate allows `count` envelopes, or the node stops.
    async fn pace(&self, count: usize, stopping: &mut watch::Receiver<bool>) {
        if let Some(ThrottledClient { throttle, client }) = &self.throttled
            && count > 0
        {
            tokio::select! {
                () = throttle.pace(client, count) => {}
                () = tasks::stop_requested(stopping) => {}
            }
        }
    }

    /// Submits a batch for validation. Returns false if the stream has ended.
    async fn check(
        &self,
        mut batch: Vec<Bytes>,
        mut permit: OwnedSemaphorePermit,
        memory: Option<MemoryPermit>,
        next: &mpsc::Sender<ReaderOutput>,
    ) -> bool {
        self.trace_batch(&batch);
        self.discard_other_kind(&mut batch);
        drop(permit.split(permit.num_permits().saturating_sub(units(&batch))));
        let check = self.service.intake.check(batch, self.trace_parent).await;
        let permit = Arc::new(permit);
        next.send(ReaderOutput::Batch {
            check,
            permit,
            memory,
        })
        .await
        .is_ok()
    }

    /// Writes a batch to files, if that is enabled.
    pub(super) fn trace_batch(&self, batch: &[Bytes]) {
        if let Some(trace) = &self.service.trace {
            for envelope in batch {
                let request = self
                    .is_idempotent
                    .then(|| IdempotentRequest::decode(envelope.clone()).ok())
                    .flatten();
                trace.record(request.as_ref().map_or(envelope, |request| &request.envelope));
            }
        }
    }
}

fn units(batch: &[Bytes]) -> usize {
    batch.iter().map(|message| 1 + message.len() / UNIT_BYTES).sum()
}
