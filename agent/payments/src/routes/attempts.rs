//! Records which invoice this member pays with each hash.
//!
//! A preimage is the receipt for every invoice with its hash, and a payee can sign any invoice for a hash that it has
//! seen. The preimage alone therefore does not show who received how much, or that this member has paid.

use prost::Message as _;

use super::Invoice;
use super::cleanup::{ATTEMPT, RECEIPT_RETENTION, unused_key};
use crate::preimages::{Hash, Preimage};
use crate::wire::payments::Verdict;
use crate::{PaymentError, Payments};
use state::fold::{Writes, key};
use state::operations::Paid;
use state::store::StoreError;

const ATTEMPTS: &[u8] = b"attempt/";
/// Key prefix of the empty records that mark the preimages of incoming locks. Their absence proves nothing, because
/// stored locks can lack them.
const INCOMING: &[u8] = b"incoming/";

pub(super) fn attempt_key(hash: &Hash) -> Vec<u8> {
    key(&[ATTEMPTS, hash])
}

pub(super) fn incoming_key(hash: &Hash) -> Vec<u8> {
    key(&[INCOMING, hash])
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

    /// Returns a known preimage if it is the receipt for this member's own payment.
    pub(super) fn own_receipt(&self, hash: &Hash, preimage: Preimage) -> Result<Preimage, PaymentError> {
        if self.is_foreign(hash)? {
            return Err(PaymentError::PassedOver(Verdict::Used));
        }
        Ok(preimage)
    }

    /// Call this before requesting the lock. It replaces the record of a failed attempt.
    pub(super) async fn record_attempt(&self, invoice: &Invoice) -> Result<(), PaymentError> {
        let (record_key, paid) = (attempt_key(&invoice.hash), Paid::from(invoice));
        let is_taken = self.is_locked_or_paid(&invoice.hash)?;
        match self.0.store.read::<Paid>(&record_key)? {
            Some(recorded) if recorded == paid => Ok(()),
            Some(_) if is_taken => Err(PaymentError::PassedOver(Verdict::Used)),
            None if is_taken => Ok(()),
            _ => {
                let entry = unused_key(self.beat_after(RECEIPT_RETENTION)?, &invoice.hash);
                let records = [
                    (record_key, Some(paid.encode_to_vec())),
                    (entry, Some(ATTEMPT.to_vec())),
                ];
                Ok(self.0.store.write(Writes::from(records)).await?)
            }
        }
    }
}
