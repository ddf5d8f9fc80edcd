//! What the engine has, read back and checked.

use std::collections::BTreeMap;
use std::path::Path;

use protos::ChannelId;
use raft::eraftpb::{Entry, EntryType};
use raft_engine::Engine;

use super::batch::Channel;
use super::records::{Bounds, InvalidRecord, NAMES, read_bounds, read_checkpoint, read_number, read_record};
use super::{BOUNDS, CHANNEL, CHECKPOINT, CHECKPOINT_INDEX, Format, NEXT, State, TABLE, damage, guarded};
use crate::wal::{Checkpoint, EntryKind, Identity, LogEntry, LogError, LogState};

/// Reads the table of channels, and the bounds of each. An error: the engine's files are damaged.
pub(super) fn read_table(engine: &Engine, folder: &Path) -> Result<State, LogError> {
    let damaged = |what: &str, error: &InvalidRecord| damage(folder, format!("{what}: {error}"));
    let next = match engine.get(TABLE, NEXT) {
        None if engine.raft_groups().iter().any(|group| *group != TABLE) => {
            return Err(damage(folder, "the table of channels is missing"));
        }
        None => 1,
        Some(bytes) => read_number(&bytes).map_err(|error| damaged("table of channels", &error))?,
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
        let number = read_number(&number).map_err(|error| damaged(&name, &error))?;
        if number == 0 {
            continue; // removed
        }
        let id = ChannelId::parse(&name).map_err(|error| damage(folder, error))?;
        let bounds = engine.get(2 * number, BOUNDS);
        let bounds = bounds.map_or(Ok(Bounds::default()), |bytes| read_bounds(&bytes));
        let bounds = bounds.map_err(|error| damaged(&name, &error))?;
        channels.insert(id, Channel { number, bounds });
    }
    Ok(State {
        channels,
        next,
        ..State::default()
    })
}

/// Reads everything of one channel; an error in words.
pub(super) fn read_channel(engine: &Engine, channel: Channel) -> Result<LogState, String> {
    let mut state = LogState {
        checkpoint: read_newest_checkpoint(engine, channel)?,
        entries: read_entries(engine, channel)?,
        ..LogState::default()
    };
    for name in NAMES {
        if let Some(record) = engine.get(channel.log(), name.as_bytes()) {
            read_record(name, &record.into(), &mut state).map_err(|error| format!("{name}: {error}"))?;
        }
    }
    Ok(state)
}

/// The records of one channel that can be read. The engine has them in memory, so this does where the disk is damaged.
pub(super) fn read_records(engine: &Engine, channel: Channel) -> LogState {
    let mut state = LogState::default();
    for name in NAMES {
        if let Some(record) = engine.get(channel.log(), name.as_bytes()) {
            let _ = read_record(name, &record.into(), &mut state); // leaves out what it cannot read
        }
    }
    state
}

/// As whom this node has taken part in a channel; none if that cannot be read.
pub(super) fn read_identity(engine: &Engine, channel: Channel) -> Option<Identity> {
    read_records(engine, channel).identity
}

fn read_newest_checkpoint(engine: &Engine, channel: Channel) -> Result<Option<Checkpoint>, String> {
    let counts = engine.get(channel.log(), CHECKPOINT);
    let counts = counts.map_or(Ok(0), |bytes| read_number(&bytes));
    let counts = counts.map_err(|error| error.to_string())?;
    if counts == 0 {
        return Ok(None);
    }
    let entry = engine.get_entry::<Format>(channel.checkpoint(), CHECKPOINT_INDEX);
    let entry = entry.map_err(|error| format!("checkpoint at {counts}: {error}"))?;
    let checkpoint = entry.map(|entry| read_checkpoint(&entry.data)).transpose();
    match checkpoint.map_err(|error| format!("checkpoint at {counts}: {error}"))? {
        Some(checkpoint) if checkpoint.index == counts => Ok(Some(checkpoint)),
        _ => Err(format!("checkpoint at {counts}: it is not there")),
    }
}

fn read_entries(engine: &Engine, channel: Channel) -> Result<Vec<LogEntry>, String> {
    let bounds = channel.bounds;
    if bounds.is_empty() {
        return Ok(Vec::new());
    }
    let mut entries = Vec::new();
    engine
        .fetch_entries_to::<Format>(channel.log(), bounds.first, bounds.next, None, &mut entries)
        .map_err(|error| format!("entries {} to {}: {error}", bounds.first, bounds.next - 1))?;
    let in_order = (bounds.first..bounds.next).eq(entries.iter().map(|entry| entry.index));
    if !in_order {
        return Err(format!(
            "some of the entries {} to {} are missing",
            bounds.first,
            bounds.next - 1
        ));
    }
    entries.into_iter().map(entry_of_engine).collect()
}

fn entry_of_engine(entry: Entry) -> Result<LogEntry, String> {
    let kind = match entry.entry_type {
        EntryType::EntryNormal => EntryKind::Normal,
        EntryType::EntryConfChange => EntryKind::ConfChange,
        EntryType::EntryConfChangeV2 => return Err(format!("entry {} has an unknown kind", entry.index)),
    };
    Ok(LogEntry {
        index: entry.index,
        term: entry.term,
        kind,
        data: entry.data,
    })
}
