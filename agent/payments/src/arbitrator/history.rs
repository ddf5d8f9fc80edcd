//! The history of a member's closed payment channels, with one record for each.
//!
//! | key | record |
//! |---|---|
//! | `history/totals` | [`CloseTotals`] |
//! | `history/skipped` | the lowest number for new records, after a restore |
//! | `history/at/{number}` | [`ClosedChannel`] |
//! | `history/id/{payment channel}` | the channel's record number |
//!
//! An updated record moves to the next number. A listing therefore contains each payment channel once, and a reader
//! that resumes after its last number sees every change.

use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt as _};
use prost::Message;
use tokio::sync::{Mutex, watch};

use crate::restore::first_number_after_restore;
use crate::wire::arbitrator::{CloseKind, CloseTotals, ClosedChannel, ContractOutcome};
use state::fold::state::after_prefix;
use state::fold::{Source as _, Writes, key};
use state::store::{Store, StoreError, View};

/// Maximum number of payment channels in the history. A full history takes a few megabytes, or 150 MB if every channel
/// has the maximum number of locks.
pub const CLOSED_KEPT: u64 = 10_000;

const TOTALS: &[u8] = b"history/totals";
const SKIPPED: &[u8] = b"history/skipped";
const RECORDS: &[u8] = b"history/at/";
const NUMBERS: &[u8] = b"history/id/";

/// A member's most recent [`CLOSED_KEPT`] closed payment channels. Cheap to clone.
#[derive(Clone)]
pub struct CloseHistory(Arc<Shared>);

struct Shared {
    store: Store,
    kept_max: u64,
    /// Held until a record is on disk, so that readers never see a temporary gap in the numbering.
    writing: Mutex<()>,
    changed: watch::Sender<()>,
}

impl CloseHistory {
    pub(super) fn new(store: Store, kept_max: u64) -> Self {
        Self(Arc::new(Shared {
            store,
            kept_max,
            writing: Mutex::default(),
            changed: watch::Sender::new(()),
        }))
    }

    /// Skips all numbers that may have been used since the records in `store` were copied. Does not write the totals,
    /// which a running history may be updating.
    pub(crate) async fn skip_numbers(store: &Store) -> Result<(), StoreError> {
        let next = Self::new(store.clone(), CLOSED_KEPT).totals()?.next;
        let record = (
            SKIPPED.to_vec(),
            Some(first_number_after_restore(next).encode_to_vec()),
        );
        store.write(Writes::from([record])).await
    }

    pub(crate) fn contains(store: &Store, id: &[u8]) -> Result<bool, StoreError> {
        Ok(store.get(&number_key(id))?.is_some())
    }

    /// Returns up to `max` records, starting at number `first`.
    pub fn list(&self, first: u64, max: usize) -> Result<Vec<ClosedChannel>, StoreError> {
        let store = &self.0.store;
        let records = store.scan(&record_key(first), &after_prefix(RECORDS), max)?;
        let decode = |(key, value): &(Vec<u8>, Vec<u8>)| store.decode(key, value);
        records.iter().map(decode).collect()
    }

    /// Streams the records starting at number `first`, followed by each new or updated record. Ends only after an
    /// error.
    pub fn follow(&self, first: u64) -> BoxStream<'static, Result<ClosedChannel, StoreError>> {
        let begin = (self.clone(), self.0.changed.subscribe(), first);
        let records = stream::try_unfold(begin, |(history, mut changed, next)| async move {
            loop {
                changed.mark_unchanged();
                if let Some(record) = history.list(next, 1)?.pop() {
                    let next = record.number + 1;
                    return Ok(Some((record, (history, changed, next))));
                }
                let _ = changed.changed().await; // `history` keeps the sender alive
            }
        });
        records.boxed()
    }

    /// Returns `None` if the payment channel is still open or has been evicted from the history.
    pub fn get(&self, id: &[u8]) -> Result<Option<ClosedChannel>, StoreError> {
        // Read from a single snapshot, because the record may move.
        let view = self.0.store.view()?;
        match self.read::<u64>(&view, &number_key(id))? {
            Some(number) => self.read(&view, &record_key(number)),
            None => Ok(None),
        }
    }

    /// Returns the totals, including payment channels evicted from the history.
    pub fn totals(&self) -> Result<CloseTotals, StoreError> {
        let view = self.0.store.view()?;
        let mut totals: CloseTotals = self.read(&view, TOTALS)?.unwrap_or_default();
        totals.next = totals.next.max(self.read(&view, SKIPPED)?.unwrap_or(0));
        Ok(totals)
    }

    fn read<M: Message + Default>(&self, view: &View, key: &[u8]) -> Result<Option<M>, StoreError> {
        let store = &self.0.store;
        let value = view.get(key).map_err(|error| store.error(error.to_string()))?;
        value.map(|value| store.decode(key, &value)).transpose()
    }

    /// Stores the current status of a payment channel if it has changed. The record is durable on return.
    pub(super) async fn record(&self, seen: ClosedChannel) -> Result<(), StoreError> {
        // Check without the lock first, so that a full disk blocks only callers with changes to write.
        if merge(self.get(&seen.id)?.as_ref(), seen.clone()).is_none() {
            return Ok(());
        }
        let _writing = self.0.writing.lock().await;
        let stored = self.get(&seen.id)?;
        let Some(mut record) = merge(stored.as_ref(), seen) else {
            return Ok(());
        };
        let mut totals = self.totals()?;
        let mut writes = Writes::new();
        match &stored {
            Some(stored) => drop(writes.insert(record_key(stored.number), None)),
            None if totals.kept < self.0.kept_max => totals.kept += 1,
            None => {
                for oldest in self.list(0, 1)? {
                    writes.extend([(record_key(oldest.number), None), (number_key(&oldest.id), None)]);
                }
            }
        }
        record.number = totals.next;
        count(&mut totals, stored.as_ref(), &record);
        writes.extend([
            (record_key(record.number), Some(record.encode_to_vec())),
            (number_key(&record.id), Some(record.number.encode_to_vec())),
            (TOTALS.to_vec(), Some(totals.encode_to_vec())),
        ]);
        self.0.store.write(writes).await?;
        self.0.changed.send_replace(());
        Ok(())
    }
}

fn record_key(number: u64) -> Vec<u8> {
    key(&[RECORDS, &number.to_be_bytes()])
}

fn number_key(id: &[u8]) -> Vec<u8> {
    key(&[NUMBERS, id])
}

/// Returns the record that replaces `stored`, or `None` if nothing changed. `seen` may be less complete after a
/// restart: the member deletes its states at payout, and the replica may be rebuilding.
fn merge(stored: Option<&ClosedChannel>, mut seen: ClosedChannel) -> Option<ClosedChannel> {
    let Some(stored) = stored else {
        return Some(seen);
    };
    if stored.is_resolved {
        return None;
    }
    if progress(&seen) < progress(stored) {
        seen = ClosedChannel {
            is_resolved: seen.is_resolved,
            ..stored.clone()
        };
    }
    if stored.kind() == CloseKind::OldState {
        seen.kind = stored.kind;
    }
    seen.number = stored.number;
    seen.own_version = seen.own_version.max(stored.own_version);
    seen.partner_name.clone_from(&stored.partner_name);
    (seen != *stored).then_some(seen)
}

/// Returns a value that increases as the close progresses on the ordering channel.
pub(super) fn progress(record: &ClosedChannel) -> (u64, usize) {
    let contracts = record.contracts.iter();
    let ended = contracts.filter(|result| result.outcome() != ContractOutcome::Pending);
    (record.version, ended.count())
}

fn count(totals: &mut CloseTotals, stored: Option<&ClosedChannel>, record: &ClosedChannel) {
    totals.next += 1;
    if let Some(before) = stored.and_then(|stored| totals.channels.get_mut(&stored.kind)) {
        *before = before.saturating_sub(1);
    }
    *totals.channels.entry(record.kind).or_default() += 1;
    for contract in record.contracts.iter().filter(|_| record.is_resolved) {
        *totals.contracts.entry(contract.outcome).or_default() += 1;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use futures::FutureExt as _;

    use super::*;
    use state::crash::{self, disk::Disk};

    fn closed(id: u8, kind: CloseKind, version: u64) -> ClosedChannel {
        ClosedChannel {
            id: vec![id; 32].into(),
            kind: kind.into(),
            version,
            ..ClosedChannel::default()
        }
    }

    fn listed(history: &CloseHistory) -> Vec<(u64, u8)> {
        let records = history.list(0, 9).unwrap().into_iter();
        records.map(|record| (record.number, record.id[0])).collect()
    }

    #[tokio::test]
    async fn updated_record_moves_to_end_and_is_streamed() {
        let history = CloseHistory::new(crash::open(&Disk::default()), 9);
        let mut follower = history.follow(0);
        for id in [1, 2, 1] {
            history.record(closed(id, CloseKind::Remote, 3)).await.unwrap();
        }
        assert_eq!(listed(&history), [(0, 1), (1, 2)], "the same is no change");
        for number in [0, 1] {
            assert_eq!(follower.next().await.unwrap().unwrap().number, number);
        }
        assert!(follower.next().now_or_never().is_none());
        history.record(closed(1, CloseKind::OldState, 4)).await.unwrap();
        assert_eq!(listed(&history), [(1, 2), (2, 1)]);
        assert_eq!(follower.next().await.unwrap().unwrap().version, 4);
        let each_once = [CloseKind::Remote, CloseKind::OldState].map(|kind| (kind.into(), 1));
        assert_eq!(history.totals().unwrap().channels, BTreeMap::from(each_once));
    }

    #[tokio::test]
    async fn oldest_record_is_evicted_but_still_counted() {
        let history = CloseHistory::new(crash::open(&Disk::default()), 2);
        for id in 1..=4 {
            history.record(closed(id, CloseKind::Local, 1)).await.unwrap();
        }
        assert_eq!(listed(&history), [(2, 3), (3, 4)]);
        assert_eq!(history.get(&[2; 32]).unwrap(), None);
        let records = history.0.store.view().unwrap().scan(b"history/", b"i", 99);
        assert_eq!(records.unwrap().len(), 1 + 2 * 2, "nothing is left of the others");
        let totals = history.totals().unwrap();
        assert_eq!(totals.channels[&i32::from(CloseKind::Local)], 4);
    }

    #[test]
    fn merge_keeps_facts_known_before_restart() {
        let stored = ClosedChannel {
            own_version: 3,
            partner_name: "alice".to_owned(),
            ..closed(1, CloseKind::OldState, 3)
        };
        for version in [1, 3] {
            assert_eq!(merge(Some(&stored), closed(1, CloseKind::Remote, version)), None);
        }
        let ended = ClosedChannel {
            is_resolved: true,
            ..closed(1, CloseKind::Remote, 3)
        };
        let resolved = merge(Some(&stored), ended).unwrap();
        let expected = ClosedChannel {
            is_resolved: true,
            ..stored
        };
        assert_eq!(resolved, expected);
        assert_eq!(merge(Some(&resolved), closed(1, CloseKind::Local, 9)), None);
    }

    #[tokio::test]
    async fn record_after_restore_follows_all_lost_numbers() {
        let store = crash::open(&Disk::default());
        let history = CloseHistory::new(store.clone(), 9);
        history.record(closed(1, CloseKind::Local, 1)).await.unwrap();
        crate::mark_restored(&store).await.unwrap();
        history.record(closed(2, CloseKind::Local, 1)).await.unwrap();
        let resumed = history.list(1_000_000, 9).unwrap();
        let ids: Vec<_> = resumed.iter().map(|record| record.id[0]).collect();
        assert_eq!(ids, [2]);
        assert_eq!(listed(&history).len(), 2);
    }
}
