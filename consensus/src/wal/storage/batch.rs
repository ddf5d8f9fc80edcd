//! Combines several writes into one engine batch, validated against the engine's contents.
//!
//! The engine panics if entries have a gap, so gaps are refused here.

use std::collections::BTreeMap;

use protos::ChannelId;
use raft::eraftpb::{Entry, EntryType};
use raft_engine::{Command, LogBatch};

use super::records::{Bounds, bounds_bytes, checkpoint_bytes, encode_records, number_bytes, save_bytes};
use super::{BOUNDS, CHANNEL, CHECKPOINT, CHECKPOINT_INDEX, Format, NEXT, TABLE};
use crate::wal::{Checkpoint, EntryKind, LogEntry, LogWrite, Save};

/// The groups of saves are numbered from here on, above all other groups.
pub(super) const SAVES: u64 = 1 << 62;

/// The engine's state for one channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Channel {
    pub(super) number: u64,
    pub(super) bounds: Bounds,
    /// The index of the newest save, or 0.
    pub(super) last_save: u64,
}

impl Channel {
    /// Returns the engine group that stores the channel's entries and records.
    pub(super) fn log(self) -> u64 {
        2 * self.number
    }

    /// Returns the engine group that stores the channel's checkpoint.
    pub(super) fn checkpoint(self) -> u64 {
        2 * self.number + 1
    }

    /// Returns the engine group that stores the channel's saves.
    pub(super) fn saves(self) -> u64 {
        SAVES + self.number
    }

    pub(super) fn groups(self) -> [u64; 3] {
        [self.log(), self.checkpoint(), self.saves()]
    }
}

/// Changes to the table of channels, applied once the batch is written.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    pub(super) channels: BTreeMap<ChannelId, Channel>,
    pub(super) next: u64,
}

#[derive(Debug, thiserror::Error)]
#[error("log of channel {channel}: {source}")]
pub(super) struct InvalidWrite {
    channel: ChannelId,
    source: BatchError,
}

#[derive(Debug, thiserror::Error)]
enum BatchError {
    #[error(transparent)]
    Engine(#[from] raft_engine::Error),
    #[error("entries starting at {first} (in order: {in_order}) are not contiguous with the log range {} to {}", bounds.first, bounds.next.saturating_sub(1))]
    Gap {
        first: u64,
        in_order: bool,
        bounds: Bounds,
    },
}

pub(super) struct Batch<'a> {
    known: &'a BTreeMap<ChannelId, Channel>,
    changes: Changes,
    items: LogBatch,
}

impl<'a> Batch<'a> {
    /// Starts a batch in `items`, which must be empty. `next` is the number for a channel that is not in `known`.
    pub(super) fn new(known: &'a BTreeMap<ChannelId, Channel>, next: u64, items: LogBatch) -> Self {
        let changes = Changes {
            next,
            ..Changes::default()
        };
        Self {
            known,
            changes,
            items,
        }
    }

    /// Returns the batch, and the changes to apply once it is written.
    pub(super) fn finish(self) -> (LogBatch, Changes) {
        (self.items, self.changes)
    }

    /// Appends a write. After an error the batch must be dropped.
    pub(super) fn add(&mut self, channel: &ChannelId, write: &LogWrite) -> Result<(), InvalidWrite> {
        self.append(channel, write).map_err(|source| InvalidWrite {
            channel: channel.clone(),
            source,
        })
    }

    fn append(&mut self, channel: &ChannelId, write: &LogWrite) -> Result<(), BatchError> {
        let mut found = self.channel(channel)?;
        let (before, bounds) = (found, found.bounds);
        if let Some(save) = &write.save {
            self.save(&mut found, save)?;
        }
        if write.resets {
            self.put(found.log(), CHECKPOINT, number_bytes(0))?;
            self.compact(&mut found, bounds.next);
        }
        if let Some(checkpoint) = &write.checkpoint {
            self.checkpoint(found, checkpoint)?;
        }
        self.entries(&mut found, &write.entries)?;
        if let Some(below) = write.compact_below {
            let below = below.min(found.bounds.next);
            self.compact(&mut found, below);
        }
        if found.bounds != bounds {
            self.put(found.log(), BOUNDS, bounds_bytes(found.bounds))?;
        }
        if found != before {
            self.changes.channels.insert(channel.clone(), found);
        }
        self.records(found, write)
    }

    /// Returns the channel's state, including earlier writes in this batch. Assigns a number if the channel is new.
    fn channel(&mut self, channel: &ChannelId) -> Result<Channel, BatchError> {
        let found = self.changes.channels.get(channel);
        if let Some(found) = found.or_else(|| self.known.get(channel)) {
            return Ok(*found);
        }
        let new = Channel {
            number: self.changes.next,
            bounds: Bounds::default(),
            last_save: 0,
        };
        self.changes.next += 1;
        self.changes.channels.insert(channel.clone(), new);
        self.put(TABLE, NEXT, number_bytes(self.changes.next))?;
        self.put(TABLE, &name(channel), number_bytes(new.number))?;
        Ok(new)
    }

    fn checkpoint(&mut self, channel: Channel, checkpoint: &Checkpoint) -> Result<(), BatchError> {
        let entry = Entry {
            index: CHECKPOINT_INDEX,
            data: checkpoint_bytes(checkpoint),
            ..Entry::default()
        };
        self.items.add_entries::<Format>(channel.checkpoint(), &[entry])?;
        self.put(channel.log(), CHECKPOINT, number_bytes(checkpoint.index))
    }

    /// Appends a save, and compacts the saves that it does not need.
    fn save(&mut self, channel: &mut Channel, save: &Save) -> Result<(), BatchError> {
        channel.last_save += 1;
        let entry = Entry {
            index: channel.last_save,
            data: save_bytes(save),
            ..Entry::default()
        };
        self.items.add_entries::<Format>(channel.saves(), &[entry])?;
        let index = channel.last_save.saturating_sub(save.extends);
        self.items
            .add_command(channel.saves(), Command::Compact { index });
        Ok(())
    }

    fn compact(&mut self, channel: &mut Channel, below: u64) {
        if channel.bounds.is_empty() || below <= channel.bounds.first {
            return;
        }
        channel.bounds.first = below;
        let command = Command::Compact { index: below };
        self.items.add_command(channel.log(), command);
    }

    fn entries(&mut self, channel: &mut Channel, entries: &[LogEntry]) -> Result<(), BatchError> {
        let Some(first) = entries.first() else {
            return Ok(());
        };
        let bounds = channel.bounds;
        let first = first.index;
        let fits = bounds.is_empty() || (bounds.first..=bounds.next).contains(&first);
        let in_order = entries
            .iter()
            .zip(first..)
            .all(|(entry, index)| entry.index == index);
        if first == 0 || !fits || !in_order {
            return Err(BatchError::Gap {
                first,
                in_order,
                bounds,
            });
        }
        channel.bounds = Bounds {
            first: if bounds.is_empty() { first } else { bounds.first },
            next: first + entries.len() as u64,
        };
        let entries: Vec<_> = entries.iter().cloned().map(Entry::from).collect();
        Ok(self.items.add_entries::<Format>(channel.log(), &entries)?)
    }

    fn records(&mut self, channel: Channel, write: &LogWrite) -> Result<(), BatchError> {
        let mut records = encode_records(write).into_iter();
        records.try_for_each(|(name, record)| self.put(channel.log(), name.as_bytes(), record))
    }

    fn put(&mut self, group: u64, name: &[u8], value: Vec<u8>) -> Result<(), BatchError> {
        Ok(self.items.put(group, name.to_vec(), value)?)
    }
}

/// Builds the batch that removes a channel.
pub(super) fn removal(id: &ChannelId, channel: Channel) -> Result<LogBatch, raft_engine::Error> {
    let mut batch = LogBatch::default();
    // A deleted record may reappear when the engine compacts its files; an overwritten one does not.
    batch.put(TABLE, name(id), number_bytes(0))?;
    for group in channel.groups() {
        batch.add_command(group, Command::Clean);
    }
    Ok(batch)
}

/// Name of a channel's record in the table.
fn name(channel: &ChannelId) -> Vec<u8> {
    [CHANNEL, channel.as_str().as_bytes()].concat()
}

impl From<LogEntry> for Entry {
    fn from(entry: LogEntry) -> Self {
        Self {
            entry_type: match entry.kind {
                EntryKind::Normal => EntryType::EntryNormal,
                EntryKind::ConfChange => EntryType::EntryConfChange,
            },
            term: entry.term,
            index: entry.index,
            data: entry.data,
            ..Self::default()
        }
    }
}
