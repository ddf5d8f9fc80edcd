//! The queue of messages for one channel, peer and kind, and the state of the stream that carries them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use consensus::transport::{MessageKind, SendError};
use parking_lot::Mutex;
use protos::{ChannelId, ConsenterId};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::copies::{Copies, Fingerprint, LARGE_BYTES_MIN};
use super::counters::Counters;
use super::link::Shared;
use super::message::{self, Outgoing, QueuedMessage};
use super::protocol::Protocol;
use crate::metrics::family::Lease;
use crate::metrics::instrument::GaugeGuard;
use crate::metrics::{Counter, Gauge, Histogram};

/// Maximum size of the envelopes queued for a leader.
const SUBMIT_BYTES_MAX: usize = 16 << 20;
/// Maximum size of the entries queued for a follower. The buffers are shared with the log, not copied.
const APPEND_BYTES_MAX: usize = 64 << 20;
/// Number of heartbeats and votes retained while disconnected; only the newest matter.
const HEARTBEATS_KEPT: usize = 16;
/// Maximum number of bytes dequeued per batch. A large message ends its batch.
const BATCH_BYTES_MAX: usize = LARGE_BYTES_MIN;

/// Number of submit streams that were opened to each peer.
pub(super) type SubmitStreams = Arc<watch::Sender<BTreeMap<ConsenterId, u64>>>;

/// The queue for one channel, peer and kind.
#[derive(Debug)]
pub(super) struct Lane {
    protocol: Protocol,
    channel: ChannelId,
    to: ConsenterId,
    kind: MessageKind,
    messages_max: usize,
    state: Mutex<State>,
    /// Notified of new messages, and when the lane is closed.
    changed: Notify,
    link: Arc<Shared>,
    counters: Arc<Counters>,
    /// Metric handles, looked up once so that sending a message takes only the queue's lock.
    series: LaneSeries,
    submit_streams: SubmitStreams,
}

#[derive(Debug)]
struct State {
    phase: Phase,
    queue: VecDeque<QueuedMessage>,
    bytes: usize,
    copies: Copies,
    /// The large message that ends the batch being written.
    writing: Option<Fingerprint>,
    /// Whether this lane is registered with the link.
    is_registered: bool,
    /// Open a stream even before the first message is queued.
    eager: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// No stream is open. The next message opens one.
    Ready,
    Open,
    /// The peer closed the stream; it is reopened after a backoff.
    Refused,
    /// The peer is no longer a member.
    Closed,
}

impl Lane {
    pub(super) fn new(
        protocol: Protocol,
        channel: ChannelId,
        to: ConsenterId,
        kind: MessageKind,
        messages_max: usize,
        link: Arc<Shared>,
        submit_streams: SubmitStreams,
    ) -> Arc<Self> {
        Arc::new(Self {
            protocol,
            to,
            kind,
            messages_max,
            state: Mutex::new(State {
                phase: Phase::Ready,
                queue: VecDeque::new(),
                bytes: 0,
                copies: Copies::default(),
                writing: None,
                is_registered: false,
                eager: false,
            }),
            changed: Notify::new(),
            counters: Arc::clone(&link.counters),
            series: LaneSeries::new(&channel, kind, messages_max, &link),
            channel,
            link,
            submit_streams,
        })
    }

    /// Raft limits its own retransmissions.
    fn fingerprint(&self, message: &QueuedMessage) -> Option<Fingerprint> {
        match self.protocol {
            Protocol::Cluster => None,
            Protocol::Node(_) => Fingerprint::new(message),
        }
    }

    /// Like [`send`](Self::send), but queues a copy of a large message in `spare`, so that no vote waits behind it.
    pub(super) fn send_or_divert(
        self: &Arc<Self>,
        message: QueuedMessage,
        spare: &Arc<Self>,
    ) -> Result<(), SendError> {
        let now = Instant::now();
        let is_due_copy = |fingerprint: &Fingerprint| {
            let copies = &mut self.state.lock().copies;
            copies.contains(*fingerprint) && !copies.is_in_flight(*fingerprint, now)
        };
        let Some(fingerprint) = self.fingerprint(&message).filter(is_due_copy) else {
            return self.send(message);
        };
        spare.send(message)?;
        let copies = &mut self.state.lock().copies;
        copies.note_queued(fingerprint);
        copies.note_written(fingerprint, Duration::ZERO, now);
        Ok(())
    }

    /// Queues a message, unless it is a copy of a large message in flight. See
    /// [`Transport::send`](consensus::Transport::send).
    pub(super) fn send(self: &Arc<Self>, message: QueuedMessage) -> Result<(), SendError> {
        let fingerprint = self.fingerprint(&message);
        let mut state = self.state.lock();
        self.request_stream_locked(&mut state);
        let is_connected = match state.phase {
            Phase::Ready => !self.link.is_down.load(Ordering::Relaxed),
            Phase::Open => true,
            Phase::Refused => false,
            Phase::Closed => return Err(SendError::UnknownPeer(self.to)),
        };
        match self.kind {
            // Reject immediately, since envelopes queued before a stream opens are dropped.
            MessageKind::Submit if state.phase != Phase::Open => {
                return Err(SendError::NotConnected(self.to));
            }
            MessageKind::Append if !is_connected => return Err(SendError::NotConnected(self.to)),
            MessageKind::Heartbeat if !is_connected => self.drop_oldest(&mut state),
            _ => {}
        }
        if fingerprint.is_some_and(|one| state.copies.is_in_flight(one, Instant::now())) {
            return Ok(());
        }
        let size = message::size(&message);
        if self.is_full(&state, size) {
            self.count_dropped();
            return Err(SendError::Full(self.to));
        }
        if let Some(fingerprint) = fingerprint {
            state.copies.note_queued(fingerprint);
        }
        state.bytes += size;
        state.queue.push_back(message);
        self.series.waits(&state);
        drop(state);
        self.changed.notify_one();
        Ok(())
    }

    pub(super) fn is_open(&self) -> bool {
        self.state.lock().phase == Phase::Open
    }

    /// Asks the link to open a connection and a stream before the first message is queued.
    pub(super) fn request_stream(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.eager = true;
        self.request_stream_locked(&mut state);
    }

    fn request_stream_locked(self: &Arc<Self>, state: &mut State) {
        if !state.is_registered {
            state.is_registered = true;
            self.link.register(Arc::clone(self));
        }
    }

    /// An empty queue accepts any message. A single message above the limit may also follow other messages, because
    /// large view data directly follows a small `ViewChange`.
    fn is_full(&self, state: &State, size: usize) -> bool {
        let (messages_max, bytes_max) = match self.kind {
            MessageKind::Heartbeat => (self.messages_max, usize::MAX),
            MessageKind::Append => (self.messages_max, APPEND_BYTES_MAX),
            MessageKind::Submit => (usize::MAX, SUBMIT_BYTES_MAX),
        };
        let has_capacity = state.bytes + size <= bytes_max || size > bytes_max && state.bytes <= bytes_max;
        let fits = state.queue.len() < messages_max && has_capacity;
        !fits && !state.queue.is_empty()
    }

    fn drop_oldest(&self, state: &mut State) {
        while state.queue.len() >= HEARTBEATS_KEPT.min(self.messages_max.max(1)) {
            let dropped = state.queue.pop_front();
            state.bytes -= dropped.as_ref().map_or(0, message::size);
            self.count_dropped();
        }
    }

    fn count_dropped(&self) {
        self.counters.count_dropped(self.kind);
        self.series.dropped.inc();
    }

    /// Counts sent messages; `elapsed` is their time in the queue.
    pub(super) fn sent(&self, count: u64, elapsed: Duration) {
        self.series.send_time.observe_many(elapsed.as_secs_f64(), count);
        let mut state = self.state.lock();
        if let Some(fingerprint) = state.writing.take() {
            state.copies.note_written(fingerprint, elapsed, Instant::now());
        }
    }

    /// Counts an open stream until the result is dropped.
    pub(super) fn stream_opened(&self) -> GaugeGuard {
        self.series.streams.count_one()
    }

    /// Counts a task that serves this queue until the result is dropped.
    pub(super) fn count_worker(&self) -> GaugeGuard {
        self.series.workers.count_one()
    }

    pub(super) fn protocol(&self) -> &Protocol {
        &self.protocol
    }

    pub(super) fn channel(&self) -> &ChannelId {
        &self.channel
    }

    pub(super) fn to(&self) -> ConsenterId {
        self.to
    }

    pub(super) fn kind(&self) -> MessageKind {
        self.kind
    }

    /// Ends the stream and refuses further messages: the peer is no longer a member.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.phase = Phase::Closed;
        state.queue = VecDeque::new();
        state.bytes = 0;
        self.series.waits(&state);
        drop(state);
        self.changed.notify_one();
    }

    /// Drops all queued messages.
    pub(super) fn forget(&self) {
        let mut state = self.state.lock();
        clear(&mut state);
        self.series.waits(&state);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state.lock().queue.is_empty()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().phase == Phase::Closed
    }

    /// Marks the stream as open. Queued envelopes are dropped; their owner resends them.
    pub(super) fn opened(&self) {
        let mut state = self.state.lock();
        if state.phase == Phase::Closed {
            return;
        }
        state.phase = Phase::Open;
        state.eager = false;
        if self.kind == MessageKind::Submit {
            clear(&mut state);
            self.series.waits(&state);
            drop(state);
            self.submit_streams
                .send_modify(|streams| *streams.entry(self.to).or_default() += 1);
        }
    }

    /// Marks the stream as closed, either by the peer or by connection loss.
    pub(super) fn ended(&self, by_peer: bool) {
        let mut state = self.state.lock();
        if state.phase == Phase::Closed {
            return;
        }
        state.phase = if by_peer { Phase::Refused } else { Phase::Ready };
        if self.kind == MessageKind::Heartbeat {
            // Reopen eagerly, so that the next connection immediately signals to the peer that this node is up.
            state.eager = !by_peer;
        } else {
            clear(&mut state);
            self.series.waits(&state);
        }
    }

    /// Marks the peer as unreachable. Entries are resent after reconnection.
    pub(super) fn unreachable(&self) {
        self.ended(false);
    }

    /// Marks the end of the backoff after a rejection.
    pub(super) fn ready_again(&self) {
        let mut state = self.state.lock();
        if state.phase == Phase::Refused {
            state.phase = Phase::Ready;
        }
    }

    /// Waits until a stream is needed: immediately for envelopes, whose owner waits for the stream, and otherwise at
    /// the next message.
    pub(super) async fn wanted(&self) {
        let is_submit = self.kind == MessageKind::Submit;
        self.until(|state| is_submit || state.eager || !state.queue.is_empty())
            .await;
    }

    /// Moves a size-limited batch of messages to `outgoing`. Returns false if the lane is closed.
    pub(super) async fn take(&self, outgoing: &mut Outgoing) -> bool {
        self.until(|state| !state.queue.is_empty()).await;
        let mut state = self.state.lock();
        while outgoing.bytes() < BATCH_BYTES_MAX {
            let Some(message) = state.queue.pop_front() else {
                break;
            };
            state.bytes -= message::size(&message);
            state.writing = self.fingerprint(&message);
            match &self.protocol {
                Protocol::Cluster => outgoing.push(self.channel.as_str(), message),
                Protocol::Node(_) => outgoing.push_node(message),
            }
        }
        self.series.waits(&state);
        state.phase != Phase::Closed
    }

    /// Waits until the predicate `holds` is true or the lane is closed.
    async fn until(&self, holds: impl Fn(&State) -> bool) {
        loop {
            {
                let state = self.state.lock();
                if state.phase == Phase::Closed || holds(&state) {
                    return;
                }
            }
            self.changed.notified().await;
        }
    }
}

/// Metrics of a lane. Lanes of the same kind and peer share them.
#[derive(Debug)]
struct LaneSeries {
    /// `None` for lanes without a message count limit.
    _capacity: Option<Share>,
    length: Share,
    bytes: Share,
    _bytes_max: Option<Share>,
    dropped: Lease<Counter>,
    send_time: Lease<Histogram>,
    workers: Lease<Gauge>,
    streams: Lease<Gauge>,
}

/// A lane's contribution to a gauge, which is subtracted on drop.
#[derive(Debug)]
struct Share {
    gauge: Lease<Gauge>,
    part: AtomicUsize,
}

impl Share {
    fn new(gauge: Lease<Gauge>, part: usize) -> Self {
        let share = Self {
            gauge,
            part: AtomicUsize::new(0),
        };
        share.set(part);
        share
    }

    /// Must be called with the lane's lock held.
    fn set(&self, part: usize) {
        let before = self.part.swap(part, Ordering::Relaxed);
        if before != part {
            self.gauge.add(to_f64(part) - to_f64(before));
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl LaneSeries {
    fn new(channel: &ChannelId, kind: MessageKind, messages_max: usize, link: &Shared) -> Self {
        let families = link.metrics.families();
        let (cluster, peers) = (&families.cluster, &families.ordain.peers);
        let (host, channel) = (link.target.to_string(), channel.as_str());
        let kind_name = match kind {
            MessageKind::Heartbeat | MessageKind::Append => "consensus",
            MessageKind::Submit => "transaction",
        };
        let queue = [host.as_str(), kind_name, channel];
        let (count_max, bytes_max) = match kind {
            MessageKind::Heartbeat => (Some(messages_max), None),
            MessageKind::Append => (Some(messages_max), Some(APPEND_BYTES_MAX)),
            MessageKind::Submit => (None, Some(SUBMIT_BYTES_MAX)),
        };
        Self {
            _capacity: count_max.map(|max| Share::new(cluster.queue_capacity.lease(&queue), max)),
            length: Share::new(cluster.queue_length.lease(&queue), 0),
            bytes: Share::new(peers.queue_bytes.lease(&queue), 0),
            _bytes_max: bytes_max.map(|max| Share::new(peers.queue_bytes_max.lease(&queue), max)),
            dropped: cluster.dropped.lease(&[&host, channel]),
            send_time: cluster.send_time.lease(&[&host, channel]),
            workers: cluster.queue_workers.lease(&[channel]),
            streams: cluster.streams.lease(&[channel]),
        }
    }

    /// Updates the queue length metric.
    fn waits(&self, state: &State) {
        self.length.set(state.queue.len());
        self.bytes.set(state.bytes);
    }
}

/// Converts a queue size; exact for all sizes within the queue limits.
#[expect(clippy::cast_precision_loss, reason = "queues are bounded far below 2^53")]
fn to_f64(part: usize) -> f64 {
    part as f64
}

fn clear(state: &mut State) {
    state.queue.clear();
    state.copies = Copies::default();
    state.bytes = 0;
}
