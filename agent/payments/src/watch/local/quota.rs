//! Bounds the bytes that a guard stores for each organisation, in records of payment channels and swap channels.
//!
//! | write | refused if |
//! |---|---|
//! | any | the record would exceed [`RECORD_BYTES_MAX`] |
//! | a new record, or growth of a payment channel that is not open | the organisation would exceed [`QUOTA_BYTES`] |
//!
//! An open payment channel can grow despite a full quota, because its newest state protects funds.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use prost::Message as _;

use super::Watcher;
use super::family::Family;
use super::slots::{FamilyId, organisation};
use crate::watch::{PaymentChannelId, PublishError, WatchError};
use crate::wire::guard::Watched;
use state::store::StoreError;

/// The quota of one organisation on one ordering channel. It is about twice the size of the payment channels that an
/// agent accepts from one other organisation, even if that partner makes their states as large as possible.
pub(crate) const QUOTA_BYTES: usize = 1 << 30;
/// Maximum size of a stored payment channel. All hash locks, sub-channels and preimages together take less than 70 KiB,
/// and the remainder is for an app's data.
pub(crate) const RECORD_BYTES_MAX: usize = 96 << 10;
/// Added for each payment channel and sub-channel, whose task needs memory even if its record is tiny.
const TASK_BYTES: usize = 1 << 10;

/// Why a record is not stored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError {
    #[error(
        "the guard cannot store {0} bytes for one payment channel: the limit is {RECORD_BYTES_MAX} bytes; use \
         shorter nonces or less app data"
    )]
    TooLarge(usize),
    #[error(
        "the guard has reached its limit of {QUOTA_BYTES} bytes for this organisation; close some payment \
         channels, or configure another guard"
    )]
    Full,
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl From<WriteError> for WatchError {
    fn from(error: WriteError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<WriteError> for PublishError {
    fn from(error: WriteError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// The sizes of a watcher's records. They are computed from the records at startup, and never stored.
#[derive(Default)]
pub(crate) struct Usage(Mutex<Sizes>);

#[derive(Default)]
struct Sizes {
    /// The organisation and size of each record, by key.
    records: BTreeMap<Vec<u8>, (Arc<str>, usize)>,
    totals: BTreeMap<Arc<str>, usize>,
}

impl Sizes {
    fn total(&self, organisation: &str) -> usize {
        self.totals.get(organisation).copied().unwrap_or(0)
    }

    fn remove(&mut self, key: &[u8]) {
        if let Some((organisation, bytes)) = self.records.remove(key) {
            *self.totals.entry(organisation).or_default() -= bytes;
        }
    }

    fn set(&mut self, organisation: &str, key: &[u8], bytes: usize) {
        self.remove(key);
        let organisation: Arc<str> = organisation.into();
        *self.totals.entry(Arc::clone(&organisation)).or_default() += bytes;
        self.records.insert(key.to_vec(), (organisation, bytes));
    }
}

impl Usage {
    pub(crate) fn total(&self, organisation: &str) -> usize {
        self.0.lock().total(organisation)
    }

    pub(crate) fn set(&self, organisation: &str, key: &[u8], bytes: usize) {
        self.0.lock().set(organisation, key, bytes);
    }

    pub(crate) fn remove(&self, key: &[u8]) {
        self.0.lock().remove(key);
    }

    /// Like `set`, unless the record grows and the quota would be exceeded. Returns whether the size was set.
    fn try_set(&self, organisation: &str, key: &[u8], bytes: usize) -> bool {
        let mut sizes = self.0.lock();
        let before = sizes.records.get(key).map_or(0, |(_, bytes)| *bytes);
        let fits = bytes <= before || sizes.total(organisation) + (bytes - before) <= QUOTA_BYTES;
        if fits {
            sizes.set(organisation, key, bytes);
        }
        fits
    }
}

/// Returns the bytes that a payment channel's record counts towards the quota.
pub(super) fn counted_bytes(key: &[u8], record: &Watched) -> usize {
    key.len() + record.encoded_len() + (1 + record.subs.len()) * TASK_BYTES
}

impl Watcher {
    /// Returns a handle for a remote client, to which the limits apply.
    pub(crate) fn with_quota(self) -> Self {
        Self {
            has_quota: true,
            ..self
        }
    }

    pub(crate) fn usage(&self) -> &Usage {
        &self.shared.usage
    }

    /// Stores a client's change within the limits. The caller must hold the record's slot.
    pub(super) async fn store(
        &self,
        at: &FamilyId,
        family: &Family,
        fresh: Option<&PaymentChannelId>,
    ) -> Result<(), WriteError> {
        if self.has_quota {
            self.reserve(at, family.record())?;
        }
        let written = self.shared.persist(at, Some(family), fresh).await;
        if written.is_err() {
            self.shared.note_size(at, self.watched(at).as_ref());
        }
        Ok(written?)
    }

    /// Counts the record before it is written, so that concurrent requests cannot exceed the quota together.
    fn reserve(&self, at: &FamilyId, record: &Watched) -> Result<(), WriteError> {
        let stored = self.shared.slots.family(at);
        let stored_bytes = stored.map(|family| family.lock().record().encoded_len());
        // An earlier version may have stored a larger record, which must still accept newer states.
        let bytes_max =
            stored_bytes.map_or(RECORD_BYTES_MAX, |bytes| bytes.next_multiple_of(RECORD_BYTES_MAX));
        if record.encoded_len() > bytes_max {
            return Err(WriteError::TooLarge(record.encoded_len()));
        }
        let key = self.shared.record_key(at);
        let bytes = counted_bytes(&key, record);
        if self.usage().try_set(organisation(&at.owner), &key, bytes) {
            return Ok(());
        }
        let confirmer = self.confirmer.as_ref();
        let may_protect_funds =
            stored_bytes.is_some() && confirmer.is_none_or(|confirmer| confirmer.may_be_open(&at.channel));
        if may_protect_funds {
            return Ok(());
        }
        Err(WriteError::Full)
    }
}
