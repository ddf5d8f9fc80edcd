//! Metrics reported by chains.
//!
//! A chain's driver reports metrics once per block, call or write, never per envelope. The *state* of a chain is in
//! [`ChainStatus`](crate::ChainStatus), [`ChainLoad`] and [`BftState`].

use std::time::Duration;

use protos::BlockNumber;

/// Receives the measurements of a chain. Methods must return quickly, and do nothing by default.
pub trait ChainMeter: Send + Sync {
    /// Counts the local submissions that a Raft chain has accepted.
    fn proposed(&self, _normal: u64, _config: u64) {}

    /// Records the time from a block's first normal envelope reaching the cutter until the block is cut.
    fn block_filled(&self, _within: Duration) {}

    /// Records the time from the submission of a block's oldest local envelope until the block is cut.
    fn block_cut(&self, _waited: Duration) {}

    /// Records the time from passing a block to this node's log until it is committed.
    fn block_committed(&self, _after: Duration) {}

    /// Records the time from submission to durability for a number of envelopes from one call.
    fn finished(&self, _after: Duration, _count: u64) {}

    /// Records the latency of a durable write to the consenter's log.
    fn log_written(&self, _within: Duration) {}

    /// Counts saved envelopes that have left this node without a block.
    fn lost(&self, _count: u64) {}

    /// Records a change or loss of leader.
    fn leader_changed(&self) {}

    /// Records the block number of the newest checkpoint in the consenter's log.
    fn checkpoint(&self, _block: BlockNumber) {}

    /// Records the duration of a BFT protocol step.
    fn bft_step(&self, _step: BftStep, _within: Duration) {}
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BftStep {
    /// The time from passing a proposal to the log until a quorum has committed to the proposal.
    Decide,
    Write,
    /// Fetching blocks from other members.
    Sync,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct NoMeter;

impl ChainMeter for NoMeter {}

/// Queue sizes of a chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChainLoad {
    /// Bytes waiting in the mailbox, including per-envelope overhead.
    pub mailbox_bytes: u64,
    /// Local envelopes not yet seen in a block.
    pub pending: u64,
    pub pending_bytes: u64,
    /// Blocks known to be committed but not yet durable on this node.
    pub behind: u64,
}

/// The state of a member of a BFT channel (`docs/spec/bft.md` §3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BftState {
    /// The current or most recent active view.
    pub view: u64,
    /// Id of that view's leader.
    pub leader: u64,
    /// The next sequence to decide.
    pub sequence: u64,
    /// Blocks decided in this view.
    pub decisions: u64,
    pub phase: BftPhase,
    /// The view to which this member has committed.
    pub committed_view: u64,
    /// The view that this member is requesting. Equals `committed_view` if the member has no reason to request a
    /// change.
    pub asked_view: u64,
    /// Number of requests in the last accepted proposal.
    pub proposed: u64,
    /// Number of pooled requests from all members.
    pub waiting: u64,
    pub counts: BftCounts,
}

/// A member's progress with the next sequence. Metrics report the number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BftPhase {
    #[default]
    AwaitingProposal = 0,
    /// The member is voting for a proposal.
    Proposed = 1,
    /// A quorum has voted for the proposal.
    Prepared = 2,
    AwaitingView = 3,
}

/// Counters since the start of the chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BftCounts {
    /// Requests added to the pool.
    pub requests: u64,
    /// Requests refused because of their size.
    pub too_large: u64,
    /// Requests forwarded to a leader, including retries.
    pub forwarded: u64,
    /// Requests that a leader has not ordered in time.
    pub overdue: u64,
    /// Requests dropped after the auto-remove timeout.
    pub expired: u64,
    /// Number of config updates that changed the members or options.
    pub reconfigured: u64,
    /// Number of blocks decided with this member's votes. The next two fields count their envelopes and bytes.
    pub blocks: u64,
    pub transactions: u64,
    pub block_bytes: u64,
}
