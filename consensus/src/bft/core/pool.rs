//! The request pool: admission, deduplication and revalidation of requests until they are in a block (`docs/spec/bft.md` §3.2).

use std::collections::BTreeSet;

use protos::idempotent::QUERY;
use protos::wire::smartbftprotos::Proposal;
use protos::{ConsenterId, Envelope, Height};

use super::history::{BlockRequests, RequestHistory};
use super::membership::Membership;
use super::queue::{RequestQueue, TimedRequest};
use super::step::Step;
use super::{Action, Notice};
use crate::bft::options::BftConfig;
use crate::bft::proposal::into_block;
use crate::bft::request::{Request, RequestId};
use crate::chain::{Submission, SubmissionKind};
use crate::history::Lookup;
use crate::support::RevalidateError;
use crate::ticket::{Placement, TicketError, TicketId};
use crate::wal::SavedEnvelope;

/// Each pending request is in no block below the height of the history.
#[derive(Clone, Debug, Default)]
pub(super) struct Pool {
    queue: RequestQueue,
    history: RequestHistory,
    /// Requests saved by earlier runs, with their save ids. They are admitted after a sync.
    restored: Vec<(u64, Request)>,
    /// Number of requests dropped because of config changes.
    dropped: u64,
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

    /// Returns the number of restored requests that are not admitted yet.
    pub(super) fn restored(&self) -> usize {
        self.restored.len()
    }

    /// Returns the requests that must survive a crash.
    pub(super) fn to_save(&self) -> impl Iterator<Item = SavedEnvelope<&Envelope>> {
        let restored = self.restored.iter().map(|(id, request)| (*id, request));
        let pending = self
            .queue
            .iter()
            .filter_map(|one| Some((one.save_id?, &one.request)));
        let requests = restored.chain(pending);
        requests.map(|(id, request)| SavedEnvelope::new(id, &request.submission))
    }

    pub(super) fn dropped(&self) -> u64 {
        self.dropped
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
        }
        if needs_save {
            self.queue.mark_for_saving(&id);
        }
        Ok(())
    }

    /// Removes the requests of a new block, and resolves their tickets.
    pub(super) fn remove_ordered(&mut self, block: &BlockRequests, ctx: &mut Step<'_>) {
        self.history.add(block);
        let (mut tickets, mut removed) = (Vec::new(), Vec::new());
        for pending in block.ids.iter().filter_map(|id| self.queue.remove(id)) {
            removed.push(pending.request.info());
            if self.reports_positions
                && let Some(position) = self.history.position(&pending.request.id)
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
        if !self.restored.is_empty() {
            let ordered: BTreeSet<_> = block.ids.iter().collect();
            self.restored
                .retain(|(_, request)| !ordered.contains(&request.id));
        }
    }

    pub(super) fn revalidate_all(&mut self, members: &Membership, ctx: &mut Step<'_>) {
        let requests: Vec<_> = self.queue.iter().map(|pending| pending.request.clone()).collect();
        let mut invalid = Vec::new();
        for request in requests {
            let id = request.id;
            match check(request, members, ctx) {
                Ok(renewed) => self.queue.replace(&id, renewed),
                Err(error) => invalid.push((id, error.to_string())),
            }
        }
        self.drop_invalid(invalid, ctx);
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
        let mut invalid: Vec<_> = invalid.collect();
        if invalid.is_empty() {
            invalid = ids.into_iter().map(|id| (id, reason.to_owned())).collect();
        }
        self.drop_invalid(invalid, ctx);
    }

    fn drop_invalid(&mut self, invalid: Vec<(RequestId, String)>, ctx: &mut Step<'_>) {
        let (count, Some((_, reason))) = (invalid.len(), invalid.first().cloned()) else {
            return;
        };
        for (id, reason) in invalid {
            if let Some(pending) = self.queue.remove(&id) {
                ctx.resolve(pending.tickets, Err(TicketError::Dropped { reason }));
            }
        }
        self.dropped += count as u64;
        ctx.notice(Notice::Dropped { count, reason });
    }

    /// Removes requests whose outcome is unknown.
    pub(super) fn give_up(&mut self, ids: &[RequestId], reason: &str, ctx: &mut Step<'_>) {
        for pending in ids.iter().filter_map(|id| self.queue.remove(id)) {
            let reason = reason.to_owned();
            ctx.resolve(pending.tickets, Err(TicketError::Unknown { reason }));
        }
        if !ids.is_empty() {
            let (count, reason) = (ids.len(), reason.to_owned());
            ctx.notice(Notice::GivenUp { count, reason });
        }
    }

    pub(super) fn give_up_all(&mut self, reason: &str, ctx: &mut Step<'_>) {
        let restored = std::mem::take(&mut self.restored);
        let requests = self
            .queue
            .iter()
            .map(|pending| &pending.request)
            .chain(restored.iter().map(|(_, request)| request));
        let ids: Vec<_> = requests.map(|request| request.id).collect();
        self.give_up(&ids, reason, ctx);
    }

    /// Restores the requests saved by earlier runs.
    pub(super) fn restore(&mut self, requests: Vec<Request>) {
        let numbered = requests
            .into_iter()
            .map(|request| (self.queue.next_save_id(), request));
        self.restored = numbered.collect();
    }

    /// Admits the restored requests, if there are any, and returns the ids that are pending now.
    pub(super) fn admit_restored(
        &mut self,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) -> Option<Vec<RequestId>> {
        let waiting = self.restored.len();
        if waiting == 0 {
            return None;
        }
        ctx.notice(Notice::Restored { waiting });
        let (mut admitted, mut invalid) = (Vec::new(), Vec::new());
        for (_, request) in std::mem::take(&mut self.restored) {
            let id = request.id;
            if self.history.block_of(&id).is_none() {
                match self.admit(request, members.own(), members, ctx) {
                    Ok(()) => admitted.push(id),
                    Err(error) => invalid.push((id, error.to_string())),
                }
            }
        }
        self.drop_invalid(invalid, ctx);
        Some(admitted)
    }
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
