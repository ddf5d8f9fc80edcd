use bytes::Bytes;
use configtx::consensus_metadata::ETCDRAFT;
use prost::Message as _;
use protos::wire::common::{Block, Metadata};
use protos::wire::etcdraft::BlockMetadata;
use protos::{BlockNumber, ConsenterId};

use super::{Ledger, assert_refused};
use crate::fabric::raft_files::{self, CRC_SEED, ENTRY, LogFile, SNAPSHOT, entry_record, file_name};
use crate::fabric::{Files, LOG_SUFFIX, Refusal, complete_snapshot, export_inactive_log, export_log};
use crate::wal::{Checkpoint, EntryKind, HardState, Identity, LogEntry, LogState, VoterChange};

fn block(number: u64) -> Block {
    protos::block::next(
        BlockNumber(number),
        &[1; 32],
        vec![Bytes::from_static(b"envelope")],
    )
}

/// `+N` and `-N` change the voters, and `N` is a block. All entries have term 2.
fn entries(text: &str) -> Vec<LogEntry> {
    let entry = |(word, index): (&str, u64)| {
        let number = word.trim_start_matches(['+', '-']).parse().unwrap();
        let (kind, data) = match &word[..1] {
            "+" => (
                EntryKind::ConfChange,
                VoterChange::Add(ConsenterId(number)).encode(),
            ),
            "-" => (
                EntryKind::ConfChange,
                VoterChange::Remove(ConsenterId(number)).encode(),
            ),
            _ => (EntryKind::Normal, block(number).encode_to_vec().into()),
        };
        LogEntry {
            index,
            term: 2,
            kind,
            data,
        }
    };
    text.split(' ').zip(1..).map(entry).collect()
}

fn state(commit: u64) -> HardState {
    HardState {
        term: 7,
        vote: 3,
        commit,
    }
}

fn files(text: &str, commit: u64) -> Files {
    raft_files::write(state(commit), None, &entries(text))
}

fn ledger(number: u64, raft_index: u64, members: &[u64]) -> Ledger {
    let metadata = BlockMetadata {
        consenter_ids: members.to_vec(),
        next_consenter_id: members.last().unwrap() + 1,
        raft_index,
    };
    let wrapped = Metadata {
        value: metadata.encode_to_vec().into(),
        ..Metadata::default()
    };
    Ledger::new(ETCDRAFT, block(number), wrapped.encode_to_vec().into(), members)
}

fn checkpoint(index: u64, term: u64, number: u64) -> Checkpoint {
    Checkpoint {
        index,
        term,
        voters: vec![ConsenterId(1), ConsenterId(2)],
        block_number: BlockNumber(number),
        block: block(number).encode_to_vec().into(),
    }
}

/// A log that has received `snapshot` between two runs of entries.
fn with_snapshot(before: &[LogEntry], snapshot: &Checkpoint, after: &[LogEntry]) -> Files {
    let mut file = LogFile::default();
    file.append(CRC_SEED, Vec::new());
    for entry in before {
        file.append(ENTRY, entry_record(entry));
    }
    file.append(SNAPSHOT, raft_files::snapshot_record(Some(snapshot)));
    for entry in after {
        file.append(ENTRY, entry_record(entry));
    }
    Files::from([
        (file_name(0, 0, LOG_SUFFIX), file.bytes),
        raft_files::snapshot_file(snapshot),
    ])
}

#[test]
fn round_trip_keeps_the_vote_and_uncommitted_entries() {
    let (ledger, files) = (ledger(1, 4, &[1, 2, 3]), files("+1 +2 +3 1 2 3", 4));
    let log = ledger.import(&files).unwrap();
    assert_eq!(log.identity, Some(Identity::new(ConsenterId(1))));
    assert_eq!(
        (log.hard_state, &log.entries),
        (state(4), &entries("+1 +2 +3 1 2 3"))
    );
    assert_eq!(ledger.export(&log).unwrap(), files);
}

#[test]
fn voters_exclude_uncommitted_changes_and_changes_after_missing_blocks() {
    for (text, commit, index, voters) in [
        ("+1 +2 1 +3", 3, 2, 2),
        ("+1 +2 1 +3", 4, 4, 3),
        ("+1 +2 1 +3 2 +4", 6, 4, 3),
    ] {
        let members = ledger(1, 3, &[1, 2, 3])
            .import(&files(text, commit))
            .unwrap()
            .members;
        assert_eq!((members.index, members.voters.len()), (index, voters), "{text}");
    }
}

#[test]
fn entries_are_preferred_to_a_snapshot_beyond_the_ledger() {
    let files = with_snapshot(&entries("+1 +2 1 2 3"), &checkpoint(5, 2, 3), &[]);
    let log = ledger(1, 3, &[1, 2]).import(&files).unwrap();
    assert_eq!(
        (log.checkpoint, log.entries.len(), log.hard_state.commit),
        (None, 5, 5)
    );
}

#[test]
fn leaders_snapshot_beyond_the_ledger_needs_another_member() {
    let mut files = with_snapshot(&entries("+1 +2 1"), &checkpoint(9, 3, 6), &[]);
    let log = ledger(1, 3, &[1, 2]).import(&files).unwrap();
    assert_eq!(log.checkpoint, Some(checkpoint(9, 3, 6)));
    assert_refused!(ledger(1, 3, &[1, 2]).export(&log), Refusal::AheadOfLedger);
    assert_refused!(ledger(1, 3, &[1]).import(&files), Refusal::AheadOfLedger);
    files.last_entry().unwrap().get_mut().pop();
    assert_refused!(ledger(1, 3, &[1, 2]).import(&files), Refusal::Gap(3));
}

#[test]
fn entries_that_contradict_the_snapshot_are_refused_until_replaced() {
    let (old, snapshot, ledger) = (entries("+1 +2 1 2 3"), checkpoint(4, 3, 2), ledger(2, 4, &[1, 2]));
    assert_refused!(
        ledger.import(&with_snapshot(&old, &snapshot, &[])),
        Refusal::Gap(4)
    );
    let new = [LogEntry {
        term: 3,
        ..old[4].clone()
    }];
    assert_eq!(
        ledger
            .import(&with_snapshot(&old, &snapshot, &new))
            .unwrap()
            .entries,
        new
    );
}

#[test]
fn snapshot_with_an_older_block_gets_the_block_of_its_entry() {
    let files = with_snapshot(&entries("+1 +2 1 2 3"), &checkpoint(5, 2, 1), &[]);
    let log = ledger(3, 5, &[1, 2]).import(&files).unwrap();
    assert_eq!(log.checkpoint, Some(checkpoint(5, 2, 3)));
}

#[test]
fn missing_stale_or_later_log_of_a_consenter_is_refused() {
    let later = ledger(2, 4, &[1, 2]);
    assert_refused!(later.import(&Files::new()), Refusal::NoLog);
    assert_refused!(later.import(&files("+1 +2 1", 3)), Refusal::BehindLedger);
    assert_refused!(later.import(&files("+1 +2 1 2", 5)), Refusal::BehindLedger);
    assert_refused!(
        later.import(&files("+1 +2 1 2 3 -1", 6)),
        Refusal::UnfinishedChange
    );
    assert_eq!(
        ledger(0, 0, &[1, 2]).import(&Files::new()).unwrap(),
        LogState::default()
    );
}

#[test]
fn log_of_a_follower_is_refused() {
    assert_refused!(
        ledger(1, 4, &[2, 3]).import(&files("+1 +2 +3 1 -1", 5)),
        Refusal::UnknownKey
    );
}

#[test]
fn export_leaves_less_than_a_snapshot_interval_to_replay() {
    let mut log = ledger(0, 0, &[1, 2])
        .import(&files("+1 +2 1 2 3 4 5 6", 2))
        .unwrap();
    let ledger = Ledger {
        snapshot_bytes: 2 * log.entries[2].data.len(),
        ..ledger(5, 7, &[1, 2])
    };
    let expected = raft_files::write(state(7), Some(&checkpoint(6, 2, 4)), &log.entries[6..]);
    assert_eq!(ledger.export(&log).unwrap(), expected);
    log.identity = log.identity.and_then(Identity::followed);
    assert_eq!(
        ledger.export(&log).unwrap(),
        files("+1 +2 1 2 3 4 5 6", 2),
        "fetched blocks commit nothing"
    );
}

#[test]
fn member_that_must_not_vote_is_not_handed_back() {
    let ledger = ledger(1, 3, &[1, 2]);
    let log = ledger.import(&files("+1 +2 1", 3)).unwrap();
    let own = Identity::new(ConsenterId(1));
    let with = |identity| LogState {
        identity,
        ..log.clone()
    };
    assert_refused!(ledger.export(&with(own.clone().copied())), Refusal::Lost(_));
    assert_eq!(
        export_inactive_log(&with(own.clone().copied()), None),
        Some(Files::new())
    );
    for identity in [
        None,
        Some(Identity::new(ConsenterId(7))),
        Some(Identity { votes_from: 9, ..own }),
    ] {
        assert_refused!(ledger.export(&with(identity)), Refusal::NotVoting);
    }
    assert_refused!(self::ledger(2, 4, &[1, 2]).export(&log), Refusal::Lost(_));
}

#[test]
fn removed_member_is_handed_back_once_its_vote_is_not_needed() {
    let mut log = ledger(0, 0, &[1, 2]).import(&files("+1 +2 1", 3)).unwrap();
    assert_refused!(ledger(1, 3, &[2]).export(&log), Refusal::UnfinishedChange);
    log.entries = entries("+1 +2 1 -1");
    assert_eq!(
        ledger(1, 3, &[2]).export(&log).unwrap(),
        raft_files::write(state(3), Some(&checkpoint(3, 2, 1)), &log.entries[3..])
    );
}

#[test]
fn export_starts_at_the_checkpoint_and_commits_it() {
    let ledger = ledger(3, 5, &[1, 2]);
    let mut log = ledger.import(&files("+1 +2 1 2 3", 2)).unwrap();
    log.checkpoint = Some(checkpoint(4, 2, 2));
    let expected = raft_files::write(state(4), log.checkpoint.as_ref(), &log.entries[4..]);
    assert_eq!(ledger.export(&log).unwrap(), expected);
}

#[test]
fn snapshot_gets_the_ledgers_copy_of_its_block() {
    let mut stored = block(2);
    stored.metadata.get_or_insert_default().metadata = vec![Bytes::from_static(b"consenter IDs")];
    let other_chain = protos::block::next(BlockNumber(2), &[2; 32], Vec::new());
    for (copy, expected) in [
        (Some(stored.clone()), stored),
        (Some(other_chain), block(2)),
        (None, block(2)),
    ] {
        let mut files = raft_files::write(state(4), Some(&checkpoint(4, 2, 2)), &[]);
        let read = |number| (number == BlockNumber(2)).then_some(copy).ok_or(number);
        complete_snapshot(&mut files, read).unwrap();
        let expected = Checkpoint {
            block: expected.encode_to_vec().into(),
            ..checkpoint(4, 2, 2)
        };
        assert_eq!(files, raft_files::write(state(4), Some(&expected), &[]));
    }
}

#[test]
fn newest_block_without_needed_ids_is_not_handed_back() {
    let ledger = ledger(1, 3, &[1, 3]);
    let log = ledger.import(&files("+1 +3 1", 3)).unwrap();
    assert_refused!(ledger.export(&log), Refusal::Metadata(_));
}

#[test]
fn member_without_a_log_is_handed_back_only_at_genesis() {
    let export = |ledger: Ledger| export_log(ETCDRAFT, &LogState::default(), &ledger.end(), 0);
    assert_eq!(export(ledger(0, 0, &[1, 2])).unwrap(), None);
    assert_refused!(export(ledger(1, 3, &[1, 2])), Refusal::NotVoting);
}
