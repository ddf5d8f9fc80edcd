//! Saves pending envelopes at shutdown, and restores them in the next run.
//!
//! Clients have received SUCCESS for these envelopes, so a graceful shutdown must not lose any, even if all members
//! stop together or this member is removed and added again. The saved state of [`PendingQueue`] and [`Forwarder`]
//! lets the next run continue the numbering towards the same leader. The record is removed before any envelope is
//! forwarded, so none is restored twice. A crash after that loses them, like any envelope that is accepted but not yet
//! ordered (ADR 023).

use super::Forwarder;
use crate::chain::Submission;
use crate::raft::core::context::View;
use crate::raft::core::pending::PendingQueue;
use crate::wal::{EnvelopeState, LogWrite, SavedEnvelope, SavedEnvelopes};

impl Forwarder {
    /// Returns the log write that saves pending envelopes, or `None` if nothing is pending.
    pub(in crate::raft::core) fn save(
        &self,
        view: View<'_>,
        pending: &PendingQueue,
        rest: Vec<Submission>,
    ) -> Option<LogWrite> {
        // The clients of idempotent submissions resend them, and the next run could not deduplicate them.
        let plain = || pending.iter().filter(|(_, waiting)| waiting.request.is_none());
        let forwarded = plain().take_while(|(position, _)| *position < self.next);
        let envelopes = plain().map(|(_, waiting)| SavedEnvelope {
            envelope: waiting.envelope.clone(),
            kind: waiting.kind,
            config_seq: waiting.config_seq,
            number: waiting.number,
            forwarded_at: waiting.forwarded_at,
            state: EnvelopeState::Pending,
        });
        let saved = SavedEnvelopes {
            term: self.term,
            incarnation: self.incarnation,
            numbers: self.last_number,
            forwarded: forwarded.count() as u64,
            seen: view.apply.seen(),
            envelopes: envelopes.chain(rest.into_iter().map(never_submitted)).collect(),
        };
        (saved.waiting() > 0).then(|| LogWrite {
            saved: Some(Box::new(saved)),
            ..LogWrite::default()
        })
    }

    /// Restores saved envelopes, and continues the numbering of the previous run.
    pub(in crate::raft::core) fn restore(&mut self, pending: &mut PendingQueue, saved: SavedEnvelopes) {
        (self.incarnation, self.term) = (saved.incarnation, saved.term);
        (self.next, self.last_number) = (pending.end(), saved.numbers);
        for (index, envelope) in (0..).zip(saved.envelopes) {
            if envelope.state == EnvelopeState::Pending {
                self.next += u64::from(index < saved.forwarded);
                pending.restore(envelope);
            }
        }
    }
}

fn never_submitted(submission: Submission) -> SavedEnvelope {
    SavedEnvelope {
        envelope: submission.envelope,
        kind: submission.kind,
        config_seq: submission.config_seq,
        number: None,
        forwarded_at: None,
        state: EnvelopeState::Pending,
    }
}
