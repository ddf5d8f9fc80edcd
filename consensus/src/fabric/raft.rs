//! Converts the Raft log of a channel.

use prost::Message as _;
use protos::wire::common::Block;
use protos::wire::etcdraft::BlockMetadata;
use protos::{BlockNumber, ConsenterId};

use super::raft_files::{self, block_of};
use super::{Files, LogFiles, Refusal};
use crate::raft::ledger_only::loss_at;
use crate::raft::membership::needs_removed_member;
use crate::raft::{block_metadata, first_block_metadata, read_block_metadata};
use crate::stopped::LedgerEnd;
use crate::wal::{
    Checkpoint, EntryKind, HardState, Identity, LogEntry, LogState, LogWrite, MembersAt, VoterChange,
    change_voters, later_checkpoint,
};

pub(super) fn import(files: &dyn LogFiles, end: &LedgerEnd<'_>) -> Result<Option<LogWrite>, Refusal> {
    let log = read(files, end.number())?;
    if log.is_blank() {
        let needs_log = end.own.is_some() && end.number() > BlockNumber::GENESIS;
        return if needs_log { Err(Refusal::NoLog) } else { Ok(None) };
    }
    let Some(own) = end.own else {
        return Err(if is_ahead(&log, end) {
            Refusal::AheadOfLedger
        } else {
            Refusal::UnknownKey
        });
    };
    let log = LogState {
        identity: Some(Identity::new(own.id)),
        members: members_at(&log, applied_index(&log, end.number())),
        ..log
    };
    if find_loss(&log, end)?.is_some() {
        return Err(Refusal::BehindLedger);
    }
    // Fabric keeps one log for all of a node's IDs. If the ledger is behind, the log may belong to a later ID.
    if log.entries.iter().any(|entry| removes(entry, own.id)) {
        return Err(Refusal::UnfinishedChange);
    }
    let can_fetch = end.members.len() > 1 && log.members.voters.contains(&own.id);
    if is_ahead(&log, end) && !can_fetch {
        return Err(Refusal::AheadOfLedger);
    }
    // Treat blocks beyond the commit index as fetched. Fabric does not record which blocks it has fetched, so its
    // ledger cannot prove that an entry is committed.
    let written = written_index(end)?;
    let pulled = if written > log.hard_state.commit {
        written
    } else {
        0
    };
    Ok(Some(LogWrite {
        identity: Some(Identity {
            pulled,
            ..Identity::new(own.id)
        }),
        hard_state: Some(log.hard_state),
        members: Some(log.members),
        checkpoint: log.checkpoint,
        entries: log.entries,
        ..LogWrite::default()
    }))
}

/// Reads the log from the newest snapshot whose block is in the ledger, so that the entries supply all later blocks.
/// If those entries are incomplete, it starts from the newest snapshot.
fn read(files: &dyn LogFiles, tip: BlockNumber) -> Result<LogState, Refusal> {
    if !raft_files::has_log(files) {
        return Ok(LogState::default());
    }
    let (mut newest, mut in_ledger) = (None, None);
    for snapshot in raft_files::snapshots(files) {
        let snapshot = snapshot?;
        if snapshot.block_number <= tip {
            in_ledger = Some(snapshot);
            break;
        }
        newest.get_or_insert(snapshot);
    }
    match raft_files::read(files, in_ledger) {
        Err(Refusal::Gap(_)) if newest.is_some() => raft_files::read(files, newest),
        read => read,
    }
}

/// Returns the index of the last committed entry before the first block that the ledger lacks.
fn applied_index(log: &LogState, tip: BlockNumber) -> u64 {
    let missing = log.entries.iter().find(|entry| block_of(entry) > Some(tip));
    missing
        .map_or(u64::MAX, |entry| entry.index - 1)
        .min(log.hard_state.commit)
}

/// Computes the voters after the entry at `index`. The config cannot supply them, because Raft's membership change
/// follows the config block.
fn members_at(log: &LogState, index: u64) -> MembersAt {
    let initial = log.checkpoint.as_ref().map(|checkpoint| MembersAt {
        index: checkpoint.index,
        voters: checkpoint.voters.clone(),
    });
    let mut members = initial.unwrap_or_default();
    let is_applied_change = |entry: &&LogEntry| entry.index <= index && entry.kind == EntryKind::ConfChange;
    for entry in log.entries.iter().filter(is_applied_change) {
        change_voters(&mut members.voters, entry);
        members.index = entry.index;
    }
    members
}

pub(super) fn export(log: &LogState, end: &LedgerEnd<'_>, snapshot_bytes: usize) -> Result<Files, Refusal> {
    let id = log.identity.as_ref().map(|identity| identity.id);
    if end.own.is_some_and(|own| Some(own.id) != id) {
        return Err(Refusal::NotVoting);
    }
    if let Some(loss) = find_loss(log, end)? {
        return Err(Refusal::Lost(loss));
    }
    check_consenter_ids(end)?;
    // Ordain stores its commit index lazily. The entry of a block is committed, unless the block was fetched.
    let written = written_index(end)?;
    let is_from_log = log
        .identity
        .as_ref()
        .is_some_and(|identity| identity.pulled < written);
    let mut log = log.clone();
    log.hard_state.commit = log.hard_state.commit.max(if is_from_log { written } else { 0 });
    // Leave at most half a snapshot interval to replay. After a whole interval, Fabric takes a snapshot with the wrong
    // block and voters, or panics.
    log.checkpoint = later_checkpoint(&log, applied_index(&log, end.number()), snapshot_bytes / 2);
    if is_ahead(&log, end) {
        return Err(Refusal::AheadOfLedger);
    }
    Ok(files(&log, log.checkpoint.as_ref()))
}

/// Fabric reads the consenters' IDs only from its newest block, and numbers them from 1 if that block has none.
pub(super) fn check_consenter_ids(end: &LedgerEnd<'_>) -> Result<(), Refusal> {
    let current = BlockMetadata {
        raft_index: 0,
        ..ledger_metadata(end)?
    };
    let is_in_newest = matches!(read_block_metadata(end.newest), Ok(Some(_)));
    if is_in_newest || current == first_block_metadata(end.members.len()) {
        return Ok(());
    }
    Err(Refusal::Metadata(
        "it is missing, so Fabric would assign other IDs to the consenters".to_owned(),
    ))
}

/// Replaces the block in the snapshot of exported `files` with the ledger's copy, which `read_block` returns.
///
/// A block in the log has no consenter IDs. A Fabric member that lacks only this block stores the snapshot's copy, and
/// would run under another ID after its next restart.
pub fn complete_snapshot<E>(
    files: &mut Files,
    read_block: impl FnOnce(BlockNumber) -> Result<Option<Block>, E>,
) -> Result<(), E> {
    let Some(Ok(checkpoint)) = raft_files::snapshots(files).next() else {
        return Ok(());
    };
    let stored = read_block(checkpoint.block_number)?;
    let completed = stored.and_then(|stored| with_stored_block(checkpoint, &stored));
    files.extend(completed.as_ref().map(raft_files::snapshot_file));
    Ok(())
}

/// Replaces the checkpoint's block with the ledger's copy. Returns `None` if `stored` is another block, because the log
/// of a removed channel can belong to another chain with the same name.
pub(crate) fn with_stored_block(checkpoint: Checkpoint, stored: &Block) -> Option<Checkpoint> {
    let header = Block::decode(checkpoint.block.clone()).ok()?.header;
    (header == stored.header).then(|| Checkpoint {
        block: stored.encode_to_vec().into(),
        ..checkpoint
    })
}

pub(super) fn inactive_files(log: &LogState, tip: Option<BlockNumber>) -> Files {
    // Keep all entries if there is no ledger, because they may be the only copy of their blocks.
    let checkpoint = tip.and_then(|tip| later_checkpoint(log, applied_index(log, tip), 0));
    files(log, checkpoint.as_ref().or(log.checkpoint.as_ref()))
}

fn files(log: &LogState, checkpoint: Option<&Checkpoint>) -> Files {
    let base = checkpoint.map_or(0, |checkpoint| checkpoint.index);
    let state = HardState {
        // The commit index covers the snapshot and the last membership change. Fabric panics if it is below its
        // snapshot, and applies only committed changes.
        commit: log.hard_state.commit.max(base).max(log.members.index),
        ..log.hard_state
    };
    let later = log.entries.partition_point(|entry| entry.index <= base);
    raft_files::write(state, checkpoint, &log.entries[later..])
}

/// Whether the newest block has removed this node, and the others may need its vote to complete the removal. Fabric
/// would start as a follower.
pub(super) fn is_needed_for_removal(log: &LogState, end: &LedgerEnd<'_>) -> bool {
    let identity = log.identity.as_ref().filter(|identity| identity.lost.is_none());
    identity.is_some_and(|identity| {
        needs_removed_member(end.members.len())
            && log.members.voters.contains(&identity.id)
            && log.entries.iter().rev().find_map(block_of) == Some(end.number())
            && !log.entries.iter().any(|entry| removes(entry, identity.id))
    })
}

fn removes(entry: &LogEntry, id: ConsenterId) -> bool {
    entry.kind == EntryKind::ConfChange && VoterChange::decode(&entry.data) == Some(VoterChange::Remove(id))
}

fn is_ahead(log: &LogState, end: &LedgerEnd<'_>) -> bool {
    log.checkpoint
        .as_ref()
        .is_some_and(|checkpoint| checkpoint.block_number > end.number())
}

/// Returns the Raft index in the newest block.
fn written_index(end: &LedgerEnd<'_>) -> Result<u64, Refusal> {
    Ok(ledger_metadata(end)?.raft_index)
}

fn ledger_metadata(end: &LedgerEnd<'_>) -> Result<BlockMetadata, Refusal> {
    block_metadata(end.metadata, end.members.len()).map_err(|error| Refusal::Metadata(error.to_string()))
}

fn find_loss(log: &LogState, end: &LedgerEnd<'_>) -> Result<Option<String>, Refusal> {
    loss_at(log, end).map_err(|error| Refusal::Metadata(error.to_string()))
}
