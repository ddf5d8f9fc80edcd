//! Decides when a member has caught up far enough to admit the requests that earlier runs have saved (ADR 023).
//!
//! A Fabric leader ignores stated heights, and would order a request again that is in a block that this member lacks.

use super::sync::Synchronizer;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restore {
    /// The member has not been level with a quorum yet. A sync may have reached nobody.
    AwaitingQuorum,
    /// The member waits until this many syncs have finished, because a reported sequence can be one block too low.
    AwaitingSync(u64),
    /// There are no restored requests, or they may be admitted.
    Done,
}

impl Restore {
    /// Returns whether the restore has just become possible.
    pub(super) fn advance(&mut self, has_caught_up: bool, sync: &mut Synchronizer) -> bool {
        if *self == Self::AwaitingQuorum && has_caught_up {
            *self = Self::AwaitingSync(sync.finished() + 1 + u64::from(sync.is_fetching()));
        }
        let Self::AwaitingSync(count) = *self else {
            return false;
        };
        if sync.finished() < count {
            sync.schedule();
            return false;
        }
        *self = Self::Done;
        true
    }
}
