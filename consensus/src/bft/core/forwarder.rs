//! Request forwarding and request timeouts (`docs/spec/bft.md` §3.2).
//!
//! Clients usually send a request to all members, so the leader does not need a copy from each follower. A follower therefore
//! forwards one request immediately, as a *probe*, and holds later requests back until the probe is ordered. It forwards the
//! held requests early if a proposal has free capacity but omits them, and at the latest after [`HOLD_TIMEOUT`].
//!
//! A request is forwarded again after each forward timeout. After the complain timeout it is also sent to the other members,
//! because a single complaint does not replace the leader.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use protos::{ConsenterId, Height};

use super::membership::Membership;
use super::pool::Pool;
use super::queue::{Share, Timer};
use super::step::{Snapshot, Step, ticks};
use super::{Action, Notice};
use crate::bft::options::BftConfig;
use crate::bft::request::{Request, RequestId};
use crate::transport::{ClusterMessage, MessageKind};

/// Maximum time for which a request is held back. This is longer than a request waits in an overloaded leader's
/// backlog, and is capped at a quarter of the complain timeout.
const HOLD_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default)]
pub(super) struct Forwarder {
    /// Requests to forward as soon as there is a leader.
    unsent: Vec<RequestId>,
    /// Requests that the leader may have received directly from clients, each with the tick at which it arrived. Oldest
    /// first.
    held: VecDeque<(RequestId, u64)>,
    probe: Option<RequestId>,
    /// The other members have decided later blocks, which probably contain the held requests. A leader that ignores
    /// stated heights might order them again, so they are held until the forward timeout.
    is_lagging: bool,
    has_overdue: bool,
    longest_wait: u64,
}

impl Forwarder {
    /// Whether a pending request had exceeded the complain timeout at the last tick.
    pub(super) fn has_overdue(&self) -> bool {
        self.has_overdue
    }

    /// The ticks for which the oldest request had waited at the last tick in a view.
    pub(super) fn longest_wait(&self) -> u64 {
        self.longest_wait
    }

    pub(super) fn enqueue(&mut self, ids: impl IntoIterator<Item = RequestId>) {
        self.unsent.extend(ids);
    }

    pub(super) fn hold(&mut self, id: RequestId, now: u64) {
        self.held.push_back((id, now));
    }

    pub(super) fn is_lagging(&self) -> bool {
        self.is_lagging
    }

    pub(super) fn set_lagging(&mut self, is_lagging: bool) {
        self.is_lagging = is_lagging;
    }

    pub(super) fn release_all(&mut self) {
        if !self.is_lagging {
            self.unsent.extend(self.held.drain(..).map(|(id, _)| id));
        }
    }

    /// A proposal with free capacity shows that the leader has no other requests.
    pub(super) fn note_proposal(&mut self, requests: &[RequestId], bytes: usize, config: &BftConfig) {
        let count = requests.len();
        let batch = Share { count, bytes };
        if !batch.is_full_batch(config) && !self.held.is_empty() {
            let proposed: BTreeSet<_> = requests.iter().collect();
            self.held.retain(|(id, _)| !proposed.contains(id));
            self.release_all();
        }
    }

    fn release_expired(&mut self, config: &BftConfig, now: u64) {
        let hold_ticks = ticks(HOLD_TIMEOUT.min(config.complain_timeout / 4));
        while let Some((id, _)) = self.held.pop_front_if(|(_, since)| now - *since >= hold_ticks) {
            if !self.is_lagging {
                self.unsent.push(id);
            }
        }
    }

    fn release_probe(&mut self, pool: &Pool) {
        let is_pending = |id: &RequestId| pool.queue().contains(id);
        if !self.is_lagging && !self.probe.as_ref().is_some_and(is_pending) {
            let held = std::iter::from_fn(|| self.held.pop_front());
            self.probe = held.map(|(id, _)| id).find(is_pending);
            self.unsent.extend(self.probe);
        }
    }

    /// Restarts all timeouts for a new leader, which has none of this member's requests.
    pub(super) fn restart(&mut self, own: ConsenterId, pool: &mut Pool, now: u64) {
        *self = Self::default();
        for (request, origin, timer) in pool.timers() {
            *timer = Timer::new(now);
            if origin == own {
                self.unsent.push(request.id);
            }
        }
    }

    pub(super) fn flush(&mut self, state: Snapshot, pool: &mut Pool, ctx: &mut Step<'_>) {
        if !state.is_in_view() {
            return;
        }
        if state.is_leader() {
            self.held.clear();
            return self.unsent.clear();
        }
        self.release_probe(pool);
        let height = pool.history().height();
        for id in std::mem::take(&mut self.unsent) {
            if let Some((request, _, timer)) = pool.timer(&id)
                && timer.forwarded_at.is_none()
            {
                timer.forwarded_at = Some(ctx.now);
                timer.first_forwarded_at.get_or_insert(ctx.now);
                ctx.counts.forwarded += 1;
                forward(state.leader, request, height, ctx);
            }
        }
    }

    /// Checks the request timeouts. They are suspended during a view change. Under a slow leader, the oldest
    /// request is overdue immediately.
    pub(super) fn tick(
        &mut self,
        state: Snapshot,
        complain_ticks: u64,
        is_leader_slow: bool,
        pool: &mut Pool,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) {
        if !state.is_in_view() {
            return share_between_views(pool, members, ctx);
        }
        let config = members.config();
        self.release_expired(config, ctx.now);
        let resend_ticks = ticks(config.forward_timeout);
        let remove_ticks = complain_ticks.saturating_add(ticks(config.remove_timeout));
        let (mut late, mut overdue, mut expired) = (Vec::new(), Vec::new(), Vec::new());
        self.has_overdue = false;
        self.longest_wait = 0;
        for (request, _, timer) in pool.timers() {
            let waited = ctx.now - timer.since;
            if waited >= remove_ticks {
                expired.push(request.id);
                continue;
            }
            self.longest_wait = self.longest_wait.max(waited);
            if waited >= complain_ticks || is_leader_slow && !self.has_overdue {
                self.has_overdue = true;
                if !std::mem::replace(&mut timer.is_overdue, true) {
                    overdue.push(request.id);
                }
            }
            if ctx.now - timer.forwarded_at.unwrap_or(timer.since) >= resend_ticks {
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
            forward(to, &pending.request, pool.history().height(), ctx);
        }
    }
}

/// Sends this member's requests to all other members during a view change, because they may already have a leader.
fn share_between_views(pool: &mut Pool, members: &Membership, ctx: &mut Step<'_>) {
    let height = pool.history().height();
    let interval = ticks(members.config().complain_timeout);
    for (request, origin, timer) in pool.timers() {
        if origin == members.own() && ctx.now - timer.forwarded_at.unwrap_or(timer.since) >= interval {
            timer.forwarded_at = Some(ctx.now);
            members.others().for_each(|to| forward(to, request, height, ctx));
        }
    }
}

fn forward(to: ConsenterId, request: &Request, height: Height, ctx: &mut Step<'_>) {
    let message = ClusterMessage::Submit {
        envelope: request.submission.envelope.with_absent_below(height),
        config_seq: request.submission.config_seq,
        mark: None,
    };
    let kind = MessageKind::Submit;
    ctx.push(Action::Send { to, kind, message });
}
