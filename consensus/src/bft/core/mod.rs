//! The BFT core: a pure function from events to actions for one member of a channel.
//!
//! ```text
//! Submitted, Forwarded ──> pool ──> leader: Build ─> Validate ──> log ──> Prepare ──> log ──> Commit ──> WriteBlock
//!                            │                            ^                                                │
//!                            └── follower: Send           └── PrePrepare <── Received                      │
//!                                                                                                          │
//! Written ──> Resolve, the next sequence  <────────────────────────────────────────────────────────────────┘
//! Tick ──> heartbeats, complaints ──> ViewChange ──> ViewData ──> NewView ──> the next view
//! CatchUp ──> Pulled, CaughtUp: blocks and views of the other members
//! ```
//!
//! Each field of [`BftCore`] is a component with private state in its own module. A component can modify another
//! component only through a `&mut` parameter. `BftCore` coordinates the components in four files:
//!
//! | module | coordinates |
//! |---|---|
//! | `mod.rs` | startup, events, ticks, new blocks and configs |
//! | `receive` | messages from other members |
//! | `advance` | the protocol steps that an event has enabled |
//! | `status` | read-only queries |
//!
//! Every message from another member is verified before it is trusted. Every buffer is bounded by the number of members and
//! by the config.

use std::time::Duration;

use configtx::block_time::Clock;
use protos::BlockNumber;
use protos::wire::common::Block;

mod accepted;
pub mod action;
mod advance;
mod batcher;
pub mod event;
pub mod evidence;
mod failover;
mod forwarder;
mod handover;
mod history;
pub mod in_flight;
mod lag;
mod ledger;
mod limits;
mod liveness;
mod log;
mod membership;
mod monitor;
mod new_view;
mod nonces;
mod pace;
mod pool;
mod queue;
mod quota;
mod receive;
mod restore;
mod round;
mod shutdown;
mod silence;
mod status;
mod step;
mod sync;
#[cfg(test)]
mod tests;
mod times;
mod verifier;
mod view_change;
mod view_timeout;
mod votes;

pub use action::{Action, Notice};
pub use batcher::{Draft, ProposalJob};
pub use event::{Event, Start, Tip};
pub(super) use history::BlockRequests;
pub use history::{HistoryLimits, RequestHistory};
pub(crate) use log::Replay;
pub use status::ViewStatus;

use crate::bft::Limits;
use crate::bft::ledger_only::verify_own_vote;
use crate::bft::options::BftConfig;
use crate::bft::reach::LogReach;
use crate::block_source::MAYBE_PRUNED;
use crate::chain::Ended;
use crate::meter::BftCounts;
use crate::saving::Exits;
use crate::support::Keys;
use batcher::Batcher;
use failover::Failover;
use forwarder::{Forwarder, Timeouts};
use handover::Handover;
use lag::Lag;
use ledger::Ledger;
use liveness::{Liveness, OwnState};
use log::Log;
use membership::Membership;
use monitor::{Monitor, send_heartbeat};
use new_view::NewViewExchange;
use pace::Pace;
use pool::Pool;
use queue::Share;
use restore::Restore;
use round::Round;
use shutdown::Shutdown;
use silence::Silence;
use step::{Step, ticks};
use sync::Synchronizer;
use times::Times;
use verifier::Verifier;
use view_change::{Complaints, ViewChanger};

/// Interval of [`Event::Tick`].
pub const TICK: Duration = Duration::from_millis(250);

/// A member of one BFT channel.
#[derive(Clone, Debug)]
pub struct BftCore {
    limits: Limits,
    members: Membership,
    ledger: Ledger,
    log: Log,
    pool: Pool,
    restore: Restore,
    forwarder: Forwarder,
    batcher: Batcher,
    verifier: Verifier,
    round: Round,
    times: Times,
    views: ViewChanger,
    new_view: NewViewExchange,
    monitor: Monitor,
    failover: Failover,
    handover: Handover,
    pace: Pace,
    sync: Synchronizer,
    lag: Lag,
    liveness: Liveness,
    silence: Option<Silence>,
    shutdown: Shutdown,
    other_backlog_bytes: usize,
    // These three fields carry the fields of `Step` from one step to the next.
    now: u64,
    counts: BftCounts,
    heartbeat_at: u64,
}

impl BftCore {
    /// Opens a core from the last block and the log (`docs/spec/bft.md` §3.11), and returns its first actions.
    pub fn open(start: Start, keys: &dyn Keys) -> (Self, Vec<Action>) {
        Self::open_with_limits(start, Limits::default(), keys)
    }

    /// Like [`open`](Self::open), with other limits than those of a node.
    pub fn open_with_limits(start: Start, limits: Limits, keys: &dyn Keys) -> (Self, Vec<Action>) {
        let ledger = Ledger::new(start.tip);
        let has_records = !start.records.is_empty();
        let reach = LogReach::from_records(&start.records, ledger.last().latest_sequence);
        let replay = Replay::new(start.records, ledger.last());
        let mut core = Self {
            limits,
            members: Membership::new(start.config),
            ledger,
            log: Log::new(start.next_record, start.may_have_forgotten, reach, replay.decided),
            pool: Pool::new(start.history),
            restore: if start.waiting.is_empty() {
                Restore::Done
            } else {
                Restore::AwaitingQuorum
            },
            forwarder: Forwarder::default(),
            batcher: Batcher::new(start.batch_interval_max),
            verifier: Verifier::default(),
            round: Round::new(replay.accepted, start.seed, &limits),
            times: Times::default(),
            views: ViewChanger::new(replay.running, replay.current),
            new_view: NewViewExchange::default(),
            monitor: Monitor::default(),
            failover: Failover::default(),
            handover: Handover::default(),
            pace: Pace::default(),
            sync: Synchronizer::default(),
            lag: Lag::default(),
            liveness: Liveness::default(),
            silence: start.may_have_forgotten.then(Silence::default),
            shutdown: Shutdown::new(start.halt_time),
            other_backlog_bytes: 0,
            now: 0,
            counts: BftCounts::default(),
            heartbeat_at: 0,
        };
        let mut actions = Vec::new();
        core.run(keys, &mut actions, |core, ctx| {
            core.pool.restore(start.waiting, core.members.own());
            if core.members.is_evicted() {
                core.shutdown.end(Ended::NotMember, ctx);
            } else {
                core.resume(has_records, ctx);
            }
        });
        (core, actions)
    }

    /// Handles an event and appends the resulting actions. `keys` belong to the current config.
    pub fn step(&mut self, event: Event, keys: &dyn Keys, actions: &mut Vec<Action>) {
        if self.shutdown.is_active() || matches!(event, Event::TransferLeadership) {
            self.now += u64::from(matches!(event, Event::Tick));
            self.run(keys, actions, |core, ctx| core.handle(event, ctx));
        }
    }

    /// Sets the wall-clock time of the following events. It is only signed, and never decides a step of the protocol.
    pub fn set_clock(&mut self, clock: Option<Clock>) {
        self.times.set_clock(clock);
    }

    /// Returns the saved envelopes that have left this member since the last call.
    pub fn take_exits(&mut self) -> Exits {
        std::mem::take(&mut self.pool.exits)
    }

    fn run(
        &mut self,
        keys: &dyn Keys,
        actions: &mut Vec<Action>,
        input: impl FnOnce(&mut Self, &mut Step<'_>),
    ) {
        let limits = self.limits;
        let ctx = &mut Step {
            limits: &limits,
            keys,
            actions,
            now: self.now,
            counts: self.counts,
            heartbeat_at: self.heartbeat_at,
        };
        input(self, ctx);
        self.advance(ctx);
        (self.counts, self.heartbeat_at) = (ctx.counts, ctx.heartbeat_at);
    }

    fn resume(&mut self, has_records: bool, ctx: &mut Step<'_>) {
        let state = self.snapshot();
        ctx.push(Action::SetPeers(self.members.peers()));
        if !has_records {
            self.log.initialize(state, ctx);
        }
        self.round.prune_decided(state.decided);
        if self.members.config().syncs_on_start || state.is_missing_blocks || state.is_silent {
            self.sync.schedule();
        }
        if state.is_silent {
            self.sync.request_states(&self.members, ctx);
        }
        if state.is_in_view() {
            self.start_view(ctx);
        }
    }

    fn handle(&mut self, event: Event, ctx: &mut Step<'_>) {
        match event {
            Event::Tick => self.tick(ctx),
            Event::PeersLost(lost) => {
                self.failover.set_lost(&lost, ctx.now);
                self.handover.note_lost(&lost);
            }
            Event::OtherBacklog { bytes } => self.other_backlog_bytes = bytes,
            Event::BatchTimerFired { token } => self.batcher.timer_fired(token),
            Event::Submitted { ticket, request } => {
                let id = request.id;
                let decided = self.ledger.decided_height();
                if self.pool.submit(ticket, request, decided, &self.members, ctx) {
                    self.forwarder.hold(id);
                }
            }
            Event::Forwarded { from, request } => self.receive_request(from, request, ctx),
            Event::Received { from, payload } => self.receive(from, &payload, ctx),
            Event::Persisted { number } => self.log.note_durable(number),
            Event::Built(draft) => self.batcher.finish_build(draft),
            Event::Validated { token, result } => match (self.verifier.finish(token), result) {
                (Some(proposal), Ok(summary)) => self.on_valid_proposal(proposal, summary, ctx),
                (Some(proposal), Err(reason)) => self.on_invalid_proposal(&proposal, reason, ctx),
                (None, _) => {}
            },
            Event::Written { number } => self.on_written(number, ctx),
            Event::ConfigApplied { number, config } => {
                self.on_written(number, ctx);
                self.reconfigure(config, ctx);
            }
            Event::TypeChanged { number, kind } => {
                self.on_written(number, ctx);
                ctx.notice(Notice::TypeChanged { number, kind });
                self.shutdown.end(Ended::OtherType, ctx);
            }
            Event::WriteFailed(error) => self.shutdown.fail(Action::Errored(error), ctx),
            Event::TransferLeadership => self.resign(ctx),
            Event::Pulled { block } => self.on_fetched(&block, ctx),
            Event::CaughtUp { tip, config } => self.on_synced(tip, config, ctx),
            Event::CaughtUpToOtherType => self.shutdown.end(Ended::OtherType, ctx),
            Event::Halt => self.shutdown.begin(self.members.config().members.len(), ctx.now),
            Event::AllSubmitted => self.shutdown.drain(),
        }
    }

    fn tick(&mut self, ctx: &mut Step<'_>) {
        self.shutdown.check_deadline(ctx);
        if !self.shutdown.is_active() {
            return;
        }
        self.tick_requests(ctx);
        self.tick_silence(ctx);
        self.tick_view_change(ctx);
        self.discard_early_messages(ctx.now);
        self.tick_liveness(ctx);
        let state = self.snapshot();
        let members = &self.members;
        let config = self.members.config();
        self.lag
            .tick(state, self.round.votes(), members, &mut self.sync, ctx);
        self.sync
            .tick(state, self.monitor.is_leader_late(config, ctx.now), members, ctx);
        let is_idle = !self.ledger.is_writing() && !self.verifier.is_pending();
        let is_stalled = is_idle
            && self
                .monitor
                .is_stalled(state, self.round.votes(), config, ctx.limits, ctx.now);
        let is_check_due = self.monitor.is_lag_check_due(ctx.limits, ctx.now);
        if self.monitor.take_lag_timeout(ctx.limits, ctx.now) || is_check_due || is_stalled {
            self.sync.schedule();
        }
        let margin = ticks(config.complain_timeout / 2);
        let may_be_in_flight = self.pool.queue().is_behind_other_channels(margin, ctx.now);
        let interval = self.handover.resend_ticks(state, config);
        if !self.ledger.is_writing() && self.round.resend(state, interval, may_be_in_flight, members, ctx) {
            self.sync.request_states(members, ctx); // the others may have continued without this member
        }
        // A leader that cannot order a request stops its heartbeats, so that it is replaced.
        if !self.forwarder.has_overdue() {
            send_heartbeat(state, &self.handover, members, ctx);
        }
    }

    fn tick_requests(&mut self, ctx: &mut Step<'_>) {
        let state = self.snapshot();
        let is_busy = !self.may_vote() || self.verifier.is_pending() || self.forwarder.is_lagging();
        let awaits_leader = !is_busy && self.round.awaits_leader(state);
        let config = self.members.config();
        let mut complain = ticks(self.pace.extend(config.complain_timeout, config));
        if state.is_leader() {
            complain += self.views.leader_grace(complain, config, ctx.now);
            // A leader orders its oldest requests first. While it decides blocks, they are late only because of overload.
            if self.monitor.block_age(ctx.now) < complain {
                complain = u64::MAX;
            }
        }
        let other_bytes = std::mem::take(&mut self.other_backlog_bytes);
        let timeouts = Timeouts {
            complain,
            grace: self.views.backlog_grace(other_bytes, config, ctx.now),
            is_leader_slow: self.pace.is_slow(),
            is_leader_working: self.forwarder.has_overdue() && self.is_leader_working(),
        };
        if self.forwarder.has_overdue() {
            self.sync.request_states(&self.members, ctx); // the responses show whether a quorum is active
            for id in self
                .round
                .accepted()
                .iter()
                .flat_map(|accepted| &accepted.requests)
            {
                if let Some((_, _, timer)) = self.pool.timer(id) {
                    timer.is_proposed = true;
                }
            }
        }
        self.forwarder
            .tick(state, timeouts, &mut self.pool, &self.members, ctx);
        self.pace.tick(self.pool.queue(), awaits_leader, ctx.now);
    }

    /// Messages for the next view are buffered unverified, so a faulty member must not be able to park them here.
    fn discard_early_messages(&mut self, now: u64) {
        if !self.views.is_changing(self.members.config(), now) {
            self.new_view.discard_received();
            self.round.discard_proposals_after(self.views.current());
        }
    }

    fn tick_liveness(&mut self, ctx: &mut Step<'_>) {
        let (state, votes) = (self.snapshot(), self.round.votes());
        let own = OwnState {
            decided: state.decided,
            is_behind: self.lag.behind(state, votes, &self.members) > 0,
            requested_at: self.sync.requested_at(),
        };
        self.liveness.tick(own, votes, &self.members, ctx);
    }

    fn tick_silence(&mut self, ctx: &mut Step<'_>) {
        let state = self.snapshot();
        let Some(silence) = &mut self.silence else {
            return;
        };
        if self.round.votes().committed_from(state.sequence()) > self.members.config().faulty_max() {
            self.sync.schedule();
        }
        if silence.tick(state, &self.members, &self.views, &mut self.sync, ctx) {
            self.silence = None;
            self.record_new_view(state.running, ctx);
            ctx.notice(Notice::VotesAgain);
        }
    }

    fn tick_view_change(&mut self, ctx: &mut Step<'_>) {
        let state = self.snapshot();
        if state.is_silent {
            return;
        }
        self.tick_spared_members(ctx);
        let members = &self.members;
        let config = members.config();
        let (is_idle, block_age) = (self.pool.queue().len() == 0, self.monitor.block_age(ctx.now));
        self.views.review_timeout(is_idle, block_age, config, ctx.now);
        let heartbeat_ticks = ticks(self.pace.extend(config.heartbeat_timeout, config));
        let complaints = Complaints {
            // A leader that ignores its followers would otherwise keep them all unready.
            is_leader_timed_out: self.monitor.is_leader_timed_out(heartbeat_ticks, ctx.now)
                || self.liveness.is_unheard_by(state.leader),
            // Members that shut down together must not start a view change.
            is_leader_lost: !self.shutdown.has_deadline()
                && self.failover.is_leader_lost(state, members, ctx.now),
            has_overdue_request: self.forwarder.has_overdue(),
            is_handing_over: self.handover.has_requested(),
        };
        if self.views.must_recall_member(state, config, ctx.now) && !self.handover.is_running() {
            self.handover.begin(ctx);
        }
        self.views.review_leader(state, complaints, members, ctx);
        if self.views.resend_if_due(members, ctx) {
            self.round.repeat_prepares(state, members, ctx);
            self.new_view.resend_interval_passed();
        }
        if self.views.check_timeout(members, ctx) {
            self.sync.schedule();
        }
    }

    fn resign(&mut self, ctx: &mut Step<'_>) {
        let state = self.snapshot();
        if state.leads() && !state.is_silent && self.members.config().members.len() > 1 {
            self.handover.begin(ctx);
            self.advance_handover(ctx); // a failed core takes no further step
        }
    }

    fn on_written(&mut self, number: BlockNumber, ctx: &mut Step<'_>) {
        if let Some((tip, requests)) = self.ledger.finish_write(number) {
            self.remove_ordered(&requests, ctx);
            self.set_tip(tip, ctx);
            self.views.note_decision();
            self.enter_tip_view(ctx);
        }
    }

    fn on_fetched(&mut self, block: &Block, ctx: &mut Step<'_>) {
        let requests = BlockRequests::from_block(block);
        let tip = self.ledger.tip().number;
        if requests.number <= tip {
            return;
        }
        if self.sync.note_fetched(requests.number, tip) {
            self.pool.give_up_all(MAYBE_PRUNED, ctx);
        }
        self.detect_lost_votes(block, ctx);
        self.remove_ordered(&requests, ctx);
    }

    fn remove_ordered(&mut self, block: &BlockRequests, ctx: &mut Step<'_>) {
        self.pool.remove_ordered(block, ctx);
        let (count, bytes) = (block.ids.len(), block.bytes);
        let batch = Share { count, bytes };
        let config = self.members.config();
        self.forwarder.note_block(batch, config, ctx.now);
        if let Some(delay) = self.pace.note_block(batch, self.pool.queue(), config, ctx.now) {
            let leader = self.snapshot().leader;
            ctx.notice(Notice::LeaderSlow { leader, delay });
        }
    }

    fn on_synced(&mut self, tip: Tip, config: BftConfig, ctx: &mut Step<'_>) {
        let old_tip = self.ledger.tip().number;
        self.sync.finish(old_tip, tip.number, ctx);
        if tip.number > old_tip {
            self.set_tip(tip, ctx);
            self.views.clear_decision();
        }
        self.new_view.reverify();
        self.reconfigure(config, ctx);
        if self.shutdown.is_active() {
            self.enter_tip_view(ctx);
            self.sync.request_states_now(&self.members, ctx);
        }
    }

    fn set_tip(&mut self, tip: Tip, ctx: &mut Step<'_>) {
        self.ledger.set_tip(tip);
        let last = self.ledger.last();
        self.round.prune_decided(last.latest_sequence);
        self.verifier.cancel();
        self.new_view.reset();
        self.monitor.note_block(ctx.now);
        self.liveness.note_block(self.members.own());
        if last.view_id < self.views.running() && last.latest_sequence > self.log.decided_at_start() {
            self.views.fall_back(last.view_id, ctx.now);
            self.log
                .record_fallback(self.snapshot(), self.round.accepted(), ctx);
        }
    }

    /// A block from a later view proves that the view has started.
    fn enter_tip_view(&mut self, ctx: &mut Step<'_>) {
        let view = self.ledger.last().view_id;
        if view > self.views.running() && view >= self.views.current() {
            ctx.notice(Notice::ViewLearned { view });
            self.enter_view(view, ctx);
        }
    }

    /// Stops voting if a block proves that votes are missing from the log, for example after a join with a new disk.
    /// Restarts the non-voting period if the block proves that the period would end too early.
    fn detect_lost_votes(&mut self, block: &Block, ctx: &mut Step<'_>) {
        let silence = self.silence.as_ref();
        let reach = silence.map_or(Some(self.log.reach()), Silence::reach);
        let (Some(reach), Some(own)) = (reach, self.members.config().member(self.members.own())) else {
            return;
        };
        let is_lost = reach.is_missing_vote_for(block, own, |signer, message, signature| {
            verify_own_vote(ctx.keys, signer, message, signature)
        });
        if is_lost && self.silence.replace(Silence::new(self.sync.finished())).is_none() {
            self.round.forget_own_votes();
            self.verifier.cancel();
            self.log.mark_incomplete(own.id, ctx);
        }
    }

    fn reconfigure(&mut self, config: BftConfig, ctx: &mut Step<'_>) {
        if config == *self.members.config() {
            return;
        }
        let old_leader = self.snapshot().leader;
        self.round.reconfigure(self.members.config(), &config);
        let restarts_view = self.members.reconfigure(config, ctx);
        if self.members.is_evicted() {
            let number = self.ledger.tip().number;
            ctx.notice(Notice::Evicted { number });
            return self.shutdown.end(Ended::NotMember, ctx);
        }
        self.handover.retain_members(&self.members);
        self.lag.retain_members(&self.members);
        self.liveness.retain_members(&self.members);
        self.monitor.retain_members(&self.members);
        self.sync.retain_members(&self.members);
        self.views.retain_members(&self.members);
        self.new_view.retain_members(&self.members);
        self.pool.revalidate_all(&self.members, ctx);
        self.new_view.reset();
        if restarts_view {
            ctx.counts.reconfigured += 1;
            self.liveness.restart_silence();
            self.views.clear_decision();
            // A leader that stays must not gain time for pending requests by ordering config blocks.
            if self.snapshot().leader != old_leader {
                self.restart_requests(ctx.now);
            }
            self.start_view(ctx);
        }
    }

    fn record_new_view(&mut self, view: u64, ctx: &mut Step<'_>) {
        self.round.abandon_before(view);
        let compacts = self.round.accepted().is_none();
        self.log.record_new_view(self.snapshot(), view, compacts, ctx);
    }

    fn enter_view(&mut self, view: u64, ctx: &mut Step<'_>) {
        let is_leader = self.members.config().leader(view) == self.members.own();
        let is_idle_follower = !is_leader && self.pool.queue().len() == 0;
        self.views.enter(view, is_idle_follower, ctx.now);
        self.verifier.cancel();
        self.new_view.enter(view);
        self.round.abandon_before(view);
        self.round.prune_views(view);
        self.restart_requests(ctx.now);
        self.start_view(ctx);
    }

    /// Restarts the request timeouts for a new leader.
    fn restart_requests(&mut self, now: u64) {
        self.pace
            .restart(&self.forwarder, self.pool.queue(), self.members.config(), now);
        self.forwarder.restart(self.members.own(), &mut self.pool, now);
    }

    /// Resets the state that refers to the leader, which may have changed.
    fn start_view(&mut self, ctx: &mut Step<'_>) {
        let state = self.snapshot();
        self.monitor.restart(ctx.now);
        self.views.clear_resignation();
        self.handover.end();
        ctx.notice(Notice::ViewStarted {
            view: state.running,
            sequence: state.sequence(),
            decisions: self.ledger.next_metadata(state.running).decisions_in_view,
            leader: state.leader,
            leads: state.leads(),
        });
    }
}
