//! The services `orderer.Cluster/Step` and `orderer.ClusterNodeService/Step`.
//!
//! Each message is authorised separately: this node must order its channel, and the caller must be a consenter of that
//! channel. The sender's ID comes from this lookup, never from the message. `Cluster/Step` identifies a caller by the
//! public key of its TLS certificate, and each message names its channel. On `ClusterNodeService/Step`, the first
//! message authenticates both caller and channel (`node_auth`). An error closes only the affected stream
//! (`docs/spec/behaviour.md` §6.1).

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use consensus::{Chain, ReceiveError};
use http::header::USER_AGENT;
use http::{HeaderMap, Request, Response};
use hyper::body::Body;
use logging::Excerpt;
use parking_lot::Mutex;
use protos::ChannelId;
use tokio::sync::watch;
use tonic::{Code, Status};

use super::counters::RefusalReason;
use super::directory::CallerKey;
use super::message;
use super::refusal::Refusal;
use super::tls_key::TlsKey;
use super::{Cluster, LOGGER, node_auth};
use crate::codec::budget::LARGE_BYTES_MIN;
use crate::codec::{self, MessageStream, ReceiveBudget, ReplyBody};
use crate::metrics::{Call, Metrics};
use crate::tasks;
use crate::tls::Peer;

/// Maximum number of messages per batch.
const BATCH_COUNT_MAX: usize = 64;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Memory budget for incoming large messages from one BFT member. A message above the budget is received on its own.
const MEMBER_BUDGET_BYTES: u32 = 64 << 20;
/// Upper bound on the framing overhead of a consensus message, in bytes.
const FRAMING_BYTES: usize = 64;

/// Returns the size limit for a message on a stream, given the node's limit and the largest message of the chain.
pub fn receive_limit(node_bytes_max: usize, chain_bytes_max: usize) -> usize {
    node_bytes_max.max(chain_bytes_max.saturating_add(FRAMING_BYTES))
}
/// Minimum interval between log lines for the same rejection. Keep it short: tools may wait for the line after each
/// start of a removed node (`docs/spec/dropin.md` §2).
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(1);
/// How often a stream checks its caller's certificate.
const CERTIFICATE_CHECK_INTERVAL: Duration = Duration::from_mins(5);

/// Looks up the destination chains of incoming messages.
pub trait Receivers: Send + Sync {
    /// Returns the chain of `channel`, or `None` if this node does not order the channel.
    fn chain(&self, channel: &ChannelId) -> Option<Arc<dyn Chain>>;
}

/// The services of one listener.
#[derive(Clone)]
pub struct Step {
    cluster: Arc<Cluster>,
    receivers: Arc<dyn Receivers>,
    recv_bytes_max: usize,
    budget: ReceiveBudget,
    /// One budget per BFT member, since a Byzantine member could exhaust a shared budget with incomplete messages.
    member_budgets: Arc<Mutex<HashMap<CallerKey, ReceiveBudget>>>,
    stopping: watch::Receiver<bool>,
}

impl Step {
    /// Creates a service that runs until `stopping` is set. Messages are limited to `recv_bytes_max` bytes, unless a
    /// BFT channel needs more.
    ///
    /// Large messages use a separate memory budget, and only while being received: replication frees the memory of
    /// client envelopes, so it must not wait for that memory. Once received, messages are bounded by each chain's
    /// inbox.
    pub fn new(
        cluster: Arc<Cluster>,
        receivers: Arc<dyn Receivers>,
        recv_bytes_max: usize,
        stopping: watch::Receiver<bool>,
    ) -> Self {
        Self {
            cluster,
            receivers,
            recv_bytes_max,
            budget: ReceiveBudget::default(),
            member_budgets: Arc::default(),
            stopping,
        }
    }

    pub fn metrics(&self) -> &Arc<Metrics> {
        self.cluster.metrics()
    }

    /// Serves one call of `Cluster/Step`. Must be called within a `tokio` runtime, which runs the stream.
    pub fn call<B>(&self, request: Request<B>, peer: &Peer) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::fmt::Display + Send,
    {
        let call = self.metrics().families().grpc.step.begin();
        let origin = Origin::from_peer(peer);
        let Ok(key) = TlsKey::from_der(&origin.certificate).map(CallerKey::Tls) else {
            let status = self.refuse(Refusal::no_certificate(), &origin);
            return codec::refusal(&status, call);
        };
        let directory = &self.cluster.directory;
        directory.record_call(&key, Instant::now());
        directory.runs(&key, is_other(request.headers()));
        // An unknown caller is rejected after its first message, which may not use the large-message budget.
        let bytes_max = if directory.knows(&key) {
            peer.window.widen();
            self.recv_bytes_max
        } else {
            self.recv_bytes_max.min(LARGE_BYTES_MIN)
        };
        let messages = self.messages(request, bytes_max, &call);
        let stream = Stream {
            step: self.clone(),
            origin,
            key,
            channel: None,
        };
        self.serve(call, stream.run(messages))
    }

    /// Serves one call of `ClusterNodeService/Step`.
    pub fn call_node<B>(&self, request: Request<B>, peer: &Peer) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::fmt::Display + Send,
    {
        let call = self.metrics().families().grpc.node_step.begin();
        let mut messages = self.messages(request, self.recv_bytes_max.min(LARGE_BYTES_MIN), &call);
        let (step, peer) = (self.clone(), peer.clone());
        self.serve(call, async move {
            match step.authenticate(&peer, &mut messages).await {
                Ok(stream) => stream.run(messages).await,
                Err(status) => status,
            }
        })
    }

    fn messages<B>(&self, request: Request<B>, bytes_max: usize, call: &Call) -> MessageStream<B>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        MessageStream::new(request.into_body(), bytes_max, self.budget.clone())
            .with_memory_while_receiving()
            .counting(call.method().messages_received())
    }

    /// Spawns `stream` and responds with its final status.
    fn serve(
        &self,
        call: Call,
        stream: impl Future<Output = Status> + Send + 'static,
    ) -> Response<ReplyBody> {
        let (sink, response) = codec::reply_channel(1, call);
        let counted = self.metrics().families().cluster.ingress_streams.count_one();
        tokio::spawn(async move {
            let status = stream.await;
            drop(counted);
            sink.end(status).await;
        });
        response
    }

    /// Authenticates the first message and returns the stream of its sender.
    async fn authenticate<B>(&self, peer: &Peer, messages: &mut MessageStream<B>) -> Result<Stream, Status>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let origin = Origin::from_peer(peer);
        let mut stopping = self.stopping.clone();
        let first = tokio::select! {
            first = messages.next() => first.map_err(|status| self.broken(status, &origin))?,
            () = tasks::stop_requested(&mut stopping) => return Err(Status::unavailable("the node is stopping")),
        };
        let directory = &self.cluster.directory;
        let proven = node_auth::authenticate(first.unwrap_or_default(), peer.session.as_ref(), directory);
        let (channel, key) =
            proven.map_err(|why| self.refuse(Refusal::access_denied(&why.to_string()), &origin))?;
        directory.record_call(&key, Instant::now());
        peer.window.widen();
        messages.set_budget(self.budget_for(&key));
        Ok(Stream {
            step: self.clone(),
            origin,
            key,
            channel: Some(channel),
        })
    }

    fn budget_for(&self, member: &CallerKey) -> ReceiveBudget {
        let mut budgets = self.member_budgets.lock();
        budgets.retain(|_, budget| budget.is_shared());
        let budget = budgets.entry(member.clone());
        budget
            .or_insert_with(|| ReceiveBudget::with_bytes(MEMBER_BUDGET_BYTES))
            .clone()
    }

    /// Counts and logs a rejection, and returns the status that closes the stream.
    fn refuse(&self, refusal: Refusal, origin: &Origin) -> Status {
        self.log_refusal(&refusal, origin.address);
        refusal.status
    }

    /// Counts and logs a read error, and returns the status that closes the stream.
    fn broken(&self, status: Status, origin: &Origin) -> Status {
        // The connection broke, or the caller cancelled the stream.
        if status.code() == Code::Cancelled {
            return status;
        }
        self.refuse(Refusal::broken(status, &origin.certificate), origin)
    }

    fn log_refusal(&self, refusal: &Refusal, address: SocketAddr) {
        let counters = self.cluster.counters();
        counters.count_refused(refusal.reason);
        let count = counters.refused(refusal.reason);
        let text = format!(
            "Stream from {} ended: {}{}",
            address.ip(),
            Excerpt::message(refusal.status.message()),
            Excerpt::message(&refusal.detail),
        );
        let channel = Excerpt::name(&refusal.channel);
        let tail = format!("({count} of this kind since startup) channel={channel}");
        if refusal.lost > 0 {
            let lost = refusal.lost;
            tracing::warn!(target: LOGGER, "Lost {lost} envelopes that another orderer had accepted: {text} channel={channel}");
        }
        // An unknown caller controls the certificate, channel and IDs, so rate-limiting by the full text would let it
        // flood the log.
        let known = Some(&refusal.channel).filter(|channel| self.cluster.directory.has(channel));
        let kind = format!("{:?} {} {known:?}", refusal.reason, address.ip());
        let messages = self.cluster.messages();
        if messages
            .admit_within(REFUSAL_LOG_INTERVAL, kind, Instant::now())
            .is_some()
        {
            tracing::info!(target: LOGGER, "{text} {tail}");
        } else {
            tracing::debug!(target: LOGGER, "{text} {tail}");
        }
    }
}

/// Returns true if the caller runs another implementation. Ordain sends no user agent.
fn is_other(headers: &HeaderMap) -> bool {
    headers.contains_key(USER_AGENT)
}

/// The origin of a call.
struct Origin {
    address: SocketAddr,
    /// The caller's DER certificate; empty if none was presented.
    certificate: Bytes,
}

impl Origin {
    fn from_peer(peer: &Peer) -> Self {
        Self {
            address: peer.remote_addr,
            certificate: Bytes::copy_from_slice(peer.certificate().unwrap_or_default()),
        }
    }
}

struct Stream {
    step: Step,
    origin: Origin,
    key: CallerKey,
    /// `None` if each message names its channel.
    channel: Option<String>,
}

impl Stream {
    /// Forwards messages until the caller closes the stream or an error occurs.
    async fn run<B>(self, mut messages: MessageStream<B>) -> Status
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let mut stopping = self.step.stopping.clone();
        let mut batch = Vec::new();
        let mut checked_at = None;
        let mut leaderless = None;
        loop {
            // The config may have changed. A `ViewChange` precedes the large messages on the same stream, so the limit
            // is refreshed before they arrive.
            if let Some(channel) = &self.channel {
                messages.set_bytes_max(self.bytes_max(channel));
            }
            let read = tokio::select! {
                biased;
                read = messages.next_batch(&mut batch, BATCH_COUNT_MAX, BATCH_BYTES_MAX) => read,
                () = std::future::ready(()), if leaderless.is_some() => break,
                () = tasks::stop_requested(&mut stopping) => return Status::unavailable("the node is stopping"),
            };
            let half_closed = batch.is_empty() && read.is_ok();
            self.check_certificate(&mut checked_at);
            match self.take_all(&mut batch).await {
                Ok(()) => {}
                // The sender has already acknowledged these envelopes to its clients, so forward all received messages
                // before reporting the error.
                Err(refusal) if refusal.reason == RefusalReason::NoLeader => leaderless = Some(refusal),
                Err(refusal) => return self.step.refuse(refusal, &self.origin),
            }
            if half_closed {
                break;
            }
            if let Err(status) = read {
                return self.step.broken(status, &self.origin);
            }
        }
        leaderless.map_or_else(
            || Status::ok(""),
            |refusal| self.step.refuse(refusal, &self.origin),
        )
    }

    /// Returns the node's message size limit, or the chain's limit if its protocol needs larger messages.
    fn bytes_max(&self, channel: &str) -> usize {
        let caller = self.step.cluster.directory.caller(channel, &self.key).ok();
        let chain = caller.and_then(|(channel, _)| self.step.receivers.chain(&channel));
        let needed = chain.map_or(0, |chain| chain.message_bytes_max());
        receive_limit(self.step.recv_bytes_max, needed)
    }

    /// Forwards a batch. A missing leader is reported only after the last message.
    async fn take_all(&self, batch: &mut Vec<Bytes>) -> Result<(), Refusal> {
        let mut leaderless = Ok(());
        let mut batch = batch.drain(..);
        while let Some(message) = batch.next() {
            match self.take(message).await {
                Ok(()) => {}
                Err(refusal) if refusal.reason == RefusalReason::NoLeader => leaderless = Err(refusal),
                Err(mut refusal) => {
                    if refusal.lost > 0 {
                        refusal.lost += batch.len();
                    }
                    return Err(refusal);
                }
            }
        }
        leaderless
    }

    async fn take(&self, message: Bytes) -> Result<(), Refusal> {
        let (name, message) = match &self.channel {
            None => message::decode(message),
            Some(channel) => message::decode_node(message).map(|message| (channel.clone(), message)),
        }
        .map_err(|error| Refusal::undecodable(&error))?;
        let directory = &self.step.cluster.directory;
        let (channel, from) = directory
            .caller(&name, &self.key)
            .map_err(|reason| self.not_authorized(reason, &name))?;
        let Some(chain) = self.step.receivers.chain(&channel) else {
            return Err(self.not_authorized(RefusalReason::UnknownChannel, &name));
        };
        if message.is_forgotten() {
            // Reading pauses meanwhile, so HTTP/2 applies backpressure to the sender.
            let taken = chain.receive_when_room(from, message).await;
            // On BFT channels, the sender retains the envelope until it is in a block.
            let is_kept = |error: &ReceiveError| {
                self.channel.is_some() || matches!(error, ReceiveError::NoLeader { .. })
            };
            return taken.map_err(|error| Refusal {
                lost: usize::from(!is_kept(&error)),
                ..Refusal::rejected_by_chain(&error, from.0, name)
            });
        }
        match chain.receive(from, message) {
            Ok(()) => Ok(()),
            Err(ReceiveError::Full) => {
                self.step.cluster.counters().count_inbox_full();
                Ok(())
            }
            Err(error) => Err(Refusal::rejected_by_chain(&error, from.0, name)),
        }
    }

    fn not_authorized(&self, reason: RefusalReason, channel: &str) -> Refusal {
        let certificate = &self.origin.certificate;
        match &self.key {
            _ if reason == RefusalReason::UnknownChannel => Refusal::unknown_channel(certificate, channel),
            CallerKey::Enrolment(id, _) => Refusal::stale(id.0, channel),
            CallerKey::Tls(_) => {
                let known = self.step.cluster.directory.describe(channel);
                Refusal::not_a_consenter(certificate, channel, &known)
            }
        }
    }

    fn check_certificate(&self, checked_at: &mut Option<Instant>) {
        let now = Instant::now();
        if checked_at.is_none_or(|last| now.saturating_duration_since(last) >= CERTIFICATE_CHECK_INTERVAL) {
            *checked_at = Some(now);
            let whose = format!("client certificate of {}", self.origin.address.ip());
            let expiry = self.step.cluster.expiry();
            expiry.check(&self.origin.certificate, &whose);
        }
    }
}
