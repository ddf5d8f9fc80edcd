//! The content of a channel's log, and the writes that change it.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use protos::block::Hash;
use protos::wire::raftpb;
use protos::{BlockNumber, ConsenterId};

use super::{Save, SavedEnvelopes};

/// The stored state of one channel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// None if this node has never participated.
    pub identity: Option<Identity>,
    pub hard_state: HardState,
    /// The voters, and the entry that last changed them.
    pub members: MembersAt,
    /// Replaces the compacted entries.
    pub checkpoint: Option<Checkpoint>,
    /// Consecutive entries, starting at or before the first index after the checkpoint.
    pub entries: Vec<LogEntry>,
    /// Set if the channel and its ledger were removed from this node. The other fields predate the removal.
    pub retired: Option<RetiredLogOrigin>,
    /// Accepted envelopes that were not seen in a block. They belong to the node, whatever its id or consensus type.
    pub saved: SavedEnvelopes,
    /// Other participants. May be stale: use [`known`](Self::known).
    pub participants: Participants,
}

impl LogState {
    /// Whether the log has no state of a member. It may have saved envelopes.
    pub fn is_blank(&self) -> bool {
        let saved = self.saved.clone();
        *self
            == Self {
                saved,
                ..Self::default()
            }
    }

    /// Returns the recorded participants. They are treated as unknown if the term was advanced by a version that does
    /// not record participants.
    pub fn known(&self) -> Participants {
        if self.participants.term == self.hard_state.term {
            return self.participants.clone();
        }
        Participants::default()
    }

    /// Drops unreadable entries and the checkpoint, keeps the records, and marks the log as lost.
    #[must_use]
    pub fn without_entries(mut self, why: &str) -> Self {
        self.entries.clear();
        self.checkpoint = None;
        let identity = self.identity.take();
        let id = identity
            .as_ref()
            .map_or(Identity::UNKNOWN_ID, |identity| identity.id);
        let lost_before = identity.filter(|identity| identity.lost.is_some());
        self.identity = lost_before.or_else(|| Some(Identity::unreadable(id, why)));
        self
    }

    pub fn apply(&mut self, write: &LogWrite) {
        if write.resets {
            self.entries.clear();
            self.checkpoint = None;
        }
        if write.resets || write.returns {
            self.retired = None;
        }
        if let Some(retired) = write.retires.as_deref() {
            self.retired = Some(retired.clone());
        }
        if let Some(save) = &write.save {
            self.saved.apply(save);
            if save.extends == 0 {
                self.saved.origin = write.saved_origin.as_deref().cloned();
            }
        }
        if let Some(participants) = write.participants.as_deref() {
            self.participants = participants.clone();
        }
        if let Some(identity) = &write.identity {
            self.identity = Some(identity.clone());
        }
        self.hard_state = write.hard_state.unwrap_or(self.hard_state);
        if let Some(members) = &write.members {
            self.members = members.clone();
        }
        if let Some(checkpoint) = &write.checkpoint {
            self.checkpoint = Some(checkpoint.clone());
        }
        if let Some(first) = write.entries.first() {
            self.entries.retain(|entry| entry.index < first.index);
            self.entries.extend(write.entries.iter().cloned());
        }
        if let Some(below) = write.compact_below {
            self.entries.retain(|entry| entry.index >= below);
        }
    }
}

/// The member that a log belongs to. Written before the first message that could bind the member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub id: ConsenterId,
    /// Why the node must no longer vote under this id.
    pub lost: Option<Loss>,
    /// The entry that the log must contain before the member votes or campaigns. This is the leader's commit index at
    /// the time this node started without a log. 0 means that there is no such requirement, and `u64::MAX` means that
    /// no leader has reported the index yet.
    pub votes_from: u64,
    /// Blocks up to this raft index may be in the ledger and not in the log, since they were pulled from other
    /// orderers; `u64::MAX` while they are being pulled.
    pub pulled: u64,
}

/// Why a log may lack votes that its node has cast.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Loss {
    #[error(
        "the raft log is a copy, and may lack votes and blocks of the original: remove this node from the consenters \
         and add it again; if all members were moved or restored, use `orderer ledger accept-copy`"
    )]
    Copied,
    /// A channel's only member has blocks but no log.
    #[error(
        "the raft log is missing, so this node cannot verify that its blocks are the newest; next: if they are, stop \
         this node, run `orderer ledger accept-copy`, and start it again"
    )]
    Unproven,
    /// Records are known to be missing. The text is only shown to the operator.
    #[error("{0}")]
    Incomplete(String),
}

impl Identity {
    /// Placeholder id used after the logs of all channels were lost. No member has this id.
    pub const UNKNOWN_ID: ConsenterId = ConsenterId(0);
    /// Like `u64::MAX` in [`votes_from`](Self::votes_from), but an operator has allowed the member to vote meanwhile.
    pub(crate) const VOTE_ALLOWED: u64 = u64::MAX - 1;

    /// Creates the identity for a member with a complete log.
    pub fn new(id: ConsenterId) -> Self {
        Self {
            id,
            lost: None,
            votes_from: 0,
            pulled: 0,
        }
    }

    /// Creates the identity for a log that cannot be read.
    pub fn unreadable(id: ConsenterId, why: &str) -> Self {
        let reason = format!(
            "the raft log cannot be read: remove this node from the consenters and add it again ({why})"
        );
        Self::without_log(id, reason)
    }

    /// Creates the identity for a channel's only member that has blocks but no log. The blocks may be an old backup.
    pub fn unproven(id: ConsenterId) -> Self {
        Self {
            lost: Some(Loss::Unproven),
            ..Self::new(id)
        }
    }

    pub(crate) fn without_log(id: ConsenterId, reason: String) -> Self {
        let lost = Some(Loss::Incomplete(reason));
        Self {
            lost,
            ..Self::new(id)
        }
    }

    /// Marks the log as a copy, which may lack votes and entries. Returns `None` if the log is already marked as lost.
    pub fn copied(mut self) -> Option<Self> {
        self.lost.replace(Loss::Copied).is_none().then_some(self)
    }

    /// Whether the log is marked as a copy, or as [unproven](Self::unproven).
    pub fn is_copied(&self) -> bool {
        matches!(self.lost, Some(Loss::Copied | Loss::Unproven))
    }

    /// Clears the mark after an operator has confirmed that nothing is missing. Returns `None` if the log is not marked
    /// as a copy.
    pub fn accepted(self) -> Option<Self> {
        self.is_copied().then_some(Self { lost: None, ..self })
    }

    /// Records that blocks will be pulled without going through the log. Returns `None` if that is already recorded.
    pub fn followed(mut self) -> Option<Self> {
        let before = std::mem::replace(&mut self.pulled, u64::MAX);
        (before != u64::MAX).then_some(self)
    }
}

/// The members known to have participated in a channel. A member without a log uses this list to establish that it is
/// new and has not forgotten a vote (ADR 017).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Participants {
    /// The hard state's term when this record was written. A stored log can have advanced the term without this record,
    /// so a mismatch means that the record is stale.
    pub term: u64,
    /// `ids` is complete from this id on.
    pub known_from: u64,
    pub ids: BTreeSet<ConsenterId>,
}

impl Default for Participants {
    fn default() -> Self {
        Self {
            term: 0,
            known_from: u64::MAX,
            ids: BTreeSet::new(),
        }
    }
}

/// Identifies the chain of a log whose ledger was removed. A channel of the same name may be a different chain, or one
/// that was created again from the same genesis block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetiredLogOrigin {
    /// Hash of the genesis block's header.
    pub genesis: Hash,
    /// Hash of block 1's header, or `None` if block 1 did not exist yet.
    pub first: Option<Hash>,
    /// Consensus metadata of the last config, which lists the other members.
    pub members: Bytes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    pub term: u64,
    /// The candidate that this member voted for, or 0 if it has not voted.
    pub vote: u64,
    /// The highest entry known to be committed.
    pub commit: u64,
}

/// The voters after applying the entry at `index`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembersAt {
    /// Index of the entry, or 0 if no entry was applied.
    pub index: u64,
    pub voters: Vec<ConsenterId>,
}

/// The state after applying the entry at `index`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    pub index: u64,
    pub term: u64,
    pub voters: Vec<ConsenterId>,
    /// Number of the newest block at or before that entry.
    pub block_number: BlockNumber,
    /// The block as stored in its entry: header, data, and five empty metadata slots (`docs/spec/wire.md` §12).
    pub block: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// Starts at 1.
    pub index: u64,
    /// The Raft term or the BFT view.
    pub term: u64,
    pub kind: EntryKind,
    /// For Raft, a block, a `raftpb.ConfChange`, or no data. For BFT, a record.
    pub data: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// Opaque to the log, except that [`retire`](super::retire) looks for blocks.
    Normal,
    /// A V1 `raftpb.ConfChange` of type `AddNode` or `RemoveNode`.
    ConfChange,
}

/// The content of an [`EntryKind::ConfChange`] entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VoterChange {
    Add(ConsenterId),
    Remove(ConsenterId),
}

impl VoterChange {
    /// Decodes the addition or removal of a voter. Returns `None` for other kinds of change.
    pub(crate) fn decode(data: &Bytes) -> Option<Self> {
        let change = raftpb::ConfChange::decode(data.clone()).ok()?;
        let id = ConsenterId(change.node_id);
        match raftpb::ConfChangeType::try_from(change.r#type) {
            Ok(raftpb::ConfChangeType::AddNode) => Some(Self::Add(id)),
            Ok(raftpb::ConfChangeType::RemoveNode) => Some(Self::Remove(id)),
            _ => None,
        }
    }

    /// Encodes the change, producing the same bytes as Fabric.
    pub(crate) fn encode(self) -> Bytes {
        let (kind, id) = match self {
            Self::Add(id) => (raftpb::ConfChangeType::AddNode, id),
            Self::Remove(id) => (raftpb::ConfChangeType::RemoveNode, id),
        };
        let change = raftpb::ConfChange {
            id: 0,
            r#type: kind as i32,
            node_id: id.0,
            context: None,
        };
        change.encode_to_vec().into()
    }
}

/// Changes to one channel's log that become durable together. A field that is set replaces the stored value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogWrite {
    pub identity: Option<Identity>,
    pub hard_state: Option<HardState>,
    pub members: Option<MembersAt>,
    pub checkpoint: Option<Checkpoint>,
    /// Deletes all entries and the checkpoint first: a leader has sent a new checkpoint, or the log belongs to a former id or
    /// to another chain.
    pub resets: bool,
    /// Marks the channel as removed from this node. Boxed to keep the common write small.
    pub retires: Option<Box<RetiredLogOrigin>>,
    /// Marks the channel as rejoined on this node; its log is resumed.
    pub returns: bool,
    /// Entries to write. They overwrite the entries at the same indexes, and all later entries are truncated.
    pub entries: Vec<LogEntry>,
    /// Entries below this index may be deleted. Never above the checkpoint's index + 1.
    pub compact_below: Option<u64>,
    /// No other field changes the saved envelopes. Boxed like `retires`.
    pub save: Option<Box<Save>>,
    /// Replaces [`SavedEnvelopes::origin`], even by `None`, if `save` replaces all envelopes.
    pub saved_origin: Option<Box<RetiredLogOrigin>>,
    /// Boxed like `retires`.
    pub participants: Option<Box<Participants>>,
}

impl LogWrite {
    /// Copies the records of `state`, without entries and checkpoint.
    pub fn from_records(state: &LogState) -> Self {
        Self {
            identity: state.identity.clone(),
            hard_state: Some(state.hard_state),
            members: Some(state.members.clone()),
            retires: state.retired.clone().map(Box::new),
            participants: Some(Box::new(state.participants.clone())),
            ..Self::replacing_saved(state.saved.clone())
        }
    }

    /// Returns the write that replaces all saved envelopes by `saved`.
    pub fn replacing_saved(mut saved: SavedEnvelopes) -> Self {
        let origin = saved.origin.take().filter(|_| !saved.envelopes.is_empty());
        Self {
            saved_origin: origin.map(Box::new),
            save: Some(Box::new(Save::replacing(saved))),
            ..Self::default()
        }
    }
}
