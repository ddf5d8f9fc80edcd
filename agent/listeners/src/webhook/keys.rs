//! Idempotency keys supplied by senders.
//!
//! | key | record of this listener |
//! |---|---|
//! | `key/{hash}` | digest of the event that was sent with this key |
//! | `slot/{number}` | hash of the key in this slot; the slot's next key evicts it |
//! | `next` | the first free slot |

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use services::listeners::{EventError, EventStore};

/// Maximum number of stored keys. The oldest key is evicted.
const KEYS_MAX: u64 = 10_000;
/// Number of slots used between two writes of `next`. A restart skips at most this many.
const RESERVED: u64 = 100;
const NEXT: &[u8] = b"next";

type Hash = [u8; 32];

pub(super) struct Keys {
    store: Arc<dyn EventStore>,
    most: u64,
    slots: tokio::sync::Mutex<Slots>,
    in_flight: Mutex<BTreeSet<Hash>>,
}

struct Slots {
    next: u64,
    reserved: u64,
}

/// A guard that grants exclusive use of a key and releases the key when dropped.
pub(super) struct Claim<'a> {
    keys: &'a Keys,
    key: Hash,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.keys.in_flight.lock().remove(&self.key);
    }
}

fn record(area: &[u8], name: &[u8]) -> Vec<u8> {
    [area, name].concat()
}

impl Keys {
    pub(super) async fn open(store: Arc<dyn EventStore>) -> Result<Self, EventError> {
        Self::with_capacity(store, KEYS_MAX).await
    }

    async fn with_capacity(store: Arc<dyn EventStore>, most: u64) -> Result<Self, EventError> {
        let next = store.get(NEXT).await?;
        let next = next
            .and_then(|next| next.try_into().ok())
            .map_or(0, u64::from_be_bytes);
        Ok(Self {
            store,
            most,
            slots: tokio::sync::Mutex::new(Slots { next, reserved: next }),
            in_flight: Mutex::default(),
        })
    }

    /// Returns `None` if another request with this key is in flight.
    pub(super) fn claim(&self, key: Hash) -> Option<Claim<'_>> {
        let is_free = self.in_flight.lock().insert(key);
        // Create the claim only if the key is free, because dropping a claim releases the key.
        is_free.then(|| Claim { keys: self, key })
    }

    async fn slot(&self) -> Result<u64, EventError> {
        let mut slots = self.slots.lock().await;
        if slots.next == slots.reserved {
            let reserved = slots.next + RESERVED;
            self.store.set(NEXT, &reserved.to_be_bytes()).await?;
            slots.reserved = reserved;
        }
        slots.next += 1;
        Ok((slots.next - 1) % self.most)
    }
}

impl Claim<'_> {
    /// Returns the digest of the event previously stored under this key, if any.
    pub(super) async fn known(&self) -> Result<Option<Vec<u8>>, EventError> {
        self.keys.store.get(&record(b"key/", &self.key)).await
    }

    /// Stores the key after an event with this digest is durable.
    pub(super) async fn remember(&self, digest: &Hash) -> Result<(), EventError> {
        let store = &self.keys.store;
        let slot = record(b"slot/", &self.keys.slot().await?.to_be_bytes());
        let oldest = store.get(&slot).await?;
        store.set(&slot, &self.key).await?;
        store.set(&record(b"key/", &self.key), digest).await?;
        if let Some(oldest) = oldest.filter(|oldest| oldest[..] != self.key) {
            store.delete(&record(b"key/", &oldest)).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Disk;

    async fn open(disk: &Arc<Disk>) -> Keys {
        Keys::with_capacity(Arc::<Disk>::clone(disk), 8).await.unwrap()
    }

    async fn known(keys: &Keys, numbers: std::ops::Range<u8>) -> Vec<u8> {
        let mut known = Vec::new();
        for number in numbers {
            let claim = keys.claim([number; 32]).unwrap();
            if claim.known().await.unwrap() == Some(vec![number; 32]) {
                known.push(number);
            }
        }
        known
    }

    #[tokio::test]
    async fn newest_keys_survive_restarts_and_oldest_are_evicted() {
        let disk = Arc::<Disk>::default();
        let keys = open(&disk).await;
        for number in 0..20 {
            let claim = keys.claim([number; 32]).unwrap();
            claim.remember(&[number; 32]).await.unwrap();
        }
        assert_eq!(known(&keys, 0..20).await, (12..20).collect::<Vec<_>>());
        // One slot and one key per entry, plus `next`.
        assert_eq!(disk.pairs(), 17);
        let again = open(&disk).await;
        assert_eq!(known(&again, 0..20).await, (12..20).collect::<Vec<_>>());
        again.claim([20; 32]).unwrap().remember(&[20; 32]).await.unwrap();
        assert_eq!(known(&again, 0..21).await.len(), 8);
    }

    #[tokio::test]
    async fn key_can_be_claimed_by_one_request_only() {
        let keys = open(&Arc::default()).await;
        let claim = keys.claim([1; 32]);
        assert!(claim.is_some() && keys.claim([1; 32]).is_none() && keys.claim([2; 32]).is_some());
        drop(claim);
        assert!(keys.claim([1; 32]).is_some());
    }
}
