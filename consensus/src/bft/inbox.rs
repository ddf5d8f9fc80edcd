//! The chain's inbox for messages from other members. It is bounded per sender, so a member that floods it loses only
//! its own messages.
//!
//! Each member's messages stay in order. Consensus messages and envelopes are queued separately, because envelopes wait
//! while the sender's previous batch is validated.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::Mutex;

use bytes::Bytes;
use protos::ConsenterId;
use tokio::sync::Notify;

use super::identified::IdentifiedSubmission;
use super::outline::Outline;
use crate::chain::{ReceiveError, Submission};
use crate::driver::shell::lock;
use crate::transport::ClusterMessage;

/// Maximum queued bytes of consensus messages per member. One oversized message is accepted in addition.
const MESSAGES_BYTES_MAX: usize = 32 << 20;
/// Maximum queued bytes of envelopes per member.
const ENVELOPES_BYTES_MAX: usize = 8 << 20;
/// Overhead in bytes that is added to the size of each queued message.
const MESSAGE_OVERHEAD_BYTES: usize = 256;

/// Maximum number of consensus messages dequeued per member in one batch.
const MESSAGES_TAKEN_MAX: usize = 32;
/// A batch of one member's messages or envelopes ends when it reaches this size.
const BATCH_BYTES: usize = 256 << 10;

/// Shared by the chain, which puts messages in, and the driver, which takes them out.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    waiting: Mutex<PeerQueues>,
    arrived: Notify,
    /// Notified when there may be capacity for envelopes again.
    emptied: Notify,
}

#[derive(Debug, Default)]
struct PeerQueues {
    /// Contains only non-empty queues.
    messages: BTreeMap<ConsenterId, Queue<Bytes>>,
    envelopes: BTreeMap<ConsenterId, Queue<IdentifiedSubmission>>,
    is_closed: bool,
}

/// A message that has been preprocessed outside the lock and the driver's task.
#[derive(Clone)]
enum Received {
    Consensus(Bytes),
    Envelope(IdentifiedSubmission),
}

impl Received {
    fn read(message: ClusterMessage) -> Result<Self, ReceiveError> {
        match message {
            ClusterMessage::Consensus { payload, .. } => check(&payload).map(|()| Self::Consensus(payload)),
            ClusterMessage::Submit {
                envelope, config_seq, ..
            } => Ok(Self::Envelope(Submission::forwarded(envelope, config_seq).into())),
        }
    }
}

/// A queue bounded by its total size in bytes.
#[derive(Debug)]
pub(super) struct Queue<T> {
    items: VecDeque<(T, usize)>,
    bytes: usize,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self {
            items: VecDeque::new(),
            bytes: 0,
        }
    }
}

impl Inbox {
    /// Queues a message. Rejects malformed messages.
    pub(super) fn put(&self, from: ConsenterId, message: ClusterMessage) -> Result<(), ReceiveError> {
        self.push(from, Received::read(message)?)
    }

    fn push(&self, from: ConsenterId, message: Received) -> Result<(), ReceiveError> {
        lock(&self.waiting).put(from, message)?;
        self.arrived.notify_one();
        Ok(())
    }

    /// Queues a message, waiting for capacity if necessary.
    pub(super) async fn put_or_wait(
        &self,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> Result<(), ReceiveError> {
        let message = Received::read(message)?;
        loop {
            let mut emptied = pin!(self.emptied.notified());
            emptied.as_mut().enable(); // register before trying, or a concurrent dequeue would be missed
            match self.push(from, message.clone()) {
                Err(ReceiveError::Full) => emptied.await,
                done => return done,
            }
        }
    }

    /// Waits for a consensus message, or for an envelope from a member that is not `busy`.
    pub(super) async fn ready(&self, busy: &BTreeSet<ConsenterId>) {
        while lock(&self.waiting).is_empty(busy) {
            self.arrived.notified().await;
        }
    }

    /// Moves a batch of consensus messages from each member to `taken`.
    pub(super) fn take_messages(&self, taken: &mut Vec<(ConsenterId, Bytes)>) {
        take(&mut lock(&self.waiting).messages, taken);
    }

    /// Dequeues a batch of envelopes from each member that is not `busy`.
    pub(super) fn take_envelopes(
        &self,
        busy: &BTreeSet<ConsenterId>,
    ) -> Vec<(ConsenterId, Vec<IdentifiedSubmission>)> {
        let queues = &mut lock(&self.waiting).envelopes;
        let idle = queues.iter_mut().filter(|(from, _)| !busy.contains(from));
        let taken: Vec<_> = idle.map(|(from, queue)| (*from, queue.pop_batch())).collect();
        queues.retain(|_, queue| !queue.is_empty());
        if !taken.is_empty() {
            self.emptied.notify_waiters();
        }
        taken
    }

    /// Drops all queued messages. Their senders retain the important ones.
    pub(super) fn close(&self) {
        *lock(&self.waiting) = PeerQueues {
            is_closed: true,
            ..PeerQueues::default()
        };
        self.emptied.notify_waiters();
    }
}

/// Checks that the payload could be a `smartbftprotos.Message`. The core decodes it, subject to its limits.
fn check(payload: &Bytes) -> Result<(), ReceiveError> {
    let refusal = Outline::read(payload).err().map(|error| error.to_string());
    refusal.map_or(Ok(()), |reason| Err(ReceiveError::Bad { reason }))
}

impl PeerQueues {
    fn put(&mut self, from: ConsenterId, message: Received) -> Result<(), ReceiveError> {
        if self.is_closed {
            return Err(ReceiveError::Stopped);
        }
        let has_capacity = match message {
            Received::Consensus(payload) => {
                let bytes = payload.len();
                let queue = self.messages.entry(from).or_default();
                queue.push(payload, bytes, MESSAGES_BYTES_MAX)
            }
            Received::Envelope(forwarded) => {
                let bytes = forwarded.submission.envelope.entry().len();
                let queue = self.envelopes.entry(from).or_default();
                queue.push(forwarded, bytes, ENVELOPES_BYTES_MAX)
            }
        };
        if has_capacity {
            Ok(())
        } else {
            Err(ReceiveError::Full)
        }
    }

    fn is_empty(&self, busy: &BTreeSet<ConsenterId>) -> bool {
        self.messages.is_empty() && self.envelopes.keys().all(|from| busy.contains(from))
    }
}

impl<T> Queue<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(super) fn front(&self) -> Option<&T> {
        self.items.front().map(|(item, _)| item)
    }

    /// Returns false if the queue is full.
    pub(super) fn push(&mut self, item: T, bytes: usize, bytes_max: usize) -> bool {
        let bytes = bytes + MESSAGE_OVERHEAD_BYTES;
        let has_capacity = self.bytes + bytes <= bytes_max || bytes > bytes_max && self.bytes <= bytes_max;
        if has_capacity {
            self.items.push_back((item, bytes));
            self.bytes += bytes;
        }
        has_capacity
    }

    fn bytes_after_batch(&self) -> usize {
        self.bytes.saturating_sub(BATCH_BYTES)
    }

    fn pop_batch(&mut self) -> Vec<T> {
        let (rest, mut batch) = (self.bytes_after_batch(), Vec::new());
        while self.bytes > rest {
            batch.extend(self.pop());
        }
        batch
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let (item, bytes) = self.items.pop_front()?;
        self.bytes -= bytes;
        Some(item)
    }
}

/// Dequeues one batch per sender, round-robin.
fn take<T>(queues: &mut BTreeMap<ConsenterId, Queue<T>>, taken: &mut Vec<(ConsenterId, T)>) {
    let rests: Vec<_> = queues.values().map(Queue::bytes_after_batch).collect();
    for _ in 0..MESSAGES_TAKEN_MAX {
        let before = taken.len();
        for ((from, queue), rest) in queues.iter_mut().zip(&rests) {
            if queue.bytes > *rest {
                taken.extend(queue.pop().map(|item| (*from, item)));
            }
        }
        if taken.len() == before {
            break;
        }
    }
    queues.retain(|_, queue| !queue.is_empty());
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use prost::Message as _;
    use protos::ConfigSeq;
    use protos::wire::smartbftprotos::message::Content;
    use protos::wire::smartbftprotos::{HeartBeat, Message};

    use super::*;
    use crate::testing::envelope;

    const ONE: ConsenterId = ConsenterId(1);
    const TWO: ConsenterId = ConsenterId(2);

    fn heartbeat(view: u64) -> Bytes {
        let content = Content::HeartBeat(HeartBeat {
            view,
            ..HeartBeat::default()
        });
        let message = Message {
            content: Some(content),
        };
        message.encode_to_vec().into()
    }

    fn consensus(payload: Bytes) -> ClusterMessage {
        ClusterMessage::Consensus {
            payload,
            metadata: Bytes::new(),
        }
    }

    fn submit(name: &str, bytes: usize) -> ClusterMessage {
        ClusterMessage::Submit {
            envelope: envelope(name, bytes),
            config_seq: ConfigSeq(0),
            mark: None,
        }
    }

    /// Returns the sender and the length of each batch.
    fn batches(inbox: &Inbox, busy: &BTreeSet<ConsenterId>) -> Vec<(ConsenterId, usize)> {
        let taken = inbox.take_envelopes(busy).into_iter();
        taken.map(|(from, batch)| (from, batch.len())).collect()
    }

    #[test]
    fn large_messages_of_one_member_do_not_fill_a_batch() {
        let mut queues: BTreeMap<_, Queue<u8>> = BTreeMap::new();
        for (from, bytes) in [(1, 1 << 20), (2, 100)].repeat(3) {
            queues
                .entry(ConsenterId(from))
                .or_default()
                .push(0, bytes, MESSAGES_BYTES_MAX);
        }
        let mut taken = Vec::new();
        take(&mut queues, &mut taken);
        let senders: Vec<_> = taken.iter().map(|(from, _)| from.0).collect();
        assert_eq!(senders, [1, 2, 2, 2]);
    }

    #[test]
    fn flooding_member_loses_only_its_own_messages() {
        let inbox = Inbox::default();
        let mut accepted = 0;
        while inbox.put(ONE, submit("flood", 10_000)) != Err(ReceiveError::Full) {
            accepted += 1;
        }
        assert!(accepted > 100);
        inbox.put(ONE, consensus(heartbeat(1))).unwrap();
        inbox.put(TWO, submit("late", 10_000)).unwrap();
        inbox.put(TWO, consensus(heartbeat(2))).unwrap();
        assert_eq!(batches(&inbox, &[ONE].into()), [(TWO, 1)]);
        assert_eq!(batches(&inbox, &[].into()), [(ONE, BATCH_BYTES / 10_000)]);
        let mut messages = Vec::new();
        inbox.take_messages(&mut messages);
        assert_eq!(messages, [(ONE, heartbeat(1)), (TWO, heartbeat(2))]);
    }

    #[test]
    fn one_oversized_message_fits_after_small_ones() {
        let mut queue = Queue::default();
        let pushed = [10, 5000, 5000].map(|bytes| queue.push((), bytes, 1000));
        assert_eq!(pushed, [true, true, false]);
    }

    #[test]
    fn messages_of_one_member_stay_in_order() {
        let inbox = Inbox::default();
        let sent: Vec<_> = (1..=100).map(heartbeat).collect();
        for payload in &sent {
            inbox.put(ONE, consensus(payload.clone())).unwrap();
        }
        let mut taken = Vec::new();
        while inbox.ready(&[].into()).now_or_never().is_some() {
            inbox.take_messages(&mut taken);
        }
        let taken: Vec<_> = taken.into_iter().map(|(_, payload)| payload).collect();
        assert_eq!(taken, sent);
    }

    /// A message may contain millions of small fields.
    #[test]
    fn message_is_not_decoded_before_size_check() {
        let unreadable = [0x32, 1, 0x0a];
        assert_eq!(
            Inbox::default().put(ONE, consensus(Bytes::copy_from_slice(&unreadable))),
            Ok(())
        );
    }

    /// A rejection would close the stream, and lose the messages behind this one.
    #[test]
    fn messages_of_unknown_types_and_versions_reach_the_core() {
        for payload in [&b""[..], b"\x62\x00", b"\x58\x01\x3a\x00", b"\x3a\x00\x58\x02"] {
            let message = consensus(Bytes::from_static(payload));
            assert_eq!(Inbox::default().put(ONE, message), Ok(()), "{payload:?}");
        }
    }

    #[test]
    fn malformed_message_is_rejected() {
        let inbox = Inbox::default();
        for payload in [&b"\xff"[..], b"\x0a\x05", b"\x3a\x00\x3a\x00"] {
            let refused = inbox.put(ONE, consensus(Bytes::from_static(payload)));
            assert!(matches!(refused, Err(ReceiveError::Bad { .. })), "{refused:?}");
        }
        assert!(inbox.ready(&[].into()).now_or_never().is_none());
    }

    #[test]
    fn envelope_sender_waits_for_capacity() {
        let inbox = Inbox::default();
        inbox.put(ONE, submit("first", ENVELOPES_BYTES_MAX)).unwrap();
        let mut late = Box::pin(inbox.put_or_wait(ONE, submit("late", 10)));
        assert_eq!((&mut late).now_or_never(), None);
        assert!(inbox.ready(&[ONE].into()).now_or_never().is_none());
        assert_eq!(inbox.take_envelopes(&[].into()).len(), 1);
        assert_eq!(late.now_or_never(), Some(Ok(())));
        inbox.close();
        assert_eq!(inbox.put(ONE, submit("later", 10)), Err(ReceiveError::Stopped));
        assert!(inbox.take_envelopes(&[].into()).is_empty());
    }
}
