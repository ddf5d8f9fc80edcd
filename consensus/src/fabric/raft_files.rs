//! The write-ahead log and the snapshots of etcd's Raft library, as Fabric uses them (`docs/spec/takeover.md` §2).

use bytes::Bytes;
use prost::Message;
use protos::wire::raftpb::{ConfState, Entry, EntryType, Snapshot, SnapshotMetadata};
use protos::{BlockNumber, ConsenterId};

use super::frames::{Frame, Frames, encode_padded, padding, unreadable};
use super::{Files, LOG_SUFFIX, LogFiles, Refusal, SNAPSHOT_SUFFIX, parse_hex};
use crate::raft::block_number;
use crate::wal::{Checkpoint, EntryKind, HardState, LogEntry, LogState, VoterChange};

const LENGTH_BITS: u32 = 56;
const HAS_PADDING: u64 = 0x80;

const METADATA: u64 = 1;
pub(super) const ENTRY: u64 = 2;
const STATE: u64 = 3;
pub(super) const CRC_SEED: u64 = 4;
pub(super) const SNAPSHOT: u64 = 5;

#[derive(Message)]
struct Record {
    #[prost(uint64, required, tag = "1")]
    kind: u64,
    /// Covers the data of this record and of all earlier records.
    #[prost(uint32, required, tag = "2")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

#[derive(Message)]
struct StateRecord {
    #[prost(uint64, required, tag = "1")]
    term: u64,
    #[prost(uint64, required, tag = "2")]
    vote: u64,
    #[prost(uint64, required, tag = "3")]
    commit: u64,
}

#[derive(Message)]
struct SnapshotRecord {
    #[prost(uint64, required, tag = "1")]
    index: u64,
    #[prost(uint64, required, tag = "2")]
    term: u64,
    #[prost(message, tag = "3")]
    voters: Option<ConfState>,
}

#[derive(Message)]
struct SnapshotFile {
    #[prost(uint32, required, tag = "1")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "2")]
    snapshot: Bytes,
}

/// Returns the files with `suffix` in ascending order, each with the Raft index in its name.
fn list<'a>(files: &'a dyn LogFiles, suffix: &str) -> Vec<(&'a str, u64)> {
    let parse = |name: &'a str| {
        let (first, index) = name.strip_suffix(suffix)?.split_once('-')?;
        parse_hex(first).and(Some((name, parse_hex(index)?)))
    };
    files.names().into_iter().filter_map(parse).collect()
}

pub(super) fn has_log(files: &dyn LogFiles) -> bool {
    !list(files, LOG_SUFFIX).is_empty()
}

/// Returns the snapshots, newest first. Like Fabric, it skips corrupt files, which a crash can leave.
pub(super) fn snapshots(files: &dyn LogFiles) -> impl Iterator<Item = Result<Checkpoint, Refusal>> {
    let names = list(files, SNAPSHOT_SUFFIX).into_iter().rev();
    names.filter_map(|(name, _)| read_snapshot(files, name).transpose())
}

fn read_snapshot(files: &dyn LogFiles, name: &str) -> Result<Option<Checkpoint>, Refusal> {
    let read = files
        .open(name)
        .and_then(|file| input::file::read_stream(file, input::file::BYTES_MAX));
    let bytes = read.map_err(|source| unreadable(name, source))?;
    let file = SnapshotFile::decode(Bytes::from(bytes)).ok();
    let file = file.filter(|file| file.crc == crc32c::crc32c(&file.snapshot));
    let Some(Snapshot {
        data: Some(block),
        metadata: Some(metadata),
    }) = file.and_then(|file| Snapshot::decode(file.snapshot).ok())
    else {
        return Ok(None);
    };
    let members = metadata.conf_state.unwrap_or_default();
    let voters: Vec<_> = members.voters.iter().copied().map(ConsenterId).collect();
    if members != conf_state(&voters) {
        return Err(Refusal::Unsupported("learners or a joint configuration"));
    }
    // Refuse huge indexes, because the log's arithmetic assumes that indexes never overflow.
    if metadata.index == 0 || metadata.index > u64::MAX / 2 {
        return Err(Refusal::Unsupported("a snapshot with an invalid index"));
    }
    let number = block_number(&block).ok_or(Refusal::Unsupported("a snapshot without a block"))?;
    Ok(Some(Checkpoint {
        index: metadata.index,
        term: metadata.term,
        voters,
        block_number: BlockNumber(number),
        block,
    }))
}

/// Reads the hard state and all entries after `checkpoint`.
pub(super) fn read(files: &dyn LogFiles, checkpoint: Option<Checkpoint>) -> Result<LogState, Refusal> {
    let mut replay = Replay::after(checkpoint);
    let names = list(files, LOG_SUFFIX);
    let first = names.iter().rposition(|(_, index)| *index <= replay.base);
    let first = first.ok_or(Refusal::Gap(replay.base))?;
    let mut crc = None;
    for (position, (name, _)) in names.iter().enumerate().skip(first) {
        let mut frames = Frames::open(files, name, (1 << LENGTH_BITS) - 1, position + 1 == names.len())?;
        while let Some(record) = frames.next(|frame| verify(frame, crc))? {
            crc = Some(record.crc);
            let corrupt = |_| frames.corrupt();
            match record.kind {
                ENTRY => replay.append(log_entry(Entry::decode(record.data).map_err(corrupt)?)?)?,
                STATE => replay.set_state(&StateRecord::decode(record.data).map_err(corrupt)?),
                SNAPSHOT => replay.check_snapshot(&SnapshotRecord::decode(record.data).map_err(corrupt)?)?,
                METADATA | CRC_SEED if record.data.is_empty() => {}
                _ => return Err(frames.corrupt()),
            }
        }
    }
    replay.finish()
}

fn verify(frame: Frame, previous_crc: Option<u32>) -> Option<Record> {
    let record = Record::decode(frame.record).ok()?;
    let previous_crc = previous_crc.or((record.kind == CRC_SEED).then_some(record.crc))?;
    (crc32c::crc32c_append(previous_crc, &record.data) == record.crc).then_some(record)
}

fn log_entry(entry: Entry) -> Result<LogEntry, Refusal> {
    let data = entry.data.unwrap_or_default();
    let kind = match EntryType::try_from(entry.r#type) {
        Ok(EntryType::Normal) if data.is_empty() || block_number(&data).is_some() => EntryKind::Normal,
        Ok(EntryType::ConfChange) if VoterChange::decode(&data).is_some() => EntryKind::ConfChange,
        _ => return Err(Refusal::Unsupported("an entry of an unknown type")),
    };
    Ok(LogEntry {
        index: entry.index,
        term: entry.term,
        kind,
        data,
    })
}

/// Builds a log from its records.
struct Replay {
    log: LogState,
    /// The checkpoint's index.
    base: u64,
    /// The index of the newest snapshot. It is committed, although the stored commit index may be lower.
    newest_snapshot: u64,
    /// Set while the entry at `base` contradicts the checkpoint, which a leader sent later.
    has_conflict: bool,
    /// Set while the entries may continue that conflicting entry instead of the checkpoint.
    has_stale_entries: bool,
}

impl Replay {
    fn after(checkpoint: Option<Checkpoint>) -> Self {
        let base = checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.index);
        Self {
            log: LogState {
                checkpoint,
                ..LogState::default()
            },
            base,
            newest_snapshot: base,
            has_conflict: false,
            has_stale_entries: false,
        }
    }

    /// Returns the position in `entries` for an index after the checkpoint.
    fn position(&self, index: u64) -> Option<usize> {
        let position = index.checked_sub(self.base + 1)?;
        Some(usize::try_from(position).unwrap_or(usize::MAX))
    }

    fn gap(&self) -> Refusal {
        Refusal::Gap(self.base + self.log.entries.len() as u64)
    }

    /// An entry replaces all entries from its index on.
    fn append(&mut self, entry: LogEntry) -> Result<(), Refusal> {
        let Some(position) = self.position(entry.index) else {
            self.log.entries.clear();
            self.has_stale_entries = false;
            self.compare_with_checkpoint(entry);
            return Ok(());
        };
        if position > self.log.entries.len() {
            return Err(self.gap());
        }
        if position == 0 {
            self.has_stale_entries = self.has_conflict;
        }
        self.log.entries.truncate(position);
        self.log.entries.push(entry);
        Ok(())
    }

    fn compare_with_checkpoint(&mut self, entry: LogEntry) {
        let checkpoint = self.log.checkpoint.as_mut().filter(|_| entry.index == self.base);
        self.has_conflict = checkpoint
            .as_ref()
            .is_some_and(|checkpoint| checkpoint.term != entry.term);
        // Prefer the entry's block, because a snapshot that Fabric takes while it replays its log can contain an older
        // one.
        if let (Some(checkpoint), Some(number), false) = (checkpoint, block_of(&entry), self.has_conflict) {
            (checkpoint.block_number, checkpoint.block) = (number, entry.data);
        }
    }

    fn set_state(&mut self, &StateRecord { term, vote, commit }: &StateRecord) {
        self.log.hard_state = HardState { term, vote, commit };
    }

    /// The entries must lead to each later snapshot. They do not if a leader has sent that snapshot.
    fn check_snapshot(&mut self, snapshot: &SnapshotRecord) -> Result<(), Refusal> {
        self.has_conflict &= snapshot.index != self.base;
        self.newest_snapshot = self.newest_snapshot.max(snapshot.index);
        let term_at = |position: usize| Some(self.log.entries.get(position)?.term);
        match self.position(snapshot.index) {
            Some(position) if term_at(position) != Some(snapshot.term) => Err(self.gap()),
            _ => Ok(()),
        }
    }

    fn finish(mut self) -> Result<LogState, Refusal> {
        if self.has_stale_entries {
            return Err(Refusal::Gap(self.base));
        }
        self.log.hard_state.commit = self.log.hard_state.commit.max(self.newest_snapshot);
        Ok(self.log)
    }
}

/// Returns the number of the block in an entry.
pub(super) fn block_of(entry: &LogEntry) -> Option<BlockNumber> {
    let number = (entry.kind == EntryKind::Normal).then(|| block_number(&entry.data))?;
    number.map(BlockNumber)
}

/// Encodes a log whose `entries` follow its `checkpoint`.
pub(super) fn write(state: HardState, checkpoint: Option<&Checkpoint>, entries: &[LogEntry]) -> Files {
    let HardState { term, vote, commit } = state;
    let mut file = LogFile::default();
    file.append(CRC_SEED, Vec::new());
    file.append(METADATA, Vec::new());
    file.append(SNAPSHOT, snapshot_record(checkpoint));
    for entry in entries {
        file.append(ENTRY, entry_record(entry));
    }
    file.append(STATE, StateRecord { term, vote, commit }.encode_to_vec());
    let log = (file_name(0, 0, LOG_SUFFIX), file.bytes);
    checkpoint.map(snapshot_file).into_iter().chain([log]).collect()
}

#[derive(Default)]
pub(super) struct LogFile {
    pub(super) bytes: Vec<u8>,
    crc: u32,
}

impl LogFile {
    pub(super) fn append(&mut self, kind: u64, data: Vec<u8>) {
        self.crc = crc32c::crc32c_append(self.crc, &data);
        let (length, padded) = encode_padded(&Record {
            kind,
            crc: self.crc,
            data: data.into(),
        });
        let header = match padding(length) {
            0 => length,
            padding => length | (HAS_PADDING | padding) << LENGTH_BITS,
        };
        self.bytes.extend(header.to_le_bytes());
        self.bytes.extend(padded);
    }
}

pub(super) fn file_name(first: u64, index: u64, suffix: &str) -> String {
    format!("{first:016x}-{index:016x}{suffix}")
}

pub(super) fn entry_record(entry: &LogEntry) -> Vec<u8> {
    let kind = match entry.kind {
        EntryKind::Normal => EntryType::Normal,
        EntryKind::ConfChange => EntryType::ConfChange,
    };
    let entry = Entry {
        r#type: kind.into(),
        term: entry.term,
        index: entry.index,
        data: Some(entry.data.clone()).filter(|data| !data.is_empty()),
    };
    entry.encode_to_vec()
}

pub(super) fn snapshot_record(checkpoint: Option<&Checkpoint>) -> Vec<u8> {
    let record = checkpoint.map(|checkpoint| SnapshotRecord {
        index: checkpoint.index,
        term: checkpoint.term,
        voters: Some(conf_state(&checkpoint.voters)),
    });
    record.unwrap_or_default().encode_to_vec()
}

pub(super) fn snapshot_file(checkpoint: &Checkpoint) -> (String, Vec<u8>) {
    let snapshot = Snapshot {
        data: Some(checkpoint.block.clone()),
        metadata: Some(SnapshotMetadata {
            conf_state: Some(conf_state(&checkpoint.voters)),
            index: checkpoint.index,
            term: checkpoint.term,
        }),
    };
    let snapshot = Bytes::from(snapshot.encode_to_vec());
    let crc = crc32c::crc32c(&snapshot);
    let name = file_name(checkpoint.term, checkpoint.index, SNAPSHOT_SUFFIX);
    (name, SnapshotFile { crc, snapshot }.encode_to_vec())
}

fn conf_state(voters: &[ConsenterId]) -> ConfState {
    ConfState {
        voters: voters.iter().map(|voter| voter.0).collect(),
        ..ConfState::default()
    }
}
