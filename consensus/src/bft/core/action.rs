//! Output of the core: actions for the driver.

use std::time::Duration;

use protos::wire::common::Block;
use protos::wire::smartbftprotos::Proposal;
use protos::{BlockNumber, ConsenterId};

use super::batcher::ProposalJob;
use crate::bft::proposal::ExpectedBlock;
use crate::bft::request::RequestInfo;
use crate::chain::Ended;
use crate::support::WriteError;
use crate::ticket::{Outcome, Placement, TicketId, TimerToken};
use crate::transport::{ClusterMessage, MessageKind, Peer};
use crate::wal::LogWrite;

/// The driver starts actions in order, before it passes the next event. Long-running actions report completion with an
/// event. No action waits for another.
#[derive(Debug, PartialEq)]
#[must_use]
pub enum Action {
    /// Write to the log, in order, and report [`Event::Persisted`](super::Event::Persisted). Several writes may share
    /// one sync and be reported with the last number.
    Persist {
        /// Consecutive write number.
        number: u64,
        write: LogWrite,
    },
    /// Send a message. The log writes that it depends on are already durable.
    Send {
        to: ConsenterId,
        kind: MessageKind,
        message: ClusterMessage,
    },
    /// Replace the list of peers. This is a member's first action, and is repeated whenever the peers change.
    SetPeers(Vec<Peer>),
    /// Run the job and report the event that it returns. Only one job runs at a time.
    Build(ProposalJob),
    /// Validate a proposal with [`proposal::check`](crate::bft::proposal::check), then its entries, and report
    /// [`Event::Validated`](super::Event::Validated). At most two validations are in flight.
    Validate {
        token: u64,
        proposal: Proposal,
        expected: ExpectedBlock,
    },
    /// Append this decided block, then report [`Event::Written`](super::Event::Written),
    /// [`Event::ConfigApplied`](super::Event::ConfigApplied), [`Event::TypeChanged`](super::Event::TypeChanged) or
    /// [`Event::WriteFailed`](super::Event::WriteFailed). Only one block write is in flight at a time.
    WriteBlock {
        /// Consecutive block number.
        number: BlockNumber,
        /// The block, including its signatures.
        block: Block,
        is_config: bool,
    },
    /// Fetch missing blocks from other members. Report [`Event::Pulled`](super::Event::Pulled) for each block, then
    /// [`Event::CaughtUp`](super::Event::CaughtUp). Only one fetch runs at a time, and no decided block is written
    /// during it.
    CatchUp,
    /// Cancel the fetch that [`CatchUp`](Self::CatchUp) started. Blocks that have already arrived are reported as
    /// usual.
    EndCatchUp,
    /// Report [`Event::BatchTimerFired`](super::Event::BatchTimerFired) once `after` has elapsed. This is the only
    /// active timer.
    ArmBatchTimer { token: TimerToken, after: Duration },
    Resolve {
        /// The affected tickets, in ascending order.
        tickets: Vec<TicketId>,
        outcome: Outcome,
    },
    /// Add a placement to the outcome of an idempotent submission.
    Place(TicketId, Placement),
    /// Log an event for operators and tools.
    Notice(Notice),
    /// A block could not be written. The chain has failed.
    Errored(WriteError),
    /// An invariant was violated, which indicates a bug. The chain has failed.
    Broken { reason: String },
    /// Stop the chain. The driver waits for pending writes.
    End(Ended),
}

/// Events that are written to the process log (`docs/spec/bft.md` §7).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// `Changing to leader role, current view: V, current leader: N` or `Changing to follower role, ...`, then
    /// `Starting view with number V, sequence S, and decisions D`.
    ViewStarted {
        view: u64,
        sequence: u64,
        decisions: u64,
        leader: ConsenterId,
        leads: bool,
    },
    /// `Proposing proposal sequence S in view V`.
    Proposing { view: u64, sequence: u64 },
    /// `Skipping verifying prev commit signatures due to verification sequence advancing from A to B`.
    ConfigAdvanced { from: u64, to: u64 },
    /// `Processed proposal with seq S`: the proposal is logged, and this member votes for it.
    Prepared { sequence: u64 },
    /// `Processed prepares for proposal with seq S`: a quorum is prepared.
    QuorumPrepared { sequence: u64 },
    /// `N processed commits for proposal with seq S`, `Deciding on seq S`, then `Sequence: S-->S+1`.
    Decided { sequence: u64 },
    /// `Delivering proposal, writing block B with T transactions and metadata of total size X with signatures from [..]
    /// to the ledger, node id N`.
    Delivering {
        number: BlockNumber,
        transactions: usize,
        /// Size of the block's metadata.
        metadata_bytes: usize,
        signers: Vec<ConsenterId>,
    },
    /// `N received bad proposal from M: reason`.
    BadProposal { from: ConsenterId, reason: String },
    /// `Removed request R from request pool`, once per request.
    RequestsRemoved(Vec<RequestInfo>),
    /// `Request R timeout expired, forwarding request to leader: N`: the leader did not propose it in time.
    ForwardingLate { request: RequestInfo, to: ConsenterId },
    /// `Request R leader-forwarding timeout expired, complaining about leader: N`.
    RequestTimedOut {
        request: RequestInfo,
        leader: ConsenterId,
    },
    /// `Heartbeat timeout (T) from N expired; ...`, `Heartbeat timeout expired, complaining about leader: N`.
    LeaderSilent { leader: ConsenterId, timeout: Duration },
    /// The leader's connections are gone.
    LeaderLost { leader: ConsenterId },
    /// The leader orders far less than is pending.
    LeaderSlow { leader: ConsenterId, delay: Duration },
    /// `Node N started view change, last view is V`.
    ViewChangeStarted { last_view: u64 },
    /// `Node N got a view change timeout, ...`.
    ViewChangeTimedOut { view: u64 },
    /// `ViewChanged, the new view is V`.
    ViewChanged { view: u64 },
    /// `Node N was informed of a new view V`.
    ViewLearned { view: u64 },
    /// `BFT Sync initiated`.
    SyncStarted,
    /// `Finished synchronizing with cluster, fetched B blocks, starting from block [X], up until and including block [Y]`.
    SyncFinished {
        fetched: u64,
        first: BlockNumber,
        last: BlockNumber,
    },
    /// `Evicted in reconfiguration, shutting down`.
    Evicted { number: BlockNumber },
    /// The channel has changed to another consensus type.
    TypeChanged { number: BlockNumber, kind: String },
    /// A member's message was rejected.
    Refused { from: ConsenterId, reason: String },
    /// A member's message was ignored, because it has an unsupported version of the protocol.
    Incompatible { from: ConsenterId, version: u64 },
    /// Requests that are not valid under the new config were dropped.
    Dropped {
        count: usize,
        /// The validation error for the first dropped request.
        reason: String,
    },
    /// Accepted requests were not ordered in time and are no longer retried.
    GivenUp { count: usize, reason: String },
    /// Requests left pending by the previous run are being ordered.
    Restored { waiting: usize },
    /// This member may have lost the record of its votes. It resumes voting once the other members have decided
    /// sequence `until` or started a later view.
    Silent { until: u64 },
    /// This member has resumed voting.
    VotesAgain,
}
