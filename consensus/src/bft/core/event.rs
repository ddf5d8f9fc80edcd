//! Inputs to the core: events and the initial state.

use std::time::Duration;

use bytes::Bytes;
use protos::block::Hash;
use protos::wire::common::Block;
use protos::{BlockNumber, ConsenterId};

use super::batcher::Draft;
use super::history::RequestHistory;
use crate::bft::options::BftConfig;
use crate::bft::proposal::{Decision, ProposalSummary};
use crate::bft::records::Record;
use crate::bft::request::Request;
use crate::support::WriteError;
use crate::ticket::{TicketId, TimerToken};

#[derive(Debug)]
pub enum Event {
    /// One [`TICK`](super::TICK) has passed.
    Tick,
    /// The transport's current list of [lost peers](crate::transport::Transport::lost_peers), which may be wrong.
    PeersLost(Vec<ConsenterId>),
    /// The sum of [`BftCore::link_backlog`](super::BftCore::link_backlog) over this node's other channels, which share the
    /// links. It applies to the next tick.
    OtherBacklog { bytes: usize },
    /// The timer started by [`Action::ArmBatchTimer`](super::Action::ArmBatchTimer) has expired.
    BatchTimerFired { token: TimerToken },
    /// A request from a client of this node. Only allowed while `BftCore::accepts` returns true.
    Submitted {
        /// Ticket ids start at 1 and are strictly increasing.
        ticket: TicketId,
        request: Request,
    },
    /// A request forwarded by another member and already validated by this node.
    Forwarded { from: ConsenterId, request: Request },
    /// A serialized `smartbftprotos.Message` from another member. Only the sender has been authenticated.
    Received { from: ConsenterId, payload: Bytes },
    /// All [`Action::Persist`](super::Action::Persist) writes up to `number` are durable.
    Persisted { number: u64 },
    /// The result of [`Action::Build`](super::Action::Build).
    Built(Box<Draft>),
    /// The result of [`Action::Validate`](super::Action::Validate). An error explains why the proposal is invalid.
    Validated {
        token: u64,
        result: Result<ProposalSummary, String>,
    },
    /// The block passed to [`Action::WriteBlock`](super::Action::WriteBlock) is durable.
    Written { number: BlockNumber },
    /// The config block passed to [`Action::WriteBlock`](super::Action::WriteBlock) is durable, and its config is
    /// active.
    ConfigApplied { number: BlockNumber, config: BftConfig },
    /// A config block that changes the consensus type is durable. The core stops.
    TypeChanged { number: BlockNumber, kind: String },
    /// A block could not be written, or the channel has forked. Only `TransferLeadership` may follow.
    WriteFailed(WriteError),
    /// This node cannot write blocks, or soon will not: a leader requests the next view.
    TransferLeadership,
    /// A block fetched by [`Action::CatchUp`](super::Action::CatchUp). Reported in order, before `CaughtUp`.
    Pulled { block: Block },
    /// The ledger has all blocks that [`Action::CatchUp`](super::Action::CatchUp) found.
    CaughtUp {
        tip: Tip,
        /// The active config after `tip`.
        config: BftConfig,
    },
    /// Like `CaughtUp`, but the channel has changed to another consensus type.
    CaughtUpToOtherType,
    /// Start of a graceful shutdown. Requests accepted earlier may still be submitted.
    Halt,
    /// No more submissions follow: order the pending requests, then stop.
    AllSubmitted,
}

/// The core's summary of the last block in the ledger.
#[derive(Clone, Debug, PartialEq)]
pub struct Tip {
    pub number: BlockNumber,
    /// Hash of the block header.
    pub hash: Hash,
    /// The decision, reconstructed from the block.
    pub decision: Decision,
}

/// Initial state of a core.
#[derive(Clone, Debug)]
pub struct Start {
    pub config: BftConfig,
    pub tip: Tip,
    /// The records in the log, oldest first.
    pub records: Vec<Record>,
    /// Index of the next log entry.
    pub next_record: u64,
    /// The log is missing, was copied, or dates from an earlier membership in the channel, so this member may have cast
    /// votes that it has no record of. The member sends no votes until the other members have decided the next sequence
    /// or view.
    pub may_have_forgotten: bool,
    /// The requests in the newest blocks, up to `tip`.
    pub history: RequestHistory,
    /// Requests that were accepted in the previous run and are not yet in a block.
    pub waiting: Vec<Request>,
    /// Time limit for a graceful shutdown.
    pub halt_time: Duration,
    /// This node's own limit on the batch interval. It applies only to this member's proposals.
    pub batch_interval_max: Option<Duration>,
    /// Seed for the nonces in block signatures, chosen at random for each core.
    pub seed: u64,
}
