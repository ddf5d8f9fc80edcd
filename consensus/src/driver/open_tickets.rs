//! The open tickets of a chain, in the order of their submissions.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::time::Instant;

use crate::meter::ChainMeter;
use crate::ticket::{Completion, Outcome, Placement, TicketId};

/// Numbers submissions and routes outcomes to their callers. Stores one entry per call, so the cost is per call and
/// block, not per envelope.
pub(crate) struct OpenTickets {
    calls: VecDeque<Call>,
    last: u64,
    /// The tickets up to this one were covered by a save.
    saved: TicketId,
    meter: Arc<dyn ChainMeter>,
}

/// The tickets `first..first + count`.
#[derive(Debug)]
struct Call {
    first: u64,
    count: usize,
    /// Number of tickets not yet resolved by [`OpenTickets::resolve_listed`] or [`OpenTickets::resolve_one`].
    unresolved: usize,
    /// Number of tickets resolved by [`OpenTickets::resolve`].
    resolved: usize,
    completion: Completion,
    /// The client accepts a save instead of a block.
    needs_save: bool,
    /// Time at which the call entered the mailbox.
    at: Instant,
}

impl Call {
    /// Returns the exclusive end of the ticket range.
    fn end(&self) -> u64 {
        self.first + self.count as u64
    }

    /// Returns how many of this call's tickets are less than or equal to `through`.
    fn count_through(&self, through: TicketId) -> usize {
        let below = (through.0 + 1).saturating_sub(self.first);
        usize::try_from(below).map_or(self.count, |below| below.min(self.count))
    }
}

impl OpenTickets {
    /// Creates an empty set that reports durable submissions to `meter`.
    pub(crate) fn new(meter: Arc<dyn ChainMeter>) -> Self {
        Self {
            calls: VecDeque::new(),
            last: 0,
            saved: TicketId(0),
            meter,
        }
    }

    /// Assigns the next `count` ticket numbers to a call enqueued at time `at`. Returns the first number.
    pub(crate) fn open(
        &mut self,
        completion: Completion,
        count: usize,
        needs_save: bool,
        at: Instant,
    ) -> TicketId {
        let first = self.last + 1;
        self.last += count as u64;
        self.calls.push_back(Call {
            first,
            count,
            unresolved: count,
            resolved: 0,
            completion,
            needs_save,
            at,
        });
        TicketId(first)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Acknowledges the unresolved tickets up to and including `through`, unless their clients wait for a block.
    pub(crate) fn saved(&mut self, through: TicketId) {
        let before = std::mem::replace(&mut self.saved, through);
        for call in self
            .awaiting_save(before)
            .take_while(|call| call.first <= through.0)
        {
            call.completion
                .saved(call.count_through(before)..call.count_through(through));
        }
    }

    /// Ends the wait of the clients whose envelopes are not acknowledged yet. The core keeps these envelopes.
    pub(crate) fn fail_unsaved(&self, outcome: &Outcome) {
        for call in self.awaiting_save(self.saved) {
            call.completion
                .resolve(call.count_through(self.saved)..call.count, outcome);
        }
    }

    /// Returns the calls that have tickets after `saved`, and whose clients wait for a save.
    fn awaiting_save(&self, saved: TicketId) -> impl Iterator<Item = &Call> {
        let start = self.calls.partition_point(|call| call.end() <= saved.0 + 1);
        self.calls.range(start..).filter(|call| call.needs_save)
    }

    /// Resolves all unresolved tickets up to and including `through`.
    pub(crate) fn resolve(&mut self, through: TicketId, outcome: &Outcome) {
        while let Some(call) = self.calls.front_mut() {
            let count = call.count_through(through);
            call.completion.resolve(0..count, outcome);
            let newly_resolved = count.saturating_sub(std::mem::replace(&mut call.resolved, count));
            record_latency(&*self.meter, call.at, newly_resolved, outcome);
            if count < call.count {
                break;
            }
            self.calls.pop_front();
        }
    }

    /// Returns the index of the ticket's call, and the ticket's index in that call.
    fn find(&self, ticket: TicketId) -> Option<(usize, usize)> {
        let at = self.calls.partition_point(|call| call.end() <= ticket.0);
        Some((at, self.calls.get(at)?.count_through(ticket).checked_sub(1)?))
    }

    pub(crate) fn place(&self, ticket: TicketId, placement: Placement) {
        if let Some((at, index)) = self.find(ticket) {
            self.calls[at].completion.place(index, placement);
        }
    }

    /// Resolves a single ticket.
    pub(crate) fn resolve_one(&mut self, ticket: TicketId, outcome: &Outcome) {
        let Some((at, index)) = self.find(ticket) else {
            return;
        };
        let call = &mut self.calls[at];
        call.completion.resolve(index..index + 1, outcome);
        call.unresolved -= 1;
        if call.unresolved == 0 {
            self.calls.remove(at);
        }
    }

    /// Resolves `tickets`, which must be ascending and not yet resolved. The cost is per call and per run of
    /// consecutive tickets.
    pub(crate) fn resolve_listed(&mut self, tickets: &[TicketId], outcome: &Outcome) {
        let Some(lowest) = tickets.first() else { return };
        let mut index = self.calls.partition_point(|call| call.end() <= lowest.0);
        let mut rest = tickets;
        while let (Some(TicketId(first)), Some(call)) = (rest.first().copied(), self.calls.get_mut(index)) {
            if call.end() <= first {
                index += 1;
                continue;
            }
            let consecutive = (first..call.end())
                .zip(rest)
                .take_while(|(next, ticket)| ticket.0 == *next);
            let count = consecutive.count();
            if let Ok(start) = usize::try_from(first - call.first) {
                call.completion.resolve(start..start + count, outcome);
                record_latency(&*self.meter, call.at, count, outcome);
            }
            call.unresolved -= count;
            rest = &rest[count..];
        }
        while self.calls.front().is_some_and(|call| call.unresolved == 0) {
            self.calls.pop_front();
        }
        // Height queries resolve immediately, and must not accumulate behind a stalled submission.
        while self.calls.pop_back_if(|call| call.unresolved == 0).is_some() {}
    }

    /// Resolves all open tickets.
    pub(crate) fn resolve_all(&mut self, outcome: &Outcome) {
        self.resolve(TicketId(self.last), outcome);
    }
}

/// Records the latency of submissions that have become durable.
fn record_latency(meter: &dyn ChainMeter, since: Instant, count: usize, outcome: &Outcome) {
    if outcome.is_ok() && count > 0 {
        meter.finished(since.elapsed(), count as u64);
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, StreamExt};
    use protos::BlockNumber;

    use super::*;
    use crate::meter::NoMeter;
    use crate::ticket::{TicketError, Tickets, tickets};

    fn tickets_open() -> OpenTickets {
        OpenTickets::new(Arc::new(NoMeter))
    }

    fn ready(tickets: &mut Tickets) -> Vec<Outcome> {
        std::iter::from_fn(|| tickets.next().now_or_never().flatten()).collect()
    }

    #[test]
    fn block_boundary_can_split_a_call() {
        let mut open = tickets_open();
        let (one, mut first) = tickets(2);
        let (two, mut second) = tickets(3);
        assert_eq!(open.open(one, 2, false, Instant::now()), TicketId(1));
        assert_eq!(open.open(two, 3, false, Instant::now()), TicketId(3));

        open.resolve_one(TicketId(4), &Err(TicketError::Halted));
        open.resolve(TicketId(3), &Ok(BlockNumber(8)));
        assert_eq!(ready(&mut first), [Ok(BlockNumber(8)), Ok(BlockNumber(8))]);
        assert_eq!(ready(&mut second), [Ok(BlockNumber(8)), Err(TicketError::Halted)]);

        open.resolve(TicketId(5), &Ok(BlockNumber(9)));
        assert_eq!(ready(&mut second), [Ok(BlockNumber(9))]);
        assert!(open.calls.is_empty());
    }

    #[test]
    fn listed_tickets_resolve_across_calls() {
        let mut open = tickets_open();
        let mut calls = Vec::new();
        for count in [3, 0, 2, 4] {
            let (completion, waiting) = tickets(count);
            open.open(completion, count, false, Instant::now());
            calls.push(waiting);
        }
        let listed = |ids: &[u64]| ids.iter().copied().map(TicketId).collect::<Vec<_>>();
        let block = |number: u64| Ok(BlockNumber(number));

        open.resolve_listed(&listed(&[2, 4, 5, 6, 8]), &block(1));
        assert_eq!(open.calls.len(), 4);
        open.resolve_listed(&listed(&[]), &block(9));
        open.resolve_listed(&listed(&[1, 3, 7]), &block(2));
        assert_eq!(open.calls.len(), 1);
        open.resolve_listed(&listed(&[9]), &Err(TicketError::Halted));
        assert!(open.calls.is_empty());

        assert_eq!(ready(&mut calls[0]), [block(2), block(1), block(2)]);
        assert_eq!(ready(&mut calls[2]), [block(1), block(1)]);
        let last = [block(1), block(2), block(1), Err(TicketError::Halted)];
        assert_eq!(ready(&mut calls[3]), last);
    }

    #[test]
    fn save_acknowledges_only_covered_tickets_that_ask_for_it() {
        let mut open = tickets_open();
        let calls = [true, false, true].map(|needs_save| {
            let (completion, waiting) = tickets(2);
            open.open(completion, 2, needs_save, Instant::now());
            waiting
        });
        open.saved(TicketId(1));
        open.saved(TicketId(5));
        let acknowledged = calls.each_ref().map(|call| call.acknowledged(0).now_or_never());
        assert_eq!(acknowledged, [Some(Ok(2)), None, Some(Ok(1))]);
    }

    #[test]
    fn an_empty_call_needs_no_outcome() {
        let mut open = tickets_open();
        let (empty, _) = tickets(0);
        let (one, mut after) = tickets(1);
        open.open(empty, 0, false, Instant::now());
        assert_eq!(open.open(one, 1, false, Instant::now()), TicketId(1));
        open.resolve_all(&Ok(BlockNumber(1)));
        assert_eq!(ready(&mut after), [Ok(BlockNumber(1))]);
    }
}
