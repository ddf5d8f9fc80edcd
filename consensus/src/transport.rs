//! Messages between the consenters of a channel.
//!
//! ```text
//! chain ── Transport::send(to, kind, message) ──> orderer's cluster client ~~ Cluster/Step ~~> the other node
//! chain <── Chain::receive(from, message) ─────── its cluster service, which identifies `from` by its certificate
//! ```
//!
//! Messages may be lost, delayed, duplicated, or reordered across [`MessageKind`]s. Messages of one kind from one run
//! of a sender arrive in order while the stream stays open.

use std::collections::BTreeMap;

use bytes::Bytes;
use protos::{BlockNumber, ConfigSeq, ConsenterId, Envelope, Height};
use tokio::sync::watch;

use crate::member::Member;

/// A message between orderers about one channel.
#[derive(Clone, Debug, PartialEq)]
pub enum ClusterMessage {
    /// `orderer.ConsensusRequest`.
    Consensus {
        /// Protocol-specific payload: `raftpb.Message` for etcdraft.
        payload: Bytes,
        /// The leader's `etcdraft.ClusterMetadata`. Usually empty.
        metadata: Bytes,
    },
    /// `orderer.SubmitRequest`: an envelope for the leader.
    Submit {
        /// The envelope, checked by the sender. A config update is the wrapped CONFIG envelope.
        envelope: Envelope,
        /// The config sequence at which the envelope was validated.
        config_seq: ConfigSeq,
        /// `None` from other implementations.
        mark: Option<ForwardMark>,
    },
}

impl ClusterMessage {
    /// Returns true for an envelope that the sender does not retain and therefore cannot resend.
    pub fn is_unmarked_envelope(&self) -> bool {
        matches!(self, Self::Submit { mark: None, .. })
    }

    /// Returns the key from an envelope's mark.
    pub fn key(&self) -> Option<ForwardKey> {
        match self {
            Self::Submit { mark, .. } => mark.map(|mark| mark.key),
            Self::Consensus { .. } => None,
        }
    }
}

/// A [`ClusterMessage::Consensus`] whose payload is in several buffers, so that messages can share a block.
#[derive(Clone, Debug, PartialEq)]
pub struct VectoredMessage {
    pub payload: Vec<Bytes>,
    pub metadata: Bytes,
}

impl From<VectoredMessage> for ClusterMessage {
    fn from(VectoredMessage { payload, metadata }: VectoredMessage) -> Self {
        let payload = payload.concat().into();
        Self::Consensus { payload, metadata }
    }
}

/// Identifies an accepted envelope across terms, restarts and senders (ADR 016).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ForwardKey {
    /// Identifies the run of the chain that has accepted the envelope.
    pub incarnation: u64,
    /// Ascends in order of arrival, and is at least 1.
    pub number: u64,
}

/// Accompanies a forwarded envelope within one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForwardMark {
    /// The leader's term.
    pub term: u64,
    pub key: ForwardKey,
    /// The id that the sender believes it has. The sender can omit it.
    pub sender: Option<ConsenterId>,
    /// The envelope waits through maintenance mode, so the receiver must keep its copy too.
    pub is_saved: bool,
    /// `None` from and to Ordain 0.8.0.
    pub copy: Option<ForwardedCopy>,
}

/// The sender's statements about one copy of an envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForwardedCopy {
    /// The sender has not found the envelope in the blocks below this height.
    pub absent_below: Height,
    /// The envelope that must arrive first.
    pub previous: Option<ForwardKey>,
    pub source: CopySource,
    /// The block that the sending leader has assigned to the envelope.
    pub block: Option<BlockNumber>,
}

/// Why the sender has an envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopySource {
    /// It has accepted the envelope in this run.
    Accepted,
    /// It has accepted the envelope in an earlier run.
    Restored,
    /// It holds the envelope for another member.
    Held,
}

/// Each kind has its own stream and bounded queue per peer, to avoid head-of-line blocking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MessageKind {
    /// Small, urgent messages: heartbeats, votes, their responses, and append responses.
    Heartbeat,
    /// Log entries and snapshots.
    Append,
    /// Envelopes for the leader, or for the leader's holder.
    Submit,
}

/// Another member of the channel.
pub type Peer = Member;

/// Sends messages to the other consenters of a channel. Never blocks or waits. Messages may be lost, but messages of
/// the same kind keep their order.
pub trait Transport: Send + Sync {
    /// Replaces the peer set. Connects to new peers, disconnects from removed peers once their queued entries are sent,
    /// and accepts calls only from the new set.
    fn set_peers(&self, peers: Vec<Peer>);

    /// Queues a message. If the queue is full, drops the message and returns an error. Raft retransmits
    /// [`MessageKind::Append`] and [`MessageKind::Heartbeat`] messages, and the core retransmits
    /// [`MessageKind::Submit`] messages.
    fn send(&self, to: ConsenterId, kind: MessageKind, message: ClusterMessage) -> Result<(), SendError>;

    /// Like [`send`](Self::send). The default implementation copies the payload into one buffer.
    fn send_vectored(
        &self,
        to: ConsenterId,
        kind: MessageKind,
        message: VectoredMessage,
    ) -> Result<(), SendError> {
        self.send(to, kind, message.into())
    }

    /// Discards queued [`MessageKind::Heartbeat`] messages after this node loses leadership. A peer that received them
    /// on reconnecting would treat this node as its leader and wait for it.
    fn forget_heartbeats(&self);

    /// Counts how often the submit stream to each peer has been opened. Each reopening discards the queued messages,
    /// and the core resends them.
    fn submit_streams(&self) -> watch::Receiver<BTreeMap<ConsenterId, u64>>;

    /// The peers that have no open stream to this node and that this node cannot connect to, as after a crash. This is
    /// only a hint: a lost peer may be running, and a dead peer may not be listed.
    fn lost_peers(&self) -> Vec<ConsenterId> {
        Vec::new()
    }

    /// Signals that [`lost_peers`](Self::lost_peers) may have changed.
    fn connection_changes(&self) -> watch::Receiver<()> {
        watch::channel(()).1
    }

    /// Opens the streams of all kinds, which otherwise open with their first message.
    fn open_streams(&self) {}

    /// Whether a peer is believed to run this software and thus to support [`ForwardMark`]s.
    fn takes_marks(&self, _to: ConsenterId) -> bool {
        true
    }

    /// Whether the stream that carries [`MessageKind::Heartbeat`] messages to a peer is open.
    fn is_connected_to(&self, _peer: ConsenterId) -> bool {
        true
    }

    /// Whether a peer closed the last submit stream and has rejected streams since, because it does not list this node
    /// as a consenter or does not have the channel.
    fn is_refused_by(&self, _peer: ConsenterId) -> bool {
        false
    }
}

/// Why a message was not queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    #[error("consenter {0} is not a peer")]
    UnknownPeer(ConsenterId),
    /// The peer receives messages more slowly than they are queued.
    #[error("the send queue for consenter {0} is full")]
    Full(ConsenterId),
    /// There is currently no connection to the peer.
    #[error("consenter {0} is not connected")]
    NotConnected(ConsenterId),
}

/// A transport for a channel that has no other consenters.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoopTransport;

impl Transport for NoopTransport {
    fn set_peers(&self, _peers: Vec<Peer>) {}

    fn send(&self, to: ConsenterId, _kind: MessageKind, _message: ClusterMessage) -> Result<(), SendError> {
        Err(SendError::UnknownPeer(to))
    }

    fn forget_heartbeats(&self) {}

    fn submit_streams(&self) -> watch::Receiver<BTreeMap<ConsenterId, u64>> {
        watch::channel(BTreeMap::new()).1
    }
}
