//! The chain's mailbox: a queue of submission lists, bounded by their total size in bytes.

use std::borrow::Borrow;
use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

use crate::chain::Submission;
use crate::ticket::{self, Completion, Tickets};

/// Mailbox capacity in bytes; callers wait when it is full. The driver receives submissions within microseconds, so a
/// larger mailbox would only add latency: 1 MiB is 10 ms at 100 MB/s.
pub(crate) const MAILBOX_BYTES_MAX: u32 = 1 << 20;

/// Overhead added to each envelope's size, so that the number of small submissions is also bounded.
const SUBMISSION_OVERHEAD_BYTES: usize = 256;

/// A submission in the form that a driver needs. The conversion runs in the caller's task, so it scales with the number
/// of CPU cores.
pub(crate) trait MailboxItem: From<Submission> + Borrow<Submission> + Send + 'static {}

impl MailboxItem for Submission {}

/// Creates the sending and receiving halves of a mailbox.
pub(crate) fn mailbox<T>() -> (Mailbox<T>, MailboxReceiver<T>) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let capacity = Arc::new(Semaphore::new(MAILBOX_BYTES_MAX as usize));
    let ours = Arc::clone(&capacity);
    (
        Mailbox { sender, capacity },
        MailboxReceiver {
            receiver,
            capacity: ours,
        },
    )
}

/// The sending half. The channel is unbounded; the `capacity` semaphore enforces the limit.
#[derive(Debug)]
pub(crate) struct Mailbox<T> {
    sender: mpsc::UnboundedSender<Offer<T>>,
    capacity: Arc<Semaphore>,
}

/// The submissions passed in one call.
#[derive(Debug)]
pub(crate) struct Offer<T> {
    pub(crate) submissions: Vec<T>,
    pub(crate) completion: Completion,
    /// Time at which the offer was enqueued.
    pub(crate) at: Instant,
    charge: u32,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Closed;

impl<T: MailboxItem> Mailbox<T> {
    /// Enqueues all submissions atomically, waiting for capacity.
    pub(crate) async fn offer(&self, submissions: Vec<Submission>) -> Result<Tickets, Closed> {
        let charge = charge(&submissions);
        let submissions: Vec<_> = submissions.into_iter().map(T::from).collect();
        let permit = self.capacity.acquire_many(charge).await.map_err(|_| Closed)?;
        let (completion, tickets) = ticket::tickets(submissions.len());
        let offer = Offer {
            submissions,
            completion,
            at: Instant::now(),
            charge,
        };
        self.sender.send(offer).map_err(|_| Closed)?;
        permit.forget(); // the receiver releases the permits
        Ok(tickets)
    }

    /// Returns the queued bytes, including per-submission overhead.
    pub(crate) fn waiting_bytes(&self) -> u64 {
        let available = u64::try_from(self.capacity.available_permits()).unwrap_or(u64::MAX);
        u64::from(MAILBOX_BYTES_MAX).saturating_sub(available)
    }
}

/// Returns the capacity that a call consumes. An oversized call occupies the whole mailbox.
fn charge(submissions: &[Submission]) -> u32 {
    let bytes: usize = submissions
        .iter()
        .map(|submission| submission.envelope.size() + SUBMISSION_OVERHEAD_BYTES)
        .sum();
    u32::try_from(bytes).unwrap_or(u32::MAX).min(MAILBOX_BYTES_MAX)
}

/// The receiving half. Closing or dropping it rejects waiting callers.
#[derive(Debug)]
pub(crate) struct MailboxReceiver<T> {
    receiver: mpsc::UnboundedReceiver<Offer<T>>,
    capacity: Arc<Semaphore>,
}

impl<T> MailboxReceiver<T> {
    /// Appends between one and `count_max` offers to `offers`, or none if the mailbox is closed and empty. Cancel safe.
    pub(crate) async fn recv_many(&mut self, offers: &mut Vec<Offer<T>>, count_max: usize) {
        self.receiver.recv_many(offers, count_max).await;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.receiver.is_empty()
    }

    /// Returns a queued offer without waiting.
    pub(crate) fn try_recv(&mut self) -> Option<Offer<T>> {
        self.receiver.try_recv().ok()
    }

    /// Releases the mailbox capacity held by an offer that is being processed.
    pub(crate) fn release(&self, offer: &Offer<T>) {
        self.capacity.add_permits(offer.charge as usize);
    }

    /// Rejects new offers. Queued offers can still be received.
    pub(crate) fn close(&mut self) {
        self.capacity.close();
        self.receiver.close();
    }
}

impl<T> Drop for MailboxReceiver<T> {
    fn drop(&mut self) {
        self.capacity.close();
    }
}
