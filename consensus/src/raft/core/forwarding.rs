//! Forwards the envelopes of one queue to the leader in order, once per term, and retransmits them if they may have been
//! lost. A leader that does not deduplicate gets another copy only after a wait (ADR 016).

use std::collections::BTreeSet;

use protos::{ConsenterId, Height};

use super::context::{StepContext, View};
use super::lead::{Leadership, QueuedEnvelope};
use super::pending::{Arrival, PendingQueue, Sent};
use super::software::{PeerSoftware, Software};
use super::{Action, release_0_8};
use crate::saving::Exit;
use crate::transport::ForwardKey;

/// Further copies of an envelope for a leader that does not deduplicate. That leader may refuse the envelope silently.
const RESENDS_MAX: u32 = 3;

/// The way to a leader that is ready for forwarded envelopes. It may be this member.
pub(super) struct Route<'a> {
    pub(super) view: View<'a>,
    pub(super) to: ConsenterId,
    pub(super) software: Software,
    leadership: &'a mut Leadership,
}

impl<'a> Route<'a> {
    pub(super) fn new(view: View<'a>, peers: &PeerSoftware, leadership: &'a mut Leadership) -> Option<Self> {
        let to = Forwarder::target(view)?;
        Some(Self {
            view,
            to,
            software: peers.of_leader(view, to),
            leadership,
        })
    }

    fn is_local(&self) -> bool {
        self.to == self.view.node.id()
    }
}

/// The progress of forwarding in one term. The envelopes and their keys are only in the [`PendingQueue`], so an
/// envelope that has left that queue cannot be sent again.
#[derive(Debug, Default)]
pub(super) struct Forwarder {
    term: u64,
    /// The next envelope to forward.
    next: Arrival,
    /// The envelope that was sent last.
    last: Option<ForwardKey>,
    /// Counts the ticks in which this member had the leader's blocks, and the leader heard it.
    clock: u64,
    /// When, on `clock`, the oldest envelope was last found in a block or the leader was last missing.
    progress_at: u64,
    ordered_end: Arrival,
    timer: ResendTimer,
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
    /// The next tick retransmits without a wait.
    is_urgent: bool,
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
        std::mem::take(&mut self.is_urgent) || is_due
    }
}

impl Forwarder {
    /// The leader, once this member has the blocks of all earlier leaders. They precede the first entry of the term.
    pub(super) fn target(view: View<'_>) -> Option<ConsenterId> {
        let leader = view.node.leader()?;
        let has_first_entry = view.apply.term() == view.node.term() && !view.apply.is_pulling();
        has_first_entry.then_some(leader)
    }

    /// Whether the next envelope to forward is from an earlier run.
    pub(super) fn is_restored_next(&self, view: View<'_>, pending: &PendingQueue) -> bool {
        pending.is_restored(pending.first())
            && (self.term != view.node.term() || pending.is_restored(self.next))
    }

    /// Forwards envelopes that were not yet forwarded in this term.
    pub(super) fn forward(
        &mut self,
        route: &mut Route<'_>,
        pending: &mut PendingQueue,
        ctx: &mut StepContext<'_>,
    ) {
        let (term, tip) = (route.view.node.term(), route.view.apply.tip().number);
        if self.term != term {
            (self.term, self.next, self.last) = (term, pending.first(), None);
            (self.timer, self.progress_at) = (ResendTimer::default(), self.clock);
            pending.begin_term();
        }
        let deduplicates = route.software != Software::Other;
        for position in std::mem::replace(&mut self.next, pending.end())..pending.end() {
            if !pending.check_copy(position, Height::of_tip(tip), deduplicates, ctx) {
                self.next = position;
                return;
            }
            pending.mark_forwarded(position, tip, self.sent_now(0));
            // The leader may already have a copy of a restored envelope.
            if deduplicates || !pending.is_restored(position) {
                self.send(route, pending, position, ctx);
            }
        }
    }

    /// Creates the forwarder of a queue that begins in `term`.
    pub(super) fn new(term: u64) -> Self {
        Self {
            term,
            ..Self::default()
        }
    }

    /// The position after the envelopes that the current leader has been given.
    pub(super) fn forwarded_end(&self, view: View<'_>) -> Arrival {
        if self.term == view.node.term() {
            self.next
        } else {
            0
        }
    }

    /// Counts the newest envelope as forwarded, because the leader has it from its owner.
    pub(super) fn skip_newest(&mut self, pending: &PendingQueue) {
        self.next += u64::from(self.next + 1 == pending.end());
    }

    pub(super) fn sent_now(&self, resends: u32) -> Sent {
        Sent {
            at: self.clock,
            resends,
            has_failed: false,
        }
    }

    fn send(
        &mut self,
        route: &mut Route<'_>,
        pending: &PendingQueue,
        position: Arrival,
        ctx: &mut StepContext<'_>,
    ) {
        let Some(waiting) = pending.get(position) else {
            return;
        };
        let last = self.last.replace(waiting.key);
        let mark = waiting.mark(route.view, pending.copy(route.view, position, last));
        let to = route.to;
        if route.is_local() {
            let queued = QueuedEnvelope::local(waiting.submission(), mark, position);
            route.leadership.queue(queued);
        } else if route.software == Software::Release080 {
            let messages = release_0_8::messages(waiting.envelope.clone(), waiting.config_seq, mark, last);
            ctx.actions
                .extend(messages.map(|message| Action::Forward { to, message }));
        } else {
            let message = waiting.message(Some(mark));
            ctx.push(Action::Forward { to, message });
        }
    }

    /// The leader ignores the successors of an envelope that it has refused for its size, so they are sent again.
    pub(super) fn note_rejection(&mut self) {
        self.timer.is_urgent = true;
    }

    /// Retransmits late envelopes. `is_in_touch` is true if this member has the leader's blocks, and the leader hears it.
    pub(super) fn tick(
        &mut self,
        route: Option<&mut Route<'_>>,
        is_in_touch: bool,
        pending: &mut PendingQueue,
        ctx: &mut StepContext<'_>,
    ) {
        pending.assert_invariants();
        let ordered_end = std::mem::replace(&mut self.ordered_end, pending.ordered_end());
        if route.is_none() || ordered_end != self.ordered_end {
            self.progress_at = self.clock;
        }
        let Some(route) = route else { return };
        self.clock += u64::from(is_in_touch);
        self.suspend_postponed(pending);
        if self.timer.tick(route.view, pending) {
            self.retransmit(route, pending, ctx);
        }
        if is_in_touch && self.term == route.view.node.term() {
            self.resend_missing(route, pending, ctx);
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

    /// Starts again from the oldest envelope. A leader that does not deduplicate gets only the envelopes that were never
    /// transmitted, and this member's own queue loses none.
    pub(super) fn retransmit(
        &mut self,
        route: &mut Route<'_>,
        pending: &mut PendingQueue,
        ctx: &mut StepContext<'_>,
    ) {
        if self.term != route.view.node.term() || route.leadership.has_queued() {
            return;
        }
        (self.timer.waited, self.last) = (0, None);
        for position in pending.first()..self.next {
            if route.software == Software::Other {
                let sent = pending.get(position).and_then(|waiting| waiting.sent);
                let Some(failed) = sent.filter(|sent| sent.has_failed) else {
                    continue;
                };
                pending.set_sent(position, self.sent_now(failed.resends));
            }
            self.send(route, pending, position, ctx);
        }
    }

    /// Sends new copies of the envelopes that a leader would have ordered by now, if retransmissions cannot reach it.
    ///
    /// Fabric cuts a batch within the batch timeout, and steps down within two election timeouts if it cannot commit. A
    /// leader that is still ordering this node's older envelopes only has a backlog. Ordain 0.8.0 has dropped an envelope
    /// that later ones have overtaken, and ignores its number.
    fn resend_missing(
        &mut self,
        route: &mut Route<'_>,
        pending: &mut PendingQueue,
        ctx: &mut StepContext<'_>,
    ) {
        let (view, to) = (route.view, route.to);
        let (wait, end) = match route.software {
            Software::Current => return,
            Software::Release080 => (view.pending_ticks_max(), pending.found_end()),
            Software::Other => (view.resend_ticks(), pending.end()),
        };
        let (now, wait) = (self.clock, wait.saturating_add(view.batch_ticks()));
        if now - self.progress_at <= wait {
            return;
        }
        let mut ignored = Vec::new();
        for position in pending.first()..end {
            let Some((waiting, sent)) = pending.get(position).and_then(|one| Some((one, one.sent?))) else {
                continue;
            };
            if (sent.has_failed && route.software == Software::Other) || now - sent.at <= wait {
                continue;
            }
            if sent.resends == RESENDS_MAX {
                ignored.push(position);
                continue;
            }
            if route.software == Software::Other {
                self.send(route, pending, position, ctx);
            } else if waiting.request.is_none() {
                let message = waiting.message(None);
                ctx.push(Action::Forward { to, message });
            }
            pending.set_sent(position, self.sent_now(sent.resends + 1));
        }
        let reason = format!("leader {to} has ordered none of {} copies", RESENDS_MAX + 1);
        pending.give_up(&ignored, Exit::Refused, &reason, ctx);
    }
}

/// Marks envelopes that were not transmitted to the leader.
pub(super) fn mark_unsent(pending: &mut PendingQueue, keys: &BTreeSet<ForwardKey>) {
    for (_, waiting) in pending.sent() {
        if let Some(sent) = &mut waiting.sent {
            sent.has_failed |= keys.contains(&waiting.key);
        }
    }
}
