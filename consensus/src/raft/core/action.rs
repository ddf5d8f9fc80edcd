//! Output of the core: actions for the driver.

use std::time::Duration;

use bytes::Bytes;
use protos::block::Hash;
use protos::wire::common::Block;
use protos::{BlockNumber, ConsenterId};

use super::block_queue::BlockJob;
use crate::chain::Ended;
use crate::consenter::ConsenterMetadata;
use crate::history::HistoryRead;
use crate::member::Member;
use crate::support::WriteError;
use crate::ticket::{Outcome, Placement, TicketId, TimerToken};
use crate::transport::{ClusterMessage, MessageKind, Peer, VectoredMessage};
use crate::wal::LogWrite;

/// The driver starts actions in order, before it passes the next event. Long-running actions report completion with an
/// event. No action waits for another, so heartbeats continue while the disk is busy.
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
    /// Send a Raft message. The writes that it depends on are already durable.
    Send {
        to: ConsenterId,
        kind: MessageKind,
        message: VectoredMessage,
    },
    /// Send an envelope to the leader or to a holder, as [`MessageKind::Submit`].
    Forward {
        to: ConsenterId,
        message: ClusterMessage,
    },
    /// Open the streams to all peers, so that the next leader's first messages do not wait for handshakes.
    OpenStreams,
    /// Run the job and report the event that it returns.
    Build(BlockJob),
    /// Replace the list of peers. This is a member's first action, and is repeated whenever the peers change.
    SetPeers(Vec<Peer>),
    /// Write this committed block; report [`Event::Written`](super::Event::Written) or
    /// [`Event::WriteFailed`](super::Event::WriteFailed).
    WriteBlock {
        number: BlockNumber,
        /// The block, without metadata.
        block: Block,
        /// The serialized `etcdraft.BlockMetadata`.
        metadata: ConsenterMetadata,
    },
    /// Write this committed config block; report [`Event::ConfigApplied`](super::Event::ConfigApplied) or
    /// [`Event::WriteFailed`](super::Event::WriteFailed). No other block write is requested until then.
    WriteConfigBlock {
        number: BlockNumber,
        /// The block, without metadata.
        block: Block,
        /// `etcdraft.BlockMetadata` that reflects the new config.
        metadata: ConsenterMetadata,
    },
    /// Fetch the missing blocks up to `through` from other orderers; report
    /// [`Event::CaughtUp`](super::Event::CaughtUp). No block is written meanwhile.
    CatchUp {
        /// The last block to fetch.
        through: BlockNumber,
    },
    /// Query the heights of the other consenters. Report [`Event::ChannelIsNew`](super::Event::ChannelIsNew) once a
    /// majority, including this node, has height 1 and none is higher. Report
    /// [`Event::ChannelHasBlocks`](super::Event::ChannelHasBlocks) with `is_known` false as soon as one is higher. The
    /// query may continue even if later events make its result obsolete.
    CheckIfNew,
    /// Check whether the other consenters still have the channel. If any has a block 1, report
    /// [`Event::ChannelHasBlocks`](super::Event::ChannelHasBlocks), with `is_known` set if one such block has the hash
    /// `first`. If all other consenters in the current config and in `members` respond without one, and a majority
    /// has the genesis block, report [`Event::ChannelIsNew`](super::Event::ChannelIsNew).
    CheckIfRemoved {
        /// Header hash of block 1 in this node's former ledger.
        first: Hash,
        /// Consensus metadata of the last config that this node applied.
        members: Bytes,
    },
    /// Fetch the newest config block from other orderers; report [`Event::NewestConfig`](super::Event::NewestConfig) if
    /// any responds.
    FetchNewestConfig,
    /// Query the heights of these members; report [`Event::HeightFetched`](super::Event::HeightFetched) if any responds.
    FetchHeight(Vec<Member>),
    /// Compare the ledger with that of a consenter whose messages contradict committed entries. Report
    /// [`Event::WriteFailed`](super::Event::WriteFailed) only if both have different signed blocks with the same
    /// number.
    FindFork {
        with: Member,
    },
    /// Report [`Event::BatchTimerFired`](super::Event::BatchTimerFired) when `after` has passed. Replaces a running timer.
    ArmBatchTimer {
        token: TimerToken,
        after: Duration,
    },
    DisarmBatchTimer,
    Resolve {
        /// The affected tickets, in ascending order.
        tickets: Vec<TicketId>,
        outcome: Outcome,
    },
    /// Add a placement to the outcome of an idempotent submission.
    Place(TicketId, Placement),
    /// Read blocks from the ledger, and report the result as `Event::HistoryRead`.
    ReadHistory(HistoryRead),
    /// Log an event for operators and tools.
    Notice(Notice),
    /// A block could not be written. The chain has failed.
    Errored(WriteError),
    /// An invariant was violated, which indicates a bug. The chain has failed.
    Broken {
        reason: String,
    },
    /// Stop the chain. The driver waits for in-flight writes, then writes
    /// [`RaftCore::last_write`](super::RaftCore::last_write). Any log loss has already been persisted.
    End(Ended),
}

/// Events that are written to the process log (`docs/spec/dropin.md` §2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// `Raft leader changed: A -> B`, where 0 means that there is no leader.
    LeaderChanged {
        from: Option<ConsenterId>,
        to: Option<ConsenterId>,
    },
    /// `Start accepting requests as Raft leader at block [H]`.
    Leading {
        tip: BlockNumber,
    },
    /// This member started without a log and can be elected once it has this entry. The index is 0 if it already has
    /// the entry, and `u64::MAX` until a leader supplies one.
    VotesFrom {
        from: u64,
    },
    /// The channel is not new: other consenters have blocks.
    ChannelHasBlocks,
    /// This member refused to vote, because it has no log and may have forgotten an earlier vote.
    VoteRefused(ConsenterId),
    /// `N stepped down to follower since quorum is not active`.
    QuorumLost,
    /// `No leader is present, cluster size is N`: logged for clusters of one or two members.
    NoLeader {
        members: usize,
    },
    /// `Store ActiveNodes [..]`: a follower received the list from its leader. Logged for each leader's first list, for
    /// a changed list, and after a membership change.
    ActiveNodesReceived(Vec<ConsenterId>),
    /// `Current active nodes in cluster are: [..]`: the leader's list of active members is stable. The leader's own id
    /// is listed first.
    ActiveNodes(Vec<ConsenterId>),
    /// `Received msg to N, my ID is probably wrong due to out of date, cowardly halting`.
    AddressedAs(ConsenterId),
    /// A peer's message was refused, with the reason.
    Refused {
        from: ConsenterId,
        reason: String,
        /// Another refusal was reported shortly before.
        is_repeated: bool,
    },
    /// Submissions that are not valid under the new config were dropped.
    Dropped {
        /// Validation error of the first dropped submission.
        reason: String,
    },
    /// Accepted envelopes that were not seen in a block and are not retried any more.
    GivenUp {
        count: usize,
        reason: String,
    },
    /// This member is transferring leadership, because it is stopping or a pending config changes its membership.
    TransferringLeadership {
        to: ConsenterId,
    },
    /// Raft's voters were changed to match the config.
    MembersChanged {
        voters: Vec<ConsenterId>,
    },
    /// Envelopes left pending by the previous run are being ordered.
    Restored {
        waiting: usize,
    },
    /// `Suspecting our own eviction from the channel for 10.0s`.
    SuspectingEviction {
        /// Time without a leader.
        leaderless: Duration,
    },
    /// `Detected our own eviction from the channel in block [N]`: the other orderers' newest config does not list this
    /// node.
    Evicted {
        /// Number of the config block.
        number: BlockNumber,
    },
    /// `Pulled all blocks up to eviction block.`
    PulledToEviction,
    /// The other orderers' newest config still lists this node.
    StillMember {
        /// Number of the config block.
        number: BlockNumber,
    },
    /// The other orderers' newest config block cannot be read.
    UnusableConfig {
        /// Number of the config block.
        number: BlockNumber,
        reason: String,
    },
    /// The channel has changed to another consensus type, so this chain will stop soon.
    TypeChanged {
        number: BlockNumber,
        kind: String,
    },
    CheckpointCreated {
        block: BlockNumber,
    },
}
