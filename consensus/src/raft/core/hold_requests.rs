//! The leader asks one follower to hold its own envelopes, and replaces a follower that does not confirm (ADR 016).

use std::ops::Range;

use protos::{BlockNumber, ConsenterId, Height};

use super::Action;
use super::context::View;
use super::lead::Leadership;
use super::ordered::Search;
use super::pending::{Arrival, PendingEnvelope, PendingQueue};
use crate::transport::{ForwardKey, ForwardedCopy};

#[derive(Debug, Default)]
pub(super) struct HoldRequests {
    term: u64,
    holder: Option<Holder>,
    /// The choice of the next holder begins after this id.
    replaced: u64,
    /// Grows with each holder that was too slow, so that long links cause no further changes.
    timeout_ticks: u64,
}

#[derive(Debug)]
struct Holder {
    id: ConsenterId,
    /// The next envelope to send, and the one that was sent last.
    next: Arrival,
    last: Option<ForwardKey>,
    /// The value of `last` at the latest confirmation, and the ticks since then.
    awaited: Option<ForwardKey>,
    waited: u64,
}

impl HoldRequests {
    /// Sends the envelopes before `end` that the holder lacks. A new holder gets them from the oldest on.
    pub(super) fn send(
        &mut self,
        view: View<'_>,
        (pending, end): (&PendingQueue, Arrival),
        leadership: &Leadership,
        is_eligible: impl Fn(ConsenterId) -> bool,
        actions: &mut Vec<Action>,
    ) {
        if self.term != view.node.term() {
            (self.term, self.holder, self.timeout_ticks) = (view.node.term(), None, 2 * view.clock.heartbeat);
        }
        let next = self.holder.as_ref().map_or(0, |holder| holder.next);
        let missing = next.max(pending.first())..end;
        if missing.is_empty() || is_commit_next(view, pending, &missing, leadership) {
            return;
        }
        self.holder = self.holder.take().or_else(|| self.choose(view, is_eligible));
        let Some(holder) = &mut self.holder else {
            return;
        };
        for (position, one) in pending.range(missing).filter(|(_, one)| one.request.is_none()) {
            let copy = ForwardedCopy {
                block: assigned_block(view, one, leadership),
                ..pending.copy(view, position, holder.last.replace(one.key))
            };
            let message = one.message(Some(one.mark(view, copy)));
            actions.push(Action::Forward {
                to: holder.id,
                message,
            });
        }
        (holder.next, holder.awaited) = (end, holder.awaited.or(holder.last));
    }

    fn choose(&self, view: View<'_>, is_eligible: impl Fn(ConsenterId) -> bool) -> Option<Holder> {
        let eligible = view.members.ids().iter().copied().filter(|id| is_eligible(*id));
        Some(Holder {
            id: eligible.min_by_key(|id| id.0.wrapping_sub(self.replaced).wrapping_sub(1))?,
            next: 0,
            last: None,
            awaited: None,
            waited: 0,
        })
    }

    /// Numbers ascend through the runs of a queue, but a confirmation may name a run that has left it.
    pub(super) fn confirmed(&mut self, through: ForwardKey) {
        if let Some(holder) = &mut self.holder
            && let Some((awaited, last)) = holder.awaited.zip(holder.last)
            && through.number >= awaited.number
            && [awaited.incarnation, last.incarnation].contains(&through.incarnation)
        {
            (holder.awaited, holder.waited) = (Some(last), 0);
        }
    }

    pub(super) fn tick(&mut self, view: View<'_>, pending: &PendingQueue) {
        self.holder.take_if(|holder| holder.next <= pending.first());
        let Some(holder) = &mut self.holder else {
            return;
        };
        holder.waited += 1;
        if holder.waited > self.timeout_ticks {
            self.timeout_ticks = (2 * self.timeout_ticks).min(view.clock.election);
            let id = holder.id;
            self.replace(id);
        }
    }

    /// Turns to the next follower if `member` is the holder.
    pub(super) fn replace(&mut self, member: ConsenterId) {
        if self.holder.take_if(|holder| holder.id == member).is_some() {
            self.replaced = member.0;
        }
    }
}

/// Whether the envelopes wait for a full pipeline, or most of them are cut. A copy would then only load the links.
fn is_commit_next(
    view: View<'_>,
    pending: &PendingQueue,
    missing: &Range<Arrival>,
    leadership: &Leadership,
) -> bool {
    let middle = pending
        .range(missing.start.midpoint(missing.end)..missing.end)
        .next();
    let block = middle.and_then(|(_, one)| assigned_block(view, one, leadership));
    leadership
        .open_block()
        .is_none_or(|open| block.is_some_and(|block| block < open))
}

fn assigned_block(view: View<'_>, one: &PendingEnvelope, leadership: &Leadership) -> Option<BlockNumber> {
    let height = Height::of_tip(view.apply.tip().number);
    match leadership.ordered()?.search(one.key, one.kind, Some(height)) {
        Search::Found(block) => Some(block),
        Search::Absent | Search::Unknown => None,
    }
}
