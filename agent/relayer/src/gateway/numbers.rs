//! Request numbers, which are never reused even after a crash, and the count of signed requests.
//!
//! Numbers are reserved in ranges, since a sync per request would take longer than the request itself. A crash wastes
//! the rest of a range. Ranges grow with the number of requests. Signed requests are counted separately, because some
//! numbers are skipped.
//!
//! | key | value |
//! |---|---|
//! | `relay/numbers/{session}{supplier}` | first unreserved number (8 bytes), last beat of the session (8 bytes) |
//! | `relay/signed/{session}{supplier}` | count of signed requests when that range was reserved (8 bytes), the same beat (8 bytes) |

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use services::Account;
use services::fold::{Source as _, Writes};
use services::store::Store;
use tokio::sync::Mutex;

use crate::channel::ChannelError;

/// Key ranges of the records.
const NUMBERS: [&[u8]; 2] = [b"relay/numbers/", b"relay/numbers0"];
const SIGNED: [&[u8]; 2] = [b"relay/signed/", b"relay/signed0"];
const RANGE_MIN: u64 = 64;
/// Minimum skip distance, larger than the number of requests in any session.
const SKIPPED_MIN: u64 = 1 << 32;

/// The sequence of request numbers for one supplier in one session.
pub(super) struct RequestSequence {
    records: Store,
    /// Key suffix: session ID and supplier.
    part: Vec<u8>,
    last_beat: u64,
    next: AtomicU64,
    signed: AtomicU64,
    /// The first unreserved number.
    reserved: AtomicU64,
    /// The number at which the next range is reserved.
    renew_at: AtomicU64,
    renewing: Mutex<()>,
    are_resumed: bool,
    may_skip: AtomicBool,
}

impl RequestSequence {
    /// Continues after the last reserved range.
    pub(super) fn open(
        records: &Store,
        session: &[u8],
        supplier: Account,
        last_beat: u64,
    ) -> Result<Self, ChannelError> {
        let (part, view) = ([session, &supplier.0].concat(), records.view()?);
        let stored = |area: &[u8]| {
            let record = view.get(&[area, &part].concat());
            let record = record.map_err(|error| ChannelError(error.to_string()))?;
            Ok::<_, ChannelError>(record.as_deref().and_then(read).map(|(value, _)| value))
        };
        let next = stored(NUMBERS[0])?.unwrap_or_default();
        let signed = stored(SIGNED[0])?.unwrap_or(next); // the first release did not store the count
        Ok(Self {
            records: records.clone(),
            part,
            last_beat,
            next: AtomicU64::new(next),
            signed: AtomicU64::new(signed),
            reserved: AtomicU64::new(next),
            renew_at: AtomicU64::new(u64::MAX),
            renewing: Mutex::default(),
            are_resumed: false,
            may_skip: AtomicBool::new(false),
        })
    }

    /// Sets whether a previous run used the session, in which case the records may since have been restored from a
    /// backup.
    pub(super) fn resumed(mut self, are_resumed: bool) -> Self {
        (self.are_resumed, self.may_skip) = (are_resumed, are_resumed.into());
        self
    }

    /// Whether more requests may have been signed than are counted.
    pub(super) fn are_resumed(&self) -> bool {
        self.are_resumed
    }

    /// Returns the next number, and whether [`renew`](Self::renew) should be called in the background.
    pub(super) async fn take(&self) -> Result<(u64, bool), ChannelError> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        if number >= self.reserved.load(Ordering::Acquire) {
            self.reserve(number).await?;
        }
        self.signed.fetch_add(1, Ordering::Relaxed);
        Ok((number, number == self.renew_at.load(Ordering::Relaxed)))
    }

    /// Reserves the next range.
    pub(super) async fn renew(&self) -> Result<(), ChannelError> {
        self.reserve(self.reserved.load(Ordering::Acquire)).await
    }

    /// Reserves a range that starts at `number`, unless it is already reserved.
    async fn reserve(&self, number: u64) -> Result<(), ChannelError> {
        let _one_at_a_time = self.renewing.lock().await;
        if number < self.reserved.load(Ordering::Acquire) {
            return Ok(());
        }
        let range = RANGE_MIN + self.signed() / 8;
        self.write(number + range).await?;
        self.renew_at.store(number + range / 2, Ordering::Relaxed);
        self.reserved.store(number + range, Ordering::Release);
        Ok(())
    }

    /// Skips far ahead when the supplier reports `number` as a duplicate. This can legitimately happen once, after
    /// restoring an old copy of the records. Otherwise the report is treated like any other refusal.
    pub(super) fn skip(&self, number: u64, random: u32) {
        if self.may_skip.swap(false, Ordering::Relaxed) {
            let skipped = SKIPPED_MIN + (u64::from(random) << 8); // avoids the numbers used after an earlier restore
            self.next
                .fetch_max(number.saturating_add(skipped), Ordering::Relaxed);
        }
    }

    /// Decrements the count for a request that did not reach the supplier.
    pub(super) fn unsent(&self) {
        self.signed.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the number of signed requests. A crash loses the most recent counts.
    pub(super) fn signed(&self) -> u64 {
        self.signed.load(Ordering::Relaxed)
    }

    /// Releases the rest of the range. No number may be taken afterwards.
    pub(super) async fn close(&self) -> Result<(), ChannelError> {
        let _one_at_a_time = self.renewing.lock().await;
        if self.reserved.load(Ordering::Acquire) == 0 {
            return Ok(()); // no number was ever used
        }
        self.write(self.next.load(Ordering::Relaxed)).await
    }

    async fn write(&self, reserved: u64) -> Result<(), ChannelError> {
        let record = |area: &[u8], value: u64| {
            let value = [value.to_be_bytes(), self.last_beat.to_be_bytes()].concat();
            ([area, &self.part].concat(), Some(value))
        };
        let writes = Writes::from([record(NUMBERS[0], reserved), record(SIGNED[0], self.signed())]);
        Ok(self.records.write(writes).await?)
    }
}

fn read(value: &[u8]) -> Option<(u64, u64)> {
    let (value, last_beat) = value.split_first_chunk()?;
    let last_beat = last_beat.try_into().ok()?;
    Some((u64::from_be_bytes(*value), u64::from_be_bytes(last_beat)))
}

/// Removes the records of sessions whose last beat has passed.
pub(super) async fn forget_old(records: &Store, beat: u64) -> Result<(), ChannelError> {
    let is_old = |value: &[u8]| read(value).is_none_or(|(_, last_beat)| last_beat < beat);
    let mut writes = Writes::new();
    for [from, to] in [NUMBERS, SIGNED] {
        let found = records.scan(from, to, usize::MAX)?;
        let old = found.into_iter().filter(|(_, value)| is_old(value));
        writes.extend(old.map(|(key, _)| (key, None)));
    }
    if writes.is_empty() {
        return Ok(());
    }
    Ok(records.write(writes).await?)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn open(records: &Store) -> RequestSequence {
        RequestSequence::open(records, &[1; 32], Account([2; 32]), 100).unwrap()
    }

    #[tokio::test]
    async fn numbers_are_never_reused_after_a_crash() {
        let folder = tempfile::tempdir().unwrap();
        let records = Store::open(&folder.path().join("own.redb")).unwrap();
        let mut used = BTreeSet::new();
        for taken in [1, 64, 65, 300, 1000] {
            let numbers = open(&records); // the previous sequence was dropped without being closed
            for _ in 0..taken {
                let (number, is_low) = numbers.take().await.unwrap();
                assert!(used.insert(number), "{number}");
                if is_low {
                    numbers.renew().await.unwrap();
                }
            }
            assert!(
                numbers.signed() <= used.len() as u64,
                "no claim of more is believed"
            );
        }
        let lost = used.last().unwrap() + 1 - used.len() as u64;
        assert!(lost < 500, "{lost}");
    }

    #[tokio::test]
    async fn clean_shutdown_skips_no_numbers() {
        let folder = tempfile::tempdir().unwrap();
        let records = Store::open(&folder.path().join("own.redb")).unwrap();
        for expected in 0..3 {
            let numbers = open(&records);
            assert_eq!(numbers.take().await.unwrap().0, expected);
            numbers.close().await.unwrap();
        }
        assert_eq!(open(&records).signed(), 3);
    }

    /// Claims above the signed count are challenged, so the supplier must not be able to influence that count.
    #[tokio::test]
    async fn repeated_duplicate_reports_skip_once_and_keep_the_count() {
        let folder = tempfile::tempdir().unwrap();
        let records = Store::open(&folder.path().join("own.redb")).unwrap();
        for (are_resumed, skips) in [(false, 0), (true, 1)] {
            let numbers = open(&records).resumed(are_resumed);
            let (signed, mut last, mut skipped) = (numbers.signed(), None, 0);
            for _ in 0..20 {
                let (number, _) = numbers.take().await.unwrap();
                skipped += u64::from(last.is_some_and(|last| number != last + 1));
                numbers.skip(number, 7);
                last = Some(number);
            }
            assert_eq!((skipped, numbers.signed()), (skips, signed + 20));
            numbers.close().await.unwrap();
        }
        assert_eq!(open(&records).signed(), 40);
    }

    #[tokio::test]
    async fn first_release_numbers_count_as_signed() {
        let folder = tempfile::tempdir().unwrap();
        let records = Store::open(&folder.path().join("own.redb")).unwrap();
        let key = [NUMBERS[0], &[1; 32], &[2; 32]].concat();
        let value = [7u64.to_be_bytes(), 100u64.to_be_bytes()].concat();
        records.write(Writes::from([(key, Some(value))])).await.unwrap();
        let numbers = open(&records);
        assert_eq!((numbers.signed(), numbers.take().await.unwrap().0), (7, 7));
    }

    #[tokio::test]
    async fn numbers_are_deleted_with_their_session() {
        let folder = tempfile::tempdir().unwrap();
        let records = Store::open(&folder.path().join("own.redb")).unwrap();
        let numbers = open(&records);
        numbers.take().await.unwrap();
        numbers.close().await.unwrap();
        forget_old(&records, 100).await.unwrap();
        assert!(open(&records).signed() > 0);
        forget_old(&records, 101).await.unwrap();
        assert_eq!(open(&records).signed(), 0);
    }
}
