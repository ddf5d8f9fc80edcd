//! Records which invoice this member pays with each hash.
//!
//! A preimage is the receipt for every invoice with its hash, and a payee can sign any invoice for a hash that it has
//! seen. The preimage alone therefore does not show who received how much, or that this member has paid. It also
//! arrives before the lock is settled, so the amount can still be refunded.

use prost::Message as _;

use super::Invoice;
use super::cleanup::{ATTEMPT, RECEIPT_RETENTION, unused_key};
use crate::preimages::{Hash, Preimage};
use crate::wire::payments::Verdict;
use crate::{PaymentError, Payments};
use state::fold::{Writes, key};
use state::modules::settlement::revealed_at;
use state::operations::Paid;
use state::store::StoreError;

const ATTEMPTS: &[u8] = b"attempt/";
/// Key prefix of the empty records that mark the preimages of incoming locks. Their absence proves nothing, because
/// stored locks can lack them.
const INCOMING: &[u8] = b"incoming/";
/// Key prefix of the empty records that mark an attempt whose lock was refunded.
const REFUNDED: &[u8] = b"refunded/";

pub(super) fn attempt_key(hash: &Hash) -> Vec<u8> {
    key(&[ATTEMPTS, hash])
}

pub(super) fn incoming_key(hash: &Hash) -> Vec<u8> {
    key(&[INCOMING, hash])
}

pub(super) fn refunded_key(hash: &Hash) -> Vec<u8> {
    key(&[REFUNDED, hash])
}

impl From<&Invoice> for Paid {
    fn from(invoice: &Invoice) -> Self {
        Self {
            payee: invoice.payee.to_bytes(),
            asset: invoice.asset.clone(),
            amount: invoice.amount,
        }
    }
}

impl Payments {
    /// Returns what this member has paid with `hash`, or may still pay. A stored payment can lack this record.
    pub fn paid_with(&self, hash: &Hash) -> Result<Option<Paid>, StoreError> {
        if !self.is_locked_or_paid(hash)? {
            return Ok(None);
        }
        self.0.store.read(&attempt_key(hash))
    }

    /// Whether the preimage of `hash` stems from a payment that this member has forwarded or received. The member has
    /// then not paid with this hash, because it accepts an incoming lock only while it has no outgoing one.
    pub(crate) fn is_foreign(&self, hash: &Hash) -> Result<bool, StoreError> {
        Ok(self.0.store.get(&incoming_key(hash))?.is_some())
    }

    pub(crate) fn is_refunded(&self, hash: &Hash) -> Result<bool, StoreError> {
        Ok(self.0.store.get(&refunded_key(hash))?.is_some())
    }

    /// Adds the refund of an outgoing lock to the `writes` that remove the lock, unless the payment was only forwarded.
    pub(crate) fn note_refund(&self, hash: &Hash, writes: &mut Writes) {
        let records = (
            self.0.store.get(&attempt_key(hash)),
            self.0.preimages.try_get(hash),
        );
        if !matches!(records, (Ok(None), Ok(None))) {
            writes.insert(refunded_key(hash), Some(Vec::new()));
        }
    }

    /// Whether an outgoing lock with this hash exists and can still be refunded.
    pub(crate) fn may_return(&self, hash: &Hash) -> Result<bool, StoreError> {
        let Some(expiry) = self.0.locks.case(hash).outgoing() else {
            return Ok(false);
        };
        let revealed = self.0.replica.read(|state| revealed_at(state, hash))?;
        Ok(revealed.is_none_or(|beat| beat >= expiry))
    }

    /// Returns a known preimage if it is the receipt for this member's own payment.
    pub(super) fn own_receipt(&self, hash: &Hash, preimage: Preimage) -> Result<Preimage, PaymentError> {
        if self.is_foreign(hash)? {
            return Err(PaymentError::PassedOver(Verdict::Used));
        }
        if self.is_refunded(hash)? {
            let why = "it expired before the payee settled it; ask the payee for a new invoice";
            return Err(PaymentError::GivenBack(why.to_owned()));
        }
        Ok(preimage)
    }

    /// Call this before requesting the lock. It replaces the record of a failed attempt.
    pub(super) async fn record_attempt(&self, invoice: &Invoice) -> Result<(), PaymentError> {
        let (record_key, paid) = (attempt_key(&invoice.hash), Paid::from(invoice));
        let is_taken = self.is_locked_or_paid(&invoice.hash)?;
        match self.0.store.read::<Paid>(&record_key)? {
            Some(recorded) if recorded == paid && !self.is_refunded(&invoice.hash)? => Ok(()),
            Some(recorded) if is_taken && recorded != paid => Err(PaymentError::PassedOver(Verdict::Used)),
            None if is_taken => Ok(()),
            _ => {
                let entry = unused_key(self.beat_after(RECEIPT_RETENTION)?, &invoice.hash);
                let records = [
                    (record_key, Some(paid.encode_to_vec())),
                    (entry, Some(ATTEMPT.to_vec())),
                    (refunded_key(&invoice.hash), None),
                ];
                Ok(self.0.store.write(Writes::from(records)).await?)
            }
        }
    }
}
