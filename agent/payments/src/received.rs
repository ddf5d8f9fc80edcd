//! A numbered log of received payments, from which applications can read the payments that they missed.
//!
//! ```text
//! task ──begin──> number and records ──write of the state──> end ──> readable
//! ```
//!
//! Tasks write concurrently, so a payment becomes readable only after all payments with lower numbers are readable.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::watch;

use super::{Payments, ReceivedPayment};
use crate::restore::first_number_after_restore;
use crate::wire::payments as wire;
use state::fold::state::{Record, after_prefix};
use state::fold::{Source as _, Writes, key};
use state::modules::settlement::states::Id;
use state::store::{Store, StoreError, View};

/// Number of payments retained. Older payments are reflected only in the balances.
pub const RECEIVED_KEPT: u64 = 1_000_000;
/// Old payments are pruned each time the log has grown by 1/`REMOVALS` of the retained count.
const REMOVALS: u64 = 100;
const RECORDS: &[u8] = b"received/";
/// Key prefix of the ranges that restores have skipped. The key ends with a range's end, and the value is its start.
const SKIPPED: &[u8] = b"skipped numbers/";
/// Key prefix of payments received in a payment channel that is not open yet.
const EARLY: &[u8] = b"early/";
/// Maximum number of records read per batch. Each holds up to 10,000 payments.
const MAX_BATCH_SIZE: usize = 16;

/// The on-disk log of received payments. Cheap to clone.
#[derive(Clone)]
pub(super) struct ReceivedLog(Arc<Shared>);

struct Shared {
    store: Store,
    numbers: Mutex<Sequence>,
    /// Number of the first payment that is not readable yet.
    readable: watch::Sender<u64>,
    kept: u64,
}

#[derive(Default)]
struct Sequence {
    next: u64,
    /// The first payment number of each write in progress.
    writing: BTreeSet<u64>,
    remove_at: u64,
    /// The numbers that restores have skipped, in ascending order.
    skipped: Vec<Range<u64>>,
}

/// Guards payments that are being written. They become readable on drop; a failed write leaves a gap in the numbers.
pub(super) struct WriteGuard {
    log: ReceivedLog,
    first: u64,
}

impl Drop for WriteGuard {
    fn drop(&mut self) {
        let mut numbers = self.log.0.numbers.lock();
        numbers.writing.remove(&self.first);
        let readable = numbers.writing.first().copied().unwrap_or(numbers.next);
        self.log.0.readable.send_replace(readable);
    }
}

impl ReceivedLog {
    pub(super) fn open(store: Store) -> Result<Self, StoreError> {
        Self::keeping(RECEIVED_KEPT, store)
    }

    fn keeping(kept: u64, store: Store) -> Result<Self, StoreError> {
        let skipped = skipped_ranges(&store)?;
        let after_restore = skipped.last().map_or(0, |range| range.end);
        let next = next_number(&store, &store.view()?)?.max(after_restore);
        let numbers = Sequence {
            next,
            remove_at: next,
            skipped,
            ..Sequence::default()
        };
        Ok(Self(Arc::new(Shared {
            store,
            numbers: Mutex::new(numbers),
            readable: watch::Sender::new(next),
            kept,
        })))
    }

    /// Skips all numbers that may have been used since the records were copied.
    pub(super) async fn skip_numbers(&self) -> Result<(), StoreError> {
        let (first, end) = {
            let mut numbers = self.0.numbers.lock();
            let (first, end) = (numbers.next, first_number_after_restore(numbers.next));
            numbers.next = end;
            numbers.writing.insert(first);
            numbers.skipped.push(first..end);
            (first, end)
        };
        let log = self.clone();
        let _writing = WriteGuard { log, first };
        let record = (key(&[SKIPPED, &end.to_be_bytes()]), Some(first.encode_to_vec()));
        self.0.store.write(Writes::from([record])).await
    }

    /// Returns the number at which the last `count` payments before `end` begin.
    fn count_back(&self, end: u64, count: u64) -> u64 {
        let mut first = end.saturating_sub(count);
        for range in self.0.numbers.lock().skipped.iter().rev() {
            if first < range.end {
                first = first.saturating_sub(range.end.saturating_sub(range.start));
            }
        }
        first
    }

    /// Assigns numbers to payments of one payment channel and adds their record to `writes`.
    pub(super) fn begin(&self, id: &Id, payments: &[ReceivedPayment], writes: &mut Writes) -> WriteGuard {
        let (first, next, must_remove) = {
            let mut numbers = self.0.numbers.lock();
            let first = numbers.next;
            numbers.next += payments.len() as u64;
            numbers.writing.insert(first);
            let must_remove = numbers.next >= numbers.remove_at;
            if must_remove {
                numbers.remove_at = numbers.next + self.0.kept / REMOVALS;
            }
            (first, numbers.next, must_remove)
        };
        let writing = WriteGuard {
            log: self.clone(),
            first,
        };
        if must_remove {
            let until = record_key(self.count_back(next, self.0.kept));
            // If the scan fails because of a disk error, the records are removed next time.
            let old = self.scan(&record_key(0), &until, usize::MAX).unwrap_or_default();
            writes.extend(old.into_iter().map(|(key, _)| (key, None)));
        }
        writes.insert(record_key(next - 1), Some(encode(id, payments)));
        writing
    }

    /// Returns up to `max` readable payments, starting at number `first`.
    fn read(&self, first: u64, max: usize) -> Result<Vec<(u64, ReceivedPayment)>, StoreError> {
        let readable = *self.0.readable.borrow();
        let mut found = Vec::new();
        let mut next = first;
        while next < readable && found.len() < max {
            let records = self.scan(&record_key(next), &record_key(readable), MAX_BATCH_SIZE)?;
            if records.is_empty() {
                break;
            }
            for (key, value) in records {
                let last = number(&key);
                let payments = decode(&self.0.store, &key, &value)?;
                let numbers = (last + 1).saturating_sub(payments.len() as u64)..=last;
                let from = next;
                found.extend(numbers.zip(payments).filter(|(number, _)| *number >= from));
                next = last + 1;
            }
        }
        found.truncate(max);
        Ok(found)
    }

    fn scan(&self, from: &[u8], to: &[u8], max: usize) -> Result<Vec<Record>, StoreError> {
        self.0.store.scan(from, to, max)
    }
}

impl Payments {
    /// Returns up to `max` payments to this member, starting at number `first`. Numbers increase from 0. A crash
    /// can leave a gap, and a restore leaves a large one. The last [`RECEIVED_KEPT`] payments are retained.
    pub fn received_from(&self, first: u64, max: usize) -> Result<Vec<(u64, ReceivedPayment)>, StoreError> {
        self.0.received_log.read(first, max)
    }

    /// Subscribes to the number of the first payment that is not readable yet.
    pub fn received_until(&self) -> watch::Receiver<u64> {
        self.0.received_log.0.readable.subscribe()
    }

    /// Returns the number from which to read the newest `count` payments.
    pub fn first_of_newest_received(&self, count: u64) -> u64 {
        let log = &self.0.received_log;
        let end = *log.0.readable.borrow();
        log.count_back(end, count)
    }
}

/// Returns the record key for payments received before the payment channel is open.
pub(super) fn early_key(id: &Id) -> Vec<u8> {
    key(&[EARLY, id])
}

pub(super) fn encode(id: &Id, payments: &[ReceivedPayment]) -> Vec<u8> {
    let payments = payments.iter().map(|payment| wire::ReceivedPayment {
        asset: payment.asset.clone(),
        amount: payment.amount,
        reference: payment.reference.clone(),
    });
    let record = wire::ReceivedPayments {
        id: id.clone(),
        payments: payments.collect(),
    };
    record.encode_to_vec()
}

fn decode(store: &Store, key: &[u8], value: &[u8]) -> Result<Vec<ReceivedPayment>, StoreError> {
    let record: wire::ReceivedPayments = store.decode(key, value)?;
    let payments = record.payments.into_iter().map(|payment| ReceivedPayment {
        id: record.id.clone(),
        asset: payment.asset,
        amount: payment.amount,
        reference: payment.reference,
    });
    Ok(payments.collect())
}

/// Returns the key of the record whose last payment has the number `last`.
fn record_key(last: u64) -> Vec<u8> {
    key(&[RECORDS, &last.to_be_bytes()])
}

fn number(key: &[u8]) -> u64 {
    let number = key.last_chunk().copied().unwrap_or_default();
    u64::from_be_bytes(number)
}

fn skipped_ranges(store: &Store) -> Result<Vec<Range<u64>>, StoreError> {
    let range = |(key, value): Record| Ok(store.decode::<u64>(&key, &value)?..number(&key));
    store.scan_prefix(SKIPPED)?.into_iter().map(range).collect()
}

/// Finds the highest number on disk by binary search and returns the next one.
fn next_number(store: &Store, view: &View) -> Result<u64, StoreError> {
    let end = after_prefix(RECORDS);
    let (mut low, mut high) = (0, u64::MAX);
    while low < high {
        let middle = low + (high - low) / 2;
        let found = view.scan(&record_key(middle), &end, 1);
        match found.map_err(|error| store.error(error.to_string()))?.first() {
            Some((key, _)) => low = number(key) + 1,
            None => high = middle,
        }
    }
    Ok(low)
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    use bytes::Bytes;
    use redb::{Builder, DatabaseError};
    use tokio::time::{sleep, timeout};

    use super::*;
    use state::crash::disk::{Disk, Trouble};
    use state::crash::open;

    fn payments(amounts: impl IntoIterator<Item = u64>) -> Vec<ReceivedPayment> {
        let payment = |amount| ReceivedPayment {
            id: Bytes::from_static(&[1]),
            asset: "eur".to_owned(),
            amount,
            reference: Bytes::new(),
        };
        amounts.into_iter().map(payment).collect()
    }

    async fn add(log: &ReceivedLog, amounts: impl IntoIterator<Item = u64>) {
        let mut writes = Writes::new();
        let writing = log.begin(&Bytes::from_static(&[1]), &payments(amounts), &mut writes);
        log.0.store.write(writes).await.unwrap();
        drop(writing);
    }

    fn read(log: &ReceivedLog, first: u64, max: usize) -> Vec<(u64, u64)> {
        let found = log.read(first, max).unwrap().into_iter();
        found.map(|(number, payment)| (number, payment.amount)).collect()
    }

    #[tokio::test]
    async fn payments_are_readable_from_any_number_after_restart() {
        let store = open(&Disk::default());
        let log = ReceivedLog::open(store.clone()).unwrap();
        assert_eq!(read(&log, 0, 9), []);
        add(&log, [10, 11, 12]).await;
        add(&log, [13]).await;
        assert_eq!(read(&log, 0, 9), [(0, 10), (1, 11), (2, 12), (3, 13)]);
        assert_eq!(read(&log, 1, 2), [(1, 11), (2, 12)]);
        let log = ReceivedLog::open(store).unwrap();
        add(&log, [14]).await;
        assert_eq!(read(&log, 3, 9), [(3, 13), (4, 14)]);
        assert_eq!(read(&log, 5, 9), []);
    }

    /// Otherwise a reader would treat the earlier payment as missing.
    #[tokio::test]
    async fn payment_becomes_readable_after_its_predecessors() {
        let log = ReceivedLog::open(open(&Disk::default())).unwrap();
        let mut writes = Writes::new();
        let slow = log.begin(&Bytes::from_static(&[1]), &payments([10]), &mut writes);
        add(&log, [11]).await;
        assert_eq!(read(&log, 0, 9), []);
        log.0.store.write(writes).await.unwrap();
        drop(slow);
        assert_eq!(read(&log, 0, 9), [(0, 10), (1, 11)]);
    }

    /// An error would disable the payment channel until the next restart.
    #[tokio::test]
    async fn numbering_succeeds_while_disk_is_unreadable() {
        let (disk, is_opened) = (Disk::default(), AtomicBool::new(false));
        let opened = disk.clone();
        let open_once = move || {
            if is_opened.swap(true, Ordering::Relaxed) {
                return Err(DatabaseError::DatabaseAlreadyOpen);
            }
            Builder::new().create_with_backend(opened.clone())
        };
        let store = Store::reopening(open_once, Path::new("own")).unwrap();
        let log = ReceivedLog::open(store.clone()).unwrap();
        disk.fail(Some(Trouble::Full));
        let waiting = store.clone();
        let waiting =
            tokio::spawn(async move { waiting.write(Writes::from([(vec![1], Some(vec![1]))])).await });
        let failed = async {
            while store.view().is_ok() {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(Duration::from_secs(30), failed)
            .await
            .expect("the disk should fail");
        let mut writes = Writes::new();
        drop(log.begin(&Bytes::from_static(&[1]), &payments([10]), &mut writes));
        assert_eq!(writes.len(), 1);
        waiting.abort();
    }

    #[tokio::test]
    async fn oldest_payments_are_pruned() {
        let log = ReceivedLog::keeping(100, open(&Disk::default())).unwrap();
        for _ in 0..50 {
            add(&log, 0..7).await;
        }
        let kept = log
            .scan(&record_key(0), &after_prefix(RECORDS), usize::MAX)
            .unwrap();
        assert_eq!(kept.len(), 15, "those with the last 100 of 350");
        assert_eq!(read(&log, 0, 1)[0].0, 245);
        assert_eq!(read(&log, 349, 9), [(349, 6)]);
    }

    /// Restores a copy of `backup`, and returns the copy's log.
    async fn restore(backup: &Store, kept: u64) -> ReceivedLog {
        let copy = open(&Disk::default());
        let records = backup.scan(b"", &[0xff], usize::MAX).unwrap().into_iter();
        let records = records.map(|(key, value)| (key, Some(value)));
        copy.write(records.collect()).await.unwrap();
        crate::mark_restored(&copy).await.unwrap();
        ReceivedLog::keeping(kept, copy).unwrap()
    }

    #[tokio::test]
    async fn reader_misses_no_payment_after_restores_in_any_order() {
        let oldest = open(&Disk::default());
        add(&ReceivedLog::open(oldest.clone()).unwrap(), [1]).await;
        let mut backups = vec![oldest];
        let mut position = 1000; // the reader has seen payments that no backup has
        for (amount, index) in (10..).zip([0, 0, 1, 0, 3, 2]) {
            let log = restore(&backups[index], RECEIVED_KEPT).await;
            assert!(position <= *log.0.readable.borrow());
            add(&log, [amount]).await;
            let [(number, found)] = read(&log, position, 9)[..] else {
                panic!("the reader should get exactly the new payment of {amount}");
            };
            assert_eq!(found, amount);
            position = number + 1;
            backups.push(log.0.store.clone());
        }
    }

    #[tokio::test]
    async fn running_log_skips_numbers_durably() {
        let store = open(&Disk::default());
        let log = ReceivedLog::keeping(2, store.clone()).unwrap();
        add(&log, [1]).await;
        log.skip_numbers().await.unwrap();
        let end = *log.0.readable.borrow();
        assert_eq!(*ReceivedLog::open(store).unwrap().0.readable.borrow(), end);
        add(&log, [2]).await;
        assert!(end > 1 << 40);
        assert_eq!(read(&log, 0, 9), [(0, 1), (end, 2)]);
    }

    #[tokio::test]
    async fn skipped_numbers_do_not_count_as_payments() {
        let backup = open(&Disk::default());
        let log = ReceivedLog::open(backup.clone()).unwrap();
        for amount in 0..3 {
            add(&log, [amount]).await;
        }
        let log = restore(&backup, 4).await;
        add(&log, [3]).await;
        let log = restore(&log.0.store, 4).await;
        add(&log, [4]).await;
        let amounts = |first| -> Vec<_> {
            read(&log, first, 9)
                .into_iter()
                .map(|(_, amount)| amount)
                .collect()
        };
        assert_eq!(amounts(0), [1, 2, 3, 4], "only the oldest payment is pruned");
        let end = *log.0.readable.borrow();
        assert_eq!(amounts(log.count_back(end, 1)), [4]);
        assert_eq!(amounts(log.count_back(end, 3)), [2, 3, 4]);
    }
}
