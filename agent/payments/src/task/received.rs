//! Payments that a step brings to this member: numbered in the same write as the state that has them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use super::{ChannelTask, EARLY_MAX, Effects};
use crate::ReceivedPayment;
use crate::pair::LockStatus;
use crate::pair::changes::hash_of;
use crate::preimages::Hash;
use crate::received::{WriteGuard, early_key, encode};
use crate::wire::payments::Request;
use crate::wire::payments::request::Change;
use state::fold::Writes;

impl ChannelTask {
    /// Adds the new payments to `writes`, and to those that subscribers are told of. In a payment channel that is not open they are worth
    /// nothing yet, and wait.
    pub(super) fn note_received(&mut self, effects: &mut Effects, writes: &mut Writes) -> Option<WriteGuard> {
        let steps = &effects.steps;
        let decided = steps.subs.values().flat_map(|step| &step.decided);
        let decided = steps.ledger.decided.iter().chain(decided);
        let new: Vec<_> = decided
            .filter_map(|request| self.received(request, &effects.locks_before))
            .collect();
        let is_open = self.handle.is_open.load(Ordering::Relaxed);
        if !is_open {
            if !new.is_empty() {
                let room = EARLY_MAX.saturating_sub(self.early.len());
                self.early.extend(new.into_iter().take(room));
                writes.insert(early_key(&self.id), Some(encode(&self.id, &self.early)));
            }
            return None;
        }
        if self.early.is_empty() {
            effects.received = new;
        } else {
            effects.received = std::mem::take(&mut self.early);
            effects.received.extend(new);
            writes.insert(early_key(&self.id), None);
        }
        if effects.received.is_empty() {
            return None;
        }
        let log = &self.payments.0.received_log;
        Some(log.begin(&self.id, &effects.received, writes))
    }

    /// What a decided request pays to this member.
    fn received(&self, request: &Request, locks: &BTreeMap<Hash, LockStatus>) -> Option<ReceivedPayment> {
        if request.is_refused() {
            return None;
        }
        let record = self.pair.record();
        match request.change.as_ref()? {
            Change::Pay(pay) if request.part != record.part => {
                let assets = &record.params.as_ref()?.assets;
                Some(ReceivedPayment {
                    id: self.id.clone(),
                    asset: assets.get(pay.asset as usize).cloned().unwrap_or_default(),
                    amount: pay.amount,
                    reference: pay.reference.clone(),
                })
            }
            change @ Change::SettleLock(_) if request.part == record.part => {
                let hash = hash_of(change)?;
                let lock = locks.get(&hash)?;
                // A payment that was passed on has none.
                self.payments.receivable(&hash).ok()??;
                Some(ReceivedPayment {
                    id: self.id.clone(),
                    asset: lock.asset.clone(),
                    amount: lock.amount,
                    reference: hex::encode(hash).into(),
                })
            }
            _ => None,
        }
    }
}
