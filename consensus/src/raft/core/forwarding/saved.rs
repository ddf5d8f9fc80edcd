//! Saves pending envelopes at shutdown, and restores them in the next run.
//!
//! Clients have received SUCCESS for these envelopes, so a graceful shutdown must not lose any, even if all members
//! stop together or this member is removed and added again. The saved state of [`PendingQueue`] and [`ForwardQueue`]
//! lets the next run continue the numbering towards the same leader. The record is removed before any envelope is
//! forwarded, so none is restored twice. A crash after that loses them, like any envelope that is accepted but not yet
//! ordered (ADR 023).

use std::collections::BTreeMap;

use protos::BlockNumber;

use super::{ForwardQueue, ForwardedEnvelope};
use crate::block_source::MAYBE_PRUNED;
use crate::chain::{Submission, SubmissionKind};
use crate::raft::core::context::{StepContext, View};
use crate::raft::core::pending::{Arrival, PendingQueue};
use crate::wal::{EnvelopeState, LogWrite, SavedEnvelope, SavedEnvelopes};

impl ForwardQueue {
    /// Returns the log write that saves pending envelopes, or `None` if nothing is pending.
    pub(in crate::raft::core) fn save(
        &self,
        view: View<'_>,
        pending: &PendingQueue,
        rest: Vec<Submission>,
    ) -> Option<LogWrite> {
        let left = self.saved_envelopes(pending);
        let forwarded = left.range(..self.next).count() as u64;
        let saved = SavedEnvelopes {
            term: self.term,
            incarnation: self.incarnation,
            numbers: self.numbers,
            forwarded,
            seen: view.apply.seen(),
            envelopes: left
                .into_values()
                .chain(rest.into_iter().map(never_submitted))
                .collect(),
        };
        (saved.waiting() > 0).then(|| LogWrite {
            saved: Some(Box::new(saved)),
            ..LogWrite::default()
        })
    }

    fn saved_envelopes(&self, pending: &PendingQueue) -> BTreeMap<Arrival, SavedEnvelope> {
        let mut left: BTreeMap<_, _> = pending
            .iter()
            .map(|(position, waiting)| {
                let left = SavedEnvelope {
                    envelope: waiting.envelope.clone(),
                    kind: waiting.kind,
                    config_seq: waiting.config_seq,
                    number: None,
                    forwarded_at: waiting.forwarded_at,
                    state: EnvelopeState::Pending,
                };
                (position, left)
            })
            .collect();
        for sent in &self.sent {
            let one = left
                .entry(sent.position)
                .or_insert_with(|| resolved_envelope(sent));
            one.number = Some(sent.number);
        }
        left
    }

    /// Restores saved envelopes, and continues the numbering of the previous run.
    pub(in crate::raft::core) fn restore(
        &mut self,
        view: View<'_>,
        pending: &mut PendingQueue,
        left: SavedEnvelopes,
    ) {
        self.incarnation = left.incarnation;
        self.begin(left.term, pending.end() + left.forwarded, view.resend_ticks());
        self.numbers = left.numbers;
        for one in left.envelopes {
            self.restore_one(pending, one);
        }
    }

    fn restore_one(&mut self, pending: &mut PendingQueue, one: SavedEnvelope) {
        let position = pending.end();
        if let Some(number) = one.number {
            self.push(ForwardedEnvelope {
                number,
                position,
                envelope: one.envelope.clone(),
                config_seq: one.config_seq,
                is_seen: one.state == EnvelopeState::Ordered,
                is_unsent: true, // if it was ordered, it is found in a block first
            });
        }
        if one.state == EnvelopeState::Pending {
            let checked = (one.envelope, one.kind, one.config_seq);
            pending.add_left(checked, one.forwarded_at);
        } else {
            pending.skip();
        }
    }

    /// Abandons forwarded envelopes if blocks preceding the fetched block `number` were pruned before they could be
    /// searched.
    pub(in crate::raft::core) fn give_up_unsearched(
        &mut self,
        view: View<'_>,
        pending: &mut PendingQueue,
        number: BlockNumber,
        ctx: &mut StepContext<'_>,
    ) {
        if number <= view.apply.seen().next() {
            return;
        }
        let unknown = pending
            .iter()
            .filter(|(_, one)| one.forwarded_at.is_some_and(|at| at.next() < number));
        let positions: Vec<_> = unknown.map(|(position, _)| position).collect();
        let mut tickets = Vec::new();
        for position in &positions {
            self.note_seen(*position); // so that it is not retransmitted
            tickets.extend(pending.remove(*position).and_then(|one| one.ticket));
        }
        ctx.notice_given_up(positions.len(), MAYBE_PRUNED);
        ctx.unknown(tickets, MAYBE_PRUNED);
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

/// Returns a placeholder that preserves a resolved envelope's number, so that the numbering has no gap.
fn resolved_envelope(sent: &ForwardedEnvelope) -> SavedEnvelope {
    SavedEnvelope {
        envelope: sent.envelope.clone(),
        kind: SubmissionKind::Normal,
        config_seq: sent.config_seq,
        number: None,
        forwarded_at: None,
        state: if sent.is_seen {
            EnvelopeState::Ordered
        } else {
            EnvelopeState::GivenUp
        },
    }
}
