//! Validates incoming messages before they reach raft-rs.

use bytes::Bytes;
use prost::Message as _;
use protos::limits::{LIST_ELEMENTS_FLOOR, LimitError, check_elements, contents, list_limit};
use protos::wire::common::Block;
use protos::wire::raftpb::{self, ConfChange, ConfChangeType, EntryType};
use protos::{BlockNumber, ConsenterId};
use raft::eraftpb::MessageType;

use super::{Incoming, MessageClass, from_wire};
use crate::raft::node::Node;

/// Maximum message size. It exceeds the cluster service's limit, so it applies only if that limit is misconfigured.
const MESSAGE_BYTES_MAX: usize = 128 << 20;

/// The size of an entry without data: its type, term and index are required fields.
const ENTRY_BYTES_MIN: usize = 8;
/// Enough for 90,000 voters.
const SNAPSHOT_METADATA_BYTES_MAX: usize = 1 << 20;

/// Upper limit for the fields of an append without entries.
const HEADER_BYTES_MAX: usize = 128;

/// Maximum term or index. Real clusters stay far below it; larger values could overflow in additions.
const NUMBER_MAX: u64 = 1 << 62;

/// Maximum number of terms by which a message may be ahead of this member.
const TERM_JUMP_MAX: u64 = 1 << 32;

/// Why a message is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::raft) enum Refusal {
    #[error("message size of {bytes} bytes exceeds the limit of {MESSAGE_BYTES_MAX}")]
    TooLarge { bytes: usize },
    #[error("message {0}")]
    Limit(#[from] LimitError),
    #[error("cannot decode message: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("message claims to be from {claimed}, but its sender is {from}")]
    WrongSender { claimed: u64, from: ConsenterId },
    #[error("message is addressed to member {to}, but this node is member {own}")]
    WrongAddressee { to: ConsenterId, own: ConsenterId },
    #[error("message type {0} is not allowed between members")]
    Type(i32),
    #[error("{what} {value} is out of range")]
    Range { what: &'static str, value: u64 },
    #[error("the leader of term {term} is {leader}, not {from}")]
    SecondLeader {
        leader: ConsenterId,
        term: u64,
        from: ConsenterId,
    },
    #[error("expected entry {expected}, found entry {found}")]
    Gap { expected: u64, found: u64 },
    #[error(
        "entry {index} has term {term}, but the previous entry has term {before} and the message has term {of}"
    )]
    EntryTerm {
        index: u64,
        term: u64,
        before: u64,
        of: u64,
    },
    #[error("entry {index} has unsupported type {kind}")]
    EntryType { index: u64, kind: i32 },
    #[error("entry {index} is not a valid single-member configuration change")]
    ConfChange { index: u64 },
    #[error("entry {index} does not contain a block")]
    NoBlock { index: u64 },
    #[error("entry {index} contains block {found}, expected block {expected}")]
    BlockNumber { index: u64, found: u64, expected: u64 },
    #[error("this message type must not contain entries or a snapshot")]
    Surplus,
    #[error("snapshot {0}")]
    Snapshot(&'static str),
    #[error("the follower acknowledges entry {index}, but this leader's last entry is {last}")]
    Unsent { index: u64, last: u64 },
    #[error(
        "the follower acknowledges entry {index} with term {term}, but this leader's entry has term {own}"
    )]
    OtherEntry { index: u64, term: u64, own: u64 },
    /// The local log is incomplete; the sender is not at fault.
    #[error("the leader's commit index is {commit}, but the local log ends at entry {last}")]
    Lost { commit: u64, last: u64 },
}

impl Refusal {
    /// Whether the channel may have forked. If both histories used the same terms, only the number of the next block
    /// may differ.
    pub(in crate::raft) fn contradicts(&self) -> bool {
        matches!(
            self,
            Self::Unsent { .. } | Self::OtherEntry { .. } | Self::BlockNumber { .. }
        )
    }
}

type CheckResult = Result<(), Refusal>;

/// Decodes a message from the authenticated sender `from`, and checks it against the state of `node` and the ledger's
/// newest block `tip`.
pub(in crate::raft) fn read(
    from: ConsenterId,
    payload: &Bytes,
    node: &Node,
    tip: BlockNumber,
) -> Result<Incoming, Refusal> {
    if payload.len() > MESSAGE_BYTES_MAX {
        let bytes = payload.len();
        return Err(Refusal::TooLarge { bytes });
    }
    check_limits(payload)?;
    let mut message = raftpb::Message::decode(payload.clone())?;
    check_addresses(from, &message, node)?;
    let (kind, class) = classify(message.r#type)?;
    check_ranges(&message, node)?;
    match class {
        MessageClass::Append => check_append(&message, node, tip)?,
        MessageClass::Snapshot => check_snapshot(&message)?,
        _ if !message.entries.is_empty() || state_index(&message) != 0 => return Err(Refusal::Surplus),
        MessageClass::Heartbeat => check_heartbeat(&message, node)?,
        MessageClass::Response => check_response(&mut message, node)?,
        MessageClass::VoteRequest | MessageClass::VoteResponse | MessageClass::TimeoutNow => {}
    }
    detach_from_padding(&mut message, payload.len(), node);
    let incoming = Incoming {
        class,
        term: message.term,
        // Older members write an empty snapshot into every message.
        commit: match class {
            MessageClass::Snapshot => state_index(&message),
            _ => message.commit,
        },
        contradicts: matches!(class, MessageClass::Append | MessageClass::Snapshot)
            && contradicts(&message, node),
        message: from_wire(kind, message),
    };
    check_leader(from, &incoming, node)?;
    Ok(incoming)
}

/// Copies the blocks out of a message of `received` bytes, unless the new ones make up most of it. The log counts only the
/// blocks that it keeps, so they must not keep padding or known entries in memory.
fn detach_from_padding(message: &mut raftpb::Message, received: usize, node: &Node) {
    let last = node.last_index();
    let entries = message.entries.iter().filter(|entry| entry.index > last);
    let snapshot = message.snapshot.iter().map(|snapshot| &snapshot.data);
    let new = entries.map(|entry| &entry.data).chain(snapshot);
    let new_bytes: usize = new.flatten().map(Bytes::len).sum();
    let is_mostly_new = received <= new_bytes + new_bytes / 8 + HEADER_BYTES_MAX;
    if is_mostly_new {
        return;
    }
    let entries = message.entries.iter_mut().map(|entry| &mut entry.data);
    let snapshot = message.snapshot.iter_mut().map(|snapshot| &mut snapshot.data);
    for block in entries.chain(snapshot).flatten() {
        *block = Bytes::copy_from_slice(block);
    }
}

/// Limits the memory used for decoding. Every message from a correct member is within these limits.
fn check_limits(message: &[u8]) -> Result<(), LimitError> {
    // The numbers here and below are field numbers of `raftpb.Message`, `Entry` and `Snapshot`.
    let (entries, snapshots) = (|| contents(message, 7), || contents(message, 9));
    let entries_max = LIST_ELEMENTS_FLOOR.max(message.len() / ENTRY_BYTES_MIN);
    LimitError::check(entries().count(), entries_max, "entries")?;
    // `responses` is only for a node's own storage. Nested messages would escape all limits here.
    LimitError::check(contents(message, 14).count(), 0, "nested messages")?;
    let metadata = snapshots().flat_map(|snapshot| contents(snapshot, 2));
    LimitError::check(
        metadata.map(<[u8]>::len).sum(),
        SNAPSHOT_METADATA_BYTES_MAX,
        "bytes of snapshot metadata",
    )?;
    let blocks = entries().flat_map(|entry| contents(entry, 4));
    let mut blocks = blocks.chain(snapshots().flat_map(|snapshot| contents(snapshot, 1)));
    blocks.try_for_each(|block| check_elements(block, 2, list_limit(block.len())))
}

fn check_addresses(from: ConsenterId, message: &raftpb::Message, node: &Node) -> CheckResult {
    if message.from != from.0 || from.0 == 0 {
        let claimed = message.from;
        return Err(Refusal::WrongSender { claimed, from });
    }
    let (to, own) = (ConsenterId(message.to), node.id());
    if to != own || from == own {
        return Err(Refusal::WrongAddressee { to, own });
    }
    Ok(())
}

/// Classifies a message type. Rejects local message types, read requests, types from other versions, and forwarded
/// proposals.
fn classify(kind: i32) -> Result<(MessageType, MessageClass), Refusal> {
    let known = raftpb::MessageType::try_from(kind).map_err(|_| Refusal::Type(kind))?;
    Ok(match known {
        raftpb::MessageType::App => (MessageType::MsgAppend, MessageClass::Append),
        raftpb::MessageType::AppResp => (MessageType::MsgAppendResponse, MessageClass::Response),
        raftpb::MessageType::Vote => (MessageType::MsgRequestVote, MessageClass::VoteRequest),
        raftpb::MessageType::VoteResp => (MessageType::MsgRequestVoteResponse, MessageClass::VoteResponse),
        raftpb::MessageType::PreVote => (MessageType::MsgRequestPreVote, MessageClass::VoteRequest),
        raftpb::MessageType::PreVoteResp => {
            (MessageType::MsgRequestPreVoteResponse, MessageClass::VoteResponse)
        }
        raftpb::MessageType::Snap => (MessageType::MsgSnapshot, MessageClass::Snapshot),
        raftpb::MessageType::Heartbeat => (MessageType::MsgHeartbeat, MessageClass::Heartbeat),
        raftpb::MessageType::HeartbeatResp => (MessageType::MsgHeartbeatResponse, MessageClass::Response),
        raftpb::MessageType::TimeoutNow => (MessageType::MsgTimeoutNow, MessageClass::TimeoutNow),
        _ => return Err(Refusal::Type(kind)),
    })
}

fn check_ranges(message: &raftpb::Message, node: &Node) -> CheckResult {
    let bounded = [
        ("index", message.index),
        ("log term", message.log_term),
        ("commit", message.commit),
        ("reject hint", message.reject_hint),
    ];
    let out = bounded.into_iter().find(|(_, value)| *value > NUMBER_MAX);
    let term_max = node.term().saturating_add(TERM_JUMP_MAX).min(NUMBER_MAX);
    let term = ("term", message.term);
    let bad_term = message.term == 0 || message.term > term_max;
    match out.or(bad_term.then_some(term)) {
        Some((what, value)) => Err(Refusal::Range { what, value }),
        None => Ok(()),
    }
}

/// Index of a snapshot; 0 if there is none.
fn state_index(message: &raftpb::Message) -> u64 {
    let snapshot = message.snapshot.as_ref();
    let metadata = snapshot.and_then(|snapshot| snapshot.metadata.as_ref());
    metadata.map_or(0, |metadata| metadata.index)
}

/// Whether the leader's log contradicts an entry committed here. A leader of our term or a later one has all committed
/// entries, so the channel has forked. Both histories may have used the same terms, so data is compared too.
fn contradicts(message: &raftpb::Message, node: &Node) -> bool {
    let state = message
        .snapshot
        .as_ref()
        .and_then(|state| state.metadata.as_ref());
    let state = state.map(|state| (state.index, state.term));
    let entries = message.entries.iter().map(|entry| (entry.index, entry.term));
    let mut positions = entries.chain([(message.index, message.log_term)]).chain(state);
    let differs = |(index, term)| node.window().position(index).is_some_and(|own| own.term != term);
    let has_other_data = |entry: &raftpb::Entry| {
        let own = node.window().data(entry.index);
        own.is_some_and(|own| own[..] != *entry.data.as_deref().unwrap_or_default())
    };
    let mut committed = message
        .entries
        .iter()
        .filter(|entry| entry.index <= node.commit());
    message.term >= node.term()
        && (positions.any(|position| position.0 <= node.commit() && differs(position))
            || committed.any(has_other_data))
}

/// Only the leader of the term may send these messages.
fn check_leader(from: ConsenterId, incoming: &Incoming, node: &Node) -> CheckResult {
    let claims_leadership = incoming.is_from_leader() || incoming.class == MessageClass::TimeoutNow;
    if !claims_leadership || incoming.term != node.term() {
        return Ok(());
    }
    match node.leader() {
        Some(leader) if leader != from => Err(Refusal::SecondLeader {
            leader,
            term: incoming.term,
            from,
        }),
        _ => Ok(()),
    }
}

fn check_append(message: &raftpb::Message, node: &Node, tip: BlockNumber) -> CheckResult {
    if state_index(message) != 0 {
        return Err(Refusal::Surplus);
    }
    let (index, log_term) = (message.index, message.log_term);
    if (index == 0) != (log_term == 0) || log_term > message.term {
        return Err(Refusal::Range {
            what: "log term",
            value: log_term,
        });
    }
    let mut before = log_term;
    // Block numbers are compared with the leader's entries only; ours may be overwritten.
    let position = node
        .window()
        .position(index)
        .filter(|position| position.term == log_term);
    let mut number = position.map(|position| position.number);
    for (expected, entry) in (index + 1..).zip(&message.entries) {
        if entry.index != expected {
            let found = entry.index;
            return Err(Refusal::Gap { expected, found });
        }
        if entry.term < before.max(1) || entry.term > message.term {
            return Err(Refusal::EntryTerm {
                index: entry.index,
                term: entry.term,
                before,
                of: message.term,
            });
        }
        before = entry.term;
        check_entry(entry, &mut number, tip)?;
    }
    Ok(())
}

/// `number` is the latest block number before the entry, if known.
fn check_entry(entry: &raftpb::Entry, number: &mut Option<u64>, tip: BlockNumber) -> CheckResult {
    let index = entry.index;
    let data = entry.data.clone().unwrap_or_default();
    match EntryType::try_from(entry.r#type) {
        Ok(EntryType::Normal) if data.is_empty() => Ok(()),
        Ok(EntryType::Normal) => {
            let found = block_of(data).ok_or(Refusal::NoBlock { index })?;
            let expected = match *number {
                None => found,
                // After Fabric has migrated a channel to Raft, the log's first block follows blocks that were never in it.
                Some(0) => found.clamp(1, tip.0 + 1),
                Some(number) => number + 1,
            };
            *number = Some(found);
            if found == expected {
                return Ok(());
            }
            Err(Refusal::BlockNumber {
                index,
                found,
                expected,
            })
        }
        Ok(EntryType::ConfChange) => check_conf_change(index, data),
        _ => Err(Refusal::EntryType {
            index,
            kind: entry.r#type,
        }),
    }
}

fn block_of(data: Bytes) -> Option<u64> {
    let block = Block::decode(data).ok()?;
    let is_filled = block.data.is_some_and(|data| !data.data.is_empty());
    let header = block.header.filter(|_| is_filled)?;
    (header.number <= NUMBER_MAX).then_some(header.number)
}

fn check_conf_change(index: u64, data: Bytes) -> CheckResult {
    let change = ConfChange::decode(data).ok();
    let is_used = change.is_some_and(|change| {
        let kind = ConfChangeType::try_from(change.r#type);
        change.node_id != 0 && matches!(kind, Ok(ConfChangeType::AddNode | ConfChangeType::RemoveNode))
    });
    if is_used {
        return Ok(());
    }
    Err(Refusal::ConfChange { index })
}

fn check_snapshot(message: &raftpb::Message) -> CheckResult {
    if !message.entries.is_empty() {
        return Err(Refusal::Surplus);
    }
    let snapshot = message.snapshot.as_ref();
    let snapshot = snapshot.ok_or(Refusal::Snapshot("is missing"))?;
    let metadata = snapshot.metadata.as_ref();
    let metadata = metadata.ok_or(Refusal::Snapshot("has no metadata"))?;
    if metadata.index == 0 || metadata.index > NUMBER_MAX {
        return Err(Refusal::Snapshot("has an out-of-range index"));
    }
    if metadata.term == 0 || metadata.term > message.term {
        return Err(Refusal::Snapshot("has an out-of-range term"));
    }
    check_voters(metadata.conf_state.as_ref())?;
    let block = block_of(snapshot.data.clone().unwrap_or_default());
    block.map(drop).ok_or(Refusal::Snapshot("contains no block"))
}

fn check_voters(state: Option<&raftpb::ConfState>) -> CheckResult {
    let state = state.ok_or(Refusal::Snapshot("lists no voters"))?;
    let mut voters = state.voters.clone();
    voters.sort_unstable();
    voters.dedup();
    if voters.is_empty() || voters[0] == 0 || voters.len() != state.voters.len() {
        return Err(Refusal::Snapshot(
            "has an empty voter list, duplicate voters, or a voter with id 0",
        ));
    }
    let is_plain = state.learners.is_empty()
        && state.voters_outgoing.is_empty()
        && state.learners_next.is_empty()
        && !state.auto_leave;
    if is_plain {
        return Ok(());
    }
    Err(Refusal::Snapshot("has an unfinished membership change"))
}

/// The commit index in a heartbeat covers only entries that this member has confirmed, so it must have them.
fn check_heartbeat(message: &raftpb::Message, node: &Node) -> CheckResult {
    let (commit, last) = (message.commit, node.last_index());
    if message.term >= node.term() && commit > last {
        return Err(Refusal::Lost { commit, last });
    }
    Ok(())
}

/// Checks a follower's response. Other implementations reject with their own last index, which this leader may not
/// have; the hint is limited to entries that both have.
fn check_response(message: &mut raftpb::Message, node: &Node) -> CheckResult {
    let last = node.last_index();
    if !node.leads() || message.term != node.term() {
        return Ok(());
    }
    if message.index > last {
        let index = message.index;
        return Err(Refusal::Unsent { index, last });
    }
    // Other implementations do not send the term of the confirmed entry.
    let (index, term) = (message.index, message.log_term);
    let own = node
        .window()
        .position(index)
        .map_or(term, |position| position.term);
    if !message.reject && term != 0 && term != own {
        return Err(Refusal::OtherEntry { index, term, own });
    }
    message.reject_hint = message.reject_hint.min(last);
    Ok(())
}
