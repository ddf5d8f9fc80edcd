//! Planted bugs, which verify that the simulation detects violations.

/// A bug in the code around a core. Bugs inside a core are patches in `tests/faults`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Log writes are reported as durable before they are synced.
    PersistedBeforeSync,
    /// Saves are reported as durable, but are not written.
    PendingNotSaved,
    /// Envelopes are acknowledged when the core receives them, before they are saved.
    AcknowledgedFromMemory,
    /// Saved envelopes do not wait for the end of a maintenance.
    MaintenanceRejects,
    /// A removed node keeps its saved envelopes to itself.
    NoHandOver,
    /// Raft: votes are not written to the log.
    VoteNotPersisted,
    /// Raft: a node that is restored from an old copy of its disk keeps voting.
    RestoredDiskVotes,
    /// Raft: a node never learns that the newest config has removed it.
    RemovalNotReported,
    /// Raft: saved envelopes are forwarded to the same leader again as if they were new.
    SavedForwardedAgain,
    /// Raft: all runs of a node share one incarnation, so leaders mistake new envelopes for duplicates.
    ConstantIncarnation,
    /// Raft: the leader asks no follower to hold its envelopes, and a save alone gives SUCCESS, as in 0.8.0.
    NoHolder,
    /// Raft: a node ignores the acknowledgement level that a client requests.
    LevelIgnored,
    /// BFT: accepted proposals are not written to the log.
    ProposalsNotPersisted,
    /// BFT: commits are not written to the log.
    CommitsNotPersisted,
    /// BFT: view changes are not written to the log.
    ViewChangesNotPersisted,
    /// BFT: a node that has lost its log votes immediately.
    LostLogVotes,
    /// BFT: the entries of a proposal are not validated.
    UncheckedEntries,
    /// BFT: only the entries of a proposal are validated.
    UncheckedProposals,
    /// BFT: signatures of members are not verified.
    UncheckedSignatures,
    /// BFT: Byzantine nodes can impersonate other members.
    UncheckedSenders,
    /// A forwarded envelope loses its stated height.
    HeightsNotForwarded,
}
