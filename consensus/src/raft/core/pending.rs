//! `PendingQueue`: accepted envelopes that were not yet seen in a block, in order of arrival.
//!
//! Envelopes are matched with block entries by content. Among identical envelopes, the oldest is matched first. Config
//! envelopes are matched by the update that they contain, because each leader wraps the update again.
//!
//! Envelopes are usually ordered in order of arrival, so they are hashed only when an entry is not the oldest envelope.

use std::collections::{BTreeSet, VecDeque};
use std::hash::BuildHasher;

use bytes::Bytes;
use foldhash::fast::FixedState;
use protos::{BlockNumber, ConfigSeq, ConsenterId, Envelope};

use super::Notice;
use super::config_facts::ConfigFacts;
use super::context::{StepContext, View};
use crate::block_source::MAYBE_PRUNED;
use crate::chain::{Submission, SubmissionKind};
use crate::history::{LazyHistory, RequestKey};
use crate::ticket::{TicketError, TicketId};
use crate::wal::SavedEnvelope;

mod idempotent;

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
    /// Tick of arrival. None for restored envelopes until there is a leader.
    pub(super) since: Option<u64>,
    /// The newest block at the time the envelope was first passed to a leader. Only later blocks can contain the
    /// envelope.
    pub(super) forwarded_at: Option<BlockNumber>,
    /// The forwarding number in the last term in which the envelope was forwarded, unless this node was the leader.
    pub(super) number: Option<u64>,
    /// The envelope is known not to have been transmitted under that number.
    pub(super) is_unsent: bool,
    key: EnvelopeKey,
    /// Set for an idempotent submission.
    pub(super) request: Option<RequestKey>,
}

impl PendingEnvelope {
    fn new(envelope: Envelope, kind: SubmissionKind, config_seq: ConfigSeq) -> Self {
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
            since: None,
            forwarded_at: None,
            number: None,
            is_unsent: false,
            key: EnvelopeKey { hash: None, update },
            request: None,
        }
    }
}

/// Key for matching an envelope against block entries.
#[derive(Clone, Debug)]
struct EnvelopeKey {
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
    by_hash: BTreeSet<(u64, Arrival)>,
    /// Envelopes from this position on are not in `by_hash`.
    unindexed_from: Arrival,
    count: usize,
    bytes: usize,
    hasher: FixedState,
    /// Position from which envelopes must be revalidated.
    recheck_from: Option<Arrival>,
    /// Number of envelopes dropped since startup because of config changes.
    dropped: u64,
    pub(super) history: LazyHistory,
    /// The idempotent submissions.
    by_request: BTreeSet<(RequestKey, Arrival)>,
    /// Copies that were found in the history during this step.
    found: Vec<(BlockNumber, TicketId)>,
}

impl PendingQueue {
    pub(super) fn new(seed: u64, history_requests: usize) -> Self {
        Self {
            slots: VecDeque::new(),
            first: 0,
            ordered_end: 0,
            by_hash: BTreeSet::new(),
            unindexed_from: 0,
            count: 0,
            bytes: 0,
            hasher: FixedState::with_seed(seed),
            recheck_from: None,
            dropped: 0,
            history: LazyHistory::new(history_requests),
            by_request: BTreeSet::new(),
            found: Vec::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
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

    pub(super) fn ordered_end(&self) -> Arrival {
        self.ordered_end
    }

    /// Returns the envelopes that have a forwarding number, in ascending order.
    pub(super) fn numbered(&mut self) -> impl Iterator<Item = (u64, &mut PendingEnvelope)> {
        let envelopes = self.slots.iter_mut().flatten();
        envelopes.filter_map(|waiting| Some((waiting.number?, waiting)))
    }

    /// Marks envelopes that were not transmitted.
    pub(super) fn mark_unsent(&mut self, view: View<'_>, to: ConsenterId, numbers: &[u64]) {
        if view.node.leader() == Some(to) {
            for (number, waiting) in self.numbered() {
                waiting.is_unsent |= numbers.binary_search(&number).is_ok();
            }
        }
    }

    /// Adds an envelope from an earlier run.
    pub(super) fn restore(&mut self, saved: SavedEnvelope) {
        self.push(PendingEnvelope {
            forwarded_at: saved.forwarded_at,
            number: saved.number,
            is_unsent: true, // if it was ordered, it is found in a block first
            ..PendingEnvelope::new(saved.envelope, saved.kind, saved.config_seq)
        });
    }

    fn push(&mut self, mut waiting: PendingEnvelope) {
        if waiting.envelope.idempotent_height().is_some() {
            let key = *waiting.request.insert(self.history.key(waiting.envelope.entry()));
            self.by_request.insert((key, self.end()));
        }
        self.count += 1;
        self.bytes += waiting.envelope.entry().len();
        self.slots.push_back(Some(waiting));
    }

    /// Starts the expiry and revalidation of restored envelopes.
    pub(super) fn start_restored(&mut self, tick: u64) {
        for waiting in self.slots.iter_mut().flatten() {
            waiting.since.get_or_insert(tick);
        }
        self.recheck_all();
    }

    pub(super) fn recheck_all(&mut self) {
        self.recheck_from = Some(self.first);
    }

    pub(super) fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Records that the envelope is passed to a leader while `tip` is the newest block.
    pub(super) fn mark_forwarded(
        &mut self,
        position: Arrival,
        tip: BlockNumber,
        number: Option<u64>,
    ) -> Option<&PendingEnvelope> {
        let waiting = self.get_mut(position)?;
        waiting.forwarded_at.get_or_insert(tip);
        (waiting.number, waiting.is_unsent) = (number, false);
        Some(waiting)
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

    pub(super) fn remove(&mut self, position: Arrival) -> Option<PendingEnvelope> {
        let at = self.at(position)?;
        let waiting = self.slots.get_mut(at)?.take()?;
        if let Some(hash) = waiting.key.hash {
            self.by_hash.remove(&(hash, position));
        }
        if let Some(key) = waiting.request {
            self.by_request.remove(&(key, position));
        }
        self.count -= 1;
        self.bytes -= waiting.envelope.entry().len();
        while self.slots.front().is_some_and(Option::is_none) {
            self.slots.pop_front();
            self.first += 1;
        }
        Some(waiting)
    }

    /// Removes the oldest normal envelope that equals this block entry.
    pub(super) fn take_normal(&mut self, entry: &Bytes, number: BlockNumber) -> Option<PendingEnvelope> {
        self.take(entry, number, |waiting| {
            waiting.key.update.is_none() && waiting.envelope.entry() == entry
        })
    }

    /// Removes the oldest config envelope that contains this update.
    pub(super) fn take_config(&mut self, update: &Bytes, number: BlockNumber) -> Option<PendingEnvelope> {
        self.take(update, number, |waiting| {
            waiting.key.update.as_ref() == Some(update)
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
        self.remove(position)
    }

    fn update_index(&mut self) {
        let start = self.at(self.unindexed_from).unwrap_or(0);
        let slots = (self.first + start as u64..).zip(self.slots.range_mut(start..));
        for (position, waiting) in slots.filter_map(|(position, slot)| Some((position, slot.as_mut()?))) {
            let key = waiting.key.update.as_ref().unwrap_or(waiting.envelope.entry());
            let hash = self.hasher.hash_one(key);
            waiting.key.hash = Some(hash);
            self.by_hash.insert((hash, position));
        }
        self.unindexed_from = self.end();
    }

    /// Returns the positions of the envelopes that are older than `bound` ticks.
    fn late(&self, now: u64, bound: u64) -> Vec<Arrival> {
        let is_late = |waiting: &PendingEnvelope| waiting.since.is_some_and(|since| now - since > bound);
        // The queue is sorted by age, except for restored envelopes.
        let is_old = |(_, waiting): &(Arrival, &PendingEnvelope)| waiting.since.is_none() || is_late(waiting);
        let old = self.iter().take_while(is_old);
        let late = old.filter(|(_, waiting)| is_late(waiting));
        late.map(|(position, _)| position).collect()
    }

    /// Removes envelopes. Returns two lists of tickets: one for the envelopes that were forwarded, and one for the rest.
    fn take_tickets(&mut self, positions: &[Arrival]) -> [Vec<Option<TicketId>>; 2] {
        let (mut forwarded, mut others) = (Vec::new(), Vec::new());
        for waiting in positions.iter().filter_map(|position| self.remove(*position)) {
            let list = if waiting.forwarded_at.is_some() {
                &mut forwarded
            } else {
                &mut others
            };
            list.push(waiting.ticket);
        }
        [forwarded, others]
    }

    fn take_all(&mut self) -> Vec<PendingEnvelope> {
        self.first = self.end();
        self.by_hash.clear();
        self.by_request.clear();
        (self.count, self.bytes) = (0, 0);
        self.slots.drain(..).flatten().collect()
    }

    /// Replaces an envelope by its revalidated form.
    fn renew(&mut self, position: Arrival, envelope: Envelope, config_seq: ConfigSeq) {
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
        submission: Submission,
        ctx: &mut StepContext<'_>,
    ) {
        let Submission {
            envelope,
            kind,
            config_seq,
        } = submission;
        match view.still_valid(&envelope, kind, config_seq, ctx) {
            Ok(envelope) => self.push(PendingEnvelope {
                ticket,
                since: Some(view.clock.now),
                ..PendingEnvelope::new(envelope, kind, config_seq.max(view.config.sequence))
            }),
            Err(error) => self.drop_all(&[ticket], error.reason, ctx),
        }
    }

    /// Resolves envelopes that are invalid under the new config and will not be ordered.
    pub(super) fn drop_all(&mut self, of: &[Option<TicketId>], reason: String, ctx: &mut StepContext<'_>) {
        if of.is_empty() {
            return;
        }
        self.dropped += of.len() as u64;
        ctx.notice(Notice::Dropped {
            reason: reason.clone(),
        });
        let tickets = of.iter().copied().flatten().collect();
        ctx.resolve(tickets, Err(TicketError::Dropped { reason }));
    }

    /// Revalidates local envelopes in batches after a config change. The leader drops invalid envelopes silently, so
    /// their owner must notify the clients. Returns the positions of the dropped envelopes.
    pub(super) fn recheck(&mut self, view: View<'_>, ctx: &mut StepContext<'_>) -> Vec<Arrival> {
        let Some(mut position) = self.recheck_from.map(|position| position.max(self.first())) else {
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

    /// Returns whether a check was made.
    fn recheck_one(&mut self, view: View<'_>, position: Arrival, ctx: &mut StepContext<'_>) -> bool {
        let sequence = view.config.sequence;
        let stale = self.get(position).filter(|waiting| waiting.config_seq < sequence);
        let Some(waiting) = stale.cloned() else {
            return false;
        };
        match view.still_valid(&waiting.envelope, waiting.kind, waiting.config_seq, ctx) {
            Ok(envelope) => self.renew(position, envelope, sequence),
            Err(error) => {
                self.remove(position);
                self.drop_all(&[waiting.ticket], error.reason, ctx);
            }
        }
        true
    }

    /// Called each tick: drops expired envelopes, and returns their positions.
    pub(super) fn expire(&mut self, view: View<'_>, ctx: &mut StepContext<'_>) -> Vec<Arrival> {
        let bound = view
            .clock
            .to_ticks(view.limits.pending_timeout)
            .max(4 * view.clock.election);
        let late = self.late(view.clock.now, bound);
        let [forwarded, others] = self.take_tickets(&late);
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
        self.drop_all(&others, reason, ctx);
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
        let [forwarded, _] = self.take_tickets(&positions);
        ctx.notice_given_up(forwarded.len(), MAYBE_PRUNED);
        ctx.unknown(forwarded.into_iter().flatten().collect(), MAYBE_PRUNED);
    }

    /// Resolves all pending envelopes when the chain stops.
    pub(super) fn fail_all(&mut self, reason: &str, ctx: &mut StepContext<'_>) {
        let all = self.take_all();
        ctx.notice_given_up(all.len(), reason);
        let (forwarded, others): (Vec<_>, Vec<_>) = all
            .into_iter()
            .partition(|waiting| waiting.forwarded_at.is_some());
        ctx.unknown(
            forwarded.iter().filter_map(|waiting| waiting.ticket).collect(),
            reason,
        );
        let others = others.iter().filter_map(|waiting| waiting.ticket).collect();
        ctx.resolve(others, Err(TicketError::Halted));
    }
}
