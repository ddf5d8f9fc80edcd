//! Tests starting, stopping and refuting (`docs/spec/services.md` §2.1, §2.2), failures (§2.4), and power cuts (§2.3).

mod crashes;
mod defects;
mod late;
mod refutations;
mod scenarios;

use std::ops::Deref;
use std::path::Path;
use std::time::Duration;

use futures::StreamExt as _;
use redb::StorageBackend;
use redb::backends::InMemoryBackend;
use tokio::time::timeout;

use super::*;
use crate::watch::testing::{States, TAG, registered};
use crate::watch::{Watcher as _, mocks};
use state::wire::settlement::Signed;

/// Timeout for any expected event.
const TIMEOUT: Duration = Duration::from_secs(20);

/// States of a payment channel and its sub-channel, with a watcher backed by mocks.
struct Case {
    states: States,
    store: Store,
    events: mocks::EventSubscriber,
    registerer: mocks::Registerer,
    watcher: Watcher,
}

impl Deref for Case {
    type Target = States;

    fn deref(&self) -> &States {
        &self.states
    }
}

impl Case {
    fn new() -> Self {
        Self::on(InMemoryBackend::new())
    }

    fn on(disk: impl StorageBackend) -> Self {
        let store = Store::on(disk, Path::new("watcher")).unwrap();
        let (events, registerer) = (mocks::EventSubscriber::default(), mocks::Registerer::default());
        Self {
            states: States::new(),
            watcher: Watcher::open(store.clone(), TAG, "north", events.clone(), registerer.clone()).unwrap(),
            store,
            events,
            registerer,
        }
    }

    /// Restarts the watcher on the same disk.
    fn restart(&mut self) {
        let (events, registerer) = (self.events.clone(), self.registerer.clone());
        self.watcher = Watcher::open(self.store.clone(), TAG, "north", events, registerer).unwrap();
    }

    async fn start(&self, version: u64) -> Handles {
        let first = self.first(Some(self.ledger(version)));
        let started = self
            .watcher
            .start_watching_ledger_channel(CancellationToken::new(), first);
        started.await.unwrap()
    }

    async fn start_sub(&self, version: u64) -> Handles {
        let first = self.first_sub(Some(self.sub_state(version)));
        let started = self
            .watcher
            .start_watching_sub_channel(CancellationToken::new(), self.id(), first);
        started.await.unwrap()
    }

    async fn stop(&self, id: PaymentChannelId) -> Result<(), WatchError> {
        self.watcher.stop_watching(CancellationToken::new(), id).await
    }

    fn registered(&self, id: &PaymentChannelId, version: u64) {
        self.events.push(id, &self.id(), version, registered());
    }

    /// Waits for `calls` registrations and returns their states.
    async fn shown(&self, calls: usize) -> Vec<Vec<Option<Signed>>> {
        let shown = timeout(TIMEOUT, self.registerer.wait_for(calls)).await;
        let states = |family: Vec<SignedState>| family.into_iter().map(|shown| shown.state).collect();
        shown
            .expect("the states should be registered")
            .into_iter()
            .map(states)
            .collect()
    }
}

/// Returns the client's next event, or `None` at the end of the stream.
async fn next(events: &mut AdjudicatorSub) -> Option<AdjudicatorEvent> {
    let next = timeout(TIMEOUT, events.event_stream().next()).await;
    next.expect("the stream should yield an event or end")
}

/// Returns the versions of the next `N` events.
async fn versions<const N: usize>(events: &mut AdjudicatorSub) -> [u64; N] {
    let mut versions = [0; N];
    for version in &mut versions {
        *version = next(events)
            .await
            .expect("the stream should yield an event")
            .version;
    }
    versions
}
