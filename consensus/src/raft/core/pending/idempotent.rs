//! Idempotent submissions on the node that receives them (`docs/spec/idempotent.md`).
//!
//! A node forwards only after it has applied the first entry of the term, so its blocks include those of all earlier
//! leaders. It searches them, and states its own height with the copy. The leader must then remember only its own term.

use protos::idempotent::Position;
use protos::wire::common::Block;
use protos::{BlockNumber, Height};

use super::{Arrival, PendingQueue};
use crate::history::Lookup;
use crate::raft::core::Action;
use crate::raft::core::apply::ApplyState;
use crate::raft::core::context::StepContext;
use crate::ticket::{Placement, TicketId};

impl PendingQueue {
    pub(super) fn has_plain(&self) -> bool {
        self.count > self.by_request.len()
    }

    /// Removes the envelope at `arrival` if it must not be forwarded. Returns false while the history is being read.
    pub(in crate::raft::core) fn check_copy(
        &mut self,
        arrival: Arrival,
        height: Height,
        leader_deduplicates: bool,
        ctx: &mut StepContext<'_>,
    ) -> bool {
        let Some(copy) = self.get(arrival) else {
            return true;
        };
        let Some((key, stated)) = copy.request.zip(copy.envelope.absent_below()) else {
            return true;
        };
        let was_forwarded = copy.forwarded_at.is_some();
        let placement = match self.history.look_up(key, stated, height) {
            None => return false,
            Some(Lookup::Ordered(position)) => Placement::At(position),
            Some(Lookup::TooOld) => Placement::Stale(height),
            Some(Lookup::Ahead) => Placement::Behind(height),
            Some(Lookup::New) if !leader_deduplicates => Placement::Unsupported,
            Some(Lookup::New) => {
                if let Some(copy) = self.get_mut(arrival) {
                    copy.envelope = copy.envelope.with_absent_below(height);
                }
                return true;
            }
        };
        if let Some(ticket) = self.detach(arrival).and_then(|copy| copy.ticket) {
            // An earlier leader may have ordered this very copy in a forgotten block.
            if !(was_forwarded && matches!(placement, Placement::Stale(_))) {
                ctx.push(Action::Place(ticket, placement));
            }
            match placement.outcome() {
                Ok(number) => self.found.push((number, ticket)),
                failed => ctx.resolve(vec![ticket], failed),
            }
        }
        true
    }

    /// Responds to the copies that were found, and requests the blocks that the next copy waits for.
    pub(in crate::raft::core) fn finish_checks(&mut self, apply: &mut ApplyState, ctx: &mut StepContext<'_>) {
        for (number, ticket) in self.found.drain(..) {
            apply.resolve_with(number, ticket, ctx);
        }
        if let Some(read) = self.history.next_read(apply.durable_height()) {
            ctx.push(Action::ReadHistory(read));
        }
    }

    /// Adds a new block to the history, and removes all copies of its envelopes. Returns their sorted tickets.
    pub(in crate::raft::core) fn take_idempotent(
        &mut self,
        block: &Block,
        number: BlockNumber,
        ctx: &mut StepContext<'_>,
    ) -> Vec<TicketId> {
        let mut tickets = Vec::new();
        if !self.history.is_active() && self.by_request.is_empty() {
            return tickets;
        }
        for (index, entry) in (0..).zip(block.data.iter().flat_map(|data| &data.data)) {
            let (key, position) = (self.history.key(entry), Position::new(number, index));
            self.history.add(key, position);
            while let Some(&(_, arrival)) = self.by_request.range((key, 0)..=(key, Arrival::MAX)).next() {
                if arrival == self.first {
                    self.ordered_end = arrival + 1;
                }
                if let Some(ticket) = self.detach(arrival).and_then(|copy| copy.ticket) {
                    let first = self.history.position(key).unwrap_or(position);
                    ctx.push(Action::Place(ticket, Placement::At(first)));
                    tickets.push(ticket);
                }
            }
        }
        tickets.sort_unstable();
        tickets
    }
}
