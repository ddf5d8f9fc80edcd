//! Writes committed entries to the ledger as blocks: in order, exactly once, and only after the config they depend on
//! is applied.
//!
//! ```text
//! committed ─> queue ─> asked for (position, tip) ─> Written, ConfigApplied ─> durable
//!                │ a config block: nothing more until ConfigApplied
//!                │ a membership change, a leader's state: once no write is open
//!                └ a block the ledger has: its hash is compared, and it is passed over
//! ```
//!
//! This file defines the state; `entries` handles individual blocks.

use std::collections::VecDeque;

use bytes::Bytes;
use protos::block::Hash;
use protos::{BlockNumber, ConsenterId};

use super::catch_up::CatchUp;
use super::event::Tip;
use super::member::Membership;
use crate::raft::Limits;
use crate::raft::node::window::{LogPosition, block_number};
use crate::ticket::TicketId;
use crate::wal::{Checkpoint, EntryKind, LogEntry};

mod entries;

pub(super) use entries::config_facts;

#[derive(Debug)]
pub(super) enum ApplyItem {
    Entry(LogEntry),
    /// A snapshot that is durable in the log.
    Snapshot(Checkpoint),
}

impl ApplyItem {
    fn is_block(&self) -> bool {
        matches!(self, Self::Entry(entry) if entry.kind == EntryKind::Normal && !entry.data.is_empty())
    }
}

/// A block's number and hash, which the next block links to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Link {
    pub(super) number: BlockNumber,
    pub(super) hash: Hash,
}

/// A block that is being written.
#[derive(Debug)]
pub(super) struct OpenWrite {
    pub(super) number: BlockNumber,
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) entry: Bytes,
    pub(super) tickets: Vec<TicketId>,
}

#[derive(Debug)]
pub(super) struct ApplyState {
    queue: VecDeque<ApplyItem>,
    queue_bytes: usize,
    open: VecDeque<OpenWrite>,
    open_bytes: usize,
    /// The membership that will apply once the pending config block is written.
    awaited: Option<Membership>,
    pub(super) catch_up: CatchUp,
    /// A block available from other orderers, to be fetched once no write is in flight.
    behind: Option<BlockNumber>,
    /// The block of the last snapshot that a leader has sent.
    snapshot_block: Option<BlockNumber>,
    /// Index and term of the last applied entry.
    index: u64,
    term: u64,
    tip: Link,
    /// The last block that was skipped because the ledger had it.
    passed: Option<Link>,
    /// The last block that was searched for this node's envelopes.
    seen: BlockNumber,
    /// Index and term of the last entry whose block is durable.
    durable: (u64, u64),
    /// The newest block as of the `durable` entry, without metadata; empty before the log's first block. The ledger's
    /// tip cannot replace it, because the ledger may contain later blocks that were fetched.
    durable_block: Bytes,
}

impl ApplyState {
    pub(super) fn new(tip: &Tip) -> Self {
        Self {
            queue: VecDeque::new(),
            queue_bytes: 0,
            open: VecDeque::new(),
            open_bytes: 0,
            awaited: None,
            catch_up: CatchUp::default(),
            behind: None,
            snapshot_block: None,
            index: 0,
            term: 0,
            tip: Link {
                number: tip.number,
                hash: tip.hash,
            },
            passed: None,
            seen: tip.number,
            durable: (0, 0),
            durable_block: Bytes::new(),
        }
    }

    /// Continues after `applied`. `block` is the newest block at that entry, if the log has one.
    pub(super) fn resume(&mut self, applied: LogPosition, block: Option<Bytes>, item: Option<ApplyItem>) {
        self.restart(applied.index, applied.term);
        self.durable_block = block.unwrap_or_default();
        self.queue.extend(item);
    }

    /// Resumes after the entries of a new log. The ledger's tip is unchanged.
    pub(super) fn restart(&mut self, index: u64, term: u64) {
        (self.index, self.term) = (index, term);
        self.durable = (index, term);
    }

    pub(super) fn index(&self) -> u64 {
        self.index
    }

    pub(super) fn term(&self) -> u64 {
        self.term
    }

    pub(super) fn tip(&self) -> Link {
        self.tip
    }

    /// Returns the number of bytes that are committed but not yet durable in the ledger.
    pub(super) fn backlog(&self) -> usize {
        self.queue_bytes + self.open_bytes
    }

    /// Whether the backlog is so large that a leader stops proposing.
    pub(super) fn pauses_leader(&self, is_single_voter: bool, limits: &Limits) -> bool {
        let most = if is_single_voter {
            limits.open_bytes
        } else {
            limits.leader_backlog_bytes
        };
        self.backlog() >= most
    }

    /// Whether the open writes use at most a quarter of their limits.
    pub(super) fn has_few_writes(&self, limits: &Limits) -> bool {
        self.open.len() <= limits.open_writes / 4 && self.backlog() <= limits.open_bytes / 4
    }

    /// Returns the number of blocks known to be committed but not yet durable locally.
    pub(super) fn behind(&self) -> u64 {
        let queued = self.queue.iter().filter(|item| item.is_block()).count() + self.open.len();
        let snapshot = self.catch_up.snapshot().map(|checkpoint| checkpoint.block_number);
        let pulled = snapshot
            .max(self.behind)
            .max(self.snapshot_block)
            .map_or(0, |number| number.0.saturating_sub(self.tip.number.0));
        (queued as u64).max(pulled)
    }

    /// Returns true if any committed block is not yet durable locally.
    pub(super) fn has_more_blocks(&self) -> bool {
        !self.open.is_empty() || self.queue.iter().any(ApplyItem::is_block)
    }

    /// True while a config block is being written or blocks are being fetched, so that the applied config may lag
    /// behind the tip.
    pub(super) fn is_held(&self) -> bool {
        self.awaited.is_some() || self.is_pulling()
    }

    /// True while a config block is being written.
    pub(super) fn awaits_config(&self) -> bool {
        self.awaited.is_some()
    }

    pub(super) fn is_pulling(&self) -> bool {
        self.catch_up.is_active()
    }

    /// Returns true while a snapshot is waiting to be applied.
    pub(super) fn has_snapshot(&self) -> bool {
        self.catch_up.snapshot().is_some()
            || self
                .queue
                .iter()
                .any(|item| matches!(item, ApplyItem::Snapshot(_)))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.open.is_empty() && self.queue.is_empty()
    }

    /// Returns true while blocks are being written to the ledger, including fetched blocks.
    pub(super) fn is_busy(&self) -> bool {
        !self.open.is_empty() || self.is_pulling()
    }

    pub(super) fn take(&mut self, committed: Vec<LogEntry>) {
        self.queue_bytes += committed.iter().map(|entry| entry.data.len()).sum::<usize>();
        self.queue.extend(committed.into_iter().map(ApplyItem::Entry));
    }

    pub(super) fn queue(&mut self, item: ApplyItem) {
        self.queue.push_back(item);
    }

    pub(super) fn set_snapshot_block(&mut self, number: BlockNumber) {
        self.snapshot_block = Some(number);
    }

    pub(super) fn set_behind(&mut self, through: BlockNumber) {
        self.behind = Some(through);
    }

    /// Takes the number of the newest block to fetch, once no write is in flight.
    pub(super) fn take_behind(&mut self) -> Option<BlockNumber> {
        if !self.open.is_empty() || self.is_held() {
            return None;
        }
        self.behind.take().filter(|through| *through > self.tip.number)
    }

    /// Sets the tip after blocks were fetched.
    pub(super) fn set_tip(&mut self, tip: &Tip) {
        self.tip = Link {
            number: tip.number,
            hash: tip.hash,
        };
        self.passed = None;
    }

    /// Returns the last block that was searched for this node's envelopes.
    pub(super) fn seen(&self) -> BlockNumber {
        self.seen
    }

    /// Marks blocks up to this one as searched.
    pub(super) fn set_seen(&mut self, number: BlockNumber) {
        self.seen = self.seen.max(number);
    }

    /// Returns a checkpoint at the last durable entry, unless no block precedes that entry or the ledger is waiting for
    /// fetched blocks.
    pub(super) fn checkpoint(&self, voters: &[ConsenterId]) -> Option<Checkpoint> {
        if self.is_pulling() || self.has_snapshot() {
            return None;
        }
        let (index, term) = self.durable;
        Some(Checkpoint {
            index,
            term,
            voters: voters.to_vec(),
            block_number: BlockNumber(block_number(&self.durable_block)?),
            block: self.durable_block.clone(),
        })
    }

    /// Continues after a snapshot.
    pub(super) fn jump_to(&mut self, snapshot: &Checkpoint) {
        self.passed = None;
        self.pass(snapshot.index, snapshot.term);
        self.durable_block = snapshot.block.clone();
    }

    /// The next item that may be applied now.
    pub(super) fn next(&mut self, limits: &Limits) -> Option<ApplyItem> {
        let has_capacity = self.open.len() < limits.open_writes && self.open_bytes < limits.open_bytes;
        let is_free = self.open.is_empty();
        let may = |item: &ApplyItem| match item {
            ApplyItem::Entry(entry) if entry.kind == EntryKind::Normal => {
                entry.data.is_empty() || has_capacity
            }
            ApplyItem::Entry(_) | ApplyItem::Snapshot(_) => is_free,
        };
        if self.is_held() || !self.queue.front().is_some_and(may) {
            return None;
        }
        let item = self.queue.pop_front();
        if let Some(ApplyItem::Entry(entry)) = &item {
            self.queue_bytes -= entry.data.len();
        }
        item
    }

    pub(super) fn pass(&mut self, index: u64, term: u64) {
        (self.index, self.term) = (index, term);
        if self.open.is_empty() {
            self.durable = (index, term);
        }
    }

    /// Removes the oldest in-flight write after it has become durable.
    pub(super) fn close(&mut self, number: BlockNumber, is_config: bool) -> OpenWrite {
        let open = self.open.pop_front();
        let awaits = self.open.is_empty() && self.awaited.is_some();
        let Some(open) = open.filter(|open| open.number == number && awaits == is_config) else {
            unreachable!("unexpected write completion for block {}", number.0);
        };
        self.open_bytes -= open.entry.len();
        self.durable = if self.open.is_empty() {
            (self.index, self.term)
        } else {
            (open.index, open.term)
        };
        self.durable_block = open.entry.clone();
        open
    }

    /// Removes the in-flight write of a config block, and updates `members` to that config.
    pub(super) fn close_config(&mut self, number: BlockNumber, members: &mut Membership) -> OpenWrite {
        let open = self.close(number, true);
        if let Some(awaited) = self.awaited.take() {
            *members = awaited;
        }
        open
    }

    /// Drops all in-flight writes and returns their tickets.
    pub(super) fn abandon(&mut self) -> Vec<TicketId> {
        let mut tickets: Vec<_> = self.open.drain(..).flat_map(|open| open.tickets).collect();
        tickets.sort_unstable();
        tickets
    }
}
