//! Saves pending envelopes at shutdown, and restores them in the next run.
//!
//! Clients have got SUCCESS for them, so a graceful shutdown must not lose any: neither if all members stop at once,
//! nor if this one is removed and added again. With the state of [`PendingQueue`](super::pending) and
//! [`forwarding`](super::forwarding) the next run continues the numbering towards the same leader. The record is
//! removed before any envelope is forwarded, so none is restored twice. A crash after that loses them, as it loses all
//! that is only accepted (ADR 023).

use std::collections::BTreeMap;

use protos::BlockNumber;

use super::forwarding::ForwardedEnvelope;
use super::pending::Arrival;
use super::{Notice, RaftCore, StepContext};
use crate::block_source::MAYBE_PRUNED;
use crate::chain::{Submission, SubmissionKind};
use crate::wal::{EnvelopeState, LogWrite, SavedEnvelope, SavedEnvelopes};

impl RaftCore {
    /// The record of pending envelopes; none if there are none.
    pub(super) fn save_pending(&self, rest: Vec<Submission>) -> Option<LogWrite> {
        let (term, numbers, next) = self.forwarding.progress();
        let left = self.saved_envelopes();
        let forwarded = left.range(..next).count() as u64;
        let saved = SavedEnvelopes {
            term,
            incarnation: self.forwarding.incarnation,
            numbers,
            forwarded,
            seen: self.apply.seen(),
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

    fn saved_envelopes(&self) -> BTreeMap<Arrival, SavedEnvelope> {
        let pending = self.pending.iter();
        let mut left: BTreeMap<_, _> = pending
            .map(|(place, waiting)| {
                let left = SavedEnvelope {
                    envelope: waiting.envelope.clone(),
                    kind: waiting.kind,
                    config_seq: waiting.config_seq,
                    number: None,
                    forwarded_at: waiting.forwarded_at,
                    state: EnvelopeState::Pending,
                };
                (place, left)
            })
            .collect();
        for sent in self.forwarding.sent() {
            let one = left.entry(sent.place).or_insert_with(|| resolved_envelope(sent));
            one.number = Some(sent.number);
        }
        left
    }

    /// Restores the envelopes of the previous run.
    pub(super) fn restore_saved(&mut self, left: SavedEnvelopes, ctx: &mut StepContext<'_>) {
        let waiting = left.waiting();
        if waiting == 0 {
            return;
        }
        ctx.notice(Notice::TakenUp { waiting });
        self.forwarding.incarnation = left.incarnation;
        let next = self.pending.end() + left.forwarded;
        let resend_ticks = self.resend_ticks();
        self.forwarding
            .resume_from((left.term, next), left.numbers, resend_ticks);
        for one in left.envelopes {
            self.restore_one(one);
        }
        let tip = self.apply.tip().number;
        if self.pending.has_forwarded() {
            self.apply.was_seen(left.seen);
        }
        self.forwarding.left = Some(self.persist(clear_saved(), ctx));
        if self.apply.seen() < tip {
            self.pull(tip, ctx); // the blocks are in the ledger, and are searched on the way
        }
    }

    /// Restores envelopes saved under another raft id. Numbering starts again, since the leader does not know this id.
    /// Envelopes forwarded under the old id are in a block up to the one that added this node again, or in none.
    pub(super) fn restore_under_new_id(&mut self, left: SavedEnvelopes, ctx: &mut StepContext<'_>) {
        let waiting = left
            .envelopes
            .into_iter()
            .filter(|one| one.state == EnvelopeState::Pending);
        let anew = SavedEnvelopes {
            incarnation: self.forwarding.incarnation,
            seen: left.seen,
            envelopes: waiting.map(|one| SavedEnvelope { number: None, ..one }).collect(),
            ..SavedEnvelopes::default()
        };
        self.restore_saved(anew, ctx);
    }

    /// Drops the saved envelopes after a loss of the log: the record may be outdated, and they could be ordered twice.
    pub(super) fn discard_saved(&mut self, left: &SavedEnvelopes, ctx: &mut StepContext<'_>) {
        let waiting = left.waiting();
        if waiting > 0 {
            let reason = "they were accepted by an earlier run, and its raft log cannot be used any more";
            self.drop_all(&vec![None; waiting], reason.to_owned(), ctx);
            self.persist(clear_saved(), ctx);
        }
    }

    /// Gives up forwarded envelopes if blocks before the fetched block `number` were pruned before they were searched.
    pub(super) fn give_up_unsearched(&mut self, number: BlockNumber, ctx: &mut StepContext<'_>) {
        if number <= self.apply.seen().next() {
            return;
        }
        let pending = self.pending.iter();
        let unknown = pending.filter(|(_, one)| one.forwarded_at.is_some_and(|at| at.next() < number));
        let places: Vec<_> = unknown.map(|(place, _)| place).collect();
        let mut tickets = Vec::new();
        for place in &places {
            self.forwarding.note_seen(*place); // so that it is not retransmitted
            tickets.extend(self.pending.remove(*place).and_then(|one| one.ticket));
        }
        ctx.notice_given_up(places.len(), MAYBE_PRUNED);
        ctx.unknown(tickets, MAYBE_PRUNED);
    }

    fn restore_one(&mut self, one: SavedEnvelope) {
        let place = self.pending.end();
        if let Some(number) = one.number {
            self.forwarding.push(ForwardedEnvelope {
                number,
                place,
                envelope: one.envelope.clone(),
                config_seq: one.config_seq,
                is_seen: one.state == EnvelopeState::Ordered,
                is_unsent: true, // if it was ordered, it is found in a block first
            });
        }
        if one.state == EnvelopeState::Pending {
            let checked = (one.envelope, one.kind, one.config_seq);
            self.pending.add_left(checked, one.forwarded_at);
        } else {
            self.pending.skip();
        }
    }

    /// Starts expiry and revalidation once there is a leader.
    pub(super) fn recheck_saved(&mut self) {
        self.pending.count_from(self.clock.now);
        self.pending.recheck_from = Some(self.pending.first());
    }
}

fn clear_saved() -> LogWrite {
    LogWrite {
        saved: Some(Box::default()),
        ..LogWrite::default()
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

/// Keeps the number of a resolved envelope, so that there is no gap.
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
