//! Reads a BFT member's vote history from its log, and gives offline tools access to the log of a stopped node.
//!
//! If *all* members are stopped and have the same blocks, they may start new logs together and vote immediately.

use bytes::Bytes;
use identity::{Certificate, HashFamily};
use prost::Message as _;
use protos::wire::common::Block;
use protos::wire::smartbftprotos::ViewMetadata;
use protos::{BlockNumber, ChannelId, ConfigSeq, ConsenterId};

use super::proposal::Decision;
use super::reach::LogReach;
use super::records::Record;
use crate::member::{Member, MemberIdentity};
use crate::stopped::{LedgerEnd, LogCheck, RepairError, StoppedLog, open_log};
use crate::support::Keys;
use crate::wal::StoppedWal;
use crate::wal::{EntryKind, Identity, LogEntry, LogState, LogWrite, Wal as _};

/// The vote history found in a member's log.
#[derive(Clone, Debug, PartialEq)]
pub enum VoteHistory {
    /// The complete history, oldest first.
    Records(Vec<Record>),
    /// No votes: the log dates from when the channel used Raft.
    OtherType,
    /// The log was copied from another directory, and the original may contain later votes.
    Copy,
    /// Unknown: there is no readable log, or it predates the removal of the channel.
    Nothing,
}

/// Returns whether any of the `newest` blocks carries a signature by `own` that the log has no record of. The log
/// engine cannot distinguish corruption at the end of its files from a crash during a write, and truncates the log in
/// both cases. A leftover Raft log has no records at all. `verify` also gets the signed block.
pub fn is_truncated(
    log: &LogState,
    own: &Member,
    newest: &[Block],
    verify: impl Fn(&Block, &MemberIdentity, &[u8], &[u8]) -> bool,
) -> bool {
    let records = match kept(log) {
        VoteHistory::Records(records) => records,
        VoteHistory::OtherType => Vec::new(),
        VoteHistory::Copy | VoteHistory::Nothing => return false,
    };
    // All of these blocks are in the ledger, so there is no need to limit the reach to the ledger's last sequence.
    let reach = LogReach::from_records(&records, u64::MAX);
    let mut blocks = newest.iter().rev();
    blocks.any(|block| {
        reach.is_missing_vote_for(block, own, |signer, message, signature| {
            verify(block, signer, message, signature)
        })
    })
}

/// Returns the write that marks a log as incomplete. The mark is needed because the block that proves the loss may no
/// longer be among the newest blocks at the next start.
pub(super) fn mark_incomplete(id: ConsenterId) -> LogWrite {
    LogWrite {
        identity: Some(Identity::without_log(
            id,
            "the log is missing votes that this member has signed".to_owned(),
        )),
        ..LogWrite::default()
    }
}

/// Returns the vote history in a log.
pub fn kept(log: &LogState) -> VoteHistory {
    match &log.identity {
        None => return VoteHistory::Nothing,
        Some(identity) if identity.is_copied() => return VoteHistory::Copy,
        Some(identity) if identity.lost.is_some() || log.retired.is_some() => return VoteHistory::Nothing,
        Some(_) => {}
    }
    if is_raft_log(log) {
        return VoteHistory::OtherType;
    }
    let records = log.entries.iter().map(|entry| Record::decode(&entry.data));
    records
        .collect::<Result<_, _>>()
        .map_or(VoteHistory::Nothing, VoteHistory::Records)
}

pub(crate) fn is_raft_log(log: &LogState) -> bool {
    log.checkpoint.is_some() || log.entries.iter().any(is_raft_entry)
}

/// A Raft log contains blocks, membership changes and empty entries.
fn is_raft_entry(entry: &LogEntry) -> bool {
    let is_block = |data: &Bytes| Block::decode(data.clone()).is_ok_and(|block| block.header.is_some());
    entry.kind == EntryKind::ConfChange
        || entry.data.is_empty()
        || Record::decode(&entry.data).is_err() && is_block(&entry.data)
}

/// Returns the index after the last entry of a log, including entries from a former Raft channel.
pub(super) fn next_record(log: &LogState) -> u64 {
    let last = log.entries.last().map(|entry| entry.index);
    let covered = log.checkpoint.as_ref().map(|checkpoint| checkpoint.index);
    last.max(covered).unwrap_or(0) + 1
}

/// Returns the write that starts a new log for a member that has never voted.
pub(crate) fn new_log(id: ConsenterId) -> LogWrite {
    LogWrite {
        identity: Some(Identity::new(id)),
        resets: true,
        ..LogWrite::default()
    }
}

/// The BFT logs of a stopped node, if it has any.
pub struct StoppedBft(pub StoppedWal);

const LOG_NAME: &str = "log";

impl StoppedLog for StoppedBft {
    fn check(&self, end: &LedgerEnd<'_>) -> LogCheck {
        let log = match &*self.0 {
            None => LogState::default(),
            Some(Err(error)) => return LogCheck::Loss(format!("the log cannot be opened: {error}")),
            Some(Ok(log)) => match log.load(end.channel) {
                Ok(log) => log,
                Err(error) => return LogCheck::Loss(error.to_string()),
            },
        };
        match kept(&log) {
            VoteHistory::Copy => LogCheck::Loss(
                "the vote log is a copy: this member will resume voting once the other members have decided \
                 more blocks; if all members were moved or restored, run `orderer ledger accept-copy`"
                    .to_owned(),
            ),
            VoteHistory::Nothing if is_missing_votes(&log, end) => LogCheck::Note(
                "this node is a consenter without a vote log: it will resume voting once the other members \
                 have decided more blocks"
                    .to_owned(),
            ),
            _ if is_missing_votes(&log, end) => LogCheck::Loss(
                "the newest records are missing from the vote log: this member will resume voting once the \
                 other members have decided more blocks"
                    .to_owned(),
            ),
            VoteHistory::Nothing | VoteHistory::OtherType => LogCheck::Good,
            VoteHistory::Records(records) => check_records(&records, end),
        }
    }

    fn accept_loss(&self, end: &LedgerEnd<'_>) -> Result<bool, RepairError> {
        let found = open_log(&self.0, LOG_NAME)?.load(end.channel)?;
        if !is_missing_votes(&found, end) {
            return Ok(false);
        }
        self.reset(end).map(|_| true)
    }

    fn reset(&self, end: &LedgerEnd<'_>) -> Result<u64, RepairError> {
        let log = open_log(&self.0, LOG_NAME)?;
        let own = end.own.ok_or(RepairError::NotMember)?;
        let found = log.load(end.channel)?;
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
        log.write(&[(end.channel.clone(), write)])?;
        Ok(next)
    }

    /// The log engine accepts a copied log for all of the node's channels at once.
    fn accept_copy(&self) -> Result<Vec<ChannelId>, RepairError> {
        match &*self.0 {
            Some(Ok(log)) => log.accept_copy().map_err(RepairError::Log),
            Some(Err(error)) => Err(RepairError::Open {
                name: LOG_NAME,
                source: error.clone(),
            }),
            None => Ok(Vec::new()),
        }
    }
}

/// Whether this node is one of several members, and its log is missing, unreadable or truncated.
pub(crate) fn is_missing_votes(log: &LogState, end: &LedgerEnd<'_>) -> bool {
    let Some(own) = end.own.filter(|_| end.members.len() > 1) else {
        return false;
    };
    match kept(log) {
        VoteHistory::Nothing => end.number() > BlockNumber::GENESIS || is_marked_lost(log),
        _ => is_truncated(
            log,
            own,
            std::slice::from_ref(end.newest),
            |_, signer, message, signature| verify_without_config(signer, message, signature),
        ),
    }
}

/// Whether the log was marked as unreadable or incomplete. That is evidence of votes, regardless of the ledger's
/// contents.
pub(super) fn is_marked_lost(log: &LogState) -> bool {
    log.identity.as_ref().is_some_and(|own| own.lost.is_some())
}

/// Verifies this member's signature on a stored or fetched block. The current config may have replaced or revoked the
/// identity that was valid for that block.
pub(super) fn verify_own_vote(
    keys: &(impl Keys + ?Sized),
    signer: &MemberIdentity,
    message: &[u8],
    signature: &[u8],
) -> bool {
    keys.verify(signer, message, signature) || verify_without_config(signer, message, signature)
}

/// Tries both hash families, because only the signer's MSP specifies which one applies.
fn verify_without_config(signer: &MemberIdentity, message: &[u8], signature: &[u8]) -> bool {
    Certificate::from_pem(&signer.certificate).is_ok_and(|certificate| {
        let mut families = [HashFamily::Sha2, HashFamily::Sha3].into_iter();
        families.any(|hash| certificate.public_key().verify(hash, message, signature))
    })
}

/// Compares the log records with the ledger. The ledger may temporarily be behind the log.
fn check_records(records: &[Record], end: &LedgerEnd<'_>) -> LogCheck {
    let voted = records.iter().filter_map(|record| match record {
        Record::Proposed { pre_prepare, .. } => Some(pre_prepare.seq),
        Record::Commit(commit) => Some(commit.seq),
        Record::NewView(metadata) => Some(metadata.latest_sequence),
        Record::ViewChange { .. } => None,
    });
    let (voted, decided) = (voted.max().unwrap_or(0), last_decision(end).latest_sequence);
    if voted > decided.saturating_add(1) {
        return LogCheck::Note(format!(
            "this member has voted for sequence {voted}, but its ledger ends at sequence {decided}: it will \
             fetch the missing blocks from other members"
        ));
    }
    LogCheck::Good
}

/// View and sequence of the newest block, as the core reads them.
pub(crate) fn last_decision(end: &LedgerEnd<'_>) -> ViewMetadata {
    // The config sequence does not affect the metadata.
    let decision = Decision::from_block(end.newest, ConfigSeq(0));
    let metadata = decision.map_or_default(|decision| decision.metadata());
    ViewMetadata {
        view_id: metadata.view_id,
        latest_sequence: metadata.latest_sequence,
        ..ViewMetadata::default()
    }
}

#[cfg(test)]
mod tests {
    use protos::block::{SLOT_SIGNATURES, metadata, next, orderer_metadata_value};
    use protos::wire::smartbftprotos::Commit;

    use super::*;
    use crate::ConsenterMetadata;
    use crate::bft::proposal::into_block;
    use crate::bft::testing::{TestKeys, config, decide, genesis, raft_config};
    use crate::wal::EngineLog;
    use crate::wal::{HardState, RetiredLogOrigin, Wal};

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

    /// Returns the state of a log after these writes.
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
    fn copied_or_retired_log_has_no_usable_votes() {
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
    fn later_own_signature_reveals_truncated_log() {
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
        let own = &config([OWN.0]).members[0];
        let signed_second = Record::Commit(Commit {
            seq: 2,
            signature: Some(second.signatures[1].clone()),
            ..Commit::default()
        });
        let is_cut = |record, newest: &[Block]| {
            is_truncated(&log(record), own, newest, |_, signer, message, signature| {
                TestKeys(OWN.0).verify(signer, message, signature)
            })
        };
        assert!(is_cut(commit(1), &newest));
        assert!(is_cut(commit(2), &newest), "the log has another Commit");
        assert!(!is_cut(commit(2), &newest[..1]));
        assert!(!is_cut(signed_second, &newest), "others decided the third one");
        assert!(
            !is_truncated(&log(commit(1)), own, &newest, |_, _, _, _| false),
            "the signatures are of another key"
        );
        let left = Record::ViewChange { next_view: 0 };
        assert!(!is_cut(left, &newest), "it signs nothing more in that view");
    }

    #[test]
    fn new_log_ignores_view_claimed_by_migration_block() {
        let claimed = ViewMetadata {
            view_id: 1 << 60,
            latest_sequence: 1 << 60,
            ..ViewMetadata::default()
        };
        let claimed = Bytes::from(claimed.encode_to_vec());
        let mut newest = raft_config(&into_block(&genesis().proposal, &[]).unwrap());
        let mut slot = metadata(&newest, SLOT_SIGNATURES).unwrap();
        slot.value = orderer_metadata_value(BlockNumber(1), claimed.clone());
        newest.metadata.as_mut().unwrap().metadata[SLOT_SIGNATURES] = slot.encode_to_vec().into();

        let folder = tempfile::tempdir().unwrap();
        let log = EngineLog::open(&folder.path().join("wal"), &folder.path().join("snap"));
        let members = config(1..=4).members;
        let end = LedgerEnd {
            channel: &ChannelId::parse("ch").unwrap(),
            newest: &newest,
            metadata: &ConsenterMetadata(claimed),
            members: &members,
            own: members.first(),
        };
        assert_eq!(StoppedBft(Some(log).into()).reset(&end).unwrap(), 1);
    }

    #[test]
    fn raft_log_is_distinguished_from_lost_log() {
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
    fn removed_channel_keeps_votes_but_rejoin_ignores_them() {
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
        let reset = log.load(&channel).unwrap();
        assert_eq!(kept(&reset), VoteHistory::Records(vec![commit(7)]));
    }
}
