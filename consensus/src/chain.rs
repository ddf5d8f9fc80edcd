//! The `Chain` interface, which orders a channel's envelopes.

use futures::future::BoxFuture;
use protos::envelope::header_type;
use protos::status::{CHAIN_NOT_STARTED, CHAIN_STOPPED, NO_LEADER};
use protos::wire::common::HeaderType;
use protos::{ConfigSeq, ConsenterId, Envelope};
use tokio::sync::watch;

use crate::consenter::Members;
use crate::meter::{BftState, ChainLoad};
use crate::support::{Revalidate, RevalidateError};
use crate::ticket::{Ticket, Tickets};
use crate::transport::ClusterMessage;

/// The reason that a member of any consensus type gives if its messages do not reach the leader.
pub(crate) const LEADER_DOES_NOT_HEAR: &str = "the leader does not hear this node; next: check that this node can \
    resolve and connect to the other consenters, and that they accept its certificate";

/// Orders the envelopes of a channel. Created by a [`Consenter`](crate::Consenter).
pub trait Chain: Send + Sync {
    /// Submits envelopes for ordering, in list order. Waits while the mailbox is full; if the future is dropped before
    /// it completes, nothing is submitted.
    ///
    /// Returns `Ok` once the chain has queued all envelopes; a graceful stop still orders them. Clients receive SUCCESS
    /// only through the [`Tickets`], which resolve as blocks become durable. Dropping them is free and does not cancel the
    /// submissions.
    fn enqueue_all(&self, submissions: Vec<Submission>) -> BoxFuture<'_, Result<Tickets, EnqueueError>>;

    /// Submits one envelope. Streams should batch envelopes and call [`enqueue_all`](Self::enqueue_all), whose cost is
    /// per call.
    fn enqueue(&self, submission: Submission) -> BoxFuture<'_, Result<Ticket, EnqueueError>> {
        let tickets = self.enqueue_all(vec![submission]);
        Box::pin(async move { tickets.await.map(Tickets::into_first) })
    }

    /// Returns the client-facing reason for rejecting an otherwise valid envelope, or `None` if it may be submitted.
    /// Call this on each envelope as received, and for a config update before applying it, because an already applied
    /// update fails validation.
    fn refusal(&self, _envelope: &Envelope) -> Option<&'static str> {
        None
    }

    /// Whether the chain orders [idempotent](Envelope::idempotent_height) submissions once, and reports their positions.
    /// Otherwise the node rejects them, and clients submit plain envelopes.
    fn deduplicates(&self) -> bool {
        false
    }

    /// True while new blocks cannot be guaranteed, such as before start and after shutdown. Strict deliver streams
    /// close when it is set.
    fn errored(&self) -> watch::Receiver<bool>;

    /// Handles a message from another orderer, already authenticated as `from`. Never blocks: if the inbox is full, the
    /// message is dropped and the sender's protocol recovers.
    fn receive(&self, from: ConsenterId, message: ClusterMessage) -> Result<(), ReceiveError>;

    /// Like [`receive`](Self::receive), but waits for inbox capacity. Used for unmarked envelopes, which the sender has
    /// already acknowledged and will not resend.
    ///
    /// # Errors
    /// - [`ReceiveError::NoLeader`]: the envelope is kept for the next leader, but the sender should stop forwarding.
    /// - Any other error: the envelope is lost.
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

    /// Returns the member state, used to validate membership changes.
    fn members(&self) -> Members {
        Members::default()
    }

    fn status(&self) -> ChainStatus;

    /// Returns the chain's queue sizes.
    fn load(&self) -> ChainLoad {
        ChainLoad::default()
    }

    /// Returns the state of a BFT member, or `None` for other consensus types.
    fn bft(&self) -> Option<BftState> {
        None
    }

    /// Starts ordering; must be called within a `tokio` runtime, which then runs the chain's tasks. Does nothing
    /// on a chain that was started or halted before.
    fn start(&self);

    /// Stops accepting envelopes, orders those already accepted, and shuts down. Completes when they are durable or the
    /// chain has failed. Idempotent, and safe to call on a chain that was never started.
    ///
    /// Waits as long as the ledger waits for disk space, so the caller must apply a timeout.
    fn halt(&self) -> BoxFuture<'_, ()>;

    /// Tries to transfer leadership because this node cannot write blocks, or soon will not. The node stays leader if
    /// no member takes over. Has no effect on chains that are not leading.
    fn transfer_leadership(&self) {}

    /// Completes when the chain has stopped, with the reason or the failure. The node then follows or quarantines the
    /// channel.
    fn ended(&self) -> BoxFuture<'static, Result<Ended, ChainFailure>>;
}

/// Reason why a chain stopped without failing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    Halted,
    /// This node is no longer a consenter of the channel, or its consenter id has changed.
    NotMember,
    /// The current config has a different consensus type.
    OtherType,
    /// The node has lost part of its log and must not participate under its current id.
    LostLog {
        reason: String,
    },
}

/// An envelope that was valid at `config_seq`.
#[derive(Clone, Debug)]
pub struct Submission {
    pub envelope: Envelope,
    pub kind: SubmissionKind,
    /// The config sequence, read before the envelope was validated. If the config has changed by the time it is
    /// ordered, the envelope is revalidated.
    pub config_seq: ConfigSeq,
    /// The client accepts SUCCESS before the envelope is in a block, provided that the envelope is on this node's disk and,
    /// on Raft, held by another member.
    /// A chain that ignores this acknowledges the envelope with its block.
    pub needs_save: bool,
}

impl Submission {
    /// Validates the envelope against the current config and returns the envelope to order. `members` are the chain's
    /// members.
    pub fn revalidate(self, rules: &dyn Revalidate, members: &Members) -> Result<Envelope, RevalidateError> {
        let Self { envelope, kind, .. } = self;
        match kind {
            SubmissionKind::Normal => rules.revalidate_normal(&envelope).map(|()| envelope),
            SubmissionKind::Config => rules.revalidate_config(&envelope, members),
        }
    }

    /// Wraps an envelope that another orderer has validated. The header type determines the submission kind.
    pub(crate) fn forwarded(envelope: Envelope, config_seq: ConfigSeq) -> Self {
        let found = header_type(envelope.entry()).map(HeaderType::try_from);
        let kind = if matches!(
            found,
            Some(Ok(HeaderType::Config | HeaderType::OrdererTransaction))
        ) {
            SubmissionKind::Config
        } else {
            SubmissionKind::Normal
        };
        Self {
            envelope,
            kind,
            config_seq,
            needs_save: false,
        }
    }
}

/// How a submission is ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubmissionKind {
    /// Ordered in a batch with other envelopes.
    Normal,
    /// A CONFIG envelope created from a config update. Ordered in a block of its own. On a solo or Raft system
    /// channel, the envelope may be wrapped in an `ORDERER_TRANSACTION`, whose block is not a config block.
    Config,
}

/// Why a submission was not accepted. Clients get the text with `SERVICE_UNAVAILABLE`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnqueueError {
    /// [`Chain::start`] was not called yet.
    #[error("{CHAIN_NOT_STARTED}")]
    NotStarted,
    /// The chain is halting or has halted.
    #[error("{CHAIN_STOPPED}")]
    Halted,
    #[error("{CHAIN_STOPPED}: {0}")]
    Failed(ChainFailure),
    /// No leader was elected before the submission's timeout.
    #[error("{NO_LEADER}: {reason}")]
    NoLeader {
        /// Details for the client.
        reason: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChainFailure {
    /// A block could not be written; it may or may not be in the ledger.
    #[error("{0}")]
    Write(#[from] crate::support::WriteError),
    /// The consenter's log could not be written; nothing that depends on it was sent.
    #[error("cannot write to the log: {reason}")]
    Log { reason: String },
    /// The consenter has violated an invariant, which indicates a bug.
    #[error("consensus invariant violated: {reason}")]
    Broken {
        /// The violated invariant, with the actual values.
        reason: String,
    },
    /// One of the chain's tasks panicked, which indicates a bug.
    #[error("{task} task panicked: {message}")]
    Panic { task: &'static str, message: String },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainStatus {
    pub phase: Phase,
    /// Number of acknowledged envelopes that the chain has lost since its start, except those that it reports through
    /// [`Exits`](crate::saving::Exits).
    pub dropped: u64,
    /// This member's view of the cluster; `None` for consensus types without a cluster.
    pub cluster: Option<ClusterStatus>,
}

/// The state of a channel's cluster, as known to one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStatus {
    pub id: ConsenterId,
    /// All members, in the order of the current config.
    pub members: Vec<ConsenterId>,
    /// The number of members needed to order blocks.
    pub quorum: usize,
    pub term: u64,
    /// The leader of the current term, if known.
    pub leader: Option<ConsenterId>,
    /// Whether the leader is known to run Fabric. Only Raft members detect that.
    pub is_led_by_fabric: bool,
    /// Whether a Raft member's SUCCESS rests on its own disk alone, because no other member can hold its envelopes.
    pub lacks_holder: bool,
    /// The members whose last message had an unsupported version of the protocol, with that version.
    pub incompatible: Vec<(ConsenterId, u64)>,
    /// The members that participate: the leader hears them, and they can acknowledge the next entry. Includes the leader,
    /// and is empty while unknown.
    pub active: Vec<ConsenterId>,
    /// While there is no leader, the number of members that this member has recently heard from, including itself.
    pub answering: Option<usize>,
    /// An explanation for operators of why the channel cannot order blocks, or `None` if it can.
    pub trouble: Option<String>,
}

/// The phase of a chain. Phases advance only in declaration order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    NotStarted,
    Running,
    /// Ordering accepted envelopes and rejecting new ones.
    Halting,
    /// Stopped; all accepted envelopes are durable.
    Halted,
    Failed(ChainFailure),
}

impl Phase {
    pub fn is_over(&self) -> bool {
        matches!(self, Self::Halted | Self::Failed(_))
    }

    /// Position in the phase order. Both terminal phases rank last.
    pub(crate) fn rank(&self) -> u8 {
        match self {
            Self::NotStarted => 0,
            Self::Running => 1,
            Self::Halting => 2,
            Self::Halted | Self::Failed(_) => 3,
        }
    }
}

/// Why a cluster message was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReceiveError {
    /// This consensus type does not communicate with other orderers.
    #[error("a {consenter} chain does not accept cluster messages")]
    NoCluster {
        /// Name of the consensus type.
        consenter: &'static str,
    },
    /// The chain has not started or has stopped.
    #[error("{CHAIN_STOPPED}")]
    Stopped,
    /// Messages arrive faster than they are processed.
    #[error("the inbox is full")]
    Full,
    /// There is no leader to order an envelope.
    #[error("{NO_LEADER}: {reason}")]
    NoLeader {
        /// Details for the sender.
        reason: String,
    },
    /// The message is invalid or was not sent by `from`. It is counted and discarded.
    #[error("bad message: {reason}")]
    Bad { reason: String },
}
