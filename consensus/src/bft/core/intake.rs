//! Requests of this node's clients and of other members, until they are in a block (`docs/spec/bft.md` §3.2).
//!
//! A follower forwards a request to the leader at once, and again while it is in no block. A leader that does not order it in
//! time is given up; the other members get the request as well, since one that complains alone changes nothing.

use protos::ConsenterId;
use protos::wire::smartbftprotos::Proposal;

use super::history::OrderedRequests;
use super::{Action, BftCore, Notice, StepContext, ticks_of};
use crate::bft::proposal::into_block;
use crate::bft::request::{Request, RequestId, RequestInfo};
use crate::chain::{Submission, SubmissionKind};
use crate::ticket::{TicketError, TicketId};
use crate::transport::{ClusterMessage, MessageKind};

#[derive(Debug, Default)]
pub(super) struct Intake {
    /// Requests that the leader does not have yet, as far as is known.
    unforwarded: Vec<RequestId>,
    /// Requests of the previous run. They are in the pool once `restored_by` is durable and blocks were fetched.
    pub(super) restored: Vec<Request>,
    /// The log write that removes the record of `restored`, so that none is taken up twice.
    pub(super) restored_by: u64,
    /// Requests dropped since the start because of config changes.
    pub(super) dropped: u64,
}

impl Intake {
    /// Forgets requests of the previous run that are in a block.
    pub(super) fn forget_restored(&mut self, ordered: &[RequestId]) {
        self.restored.retain(|request| !ordered.contains(&request.id));
    }
}

impl BftCore {
    pub(super) fn submitted(&mut self, ticket: TicketId, request: Request, ctx: &mut StepContext<'_>) {
        let id = request.id;
        if let Some(number) = self.history.block_of(&id) {
            ctx.resolve(vec![ticket], Ok(number));
            return;
        }
        match self.admit(request, self.own, ctx) {
            Ok(()) => self.pool.wait_for(&id, ticket),
            Err(reason) => ctx.resolve(vec![ticket], Err(TicketError::Dropped { reason })),
        }
    }

    /// A member that is not the leader keeps it as well: it may be the next one.
    pub(super) fn forwarded(&mut self, from: ConsenterId, request: Request, ctx: &mut StepContext<'_>) {
        if !self.knows(&request.id)
            && self.pool.has_room(from, &self.config)
            && let Err(reason) = self.admit(request, from, ctx)
        {
            self.refuse(from, reason, ctx);
        }
    }

    /// Whether a request waits here, or is in one of the newest blocks. If another member forwards it, nothing follows.
    pub fn knows(&self, id: &RequestId) -> bool {
        self.pool.contains(id) || self.history.block_of(id).is_some()
    }

    /// Adds a request to the pool, unless it is there.
    fn admit(
        &mut self,
        request: Request,
        origin: ConsenterId,
        ctx: &mut StepContext<'_>,
    ) -> Result<(), String> {
        let id = request.id;
        if !self.pool.contains(&id) {
            self.counts.too_large += u64::from(request.submission.envelope.size() > self.request_bytes_max());
            let request = self.check_request(request, ctx)?;
            self.pool.add(request, origin, self.now);
        }
        if origin == self.own {
            self.pool.adopt(&id, origin);
            self.intake.unforwarded.push(id);
        }
        Ok(())
    }

    fn request_bytes_max(&self) -> usize {
        self.config.request_bytes_max.min(self.config.batch_bytes_max)
    }

    /// Checks a request again if the config has changed since it was checked last.
    fn check_request(&self, request: Request, ctx: &StepContext<'_>) -> Result<Request, String> {
        let bytes = request.submission.envelope.size();
        let max = self.request_bytes_max();
        if bytes > max {
            return Err(format!(
                "the envelope has {bytes} bytes, the channel takes at most {max}"
            ));
        }
        if request.submission.config_seq == self.config.sequence {
            return Ok(request);
        }
        let submission = self.revalidate(&request.submission, ctx)?;
        Ok(Request {
            id: request.id,
            submission,
            is_renewed: true,
        })
    }

    fn revalidate(&self, submission: &Submission, ctx: &StepContext<'_>) -> Result<Submission, String> {
        let envelope = &submission.envelope;
        let checked = match submission.kind {
            SubmissionKind::Normal => ctx.keys.revalidate_normal(envelope).map(|()| envelope.clone()),
            SubmissionKind::Config => ctx.keys.revalidate_config(envelope, &self.members()),
        };
        Ok(Submission {
            envelope: checked.map_err(|error| error.reason)?,
            kind: submission.kind,
            config_seq: self.config.sequence,
        })
    }

    /// Checks all requests under a new config.
    pub(super) fn recheck_requests(&mut self, ctx: &mut StepContext<'_>) {
        let requests: Vec<_> = self.pool.iter().map(|pending| pending.request.clone()).collect();
        let mut refused = Vec::new();
        for request in requests {
            let id = request.id;
            match self.check_request(request, ctx) {
                Ok(renewed) => self.pool.renew(renewed),
                Err(reason) => refused.push((id, reason)),
            }
        }
        self.drop_requests(refused, ctx);
    }

    fn drop_requests(&mut self, refused: Vec<(RequestId, String)>, ctx: &mut StepContext<'_>) {
        let count = refused.len();
        let first = refused.first().map(|(_, reason)| reason.clone());
        for (id, reason) in refused {
            if let Some(pending) = self.pool.remove(&id) {
                ctx.resolve(pending.tickets, Err(TicketError::Dropped { reason }));
            }
        }
        if let Some(reason) = first {
            self.intake.dropped += count as u64;
            ctx.notice(Notice::Dropped { count, reason });
        }
    }

    /// This leader's own proposal is bad, so one of its requests is: drops those that are refused now, or else all.
    pub(super) fn drop_bad_batch(&mut self, proposal: &Proposal, reason: &str, ctx: &mut StepContext<'_>) {
        let block = into_block(proposal, &[]);
        let ids = block.map_or(Vec::new(), |block| OrderedRequests::of(&block).ids);
        let refused = ids.iter().filter_map(|id| {
            let submission = &self.pool.get(id)?.request.submission;
            let reason = self.revalidate(submission, ctx).err()?;
            Some((*id, reason))
        });
        let mut refused: Vec<_> = refused.collect();
        if refused.is_empty() {
            refused = ids.into_iter().map(|id| (id, reason.to_owned())).collect();
        }
        self.drop_requests(refused, ctx);
    }

    /// The view has started: its leader has none of this member's requests.
    pub(super) fn restart_requests(&mut self) {
        self.pool.restart_timeouts(self.now);
        self.change.has_overdue = false;
        let own = self.pool.iter().filter(|pending| pending.origin == self.own);
        self.intake.unforwarded = own.map(|pending| pending.request.id).collect();
    }

    pub(super) fn forward_requests(&mut self, ctx: &mut StepContext<'_>) {
        if !self.is_in_view() || self.intake.unforwarded.is_empty() {
            return;
        }
        let leader = self.leader();
        for id in std::mem::take(&mut self.intake.unforwarded) {
            if let Some(pending) = self.pool.get_mut(&id)
                && leader != self.own
                && pending.forwarded_at.is_none()
            {
                pending.forwarded_at = Some(self.now);
                self.counts.forwarded += 1;
                ctx.push(submit(leader, &pending.request));
            }
        }
    }

    /// Called each tick. The timeouts of requests stand still during a view change.
    pub(super) fn tick_requests(&mut self, ctx: &mut StepContext<'_>) {
        if !self.is_in_view() {
            self.share_while_waiting(ctx);
            return;
        }
        let forward = ticks_of(self.config.forward_timeout);
        let complain = ticks_of(self.config.complain_timeout);
        let remove = complain.saturating_add(ticks_of(self.config.remove_timeout));
        let (mut late, mut overdue, mut expired) = (Vec::new(), Vec::new(), Vec::new());
        self.change.has_overdue = false;
        for pending in self.pool.iter_mut() {
            let (id, age) = (pending.request.id, self.now - pending.since);
            if age >= remove {
                expired.push(id);
                continue;
            }
            if age >= complain {
                self.change.has_overdue = true;
                if !std::mem::replace(&mut pending.is_overdue, true) {
                    overdue.push(id);
                }
            }
            if self.now - pending.forwarded_at.unwrap_or(pending.since) >= forward {
                pending.forwarded_at = None;
                late.push(id);
            }
        }
        self.counts.overdue += overdue.len() as u64;
        self.counts.expired += expired.len() as u64;
        self.give_up(expired, "the channel did not order them in time", ctx);
        if self.leader() != self.own {
            self.share_overdue(&overdue, ctx);
            self.forward_again(late, ctx);
        }
    }

    /// Gives up all pending requests, including restored ones.
    pub(super) fn give_up_all(&mut self, reason: &str, ctx: &mut StepContext<'_>) {
        let restored = std::mem::take(&mut self.intake.restored);
        let requests = self.pool.iter().map(|pending| &pending.request).chain(&restored);
        self.give_up(requests.map(|request| request.id).collect(), reason, ctx);
    }

    fn give_up(&mut self, requests: Vec<RequestId>, reason: &str, ctx: &mut StepContext<'_>) {
        let count = requests.len();
        for id in requests {
            if let Some(pending) = self.pool.remove(&id) {
                let reason = reason.to_owned();
                ctx.resolve(pending.tickets, Err(TicketError::Unknown { reason }));
            }
        }
        if count > 0 {
            let reason = reason.to_owned();
            ctx.notice(Notice::GivenUp { count, reason });
        }
    }

    /// Hands this member's overdue requests to all others, so that they judge the leader by them as well.
    fn share_overdue(&mut self, overdue: &[RequestId], ctx: &mut StepContext<'_>) {
        let leader = self.leader();
        if let Some(request) = self.info_of_first(overdue) {
            ctx.notice(Notice::RequestTimedOut { request, leader });
        }
        for id in overdue {
            let pending = self.pool.get(id).filter(|pending| pending.origin == self.own);
            for to in self.others().filter(|to| *to != leader) {
                if let Some(pending) = pending {
                    ctx.push(submit(to, &pending.request));
                }
            }
        }
    }

    /// The others may have a leader although this member waits for another one.
    fn share_while_waiting(&mut self, ctx: &mut StepContext<'_>) {
        let every = ticks_of(self.config.complain_timeout);
        let (now, own) = (self.now, self.own);
        let others: Vec<_> = self.others().collect();
        for pending in self.pool.iter_mut().filter(|pending| pending.origin == own) {
            if now - pending.forwarded_at.unwrap_or(pending.since) >= every {
                pending.forwarded_at = Some(now);
                ctx.actions
                    .extend(others.iter().map(|to| submit(*to, &pending.request)));
            }
        }
    }

    fn forward_again(&mut self, late: Vec<RequestId>, ctx: &mut StepContext<'_>) {
        if let Some(request) = self.info_of_first(&late) {
            let to = self.leader();
            ctx.notice(Notice::ForwardingLate { request, to });
        }
        self.intake.unforwarded.extend(late);
    }

    fn info_of_first(&self, ids: &[RequestId]) -> Option<RequestInfo> {
        Some(self.pool.get(ids.first()?)?.request.info())
    }

    /// Takes up the requests of the previous run.
    pub(super) fn take_up_restored(&mut self, ctx: &mut StepContext<'_>) -> bool {
        let is_ready = self.log.is_durable(self.intake.restored_by) && self.sync.finished > 0;
        if self.intake.restored.is_empty() || !is_ready || self.sync.is_fetching {
            return false;
        }
        let restored = std::mem::take(&mut self.intake.restored);
        let waiting = restored.len();
        ctx.notice(Notice::TakenUp { waiting });
        let mut refused = Vec::new();
        for request in restored {
            let id = request.id;
            if self.history.block_of(&id).is_none()
                && let Err(reason) = self.admit(request, self.own, ctx)
            {
                refused.push((id, reason));
            }
        }
        self.drop_requests(refused, ctx);
        true
    }
}

fn submit(to: ConsenterId, request: &Request) -> Action {
    let submission = &request.submission;
    Action::Send {
        to,
        kind: MessageKind::Submit,
        message: ClusterMessage::Submit {
            envelope: submission.envelope.clone(),
            config_seq: submission.config_seq,
            mark: None,
        },
    }
}
