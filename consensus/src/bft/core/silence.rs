//! A member that may have forgotten votes: its log is missing, truncated, a copy, or from an earlier membership.
//!
//! It sends no Prepare, Commit or view data until the others have decided the sequence at which it found them, or have started a
//! later view. Its earlier votes are settled then (`docs/spec/bft.md` §3.11). View data counts as a vote: it would claim that
//! nothing is in flight.

use std::collections::BTreeMap;

use protos::ConsenterId;
use protos::wire::common::Block;
use protos::wire::smartbftprotos::StateTransferResponse;

use super::votes::Position;
use super::{BftCore, Notice, StepContext, ticks_of};
use crate::bft::ledger_only::mark_incomplete;
use crate::bft::reach::LogReach;

#[derive(Debug, Default)]
pub(super) struct Silence {
    /// The first state of each member. Later ones would move the goal while the channel orders.
    states: BTreeMap<ConsenterId, StateTransferResponse>,
    /// The goal is set only when more syncs than this have finished.
    stale_syncs: u64,
    goal: Option<Goal>,
}

/// The point that the channel must pass before this member votes again.
#[derive(Debug)]
struct Goal {
    /// The highest position at which this member may have voted.
    position: Position,
    /// The highest view that any member had entered or asked for. This member may have voted in it before the others entered it.
    starting_view: u64,
    /// Tick at which the goal was set.
    since: u64,
}

impl Goal {
    /// The signatures that the goal accounts for. After signing a block, the member may have voted for the next one.
    fn reach(&self) -> LogReach {
        LogReach::through(self.position.view, self.position.sequence.saturating_sub(1))
    }
}

impl BftCore {
    /// Starts a silence if a block proves that the log lacks votes, as after a join with a new disk. Restarts it if the block proves
    /// that the goal is too low.
    pub(super) fn check_own_signature(&mut self, block: &Block, ctx: &mut StepContext<'_>) {
        let reach = match &self.silence {
            None => Some(self.log.reach),
            Some(silence) => silence.goal.as_ref().map(Goal::reach),
        };
        let (Some(reach), Some(own)) = (reach, self.config.member(self.own)) else {
            return;
        };
        let keys = ctx.keys;
        let is_lost = reach.lacks_vote_for(block, own, |signer, message, signature| {
            keys.verify(signer, message, signature)
        });
        if !is_lost {
            return;
        }
        let silence = Silence {
            stale_syncs: self.sync.finished,
            ..Silence::default()
        };
        if self.silence.replace(silence).is_none() {
            (self.accepted, self.voted, self.view.judging) = (None, None, None);
            self.log.is_new = true;
            self.write_log(mark_incomplete(self.own), ctx);
        }
    }

    pub(super) fn note_state_in_silence(&mut self, from: ConsenterId, state: StateTransferResponse) {
        let may_be_ahead = state.sequence >= self.sequence();
        let silence = self.silence.as_mut();
        let Some(silence) = silence.filter(|silence| !silence.states.contains_key(&from)) else {
            return;
        };
        silence.states.insert(from, state);
        // Blocks prove what a single state cannot, so one Byzantine member with a low state does not lower the goal.
        if may_be_ahead && silence.goal.is_none() {
            silence.stale_syncs = self.sync.finished + u64::from(self.sync.is_fetching);
        }
    }

    /// Called each tick.
    pub(super) fn tick_silence(&mut self, ctx: &mut StepContext<'_>) {
        let Some(mut silence) = self.silence.take() else {
            return;
        };
        let is_synced = self.sync.finished > silence.stale_syncs;
        let is_behind = self.votes.committed_from(self.sequence()) > self.config.faulty_max();
        if !is_synced || is_behind {
            self.want_sync();
        }
        match self.stated_position(&silence) {
            Some(stated) if is_synced || silence.goal.is_some() => {
                self.update_goal(&mut silence, stated, ctx);
            }
            Some(_) => {}
            None => self.ask_for_states(ctx),
        }
        if silence.goal.as_ref().is_some_and(|goal| self.has_passed(goal)) {
            self.record_new_view(self.view.number, ctx);
            ctx.notice(Notice::VotesAgain);
        } else {
            self.silence = Some(silence);
        }
    }

    /// Where the others were, once enough have responded. Of the highest f+1 states one is honest, so Byzantine members cannot
    /// silence this one permanently.
    fn stated_position(&self, silence: &Silence) -> Option<Position> {
        let states: Vec<_> = self.others().filter_map(|id| silence.states.get(&id)).collect();
        if states.len() + 1 < self.config.quorum() {
            return None;
        }
        let attested = |field: fn(&StateTransferResponse) -> u64| {
            let mut values: Vec<_> = states.iter().map(|state| field(state)).collect();
            values.sort_unstable();
            values.into_iter().nth_back(self.config.faulty_max())
        };
        Some(Position {
            view: attested(|state| state.view_num)?,
            // A state may name the last decided sequence (`docs/spec/bft.md` §3.7).
            sequence: attested(|state| state.sequence)?.saturating_add(1),
        })
    }

    fn update_goal(&self, silence: &mut Silence, stated: Position, ctx: &mut StepContext<'_>) {
        let before = silence.goal.as_ref().map(|goal| goal.position.sequence);
        let goal = silence.goal.get_or_insert(Goal {
            position: self.position(),
            starting_view: 0,
            since: self.now,
        });
        goal.position.view = goal.position.view.max(stated.view);
        goal.position.sequence = goal.position.sequence.max(stated.sequence);
        // A single state may be the only honest one. A false one only makes this member wait for the sequence.
        let views = silence.states.values().map(|state| state.view_num);
        goal.starting_view = views.fold(goal.starting_view, u64::max);
        // States do not show a view change in progress, but its requests are repeated within this interval.
        if self.now <= goal.since + ticks_of(self.config.resend_interval) {
            let asked = self.asked_lately().max().unwrap_or(0);
            goal.starting_view = goal.starting_view.max(asked).max(self.view.number);
        }
        let until = goal.position.sequence;
        if before != Some(until) {
            ctx.notice(Notice::Silent { until });
        }
    }

    fn has_passed(&self, goal: &Goal) -> bool {
        let next = self.position();
        // As the leader of this view it may have proposed more than the others have seen.
        let is_decided = next.sequence > goal.position.sequence && self.leader() != self.own;
        let is_later_view = next.view > goal.position.view.max(goal.starting_view);
        self.is_in_view() && (is_later_view || is_decided && next.view >= goal.position.view)
    }
}
