//! Forwards this node's envelopes to the leader in order, once per term, and retransmits them if they may have been
//! lost.
//!
//! Envelopes that were forwarded to an earlier leader are forwarded again once the first entry of the new term is
//! applied, because all blocks of the earlier leader precede that entry. Within a term, envelopes are numbered so that
//! the leader can deduplicate them. Other implementations ignore the number, so each envelope is sent to them only once
//! per term (ADR 016).

use std::collections::BTreeSet;

use bytes::Bytes;
use protos::{ConfigSeq, ConsenterId, Envelope, Height};

use super::Action;
use super::context::{StepContext, View};
use super::lead::{Leadership, QueuedEnvelope};
use super::pending::{Arrival, PendingQueue};
use crate::transport::{ClusterMessage, ForwardMark, PLACEHOLDER_SEQ};

mod saved;

/// The progress of forwarding in one term. The envelopes and their numbers are only in the [`PendingQueue`], so an
/// envelope that has left that queue cannot be sent again.
#[derive(Debug, Default)]
pub(super) struct Forwarder {
    /// Unique for each run of the chain.
    incarnation: u64,
    /// Number of the write that removes the previous run's saved envelopes from the log. `None` once there is a leader
    /// to forward those envelopes to.
    removal_write: Option<u64>,
    term: u64,
    /// The next envelope to forward.
    next: Arrival,
    last_number: u64,
    timer: ResendTimer,
    /// Peers running other implementations, which do not deduplicate.
    plain: BTreeSet<ConsenterId>,
    /// The newest term whose leader has declared that it deduplicates idempotent submissions.
    deduplicating_term: u64,
}

/// Schedules retransmissions, with exponential backoff while the oldest pending envelope stays the same.
#[derive(Debug, Default)]
struct ResendTimer {
    /// The oldest pending envelope at the previous tick.
    oldest: Arrival,
    /// Ticks since the last progress or retransmission.
    waited: u64,
    /// The current interval in ticks, or `None` before the first retransmission.
    backoff: Option<u64>,
}

impl ResendTimer {
    /// Returns whether a retransmission is due.
    fn tick(&mut self, view: View<'_>, pending: &PendingQueue) -> bool {
        // Expiry is not progress: under a steady load, it would postpone the retransmission forever.
        if pending.is_empty() || pending.ordered_end() > self.oldest {
            self.waited = 0;
        }
        if pending.first() != self.oldest {
            (self.oldest, self.backoff) = (pending.first(), None);
        }
        self.waited += u64::from(!pending.is_empty());
        let interval = self.backoff.unwrap_or(view.resend_ticks());
        let is_due = self.waited >= interval;
        if is_due {
            self.backoff = Some((2 * interval).min(64 * view.clock.election));
        }
        is_due
    }
}

impl Forwarder {
    pub(super) fn new(incarnation: u64) -> Self {
        Self {
            incarnation,
            ..Self::default()
        }
    }

    pub(super) fn incarnation(&self) -> u64 {
        self.incarnation
    }

    pub(super) fn note_deduplication(&mut self, term: u64) {
        self.deduplicating_term = self.deduplicating_term.max(term);
    }

    /// Suspends forwarding until log write `number` is durable.
    pub(super) fn hold_until(&mut self, number: u64) {
        self.removal_write = Some(number);
    }

    /// The leader, if it is ready for forwarded envelopes.
    pub(super) fn target(&self, view: View<'_>) -> Option<ConsenterId> {
        let leader = view.node.leader()?;
        if self
            .removal_write
            .is_some_and(|number| !view.log.is_durable(number))
        {
            return None; // after a crash they would be restored and ordered twice
        }
        let has_first_entry = view.apply.term() == view.node.term() && !view.apply.is_pulling();
        has_first_entry.then_some(leader)
    }

    /// Forwards envelopes that were not yet forwarded in this term.
    pub(super) fn forward_to_leader(
        &mut self,
        view: View<'_>,
        pending: &mut PendingQueue,
        leadership: &mut Leadership,
        ctx: &mut StepContext<'_>,
    ) {
        let Some(leader) = self.target(view) else {
            return;
        };
        if self.removal_write.take().is_some() {
            pending.start_restored(view.clock.now);
            self.retransmit(view, pending, leader, ctx);
        }
        if self.term != view.node.term() {
            (self.term, self.next, self.last_number) = (view.node.term(), pending.first(), 0);
            self.timer = ResendTimer::default();
            pending.numbered().for_each(|(_, waiting)| waiting.number = None);
        }
        let tip = view.apply.tip().number;
        let deduplicates = leader == view.node.id() || self.deduplicating_term == self.term;
        for position in std::mem::replace(&mut self.next, pending.end())..pending.end() {
            if !pending.check_copy(position, Height::of_tip(tip), deduplicates, ctx) {
                self.next = position;
                return;
            }
            let number = (leader != view.node.id()).then_some(self.last_number + 1);
            let Some(waiting) = pending.mark_forwarded(position, tip, number) else {
                continue;
            };
            let (envelope, config_seq) = (waiting.envelope.clone(), waiting.config_seq);
            if let Some(number) = number {
                self.last_number = number;
                ctx.push(self.submit(view, leader, number, envelope, config_seq));
            } else {
                leadership.queue(QueuedEnvelope {
                    sender: None,
                    envelope,
                    kind: waiting.kind,
                    config_seq,
                    own: Some(position),
                });
            }
        }
    }

    /// Builds the message that forwards an envelope to the leader.
    fn submit(
        &self,
        view: View<'_>,
        leader: ConsenterId,
        number: u64,
        envelope: Envelope,
        config_seq: ConfigSeq,
    ) -> Action {
        let mark = ForwardMark {
            term: self.term,
            incarnation: self.incarnation,
            number,
            sender: Some(view.node.id()),
        };
        let message = ClusterMessage::Submit {
            envelope,
            config_seq,
            mark: Some(mark),
        };
        Action::Forward { to: leader, message }
    }

    /// Retransmits after a stream to a peer is opened.
    pub(super) fn stream_opened(
        &mut self,
        view: View<'_>,
        pending: &mut PendingQueue,
        to: ConsenterId,
        takes_marks: bool,
        ctx: &mut StepContext<'_>,
    ) {
        if takes_marks {
            self.plain.remove(&to);
        } else {
            self.plain.insert(to);
        }
        self.retransmit(view, pending, to, ctx);
    }

    pub(super) fn takes_marks(&self, member: ConsenterId) -> bool {
        !self.plain.contains(&member)
    }

    /// Called on each tick.
    pub(super) fn retransmit_if_late(
        &mut self,
        view: View<'_>,
        pending: &mut PendingQueue,
        ctx: &mut StepContext<'_>,
    ) {
        if let Some(leader) = self.target(view)
            && self.timer.tick(view, pending)
        {
            self.retransmit(view, pending, leader, ctx);
        }
    }

    /// Retransmits the envelopes that the leader may lack. Other implementations get only those that were never
    /// transmitted.
    fn retransmit(
        &mut self,
        view: View<'_>,
        pending: &mut PendingQueue,
        to: ConsenterId,
        ctx: &mut StepContext<'_>,
    ) {
        if self.target(view) != Some(to) || self.term != view.node.term() {
            return;
        }
        self.timer.waited = 0;
        let takes_marks = self.takes_marks(to);
        let mut previous = None;
        for (number, waiting) in pending.numbered() {
            if takes_marks {
                self.close_gap(view, to, previous.replace(number), number, ctx);
            }
            if std::mem::take(&mut waiting.is_unsent) || takes_marks {
                ctx.push(self.submit(view, to, number, waiting.envelope.clone(), waiting.config_seq));
            }
        }
    }

    /// Sends empty envelopes for the numbers between the pending envelopes `previous` and `next`. One message skips all
    /// numbers before the oldest envelope. Later gaps need placeholders, because `previous` may be lost again.
    fn close_gap(
        &self,
        view: View<'_>,
        leader: ConsenterId,
        previous: Option<u64>,
        next: u64,
        ctx: &mut StepContext<'_>,
    ) {
        let (first, config_seq) = match previous {
            None => (next.saturating_sub(1).max(1), view.config.sequence),
            Some(previous) => (previous + 1, PLACEHOLDER_SEQ),
        };
        for number in first..next {
            if let Ok(empty) = Envelope::from_received(Bytes::new()) {
                ctx.push(self.submit(view, leader, number, empty, config_seq));
            }
        }
    }
}
