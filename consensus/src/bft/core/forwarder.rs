//! Request forwarding and request timeouts (`docs/spec/bft.md` §3.2).
//!
//! Clients usually send a request to all members, so the leader does not need a copy from each follower. A follower therefore
//! forwards one request immediately, as a *probe*, and holds later requests back until the probe is ordered. It forwards the
//! held requests early if a proposal has free capacity but omits them, and otherwise after [`HOLD_TIMEOUT`].
//!
//! A request is forwarded again after each forward timeout. After the complain timeout it is also sent to the other members,
//! because a single complaint does not replace the leader. A [`Quota`] limits what these timers send.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use protos::{ConsenterId, Height};

use super::membership::Membership;
use super::pool::Pool;
use super::queue::{Share, Timer};
use super::quota::{Due, Quota};
use super::step::{Snapshot, Step, ticks};
use super::{Action, Notice};
use crate::bft::options::BftConfig;
use crate::bft::request::{Request, RequestId};
use crate::saving::Exit;
use crate::transport::{ClusterMessage, MessageKind};

/// Time for which a request is held back. This is longer than a request waits in an overloaded leader's
/// backlog, and is capped at a quarter of the complain timeout.
const HOLD_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default)]
pub(super) struct Forwarder {
    /// Requests to forward as soon as there is a leader.
    unsent: Vec<RequestId>,
    /// Requests that the leader may have received directly from clients. Oldest first.
    held: VecDeque<RequestId>,
    probe: Option<RequestId>,
    /// The other members have decided later blocks, which probably contain the held requests. A leader that ignores
    /// stated heights might order them again, so they are held until the forward timeout.
    is_lagging: bool,
    has_overdue: bool,
    longest_wait: u64,
    to_leader: Quota,
    to_others: Quota,
    /// The ticks of the last two blocks. The leader may have built the last block directly after the previous one.
    block_at: u64,
    previous_block_at: u64,
}

/// The limits on the wait of a request. Times are in ticks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    pub(super) complain: u64,
    /// The time for which the backlog of other channels may occupy the links.
    pub(super) grace: u64,
    /// The oldest request is overdue immediately.
    pub(super) is_leader_slow: bool,
    /// Another member leads, and could have ordered a request in this tick.
    pub(super) is_leader_working: bool,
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

    pub(super) fn hold(&mut self, id: RequestId) {
        self.held.push_back(id);
    }

    pub(super) fn is_lagging(&self) -> bool {
        self.is_lagging
    }

    pub(super) fn set_lagging(&mut self, is_lagging: bool) {
        self.is_lagging = is_lagging;
    }

    pub(super) fn release_all(&mut self) {
        if !self.is_lagging {
            self.unsent.extend(self.held.drain(..));
        }
    }

    /// A proposal with free capacity shows that the leader has no other requests.
    pub(super) fn note_proposal(&mut self, requests: &[RequestId], bytes: usize, config: &BftConfig) {
        let count = requests.len();
        let batch = Share { count, bytes };
        if !batch.is_full_batch(config) && !self.held.is_empty() {
            let proposed: BTreeSet<_> = requests.iter().collect();
            self.held.retain(|id| !proposed.contains(id));
            self.release_all();
        }
    }

    pub(super) fn note_block(&mut self, block: Share, config: &BftConfig, now: u64) {
        self.previous_block_at = std::mem::replace(&mut self.block_at, now);
        self.to_leader.note_block(block, config);
        self.to_others.note_block(block, config);
    }

    fn release_probe(&mut self, pool: &Pool) {
        let is_pending = |id: &RequestId| pool.queue().contains(id);
        if !self.is_lagging && !self.probe.as_ref().is_some_and(is_pending) {
            self.probe = std::iter::from_fn(|| self.held.pop_front()).find(is_pending);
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

    /// Checks the request timeouts. They are suspended during a view change.
    pub(super) fn tick(
        &mut self,
        state: Snapshot,
        timeouts: Timeouts,
        pool: &mut Pool,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) {
        let config = members.config();
        if ctx.now.is_multiple_of(hold_ticks(config)) {
            self.to_leader.start_interval();
            self.to_others.start_interval();
        }
        self.held.retain(|id| pool.queue().contains(id));
        if !state.is_in_view() {
            return self.share_between_views(pool, members, ctx);
        }
        self.check_timeouts(state, timeouts, pool, config, ctx);
        if !state.is_leader() {
            self.share_overdue(state.leader, pool, members, ctx);
            self.forward_late(state, pool, config, ctx);
        }
    }

    fn check_timeouts(
        &mut self,
        state: Snapshot,
        timeouts: Timeouts,
        pool: &mut Pool,
        config: &BftConfig,
        ctx: &mut Step<'_>,
    ) {
        let remove_ticks = ticks(config.remove_timeout);
        let (mut first_overdue, mut expired) = (None, Vec::new());
        (self.has_overdue, self.longest_wait) = (false, 0);
        for (request, origin, timer) in pool.timers() {
            // A request that another follower has shared has had its grace there.
            if !timer.is_overdue && (origin == state.own || state.is_leader()) {
                timer.grace = timer.grace.max(timeouts.grace);
            }
            let waited = (ctx.now - timer.since).saturating_sub(timer.grace);
            let is_refused =
                timeouts.is_leader_working && timer.first_forwarded_at.is_some() && !timer.is_proposed;
            timer.refused_ticks += u64::from(is_refused && timer.is_overdue);
            // A saved request outlasts every outage.
            let is_expired = if request.submission.needs_save {
                timer.refused_ticks >= remove_ticks
            } else {
                waited >= timeouts.complain.saturating_add(remove_ticks)
            };
            if is_expired {
                expired.push(request.id);
                continue;
            }
            self.longest_wait = self.longest_wait.max(waited);
            if waited >= timeouts.complain || timeouts.is_leader_slow && !self.has_overdue {
                self.has_overdue = true;
                if !std::mem::replace(&mut timer.is_overdue, true) {
                    ctx.counts.overdue += 1;
                    first_overdue.get_or_insert_with(|| request.info());
                }
            }
        }
        ctx.counts.expired += expired.len() as u64;
        let reason = "timed out waiting for the envelopes to be ordered";
        pool.give_up(&expired, Exit::Refused, reason, ctx);
        if let Some(request) = first_overdue.filter(|_| !state.is_leader()) {
            let leader = state.leader;
            ctx.notice(Notice::RequestTimedOut { request, leader });
        }
    }

    /// Forwards the requests whose hold or forward timeout has expired.
    fn forward_late(&mut self, state: Snapshot, pool: &mut Pool, config: &BftConfig, ctx: &mut Step<'_>) {
        let (resend, hold) = (ticks(config.forward_timeout), hold_ticks(config));
        let late = due(pool, Timer::sent_or_added_at, |origin, timer| {
            let is_held = origin == state.own && timer.forwarded_at.is_none() && !self.is_lagging;
            ctx.now - timer.sent_or_added_at() >= if is_held { hold } else { resend }
        });
        let selected = self.to_leader.select(late, self.previous_block_at, config);
        for (index, id) in selected.into_iter().enumerate() {
            if let Some((request, _, timer)) = pool.timer(&id) {
                timer.forwarded_at = None;
                self.unsent.push(id);
                if index == 0 {
                    let (request, to) = (request.info(), state.leader);
                    ctx.notice(Notice::ForwardingLate { request, to });
                }
            }
        }
    }

    /// Sends this member's overdue requests to the other followers, so that their timeouts start too. They go in order
    /// of arrival, so that a request that the leader omits never waits for later ones.
    fn share_overdue(
        &mut self,
        leader: ConsenterId,
        pool: &mut Pool,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) {
        let (own, height) = (members.own(), pool.history().height());
        let added_at = |timer: &Timer| timer.since;
        let overdue = due(pool, added_at, |origin, timer| {
            origin == own && timer.is_overdue && !timer.is_shared
        });
        for id in self.to_others.select(overdue, ctx.now, members.config()) {
            if let Some((request, _, timer)) = pool.timer(&id) {
                timer.is_shared = true;
                let followers = members.others().filter(|to| *to != leader);
                followers.for_each(|to| forward(to, request, height, ctx));
            }
        }
    }

    /// Sends this member's requests to all other members during a view change, because they may already have a leader.
    fn share_between_views(&mut self, pool: &mut Pool, members: &Membership, ctx: &mut Step<'_>) {
        let (own, height) = (members.own(), pool.history().height());
        let interval = ticks(members.config().complain_timeout);
        let late = due(pool, Timer::sent_or_added_at, |origin, timer| {
            origin == own && ctx.now - timer.sent_or_added_at() >= interval
        });
        for id in self.to_others.select(late, ctx.now, members.config()) {
            if let Some((request, _, timer)) = pool.timer(&id) {
                timer.forwarded_at = Some(ctx.now);
                members.others().for_each(|to| forward(to, request, height, ctx));
            }
        }
    }
}

fn hold_ticks(config: &BftConfig) -> u64 {
    ticks(
        HOLD_TIMEOUT
            .min(config.complain_timeout / 4)
            .min(config.forward_timeout),
    )
}

fn due(pool: &mut Pool, since: fn(&Timer) -> u64, is_due: impl Fn(ConsenterId, &Timer) -> bool) -> Vec<Due> {
    let due = pool.timers().filter(|(_, origin, timer)| is_due(*origin, timer));
    due.map(|(request, _, timer)| Due {
        since: since(timer),
        id: request.id,
        bytes: request.submission.envelope.size(),
    })
    .collect()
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
