//! Watched payment channels, keyed by ID and locked individually.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Deref, DerefMut};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio_util::sync::CancellationToken;

use super::family::Family;
use crate::watch::PaymentChannelId;

/// Separates the organisation from the account in an owner string.
pub(super) const SEPARATOR: char = '\0';

pub(super) fn organisation(owner: &str) -> &str {
    owner
        .split_once(SEPARATOR)
        .map_or(owner, |(organisation, _)| organisation)
}

/// Key of a watched payment channel, which may have several owners.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FamilyId {
    pub channel: PaymentChannelId,
    /// The organisation's MSP ID. For a guarded account, the ID is followed by [`SEPARATOR`] and the account.
    pub owner: Arc<str>,
}

/// The stored states of a payment channel. Readers do not wait for the disk, which may be full.
pub(super) type SharedFamily = Arc<Mutex<Family>>;

/// A payment channel with its tasks.
pub(super) struct Entry {
    pub(super) family: SharedFamily,
    /// Task tokens of the payment channel and each watched sub-channel.
    pub(super) running: BTreeMap<PaymentChannelId, TaskTokens>,
}

/// Cancellation tokens for the tasks of a payment channel or sub-channel.
#[derive(Clone)]
pub(super) struct TaskTokens {
    /// Cancelled when watching stops.
    pub(super) stopped: CancellationToken,
    /// Cancelled when watching stops or the client gets new handles.
    pub(super) ends: CancellationToken,
}

/// Holds `None` if the payment channel is not watched.
type Slot = Arc<tokio::sync::Mutex<Option<Entry>>>;

#[derive(Default)]
pub(super) struct Slots {
    open: Mutex<SlotTable>,
    /// Signals that `SlotTable::changed` is not empty.
    notify: Notify,
}

#[derive(Default)]
struct SlotTable {
    slots: BTreeMap<FamilyId, Slot>,
    /// The family stored in each non-empty slot.
    families: BTreeMap<FamilyId, SharedFamily>,
    /// The number of entries in `families` for each organisation.
    counts: BTreeMap<Arc<str>, usize>,
    /// Parents of the watched sub-channels.
    parents: BTreeMap<FamilyId, PaymentChannelId>,
    /// Payment channels that have changed since the guard last checked.
    changed: BTreeSet<FamilyId>,
    /// The IDs of the agent's own payment channels.
    reserved: BTreeSet<PaymentChannelId>,
}

impl Slots {
    /// Returns the key of payment channel `id`, or of its parent if `id` is a sub-channel.
    pub(super) fn family_of(&self, id: &PaymentChannelId, owner: &Arc<str>) -> FamilyId {
        let itself = FamilyId {
            channel: id.clone(),
            owner: Arc::clone(owner),
        };
        match self.open.lock().parents.get(&itself) {
            Some(parent) => FamilyId {
                channel: parent.clone(),
                ..itself
            },
            None => itself,
        }
    }

    pub(super) fn set_reserved(&self, id: &PaymentChannelId, is_reserved: bool) {
        let reserved = &mut self.open.lock().reserved;
        if is_reserved {
            reserved.insert(id.clone());
        } else {
            reserved.remove(id);
        }
    }

    pub(super) fn is_reserved(&self, id: &PaymentChannelId) -> bool {
        self.open.lock().reserved.contains(id)
    }

    /// Updates the parents of watched sub-channels.
    pub(super) fn note_subs(&self, id: &FamilyId, before: &[PaymentChannelId], now: &[PaymentChannelId]) {
        let sub = |channel: &PaymentChannelId| FamilyId {
            channel: channel.clone(),
            owner: Arc::clone(&id.owner),
        };
        let is_sub = |channel: &&PaymentChannelId| **channel != id.channel;
        let mut open = self.open.lock();
        for channel in before {
            open.parents.remove(&sub(channel));
        }
        for channel in now.iter().filter(is_sub) {
            open.parents.insert(sub(channel), id.channel.clone());
        }
    }

    /// Locks a payment channel.
    pub(super) async fn enter(&self, id: &FamilyId) -> LockedEntry<'_> {
        loop {
            let slot = Arc::clone(self.open.lock().slots.entry(id.clone()).or_default());
            let entry = Arc::clone(&slot).lock_owned().await;
            // The slot may have been removed while waiting.
            let current = self.open.lock().slots.get(id).cloned();
            if current.is_some_and(|current| Arc::ptr_eq(&current, &slot)) {
                return LockedEntry {
                    slots: self,
                    id: id.clone(),
                    entry,
                };
            }
        }
    }

    /// Inserts a payment channel at startup.
    pub(super) fn put(&self, id: &FamilyId, entry: Entry) {
        let slot = Arc::new(tokio::sync::Mutex::new(Some(entry)));
        self.open.lock().slots.insert(id.clone(), slot);
    }

    /// Makes a payment channel visible to readers until its slot is emptied.
    pub(super) fn show(&self, id: &FamilyId, family: &SharedFamily) {
        let mut open = self.open.lock();
        if open.families.insert(id.clone(), Arc::clone(family)).is_none() {
            *open.counts.entry(organisation(&id.owner).into()).or_default() += 1;
        }
    }

    /// Returns the stored states of a payment channel.
    pub(super) fn family(&self, id: &FamilyId) -> Option<SharedFamily> {
        self.open.lock().families.get(id).cloned()
    }

    /// Returns the number of records stored for the owner's entire organisation.
    pub(super) fn count(&self, owner: &str) -> usize {
        self.open
            .lock()
            .counts
            .get(organisation(owner))
            .copied()
            .unwrap_or(0)
    }

    pub(super) fn all(&self) -> Vec<FamilyId> {
        self.open.lock().slots.keys().cloned().collect()
    }

    /// Returns the keys of all organisations for which this payment channel is watched.
    pub(super) fn for_channel(&self, channel: &PaymentChannelId) -> Vec<FamilyId> {
        let first = FamilyId {
            channel: channel.clone(),
            owner: Arc::from(""),
        };
        let open = self.open.lock();
        let found = open.slots.range(first..).map(|(id, _)| id);
        found.take_while(|id| id.channel == *channel).cloned().collect()
    }

    /// Returns the first key after `channel` that belongs to `owner`.
    pub(super) fn after(&self, channel: &PaymentChannelId, owner: &Arc<str>) -> Option<FamilyId> {
        let from = FamilyId {
            channel: channel.clone(),
            owner: Arc::clone(owner),
        };
        let open = self.open.lock();
        let behind = open.slots.range((Bound::Excluded(from), Bound::Unbounded));
        let mut behind = behind.map(|(id, _)| id);
        behind.find(|id| id.owner == *owner).cloned()
    }

    /// Marks a payment channel as changed.
    pub(super) fn note_change(&self, id: &FamilyId) {
        self.open.lock().changed.insert(id.clone());
        self.notify.notify_one();
    }

    /// Returns and clears the set of changed payment channels.
    pub(super) fn take_changed(&self) -> BTreeSet<FamilyId> {
        std::mem::take(&mut self.open.lock().changed)
    }

    pub(super) async fn changed(&self) {
        self.notify.notified().await;
    }
}

/// A locked payment channel.
pub(super) struct LockedEntry<'a> {
    slots: &'a Slots,
    id: FamilyId,
    entry: OwnedMutexGuard<Option<Entry>>,
}

impl Deref for LockedEntry<'_> {
    type Target = Option<Entry>;

    fn deref(&self) -> &Self::Target {
        &self.entry
    }
}

impl DerefMut for LockedEntry<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.entry
    }
}

impl Drop for LockedEntry<'_> {
    /// Removes an empty slot.
    fn drop(&mut self) {
        if self.entry.is_none() {
            let mut open = self.slots.open.lock();
            open.slots.remove(&self.id);
            if open.families.remove(&self.id).is_some()
                && let Some(count) = open.counts.get_mut(organisation(&self.id.owner))
            {
                *count -= 1;
            }
        }
    }
}
