//! `Window`: the in-memory part of the log, as raft-rs's `Storage`. The driver makes it durable.
//!
//! ```text
//!   base          first ........ last         applied: what a snapshot for others is made of
//!   (index, term) entries, in order           (never below base while this node may lead)
//! ```
//!
//! Each entry has the number of the newest block at or before it.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message as _;
use protos::ConsenterId;
use protos::wire::common::{Block, BlockHeader};
use raft::eraftpb::{ConfState, Entry, EntryType, HardState as RaftHardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use crate::wal::{Checkpoint, HardState, LogEntry, VoterChange};

/// Index and term of an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::raft) struct LogPosition {
    pub(in crate::raft) index: u64,
    pub(in crate::raft) term: u64,
    /// Number of the newest block at or before the entry.
    pub(in crate::raft) number: u64,
}

/// The log in memory.
#[derive(Debug, Default)]
pub(in crate::raft) struct Window {
    base: LogPosition,
    slots: VecDeque<Slot>,
    initial: RaftState,
    applied: SnapshotContent,
}

#[derive(Debug)]
struct Slot {
    entry: Entry,
    number: u64,
}

/// Content of snapshots for other members.
#[derive(Debug, Default)]
struct SnapshotContent {
    index: u64,
    term: u64,
    voters: Vec<u64>,
    block: Bytes,
}

impl Window {
    /// Creates a window whose entries follow `base`, with raft's initial state.
    pub(in crate::raft) fn new(
        base: LogPosition,
        entries: Vec<LogEntry>,
        state: HardState,
        voters: &[ConsenterId],
    ) -> Self {
        let hard_state = RaftHardState {
            term: state.term,
            vote: state.vote,
            commit: state.commit,
            ..RaftHardState::default()
        };
        let mut window = Self {
            base,
            initial: RaftState {
                hard_state,
                conf_state: conf_state(&raw(voters)),
            },
            ..Self::default()
        };
        window.append(entries.into_iter().map(Entry::from).collect());
        window
    }

    pub(in crate::raft) fn base(&self) -> LogPosition {
        self.base
    }

    pub(in crate::raft) fn last(&self) -> u64 {
        self.base.index + self.slots.len() as u64
    }

    /// Returns the total size of the entries' data through `last`, in bytes.
    pub(in crate::raft) fn bytes_through(&self, last: u64) -> usize {
        let slots = self.slots.iter().take_while(|slot| slot.entry.index <= last);
        slots.map(|slot| slot.entry.data.len()).sum()
    }

    /// None if `index` is neither in the window nor its base.
    pub(in crate::raft) fn position(&self, index: u64) -> Option<LogPosition> {
        if index == self.base.index {
            return Some(self.base);
        }
        let slot = self.slot(index)?;
        Some(LogPosition {
            index,
            term: slot.entry.term,
            number: slot.number,
        })
    }

    /// None if `index` is not in the window.
    pub(in crate::raft) fn data(&self, index: u64) -> Option<&Bytes> {
        self.slot(index).map(|slot| &slot.entry.data)
    }

    /// None unless the entry at `index` is a membership change.
    pub(in crate::raft) fn change(&self, index: u64) -> Option<VoterChange> {
        let entry = &self.slot(index)?.entry;
        (entry.get_entry_type() == EntryType::EntryConfChange).then(|| VoterChange::decode(&entry.data))?
    }

    /// Returns the size in bytes of the data in the entry at `index`.
    pub(in crate::raft) fn bytes_at(&self, index: u64) -> usize {
        self.slot(index).map_or(0, |slot| slot.entry.data.len())
    }

    fn slot(&self, index: u64) -> Option<&Slot> {
        let at = index.checked_sub(self.base.index + 1)?;
        self.slots.get(usize::try_from(at).ok()?)
    }

    /// Appends entries and replaces existing ones from the first index on. There must be no gap.
    pub(in crate::raft) fn append(&mut self, entries: Vec<Entry>) {
        let Some(first) = entries.first() else {
            return;
        };
        assert!(
            first.index > self.base.index && first.index <= self.last() + 1,
            "entry {} is outside the log window {} to {}",
            first.index,
            self.base.index,
            self.last()
        );
        while self.last() >= first.index {
            self.slots.pop_back();
        }
        let mut number = self.slots.back().map_or(self.base.number, |slot| slot.number);
        for entry in entries {
            if entry.get_entry_type() == EntryType::EntryNormal {
                number = block_number(&entry.data).unwrap_or(number);
            }
            self.slots.push_back(Slot { entry, number });
        }
    }

    /// Replaces the window's contents with a snapshot.
    pub(in crate::raft) fn restart_at(&mut self, snapshot: &Checkpoint) {
        self.slots.clear();
        self.base = LogPosition {
            index: snapshot.index,
            term: snapshot.term,
            number: snapshot.block_number.0,
        };
    }

    /// Drops the entries through `index`, which must be applied.
    pub(in crate::raft) fn compact(&mut self, index: u64) {
        while self.base.index < index {
            let Some(slot) = self.slots.pop_front() else {
                return;
            };
            self.base = LogPosition {
                index: slot.entry.index,
                term: slot.entry.term,
                number: slot.number,
            };
        }
        self.slots.shrink_to(2 * self.slots.len());
    }

    /// Sets the content of snapshots: the last applied entry, and the newest block as of that entry.
    pub(in crate::raft) fn set_applied(&mut self, index: u64, term: u64, block: &Bytes) {
        self.applied.index = index;
        self.applied.term = term;
        self.applied.block = block.clone();
    }

    /// Voters at the last applied entry.
    pub(in crate::raft) fn set_voters(&mut self, voters: &[ConsenterId]) {
        self.applied.voters = raw(voters);
    }
}

/// Reads the block number from a serialized block without decoding its data.
pub(crate) fn block_number(data: &Bytes) -> Option<u64> {
    const HEADER_FIELD: u8 = 0x0a;
    if data.is_empty() {
        return None;
    }
    let header = match data.split_first() {
        Some((&HEADER_FIELD, _)) => BlockHeader::decode_length_delimited(data.slice(1..)).ok()?,
        _ => Block::decode(data.clone()).ok()?.header?,
    };
    Some(header.number)
}

fn raw(voters: &[ConsenterId]) -> Vec<u64> {
    voters.iter().map(|id| id.0).collect()
}

fn conf_state(voters: &[u64]) -> ConfState {
    let mut state = ConfState::default();
    state.set_voters(voters.to_vec());
    state
}

impl Storage for Window {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(self.initial.clone())
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.base.index {
            return Err(StorageError::Compacted.into());
        }
        if high > self.last() + 1 {
            return Err(StorageError::Unavailable.into());
        }
        let limit = max_size.into().unwrap_or(u64::MAX);
        let skip = usize::try_from(low - self.base.index - 1).unwrap_or(usize::MAX);
        let count = usize::try_from(high.saturating_sub(low)).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let within = self.slots.iter().skip(skip).take(count).take_while(|slot| {
            let is_first = bytes == 0;
            bytes += slot.entry.data.len() as u64 + 1;
            is_first || bytes <= limit
        });
        Ok(within.map(|slot| slot.entry.clone()).collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index < self.base.index {
            return Err(StorageError::Compacted.into());
        }
        let position = self.position(index).ok_or(StorageError::Unavailable)?;
        Ok(position.term)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.base.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        let applied = &self.applied;
        if applied.index == 0 || applied.index < request_index.max(self.base.index) {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        let mut snapshot = Snapshot {
            data: applied.block.clone(),
            ..Snapshot::default()
        };
        let metadata = snapshot.mut_metadata();
        metadata.index = applied.index;
        metadata.term = applied.term;
        metadata.set_conf_state(conf_state(&applied.voters));
        Ok(snapshot)
    }
}
