//! Creates a Raft log for a member that has only blocks, such as blocks ordered by other software, and checks whether a
//! log matches a ledger.
//!
//! When *all* members of a channel are stopped, have the same blocks, and never use their old logs again, they may
//! start new logs that contain only a checkpoint with the latest block. The rules in
//! `docs/adr/017-raft-log-loss.md` protect members that rely on an old log, and in this case
//! there are none.
//!
//! The new log starts above all old logs: its checkpoint's index and term are both the latest block's Raft index plus
//! [`GAP`]. Each leader's first entry uses an index, so an old log has fewer terms than entries, apart from failed
//! elections. A member started with its old log by mistake therefore cannot be elected, and installs the new checkpoint
//! like any lagging follower.

use std::sync::Arc;

use prost::Message as _;
use protos::wire::common::Block;
use protos::wire::etcdraft::BlockMetadata;
use protos::{BlockNumber, ChannelId, ConsenterId};

use super::block_metadata::wrap;
use super::core::{Tip, find_loss};
use super::error::StateError;
use super::members::block_metadata;
use super::node::window::block_number;
use super::opening::tip_of;
use crate::ConsenterMetadata;
use crate::meter::NoMeter;
use crate::saving::{Exit, Exits};
use crate::stopped::{LedgerEnd, LogCheck, RepairError, StoppedLog, open_log};
use crate::wal::{
    Checkpoint, EntryKind, HardState, Identity, LogState, LogWrite, Loss, MembersAt, StoppedWal, Wal,
};

/// Offset of a new log's first index from the newest block's raft index.
pub const GAP: u64 = 1 << 20;

/// Replaces the log of `channel` with a log for member `id` that starts at block `newest`. `metadata` is the latest
/// Raft metadata in the ledger. Returns the first index.
pub fn reset_log(
    log: &dyn Wal,
    channel: &ChannelId,
    id: ConsenterId,
    newest: &Block,
    metadata: &BlockMetadata,
) -> Result<u64, RepairError> {
    let tip = tip_at(newest.clone(), metadata.clone()).map_err(unusable_ledger)?;
    let write = new_log(id, &tip);
    let index = write.members.as_ref().map_or(0, |members| members.index);
    log.write(&[(channel.clone(), write)])?;
    Ok(index)
}

const LOG_NAME: &str = "raft log";

/// The Raft logs of a stopped node.
pub struct StoppedRaft(pub StoppedWal);

impl StoppedLog for StoppedRaft {
    fn check(&self, end: &LedgerEnd<'_>) -> LogCheck {
        let log = match open_log(&self.0, LOG_NAME) {
            Err(RepairError::NoLog { .. }) => return without_log(end),
            Err(error) => return LogCheck::Loss(error.to_string()),
            Ok(log) => log.load(end.channel),
        };
        let log = match log {
            Ok(log) if log.is_blank() => return without_log(end),
            Ok(log) => log,
            Err(error) => return LogCheck::Loss(error.to_string()),
        };
        let loss = loss_at(&log, end).unwrap_or_else(|error| Some(error.to_string()));
        match (loss, &log.identity, end.own) {
            (Some(reason), _, _) => LogCheck::Loss(reason),
            (None, Some(identity), Some(own)) if identity.id != own.id => LogCheck::Note(format!(
                "the raft log belongs to member {}, but this node is member {} in the latest config: the \
                 node will start a new log",
                identity.id, own.id
            )),
            _ => LogCheck::Good,
        }
    }

    fn accept_copy(&self) -> Result<Vec<ChannelId>, RepairError> {
        Ok(open_log(&self.0, LOG_NAME)?.accept_copy()?)
    }

    fn reset(&self, end: &LedgerEnd<'_>) -> Result<u64, RepairError> {
        let log = open_log(&self.0, LOG_NAME)?;
        let own = end.own.ok_or(RepairError::NotMember)?;
        let metadata = block_metadata(end.metadata, end.members.len()).map_err(unusable_ledger)?;
        reset_log(log, end.channel, own.id, end.newest, &metadata)
    }

    fn allow_vote(&self, end: &LedgerEnd<'_>) -> Result<bool, RepairError> {
        let log = open_log(&self.0, LOG_NAME)?;
        let own = end.own.ok_or(RepairError::NotMember)?;
        let metadata = block_metadata(end.metadata, end.members.len()).map_err(unusable_ledger)?;
        let tip = tip_at(end.newest.clone(), metadata).map_err(unusable_ledger)?;
        let found = log.load(end.channel)?;
        let Some(write) = allow_vote(&found, own.id, &tip) else {
            return Ok(false);
        };
        let mut exits = Exits::default();
        if write.save.is_some() {
            exits.leave(found.saved.envelopes.len(), &Exit::copied_log());
        }
        log.write(&[(end.channel.clone(), write)])?;
        exits.report(end.channel, &NoMeter);
        Ok(true)
    }

    fn blocks(&self, channel: &ChannelId) -> Result<Vec<Block>, RepairError> {
        let entries = open_log(&self.0, LOG_NAME)?.load(channel)?.entries.into_iter();
        let blocks = entries.filter(|entry| entry.kind == EntryKind::Normal && !entry.data.is_empty());
        Ok(blocks
            .filter_map(|entry| Block::decode(entry.data).ok())
            .collect())
    }

    fn start_under_new_id(&self, end: &LedgerEnd<'_>) -> Result<bool, RepairError> {
        let own = end.own.ok_or(RepairError::NotMember)?;
        let log = open_log(&self.0, LOG_NAME)?.load(end.channel)?;
        let has_started = log.checkpoint.is_some() || !log.entries.is_empty();
        if has_started && log.identity.is_some_and(|identity| identity.id == own.id) {
            return Ok(false);
        }
        self.reset(end).map(|_| true)
    }
}

/// Returns the metadata for a config block that replaces all `old` consenters with `new` consenters. All get unused
/// ids, so that no node resumes its old log.
pub fn with_new_ids(
    before: &ConsenterMetadata,
    old: usize,
    new: usize,
) -> Result<ConsenterMetadata, StateError> {
    let before = block_metadata(before, old)?;
    let next_consenter_id = before.next_consenter_id.saturating_add(new as u64);
    let metadata = BlockMetadata {
        consenter_ids: (before.next_consenter_id..next_consenter_id).collect(),
        next_consenter_id,
        raft_index: before.raft_index.saturating_add(1),
    };
    Ok(wrap(ConsenterMetadata(metadata.encode_to_vec().into())))
}

/// Returns the write that lets member `id` vote until a leader sends it entries, or `None` if the member needs no
/// permission. The term, the vote and any entries that could prevent a wrong vote are kept.
pub fn allow_vote(log: &LogState, id: ConsenterId, tip: &Tip) -> Option<LogWrite> {
    if tip.metadata.consenter_ids == [id.0] {
        return waits_for_removed_peer(log, id, tip).then(|| new_log(id, tip));
    }
    // An outdated ledger may assign an older id than the log has.
    let own = log.identity.as_ref().filter(|own| own.id >= id);
    if own.is_some_and(|own| own.votes_from == 0) && loss(log, tip).is_none() {
        return None;
    }
    let identity = Identity {
        votes_from: Identity::VOTE_ALLOWED,
        pulled: u64::MAX,
        ..Identity::new(own.map_or(id, |own| own.id))
    };
    // This member does not campaign, so an uncommitted entry that its only peer lacks would prevent every election.
    let is_redundant = own.is_some_and(Identity::is_copied) && peer_has_committed_entries(log, tip);
    let resets = own.is_none() || is_redundant || find_loss(log, &identity, tip).is_some();
    Some(LogWrite {
        identity: Some(identity),
        resets,
        hard_state: resets.then_some(HardState {
            commit: 0,
            ..log.hard_state
        }),
        members: resets.then(MembersAt::default),
        // The original of a copy orders the saved envelopes.
        save: own.is_some_and(Identity::is_copied).then(Box::default),
        // This record may be outdated.
        participants: Some(Box::default()),
        ..LogWrite::default()
    })
}

/// Whether the log has two voters, which have committed a block since its last membership entry. Each of them then has
/// all of its committed entries.
fn peer_has_committed_entries(log: &LogState, tip: &Tip) -> bool {
    let since = log.members.index;
    let mut later = log.entries.iter().filter(|entry| entry.index > since);
    log.members.voters.len() == 2
        && tip.metadata.raft_index >= since
        && later.all(|entry| entry.kind == EntryKind::Normal)
}

/// Whether the only consenter has an intact log that still lists a second voter, and no block that the ledger lacks.
fn waits_for_removed_peer(log: &LogState, id: ConsenterId, tip: &Tip) -> bool {
    let blocks = log.entries.iter().filter(|entry| entry.kind == EntryKind::Normal);
    let checkpoint = log.checkpoint.iter().map(|checkpoint| checkpoint.block_number.0);
    let newest = blocks
        .filter_map(|entry| block_number(&entry.data))
        .chain(checkpoint)
        .max();
    let voters = &log.members.voters;
    voters.len() == 2 && voters.contains(&id) && newest == Some(tip.number.0) && loss(log, tip).is_none()
}

fn unusable_ledger(error: StateError) -> RepairError {
    RepairError::Ledger(Arc::new(error))
}

fn without_log(end: &LedgerEnd<'_>) -> LogCheck {
    if end.number() == BlockNumber::GENESIS || end.own.is_none() {
        return LogCheck::Good;
    }
    let then = if end.members.len() == 1 {
        "as the only consenter, it will not order transactions until an operator confirms that its ledger is up to date"
    } else {
        "it will not vote until it has replicated the leader's log"
    };
    LogCheck::Note(format!(
        "this node is a consenter but has no raft log for the channel: {then}"
    ))
}

/// Returns the write that replaces a log with a new log that starts after `tip`.
pub(super) fn new_log(id: ConsenterId, tip: &Tip) -> LogWrite {
    let metadata = &tip.metadata;
    let index = metadata.raft_index.saturating_add(GAP);
    let voters: Vec<_> = metadata.consenter_ids.iter().copied().map(ConsenterId).collect();
    LogWrite {
        identity: Some(Identity::new(id)),
        hard_state: Some(HardState {
            term: index,
            vote: 0,
            commit: index,
        }),
        members: Some(MembersAt {
            index,
            voters: voters.clone(),
        }),
        checkpoint: Some(Checkpoint {
            index,
            term: index,
            voters,
            block_number: tip.number,
            block: tip.entry.clone(),
        }),
        resets: true,
        ..LogWrite::default()
    }
}

fn tip_at(newest: Block, metadata: BlockMetadata) -> Result<Tip, StateError> {
    let number = newest.header.as_ref().map_or(0, |header| header.number);
    tip_of(BlockNumber(number), newest, metadata)
}

/// Returns evidence that part of `log` is lost, or `None` if the log is complete or never existed. `newest` is the
/// ledger's latest block and `metadata` its latest Raft metadata.
pub fn detect_loss(log: &LogState, newest: Block, metadata: BlockMetadata) -> Option<String> {
    match tip_at(newest, metadata) {
        Ok(tip) => loss(log, &tip),
        Err(error) => Some(error.to_string()),
    }
}

/// Like `detect_loss`, for the ledger of a stopped node.
pub(crate) fn loss_at(log: &LogState, end: &LedgerEnd<'_>) -> Result<Option<String>, StateError> {
    let metadata = block_metadata(end.metadata, end.members.len())?;
    Ok(detect_loss(log, end.newest.clone(), metadata))
}

/// Like `detect_loss`, for a known tip.
pub(super) fn loss(log: &LogState, tip: &Tip) -> Option<String> {
    let identity = log.identity.as_ref()?;
    let recorded = identity.lost.as_ref().map(Loss::to_string);
    recorded.or_else(|| find_loss(log, identity, tip))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protos::block::next;

    use super::*;
    use crate::testing::spawn::between_spawns;
    use crate::wal::EngineLog;

    fn metadata(raft_index: u64) -> BlockMetadata {
        BlockMetadata {
            consenter_ids: vec![1, 3, 4],
            next_consenter_id: 5,
            raft_index,
        }
    }

    fn block() -> Block {
        next(BlockNumber(7), &[1; 32], vec![Bytes::from_static(b"envelope")])
    }

    fn started_log() -> LogState {
        let folder = tempfile::tempdir().unwrap();
        let (wal, snap) = (folder.path().join("wal"), folder.path().join("snap"));
        let channel = ChannelId::parse("ch1").unwrap();
        let log = EngineLog::open(&wal, &snap).unwrap();
        for _ in 0..2 {
            let index = reset_log(&log, &channel, ConsenterId(3), &block(), &metadata(20)).unwrap();
            assert_eq!(index, 20 + GAP);
        }
        drop(log);
        let log = between_spawns(|| EngineLog::open(&wal, &snap)).unwrap();
        log.load(&channel).unwrap()
    }

    #[test]
    fn new_log_starts_above_old_log_and_is_complete() {
        let log = started_log();
        let checkpoint = log.checkpoint.clone().unwrap();
        assert_eq!((checkpoint.index, checkpoint.term), (20 + GAP, 20 + GAP));
        assert_eq!(checkpoint.block_number, BlockNumber(7));
        assert_eq!(checkpoint.voters, [1, 3, 4].map(ConsenterId));
        assert_eq!(log.identity.as_ref().unwrap().id, ConsenterId(3));
        assert_eq!(detect_loss(&log, block(), metadata(20)), None);
    }

    #[test]
    fn log_behind_ledger_is_distinguished_from_missing_log() {
        let mut log = started_log();
        log.checkpoint = None;
        assert!(detect_loss(&log, block(), metadata(20)).is_some());
        assert_eq!(detect_loss(&LogState::default(), block(), metadata(20)), None);
        let mut log = started_log();
        log.identity.as_mut().unwrap().lost = Some(Loss::Incomplete("deleted".to_owned()));
        assert_eq!(
            detect_loss(&log, block(), metadata(20)).as_deref(),
            Some("deleted")
        );
    }
}
