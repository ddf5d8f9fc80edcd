//! Request forwarding and request timeouts (`docs/spec/bft.md` §3.2).
//!
//! A follower forwards a request to the leader immediately, and again after each forward timeout. After the complain timeout it
//! also sends the request to the other members, because a single complaint does not replace the leader.

use protos::ConsenterId;

use super::membership::Membership;
use super::pool::Pool;
use super::queue::Timer;
use super::step::{Snapshot, Step, ticks};
use super::{Action, Notice};
use crate::bft::request::{Request, RequestId};
use crate::transport::{ClusterMessage, MessageKind};

#[derive(Clone, Debug, Default)]
pub(super) struct Forwarder {
    /// Requests that the leader is not known to have.
    unsent: Vec<RequestId>,
    has_overdue: bool,
}

impl Forwarder {
    /// Whether a pending request had exceeded the complain timeout at the last tick.
    pub(super) fn has_overdue(&self) -> bool {
        self.has_overdue
    }

    pub(super) fn enqueue(&mut self, ids: impl IntoIterator<Item = RequestId>) {
        self.unsent.extend(ids);
    }

    /// Restarts all timeouts for a new leader, which has none of this member's requests.
    pub(super) fn restart(&mut self, own: ConsenterId, pool: &mut Pool, now: u64) {
        self.has_overdue = false;
        self.unsent.clear();
        for (request, origin, timer) in pool.timers() {
            *timer = Timer::new(now);
            self.unsent.extend((origin == own).then_some(request.id));
        }
    }

    pub(super) fn flush(&mut self, state: Snapshot, pool: &mut Pool, ctx: &mut Step<'_>) {
        if !state.is_in_view() {
            return;
        }
        for id in std::mem::take(&mut self.unsent) {
            if let Some((request, _, timer)) = pool.timer(&id)
                && !state.is_leader()
                && timer.forwarded_at.is_none()
            {
                timer.forwarded_at = Some(ctx.now);
                ctx.counts.forwarded += 1;
                forward(state.leader, request, ctx);
            }
        }
    }

    /// Checks the request timeouts. They are suspended during a view change.
    pub(super) fn tick(
        &mut self,
        state: Snapshot,
        pool: &mut Pool,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) {
        if !state.is_in_view() {
            return share_between_views(pool, members, ctx);
        }
        let config = members.config();
        let (resend, complain) = (ticks(config.forward_timeout), ticks(config.complain_timeout));
        let remove = complain.saturating_add(ticks(config.remove_timeout));
        let (mut late, mut overdue, mut expired) = (Vec::new(), Vec::new(), Vec::new());
        self.has_overdue = false;
        for (request, _, timer) in pool.timers() {
            let age = ctx.now - timer.since;
            if age >= remove {
                expired.push(request.id);
                continue;
            }
            if age >= complain {
                self.has_overdue = true;
                if !std::mem::replace(&mut timer.is_overdue, true) {
                    overdue.push(request.id);
                }
            }
            if ctx.now - timer.forwarded_at.unwrap_or(timer.since) >= resend {
                timer.forwarded_at = None;
                late.push(request.id);
            }
        }
        ctx.counts.overdue += overdue.len() as u64;
        ctx.counts.expired += expired.len() as u64;
        pool.give_up(&expired, "timed out waiting for the envelopes to be ordered", ctx);
        if !state.is_leader() {
            share_overdue(state.leader, &overdue, pool, members, ctx);
            if let Some(first) = late.first().and_then(|id| pool.queue().get(id)) {
                let (request, to) = (first.request.info(), state.leader);
                ctx.notice(Notice::ForwardingLate { request, to });
            }
            self.enqueue(late);
        }
    }
}

/// Sends this member's overdue requests to the other followers, so that their timeouts start too.
fn share_overdue(
    leader: ConsenterId,
    overdue: &[RequestId],
    pool: &Pool,
    members: &Membership,
    ctx: &mut Step<'_>,
) {
    if let Some(first) = overdue.first().and_then(|id| pool.queue().get(id)) {
        let request = first.request.info();
        ctx.notice(Notice::RequestTimedOut { request, leader });
    }
    let overdue = overdue.iter().filter_map(|id| pool.queue().get(id));
    for pending in overdue.filter(|pending| pending.origin == members.own()) {
        for to in members.others().filter(|to| *to != leader) {
            forward(to, &pending.request, ctx);
        }
    }
}

/// Sends this member's requests to all other members during a view change, because they may already have a leader.
fn share_between_views(pool: &mut Pool, members: &Membership, ctx: &mut Step<'_>) {
    let interval = ticks(members.config().complain_timeout);
    for (request, origin, timer) in pool.timers() {
        if origin == members.own() && ctx.now - timer.forwarded_at.unwrap_or(timer.since) >= interval {
            timer.forwarded_at = Some(ctx.now);
            members.others().for_each(|to| forward(to, request, ctx));
        }
    }
}

fn forward(to: ConsenterId, request: &Request, ctx: &mut Step<'_>) {
    let message = ClusterMessage::Submit {
        envelope: request.submission.envelope.clone(),
        config_seq: request.submission.config_seq,
        mark: None,
    };
    let kind = MessageKind::Submit;
    ctx.push(Action::Send { to, kind, message });
}
