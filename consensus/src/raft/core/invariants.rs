//! Raft invariants that are cheap enough to check at runtime. Simulation checks more.
//!
//! A violation indicates a bug, or a log restored from a backup. The chain stops before any dependent write or message
//! is issued.

use protos::ConsenterId;

use crate::wal::HardState;

/// State at the last check.
#[derive(Debug, Default)]
pub(super) struct Invariants {
    hard_state: HardState,
    /// Leader of that term, if known.
    leader: Option<ConsenterId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ObservedState {
    pub(super) hard_state: HardState,
    pub(super) leader: Option<ConsenterId>,
    /// Index of the last entry.
    pub(super) last: u64,
    /// Index of the last applied entry.
    pub(super) applied: u64,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Violation {
    #[error("the term decreased from {0} to {1}")]
    TermDecreased(u64, u64),
    #[error("voted for both {first} and {second} in term {term}")]
    TwoVotes { first: u64, second: u64, term: u64 },
    #[error("both {first} and {second} are leaders in term {term}")]
    TwoLeaders {
        first: ConsenterId,
        second: ConsenterId,
        term: u64,
    },
    #[error("the commit index decreased from {0} to {1}")]
    CommitDecreased(u64, u64),
    #[error("indexes are out of order: applied {}, commit {}, last {}", .0.applied, .0.hard_state.commit, .0.last)]
    IndexOrder(ObservedState),
}

impl Invariants {
    /// Checks the invariants against the state observed at the last check.
    pub(super) fn check(&mut self, now: ObservedState) -> Result<(), Violation> {
        let (before, state) = (self.hard_state, now.hard_state);
        let term = state.term;
        if term < before.term {
            return Err(Violation::TermDecreased(before.term, term));
        }
        if term > before.term {
            self.leader = None;
        } else if before.vote != 0 && state.vote != before.vote {
            let (first, second) = (before.vote, state.vote);
            return Err(Violation::TwoVotes { first, second, term });
        }
        if let (Some(first), Some(second)) = (self.leader, now.leader)
            && first != second
        {
            return Err(Violation::TwoLeaders { first, second, term });
        }
        self.leader = self.leader.or(now.leader);
        if state.commit < before.commit {
            return Err(Violation::CommitDecreased(before.commit, state.commit));
        }
        if state.commit > now.last || now.applied > state.commit {
            return Err(Violation::IndexOrder(now));
        }
        self.hard_state = state;
        Ok(())
    }
}
