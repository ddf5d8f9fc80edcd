//! The view changer: tracks this member's view, and requests the next one when the leader fails (`docs/spec/bft.md` §3.8).
//!
//! ```text
//! complaint ──> ViewChange{next} ~~ a quorum ~~> log ──> stop voting ──> new_view
//!     └── the cause disappears: the request is withdrawn
//! ```
//!
//! A member keeps voting until a quorum requests the next view.

use std::collections::BTreeMap;
use std::time::Duration;

use protos::ConsenterId;
use protos::wire::smartbftprotos::ViewChange;
use protos::wire::smartbftprotos::message::Content;

use super::Notice;
use super::membership::Membership;
use super::step::{Snapshot, Step, ticks};
use super::view_timeout::ViewTimeout;
use super::votes::Position;
use crate::bft::options::BftConfig;

/// A departed member or a lost connection ends a view only after this time, because a faulty member or link can cause either
/// at will.
const TENURE_MIN: Duration = Duration::from_secs(30);

/// Times are in ticks.
#[derive(Clone, Debug, Default)]
pub(super) struct ViewChanger {
    /// See [`Snapshot`] for the meaning of `running` and `current`.
    running: u64,
    current: u64,
    /// A block was decided since the running view was started on this node.
    has_decided: bool,
    /// This member requests the view after `current`.
    is_requesting: bool,
    /// Start of the view-change timeout.
    waiting_since: Option<u64>,
    timeout: ViewTimeout,
    sent_at: u64,
    /// The highest view that each member has requested, and the tick of its latest request.
    requests: BTreeMap<ConsenterId, (u64, u64)>,
    /// The position of the leader's last invalid proposal.
    bad_proposal: Option<Position>,
    /// When the leader of the running view last requested the next view.
    resigned_at: Option<u64>,
    /// The members that are not sent this member's requests.
    spared: Vec<ConsenterId>,
}

/// Reasons to complain about the leader, as detected by other components.
#[derive(Clone, Copy)]
pub(super) struct Complaints {
    pub(super) is_leader_timed_out: bool,
    pub(super) is_leader_lost: bool,
    pub(super) has_overdue_request: bool,
    pub(super) is_handing_over: bool,
}

impl ViewChanger {
    pub(super) fn new(running: u64, current: u64) -> Self {
        Self {
            running,
            current,
            waiting_since: (running != current).then_some(0),
            ..Self::default()
        }
    }

    pub(super) fn running(&self) -> u64 {
        self.running
    }

    pub(super) fn current(&self) -> u64 {
        self.current
    }

    /// Returns the view that this member is requesting, or the current view if there is no request.
    pub(super) fn requested(&self) -> u64 {
        if self.is_requesting {
            self.next()
        } else {
            self.current
        }
    }

    fn next(&self) -> u64 {
        self.current.saturating_add(1)
    }

    /// Whether this member is in the running view, and has decided a block since it started that view.
    pub(super) fn has_decided(&self) -> bool {
        self.has_decided && self.running == self.current
    }

    pub(super) fn note_decision(&mut self) {
        self.has_decided = self.running == self.current;
    }

    pub(super) fn clear_decision(&mut self) {
        self.has_decided = false;
    }

    pub(super) fn note_bad_proposal(&mut self, at: Position) {
        self.bad_proposal = Some(at);
    }

    /// `bytes` is the size of the blocks in this member's view data.
    pub(super) fn expect_blocks(&mut self, bytes: usize, config: &BftConfig) {
        self.timeout.expect_blocks(bytes, config);
    }

    /// `is_idle` means that this member has no pending request.
    pub(super) fn review_timeout(&mut self, is_idle: bool, block_age: u64, config: &BftConfig, now: u64) {
        if self.running == self.current {
            self.timeout.reset_if_working(is_idle, block_age, config, now);
        }
    }

    /// The ticks that a new leader adds to its complain timeout, because its `NewView` may still be in flight.
    pub(super) fn leader_grace(&self, complain_ticks: u64, config: &BftConfig, now: u64) -> u64 {
        let timeout = self.timeout.ticks(config);
        match self.timeout.view_age(now) {
            Some(age) if age < timeout + complain_ticks => timeout,
            _ => 0,
        }
    }

    pub(super) fn backlog_grace(&self, bytes: usize, config: &BftConfig, now: u64) -> u64 {
        self.timeout.backlog_grace(bytes, config, now)
    }

    /// Whether a correct member has requested or left for a later view.
    pub(super) fn is_changing(&self, config: &BftConfig, now: u64) -> bool {
        self.requested() > self.running || self.later_requests(config, now).count() > config.faulty_max()
    }

    pub(super) fn clear_resignation(&mut self) {
        self.resigned_at = None;
    }

    pub(super) fn retain_members(&mut self, members: &Membership) {
        self.requests.retain(|id, _| members.contains(*id));
    }

    /// The views that other members request. A member repeats its request until it withdraws it.
    pub(super) fn recent_requests(&self, config: &BftConfig, now: u64) -> impl Iterator<Item = u64> {
        self.requests_by_member(config, now).map(|(_, view)| view)
    }

    fn requests_by_member(&self, config: &BftConfig, now: u64) -> impl Iterator<Item = (ConsenterId, u64)> {
        let max_age = ticks(config.view_change_timeout);
        let recent = self
            .requests
            .iter()
            .filter(move |(_, (_, at))| now - at <= max_age);
        recent.map(|(id, (view, _))| (*id, *view))
    }

    /// The members that can no longer vote in the current view. A member requests at most the view after its own, so a
    /// request beyond the next view shows that its sender has left.
    pub(super) fn departed(&self, config: &BftConfig, now: u64) -> impl Iterator<Item = ConsenterId> {
        self.requests_by_member(config, now)
            .filter_map(|(id, view)| (view > self.next()).then_some(id))
    }

    /// Whether this leader must resign, because a departed member votes again only in a later view. Until then, the
    /// quorum may need a faulty member.
    pub(super) fn must_recall_member(&self, state: Snapshot, config: &BftConfig, now: u64) -> bool {
        state.leads() && !self.is_requesting && self.misses_member(config, now)
    }

    fn misses_member(&self, config: &BftConfig, now: u64) -> bool {
        !self.is_new(now) && self.departed(config, now).next().is_some()
    }

    fn is_new(&self, now: u64) -> bool {
        let view_age = self.timeout.view_age(now);
        view_age.is_some_and(|age| age < ticks(TENURE_MIN))
    }

    fn later_requests(&self, config: &BftConfig, now: u64) -> impl Iterator<Item = u64> {
        self.recent_requests(config, now)
            .filter(|view| *view > self.current)
    }

    /// Requests the next view while there is a reason to replace the leader, and withdraws the request otherwise.
    pub(super) fn review_leader(
        &mut self,
        state: Snapshot,
        complaints: Complaints,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) {
        let config = members.config();
        let has_cause = self.has_cause(state, complaints, config, ctx);
        let is_only_requester = self.later_requests(config, ctx.now).count() == 0;
        if has_cause && !self.is_requesting {
            self.request_next_view(members, ctx);
        } else if !has_cause && self.is_requesting && state.is_in_view() && is_only_requester {
            // A member that has left the view because of this request would still be requesting a later one.
            self.stop_waiting();
        }
    }

    fn has_cause(
        &self,
        state: Snapshot,
        complaints: Complaints,
        config: &BftConfig,
        ctx: &mut Step<'_>,
    ) -> bool {
        // Between views, a member always joins a view change that f+1 other members request. If it relied on timeouts
        // alone, it would catch up only once the members that are ahead wait longer than it does.
        let may_join = config.speeds_up_view_change || !state.is_in_view();
        let joins = may_join && self.later_requests(config, ctx.now).count() > config.faulty_max();
        if joins || !state.is_in_view() {
            return joins;
        }
        if state.is_leader() {
            let recalls_member = self.is_requesting && self.misses_member(config, ctx.now);
            // Stopping the heartbeats is not enough: followers also count the leader's repeated votes as heartbeats.
            return complaints.has_overdue_request || complaints.is_handing_over || recalls_member;
        }
        let is_leader_lost = complaints.is_leader_lost && !self.is_new(ctx.now);
        if complaints.is_leader_timed_out && !self.is_requesting {
            let (leader, timeout) = (state.leader, config.heartbeat_timeout);
            ctx.notice(Notice::LeaderSilent { leader, timeout });
        } else if is_leader_lost && !self.is_requesting {
            ctx.notice(Notice::LeaderLost { leader: state.leader });
        }
        let max_age = ticks(config.view_change_timeout);
        complaints.is_leader_timed_out
            || is_leader_lost
            || complaints.has_overdue_request
            || self.resigned_at.is_some_and(|at| ctx.now - at < max_age)
            || self.bad_proposal == Some(state.position())
    }

    pub(super) fn request_next_view(&mut self, members: &Membership, ctx: &mut Step<'_>) {
        let last_view = self.current;
        ctx.notice(Notice::ViewChangeStarted { last_view });
        self.is_requesting = true;
        self.waiting_since.get_or_insert(ctx.now);
        self.send_request(members, ctx);
    }

    pub(super) fn send_request(&mut self, members: &Membership, ctx: &mut Step<'_>) {
        self.sent_at = ctx.now;
        let receivers = members.others().filter(|id| !self.spared.contains(id));
        ctx.broadcast(receivers, view_change(self.requested()));
    }

    pub(super) fn spared(&self) -> &[ConsenterId] {
        &self.spared
    }

    /// Withholds requests from `spared`, except from members that request a later view themselves. Sends the current
    /// request to the members that are no longer spared, after the first one: Fabric counts only the view after its own.
    pub(super) fn spare(&mut self, mut spared: Vec<ConsenterId>, config: &BftConfig, ctx: &mut Step<'_>) {
        for (requester, view) in self.requests_by_member(config, ctx.now) {
            spared.retain(|id| *id != requester || view <= self.running);
        }
        for id in std::mem::replace(&mut self.spared, spared) {
            if self.requested() > self.running && !self.spared.contains(&id) {
                let first = self.running + 1;
                if first < self.requested() {
                    ctx.send(id, view_change(first));
                }
                ctx.send(id, view_change(self.requested()));
            }
        }
    }

    pub(super) fn resend_if_due(&mut self, members: &Membership, ctx: &mut Step<'_>) -> bool {
        let interval = ticks(members.config().resend_interval);
        let is_due = self.waiting_since.is_some() && ctx.now >= self.sent_at + interval;
        if is_due {
            self.send_request(members, ctx);
        }
        is_due
    }

    /// Requests the next view if none has started in time. Returns whether the timeout expired.
    pub(super) fn check_timeout(&mut self, members: &Membership, ctx: &mut Step<'_>) -> bool {
        let config = members.config();
        let Some(since) = self.waiting_since else {
            return false;
        };
        let is_between_views = self.running != self.current;
        if is_between_views {
            self.timeout.count_tick(members.summary(ctx.now).active, config);
        }
        // Small messages have their own connection, so a slow link does not explain a leader that sends nothing.
        let timeout = if members.is_seen_since(config.leader(self.current), since) {
            self.timeout.own_ticks(config)
        } else {
            ticks(config.view_change_timeout)
        };
        if ctx.now < since + timeout {
            return false;
        }
        ctx.notice(Notice::ViewChangeTimedOut { view: self.current });
        self.waiting_since = Some(ctx.now);
        self.request_next_view(members, ctx);
        true
    }

    /// Returns whether the request means that the leader of the running view is resigning.
    pub(super) fn receive_request(
        &mut self,
        state: Snapshot,
        from: ConsenterId,
        view: u64,
        ctx: &mut Step<'_>,
    ) -> bool {
        let (highest, at) = self.requests.get(&from).copied().unwrap_or_default();
        // Respond at most once per tick; otherwise two members would respond to each other endlessly.
        if view < highest || (view, ctx.now) == (highest, at) {
            return false;
        }
        self.requests.insert(from, (view, ctx.now));
        if self.is_requesting && view > self.running && view <= self.current {
            // The sender lags, and needs this member's earlier request.
            ctx.send(from, view_change(view));
        }
        state.is_in_view() && from == state.leader && view == self.next()
    }

    /// Accepts the leader's resignation. This gives a Byzantine leader no new power, because the leader could also
    /// cause its own replacement by sending nothing.
    pub(super) fn accept_resignation(&mut self, members: &Membership, ctx: &mut Step<'_>) {
        self.resigned_at = Some(ctx.now);
        if !self.is_requesting {
            self.request_next_view(members, ctx);
        }
    }

    /// Commits to the highest later view that a quorum requests, if any. Returns whether this member had requested that view.
    pub(super) fn leave_if_requested(&mut self, members: &Membership, now: u64) -> Option<bool> {
        let config = members.config();
        let mut views: Vec<_> = self.later_requests(config, now).collect();
        views.sort_unstable();
        let view = views.into_iter().nth_back(config.quorum().checked_sub(2)?)?;
        let has_requested = self.is_requesting && view == self.next();
        self.timeout.note_responding(members.summary(now).active, config);
        self.timeout.leave_view(self.has_decided(), config, now);
        self.current = view;
        self.is_requesting = false;
        self.waiting_since = Some(now);
        Some(has_requested)
    }

    /// Resets the running view to the earlier view recorded in a new block.
    ///
    /// The previous running view was started for the sequence of the new block. That view does not carry over to the
    /// next sequence, because the block may change the members, and the new members may decide the next sequence in the
    /// block's view. This member still does not vote in any view below the current view.
    pub(super) fn fall_back(&mut self, view: u64, now: u64) {
        self.running = view;
        self.waiting_since.get_or_insert(now);
    }

    pub(super) fn enter(&mut self, view: u64, is_idle_follower: bool, now: u64) {
        self.timeout.enter_view(is_idle_follower, now);
        (self.running, self.current) = (view, view);
        self.has_decided = false;
        self.bad_proposal = None;
        self.stop_waiting();
    }

    fn stop_waiting(&mut self) {
        self.is_requesting = false;
        self.waiting_since = None;
    }
}

fn view_change(next_view: u64) -> Content {
    Content::ViewChange(ViewChange {
        next_view,
        ..ViewChange::default()
    })
}
