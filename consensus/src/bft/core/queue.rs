//! `RequestQueue`: requests that are not yet in a block (`docs/spec/bft.md` §3.2).

use std::collections::BTreeMap;

use protos::ConsenterId;

use crate::bft::Limits;
use crate::bft::options::BftConfig;
use crate::bft::request::{Request, RequestId};
use crate::chain::SubmissionKind;
use crate::request_map::RequestMap;
use crate::ticket::TicketId;

/// Position in order of arrival. Never reused.
type Arrival = u64;

#[derive(Clone, Debug, Default)]
pub(super) struct RequestQueue {
    pending: BTreeMap<Arrival, Pending>,
    by_id: RequestMap<Arrival>,
    next: Arrival,
    /// Pool usage per member, including this one, so that no member can fill the pool for the others.
    shares: BTreeMap<ConsenterId, Share>,
    tickets: usize,
    /// The highest id that a saved request has had.
    last_save_id: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Share {
    pub(super) count: usize,
    pub(super) bytes: usize,
}

impl Share {
    /// Whether a batch of this size may have had no capacity for the next request.
    pub(super) fn is_full_batch(self, config: &BftConfig) -> bool {
        self.count >= config.batch_count_max || self.bytes > config.batch_bytes_max / 2
    }

    fn add(&mut self, pending: &Pending) {
        self.count += 1;
        self.bytes += pending.size();
    }

    fn subtract(&mut self, pending: &Pending) {
        self.count -= 1;
        self.bytes -= pending.size();
    }
}

#[derive(Clone, Debug)]
pub(super) struct Pending {
    pub(super) request: Request,
    /// Tickets of the local clients that are waiting for this request.
    pub(super) tickets: Vec<TicketId>,
    /// The member whose client submitted the request.
    pub(super) origin: ConsenterId,
    /// Set if this member must save the request.
    pub(super) save_id: Option<u64>,
    timer: Timer,
}

/// The timeout state of a request. Times are in ticks.
#[derive(Clone, Debug, Default)]
pub(super) struct Timer {
    pub(super) since: u64,
    /// When the request was last forwarded to the current leader.
    pub(super) forwarded_at: Option<u64>,
    pub(super) first_forwarded_at: Option<u64>,
    /// The part of the wait that the backlog of other channels explains.
    pub(super) grace: u64,
    /// The complain timeout has expired.
    pub(super) is_overdue: bool,
    /// The request was sent to the other followers.
    pub(super) is_shared: bool,
    /// The ticks for which a working leader has omitted the overdue request.
    pub(super) refused_ticks: u64,
    /// The leader has proposed the request, and so does not refuse it. Recorded only while a request is overdue.
    pub(super) is_proposed: bool,
}

/// A request and its origin, with write access to its timer only.
pub(super) type TimedRequest<'a> = (&'a Request, ConsenterId, &'a mut Timer);

impl Timer {
    pub(super) fn new(since: u64) -> Self {
        Self {
            since,
            ..Self::default()
        }
    }

    pub(super) fn sent_or_added_at(&self) -> u64 {
        self.forwarded_at.unwrap_or(self.since)
    }
}

impl Pending {
    pub(super) fn is_past_grace(&self, now: u64) -> bool {
        now - self.timer.since > self.timer.grace
    }

    fn timed(&mut self) -> TimedRequest<'_> {
        (&self.request, self.origin, &mut self.timer)
    }

    fn size(&self) -> usize {
        self.request.submission.envelope.size()
    }

    fn is_config(&self) -> bool {
        self.request.submission.kind == SubmissionKind::Config
    }
}

impl RequestQueue {
    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.shares.values().map(|share| share.bytes).sum()
    }

    /// Whether the proposal of the oldest request may still be waiting behind the blocks of other channels. The grace is
    /// only an estimate, so it counts twice, but by at most `margin` ticks more.
    pub(super) fn is_behind_other_channels(&self, margin: u64, now: u64) -> bool {
        let oldest = self.iter().next().map(|pending| &pending.timer);
        oldest.is_some_and(|timer| now - timer.since < timer.grace + timer.grace.min(margin))
    }

    /// The number of requests added since startup.
    pub(super) fn added(&self) -> u64 {
        self.next
    }

    pub(super) fn share_of(&self, origin: ConsenterId) -> Share {
        self.shares.get(&origin).copied().unwrap_or_default()
    }

    /// Whether `origin` has quota for another request.
    pub(super) fn has_capacity(&self, origin: ConsenterId, config: &BftConfig, limits: &Limits) -> bool {
        let share = self.share_of(origin);
        let bytes_max = limits.share_bytes.max(config.batch_bytes_max.saturating_mul(2));
        share.count < config.pool_size && share.bytes < bytes_max
    }

    /// Whether there is capacity for another ticket. Several local clients may wait for one request.
    pub(super) fn has_ticket_capacity(&self, config: &BftConfig) -> bool {
        self.tickets < config.pool_size
    }

    /// Whether any request from `origin` is pending.
    pub(super) fn has_pending_from(&self, origin: ConsenterId) -> bool {
        self.share_of(origin).count > 0
    }

    pub(super) fn contains(&self, id: &RequestId) -> bool {
        self.by_id.contains_key(id)
    }

    /// Adds a request, which must not be in the queue yet.
    pub(super) fn add(&mut self, request: Request, origin: ConsenterId, now: u64) {
        let pending = Pending {
            request,
            tickets: Vec::new(),
            origin,
            save_id: None,
            timer: Timer::new(now),
        };
        self.shares.entry(origin).or_default().add(&pending);
        self.by_id.insert(pending.request.id, self.next);
        self.pending.insert(self.next, pending);
        self.next += 1;
    }

    /// Modifies a pending request and updates the per-member pool usage. Does nothing if the request is not pending.
    fn update(&mut self, id: &RequestId, change: impl FnOnce(&mut Pending)) {
        if let Some(pending) = self.by_id.get(id).and_then(|at| self.pending.get_mut(at)) {
            self.shares.entry(pending.origin).or_default().subtract(pending);
            change(pending);
            self.shares.entry(pending.origin).or_default().add(pending);
        }
    }

    /// Attaches a client's ticket to a pending request.
    pub(super) fn add_ticket(&mut self, id: &RequestId, ticket: TicketId) {
        self.tickets += usize::from(self.contains(id));
        self.update(id, |pending| pending.tickets.push(ticket));
    }

    /// Charges a forwarded request to this member's quota instead of the sender's.
    pub(super) fn adopt(&mut self, id: &RequestId, own: ConsenterId) {
        self.update(id, |pending| pending.origin = own);
    }

    /// Returns a new id for a request that this member must save.
    pub(super) fn next_save_id(&mut self) -> u64 {
        self.last_save_id += 1;
        self.last_save_id
    }

    /// Marks a pending request as one to save, even if another member has forwarded it first. It keeps an earlier id.
    pub(super) fn mark_for_saving(&mut self, id: &RequestId, save_id: u64) {
        self.update(id, |pending| {
            pending.request.submission.needs_save = true;
            pending.save_id.get_or_insert(save_id);
        });
    }

    /// Adds a request from another queue, which must not be in this queue yet.
    pub(super) fn insert(&mut self, moved: &Pending) {
        self.add(moved.request.clone(), moved.origin, 0);
        self.absorb(moved);
    }

    /// Takes over the clients and the save of a request from another queue.
    pub(super) fn absorb(&mut self, moved: &Pending) {
        let id = &moved.request.id;
        moved
            .tickets
            .iter()
            .for_each(|ticket| self.add_ticket(id, *ticket));
        if let Some(save_id) = moved.save_id {
            self.mark_for_saving(id, save_id);
        }
    }

    /// Replaces a request by its revalidated form.
    pub(super) fn replace(&mut self, id: &RequestId, renewed: Request) {
        self.update(id, |pending| pending.request = renewed);
    }

    pub(super) fn remove(&mut self, id: &RequestId) -> Option<Pending> {
        let pending = self.pending.remove(&self.by_id.remove(id)?)?;
        self.tickets -= pending.tickets.len();
        self.shares.entry(pending.origin).or_default().subtract(&pending);
        Some(pending)
    }

    /// Iterates over the requests, oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Pending> {
        self.pending.values()
    }

    /// Iterates over the requests that were forwarded to the current leader before `tick`, oldest first.
    pub(super) fn forwarded_before(&self, tick: u64) -> impl Iterator<Item = &Pending> {
        let older = self.iter().take_while(move |pending| pending.timer.since < tick);
        older.filter(move |pending| pending.timer.first_forwarded_at.is_some_and(|at| at < tick))
    }

    pub(super) fn timers(&mut self) -> impl Iterator<Item = TimedRequest<'_>> {
        self.pending.values_mut().map(Pending::timed)
    }

    pub(super) fn get(&self, id: &RequestId) -> Option<&Pending> {
        self.pending.get(self.by_id.get(id)?)
    }

    pub(super) fn timer(&mut self, id: &RequestId) -> Option<TimedRequest<'_>> {
        self.pending.get_mut(self.by_id.get(id)?).map(Pending::timed)
    }

    /// Whether these are the oldest requests, in order.
    pub(super) fn starts_with(&self, ids: &[RequestId]) -> bool {
        self.iter()
            .map(|pending| &pending.request.id)
            .take(ids.len())
            .eq(ids)
    }

    /// Whether enough requests are pending to fill a batch, besides the `proposed` requests.
    pub(super) fn fills_batch(&self, proposed: Share, config: &BftConfig) -> bool {
        self.len().saturating_sub(proposed.count) >= config.batch_count_max
            || self.bytes().saturating_sub(proposed.bytes) >= config.batch_bytes_max
    }

    /// Returns the requests for a block: the oldest ones after the first `skipped`, within the limits and up to the
    /// first config request. A config request gets its own block.
    pub(super) fn next_batch(&self, skipped: usize, config: &BftConfig) -> Vec<&Request> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for pending in self.iter().skip(skipped) {
            bytes += pending.size();
            let needs_own_batch = pending.is_config() && !batch.is_empty();
            if needs_own_batch || batch.len() >= config.batch_count_max || bytes > config.batch_bytes_max {
                break;
            }
            batch.push(&pending.request);
            if pending.is_config() {
                break;
            }
        }
        batch
    }
}
