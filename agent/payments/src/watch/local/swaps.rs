//! The swap channels that a watcher stores for guarded accounts and for applications. The watchers of both ledgers
//! store each record, so an agent that follows only one ledger still defends that one.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{mpsc, oneshot};

use super::quota::{QUOTA_BYTES, Usage};
use crate::wire::swaps::{Guarded, Stored, Watched};
use state::account::Account;
use state::fold::Writes;
use state::modules::settlement::states::Id;
use state::modules::swap_channel::Agreement;
use state::store::{Store, StoreError};

const PREFIX: &[u8] = b"swap/";

/// A swap channel ID and the account that the record belongs to, or `None` for an application.
pub(crate) type GuardedId = (Id, Option<Account>);

/// A client's organisation and account, its encoded `SwapMessage`, and the sender for the response.
pub(crate) type SwapRequest = (String, Account, Bytes, oneshot::Sender<Bytes>);

pub(crate) struct SwapStore {
    store: Store,
    usage: Arc<Usage>,
    records: Mutex<BTreeMap<GuardedId, (Agreement, Guarded)>>,
    /// The task that validates requests against both ledgers, once all ledgers have started.
    pub(crate) requests: OnceLock<mpsc::Sender<SwapRequest>>,
}

pub(crate) fn swap_key((id, account): &GuardedId) -> Vec<u8> {
    [PREFIX, id, &account.map_or_default(Account::to_bytes)].concat()
}

/// Reads all records of swap channels, including the member's own.
pub(crate) fn read_swap_records(store: &Store) -> Result<Vec<(Vec<u8>, Stored)>, StoreError> {
    let decode = |(key, value): (Vec<u8>, Vec<u8>)| store.decode(&key, &value).map(|stored| (key, stored));
    store.scan_prefix(PREFIX)?.into_iter().map(decode).collect()
}

impl SwapStore {
    pub(super) fn new(store: Store, usage: Arc<Usage>) -> Self {
        Self {
            store,
            usage,
            records: Mutex::default(),
            requests: OnceLock::new(),
        }
    }

    pub(crate) fn load(&self) -> Result<(), StoreError> {
        let store = &self.store;
        let mut records = self.records.lock();
        for (key, stored) in read_swap_records(store)? {
            let bytes = key.len() + stored.encoded_len();
            let Some(guarded) = stored.guarded else {
                continue;
            };
            let agreement = guarded
                .watched
                .as_ref()
                .and_then(|kept| Agreement::read(&kept.params));
            let agreement = agreement.ok_or_else(|| store.unreadable(&key, &"invalid params"))?;
            let id = (agreement.id().clone(), Account::from_bytes(&guarded.account).ok());
            self.usage.set(&guarded.organisation, &key, bytes);
            records.insert(id, (agreement, guarded));
        }
        Ok(())
    }

    pub(crate) fn ids(&self) -> Vec<GuardedId> {
        self.records.lock().keys().cloned().collect()
    }

    pub(crate) fn get(&self, id: &GuardedId) -> Option<(Agreement, Watched)> {
        let (agreement, guarded) = self.records.lock().get(id)?.clone();
        Some((agreement, guarded.watched?))
    }

    pub(crate) fn count(&self, organisation: &str) -> usize {
        let records = self.records.lock();
        records
            .values()
            .filter(|(_, kept)| kept.organisation == organisation)
            .count()
    }

    pub(crate) fn is_quota_full(&self, organisation: &str) -> bool {
        self.usage.total(organisation) >= QUOTA_BYTES
    }

    /// Writes or deletes a record. The change becomes visible once it is durable.
    pub(crate) async fn set(
        &self,
        id: &GuardedId,
        record: Option<(Agreement, Guarded)>,
    ) -> Result<(), StoreError> {
        let stored = record.as_ref().map(|(_, guarded)| Stored {
            guarded: Some(guarded.clone()),
            ..Stored::default()
        });
        let value = stored.map(|stored| stored.encode_to_vec());
        let key = swap_key(id);
        let bytes = key.len() + value.as_ref().map_or(0, Vec::len);
        self.store.write(Writes::from([(key.clone(), value)])).await?;
        if let Some(record) = record {
            self.usage.set(&record.1.organisation, &key, bytes);
            self.records.lock().insert(id.clone(), record);
        } else {
            self.usage.remove(&key);
            self.records.lock().remove(id);
        }
        Ok(())
    }
}
