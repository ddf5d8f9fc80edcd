//! Forwards this node's envelopes to the leader in order, once per term, and retransmits them if they may have been
//! lost.
//!
//! Envelopes that were forwarded to an earlier leader are forwarded again once the first entry of the new term is
//! applied, because all blocks of the earlier leader precede that entry. Within a term, envelopes are numbered so that
//! the leader can deduplicate them. Other implementations ignore the number, so each envelope is sent to them only once
//! per term (ADR 016).

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use protos::{ConfigSeq, ConsenterId, Envelope};

use super::Action;
use super::context::{StepContext, View};
use super::lead::{Leadership, QueuedEnvelope};
use super::pending::{Arrival, PendingQueue};
use crate::transport::{ClusterMessage, ForwardMark};

mod saved;

/// Maximum bytes kept for retransmission. At the limit, forwarding pauses until some envelopes are seen in a block.
const SENT_BYTES_MAX: usize = 32 << 20;

/// Envelopes forwarded in one term.
#[derive(Debug, Default)]
pub(super) struct ForwardQueue {
    /// Unique for each run of the chain.
    incarnation: u64,
    /// Number of the write that removes the previous run's saved envelopes from the log. `None` once there is a leader
    /// to forward those envelopes to.
    removal_write: Option<u64>,
    term: u64,
    /// The next envelope to forward.
    next: Arrival,
    numbers: u64,
    /// Forwarded envelopes, starting at the first that has not been seen in a block.
    sent: VecDeque<ForwardedEnvelope>,
    sent_bytes: usize,
    /// Number of envelopes in `sent` that were seen in a block.
    seen: usize,
    /// Ticks since the last progress or retransmission, and the number of ticks after which the next retransmission is
    /// due.
    waited: u64,
    resend_ticks: u64,
    /// Peers running other implementations, which do not deduplicate.
    plain: BTreeSet<ConsenterId>,
}

#[derive(Debug)]
struct ForwardedEnvelope {
    number: u64,
    position: Arrival,
    envelope: Envelope,
    config_seq: ConfigSeq,
    is_seen: bool,
    /// The envelope is known not to have been transmitted.
    is_unsent: bool,
}

impl ForwardQueue {
    pub(super) fn new(incarnation: u64) -> Self {
        Self {
            incarnation,
            ..Self::default()
        }
    }

    fn begin(&mut self, term: u64, first: Arrival, resend_ticks: u64) {
        *self = Self {
            term,
            next: first,
            resend_ticks,
            removal_write: self.removal_write,
            plain: std::mem::take(&mut self.plain),
            ..Self::new(self.incarnation)
        };
    }

    fn push(&mut self, sent: ForwardedEnvelope) {
        self.seen += usize::from(sent.is_seen);
        self.sent_bytes += sent.envelope.entry().len();
        self.sent.push_back(sent);
    }

    /// Marks an envelope as seen in a block.
    pub(super) fn note_seen(&mut self, position: Arrival) {
        if let Ok(at) = self.sent.binary_search_by_key(&position, |sent| sent.position) {
            self.sent[at].is_seen = true;
            self.seen += 1;
        }
    }

    fn pop(&mut self) {
        let Some(popped) = self.sent.pop_front() else {
            return;
        };
        self.sent_bytes -= popped.envelope.entry().len();
        self.seen -= usize::from(popped.is_seen);
    }

    /// Builds the message that forwards an envelope to the leader.
    fn submit(&self, own: ConsenterId, leader: ConsenterId, sent: &ForwardedEnvelope) -> Action {
        let mark = ForwardMark {
            term: self.term,
            incarnation: self.incarnation,
            number: sent.number,
            sender: Some(own),
        };
        let message = ClusterMessage::Submit {
            envelope: sent.envelope.clone(),
            config_seq: sent.config_seq,
            mark: Some(mark),
        };
        Action::Forward { to: leader, message }
    }

    /// Retransmits envelopes that the leader may lack. Other implementations get only those that were never
    /// transmitted.
    fn submit_again(&mut self, own: ConsenterId, leader: ConsenterId) -> Vec<Action> {
        self.waited = 0;
        let takes_marks = !self.plain.contains(&leader);
        let mut actions: Vec<_> = self
            .skip_seen(own, leader)
            .filter(|_| takes_marks)
            .into_iter()
            .collect();
        let mut sent = std::mem::take(&mut self.sent);
        for sent in &mut sent {
            if std::mem::take(&mut sent.is_unsent) || takes_marks {
                actions.push(self.submit(own, leader, sent));
            }
        }
        self.sent = sent;
        actions
    }

    /// Builds a message that makes the leader skip the numbers of envelopes seen in a block, since the match may have
    /// been an identical envelope from another node.
    fn skip_seen(&self, own: ConsenterId, leader: ConsenterId) -> Option<Action> {
        let first = self.sent.front()?;
        let number = first.number.checked_sub(1).filter(|number| *number > 0)?;
        let skipped = ForwardedEnvelope {
            number,
            position: 0,
            envelope: Envelope::from_received(Bytes::new()).ok()?,
            config_seq: first.config_seq,
            is_seen: true,
            is_unsent: false,
        };
        Some(self.submit(own, leader, &skipped))
    }

    /// Drops envelopes that the leader must have received: envelopes seen in a block and, since the leader accepts them
    /// in order, earlier expired envelopes. The rest keep their numbers, since a gap would block all later envelopes.
    fn forget_seen(&mut self, pending: &PendingQueue, resend_ticks: u64) {
        let is_given_up = |all: &Self, sent: &ForwardedEnvelope| {
            pending.get(sent.position).is_none() || all.sent_bytes >= SENT_BYTES_MAX
        };
        while let Some(sent) = self.sent.front()
            && (sent.is_seen || (self.seen > 0 && is_given_up(self, sent)))
        {
            self.pop();
            self.waited = 0;
            self.resend_ticks = resend_ticks;
        }
    }

    /// Called on each tick. Returns whether a retransmission is due. The interval doubles up to `most` ticks.
    fn is_resend_due(&mut self, most: u64) -> bool {
        self.waited += 1;
        let is_resend_due = self.waited >= self.resend_ticks;
        if is_resend_due {
            self.resend_ticks = (self.resend_ticks * 2).min(most);
        }
        is_resend_due
    }

    pub(super) fn incarnation(&self) -> u64 {
        self.incarnation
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
        self.forget_seen(pending, view.resend_ticks());
        let Some(leader) = self.target(view) else {
            return;
        };
        if self.removal_write.take().is_some() {
            pending.start_restored(view.clock.now);
            self.forward_again(view, pending, leader, ctx);
        }
        if self.term != view.node.term() {
            let (term, first, resend_ticks) = (view.node.term(), pending.first(), view.resend_ticks());
            self.begin(term, first, resend_ticks);
        }
        let tip = view.apply.tip().number;
        while self.next < pending.end() && self.sent_bytes < SENT_BYTES_MAX {
            let position = self.next;
            self.next += 1;
            if let Some(waiting) = pending.mark_forwarded(position, tip) {
                let (envelope, config_seq) = (waiting.envelope.clone(), waiting.config_seq);
                let kind = waiting.kind;
                if leader == view.node.id() {
                    leadership.queue(QueuedEnvelope {
                        envelope,
                        kind,
                        config_seq,
                        own: Some(position),
                    });
                } else {
                    self.forward(view, leader, position, envelope, config_seq, ctx);
                }
            }
        }
    }

    fn forward(
        &mut self,
        view: View<'_>,
        leader: ConsenterId,
        position: Arrival,
        envelope: Envelope,
        config_seq: ConfigSeq,
        ctx: &mut StepContext<'_>,
    ) {
        self.numbers += 1;
        let sent = ForwardedEnvelope {
            number: self.numbers,
            position,
            envelope,
            config_seq,
            is_seen: false,
            is_unsent: false,
        };
        ctx.push(self.submit(view.node.id(), leader, &sent));
        self.push(sent);
    }

    /// Retransmits after a stream to a peer is opened.
    pub(super) fn stream_opened(
        &mut self,
        view: View<'_>,
        pending: &PendingQueue,
        to: ConsenterId,
        takes_marks: bool,
        ctx: &mut StepContext<'_>,
    ) {
        if takes_marks {
            self.plain.remove(&to);
        } else {
            self.plain.insert(to);
        }
        self.forward_again(view, pending, to, ctx);
    }

    /// Marks envelopes that were not transmitted.
    pub(super) fn unsent(&mut self, view: View<'_>, to: ConsenterId, numbers: &[u64]) {
        if view.node.leader() != Some(to) {
            return;
        }
        for sent in &mut self.sent {
            sent.is_unsent |= numbers.binary_search(&sent.number).is_ok();
        }
    }

    fn forward_again(
        &mut self,
        view: View<'_>,
        pending: &PendingQueue,
        to: ConsenterId,
        ctx: &mut StepContext<'_>,
    ) {
        self.forget_seen(pending, view.resend_ticks());
        if self.target(view) == Some(to) && self.term == view.node.term() {
            let again = self.submit_again(view.node.id(), to);
            ctx.actions.extend(again);
        }
    }

    /// Called each tick: retransmits with exponential backoff.
    pub(super) fn forward_again_if_late(
        &mut self,
        view: View<'_>,
        pending: &PendingQueue,
        ctx: &mut StepContext<'_>,
    ) {
        let Some(leader) = self.target(view).filter(|_| !self.sent.is_empty()) else {
            return;
        };
        if self.is_resend_due(64 * view.clock.election) {
            self.forward_again(view, pending, leader, ctx);
        }
    }
}
