//! `RaftLog`: what a member must not forget, as a seam. The core asks for writes by value; the driver carries them out
//! and says when they are durable.
//!
//! One log serves all channels of a node. In production it is `storage.rs`; simulation has one over its own disk.
//! Types of raft-rs do not appear here.

use std::collections::BTreeSet;

use bytes::Bytes;
use protos::block::Hash;
use protos::{BlockNumber, ChannelId, ConfigSeq, ConsenterId, Envelope};

use crate::chain::SubmissionKind;

/// All channels' logs of one node. Every call reads or writes the disk on the calling thread.
pub trait RaftLog: Send + Sync {
    /// What is kept of `channel`; the default of everything if nothing is. A log that cannot be read is a lost one: its
    /// identity says so from now on, and its entries are gone.
    fn load(&self, channel: &ChannelId) -> Result<LogState, LogError>;

    /// The channels that have a log, apart from [retired](Self::retire) ones. None while the log cannot be opened.
    fn channels(&self) -> Vec<ChannelId> {
        Vec::new()
    }

    /// Writes all of `writes`, in order, and makes them durable together: after a crash either a prefix of them is
    /// there or all, and all once this has returned.
    fn write(&self, writes: &[(ChannelId, LogWrite)]) -> Result<(), LogError>;

    /// Keeps what a member must not forget where the channel is removed from its node alone, and takes away the rest:
    /// durable on return. Nothing is kept if it has never taken part.
    fn retire(&self, channel: &ChannelId, retired: RetiredLogOrigin) -> Result<(), LogError>;

    /// Forgets everything about `channel`, durably. Where it was [retired](Self::retire), what that has kept stays, and
    /// only the folders go that tools look at.
    fn remove(&self, channel: &ChannelId) -> Result<(), LogError>;
}

/// What is kept of one channel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// As whom this node has taken part; none if it never has.
    pub identity: Option<Identity>,
    pub hard_state: HardState,
    /// Who votes, and up to which entry that is known.
    pub members: MembersAt,
    /// What stands for the entries that were dropped.
    pub checkpoint: Option<Checkpoint>,
    /// The rest, without gaps; the first follows the checkpoint or is nearer to the beginning.
    pub entries: Vec<LogEntry>,
    /// The channel was removed from this node, and its ledger with it: what is above is from before.
    pub retired: Option<RetiredLogOrigin>,
    /// What the last run took in and left in no block; empty once the next one has taken it up.
    pub saved: SavedEnvelopes,
    /// Who has taken part besides. [`known`](Self::known) says whether it still holds.
    pub taken_part: TakenPart,
}

impl LogState {
    /// Who has taken part, as far as it was kept: nothing is known if a program went on that does not keep it.
    pub fn known(&self) -> TakenPart {
        if self.taken_part.term == self.hard_state.term {
            return self.taken_part.clone();
        }
        TakenPart::default()
    }

    /// What is left where entries or checkpoint cannot be read: the records, and why the log is lost.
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

    /// What a write makes of it.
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
        if let Some(saved) = write.saved_after() {
            self.saved = saved.clone();
        }
        if let Some(taken_part) = write.taken_part.as_deref() {
            self.taken_part = taken_part.clone();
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

/// As whom a node takes part in a channel. Written before the first message that could bind it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub id: ConsenterId,
    /// Why it must not take part under this id any more, if so.
    pub lost: Option<String>,
    /// The entry its log must hold before it votes or campaigns: what a leader said was committed when this node began
    /// without a log. 0: no such bound; `u64::MAX`: no leader said it yet.
    pub votes_from: u64,
    /// Blocks up to this raft index may be in the ledger and not in the log, since they were pulled from other
    /// orderers; `u64::MAX` while they are being pulled.
    pub pulled: u64,
}

/// How the reason begins where a log was found to be a copy. It is on record, and told from other losses by this.
const COPIED: &str = "the raft log is a copy, and may lack votes and blocks of the original:";
/// The same where a channel's only member has blocks and no log.
const UNPROVEN: &str = "the raft log is missing, which would show whether these blocks are the newest;";

impl Identity {
    /// In place of an id that is not known, as the logs of all channels are lost. No member has it.
    pub const UNKNOWN_ID: ConsenterId = ConsenterId(0);

    /// What goes on record where a log cannot be read.
    pub fn unreadable(id: ConsenterId, why: &str) -> Self {
        let reason = format!(
            "the raft log cannot be read: remove this node from the consenters and add it again ({why})"
        );
        Self::without_log(id, reason)
    }

    /// What goes on record where the only member of a channel has blocks and no log. They may be an old backup.
    pub fn unproven(id: ConsenterId) -> Self {
        let reason = format!(
            "{UNPROVEN} next: if they are, stop this node, run `orderer ledger accept-copy`, and start it again"
        );
        Self::without_log(id, reason)
    }

    fn without_log(id: ConsenterId, reason: String) -> Self {
        Self {
            id,
            lost: Some(reason),
            votes_from: 0,
            pulled: 0,
        }
    }

    /// What goes on record where the log is a copy of the one that this member has written; none if it is lost already. A
    /// copy may be old, and have forgotten votes and entries.
    pub fn copied(mut self) -> Option<Self> {
        let reason = format!(
            "{COPIED} remove this node from the consenters and add it again; if all members were moved or restored, \
             use `orderer ledger accept-copy`"
        );
        self.lost.replace(reason).is_none().then_some(self)
    }

    /// Whether its log was found to be a copy, or [unproven](Self::unproven).
    pub fn is_copied(&self) -> bool {
        let lost = self.lost.as_ref();
        lost.is_some_and(|reason| [COPIED, UNPROVEN].iter().any(|begin| reason.starts_with(begin)))
    }

    /// What goes on record where an operator vouches that nothing is missing; none if it was not found to be copied.
    pub fn accepted(self) -> Option<Self> {
        self.is_copied().then_some(Self { lost: None, ..self })
    }

    /// What goes on record before blocks are pulled without the log; none if it is there already.
    pub fn followed(mut self) -> Option<Self> {
        let before = std::mem::replace(&mut self.pulled, u64::MAX);
        (before != u64::MAX).then_some(self)
    }
}

/// Who has ever taken part in a channel, as far as a member knows. From this a member without a log learns that it has
/// forgotten nothing (ADR 017).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TakenPart {
    /// The term of the hard state beside it. Programs that do not keep this record leave it behind.
    pub term: u64,
    /// Whoever took part of the ids from this one on is in `ids`. Of those below, others may have.
    pub known_from: u64,
    /// Ids that are known to have taken part.
    pub ids: BTreeSet<ConsenterId>,
}

impl Default for TakenPart {
    fn default() -> Self {
        Self {
            term: 0,
            known_from: u64::MAX,
            ids: BTreeSet::new(),
        }
    }
}

/// Of which chain a log is whose ledger was removed. A channel of the same name may be another one, or the same one
/// made anew from its genesis block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetiredLogOrigin {
    /// Hash of the genesis block's header.
    pub genesis: Hash,
    /// Hash of block 1's header; none if there was none yet.
    pub first: Option<Hash>,
    /// The metadata of the consensus type, as the config had it that was in force last: who else had the chain.
    pub members: Bytes,
}

/// Envelopes that a run took in, and that were in no block when it was told to end. Whoever sent them may have been told
/// SUCCESS, so the next run goes on with them exactly where this one stood (ADR 023). Not written by a crash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavedEnvelopes {
    /// The term in which it forwarded envelopes last.
    pub term: u64,
    /// Told this run from others in that term.
    pub incarnation: u64,
    /// How many numbers it gave in that term.
    pub numbers: u64,
    /// How many of `envelopes`, from the first, it forwarded to the leader of that term.
    pub forwarded: u64,
    /// They were looked for in all blocks up to this one.
    pub seen: BlockNumber,
    /// In the order in which they came.
    pub envelopes: Vec<SavedEnvelope>,
}

impl SavedEnvelopes {
    /// How many still wait for a block.
    pub fn waiting(&self) -> usize {
        let is_pending = |saved: &&SavedEnvelope| saved.state == EnvelopeState::Pending;
        self.envelopes.iter().filter(is_pending).count()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedEnvelope {
    /// As it was checked last.
    pub envelope: Envelope,
    pub kind: SubmissionKind,
    /// The config sequence of that check.
    pub config_seq: ConfigSeq,
    /// Its number among those forwarded to the leader of the term, if it may have to be forwarded again.
    pub number: Option<u64>,
    /// The newest block when it was first forwarded to a leader; none if it never was.
    pub forwarded_at: Option<BlockNumber>,
    pub state: EnvelopeState,
}

/// What has become of a saved envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EnvelopeState {
    /// It is in no block that was looked through.
    Pending,
    /// It is in a block. Only its number counts.
    Ordered,
    /// Nobody waits for it any more. Only its number counts.
    GivenUp,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    pub term: u64,
    /// Whom this member voted for in it; 0: nobody.
    pub vote: u64,
    /// The highest entry known to be committed.
    pub commit: u64,
}

/// The voters after applying the entry at `index`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembersAt {
    /// The entry; 0: none was applied.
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
    /// That block as its entry had it: header and data, metadata of five empty slots (`docs/spec/wire.md` §12).
    pub block: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// Its place, from 1.
    pub index: u64,
    /// The term of the leader that made it.
    pub term: u64,
    pub kind: EntryKind,
    /// A block, a `raftpb.ConfChange`, or nothing.
    pub data: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A serialized block, or nothing: a leader's first of its term.
    Normal,
    /// `raftpb.ConfChange`, V1, `AddNode` or `RemoveNode`.
    ConfChange,
}

/// Changes to one channel's log that become durable together. Fields that are none or empty change nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogWrite {
    /// As whom it takes part from now on.
    pub identity: Option<Identity>,
    /// Replaces what is there.
    pub hard_state: Option<HardState>,
    /// Replaces what is there.
    pub members: Option<MembersAt>,
    /// Replaces what is there.
    pub checkpoint: Option<Checkpoint>,
    /// All entries and the checkpoint there go, before `checkpoint` and `entries` are written: the new one came from a
    /// leader, or the log is that of a former raft id or of another chain.
    pub resets: bool,
    /// The channel is removed from this node. Boxed, as it is rare and writes are not.
    pub retires: Option<Box<RetiredLogOrigin>>,
    /// The channel is back on this node, and its log goes on.
    pub returns: bool,
    /// Written over whatever is at their places; what is behind the last of them goes.
    pub entries: Vec<LogEntry>,
    /// Entries below this place may go. Never above the checkpoint's index + 1.
    pub compact_below: Option<u64>,
    /// Replaces what is there. It also goes with `resets` and `retires`. Boxed like `retires`.
    pub saved: Option<Box<SavedEnvelopes>>,
    /// Replaces what is there. Boxed like `retires`.
    pub taken_part: Option<Box<TakenPart>>,
}

impl LogWrite {
    /// Makes a new log of the records of another one.
    pub fn of_records(state: &LogState) -> Self {
        Self {
            identity: state.identity.clone(),
            hard_state: Some(state.hard_state),
            members: Some(state.members.clone()),
            retires: state.retired.clone().map(Box::new),
            saved: Some(Box::new(state.saved.clone())),
            taken_part: Some(Box::new(state.taken_part.clone())),
            ..Self::default()
        }
    }

    /// What stands for the envelopes that a run has left, if this changes it.
    pub fn saved_after(&self) -> Option<&SavedEnvelopes> {
        static NONE: SavedEnvelopes = SavedEnvelopes {
            term: 0,
            incarnation: 0,
            numbers: 0,
            forwarded: 0,
            seen: BlockNumber(0),
            envelopes: Vec::new(),
        };
        let goes = self.resets || self.retires.is_some();
        self.saved.as_deref().or(goes.then_some(&NONE))
    }
}

/// Why the log was not read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct LogError {
    /// What went wrong, with the place on disk.
    pub reason: String,
    /// The disk has no room: nothing was written, and it may be tried again.
    pub is_disk_full: bool,
    /// Another process has the log open. One that ends lets go of it.
    pub is_in_use: bool,
    /// Opening it found damage: no other try will read it.
    pub is_damaged: bool,
}
