//! Connects the queues of envelopes to the other members: revalidates, forwards, receives and confirms copies (ADR 016).

use std::collections::BTreeSet;

use protos::{BlockNumber, ConsenterId, Height};

use super::context::{StepContext, view};
use super::forwarding::{Forwarder, Route, mark_unsent};
use super::ordered::{Search, Submitted};
use super::software::Software;
use super::{Action, RaftCore};
use crate::chain::Submission;
use crate::transport::{CopySource, ForwardKey, ForwardMark, ForwardedCopy};

impl RaftCore {
    /// Appends the confirmations that are due, and the leader's requests to its holder if a save may start now. Call it
    /// after each batch of events, so that the envelopes of a batch share a confirmation, and those that it cuts need no holder.
    pub fn exchange_holds(&mut self, may_save: bool, actions: &mut Vec<Action>) {
        if !self.state.is_active() {
            return;
        }
        self.held
            .send_confirmations(self.node.id(), &self.software, actions);
        if may_save && self.leads() {
            let view = view!(self);
            // This member searches the blocks only for the envelopes that it has forwarded.
            let end = self.pending.save_end().min(self.forwarding.forwarded_end(view));
            let is_eligible = |id| self.software.can_hold(id) && self.tracker.is_up_to_date(view, id);
            self.hold_requests
                .send(view, (&self.pending, end), &self.leadership, is_eligible, actions);
        }
    }

    /// A member that is catching up decides nothing on a config that it only replays, and forwards no restored or held
    /// envelope that a missing block may contain.
    pub(super) fn recheck_and_forward(&mut self, ctx: &mut StepContext<'_>) {
        if (self.pending.needs_recheck() || self.held.needs_recheck()) && self.is_current() {
            self.held.recheck(view!(self), ctx);
            let rejected = self.pending.recheck(view!(self), ctx);
            if !rejected.is_empty() {
                self.leadership.discard(&rejected);
                self.forwarding.note_rejection();
            }
        }
        let forwards_held = self.held.has_unforwarded(view!(self)) && self.is_current();
        let forwards_own = !self.forwarding.is_restored_next(view!(self), &self.pending) || self.is_current();
        let Some(route) = &mut Route::new(view!(self), &self.software, &mut self.leadership) else {
            return;
        };
        if forwards_own {
            self.forwarding.forward(route, &mut self.pending, ctx);
        }
        if forwards_held {
            self.held.forward(route, &self.active, |forwarder, route, queue| {
                forwarder.forward(route, queue, ctx);
            });
        }
    }

    pub(super) fn tick_envelopes(&mut self, ctx: &mut StepContext<'_>) {
        let is_in_touch = self.is_in_touch_with_leader();
        let mut route = Route::new(view!(self), &self.software, &mut self.leadership);
        self.forwarding
            .tick(route.as_mut(), is_in_touch, &mut self.pending, ctx);
        self.held.tick(view!(self), is_in_touch && route.is_some(), ctx);
        if let Some(route) = &mut route {
            self.held.forward(route, &self.active, |forwarder, route, queue| {
                forwarder.tick(Some(route), is_in_touch, queue, ctx);
            });
        }
        self.leadership.discard(&self.pending.expire(view!(self), ctx));
        self.leadership.tick(view!(self));
        self.hold_requests.tick(view!(self), &self.pending);
    }

    /// The messages on the previous stream may be lost.
    pub(super) fn stream_opened(&mut self, to: ConsenterId, runs_ordain: bool, ctx: &mut StepContext<'_>) {
        self.software.set_runs_ordain(to, runs_ordain);
        self.disconnected(to);
        if self.pending.len() > 0 {
            self.node.ping(); // the responses declare which members can hold
        }
        let route = Route::new(view!(self), &self.software, &mut self.leadership);
        if let Some(route) = &mut route.filter(|route| route.to == to) {
            self.forwarding.retransmit(route, &mut self.pending, ctx);
            self.held.forward(route, &self.active, |forwarder, route, queue| {
                forwarder.retransmit(route, queue, ctx);
            });
        }
    }

    pub(super) fn unsent(&mut self, to: ConsenterId, keys: &BTreeSet<ForwardKey>) {
        self.disconnected(to);
        if self.node.leader() == Some(to) && self.software.of_leader(view!(self), to) == Software::Other {
            for queue in self.held.queues().chain([&mut self.pending]) {
                mark_unsent(queue, keys);
            }
        }
    }

    fn disconnected(&mut self, member: ConsenterId) {
        self.software.note_disconnection(member);
        self.hold_requests.replace(member);
    }

    pub(super) fn confirmed(&mut self, through: ForwardKey) {
        self.pending.confirm(through);
        self.hold_requests.confirmed(through);
    }

    /// Takes an envelope that its sender keeps: a leader orders it, and the member that its owner has chosen holds it. An
    /// ignored copy leaves no trace, and is sent again.
    pub(super) fn received_copy(&mut self, from: ConsenterId, submission: Submission, mark: ForwardMark) {
        let is_plain = submission.envelope.idempotent_height().is_none();
        let to_hold = mark
            .copy
            .filter(|copy| is_plain && copy.source != CopySource::Held);
        let search = to_hold.map(|copy| self.search(from, &submission, mark.key, copy));
        let view = view!(self);
        let may_take = match search {
            Some(search) => search != Search::Unknown && self.held.has_capacity(view, from, submission.kind),
            None => self.leads(),
        };
        let has_capacity = !self.leads() || self.leadership.has_capacity(view, from);
        if !may_take || !has_capacity || !self.inbound.admit(view, from, mark, &submission) {
            return;
        }
        if let Some(copy) = to_hold {
            let (queue, tip) = (
                self.held.queue(view, from, &self.pending),
                view.apply.tip().number,
            );
            if !matches!(search, Some(Search::Found(block)) if block <= tip) {
                let held = Submission {
                    needs_save: mark.is_saved,
                    ..submission.clone()
                };
                let searched = copy.absent_below.tip().unwrap_or(BlockNumber::GENESIS);
                queue.hold(view, (held, mark.key), searched.max(tip));
            }
            if mark.is_saved || !view.node.leads() {
                let number = self.inbound.highest(from, mark.key.incarnation);
                queue.confirm(mark.term, ForwardKey { number, ..mark.key });
            }
        }
        self.leadership.forwarded(from, submission, mark);
    }

    /// Finds the block of an envelope that this member is asked to hold. It would repeat an envelope whose block it has
    /// applied already. The result holds only if the copy is of the current term.
    fn search(
        &mut self,
        from: ConsenterId,
        submission: &Submission,
        key: ForwardKey,
        copy: ForwardedCopy,
    ) -> Search {
        if let Some(ordered) = self.leadership.ordered() {
            let by_key = ordered.search(key, submission.kind, Some(copy.absent_below));
            if copy.source == CopySource::Accepted {
                return by_key;
            }
            let request = self.pending.history.key(submission.envelope.entry());
            return by_key.max(ordered.search_request(request, Submitted::Plainly, copy.absent_below));
        }
        let (tip, applied) = (
            self.apply.tip().number,
            self.node.window().position(self.apply.index()),
        );
        if self.node.leader() == Some(from)
            && !self.apply.is_pulling()
            && Height::of_tip(tip) <= copy.absent_below
        {
            return Search::Absent;
        }
        // Fetched blocks may come from a later leader.
        let has_only_its_blocks = Forwarder::target(view!(self)) == Some(from)
            && applied.is_some_and(|entry| entry.number == tip.0);
        copy.block
            .filter(|_| has_only_its_blocks)
            .map_or(Search::Unknown, Search::Found)
    }
}
