//! Receipts used to be stored among the other preimages, without an index entry.

use std::collections::BTreeSet;

use crate::Payments;
use crate::preimages::{Hash, hash};
use crate::routes::cleanup::{MAX_BATCH_SIZE, RECEIPT_RETENTION, UNUSED, unused_key};
use state::fold::Writes;
use state::store::StoreError;

/// Marker key, written once the receipts stored by earlier versions have been indexed.
const RECEIPTS_INDEXED: &[u8] = b"receipts indexed";

impl Payments {
    /// Starts the retention of old receipts.
    pub(crate) async fn index_old_receipts(&self) -> Result<(), StoreError> {
        let store = &self.0.store;
        if store.get(RECEIPTS_INDEXED)?.is_some() || self.0.preimages.list(None, 1)?.is_empty() {
            return Ok(());
        }
        self.gate().opened().await;
        let indexed: BTreeSet<Hash> = store
            .scan_prefix(UNUSED)?
            .iter()
            .filter_map(|(entry, _)| entry.last_chunk().copied())
            .collect();
        let (expiry, mut after) = (self.beat_after(RECEIPT_RETENTION)?, None);
        loop {
            let mut page = self.0.preimages.list(after, MAX_BATCH_SIZE)?;
            let Some(last) = page.last() else {
                return store
                    .write(Writes::from([(RECEIPTS_INDEXED.to_vec(), Some(Vec::new()))]))
                    .await;
            };
            after = Some(hash(last));
            page.retain(|preimage| !indexed.contains(&hash(preimage)) && !self.has_incoming(&hash(preimage)));
            let entries = page
                .iter()
                .map(|preimage| (unused_key(expiry, &hash(preimage)), Some(Vec::new())));
            self.0
                .preimages
                .convert_to_receipts(&page, entries.collect())
                .await?;
        }
    }
}
