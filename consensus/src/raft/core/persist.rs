//! Log writes in flight, and the messages that wait for them.

use std::collections::VecDeque;

use super::seen_members::SeenMembers;
use crate::raft::Limits;
use crate::raft::wire::Outgoing;
use crate::wal::{Checkpoint, HardState, Identity, LogWrite};

/// Assigns numbers to log writes, and holds back messages until the writes that they depend on are durable.
#[derive(Debug, Default)]
pub(super) struct LogWrites {
    limits: Limits,
    issued: u64,
    durable: u64,
    /// The last write that messages may depend on.
    synced_by: u64,
    /// The latest hard state, and whether it is still to be written.
    hard_state: HardState,
    is_hard_state_new: bool,
    /// Messages, each with the number of the write that they wait for.
    held: VecDeque<(u64, HeldMessages)>,
    /// The sum of `entry_bytes` in `held`.
    unsynced_bytes: usize,
    /// The log on disk belongs to another id; the first write replaces it.
    is_foreign: bool,
}

#[derive(Debug)]
pub(super) struct HeldMessages {
    pub(super) ready: u64,
    /// The size of the entries that this `Ready` appends.
    pub(super) entry_bytes: usize,
    pub(super) messages: Vec<Outgoing>,
    pub(super) snapshot: Option<Checkpoint>,
}

impl LogWrites {
    pub(super) fn new(hard_state: HardState, is_foreign: bool, limits: Limits) -> Self {
        Self {
            limits,
            hard_state,
            is_foreign,
            ..Self::default()
        }
    }

    pub(super) fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// Starts a new log with this state.
    pub(super) fn restart(&mut self, hard_state: HardState) {
        self.set_hard_state(hard_state);
        self.held.clear();
        self.unsynced_bytes = 0;
    }

    /// Resumes the log on disk with this hard state.
    pub(super) fn resume(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
        self.held.clear();
        self.unsynced_bytes = 0;
    }

    /// Records that all writes up to and including `number` are durable.
    pub(super) fn note_durable(&mut self, number: u64) {
        self.durable = self.durable.max(number);
    }

    /// Returns true once write `number` is durable.
    pub(super) fn is_durable(&self, number: u64) -> bool {
        self.durable >= number
    }

    /// True if no write that messages depend on is in flight.
    pub(super) fn is_synced(&self) -> bool {
        self.durable >= self.synced_by
    }

    /// Returns the next write to finish, if messages must wait for the disk.
    pub(super) fn awaited(&self) -> Option<u64> {
        (!self.is_synced()).then_some(self.durable + 1)
    }

    /// Assigns a number to a write and adds the newest hard state. The first write also replaces any log left by a
    /// former id.
    pub(super) fn issue(
        &mut self,
        mut write: LogWrite,
        own: &Identity,
        seen: &mut SeenMembers,
    ) -> (u64, LogWrite) {
        if std::mem::take(&mut self.is_foreign) {
            write.resets = true;
            write.identity.get_or_insert_with(|| own.clone());
            write.members.get_or_insert_default();
            write.hard_state = Some(self.hard_state);
        }
        if std::mem::take(&mut self.is_hard_state_new) {
            write.hard_state = Some(self.hard_state);
        }
        write.participants = seen.write(self.hard_state.term).map(Box::new);
        self.issued += 1;
        (self.issued, write)
    }

    /// True while a snapshot is being written to the log.
    pub(super) fn holds_snapshot(&self) -> bool {
        self.held.iter().any(|(_, held)| held.snapshot.is_some())
    }

    /// Sets the hard state for the next write.
    pub(super) fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
        self.is_hard_state_new = true;
    }

    pub(super) fn is_foreign(&self) -> bool {
        self.is_foreign
    }

    /// Keeps the log on disk instead of replacing it with the first write.
    pub(super) fn keep(&mut self) {
        self.is_foreign = false;
    }

    /// Makes later messages wait for the last write.
    pub(super) fn require_sync(&mut self) {
        self.synced_by = self.issued;
    }

    /// Followers can commit without the leader's disk, so only this limit bounds the leader's memory.
    pub(super) fn pauses_leader(&self) -> bool {
        self.unsynced_bytes >= self.limits.unsynced_bytes.div_ceil(2)
            || self.held.len() >= self.limits.held_readies.div_ceil(2)
    }

    pub(super) fn accepts_entries(&self) -> bool {
        self.unsynced_bytes < self.limits.unsynced_bytes
    }

    /// True if no further message may wait for the disk. The member then behaves as if it were disconnected.
    pub(super) fn is_full(&self) -> bool {
        self.held.len() >= self.limits.held_readies
    }

    pub(super) fn hold(&mut self, held: HeldMessages) {
        self.unsynced_bytes += held.entry_bytes;
        self.held.push_back((self.synced_by, held));
    }

    /// Returns the next held messages whose log write has become durable.
    pub(super) fn release(&mut self) -> Option<HeldMessages> {
        let (_, held) = self.held.pop_front_if(|(until, _)| *until <= self.durable)?;
        self.unsynced_bytes -= held.entry_bytes;
        Some(held)
    }
}
