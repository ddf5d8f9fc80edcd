//! Removes preimages and invoices that are no longer needed. Receipts are kept.
//!
//! ```text
//! an invoice ends ───────┐
//! a preimage is learnt ──┴──> no new lock with the hash ──8 days──> all have expired, and none stands: forgotten
//! ```
//!
//! Until its expiry, an old state with a lock may be submitted, and the preimage is worth money. Afterwards only a
//! reveal in time counts.

use std::time::Duration;

use super::{LOCK_TIME_MAX, invoice_key};
use crate::Payments;
use crate::preimages::{Hash, Preimage, hash};
use state::fold::state::Record;
use state::fold::{Source as _, Writes, beats, key};
use state::modules::setup;
use state::store::StoreError;

/// Index of hashes by the beat from which on they get no new locks: `forget/{beat}{hash}`.
const UNUSED: &[u8] = b"forget/";
/// How long they are kept after that beat: longer than any lock lasts, even one that was signed while the preimage was
/// written.
const RETENTION: Duration = LOCK_TIME_MAX.saturating_add(Duration::from_hours(24));
/// Hashes removed in one write.
const TOGETHER_MAX: usize = 1000;

/// Index key of a hash that gets no new locks from `beat` on.
pub(super) fn unused_key(beat: u64, hash: &[u8]) -> Vec<u8> {
    key(&[UNUSED, &beat.to_be_bytes(), hash])
}

impl Payments {
    /// Stores a preimage for as long as it may be needed.
    pub(crate) async fn learn(&self, preimage: Preimage) -> Result<(), StoreError> {
        let hash = hash(&preimage);
        let mut writes = Writes::new();
        // Without an incoming lock the preimage is the receipt of this member's own payment, and is kept.
        if self.has_incoming(&hash) {
            let now = self.0.replica.position().borrow().beat;
            writes.insert(unused_key(now, &hash), Some(Vec::new()));
        }
        self.0.preimages.learn_with(preimage, writes).await?;
        self.0.locks.look_again(&hash);
        Ok(())
    }

    /// Removes old entries at each beat.
    pub(crate) async fn keep_forgetting(self) {
        let mut position = self.0.replica.position();
        let mut now = 0;
        loop {
            let next = position.wait_for(|position| position.beat > now).await;
            let Ok(next) = next.map(|position| position.beat) else {
                return; // the agent is stopping
            };
            now = next;
            if let Err(error) = self.forget_until(now).await {
                tracing::warn!("old preimages and invoices are removed at the next beat: {error}");
            }
        }
    }

    /// Removes entries that are old enough at beat `now`, except for those with a lock.
    pub async fn forget_until(&self, now: u64) -> Result<(), StoreError> {
        let kept = self
            .0
            .replica
            .read(|state| beats(&setup::current(state), RETENTION))?;
        let Some(last) = now.checked_sub(kept) else {
            return Ok(());
        };
        let (mut from, end) = (UNUSED.to_vec(), unused_key(last + 1, &[]));
        loop {
            let old = self.0.store.view()?.scan(&from, &end, TOGETHER_MAX);
            let old = old.map_err(|error| self.0.store.error(error.to_string()))?;
            let Some((newest, _)) = old.last() else {
                return Ok(());
            };
            from = key(&[&newest[..], &[0]]);
            // The retention is counted in beats, as expiries are, so a fast clock is no reason to wait.
            self.gate().synced().await;
            self.forget_unlocked(old).await?;
        }
    }

    /// Removes those of these entries that have no lock. The invoice is removed in the same write as the preimage, or
    /// else it could be paid again.
    async fn forget_unlocked(&self, old: Vec<Record>) -> Result<(), StoreError> {
        let (mut hashes, mut writes) = (Vec::new(), Writes::new());
        for (entry, _) in old {
            let hash: Option<Hash> = entry.last_chunk().copied();
            if let Some(hash) = hash.filter(|hash| self.0.locks.case(hash).places.is_empty()) {
                hashes.push(hash);
                writes.insert(invoice_key(&hash), None);
                writes.insert(entry, None);
            }
        }
        if hashes.is_empty() {
            return Ok(());
        }
        self.0.preimages.forget(&hashes, writes).await
    }
}
