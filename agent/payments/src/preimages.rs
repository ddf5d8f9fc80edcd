//! Known preimages of hash locks. A preimage can claim every incoming lock with its hash.
//!
//! A preimage is stored before it is used, and [`payments`](crate) decides when it is removed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;

use state::fold::state::after_prefix;
use state::fold::{Writes, key};
use state::store::{Store, StoreError};

const RECORDS: &[u8] = b"preimage/";
/// Key prefix for the preimages of the member's own payments. These preimages cannot claim funds, so they are never
/// cached in memory.
const RECEIPTS: &[u8] = b"receipt/";
/// Maximum number of preimages cached in memory, where they stay available if the disk fails. Others are read from the
/// store.
const CACHED_MAX: usize = 100_000;

/// The secret that unlocks a hash lock.
pub type Preimage = [u8; 32];
/// SHA-256 of a [`Preimage`].
pub type Hash = [u8; 32];

/// The known preimages. Cheap to clone.
#[derive(Clone)]
pub struct Preimages(Arc<Shared>);

struct Shared {
    store: Store,
    known: Mutex<Cache>,
    /// Number of preimages added since startup.
    added: watch::Sender<usize>,
}

/// The most recently learnt or read preimages.
#[derive(Default)]
struct Cache {
    capacity: usize,
    preimages: BTreeMap<Hash, Preimage>,
    /// Oldest first.
    order: VecDeque<Hash>,
    /// The store may contain preimages that are not cached.
    is_partial: bool,
}

impl Cache {
    fn insert(&mut self, hash: Hash, preimage: Preimage) {
        self.preimages.insert(hash, preimage);
        self.order.push_back(hash);
        if self.order.len() > self.capacity
            && let Some(oldest) = self.order.pop_front()
        {
            self.is_partial |= self.preimages.remove(&oldest).is_some();
        }
    }
}

/// Returns the hash that a lock uses for this preimage.
pub fn hash(preimage: &Preimage) -> Hash {
    Sha256::digest(preimage).into()
}

impl Preimages {
    pub fn open(store: Store) -> Result<Self, StoreError> {
        Self::with_capacity(store, CACHED_MAX)
    }

    fn with_capacity(store: Store, capacity: usize) -> Result<Self, StoreError> {
        let records = store.scan(RECORDS, &after_prefix(RECORDS), capacity)?;
        let preimages = records.iter().filter_map(|(_, value)| value[..].try_into().ok());
        let mut known = Cache {
            capacity,
            is_partial: records.len() == capacity,
            ..Cache::default()
        };
        preimages.for_each(|preimage| known.insert(hash(&preimage), preimage));
        Ok(Self(Arc::new(Shared {
            store,
            known: Mutex::new(known),
            added: watch::Sender::new(0),
        })))
    }

    /// Stores a preimage. It is durable when this returns.
    pub async fn learn(&self, preimage: Preimage) -> Result<(), StoreError> {
        self.learn_with(preimage, Writes::new()).await
    }

    /// Stores a preimage and other records in one write. Writes nothing if the preimage is already known.
    pub(crate) async fn learn_with(&self, preimage: Preimage, mut writes: Writes) -> Result<(), StoreError> {
        let hash = hash(&preimage);
        if self.get(&hash).is_some() {
            return Ok(());
        }
        writes.insert(key(&[RECORDS, &hash]), Some(preimage.to_vec()));
        self.0.store.write(writes).await?;
        self.0.known.lock().insert(hash, preimage);
        self.0.added.send_modify(|count| *count += 1);
        Ok(())
    }

    /// Stores a receipt and other records in one write. Writes nothing if the preimage is already known.
    pub(crate) async fn store_receipt(
        &self,
        preimage: Preimage,
        mut writes: Writes,
    ) -> Result<(), StoreError> {
        let hash = hash(&preimage);
        if self.get(&hash).is_some() {
            return Ok(());
        }
        writes.insert(key(&[RECEIPTS, &hash]), Some(preimage.to_vec()));
        self.0.store.write(writes).await?;
        self.0.added.send_modify(|count| *count += 1);
        Ok(())
    }

    /// Returns up to `max` stored preimages that are not receipts, in hash order, starting after `after`.
    pub(crate) fn list(&self, after: Option<Hash>, max: usize) -> Result<Vec<Preimage>, StoreError> {
        let from = after.map_or_else(|| RECORDS.to_vec(), |hash| key(&[RECORDS, &hash, &[0]]));
        let records = self.0.store.scan(&from, &after_prefix(RECORDS), max)?;
        Ok(records
            .into_iter()
            .filter_map(|(_, value)| value.try_into().ok())
            .collect())
    }

    /// Marks stored preimages as receipts, and writes other records, in one write.
    pub(crate) async fn convert_to_receipts(
        &self,
        preimages: &[Preimage],
        mut writes: Writes,
    ) -> Result<(), StoreError> {
        let hashes: Vec<_> = preimages.iter().map(hash).collect();
        for (hash, preimage) in hashes.iter().zip(preimages) {
            writes.insert(key(&[RECEIPTS, hash]), Some(preimage.to_vec()));
        }
        self.remove(&hashes, writes).await
    }

    /// Removes the preimages of these hashes and applies `writes` atomically. The preimages stay known until the write
    /// is durable, so their hashes cannot be reused earlier.
    pub async fn forget(&self, hashes: &[Hash], mut writes: Writes) -> Result<(), StoreError> {
        writes.extend(hashes.iter().map(|hash| (key(&[RECEIPTS, hash]), None)));
        self.remove(hashes, writes).await
    }

    async fn remove(&self, hashes: &[Hash], mut writes: Writes) -> Result<(), StoreError> {
        writes.extend(hashes.iter().map(|hash| (key(&[RECORDS, hash]), None)));
        self.0.store.write(writes).await?;
        let mut known = self.0.known.lock();
        for hash in hashes {
            known.preimages.remove(hash);
        }
        Ok(())
    }

    /// Returns the preimage of `hash`, if it is known and currently readable. Use [`try_get`](Self::try_get) for
    /// decisions that rely on the absence of a preimage.
    pub fn get(&self, hash: &Hash) -> Option<Preimage> {
        self.try_get(hash).unwrap_or_else(|error| {
            tracing::error!("cannot read a preimage: {error}");
            None
        })
    }

    /// Returns the preimage of `hash`, or `None` if it is unknown. Can fail temporarily while the disk is full, unless
    /// the preimage is cached.
    pub fn try_get(&self, hash: &Hash) -> Result<Option<Preimage>, StoreError> {
        match self.claimable(hash)? {
            None => self.read(RECEIPTS, hash),
            found => Ok(found),
        }
    }

    fn claimable(&self, hash: &Hash) -> Result<Option<Preimage>, StoreError> {
        let mut known = self.0.known.lock();
        let cached = known.preimages.get(hash).copied();
        if cached.is_some() || !known.is_partial {
            return Ok(cached);
        }
        let stored = self.read(RECORDS, hash)?;
        Ok(stored.inspect(|preimage| known.insert(*hash, *preimage)))
    }

    fn read(&self, area: &[u8], hash: &Hash) -> Result<Option<Preimage>, StoreError> {
        let value = self.0.store.get(&key(&[area, hash]))?;
        Ok(value.and_then(|value| value.try_into().ok()))
    }

    /// Returns a receiver that is notified of each new preimage.
    pub fn changes(&self) -> watch::Receiver<usize> {
        self.0.added.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use redb::backends::InMemoryBackend;

    use super::*;

    #[tokio::test]
    async fn learnt_preimages_survive_restart() {
        let store = Store::on(InMemoryBackend::new(), Path::new("own")).unwrap();
        let preimages = Preimages::open(store.clone()).unwrap();
        let mut changes = preimages.changes();
        preimages.learn([1; 32]).await.unwrap();
        preimages.learn([1; 32]).await.unwrap();
        assert!(changes.has_changed().unwrap());
        assert_eq!(*changes.borrow_and_update(), 1);
        let again = Preimages::open(store).unwrap();
        assert_eq!(again.get(&hash(&[1; 32])), Some([1; 32]));
        assert_eq!(again.get(&[1; 32]), None);
    }

    #[tokio::test]
    async fn receipts_are_readable_but_never_held_in_memory() {
        let store = Store::on(InMemoryBackend::new(), Path::new("own")).unwrap();
        let first = Preimages::open(store.clone()).unwrap();
        first.store_receipt([1; 32], Writes::new()).await.unwrap();
        first.learn([2; 32]).await.unwrap();
        first
            .convert_to_receipts(&[[2; 32]], Writes::new())
            .await
            .unwrap();
        for preimages in [first, Preimages::open(store).unwrap()] {
            assert!((1..=2).all(|byte| preimages.get(&hash(&[byte; 32])) == Some([byte; 32])));
            assert!(preimages.0.known.lock().preimages.is_empty());
        }
    }

    #[tokio::test]
    async fn only_cached_preimages_are_available_while_reads_fail() {
        let store = Store::on(InMemoryBackend::new(), Path::new("own")).unwrap();
        let preimages = Preimages::with_capacity(store.clone(), 1).unwrap();
        preimages.learn([1; 32]).await.unwrap();
        preimages.learn([2; 32]).await.unwrap();
        store.fail_reads(|key| key.starts_with(RECORDS));
        assert!(preimages.try_get(&hash(&[1; 32])).is_err());
        assert_eq!(preimages.try_get(&hash(&[2; 32])).unwrap(), Some([2; 32]));
    }

    #[tokio::test]
    async fn preimages_beyond_the_cache_are_read_from_the_store() {
        let store = Store::on(InMemoryBackend::new(), Path::new("own")).unwrap();
        let first = Preimages::with_capacity(store.clone(), 64).unwrap();
        for byte in 0..100 {
            first.learn([byte; 32]).await.unwrap();
        }
        for preimages in [first, Preimages::with_capacity(store, 64).unwrap()] {
            assert!((0..100).all(|byte| preimages.get(&hash(&[byte; 32])) == Some([byte; 32])));
            assert_eq!(preimages.0.known.lock().preimages.len(), 64);
        }
    }
}
