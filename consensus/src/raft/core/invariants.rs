//! Raft invariants that are cheap enough to check at runtime. Simulation checks more.
//!
//! A violation means a bug, or a log restored from a backup. The chain ends before anything that depends on it is
//! written or sent.

use protos::ConsenterId;

use super::{Action, RaftCore, StepContext};
use crate::wal::HardState;

/// State at the last check.
#[derive(Debug, Default)]
pub(super) struct Invariants {
    hard_state: HardState,
    /// Leader of that term, if known.
    leader: Option<ConsenterId>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ObservedState {
    pub(super) hard_state: HardState,
    pub(super) leader: Option<ConsenterId>,
    /// Index of the last entry.
    pub(super) last: u64,
    /// Index of the last applied entry.
    pub(super) applied: u64,
}

impl Invariants {
    /// Compares with the last check.
    pub(super) fn check(&mut self, now: ObservedState) -> Result<(), String> {
        let (before, state) = (self.hard_state, now.hard_state);
        let term = state.term;
        if term < before.term {
            return Err(format!("the term goes back from {} to {term}", before.term));
        }
        if term > before.term {
            self.leader = None;
        } else if before.vote != 0 && state.vote != before.vote {
            let (first, second) = (before.vote, state.vote);
            return Err(format!("votes for {first} and for {second} in term {term}"));
        }
        if let (Some(first), Some(second)) = (self.leader, now.leader)
            && first != second
        {
            return Err(format!("{first} and {second} lead in term {term}"));
        }
        self.leader = self.leader.or(now.leader);
        if state.commit < before.commit {
            let (was, is) = (before.commit, state.commit);
            return Err(format!("entry {was} was committed, now only {is} is"));
        }
        if state.commit > now.last || now.applied > state.commit {
            let ObservedState { last, applied, .. } = now;
            return Err(format!(
                "entry {applied} is applied, {} committed, and {last} the last one",
                state.commit
            ));
        }
        self.hard_state = state;
        Ok(())
    }
}

impl RaftCore {
    /// Ends the chain if an invariant is violated.
    pub(super) fn check_invariants(&mut self, ctx: &mut StepContext<'_>) {
        let observed = ObservedState {
            hard_state: self.node.hard_state(),
            leader: self.node.leader(),
            last: self.node.last_index(),
            applied: self.apply.index(),
        };
        if let Err(reason) = self.invariants.check(observed) {
            self.fail_all(&reason, ctx);
            ctx.push(Action::Broken { reason });
        }
    }
}
