//! Rejoining a channel that was removed from this node and joined again with the same genesis block.
//!
//! The log was kept, without applied entries, and the ledger is new. The behaviour depends on the other members:
//!
//! | the others | this member |
//! |---|---|
//! | continued: one of them has this member's block 1 | continues its log, and fetches the blocks up to its checkpoint |
//! | all removed the channel too: none has a block, and a majority has joined again | creates the log of a new channel, in a term above all it has voted in |
//! | created another chain from the same genesis block | drops the log, keeps term and vote, and starts as a new member |
//! | do not all respond | waits, since either choice could be wrong |
//!
//! The member sends no messages until it knows which case applies (ADR 019).

use crate::wal::HardState;

/// Whether log and ledger belong to the same chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogMatch {
    SameChain,
    OtherChain,
    /// The log and the ledger have the same genesis block, and the ledger has no other block.
    Unknown,
}

/// Compares the log with the ledger.
pub(super) fn match_log(start: &super::Start) -> LogMatch {
    let (Some(retired), Some(origin)) = (&start.log.retired, &start.origin) else {
        return LogMatch::SameChain;
    };
    if retired.genesis != origin.genesis {
        return LogMatch::OtherChain;
    }
    match (retired.first, origin.first) {
        (Some(was), Some(is)) if was != is => LogMatch::OtherChain,
        (Some(_), None) => LogMatch::Unknown,
        // The old ledger had no blocks that could now be missing.
        (None, _) | (Some(_), Some(_)) => LogMatch::SameChain,
    }
}

/// Returns the stored term and vote if they belong to this id and to a channel with this genesis block.
pub(super) fn kept_hard_state(start: &super::Start) -> HardState {
    let (log, origin) = (&start.log, start.origin.as_ref());
    let is_own = log.identity.as_ref().is_some_and(|own| own.id == start.id);
    let same = |origin: &super::Origin| {
        log.retired
            .as_ref()
            .is_some_and(|was| was.genesis == origin.genesis)
    };
    if is_own && origin.is_some_and(same) {
        return HardState {
            commit: 0,
            ..log.hard_state
        };
    }
    HardState::default()
}
