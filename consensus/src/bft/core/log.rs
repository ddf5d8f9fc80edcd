//! What a member writes to its log before it sends messages that depend on it (`docs/spec/bft.md` §3.11).

use super::{Action, BftCore, StepContext};
use crate::bft::reach::LogReach;
use crate::bft::records::Record;
use crate::wal::{EntryKind, Identity, LogEntry, LogWrite};

/// Log writes, by number.
#[derive(Debug)]
pub(super) struct Log {
    /// Index of the next entry.
    next_entry: u64,
    issued: u64,
    durable: u64,
    /// Nothing on disk counts: the first record replaces it.
    pub(super) is_new: bool,
    pub(super) reach: LogReach,
    /// The write that shows a later start that this member has forgotten nothing. Blocks are fetched after it, since without it
    /// they would be evidence of forgotten votes.
    pub(super) begun_by: u64,
}

impl Log {
    pub(super) fn new(next_entry: u64, is_new: bool, reach: LogReach) -> Self {
        Self {
            next_entry: next_entry.max(1),
            issued: 0,
            durable: 0,
            is_new: is_new || next_entry <= 1,
            reach,
            begun_by: 0,
        }
    }

    /// The writes through `number` are durable.
    pub(super) fn note_durable(&mut self, number: u64) {
        self.durable = self.durable.max(number);
    }

    /// Whether the write of this number is durable. 0 stands for what was there at the start.
    pub(super) fn is_durable(&self, number: u64) -> bool {
        self.durable >= number
    }
}

impl BftCore {
    /// Asks for a write. Returns its number.
    pub(super) fn write_log(&mut self, write: LogWrite, ctx: &mut StepContext<'_>) -> u64 {
        self.log.issued += 1;
        let number = self.log.issued;
        ctx.push(Action::Persist { number, write });
        number
    }

    /// Appends records, which become durable together. `is_whole`: they say all that a restart needs, and the older ones
    /// may go.
    pub(super) fn record(&mut self, records: &[Record], is_whole: bool, ctx: &mut StepContext<'_>) -> u64 {
        for record in records {
            self.log.reach.extend(record);
        }
        let first = self.log.next_entry;
        let entries = (first..).zip(records).map(|(index, record)| LogEntry {
            index,
            term: self.view.number,
            kind: EntryKind::Normal,
            data: record.encode(),
        });
        let entries: Vec<_> = entries.collect();
        self.log.next_entry += entries.len() as u64;
        let is_new = std::mem::take(&mut self.log.is_new);
        let identity = Identity::new(self.own);
        let write = LogWrite {
            identity: is_new.then_some(identity),
            resets: is_new,
            entries,
            compact_below: (is_whole && !is_new).then_some(first),
            ..LogWrite::default()
        };
        self.write_log(write, ctx)
    }
}
