//! Connects the queues of envelopes to the leader: revalidates, forwards and receives copies (ADR 016).

use std::collections::BTreeSet;

use protos::ConsenterId;

use super::RaftCore;
use super::context::{StepContext, view};
use super::forwarding::{Route, mark_unsent};
use crate::chain::Submission;
use crate::transport::{ForwardKey, ForwardMark};

impl RaftCore {
    /// A member that is catching up decides nothing on a config that it only replays, and forwards no restored envelope
    /// that a missing block may contain.
    pub(super) fn recheck_and_forward(&mut self, ctx: &mut StepContext<'_>) {
        if self.pending.needs_recheck() && self.is_current() {
            let rejected = self.pending.recheck(view!(self), ctx);
            if !rejected.is_empty() {
                self.leadership.discard(&rejected);
                self.forwarding.note_rejection();
            }
        }
        if (!self.forwarding.is_restored_next(view!(self), &self.pending) || self.is_current())
            && let Some(route) = &mut Route::new(view!(self), &self.software, &mut self.leadership)
        {
            self.forwarding.forward(route, &mut self.pending, ctx);
        }
    }

    pub(super) fn tick_envelopes(&mut self, ctx: &mut StepContext<'_>) {
        let is_in_touch = self.is_in_touch_with_leader();
        let mut route = Route::new(view!(self), &self.software, &mut self.leadership);
        self.forwarding
            .tick(route.as_mut(), is_in_touch, &mut self.pending, ctx);
        self.leadership.discard(&self.pending.expire(view!(self), ctx));
        self.leadership.tick(view!(self));
    }

    /// The messages on the previous stream may be lost.
    pub(super) fn stream_opened(&mut self, to: ConsenterId, runs_ordain: bool, ctx: &mut StepContext<'_>) {
        self.software.set_runs_ordain(to, runs_ordain);
        let route = Route::new(view!(self), &self.software, &mut self.leadership);
        if let Some(route) = &mut route.filter(|route| route.to == to) {
            self.forwarding.retransmit(route, &mut self.pending, ctx);
        }
    }

    pub(super) fn unsent(&mut self, to: ConsenterId, keys: &BTreeSet<ForwardKey>) {
        if self.node.leader() == Some(to) {
            mark_unsent(&mut self.pending, keys);
        }
    }

    /// Takes an envelope that its sender keeps. An ignored copy leaves no trace, and is sent again.
    pub(super) fn received_copy(&mut self, from: ConsenterId, submission: Submission, mark: ForwardMark) {
        if self.leadership.has_capacity(view!(self), from)
            && self.inbound.admit(view!(self), from, mark, &submission)
        {
            self.leadership.forwarded(from, submission, mark);
        }
    }
}
