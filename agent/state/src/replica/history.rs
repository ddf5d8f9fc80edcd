//! Prunes the history of a replica: events, and the outcomes of the agent's own messages.
//!
//! Events about payment channels and reveals are part of the state hash, so only the rules remove them. Bookings have a
//! separate limit, so that statements can stay complete while clock events are pruned.

use std::time::Duration;

use tokio::time::sleep;

use super::Replica;
use super::applier::{OUTCOMES, event_key, subject};
use crate::fold::Writes;
use crate::modules::asset;
use crate::store::StoreError;
use crate::wire::replica::{Event, Outcome};

/// Key of the first block from which all bookings are retained.
pub(super) const BOOKINGS_FROM: &[u8] = b"f";
/// Key of the first unpruned event, excluding bookings.
pub(super) const EVENTS_CURSOR: &[u8] = b"t";
/// Key of the first unpruned event, including bookings.
pub(super) const BOOKINGS_CURSOR: &[u8] = b"u";
/// Number of records that are read and deleted per write.
const PAGE: usize = 10_000;
/// Pruning interval. Each run reads all outcomes.
const INTERVAL: Duration = Duration::from_mins(10);

/// The number of most recent blocks for which history is kept. `None` keeps all history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Retention for message outcomes and for all events except bookings.
    pub events: Option<u64>,
    /// Retention for bookings, which make up account statements.
    pub bookings: Option<u64>,
}

impl Default for Retention {
    /// A million blocks cover more than a month of clock ticks with three tickers at the default interval.
    fn default() -> Self {
        Self {
            events: Some(1_000_000),
            bookings: None,
        }
    }
}

/// Prunes periodically until the future is dropped.
pub async fn run(replica: Replica, retention: Retention) {
    loop {
        sleep(INTERVAL).await;
        if let Err(error) = replica.prune(retention).await {
            tracing::warn!("cannot prune old events (will retry): {error}");
        }
    }
}

impl Replica {
    /// Returns the first block from which statements are complete. Above 0 after importing a snapshot without history,
    /// or after pruning bookings.
    pub fn bookings_from(&self) -> Result<u64, StoreError> {
        self.number(BOOKINGS_FROM)
    }

    /// Deletes the history that is older than `retention` allows.
    pub async fn prune(&self, retention: Retention) -> Result<(), StoreError> {
        self.prune_in_pages(retention, PAGE).await
    }

    pub(super) async fn prune_in_pages(
        &self,
        retention: Retention,
        page_size: usize,
    ) -> Result<(), StoreError> {
        let height = self.position.borrow().height;
        let first_kept = |blocks: Option<u64>| height.checked_sub(blocks?).filter(|first| *first > 0);
        if let Some(first) = first_kept(retention.events) {
            self.prune_events(EVENTS_CURSOR, first, page_size, is_booking)
                .await?;
            self.prune_outcomes(first, page_size).await?;
        }
        // Other events are never pruned before their own limit.
        let both = retention.bookings.zip(retention.events);
        if let Some(first) = first_kept(both.map(|(bookings, events)| bookings.max(events))) {
            let from = first.max(self.bookings_from()?);
            self.store
                .write(Writes::from([number_record(BOOKINGS_FROM, from)]))
                .await?;
            self.prune_events(BOOKINGS_CURSOR, first, page_size, |_| false)
                .await?;
        }
        Ok(())
    }

    /// Prunes events. A booking at the end of a block takes the timestamp of the last dated event before the booking,
    /// so each dated event is deleted only once the next dated event is found.
    async fn prune_events(
        &self,
        cursor: &[u8],
        first_kept: u64,
        page_size: usize,
        stays: fn(&Event) -> bool,
    ) -> Result<(), StoreError> {
        let (mut next, mut dated) = (self.number(cursor)?, None);
        loop {
            let mut page = self.events(next, page_size)?;
            page.retain(|(_, event)| event.block < first_kept);
            let Some((last, _)) = page.last() else {
                return Ok(());
            };
            next = last + 1;
            let mut writes = Writes::new();
            // The rules remove indexed events, so no booking may depend on their dates.
            for (number, event) in page.iter().filter(|(_, event)| subject(event).is_none()) {
                let dropped = (!stays(event)).then_some(*number);
                let deleted = if event.sent_at != 0 {
                    std::mem::replace(&mut dated, dropped)
                } else {
                    dated = dated.filter(|_| !stays(event));
                    dropped
                };
                writes.extend(deleted.map(|number| (event_key(number), None)));
            }
            writes.extend([number_record(cursor, dated.unwrap_or(next))]);
            self.store.write(writes).await?;
        }
    }

    async fn prune_outcomes(&self, first_kept: u64, page_size: usize) -> Result<(), StoreError> {
        let mut from = vec![OUTCOMES];
        loop {
            let page = self.store.scan(&from, &[OUTCOMES + 1], page_size)?;
            let Some((last, _)) = page.last() else {
                return Ok(());
            };
            from = [last, &[0][..]].concat();
            let mut writes = Writes::new();
            for (key, value) in page {
                if self.store.decode::<Outcome>(&key, &value)?.block < first_kept {
                    writes.insert(key, None);
                }
            }
            if writes.is_empty() {
                tokio::task::yield_now().await;
            } else {
                self.store.write(writes).await?;
            }
        }
    }

    fn number(&self, key: &[u8]) -> Result<u64, StoreError> {
        Ok(self.store.read(key)?.unwrap_or(0))
    }
}

pub(super) fn number_record(key: &[u8], number: u64) -> (Vec<u8>, Option<Vec<u8>>) {
    (key.to_vec(), Some(prost::Message::encode_to_vec(&number)))
}

/// Returns whether an event is a booking. Redemptions count as bookings, because their events record what an issuer
/// owes and the state does not contain this information.
fn is_booking(event: &Event) -> bool {
    event.module == asset::NAME && ["Booked", "Redeemed"].contains(&event.kind.as_str())
}
