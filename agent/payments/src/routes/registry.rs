//! The registry of hash locks across all of a member's payment channels.
//!
//! Two payment channels must not agree to changes for the same hash concurrently, so the registry is locked while a
//! state with locks is signed. Until that state is durable, the registry holds the worst case of the old and new locks.

use std::collections::btree_map::Entry as Found;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use sdk::Backoff;
use tokio::sync::{Notify, oneshot};

use crate::PaymentError;
use crate::pair::{HashFacts, Incoming, LockStatus};
use crate::preimages::{Hash, Preimage};
use state::modules::settlement::states::Id;

/// Backoff for retrying a failed action.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(1));

/// The result of a payment. On success it contains the preimage, which serves as the receipt.
pub type Outcome = Result<Preimage, PaymentError>;

/// The hash locks of all payment channels.
#[derive(Default)]
pub struct Locks {
    registry: Mutex<Registry>,
    notify: Notify,
}

#[derive(Default)]
pub struct Registry {
    hashes: BTreeMap<Hash, Entry>,
    /// Hashes by payment channel.
    channels: BTreeMap<Id, Vec<Hash>>,
    /// Hashes that need to be checked.
    changed: BTreeSet<Hash>,
}

/// All locks that share a hash.
#[derive(Default)]
struct Entry {
    /// Locks by payment channel.
    channel_locks: BTreeMap<Id, ChannelLock>,
    /// Callers that wait for this member's own payment.
    payers: Vec<oneshot::Sender<Outcome>>,
    /// Asset and amount of this member's own payment.
    own: Option<(String, u64)>,
    /// The lock for this member's own payment is requested but not yet in a state.
    is_requested: bool,
    /// The reason why forwarding failed, or the reason to report if the next hop cancels the payment.
    why: Option<String>,
}

/// A lock in one payment channel.
#[derive(Clone, Debug)]
pub struct ChannelLock {
    pub lock: LockStatus,
    /// States can still be signed in the payment channel.
    pub is_open: bool,
    /// An action for this lock is running.
    is_busy: bool,
    /// The lock changed while the action was running.
    was_passed_by: bool,
    /// Consecutive failures.
    failures: u32,
}

/// A snapshot of all locks that share a hash.
#[derive(Clone, Debug, Default)]
pub struct HashLocks {
    pub places: Vec<(Id, ChannelLock)>,
    pub why: Option<String>,
    /// This member's own payment is locked, or has failed.
    pub is_paid: bool,
}

impl HashLocks {
    /// Returns the latest expiry of any outgoing lock.
    pub fn outgoing(&self) -> Option<u64> {
        let channel_locks = self
            .places
            .iter()
            .filter(|(_, channel_lock)| !channel_lock.lock.is_incoming);
        channel_locks
            .map(|(_, channel_lock)| channel_lock.lock.expiry)
            .max()
    }
}

impl Locks {
    /// Locks the registry while a state with locks is signed.
    pub fn hold(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock()
    }

    /// Replaces a payment channel's locks once the new locks have been stored.
    pub fn set(&self, id: &Id, is_open: bool, locks: BTreeMap<Hash, LockStatus>) {
        self.registry.lock().set(id, is_open, locks);
        self.notify.notify_one();
    }

    /// Waits until a hash needs to be checked.
    pub async fn changed(&self) {
        self.notify.notified().await;
    }

    /// Returns the hashes that have changed since the last call, or every hash if `all` is set.
    pub fn take_changed(&self, all: bool) -> BTreeSet<Hash> {
        let mut registry = self.registry.lock();
        let mut changed = std::mem::take(&mut registry.changed);
        if all {
            changed.extend(registry.hashes.keys().copied());
        }
        changed
    }

    pub fn is_empty(&self) -> bool {
        self.registry.lock().hashes.is_empty()
    }

    /// Marks a hash as changed.
    pub(crate) fn recheck(&self, hash: &Hash) {
        self.registry.lock().changed.insert(*hash);
        self.notify.notify_one();
    }

    pub fn case(&self, hash: &Hash) -> HashLocks {
        let registry = self.registry.lock();
        let Some(entry) = registry.hashes.get(hash) else {
            return HashLocks::default();
        };
        let channel_locks = entry.channel_locks.iter();
        HashLocks {
            places: channel_locks
                .map(|(id, channel_lock)| (id.clone(), channel_lock.clone()))
                .collect(),
            why: entry.why.clone(),
            is_paid: !entry.payers.is_empty() && !entry.is_requested,
        }
    }

    /// Registers this member's own payment. Returns false if the payment is already pending. In both cases, `payer`
    /// receives the result of the payment.
    pub fn begin_paying(
        &self,
        hash: &Hash,
        (asset, amount): (&str, u64),
        payer: oneshot::Sender<Outcome>,
    ) -> bool {
        let mut registry = self.registry.lock();
        let entry = registry.hashes.entry(*hash).or_default();
        let is_new = entry.payers.is_empty() && entry.channel_locks.is_empty();
        entry.payers.retain(|payer| !payer.is_closed());
        entry.payers.push(payer);
        if is_new {
            entry.is_requested = true;
            entry.own = Some((asset.to_owned(), amount));
        }
        is_new
    }

    /// Whether this member's own payment has begun and has no result yet.
    pub(crate) fn is_paying(&self, hash: &Hash) -> bool {
        let registry = self.registry.lock();
        registry.hashes.get(hash).is_some_and(|entry| entry.own.is_some())
    }

    /// Records that the lock to the first hop exists or is already settled.
    pub fn has_paid(&self, hash: &Hash) {
        if let Some(entry) = self.registry.lock().hashes.get_mut(hash) {
            entry.is_requested = false;
        }
        self.recheck(hash);
    }

    /// Completes this member's own payment.
    pub fn tell_payers(&self, hash: &Hash, outcome: &Outcome) {
        let mut registry = self.registry.lock();
        if let Some(entry) = registry.hashes.get_mut(hash) {
            (entry.is_requested, entry.own) = (false, None);
            for payer in entry.payers.drain(..) {
                let _ = payer.send(outcome.clone()); // a caller that stopped waiting can fetch the receipt later
            }
        }
        registry.remove_if_unused(hash);
    }

    /// Records the reason why a forwarded payment failed.
    pub fn note_return(&self, hash: &Hash, why: &str) {
        if let Some(entry) = self.registry.lock().hashes.get_mut(hash) {
            entry.why = Some(why.to_owned());
        }
        self.recheck(hash);
    }

    /// Marks an action for a lock as started. Returns false if one is already running.
    pub fn begin(&self, hash: &Hash, id: &Id) -> bool {
        let mut registry = self.registry.lock();
        let channel_lock = registry.channel_lock(hash, id);
        channel_lock.is_some_and(|channel_lock| {
            channel_lock.was_passed_by = channel_lock.is_busy;
            !std::mem::replace(&mut channel_lock.is_busy, true)
        })
    }

    /// Marks the action as finished. If the lock changed meanwhile, it is checked again.
    pub fn end(&self, hash: &Hash, id: &Id) {
        let was_passed_by = self
            .registry
            .lock()
            .channel_lock(hash, id)
            .is_some_and(|channel_lock| {
                channel_lock.is_busy = false;
                std::mem::take(&mut channel_lock.was_passed_by)
            });
        if was_passed_by {
            self.recheck(hash);
        }
    }

    /// Returns the delay after a failure. The backoff is exponential, because the partner may be offline for days.
    pub fn pause(&self, hash: &Hash, id: &Id) -> Duration {
        let mut registry = self.registry.lock();
        let failures = registry.channel_lock(hash, id).map_or(0, |channel_lock| {
            channel_lock.failures += 1;
            channel_lock.failures
        });
        BACKOFF.pause_after(failures)
    }
}

impl Registry {
    /// Returns the facts about a hash from all payment channels except `here`.
    pub fn about(&self, hash: &Hash, here: &Id) -> HashFacts {
        let mut about = HashFacts::default();
        let Some(entry) = self.hashes.get(hash) else {
            return about;
        };
        about.own.clone_from(&entry.own);
        for (_, ChannelLock { lock, is_open, .. }) in entry.channel_locks.iter().filter(|(id, _)| *id != here)
        {
            if !lock.is_incoming {
                about.outgoing = about.outgoing.max(Some(lock.expiry));
                continue;
            }
            let until = about.claim_until.unwrap_or(u64::MAX);
            about.claim_until = Some(until.min(lock.expiry));
            let best = about.incoming.as_ref();
            let is_better = best.is_none_or(|best| best.amount < lock.amount);
            if *is_open && lock.is_everywhere && is_better {
                about.incoming = Some(Incoming {
                    asset: lock.asset.clone(),
                    amount: lock.amount,
                    expiry: lock.expiry,
                });
            }
        }
        about
    }

    /// Replaces the locks of a payment channel.
    pub fn set(&mut self, id: &Id, is_open: bool, locks: BTreeMap<Hash, LockStatus>) {
        for hash in self.channels.remove(id).unwrap_or_default() {
            if !locks.contains_key(&hash) {
                self.changed.insert(hash);
                if let Some(entry) = self.hashes.get_mut(&hash) {
                    entry.channel_locks.remove(id);
                }
                self.remove_if_unused(&hash);
            }
        }
        if !locks.is_empty() {
            self.channels.insert(id.clone(), locks.keys().copied().collect());
        }
        for (hash, lock) in locks {
            let channel_locks = &mut self.hashes.entry(hash).or_default().channel_locks;
            let is_new = channel_locks
                .get(id)
                .is_none_or(|channel_lock| channel_lock.lock != lock || channel_lock.is_open != is_open);
            if is_new {
                self.changed.insert(hash);
                let channel_lock = channel_locks.entry(id.clone()).or_insert_with(|| ChannelLock {
                    lock: lock.clone(),
                    is_open,
                    is_busy: false,
                    was_passed_by: false,
                    failures: 0,
                });
                (channel_lock.lock, channel_lock.is_open) = (lock, is_open);
            }
        }
    }

    fn channel_lock(&mut self, hash: &Hash, id: &Id) -> Option<&mut ChannelLock> {
        self.hashes.get_mut(hash)?.channel_locks.get_mut(id)
    }

    /// Removes a hash's entry if it has no locks and no waiting payers.
    fn remove_if_unused(&mut self, hash: &Hash) {
        if let Found::Occupied(entry) = self.hashes.entry(*hash)
            && entry.get().channel_locks.is_empty()
            && entry.get().payers.is_empty()
        {
            entry.remove();
        }
    }
}

/// Merges the locks from before and after a signature that is not durable yet, taking the worst case of each.
pub fn worst(
    before: BTreeMap<Hash, LockStatus>,
    after: &BTreeMap<Hash, LockStatus>,
) -> BTreeMap<Hash, LockStatus> {
    let mut worst = before;
    for (hash, lock) in &mut worst {
        lock.is_everywhere &= after.contains_key(hash);
    }
    for (hash, after) in after {
        match worst.entry(*hash) {
            Found::Vacant(new) => {
                let is_everywhere = false;
                new.insert(LockStatus {
                    is_everywhere,
                    ..after.clone()
                });
            }
            Found::Occupied(both) => {
                let both = both.into_mut();
                both.is_everywhere &= after.is_everywhere;
                both.amount = both.amount.min(after.amount);
                both.expiry = if both.is_incoming {
                    both.expiry.min(after.expiry)
                } else {
                    both.expiry.max(after.expiry)
                };
            }
        }
    }
    worst
}
