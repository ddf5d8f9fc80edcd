//! The Broadcast RPC: sends one response per envelope, in order.
//!
//! ```text
//!          up to 128 per batch           checks, on the pool       chain accepts       saved or committed
//! client ───────────────────────> read ───────────────────> enqueue ───────────> respond ────────────────────> client
//! ```
//!
//! The three stages of a stream run concurrently, so a pipelining client never waits for a round trip. A stream with a
//! single envelope needs no task, and its whole response is sent in one piece. The first non-SUCCESS response closes
//! the stream with gRPC status OK; later envelopes are not ordered (`docs/spec/behaviour.md` §1.1).
//!
//! | module | contents |
//! |---|---|
//! | [`acknowledge`] | when SUCCESS is sent: setting and request metadata |
//! | [`refusals`] | rate-limited logging of rejections |
//! | [`reply`] | responses, encoded once |
//! | `stream` | the stages |
//!
//! Validation and submission to the chains are in `multichannel::intake`.

pub mod acknowledge;
pub mod refusals;
pub mod reply;
mod stream;

use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::Body;
use tokio::sync::watch;

use crate::api::request_trace::RequestTrace;
use crate::api::throttle::{Client, Throttle};
use crate::codec::{self, MessageStream, ReceiveBudget, ReplyBody};
use crate::config::Acknowledge;
use crate::metrics::Metrics;
use crate::multichannel::intake::Intake;
use crate::tasks::Tasks;
use crate::telemetry::TraceParent;
use crate::tls::Peer;
use refusals::Refusals;
use stream::ThrottledClient;

/// Logger name of this service, the same as in Fabric.
pub const LOGGER: &str = "orderer.common.broadcast";

/// The Broadcast service of one listener, shared by its streams.
pub struct Broadcast {
    pub intake: Arc<Intake>,
    /// Default acknowledgement level.
    pub acknowledge: Acknowledge,
    /// Maximum message size in bytes.
    pub recv_bytes_max: usize,
    /// Memory budget for large messages.
    pub budget: ReceiveBudget,
    /// Set on shutdown, which closes idle streams.
    pub stopping: watch::Receiver<bool>,
    pub refusals: Arc<Refusals>,
    /// Tracks the node's open streams.
    pub tasks: Tasks,
    /// Writes envelopes to files, if that is enabled.
    pub trace: Option<RequestTrace>,
    pub metrics: Arc<Metrics>,
    /// Limits the rate of each client, if that is enabled.
    pub throttle: Option<Throttle>,
}

impl Broadcast {
    /// Serves one call. Must be called within a `tokio` runtime, which runs the stream.
    pub async fn call<B>(self: &Arc<Self>, request: Request<B>, peer: &Peer) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::fmt::Display + Send,
    {
        let method = &self.metrics.families().grpc.broadcast;
        let level = acknowledge::requested_level(request.headers(), self.acknowledge);
        let (level, is_idempotent) = match (level, acknowledge::is_idempotent(request.headers())) {
            (Err(status), _) | (_, Err(status)) => return codec::refusal(&status, method.begin()),
            (Ok(_), Ok(true)) => (Acknowledge::Committed, true),
            (Ok(level), Ok(false)) => (level, false),
        };
        let call = method.begin();
        let trace_parent = TraceParent::from_headers(request.headers());
        let budget = self.budget.for_stream(peer.remote_addr);
        let messages = MessageStream::new(request.into_body(), self.recv_bytes_max, budget.clone())
            .counting(method.messages_received());
        let stream = stream::Stream {
            service: Arc::clone(self),
            level,
            is_idempotent,
            client: peer.remote_addr,
            budget,
            trace_parent,
            throttled: self.throttled(peer),
            _running: self.tasks.begin("broadcast stream", ""),
        };
        stream.serve(messages, call).await
    }

    fn throttled(&self, peer: &Peer) -> Option<ThrottledClient> {
        let throttle = self.throttle.clone()?;
        let client = Client::new(peer.certificate()?, peer.organisation?);
        Some(ThrottledClient { throttle, client })
    }
}

#[cfg(test)]
mod tests;
