//! One Broadcast stream: read, enqueue, answer, all three at the same time; or one envelope without these stages.
//!
//! | module | holds |
//! |---|---|
//! | `read` | the first stage: batches of what the client sends, given to the pool to be checked |
//! | `answer` | the last: a response for each envelope, until one is refused |
//! | `single` | no stages, for the first envelope of a stream: most clients send no other one |

mod answer;
mod read;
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
use crate::codec::{self, MessageStream, ReplyBody, ReplySink};
use crate::config::Acknowledge;
use crate::metrics::Call;
use crate::multichannel::intake::{CheckError, CheckedBatch, Enqueued, PendingCheck, Refusal};
use crate::tasks::RunningTask;
use crate::telemetry::TraceParent;

/// Replies queued for a client that reads slowly; each may stand for a whole batch.
const REPLIES_MAX: usize = 16;
/// Batches that are being checked.
const BATCHES_MAX: usize = 8;

/// One call of a client.
pub(super) struct Stream {
    pub(super) service: Arc<Broadcast>,
    pub(super) level: Acknowledge,
    pub(super) client: SocketAddr,
    pub(super) trace_parent: Option<TraceParent>,
    /// None: the client's rate is not limited.
    pub(super) paced: Option<ThrottledClient>,
    /// Counts the stream while it is open.
    pub(super) _running: RunningTask,
}

/// A client whose rate is limited.
pub(super) struct ThrottledClient {
    pub(super) throttle: Throttle,
    pub(super) client: Client,
}

/// From the reading stage.
enum ReaderOutput {
    Batch {
        check: PendingCheck<CheckedBatch>,
        permit: Arc<OwnedSemaphorePermit>,
    },
    End(Status),
}

/// For the answering stage.
enum Answer {
    Enqueued {
        envelopes: Enqueued,
        /// Memory that they take until they are answered. None: it is the only envelope of its stream.
        permit: Option<Arc<OwnedSemaphorePermit>>,
    },
    /// The stream ends with this response.
    Refused(Refusal),
    /// The stream ends with this status.
    End(Status),
}

impl Answer {
    fn new(result: Result<Enqueued, Refusal>, permit: Option<Arc<OwnedSemaphorePermit>>) -> Self {
        match result {
            Ok(envelopes) => Self::Enqueued { envelopes, permit },
            Err(refusal) => Self::Refused(refusal),
        }
    }
}

impl Stream {
    /// Serves the stream: its first envelope without stages, the others on a task of their own.
    pub(super) async fn serve<B>(self, mut messages: MessageStream<B>, call: Call) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::fmt::Display + Send,
    {
        let first = self.first(&mut messages).await;
        let (sink, response) = codec::reply_channel(REPLIES_MAX, call);
        response.map(|body| body.made_by(self.run_single(first, messages, sink)))
    }

    /// Leaves the stream to a task of its own, behind the answer to its first envelope if there is one.
    fn spawn<B>(self, first: Option<Answer>, messages: MessageStream<B>, sink: ReplySink)
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::fmt::Display + Send,
    {
        tokio::spawn(self.run(first, messages, sink));
    }

    /// Runs the three stages to the end of the stream.
    async fn run<B>(self, first: Option<Answer>, messages: MessageStream<B>, sink: ReplySink)
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let (batch_sender, batches) = mpsc::channel(BATCHES_MAX);
        // Bounded by the memory that the reading stage may use. A bound of its own would let a client that reads no answers
        // keep what it sent from being ordered, and with it the memory.
        let (answer_sender, answers) = mpsc::unbounded_channel();
        if let Some(first) = first {
            // Its receiver is here.
            let _ = answer_sender.send(first);
        }
        let work = async {
            tokio::join!(
                self.read(messages, batch_sender),
                self.enqueue(batches, answer_sender)
            );
        };
        let answer = self.answer(answers, &sink);
        tokio::pin!(answer);
        // The answering stage decides when the stream is over: after a refusal the others are dropped as they stand.
        let ended = tokio::select! {
            biased;
            ended = &mut answer => ended,
            () = work => answer.await,
        };
        if let Ok(status) = ended {
            sink.end(status).await;
        }
    }

    /// The second stage: enqueues each batch once it is checked.
    async fn enqueue(
        &self,
        mut batches: mpsc::Receiver<ReaderOutput>,
        answers: mpsc::UnboundedSender<Answer>,
    ) {
        while let Some(read) = batches.recv().await {
            // Sending fails when the client has disconnected.
            let last = match read {
                ReaderOutput::Batch { check, permit } => match check.result().await {
                    Ok(batch) => {
                        let report = |result| {
                            answers
                                .send(Answer::new(result, Some(Arc::clone(&permit))))
                                .is_ok()
                        };
                        if self.service.intake.enqueue(batch, report).await {
                            continue;
                        }
                        return;
                    }
                    Err(error) => self.failed(&error),
                },
                ReaderOutput::End(status) => Answer::End(status),
            };
            let _ = answers.send(last);
            return;
        }
    }

    /// The end of a stream whose envelopes could not be checked.
    fn failed(&self, error: &CheckError) -> Answer {
        tracing::error!(target: LOGGER, "stream of {} ends: {error}", self.client);
        Answer::End(Status::internal(error.to_string()))
    }
}

/// The end of idle streams when the node stops.
fn stopping() -> Status {
    Status::unavailable("the node is stopping")
}
