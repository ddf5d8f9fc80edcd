//! The idempotent stream to one orderer, which many submissions share. It is reopened whenever it ends.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use protos::idempotent::{Disposition, IdempotentResponse};
use protos::wire::common::Status;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, timeout_at};

use super::attempt::Attempt;
use crate::broadcast::{self, BroadcastError};
use crate::channel::Channel;
use crate::connection::Connection;

/// The queue of a slow BFT member also holds copies whose submissions have ended.
const QUEUED_MIN: usize = 16;
/// How often the stream is checked for an overdue response.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// An idle connection is closed after this time, before a proxy or NAT drops it silently.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long an orderer is not contacted after it was unreachable or unavailable.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The same for an orderer without idempotent submission, which logs each request as an error.
const UNRECOGNIZED_DELAY: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct PendingCopy {
    request: Bytes,
    reply: oneshot::Sender<IdempotentResponse>,
}

impl PendingCopy {
    fn respond(self, response: IdempotentResponse) {
        let _ = self.reply.send(response); // the submission may have ended
    }
}

pub(super) fn lost(reason: String) -> IdempotentResponse {
    IdempotentResponse::unavailable(Disposition::Unknown, reason)
}

#[derive(Debug)]
pub(super) struct CopyStream {
    queue: mpsc::Sender<PendingCopy>,
    is_busy: Arc<AtomicBool>,
    _task: JoinSet<()>,
}

impl CopyStream {
    /// Does not connect before the first copy.
    pub(super) fn new(channel: Arc<Channel>, node: usize) -> Self {
        let ((sender, queue), is_busy) = (
            mpsc::channel(channel.options.window().max(QUEUED_MIN)),
            Arc::default(),
        );
        let worker = Worker {
            channel,
            node,
            queue,
            is_busy: Arc::clone(&is_busy),
            pending: VecDeque::new(),
        };
        let mut task = JoinSet::new();
        task.spawn(worker.run());
        Self {
            queue: sender,
            is_busy,
            _task: task,
        }
    }

    /// Whether a new response would wait for earlier ones.
    pub(super) fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::Relaxed)
    }

    pub(super) fn send(&self, request: Bytes) -> oneshot::Receiver<IdempotentResponse> {
        let (reply, response) = oneshot::channel();
        if let Err(error) = self.queue.try_send(PendingCopy { request, reply }) {
            error.into_inner().respond(Attempt::unreachable(
                "an orderer is not reading its stream".to_owned(),
            ));
        }
        response
    }
}

struct Worker {
    channel: Arc<Channel>,
    node: usize,
    queue: mpsc::Receiver<PendingCopy>,
    is_busy: Arc<AtomicBool>,
    /// The copies without a response, in send order.
    pending: VecDeque<PendingCopy>,
}

impl Worker {
    async fn run(mut self) {
        while let Some(first) = self.queue.recv().await {
            self.pending.push_back(first);
            let failure = self.use_connection().await;
            self.is_busy.store(false, Ordering::Relaxed);
            if !self.pending.is_empty() || failure.disposition() != Disposition::Unknown {
                self.fail(failure).await;
            }
        }
    }

    /// Sends copies until the orderer fails. Returns the response for the pending ones.
    async fn use_connection(&mut self) -> IdempotentResponse {
        let connection = match self.channel.connect(self.node).await {
            Ok(connection) => connection,
            Err(error) => return Attempt::unreachable(error.to_string()),
        };
        loop {
            let last = self.use_stream(&connection).await;
            if last.disposition() != Disposition::Invalid {
                return last;
            }
        }
    }

    /// Returns the rejection after which the orderer has read nothing, or the reason why the pending copies are lost.
    async fn use_stream(&mut self, connection: &Connection) -> IdempotentResponse {
        let window = self.channel.options.window();
        let (sender, mut responses) = broadcast::open_idempotent(connection, window);
        self.pending.retain(|copy| !copy.reply.is_closed());
        for copy in &self.pending {
            let _ = sender.send(copy.request.clone()).await; // the response stream reports any error
        }
        let (mut polls, mut progress_at) = (interval(POLL_INTERVAL), Instant::now());
        loop {
            self.is_busy.store(!self.pending.is_empty(), Ordering::Relaxed);
            tokio::select! {
                biased;
                message = responses.next_message() => match message.map(IdempotentResponse::decode) {
                    Ok(Ok(response)) => match self.respond(response) {
                        Some(rejection) => return rejection,
                        None => progress_at = Instant::now(),
                    },
                    Ok(Err(error)) => return lost(format!("cannot decode a response: {error}")),
                    Err(error) => return self.stream_ended(&error),
                },
                Some(copy) = self.queue.recv(), if self.pending.len() < window => {
                    if self.pending.is_empty() {
                        progress_at = Instant::now();
                    }
                    if !copy.reply.is_closed() {
                        let _ = sender.send(copy.request.clone()).await;
                        self.pending.push_back(copy);
                    }
                }
                _ = polls.tick() => if progress_at.elapsed() >= self.silence_max() {
                    let address = &self.channel.targets[self.node].address;
                    return lost(format!("timed out waiting for a response from {address}"));
                },
            }
        }
    }

    fn silence_max(&self) -> Duration {
        if self.pending.is_empty() {
            return IDLE_TIMEOUT;
        }
        self.channel
            .options
            .silence
            .saturating_add(self.channel.batch_timeout())
    }

    /// Responds to the oldest copy. Returns the response if it ends the stream.
    fn respond(&mut self, response: IdempotentResponse) -> Option<IdempotentResponse> {
        let is_last = matches!(
            response.disposition(),
            Disposition::Unrecognized | Disposition::Retry | Disposition::Invalid
        );
        let rejection = is_last.then(|| response.clone());
        self.pending.pop_front()?.respond(response);
        rejection
    }

    fn stream_ended(&mut self, error: &BroadcastError) -> IdempotentResponse {
        if let BroadcastError::Refused { info, .. } = error {
            return IdempotentResponse::unavailable(Disposition::Retry, info.clone());
        }
        let too_large =
            |reason| IdempotentResponse::new(Disposition::Invalid, Status::RequestEntityTooLarge, reason);
        // The status names the size. A proxy might send it before the responses to earlier copies.
        let oldest = self.pending.front().map_or(0, |copy| copy.request.len());
        let rejection = error
            .message_too_large()
            .filter(|reason| protos::status::rejected_bytes(reason) == Some(oldest))
            .and_then(|reason| self.respond(too_large(reason)));
        rejection.unwrap_or_else(|| lost(error.to_string()))
    }

    /// Fails the pending copies, and for a while the new ones too, so that they go to another orderer immediately.
    async fn fail(&mut self, failure: IdempotentResponse) {
        self.pending
            .drain(..)
            .for_each(|copy| copy.respond(failure.clone()));
        let (delay, unsent) = match failure.disposition() {
            Disposition::Unrecognized => (UNRECOGNIZED_DELAY, failure),
            Disposition::Unknown => (RETRY_DELAY, Attempt::unreachable(failure.info)),
            _ => (RETRY_DELAY, failure),
        };
        let until = Instant::now() + delay;
        while Instant::now() < until
            && let Ok(Some(copy)) = timeout_at(until, self.queue.recv()).await
        {
            copy.respond(unsent.clone());
        }
    }
}
