//! Reads and validates the engine's contents.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use protos::ChannelId;
use raft::eraftpb::{Entry, EntryType};

use super::batch::Channel;
use super::files::Engine;
use super::records::{
    Bounds, InvalidRecord, NAMES, read_bounds, read_checkpoint, read_number, read_record, read_save,
};
use super::{BOUNDS, CHANNEL, CHECKPOINT, CHECKPOINT_INDEX, Format, NEXT, State, TABLE, guarded};
use crate::wal::{Checkpoint, EntryKind, Identity, LogEntry, LogError, LogState, Save, SavedEnvelopes};

#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error("the channel table is missing")]
    MissingTable,
    #[error("{name}: {source}")]
    Record { name: String, source: InvalidRecord },
    #[error("checkpoint at {index}: {source}")]
    Checkpoint { index: u64, source: raft_engine::Error },
    #[error("checkpoint at {0} is missing")]
    MissingCheckpoint(u64),
    #[error("entries {first} to {last}: {source}")]
    Entries {
        first: u64,
        last: u64,
        source: raft_engine::Error,
    },
    #[error("some of the entries {first} to {last} are missing")]
    MissingEntries { first: u64, last: u64 },
    #[error("entry {0} has an unknown kind")]
    UnknownKind(u64),
}

impl ReadError {
    pub(super) fn record(name: &str, source: InvalidRecord) -> Self {
        let name = name.to_owned();
        Self::Record { name, source }
    }
}

fn corrupt(folder: &Path, error: impl std::error::Error + Send + Sync + 'static) -> LogError {
    let (path, source) = (folder.to_owned(), Arc::new(error));
    LogError::Corrupt { path, source }
}

/// Reads the channel table and each channel's entry bounds.
pub(super) fn read_table(engine: &Engine, folder: &Path) -> Result<State, LogError> {
    let invalid = |name: &str, error| corrupt(folder, ReadError::record(name, error));
    let next = match engine.get(TABLE, NEXT) {
        None if engine.raft_groups().iter().any(|group| *group != TABLE) => {
            return Err(corrupt(folder, ReadError::MissingTable));
        }
        None => 1,
        Some(bytes) => read_number(&bytes).map_err(|error| invalid("channel table", error))?,
    };
    let mut found = Vec::new();
    let end = [CHANNEL, &[u8::MAX]].concat();
    let scanned = guarded(folder, || {
        engine.scan_raw_messages(TABLE, Some(CHANNEL), Some(&end), false, |name, number| {
            found.push((name[CHANNEL.len()..].to_vec(), number.to_vec()));
            true
        })
    });
    scanned?;
    let mut channels = BTreeMap::new();
    for (name, number) in found {
        let name = String::from_utf8_lossy(&name).into_owned();
        let number = read_number(&number).map_err(|error| invalid(&name, error))?;
        if number == 0 {
            continue; // removed
        }
        let id = ChannelId::parse(&name).map_err(|error| corrupt(folder, error))?;
        let bounds = engine.get(2 * number, BOUNDS);
        let bounds = bounds.map_or(Ok(Bounds::default()), |bytes| read_bounds(&bytes));
        let bounds = bounds.map_err(|error| invalid(&name, error))?;
        let mut channel = Channel {
            number,
            bounds,
            last_save: 0,
        };
        channel.last_save = engine.last_index(channel.saves()).unwrap_or(0);
        channels.insert(id, channel);
    }
    Ok(State {
        channels,
        next,
        ..State::default()
    })
}

pub(super) fn read_channel(engine: &Engine, channel: Channel) -> Result<LogState, ReadError> {
    let mut state = LogState {
        checkpoint: read_newest_checkpoint(engine, channel)?,
        entries: read_entries(engine, channel)?,
        ..LogState::default()
    };
    for name in NAMES {
        if let Some(record) = engine.get(channel.log(), name.as_bytes()) {
            read_record(name, &record.into(), &mut state).map_err(|error| ReadError::record(name, error))?;
        }
    }
    Ok(state)
}

/// Reads the newest save, and the earlier ones that it needs.
pub(super) fn read_saved(engine: &Engine, channel: Channel) -> Result<SavedEnvelopes, ReadError> {
    let mut saved = read_records(engine, channel).saved;
    let last = channel.last_save;
    if last == 0 || !saved.envelopes.is_empty() {
        return Ok(saved);
    }
    let read = |index| {
        let (first, last) = (index, index);
        let entry = engine.get_entry::<Format>(channel.saves(), index);
        let entry = entry.map_err(|source| ReadError::Entries { first, last, source })?;
        let entry = entry.ok_or(ReadError::MissingEntries { first, last })?;
        read_save(&entry.data).map_err(|error| ReadError::record("save", error))
    };
    let newest = read(last)?;
    let mut added = Vec::new();
    for index in last.saturating_sub(newest.extends)..last {
        added.extend(read(index)?.added);
    }
    added.extend(newest.added);
    saved.apply(&Save { added, ..newest });
    Ok(saved)
}

/// Returns the readable records of a channel. The engine keeps them in memory, so this works even if the files are
/// corrupt.
pub(super) fn read_records(engine: &Engine, channel: Channel) -> LogState {
    let mut state = LogState::default();
    for name in NAMES {
        if let Some(record) = engine.get(channel.log(), name.as_bytes()) {
            let _ = read_record(name, &record.into(), &mut state); // skip unreadable records
        }
    }
    state
}

/// Returns this node's identity in a channel, or `None` if it cannot be read.
pub(super) fn read_identity(engine: &Engine, channel: Channel) -> Option<Identity> {
    read_records(engine, channel).identity
}

fn read_newest_checkpoint(engine: &Engine, channel: Channel) -> Result<Option<Checkpoint>, ReadError> {
    let index = engine.get(channel.log(), CHECKPOINT);
    let index = index.map_or(Ok(0), |bytes| read_number(&bytes));
    let index = index.map_err(|error| ReadError::record("checkpoint", error))?;
    if index == 0 {
        return Ok(None);
    }
    let entry = engine.get_entry::<Format>(channel.checkpoint(), CHECKPOINT_INDEX);
    let entry = entry.map_err(|source| ReadError::Checkpoint { index, source })?;
    let checkpoint = entry.map(|entry| read_checkpoint(&entry.data)).transpose();
    match checkpoint.map_err(|error| ReadError::record(&format!("checkpoint at {index}"), error))? {
        Some(checkpoint) if checkpoint.index == index => Ok(Some(checkpoint)),
        _ => Err(ReadError::MissingCheckpoint(index)),
    }
}

fn read_entries(engine: &Engine, channel: Channel) -> Result<Vec<LogEntry>, ReadError> {
    let bounds = channel.bounds;
    if bounds.is_empty() {
        return Ok(Vec::new());
    }
    let (first, last) = (bounds.first, bounds.next - 1);
    let mut entries = Vec::new();
    engine
        .fetch_entries_to::<Format>(channel.log(), bounds.first, bounds.next, None, &mut entries)
        .map_err(|source| ReadError::Entries { first, last, source })?;
    if !(first..=last).eq(entries.iter().map(|entry| entry.index)) {
        return Err(ReadError::MissingEntries { first, last });
    }
    entries.into_iter().map(entry_from_engine).collect()
}

fn entry_from_engine(entry: Entry) -> Result<LogEntry, ReadError> {
    let kind = match entry.entry_type {
        EntryType::EntryNormal => EntryKind::Normal,
        EntryType::EntryConfChange => EntryKind::ConfChange,
        EntryType::EntryConfChangeV2 => return Err(ReadError::UnknownKind(entry.index)),
    };
    Ok(LogEntry {
        index: entry.index,
        term: entry.term,
        kind,
        data: entry.data,
    })
}
