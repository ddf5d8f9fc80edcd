//! Converts the BFT log of a channel. Both programs use the same records, but Ordain replays all of them, whereas
//! Fabric restores its state from the last one, or from the last two if they end with a Commit.

use protos::block::{self, SLOT_SIGNATURES};
use protos::wire::smartbftprotos::ViewMetadata;
use protos::{BlockNumber, ConsenterId};

use super::{Files, LogFiles, Refusal, bft_files};
use crate::bft::Record;
use crate::bft::core::Replay;
use crate::bft::ledger_only::{VoteHistory, is_missing_votes, kept, last_decision, new_log};
use crate::bft::signature::{has_commit_view, signed_metadata};
use crate::stopped::LedgerEnd;
use crate::wal::{EntryKind, LogEntry, LogState, LogWrite};

/// The owner of a follower's log. If the node becomes a member, it resumes the log under its ID.
const NO_MEMBER: ConsenterId = ConsenterId(u64::MAX);

pub(super) fn import(files: &dyn LogFiles, end: &LedgerEnd<'_>) -> Result<Option<LogWrite>, Refusal> {
    // The blocks come first, because another version's log may be unreadable.
    let newest = block::metadata(end.newest, SLOT_SIGNATURES);
    if end.own.is_some() && newest.is_ok_and(|slot| has_commit_view(&slot.value)) {
        return Err(Refusal::OtherProtocol);
    }
    let Some(records) = bft_files::read(files)? else {
        let needs_log = end.own.is_some() && end.number() > BlockNumber::GENESIS;
        return if needs_log { Err(Refusal::NoLog) } else { Ok(None) };
    };
    if end.own.is_some() && records.iter().any(is_vote_of_version_2) {
        return Err(Refusal::OtherProtocol);
    }
    let last = last_decision(end);
    let entries = (1..).zip(&records).map(|(index, record)| LogEntry {
        index,
        term: last.view_id,
        kind: EntryKind::Normal,
        data: record.encode(),
    });
    let write = LogWrite {
        entries: entries.collect(),
        ..new_log(end.own.map_or(NO_MEMBER, |own| own.id))
    };
    let mut log = LogState::default();
    log.apply(&write);
    if is_missing_votes(&log, end) {
        return Err(Refusal::BehindLedger);
    }
    if end.own.is_some() {
        check_restorable(&Replay::new(records, &last), &last)?;
    }
    Ok(Some(write))
}

/// The first block after an upgrade may be signed, but not yet stored.
fn is_vote_of_version_2(record: &Record) -> bool {
    let Record::Commit(commit) = record else {
        return false;
    };
    let signed = commit.signature.as_ref().and_then(signed_metadata);
    signed.is_some_and(|signed| has_commit_view(&signed))
}

pub(super) fn export(log: &LogState, end: &LedgerEnd<'_>) -> Result<Files, Refusal> {
    let (VoteHistory::Records(records), false) = (kept(log), is_missing_votes(log, end)) else {
        return Err(Refusal::NotVoting);
    };
    let last = last_decision(end);
    let replay = Replay::new(records, &last);
    check_restorable(&replay, &last)?;
    Ok(bft_files::write(&fabric_records(&replay, &last)))
}

/// Omits only the records that Fabric cannot read. Without a ledger, none is known to be obsolete.
pub(super) fn inactive_files(log: &LogState) -> Files {
    let is_readable = |record: &Record| !matches!(record, Record::Proposed { pre_prepare, .. } if pre_prepare.proposal.is_none());
    let records = log
        .entries
        .iter()
        .filter_map(|entry| Record::decode(&entry.data).ok());
    bft_files::write(&records.filter(is_readable).collect::<Vec<_>>())
}

/// Checks that both programs restore the same state. `last` is the position of the ledger's last block.
fn check_restorable(replay: &Replay, last: &ViewMetadata) -> Result<(), Refusal> {
    if replay.decided > last.latest_sequence {
        return Err(Refusal::AheadOfLedger);
    }
    match replay.undecided_records().as_slice() {
        [] => Ok(()),
        [Record::Proposed { pre_prepare, prepare }]
        | [Record::Proposed { pre_prepare, prepare }, Record::Commit(_)]
            if pre_prepare.view == replay.current && prepare.view == replay.current =>
        {
            Ok(())
        }
        _ => Err(Refusal::ViewChange),
    }
}

/// Returns the records from which Fabric restores the state of `replay`.
fn fabric_records(replay: &Replay, last: &ViewMetadata) -> Vec<Record> {
    let undecided = replay.undecided_records();
    if !undecided.is_empty() {
        return undecided;
    }
    let new_view = |latest_sequence| {
        Record::NewView(ViewMetadata {
            view_id: replay.running,
            latest_sequence,
            ..ViewMetadata::default()
        })
    };
    // This record accounts for the member's block signatures, which the next takeover checks.
    let mut records = vec![new_view(last.latest_sequence)];
    if replay.current > replay.running {
        let next_view = replay.current - 1;
        records.push(Record::ViewChange { next_view });
    } else if replay.running == last.view_id {
        // End with a record that precedes the ledger, which Fabric ignores. It would otherwise count the view's
        // decisions from 0 again.
        records.push(new_view(last.latest_sequence.saturating_sub(1)));
    }
    records
}
