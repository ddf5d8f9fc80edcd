//! The outcome of an operation that moves money, and the keys that make it safe to repeat the operation.
//!
//! ```text
//! claim ──new──> Key ──bind, in the write that stores the operation──> decide, in the write that removes it
//!   └──known──> the first call's outcome
//! ```
//!
//! | key | record |
//! |---|---|
//! | `key/name/{name}` | the arguments and the outcome |
//! | `key/slot/{slot}` | the name of the undecided operation that its owner stores under this slot |
//! | `key/age/{number}{name}` | empty; orders the ended operations, so that the oldest can be deleted |
//! | `key/next` | the next such number |
//! | `key/stream/age/...`, `key/stream/next` | the same for streamed payments, which would soon displace all other keys |
//! | `key/lost/{id}` | empty; evidence of an operation whose key was lost with a later copy of the records |

mod record;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::fold::state::after_prefix;
use crate::fold::{Code, Writes, key};
use crate::receipt::Receipt;
use crate::store::{Store, StoreError};
pub use record::Paid;
use record::Record;

/// Followed by a key, this is the id by which its order is cancelled.
pub const KEY_ID: &str = "key/";
const NAMES: &[u8] = b"key/name/";
const SLOTS: &[u8] = b"key/slot/";
const AGES: &[u8] = b"key/age/";
const NEXT: &[u8] = b"key/next";
/// [`AGES`] and [`NEXT`] of each queue of ended operations. The second is for streamed payments.
const QUEUES: [(&[u8], &[u8]); 2] = [(AGES, NEXT), (b"key/stream/age/", b"key/stream/next")];
const LOST: &[u8] = b"key/lost/";
/// Maximum length of a key. Notes and references have the same limit.
const NAME_BYTES_MAX: usize = 64;
/// Number of ended operations whose keys are kept, as for received payments.
const KEPT: u64 = 1_000_000;
/// Maximum number of old keys that are deleted with one decision.
const DELETED_MAX: usize = 64;
/// How long a repeated call waits for the outcome, which is as long as the first call of an order waits.
const REPEAT_TIMEOUT: Duration = Duration::from_mins(3);

/// The outcome of an operation that moves money.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The money has moved. A payment in a payment channel has no receipt.
    Done(Option<Receipt>),
    /// No party, including an orderer, can still make the money move. `code` is set if the channel rejected an order.
    Failed { code: Option<Code>, reason: String },
    /// The money may have moved, or may still move.
    Undecided(String),
    /// The records that would show whether the money moved are lost.
    Lost,
}

impl Outcome {
    /// Converts the final result of an order.
    pub fn from_code(code: Code, receipt: Option<Receipt>, reason: Option<String>) -> Self {
        match code {
            Code::Ok | Code::Same => Self::Done(receipt),
            code => Self::Failed {
                code: Some(code),
                reason: reason.unwrap_or_default(),
            },
        }
    }

    pub fn failed(reason: impl std::fmt::Display) -> Self {
        let reason = reason.to_string();
        Self::Failed { code: None, reason }
    }

    pub fn cancelled() -> Self {
        Self::failed("the operation was cancelled before it was sent")
    }
}

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error(
        "the key is missing, so nothing was moved; set the field key to your own unique name for this operation, \
         such as \"order-17\", and use the same key when you repeat the call"
    )]
    Missing,
    #[error("invalid key of {0} bytes: a key must have 1 to {NAME_BYTES_MAX} bytes")]
    Length(usize),
    #[error(
        "the key {0:?} belongs to an operation with other arguments; repeat that operation exactly, or choose a new key"
    )]
    OtherArguments(String),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The result of claiming a key.
pub enum Claim {
    /// The key is unused or only [begun](Key::begin), and the caller must run the operation.
    New(Key),
    /// An earlier call has used the key.
    Repeated(Outcome),
    /// An earlier call's order was rejected, but could still be replayed. Finish the key with the result of
    /// `Submitter::replay_outcome`.
    Replayable(Key, Bytes),
}

/// The keys of one member. Cheap to clone.
#[derive(Clone)]
pub struct Keys(Arc<Shared>);

struct Shared {
    store: Store,
    /// The keys for which a [`Key`] exists.
    running: Mutex<BTreeMap<String, Running>>,
    next_ages: [AtomicU64; 2],
    kept: u64,
}

#[derive(Clone)]
struct Running {
    arguments: Bytes,
    slot: Arc<OnceLock<Vec<u8>>>,
    /// Closed when the last clone of the [`Key`] is dropped.
    released: watch::Receiver<()>,
}

/// The right to run the operation of a key. Repeated calls wait until all clones are dropped. A key that is dropped
/// without having been stored is unused again.
#[derive(Clone)]
pub struct Key(Arc<Reservation>);

struct Reservation {
    keys: Keys,
    name: String,
    paid: Mutex<Option<Paid>>,
    is_streamed: AtomicBool,
    running: Running,
    _release: watch::Sender<()>,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.keys.0.running.lock().remove(&self.name);
    }
}

/// Returns a key for a caller that has none of its own.
pub fn random_key() -> String {
    hex::encode(rand::random::<[u8; 16]>())
}

/// Stores evidence of an operation that a lost copy of the records has run under an unknown key. An unused key whose
/// operation matches the evidence must end as [`Outcome::Lost`], because it may be that key.
pub fn note_lost(id: &[u8], writes: &mut Writes) {
    writes.insert(key(&[LOST, id]), Some(Vec::new()));
}

fn in_flight() -> Outcome {
    Outcome::Undecided("the operation is still in flight".to_owned())
}

impl Keys {
    pub(crate) fn open(store: Store) -> Result<Self, StoreError> {
        Self::keeping(store, KEPT)
    }

    fn keeping(store: Store, kept: u64) -> Result<Self, StoreError> {
        let [single, streamed] = QUEUES.map(|(_, next)| store.read(next).map(Option::unwrap_or_default));
        Ok(Self(Arc::new(Shared {
            next_ages: [single?, streamed?].map(AtomicU64::new),
            running: Mutex::default(),
            store,
            kept,
        })))
    }

    /// Reserves an unused key. Otherwise waits for the operation that has the key, and returns its outcome.
    pub async fn claim(&self, name: &str, arguments: &[u8]) -> Result<Claim, KeyError> {
        let arguments = Bytes::copy_from_slice(&Sha256::digest(arguments));
        loop {
            let mut released = match self.try_claim(name, &arguments)? {
                Ok(claim) => return Ok(claim),
                Err(released) => released,
            };
            if timeout(REPEAT_TIMEOUT, released.changed()).await.is_err() {
                return Ok(Claim::Repeated(in_flight()));
            }
        }
    }

    /// Makes an unused key fail, in case its call is still in transit. Returns whether the key's operation has failed.
    pub async fn cancel_unused(&self, name: &str) -> Result<bool, KeyError> {
        if let Ok(Claim::New(key)) = self.try_claim(name, &Bytes::new())? {
            key.finish(&Outcome::cancelled()).await?;
        }
        Ok(self
            .read(name)?
            .is_some_and(|record| record.is_done == Some(false)))
    }

    /// Returns what the operation with this key pays, if that is stored.
    pub fn paid(&self, name: &str) -> Result<Option<Paid>, StoreError> {
        Ok(self.read(name)?.and_then(|record| record.paid))
    }

    /// Returns the slot of a running operation that has been stored.
    pub fn slot(&self, name: &str) -> Option<Vec<u8>> {
        self.0.running.lock().get(name)?.slot.get().cloned()
    }

    /// Whether [`note_lost`] has stored evidence under an ID with this prefix.
    pub fn has_lost(&self, prefix: &[u8]) -> Result<bool, StoreError> {
        let first = key(&[LOST, prefix]);
        Ok(!self.0.store.scan(&first, &after_prefix(&first), 1)?.is_empty())
    }

    /// Deletes all such evidence, once the operator has reconciled the application's records.
    pub async fn forget_lost(&self) -> Result<(), StoreError> {
        let records = self.0.store.scan_prefix(LOST)?.into_iter();
        self.0
            .store
            .write(records.map(|(id, _)| (id, None)).collect())
            .await
    }

    /// Returns the keys that a previous run bound to slots with this prefix, by slot.
    pub fn resume(&self, prefix: &[u8]) -> Result<BTreeMap<Vec<u8>, Key>, StoreError> {
        let mut keys = BTreeMap::new();
        for (record_key, name) in self.0.store.scan_prefix(&key(&[SLOTS, prefix]))? {
            let slot = &record_key[SLOTS.len()..];
            keys.insert(slot.to_vec(), self.reserve_again(slot, &name)?);
        }
        Ok(keys)
    }

    /// Like [`resume`](Self::resume), for exactly this slot.
    pub(crate) fn resume_one(&self, slot: &[u8]) -> Result<Option<Key>, StoreError> {
        let name = self.0.store.get(&key(&[SLOTS, slot]))?;
        name.map(|name| self.reserve_again(slot, &name)).transpose()
    }

    fn reserve_again(&self, slot: &[u8], name: &[u8]) -> Result<Key, StoreError> {
        let name = String::from_utf8_lossy(name);
        let record = self.read(&name)?.unwrap_or_default();
        let key = self.reserve(&mut self.0.running.lock(), &name, record.arguments);
        *key.0.paid.lock() = record.paid;
        key.0.running.slot.get_or_init(|| slot.to_vec());
        Ok(key)
    }

    /// The inner error signals when the running operation releases the key. Empty arguments match all arguments.
    fn try_claim(
        &self,
        name: &str,
        arguments: &Bytes,
    ) -> Result<Result<Claim, watch::Receiver<()>>, KeyError> {
        match name.len() {
            0 => return Err(KeyError::Missing),
            1..=NAME_BYTES_MAX => {}
            length => return Err(KeyError::Length(length)),
        }
        let check = |first: &Bytes| {
            if first.is_empty() || arguments.is_empty() || first == arguments {
                Ok(())
            } else {
                Err(KeyError::OtherArguments(name.to_owned()))
            }
        };
        // The record is read under the lock, because an operation writes it before releasing the key.
        let mut running = self.0.running.lock();
        if let Some(first) = running.get(name) {
            check(&first.arguments)?;
            return Ok(Err(first.released.clone()));
        }
        if let Some(record) = self.read(name)? {
            check(&record.arguments)?;
            if record.is_resumable && !arguments.is_empty() {
                return Ok(Ok(Claim::New(self.reserve(&mut running, name, record.arguments))));
            }
            if let Some(order) = record.replayable {
                let key = self.reserve(&mut running, name, record.arguments);
                *key.0.paid.lock() = record.paid;
                return Ok(Ok(Claim::Replayable(key, order)));
            }
            return Ok(Ok(self.repeat(name, record)?));
        }
        let key = self.reserve(&mut running, name, arguments.clone());
        Ok(Ok(Claim::New(key)))
    }

    /// Returns the claim for a used key that is not running. Its owner may not have resumed it yet.
    fn repeat(&self, name: &str, record: Record) -> Result<Claim, StoreError> {
        let is_bound = |(_, bound): &(_, Vec<u8>)| bound == name.as_bytes();
        Ok(Claim::Repeated(match record.outcome() {
            Outcome::Lost if self.0.store.scan_prefix(SLOTS)?.iter().any(is_bound) => in_flight(),
            outcome => outcome,
        }))
    }

    fn reserve(&self, all: &mut BTreeMap<String, Running>, name: &str, arguments: Bytes) -> Key {
        let (release, released) = watch::channel(());
        let running = Running {
            arguments,
            slot: Arc::default(),
            released,
        };
        all.insert(name.to_owned(), running.clone());
        Key(Arc::new(Reservation {
            keys: self.clone(),
            name: name.to_owned(),
            paid: Mutex::default(),
            is_streamed: AtomicBool::new(false),
            running,
            _release: release,
        }))
    }

    fn read(&self, name: &str) -> Result<Option<Record>, StoreError> {
        self.0.store.read(&key(&[NAMES, name.as_bytes()]))
    }

    /// Adds a key to the ended ones, and deletes the oldest.
    fn retire(&self, ended: &Key, writes: &mut Writes) {
        let queue = usize::from(ended.0.is_streamed.load(Ordering::Relaxed));
        let (ages, next) = QUEUES[queue];
        let age = self.0.next_ages[queue].fetch_add(1, Ordering::Relaxed);
        let is_first = writes
            .insert(next.to_vec(), Some((age + 1).encode_to_vec()))
            .is_none();
        writes.insert(
            key(&[ages, &age.to_be_bytes(), ended.name().as_bytes()]),
            Some(Vec::new()),
        );
        let Some(displaced) = age.checked_sub(self.0.kept) else {
            return;
        };
        // Each key deletes the one that it displaces. The first key of a write also deletes those that a read error has left.
        let from = if is_first { 0 } else { displaced };
        let [from, first_kept] = [from, displaced + 1].map(|age| key(&[ages, &age.to_be_bytes()]));
        for (old, _) in self
            .0
            .store
            .scan(&from, &first_kept, DELETED_MAX)
            .unwrap_or_default()
        {
            let old_name = old.get(first_kept.len()..).unwrap_or_default();
            writes.insert(key(&[NAMES, old_name]), None);
            writes.insert(old, None);
        }
    }
}

impl Key {
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Returns the hash of the arguments.
    pub fn arguments(&self) -> &[u8] {
        &self.0.running.arguments
    }

    /// Call this before the operation is queued.
    pub fn set_paid(&self, paid: Paid) {
        *self.0.paid.lock() = Some(paid);
    }

    /// Counts the key among those of streamed payments. Call this before the operation is queued.
    pub fn set_streamed(&self) {
        self.0.is_streamed.store(true, Ordering::Relaxed);
    }

    /// Ties the key to its arguments, for an operation that a repeated call continues. It can then no longer be cancelled.
    pub async fn begin(&self) -> Result<(), StoreError> {
        let keys = &self.0.keys;
        if keys.read(self.name())?.is_some() {
            return Ok(());
        }
        let mut record = Record::new(self.0.running.arguments.clone(), &in_flight());
        record.is_resumable = true;
        let mut writes = Writes::new();
        keys.retire(self, &mut writes);
        self.write(&record, &mut writes);
        keys.0.store.write(writes).await
    }

    /// Marks the key as used. `writes` must also store the operation, which `slot` identifies after a restart.
    pub fn bind(&self, slot: &[u8], writes: &mut Writes) {
        self.0.running.slot.get_or_init(|| slot.to_vec());
        writes.insert(key(&[SLOTS, slot]), Some(self.name().into()));
        self.record(&in_flight(), writes);
    }

    /// Records the operation's last outcome. `writes` must also remove the operation, so an undecided outcome is lost.
    pub fn decide(&self, outcome: &Outcome, writes: &mut Writes) {
        if let Some(slot) = self.0.running.slot.get() {
            writes.insert(key(&[SLOTS, slot]), None);
        }
        self.0.keys.retire(self, writes);
        self.record(outcome, writes);
    }

    /// Like [`decide`](Self::decide), for a rejected order that can still be replayed.
    pub(crate) fn defer(&self, order: Bytes, writes: &mut Writes) {
        self.decide(&in_flight(), writes);
        let mut record = Record::new(self.0.running.arguments.clone(), &in_flight());
        record.replayable = Some(order);
        record.paid.clone_from(&self.0.paid.lock());
        self.write(&record, writes);
    }

    /// Returns the outcome that the operation's owner has stored with [`decide`](Self::decide), if any.
    pub fn decision(&self) -> Result<Option<Outcome>, StoreError> {
        let keys = &self.0.keys;
        match self.0.running.slot.get() {
            Some(slot) if keys.0.store.get(&key(&[SLOTS, slot]))?.is_none() => {
                let record = keys.read(self.name())?;
                Ok(record
                    .filter(|record| record.replayable.is_none())
                    .map(Record::outcome))
            }
            _ => Ok(None),
        }
    }

    /// Stores the outcome that is about to be reported, unless it is undecided or a decision is stored already.
    pub async fn finish(&self, outcome: &Outcome) -> Result<(), StoreError> {
        let stored = self.0.keys.read(self.name())?;
        let is_decided = stored.as_ref().is_some_and(|record| record.is_done.is_some());
        if is_decided || matches!(outcome, Outcome::Undecided(_)) {
            return Ok(());
        }
        let mut writes = Writes::new();
        if stored.is_none() {
            self.0.keys.retire(self, &mut writes);
        }
        self.record(outcome, &mut writes);
        // The key stays reserved until the write ends, even if the caller stops waiting.
        let key = self.clone();
        let store = self.0.keys.0.store.clone();
        let writing = tokio::spawn(async move { key.0.keys.0.store.write(writes).await });
        writing.await.map_err(|error| store.error(error.to_string()))?
    }

    fn record(&self, outcome: &Outcome, writes: &mut Writes) {
        let mut record = Record::new(self.0.running.arguments.clone(), outcome);
        if matches!(outcome, Outcome::Done(_) | Outcome::Undecided(_)) {
            record.paid.clone_from(&self.0.paid.lock());
        }
        self.write(&record, writes);
    }

    fn write(&self, record: &Record, writes: &mut Writes) {
        writes.insert(
            key(&[NAMES, self.name().as_bytes()]),
            Some(record.encode_to_vec()),
        );
    }
}
