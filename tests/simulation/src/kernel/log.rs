//! The write-ahead log of a simulated node: one file of checksummed frames.
//!
//! ```text
//! raft/log       frame, frame, ...   each `len: u32 LE | crc32c: u32 LE | bytes`; one for each `LogWrite`
//! raft/identity  the identity record, if it has outlived the log
//! ```
//!
//! A crash may lose or tear unsynced frames, leaving a prefix. The records inside use the production encoding. In place
//! of the production marker, the log stores the generation of the disk on which it was written.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use consensus::wal::storage::records::{
    InvalidRecord, checkpoint_bytes, encode_records, read_checkpoint, read_record, read_save, save_bytes,
};
use consensus::wal::{EntryKind, Identity, LogEntry, LogState, LogWrite};
use ledger::disk::{Directory, File};
use prost::Message;
use protos::wire::raftpb::{Entry, EntryType};

use super::atomic_file::{read_bounded, remove_durably, write_atomic};

const FOLDER: &str = "raft";
const LOG: &str = "log";
const IDENTITY: &str = "identity";
const HEAD_BYTES: usize = 8;
const IDENTITY_BYTES_MAX: usize = 10_000;

#[derive(Debug)]
pub struct SimLog {
    file: Arc<dyn File>,
    end: u64,
}

impl SimLog {
    /// Opens the log, truncates a torn tail and replays the rest. With the disk's `generation`, detects that the log was
    /// restored from a copy. The previous release, which cannot detect that, passes `None`.
    pub fn open(root: &Arc<dyn Directory>, generation: Option<u64>) -> io::Result<(Self, LogState)> {
        let folder = root.folder(FOLDER)?;
        root.sync_dir()?;
        let file = match folder.open(LOG) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => folder.create(LOG)?,
            other => other?,
        };
        folder.sync_dir()?;
        let (mut state, stored, end) = replay(&*file, |_, _| ())?;
        file.truncate(end)?;
        let mut log = Self { file, end };
        if state.identity.is_none() {
            state.identity = read_identity(&*folder)?;
        }
        if generation.is_some() && stored != generation {
            let copied = state
                .identity
                .clone()
                .filter(|_| stored.is_some())
                .and_then(Identity::copied);
            let write = LogWrite {
                identity: copied,
                ..LogWrite::default()
            };
            log.append_frame(&Frame {
                generation,
                ..Frame::from_write(&write)
            })?;
            state.apply(&write);
        }
        log.sync()?;
        Ok((log, state))
    }

    /// Whether the log stores a disk generation. A log that only the previous release has used stores no generation.
    pub fn has_marker(&self) -> bool {
        replay(&*self.file, |_, _| ()).is_ok_and(|(_, stored, _)| stored.is_some())
    }

    /// Appends a write, which is durable after [`sync`](Self::sync).
    pub fn append(&mut self, write: &LogWrite) -> io::Result<()> {
        self.append_frame(&Frame::from_write(write))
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

    /// Deletes the log but keeps the node's identity record.
    pub fn lose(root: &Arc<dyn Directory>) -> io::Result<()> {
        let (_, state) = Self::open(root, None)?;
        let folder = root.folder(FOLDER)?;
        if let Some(identity) = &state.identity {
            let write = LogWrite {
                identity: Some(identity.clone()),
                ..LogWrite::default()
            };
            write_atomic(&*folder, IDENTITY, &Frame::from_write(&write).encode_to_vec())?;
        }
        remove_durably(&*folder, LOG)
    }

    /// Deletes the log and the identity record.
    pub fn remove(root: &Arc<dyn Directory>) -> io::Result<()> {
        let folder = root.folder(FOLDER)?;
        remove_durably(&*folder, IDENTITY)?;
        remove_durably(&*folder, LOG)
    }

    /// Reduces the log to the records that a node retains when its entries are corrupt.
    pub fn make_unreadable(root: &Arc<dyn Directory>) -> io::Result<()> {
        let (_, state) = Self::open(root, None)?;
        remove_durably(&*root.folder(FOLDER)?, LOG)?;
        let (mut log, _) = Self::open(root, None)?;
        log.append(&LogWrite::from_records(&state.without_entries("corrupt")))?;
        log.sync()
    }

    /// Truncates the log before entry `index`. A block in the ledger refers to that entry, so the node must detect the
    /// loss. Returns false, and changes nothing, if no such position exists under the current id.
    pub fn truncate_before(root: &Arc<dyn Directory>, index: u64) -> io::Result<bool> {
        let file = root.folder(FOLDER)?.open(LOG)?;
        let id = replay(&*file, |_, _| ())?.0.identity.map(|own| own.id);
        let mut offset = None;
        replay(&*file, |state, end| {
            if state.identity.as_ref().map(|own| own.id) == id && is_complete_before(state, index) {
                offset = Some(end);
            }
        })?;
        if let Some(end) = offset {
            file.truncate(end)?;
            file.sync()?;
        }
        Ok(offset.is_some())
    }
}

/// Whether the log was complete in this state, and the node had neither received entry `index` nor fetched its block.
fn is_complete_before(state: &LogState, index: u64) -> bool {
    let is_complete = |own: &Identity| own.lost.is_none() && own.votes_from == 0 && own.pulled < index;
    let entry = state.entries.last().map(|entry| entry.index);
    let last = entry.or_else(|| Some(state.checkpoint.as_ref()?.index));
    state.identity.as_ref().is_some_and(is_complete)
        && state.retired.is_none()
        && last.is_some_and(|last| last < index)
}

fn read_identity(folder: &dyn Directory) -> io::Result<Option<Identity>> {
    let Some(bytes) = read_bounded(folder, IDENTITY, IDENTITY_BYTES_MAX)? else {
        return Ok(None);
    };
    let mut state = LogState::default();
    let frame = Frame::decode(&bytes[..]).map_err(io::Error::other)?;
    frame.apply(&mut state).map_err(io::Error::other)?;
    Ok(state.identity)
}

/// Replays the valid frames. Returns the state, the stored disk generation and the end offset. Calls `visit` with the
/// state and offset after each frame.
fn replay(
    file: &dyn File,
    mut visit: impl FnMut(&LogState, u64),
) -> io::Result<(LogState, Option<u64>, u64)> {
    let mut content = vec![0; usize::try_from(file.len()?).unwrap_or(usize::MAX)];
    file.read_at(0, &mut content)?;
    let content = Bytes::from(content);
    let (mut state, mut generation, mut at) = (LogState::default(), None, 0);
    while let Some(record) = record_at(&content, at) {
        let frame = Frame::decode(record.clone()).map_err(io::Error::other)?;
        generation = frame.generation.or(generation);
        frame.apply(&mut state).map_err(io::Error::other)?;
        at += HEAD_BYTES + record.len();
        visit(&state, at as u64);
    }
    Ok((state, generation, at as u64))
}

fn record_at(content: &Bytes, at: usize) -> Option<Bytes> {
    let number = |from: usize| -> Option<u32> {
        let bytes = content.get(from..from + 4)?;
        Some(u32::from_le_bytes(bytes.try_into().ok()?))
    };
    let (len, crc) = (number(at)? as usize, number(at + 4)?);
    let from = at + HEAD_BYTES;
    // Frames are never empty, so a length of zero indicates a hole in the file.
    if len == 0 || from + len > content.len() {
        return None;
    }
    let record = content.slice(from..from + len);
    (crc32c::crc32c(&record) == crc).then_some(record)
}

/// One `LogWrite`, with its records and entries in the production encoding.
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
    /// The generation of the disk on which the frame was written.
    #[prost(uint64, optional, tag = "7")]
    generation: Option<u64>,
    #[prost(bytes = "bytes", optional, tag = "8")]
    save: Option<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
struct Named {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "bytes", tag = "2")]
    record: Bytes,
}

impl Frame {
    fn from_write(write: &LogWrite) -> Self {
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
            records: encode_records(write).into_iter().map(named).collect(),
            checkpoint: write.checkpoint.as_ref().map(checkpoint_bytes),
            entries: write.entries.iter().map(entry).collect(),
            resets: write.resets,
            compact_below: write.compact_below,
            exists: true,
            generation: None,
            save: write.save.as_deref().map(save_bytes),
        }
    }

    /// Applies the write to `state`.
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
            save: self.save.as_ref().map(read_save).transpose()?.map(Box::new),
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
    fn crash_keeps_synced_frames_and_an_unsynced_prefix() {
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
    fn identity_survives_loss_of_the_log() {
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
    fn corruption_keeps_records_and_truncation_keeps_a_prefix() {
        let identity = Identity::new(ConsenterId(3));
        let written = || {
            let disk = SimDisk::new(1);
            let (mut log, _) = SimLog::open(&disk.root(), Some(1)).unwrap();
            let first = LogWrite {
                identity: Some(identity.clone()),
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
        assert_eq!(left.identity, Some(Identity::unreadable(identity.id, "corrupt")));
        assert_eq!(left.entries, []);
        let disk = written();
        assert!(!SimLog::truncate_before(&disk.root(), 4).unwrap());
        assert_eq!(read(&disk).entries.len(), 6);
        assert!(SimLog::truncate_before(&disk.root(), 5).unwrap());
        assert_eq!(read(&disk).entries.len(), 4);
    }

    #[test]
    fn copied_log_is_detected_only_with_a_generation() {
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
