//! Orders that wait for their turn. They have no number yet, and end if their callers stop waiting.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::{MutexGuard, oneshot};

use super::messages::Encoded;
use super::{Member, MemberError, OpenOrder};
use state::operations::Key;
use state::submit::{End, PendingBatch};
use state::wire::asset::Item;

/// The orders whose calls are running, oldest first.
#[derive(Default)]
pub(super) struct Queue {
    next: u64,
    entries: BTreeMap<u64, Entry>,
}

pub(super) struct Entry {
    order: OpenOrder,
    pub(super) key: Option<Key>,
    /// `None` if the order cannot be part of a batch.
    item: Option<Item>,
    /// The submitter's key, once the submitter has the order.
    submission: Option<String>,
    /// Dropping this unused cancels the order.
    handover: Option<oneshot::Sender<Handover>>,
}

/// What the holder of the turn has done with a waiting item.
pub(super) enum Handover {
    /// The submitter has the batch, under this key.
    InBatch(String, PendingBatch),
    Ended(End),
}

pub(super) enum Turn<'a> {
    Own(MutexGuard<'a, ()>),
    HandedOver(Handover),
}

/// The result of withdrawing an order from the queue.
pub(super) enum Withdrawal {
    Removed(Box<Entry>),
    /// The submitter has the order, under this key.
    Submitted(String),
}

impl Entry {
    pub(super) fn hand_over(&mut self, handover: Handover) {
        self.submission = Some(match &handover {
            Handover::InBatch(submission, _) => submission.clone(),
            Handover::Ended(_) => String::new(),
        });
        if let Some(sender) = self.handover.take() {
            let _ = sender.send(handover); // the caller may be leaving
        }
    }
}

impl Queue {
    pub(super) fn waiting(&self, waits_for: String) -> impl Iterator<Item = OpenOrder> {
        let waiting = self.entries.values().filter(|entry| entry.submission.is_none());
        waiting.map(move |entry| OpenOrder {
            waits_for: waits_for.clone(),
            ..entry.order.clone()
        })
    }

    pub(super) fn waiting_items(&mut self) -> impl Iterator<Item = (&mut Entry, Item)> {
        let waiting = self
            .entries
            .values_mut()
            .filter(|entry| entry.submission.is_none());
        waiting.filter_map(|entry| entry.item.clone().map(|item| (entry, item)))
    }

    /// Finds an order by its id or, if given, by the name of its key.
    pub(super) fn withdraw(&mut self, id: &str, name: Option<&str>) -> Option<Withdrawal> {
        let has_name = |entry: &Entry| entry.key.as_ref().is_some_and(|key| Some(key.name()) == name);
        let mut entries = self.entries.iter();
        let (&number, entry) = entries.find(|(_, entry)| entry.order.id == id || has_name(entry))?;
        match &entry.submission {
            Some(submission) => Some(Withdrawal::Submitted(submission.clone())),
            None => self
                .entries
                .remove(&number)
                .map(Box::new)
                .map(Withdrawal::Removed),
        }
    }
}

/// A caller's position in the queue.
pub(super) struct Ticket<'a> {
    member: &'a Member,
    number: u64,
    handover: oneshot::Receiver<Handover>,
}

impl<'a> Ticket<'a> {
    pub(super) fn new(member: &'a Member, order: OpenOrder, key: Option<Key>, item: Option<Item>) -> Self {
        let (sender, handover) = oneshot::channel();
        let mut queue = member.0.queue.lock();
        let number = queue.next;
        queue.next += 1;
        let order = OpenOrder {
            id: format!("queued/{number}"),
            ..order
        };
        let entry = Entry {
            order,
            key,
            item,
            submission: None,
            handover: Some(sender),
        };
        queue.entries.insert(number, entry);
        Self {
            member,
            number,
            handover,
        }
    }

    /// Waits for the turn, unless its holder takes this order along. After an error, the order is never sent.
    pub(super) async fn turn(&mut self) -> Result<Turn<'a>, MemberError> {
        let member = self.member;
        // A cancelled order leaves the queue before its handover is dropped.
        let is_queued = |number| member.0.queue.lock().entries.contains_key(number);
        let error = tokio::select! {
            biased;
            handover = &mut self.handover => return handover.map(Turn::HandedOver).map_err(|_| cancelled()),
            turn = member.turn() => match turn {
                Ok(turn) if self.handover.is_empty() && is_queued(&self.number) => return Ok(Turn::Own(turn)),
                turn => turn.err(),
            },
        };
        // Handovers happen under this lock, so none can follow the error.
        let mut queue = member.0.queue.lock();
        if let Ok(handover) = self.handover.try_recv() {
            return Ok(Turn::HandedOver(handover));
        }
        queue.entries.remove(&self.number);
        Err(error.unwrap_or_else(cancelled))
    }

    /// Moves the order to the submitter, so that it is listed without a gap.
    pub(super) fn submit(
        &self,
        submission: &str,
        module: &str,
        data: &Bytes,
    ) -> Result<BoxFuture<'a, End>, MemberError> {
        let member = self.member;
        let mut queue = member.0.queue.lock();
        let entry = queue.entries.get_mut(&self.number).ok_or_else(cancelled)?;
        entry.submission = Some(submission.to_owned());
        let submitter = &member.0.submitter;
        Ok(submitter.submit_order(submission, module, &Encoded(data), entry.key.clone()))
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.member.0.queue.lock().entries.remove(&self.number);
    }
}

pub(super) fn cancelled() -> MemberError {
    MemberError::TakenBack("a user requested the cancellation".to_owned())
}
