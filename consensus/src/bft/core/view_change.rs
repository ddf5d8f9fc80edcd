//! How members give up a leader: they ask for the next view, and leave the present one once enough others ask as well
//! (`docs/spec/bft.md` §3.8).
//!
//! ```text
//! grounds ──> ViewChange{next} ~~ a quorum asks ~~> log ──> no votes any more ──> new_view
//!    └── gone before that: this member asks no longer
//! ```
//!
//! A member that asks alone goes on voting.

use std::collections::BTreeMap;

use protos::ConsenterId;
use protos::wire::smartbftprotos::ViewChange as Ask;
use protos::wire::smartbftprotos::message::Content;

use super::collected::Evidence;
use super::send::send;
use super::votes::Position;
use super::{BftCore, Notice, RunState, StepContext, ticks_of};

/// The view-change timeout grows with each failure in a row, up to so many times its length.
const TIMEOUTS_MAX: u64 = 4;

#[derive(Debug, Default)]
pub(super) struct ViewChange {
    /// The view that this member has committed itself to. While it is not the running one, it votes in none.
    pub(super) view: u64,
    /// It asks for the view after that.
    is_asking: bool,
    /// Since then it has waited for a view to start.
    since: Option<u64>,
    failures: u64,
    sent_at: u64,
    /// The highest view that each member has asked for, and when it did so last.
    asked: BTreeMap<ConsenterId, (u64, u64)>,
    /// The leader's proposal for this place was bad.
    pub(super) bad_proposal: Option<Position>,
    /// When the leader of the running view last asked for the next one.
    resigned_at: Option<u64>,
    /// A request was not ordered in time.
    pub(super) has_overdue: bool,
    /// The log write that says that the view before was left.
    pub(super) left_by: u64,
    pub(super) evidence: Evidence,
}

impl ViewChange {
    pub(super) fn new(view: u64) -> Self {
        Self {
            view,
            ..Self::default()
        }
    }

    /// The view before was left in an earlier run.
    pub(super) fn wait_for_view(&mut self) {
        self.since = Some(0);
    }

    /// What was judged by the former last block is judged again.
    pub(super) fn judge_again(&mut self) {
        self.evidence.judge_again();
        self.evidence.forget_sent();
    }

    pub(super) fn retain_members(&mut self, is_member: impl Fn(ConsenterId) -> bool) {
        self.asked.retain(|id, _| is_member(*id));
    }

    /// The view that this member asks for; if it has no grounds to, the one that it is committed to.
    pub(super) fn asked_view(&self) -> u64 {
        if self.is_asking { self.next() } else { self.view }
    }

    fn next(&self) -> u64 {
        self.view.saturating_add(1)
    }
}

impl BftCore {
    /// Whether this member takes part in the running view.
    pub(super) fn is_in_view(&self) -> bool {
        self.change.view == self.view.number
    }

    /// The leader of the running view.
    pub(super) fn leader(&self) -> ConsenterId {
        self.config.leader(self.view.number)
    }

    /// The leader of the view that this member is committed to.
    pub(super) fn next_leader(&self) -> ConsenterId {
        self.config.leader(self.change.view)
    }

    pub(super) fn leads(&self) -> bool {
        self.is_in_view() && self.leader() == self.own
    }

    /// Called each tick: asks for the next view while there are grounds, and repeats that.
    pub(super) fn tick_view_change(&mut self, ctx: &mut StepContext<'_>) {
        if self.silence.is_some() {
            return;
        }
        let has_grounds = self.has_grounds(ctx);
        if has_grounds && !self.change.is_asking {
            self.ask_for_next_view(ctx);
        } else if !has_grounds && self.change.is_asking && self.is_in_view() && self.asking_members() == 0 {
            // Nobody can have left the view because of it: whoever does comes back only in a later one.
            self.change.is_asking = false;
            self.change.since = None;
            self.change.failures = 0;
        }
        self.resend_ask(ctx);
        self.end_attempt_if_late(ctx);
    }

    fn has_grounds(&mut self, ctx: &mut StepContext<'_>) -> bool {
        // Between views a member always follows f+1 others. By timeouts alone it would never catch up with members that are ahead.
        let may_join = self.config.speeds_up_view_change || !self.is_in_view();
        let joins = may_join && self.asking_members() > self.config.faulty_max();
        if joins || !self.is_in_view() {
            return joins;
        }
        if self.leader() == self.own {
            // It sends no heartbeats either, but repeats its votes: whoever lacks those of others takes that for a sign of life.
            return self.change.has_overdue || self.run == RunState::HandingOver;
        }
        let timeout = self.config.heartbeat_timeout;
        let is_silent = self.leader_silence() >= ticks_of(timeout);
        if is_silent && !self.change.is_asking {
            let leader = self.leader();
            ctx.notice(Notice::LeaderSilent { leader, timeout });
        }
        let lately = ticks_of(self.config.view_change_timeout);
        let has_resigned = self.change.resigned_at.is_some_and(|at| self.now - at < lately);
        let is_bad = self.change.bad_proposal == Some(self.position());
        is_silent || has_resigned || is_bad || self.change.has_overdue
    }

    /// How many others ask for a view after the one that this member is committed to.
    fn asking_members(&self) -> usize {
        self.asked_lately()
            .filter(|view| *view > self.change.view)
            .count()
    }

    /// The views that others ask for. A member repeats itself as long as it does.
    pub(super) fn asked_lately(&self) -> impl Iterator<Item = u64> {
        let lately = ticks_of(self.config.view_change_timeout);
        let asked = self.change.asked.values();
        asked
            .filter(move |(_, at)| self.now - at <= lately)
            .map(|(view, _)| *view)
    }

    pub(super) fn ask_for_next_view(&mut self, ctx: &mut StepContext<'_>) {
        let last_view = self.change.view;
        ctx.notice(Notice::ViewChangeStarted { last_view });
        self.change.is_asking = true;
        self.change.since.get_or_insert(self.now);
        self.send_ask(ctx);
    }

    fn send_ask(&mut self, ctx: &mut StepContext<'_>) {
        self.change.sent_at = self.now;
        let next_view = if self.change.is_asking {
            self.change.next()
        } else {
            self.change.view
        };
        self.broadcast(ask(next_view), ctx);
    }

    fn resend_ask(&mut self, ctx: &mut StepContext<'_>) {
        let every = ticks_of(self.config.resend_interval);
        if self.change.since.is_some() && self.now >= self.change.sent_at + every {
            self.send_ask(ctx);
            self.repeat_prepares(ctx);
            self.change.evidence.stop_waiting();
            self.change.evidence.resend();
        }
    }

    /// No view has started in time: asks for the next one.
    fn end_attempt_if_late(&mut self, ctx: &mut StepContext<'_>) {
        let factor = (self.change.failures + 1).min(TIMEOUTS_MAX);
        let timeout = ticks_of(self.config.view_change_timeout) * factor;
        if self.change.since.is_none_or(|since| self.now < since + timeout) {
            return;
        }
        let view = self.change.view;
        ctx.notice(Notice::ViewChangeTimedOut { view });
        self.change.failures += 1;
        self.change.since = Some(self.now);
        self.want_sync();
        self.ask_for_next_view(ctx);
    }

    pub(super) fn asked_for_view(&mut self, from: ConsenterId, view: u64, ctx: &mut StepContext<'_>) {
        let (highest, at) = self.change.asked.get(&from).copied().unwrap_or_default();
        // Two members must not answer each other without a pause.
        if view < highest || (view, self.now) == (highest, at) {
            return;
        }
        self.change.asked.insert(from, (view, self.now));
        if self.change.is_asking && view > self.view.number && view <= self.change.view {
            // It comes after, and needs the votes that this member has given before.
            send(from, ask(view), ctx);
        }
        if self.is_in_view() && from == self.leader() && view == self.change.next() {
            self.leader_resigned(ctx);
        }
    }

    /// This gives a lying leader no new power: by silence it is replaced as well.
    fn leader_resigned(&mut self, ctx: &mut StepContext<'_>) {
        // Members that stop together begin no view change, which they would have to finish after their restart.
        if self.halt_at.is_some() || self.silence.is_some() {
            return;
        }
        self.change.resigned_at = Some(self.now);
        if !self.change.is_asking {
            self.ask_for_next_view(ctx);
        }
    }

    /// Leaves the view once a quorum asks for the next one. If the others are further, it joins them there.
    pub(super) fn leave_view_if_asked(&mut self, ctx: &mut StepContext<'_>) -> bool {
        let others = self.config.quorum().saturating_sub(1);
        if self.silence.is_some() || others == 0 || self.asking_members() < others {
            return false;
        }
        let mut asked: Vec<_> = self.asked_lately().collect();
        asked.sort_unstable_by(|one, other| other.cmp(one));
        let view = asked[others - 1];
        let has_asked = self.change.is_asking && view == self.change.next();
        self.change.view = view;
        self.change.left_by = if self.accepted.is_some() {
            self.record(&[self.view_left()], false, ctx)
        } else {
            self.record_promises(ctx)
        };
        self.change.is_asking = false;
        self.change.since = Some(self.now);
        self.change.judge_again();
        self.change.evidence.await_view(view);
        self.view.judging = None;
        self.votes.prune_views(view);
        if !has_asked {
            self.send_ask(ctx);
        }
        true
    }

    /// Makes the view of a new block the running one, if the block is from an earlier view.
    ///
    /// The running view had started for the sequence of that block. It does not carry over: the block may bring other members, and
    /// they may decide the next sequence in the block's view. This member still votes in no view below `change.view`.
    pub(super) fn fall_back_to_last_block(&mut self, ctx: &mut StepContext<'_>) {
        if self.last.view_id >= self.view.number || self.last.latest_sequence <= self.decided_by_log {
            return;
        }
        self.view.number = self.last.view_id;
        self.change.since.get_or_insert(self.now);
        if self.silence.is_none() {
            self.change.left_by = self.record_promises(ctx);
        }
    }

    /// Starts to work in a view, after the last block.
    pub(super) fn enter_view(&mut self, view: u64, ctx: &mut StepContext<'_>) {
        self.view.number = view;
        self.view.has_decided = false;
        self.view.judging = None;
        self.change.view = view;
        self.change.is_asking = false;
        self.change.since = None;
        self.change.failures = 0;
        self.change.bad_proposal = None;
        self.change.evidence.entered(view);
        self.accepted.take_if(|accepted| accepted.at.view < view);
        self.votes.prune_views(view);
        self.start_view(ctx);
    }

    /// What follows from a leader that may be another one.
    pub(super) fn start_view(&mut self, ctx: &mut StepContext<'_>) {
        self.monitor.restart(self.now);
        self.change.resigned_at = None;
        self.restart_requests();
        let metadata = self.next_metadata();
        ctx.notice(Notice::ViewStarted {
            view: metadata.view_id,
            sequence: metadata.latest_sequence,
            decisions: metadata.decisions_in_view,
            leader: self.leader(),
            leads: self.leads(),
        });
    }
}

fn ask(next_view: u64) -> Content {
    Content::ViewChange(Ask {
        next_view,
        ..Ask::default()
    })
}
