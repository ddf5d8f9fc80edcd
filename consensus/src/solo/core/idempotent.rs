//! Idempotent submissions to a solo chain (`docs/spec/idempotent.md`).

use protos::idempotent::QUERY;
use protos::{Envelope, Height};

use super::{Action, SoloCore};
use crate::history::{Lookup, OlderBlocks};
use crate::ticket::{Placement, TicketId};

impl SoloCore {
    /// Only this height may be reported, because a crash loses the later blocks.
    pub(super) fn durable_height(&self) -> Height {
        Height(
            self.in_flight
                .front()
                .map_or(self.next_number, |block| block.number)
                .0,
        )
    }

    pub(super) fn history_read(&mut self, older: OlderBlocks, actions: &mut Vec<Action>) {
        self.history.extend(older);
        if let Some((ticket, envelope)) = self.waiting.take() {
            self.order_unless_repeated(ticket, envelope, actions);
        }
    }

    pub(super) fn order_unless_repeated(
        &mut self,
        ticket: TicketId,
        envelope: Envelope,
        actions: &mut Vec<Action>,
    ) {
        let Some(stated) = envelope.idempotent_height() else {
            let key = self
                .history
                .is_active()
                .then(|| self.history.key(envelope.entry()));
            return self.order(ticket, envelope, key, actions);
        };
        if !self.history.is_active() && stated != QUERY {
            self.cut(actions); // a history starts at a block boundary
        }
        let key = self.history.key(envelope.entry());
        match self.history.look_up(key, stated, Height(self.next_number.0)) {
            None => self.waiting = Some((ticket, envelope)),
            Some(Lookup::New) => {
                self.order(ticket, envelope, Some(key), actions);
                actions.push(Action::Place(ticket, Placement::At(self.last_position)));
            }
            Some(Lookup::Ordered(position)) => self.respond(ticket, Placement::At(position), actions),
            Some(Lookup::Ahead) => self.respond(ticket, Placement::Behind(self.durable_height()), actions),
            Some(Lookup::TooOld) => self.respond(ticket, Placement::Stale(self.durable_height()), actions),
        }
    }

    /// Responds to a copy that is not ordered. If its block is not durable, the ticket resolves with the newest batch.
    fn respond(&mut self, ticket: TicketId, placement: Placement, actions: &mut Vec<Action>) {
        actions.push(Action::Place(ticket, placement));
        match placement.outcome() {
            Ok(number) if number >= self.durable_height().next_number() => {
                self.newest = ticket;
                if let Some(last) = self.in_flight.back_mut().filter(|_| !self.cutter.is_pending()) {
                    last.through = ticket;
                }
            }
            outcome => actions.push(Action::ResolveOne { ticket, outcome }),
        }
    }
}
