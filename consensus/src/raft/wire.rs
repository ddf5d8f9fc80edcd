//! Converts messages between `raftpb` on the wire and raft-rs, and checks incoming ones.
//!
//! raft-rs trusts its input: an invalid message can make it panic. So each message is decoded and checked against the
//! state of this member ([`check`]) first. Formats: `docs/spec/wire.md` §12. Block bytes are shared, not copied.

use bytes::Bytes;
use prost::Message as _;
use protos::wire::raftpb;
use protos::{BlockNumber, ConsenterId};
use raft::eraftpb::{ConfState, Entry, EntryType, Message, MessageType, Snapshot};

use super::node::window::block_number;
use crate::transport::{ForwardKey, MessageKind, VectoredMessage};
use crate::wal::Checkpoint;

mod check;
#[cfg(test)]
mod tests;
mod vectored;

pub(super) use check::{Refusal, read};

/// The field that a candidate appends to its `etcdraft.ClusterMetadata`. Other implementations ignore it.
#[derive(prost::Message)]
pub(super) struct VoteMetadata {
    /// The recipient may vote even if it has lost its log.
    #[prost(bool, tag = "101")]
    pub(super) has_spare_vote: bool,
}

/// The field that a leader appends to its `etcdraft.ClusterMetadata`. Other implementations ignore it.
#[derive(prost::Message)]
pub(super) struct StalledMetadata {
    /// The members that respond, but are not listed as active because they do not acknowledge entries.
    #[prost(uint64, repeated, tag = "102")]
    pub(super) ids: Vec<u64>,
}

/// An empty field 100 in `raftpb.Message`, with which a leader declares that it deduplicates idempotent submissions. A
/// term has one leader process, so the declaration cannot outlive a downgrade. Other implementations ignore it.
pub(super) const DEDUPLICATES: &[u8] = b"\xa2\x06\x00";

/// An empty field 102 in `raftpb.Message`, with which a member declares that it follows ADR 016. Other implementations and
/// Ordain 0.8.0 ignore it.
pub(super) const READS_KEYS: &[u8] = b"\xb2\x06\x00";

pub(super) fn declares_deduplication(message: &[u8]) -> bool {
    protos::limits::contents(message, 100).next().is_some()
}

pub(super) fn declares_keys(message: &[u8]) -> bool {
    protos::limits::contents(message, 102).next().is_some()
}

/// An empty field 101 in `raftpb.Message`, with which a follower declares that no client waits for its blocks. Other
/// implementations ignore it.
pub(super) const UNATTENDED: &[u8] = b"\xaa\x06\x00";

/// No message without entries, a snapshot or a context is longer.
const PLAIN_MESSAGE_BYTES_MAX: usize = 128;

pub(super) fn declares_unattended(message: &[u8]) -> bool {
    message.len() <= PLAIN_MESSAGE_BYTES_MAX && protos::limits::contents(message, 101).next().is_some()
}

/// A `raftpb.Message` without a type, with which a holder confirms the recipient's envelopes up to a key. Fabric may have
/// replaced the recipient. It ignores this type, but halts on a message that is addressed to another id.
#[derive(prost::Message)]
struct Confirmation {
    #[prost(uint64, tag = "2")]
    to: u64,
    #[prost(uint64, tag = "3")]
    from: u64,
    #[prost(uint64, tag = "103")]
    incarnation: u64,
    #[prost(uint64, tag = "104")]
    number: u64,
}

pub(super) fn confirmation(from: ConsenterId, to: ConsenterId, through: ForwardKey) -> VectoredMessage {
    let message = Confirmation {
        to: to.0,
        from: from.0,
        incarnation: through.incarnation,
        number: through.number,
    };
    VectoredMessage {
        payload: vec![message.encode_to_vec().into()],
        metadata: Bytes::new(),
    }
}

pub(super) fn read_confirmation(message: &[u8]) -> Option<ForwardKey> {
    let short = (message.len() <= PLAIN_MESSAGE_BYTES_MAX).then_some(message)?;
    let Confirmation {
        incarnation, number, ..
    } = Confirmation::decode(short).ok()?;
    (number > 0).then_some(ForwardKey { incarnation, number })
}

/// Whether `message` is an append with neither entries nor cluster metadata.
pub(super) fn is_empty_append(message: &VectoredMessage) -> bool {
    let bytes: usize = message.payload.iter().map(Bytes::len).sum();
    message.metadata.is_empty()
        && bytes <= PLAIN_MESSAGE_BYTES_MAX
        && raftpb::Message::decode(&message.payload.concat()[..])
            .is_ok_and(|append| append.r#type == MessageType::MsgAppend as i32 && append.entries.is_empty())
}

/// An encoded message for another member.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Outgoing {
    pub(super) to: ConsenterId,
    pub(super) kind: MessageKind,
    /// Serialized `raftpb.Message`.
    pub(super) payload: Vec<Bytes>,
    pub(super) is_snapshot: bool,
    /// A vote or pre-vote request.
    pub(super) is_vote_request: bool,
}

/// A validated message from another member.
#[derive(Debug)]
pub(super) struct Incoming {
    message: Message,
    pub(super) class: MessageClass,
    pub(super) term: u64,
    /// The sender's commit index. For an append or snapshot, the sender is the leader.
    pub(super) commit: u64,
    /// The leader has a different entry at an index that is committed locally, which indicates a possible fork.
    pub(super) contradicts: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageClass {
    Append,
    Heartbeat,
    Snapshot,
    /// Vote or pre-vote.
    VoteRequest,
    VoteResponse,
    /// A response to an append or heartbeat.
    Response,
    /// The leader transfers leadership.
    TimeoutNow,
}

impl Incoming {
    pub(super) fn into_message(self) -> Message {
        self.message
    }

    /// Returns the number of the newest block if the message is a snapshot.
    pub(super) fn snapshot_block(&self) -> Option<BlockNumber> {
        block_number(&self.message.snapshot.as_ref()?.data).map(BlockNumber)
    }

    /// The commit index in a leader's message. Fabric's heartbeats do not contain it.
    pub(super) fn leader_commit(&self) -> Option<u64> {
        match self.class {
            MessageClass::Heartbeat => Some(self.message.index).filter(|index| *index > 0),
            _ => Some(self.commit),
        }
    }

    pub(super) fn sender(&self) -> ConsenterId {
        ConsenterId(self.message.from)
    }

    /// The candidate's last entry in a vote request, or the entry that precedes an append.
    pub(super) fn index(&self) -> u64 {
        self.message.index
    }

    /// The term of the entry at [`index`](Self::index).
    pub(super) fn log_term(&self) -> u64 {
        self.message.log_term
    }

    pub(super) fn is_pre_vote_request(&self) -> bool {
        self.message.get_msg_type() == MessageType::MsgRequestPreVote
    }

    /// Returns true for pre-vote responses, which do not bind the sender.
    pub(super) fn is_not_binding(&self) -> bool {
        self.message.get_msg_type() == MessageType::MsgRequestPreVoteResponse
    }

    pub(super) fn is_empty_append(&self) -> bool {
        self.class == MessageClass::Append && self.message.entries.is_empty()
    }

    pub(super) fn is_from_leader(&self) -> bool {
        matches!(
            self.class,
            MessageClass::Append | MessageClass::Heartbeat | MessageClass::Snapshot
        )
    }
}

/// Encodes a raft-rs message.
pub(super) fn encode(message: Message) -> Outgoing {
    let to = ConsenterId(message.to);
    let message_type = message.get_msg_type();
    let kind = match message_type {
        MessageType::MsgAppend | MessageType::MsgSnapshot => MessageKind::Append,
        _ => MessageKind::Heartbeat,
    };
    Outgoing {
        to,
        kind,
        payload: vectored::encode(to_wire(message)),
        is_snapshot: message_type == MessageType::MsgSnapshot,
        is_vote_request: matches!(
            message_type,
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote
        ),
    }
}

fn to_wire(mut message: Message) -> raftpb::Message {
    let snapshot = message.snapshot.take().filter(|snapshot| !snapshot.is_empty());
    raftpb::Message {
        r#type: message.get_msg_type() as i32,
        to: message.to,
        from: message.from,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        entries: message.take_entries().into_iter().map(entry_to_wire).collect(),
        commit: message.commit,
        snapshot: snapshot.map(snapshot_to_wire),
        reject: message.reject,
        reject_hint: message.reject_hint,
        context: Some(message.take_context()).filter(|context| !context.is_empty()),
        vote: 0,
        responses: Vec::new(),
    }
}

fn entry_to_wire(entry: Entry) -> raftpb::Entry {
    raftpb::Entry {
        r#type: entry.get_entry_type() as i32,
        term: entry.term,
        index: entry.index,
        data: Some(entry.data).filter(|data| !data.is_empty()),
    }
}

fn snapshot_to_wire(mut snapshot: Snapshot) -> raftpb::Snapshot {
    let mut metadata = snapshot.take_metadata();
    raftpb::Snapshot {
        data: Some(snapshot.data),
        metadata: Some(raftpb::SnapshotMetadata {
            conf_state: Some(raftpb::ConfState {
                voters: metadata.take_conf_state().take_voters(),
                ..raftpb::ConfState::default()
            }),
            index: metadata.index,
            term: metadata.term,
        }),
    }
}

/// Converts a validated message to its raft-rs form.
fn from_wire(message_type: MessageType, message: raftpb::Message) -> Message {
    let mut out = Message::default();
    out.set_msg_type(message_type);
    out.to = message.to;
    out.from = message.from;
    out.term = message.term;
    out.log_term = message.log_term;
    out.index = message.index;
    out.commit = message.commit;
    out.reject = message.reject;
    out.reject_hint = message.reject_hint;
    if matches!(
        message_type,
        MessageType::MsgRequestVote | MessageType::MsgRequestPreVote
    ) {
        out.context = message.context.unwrap_or_default();
    }
    let entries: Vec<_> = message.entries.into_iter().map(entry_from_wire).collect();
    out.set_entries(entries.into());
    if let Some(snapshot) = message
        .snapshot
        .filter(|_| message_type == MessageType::MsgSnapshot)
    {
        out.set_snapshot(snapshot_from_wire(snapshot));
    }
    out
}

fn entry_from_wire(entry: raftpb::Entry) -> Entry {
    let mut out = Entry::default();
    out.set_entry_type(match entry.r#type() {
        raftpb::EntryType::Normal => EntryType::EntryNormal,
        raftpb::EntryType::ConfChange | raftpb::EntryType::ConfChangeV2 => EntryType::EntryConfChange,
    });
    out.term = entry.term;
    out.index = entry.index;
    out.data = entry.data.unwrap_or_default();
    out
}

fn snapshot_from_wire(snapshot: raftpb::Snapshot) -> Snapshot {
    let metadata = snapshot.metadata.unwrap_or_default();
    let mut out = Snapshot {
        data: snapshot.data.unwrap_or_default(),
        ..Snapshot::default()
    };
    let mut conf_state = ConfState::default();
    conf_state.set_voters(metadata.conf_state.unwrap_or_default().voters);
    let snapshot_metadata = out.mut_metadata();
    snapshot_metadata.set_conf_state(conf_state);
    snapshot_metadata.index = metadata.index;
    snapshot_metadata.term = metadata.term;
    out
}

/// Converts a validated snapshot to a log checkpoint.
pub(super) fn checkpoint(snapshot: &Snapshot) -> Checkpoint {
    let metadata = snapshot.get_metadata();
    let voters = metadata.get_conf_state().get_voters();
    Checkpoint {
        index: metadata.index,
        term: metadata.term,
        voters: voters.iter().copied().map(ConsenterId).collect(),
        block_number: BlockNumber(block_number(&snapshot.data).unwrap_or(0)),
        block: snapshot.data.clone(),
    }
}
