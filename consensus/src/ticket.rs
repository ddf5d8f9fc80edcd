//! Outcomes of submissions: a list shared by a caller and a chain.
//!
//! One list serves all submissions of a call, so a ticket needs no allocation of its own, and dropping a ticket leaks
//! nothing.

use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll};

use futures::Stream;
use futures::task::AtomicWaker;
use protos::idempotent::{Disposition, IdempotentResponse, Position};
use protos::status::{CHAIN_STOPPED, NOT_IDEMPOTENT, OUTCOME_UNKNOWN};
use protos::{BlockNumber, Height};

/// The number of the durable block that contains a submission, or the reason for failure.
pub type Outcome = Result<BlockNumber, TicketError>;

/// Why an accepted submission has no confirmed block.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TicketError {
    /// A config change invalidated the submission before it was ordered. It is not in any block, unless another config
    /// makes it valid again while a Raft leader still holds a forwarded copy (ADR 016).
    #[error("{reason}")]
    Dropped { reason: String },
    /// The chain stopped before ordering the submission. It is not in any block.
    #[error("{CHAIN_STOPPED}")]
    Halted,
    /// The chain failed while the block was being written. The submission may still appear in a block.
    #[error("{OUTCOME_UNKNOWN}: {reason}")]
    Unknown { reason: String },
}

/// What a core adds to the [`Outcome`] of an idempotent submission. It precedes the outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Placement {
    /// The envelope's position, provided that the outcome is a success.
    At(Position),
    /// This copy is not ordered, because the history does not reach back to its height. Contains the node's height.
    Stale(Height),
    /// This copy is not ordered, because the leader does not deduplicate.
    Unsupported,
    /// This copy is not ordered, because the node has not reached its height. Contains the node's height.
    Behind(Height),
}

impl Placement {
    pub(crate) fn outcome(self) -> Outcome {
        match self {
            Self::At(position) => Ok(position.block),
            Self::Stale(_) => Err(TicketError::Unknown {
                reason: "the envelope may be in a block that this node no longer remembers".to_owned(),
            }),
            Self::Behind(Height(height)) => Err(TicketError::Unknown {
                reason: format!(
                    "the stated height is above this node's height {height}, so the node is behind or the channel was restored"
                ),
            }),
            Self::Unsupported => Err(TicketError::Dropped {
                reason: format!("{NOT_IDEMPOTENT}: the Raft leader runs Fabric; submit a plain envelope"),
            }),
        }
    }

    /// Returns the response to an idempotent submission.
    pub fn response(placement: Option<Self>, outcome: &Outcome) -> IdempotentResponse {
        let info = outcome.as_ref().err().map_or_default(ToString::to_string);
        match (placement, outcome) {
            (Some(Self::At(position)), Ok(_)) => IdempotentResponse::ordered(position),
            (Some(Self::Stale(height) | Self::Behind(height)), _) => IdempotentResponse::stale(height, info),
            (Some(Self::Unsupported), _) => IdempotentResponse::unavailable(Disposition::Unsupported, info),
            _ => IdempotentResponse::unavailable(Disposition::Unknown, info),
        }
    }
}

/// A submission's position in the order of arrival at a core. Assigned by the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TicketId(pub u64);

/// Identifies one arming of the batch timer, so that late expiry of a stopped timer is ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimerToken(pub u64);

/// Creates the sending and receiving halves for the outcomes of `count` submissions.
pub fn tickets(count: usize) -> (Completion, Tickets) {
    let shared = Arc::new(Shared {
        slots: Mutex::new(vec![Slot::default(); count]),
        placements: OnceLock::new(),
        waker: AtomicWaker::new(),
    });
    let completion = Completion {
        shared: Arc::clone(&shared),
    };
    (completion, Tickets { shared, next: 0 })
}

#[derive(Debug)]
struct Shared {
    slots: Mutex<Vec<Slot>>,
    /// Allocated only for idempotent submissions.
    placements: OnceLock<Vec<OnceLock<Placement>>>,
    waker: AtomicWaker,
}

#[derive(Clone, Debug, Default)]
struct Slot {
    outcome: Option<Outcome>,
    /// The submission was saved before it had an outcome.
    is_saved: bool,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Vec<Slot>> {
        // Each update leaves the list consistent, so poisoning can be ignored.
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Polls the outcome at `index`, which must exist. Registers the waker first, so that no wake-up is missed.
    fn poll(&self, index: usize, context: &mut Context<'_>) -> Poll<Outcome> {
        self.waker.register(context.waker());
        self.lock()[index]
            .outcome
            .clone()
            .map_or(Poll::Pending, Poll::Ready)
    }
}

/// A stream of outcomes for the submissions in one call, in submission order. Each item is ready when its submission is
/// durable or has failed.
#[derive(Debug)]
pub struct Tickets {
    shared: Arc<Shared>,
    next: usize,
}

impl Tickets {
    /// Returns the number of unread outcomes.
    pub fn len(&self) -> usize {
        self.shared.lock().len() - self.next
    }

    /// Returns true if all outcomes have been read.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Waits until submission `first`, which must exist, may be acknowledged because it is saved or in a durable block.
    /// Returns how many consecutive submissions from there on may be acknowledged. Reads no outcome, so it is cancel safe.
    pub fn acknowledged(&self, first: usize) -> impl Future<Output = Result<usize, TicketError>> {
        std::future::poll_fn(move |context| {
            self.shared.waker.register(context.waker());
            let slots = self.shared.lock();
            let is_durable = |slot: &&Slot| slot.is_saved || matches!(slot.outcome, Some(Ok(_)));
            match (
                slots[first..].iter().take_while(is_durable).count(),
                &slots[first].outcome,
            ) {
                (0, Some(Err(error))) => Poll::Ready(Err(error.clone())),
                (0, _) => Poll::Pending,
                (count, _) => Poll::Ready(Ok(count)),
            }
        })
    }

    /// Returns the placement that belongs to the outcome that was read last.
    pub fn placement(&self) -> Option<Placement> {
        self.shared.placements.get()?[self.next.checked_sub(1)?]
            .get()
            .copied()
    }

    /// Returns the ticket of the first submission, which must exist.
    pub(crate) fn into_first(self) -> Ticket {
        Ticket { shared: self.shared }
    }
}

impl Stream for Tickets {
    type Item = Outcome;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Outcome>> {
        if self.is_empty() {
            return Poll::Ready(None);
        }
        let outcome = self.shared.poll(self.next, context);
        if outcome.is_ready() {
            self.next += 1;
        }
        outcome.map(Some)
    }
}

/// The outcome of one submission, as a future.
#[derive(Debug)]
#[must_use = "await the ticket or drop it explicitly"]
pub struct Ticket {
    shared: Arc<Shared>,
}

impl Future for Ticket {
    type Output = Outcome;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Outcome> {
        self.shared.poll(0, context)
    }
}

/// The sending half of [`Tickets`]. Dropping it resolves all open tickets as unknown.
#[derive(Debug)]
pub struct Completion {
    shared: Arc<Shared>,
}

impl Completion {
    pub(crate) fn place(&self, index: usize, placement: Placement) {
        let empty = || vec![OnceLock::new(); self.shared.lock().len()];
        self.shared.placements.get_or_init(empty)[index].get_or_init(|| placement);
    }

    /// Sets the outcome of those submissions in `range` that have none yet.
    pub fn resolve(&self, range: Range<usize>, outcome: &Outcome) {
        self.update(range, |slot| slot.outcome = Some(outcome.clone()));
    }

    /// Reports that those submissions in `range` that have no outcome yet will be ordered even after a crash.
    pub fn saved(&self, range: Range<usize>) {
        self.update(range, |slot| slot.is_saved = true);
    }

    fn update(&self, range: Range<usize>, change: impl FnMut(&mut Slot)) {
        if Arc::strong_count(&self.shared) == 1 {
            return; // the tickets were dropped
        }
        let mut slots = self.shared.lock();
        slots[range]
            .iter_mut()
            .filter(|slot| slot.outcome.is_none())
            .for_each(change);
        drop(slots);
        self.shared.waker.wake();
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        let count = self.shared.lock().len();
        let reason = "the chain stopped without reporting an outcome".to_owned();
        self.resolve(0..count, &Err(TicketError::Unknown { reason }));
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, StreamExt};

    use super::*;

    #[test]
    fn outcomes_arrive_in_submission_order() {
        let (completion, mut tickets) = tickets(3);
        completion.resolve(1..2, &Err(TicketError::Halted));
        assert_eq!(tickets.next().now_or_never(), None);
        completion.resolve(0..3, &Ok(BlockNumber(7)));
        let all = tickets.collect::<Vec<_>>().now_or_never().unwrap();
        assert_eq!(
            all,
            [Ok(BlockNumber(7)), Err(TicketError::Halted), Ok(BlockNumber(7))]
        );
    }

    #[test]
    fn only_saved_or_ordered_submissions_are_acknowledged() {
        let (completion, tickets) = tickets(4);
        assert_eq!(tickets.acknowledged(0).now_or_never(), None);
        completion.resolve(0..1, &Ok(BlockNumber(1)));
        completion.resolve(2..3, &Err(TicketError::Halted));
        completion.saved(1..4);
        drop(completion);
        assert_eq!(tickets.acknowledged(0).now_or_never(), Some(Ok(2)));
        assert_eq!(
            tickets.acknowledged(2).now_or_never(),
            Some(Err(TicketError::Halted))
        );
        assert_eq!(tickets.acknowledged(3).now_or_never(), Some(Ok(1)));
    }

    #[test]
    fn a_lost_completion_leaves_the_outcome_unknown() {
        let (completion, tickets) = tickets(2);
        completion.resolve(1..2, &Ok(BlockNumber(1)));
        drop(completion);
        let all = tickets.collect::<Vec<_>>().now_or_never().unwrap();
        assert!(matches!(all[0], Err(TicketError::Unknown { .. })));
        assert_eq!(all[1], Ok(BlockNumber(1)));
    }

    #[test]
    fn a_waiting_ticket_is_woken() {
        let (completion, tickets) = tickets(1);
        let waiting = std::thread::spawn(|| futures::executor::block_on(tickets.into_first()));
        completion.resolve(0..1, &Ok(BlockNumber(3)));
        assert_eq!(waiting.join().unwrap(), Ok(BlockNumber(3)));
    }
}
