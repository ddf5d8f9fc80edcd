//! The queues that a member holds for others, and the confirmations for its own queue (ADR 016).

use std::collections::BTreeSet;

use protos::BlockNumber;

use super::{Arrival, PendingEnvelope, PendingQueue, Sent};
use crate::chain::Submission;
use crate::raft::core::context::View;
use crate::ticket::TicketId;
use crate::transport::ForwardKey;

impl PendingQueue {
    /// Creates an empty queue for the envelopes of another member.
    pub(in crate::raft::core) fn for_other_member(&self) -> Self {
        Self {
            hasher: self.hasher.clone(),
            held_keys: Some(BTreeSet::new()),
            ..Self::new(0, 0, 0)
        }
    }

    /// Adds another member's envelope, which is in no block up to `searched`. Returns false if the queue has it already.
    pub(in crate::raft::core) fn hold(
        &mut self,
        view: View<'_>,
        (submission, key): (Submission, ForwardKey),
        searched: BlockNumber,
        sent: Sent,
    ) -> bool {
        if !self.held_keys.as_mut().is_some_and(|keys| keys.insert(key)) {
            return false;
        }
        if submission.config_seq < view.config.sequence {
            self.recheck_from = self.recheck_from.or(Some(self.end()));
        }
        self.push(PendingEnvelope {
            since: view.clock.now,
            forwarded_at: Some(searched),
            sent: Some(sent),
            ..PendingEnvelope::new(submission, key)
        });
        true
    }

    /// Records that another member holds this member's envelopes up to `key`. Restored envelopes have no client.
    pub(in crate::raft::core) fn confirm(&mut self, key: ForwardKey) {
        if key.incarnation == self.incarnation && key.number <= self.last_number {
            self.confirmed = self.confirmed.max(key.number);
            self.confirmed_end = self
                .first_unconfirmed()
                .map_or(self.save_end, |(position, _)| position);
        }
    }

    /// Returns the ticket up to which the submissions are held by another member, or have left the queue.
    pub(in crate::raft::core) fn held_through(&self) -> TicketId {
        TicketId(
            self.first_unconfirmed()
                .map_or(u64::MAX, |(_, ticket)| ticket.0 - 1),
        )
    }

    fn first_unconfirmed(&self) -> Option<(Arrival, TicketId)> {
        let mut waiting = self.range(self.confirmed_end..self.save_end);
        waiting.find_map(|(position, one)| {
            Some((position, one.ticket.filter(|_| one.key.number > self.confirmed)?))
        })
    }
}
