//! The limits of a BFT core that no setting changes. Nodes use the defaults; the simulation draws smaller values.

/// Every value must be at least 1.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Limits {
    /// Unfinished log writes at which a member stops voting. Each holds at most one proposal. A member whose log hangs
    /// still advances by fetching blocks, and would otherwise queue every later proposal.
    pub open_writes: u64,
    /// Running validations, including cancelled ones, which run to completion.
    pub validations: usize,
    /// Buffered messages per type and sender. At least 2: the next one, and the newest.
    pub kept_messages: usize,
    /// Each member's byte quota for pending requests. Two batches are always allowed.
    pub share_bytes: usize,
    /// Positions per tick for which votes are resent to one member.
    pub assists: usize,
    /// For this long after the start, states are requested on every tick, because connections are still being opened.
    pub startup_ticks: u64,
    /// How long a follower may be one sequence behind its leader.
    pub behind_ticks: u64,
    /// Time without progress before a sync, if f+1 members have sent Commits for a later position.
    pub stall_ticks: u64,
    /// Time without progress before a sync, if f+1 members have sent Commits for the next sequence.
    pub undecided_ticks: u64,
    /// How long a handover waits for confirmations, and a stopping leader then for its successor. If all members stop
    /// together, there is no successor.
    pub handover_ticks: u64,
    /// Minimum time between two state requests.
    pub state_request_ticks: u64,
    /// Longest pause between two syncs that fetch nothing.
    pub backoff_ticks: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            open_writes: 8,
            validations: 2,
            kept_messages: 16,
            share_bytes: 16 << 20,
            assists: 8,
            startup_ticks: 12,
            behind_ticks: 40,
            stall_ticks: 2,
            undecided_ticks: 20,
            handover_ticks: 3,
            state_request_ticks: 4,
            backoff_ticks: 40,
        }
    }
}
