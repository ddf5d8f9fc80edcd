//! Records the payments that this member receives in a step. They are numbered in the same write as the state that
//! contains them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use prost::Message as _;

use super::admission::Blocked;
use super::early::{EarlyPayment, EarlyPayments};
use super::{ChannelTask, EARLY_MAX, Effects};
use crate::ReceivedPayment;
use crate::pair::LockStatus;
use crate::pair::changes::hash_of;
use crate::preimages::Hash;
use crate::received::{WriteGuard, early_key};
use crate::watch::duties::is_older;
use crate::wire::payments::Request;
use crate::wire::payments::request::Change;
use state::fold::Writes;
use state::modules::settlement::payment_channel;
use state::modules::settlement::states::Id;
use state::store::StoreError;

impl ChannelTask {
    /// Notes the payments of the state that has just become complete. The partner can register a voided state until
    /// a guard has the void state, so its payments are noted too.
    pub(super) fn note_incoming(
        &self,
        sub: Option<&Id>,
        decided: &[Request],
        voided: &[Request],
        effects: &mut Effects,
    ) {
        let newest = self.pair.version(sub);
        for (requests, version) in [(voided, newest - 1), (decided, newest)] {
            let payments = requests
                .iter()
                .filter_map(|request| self.received(request, &effects.locks_before));
            effects.incoming.extend(payments.map(|payment| EarlyPayment {
                asset: payment.asset,
                amount: payment.amount,
                reference: payment.reference,
                version: Some(version),
                is_voided: version < newest,
                sub: sub.cloned(),
                parent_version: self.pair.complete().version,
            }));
        }
    }

    /// Adds the new payments to `writes`. The payments take effect with that write, unless they must wait for the
    /// opening or for a guard. Requests are decided only in a step that has passed admission.
    pub(super) fn note_received(&mut self, effects: &mut Effects, writes: &mut Writes) -> Option<WriteGuard> {
        if effects.is_old_copy {
            // The buffered payments may belong to states that conflict with the newest states.
            self.early.clear();
            writes.insert(early_key(&self.id), None);
            return None;
        }
        let new = std::mem::take(&mut effects.incoming);
        if new.is_empty() {
            return None;
        }
        let is_open = self.handle.is_open.load(Ordering::Relaxed);
        if is_open && self.early.is_empty() && !self.handle.guarded.needs_confirmation() {
            effects.received = self.in_newest_states(new);
            return self.append(&effects.received, writes);
        }
        // In an open payment channel, the next state waits for the guard's confirmation, so the buffer cannot grow
        // without bound.
        let capacity = if is_open {
            usize::MAX
        } else {
            EARLY_MAX.saturating_sub(self.early.len())
        };
        self.early.extend(new.into_iter().take(capacity));
        writes.extend(self.early_record(self.early.clone()));
        None
    }

    pub(super) fn early_record(&self, payments: Vec<EarlyPayment>) -> Writes {
        let record = EarlyPayments {
            id: self.id.clone(),
            payments,
        };
        Writes::from([(early_key(&self.id), Some(record.encode_to_vec()))])
    }

    fn in_newest_states(&self, payments: Vec<EarlyPayment>) -> Vec<ReceivedPayment> {
        let valid = payments.into_iter().filter(|payment| !payment.is_voided);
        valid.map(|payment| payment.into_received(&self.id)).collect()
    }

    fn append(&self, payments: &[ReceivedPayment], writes: &mut Writes) -> Option<WriteGuard> {
        (!payments.is_empty()).then(|| self.payments.0.received_log.begin(&self.id, payments, writes))
    }

    /// Reports the buffered payments if they have taken effect.
    pub(super) async fn report_early(&mut self, effects: &mut Effects) -> Result<(), StoreError> {
        if self.early.is_empty()
            || self.handle.guarded.is_old_copy()
            || !(self.is_defended() || self.is_enforced())
        {
            return Ok(());
        }
        let early = std::mem::take(&mut self.early);
        let payments = self.in_newest_states(early);
        self.report(payments, Writes::from([(early_key(&self.id), None)]), effects)
            .await
    }

    /// Appends payments to the log, atomically with the `writes` that prevent a second report.
    pub(super) async fn report(
        &self,
        payments: Vec<ReceivedPayment>,
        mut writes: Writes,
        effects: &mut Effects,
    ) -> Result<(), StoreError> {
        let _receiving = self.append(&payments, &mut writes);
        self.payments.0.store.write(writes).await?;
        effects.received.extend(payments);
        Ok(())
    }

    /// Whether the newest states would win a dispute that starts now.
    fn is_defended(&mut self) -> bool {
        if !self.handle.is_open.load(Ordering::Relaxed) || self.admit().is_none() {
            return false;
        }
        let is_confirmed = self.handle.guarded.is_confirmed();
        if !is_confirmed {
            self.blocked = Blocked::Confirmation;
        }
        is_confirmed
    }

    /// Whether the ordering channel has registered or paid out the newest states.
    fn is_enforced(&mut self) -> bool {
        let Some(channel) = self.read(|state, task| payment_channel(state, &task.id)) else {
            return false;
        };
        let (ledger, subs) = (self.pair.complete(), self.pair.shown_subs());
        if let Some(channel) = channel {
            return channel
                .dispute
                .is_some_and(|dispute| !is_older(&dispute, Some(ledger), &subs, &self.id));
        }
        self.is_paid_out()
    }

    /// Returns the payment, if any, that a decided request makes to this member.
    pub(super) fn received(
        &self,
        request: &Request,
        locks: &BTreeMap<Hash, LockStatus>,
    ) -> Option<ReceivedPayment> {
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
                self.paid_invoice(&hash, locks.get(&hash)?)
            }
            _ => None,
        }
    }

    /// Returns the payment that collecting a lock makes to this member.
    pub(super) fn paid_invoice(&self, hash: &Hash, lock: &LockStatus) -> Option<ReceivedPayment> {
        if !lock.is_incoming {
            return None;
        }
        // A forwarded payment has no invoice.
        let is_payee = match self.payments.receivable(hash) {
            Ok(invoice) => invoice.is_some(),
            Err(error) => {
                tracing::warn!("cannot read the invoice {}: {error}", hex::encode(hash));
                // Only a lock with a route is forwarded, but a restored record may lack the route.
                lock.route.is_empty() && !self.pair.record().is_restored
            }
        };
        is_payee.then(|| ReceivedPayment {
            id: self.id.clone(),
            asset: lock.asset.clone(),
            amount: lock.amount,
            reference: hex::encode(hash).into(),
        })
    }
}
