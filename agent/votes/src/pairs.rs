//! The [`EventStore`](super::EventStore) used by a single run of a listener.

use std::sync::Arc;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use super::events::Events;
use super::{EventError, EventStore};
use state::fold::{Writes, key};
use state::store::Store;

/// Maximum key and value sizes.
const KEY_BYTES_MAX: usize = 1 << 10;
const VALUE_BYTES_MAX: usize = 1 << 20;

/// A store that rejects calls once the listener's run has ended, so that runs do not overlap.
pub(super) struct ListenerStore {
    events: Events,
    store: Store,
    /// This listener's key prefix.
    prefix: Vec<u8>,
    over: CancellationToken,
}

impl ListenerStore {
    /// Creates the store of the listener called `name`, usable until `over` is cancelled.
    pub(super) fn new(name: &str, events: Events, store: Store, over: CancellationToken) -> Arc<Self> {
        Arc::new(Self {
            events,
            store,
            // Names contain no zero byte.
            prefix: key(&[b"listener/", name.as_bytes(), &[0]]),
            over,
        })
    }

    fn record(&self, name: &[u8]) -> Result<Vec<u8>, EventError> {
        check_size(name, KEY_BYTES_MAX)?;
        if self.over.is_cancelled() {
            return Err(EventError::Cancelled);
        }
        Ok(key(&[&self.prefix, name]))
    }
}

fn check_size(bytes: &[u8], max: usize) -> Result<(), EventError> {
    if bytes.len() > max {
        return Err(EventError::TooLarge(bytes.len(), max));
    }
    Ok(())
}

#[async_trait]
impl EventStore for ListenerStore {
    async fn broadcast(&self, event_type: &str, data: &[u8]) -> Result<(), EventError> {
        let wanted = self.over.run_until_cancelled(self.events.want(event_type, data));
        wanted.await.unwrap_or(Err(EventError::Cancelled))
    }

    async fn retract(&self, event_type: &str, data: &[u8]) -> Result<(), EventError> {
        let taken = self
            .over
            .run_until_cancelled(self.events.take_back(event_type, data));
        taken.await.unwrap_or(Err(EventError::Cancelled))
    }

    async fn set(&self, key: &[u8], value: &[u8]) -> Result<(), EventError> {
        check_size(value, VALUE_BYTES_MAX)?;
        let write = Writes::from([(self.record(key)?, Some(value.to_vec()))]);
        Ok(self.store.write(write).await?)
    }

    async fn delete(&self, key: &[u8]) -> Result<(), EventError> {
        let write = Writes::from([(self.record(key)?, None)]);
        Ok(self.store.write(write).await?)
    }

    async fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, EventError> {
        Ok(self.store.get(&self.record(key)?)?)
    }
}
