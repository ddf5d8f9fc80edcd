//! Graceful shutdown and failure of a core (ADR 023).

use std::time::Duration;

use super::Action;
use super::step::{Snapshot, Step, ticks};
use crate::chain::Ended;

#[derive(Clone, Debug)]
pub(super) struct Shutdown {
    state: RunState,
    timeout: Duration,
    /// Tick at which a graceful shutdown ends.
    deadline: Option<u64>,
    /// Tick at which a leader stops, although a member has not confirmed or no successor has started.
    handover_deadline: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RunState {
    Running,
    /// Ordering the requests of this node's clients before stopping.
    Draining,
    /// A drained leader resigns, and stops once the next view has started.
    HandingOver,
    Ended(Ended),
    Failed,
}

impl Shutdown {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            state: RunState::Running,
            timeout,
            deadline: None,
            handover_deadline: None,
        }
    }

    pub(super) fn state(&self) -> &RunState {
        &self.state
    }

    pub(super) fn is_active(&self) -> bool {
        !matches!(self.state, RunState::Ended(_) | RunState::Failed)
    }

    pub(super) fn has_deadline(&self) -> bool {
        self.deadline.is_some()
    }

    /// A single-member channel has no shutdown deadline, because no other member could order the pending requests.
    pub(super) fn begin(&mut self, members: usize, now: u64) {
        if members > 1 {
            self.deadline = Some(now + ticks(self.timeout));
        }
    }

    pub(super) fn drain(&mut self) {
        self.state = RunState::Draining;
    }

    pub(super) fn check_deadline(&mut self, ctx: &mut Step<'_>) {
        let deadlines = [self.deadline, self.handover_deadline];
        if deadlines.into_iter().flatten().any(|at| ctx.now >= at) {
            self.end(Ended::Halted, ctx);
        }
    }

    /// Advances the shutdown of an idle member. Returns true if the member must resign. A leader resigns so that the others
    /// need not wait for the heartbeat timeout.
    pub(super) fn advance(&mut self, state: Snapshot, ctx: &mut Step<'_>) -> bool {
        match self.state {
            RunState::Draining if state.leads() && !state.is_silent && self.has_deadline() => {
                self.state = RunState::HandingOver;
                self.restart_handover_timeout(ctx);
                return true;
            }
            RunState::Draining => self.end(Ended::Halted, ctx),
            RunState::HandingOver if state.is_in_view() && !state.leads() => self.end(Ended::Halted, ctx),
            _ => {}
        }
        false
    }

    pub(super) fn restart_handover_timeout(&mut self, ctx: &Step<'_>) {
        if self.state == RunState::HandingOver {
            self.handover_deadline = Some(ctx.now + ctx.limits.handover_ticks);
        }
    }

    pub(super) fn end(&mut self, ended: Ended, ctx: &mut Step<'_>) {
        self.state = RunState::Ended(ended.clone());
        ctx.push(Action::End(ended));
    }

    pub(super) fn fail(&mut self, report: Action, ctx: &mut Step<'_>) {
        self.state = RunState::Failed;
        ctx.push(report);
    }
}
