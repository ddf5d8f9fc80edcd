//! One Broadcast stream: concurrent read, enqueue and respond stages, with a fast path for a single envelope.
//!
//! | module | contents |
//! |---|---|
//! | `read` | the first stage: reads batches and submits them for validation |
//! | `respond` | the last stage: responds to each envelope until one is rejected |
//! | `reclaim` | ends a stream whose waiting large messages delay other streams |
//! | `idempotent` | the requests and responses of idempotent submission |
//! | `single` | fast path for the first envelope, since most clients send only one |

mod idempotent;
mod read;
mod reclaim;
mod respond;
mod single;

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::Response;
use hyper::body::Body;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tonic::Status;

use super::{Broadcast, LOGGER};
use crate::api::throttle::{Client, Throttle};
use crate::codec::budget::MemoryPermit;
use crate::codec::{self, MessageStream, ReceiveBudget, ReplyBody, ReplySink};
use crate::config::Acknowledge;
use crate::metrics::Call;
use crate::multichannel::intake::{CheckError, CheckedBatch, Enqueued, PendingCheck, Refusal};
use crate::processor::cpu_budget::CORES;
use crate::tasks::RunningTask;
use crate::telemetry::TraceParent;

/// Maximum number of responses queued for a slow client; each may cover a whole batch.
const REPLIES_MAX: usize = 16;
/// Maximum number of batches being validated. More than one per core would only wait.
const BATCHES_MAX: usize = 8;

/// The state of one Broadcast call.
pub(super) struct Stream {
    pub(super) service: Arc<Broadcast>,
    pub(super) level: Acknowledge,
    pub(super) is_idempotent: bool,
    pub(super) client: SocketAddr,
    pub(super) budget: ReceiveBudget,
    pub(super) trace_parent: Option<TraceParent>,
    /// `None` if the client is not rate-limited.
    pub(super) throttled: Option<ThrottledClient>,
    /// Counts the stream while it is open.
    pub(super) _running: RunningTask,
}

/// A client whose rate is limited.
pub(super) struct ThrottledClient {
    pub(super) throttle: Throttle,
    pub(super) client: Client,
}

/// Output of the read stage.
enum ReaderOutput {
    Batch {
        check: PendingCheck<CheckedBatch>,
        permit: Arc<OwnedSemaphorePermit>,
        /// The reservation of a large message.
        memory: Option<MemoryPermit>,
    },
    End(Status),
}

/// Input of the response stage.
enum ResponseItem {
    Enqueued {
        envelopes: Enqueued,
        /// Memory reserved until the responses are sent. `None` for a single-envelope stream.
        permit: Option<Arc<OwnedSemaphorePermit>>,
    },
    /// The stream ends with this response.
    Refused(Refusal),
    /// The stream ends with this status.
    End(Status),
}

impl ResponseItem {
    fn new(result: Result<Enqueued, Refusal>, permit: Option<Arc<OwnedSemaphorePermit>>) -> Self {
        match result {
            Ok(envelopes) => Self::Enqueued { envelopes, permit },
            Err(refusal) => Self::Refused(refusal),
        }
    }
}

impl Stream {
    /// Serves the stream: the first envelope inline, the rest on a separate task.
    pub(super) async fn serve<B>(self, mut messages: MessageStream<B>, call: Call) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::fmt::Display + Send,
    {
        let first = self.first(&mut messages).await;
        let (sink, response) = codec::reply_channel(REPLIES_MAX, call);
        response.map(|body| body.driven_by(self.run_single(first, messages, sink)))
    }

    /// Moves the stream to a separate task, which first sends the pending response `first`, if any.
    fn spawn<B>(self, first: Option<ResponseItem>, messages: MessageStream<B>, sink: ReplySink)
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::fmt::Display + Send,
    {
        tokio::spawn(self.run(first, messages, sink));
    }

    /// Runs the three stages to the end of the stream.
    async fn run<B>(self, first: Option<ResponseItem>, messages: MessageStream<B>, sink: ReplySink)
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let (batch_sender, batches) = mpsc::channel(BATCHES_MAX.min(*CORES));
        // Bounded indirectly by the read stage's memory limit. With a separate bound, a client that reads no responses
        // could block the ordering of its envelopes and pin their memory.
        let (response_sender, responses) = mpsc::unbounded_channel();
        if let Some(first) = first {
            // Cannot fail: the receiver is still in scope.
            let _ = response_sender.send(first);
        }
        // Bounded by the budget for large messages.
        let (large_sender, large) = mpsc::unbounded_channel();
        let work = async {
            let responses = response_sender;
            let read = self.read(messages, batch_sender, large_sender);
            let stages = futures::future::join(read, self.enqueue(batches, &responses));
            // Each admitted envelope is reported immediately, so cancelling the stages skips no response.
            tokio::select! {
                biased;
                _ = stages => {}
                refusal = self.reclaim(large) => drop(responses.send(ResponseItem::Refused(refusal))),
            }
        };
        let response = self.send_responses(responses, &sink);
        tokio::pin!(response);
        // The response stage decides when the stream ends: after a rejection, the other stages are cancelled.
        let ended = tokio::select! {
            biased;
            ended = &mut response => ended,
            () = work => response.await,
        };
        if let Ok(status) = ended {
            sink.end(status).await;
        }
    }

    /// The second stage: enqueues each batch once it is checked.
    async fn enqueue(
        &self,
        mut batches: mpsc::Receiver<ReaderOutput>,
        responses: &mpsc::UnboundedSender<ResponseItem>,
    ) {
        while let Some(read) = batches.recv().await {
            // Sending fails when the client has disconnected.
            let last = match read {
                ReaderOutput::Batch {
                    check,
                    permit,
                    memory,
                } => match check.result().await {
                    Ok(batch) => {
                        let report = |result| {
                            responses
                                .send(ResponseItem::new(result, Some(Arc::clone(&permit))))
                                .is_ok()
                        };
                        let continues = self.service.intake.enqueue(batch, self.level, report).await;
                        // The chain has its own limit.
                        memory.inspect(MemoryPermit::release);
                        if continues {
                            continue;
                        }
                        return;
                    }
                    Err(error) => self.failed(&error),
                },
                ReaderOutput::End(status) => ResponseItem::End(status),
            };
            let _ = responses.send(last);
            return;
        }
    }

    /// Ends a stream whose envelopes could not be validated.
    fn failed(&self, error: &CheckError) -> ResponseItem {
        tracing::error!(target: LOGGER, "closing the broadcast stream from {}: {error}", self.client);
        ResponseItem::End(Status::internal(error.to_string()))
    }
}

/// The status that closes idle streams on shutdown.
fn stopping() -> Status {
    Status::unavailable("the node is stopping")
}
