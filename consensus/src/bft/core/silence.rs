//! The non-voting state of a member that may have lost the record of its votes because its log is missing, truncated,
//! copied, or from an earlier membership.
//!
//! The member sends no Prepare, Commit or view data until the others have decided the sequence that they first
//! reported, or have started a later view. Its earlier votes are then obsolete (`docs/spec/bft.md` §3.11). View data
//! counts as a vote, because it would claim that nothing is in flight.

use std::collections::BTreeMap;

use protos::ConsenterId;

use super::Notice;
use super::membership::Membership;
use super::step::{Snapshot, Step, ticks};
use super::sync::Synchronizer;
use super::view_change::ViewChanger;
use super::votes::Position;
use crate::bft::reach::LogReach;

#[derive(Clone, Debug, Default)]
pub(super) struct Silence {
    /// The first state reported by each member. Later states would keep moving the goal while the channel orders
    /// blocks.
    states: BTreeMap<ConsenterId, Position>,
    /// The goal is set only after the number of finished syncs exceeds this value.
    stale_syncs: u64,
    goal: Option<Goal>,
}

/// The point that the channel must pass before this member votes again.
#[derive(Clone, Debug)]
struct Goal {
    /// The highest position at which this member may have voted.
    position: Position,
    /// The highest view that any member had entered or requested. This member may have voted in that view before the
    /// others entered it.
    starting_view: u64,
    /// Tick at which the goal was set.
    since: u64,
}

impl Silence {
    pub(super) fn new(stale_syncs: u64) -> Self {
        Self {
            stale_syncs,
            ..Self::default()
        }
    }

    /// The signatures that the goal accounts for. After signing a block, the member may have voted for the next one.
    pub(super) fn reach(&self) -> Option<LogReach> {
        let Position { view, sequence } = self.goal.as_ref()?.position;
        Some(LogReach::through(view, sequence.saturating_sub(1)))
    }

    pub(super) fn receive_state(
        &mut self,
        state: Snapshot,
        from: ConsenterId,
        reported: Position,
        sync: &Synchronizer,
    ) {
        if self.states.contains_key(&from) {
            return;
        }
        self.states.insert(from, reported);
        // Fetched blocks provide proof that a single reported state cannot, so one Byzantine member that reports an old
        // state cannot lower the goal.
        if reported.sequence >= state.sequence() && self.goal.is_none() {
            self.stale_syncs = sync.finished() + u64::from(sync.is_fetching());
        }
    }

    /// Collects states and updates the goal. Returns whether the member may vote again.
    pub(super) fn tick(
        &mut self,
        state: Snapshot,
        members: &Membership,
        views: &ViewChanger,
        sync: &mut Synchronizer,
        ctx: &mut Step<'_>,
    ) -> bool {
        let is_synced = sync.finished() > self.stale_syncs;
        if !is_synced {
            sync.schedule();
        }
        match self.attested_position(members) {
            Some(attested) if is_synced || self.goal.is_some() => {
                self.update_goal(state, attested, members, views, ctx);
            }
            Some(_) => {}
            None => sync.request_states(members, ctx),
        }
        self.goal.as_ref().is_some_and(|goal| goal.is_passed(state))
    }

    /// Returns the position of the other members, once enough have responded. At least one of the highest f+1 states is
    /// from a correct member, so Byzantine members cannot silence this member permanently.
    fn attested_position(&self, members: &Membership) -> Option<Position> {
        let states: Vec<_> = members.others().filter_map(|id| self.states.get(&id)).collect();
        if states.len() + 1 < members.config().quorum() {
            return None;
        }
        let attested = |field: fn(&Position) -> u64| {
            let mut values: Vec<_> = states.iter().map(|state| field(state)).collect();
            values.sort_unstable();
            values.into_iter().nth_back(members.config().faulty_max())
        };
        Some(Position {
            view: attested(|state| state.view)?,
            // A state may name the last decided sequence (`docs/spec/bft.md` §3.7).
            sequence: attested(|state| state.sequence)?.saturating_add(1),
        })
    }

    fn update_goal(
        &mut self,
        state: Snapshot,
        attested: Position,
        members: &Membership,
        views: &ViewChanger,
        ctx: &mut Step<'_>,
    ) {
        let before = self.goal.as_ref().map(|goal| goal.position.sequence);
        let goal = self.goal.get_or_insert(Goal {
            position: state.position(),
            starting_view: 0,
            since: ctx.now,
        });
        goal.position.view = goal.position.view.max(attested.view);
        goal.position.sequence = goal.position.sequence.max(attested.sequence);
        // A state reported by a single member may be the only correct state. A false state only makes this member wait
        // until the sequence is decided.
        let reported = self.states.values().map(|state| state.view);
        goal.starting_view = reported.fold(goal.starting_view, u64::max);
        // State responses do not reveal a view change in progress, but view-change requests are resent within this
        // interval.
        if ctx.now <= goal.since + ticks(members.config().resend_interval) {
            let requests = views.recent_requests(members.config(), ctx.now);
            let requested = requests.max().unwrap_or(0);
            goal.starting_view = goal.starting_view.max(requested).max(state.running);
        }
        let until = goal.position.sequence;
        if before != Some(until) {
            ctx.notice(Notice::Silent { until });
        }
    }
}

impl Goal {
    fn is_passed(&self, state: Snapshot) -> bool {
        let is_decided = state.sequence() > self.position.sequence && state.running >= self.position.view;
        let is_later_view = state.running > self.position.view.max(self.starting_view);
        // If this member is the leader, it may have proposed more than the others have seen. This also applies to a
        // later view: a non-voting member never starts a view, so it may have started that view before losing its log.
        state.is_in_view() && !state.is_leader() && (is_decided || is_later_view)
    }
}
