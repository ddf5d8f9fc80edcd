//! The pending envelopes that outlive a run (ADR 023).

use protos::{BlockNumber, Envelope};

use super::{Arrival, PendingEnvelope, PendingQueue};
use crate::chain::{Submission, SubmissionKind};
use crate::raft::core::context::View;
use crate::wal::SavedEnvelope;

impl PendingQueue {
    /// Returns the envelopes to save. Earlier plain envelopes are saved with those that need it, so that a restore does not
    /// take the block of an identical one for their block.
    pub(in crate::raft::core) fn to_save(&self) -> impl Iterator<Item = SavedEnvelope<&Envelope>> {
        let candidates = self.iter().take_while(|(position, _)| *position < self.save_end);
        candidates
            .map(|(_, one)| one)
            .filter(|one| one.needs_save || (one.kind == SubmissionKind::Normal && one.request.is_none()))
            .map(|one| SavedEnvelope {
                id: one.number,
                incarnation: one.incarnation,
                envelope: &one.envelope,
                kind: one.kind,
                config_seq: one.config_seq,
                // A plain envelope can expire after the save, and its number is then skipped.
                is_in_doubt: one.is_in_doubt || !one.needs_save,
            })
    }

    /// Adds the envelopes of earlier runs to an empty queue. Any of them may have been forwarded under its number, and be
    /// in a block after `searched`, or in an earlier one if it is in doubt.
    pub(in crate::raft::core) fn restore(&mut self, restored: Vec<SavedEnvelope>, searched: BlockNumber) {
        for saved in restored {
            let (incarnation, number) = (saved.incarnation, saved.id);
            self.last_number = number;
            self.push(PendingEnvelope {
                forwarded_at: Some(searched),
                is_in_doubt: saved.is_in_doubt,
                ..PendingEnvelope::new(saved.into_submission(), incarnation, number)
            });
        }
        self.restored_end = self.end();
        self.recheck_all();
    }

    pub(in crate::raft::core) fn has_restored(&self) -> bool {
        self.is_restored(self.first)
    }

    pub(in crate::raft::core) fn is_restored(&self, position: Arrival) -> bool {
        position < self.restored_end
    }

    /// Whether an identical envelope of an earlier run is pending. A leader keeps the order only within a run, and if it
    /// ordered the later envelope first, this node would wait for the wrong one of the two. A postponed
    /// envelope does not count, because the update that ends maintenance mode may be behind it.
    pub(in crate::raft::core) fn repeats_earlier_run(&mut self, position: Arrival) -> bool {
        if !self.has_restored() {
            return false;
        }
        self.update_index();
        let Some((later, hash)) = self
            .get(position)
            .filter(|later| !later.is_postponed)
            .and_then(|later| Some((later, later.key.hash?)))
        else {
            return false;
        };
        let mut earlier = self.by_hash.range((hash, 0)..(hash, position));
        earlier.any(|(_, at)| {
            self.get(*at)
                .is_some_and(|one| one.incarnation != later.incarnation)
        })
    }

    /// Gives new numbers to the envelopes in doubt that were forwarded by `deadline` and that later ones have overtaken. The
    /// leader ignores their old numbers, so they would otherwise wait for the next term.
    ///
    /// Overtaking alone proves nothing: the block may hold another node's copy of the later envelope, while the leader
    /// still has both queued.
    pub(in crate::raft::core) fn renumber_overtaken(&mut self, view: View<'_>, deadline: u64) {
        let overtaken = self.iter().take_while(|(position, _)| *position < self.found_end);
        let stuck = overtaken.filter(|(_, one)| {
            let is_late = one.needs_save && one.sent.is_some_and(|sent| sent.at <= deadline);
            is_late && one.is_in_doubt
        });
        let positions: Vec<_> = stuck.map(|(position, _)| position).collect();
        for position in positions {
            if let Some(one) = self.detach(position) {
                let submission = Submission {
                    envelope: one.envelope,
                    kind: one.kind,
                    config_seq: one.config_seq,
                    needs_save: true,
                };
                self.add(one.ticket, submission, view.clock.now);
            }
        }
    }
}
