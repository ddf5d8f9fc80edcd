//! Bounds the dates of bookings with the agent's own clock.
//!
//! Anyone can put an order into an envelope with any timestamp. The agent therefore records its height once a day, at a
//! time when it is current. Later blocks cannot be from an earlier day, and earlier blocks not from a later time.

use std::time::{Duration, SystemTime};

use prost::Message as _;
use tokio::time::sleep;

use super::Member;
use state::fold::{Writes, key};
use state::store::{Store, StoreError};

const MARKS: &[u8] = b"day/";
const DAY_SECONDS: i64 = 24 * 60 * 60;
/// How far an honest sender's clock may be ahead.
const SKEW_SECONDS: i64 = 5 * 60;
/// Interval between checks for a new day.
const POLL_INTERVAL: Duration = Duration::from_mins(1);

/// The height of the channel at a time, in seconds since 1970.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Mark {
    #[prost(int64, tag = "1")]
    time: i64,
    #[prost(uint64, tag = "2")]
    height: u64,
}

/// The marks up to the present, oldest first.
pub(super) struct Days {
    marks: Vec<Mark>,
    now: i64,
}

impl Days {
    pub(super) fn read(store: &Store) -> Result<Self, StoreError> {
        let records = store.scan_prefix(MARKS)?;
        let marks = records.iter().map(|(key, value)| store.decode(key, value));
        let mut marks = marks.collect::<Result<Vec<Mark>, _>>()?;
        let now = now();
        marks.retain(|mark| mark.time <= now); // the clock may have been set back
        Ok(Self { marks, now })
    }

    /// Returns the sender's timestamp if the block can be from that time, and otherwise a time that the agent has
    /// recorded.
    pub(super) fn date(&self, block: u64, sent_at: i64) -> i64 {
        let (before, after) = self
            .marks
            .split_at(self.marks.partition_point(|mark| mark.height <= block));
        let previous = before.last().map(|mark| mark.time);
        let earliest = previous.map_or(i64::MIN, |time| time - time % DAY_SECONDS);
        let latest = after.first().map_or(self.now, |mark| mark.time);
        if (earliest..=latest + SKEW_SECONDS).contains(&sent_at) {
            sent_at
        } else {
            previous.unwrap_or(latest)
        }
    }

    /// Returns the latest date that a block below `height` can have.
    pub(super) fn latest_before(&self, height: u64) -> i64 {
        let after = self.marks.iter().find(|mark| mark.height >= height);
        after.map_or(self.now, |mark| mark.time) + SKEW_SECONDS
    }
}

fn now() -> i64 {
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(since_1970.as_secs()).unwrap_or_default()
}

impl Member {
    pub(super) async fn mark_days(self) {
        loop {
            self.0.submitter.gate().opened().await;
            if let Err(error) = self.mark_today().await {
                tracing::warn!("cannot record today's height for statements (retrying): {error}");
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn mark_today(&self) -> Result<(), StoreError> {
        let mark = Mark {
            time: now(),
            height: self.0.replica.position().borrow().height,
        };
        let today = key(&[MARKS, &(mark.time / DAY_SECONDS).to_be_bytes()]);
        if self.0.store.get(&today)?.is_some() {
            return Ok(());
        }
        self.0
            .store
            .write(Writes::from([(today, Some(mark.encode_to_vec()))]))
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn impossible_timestamp_is_replaced_by_a_recorded_time() {
        let at = |day, hour: i64| day * DAY_SECONDS + hour * 3600;
        let marks = [(at(10, 9), 100), (at(11, 0), 200)].map(|(time, height)| Mark { time, height });
        let days = Days {
            marks: marks.into(),
            now: at(11, 15),
        };
        for (block, sent_at, date) in [
            (99, at(3, 0), at(3, 0)),
            (99, at(11, 1), at(10, 9)),
            (100, at(10, 8), at(10, 8)),
            (100, at(9, 23), at(10, 9)),
            (199, at(11, 1), at(10, 9)),
            (200, at(11, 14), at(11, 14)),
            (200, at(10, 23), at(11, 0)),
            (200, i64::MIN, at(11, 0)),
            (200, i64::MAX, at(11, 0)),
        ] {
            assert_eq!(days.date(block, sent_at), date, "block {block} at {sent_at}");
        }
    }
}
