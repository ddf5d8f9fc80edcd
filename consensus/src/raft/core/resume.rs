//! Resumes from the log on disk: determines which entries were applied, and detects lost entries.

use bytes::Bytes;
use prost::Message as _;
use protos::block::header_hash;
use protos::wire::common::Block;
use protos::{BlockNumber, ConsenterId};

use super::apply::ApplyItem;
use super::event::{Start, Tip};
use super::open::{InitialState, OpenError, empty};
use super::voting::VotingStatus;
use crate::raft::error::StateError;
use crate::raft::node::window::{LogPosition, Window, block_number};
use crate::raft::node::{Node, Settings};
use crate::wal::{Checkpoint, EntryKind, HardState, Identity, LogEntry, LogState};

/// Evidence that part of the log is lost.
#[derive(Debug, thiserror::Error)]
pub(super) enum LogLoss {
    #[error("log entries are missing after entry {0}")]
    Gap(u64),
    #[error("the log is empty")]
    Empty,
    #[error("the log ends at entry {last}, but entry {commit} was known to be committed")]
    BehindCommit { last: u64, commit: u64 },
    #[error("the log ends at entry {last}, but the ledger contains the block from entry {written}")]
    BehindLedger { last: u64, written: u64 },
    #[error("the leader's commit index is {commit}, but the local log ends at entry {last}")]
    BehindLeader { last: u64, commit: u64 },
    #[error("log entry {0} does not match the corresponding block in the ledger")]
    OtherBlock(u64),
    #[error("the log is corrupt: the voters at entry {0} include the invalid id 0")]
    InvalidVoter(u64),
}

pub(super) fn resume(
    start: &Start,
    identity: &Identity,
    settings: &Settings,
) -> Result<InitialState, OpenError> {
    let (log, tip) = (&start.log, &start.tip);
    let status = VotingStatus::from_identity(identity);
    let mut initial = InitialState {
        node: empty(settings, HardState::default())?,
        status,
        identity: identity.clone(),
        hard_state: log.hard_state,
        applied: LogPosition::default(),
        block: None,
        item: None,
        lost: None,
        is_foreign: false,
    };
    let (base, entries) = match layout(log) {
        Ok(layout) => layout,
        Err(reason) => {
            initial.lost = Some(with_remedy(&reason));
            return Ok(initial);
        }
    };
    let last = base.index + entries.len() as u64;
    let (applied, voters) = applied(log);
    initial.lost =
        missing_part(log, identity, tip, (base, last, applied), &entries).map(|loss| with_remedy(&loss));
    if initial.lost.is_some() {
        return Ok(initial);
    }
    let mut state = log.hard_state;
    state.commit = state.commit.max(applied);
    // A fetched block does not prove that the local entry at its index is committed.
    let is_tip_from_log = identity.pulled == 0 && status == VotingStatus::Voter;
    if is_tip_from_log && is_tip_at(tip, base, &entries) {
        state.commit = state.commit.max(tip.metadata.raft_index);
    }
    initial.hard_state = state;
    let window = Window::new(base, entries, state, voters);
    initial.applied = window.position(applied).unwrap_or(base);
    initial.block = newest_block(log, applied);
    initial.item = missing_blocks(initial.block.clone(), initial.applied, voters, tip);
    initial.node = Node::new(settings, window, applied).map_err(StateError::from)?;
    Ok(initial)
}

/// Returns a snapshot that triggers a fetch up to `newest` (the block at `applied`) if blocks are missing because the
/// ledger was removed or truncated.
fn missing_blocks(
    newest: Option<Bytes>,
    applied: LogPosition,
    voters: &[ConsenterId],
    tip: &Tip,
) -> Option<ApplyItem> {
    let block = newest?;
    let number = BlockNumber(block_number(&block)?);
    (number > tip.number).then(|| {
        ApplyItem::Snapshot(Checkpoint {
            index: applied.index,
            term: applied.term,
            voters: voters.to_vec(),
            block_number: number,
            block,
        })
    })
}

/// Returns the last entry at which the voters are known. That entry counts as applied, and later blocks that are
/// already in the ledger are skipped.
fn applied(log: &LogState) -> (u64, &[ConsenterId]) {
    match &log.checkpoint {
        Some(checkpoint) if checkpoint.index >= log.members.index => (checkpoint.index, &checkpoint.voters),
        _ => (log.members.index, &log.members.voters),
    }
}

/// Returns the newest block at or before entry `index`, or `None` if there is no such block, in which case no snapshot
/// is needed.
pub(super) fn newest_block(log: &LogState, index: u64) -> Option<Bytes> {
    let is_block = |entry: &&LogEntry| entry.kind == EntryKind::Normal && !entry.data.is_empty();
    let through = log.entries.iter().filter(|entry| entry.index <= index);
    let newest = through.rev().find(is_block).map(|entry| entry.data.clone());
    newest.or_else(|| Some(log.checkpoint.as_ref()?.block.clone()))
}

/// Returns the base of the window and its entries, or an error if entries are missing or a voter is invalid.
fn layout(log: &LogState) -> Result<(LogPosition, Vec<LogEntry>), LogLoss> {
    // raft-rs panics if it is started with this id among the voters.
    let (index, voters) = applied(log);
    if voters.contains(&ConsenterId(0)) {
        return Err(LogLoss::InvalidVoter(index));
    }
    let checkpoint = log.checkpoint.as_ref();
    let covered = checkpoint.map_or(0, |checkpoint| checkpoint.index);
    let mut entries = log.entries.clone();
    let first = entries.first().map_or(covered + 1, |entry| entry.index);
    let is_gapless = entries
        .iter()
        .zip(first..)
        .all(|(entry, index)| entry.index == index);
    if first > covered + 1 || !is_gapless || first == 0 {
        return Err(LogLoss::Gap(covered));
    }
    if first == covered + 1 {
        let base = checkpoint.map_or_else(LogPosition::default, |checkpoint| LogPosition {
            index: checkpoint.index,
            term: checkpoint.term,
            number: checkpoint.block_number.0,
        });
        return Ok((base, entries));
    }
    if first == 1 {
        return Ok((LogPosition::default(), entries));
    }
    // The term of the entry before the first is not known, so the first one becomes the base.
    let number = number_at(
        &entries,
        checkpoint.map_or(0, |checkpoint| checkpoint.block_number.0),
    );
    let base = entries.remove(0);
    Ok((
        LogPosition {
            index: base.index,
            term: base.term,
            number,
        },
        entries,
    ))
}

/// Number of the newest block at or before the first entry.
fn number_at(entries: &[LogEntry], otherwise: u64) -> u64 {
    let block = |entry: &LogEntry| match entry.kind {
        EntryKind::Normal => block_number(&entry.data),
        EntryKind::ConfChange => None,
    };
    let first_block = entries.first().and_then(block);
    let next = entries
        .iter()
        .find_map(block)
        .map(|number| number.saturating_sub(1));
    first_block.or(next).unwrap_or(otherwise)
}

/// Returns the reason if part of the log is lost.
pub(in crate::raft) fn find_loss(log: &LogState, identity: &Identity, tip: &Tip) -> Option<String> {
    let (base, entries) = match layout(log) {
        Ok(layout) => layout,
        Err(reason) => return Some(with_remedy(&reason)),
    };
    let last = base.index + entries.len() as u64;
    missing_part(log, identity, tip, (base, last, applied(log).0), &entries).map(|loss| with_remedy(&loss))
}

/// Builds the message that is stored with a lost log and shown to operators.
pub(super) fn with_remedy(cause: &dyn std::error::Error) -> String {
    format!("{cause}: remove this node from the consenters and add it again")
}

fn missing_part(
    log: &LogState,
    identity: &Identity,
    tip: &Tip,
    (base, last, applied): (LogPosition, u64, u64),
    entries: &[LogEntry],
) -> Option<LogLoss> {
    let commit = log.hard_state.commit.max(applied);
    if last < commit || applied < base.index {
        return Some(LogLoss::BehindCommit { last, commit });
    }
    if identity.votes_from != 0 {
        return None; // the log was never complete
    }
    if last == 0 {
        return Some(LogLoss::Empty);
    }
    let written = tip.metadata.raft_index;
    if identity.pulled >= written {
        return None;
    }
    if last < written {
        return Some(LogLoss::BehindLedger { last, written });
    }
    let is_other = written > base.index && !is_tip_at(tip, base, entries);
    is_other.then_some(LogLoss::OtherBlock(written))
}

/// Whether the log entry that the ledger's newest block refers to contains that block or an earlier block. A config
/// block may refer to the entry of the preceding block (`docs/spec/wire.md` §8).
fn is_tip_at(tip: &Tip, base: LogPosition, entries: &[LogEntry]) -> bool {
    let at = tip.metadata.raft_index.checked_sub(base.index + 1);
    let entry = at.and_then(|at| entries.get(usize::try_from(at).ok()?));
    let Some(entry) = entry else {
        return false;
    };
    let header = Block::decode(entry.data.clone())
        .ok()
        .and_then(|block| block.header);
    header.is_some_and(|header| {
        header.number < tip.number.0 || (header.number == tip.number.0 && header_hash(&header) == tip.hash)
    })
}
