//! The request pool: admission, deduplication and revalidation of requests until they are in a block (`docs/spec/bft.md` §3.2).

use protos::idempotent::QUERY;
use protos::wire::smartbftprotos::Proposal;
use protos::{ConsenterId, Envelope, Height};

use super::history::{BlockRequests, RequestHistory};
use super::membership::Membership;
use super::queue::{Pending, RequestQueue, TimedRequest};
use super::step::Step;
use super::{Action, Notice};
use crate::bft::options::BftConfig;
use crate::bft::proposal::into_block;
use crate::bft::request::{Request, RequestId};
use crate::chain::{Submission, SubmissionKind};
use crate::history::Lookup;
use crate::saving::{Exit, Exits};
use crate::support::RevalidateError;
use crate::ticket::{Placement, TicketError, TicketId};
use crate::wal::SavedEnvelope;

/// Each pending request is in no block below the height of the history.
#[derive(Clone, Debug, Default)]
pub(super) struct Pool {
    queue: RequestQueue,
    history: RequestHistory,
    /// Saved requests that were restored, or that a config has rejected. Only [`review`](Self::review) decides on them.
    undecided: RequestQueue,
    /// Saved requests that wait for the end of maintenance mode.
    postponed: RequestQueue,
    pub(super) exits: Exits,
    /// Number of requests in the blocks that were added since startup.
    ordered: u64,
    /// Set by the first idempotent submission.
    reports_positions: bool,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error("envelope size of {bytes} bytes exceeds the channel's limit of {max} bytes")]
    TooLarge { bytes: usize, max: usize },
    #[error(transparent)]
    Invalid(#[from] RevalidateError),
}

impl Pool {
    pub(super) fn new(history: RequestHistory) -> Self {
        Self {
            history,
            ..Self::default()
        }
    }

    pub(super) fn queue(&self) -> &RequestQueue {
        &self.queue
    }

    pub(super) fn timers(&mut self) -> impl Iterator<Item = TimedRequest<'_>> {
        self.queue.timers()
    }

    pub(super) fn timer(&mut self, id: &RequestId) -> Option<TimedRequest<'_>> {
        self.queue.timer(id)
    }

    pub(super) fn undecided(&self) -> usize {
        self.undecided.len()
    }

    pub(super) fn postponed(&self) -> usize {
        self.postponed.len()
    }

    /// A request is saved in at most one queue. Another member may also have forwarded it.
    fn all(&self) -> impl Iterator<Item = &Pending> {
        let queues = [&self.postponed, &self.undecided, &self.queue];
        queues.into_iter().flat_map(RequestQueue::iter)
    }

    /// Returns the requests that must survive a crash.
    pub(super) fn to_save(&self) -> impl Iterator<Item = SavedEnvelope<&Envelope>> {
        self.all()
            .filter_map(|one| Some(SavedEnvelope::new(one.save_id?, &one.request.submission)))
    }

    pub(super) fn ordered(&self) -> u64 {
        self.ordered
    }

    pub(super) fn knows(&self, id: &RequestId) -> bool {
        self.queue.contains(id) || self.history.is_in_common_window(id)
    }

    pub(super) fn history(&self) -> &RequestHistory {
        &self.history
    }

    /// Adds a request from a local client. Returns whether the request is now pending.
    pub(super) fn submit(
        &mut self,
        ticket: TicketId,
        request: Request,
        decided: Height,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) -> bool {
        let id = request.id;
        let stated = request.submission.envelope.idempotent_height();
        self.reports_positions |= stated.is_some();
        let placement = match self.history.look_up(&request, decided) {
            Lookup::Ordered(position) => Placement::At(position),
            Lookup::TooOld if stated == Some(QUERY) || !self.queue.contains(&id) => {
                Placement::Stale(self.history.height())
            }
            Lookup::Ahead if !self.queue.contains(&id) => Placement::Behind(self.history.height()),
            Lookup::New | Lookup::TooOld | Lookup::Ahead => {
                if let Err(error) = self.admit(request, members.own(), members, ctx) {
                    let reason = error.to_string();
                    ctx.resolve(vec![ticket], Err(TicketError::Dropped { reason }));
                    return false;
                }
                self.queue.add_ticket(&id, ticket);
                return true;
            }
        };
        if stated.is_some() {
            ctx.push(Action::Place(ticket, placement));
        }
        ctx.resolve(vec![ticket], placement.outcome());
        false
    }

    /// Adds a forwarded request and returns whether it was added. Followers also keep forwarded requests, because any
    /// of them may become the next leader.
    pub(super) fn add_forwarded(
        &mut self,
        from: ConsenterId,
        request: Request,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) -> Result<bool, RequestError> {
        let is_new = !self.queue.contains(&request.id) && self.history.admits_forwarded(&request);
        if !is_new || !self.queue.has_capacity(from, members.config(), ctx.limits) {
            return Ok(false);
        }
        self.admit(request, from, members, ctx).map(|()| true)
    }

    fn admit(
        &mut self,
        request: Request,
        origin: ConsenterId,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) -> Result<(), RequestError> {
        let (id, needs_save) = (request.id, request.submission.needs_save);
        if !self.queue.contains(&id) {
            ctx.counts.too_large += u64::from(check_size(&request, members.config()).is_err());
            self.queue.add(check(request, members, ctx)?, origin, ctx.now);
        }
        if origin == members.own() {
            self.queue.adopt(&id, origin);
            if let Some(aside) = self.take_aside(&id) {
                self.queue.absorb(&aside);
            }
        }
        if needs_save {
            let save_id = self.queue.next_save_id();
            self.queue.mark_for_saving(&id, save_id);
        }
        Ok(())
    }

    fn take_aside(&mut self, id: &RequestId) -> Option<Pending> {
        self.undecided.remove(id).or_else(|| self.postponed.remove(id))
    }

    /// Removes a request from this node. A copy that another member has forwarded has no tickets.
    fn release(&mut self, id: &RequestId, exit: &Exit) -> Option<Pending> {
        let Some(aside) = self.take_aside(id) else {
            let pending = self.queue.remove(id)?;
            self.exits.leave(pending.save_id.is_some().into(), exit);
            return Some(pending);
        };
        self.queue.remove(id);
        self.exits.leave(1, exit);
        Some(aside)
    }

    /// Removes the requests of a new block, and resolves their tickets.
    pub(super) fn remove_ordered(&mut self, block: &BlockRequests, ctx: &mut Step<'_>) {
        self.history.add(block);
        let (mut tickets, mut removed) = (Vec::new(), Vec::new());
        for id in &block.ids {
            let Some(pending) = self.release(id, &Exit::Ordered) else {
                continue;
            };
            removed.push(pending.request.info());
            if self.reports_positions
                && let Some(position) = self.history.position(id)
            {
                for ticket in &pending.tickets {
                    ctx.push(Action::Place(*ticket, Placement::At(position)));
                }
            }
            tickets.extend(pending.tickets);
        }
        self.ordered += block.ids.len() as u64;
        tickets.sort_unstable();
        ctx.resolve(tickets, Ok(block.number));
        if !removed.is_empty() {
            ctx.notice(Notice::RequestsRemoved(removed));
        }
    }

    pub(super) fn revalidate_all(&mut self, members: &Membership, ctx: &mut Step<'_>) {
        for pending in std::mem::take(&mut self.postponed).iter() {
            self.undecided.insert(pending);
        }
        let requests: Vec<_> = self.queue.iter().map(|pending| pending.request.clone()).collect();
        let mut invalid = Vec::new();
        for request in requests {
            let id = request.id;
            match check(request, members, ctx) {
                Ok(renewed) => self.queue.replace(&id, renewed),
                Err(error) => invalid.push((id, error.to_string())),
            }
        }
        self.dequeue_invalid(invalid, ctx);
    }

    /// Drops invalid requests, but leaves the decision on saved ones to the next review.
    fn dequeue_invalid(&mut self, invalid: Vec<(RequestId, String)>, ctx: &mut Step<'_>) {
        let mut dropped = Vec::new();
        for (id, reason) in invalid {
            match self.queue.remove(&id) {
                Some(saved) if saved.save_id.is_some() => self.undecided.insert(&saved),
                Some(pending) => dropped.push((pending.tickets, reason)),
                None => {}
            }
        }
        resolve_dropped(dropped, ctx);
    }

    /// Handles the rejection of this leader's own proposal. Drops the requests that fail revalidation, or all requests
    /// of the proposal if none of them fails.
    pub(super) fn drop_batch(
        &mut self,
        proposal: &Proposal,
        reason: &str,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) {
        let block = into_block(proposal, &[]);
        let ids = block.map_or(Vec::new(), |block| BlockRequests::from_block(&block).ids);
        let invalid = ids.iter().filter_map(|id| {
            let submission = &self.queue.get(id)?.request.submission;
            Some((*id, revalidate(submission, members, ctx).err()?.reason))
        });
        let invalid: Vec<_> = invalid.collect();
        if !invalid.is_empty() {
            return self.dequeue_invalid(invalid, ctx);
        }
        let exit = Exit::Refused(reason.to_owned());
        let refused = ids.iter().filter_map(|id| self.release(id, &exit));
        resolve_dropped(refused.map(|one| (one.tickets, reason.to_owned())).collect(), ctx);
    }

    /// Removes requests whose outcome is unknown.
    pub(super) fn give_up(
        &mut self,
        ids: &[RequestId],
        exit: fn(String) -> Exit,
        reason: &str,
        ctx: &mut Step<'_>,
    ) {
        if ids.is_empty() {
            return;
        }
        let (exit, mut count) = (exit(reason.to_owned()), 0);
        for pending in ids.iter().filter_map(|id| self.release(id, &exit)) {
            let reason = reason.to_owned();
            ctx.resolve(pending.tickets, Err(TicketError::Unknown { reason }));
            count += 1;
        }
        let reason = reason.to_owned();
        ctx.notice(Notice::GivenUp { count, reason });
    }

    /// Removes all requests, because a block that cannot be searched may contain them.
    pub(super) fn give_up_all(&mut self, reason: &str, ctx: &mut Step<'_>) {
        let ids: Vec<_> = self.all().map(|pending| pending.request.id).collect();
        self.give_up(&ids, Exit::Untraceable, reason, ctx);
    }

    /// Restores the requests saved by earlier runs.
    pub(super) fn restore(&mut self, requests: Vec<Request>, own: ConsenterId) {
        for request in requests {
            let (id, save_id) = (request.id, self.queue.next_save_id());
            if !self.undecided.contains(&id) {
                self.undecided.add(request, own, 0);
                self.undecided.mark_for_saving(&id, save_id);
            }
        }
    }

    /// Admits, postpones or drops each undecided request. Call only while this member has the channel's current config.
    /// Returns the admitted requests.
    pub(super) fn review(&mut self, members: &Membership, ctx: &mut Step<'_>) -> Vec<RequestId> {
        let requests: Vec<_> = self.undecided.iter().map(|one| one.request.clone()).collect();
        let (mut admitted, mut dropped) = (Vec::new(), Vec::new());
        for request in requests {
            let (id, Submission { envelope, kind, .. }) = (request.id, &request.submission);
            if let Some(block) = self.history.block_of(&id) {
                let tickets = self
                    .release(&id, &Exit::Ordered)
                    .map_or_default(|one| one.tickets);
                ctx.resolve(tickets, Ok(block));
                continue;
            }
            // Postponed requests take no capacity, and only config updates are accepted during maintenance mode.
            let has_room =
                *kind == SubmissionKind::Normal || self.postponed() < 2 * members.config().pool_size;
            match self.admit(request.clone(), members.own(), members, ctx) {
                Ok(()) => admitted.push(id),
                Err(_) if has_room && ctx.keys.postpones(envelope, *kind) => {
                    if let Some(pending) = self.undecided.remove(&id) {
                        self.postponed.insert(&pending);
                    }
                }
                Err(error) => {
                    let rejected = self.release(&id, &Exit::Rejected(error.to_string()));
                    dropped.extend(rejected.map(|one| (one.tickets, error.to_string())));
                }
            }
        }
        resolve_dropped(dropped, ctx);
        admitted
    }
}

/// Resolves the tickets of requests that will not be ordered, each with its reason.
fn resolve_dropped(dropped: Vec<(Vec<TicketId>, String)>, ctx: &mut Step<'_>) {
    let (count, Some((_, reason))) = (dropped.len(), dropped.first().cloned()) else {
        return;
    };
    for (tickets, reason) in dropped {
        ctx.resolve(tickets, Err(TicketError::Dropped { reason }));
    }
    ctx.notice(Notice::Dropped { count, reason });
}

fn check_size(request: &Request, config: &BftConfig) -> Result<(), RequestError> {
    let bytes = request.submission.envelope.size();
    let max = config.request_bytes_max.min(config.batch_bytes_max);
    if bytes > max {
        return Err(RequestError::TooLarge { bytes, max });
    }
    Ok(())
}

/// Checks the size, and revalidates the request if the config has changed since its last validation.
fn check(mut request: Request, members: &Membership, ctx: &Step<'_>) -> Result<Request, RequestError> {
    check_size(&request, members.config())?;
    if request.submission.config_seq != members.config().sequence {
        request.submission = revalidate(&request.submission, members, ctx)?;
        request.is_renewed = true;
    }
    Ok(request)
}

fn revalidate(
    submission: &Submission,
    members: &Membership,
    ctx: &Step<'_>,
) -> Result<Submission, RevalidateError> {
    let envelope = &submission.envelope;
    let checked = match submission.kind {
        SubmissionKind::Normal => ctx.keys.revalidate_normal(envelope).map(|()| envelope.clone()),
        SubmissionKind::Config => ctx.keys.revalidate_config(envelope, &members.summary(ctx.now)),
    };
    Ok(Submission {
        envelope: checked?,
        config_seq: members.config().sequence,
        ..*submission
    })
}
