//! Persists the member's swap channels. Each is stored in the records of both its ordering channels, so an agent that
//! temporarily follows only one of them can still defend that ledger.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use futures::future::try_join_all;
use prost::Message as _;
use tokio::sync::watch;

use super::channel::Channel;
use super::{Entry, SwapError, Swaps};
use crate::opening::ID_IN_USE;
use crate::watch::local::{read_swap_records, swap_key};
use crate::wire::swaps::{Record, Stored};
use state::account::Account;
use state::fold::Writes;
use state::modules::settlement::states::Id;
use state::modules::swap_channel::Agreement;
use state::store::{Store, StoreError};

/// Returns whether the member with this account has a record of the swap channel `id`.
pub(crate) fn has_record(store: &Store, id: &Id, account: Account) -> Result<bool, StoreError> {
    Ok(store.get(&swap_key(&(id.clone(), Some(account))))?.is_some())
}

/// Marks the member's own swap channels as restored from a backup.
pub(crate) async fn mark_restored(store: &Store) -> Result<(), StoreError> {
    let mut writes = Writes::new();
    for (key, mut stored) in read_swap_records(store)? {
        if let Some(record) = &mut stored.own {
            record.is_restored = true;
            writes.insert(key, Some(stored.encode_to_vec()));
        }
    }
    store.write(writes).await
}

impl Swaps {
    pub(super) fn load(&self) -> Result<(), StoreError> {
        let mut newest: BTreeMap<Vec<u8>, (&Store, Stored)> = BTreeMap::new();
        for store in self.0.ledgers.iter().map(|ledger| &ledger.payments.0.store) {
            for (key, stored) in read_swap_records(store)? {
                self.0.revision.fetch_max(stored.revision, Ordering::Relaxed);
                if newest
                    .get(&key)
                    .is_none_or(|(_, other)| other.revision < stored.revision)
                {
                    newest.insert(key, (store, stored));
                }
            }
        }
        for (key, (store, stored)) in newest {
            let unreadable = || store.unreadable(&key, &"the swap channel does not belong to this account");
            if let Some(record) = stored.own {
                self.remember(Channel::new(&self.0.key, record).ok_or_else(unreadable)?);
            }
        }
        Ok(())
    }

    fn remember(&self, channel: Channel) {
        let id = channel.agreement.id().clone();
        self.note_recorded_name(&channel);
        let guards = self.guards_of(&channel.agreement).len();
        let (sender, entry) = watch::channel(Entry::new(channel, guards));
        self.0.own.lock().insert(id, sender);
        for index in 0..guards {
            self.0.task_group.spawn(self.clone().inform(entry.clone(), index));
        }
        for ledger_index in 0..2 {
            self.0
                .task_group
                .spawn(self.clone().arbitrate(entry.clone(), ledger_index));
        }
        self.0.changed.send_replace(());
    }

    /// Writes or deletes a record. The caller must hold the `turn` lock.
    async fn write_own(&self, agreement: &Agreement, record: Option<Record>) -> Result<(), StoreError> {
        let stored = record.map(|record| Stored {
            revision: self.0.revision.fetch_add(1, Ordering::Relaxed) + 1,
            own: Some(record),
            guarded: None,
        });
        let key = swap_key(&(agreement.id().clone(), Some(self.0.key.account())));
        let writes = Writes::from([(key, stored.map(|stored| stored.encode_to_vec()))]);
        let mut writing = Vec::new();
        for ledger in self.ledgers_of(agreement).into_iter().flatten() {
            writing.push(ledger.payments.0.store.write(writes.clone()));
        }
        try_join_all(writing).await.map(drop)
    }

    /// Adds one of this member's swap channels unless it already exists. Fails if an application has its ID.
    pub(super) async fn add(&self, channel: Channel) -> Result<(), SwapError> {
        let _turn = self.0.turn.lock().await;
        if self.watcher().is_watching(channel.agreement.id()) {
            return Err(SwapError::NotOpened(ID_IN_USE.to_owned()));
        }
        if self.follow(channel.agreement.id()).is_err() {
            self.write_own(&channel.agreement, Some(channel.record.clone()))
                .await?;
            self.remember(channel);
        }
        Ok(())
    }

    /// Modifies one of this member's swap channels. The change becomes visible only once it is durable. A closed swap
    /// channel is removed.
    pub(super) async fn change<T>(
        &self,
        id: &Id,
        change: impl FnOnce(&mut Entry) -> Result<T, SwapError>,
    ) -> Result<T, SwapError> {
        let _turn = self.0.turn.lock().await;
        let before = self.follow(id)?.borrow().clone();
        let mut entry = before.clone();
        let result = change(&mut entry)?;
        if entry == before {
            return Ok(result);
        }
        let Channel {
            agreement, record, ..
        } = &entry.channel;
        if entry.is_closed || *record != before.channel.record {
            self.note_lost(&before, &entry).await?;
            let old = &before.channel.record;
            let has_new_state = (&record.newest, &record.pending) != (&old.newest, &old.pending);
            *self.0.signing.lock() = has_new_state.then(|| id.clone());
            let record = (!entry.is_closed).then(|| record.clone());
            let written = self.write_own(agreement, record).await;
            *self.0.signing.lock() = None;
            written?;
        }
        let mut own = self.0.own.lock();
        let is_closed = entry.is_closed;
        if let Some(kept) = own.get(id) {
            kept.send_replace(entry);
        }
        if is_closed {
            own.remove(id);
        }
        self.0.changed.send_replace(());
        Ok(result)
    }

    /// Like `change`, but only logs a failure, for changes that will be retried.
    pub(super) async fn change_or_log(&self, id: &Id, change: impl FnOnce(&mut Entry)) {
        let changed = self.change(id, |entry| {
            change(entry);
            Ok(())
        });
        if let Err(SwapError::Store(error)) = changed.await {
            tracing::error!("swap channel {}: {error}", hex::encode(id));
        }
    }
}
