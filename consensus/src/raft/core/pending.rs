//! `PendingQueue`: the envelopes of one owner that were not yet seen in a block, in order of arrival.
//!
//! Envelopes are matched with block entries by content. Among identical envelopes, the oldest is matched first. Config
//! envelopes are matched by the update that they contain, because each leader wraps the update again.
//!
//! Envelopes are usually ordered in order of arrival, so they are hashed only when an entry is not the oldest envelope.

use std::collections::{BTreeSet, VecDeque};
use std::hash::BuildHasher;
use std::ops::Range;

use bytes::Bytes;
use foldhash::fast::FixedState;
use protos::wire::common::Block;
use protos::{BlockNumber, ConfigSeq, Envelope, Height};

use super::Notice;
use super::config_facts::ConfigFacts;
use super::context::{StepContext, Validity, View};
use crate::block_source::MAYBE_PRUNED;
use crate::chain::{Submission, SubmissionKind};
use crate::history::{LazyHistory, RequestKey};
use crate::saving::{Exit, Exits};
use crate::ticket::{TicketError, TicketId};
use crate::transport::{ClusterMessage, CopySource, ForwardKey, ForwardMark, ForwardedCopy};

mod held;
mod idempotent;
mod invariants;
mod saved;

/// Position in order of arrival. Never reused.
pub(super) type Arrival = u64;

#[derive(Clone, Debug)]
pub(super) struct PendingEnvelope {
    /// `None` if the envelope was accepted by an earlier run or by another node.
    pub(super) ticket: Option<TicketId>,
    pub(super) envelope: Envelope,
    pub(super) kind: SubmissionKind,
    /// Config sequence of the last validation.
    pub(super) config_seq: ConfigSeq,
    /// The envelope does not expire, because its client may have received SUCCESS.
    pub(super) needs_save: bool,
    /// The envelope waits for the end of maintenance mode. It is forwarded as usual, but has no timers.
    pub(super) is_postponed: bool,
    /// Tick of arrival.
    since: u64,
    /// The newest block at the time the envelope was first passed to a leader. Only later blocks can contain the
    /// envelope.
    pub(super) forwarded_at: Option<BlockNumber>,
    pub(super) key: ForwardKey,
    /// Set if the envelope was forwarded in this term.
    pub(super) sent: Option<Sent>,
    content: Content,
    /// Set for an idempotent submission.
    pub(super) request: Option<RequestKey>,
}

/// How an envelope was forwarded in one term.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sent {
    /// When the wait for its block began, on the forwarder's clock.
    pub(super) at: u64,
    /// The further copies that a leader without deduplication has received.
    pub(super) resends: u32,
    /// The last copy is known not to have been transmitted.
    pub(super) has_failed: bool,
}

impl PendingEnvelope {
    fn new(submission: Submission, key: ForwardKey) -> Self {
        let Submission {
            envelope,
            kind,
            config_seq,
            needs_save,
        } = submission;
        let update = match kind {
            SubmissionKind::Normal => None,
            SubmissionKind::Config => {
                let facts = ConfigFacts::read(envelope.entry());
                Some(facts.map_or_else(|| envelope.entry().clone(), |facts| facts.update))
            }
        };
        Self {
            ticket: None,
            envelope,
            kind,
            config_seq,
            needs_save,
            is_postponed: false,
            since: 0,
            forwarded_at: None,
            key,
            sent: None,
            content: Content { hash: None, update },
            request: None,
        }
    }

    pub(super) fn submission(&self) -> Submission {
        Submission {
            envelope: self.envelope.clone(),
            kind: self.kind,
            config_seq: self.config_seq,
            needs_save: self.needs_save,
        }
    }

    pub(super) fn mark(&self, view: View<'_>, copy: ForwardedCopy) -> ForwardMark {
        ForwardMark {
            term: view.node.term(),
            key: self.key,
            sender: Some(view.node.id()),
            is_saved: self.needs_save,
            copy: Some(copy),
        }
    }

    pub(super) fn message(&self, mark: Option<ForwardMark>) -> ClusterMessage {
        ClusterMessage::Submit {
            envelope: self.envelope.clone(),
            config_seq: self.config_seq,
            mark,
        }
    }
}

/// The data for matching an envelope with block entries.
#[derive(Clone, Debug)]
struct Content {
    /// Set once the envelope is in `by_hash`.
    hash: Option<u64>,
    /// Set for config envelopes: the serialized update, or the entry if it cannot be read.
    update: Option<Bytes>,
}

#[derive(Debug)]
pub(super) struct PendingQueue {
    slots: VecDeque<Option<PendingEnvelope>>,
    first: Arrival,
    /// The position after the last envelope that was found in a block while it was the oldest.
    ordered_end: Arrival,
    /// The position after the newest envelope that was found in a block in this term.
    found_end: Arrival,
    /// The position after the newest envelope that needs a save.
    save_end: Arrival,
    /// The position after the envelopes of earlier runs.
    restored_end: Arrival,
    /// Unique for each run of the chain.
    incarnation: u64,
    last_number: u64,
    /// Another member has confirmed that it holds the envelopes up to this number.
    confirmed: u64,
    /// No client waits for the confirmation of an envelope before this position.
    confirmed_end: Arrival,
    /// Set if this member holds the queue for another one.
    held_keys: Option<BTreeSet<ForwardKey>>,
    by_hash: BTreeSet<(u64, Arrival)>,
    /// Envelopes from this position on are not in `by_hash`.
    unindexed_from: Arrival,
    count: usize,
    bytes: usize,
    /// The part of `count` and `bytes` that is postponed.
    postponed_count: usize,
    postponed_bytes: usize,
    hasher: FixedState,
    /// Position from which envelopes must be revalidated.
    recheck_from: Option<Arrival>,
    pub(super) exits: Exits,
    pub(super) history: LazyHistory,
    /// The idempotent submissions.
    by_request: BTreeSet<(RequestKey, Arrival)>,
    /// Copies that were found in the history during this step.
    found: Vec<(BlockNumber, TicketId)>,
}

impl PendingQueue {
    pub(super) fn new(seed: u64, incarnation: u64, history_requests: usize) -> Self {
        Self {
            slots: VecDeque::new(),
            first: 0,
            ordered_end: 0,
            found_end: 0,
            save_end: 0,
            restored_end: 0,
            incarnation,
            last_number: 0,
            confirmed: 0,
            confirmed_end: 0,
            held_keys: None,
            by_hash: BTreeSet::new(),
            unindexed_from: 0,
            count: 0,
            bytes: 0,
            postponed_count: 0,
            postponed_bytes: 0,
            hasher: FixedState::with_seed(seed),
            recheck_from: None,
            exits: Exits::default(),
            history: LazyHistory::new(history_requests),
            by_request: BTreeSet::new(),
            found: Vec::new(),
        }
    }

    /// The number of envelopes that can be ordered now.
    pub(super) fn due_len(&self) -> usize {
        self.count - self.postponed_count
    }

    pub(super) fn postponed_bytes(&self) -> usize {
        self.postponed_bytes
    }

    /// Position of the oldest envelope that can be ordered now.
    pub(super) fn first_due(&self) -> Arrival {
        let due = self.iter().find(|(_, waiting)| !waiting.is_postponed);
        due.map_or(self.end(), |(position, _)| position)
    }

    pub(super) fn has_forwarded(&self) -> bool {
        let mut waiting = self.slots.iter().flatten();
        waiting.any(|waiting| waiting.forwarded_at.is_some())
    }

    pub(super) fn len(&self) -> usize {
        self.count
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Position of the oldest envelope.
    pub(super) fn first(&self) -> Arrival {
        self.first
    }

    /// Position of the next envelope.
    pub(super) fn end(&self) -> Arrival {
        self.first + self.slots.len() as u64
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Arrival, &PendingEnvelope)> {
        let slots = (self.first..).zip(&self.slots);
        slots.filter_map(|(position, slot)| Some((position, slot.as_ref()?)))
    }

    pub(super) fn range(
        &self,
        positions: Range<Arrival>,
    ) -> impl Iterator<Item = (Arrival, &PendingEnvelope)> {
        (positions.start.max(self.first)..positions.end)
            .filter_map(|position| Some((position, self.get(position)?)))
    }

    pub(super) fn save_end(&self) -> Arrival {
        self.save_end
    }

    pub(super) fn ordered_end(&self) -> Arrival {
        self.ordered_end
    }

    pub(super) fn found_end(&self) -> Arrival {
        self.found_end
    }

    /// Describes a copy of the envelope at `position` that follows `last`. The oldest envelope has no predecessor.
    pub(super) fn copy(&self, view: View<'_>, position: Arrival, last: Option<ForwardKey>) -> ForwardedCopy {
        ForwardedCopy {
            absent_below: Height::of_tip(view.apply.tip().number),
            previous: last.filter(|_| position != self.first),
            source: if self.held_keys.is_some() {
                CopySource::Held
            } else if self.is_restored(position) {
                CopySource::Restored
            } else {
                CopySource::Accepted
            },
            block: None,
        }
    }

    /// Returns the envelopes that were forwarded in this term.
    pub(super) fn sent(&mut self) -> impl Iterator<Item = (Arrival, &mut PendingEnvelope)> {
        let slots = (self.first..).zip(&mut self.slots);
        slots.filter_map(|(position, slot)| Some((position, slot.as_mut().filter(|one| one.sent.is_some())?)))
    }

    /// Forgets what earlier leaders have received and ordered.
    pub(super) fn begin_term(&mut self) {
        self.found_end = 0;
        self.sent().for_each(|(_, waiting)| waiting.sent = None);
    }

    /// Appends an envelope with the next number.
    pub(super) fn add(&mut self, ticket: Option<TicketId>, submission: Submission, now: u64) {
        self.last_number += 1;
        let key = ForwardKey {
            incarnation: self.incarnation,
            number: self.last_number,
        };
        self.push(PendingEnvelope {
            ticket,
            since: now,
            ..PendingEnvelope::new(submission, key)
        });
    }

    fn push(&mut self, mut waiting: PendingEnvelope) {
        if waiting.needs_save {
            self.save_end = self.end() + 1;
        }
        if waiting.envelope.idempotent_height().is_some() {
            let key = *waiting.request.insert(self.history.key(waiting.envelope.entry()));
            self.by_request.insert((key, self.end()));
        }
        self.count += 1;
        self.bytes += waiting.envelope.entry().len();
        self.slots.push_back(Some(waiting));
    }

    pub(super) fn needs_recheck(&self) -> bool {
        self.recheck_from.is_some()
    }

    pub(super) fn recheck_all(&mut self) {
        self.recheck_from = Some(self.first);
    }

    /// Records that the envelope is passed to a leader while `tip` is the newest block.
    pub(super) fn mark_forwarded(&mut self, position: Arrival, tip: BlockNumber, sent: Sent) {
        if let Some(waiting) = self.get_mut(position) {
            waiting.forwarded_at.get_or_insert(tip);
            waiting.sent = Some(sent);
        }
    }

    pub(super) fn set_sent(&mut self, position: Arrival, sent: Sent) {
        if let Some(waiting) = self.get_mut(position) {
            waiting.sent = Some(sent);
        }
    }

    pub(super) fn get(&self, position: Arrival) -> Option<&PendingEnvelope> {
        self.slots.get(self.at(position)?)?.as_ref()
    }

    fn get_mut(&mut self, position: Arrival) -> Option<&mut PendingEnvelope> {
        let at = self.at(position)?;
        self.slots.get_mut(at)?.as_mut()
    }

    fn at(&self, position: Arrival) -> Option<usize> {
        usize::try_from(position.checked_sub(self.first)?).ok()
    }

    /// Removes an envelope from this node.
    fn release(&mut self, position: Arrival, exit: &Exit) -> Option<PendingEnvelope> {
        let waiting = self.detach(position)?;
        self.exits.leave(waiting.needs_save.into(), exit);
        Some(waiting)
    }

    /// Removes an envelope that needs no save, or that stays saved.
    fn detach(&mut self, position: Arrival) -> Option<PendingEnvelope> {
        self.set_postponed(position, false);
        let at = self.at(position)?;
        let waiting = self.slots.get_mut(at)?.take()?;
        if let Some(hash) = waiting.content.hash {
            self.by_hash.remove(&(hash, position));
        }
        if let Some(key) = waiting.request {
            self.by_request.remove(&(key, position));
        }
        if let Some(keys) = &mut self.held_keys {
            keys.remove(&waiting.key);
        }
        self.count -= 1;
        self.bytes -= waiting.envelope.entry().len();
        while self.slots.front().is_some_and(Option::is_none) {
            self.slots.pop_front();
            self.first += 1;
        }
        Some(waiting)
    }

    fn set_postponed(&mut self, position: Arrival, is_postponed: bool) {
        let Some(waiting) = self
            .get_mut(position)
            .filter(|one| one.is_postponed != is_postponed)
        else {
            return;
        };
        waiting.is_postponed = is_postponed;
        let bytes = waiting.envelope.entry().len();
        (self.postponed_count, self.postponed_bytes) = if is_postponed {
            (self.postponed_count + 1, self.postponed_bytes + bytes)
        } else {
            (self.postponed_count - 1, self.postponed_bytes - bytes)
        };
    }

    /// Removes the plain envelopes in a block, and returns their tickets. A config block has `facts`.
    pub(super) fn take_block(
        &mut self,
        block: &Block,
        number: BlockNumber,
        facts: Option<&ConfigFacts>,
    ) -> Vec<TicketId> {
        if !self.has_plain() {
            return Vec::new();
        }
        if let Some(facts) = facts {
            let found = self.take_config(&facts.update, number);
            return found.and_then(|waiting| waiting.ticket).into_iter().collect();
        }
        let entries = block.data.iter().flat_map(|data| &data.data);
        entries
            .filter_map(|entry| self.take_normal(entry, number)?.ticket)
            .collect()
    }

    /// Removes the oldest normal envelope that equals this block entry.
    fn take_normal(&mut self, entry: &Bytes, number: BlockNumber) -> Option<PendingEnvelope> {
        self.take(entry, number, |waiting| {
            waiting.content.update.is_none() && waiting.envelope.entry() == entry
        })
    }

    /// Removes the oldest config envelope that contains this update.
    fn take_config(&mut self, update: &Bytes, number: BlockNumber) -> Option<PendingEnvelope> {
        self.take(update, number, |waiting| {
            waiting.content.update.as_ref() == Some(update)
        })
    }

    fn take(
        &mut self,
        key: &Bytes,
        number: BlockNumber,
        is_equal: impl Fn(&PendingEnvelope) -> bool,
    ) -> Option<PendingEnvelope> {
        let matches = |waiting: &PendingEnvelope| {
            waiting.forwarded_at.is_some_and(|at| at < number) && is_equal(waiting)
        };
        let position = if matches(self.get(self.first)?) {
            self.ordered_end = self.first + 1;
            self.first
        } else {
            self.update_index();
            let hash = self.hasher.hash_one(key);
            let candidates = self.by_hash.range((hash, 0)..=(hash, Arrival::MAX));
            let mut positions = candidates.map(|(_, position)| *position);
            positions.find(|position| self.get(*position).is_some_and(matches))?
        };
        self.found_end = self.found_end.max(position + 1);
        self.release(position, &Exit::Ordered)
    }

    fn update_index(&mut self) {
        let start = self.at(self.unindexed_from).unwrap_or(0);
        let slots = (self.first + start as u64..).zip(self.slots.range_mut(start..));
        for (position, waiting) in slots.filter_map(|(position, slot)| Some((position, slot.as_mut()?))) {
            let key = waiting
                .content
                .update
                .as_ref()
                .unwrap_or(waiting.envelope.entry());
            let hash = self.hasher.hash_one(key);
            waiting.content.hash = Some(hash);
            self.by_hash.insert((hash, position));
        }
        self.unindexed_from = self.end();
    }

    /// Returns the positions of the envelopes that are older than `bound` ticks and may expire.
    fn late(&self, now: u64, bound: u64) -> Vec<Arrival> {
        let old = self.iter().take_while(|(_, waiting)| now - waiting.since > bound);
        let late = old.filter(|(_, waiting)| !waiting.needs_save);
        late.map(|(position, _)| position).collect()
    }

    /// Removes envelopes with `remove`. Returns two lists of tickets: one for the envelopes that may still be ordered,
    /// because they were forwarded or saved, and one for the rest.
    fn take_tickets(
        &mut self,
        positions: &[Arrival],
        remove: impl Fn(&mut Self, Arrival) -> Option<PendingEnvelope>,
    ) -> [Vec<Option<TicketId>>; 2] {
        let save_end = self.save_end;
        let (mut forwarded, mut others) = (Vec::new(), Vec::new());
        for (position, waiting) in positions.iter().filter_map(|at| Some((*at, remove(self, *at)?))) {
            let list = if waiting.forwarded_at.is_some() || position < save_end {
                &mut forwarded
            } else {
                &mut others
            };
            list.push(waiting.ticket);
        }
        [forwarded, others]
    }

    /// Removes forwarded envelopes whose outcome will remain unknown.
    pub(super) fn give_up(
        &mut self,
        positions: &[Arrival],
        exit: fn(String) -> Exit,
        reason: &str,
        ctx: &mut StepContext<'_>,
    ) {
        let exit = exit(reason.to_owned());
        let [forwarded, _] = self.take_tickets(positions, |queue, at| queue.release(at, &exit));
        ctx.notice_given_up(forwarded.len(), reason);
        ctx.unknown(forwarded.into_iter().flatten().collect(), reason);
    }

    /// Replaces an envelope by its revalidated form.
    fn renew(&mut self, position: Arrival, envelope: Envelope, config_seq: ConfigSeq) {
        self.set_postponed(position, false);
        let Some(waiting) = self.get_mut(position) else {
            return;
        };
        let before = std::mem::replace(&mut waiting.envelope, envelope);
        waiting.config_seq = config_seq;
        let after = waiting.envelope.entry().len();
        self.bytes = self.bytes - before.entry().len() + after;
    }

    /// Accepts an envelope that this node is responsible for from now on.
    pub(super) fn take_in(
        &mut self,
        view: View<'_>,
        ticket: Option<TicketId>,
        mut submission: Submission,
        ctx: &mut StepContext<'_>,
    ) {
        // Only the client of another node has its SUCCESS already. Its envelope must leave capacity for config updates.
        let is_saved = ticket.is_none() && submission.needs_save;
        let may_wait = is_saved && self.bytes < view.pending_bytes_max();
        let (kind, config_seq) = (submission.kind, submission.config_seq);
        match view.validity(&submission.envelope, kind, config_seq, may_wait, ctx) {
            Validity::Valid(envelope) => {
                submission.envelope = envelope;
                submission.config_seq = config_seq.max(view.config.sequence);
                self.add(ticket, submission, view.clock.now);
            }
            Validity::Postponed => {
                self.add(ticket, submission, view.clock.now);
                self.set_postponed(self.end() - 1, true);
            }
            Validity::Invalid(reason) => {
                self.exits.leave(is_saved.into(), &Exit::Rejected(reason.clone()));
                resolve_dropped(&[ticket], reason, ctx);
            }
        }
    }

    /// Removes an envelope that cannot be ordered under the applied config. If only maintenance mode rejects it, a copy that
    /// was forwarded or saved may still be ordered afterwards, and so may a later config update of the same stream.
    pub(super) fn reject(
        &mut self,
        position: Arrival,
        exit: fn(String) -> Exit,
        reason: String,
        ctx: &mut StepContext<'_>,
    ) {
        let exit = exit(reason.clone());
        let rejected = self
            .get(position)
            .zip(ctx.rules)
            .filter(|_| matches!(exit, Exit::Rejected(_)));
        if rejected.is_some_and(|(one, rules)| !one.needs_save && rules.postpones(&one.envelope, one.kind)) {
            let ticket = self.detach(position).and_then(|waiting| waiting.ticket);
            ctx.unknown(ticket.into_iter().collect(), &reason);
        } else if let Some(waiting) = self.release(position, &exit) {
            resolve_dropped(&[waiting.ticket], reason, ctx);
        }
    }

    /// Revalidates local envelopes in batches after a config change. The leader drops invalid envelopes silently, so
    /// their owner must notify the clients. Call only while the applied config is the channel's current one. Returns the
    /// positions of the dropped envelopes.
    pub(super) fn recheck(&mut self, view: View<'_>, ctx: &mut StepContext<'_>) -> Vec<Arrival> {
        let from = self.recheck_from.filter(|_| ctx.rules.is_some());
        let Some(mut position) = from.map(|position| position.max(self.first())) else {
            return Vec::new();
        };
        let mut checked = Vec::new();
        while checked.len() < view.limits.checks && position < self.end() {
            if self.recheck_one(view, position, ctx) {
                checked.push(position);
            }
            position += 1;
        }
        self.recheck_from = (position < self.end()).then_some(position);
        checked.retain(|position| self.get(*position).is_none());
        checked
    }

    /// Returns whether a check was made. Postponing an envelope is too cheap to count.
    fn recheck_one(&mut self, view: View<'_>, position: Arrival, ctx: &mut StepContext<'_>) -> bool {
        let sequence = view.config.sequence;
        let Some(stale) = self.get(position).filter(|waiting| waiting.config_seq < sequence) else {
            return false;
        };
        // Postponed envelopes take no capacity, and only config updates are accepted during maintenance mode.
        let has_room =
            stale.kind == SubmissionKind::Normal || self.postponed_bytes < 2 * view.pending_bytes_max();
        // The leader would refuse an oversized copy, and then ignore the update that ends maintenance mode.
        let fits = stale.envelope.size() <= view.config.batch.limits.absolute_max_bytes();
        let may_wait = stale.needs_save && has_room && fits;
        match view.validity(&stale.envelope, stale.kind, stale.config_seq, may_wait, ctx) {
            Validity::Valid(envelope) => self.renew(position, envelope, sequence),
            Validity::Invalid(reason) => self.reject(position, Exit::Rejected, reason, ctx),
            Validity::Postponed => {
                self.set_postponed(position, true);
                return false;
            }
        }
        true
    }

    /// Called each tick: drops expired envelopes, and returns their positions.
    pub(super) fn expire(&mut self, view: View<'_>, ctx: &mut StepContext<'_>) -> Vec<Arrival> {
        let late = self.late(view.clock.now, view.pending_ticks_max());
        let [forwarded, others] = self.take_tickets(&late, Self::detach);
        let reason = format!(
            "the envelope was not seen in a block within {} seconds",
            view.limits.pending_timeout.as_secs()
        );
        ctx.notice_given_up(forwarded.len(), &reason);
        ctx.unknown(forwarded.into_iter().flatten().collect(), &reason);
        let reason = format!(
            "no leader accepted the envelope within {} seconds",
            view.limits.pending_timeout.as_secs()
        );
        resolve_dropped(&others, reason, ctx);
        late
    }

    /// Abandons forwarded envelopes if blocks preceding the fetched block `number` were pruned before they could be
    /// searched.
    pub(super) fn give_up_unsearched(
        &mut self,
        view: View<'_>,
        number: BlockNumber,
        ctx: &mut StepContext<'_>,
    ) {
        if number <= view.apply.seen().next() {
            return;
        }
        let unknown = self
            .iter()
            .filter(|(_, waiting)| waiting.forwarded_at.is_some_and(|at| at.next() < number));
        let positions: Vec<_> = unknown.map(|(position, _)| position).collect();
        self.give_up(&positions, Exit::Untraceable, MAYBE_PRUNED, ctx);
    }

    /// Resolves all pending envelopes when the chain fails. Saved envelopes stay in the log.
    pub(super) fn fail_all(&mut self, reason: &str, ctx: &mut StepContext<'_>) {
        ctx.notice_given_up(
            self.iter().filter(|(_, waiting)| !waiting.needs_save).count(),
            reason,
        );
        let all: Vec<_> = self.iter().map(|(position, _)| position).collect();
        let [forwarded, others] = self.take_tickets(&all, Self::detach);
        ctx.unknown(forwarded.into_iter().flatten().collect(), reason);
        ctx.resolve(others.into_iter().flatten().collect(), Err(TicketError::Halted));
    }
}

/// Resolves the tickets of envelopes that will not be ordered.
fn resolve_dropped(tickets: &[Option<TicketId>], reason: String, ctx: &mut StepContext<'_>) {
    if tickets.is_empty() {
        return;
    }
    ctx.notice(Notice::Dropped {
        reason: reason.clone(),
    });
    let tickets = tickets.iter().copied().flatten().collect();
    ctx.resolve(tickets, Err(TicketError::Dropped { reason }));
}
