//! The chain's inbox for messages from other consenters. Each sender has a limit in bytes for each kind of message.
//!
//! Small urgent messages (heartbeats, votes, responses) are never queued behind entries, and entries are never queued
//! behind envelopes. Each kind stays in order, because raft treats out-of-order entries as lost. Senders retransmit
//! dropped messages, except for unmarked envelopes, whose senders wait for capacity instead.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};

use protos::ConsenterId;
use tokio::sync::Notify;

use super::wire;
use crate::chain::ReceiveError;
use crate::transport::ClusterMessage;

/// Maximum bytes of queued urgent messages per sender.
const URGENT_BYTES_MAX: usize = 1 << 20;
/// Maximum bytes of queued entries and snapshots per sender.
const ENTRIES_BYTES_MAX: usize = 32 << 20;
/// Maximum bytes of queued envelopes per sender. Matches the sender's limit on forwarded envelopes in flight.
const SUBMITTED_BYTES_MAX: usize = 32 << 20;
/// Maximum bytes of queued unmarked envelopes per sender.
const UNMARKED_BYTES_MAX: usize = 8 << 20;
/// Overhead in bytes that is added to the size of each queued message.
const MESSAGE_OVERHEAD_BYTES: usize = 128;

/// Maximum entry bytes and envelope count per read.
const ENTRIES_TAKEN_BYTES: usize = 1 << 20;
const SUBMITTED_TAKEN_MAX: usize = 256;

/// `raftpb.MessageType` of appends and snapshots, and of the leadership transfer, which must not overtake them. All
/// others are urgent.
const APPEND: u8 = 3;
const SNAPSHOT: u8 = 7;
const TIMEOUT_NOW: u8 = 14;
/// Field 1 of `raftpb.Message`, its type, as a varint. Senders write it first.
const TYPE_FIELD: u8 = 0x08;

pub(super) type InboxMessage = (ConsenterId, ClusterMessage);

/// Message queue from the chain to its driver.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    waiting: Mutex<Queues>,
    arrived: Notify,
    /// Notified when capacity for unmarked envelopes may be available.
    emptied: Notify,
}

#[derive(Debug, Default)]
struct Queues {
    urgent: Queue,
    entries: Queue,
    submitted: Queue,
    /// Envelopes without a mark.
    unmarked: Queue,
    is_closed: bool,
}

#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<InboxMessage>,
    /// Queued bytes, by sender.
    bytes: BTreeMap<ConsenterId, usize>,
}

impl Queue {
    /// A sender with nothing queued may exceed `bytes_max` with one message.
    fn push(&mut self, received: InboxMessage, bytes_max: usize) -> Result<(), ReceiveError> {
        let (waiting, bytes) = (self.bytes.entry(received.0).or_default(), size(&received.1));
        if *waiting > 0 && *waiting + bytes > bytes_max {
            return Err(ReceiveError::Full);
        }
        *waiting += bytes;
        self.messages.push_back(received);
        Ok(())
    }

    fn pop(&mut self) -> Option<InboxMessage> {
        let (from, message) = self.messages.pop_front()?;
        *self.bytes.entry(from).or_default() -= size(&message);
        Some((from, message))
    }

    fn drain(&mut self) -> impl Iterator<Item = InboxMessage> {
        std::iter::from_fn(|| self.pop())
    }
}

impl Inbox {
    pub(super) fn put(&self, from: ConsenterId, message: ClusterMessage) -> Result<(), ReceiveError> {
        self.lock().put(from, message)?;
        self.arrived.notify_one();
        Ok(())
    }

    pub(super) async fn put_or_wait(
        &self,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> Result<(), ReceiveError> {
        loop {
            let mut emptied = pin!(self.emptied.notified());
            emptied.as_mut().enable(); // register before checking, so that no wakeup is missed
            match self.put(from, message.clone()) {
                Err(ReceiveError::Full) => emptied.await,
                done => return done,
            }
        }
    }

    pub(super) fn has_unmarked(&self) -> bool {
        !self.lock().unmarked.messages.is_empty()
    }

    /// Waits for messages; envelopes without a mark count only if they are `wanted`.
    pub(super) async fn ready(&self, wanted: bool) {
        while self.lock().is_empty(wanted) {
            self.arrived.notified().await;
        }
    }

    /// Moves all urgent messages and a batch of the other messages to `taken`. Unmarked envelopes are included only if
    /// `wanted` is true.
    pub(super) fn take(&self, taken: &mut Vec<InboxMessage>, wanted: bool) {
        let mut waiting = self.lock();
        taken.extend(waiting.urgent.drain());
        let mut bytes_taken = 0;
        while bytes_taken < ENTRIES_TAKEN_BYTES
            && let Some(received) = waiting.entries.pop()
        {
            bytes_taken += size(&received.1);
            taken.push(received);
        }
        taken.extend(waiting.submitted.drain().take(SUBMITTED_TAKEN_MAX));
        if wanted && !waiting.unmarked.messages.is_empty() {
            taken.extend(waiting.unmarked.drain().take(SUBMITTED_TAKEN_MAX));
            self.emptied.notify_waiters();
        }
    }

    /// Closes the inbox. Returns the queued envelopes without a mark, and drops the rest.
    pub(super) fn close(&self) -> VecDeque<InboxMessage> {
        let closed = Queues {
            is_closed: true,
            ..Queues::default()
        };
        let before = std::mem::replace(&mut *self.lock(), closed);
        self.emptied.notify_waiters();
        before.unmarked.messages
    }

    fn lock(&self) -> MutexGuard<'_, Queues> {
        // Poisoning is ignored: no code that holds this lock can panic.
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queues {
    fn is_empty(&self, wants_unmarked: bool) -> bool {
        let queues = [&self.urgent, &self.entries, &self.submitted];
        queues.iter().all(|queue| queue.messages.is_empty())
            && (!wants_unmarked || self.unmarked.messages.is_empty())
    }

    fn put(&mut self, from: ConsenterId, message: ClusterMessage) -> Result<(), ReceiveError> {
        if self.is_closed {
            return Err(ReceiveError::Stopped);
        }
        let (queue, bytes_max) = match &message {
            ClusterMessage::Submit { mark: Some(_), .. } => (&mut self.submitted, SUBMITTED_BYTES_MAX),
            ClusterMessage::Submit { mark: None, .. } => (&mut self.unmarked, UNMARKED_BYTES_MAX),
            ClusterMessage::Consensus { payload, .. } if is_urgent(payload) => {
                (&mut self.urgent, URGENT_BYTES_MAX)
            }
            ClusterMessage::Consensus { .. } => (&mut self.entries, ENTRIES_BYTES_MAX),
        };
        queue.push((from, message), bytes_max)
    }
}

fn is_urgent(payload: &[u8]) -> bool {
    matches!(payload, [TYPE_FIELD, kind, ..] if !matches!(*kind, APPEND | SNAPSHOT | TIMEOUT_NOW))
        || wire::read_confirmation(payload).is_some()
}

fn size(message: &ClusterMessage) -> usize {
    MESSAGE_OVERHEAD_BYTES
        + match message {
            ClusterMessage::Consensus { payload, metadata } => payload.len() + metadata.len(),
            ClusterMessage::Submit { envelope, .. } => envelope.entry().len(),
        }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::FutureExt;
    use protos::ConfigSeq;

    use super::*;
    use crate::testing::envelope;
    use crate::transport::{ForwardKey, ForwardMark};

    fn consensus(kind: u8, bytes: usize) -> ClusterMessage {
        let mut payload = vec![TYPE_FIELD, kind];
        payload.resize(bytes.max(2), 0);
        ClusterMessage::Consensus {
            payload: payload.into(),
            metadata: Bytes::new(),
        }
    }

    const MARK: ForwardMark = ForwardMark {
        term: 1,
        key: ForwardKey {
            incarnation: 1,
            number: 1,
        },
        sender: None,
        is_saved: false,
        copy: None,
    };

    fn submit(bytes: usize, mark: Option<ForwardMark>) -> ClusterMessage {
        ClusterMessage::Submit {
            envelope: envelope("a", bytes),
            config_seq: ConfigSeq(0),
            mark,
        }
    }

    fn take(inbox: &Inbox) -> Vec<InboxMessage> {
        let mut taken = Vec::new();
        inbox.take(&mut taken, true);
        taken
    }

    const ONE: ConsenterId = ConsenterId(1);
    const TWO: ConsenterId = ConsenterId(2);

    #[test]
    fn urgent_messages_come_first_and_envelopes_last() {
        let inbox = Inbox::default();
        let sent = [
            submit(10, Some(MARK)),
            consensus(APPEND, 10),
            consensus(SNAPSHOT, 10),
            consensus(8, 10),
        ];
        for message in sent.clone() {
            inbox.put(ONE, message).unwrap();
        }
        let [submitted, append, snapshot, heartbeat] = sent.map(|message| (ONE, message));
        assert!(inbox.ready(true).now_or_never().is_some());
        assert_eq!(take(&inbox), [heartbeat, append, snapshot, submitted]);
        assert!(inbox.ready(true).now_or_never().is_none());
    }

    #[test]
    fn leadership_transfer_stays_behind_entries() {
        let inbox = Inbox::default();
        let sent = [consensus(APPEND, 10), consensus(TIMEOUT_NOW, 10)];
        for message in sent.clone() {
            inbox.put(ONE, message).unwrap();
        }
        assert_eq!(take(&inbox), sent.map(|message| (ONE, message)));
    }

    #[test]
    fn full_queue_drops_only_its_own_kind() {
        let inbox = Inbox::default();
        inbox.put(ONE, consensus(APPEND, 2 * ENTRIES_BYTES_MAX)).unwrap();
        assert_eq!(inbox.put(ONE, consensus(APPEND, 1)), Err(ReceiveError::Full));
        inbox
            .put(ONE, submit(SUBMITTED_BYTES_MAX - 1000, Some(MARK)))
            .unwrap();
        assert_eq!(inbox.put(ONE, submit(1000, Some(MARK))), Err(ReceiveError::Full));
        inbox.put(TWO, submit(1000, Some(MARK))).unwrap();
        let mut votes = 0;
        while inbox.put(TWO, consensus(5, 1000)) != Err(ReceiveError::Full) {
            votes += 1;
        }
        assert_eq!(votes, URGENT_BYTES_MAX / (1000 + MESSAGE_OVERHEAD_BYTES));

        assert_eq!(take(&inbox).len(), votes + 3);
        for message in [consensus(5, 1), consensus(APPEND, 1), submit(1000, Some(MARK))] {
            inbox.put(ONE, message).unwrap();
        }
    }

    #[test]
    fn flooding_member_loses_only_its_own_messages() {
        let bytes = 100_000;
        for message in [
            consensus(5, bytes),
            consensus(APPEND, bytes),
            submit(bytes, Some(MARK)),
            submit(bytes, None),
        ] {
            let inbox = Inbox::default();
            while inbox.put(ONE, message.clone()).is_ok() {}
            assert_eq!(inbox.put(TWO, message), Ok(()));
        }
    }

    #[test]
    fn entries_are_read_in_bounded_batches() {
        let inbox = Inbox::default();
        for _ in 0..5 {
            inbox.put(ONE, consensus(APPEND, 1 << 19)).unwrap();
        }
        assert_eq!(take(&inbox).len(), 2);
        assert_eq!(take(&inbox).len(), 2);
        assert_eq!(take(&inbox).len(), 1);
    }

    #[test]
    fn sender_of_unmarked_envelope_waits_for_capacity() {
        let inbox = Inbox::default();
        inbox.put(ONE, submit(UNMARKED_BYTES_MAX, None)).unwrap();
        let mut late = Box::pin(inbox.put_or_wait(ONE, submit(10, None)));
        assert_eq!((&mut late).now_or_never(), None);
        let mut taken = Vec::new();
        inbox.take(&mut taken, false);
        assert!(taken.is_empty() && inbox.ready(false).now_or_never().is_none());
        assert_eq!((&mut late).now_or_never(), None, "nothing was taken");
        assert_eq!(take(&inbox).len(), 1);
        assert_eq!(late.now_or_never(), Some(Ok(())));
        assert_eq!(inbox.close(), [(ONE, submit(10, None))], "nobody else has it");
    }

    #[test]
    fn closed_inbox_rejects_messages() {
        let inbox = Inbox::default();
        inbox.put(ONE, consensus(8, 1)).unwrap();
        inbox.close();
        assert_eq!(inbox.put(ONE, consensus(8, 1)), Err(ReceiveError::Stopped));
        assert!(take(&inbox).is_empty());
    }
}
