//! Recovers the latest states of a payment channel for a member whose records were restored from a backup.
//!
//! ```text
//! restored member: Recall ──> partner ──Newest──> the highest version of each state is kept
//! ```
//!
//! A restored member stops signing, because it cannot find out which states carry only its own signature. A member
//! whose records are an unmarked old copy also stops signing. To detect that case, each member asks its partner once
//! after each start and checks for its own signature on an unknown state.

use super::{Pair, Step, Steps};
use crate::wire::payments::pair_message::Kind;
use crate::wire::payments::{Newest, Recall};
use state::modules::settlement::states::sub_id;
use state::wire::settlement::ShownSub;

impl Pair {
    /// Returns whether this member may have lost newer states and has not yet received states from the partner or a
    /// guard.
    pub fn is_unchecked(&self) -> bool {
        let record = self.record();
        record.is_restored && !record.is_compared
    }

    /// Requests the partner's latest states on each new connection, even after a guard has responded, because the
    /// partner may have newer states.
    pub(super) fn recall(&self) -> Steps {
        let mut steps = Steps::default();
        if self.record().is_restored {
            steps.ledger.send.push(Kind::Recall(Recall {}));
        }
        steps
    }

    /// Stops signing permanently, since the records are an old copy.
    pub(crate) fn mark_old_copy(&mut self) -> Steps {
        let mut steps = Steps::default();
        if !std::mem::replace(&mut self.ledger.record.is_restored, true) {
            self.ledger.record.is_over = true;
            (steps.ledger.is_changed, steps.ledger.must_close) = (true, true);
        }
        steps
    }

    /// Adopts states that are newer than this member's. Has no effect if this member has not lost any.
    pub fn compare(&mut self, newest: Newest) -> Steps {
        let mut steps = Steps::default();
        if !self.record().is_restored {
            if !self.has_lost(&newest) {
                return steps;
            }
            steps = self.mark_old_copy();
        }
        if let Some(signed) = newest.ledger {
            let Some(state) = self.ledger.read_complete(&signed) else {
                return steps; // an invalid state proves nothing
            };
            steps.ledger.is_newer = self.ledger.take_newer(state, signed);
        }
        for ShownSub { sub, state } in newest.subs {
            let (Some(sub), Some(signed)) = (sub, state) else {
                continue; // version 0 needs no recovery
            };
            let ledger = &self.ledger;
            if !ledger.complete.subs.contains(&sub) {
                continue;
            }
            let id = sub_id(&ledger.complete.id, &sub);
            let series = self.subs.entry(id.clone()).or_insert_with(|| ledger.sub(sub));
            let state = series.read_complete(&signed);
            if state.is_some_and(|state| series.take_newer(state, signed)) {
                let step = Step {
                    is_changed: true,
                    is_newer: true,
                    ..Step::default()
                };
                steps.subs.insert(id, step);
            }
        }
        let was_compared = std::mem::replace(&mut self.ledger.record.is_compared, true);
        steps.ledger.is_changed |= steps.ledger.is_newer || !was_compared;
        steps
    }

    /// Returns whether one of these states has this member's signature but is missing from its records.
    fn has_lost(&self, newest: &Newest) -> bool {
        let is_lost = |shown: &ShownSub| {
            let (Some(sub), Some(signed)) = (&shown.sub, &shown.state) else {
                return false;
            };
            if !self.ledger.complete.subs.contains(sub) {
                return false;
            }
            match self.subs.get(&sub_id(&self.ledger.complete.id, sub)) {
                Some(series) => series.has_lost(signed),
                None => self.ledger.sub(sub.clone()).has_lost(signed),
            }
        };
        let ledger = newest.ledger.as_ref();
        ledger.is_some_and(|signed| self.ledger.has_lost(signed)) || newest.subs.iter().any(is_lost)
    }
}
