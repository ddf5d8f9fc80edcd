//! Submits envelopes, with many in flight and responses in order (`docs/spec/behaviour.md` §1).
//!
//! ```text
//! BroadcastSender ──envelopes──> orderer ──one response each, in order> BroadcastAnswers
//!        └──────────── waits while `in_flight_max` are pending ────────────────┘
//! ```
//!
//! The server closes the stream after the first response other than SUCCESS, without reading subsequent envelopes.
//! Nothing is resent: the error reports the number of in-flight envelopes, and the caller decides whether a duplicate
//! is acceptable.
//!
//! On BFT channels, use a [`BroadcastGroup`] instead of a single orderer.

mod group;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use prost::Message as _;
use protos::status::{MESSAGE_TOO_LARGE, STREAM_IDLE, TOO_MANY_STREAMS};
use protos::wire::common;
use protos::wire::orderer::BroadcastResponse;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::task::{JoinHandle, JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status, Streaming};

use crate::connection::{Connection, describe};

pub use group::BroadcastGroup;
// Not part of the API: exported for the simulation and for `ordain`.
pub(crate) use group::{NONE_ACCEPTED, TOO_FEW, is_undecided};
pub(crate) use protos::status::OUTCOME_UNKNOWN;
#[doc(hidden)]
pub use {
    crate::submit::attempt::{Attempt, Conclusion},
    crate::submit::idempotent::BFT_CONSENTERS_MIN,
    crate::submit::link::{SendOutcome, Verdicts},
    crate::submit::prepared::{is_first_saved_line, is_saved},
    crate::submit::watch::{Watch, WatchGuard},
    group::Tally,
};

const PATH: &str = "/orderer.AtomicBroadcast/Broadcast";
/// Request metadata that chooses the acknowledgement level of a stream.
const ACKNOWLEDGE: &str = "x-acknowledge";
/// The encoding of the most common response: SUCCESS without text (field 1 = 200).
const PLAIN_SUCCESS: [u8; 3] = [0x08, 0xc8, 0x01];

/// The meaning of SUCCESS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledge {
    /// The envelope is on the responding node's disk. Fabric's orderers respond from memory.
    Accepted,
    /// The envelope is in a block that is durable on the responding node. Other implementations ignore this level and
    /// respond as for [`Accepted`](Self::Accepted).
    Committed,
}

impl Acknowledge {
    /// The value in the request metadata.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Committed => "committed",
        }
    }
}

/// Options for a broadcast stream.
#[derive(Clone, Copy, Debug)]
pub struct BroadcastOptions {
    /// The acknowledgement level, or `None` for the server's default.
    pub acknowledge: Option<Acknowledge>,
    /// Maximum number of in-flight envelopes, at least 1.
    pub in_flight_max: usize,
}

impl BroadcastOptions {
    fn window(self) -> usize {
        self.in_flight_max.clamp(1, Semaphore::MAX_PERMITS)
    }
}

impl Default for BroadcastOptions {
    fn default() -> Self {
        Self {
            acknowledge: None,
            in_flight_max: 128,
        }
    }
}

/// An error that ended a stream before all envelopes were acknowledged.
#[derive(Debug, thiserror::Error)]
pub enum BroadcastError {
    /// The server rejected an envelope, or closed the stream before it, and has not read the subsequent ones.
    /// The envelope is in no block, unless [`is_outcome_unknown`](Self::is_outcome_unknown) returns true.
    #[error(
        "envelope {index} {}: {} {info}",
        if info.starts_with(OUTCOME_UNKNOWN) { "is not confirmed" } else { "was refused" },
        status_name(*status)
    )]
    Refused {
        /// Zero-based index of the envelope on this stream. All earlier envelopes were acknowledged.
        index: u64,
        /// The `common.Status` code.
        status: i32,
        /// The reason that the server gave.
        info: String,
    },
    /// The connection broke. The outcome of the in-flight envelopes is unknown.
    #[error(
        "the stream failed with {unanswered} envelopes in flight: {}",
        describe(source)
    )]
    Broken {
        /// The number of envelopes acknowledged on this stream.
        acknowledged: u64,
        /// The number of sent envelopes without a response.
        unanswered: u64,
        /// The gRPC status.
        source: Box<Status>,
    },
    /// The server closed the stream without responding to all envelopes.
    #[error("the server closed the stream with {unanswered} envelopes in flight")]
    Ended {
        /// The number of envelopes acknowledged on this stream.
        acknowledged: u64,
        /// The number of sent envelopes without a response.
        unanswered: u64,
    },
    /// The server sent more responses than envelopes.
    #[error("the server sent an unexpected response after {index} envelopes")]
    Unasked {
        /// Number of envelopes.
        index: u64,
    },
    /// A response is not a valid `orderer.BroadcastResponse`.
    #[error("cannot decode response {index}: {source}")]
    Malformed {
        /// Zero-based index of the response.
        index: u64,
        /// The decoding error.
        source: prost::DecodeError,
    },
}

impl BroadcastError {
    /// Whether the rejected envelope may still be committed. Ordain nodes indicate this with a prefix in the message.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Refused { info, .. } => info.starts_with(OUTCOME_UNKNOWN),
            _ => true,
        }
    }

    /// Returns the reason if the oldest in-flight envelope exceeds the server's message size limit.
    pub(crate) fn message_too_large(&self) -> Option<String> {
        let Self::Broken { source, .. } = self else {
            return None;
        };
        let reason = source.message();
        reason
            .contains(MESSAGE_TOO_LARGE)
            .then(|| format!("{reason}; send less data, or raise General.MaxRecvMsgSize on the orderers"))
    }

    /// Whether another orderer, or the same one later, may accept the envelope.
    pub fn is_passing(&self) -> bool {
        match self {
            Self::Refused { status, .. } => *status == common::Status::ServiceUnavailable as i32,
            Self::Broken { .. } | Self::Ended { .. } => true,
            Self::Unasked { .. } | Self::Malformed { .. } => false,
        }
    }
}

/// Returns the name of a `common.Status`, or its number if the status is unknown.
pub fn status_name(status: i32) -> String {
    common::Status::try_from(status).map_or_else(
        |_| format!("status {status}"),
        |known| known.as_str_name().to_owned(),
    )
}

/// The stream has ended; [`BroadcastAnswers::next`] returns the cause.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the broadcast stream has ended")]
pub struct StreamEnded;

/// The sending half. Dropping it closes the request stream; responses still arrive.
#[derive(Debug)]
pub struct BroadcastSender {
    messages: mpsc::Sender<Bytes>,
    window: Arc<Semaphore>,
    sent: Arc<AtomicU64>,
}

/// The receiving half of a stream. The sender blocks unless the responses are read.
#[derive(Debug)]
pub struct BroadcastAnswers {
    stream: Responses,
    window: Arc<Semaphore>,
    sent: Arc<AtomicU64>,
    responded: u64,
}

/// A server may delay its headers until its first response, so envelopes are sent before the stream is open.
#[derive(Debug)]
enum Responses {
    Opening(JoinHandle<Result<Streaming<Bytes>, Status>>),
    Open(Box<Streaming<Bytes>>),
    /// Responses decided by a quorum of orderers.
    Group {
        responses: mpsc::Receiver<Bytes>,
        _task: JoinSet<()>,
    },
    Ended,
}

/// Opens a stream. Errors are returned by the first [`BroadcastAnswers::next`].
///
/// Must be called within a tokio runtime, which drives the stream.
pub fn open(connection: &Connection, options: BroadcastOptions) -> (BroadcastSender, BroadcastAnswers) {
    let metadata = options.acknowledge.map(|level| (ACKNOWLEDGE, level.as_str()));
    open_with_metadata(connection, options.window(), metadata)
}

/// Opens a stream for the messages in [`protos::idempotent`].
pub(crate) fn open_idempotent(connection: &Connection, window: usize) -> (BroadcastSender, BroadcastAnswers) {
    open_with_metadata(connection, window, Some((protos::idempotent::METADATA, "true")))
}

fn open_with_metadata(
    connection: &Connection,
    window: usize,
    metadata: Option<(&'static str, &'static str)>,
) -> (BroadcastSender, BroadcastAnswers) {
    let (messages, queue) = mpsc::channel(window);
    let mut request = Request::new(ReceiverStream::new(queue));
    if let Some((key, value)) = metadata {
        request
            .metadata_mut()
            .insert(key, MetadataValue::from_static(value));
    }
    let connection = connection.clone();
    let opening = tokio::spawn(async move { connection.stream(PATH, request).await });
    split(messages, Responses::Opening(opening))
}

/// Opens a stream to a local task, which receives the envelopes and sends a serialized response to each.
pub(crate) fn relay<F>(
    options: BroadcastOptions,
    run: impl FnOnce(mpsc::Receiver<Bytes>, mpsc::Sender<Bytes>) -> F,
) -> (BroadcastSender, BroadcastAnswers)
where
    F: Future<Output = ()> + Send + 'static,
{
    let (messages, envelopes) = mpsc::channel(options.window());
    let (responding, responses) = mpsc::channel(options.window());
    let mut task = JoinSet::new();
    task.spawn(run(envelopes, responding));
    split(
        messages,
        Responses::Group {
            responses,
            _task: task,
        },
    )
}

/// Opens a stream over two queues, which needs no runtime. Not part of the API: exported for the simulation.
#[doc(hidden)]
pub fn over_queues(
    envelopes: mpsc::Sender<Bytes>,
    responses: mpsc::Receiver<Bytes>,
) -> (BroadcastSender, BroadcastAnswers) {
    let task = JoinSet::new();
    split(
        envelopes,
        Responses::Group {
            responses,
            _task: task,
        },
    )
}

fn split(messages: mpsc::Sender<Bytes>, stream: Responses) -> (BroadcastSender, BroadcastAnswers) {
    let window = Arc::new(Semaphore::new(messages.max_capacity()));
    let sent = Arc::new(AtomicU64::new(0));
    let responses = BroadcastAnswers {
        stream,
        window: window.clone(),
        sent: sent.clone(),
        responded: 0,
    };
    (
        BroadcastSender {
            messages,
            window,
            sent,
        },
        responses,
    )
}

/// Submits `envelopes` in order on a new stream, and waits for all responses.
pub async fn submit_all(
    connection: &Connection,
    options: BroadcastOptions,
    envelopes: impl IntoIterator<Item = Bytes>,
) -> Result<u64, BroadcastError> {
    let (sender, mut responses) = open(connection, options);
    let send = async {
        for envelope in envelopes {
            if sender.send(envelope).await.is_err() {
                break;
            }
        }
        drop(sender);
    };
    let receive = async {
        while responses.next().await?.is_some() {}
        Ok(responses.acknowledged())
    };
    tokio::join!(send, receive).1
}

impl BroadcastSender {
    /// Sends a serialized envelope; waits while the window is full.
    pub async fn send(&self, envelope: Bytes) -> Result<(), StreamEnded> {
        self.ready().await?.send(envelope)
    }

    /// Waits until the window has capacity for an envelope.
    pub async fn ready(&self) -> Result<Slot<'_>, StreamEnded> {
        let permit = self.window.acquire().await.map_err(|_| StreamEnded)?;
        Ok(Slot { sender: self, permit })
    }
}

/// A reserved slot for one envelope in a stream's window, released when dropped.
#[derive(Debug)]
pub struct Slot<'a> {
    sender: &'a BroadcastSender,
    permit: SemaphorePermit<'a>,
}

impl Slot<'_> {
    /// Sends a serialized envelope without waiting.
    pub fn send(self, envelope: Bytes) -> Result<(), StreamEnded> {
        // Count first, because the response may arrive before this task continues.
        self.sender.sent.fetch_add(1, Ordering::AcqRel);
        // The queue has the same capacity as the window.
        if self.sender.messages.try_send(envelope).is_err() {
            self.sender.sent.fetch_sub(1, Ordering::AcqRel);
            return Err(StreamEnded);
        }
        self.permit.forget();
        Ok(())
    }
}

/// Unblocks senders, because no more responses will be read.
impl Drop for BroadcastAnswers {
    fn drop(&mut self) {
        self.window.close();
    }
}

impl BroadcastAnswers {
    /// Returns the number of envelopes acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.responded
    }

    /// Waits for the next acknowledgement and returns the zero-based index of its envelope on this stream. Returns
    /// `None` once the sender has been dropped and all envelopes are acknowledged. The first error ends the stream.
    pub async fn next(&mut self) -> Result<Option<u64>, BroadcastError> {
        let outcome = self.receive().await;
        if !matches!(outcome, Ok(Some(_))) {
            self.stream = Responses::Ended;
            self.window.close();
        }
        outcome
    }

    async fn receive(&mut self) -> Result<Option<u64>, BroadcastError> {
        if matches!(self.stream, Responses::Ended) {
            return Ok(None);
        }
        let Some(reply) = self.message().await.map_err(|source| self.broken(source))? else {
            return self.ended();
        };
        let index = self.responded;
        if reply[..] != PLAIN_SUCCESS {
            let response = BroadcastResponse::decode(reply)
                .map_err(|source| BroadcastError::Malformed { index, source })?;
            if response.status != common::Status::Success as i32 {
                return Err(BroadcastError::Refused {
                    index,
                    status: response.status,
                    info: response.info,
                });
            }
        }
        self.count_response().map(Some)
    }

    /// Returns the next encoded response, whatever its status. Must not be called again after an error.
    pub(crate) async fn next_message(&mut self) -> Result<Bytes, BroadcastError> {
        let message = self.message().await.map_err(|source| self.broken(source))?;
        let message = message.ok_or(BroadcastError::Ended {
            acknowledged: self.responded,
            unanswered: self.in_flight(),
        })?;
        self.count_response().map(|_| message)
    }

    fn count_response(&mut self) -> Result<u64, BroadcastError> {
        let index = self.responded;
        if self.in_flight() == 0 {
            return Err(BroadcastError::Unasked { index });
        }
        self.responded += 1;
        self.window.add_permits(1);
        Ok(index)
    }

    async fn message(&mut self) -> Result<Option<Bytes>, Status> {
        if let Responses::Opening(opening) = &mut self.stream {
            let opened = opening
                .await
                .map_err(|_| Status::cancelled("the runtime is shutting down"))??;
            self.stream = Responses::Open(Box::new(opened));
        }
        match &mut self.stream {
            Responses::Open(stream) => stream.message().await,
            Responses::Group { responses, .. } => Ok(responses.recv().await),
            Responses::Opening(_) | Responses::Ended => Ok(None),
        }
    }

    fn in_flight(&self) -> u64 {
        self.sent.load(Ordering::Acquire).saturating_sub(self.responded)
    }

    /// Whether `status` shows that the server has processed no envelope without a response. The code does not suffice,
    /// because gRPC and proxies also use it while an envelope is being processed.
    fn is_rest_unread(&self, status: &Status) -> bool {
        match status.code() {
            Code::ResourceExhausted => self.responded == 0 && status.message().starts_with(TOO_MANY_STREAMS),
            Code::DeadlineExceeded => status.message().starts_with(STREAM_IDLE),
            _ => false,
        }
    }

    fn broken(&self, source: Status) -> BroadcastError {
        if self.is_rest_unread(&source) {
            return BroadcastError::Refused {
                index: self.responded,
                status: common::Status::ServiceUnavailable as i32,
                info: source.message().to_owned(),
            };
        }
        BroadcastError::Broken {
            acknowledged: self.responded,
            unanswered: self.in_flight(),
            source: Box::new(source),
        }
    }

    fn ended(&self) -> Result<Option<u64>, BroadcastError> {
        match self.in_flight() {
            0 => Ok(None),
            in_flight => Err(BroadcastError::Ended {
                acknowledged: self.responded,
                unanswered: in_flight,
            }),
        }
    }
}

#[cfg(test)]
mod tests;
