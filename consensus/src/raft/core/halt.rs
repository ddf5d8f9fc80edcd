//! Graceful shutdown: a member orders its pending envelopes and transfers leadership, within a time limit.
//!
//! ```text
//! Halt ──> submit the backlog ──> AllSubmitted ──> nothing is pending, and leadership is transferred ──> End
//!   └────> timeout ──> a leader transfers leadership anyway, with an extended deadline ───────────────────┘
//! ```
//!
//! Envelopes that are not in a block by the deadline stay saved for the next run. A single member has no
//! deadline, since no other node could order them.

use super::context::View;

/// Progress of a graceful shutdown.
#[derive(Debug)]
pub(super) struct HaltProgress {
    /// Time limit in ticks, if there are other members.
    ticks_max: u64,
    /// The tick at which the deadline expires.
    until: Option<u64>,
    /// Leadership was transferred after everything was ordered.
    has_transferred: bool,
    /// Leadership was transferred at the deadline, with envelopes pending.
    is_final_transfer: bool,
}

impl HaltProgress {
    pub(super) fn new(ticks_max: u64) -> Self {
        Self {
            ticks_max,
            until: None,
            has_transferred: false,
            is_final_transfer: false,
        }
    }

    pub(super) fn set_limit(&mut self, ticks_max: u64) {
        self.ticks_max = ticks_max;
    }

    /// Sets the deadline. A leader gets only half of the time limit to become idle, because under load it may never
    /// become idle.
    pub(super) fn start(&mut self, view: View<'_>, leads: bool) {
        if view.members.ids().len() > 1 || !view.is_listed() {
            let share = if leads { 2 } else { 1 };
            self.until = Some(view.clock.now + self.ticks_max.div_ceil(share));
        }
    }

    pub(super) fn is_late(&self, now: u64) -> bool {
        self.until.is_some_and(|until| now >= until)
    }

    /// Extends the deadline for a leadership transfer. Returns false if it was extended before.
    pub(super) fn extend(&mut self, now: u64) -> bool {
        let is_first = !std::mem::replace(&mut self.is_final_transfer, true);
        if is_first {
            self.until = Some(now + self.ticks_max);
        }
        is_first
    }

    /// Records that the final leadership transfer has started. Returns false if it had already started.
    pub(super) fn begin_transfer(&mut self) -> bool {
        !std::mem::replace(&mut self.has_transferred, true)
    }
}
