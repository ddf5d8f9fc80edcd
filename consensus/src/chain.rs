//! The chain of a channel, which orders its envelopes.

use futures::future::BoxFuture;
use protos::envelope::header_type;
use protos::wire::common::HeaderType;
use protos::{ConfigSeq, ConsenterId, Envelope};
use tokio::sync::watch;

use crate::consenter::Members;
use crate::meter::{BftState, ChainLoad};
use crate::support::{Revalidate, RevalidateError};
use crate::ticket::{Ticket, Tickets};
use crate::transport::ClusterMessage;

/// Orders the envelopes of a channel. Made by a [`Consenter`](crate::Consenter).
pub trait Chain: Send + Sync {
    /// Offers envelopes, to be ordered as they stand in the list. Waits while the mailbox is full; dropping the
    /// future before it is ready offers none of them.
    ///
    /// Ready with `Ok` once all of them are in the chain's intake: a graceful stop still orders them. The
    /// [`Tickets`] tell when each is durable; dropping them costs nothing and withdraws nothing.
    fn enqueue_all(&self, submissions: Vec<Submission>) -> BoxFuture<'_, Result<Tickets, EnqueueError>>;

    /// [`enqueue_all`](Self::enqueue_all) of one. Streams should gather what is ready and use that instead: its
    /// costs are per call.
    fn enqueue(&self, submission: Submission) -> BoxFuture<'_, Result<Ticket, EnqueueError>> {
        let tickets = self.enqueue_all(vec![submission]);
        Box::pin(async move { tickets.await.map(Tickets::into_first) })
    }

    /// Why a client's envelope is refused although it is valid, with a text that clients know; none if it may be offered. To be
    /// asked about each envelope as it came, a config update before it is applied: afterwards, one that was applied already
    /// is not valid any more.
    fn refusal(&self, _envelope: &Envelope) -> Option<&'static str> {
        None
    }

    /// True while fresh blocks cannot be promised: before the start, after the end. Strict deliver streams end
    /// on it.
    fn errored(&self) -> watch::Receiver<bool>;

    /// A message of another orderer, already authenticated as `from`. Never waits: a full inbox drops it, which
    /// the sender's protocol repairs.
    fn receive(&self, from: ConsenterId, message: ClusterMessage) -> Result<(), ReceiveError>;

    /// [`receive`](Self::receive) for an envelope without a mark, which its sender has answered for and forgets: waits for
    /// room instead of dropping it.
    ///
    /// # Errors
    /// - [`ReceiveError::NoLeader`]: it is kept for the next leader, but the sender should bring no more.
    /// - Any other: it is lost.
    fn receive_when_room(
        &self,
        from: ConsenterId,
        message: ClusterMessage,
    ) -> BoxFuture<'_, Result<(), ReceiveError>> {
        Box::pin(std::future::ready(self.receive(from, message)))
    }

    /// The size of the largest consensus message under the current config. The node accepts such a message from a member even
    /// if it exceeds `General.MaxRecvMsgSize`.
    fn message_bytes_max(&self) -> usize {
        0
    }

    /// The state of the members, to check configs that change them.
    fn members(&self) -> Members {
        Members::default()
    }

    /// The state of the chain.
    fn status(&self) -> ChainStatus;

    /// The queues of the chain.
    fn load(&self) -> ChainLoad {
        ChainLoad::default()
    }

    /// State of a BFT member; none for other consensus types.
    fn bft(&self) -> Option<BftState> {
        None
    }

    /// Starts ordering; must be called within a `tokio` runtime, which then runs the chain's tasks. Does nothing
    /// on a chain that was started or halted before.
    fn start(&self);

    /// Stops accepting, orders what was accepted, and ends; ready when all of it is durable or the chain has failed.
    /// May be called repeatedly, and on a chain that was never started.
    ///
    /// While the ledger waits for disk space this waits too: the caller bounds it.
    fn halt(&self) -> BoxFuture<'_, ()>;

    /// Offers leadership to other members, for a node with little disk space. It stays the leader if no other takes
    /// over. Without effect on other chains.
    fn transfer_leadership(&self) {}

    /// Ready when the chain has ended, with the reason or the failure. Then the node follows the channel, or
    /// quarantines it.
    fn ended(&self) -> BoxFuture<'static, Result<Ended, ChainFailure>>;
}

/// How a chain that did not break has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    Halted,
    /// This node is no consenter of the channel any more, or under another id than the chain has.
    NotMember,
    /// The config in force has another consensus type than the chain's.
    OtherType,
    /// The node has lost part of its log and must not take part under its present id.
    LostLog {
        reason: String,
    },
}

/// An envelope that was valid at `config_seq`.
#[derive(Clone, Debug)]
pub struct Submission {
    pub envelope: Envelope,
    pub kind: SubmissionKind,
    /// The config sequence its checks ran against, noted before them. If the channel has moved on when its turn
    /// comes, it is checked again.
    pub config_seq: ConfigSeq,
}

impl Submission {
    /// Checks the envelope against the config in force; returns it as it may be ordered now. `members` are those of the chain.
    pub fn revalidate(self, rules: &dyn Revalidate, members: &Members) -> Result<Envelope, RevalidateError> {
        let Self { envelope, kind, .. } = self;
        match kind {
            SubmissionKind::Normal => rules.revalidate_normal(&envelope).map(|()| envelope),
            SubmissionKind::Config => rules.revalidate_config(&envelope, members),
        }
    }

    /// An envelope that another orderer has checked. Its header tells how it is ordered.
    pub(crate) fn forwarded(envelope: Envelope, config_seq: ConfigSeq) -> Self {
        let is_config = header_type(envelope.entry()) == Some(HeaderType::Config as i32);
        let kind = if is_config {
            SubmissionKind::Config
        } else {
            SubmissionKind::Normal
        };
        Self {
            envelope,
            kind,
            config_seq,
        }
    }
}

/// How a submission is ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubmissionKind {
    /// In a batch with others.
    Normal,
    /// A CONFIG envelope made from a config update: alone in a block.
    Config,
}

/// Why a submission was not accepted. Clients get the text with `SERVICE_UNAVAILABLE`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnqueueError {
    /// [`Chain::start`] was not called yet.
    #[error("chain is not started")]
    NotStarted,
    /// The chain is halting or has halted.
    #[error("chain is stopped")]
    Halted,
    #[error("chain is stopped: {0}")]
    Failed(ChainFailure),
    /// There was no leader within the time that a submission may wait for one.
    #[error("no Raft leader: {reason}")]
    NoLeader {
        /// What is known about it.
        reason: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChainFailure {
    /// A block could not be written; it may or may not be in the ledger.
    #[error("{0}")]
    Write(#[from] crate::support::WriteError),
    /// The consenter's log could not be written; nothing that depends on it was sent.
    #[error("the log cannot be written: {reason}")]
    Log { reason: String },
    /// The consenter has violated an invariant: a bug.
    #[error("consensus is broken: {reason}")]
    Broken {
        /// The invariant, with the numbers.
        reason: String,
    },
    /// A task of the chain panicked: a bug.
    #[error("{task} task panicked: {message}")]
    Panic { task: &'static str, message: String },
}

/// The state of a chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainStatus {
    /// Where it is in its life.
    pub phase: Phase,
    /// Accepted submissions that were dropped since the start, because a later config made them invalid. Clients at
    /// level `accepted` had SUCCESS for them (`docs/spec/behaviour.md` §1.5).
    pub dropped: u64,
    /// The state of the cluster, as known to this member; none for types without one.
    pub cluster: Option<ClusterStatus>,
}

/// The state of a channel's cluster, as known to one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStatus {
    pub id: ConsenterId,
    /// All members, in the order of the config in force.
    pub members: Vec<ConsenterId>,
    /// The number of members that are needed to order.
    pub quorum: usize,
    pub term: u64,
    /// The leader of that term, if known.
    pub leader: Option<ConsenterId>,
    /// Members that the leader has recently heard from, itself included; empty while unknown.
    pub active: Vec<ConsenterId>,
    /// Without a leader: the number of members that this one has recently heard from, itself included.
    pub answering: Option<usize>,
    /// Why the channel cannot order now, for operators; none while it can.
    pub trouble: Option<String>,
}

/// The phase of a chain; it only moves down this list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    NotStarted,
    Running,
    /// Ordering what was accepted, accepting nothing.
    Halting,
    /// Ended, everything taken in is durable.
    Halted,
    Failed(ChainFailure),
}

impl Phase {
    pub fn is_over(&self) -> bool {
        matches!(self, Self::Halted | Self::Failed(_))
    }

    /// Place in the order; both ends are last.
    pub(crate) fn rank(&self) -> u8 {
        match self {
            Self::NotStarted => 0,
            Self::Running => 1,
            Self::Halting => 2,
            Self::Halted | Self::Failed(_) => 3,
        }
    }
}

/// Why a cluster message was not taken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReceiveError {
    /// The consenter type has no other orderers.
    #[error("a {consenter} chain takes no cluster messages")]
    NoCluster {
        /// The type's name.
        consenter: &'static str,
    },
    /// Not started, or ended.
    #[error("chain is stopped")]
    Stopped,
    /// Messages arrive faster than they are processed.
    #[error("the inbox is full")]
    Full,
    /// There is no leader to order an envelope.
    #[error("no Raft leader: {reason}")]
    NoLeader {
        /// What is known about it.
        reason: String,
    },
    /// It is invalid, or not from `from`. Counted, and not passed to the consenter.
    #[error("bad message: {reason}")]
    Bad { reason: String },
}
