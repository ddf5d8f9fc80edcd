//! A broadcast stream that many submissions share.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use protos::status::Condition;
use protos::wire::common::Status;
use protos::wire::orderer::BroadcastResponse;
use tokio::sync::{OnceCell, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::broadcast::{
    self, Acknowledge, BroadcastAnswers, BroadcastError, BroadcastOptions, BroadcastSender,
};
use crate::channel::{Channel, Rotation, StaleReads};
use crate::consensus::Consensus;

/// How often the reader checks for an overdue response.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The outcome of sending an envelope on a stream.
#[derive(Clone, Debug)]
pub enum SendOutcome {
    /// The envelope was acknowledged at the level of the stream.
    Success,
    /// The envelope was not committed, and all orderers would reject it.
    Refused {
        /// The `common.Status` code.
        status: i32,
        /// The reason that the orderer gave.
        reason: String,
    },
    /// The envelope was not committed, and can be resent.
    NotTaken(String),
    /// The envelope may be committed soon, or never.
    Lost(String),
    /// The orderer reported that the envelope may be committed at any time.
    MayBeCommitted(String),
}

/// Whether a refusal concerns the orderer and not the envelope.
pub(crate) fn concerns_orderer(reason: &str) -> bool {
    Condition::from_info(reason) == Condition::NoChannel
}

/// The current stream for one acknowledgement level, replaced when it ends.
#[derive(Debug)]
pub(super) struct Links {
    channel: Arc<Channel>,
    level: Acknowledge,
    link: Mutex<Arc<OnceCell<Arc<Link>>>>,
    /// The orderer that the next stream starts with, instead of the preferred one.
    next: Mutex<Option<usize>>,
}

impl Links {
    pub(super) fn new(channel: Arc<Channel>, level: Acknowledge) -> Self {
        Self {
            channel,
            level,
            link: Mutex::default(),
            next: Mutex::default(),
        }
    }

    /// Replaces a stream to a single orderer with one to the next orderer. Envelopes in flight keep the old stream.
    pub(super) fn change_orderer(&self) {
        let count = self.channel.targets.len();
        let mut current = lock(&self.link);
        if let Some(node) = current.get().and_then(|link| link.node).filter(|_| count > 1) {
            *lock(&self.next) = Some((node + 1) % count);
            *current = Arc::default();
        }
    }

    /// Waits for a stream to one orderer, or to all orderers of a BFT channel.
    pub(super) async fn current(&self) -> Arc<Link> {
        loop {
            let cell = lock(&self.link).clone();
            let link = cell.get_or_init(|| self.open()).await;
            if !link.queue().has_ended {
                return link.clone();
            }
            let mut current = lock(&self.link);
            if Arc::ptr_eq(&current, &cell) {
                *current = Arc::default();
            }
        }
    }

    async fn open(&self) -> Arc<Link> {
        let options = BroadcastOptions {
            acknowledge: Some(self.level),
            in_flight_max: self.channel.options.in_flight_max,
        };
        if let Some(Consensus::Bft { consenters }) = self.channel.consensus().await {
            // A receipt is based on the block, so the responses need not prove the commit.
            let queue = Arc::<Mutex<Queue>>::default();
            let watched = Arc::clone(&queue);
            let is_withdrawn = Arc::new(move |index: u64| lock(&watched).is_withdrawn(index));
            let stream = self.channel.group.open_shared(consenters, options, is_withdrawn);
            return Arc::new(Link::new(self.channel.clone(), None, queue, stream));
        }
        let mut rotation = Rotation::new(&self.channel, StaleReads::Never);
        if let Some(node) = lock(&self.next).take() {
            rotation.switch_to(node, false);
        }
        loop {
            match self.channel.connect(rotation.node()).await {
                Ok(connection) => {
                    rotation.succeeded(&self.channel);
                    let stream = broadcast::open(&connection, options);
                    let node = Some(rotation.node());
                    return Arc::new(Link::new(self.channel.clone(), node, Arc::default(), stream));
                }
                // Callers have their own timeout.
                Err(error) => drop(rotation.failed(&self.channel, error).await),
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct Link {
    /// The orderer's index, or `None` for a stream to all orderers.
    node: Option<usize>,
    sender: BroadcastSender,
    queue: Arc<Mutex<Queue>>,
    _reader: JoinSet<()>,
}

/// In-flight envelopes, in send order.
#[derive(Debug, Default)]
struct Queue {
    in_flight: VecDeque<PendingResponse>,
    /// The index on the stream of the oldest in-flight envelope.
    first: u64,
    has_ended: bool,
}

impl Queue {
    fn pop(&mut self) -> Option<PendingResponse> {
        let oldest = self.in_flight.pop_front()?;
        self.first += 1;
        Some(oldest)
    }

    /// Whether the call that has sent the envelope at `index` has ended without a response.
    fn is_withdrawn(&self, index: u64) -> bool {
        let offset = index.checked_sub(self.first);
        let pending = offset.and_then(|offset| self.in_flight.get(usize::try_from(offset).ok()?));
        pending.is_some_and(|pending| pending.reply.is_closed())
    }
}

#[derive(Debug)]
struct PendingResponse {
    sent: Instant,
    reply: oneshot::Sender<SendOutcome>,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Link {
    /// `node` is `None` for a stream to all orderers.
    fn new(
        channel: Arc<Channel>,
        node: Option<usize>,
        queue: Arc<Mutex<Queue>>,
        (sender, responses): (BroadcastSender, BroadcastAnswers),
    ) -> Self {
        let reader = Reader {
            channel,
            node,
            responses,
            queue: Arc::clone(&queue),
        };
        let mut task = JoinSet::new();
        task.spawn(reader.run());
        Self {
            node,
            sender,
            queue,
            _reader: task,
        }
    }

    /// Whether the stream goes to all orderers of a BFT channel.
    pub(super) fn is_group(&self) -> bool {
        self.node.is_none()
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        lock(&self.queue)
    }

    /// Sends an envelope once the window has capacity, sets `is_sent`, and returns the outcome.
    pub(super) async fn send(&self, envelope: Bytes, is_sent: &AtomicBool) -> SendOutcome {
        let ended = || SendOutcome::NotTaken("the stream has ended".to_owned());
        let Ok(slot) = self.sender.ready().await else {
            return ended();
        };
        let response = {
            // Responses arrive in send order, so sending and queueing happen under one lock.
            let mut queue = self.queue();
            if queue.has_ended || slot.send(envelope).is_err() {
                return ended();
            }
            is_sent.store(true, Ordering::Relaxed);
            let (sender, response) = oneshot::channel();
            queue.in_flight.push_back(PendingResponse {
                sent: Instant::now(),
                reply: sender,
            });
            response
        };
        let shutting_down = || SendOutcome::MayBeCommitted("the runtime is shutting down".to_owned());
        response.await.unwrap_or_else(|_| shutting_down())
    }
}

/// Forwards responses to the callers.
struct Reader {
    channel: Arc<Channel>,
    node: Option<usize>,
    responses: BroadcastAnswers,
    queue: Arc<Mutex<Queue>>,
}

impl Reader {
    async fn run(mut self) {
        let end = self.read().await;
        let rest = {
            let mut queue = lock(&self.queue);
            queue.has_ended = true;
            std::mem::take(&mut queue.in_flight)
        };
        if end.as_ref().is_none_or(may_succeed_elsewhere) {
            self.prefer_next_orderer();
        }
        let verdicts = Verdicts::from_stream_end(end);
        let mut verdict = verdicts.first;
        for in_flight in rest {
            let _ = in_flight.reply.send(verdict); // the receiver may have been dropped
            verdict = verdicts.rest.clone();
        }
    }

    /// Reads until the stream fails. Returns `None` if a response is overdue.
    async fn read(&mut self) -> Option<BroadcastError> {
        loop {
            match timeout(POLL_INTERVAL, self.next_outcome()).await {
                Ok(Ok(outcome)) => {
                    let responded = lock(&self.queue).pop();
                    if let Some(responded) = responded {
                        let _ = responded.reply.send(outcome);
                    }
                }
                Ok(Err(error)) => return Some(error),
                Err(_) if self.is_overdue() => return None,
                Err(_) => {}
            }
        }
    }

    async fn next_outcome(&mut self) -> Result<SendOutcome, BroadcastError> {
        let index = self.responses.acknowledged();
        let is_group = self.node.is_none();
        let response = BroadcastResponse::decode(self.responses.next_message().await?);
        let BroadcastResponse { status, info } =
            response.map_err(|source| BroadcastError::Malformed { index, source })?;
        if status == Status::Success as i32 {
            if is_group {
                self.channel.acknowledged.send_replace(());
            }
            return Ok(SendOutcome::Success);
        }
        if is_group && broadcast::is_undecided(&info) {
            return Ok(SendOutcome::MayBeCommitted(info));
        }
        Err(BroadcastError::Refused { index, status, info })
    }

    fn is_overdue(&self) -> bool {
        let queue = lock(&self.queue);
        let oldest = queue.in_flight.front();
        oldest.is_some_and(|oldest| oldest.sent.elapsed() >= self.channel.options.silence)
    }

    /// Prefers the next orderer for the next stream, unless the preference has already changed.
    fn prefer_next_orderer(&self) {
        if let Some(node) = self.node {
            let next = (node + 1) % self.channel.targets.len();
            let preferred = &self.channel.preferred;
            let _ = preferred.compare_exchange(node, next, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}

/// Whether another orderer may succeed after this stream error.
fn may_succeed_elsewhere(error: &BroadcastError) -> bool {
    match error {
        BroadcastError::Refused { info, .. } => error.is_passing() || concerns_orderer(info),
        _ => true,
    }
}

/// The outcomes of the in-flight envelopes when a stream ends.
#[derive(Debug)]
pub struct Verdicts {
    /// The outcome of the oldest envelope.
    pub first: SendOutcome,
    /// The outcome of all subsequent envelopes.
    pub rest: SendOutcome,
}

impl Verdicts {
    /// Classifies the error that ended a stream. `None` is a timeout.
    pub fn from_stream_end(end: Option<BroadcastError>) -> Self {
        let skipped = "the stream ended because another envelope was rejected";
        if let Some(reason) = end.as_ref().and_then(BroadcastError::message_too_large) {
            let status = Status::RequestEntityTooLarge as i32;
            return Self {
                first: SendOutcome::Refused { status, reason },
                rest: SendOutcome::NotTaken(skipped.to_owned()),
            };
        }
        let Some(BroadcastError::Refused { status, info, .. }) = end else {
            let reason = end.map_or("timed out waiting for a response".to_owned(), |end| {
                end.to_string()
            });
            return Self {
                first: SendOutcome::Lost(reason.clone()),
                rest: SendOutcome::Lost(reason),
            };
        };
        if status != Status::ServiceUnavailable as i32 {
            return Self {
                first: SendOutcome::Refused { status, reason: info },
                rest: SendOutcome::NotTaken(skipped.to_owned()),
            };
        }
        if info.starts_with(broadcast::TOO_FEW) || Condition::from_info(&info).is_not_taken() {
            return Self {
                first: SendOutcome::NotTaken(info.clone()),
                rest: SendOutcome::NotTaken(info),
            };
        }
        if info.starts_with(broadcast::OUTCOME_UNKNOWN) {
            return Self {
                first: SendOutcome::MayBeCommitted(info.clone()),
                rest: SendOutcome::MayBeCommitted(info),
            };
        }
        Self {
            first: SendOutcome::Lost(info),
            rest: SendOutcome::Lost(skipped.to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn envelope_is_withdrawn_once_its_caller_is_gone() {
        let mut queue = Queue::default();
        let mut callers = Vec::new();
        for _ in 0..3 {
            let (reply, response) = oneshot::channel();
            let sent = Instant::now();
            queue.in_flight.push_back(PendingResponse { sent, reply });
            callers.push(response);
        }
        queue.pop().unwrap();
        drop(callers.remove(1));
        let withdrawn = [0, 1, 2, 3].map(|index| queue.is_withdrawn(index));
        assert_eq!(withdrawn, [false, true, false, false]);
    }
}
