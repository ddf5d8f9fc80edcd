//! What the log of a BFT member says about its votes, and the tools' view of it on a stopped node.
//!
//! The log lies in the engine of the raft logs. Where *all* members are stopped and have the same blocks, they may begin new
//! logs together, and vote at once.

use bytes::Bytes;
use prost::Message as _;
use protos::block::{SLOT_SIGNATURES, metadata};
use protos::wire::common::{Block, IdentifierHeader, OrdererBlockMetadata};
use protos::wire::smartbftprotos::ViewMetadata;
use protos::{BlockNumber, ChannelId, ConsenterId};

use super::records::Record;
use crate::raft::ledger_only::StoppedEngine;
use crate::raft::log::{EntryKind, Identity, LogEntry, LogState, LogWrite, RaftLog as _};
use crate::stopped::{LedgerEnd, LogCheck, StoppedLog};

/// What is known of the votes of a member.
#[derive(Clone, Debug, PartialEq)]
pub enum VoteHistory {
    /// All of them, oldest first.
    Records(Vec<Record>),
    /// There are none: the log is that of a raft channel, which this one was.
    OtherType,
    /// Those of a copied folder, whose original may have gone on.
    Copy,
    /// Nothing: there is no readable log, or it is from before the channel was removed.
    Nothing,
}

/// Whether the newest records of member `own` are missing: its last blocks, oldest first, have a signature of it that they do not
/// reach. The log's engine cannot tell damage at the end of its files from a crash in the middle of a write, and cuts there.
pub fn is_truncated(log: &LogState, own: ConsenterId, newest: &[Block]) -> bool {
    let is_own = log.identity.as_ref().is_some_and(|identity| identity.id == own);
    let VoteHistory::Records(records) = kept(log) else {
        return false;
    };
    let signed = newest.iter().rev().find_map(|block| signed_at(block, own));
    is_own && signed > records.iter().map(place).max()
}

/// View and sequence that a record reaches. They only rise, and so do those of blocks.
fn place(record: &Record) -> (u64, u64) {
    match record {
        Record::Proposed { pre_prepare, .. } => (pre_prepare.view, pre_prepare.seq),
        Record::Commit(commit) => (commit.view, commit.seq),
        Record::NewView(metadata) => (metadata.view_id, metadata.latest_sequence),
        // Nothing follows in the view that was left.
        Record::ViewChange { next_view } => (*next_view, u64::MAX),
    }
}

/// View and sequence of a block with a signature of this member. It has written its Commit before it gave that away.
fn signed_at(block: &Block, own: ConsenterId) -> Option<(u64, u64)> {
    let slot = metadata(block, SLOT_SIGNATURES).ok()?;
    let mut signatures = slot.signatures.iter();
    let is_signed = signatures.any(|signature| {
        let signer = IdentifierHeader::decode(signature.identifier_header.clone());
        signer.is_ok_and(|signer| u64::from(signer.identifier) == own.0)
    });
    let said = OrdererBlockMetadata::decode(slot.value).ok()?;
    let decided = ViewMetadata::decode(said.consenter_metadata).ok()?;
    is_signed.then_some((decided.view_id, decided.latest_sequence))
}

/// Reads a log.
pub fn kept(log: &LogState) -> VoteHistory {
    match &log.identity {
        None => return VoteHistory::Nothing,
        Some(identity) if identity.is_copied() => return VoteHistory::Copy,
        Some(identity) if identity.lost.is_some() || log.retired.is_some() => return VoteHistory::Nothing,
        Some(_) => {}
    }
    if log.checkpoint.is_some() || log.entries.iter().any(is_of_raft) {
        return VoteHistory::OtherType;
    }
    let records = log.entries.iter().map(|entry| Record::decode(&entry.data));
    records
        .collect::<Result<_, _>>()
        .map_or(VoteHistory::Nothing, VoteHistory::Records)
}

/// A raft log has blocks, changes of members, and empty entries.
fn is_of_raft(entry: &LogEntry) -> bool {
    let is_block = |data: &Bytes| Block::decode(data.clone()).is_ok_and(|block| block.header.is_some());
    entry.kind == EntryKind::ConfChange
        || entry.data.is_empty()
        || Record::decode(&entry.data).is_err() && is_block(&entry.data)
}

/// The index behind all that a log has, also of a former raft channel.
pub(super) fn next_record(log: &LogState) -> u64 {
    let last = log.entries.last().map(|entry| entry.index);
    let covered = log.checkpoint.as_ref().map(|checkpoint| checkpoint.index);
    last.max(covered).unwrap_or(0) + 1
}

/// A new log, for a member that has promised nothing to anybody.
pub(super) fn new_log(id: ConsenterId) -> LogWrite {
    LogWrite {
        identity: Some(Identity {
            id,
            lost: None,
            votes_from: 0,
            pulled: 0,
        }),
        resets: true,
        ..LogWrite::default()
    }
}

/// The BFT logs of a stopped node; none if it has none.
pub struct StoppedBft(pub StoppedEngine);

impl StoppedLog for StoppedBft {
    fn judge(&self, end: &LedgerEnd<'_>) -> LogCheck {
        let log = match &*self.0 {
            None => LogState::default(),
            Some(Err(error)) => return LogCheck::Loss(format!("the log cannot be opened: {error}")),
            Some(Ok(log)) => match log.load(end.channel) {
                Ok(log) => log,
                Err(error) => return LogCheck::Loss(error.to_string()),
            },
        };
        let is_new = end.number() == BlockNumber::GENESIS || end.own.is_none();
        let (newest, others) = (std::slice::from_ref(end.newest), end.members.len() > 1);
        match kept(&log) {
            VoteHistory::Nothing if is_new => LogCheck::Good,
            VoteHistory::Nothing => LogCheck::Note(
                "this node is a consenter without a log of its votes: it votes again once the others have decided another \
                 block"
                    .to_owned(),
            ),
            VoteHistory::Copy => LogCheck::Loss(
                "the log of its votes is a copy: it votes again once the others have decided another block; if all \
                 members were moved or restored, use `orderer ledger accept-copy`"
                    .to_owned(),
            ),
            VoteHistory::OtherType => LogCheck::Good,
            VoteHistory::Records(_) if others && end.own.is_some_and(|own| is_truncated(&log, own.id, newest)) => LogCheck::Loss(
                "the newest records are missing in the log of its votes: it votes again once the others have decided \
                 another block"
                    .to_owned(),
            ),
            VoteHistory::Records(records) => judge_records(&records, end),
        }
    }

    fn begin_anew(&self, end: &LedgerEnd<'_>) -> Result<u64, String> {
        let log = match &*self.0 {
            Some(Ok(log)) => log,
            Some(Err(error)) => return Err(format!("the log cannot be opened: {error}")),
            None => return Err("the node has no log".to_owned()),
        };
        let own = end.own.ok_or("this node is not a consenter")?;
        let found = log.load(end.channel).map_err(|error| error.to_string())?;
        let decided = last_decision(end);
        let next = decided.latest_sequence + 1;
        let begins = LogEntry {
            index: next_record(&found),
            term: decided.view_id,
            kind: EntryKind::Normal,
            data: Record::NewView(decided).encode(),
        };
        let write = LogWrite {
            entries: vec![begins],
            ..new_log(own.id)
        };
        let written = log.write(&[(end.channel.clone(), write)]);
        written.map_err(|error| error.to_string())?;
        Ok(next)
    }

    /// The engine accepts a copy for all channels of the node.
    fn accept_copy(&self) -> Result<Vec<ChannelId>, String> {
        match &*self.0 {
            Some(Ok(log)) => log.accept_copy().map_err(|error| error.to_string()),
            Some(Err(error)) => Err(format!("the log cannot be opened: {error}")),
            None => Ok(Vec::new()),
        }
    }
}

/// The ledger may be behind the log, and never for long.
fn judge_records(records: &[Record], end: &LedgerEnd<'_>) -> LogCheck {
    let voted = records.iter().filter_map(|record| match record {
        Record::Proposed { pre_prepare, .. } => Some(pre_prepare.seq),
        Record::Commit(commit) => Some(commit.seq),
        Record::NewView(metadata) => Some(metadata.latest_sequence),
        Record::ViewChange { .. } => None,
    });
    let (voted, decided) = (voted.max().unwrap_or(0), last_decision(end).latest_sequence);
    if voted > decided.saturating_add(1) {
        return LogCheck::Note(format!(
            "this member has voted for sequence {voted}, and its ledger ends with {decided}: it fetches the missing blocks \
             from the others"
        ));
    }
    LogCheck::Good
}

/// View and sequence of the newest block.
fn last_decision(end: &LedgerEnd<'_>) -> ViewMetadata {
    let metadata = ViewMetadata::decode(end.metadata.0.clone()).unwrap_or_default();
    ViewMetadata {
        view_id: metadata.view_id,
        latest_sequence: metadata.latest_sequence,
        ..ViewMetadata::default()
    }
}

#[cfg(test)]
mod tests {
    use protos::block::next;
    use protos::wire::smartbftprotos::Commit;

    use super::*;
    use crate::bft::proposal::{Decision, into_block};
    use crate::bft::testing::{decide, genesis};
    use crate::raft::EngineLog;
    use crate::raft::log::{HardState, RaftLog, RetiredLogOrigin};

    const OWN: ConsenterId = ConsenterId(3);

    fn commit(seq: u64) -> Record {
        Record::Commit(Commit {
            seq,
            ..Commit::default()
        })
    }

    fn entry(index: u64, data: Bytes) -> LogEntry {
        LogEntry {
            index,
            term: 0,
            kind: EntryKind::Normal,
            data,
        }
    }

    /// What a log says after these writes.
    fn written(writes: impl IntoIterator<Item = LogWrite>) -> LogState {
        let mut log = LogState::default();
        writes.into_iter().for_each(|write| log.apply(&write));
        log
    }

    fn votes() -> LogWrite {
        LogWrite {
            entries: vec![entry(1, commit(7).encode())],
            ..new_log(OWN)
        }
    }

    #[test]
    fn votes_count_unless_they_are_a_copy_or_from_before_a_removal() {
        assert_eq!(kept(&LogState::default()), VoteHistory::Nothing);
        let log = written([votes()]);
        assert_eq!(kept(&log), VoteHistory::Records(vec![commit(7)]));
        let mut copy = log.clone();
        copy.identity = copy.identity.and_then(Identity::copied);
        assert_eq!(kept(&copy), VoteHistory::Copy);
        copy.identity = copy.identity.and_then(Identity::accepted);
        assert_eq!(copy, log);
        let mut damaged = log;
        damaged.identity = Some(Identity::unreadable(OWN, "damage"));
        assert_eq!(kept(&damaged), VoteHistory::Nothing);
    }

    #[test]
    fn a_log_is_cut_off_where_blocks_have_later_signatures_of_its_member() {
        let first = decide(&genesis(), "a", &[1, 2, 3]);
        let second = decide(&first, "b", &[2, 3, 1]);
        let third = decide(&second, "c", &[1, 2, 4]);
        let block = |decision: &Decision| into_block(&decision.proposal, &decision.signatures).unwrap();
        let newest = [&first, &second, &third].map(block);
        let log = |record: Record| {
            let write = LogWrite {
                entries: vec![entry(1, record.encode())],
                ..new_log(OWN)
            };
            written([write])
        };
        assert!(is_truncated(&log(commit(1)), OWN, &newest));
        assert!(!is_truncated(&log(commit(1)), OWN, &newest[..1]));
        assert!(
            !is_truncated(&log(commit(2)), OWN, &newest),
            "others decided the third one"
        );
        assert!(
            !is_truncated(&log(commit(1)), ConsenterId(2), &newest),
            "it is of another member"
        );
        let left = Record::ViewChange { next_view: 0 };
        assert!(
            !is_truncated(&log(left), OWN, &newest),
            "it signs nothing more in that view"
        );
    }

    #[test]
    fn the_log_of_a_raft_channel_is_told_from_one_that_is_lost() {
        let block = next(BlockNumber(5), &[1; 32], vec![Bytes::from_static(b"x")]);
        let raft = LogWrite {
            hard_state: Some(HardState {
                term: 2,
                vote: 1,
                commit: 1,
            }),
            entries: vec![entry(1, Bytes::new()), entry(2, block.encode_to_vec().into())],
            ..new_log(OWN)
        };
        assert_eq!(kept(&written([raft.clone()])), VoteHistory::OtherType);
        let mut first = votes();
        first.entries[0].index = 3;
        assert_eq!(
            kept(&written([raft, first])),
            VoteHistory::Records(vec![commit(7)])
        );
    }

    #[test]
    fn a_channel_that_is_removed_leaves_its_votes_and_one_that_returns_does_not_count_them() {
        let folder = tempfile::tempdir().unwrap();
        let log = EngineLog::open(&folder.path().join("wal"), &folder.path().join("snap")).unwrap();
        let channel = ChannelId::parse("ch").unwrap();
        log.write(&[(channel.clone(), votes())]).unwrap();
        let retired = RetiredLogOrigin {
            genesis: [1; 32],
            first: None,
            members: Bytes::new(),
        };
        log.retire(&channel, retired).unwrap();
        log.remove(&channel).unwrap();
        let left = log.load(&channel).unwrap();
        assert_eq!(left.entries, votes().entries);
        assert_eq!(kept(&left), VoteHistory::Nothing);
        let mut first = votes();
        first.entries[0].index = 2;
        log.write(&[(channel.clone(), first)]).unwrap();
        let anew = log.load(&channel).unwrap();
        assert_eq!(kept(&anew), VoteHistory::Records(vec![commit(7)]));
    }
}
