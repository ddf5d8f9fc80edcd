//! Forwards this node's envelopes to the leader in order, once per term, and retransmits them if they may have been
//! lost.
//!
//! Envelopes that were forwarded to an earlier leader are forwarded again once the first entry of the new term is
//! applied, because all blocks of the earlier leader precede that entry. Envelopes are numbered so that the leader can
//! deduplicate them within its term. Other implementations ignore the number, so they get another copy only after a wait
//! (ADR 016).

use std::collections::BTreeSet;

use bytes::Bytes;
use protos::{ConfigSeq, ConsenterId, Envelope, Height};

use super::Action;
use super::context::{StepContext, View};
use super::lead::{Leadership, QueuedEnvelope};
use super::pending::{Arrival, PendingEnvelope, PendingQueue, Sent};
use crate::saving::Exit;
use crate::transport::{ClusterMessage, ForwardMark, PLACEHOLDER_SEQ};

/// Further copies of an envelope for a leader that does not deduplicate. That leader may refuse the envelope silently.
const RESENDS_MAX: u32 = 3;

/// The progress of forwarding in one term. The envelopes and their numbers are only in the [`PendingQueue`], so an
/// envelope that has left that queue cannot be sent again.
#[derive(Debug, Default)]
pub(super) struct Forwarder {
    /// The newest term in which an earlier run may have forwarded envelopes.
    start_term: u64,
    term: u64,
    /// The next envelope to forward.
    next: Arrival,
    /// The incarnation and number of the last envelope that was forwarded in this term.
    previous: Option<(u64, u64)>,
    /// Counts the ticks in which this member had the leader's blocks, and the leader heard it.
    clock: u64,
    /// When, on `clock`, the oldest envelope was last found in a block or the leader was last missing.
    progress_at: u64,
    ordered_end: Arrival,
    timer: ResendTimer,
    /// Peers running other implementations, which do not deduplicate.
    plain: BTreeSet<ConsenterId>,
    /// The newest term whose leader has declared that it deduplicates.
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
        let (oldest, is_idle) = (pending.first_due(), pending.due_len() == 0);
        if is_idle || pending.ordered_end() > self.oldest {
            self.waited = 0;
        }
        if oldest != self.oldest {
            (self.oldest, self.backoff) = (oldest, None);
        }
        self.waited += u64::from(!is_idle);
        let interval = self.backoff.unwrap_or(view.resend_ticks());
        let is_due = self.waited >= interval;
        if is_due {
            self.backoff = Some((2 * interval).min(64 * view.clock.election));
        }
        is_due
    }
}

impl Forwarder {
    pub(super) fn new(start_term: u64) -> Self {
        Self {
            start_term,
            ..Self::default()
        }
    }

    pub(super) fn note_deduplication(&mut self, term: u64) {
        self.deduplicating_term = self.deduplicating_term.max(term);
    }

    /// The leader, if it is ready for forwarded envelopes.
    pub(super) fn target(view: View<'_>) -> Option<ConsenterId> {
        let leader = view.node.leader()?;
        let has_first_entry = view.apply.term() == view.node.term() && !view.apply.is_pulling();
        has_first_entry.then_some(leader)
    }

    /// Whether the next envelope to forward is from an earlier run.
    pub(super) fn is_restored_next(&self, view: View<'_>, pending: &PendingQueue) -> bool {
        pending.has_restored() && (self.term != view.node.term() || pending.is_restored(self.next))
    }

    /// Forwards envelopes that were not yet forwarded in this term.
    pub(super) fn forward_to_leader(
        &mut self,
        view: View<'_>,
        pending: &mut PendingQueue,
        leadership: &mut Leadership,
        ctx: &mut StepContext<'_>,
    ) {
        let Some(leader) = Self::target(view) else {
            return;
        };
        if self.term != view.node.term() {
            (self.term, self.next, self.previous) = (view.node.term(), pending.first(), None);
            (self.timer, self.progress_at) = (ResendTimer::default(), self.clock);
            pending.begin_term();
        }
        let (tip, leads) = (view.apply.tip().number, leader == view.node.id());
        let deduplicates = leads || self.deduplicating_term == self.term;
        let reads_marks = self.reads_marks(leader);
        for position in std::mem::replace(&mut self.next, pending.end())..pending.end() {
            if !pending.check_copy(position, Height::of_tip(tip), deduplicates, ctx)
                || (reads_marks && pending.repeats_earlier_run(position))
            {
                self.next = position;
                return;
            }
            let (is_oldest, is_restored) = (position == pending.first(), pending.is_restored(position));
            let sent = (!leads).then(|| self.sent_now(0));
            let Some(waiting) = pending.mark_forwarded(position, tip, sent) else {
                continue;
            };
            let previous = self.previous.replace((waiting.incarnation, waiting.number));
            if leads {
                leadership.queue(QueuedEnvelope {
                    sender: None,
                    envelope: waiting.envelope.clone(),
                    kind: waiting.kind,
                    config_seq: waiting.config_seq,
                    own: Some(position),
                    is_saved: waiting.needs_save,
                });
            } else if reads_marks {
                self.send_after(view, leader, previous, is_oldest, waiting, ctx);
            } else if !is_restored || self.term > self.start_term {
                // Otherwise this leader may still hold a copy from an earlier run.
                self.send(view, leader, waiting, ctx);
            }
        }
    }

    /// Whether the leader is known to order each number once. A stream shows that only after it has opened.
    fn reads_marks(&self, leader: ConsenterId) -> bool {
        self.takes_marks(leader) && self.deduplicating_term == self.term
    }

    fn sent_now(&self, resends: u32) -> Sent {
        Sent {
            at: self.clock,
            resends,
            has_failed: false,
        }
    }

    fn send(&self, view: View<'_>, to: ConsenterId, waiting: &PendingEnvelope, ctx: &mut StepContext<'_>) {
        let mark = ForwardMark {
            is_saved: waiting.needs_save,
            ..self.mark(view, waiting.incarnation, waiting.number)
        };
        ctx.push(submit(to, mark, waiting.envelope.clone(), waiting.config_seq));
    }

    /// Sends an envelope after empty ones for the numbers since the `previous` envelope. One message skips all numbers
    /// before the oldest envelope of a run. Later gaps need placeholders, because `previous` may be lost.
    fn send_after(
        &self,
        view: View<'_>,
        to: ConsenterId,
        previous: Option<(u64, u64)>,
        is_oldest: bool,
        waiting: &PendingEnvelope,
        ctx: &mut StepContext<'_>,
    ) {
        let before = previous.filter(|(incarnation, _)| *incarnation == waiting.incarnation);
        let first = before.map_or(1, |(_, number)| number + 1);
        let (first, config_seq) = if is_oldest || before.is_none() {
            (first.max(waiting.number.saturating_sub(1)), view.config.sequence)
        } else {
            (first, PLACEHOLDER_SEQ)
        };
        for number in first..waiting.number {
            if let Ok(empty) = Envelope::from_received(Bytes::new()) {
                ctx.push(submit(
                    to,
                    self.mark(view, waiting.incarnation, number),
                    empty,
                    config_seq,
                ));
            }
        }
        self.send(view, to, waiting, ctx);
    }

    fn mark(&self, view: View<'_>, incarnation: u64, number: u64) -> ForwardMark {
        ForwardMark {
            term: self.term,
            incarnation,
            number,
            sender: Some(view.node.id()),
            is_saved: false,
        }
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
        self.set_takes_marks(to, takes_marks);
        self.retransmit(view, pending, to, ctx);
    }

    pub(super) fn set_takes_marks(&mut self, member: ConsenterId, takes_marks: bool) {
        if takes_marks {
            self.plain.remove(&member);
        } else {
            self.plain.insert(member);
        }
    }

    pub(super) fn takes_marks(&self, member: ConsenterId) -> bool {
        !self.plain.contains(&member)
    }

    /// Retransmits late envelopes. `is_in_touch` is true if this member has the leader's blocks, and the leader hears it.
    pub(super) fn tick(
        &mut self,
        view: View<'_>,
        is_in_touch: bool,
        pending: &mut PendingQueue,
        ctx: &mut StepContext<'_>,
    ) {
        let leader = Self::target(view);
        let ordered_end = std::mem::replace(&mut self.ordered_end, pending.ordered_end());
        if leader.is_none() || ordered_end != self.ordered_end {
            self.progress_at = self.clock;
        }
        let Some(leader) = leader else { return };
        self.clock += u64::from(is_in_touch);
        self.suspend_postponed(pending);
        let (is_due, reads_marks) = (self.timer.tick(view, pending), self.reads_marks(leader));
        if is_due
            && reads_marks
            && let Some(deadline) = self
                .clock
                .checked_sub(view.pending_ticks_max().saturating_add(view.batch_ticks()))
        {
            pending.renumber_overtaken(view, deadline);
        }
        if is_due {
            self.retransmit(view, pending, leader, ctx);
        }
        if is_in_touch && !reads_marks && self.term == view.node.term() {
            self.resend_missing(view, pending, leader, ctx);
        }
    }

    /// The wait for a postponed envelope's block begins when maintenance mode ends.
    fn suspend_postponed(&self, pending: &mut PendingQueue) {
        if pending.due_len() < pending.len() {
            let postponed = pending.sent().filter(|(_, waiting)| waiting.is_postponed);
            for sent in postponed.filter_map(|(_, waiting)| waiting.sent.as_mut()) {
                sent.at = self.clock;
            }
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
        if Self::target(view) != Some(to) || self.term != view.node.term() {
            return;
        }
        self.timer.waited = 0;
        let (reads_marks, mut previous) = (self.reads_marks(to), None);
        for (_, waiting) in pending.sent() {
            if reads_marks {
                let previous = previous.replace((waiting.incarnation, waiting.number));
                self.send_after(view, to, previous, false, waiting, ctx);
            } else if let Some(sent) = waiting.sent.filter(|sent| sent.has_failed) {
                waiting.sent = Some(self.sent_now(sent.resends));
                self.send(view, to, waiting, ctx);
            }
        }
    }

    /// Sends a leader that does not deduplicate the envelopes that it would have ordered by now: it cuts a batch within the
    /// batch timeout, and steps down within two election timeouts if it cannot commit. A leader that is still ordering
    /// this node's older envelopes only has a backlog.
    fn resend_missing(
        &mut self,
        view: View<'_>,
        pending: &mut PendingQueue,
        to: ConsenterId,
        ctx: &mut StepContext<'_>,
    ) {
        let wait = view.batch_ticks().saturating_add(view.resend_ticks());
        let has_waited = |since: u64| self.clock - since > wait;
        if !has_waited(self.progress_at) {
            return;
        }
        let mut ignored = Vec::new();
        for (position, waiting) in pending.sent() {
            match waiting
                .sent
                .filter(|sent| !sent.has_failed && has_waited(sent.at))
            {
                Some(sent) if sent.resends == RESENDS_MAX => ignored.push(position),
                Some(sent) => {
                    waiting.sent = Some(self.sent_now(sent.resends + 1));
                    self.send(view, to, waiting, ctx);
                }
                None => {}
            }
        }
        let reason = format!("leader {to} has ordered none of {} copies", RESENDS_MAX + 1);
        pending.give_up(&ignored, Exit::Refused, &reason, ctx);
    }
}

/// Marks envelopes that were not transmitted. `numbers` is sorted.
pub(super) fn mark_unsent(view: View<'_>, pending: &mut PendingQueue, to: ConsenterId, numbers: &[u64]) {
    if view.node.leader() != Some(to) {
        return;
    }
    for (_, waiting) in pending.sent() {
        if let Some(sent) = &mut waiting.sent {
            sent.has_failed |= numbers.binary_search(&waiting.number).is_ok();
        }
    }
}

fn submit(to: ConsenterId, mark: ForwardMark, envelope: Envelope, config_seq: ConfigSeq) -> Action {
    let message = ClusterMessage::Submit {
        envelope,
        config_seq,
        mark: Some(mark),
    };
    Action::Forward { to, message }
}
