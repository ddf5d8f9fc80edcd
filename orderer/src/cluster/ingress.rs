//! The services `orderer.Cluster/Step` and `orderer.ClusterNodeService/Step`.
//!
//! Each message is authorised by itself: its channel must be ordered here, and the caller must be one of the channel's
//! consenters. That gives the sender's id; nothing in the message does. `Cluster/Step` knows a caller by the public key of
//! its TLS certificate, and each message names its channel. On `ClusterNodeService/Step` the first message says and proves
//! both (`node_auth`). A fault ends its own stream only (`docs/spec/behaviour.md` §6.1).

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

/// Most messages in one batch.
const BATCH_COUNT_MAX: usize = 64;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Memory for the large messages that one BFT member is sending. A larger message is received alone.
const MEMBER_BUDGET_BYTES: u32 = 64 << 20;
/// Upper bound of the bytes that a stream adds around a consensus message.
const FRAMING_BYTES: usize = 64;
/// Shortest time between two log lines with the same refusal. Tools may wait for the text after each start of a removed
/// node, so not much longer (`docs/spec/dropin.md` §2).
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(1);
/// How often a stream checks its caller's certificate.
const CERTIFICATE_PAUSE: Duration = Duration::from_mins(5);

/// The chains that messages are for.
pub trait Receivers: Send + Sync {
    /// The chain of `channel`; none if this node does not order it.
    fn chain(&self, channel: &ChannelId) -> Option<Arc<dyn Chain>>;
}

/// The services of one listener.
#[derive(Clone)]
pub struct Step {
    cluster: Arc<Cluster>,
    receivers: Arc<dyn Receivers>,
    recv_bytes_max: usize,
    budget: ReceiveBudget,
    /// Each BFT member has its own: a Byzantine one could hold a shared budget with messages that it never completes.
    member_budgets: Arc<Mutex<HashMap<CallerKey, ReceiveBudget>>>,
    stopping: watch::Receiver<bool>,
}

impl Step {
    /// Accepts messages until `stopping`: of at most `recv_bytes_max` bytes, or as large as a BFT channel needs them.
    ///
    /// Large messages have a memory budget of their own, and only while they are received: the memory of clients'
    /// envelopes is released by replication, which must not wait for it. After that, the inbox of each chain is
    /// bounded.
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
        let origin = Origin::of(peer);
        let Ok(key) = TlsKey::of_der(&origin.certificate).map(CallerKey::Tls) else {
            let status = self.refuse(Refusal::no_certificate(), &origin);
            return codec::refusal(&status, call);
        };
        let directory = &self.cluster.directory;
        directory.heard_of(&key, Instant::now());
        directory.runs(&key, is_other(request.headers()));
        // A stranger is refused after its first message, and gets no memory for it.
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

    /// The same for `ClusterNodeService/Step`.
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

    /// Answers with the status that `stream` ends with.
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

    /// The stream of the consenter that the first message is from.
    async fn authenticate<B>(&self, peer: &Peer, messages: &mut MessageStream<B>) -> Result<Stream, Status>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let origin = Origin::of(peer);
        let mut stopping = self.stopping.clone();
        let first = tokio::select! {
            first = messages.next() => first.map_err(|status| self.broken(status, &origin))?,
            () = tasks::stop_begun(&mut stopping) => return Err(Status::unavailable("the node is stopping")),
        };
        let directory = &self.cluster.directory;
        let proven = node_auth::authenticate(first.unwrap_or_default(), peer.session.as_ref(), directory);
        let (channel, key) =
            proven.map_err(|why| self.refuse(Refusal::access_denied(&why.to_string()), &origin))?;
        directory.heard_of(&key, Instant::now());
        peer.window.widen();
        messages.set_budget(self.budget_of(&key));
        Ok(Stream {
            step: self.clone(),
            origin,
            key,
            channel: Some(channel),
        })
    }

    fn budget_of(&self, member: &CallerKey) -> ReceiveBudget {
        let mut budgets = self.member_budgets.lock();
        budgets.retain(|_, budget| budget.is_shared());
        let budget = budgets.entry(member.clone());
        budget
            .or_insert_with(|| ReceiveBudget::of_bytes(MEMBER_BUDGET_BYTES))
            .clone()
    }

    /// The status that ends a stream, which is counted and logged.
    fn refuse(&self, refusal: Refusal, origin: &Origin) -> Status {
        self.tell(&refusal, origin.address);
        refusal.status
    }

    /// The same for a stream that cannot be read any further.
    fn broken(&self, status: Status, origin: &Origin) -> Status {
        // The connection broke, or the caller cancelled the stream.
        if status.code() == Code::Cancelled {
            return status;
        }
        self.refuse(Refusal::broken(status, &origin.certificate), origin)
    }

    fn tell(&self, refusal: &Refusal, address: SocketAddr) {
        let counters = self.cluster.counters();
        counters.count_refused(refusal.reason);
        let count = counters.refused(refusal.reason);
        let text = format!(
            "Stream of {} ended: {}{}",
            address.ip(),
            Excerpt::message(refusal.status.message()),
            Excerpt::message(&refusal.detail),
        );
        let channel = Excerpt::name(&refusal.channel);
        let tail = format!("({count} of this kind since the start) channel={channel}");
        if refusal.lost > 0 {
            let lost = refusal.lost;
            tracing::warn!(target: LOGGER, "{lost} envelopes that another orderer had accepted are lost: {text} channel={channel}");
        }
        // A stranger chooses certificate, channel and ids, so a line for each text would be as many as it likes.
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

/// True if the caller does not name itself as this software.
fn is_other(headers: &HeaderMap) -> bool {
    headers.contains_key(USER_AGENT)
}

/// Where a call comes from.
struct Origin {
    address: SocketAddr,
    /// The caller's, in DER; empty if it has shown none.
    certificate: Bytes,
}

impl Origin {
    fn of(peer: &Peer) -> Self {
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
    /// None: each message names its own.
    channel: Option<String>,
}

impl Stream {
    /// Passes messages on until the caller ends the stream or a fault does.
    async fn run<B>(self, mut messages: MessageStream<B>) -> Status
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let mut stopping = self.step.stopping.clone();
        let mut batch = Vec::new();
        let mut looked_at = None;
        let mut leaderless = None;
        loop {
            // The config may have changed. A `ViewChange` precedes the large messages on their stream, so they get a current limit.
            if let Some(channel) = &self.channel {
                messages.set_bytes_max(self.bytes_max(channel));
            }
            let read = tokio::select! {
                biased;
                read = messages.next_batch(&mut batch, BATCH_COUNT_MAX, BATCH_BYTES_MAX) => read,
                () = std::future::ready(()), if leaderless.is_some() => break,
                () = tasks::stop_begun(&mut stopping) => return Status::unavailable("the node is stopping"),
            };
            let half_closed = batch.is_empty() && read.is_ok();
            self.look_at_certificate(&mut looked_at);
            match self.take_all(&mut batch).await {
                Ok(()) => {}
                // The sender has answered for all of its messages before it reads this, so those that are here are
                // passed on first.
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

    /// The node's limit, or the chain's if its protocol needs larger messages.
    fn bytes_max(&self, channel: &str) -> usize {
        let caller = self.step.cluster.directory.caller(channel, &self.key).ok();
        let chain = caller.and_then(|(channel, _)| self.step.receivers.chain(&channel));
        let needed = chain.map_or(0, |chain| chain.message_bytes_max());
        self.step.recv_bytes_max.max(needed.saturating_add(FRAMING_BYTES))
    }

    /// Passes a batch on. That there is no leader is reported after the last message.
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
            // Nothing more is read meanwhile: HTTP/2 holds the sender back.
            let taken = chain.receive_when_room(from, message).await;
            // On BFT channels the sender keeps it until it is in a block.
            let is_kept = |error: &ReceiveError| {
                self.channel.is_some() || matches!(error, ReceiveError::NoLeader { .. })
            };
            return taken.map_err(|error| Refusal {
                lost: usize::from(!is_kept(&error)),
                ..Refusal::not_taken(&error, from.0, name)
            });
        }
        match chain.receive(from, message) {
            Ok(()) => Ok(()),
            Err(ReceiveError::Full) => {
                self.step.cluster.counters().count_inbox_full();
                Ok(())
            }
            Err(error) => Err(Refusal::not_taken(&error, from.0, name)),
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

    fn look_at_certificate(&self, looked_at: &mut Option<Instant>) {
        let now = Instant::now();
        if looked_at.is_none_or(|last| now.saturating_duration_since(last) >= CERTIFICATE_PAUSE) {
            *looked_at = Some(now);
            let whose = format!("client certificate of {}", self.origin.address.ip());
            let expiry = self.step.cluster.expiry();
            expiry.check(&self.origin.certificate, &whose);
        }
    }
}
