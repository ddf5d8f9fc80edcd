//! Removes preimages and invoices that are no longer needed, and receipts after two years.
//!
//! ```text
//! an invoice expires ────┐
//! a preimage is learnt ──┴──> no new lock with the hash ──8 days──> all locks expired and removed: deleted
//! ```
//!
//! Until a lock expires, an old state containing it can be submitted, so the preimage can still claim funds. After the
//! expiry, only an earlier reveal matters.

use std::time::Duration;

use prost::Message as _;

use super::attempts::{attempt_key, incoming_key, refunded_key};
use super::{MAX_LOCK_LIFETIME, invoice_key};
use crate::Payments;
use crate::preimages::{Hash, Preimage, hash};
use state::fold::state::{Record, after_prefix};
use state::fold::{StateTx, Writes, beats, key};
use state::modules::{clock, setup};
use state::store::StoreError;

/// Key prefix of the index `forget/{beat}{hash}`, where `beat` is the first beat at which no new lock can use the hash.
pub(crate) const UNUSED: &[u8] = b"forget/";
/// Placeholder beat for index entries written while the replica's beat may have been stale, such as during a rebuild.
/// The value of such an entry is the additional retention in seconds.
const UNDATED: u64 = u64::MAX;
/// The value of an index entry that only removes the record of a failed attempt. A receipt has its own entry.
pub(super) const ATTEMPT: &[u8] = b"attempt";
/// Retention after the indexed beat. Longer than the lifetime of any lock, including one signed while the preimage was
/// being written.
const RETENTION: Duration = MAX_LOCK_LIFETIME.saturating_add(Duration::from_hours(24));
/// Additional retention for receipts. A receipt prevents paying an invoice twice and serves as proof of payment.
pub(crate) const RECEIPT_RETENTION: Duration = Duration::from_hours(2 * 366 * 24);
/// Maximum number of hashes removed per write.
pub(crate) const MAX_BATCH_SIZE: usize = 1000;

/// Returns the index key for a hash that no new lock can use from `beat` onwards.
pub(crate) fn unused_key(beat: u64, hash: &[u8]) -> Vec<u8> {
    key(&[UNUSED, &beat.to_be_bytes(), hash])
}

impl Payments {
    /// Stores a preimage for as long as it may be needed.
    pub(crate) async fn learn(&self, preimage: Preimage) -> Result<(), StoreError> {
        let hash = hash(&preimage);
        if self.has_incoming(&hash) {
            return self.learn_incoming(preimage).await;
        }
        // Without an incoming lock, the preimage is the receipt for this member's own payment.
        let entry = self.index_entry(&hash, RECEIPT_RETENTION);
        self.0.preimages.store_receipt(preimage, entry).await?;
        self.0.locks.recheck(&hash);
        Ok(())
    }

    /// Stores the preimage of an incoming lock, which is no receipt.
    pub(crate) async fn learn_incoming(&self, preimage: Preimage) -> Result<(), StoreError> {
        let hash = hash(&preimage);
        let mut writes = self.index_entry(&hash, Duration::ZERO);
        writes.insert(incoming_key(&hash), Some(Vec::new()));
        self.0.preimages.learn_with(preimage, writes).await?;
        self.0.locks.recheck(&hash);
        Ok(())
    }

    /// Returns the index entry for a hash whose retention is [`RETENTION`] plus `extra`. Storing a preimage must not
    /// wait for the gate.
    fn index_entry(&self, hash: &Hash, extra: Duration) -> Writes {
        let (beat, value) = match self.gate().check().map(|_current| self.beat_after(extra)) {
            Ok(Ok(beat)) => (beat, Vec::new()),
            _ => (UNDATED, extra.as_secs().encode_to_vec()),
        };
        Writes::from([(unused_key(beat, hash), Some(value))])
    }

    pub(crate) fn beat_after(&self, duration: Duration) -> Result<u64, StoreError> {
        let beat = |state: &StateTx<'_>| clock::beat(state) + beats(&setup::current(state), duration);
        self.0.replica.read(beat)
    }

    /// Starts the retention of undated entries once the replica has the newest beat.
    async fn date_entries(&self) -> Result<(), StoreError> {
        let (store, prefix) = (&self.0.store, unused_key(UNDATED, &[]));
        let undated = store.scan(&prefix, &after_prefix(&prefix), MAX_BATCH_SIZE)?;
        if undated.is_empty() {
            return Ok(());
        }
        self.gate().synced().await;
        let mut writes = Writes::new();
        for (entry, value) in undated {
            let beat = self.beat_after(Duration::from_secs(store.decode(&entry, &value)?))?;
            writes.insert(unused_key(beat, &entry[prefix.len()..]), Some(Vec::new()));
            writes.insert(entry, None);
        }
        store.write(writes).await
    }

    /// Removes old entries at each beat.
    pub(crate) async fn run_cleanup(self) {
        if let Err(error) = self.index_old_receipts().await {
            tracing::warn!("cannot index old receipts (retrying at the next start): {error}");
        }
        let mut position = self.0.replica.position();
        let mut now = 0;
        loop {
            let next = position.wait_for(|position| position.beat > now).await;
            let Ok(next) = next.map(|position| position.beat) else {
                return; // the agent is stopping
            };
            now = next;
            if let Err(error) = self.forget_until(now).await {
                tracing::warn!(
                    "cannot remove old preimages and invoices (retrying at the next beat): {error}"
                );
            }
        }
    }

    /// Removes entries whose retention has ended by beat `now`, unless they still have a lock.
    pub async fn forget_until(&self, now: u64) -> Result<(), StoreError> {
        self.date_entries().await?;
        let kept = self
            .0
            .replica
            .read(|state| beats(&setup::current(state), RETENTION))?;
        let Some(last) = now.checked_sub(kept) else {
            return Ok(());
        };
        let (mut from, end) = (UNUSED.to_vec(), unused_key(last + 1, &[]));
        loop {
            let old = self.0.store.scan(&from, &end, MAX_BATCH_SIZE)?;
            let Some((newest, _)) = old.last() else {
                return Ok(());
            };
            from = key(&[&newest[..], &[0]]);
            // Retention and expiries are both counted in beats, so there is no need to wait if the clock runs fast.
            self.gate().synced().await;
            self.forget_unlocked(old).await?;
        }
    }

    /// Removes the given entries unless they have a lock. The invoice and the preimage are removed in one write,
    /// because otherwise the invoice could be paid again.
    async fn forget_unlocked(&self, old: Vec<Record>) -> Result<(), StoreError> {
        let (mut hashes, mut writes) = (Vec::new(), Writes::new());
        for (entry, value) in old {
            let hash: Option<Hash> = entry.last_chunk().copied();
            let Some(hash) = hash.filter(|hash| self.0.locks.case(hash).places.is_empty()) else {
                continue;
            };
            if value != ATTEMPT {
                hashes.push(hash);
                let keys = [invoice_key, attempt_key, incoming_key, refunded_key];
                writes.extend(keys.map(|key_of| (key_of(&hash), None)));
            } else if !self.may_pay(&hash) && matches!(self.0.preimages.try_get(&hash), Ok(None)) {
                writes.extend([attempt_key, refunded_key].map(|key_of| (key_of(&hash), None)));
            }
            writes.insert(entry, None);
        }
        if writes.is_empty() {
            return Ok(());
        }
        self.0.preimages.forget(&hashes, writes).await
    }
}
