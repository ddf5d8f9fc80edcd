//! The services `orderer.Cluster/Step` and `orderer.ClusterNodeService/Step`.
//!
//! Each message is authorised separately: this node must order its channel, and the caller must be a consenter of that
//! channel. The sender's ID comes from this lookup, never from the message. `Cluster/Step` identifies a caller by the
//! public key of its TLS certificate, and each message names its channel. On `ClusterNodeService/Step`, the first
//! message authenticates both caller and channel (`node_auth`). An error closes only the affected stream
//! (`docs/spec/behaviour.md` §6.1).

mod receive;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use consensus::Chain;
use futures::FutureExt as _;
use http::header::USER_AGENT;
use http::{HeaderMap, Request, Response};
use http_server::window::ReceiveWindow;
use hyper::body::Body;
use logging::Excerpt;
use protos::{ChannelId, ConsenterId};
use tokio::sync::watch;
use tonic::{Code, Status};

use super::counters::RefusalReason;
use super::directory::CallerKey;
use super::limits::{ANY_CONFIG_BLOCK_BYTES, CallerBudget, CallerBudgets, block_bytes_max};
use super::presence::OpenStream;
use super::refusal::Refusal;
use super::tls_key::TlsKey;
use super::{Cluster, LOGGER, node_auth};
use crate::codec::budget::LARGE_BYTES_MIN;
use crate::codec::{self, MessageStream, ReceiveBudget, ReplyBody};
use crate::metrics::{Call, Metrics};
use crate::processor::Rules;
use crate::tasks;
use crate::tls::Peer;

/// Maximum number of messages per batch.
const BATCH_COUNT_MAX: usize = 64;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// A batch of this size shows that its connection carries blocks or envelopes, and so needs large windows.
const BULK_BYTES_MIN: usize = 16 << 10;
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

    /// Returns the current rules of `channel`, or `None` if it has no limits besides the node's.
    fn rules(&self, _channel: &ChannelId) -> Option<Arc<Rules>> {
        None
    }
}

/// The services of one listener.
#[derive(Clone)]
pub struct Step {
    cluster: Arc<Cluster>,
    receivers: Arc<dyn Receivers>,
    recv_bytes_max: usize,
    budgets: CallerBudgets,
    stopping: watch::Receiver<bool>,
}

impl Step {
    /// Creates a service that runs until `stopping` is set. Messages are limited to `recv_bytes_max` bytes, unless a
    /// channel needs more.
    ///
    /// Large messages use a memory budget per caller, and only on arrival: replication frees the memory of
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
            budgets: CallerBudgets::default(),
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
            self.recv_bytes_max
        } else {
            self.recv_bytes_max.min(LARGE_BYTES_MIN)
        };
        let dialled = request.uri().authority().cloned();
        let messages = Self::messages(request, bytes_max, &call);
        let open = OpenStream::new(Arc::clone(&self.cluster), key.clone(), dialled);
        let stream = self.admit(peer, origin, key, Protocol::Raft);
        self.serve(call, peer, async move {
            let _open = open;
            Arc::new(stream).run(messages).await
        })
    }

    /// Serves one call of `ClusterNodeService/Step`.
    pub fn call_node<B>(&self, request: Request<B>, peer: &Peer) -> Response<ReplyBody>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: std::fmt::Display + Send,
    {
        let call = self.metrics().families().grpc.node_step.begin();
        let dialled = request.uri().authority().cloned();
        let mut messages = Self::messages(request, self.recv_bytes_max.min(LARGE_BYTES_MIN), &call);
        let step = self.clone();
        let caller = peer.clone();
        self.serve(call, peer, async move {
            match step.authenticate(&caller, &mut messages).await {
                Ok(stream) => {
                    let _open = OpenStream::new(Arc::clone(&step.cluster), stream.key.clone(), dialled);
                    Arc::new(stream).run(messages).await
                }
                Err(status) => status,
            }
        })
    }

    fn messages<B>(request: Request<B>, bytes_max: usize, call: &Call) -> MessageStream<B>
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        // The caller's own budget replaces this one before the first large message.
        MessageStream::new(request.into_body(), bytes_max, ReceiveBudget::default())
            .with_memory_while_receiving()
            .counting(call.method().messages_received())
    }

    /// Spawns `stream` and responds with its final status.
    fn serve(
        &self,
        call: Call,
        peer: &Peer,
        stream: impl Future<Output = Status> + Send + 'static,
    ) -> Response<ReplyBody> {
        let (sink, response) = codec::reply_channel(1, call);
        let counted = self.metrics().families().cluster.ingress_streams.count_one();
        let window = peer.window.clone();
        tokio::spawn(async move {
            let status = tokio::select! {
                status = stream => status,
                () = window.closed() => Status::resource_exhausted("the caller has too many connections"),
            };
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
        messages.set_bytes_max(self.recv_bytes_max);
        Ok(self.admit(peer, origin, key, Protocol::Bft { channel }))
    }

    /// Charges a new stream and its connection to the caller with `key`.
    fn admit(&self, peer: &Peer, origin: Origin, key: CallerKey, protocol: Protocol) -> Stream {
        let budget = self.budgets.get(&key, &self.cluster);
        let count_channels = || self.cluster.directory.count_channels(&key);
        if budget.connections.admit(&peer.window, count_channels) {
            let text = format!(
                "Closed the oldest connection of an orderer at {}: it has too many",
                origin.address.ip()
            );
            let limiter = self.cluster.messages();
            if limiter.admit(text.clone(), Instant::now()).is_some() {
                tracing::info!(target: LOGGER, "{text}");
            }
        }
        Stream {
            step: self.clone(),
            origin,
            key,
            budget,
            window: peer.window.clone(),
            protocol,
        }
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
    budget: Arc<CallerBudget>,
    window: ReceiveWindow,
    protocol: Protocol,
}

/// The cluster service that a stream has called.
#[derive(PartialEq, Eq)]
enum Protocol {
    /// Each message names its channel.
    Raft,
    /// The stream has authenticated for one channel.
    Bft { channel: String },
}

impl Stream {
    /// Forwards messages until the caller closes the stream or an error occurs.
    async fn run<B>(self: Arc<Self>, mut messages: MessageStream<B>) -> Status
    where
        B: Body<Data = Bytes> + Unpin,
        B::Error: std::fmt::Display,
    {
        let mut stopping = self.step.stopping.clone();
        let mut batch = Vec::new();
        let mut checked_at = None;
        let mut leaderless = None;
        messages.set_budget(self.budget.memory.clone());
        messages.limit_buffers(Arc::clone(&self.budget.buffers));
        loop {
            let read = tokio::select! {
                biased;
                read = messages.next_batch(&mut batch, BATCH_COUNT_MAX, BATCH_BYTES_MAX) => read,
                () = std::future::ready(()), if leaderless.is_some() => break,
                () = tasks::stop_requested(&mut stopping) => return Status::unavailable("the node is stopping"),
            };
            let half_closed = batch.is_empty() && read.is_ok();
            let is_bulk = batch.iter().map(Bytes::len).sum::<usize>() >= BULK_BYTES_MIN;
            self.check_certificate(&mut checked_at);
            match self
                .take_within_budget(std::mem::take(&mut batch), || messages.release())
                .await
            {
                Ok(()) => {}
                // The sender has already acknowledged these envelopes to its clients, so forward all received messages
                // before reporting the error.
                Err(refusal) if refusal.reason == RefusalReason::NoLeader => leaderless = Some(refusal),
                Err(refusal) => return self.step.refuse(refusal, &self.origin),
            }
            if half_closed {
                break;
            }
            // Only now, because a message from an outsider ends the stream.
            if is_bulk && !self.window.is_wide() {
                self.budget.connections.widen(&self.window);
            }
            // Look up the limits of the channels only now, because a config may change while the stream is idle.
            if let Err(status) = read
                && !messages.admit_oversized(|| self.bytes_max())
            {
                return self.step.broken(status, &self.origin);
            }
        }
        leaderless.map_or_else(
            || Status::ok(""),
            |refusal| self.step.refuse(refusal, &self.origin),
        )
    }

    /// Returns the size of the largest message that the caller may send on this stream; 0 if it is not a consenter.
    fn bytes_max(&self) -> usize {
        let channels = self.step.cluster.directory.channels_of(&self.key);
        let is_addressed = |channel: &ChannelId| match &self.protocol {
            Protocol::Raft => true,
            Protocol::Bft { channel: name } => name == channel.as_str(),
        };
        let addressed = channels.iter().filter(|(channel, _)| is_addressed(channel));
        let limits = addressed.filter_map(|(channel, from)| self.channel_bytes_max(channel, *from));
        limits.max().unwrap_or(0)
    }

    fn channel_bytes_max(&self, channel: &ChannelId, from: ConsenterId) -> Option<usize> {
        let chain = self.step.receivers.chain(channel)?;
        let rules = self.step.receivers.rules(channel);
        let block = rules.map_or(0, |rules| block_bytes_max(rules.bundle()));
        let limit = receive_limit(self.step.recv_bytes_max, block.max(chain.message_bytes_max()));
        // The entries and snapshots for a lagging Raft member may have been ordered under any config.
        let leader = chain.status().cluster.and_then(|cluster| cluster.leader);
        let is_raft_leader = self.protocol == Protocol::Raft && leader == Some(from);
        Some(if is_raft_leader {
            limit.max(ANY_CONFIG_BLOCK_BYTES)
        } else {
            limit
        })
    }

    /// Forwards a batch, and charges the caller for the work until the batch is done or has to wait for a chain. Calls
    /// `release` at that point, because the caller's other messages may be needed to end the wait.
    async fn take_within_budget(
        self: &Arc<Self>,
        batch: Vec<Bytes>,
        release: impl FnOnce(),
    ) -> Result<(), Refusal> {
        let is_large = batch.iter().any(|message| message.len() > LARGE_BYTES_MIN);
        let mut receiving = Arc::clone(self).receive_batch(batch).boxed();
        let start = move || (&mut receiving).now_or_never().ok_or(receiving);
        let started = if is_large {
            // Millions of small fields would block a runtime thread for seconds.
            let started = self.budget.cpu.spawn(start, |_| true).await;
            started.map_err(|error| {
                Refusal::broken(Status::internal(error.to_string()), &self.origin.certificate)
            })?
        } else {
            self.budget.cpu.run(start).await
        };
        release();
        match started {
            Ok(taken) => taken,
            Err(waiting) => waiting.await,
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
