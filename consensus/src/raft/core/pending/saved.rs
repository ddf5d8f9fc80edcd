//! The pending envelopes that outlive a run (ADR 023).

use protos::{BlockNumber, Envelope};

use super::{Arrival, PendingEnvelope, PendingQueue};
use crate::chain::SubmissionKind;
use crate::transport::ForwardKey;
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
                id: one.key.number,
                incarnation: one.key.incarnation,
                envelope: &one.envelope,
                kind: one.kind,
                config_seq: one.config_seq,
            })
    }

    /// Adds the envelopes of earlier runs to an empty queue. Any of them may have been forwarded under its key, and be in a
    /// block after `searched`.
    pub(in crate::raft::core) fn restore(&mut self, restored: Vec<SavedEnvelope>, searched: BlockNumber) {
        for saved in restored {
            let key = ForwardKey {
                incarnation: saved.incarnation,
                number: saved.id,
            };
            self.last_number = key.number;
            self.push(PendingEnvelope {
                forwarded_at: Some(searched),
                ..PendingEnvelope::new(saved.into_submission(), key)
            });
        }
        self.restored_end = self.end();
        self.recheck_all();
    }

    pub(in crate::raft::core) fn is_restored(&self, position: Arrival) -> bool {
        position < self.restored_end
    }
}
