//! Events that listeners have reported and the channel has not decided yet.
//!
//! ```text
//! broadcast, retract ──┐
//!                      ├──> queue ──> changes applied in order, one write per batch ──> responses
//! voter ───────────────┘
//! ```

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::EventError;
use state::fold::state::after_prefix;
use state::fold::{Source as _, SourceError, Writes, key};
use state::modules::resolution::{BODY_BYTES_MAX, Types, done_in, id_of};
use state::modules::setup;
use state::replica::Replica;
use state::store::{Store, StoreError, View};
use state::tasks::TaskGroup;
use state::wire::resolution::{Cast, Waiting};

/// Maximum number of undecided events, far more than an outage of several days produces. Further reports wait.
const EVENTS_MAX: usize = 1_000_000;
/// Capacity of the write queue. Further callers wait.
const QUEUE_MAX: usize = 1024;
/// Number of records per read in a full scan.
const PAGE: usize = 1000;
const EVENTS: &[u8] = b"ev/";

/// The undecided events for one channel. Cheap to clone.
#[derive(Clone)]
pub(super) struct Events {
    store: Store,
    replica: Replica,
    types: Arc<Types>,
    jobs: mpsc::Sender<Job>,
    /// Limits the number of events.
    capacity: Arc<Semaphore>,
    /// Wakes the voter.
    pub(super) notify: Arc<Notify>,
}

/// The ID of a finished event, and whether the event was retracted. The entry is ignored if a listener has since
/// changed the retraction status.
pub(super) type FinishedEvent = (Bytes, bool);

struct Job {
    change: Change,
    done: oneshot::Sender<Result<(), StoreError>>,
}

enum Change {
    /// An event was reported.
    Want(Bytes, Waiting, OwnedSemaphorePermit),
    /// An event was retracted.
    TakeBack(Bytes),
    /// Votes to send, and finished events.
    Settle(Vec<(Bytes, Cast)>, Vec<FinishedEvent>),
}

/// Changes that are batched into one write.
struct Draft<'a> {
    view: &'a View,
    writes: Writes,
    /// Capacity permits held by new events.
    taken: Vec<OwnedSemaphorePermit>,
    /// Number of events removed.
    freed: usize,
}

fn record(id: &[u8]) -> Vec<u8> {
    key(&[EVENTS, id])
}

fn read(value: &[u8]) -> Result<Waiting, SourceError> {
    let damaged = |error| {
        SourceError(format!(
            "a stored event is corrupt or has an unknown format ({error}); run the agent version that wrote it"
        ))
    };
    Waiting::decode(value).map_err(damaged)
}

impl Events {
    /// Resumes with the events in `store`. Must be called within a runtime.
    pub(super) fn open(
        store: Store,
        replica: Replica,
        types: Arc<Types>,
        task_group: &TaskGroup,
    ) -> Result<Self, StoreError> {
        let (jobs, queue) = mpsc::channel(QUEUE_MAX);
        let events = Self {
            store,
            replica,
            types,
            jobs,
            capacity: Arc::new(Semaphore::new(0)),
            notify: Arc::default(),
        };
        let (mut count, mut from) = (0, Vec::new());
        loop {
            let page = events.page(&from, PAGE)?;
            let Some((last, _)) = page.last() else {
                break;
            };
            count += page.len();
            from = [&last[..], &[0]].concat();
        }
        events.capacity.add_permits(EVENTS_MAX.saturating_sub(count));
        task_group.spawn(write_all(
            events.store.clone(),
            Arc::clone(&events.capacity),
            queue,
        ));
        Ok(events)
    }

    /// Number of undecided events.
    pub(super) fn count(&self) -> usize {
        EVENTS_MAX.saturating_sub(self.capacity.available_permits())
    }

    /// Returns up to `max` events in ID order, starting at `from`.
    pub(super) fn page(&self, from: &[u8], max: usize) -> Result<Vec<(Bytes, Waiting)>, StoreError> {
        self.scan((&record(from), &after_prefix(EVENTS)), max)
    }

    /// Returns up to `max` events whose IDs start with these bytes.
    pub(super) fn with(&self, begin: &[u8], max: usize) -> Result<Vec<(Bytes, Waiting)>, StoreError> {
        let from = record(begin);
        self.scan((&from, &after_prefix(&from)), max)
    }

    fn scan(&self, (from, to): (&[u8], &[u8]), max: usize) -> Result<Vec<(Bytes, Waiting)>, StoreError> {
        let found = self.store.view()?.scan(from, to, max);
        let event = |(key, value): (Vec<u8>, Vec<u8>)| {
            let id = Bytes::copy_from_slice(&key[EVENTS.len()..]);
            Ok((id, read(&value)?))
        };
        let events = found.and_then(|found| found.into_iter().map(event).collect());
        events.map_err(|error| self.store.error(error.to_string()))
    }

    /// Returns the events with these IDs, skipping any that do not exist.
    pub(super) fn find(&self, ids: &[Vec<u8>]) -> Result<Vec<(Bytes, Waiting)>, StoreError> {
        let view = self.store.view()?;
        let mut found = Vec::new();
        for id in ids {
            let value = view.get(&record(id));
            let event = value.and_then(|value| value.as_deref().map(read).transpose());
            if let Some(event) = event.map_err(|error| self.store.error(error.to_string()))? {
                found.push((Bytes::copy_from_slice(id), event));
            }
        }
        Ok(found)
    }

    /// See [`EventStore::broadcast`](super::EventStore::broadcast).
    pub(super) async fn want(&self, kind: &str, body: &[u8]) -> Result<(), EventError> {
        let id = self.check(kind, body)?;
        if self.replica.read(|state| done_in(state, &id))?.is_some() {
            return Ok(());
        }
        let event = Waiting {
            r#type: kind.to_owned(),
            body: Bytes::copy_from_slice(body),
            ..Waiting::default()
        };
        let permit = Arc::clone(&self.capacity).acquire_owned().await;
        let permit = permit.map_err(|_| EventError::Cancelled)?;
        self.change(Change::Want(id, event, permit)).await?;
        self.notify.notify_one();
        Ok(())
    }

    /// See [`EventStore::retract`](super::EventStore::retract).
    pub(super) async fn take_back(&self, kind: &str, body: &[u8]) -> Result<(), EventError> {
        let id = self.check(kind, body)?;
        self.change(Change::TakeBack(id)).await?;
        self.notify.notify_one();
        Ok(())
    }

    /// Stores votes before they are sent, and removes finished events.
    pub(super) async fn settle(
        &self,
        sent_votes: Vec<(Bytes, Cast)>,
        over: Vec<FinishedEvent>,
    ) -> Result<(), StoreError> {
        if sent_votes.is_empty() && over.is_empty() {
            return Ok(());
        }
        self.change(Change::Settle(sent_votes, over)).await
    }

    /// Validates the type and body, and returns the event's ID.
    fn check(&self, kind: &str, body: &[u8]) -> Result<Bytes, EventError> {
        let next = self.replica.position().borrow().height;
        let setup = self.replica.read(|state| setup::for_block(state, next))?;
        let known = self.types.find(&setup, kind);
        let known = known.ok_or_else(|| EventError::UnknownType(kind.to_owned()))?;
        if body.len() > BODY_BYTES_MAX {
            return Err(EventError::TooLarge(body.len(), BODY_BYTES_MAX));
        }
        if !(known.config.check_body)(body) {
            return Err(EventError::BadBody(kind.to_owned()));
        }
        Ok(id_of(kind, body))
    }

    async fn change(&self, change: Change) -> Result<(), StoreError> {
        let stopping = || self.store.error("the agent is stopping".to_owned());
        let (done, response) = oneshot::channel();
        let sent = self.jobs.send(Job { change, done }).await;
        sent.map_err(|_| stopping())?;
        response.await.map_err(|_| stopping())?
    }
}

async fn write_all(store: Store, capacity: Arc<Semaphore>, mut queue: mpsc::Receiver<Job>) {
    let mut jobs = Vec::new();
    while queue.recv_many(&mut jobs, QUEUE_MAX).await > 0 {
        let (changes, responses): (Vec<_>, Vec<_>) = jobs.drain(..).map(|job| (job.change, job.done)).unzip();
        let written = write(&store, &capacity, changes).await;
        for response in responses {
            let _ = response.send(written.clone()); // the caller may have stopped waiting
        }
    }
}

async fn write(store: &Store, capacity: &Semaphore, changes: Vec<Change>) -> Result<(), StoreError> {
    let (writes, taken, freed) = {
        let view = store.view()?;
        let mut draft = Draft {
            view: &view,
            writes: Writes::new(),
            taken: Vec::new(),
            freed: 0,
        };
        let mut changes = changes.into_iter();
        let drafted = changes.try_for_each(|change| draft.apply(change));
        drafted.map_err(|error| store.error(error.to_string()))?;
        (draft.writes, draft.taken, draft.freed)
    };
    if !writes.is_empty() {
        store.write(writes).await?;
    }
    taken.into_iter().for_each(OwnedSemaphorePermit::forget);
    capacity.add_permits(freed);
    Ok(())
}

impl Draft<'_> {
    fn get(&self, id: &[u8]) -> Result<Option<Waiting>, SourceError> {
        let key = record(id);
        let value = match self.writes.get(&key) {
            Some(value) => value.clone(),
            None => self.view.get(&key)?,
        };
        value.as_deref().map(read).transpose()
    }

    fn put(&mut self, id: &[u8], event: &Waiting) {
        self.writes.insert(record(id), Some(event.encode_to_vec()));
    }

    fn apply(&mut self, change: Change) -> Result<(), SourceError> {
        match change {
            Change::Want(id, event, permit) => match self.get(&id)? {
                None => {
                    self.put(&id, &event);
                    self.taken.push(permit);
                }
                Some(kept) => self.set_taken_back(&id, kept, false),
            },
            Change::TakeBack(id) => {
                if let Some(kept) = self.get(&id)? {
                    self.set_taken_back(&id, kept, true);
                }
            }
            Change::Settle(sent_votes, over) => {
                for (id, cast) in sent_votes {
                    if let Some(kept) = self.get(&id)? {
                        let sent_votes = Some(cast);
                        self.put(
                            &id,
                            &Waiting {
                                vote: sent_votes,
                                ..kept
                            },
                        );
                    }
                }
                for (id, is_taken_back) in over {
                    self.forget(&id, is_taken_back)?;
                }
            }
        }
        Ok(())
    }

    fn set_taken_back(&mut self, id: &[u8], event: Waiting, is_taken_back: bool) {
        if event.is_taken_back != is_taken_back {
            self.put(
                id,
                &Waiting {
                    is_taken_back,
                    ..event
                },
            );
        }
    }

    fn forget(&mut self, id: &[u8], is_taken_back: bool) -> Result<(), SourceError> {
        let kept = self.get(id)?;
        if kept.is_some_and(|kept| kept.is_taken_back == is_taken_back) {
            self.writes.insert(record(id), None);
            self.freed += 1;
        }
        Ok(())
    }
}
