//! Delivers events to each client from its own stored cursor, so a slow client misses nothing and does not delay
//! others.

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use prost::Message as _;
use tokio_util::sync::CancellationToken;

use super::late::{LateRefutation, Report};
use super::{AdjudicatorEvent, AdjudicatorEventKind, AdjudicatorSub, WatchError};
use crate::wire::guard::Cursor;
use state::fold::Writes;
use state::store::{Store, StoreError};

/// Delivers events to one client.
pub(crate) struct Relay {
    store: Store,
    /// Key of the cursor's record.
    record: Vec<u8>,
    cursor: Cursor,
    /// The client has read further than the stored cursor.
    is_ahead: bool,
    events: BoxStream<'static, Report>,
    /// If set, the error that ends the subscription after the most recently delivered event.
    late: Option<LateRefutation>,
    /// Cancelled when the subscription ends.
    over: CancellationToken,
}

/// Reads the cursor at key `record`. The default is the first event.
pub(crate) fn cursor(store: &Store, record: &[u8]) -> Result<Cursor, StoreError> {
    Ok(store.read(record)?.unwrap_or_default())
}

impl Relay {
    /// Creates a relay for `events`, which start at `cursor`. The cursor is stored under the key `record`.
    pub(crate) fn new(
        store: Store,
        record: Vec<u8>,
        cursor: Cursor,
        events: BoxStream<'static, Report>,
        over: CancellationToken,
    ) -> Self {
        Self {
            store,
            record,
            cursor,
            is_ahead: false,
            events,
            late: None,
            over,
        }
    }

    pub(crate) fn into_sub(self) -> AdjudicatorSub {
        AdjudicatorSub::new(stream::unfold(self, |mut relay| async move {
            let event = relay.next().await?;
            Some((event, relay))
        }))
    }

    async fn next(&mut self) -> Option<Result<AdjudicatorEvent, WatchError>> {
        let over = self.over.clone();
        let next = over.run_until_cancelled(self.next_new_event()).await;
        // A client that stops watching at the payout must get this error too.
        next.or_else(|| self.late.map(|late| Err(late.into())))
    }

    async fn next_new_event(&mut self) -> Result<AdjudicatorEvent, WatchError> {
        if self.is_ahead {
            // Polling for the next event acknowledges the previous one.
            let write = Writes::from([(self.record.clone(), Some(self.cursor.encode_to_vec()))]);
            self.store.write(write).await?;
            self.is_ahead = false;
        }
        loop {
            if let Some(late) = self.late {
                return Err(late.into());
            }
            let Some((event, late)) = self.events.next().await else {
                let reason =
                    "the event stream ended; call `resume` to continue from the last event".to_owned();
                return Err(WatchError::Subscription(reason));
            };
            self.late = late;
            if let Some(event) = event.filter(|event| is_new_event(&mut self.cursor, event)) {
                self.is_ahead = true;
                return Ok(event);
            }
        }
    }
}

/// Advances the cursor. Returns false if the client already knows the registered state or a newer one.
fn is_new_event(cursor: &mut Cursor, event: &AdjudicatorEvent) -> bool {
    cursor.next = event.number + 1;
    if !matches!(event.kind, AdjudicatorEventKind::Registered { .. }) {
        return true;
    }
    let is_newer = cursor.version.is_none_or(|version| event.version > version);
    if is_newer {
        cursor.version = Some(event.version);
    }
    is_newer
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use state::wire::settlement::Balances;

    #[test]
    fn only_outdated_registrations_are_filtered_out() {
        let registered = || AdjudicatorEventKind::Registered {
            state: None,
            sub: None,
        };
        let concluded = || AdjudicatorEventKind::Concluded {
            paid: Balances::default(),
        };
        let table = [
            (0, registered(), true),
            (0, registered(), false),
            (3, registered(), true),
            (2, registered(), false),
            (2, concluded(), true),
            (3, registered(), false),
            (4, registered(), true),
        ];
        let mut cursor = Cursor::default();
        for (number, (version, kind, expected)) in (7..).zip(table) {
            let event = AdjudicatorEvent {
                number,
                id: Bytes::new(),
                family: Bytes::new(),
                version,
                until: 0,
                kind,
            };
            assert_eq!(is_new_event(&mut cursor, &event), expected, "{event:?}");
            assert_eq!(cursor.next, number + 1);
        }
    }
}
