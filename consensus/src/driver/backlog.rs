//! Tracks local submissions from the mailbox to the chain's core, until their outcome is known.

use std::sync::Arc;

use tokio::time::Instant;

use crate::chain::Submission;
use crate::driver::mailbox::{MailboxItem, MailboxReceiver, Offer};
use crate::driver::open_tickets::OpenTickets;
use crate::driver::stopwatch::Stopwatch;
use crate::meter::ChainMeter;
use crate::ticket::{TicketError, TicketId, tickets};

/// Maximum number of offers received from the mailbox in one batch.
const OFFERS_TAKEN_MAX: usize = 64;

/// Maximum number of submissions passed to a core before yielding to other events and tasks. This matters after a
/// config change, when each submission is revalidated.
pub(crate) const SUBMIT_BATCH_MAX: usize = 256;

/// Submissions in order of arrival.
pub(crate) struct Backlog<T = Submission> {
    mailbox: MailboxReceiver<T>,
    /// Offers from the mailbox, the newest first.
    offers: Vec<Offer<T>>,
    /// The rest of the current offer.
    submissions: std::vec::IntoIter<T>,
    /// Time at which the current offer entered the mailbox.
    offered_at: Option<Instant>,
    /// Ticket of the next submission.
    next: u64,
    /// The last ticket passed to the core.
    last_submitted: TicketId,
    pub(crate) open: OpenTickets,
}

impl<T: MailboxItem> Backlog<T> {
    pub(crate) fn new(mailbox: MailboxReceiver<T>, meter: Arc<dyn ChainMeter>) -> Self {
        Self {
            mailbox,
            offers: Vec::new(),
            submissions: Vec::new().into_iter(),
            offered_at: None,
            next: 0,
            last_submitted: TicketId(0),
            open: OpenTickets::new(meter),
        }
    }

    /// Returns true if the backlog is empty. Offers that are still in the mailbox are not counted.
    pub(crate) fn is_empty(&self) -> bool {
        self.offers.is_empty() && self.submissions.len() == 0
    }

    pub(crate) fn has_unread_offers(&self) -> bool {
        !self.mailbox.is_empty()
    }

    /// Receives at least one offer, unless the mailbox is closed and empty. Call only while the backlog is empty.
    /// Cancel safe.
    pub(crate) async fn fill(&mut self) {
        self.mailbox.recv_many(&mut self.offers, OFFERS_TAKEN_MAX).await;
        self.offers.reverse();
    }

    /// Returns the next submission to pass to the core.
    pub(crate) fn next(&mut self, stopwatch: &mut Stopwatch) -> Option<(TicketId, T)> {
        let (ticket, submission) = self.take_next()?;
        if let Some(offered) = self.offered_at {
            stopwatch.submitted(offered);
        }
        self.last_submitted = ticket;
        Some((ticket, submission))
    }

    /// Returns the next submission, opening all tickets of an offer when its first submission is reached.
    fn take_next(&mut self) -> Option<(TicketId, T)> {
        loop {
            if let Some(submission) = self.submissions.next() {
                let ticket = TicketId(self.next);
                self.next += 1;
                return Some((ticket, submission));
            }
            let offer = self.offers.pop()?;
            self.mailbox.release(&offer);
            self.offered_at = Some(offer.at);
            let needs_save = offer.submissions.iter().all(|one| one.borrow().needs_save);
            let count = offer.submissions.len();
            let TicketId(first) = self.open.open(offer.completion, count, needs_save, offer.at);
            self.next = first;
            self.submissions = offer.submissions.into_iter();
        }
    }

    /// Closes the mailbox. Queued offers can still be received.
    pub(crate) fn close(&mut self) {
        self.mailbox.close();
    }

    /// Queues submissions of an earlier run before all others. Call this first, so that they get the tickets from 1 on.
    pub(crate) fn restore(&mut self, submissions: Vec<T>) {
        let (completion, _) = tickets(submissions.len());
        self.next = self
            .open
            .open(completion, submissions.len(), false, Instant::now())
            .0;
        self.submissions = submissions.into_iter();
    }

    /// Resolves all open tickets. Submissions that were passed to the core may be in a block, so they resolve as
    /// unknown, with `reason` as the cause. All other submissions fail as halted.
    pub(crate) fn end(&mut self, reason: String) {
        self.open
            .resolve(self.last_submitted, &Err(TicketError::Unknown { reason }));
        self.open.resolve_all(&Err(TicketError::Halted));
        self.refuse();
    }

    /// Closes the mailbox and rejects all offers whose tickets are not open yet, in both the backlog and the mailbox.
    pub(crate) fn refuse(&mut self) {
        self.mailbox.close();
        let halted = Err(TicketError::Halted);
        let waiting = std::iter::from_fn(|| self.mailbox.try_recv());
        for offer in self.offers.drain(..).chain(waiting) {
            offer.completion.resolve(0..offer.submissions.len(), &halted);
        }
    }
}
