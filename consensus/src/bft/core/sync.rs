//! Sync: blocks and the view of the other members (`docs/spec/bft.md` §3.9).
//!
//! Blocks are fetched beside everything else; only the next decided block waits for that. Views are learned from blocks, and
//! from equal answers of enough members: one of them is honest.

use std::collections::BTreeMap;

use protos::wire::common::Block;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{StateTransferRequest, StateTransferResponse};
use protos::{BlockNumber, ConsenterId};

use super::history::OrderedRequests;
use super::send::send;
use super::votes::Position;
use super::{Action, BftCore, Notice, StepContext, Tip, ticks_of};
use crate::bft::options::BftConfig;
use crate::block_source::MAYBE_PRUNED;

/// Ticks between two requests for states.
const STATE_REQUEST_TICKS: u64 = 4;
/// Ticks for which an answer counts at least.
const ANSWER_TICKS: u64 = 12;
/// Ticks before the next sync: at first, and at most. It doubles with each one that finds nothing.
const PAUSE_TICKS: u64 = 2;
const PAUSE_TICKS_MAX: u64 = 40;

#[derive(Debug, Default)]
pub(super) struct SyncState {
    is_wanted: bool,
    /// Blocks are being fetched. None is written meanwhile.
    pub(super) is_fetching: bool,
    /// The search for more of them is to end.
    pub(super) is_ending: bool,
    /// Those that have come.
    fetched: Option<(BlockNumber, BlockNumber)>,
    /// Syncs that are over.
    pub(super) finished: u64,
    not_before: u64,
    pause: u64,
    asked_at: Option<u64>,
    states: BTreeMap<ConsenterId, State>,
}

/// What a member has answered last.
#[derive(Clone, Copy, Debug)]
pub(super) struct State {
    view: u64,
    sequence: u64,
    at: u64,
}

impl SyncState {
    pub(super) fn retain_members(&mut self, is_member: impl Fn(ConsenterId) -> bool) {
        self.states.retain(|id, _| is_member(*id));
    }
}

impl BftCore {
    /// Fetches blocks, after a pause if that was tried just now: members that lie must not keep this one busy.
    pub(super) fn want_sync(&mut self) {
        self.sync.is_wanted = true;
    }

    pub(super) fn start_sync(&mut self, ctx: &mut StepContext<'_>) -> bool {
        let is_due = self.sync.is_wanted && self.now >= self.sync.not_before;
        let is_due = is_due && self.log.is_durable(self.log.begun_by);
        if !is_due || self.sync.is_fetching || self.writing.is_some() {
            return false;
        }
        self.sync.is_wanted = false;
        self.sync.is_fetching = true;
        ctx.notice(Notice::SyncStarted);
        ctx.push(Action::CatchUp);
        true
    }

    /// Ends the search for blocks: a decided one must not wait until an orderer that is silent has answered.
    pub(super) fn end_fetch(&mut self, ctx: &mut StepContext<'_>) {
        if !std::mem::replace(&mut self.sync.is_ending, true) {
            ctx.push(Action::EndCatchUp);
        }
    }

    pub(super) fn pulled(&mut self, block: &Block, ctx: &mut StepContext<'_>) {
        let number = BlockNumber(block.header.as_ref().map_or(0, |header| header.number));
        if number <= self.tip.number {
            return;
        }
        if number > self.sync.fetched.map_or(self.tip.number, |(_, last)| last).next() {
            self.give_up_all(MAYBE_PRUNED, ctx);
        }
        self.check_own_signature(block, ctx);
        let first = self.sync.fetched.map_or(number, |(first, _)| first);
        self.sync.fetched = Some((first, number));
        let requests = OrderedRequests::of(block);
        self.intake.forget_restored(&requests.ids);
        self.note_ordered(requests, ctx);
    }

    pub(super) fn caught_up(&mut self, tip: Tip, config: BftConfig, ctx: &mut StepContext<'_>) {
        self.sync.is_fetching = false;
        self.sync.is_ending = false;
        self.sync.is_wanted = false;
        self.sync.finished += 1;
        let next = self.tip.number.next();
        let (first, last) = self.sync.fetched.take().unwrap_or((next, self.tip.number));
        let fetched = tip.number.0.saturating_sub(self.tip.number.0);
        ctx.notice(Notice::SyncFinished { fetched, first, last });
        self.sync.pause = if fetched > 0 {
            PAUSE_TICKS
        } else {
            (self.sync.pause * 2).clamp(PAUSE_TICKS, PAUSE_TICKS_MAX)
        };
        self.sync.not_before = self.now + self.sync.pause;
        if fetched > 0 {
            self.advance_tip(tip, ctx);
            self.view.has_decided = false;
        }
        self.change.evidence.judge_again();
        self.reconfigure(config, ctx);
        if self.run.is_active() {
            self.follow_last_block(ctx);
            self.sync.asked_at = None;
            self.ask_for_states(ctx);
        }
    }

    /// Asks all members where they are.
    pub(super) fn ask_for_states(&mut self, ctx: &mut StepContext<'_>) {
        if self
            .sync
            .asked_at
            .is_some_and(|at| self.now < at + STATE_REQUEST_TICKS)
        {
            return;
        }
        self.sync.asked_at = Some(self.now);
        self.broadcast(Content::StateTransferRequest(StateTransferRequest {}), ctx);
    }

    pub(super) fn send_state(&self, from: ConsenterId, ctx: &mut StepContext<'_>) {
        // The running view belongs to a later sequence than the one that this member could name.
        if self.lacks_blocks() {
            return;
        }
        let state = StateTransferResponse {
            view_num: self.view.number,
            sequence: self.told_sequence(),
        };
        send(from, Content::StateTransferResponse(state), ctx);
        self.show_last_commit(from, ctx);
    }

    pub(super) fn state_response(
        &mut self,
        from: ConsenterId,
        response: StateTransferResponse,
        ctx: &mut StepContext<'_>,
    ) {
        let state = State {
            view: response.view_num,
            sequence: response.sequence,
            at: self.now,
        };
        self.sync.states.insert(from, state);
        let State { view, sequence, .. } = state;
        self.note_dissent(from, Position { view, sequence }, None);
        self.note_state_in_silence(from, response);
        self.learn_from_states(ctx);
        // The last decided block may be with one member alone.
        if !self.is_in_view() && state.sequence > self.sequence() {
            self.want_sync();
        }
    }

    /// Where members have lately said that they are.
    pub(super) fn fresh_states(&self) -> impl Iterator<Item = State> {
        let within = ticks_of(self.config.collect_timeout).max(ANSWER_TICKS);
        let states = self.sync.states.values().copied();
        states.filter(move |state| self.now - state.at <= within)
    }

    /// Fetches blocks if enough members are ahead, and enters the view that enough of them are in.
    fn learn_from_states(&mut self, ctx: &mut StepContext<'_>) {
        if self.lacks_blocks() {
            return;
        }
        let enough = self.config.faulty_max() + 1;
        let next = self.sequence();
        let states: Vec<_> = self.fresh_states().collect();
        if states.iter().filter(|state| state.sequence > next).count() >= enough {
            self.want_sync();
        }
        let mut views: Vec<_> = states
            .iter()
            .filter(|state| state.sequence == next)
            .map(|state| state.view)
            .collect();
        views.sort_unstable();
        let equal = views.chunk_by(|one, other| one == other);
        let view = equal
            .filter(|equal| equal.len() >= enough)
            .map(|equal| equal[0])
            .max();
        let later = view.filter(|view| *view > self.view.number && *view >= self.change.view);
        // It must not take part in a view that it has finished a proposal for, before that is decided.
        let later = later.filter(|view| *view > self.change.view || !self.is_finishing());
        if let Some(view) = later {
            ctx.notice(Notice::ViewLearned { view });
            self.record_new_view(view, ctx);
            self.enter_view(view, ctx);
            // They may have decided the sequence that they name.
            self.want_sync();
        }
    }

    /// Asks where the others are while this member cannot tell, and now and then to see who is there.
    pub(super) fn tick_states(&mut self, ctx: &mut StepContext<'_>) {
        let is_lost = !self.is_in_view()
            || self.leader() != self.own && self.leader_silence() >= self.heartbeat_ticks().saturating_mul(2);
        let every = self.activity_ticks() / 2;
        if is_lost || self.sync.asked_at.is_none_or(|at| self.now >= at + every) {
            self.ask_for_states(ctx);
        }
        // Nobody tells a member that it was removed, or that its join block has outdated ids.
        let is_alone = self.members().active.len() < self.config.quorum();
        if is_alone && self.now > self.activity_ticks().min(ANSWER_TICKS) || self.lacks_blocks() {
            self.want_sync();
        }
    }

    /// Ticks for which a member counts as active after its last message.
    pub(super) fn activity_ticks(&self) -> u64 {
        ticks_of(self.config.heartbeat_timeout)
    }

    /// Writes to the log that a view has begun after the last decided sequence. Returns the number of the write. What was in flight in the views before was not
    /// decided, and never will be.
    pub(super) fn record_new_view(&mut self, view: u64, ctx: &mut StepContext<'_>) -> u64 {
        let record = self.view_started(view);
        self.accepted.take_if(|accepted| accepted.at.view < view);
        if self.silence.is_some() {
            return 0; // it leaves no trace that a later start could take for a log
        }
        let is_whole = self.accepted.is_none();
        self.record(&[record], is_whole, ctx)
    }
}
