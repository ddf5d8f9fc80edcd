//! Inputs to the core: events and the initial state.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use configtx::consensus_metadata::RaftOptions;
use protos::block::Hash;
use protos::wire::common::Block;
use protos::wire::etcdraft::{BlockMetadata, Consenter};
use protos::{BlockNumber, ChannelId, ConfigSeq, ConsenterId, Height};

use super::block_queue::BuiltBlock;
use crate::chain::Submission;
use crate::history::OlderBlocks;
use crate::member::Member;
use crate::raft::Limits;
use crate::raft::error::StateError;
use crate::support::{BatchConfig, WriteError};
use crate::ticket::{TicketId, TimerToken};
use crate::transport::{ClusterMessage, ForwardKey};
use crate::wal::{LogState, SavedEnvelope};

#[derive(Debug)]
pub enum Event {
    /// One tick interval has passed.
    Tick,
    /// An envelope submitted on this node. Allowed only while `RaftCore::accepts` returns true.
    Submitted {
        /// Ticket ids start at 1 and are strictly increasing.
        ticket: TicketId,
        submission: Submission,
    },
    /// A message from another consenter. Only the sender has been verified.
    Received {
        /// The sender, identified by its TLS certificate.
        from: ConsenterId,
        message: ClusterMessage,
    },
    /// A submit stream to a peer was opened or reopened. Messages on the previous one may be lost.
    SubmitStreamOpened {
        to: ConsenterId,
        /// The peer deduplicates forwarded envelopes by [`ForwardMark`](crate::transport::ForwardMark). Other
        /// implementations do not.
        supports_marks: bool,
    },
    /// Forwarded envelopes that were not sent, because there is no stream or its queue is full.
    Unsent {
        to: ConsenterId,
        keys: BTreeSet<ForwardKey>,
    },
    /// Messages to a peer were dropped or its stream broke.
    Unreachable { to: ConsenterId },
    /// The transport's current list of [lost peers](crate::transport::Transport::lost_peers), which may be wrong.
    PeersLost(Vec<ConsenterId>),
    /// This node cannot write blocks, or soon will not: transfer leadership if possible.
    TransferLeadership,
    /// The result of [`Action::Build`](super::Action::Build).
    Built(BuiltBlock),
    /// The result of [`Action::ReadHistory`](super::Action::ReadHistory).
    HistoryRead(OlderBlocks),
    /// The timer started by [`Action::ArmBatchTimer`](super::Action::ArmBatchTimer) has expired.
    BatchTimerFired { token: TimerToken },
    /// All [`Action::Persist`](super::Action::Persist) writes up to `number` are durable.
    Persisted { number: u64 },
    /// A block of normal envelopes is durable. Reported in order, once per block.
    Written {
        /// The oldest block not reported yet.
        number: BlockNumber,
    },
    /// A config block is durable and its config is applied.
    ConfigApplied {
        /// The oldest block not reported yet.
        number: BlockNumber,
        /// The new config.
        config: ActiveConfig,
    },
    /// A block fetched by [`Action::CatchUp`](super::Action::CatchUp). Reported in order before `CaughtUp`, from
    /// [`RaftCore::unseen_from`](super::RaftCore::unseen_from) on.
    Pulled { block: Block },
    /// A config block that changes the consensus type is durable. Ordering stops, and the core shuts down after the
    /// other members have had time to receive the block.
    TypeChanged {
        /// The oldest block not reported yet.
        number: BlockNumber,
        kind: String,
    },
    /// The ledger has the blocks that [`Action::CatchUp`](super::Action::CatchUp) requested, or the fetch has stalled.
    CaughtUp {
        tip: Tip,
        /// The new config.
        config: ActiveConfig,
    },
    /// Like `CaughtUp`, but the channel has changed to another consensus type.
    CaughtUpToOtherType,
    /// No consenter has more than the genesis block: a result of [`Action::CheckIfNew`](super::Action::CheckIfNew) or
    /// [`Action::CheckIfRemoved`](super::Action::CheckIfRemoved).
    ChannelIsNew,
    /// Another orderer has block 1: a result of [`Action::CheckIfNew`](super::Action::CheckIfNew) or
    /// [`Action::CheckIfRemoved`](super::Action::CheckIfRemoved).
    ChannelHasBlocks {
        /// Whether that block equals block 1 of this node's former ledger.
        is_known: bool,
    },
    /// Result of [`Action::FetchNewestConfig`](super::Action::FetchNewestConfig).
    NewestConfig {
        number: BlockNumber,
        /// Whether this node's certificate is among the config's consenters, or an error if the config cannot be read.
        /// Always true if the config has a different consensus type.
        lists_this_node: Result<bool, StateError>,
    },
    /// The greatest height that [`Action::FetchHeight`](super::Action::FetchHeight) has found.
    HeightFetched(Height),
    /// A block could not be written, or the channel has forked. No further events follow.
    WriteFailed(WriteError),
    /// Start of a graceful shutdown. Envelopes accepted earlier may still be submitted.
    Halt,
    /// No more submissions follow: order pending envelopes, transfer leadership, and stop.
    AllSubmitted,
}

/// The parts of the current config that a chain uses.
#[derive(Clone, Debug, PartialEq)]
pub struct ActiveConfig {
    pub sequence: ConfigSeq,
    pub batch: BatchConfig,
    /// The consenters, in config order.
    pub consenters: Vec<Consenter>,
    /// Whether this node's certificate is among the consenters.
    pub lists_this_node: bool,
    /// Timing and limits (`docs/spec/behaviour.md` §5.3).
    pub options: RaftOptions,
}

/// The ledger's newest block, with the fields that a chain needs.
#[derive(Clone, Debug, PartialEq)]
pub struct Tip {
    pub number: BlockNumber,
    /// Hash of the block's header.
    pub hash: Hash,
    /// The consenter ids, next id and Raft index from the newest block that has consenter metadata. For a genesis
    /// block, the ids are 1 to n, the next id is n + 1, and the index is 0.
    pub metadata: BlockMetadata,
    /// The block as stored in a log entry, without metadata. A log that starts after this block has it as its checkpoint.
    pub entry: Bytes,
}

impl Tip {
    pub fn height(&self) -> Height {
        Height::of_tip(self.number)
    }
}

/// Identifies a chain by its first two blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Hash of the genesis block's header.
    pub genesis: Hash,
    /// Hash of block 1's header, if that block exists.
    pub first: Option<Hash>,
}

/// Initial state of a core.
#[derive(Clone, Debug)]
pub struct Start {
    /// The channel name determines the first leader.
    pub channel: ChannelId,
    pub id: ConsenterId,
    /// The tick interval on this node.
    pub tick: Duration,
    /// Time without a leader after which this member checks whether it was removed.
    pub eviction_suspicion: Duration,
    /// Time limit for a graceful shutdown.
    pub halt_time: Duration,
    /// Maximum size of the entries retained before a checkpoint, so that slightly slow followers need no snapshot.
    pub retained_log_bytes: usize,
    pub limits: Limits,
    /// The member that the newest block has removed, if raft may still count it.
    pub removed: Option<Member>,
    /// Seed for the randomized election timeouts.
    pub seed: u64,
    /// A value that is unique to each core created on this node.
    pub incarnation: u64,
    pub tip: Tip,
    pub config: ActiveConfig,
    pub log: LogState,
    /// The saved envelopes in `log` that are in no block of the ledger.
    pub restored: Vec<SavedEnvelope>,
    /// Set if the log belongs to a channel that was removed from this node.
    pub origin: Option<Origin>,
}
