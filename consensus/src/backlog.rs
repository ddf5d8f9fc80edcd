//! What clients of this node submit: from the mailbox to the chain's core, and until its outcome is known.

use std::sync::Arc;

use tokio::time::Instant;

use crate::chain::Submission;
use crate::mailbox::{MailboxReceiver, Offer};
use crate::meter::ChainMeter;
use crate::open_tickets::OpenTickets;
use crate::stopwatch::Stopwatch;
use crate::ticket::{TicketError, TicketId};

/// Most offers taken from the mailbox at once.
const OFFERS_TAKEN_MAX: usize = 64;

/// Most submissions passed to a core before other events and tasks run. It matters after a config change, when each submission
/// is validated again.
pub(crate) const SUBMITTED_AT_ONCE_MAX: usize = 256;

/// Submissions in order of arrival.
pub(crate) struct Backlog {
    mailbox: MailboxReceiver,
    /// Offers from the mailbox, the newest first.
    offers: Vec<Offer>,
    /// The rest of the current offer.
    submissions: std::vec::IntoIter<Submission>,
    /// When that was put into the mailbox.
    offered_at: Option<Instant>,
    /// The ticket of the next of them.
    next: u64,
    /// The last ticket that the core was given.
    given: TicketId,
    pub(crate) open: OpenTickets,
}

impl Backlog {
    pub(crate) fn new(mailbox: MailboxReceiver, meter: Arc<dyn ChainMeter>) -> Self {
        Self {
            mailbox,
            offers: Vec::new(),
            submissions: Vec::new().into_iter(),
            offered_at: None,
            next: 0,
            given: TicketId(0),
            open: OpenTickets::new(meter),
        }
    }

    /// Does not look into the mailbox.
    pub(crate) fn is_empty(&self) -> bool {
        self.offers.is_empty() && self.submissions.len() == 0
    }

    /// Takes the offers in the mailbox, at least one; none only if that is closed and empty. Call it only while the
    /// backlog is empty. Nothing is lost when the future is dropped.
    pub(crate) async fn fill(&mut self) {
        self.mailbox.recv_many(&mut self.offers, OFFERS_TAKEN_MAX).await;
        self.offers.reverse();
    }

    /// The next submission for the core.
    pub(crate) fn next(&mut self, stopwatch: &mut Stopwatch) -> Option<(TicketId, Submission)> {
        let (ticket, submission) = self.take_next()?;
        if let Some(offered) = self.offered_at {
            stopwatch.submitted(offered);
        }
        self.given = ticket;
        Some((ticket, submission))
    }

    /// Opens the tickets of each offer with its first one.
    fn take_next(&mut self) -> Option<(TicketId, Submission)> {
        loop {
            if let Some(submission) = self.submissions.next() {
                let ticket = TicketId(self.next);
                self.next += 1;
                return Some((ticket, submission));
            }
            let offer = self.offers.pop()?;
            self.mailbox.release(&offer);
            self.offered_at = Some(offer.at);
            let TicketId(first) = self
                .open
                .open(offer.completion, offer.submissions.len(), offer.at);
            self.next = first;
            self.submissions = offer.submissions.into_iter();
        }
    }

    /// Closes the mailbox. What is in it can still be taken.
    pub(crate) fn close(&mut self) {
        self.mailbox.close();
    }

    /// Closes the mailbox, and returns everything that the core was not given, with open tickets.
    pub(crate) fn take_rest(&mut self) -> Vec<Submission> {
        self.mailbox.close();
        let waiting: Vec<_> = std::iter::from_fn(|| self.mailbox.try_recv()).collect();
        self.offers.splice(0..0, waiting.into_iter().rev());
        std::iter::from_fn(|| self.take_next())
            .map(|(_, submission)| submission)
            .collect()
    }

    /// Ends all tickets that are still open. What the core was given may be in a block, and `reason` says why that is not known;
    /// the rest is in none.
    pub(crate) fn end(&mut self, reason: String) {
        self.open
            .resolve(self.given, &Err(TicketError::Unknown { reason }));
        self.open.resolve_all(&Err(TicketError::Halted));
        self.refuse();
    }

    /// Closes the mailbox, and refuses everything without open tickets, here and there.
    pub(crate) fn refuse(&mut self) {
        self.mailbox.close();
        let halted = Err(TicketError::Halted);
        let waiting = std::iter::from_fn(|| self.mailbox.try_recv());
        for offer in self.offers.drain(..).chain(waiting) {
            offer.completion.resolve(0..offer.submissions.len(), &halted);
        }
    }
}
