//! The envelopes that this member holds for others, until it sees them in a block (ADR 016).

use std::collections::BTreeMap;

use protos::wire::common::Block;
use protos::{BlockNumber, ConsenterId};

use super::Action;
use super::active::ActiveList;
use super::config_facts::ConfigFacts;
use super::context::{StepContext, View};
use super::forwarding::{Forwarder, Route};
use super::pending::{Arrival, PendingQueue};
use super::software::{PeerSoftware, Software};
use crate::chain::{Submission, SubmissionKind};
use crate::raft::wire;
use crate::saving::Exits;
use crate::transport::{ForwardKey, MessageKind};

/// One queue per owner. Each block is matched with every queue, because two of them may have the same envelope.
#[derive(Debug, Default)]
pub(super) struct HeldEnvelopes(BTreeMap<ConsenterId, HeldQueue>);

#[derive(Debug)]
pub(super) struct HeldQueue {
    envelopes: PendingQueue,
    forwarder: Forwarder,
    confirmation: Option<Confirmation>,
    /// The term and the oldest envelope at the last tick, and the ticks in which the owner could have got it ordered.
    oldest: (u64, Arrival),
    stalled_ticks: u64,
}

#[derive(Debug)]
struct Confirmation {
    term: u64,
    through: ForwardKey,
    is_due: bool,
}

impl HeldQueue {
    /// Keeps an envelope that is in no block up to `searched`.
    pub(super) fn hold(&mut self, view: View<'_>, envelope: (Submission, ForwardKey), searched: BlockNumber) {
        if self
            .envelopes
            .hold(view, envelope, searched, self.forwarder.sent_now(0))
        {
            self.forwarder.skip_newest(&self.envelopes);
        }
    }

    pub(super) fn confirm(&mut self, term: u64, through: ForwardKey) {
        self.confirmation = Some(Confirmation {
            term,
            through,
            is_due: true,
        });
    }

    /// A leader that cannot match two senders' copies gets a holder's copies only if the owner is absent, or has had twice
    /// the time that it needs. It may have returned without its disk.
    fn may_forward(&self, route: &Route<'_>, is_owner_absent: bool) -> bool {
        let view = route.view;
        let ticks_max = view
            .pending_ticks_max()
            .saturating_add(view.batch_ticks())
            .saturating_mul(2);
        let has_stalled = self.oldest.0 == view.node.term() && self.stalled_ticks > ticks_max;
        route.software == Software::Current || is_owner_absent || has_stalled
    }

    fn count_stalled_tick(&mut self, view: View<'_>, is_in_touch: bool) {
        let oldest = (view.node.term(), self.envelopes.first());
        let is_postponed = self.envelopes.due_len() < self.envelopes.len();
        if std::mem::replace(&mut self.oldest, oldest) != oldest || is_postponed {
            self.stalled_ticks = 0;
        }
        self.stalled_ticks += u64::from(is_in_touch);
    }
}

impl HeldEnvelopes {
    pub(super) fn count(&self) -> usize {
        self.0.values().map(|queue| queue.envelopes.len()).sum()
    }

    /// Postponed envelopes take no capacity from a config update, because only an update ends their wait.
    pub(super) fn has_capacity(&self, view: View<'_>, owner: ConsenterId, kind: SubmissionKind) -> bool {
        self.0.get(&owner).is_none_or(|HeldQueue { envelopes, .. }| {
            let bytes = match kind {
                SubmissionKind::Normal => envelopes.bytes(),
                SubmissionKind::Config => envelopes.bytes() - envelopes.postponed_bytes(),
            };
            bytes < view.forwarded_bytes_max()
        })
    }

    /// `own` is this member's queue.
    pub(super) fn queue(&mut self, view: View<'_>, owner: ConsenterId, own: &PendingQueue) -> &mut HeldQueue {
        self.0.entry(owner).or_insert_with(|| HeldQueue {
            envelopes: own.for_other_member(),
            forwarder: Forwarder::new(view.node.term()),
            confirmation: None,
            oldest: (0, 0),
            stalled_ticks: 0,
        })
    }

    pub(super) fn queues(&mut self) -> impl Iterator<Item = &mut PendingQueue> {
        self.0.values_mut().map(|queue| &mut queue.envelopes)
    }

    pub(super) fn take_block(&mut self, block: &Block, number: BlockNumber, facts: Option<&ConfigFacts>) {
        for queue in self.queues() {
            queue.take_block(block, number, facts);
        }
    }

    pub(super) fn has_unforwarded(&self, view: View<'_>) -> bool {
        self.0
            .values()
            .any(|queue| queue.forwarder.forwarded_end(view) < queue.envelopes.end())
    }

    /// Applies `action` to each queue that may use `route`.
    pub(super) fn forward(
        &mut self,
        route: &mut Route<'_>,
        active: &ActiveList,
        mut action: impl FnMut(&mut Forwarder, &mut Route<'_>, &mut PendingQueue),
    ) {
        for (owner, queue) in &mut self.0 {
            if queue.may_forward(route, active.omits(*owner)) {
                action(&mut queue.forwarder, route, &mut queue.envelopes);
            }
        }
    }

    pub(super) fn needs_recheck(&self) -> bool {
        self.0.values().any(|queue| queue.envelopes.needs_recheck())
    }

    /// Only the owner reports a rejection.
    pub(super) fn recheck(&mut self, view: View<'_>, ctx: &StepContext<'_>) {
        for queue in self.0.values_mut() {
            if !queue
                .envelopes
                .recheck(view, &mut ctx.muted(&mut Vec::new()))
                .is_empty()
            {
                queue.forwarder.note_rejection();
            }
        }
    }

    /// Frees the empty queues, and repeats the confirmations of the others, so that their owners notice a lost holder.
    pub(super) fn tick(&mut self, view: View<'_>, is_in_touch: bool, ctx: &StepContext<'_>) {
        self.0.retain(|_, queue| {
            queue.envelopes.expire(view, &mut ctx.muted(&mut Vec::new()));
            queue.envelopes.exits = Exits::default();
            queue.count_stalled_tick(view, is_in_touch);
            let is_holding = queue.envelopes.len() > 0;
            queue
                .confirmation
                .take_if(|confirmation| confirmation.term != view.node.term());
            if let Some(confirmation) = &mut queue.confirmation {
                confirmation.is_due |= is_holding;
            }
            is_holding
                || queue
                    .confirmation
                    .as_ref()
                    .is_some_and(|confirmation| confirmation.is_due)
        });
    }

    /// Other software may have replaced an owner, and would not understand a confirmation.
    pub(super) fn send_confirmations(
        &mut self,
        own: ConsenterId,
        peers: &PeerSoftware,
        actions: &mut Vec<Action>,
    ) {
        for (owner, queue) in &mut self.0 {
            if let Some(confirmation) = &mut queue.confirmation
                && std::mem::take(&mut confirmation.is_due)
                && !peers.cannot_hold(*owner)
            {
                actions.push(Action::Send {
                    to: *owner,
                    kind: MessageKind::Heartbeat,
                    message: wire::confirmation(own, *owner, confirmation.through),
                });
            }
        }
    }
}
