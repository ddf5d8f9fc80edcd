//! Makes accepted envelopes durable before they are in a block, for solo, Raft and BFT (ADR 023).
//!
//! ```text
//! core ── unordered envelopes ──> Saver ── Save ──> log ── synced, and held by another member ──> SUCCESS
//!   ^                                                │
//!   └───────── the envelopes in no block ── restore ─┘ at the next start
//! ```
//!
//! Ordering never waits for a save, and a save never changes a core. Like the cores, [`Saver`] is pure.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use protos::{BlockNumber, Envelope};

use crate::ticket::TicketId;
use crate::wal::{Save, SavedEnvelope, SavedEnvelopes, ranges};

mod exit;
mod hand_over;
mod restore;
#[cfg(test)]
mod tests;

pub use exit::{Exit, Exits};
pub use hand_over::{Copies, next_copies};
pub use restore::{content, restore};

/// A chain refuses envelopes while a save has been open for this long, so that clients move to another node. The
/// envelopes that wait for the save then have an unknown outcome.
pub(crate) const SAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Clients get an unknown outcome once saved envelopes have had neither a holder nor a block for this long.
pub(crate) const HOLD_TIMEOUT: Duration = Duration::from_mins(1);
/// One old envelope keeps all later saves in the log. They are replaced once they exceed twice the size of the pending
/// envelopes by this much.
const SURPLUS_BYTES_MAX: usize = 16 << 20;
/// Added to the size of each save, so that the number of small saves is also bounded.
const SAVE_OVERHEAD_BYTES: usize = 256;

/// A core, as the owner of envelopes that must survive a crash.
pub trait Unordered {
    /// Returns the newest block that was searched for the envelopes, or `None` if the core has failed and its state must
    /// not replace the saved one.
    fn searched(&self) -> Option<BlockNumber>;

    /// Returns the envelopes to keep. They include each submission with [`needs_save`](crate::Submission::needs_save) that
    /// has no outcome and is in no committed block. An envelope that is new to this list has a higher id than all before.
    fn unordered(&self) -> impl Iterator<Item = SavedEnvelope<&Envelope>>;

    /// Returns the ticket up to which a save is all that the submissions lack for their SUCCESS.
    fn held_through(&self) -> TicketId {
        TicketId(u64::MAX)
    }
}

/// Decides when to save, and what. At most one save is open, so the envelopes that arrive meanwhile share the next one.
#[derive(Debug)]
pub struct Saver {
    /// The searched block and the pending ids in the newest save. `None` until the saves of an earlier run are replaced.
    stored: Option<(BlockNumber, Vec<Range<u64>>)>,
    /// The saves of this run that are still needed, oldest first.
    needed: VecDeque<NeededSave>,
    needed_bytes: usize,
    /// The newest submission that waits for the next save.
    awaited: Option<TicketId>,
    has_ticked: bool,
    open: Option<OpenSave>,
    /// The submissions up to these tickets are durable, and were acknowledged.
    durable: TicketId,
    acknowledged: TicketId,
    /// How long the oldest durable submission has waited for its acknowledgement.
    unheld_for: Duration,
}

#[derive(Debug)]
struct NeededSave {
    /// All envelopes up to this save have lower ids.
    end: u64,
    bytes: usize,
}

#[derive(Debug)]
struct OpenSave {
    through: TicketId,
    /// `None` until the first tick, which may come immediately after the start.
    age: Option<Duration>,
}

impl Saver {
    /// `found` are the envelopes in the log, including those that [`restore`] finds in blocks.
    pub fn new(found: &SavedEnvelopes) -> Self {
        Self {
            stored: found.envelopes.is_empty().then(Default::default),
            needed: VecDeque::new(),
            needed_bytes: 0,
            awaited: None,
            has_ticked: false,
            open: None,
            durable: TicketId(0),
            acknowledged: TicketId(0),
            unheld_for: Duration::ZERO,
        }
    }

    /// Records that the core has received a submission whose client waits for a save.
    pub fn submitted(&mut self, ticket: TicketId) {
        self.awaited = Some(ticket);
    }

    pub fn tick(&mut self, interval: Duration) {
        self.has_ticked = true;
        if self.acknowledged < self.durable {
            self.unheld_for += interval;
        }
        if let Some(open) = &mut self.open {
            open.age = Some(open.age.map_or(Duration::ZERO, |age| age + interval));
        }
    }

    /// Whether the disk is too slow to accept further envelopes.
    pub fn is_overdue(&self) -> bool {
        self.open
            .as_ref()
            .is_some_and(|open| open.age >= Some(SAVE_TIMEOUT))
    }

    /// Returns true once per [`HOLD_TIMEOUT`] in which no durable submission could be acknowledged.
    pub(crate) fn take_hold_timeout(&mut self) -> bool {
        let is_late = self.unheld_for >= HOLD_TIMEOUT;
        if is_late {
            self.unheld_for = Duration::ZERO;
        }
        is_late
    }

    pub fn is_writing(&self) -> bool {
        self.open.is_some()
    }

    /// Whether a tick could not lead to a save, unless the core has envelopes that no client waits for.
    pub(crate) fn is_settled(&self) -> bool {
        let is_empty = self
            .stored
            .as_ref()
            .is_some_and(|(_, pending)| pending.is_empty());
        is_empty && self.awaited.is_none() && self.open.is_none()
    }

    /// Whether a client's envelope would be saved now: while the channel has no other write open, and otherwise once per
    /// tick. On a busy disk, most envelopes thus reach a block first, and are not written a further time.
    pub fn is_ready(&self, is_disk_idle: bool) -> bool {
        self.open.is_none() && (self.has_ticked || is_disk_idle)
    }

    /// Returns a save if one is due. Write it to the log, and call [`written`](Self::written) once it is durable.
    #[must_use]
    pub fn poll(&mut self, is_disk_idle: bool, core: &impl Unordered) -> Option<Box<Save>> {
        let is_due = self.is_ready(is_disk_idle) && (self.has_ticked || self.awaited.is_some());
        if is_due { self.save(core) } else { None }
    }

    /// Starts a save now, unless one is open or the log is up to date.
    #[must_use]
    pub fn save(&mut self, core: &impl Unordered) -> Option<Box<Save>> {
        let searched = core.searched().filter(|_| self.open.is_none())?;
        self.has_ticked = false;
        let through = self.awaited.take().unwrap_or(self.durable);
        let Some(save) = self.next_save(searched, core) else {
            self.durable = through;
            return None;
        };
        self.open = Some(OpenSave { through, age: None });
        Some(Box::new(save))
    }

    /// Ends the open save.
    pub fn written(&mut self) {
        if let Some(open) = self.open.take() {
            self.durable = open.through;
        }
    }

    /// Returns the ticket up to which the submissions may get SUCCESS, if it has advanced.
    #[must_use]
    pub fn acknowledge(&mut self, core: &impl Unordered) -> Option<TicketId> {
        let through = (self.acknowledged < self.durable).then(|| self.durable.min(core.held_through()))?;
        (through > self.acknowledged).then(|| {
            (self.acknowledged, self.unheld_for) = (through, Duration::ZERO);
            through
        })
    }

    fn next_save(&mut self, searched: BlockNumber, core: &impl Unordered) -> Option<Save> {
        let mut bytes = 0;
        let envelopes = core
            .unordered()
            .inspect(|one| bytes += one.envelope.entry().len());
        let mut ids: Vec<_> = envelopes.map(|one| one.id).collect();
        ids.sort_unstable();
        // Without envelopes, a new block changes nothing.
        let searched = if ids.is_empty() {
            BlockNumber::GENESIS
        } else {
            searched
        };
        let state = (searched, ranges(ids.iter().copied()));
        if self.stored.as_ref() == Some(&state) {
            return None;
        }
        self.release(ids.first().copied(), bytes);
        let saved_end = self.needed.back().map_or(0, |save| save.end);
        let added = core.unordered().filter(|one| one.id >= saved_end);
        let mut added: Vec<_> = added.map(|one| one.cloned()).collect();
        added.sort_unstable_by_key(|one| one.id);
        let save = Save {
            extends: self.needed.len() as u64,
            searched,
            pending: self.stored.insert(state).1.clone(),
            added,
        };
        let end = save.added.last().map_or(saved_end, |one| one.id + 1);
        let bytes = save.bytes() + SAVE_OVERHEAD_BYTES;
        self.needed.push_back(NeededSave { end, bytes });
        self.needed_bytes += bytes;
        Some(save)
    }

    /// Forgets the saves that precede the `oldest` pending envelope, or all saves if they are mostly obsolete.
    fn release(&mut self, oldest: Option<u64>, pending_bytes: usize) {
        let is_obsolete = |save: &mut NeededSave| oldest.is_none_or(|id| save.end <= id);
        while let Some(save) = self.needed.pop_front_if(is_obsolete) {
            self.needed_bytes -= save.bytes;
        }
        if self.needed_bytes > 2 * pending_bytes + SURPLUS_BYTES_MAX {
            self.needed.clear();
            self.needed_bytes = 0;
        }
    }
}
