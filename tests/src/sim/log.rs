//! The raft log of a simulated node: one file of checksummed records on its simulated disk.
//!
//! ```text
//! raft/log       frame, frame, ...   each `len: u32 LE | crc32c: u32 LE | bytes`; one for each `LogWrite`
//! raft/identity  as whom the node took part, where it has lost its log and not that
//! ```
//!
//! What was appended and not synced may be lost or torn by a crash; what is left is a prefix of the frames. What is in them
//! are the records of real nodes, written and read by the same code. In place of a marker the log names the copy of the disk
//! that it was written on.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use consensus::wal::storage::records::{
    InvalidRecord, checkpoint_bytes, read_checkpoint, read_record, records_of,
};
use consensus::wal::{EntryKind, Identity, LogEntry, LogState, LogWrite};
use ledger::disk::{Directory, File};
use prost::Message;
use protos::wire::raftpb::{Entry, EntryType};

use super::whole::{read_whole, remove_whole, write_whole};

const FOLDER: &str = "raft";
const LOG: &str = "log";
const IDENTITY: &str = "identity";
const HEAD_BYTES: usize = 8;
const IDENTITY_BYTES_MAX: usize = 10_000;

/// The open log of one node.
#[derive(Debug)]
pub struct SimLog {
    file: Arc<dyn File>,
    end: u64,
}

impl SimLog {
    /// Opens the log on a disk, cuts off what a crash has torn, and reads what is left. Whoever says which `copy` of the
    /// node's disk this is finds out whether the log was written on another one; the program before this one does not.
    pub fn open(root: &Arc<dyn Directory>, copy: Option<u64>) -> io::Result<(Self, LogState)> {
        let folder = root.folder(FOLDER)?;
        root.sync_dir()?;
        let file = match folder.open(LOG) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => folder.create(LOG)?,
            other => other?,
        };
        folder.sync_dir()?;
        let (mut state, named, end) = replay(&*file, |_, _| ())?;
        file.truncate(end)?;
        let mut log = Self { file, end };
        if state.identity.is_none() {
            state.identity = read_identity(&*folder)?;
        }
        if copy.is_some() && named != copy {
            let copied = state
                .identity
                .clone()
                .filter(|_| named.is_some())
                .and_then(Identity::copied);
            let write = LogWrite {
                identity: copied,
                ..LogWrite::default()
            };
            log.append_frame(&Frame {
                copy,
                ..Frame::of(&write)
            })?;
            state.apply(&write);
        }
        log.sync()?;
        Ok((log, state))
    }

    /// Whether the log names a copy of the disk: not if only the program before this one has used it.
    pub fn has_marker(&self) -> bool {
        replay(&*self.file, |_, _| ()).is_ok_and(|(_, named, _)| named.is_some())
    }

    /// Writes behind the last record. Durable once [`sync`](Self::sync) has returned.
    pub fn append(&mut self, write: &LogWrite) -> io::Result<()> {
        self.append_frame(&Frame::of(write))
    }

    fn append_frame(&mut self, frame: &Frame) -> io::Result<()> {
        let record = frame.encode_to_vec();
        let len = u32::try_from(record.len()).map_err(|_| io::ErrorKind::FileTooLarge)?;
        let crc = crc32c::crc32c(&record);
        self.file
            .write_at(self.end, &[&len.to_le_bytes(), &crc.to_le_bytes(), &record])?;
        self.end += (HEAD_BYTES + record.len()) as u64;
        Ok(())
    }

    pub fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    /// Loses the log; the record of who the node is stays.
    pub fn lose(root: &Arc<dyn Directory>) -> io::Result<()> {
        let (_, state) = Self::open(root, None)?;
        let folder = root.folder(FOLDER)?;
        if let Some(identity) = &state.identity {
            let write = LogWrite {
                identity: Some(identity.clone()),
                ..LogWrite::default()
            };
            write_whole(&*folder, IDENTITY, &Frame::of(&write).encode_to_vec())?;
        }
        remove_whole(&*folder, LOG)
    }

    /// Leaves what a node keeps of a log whose entries it cannot read.
    pub fn make_unreadable(root: &Arc<dyn Directory>) -> io::Result<()> {
        let (_, state) = Self::open(root, None)?;
        remove_whole(&*root.folder(FOLDER)?, LOG)?;
        let (mut log, _) = Self::open(root, None)?;
        log.append(&LogWrite::of_records(&state.without_entries("damage")))?;
        log.sync()
    }

    /// Cuts the log off before the entry at `index`, which a block of the ledger names: from that its node must see that the log
    /// is lost. False if there is no such place, and nothing was changed.
    pub fn cut_before(root: &Arc<dyn Directory>, index: u64) -> io::Result<bool> {
        let file = root.folder(FOLDER)?.open(LOG)?;
        let mut place = None;
        replay(&*file, |state, end| {
            if is_whole_before(state, index) {
                place = Some(end);
            }
        })?;
        if let Some(end) = place {
            file.truncate(end)?;
            file.sync()?;
        }
        Ok(place.is_some())
    }
}

/// Whether a log was complete at this state, and did not have the entry at `index` yet.
fn is_whole_before(state: &LogState, index: u64) -> bool {
    let is_whole = |own: &Identity| own.lost.is_none() && own.votes_from == 0 && own.pulled == 0;
    let entry = state.entries.last().map(|entry| entry.index);
    let last = entry.or_else(|| Some(state.checkpoint.as_ref()?.index));
    state.identity.as_ref().is_some_and(is_whole)
        && state.retired.is_none()
        && last.is_some_and(|last| last < index)
}

fn read_identity(folder: &dyn Directory) -> io::Result<Option<Identity>> {
    let Some(bytes) = read_whole(folder, IDENTITY, IDENTITY_BYTES_MAX)? else {
        return Ok(None);
    };
    let mut state = LogState::default();
    let frame = Frame::decode(&bytes[..]).map_err(io::Error::other)?;
    frame.apply(&mut state).map_err(io::Error::other)?;
    Ok(state.identity)
}

/// The state after the good records, the copy of the disk that they name, and where they end. `seen` gets the state after each,
/// with the record's end.
fn replay(file: &dyn File, mut seen: impl FnMut(&LogState, u64)) -> io::Result<(LogState, Option<u64>, u64)> {
    let mut content = vec![0; usize::try_from(file.len()?).unwrap_or(usize::MAX)];
    file.read_at(0, &mut content)?;
    let content = Bytes::from(content);
    let (mut state, mut copy, mut at) = (LogState::default(), None, 0);
    while let Some(record) = record_at(&content, at) {
        let frame = Frame::decode(record.clone()).map_err(io::Error::other)?;
        copy = frame.copy.or(copy);
        frame.apply(&mut state).map_err(io::Error::other)?;
        at += HEAD_BYTES + record.len();
        seen(&state, at as u64);
    }
    Ok((state, copy, at as u64))
}

fn record_at(content: &Bytes, at: usize) -> Option<Bytes> {
    let number = |from: usize| -> Option<u32> {
        let bytes = content.get(from..from + 4)?;
        Some(u32::from_le_bytes(bytes.try_into().ok()?))
    };
    let (len, crc) = (number(at)? as usize, number(at + 4)?);
    let from = at + HEAD_BYTES;
    // A hole of zeros is no record: every write says something.
    if len == 0 || from + len > content.len() {
        return None;
    }
    let record = content.slice(from..from + len);
    (crc32c::crc32c(&record) == crc).then_some(record)
}

/// One write: the records that a node keeps, under their names, and the entries as it keeps them.
#[derive(Clone, PartialEq, Message)]
struct Frame {
    #[prost(message, repeated, tag = "1")]
    records: Vec<Named>,
    #[prost(bytes = "bytes", optional, tag = "2")]
    checkpoint: Option<Bytes>,
    #[prost(message, repeated, tag = "3")]
    entries: Vec<Entry>,
    #[prost(bool, tag = "4")]
    resets: bool,
    #[prost(uint64, optional, tag = "5")]
    compact_below: Option<u64>,
    /// Always true, so that no frame is empty.
    #[prost(bool, tag = "6")]
    exists: bool,
    /// On which copy of the disk it was written.
    #[prost(uint64, optional, tag = "7")]
    copy: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct Named {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "bytes", tag = "2")]
    record: Bytes,
}

impl Frame {
    fn of(write: &LogWrite) -> Self {
        let named = |(name, record): (&str, Vec<u8>)| Named {
            name: name.to_owned(),
            record: record.into(),
        };
        let entry = |entry: &LogEntry| Entry {
            r#type: match entry.kind {
                EntryKind::Normal => EntryType::Normal,
                EntryKind::ConfChange => EntryType::ConfChange,
            } as i32,
            term: entry.term,
            index: entry.index,
            data: Some(entry.data.clone()),
        };
        Self {
            records: records_of(write).into_iter().map(named).collect(),
            checkpoint: write.checkpoint.as_ref().map(checkpoint_bytes),
            entries: write.entries.iter().map(entry).collect(),
            resets: write.resets,
            compact_below: write.compact_below,
            exists: true,
            copy: None,
        }
    }

    /// Does to `state` what the write did; an error if a record cannot be read.
    fn apply(self, state: &mut LogState) -> Result<(), InvalidRecord> {
        let entry = |entry: Entry| LogEntry {
            kind: match entry.r#type() {
                EntryType::Normal => EntryKind::Normal,
                EntryType::ConfChange | EntryType::ConfChangeV2 => EntryKind::ConfChange,
            },
            index: entry.index,
            term: entry.term,
            data: entry.data.unwrap_or_default(),
        };
        state.apply(&LogWrite {
            checkpoint: self.checkpoint.as_ref().map(read_checkpoint).transpose()?,
            entries: self.entries.into_iter().map(entry).collect(),
            resets: self.resets,
            compact_below: self.compact_below,
            ..LogWrite::default()
        });
        let mut records = self.records.iter();
        records.try_for_each(|named| read_record(&named.name, &named.record, state))
    }
}

#[cfg(test)]
mod tests {
    use ledger::disk::SimDisk;
    use protos::ConsenterId;

    use super::*;

    fn entries(first: u64, count: u64, term: u64) -> LogWrite {
        let entry = |index| LogEntry {
            index,
            term,
            kind: EntryKind::Normal,
            data: Bytes::from(vec![7; 300]),
        };
        LogWrite {
            entries: (first..first + count).map(entry).collect(),
            ..LogWrite::default()
        }
    }

    #[test]
    fn a_crash_keeps_what_was_synced_and_a_prefix_of_the_rest() {
        let mut kept = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let disk = SimDisk::new(seed);
            let (mut log, _) = SimLog::open(&disk.root(), Some(1)).unwrap();
            log.append(&entries(1, 4, 1)).unwrap();
            log.sync().unwrap();
            log.append(&entries(3, 1, 2)).unwrap();
            log.append(&entries(4, 2, 2)).unwrap();
            disk.crash();
            let (_, state) = SimLog::open(&disk.root(), Some(1)).unwrap();
            let terms: Vec<_> = state.entries.iter().map(|entry| entry.term).collect();
            assert!(
                [&[1, 1, 1, 1][..], &[1, 1, 2], &[1, 1, 2, 2, 2]].contains(&&terms[..]),
                "seed {seed}: {terms:?}"
            );
            kept.insert(terms);
        }
        assert_eq!(kept.len(), 3);
    }

    #[test]
    fn who_a_node_is_outlives_its_log() {
        let disk = SimDisk::new(1);
        let (mut log, _) = SimLog::open(&disk.root(), Some(1)).unwrap();
        let identity = Identity {
            id: ConsenterId(3),
            lost: None,
            votes_from: 7,
            pulled: u64::MAX,
        };
        let write = LogWrite {
            identity: Some(identity.clone()),
            ..entries(1, 1, 1)
        };
        log.append(&write).unwrap();
        log.sync().unwrap();
        SimLog::lose(&disk.root()).unwrap();
        let (_, state) = SimLog::open(&disk.root(), Some(1)).unwrap();
        assert_eq!(
            state,
            LogState {
                identity: Some(identity),
                ..LogState::default()
            }
        );
    }

    #[test]
    fn a_damaged_log_keeps_its_records_and_a_cut_one_its_beginning() {
        let whole = Identity::new(ConsenterId(3));
        let written = || {
            let disk = SimDisk::new(1);
            let (mut log, _) = SimLog::open(&disk.root(), Some(1)).unwrap();
            let first = LogWrite {
                identity: Some(whole.clone()),
                ..entries(1, 4, 1)
            };
            log.append(&first).unwrap();
            log.append(&entries(5, 2, 1)).unwrap();
            log.sync().unwrap();
            disk
        };
        let read = |disk: &SimDisk| SimLog::open(&disk.root(), Some(1)).unwrap().1;
        let disk = written();
        SimLog::make_unreadable(&disk.root()).unwrap();
        let left = read(&disk);
        assert_eq!(left.identity, Some(Identity::unreadable(whole.id, "damage")));
        assert_eq!(left.entries, []);
        let disk = written();
        assert!(!SimLog::cut_before(&disk.root(), 4).unwrap());
        assert_eq!(read(&disk).entries.len(), 6);
        assert!(SimLog::cut_before(&disk.root(), 5).unwrap());
        assert_eq!(read(&disk).entries.len(), 4);
    }

    #[test]
    fn a_copied_log_is_lost_unless_nobody_looks() {
        let disk = SimDisk::new(1);
        let identity = Identity::new(ConsenterId(3));
        let write = LogWrite {
            identity: Some(identity.clone()),
            ..LogWrite::default()
        };
        let (mut log, _) = SimLog::open(&disk.root(), Some(1)).unwrap();
        log.append(&write).unwrap();
        log.sync().unwrap();
        let found = |disk: &SimDisk, number| SimLog::open(&disk.root(), number).unwrap().1.identity.unwrap();
        let copy = disk.copy();
        assert_eq!(found(&copy, None), identity);
        assert!(found(&copy, Some(2)).is_copied());
        assert!(found(&copy, Some(2)).is_copied());
        assert_eq!(found(&disk, Some(1)), identity);
    }
}
