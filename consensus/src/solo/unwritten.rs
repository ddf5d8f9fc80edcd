//! The envelopes that a solo chain must save: from their submission until their block is durable.

use std::collections::VecDeque;

use protos::{BlockNumber, Envelope};

use crate::chain::{Submission, SubmissionKind};
use crate::saving::{Exit, Exits, Unordered};
use crate::ticket::{Outcome, TicketId};
use crate::wal::SavedEnvelope;

#[derive(Debug)]
pub(super) struct Unwritten {
    ledger_id: u64,
    submissions: VecDeque<(TicketId, Submission)>,
    /// The newest submission that needs a save. Earlier plain envelopes are saved with it, so that a restore does not take
    /// the block of an identical one for its block.
    newest_saved: TicketId,
    /// The newest submission of an earlier run.
    newest_restored: TicketId,
    /// The newest durable block. `None` after a failed write.
    written: Option<BlockNumber>,
}

impl Unwritten {
    /// The `restored` submissions have the tickets from 1 on.
    pub(super) fn new(ledger_id: u64, written: Option<BlockNumber>, restored: &[Submission]) -> Self {
        Self {
            submissions: (1..).map(TicketId).zip(restored.iter().cloned()).collect(),
            newest_saved: TicketId(restored.len() as u64),
            newest_restored: TicketId(restored.len() as u64),
            written,
            ledger_id,
        }
    }

    pub(super) fn submitted(&mut self, ticket: TicketId, submission: &Submission) {
        let is_plain =
            submission.kind == SubmissionKind::Normal && submission.envelope.idempotent_height().is_none();
        if ticket > self.newest_saved && (submission.needs_save || is_plain) {
            self.submissions.push_back((ticket, submission.clone()));
            if submission.needs_save {
                self.newest_saved = ticket;
            }
        }
    }

    /// The log may have the submissions up to this ticket, so that the next run could order them.
    pub(super) fn newest_saved(&self) -> TicketId {
        self.newest_saved
    }

    /// Records the outcome of all submissions up to `through`.
    pub(super) fn resolved(&mut self, through: TicketId, outcome: &Outcome) {
        self.written = self.written.and(outcome.as_ref().ok().copied());
        while self
            .submissions
            .pop_front_if(|(ticket, _)| *ticket <= through)
            .is_some()
        {}
    }

    /// Only a restored submission is lost. The core rejects any other before it can be saved, and its client gets an error.
    pub(super) fn reject(&mut self, ticket: TicketId, reason: &str) -> Exits {
        if let Ok(index) = self
            .submissions
            .binary_search_by_key(&ticket, |(ticket, _)| *ticket)
        {
            self.submissions.remove(index);
        }
        let (mut exits, is_saved) = (Exits::default(), ticket <= self.newest_restored);
        exits.leave(is_saved.into(), &Exit::Rejected(reason.to_owned()));
        exits
    }
}

impl Unordered for Unwritten {
    fn searched(&self) -> Option<BlockNumber> {
        self.written
    }

    fn unordered(&self) -> impl Iterator<Item = SavedEnvelope<&Envelope>> {
        let saved = self
            .submissions
            .iter()
            .take_while(|(ticket, _)| *ticket <= self.newest_saved);
        saved.map(|(ticket, submission)| SavedEnvelope {
            incarnation: self.ledger_id,
            ..SavedEnvelope::new(ticket.0, submission)
        })
    }
}
