//! Records which invoice this member pays with each hash.
//!
//! A preimage is the receipt for every invoice with its hash, and a payee can sign any invoice for a hash that it has
//! seen. The preimage alone therefore does not show who received how much.

use prost::Message as _;

use super::Invoice;
use super::cleanup::{ATTEMPT, RECEIPT_RETENTION, unused_key};
use crate::preimages::Hash;
use crate::wire::payments::Verdict;
use crate::{PaymentError, Payments};
use state::fold::{Writes, key};
use state::operations::Paid;
use state::store::StoreError;

const ATTEMPTS: &[u8] = b"attempt/";

pub(super) fn attempt_key(hash: &Hash) -> Vec<u8> {
    key(&[ATTEMPTS, hash])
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
    /// Returns what this member has paid with `hash`, or may still pay. There is no record of a payment that this member
    /// has only forwarded, or that an agent up to 0.6.0 has made.
    #[doc(hidden)]
    pub fn paid_with(&self, hash: &Hash) -> Result<Option<Paid>, StoreError> {
        if !self.is_locked_or_paid(hash)? {
            return Ok(None);
        }
        self.0.store.read(&attempt_key(hash))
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
