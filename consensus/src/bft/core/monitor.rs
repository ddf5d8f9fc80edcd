//! Heartbeats: whether the leader is alive, and whether this member is behind (`docs/spec/bft.md` §3.7).

use std::collections::{BTreeMap, BTreeSet};

use protos::ConsenterId;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{HeartBeat, HeartBeatResponse};

use super::send::send;
use super::votes::Position;
use super::{BftCore, Notice, StepContext, ticks_of};

/// Ticks for which a follower may be one sequence behind its leader.
const BEHIND_TICKS: u64 = 40;
/// Ticks without progress after which a member that sees the others ahead fetches blocks.
const STUCK_TICKS: u64 = 2;
/// The same where the others have only sent their Commits for the present sequence.
const UNDECIDED_TICKS: u64 = 20;
/// Ticks between two notices of refused messages of a member.
const REFUSAL_NOTICE_TICKS: u64 = 40;

/// Answers to one member in a tick that repeat what was sent before.
const REPEATS_MAX: usize = 8;

/// What is known of the other members, by tick.
#[derive(Debug, Default)]
pub(super) struct Monitor {
    /// Last sign of life of the leader of the running view.
    leader_at: u64,
    /// The leader has been one sequence ahead since then.
    behind_since: Option<u64>,
    /// Last sign of life that this member sent to all.
    pub(super) shown_at: u64,
    /// Last message of each member.
    heard_at: BTreeMap<ConsenterId, u64>,
    /// The newest block came then.
    progress_at: u64,
    /// Later views that members have answered this leader's heartbeats with.
    later_views: BTreeMap<ConsenterId, u64>,
    refused_at: BTreeMap<ConsenterId, u64>,
    /// For which places something was repeated for each member, and in which tick.
    repeated: BTreeMap<ConsenterId, BTreeSet<(u64, Position)>>,
}

impl Monitor {
    /// Starts to wait for signs of life of another leader.
    pub(super) fn restart(&mut self, now: u64) {
        self.leader_at = now;
        self.behind_since = None;
        self.later_views.clear();
    }

    pub(super) fn heard(&mut self, from: ConsenterId, now: u64) {
        self.heard_at.insert(from, now);
    }

    /// Whether a message of this member came within so many ticks.
    pub(super) fn has_heard(&self, from: ConsenterId, now: u64, within: u64) -> bool {
        self.heard_at.get(&from).is_some_and(|at| now - at <= within)
    }

    /// Whether to repeat something for a member that seems to have missed it: once a tick for each place, since one answer has all
    /// votes, and not for many places. So two members cannot answer each other without end.
    pub(super) fn may_repeat(&mut self, for_member: ConsenterId, at: Position, now: u64) -> bool {
        let last = self.repeated.entry(for_member).or_default();
        last.retain(|(tick, _)| *tick == now);
        last.len() < REPEATS_MAX && last.insert((now, at))
    }

    pub(super) fn leader_is_alive(&mut self, now: u64) {
        self.leader_at = now;
    }

    pub(super) fn progressed(&mut self, now: u64) {
        self.progress_at = now;
        self.behind_since = None;
    }

    pub(super) fn retain_members(&mut self, is_member: impl Fn(ConsenterId) -> bool) {
        self.heard_at.retain(|id, _| is_member(*id));
        self.later_views.retain(|id, _| is_member(*id));
        self.refused_at.retain(|id, _| is_member(*id));
        self.repeated.retain(|id, _| is_member(*id));
    }
}

impl BftCore {
    /// The sequence that this member names in heartbeats and state answers. The others compare it with theirs, so all
    /// follow the same rule, although equal members differ by one in it.
    pub(super) fn told_sequence(&self) -> u64 {
        if self.is_in_view() && self.view.has_decided {
            self.last.latest_sequence
        } else {
            self.sequence()
        }
    }

    /// Follower: ticks without a sign of life of the leader.
    pub(super) fn leader_silence(&self) -> u64 {
        self.now - self.monitor.leader_at
    }

    /// Leader: sends a heartbeat if nothing else was sent to all for a while. Without them the others replace a leader that
    /// cannot get a request ordered.
    pub(super) fn send_heartbeat(&mut self, ctx: &mut StepContext<'_>) {
        let interval = self.heartbeat_ticks();
        let is_due = self.now >= self.monitor.shown_at + interval;
        if is_due && self.leads() && self.silence.is_none() && !self.change.has_overdue {
            let (view, seq) = (self.view.number, self.told_sequence());
            self.broadcast(Content::HeartBeat(HeartBeat { view, seq }), ctx);
        }
    }

    pub(super) fn heartbeat_ticks(&self) -> u64 {
        let count = u32::try_from(self.config.heartbeat_count)
            .unwrap_or(u32::MAX)
            .max(1);
        ticks_of(self.config.heartbeat_timeout / count)
    }

    pub(super) fn heartbeat(&mut self, from: ConsenterId, heartbeat: HeartBeat, ctx: &mut StepContext<'_>) {
        let view = self.view.number;
        if heartbeat.view < view {
            send(from, Content::HeartBeatResponse(HeartBeatResponse { view }), ctx);
            return;
        }
        if from != self.leader() {
            // Only a leader that waits to be replaced takes another one's word.
            if self.leads() && heartbeat.view > view && from == self.config.leader(heartbeat.view) {
                self.ask_for_states(ctx);
            }
            return;
        }
        let told = self.told_sequence();
        if heartbeat.view > view {
            self.ask_for_states(ctx);
        } else if heartbeat.seq > told.saturating_add(1) {
            self.want_sync();
        } else {
            self.monitor.leader_is_alive(self.now);
            let is_behind = heartbeat.seq > told;
            let since = self.monitor.behind_since.filter(|_| is_behind);
            self.monitor.behind_since = is_behind.then(|| since.unwrap_or(self.now));
        }
    }

    /// A member is in a later view than this leader.
    pub(super) fn heartbeat_response(&mut self, from: ConsenterId, view: u64, ctx: &mut StepContext<'_>) {
        if !self.leads() || view <= self.view.number {
            return;
        }
        self.monitor.later_views.insert(from, view);
        if self.monitor.later_views.len() > self.config.faulty_max() {
            self.monitor.later_views.clear();
            self.ask_for_states(ctx);
        }
    }

    /// Fetches blocks if the others go on without this member.
    pub(super) fn sync_if_behind(&mut self) {
        let monitor = &mut self.monitor;
        if let Some(since) = monitor.behind_since
            && self.now >= since + BEHIND_TICKS
        {
            monitor.behind_since = Some(self.now);
            self.want_sync();
            return;
        }
        let without_progress = self.now - monitor.progress_at;
        if without_progress < STUCK_TICKS || self.writing.is_some() || self.view.judging.is_some() {
            return;
        }
        let at = self.position();
        let is_behind = self.votes.ahead_of(at) > self.config.faulty_max();
        let is_stuck = without_progress >= UNDECIDED_TICKS
            && self.votes.committed_from(at.sequence) > self.config.faulty_max();
        if is_behind || is_stuck {
            self.want_sync();
        }
    }

    pub(super) fn refuse(&mut self, from: ConsenterId, reason: String, ctx: &mut StepContext<'_>) {
        let last = self.monitor.refused_at.get(&from);
        if last.is_none_or(|last| self.now >= last + REFUSAL_NOTICE_TICKS) {
            self.monitor.refused_at.insert(from, self.now);
            ctx.notice(Notice::Refused { from, reason });
        }
    }
}
