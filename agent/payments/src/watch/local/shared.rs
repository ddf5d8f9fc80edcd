//! The shared state of a watcher: its store, events and payment channels.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::stream::BoxStream;
use parking_lot::Mutex;
use prost::Message as _;
use tokio_util::sync::CancellationToken;

use super::family::Family;
use super::follow::follow;
use super::quota::{Usage, counted_bytes};
use super::slots::{Entry, FamilyId, Slots, TaskTokens, organisation};
use super::swaps::SwapStore;
use crate::watch::{AdjudicatorEvent, EventSubscriber, PaymentChannelId, Registerer, WatchError};
use crate::wire::guard::Watched;
use state::account::ChannelTag;
use state::fold::{Writes, key};
use state::store::{Store, StoreError};

const WATCHED: &[u8] = b"watch/";
const CURSORS: &[u8] = b"event/";
const ID_BYTES: usize = 32;

/// Shared by all handles and tasks of a watcher.
pub(super) struct Shared {
    pub(super) store: Store,
    pub(super) channel: ChannelTag,
    pub(super) events: Arc<dyn EventSubscriber>,
    pub(super) registerer: Arc<dyn Registerer>,
    pub(super) slots: Slots,
    pub(super) swaps: SwapStore,
    pub(super) usage: Arc<Usage>,
    /// Cancelled when the last handle is dropped.
    pub(super) over: CancellationToken,
}

impl Shared {
    /// Loads all stored payment channels for this ordering channel.
    pub(super) fn records(&self) -> Result<Vec<(FamilyId, Watched)>, StoreError> {
        let prefix = key(&[WATCHED, &self.channel.0]);
        let id = |key: &[u8]| {
            let (channel, owner) = key[prefix.len()..].split_at_checked(ID_BYTES)?;
            Some(FamilyId {
                channel: PaymentChannelId::copy_from_slice(channel),
                owner: Arc::from(std::str::from_utf8(owner).ok()?),
            })
        };
        let read = |(key, value): (Vec<u8>, Vec<u8>)| {
            let id = id(&key).ok_or_else(|| self.store.unreadable(&key, &"invalid key"))?;
            Ok((id, self.store.decode(&key, &value)?))
        };
        self.store.scan_prefix(&prefix)?.into_iter().map(read).collect()
    }

    /// Returns the key under which a client's cursor for `id` is stored.
    pub(super) fn cursor_key(&self, id: &PaymentChannelId, owner: &str) -> Vec<u8> {
        self.key(CURSORS, id, owner)
    }

    pub(super) fn record_key(&self, at: &FamilyId) -> Vec<u8> {
        self.key(WATCHED, &at.channel, &at.owner)
    }

    /// Counts a stored or deleted record towards its organisation's quota.
    pub(super) fn note_size(&self, at: &FamilyId, record: Option<&Watched>) {
        let key = self.record_key(at);
        match record {
            Some(record) => self
                .usage
                .set(organisation(&at.owner), &key, counted_bytes(&key, record)),
            None => self.usage.remove(&key),
        }
    }

    fn key(&self, area: &[u8], id: &PaymentChannelId, owner: &str) -> Vec<u8> {
        key(&[area, &self.channel.0, id, owner.as_bytes()])
    }

    /// Stores the current record, and resets the cursors of the ids in `fresh`.
    pub(super) async fn persist(
        &self,
        at: &FamilyId,
        family: Option<&Family>,
        fresh: Option<&PaymentChannelId>,
    ) -> Result<(), StoreError> {
        let record = family.map(|family| family.record().encode_to_vec());
        let record = (self.record_key(at), record);
        let cursor = fresh.map(|id| (self.cursor_key(id, &at.owner), None));
        let writes: Writes = std::iter::once(record).chain(cursor).collect();
        self.store.write(writes).await?;
        self.note_size(at, family.map(Family::record));
        Ok(())
    }

    /// Subscribes to the events of `id`, starting at number `first` or else at the latest past event.
    pub(super) async fn subscribe(
        &self,
        ct: &CancellationToken,
        id: &PaymentChannelId,
        first: Option<u64>,
    ) -> Result<BoxStream<'static, AdjudicatorEvent>, WatchError> {
        let subscribed = match first {
            None => self.events.subscribe(ct.clone(), id.clone()),
            Some(first) => self.events.subscribe_from(ct.clone(), id.clone(), first),
        };
        ct.run_until_cancelled(subscribed)
            .await
            .unwrap_or(Err(WatchError::Cancelled))
    }

    /// Starts watching a stored payment channel. The caller puts the entry into its slot.
    pub(super) fn start_tasks(self: &Arc<Self>, at: &FamilyId, family: Family) -> Entry {
        let watched = family.watched();
        self.slots.note_subs(at, &[], &watched);
        let running: BTreeMap<_, _> = watched.into_iter().map(|id| (id, self.running())).collect();
        let family = Arc::new(Mutex::new(family));
        self.slots.show(at, &family);
        // Start the tasks last, since they need the states.
        for (id, running) in &running {
            self.follow(at, id, running, None);
        }
        Entry { family, running }
    }

    /// Creates the tokens that stop the tasks of a payment channel or sub-channel.
    pub(super) fn running(&self) -> TaskTokens {
        let stopped = self.over.child_token();
        TaskTokens {
            ends: stopped.child_token(),
            stopped,
        }
    }

    /// Starts the task that responds to the events of `id`.
    pub(super) fn follow(
        self: &Arc<Self>,
        at: &FamilyId,
        id: &PaymentChannelId,
        running: &TaskTokens,
        events: Option<BoxStream<'static, AdjudicatorEvent>>,
    ) {
        // Boxed, because the future would otherwise take three times its size.
        let following = Box::pin(follow(Arc::clone(self), at.clone(), id.clone(), events));
        let following = supervisor::Task::scoped("payment channel watcher").run(following);
        tokio::spawn(running.stopped.clone().run_until_cancelled_owned(following));
    }
}
