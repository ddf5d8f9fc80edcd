//! One connection to one peer for one kind of message, replaced when it breaks.
//!
//! ```text
//! stream request ──> waiting ──first──> dialling ──ok──> serving: one stream for each lane
//!                                        ^   │failed             │ broken, or this node's certificate changed
//!                                        └ delay (shorter if the peer connects) <───┘
//! ```
//!
//! A single task drives the connection, its streams and pings, even with 500 channels.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use consensus::MessageKind;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use h2::{Ping, PingPong};
use http::Uri;
use logging::limiter::LogLimiter;
use parking_lot::Mutex;
use protos::ChannelId;
use supervisor::Task;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::LOGGER;
use super::backoff::DialBackoff;
use super::client_tls::ClientTls;
use super::clock::PeerClock;
use super::counters::Counters;
use super::dial::{self, Bounds, DialError, NewConnection, Target};
use super::expiry::Expiry;
use super::lane::Lane;
use super::stream;
use crate::config::Backoff;
use crate::metrics::{Gauge, Metrics};

/// Scripts watch this logger to detect departing members (`docs/spec/bft.md` §7).
const GRPC: &str = "grpc";
/// Ping interval and initial timeout. Fabric servers disconnect callers that ping more often.
const PING_INTERVAL: Duration = Duration::from_mins(1);
const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// Do not log shorter outages: the peer may be restarting.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// Backoff after a peer presents a key that does not match the config. Retrying cannot help and fills the peer's log:
/// the fix is a new config, which creates a new link, or a restart of the peer, which then calls this node.
const KEY_MISMATCH_DELAY: Duration = Duration::from_secs(10);
/// How long to wait for the close reason of a connection that accepts no more streams.
const CLOSE_REASON_TIMEOUT: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug)]
pub(super) struct LinkSettings {
    pub(super) dial_timeout: Duration,
    pub(super) rpc_timeout: Duration,
    pub(super) backoff: Backoff,
}

/// TLS settings for outgoing connections; `None` until the CAs are known, or without a certificate.
pub(super) type CurrentTls = watch::Receiver<Option<Arc<ClientTls>>>;

/// Shared by the link's task and its lanes.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) target: Target,
    pub(super) authority: Uri,
    pub(super) settings: LinkSettings,
    pub(super) counters: Arc<Counters>,
    pub(super) messages: Arc<LogLimiter<String>>,
    /// Measured only on the link for heartbeats.
    pub(super) clock: PeerClock,
    /// The last attempt to connect failed.
    pub(super) is_down: AtomicBool,
    /// Like `is_down`, but set only after the first backoff. By then, a fault that affects all links has reached them all.
    is_lost: AtomicBool,
    connection_changes: watch::Sender<()>,
    expiry: Arc<Expiry>,
    pub(super) metrics: Arc<Metrics>,
    /// Number of open connections across all links.
    connections: Gauge,
    lane_sender: mpsc::UnboundedSender<Arc<Lane>>,
    /// Notified when the peer calls, to cut the reconnect backoff short.
    peer_called: Notify,
    /// Time of the peer's last call, which triggers a retry of the streams it closed.
    last_call: watch::Sender<Option<Instant>>,
    /// Channels whose stream the peer has closed, until a later stream becomes stable.
    refused: Mutex<BTreeSet<ChannelId>>,
}

/// The connection to one peer for one kind of message. Closed when dropped.
#[derive(Debug)]
pub(super) struct Link {
    shared: Arc<Shared>,
    task: AbortHandle,
}

/// State shared by all links of a node.
#[derive(Clone, Debug)]
pub(super) struct LinkContext {
    pub(super) settings: LinkSettings,
    pub(super) counters: Arc<Counters>,
    pub(super) messages: Arc<LogLimiter<String>>,
    pub(super) expiry: Arc<Expiry>,
    pub(super) tls: CurrentTls,
    /// Signals that a link was lost or restored, or that a peer has opened its first stream or closed its last.
    pub(super) connection_changes: watch::Sender<()>,
    pub(super) metrics: Arc<Metrics>,
}

impl Link {
    /// Creates a link that connects on the first request from a lane. Must be called within a `tokio` runtime.
    pub(super) fn new(target: Target, parts: LinkContext) -> Self {
        let (lane_sender, new_lanes) = mpsc::unbounded_channel();
        let shared = Arc::new(Shared {
            authority: authority(&target),
            target,
            settings: parts.settings,
            counters: parts.counters,
            messages: parts.messages,
            clock: PeerClock::default(),
            is_down: AtomicBool::new(false),
            is_lost: AtomicBool::new(false),
            connection_changes: parts.connection_changes,
            expiry: parts.expiry,
            connections: parts.metrics.families().cluster.connections.clone(),
            metrics: parts.metrics,
            lane_sender,
            peer_called: Notify::new(),
            last_call: watch::Sender::new(None),
            refused: Mutex::default(),
        });
        let running = LinkTask {
            shared: Arc::clone(&shared),
            tls: parts.tls,
            new_lanes,
            lanes: Vec::new(),
            backoff: DialBackoff::new(parts.settings.backoff),
            failing_since: None,
            ping_timeout: PING_TIMEOUT,
        };
        Self {
            shared,
            task: Task::scoped("cluster link").spawn(running.run()).abort_handle(),
        }
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Cuts the reconnect backoff short.
    pub(super) fn wake(&self) {
        if self.shared.is_down.load(Ordering::Relaxed) {
            self.shared.peer_called.notify_one();
        }
        self.shared.last_call.send_replace(Some(Instant::now()));
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    /// Makes the link serve `lane`.
    pub(super) fn register(&self, lane: Arc<Lane>) {
        // Sending fails if the link has ended, in which case the lane is closed.
        let _ = self.lane_sender.send(lane);
    }

    pub(super) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }

    fn set_lost(&self, is_lost: bool) {
        if self.is_lost.swap(is_lost, Ordering::Relaxed) != is_lost {
            self.connection_changes.send_replace(());
        }
    }

    /// Records whether the peer rejects a channel's streams.
    pub(super) fn set_refused(&self, channel: &ChannelId, is_refused: bool) {
        let mut refused = self.refused.lock();
        if is_refused {
            refused.insert(channel.clone());
        } else {
            refused.remove(channel);
        }
    }

    pub(super) fn is_refused(&self, channel: &ChannelId) -> bool {
        self.refused.lock().contains(channel)
    }

    /// Subscribes to the time of the peer's last call.
    pub(super) fn last_call(&self) -> watch::Receiver<Option<Instant>> {
        self.last_call.subscribe()
    }
}

/// Returns `https://host:port`. A host that is invalid in a URI also fails TLS verification, so nothing is sent to it.
fn authority(target: &Target) -> Uri {
    let parsed = Uri::builder()
        .scheme("https")
        .authority(target.to_string())
        .path_and_query("/");
    parsed.build().unwrap_or_default()
}

struct LinkTask {
    shared: Arc<Shared>,
    tls: CurrentTls,
    new_lanes: mpsc::UnboundedReceiver<Arc<Lane>>,
    /// Lanes that the link serves.
    lanes: Vec<Arc<Lane>>,
    backoff: DialBackoff,
    /// Start of the current run of failed attempts.
    failing_since: Option<Instant>,
    /// Doubles each time it ends a connection, because on a slow link a ping waits behind megabytes of data.
    ping_timeout: Duration,
}

impl LinkTask {
    async fn run(mut self) {
        let Some(first) = self.new_lanes.recv().await else {
            return;
        };
        self.lanes.push(first);
        loop {
            let Some(tls) = self.current_tls().await else {
                return;
            };
            match self.dial(&tls).await {
                Ok(dialled) => self.serve(dialled, &tls).await,
                Err(delay_min) => {
                    self.back_off(delay_min).await;
                    self.shared.set_lost(true);
                }
            }
        }
    }

    /// Waits until the TLS settings are available. Returns `None` if the node is stopping.
    async fn current_tls(&mut self) -> Option<Arc<ClientTls>> {
        let current = self.tls.wait_for(Option::is_some).await.ok()?;
        current.clone()
    }

    /// Connects to the peer. On failure, returns the minimum delay before the next attempt.
    async fn dial(&mut self, tls: &ClientTls) -> Result<NewConnection, Duration> {
        let shared = Arc::clone(&self.shared);
        let bounds = Bounds {
            dial: shared.settings.dial_timeout,
            unacknowledged: shared.settings.rpc_timeout,
        };
        match dial::dial(&shared.target, tls, bounds).await {
            Ok(dialled) => {
                shared.counters.count_connection();
                shared.is_down.store(false, Ordering::Relaxed);
                shared.set_lost(false);
                Ok(dialled)
            }
            Err(error) => {
                self.note_failure(&error.to_string());
                let is_other = matches!(error, DialError::OtherKey { .. });
                Err(if is_other {
                    KEY_MISMATCH_DELAY
                } else {
                    Duration::ZERO
                })
            }
        }
    }

    /// Called once the connection is stable.
    fn note_success(&mut self) {
        self.backoff.reset();
        let after = self.failing_since.take().map(|since| since.elapsed());
        if let Some(after) = after.filter(|after| *after >= 2 * QUIET_TIME) {
            self.log_reconnected(after);
        }
    }

    fn log_reconnected(&self, after: Duration) {
        let text = format!("Reconnected to {}", self.shared.target);
        let (messages, now) = (&self.shared.messages, std::time::Instant::now());
        if messages.admit_within(QUIET_TIME, text.clone(), now).is_some() {
            tracing::info!(target: LOGGER, "{text}, after {after:.1?}");
        }
    }

    fn note_failure(&mut self, reason: &str) {
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        self.shared.is_down.store(true, Ordering::Relaxed);
        self.lanes.retain(|lane| !lane.is_closed());
        self.lanes.iter().for_each(|lane| lane.unreachable());
        tracing::debug!(target: GRPC, "Subchannel Connectivity change to IDLE, last error: connection error: desc = {reason:?}");
        let (messages, now) = (&self.shared.messages, std::time::Instant::now());
        if since.elapsed() >= QUIET_TIME && messages.admit(reason.to_owned(), now).is_some() {
            tracing::warn!(target: LOGGER, "Peer is unreachable: {reason}");
        } else {
            tracing::debug!(target: LOGGER, "Peer is unreachable: {reason}");
        }
    }

    async fn back_off(&mut self, delay_min: Duration) {
        let delay = self.backoff.next().max(delay_min);
        tokio::select! {
            () = tokio::time::sleep(delay) => {}
            // A peer can call before its own address works, so one attempt is not enough.
            () = self.shared.peer_called.notified() => self.backoff.reset(),
        }
        while let Ok(lane) = self.new_lanes.try_recv() {
            self.lanes.push(lane);
        }
    }

    /// Serves the lanes until the connection breaks or must be replaced.
    async fn serve(&mut self, dialled: NewConnection, tls: &ClientTls) {
        let started_at = Instant::now();
        let counted = self.shared.connections.count_one();
        let reason = self.use_connection(dialled, tls).await;
        drop(counted);
        self.shared.clock.forget();
        self.lanes.retain(|lane| !lane.is_closed());
        self.lanes.iter().for_each(|lane| lane.ended(false));
        if started_at.elapsed() >= QUIET_TIME {
            tracing::debug!(target: LOGGER, "Connection to {} closed: {reason}", self.shared.target);
            return;
        }
        // A peer that rejects this node's certificate disconnects only after the handshake. Back off to avoid a tight
        // loop.
        let target = &self.shared.target;
        self.note_failure(&format!("connection to {target} closed immediately: {reason}"));
        self.back_off(Duration::ZERO).await;
    }

    /// Serves the lanes; returns why the connection cannot be used any more.
    async fn use_connection(&mut self, dialled: NewConnection, tls: &ClientTls) -> String {
        let NewConnection {
            requests,
            mut connection,
            session,
            certificate,
        } = dialled;
        let shared = Arc::clone(&self.shared);
        // A connection that ends for another reason restores the default.
        let ping_timeout = std::mem::replace(&mut self.ping_timeout, PING_TIMEOUT);
        let pings = keep_alive(connection.ping_pong(), ping_timeout, || {
            if let Some(certificate) = &certificate {
                let whose = format!("server certificate of {}", shared.target);
                shared.expiry.check(certificate, &whose);
            }
        });
        let mut pings = pin!(pings);
        let mut connection = pin!(connection);
        let mut renewed = pin!(renewed(self.tls.clone(), tls));
        let mut quiet_timer = pin!(tokio::time::sleep(QUIET_TIME));
        let mut is_stable = false;
        let mut clock = pin!(shared.clock.measure(requests.clone(), &shared.authority));
        let mut measures_clock = self
            .lanes
            .iter()
            .any(|lane| lane.kind() == MessageKind::Heartbeat);
        self.lanes.retain(|lane| !lane.is_closed());
        let serve = |lane: Arc<Lane>| {
            let session = session.clone();
            stream::serve(lane, requests.clone(), session, Arc::clone(&shared))
        };
        let mut streams: FuturesUnordered<_> = self.lanes.iter().cloned().map(serve).collect();
        loop {
            tokio::select! {
                ended = connection.as_mut() => return closed(ended),
                () = pings.as_mut() => {
                    self.ping_timeout = ping_timeout.saturating_mul(2);
                    return format!("ping timed out after {ping_timeout:?}");
                }
                () = renewed.as_mut() => return "this node's TLS certificate has changed".to_owned(),
                () = quiet_timer.as_mut(), if !is_stable => {
                    is_stable = true;
                    self.note_success();
                }
                () = clock.as_mut(), if is_stable && measures_clock => measures_clock = false,
                Some(lane) = self.new_lanes.recv() => {
                    self.lanes.push(Arc::clone(&lane));
                    streams.push(serve(lane));
                }
                Some(ended) = streams.next() => {
                    self.lanes.retain(|lane| !lane.is_closed());
                    if ended.is_err() {
                        break;
                    }
                }
            }
        }
        // The connection should report its own error shortly.
        match tokio::time::timeout(CLOSE_REASON_TIMEOUT, connection.as_mut()).await {
            Ok(ended @ Err(_)) => closed(ended),
            _ => "the connection no longer accepts new streams".to_owned(),
        }
    }
}

/// Describes why a connection ended without this node closing it.
fn closed(ended: Result<(), h2::Error>) -> String {
    tracing::debug!(target: GRPC, "Closing: connection error: desc = \"error reading from server: EOF\"");
    match ended {
        Ok(()) => "closed by the peer".to_owned(),
        Err(error) => error.to_string(),
    }
}

/// Completes when a ping times out. Calls `each_time` at the start and about once a minute.
async fn keep_alive(ping_pong: Option<PingPong>, timeout: Duration, each_time: impl Fn()) {
    let Some(mut ping_pong) = ping_pong else {
        return std::future::pending().await; // unreachable: h2 returns the handle on the first call
    };
    loop {
        each_time();
        tokio::time::sleep(PING_INTERVAL).await;
        let pong = tokio::time::timeout(timeout, ping_pong.ping(Ping::opaque()));
        match pong.await {
            Ok(Ok(_)) => {}
            // The connection reports its own fault.
            Ok(Err(_)) => return std::future::pending().await,
            Err(_) => return,
        }
    }
}

/// Completes when this node's certificate differs from `shown`.
async fn renewed(mut current: CurrentTls, shown: &ClientTls) {
    let is_other =
        |tls: &Option<Arc<ClientTls>>| tls.as_ref().is_some_and(|tls| !tls.has_same_certificate(shown));
    if current.wait_for(is_other).await.is_err() {
        std::future::pending::<()>().await;
    }
}
