//! The Deliver RPC: responds to each seek request, in order, with blocks and a final status.
//!
//! ```text
//! SeekInfo envelope -> request: parse, time, TLS hash -> channel -> seek: cursor steps -> block bytes as stored
//!                                  400                     404        access before each block: 403
//! ```
//!
//! SUCCESS keeps the stream open for the next request; any other status closes it with gRPC status OK
//! (`docs/spec/behaviour.md` §2). Pipelined requests wait in the stream.
//!
//! | module | contents |
//! |---|---|
//! | [`request`] | a request's headers and the checks on them; pure |
//! | [`access`] | checks whether a client may read, and rechecks when the config changes; pure |
//! | [`message`] | responses: stored blocks, header-only blocks and statuses |
//! | `seek` | serves one seek request |
//! | `statement` | signs statements for offline proofs, under the same access rules |
//! | [`memory_budget`] | limits the memory for blocks that are sent to readers |
//! | `chunk` | blocks that are sent: joined, whole or in parts |
//! | [`source`], `channel_source` | read access to channels for the streams |
//!
//! Seek positions are handled in `ledger::cursor`, and policies in `configtx`.

pub mod access;
mod channel_source;
mod chunk;
pub mod memory_budget;
pub mod message;
pub mod request;
mod seek;
pub mod source;
mod statement;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::Body;
use logging::Excerpt;
use logging::limiter::ClientErrorLimiter;
use protos::hash::Sha256;
use protos::wire::common::Status as WireStatus;
use tokio::sync::watch;
use tonic::Status;

use crate::api::request_trace::RequestTrace;
use crate::codec::budget::LARGE_BYTES_MIN;
use crate::codec::{self, ClientGone, MessageStream, ReceiveBudget, ReplyBody, ReplySink};
use crate::metrics::{ChannelMetrics, Metrics};
use crate::tasks::{self, Tasks};
use crate::telemetry::Telemetry;
use memory_budget::{MemoryBudget, Reader};
use request::SeekRequest;
use seek::BlockSink;
use source::Channels;

/// Logger name of this service, the same as in Fabric.
pub const LOGGER: &str = "common.deliver";

/// Maximum number of frames queued for a slow client. A large block has two frames.
const REPLIES_MAX: usize = 8;

/// The Deliver service of one listener.
#[derive(Clone)]
pub struct Deliver {
    /// The channels of this node.
    pub channels: Arc<dyn Channels>,
    /// Maximum difference between a request's timestamp and the local time.
    pub time_window: Duration,
    /// Accept expired certificates, for recovery.
    pub no_expiration_checks: bool,
    /// Whether requests must carry the hash of the client's TLS certificate. True on listeners with mutual TLS.
    pub binds_to_tls: bool,
    /// Maximum request size in bytes, capped at [`LARGE_BYTES_MIN`] on every listener.
    pub recv_bytes_max: usize,
    /// Memory budget for large messages. Deliver requests are too small to use it.
    pub budget: ReceiveBudget,
    /// Memory budget for outgoing blocks.
    pub memory: MemoryBudget,
    /// Set on shutdown. Streams then close after sending all available blocks.
    pub stopping: watch::Receiver<bool>,
    /// Rate-limits log messages about rejected requests.
    pub refusals: Arc<ClientErrorLimiter>,
    /// Tracks the node's open streams and requests.
    pub tasks: Tasks,
    /// Writes requests to files, if that is enabled.
    pub trace: Option<RequestTrace>,
    /// Records deliveries if tracing is enabled.
    pub telemetry: Option<Telemetry>,
    pub metrics: Arc<Metrics>,
}

/// The gRPC method of a stream.
#[derive(Clone, Copy)]
pub(crate) enum Method {
    Deliver,
    SignStatement,
}

/// The client of a stream.
#[derive(Clone, Debug)]
pub struct Client {
    pub address: SocketAddr,
    /// Hash of the client's TLS certificate, if one was presented.
    pub tls_hash: Option<[u8; 32]>,
}

impl Client {
    /// Creates a client from its address and DER-encoded TLS certificate.
    pub fn new(address: SocketAddr, tls_certificate: Option<&[u8]>) -> Self {
        Self {
            address,
            tls_hash: tls_certificate.map(Sha256::digest),
        }
    }
}

impl Deliver {
    /// Serves one call. Must be called within a `tokio` runtime, which runs the stream.
    pub fn call<B>(&self, request: Request<B>, client: Client) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::fmt::Display + Send,
    {
        self.call_method(Method::Deliver, request, client)
    }

    /// Like [`call`](Self::call), for either method. Both count as Deliver in the metrics.
    pub(crate) fn call_method<B>(
        &self,
        method: Method,
        request: Request<B>,
        client: Client,
    ) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::fmt::Display + Send,
    {
        let metrics = &self.metrics.families().grpc.deliver;
        let (sink, response) = codec::reply_channel(REPLIES_MAX, metrics.begin());
        let bytes_max = self.recv_bytes_max.min(LARGE_BYTES_MIN);
        let messages = MessageStream::new(request.into_body(), bytes_max, self.budget.clone())
            .counting(metrics.messages_received());
        let running = self.tasks.begin("deliver stream", "");
        let serving = self.clone().run(method, messages, sink, client);
        tokio::spawn(async move {
            let _running = running;
            serving.await;
        });
        response
    }

    async fn run<B>(self, method: Method, mut messages: MessageStream<B>, sink: ReplySink, client: Client)
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let streams = &self.metrics.families().deliver;
        streams.streams_opened.inc();
        let ended = self.serve(method, &mut messages, &sink, &client).await;
        streams.streams_closed.inc();
        if let Ok(status) = ended {
            sink.end(status).await;
        }
    }

    /// Serves requests sequentially and returns the final gRPC status.
    async fn serve<B>(
        &self,
        method: Method,
        messages: &mut MessageStream<B>,
        sink: &ReplySink,
        client: &Client,
    ) -> Result<Status, ClientGone>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let reader = self.memory.reader();
        loop {
            let received = match self.next_request(messages).await {
                Ok(Some(received)) => received,
                Ok(None) => return Ok(Status::ok("")),
                Err(status) => return Ok(status),
            };
            // Copy the request so that a long-lived stream does not retain the receive buffer.
            let received = Bytes::copy_from_slice(&received);
            if let Some(trace) = &self.trace {
                trace.record(&received);
            }
            let status = self
                .serve_request(method, received, sink, &reader, client)
                .await?;
            sink.send_messages(message::status(status), 1).await?;
            if status != WireStatus::Success {
                return Ok(Status::ok(""));
            }
        }
    }

    /// Returns the next request, or `None` when the client half-closes. An idle stream is closed on shutdown.
    async fn next_request<B>(&self, messages: &mut MessageStream<B>) -> Result<Option<Bytes>, Status>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let mut stopping = self.stopping.clone();
        tokio::select! {
            biased;
            next = messages.next() => next,
            () = tasks::stop_requested(&mut stopping) => Err(Status::unavailable("the node is stopping")),
        }
    }

    /// Serves one request and returns its final status.
    async fn serve_request(
        &self,
        method: Method,
        received: Bytes,
        sink: &ReplySink,
        reader: &Reader,
        client: &Client,
    ) -> Result<WireStatus, ClientGone> {
        match self.accept(method, received, client) {
            Ok(seek) => {
                let _running = self.tasks.begin("deliver request", seek.channel());
                let sink = BlockSink {
                    replies: sink,
                    reader,
                };
                match method {
                    Method::Deliver => seek.run(sink).await,
                    Method::SignStatement => seek.sign_statement(self.channels.identity(), sink).await,
                }
            }
            Err(status) => Ok(status),
        }
    }

    /// Validates a request before the first block is sent, in the order of `docs/spec/behaviour.md` §2.2.
    fn accept(&self, method: Method, received: Bytes, client: &Client) -> Result<seek::Seek, WireStatus> {
        let now = SystemTime::now();
        let checked = SeekRequest::parse(received).and_then(|request| {
            request.check_time(now, self.time_window)?;
            if self.binds_to_tls {
                request.check_tls(client.tls_hash.as_ref())?;
            }
            Ok(request)
        });
        let request = checked.map_err(|error| {
            if let Some(more) = self.refusals.admit("", error.kind()) {
                tracing::warn!(target: LOGGER, "rejecting deliver request from {}: {error}{more}", client.address);
            }
            WireStatus::BadRequest
        })?;
        let source = self
            .channels
            .find(request.channel())
            .inspect_err(|status| self.log_unserved(&request, client, *status))?;
        seek::Seek::begin(request, source, client.address, self, method)
    }

    fn log_unserved(&self, request: &SeekRequest, client: &Client, status: WireStatus) {
        let channel = Excerpt::name(request.channel());
        let name = status.as_str_name();
        let refusal = format!(
            "rejecting deliver for channel '{channel}' from {} with {name}",
            client.address
        );
        // In a healthy network, nodes ask each other for channels that they do not serve.
        if status == WireStatus::NotFound {
            tracing::debug!(target: LOGGER, "{refusal}: channel does not exist on this node");
        } else if let Some(more) = self.refusals.admit(request.channel(), name) {
            tracing::warn!(target: LOGGER, "{refusal}: channel cannot be read on this node{more}");
        }
    }
}

/// Records one request in the channel's metrics, and marks it completed on drop.
struct RequestMetrics {
    channel: Option<Arc<ChannelMetrics>>,
    is_success: bool,
}

impl RequestMetrics {
    /// Counts a new request. A channel that is being removed has no metrics.
    fn begin(metrics: &Metrics, channel: &str) -> Self {
        let channel = metrics.channel(channel);
        if let Some(channel) = &channel {
            channel.deliver().requests_received.inc();
        }
        Self {
            channel,
            is_success: false,
        }
    }

    fn blocks_sent(&self, count: usize) {
        if let Some(channel) = &self.channel {
            channel.deliver().blocks_sent.add(count as u64);
        }
    }
}

impl Drop for RequestMetrics {
    fn drop(&mut self) {
        if let Some(channel) = &self.channel {
            channel.deliver().completed(self.is_success);
        }
    }
}

#[cfg(test)]
mod tests;
