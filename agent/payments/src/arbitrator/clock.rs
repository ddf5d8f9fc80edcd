//! Wakes tasks that wait for a beat, a preimage, or a payment channel event.
//!
//! ```text
//! resolvers, arbitrators ──listen, ring──> one wait queue <── blocks of the replica, new preimages
//! ```
//!
//! A waiting contract costs only one entry in the wait queue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{oneshot, watch};

use crate::preimages::{Hash, Preimages};
use state::modules::settlement;
use state::modules::settlement::states::Id;
use state::replica::{Position, Replica};
use state::store::StoreError;
use state::wire::replica::Event;
use state::wire::settlement::AdjudicatorEvent;
use state::wire::settlement::adjudicator_event::Kind;

/// Maximum number of events read per batch.
const MAX_BATCH_SIZE: usize = 1000;

/// Alarms triggered by the beats and events of an ordering channel. Cheap to clone.
#[derive(Clone)]
pub struct BeatStream(Arc<Shared>);

struct Shared {
    queue: Mutex<WaitQueue>,
    preimages: Preimages,
}

/// Waiting tasks, indexed by wake-up condition.
#[derive(Default)]
struct WaitQueue {
    /// The last known beat.
    now: u64,
    /// ID of the most recently added waiter.
    last: u64,
    waiting: BTreeMap<u64, Waiter>,
    beats: BTreeSet<(u64, u64)>,
    channels: BTreeSet<(Id, u64)>,
    preimages: BTreeSet<(Hash, u64)>,
    /// Number of tasks woken.
    #[cfg(test)]
    woken: u64,
}

struct Waiter {
    channel: Id,
    /// Restricts wake-ups to events of this lock. `None` matches all events of the payment channel.
    lock: Option<Hash>,
    beat: Option<u64>,
    preimages: Vec<Hash>,
    wake: oneshot::Sender<()>,
}

/// A one-shot alarm. Also fires for events that occurred between its creation and the wait.
pub struct Alarm {
    clock: BeatStream,
    number: u64,
    wake: oneshot::Receiver<()>,
}

impl BeatStream {
    /// Alarms fire only while [`follow`](Self::follow) runs.
    pub(super) fn new(preimages: Preimages) -> Self {
        Self(Arc::new(Shared {
            queue: Mutex::default(),
            preimages,
        }))
    }

    /// Creates an alarm for events of a payment channel, or of one of its locks. Call this before reading the state, so
    /// that no event is missed.
    pub fn listen(&self, channel: &Id, lock: Option<Hash>) -> Alarm {
        let (wake, ringing) = oneshot::channel();
        let number = self.0.queue.lock().add(channel, lock, wake);
        Alarm {
            clock: self.clone(),
            number,
            wake: ringing,
        }
    }

    /// Returns the number of tasks woken so far.
    #[cfg(test)]
    pub(super) fn woken(&self) -> u64 {
        self.0.queue.lock().woken
    }

    /// Returns the number of waiting tasks and the total number of alarms created.
    #[cfg(test)]
    pub(super) fn waiting(&self) -> (usize, u64) {
        let queue = self.0.queue.lock();
        (queue.waiting.len(), queue.last)
    }

    /// Fires alarms for events starting at number `next`, until the replica stops.
    pub(super) async fn follow(
        self,
        replica: Replica,
        mut position: watch::Receiver<Position>,
        mut next: u64,
    ) {
        let mut added = self.0.preimages.changes();
        loop {
            let beat = position.borrow_and_update().beat;
            added.mark_unchanged();
            if let Err(error) = self.dispatch_events(&replica, &mut next) {
                tracing::warn!("cannot read payment channel events (retrying at the next block): {error}");
            }
            self.notify_preimages();
            self.0.queue.lock().notify_beat(beat);
            let is_over = tokio::select! {
                changed = position.changed() => changed.is_err(),
                changed = added.changed() => changed.is_err(),
            };
            if is_over {
                return;
            }
        }
    }

    fn dispatch_events(&self, replica: &Replica, next: &mut u64) -> Result<(), StoreError> {
        loop {
            let events = replica.events(*next, MAX_BATCH_SIZE)?;
            let Some((last, _)) = events.last() else {
                return Ok(());
            };
            *next = last + 1;
            let mut queue = self.0.queue.lock();
            for event in events.iter().filter_map(|(_, event)| read(event)) {
                queue.notify_event(&event);
            }
        }
    }

    /// Wakes tasks whose preimages are known. The scan is short, because only expiring or disputed locks wait for
    /// preimages.
    fn notify_preimages(&self) {
        let mut queue = self.0.queue.lock();
        let wanted = queue.preimages.iter();
        let revealed = wanted.filter(|(hash, _)| self.0.preimages.get(hash).is_some());
        let numbers: Vec<_> = revealed.map(|(_, number)| *number).collect();
        queue.wake(numbers);
    }
}

/// Decodes a payment channel event.
pub(super) fn read(event: &Event) -> Option<AdjudicatorEvent> {
    let is_one = event.module == settlement::NAME && event.kind == "AdjudicatorEvent";
    let decoded = is_one.then(|| AdjudicatorEvent::decode(event.data.clone()));
    decoded?.ok()
}

impl Alarm {
    /// Waits for an event, for `beat`, or for one of these preimages.
    pub async fn ring(mut self, beat: Option<u64>, preimages: Vec<Hash>) {
        let known = &self.clock.0.preimages;
        let is_known = |hash: &Hash| known.get(hash).is_some();
        // Checked after registering, so no preimage is missed.
        let is_time = self
            .clock
            .0
            .queue
            .lock()
            .wait(self.number, beat, preimages.clone());
        if !is_time && !preimages.iter().any(is_known) {
            let _ = (&mut self.wake).await; // the queue outlives all waiters
        }
    }
}

impl Drop for Alarm {
    fn drop(&mut self) {
        self.clock.0.queue.lock().remove(self.number);
    }
}

impl WaitQueue {
    fn add(&mut self, channel: &Id, lock: Option<Hash>, wake: oneshot::Sender<()>) -> u64 {
        self.last += 1;
        self.channels.insert((channel.clone(), self.last));
        let waiting = Waiter {
            channel: channel.clone(),
            lock,
            beat: None,
            preimages: Vec::new(),
            wake,
        };
        self.waiting.insert(self.last, waiting);
        self.last
    }

    /// Registers a waiter's wake-up conditions. Returns true if the beat has already passed or the waiter was already
    /// woken.
    fn wait(&mut self, number: u64, beat: Option<u64>, preimages: Vec<Hash>) -> bool {
        let Some(waiting) = self.waiting.get_mut(&number) else {
            return true; // already woken
        };
        self.beats.extend(beat.map(|beat| (beat, number)));
        self.preimages
            .extend(preimages.iter().map(|hash| (*hash, number)));
        (waiting.beat, waiting.preimages) = (beat, preimages);
        beat.is_some_and(|beat| beat <= self.now)
    }

    fn remove(&mut self, number: u64) -> Option<Waiter> {
        let waiting = self.waiting.remove(&number)?;
        self.channels.remove(&(waiting.channel.clone(), number));
        if let Some(beat) = waiting.beat {
            self.beats.remove(&(beat, number));
        }
        for hash in &waiting.preimages {
            self.preimages.remove(&(*hash, number));
        }
        Some(waiting)
    }

    fn wake(&mut self, numbers: Vec<u64>) {
        for number in numbers {
            if let Some(waiting) = self.remove(number) {
                #[cfg(test)]
                {
                    self.woken += 1;
                }
                let _ = waiting.wake.send(()); // the task may have stopped waiting
            }
        }
    }

    fn notify_beat(&mut self, now: u64) {
        self.now = now;
        let due = self.beats.iter().take_while(|(beat, _)| *beat <= now);
        let numbers = due.map(|(_, number)| *number).collect();
        self.wake(numbers);
    }

    fn notify_event(&mut self, event: &AdjudicatorEvent) {
        let family = &event.family;
        let all = self
            .channels
            .range((family.clone(), 0)..=(family.clone(), u64::MAX));
        let numbers = all.map(|(_, number)| *number);
        let numbers = match &event.kind {
            // Wake only the task for this lock, since there can be hundreds of tasks.
            Some(Kind::LockDecided(decided)) => numbers
                .filter(|number| self.is_about(*number, &decided.hash))
                .collect(),
            _ => numbers.collect(),
        };
        self.wake(numbers);
    }

    fn is_about(&self, number: u64, hash: &[u8]) -> bool {
        let lock = self.waiting.get(&number).and_then(|waiting| waiting.lock);
        lock.is_some_and(|lock| lock == *hash)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::preimages::hash;
    use state::crash::disk::Disk;
    use state::crash::open;
    use state::wire::settlement::{Concluded, LockDecided};

    fn clock() -> BeatStream {
        BeatStream::new(Preimages::open(open(&Disk::default())).unwrap())
    }

    fn id(number: usize) -> Id {
        let mut id = [0; 32];
        id[..8].copy_from_slice(&number.to_be_bytes());
        Id::copy_from_slice(&id)
    }

    fn event(family: Id, kind: Kind) -> AdjudicatorEvent {
        AdjudicatorEvent {
            family,
            kind: Some(kind),
            ..AdjudicatorEvent::default()
        }
    }

    #[test]
    fn beat_wakes_only_contracts_that_are_due() {
        const COUNT: usize = 10_000;
        let clock = clock();
        let alarms = (0..COUNT).map(|number| {
            let alarm = clock.listen(&id(number), None);
            let beat = number as u64 + 1;
            Box::pin(alarm.ring(Some(beat), Vec::new()))
        });
        let mut alarms: Vec<_> = alarms.collect();
        for alarm in &mut alarms {
            assert!(
                alarm.as_mut().now_or_never().is_none(),
                "the alarm should not be due yet"
            );
        }
        for beat in 1..=5 {
            clock.0.queue.lock().notify_beat(beat);
            assert_eq!(clock.woken(), beat);
        }
        let concluded = event(id(9), Kind::Concluded(Concluded::default()));
        clock.0.queue.lock().notify_event(&concluded);
        assert_eq!(clock.woken(), 6);
        drop(alarms);
        let queue = clock.0.queue.lock();
        let left = [queue.beats.len(), queue.channels.len(), queue.waiting.len()];
        assert_eq!(left, [0; 3], "only waiting callers use capacity");
    }

    #[tokio::test]
    async fn event_between_listen_and_ring_is_not_missed() {
        let clock = clock();
        let alarm = clock.listen(&id(1), None);
        let concluded = event(id(1), Kind::Concluded(Concluded::default()));
        clock.0.queue.lock().notify_event(&concluded);
        alarm.ring(None, Vec::new()).await;
        clock.0.queue.lock().notify_beat(7);
        clock.listen(&id(1), None).ring(Some(7), Vec::new()).await;
        clock.0.preimages.learn([1; 32]).await.unwrap();
        let wanted = vec![hash(&[1; 32])];
        clock.listen(&id(1), None).ring(None, wanted).await;
    }

    #[tokio::test]
    async fn preimage_or_decision_wakes_only_that_locks_waiters() {
        let clock = clock();
        let locks = [[1; 32], [2; 32]].map(|preimage| hash(&preimage));
        let mut alarms = locks.map(|lock| {
            let alarm = clock.listen(&id(1), Some(lock));
            Box::pin(alarm.ring(None, vec![lock]))
        });
        for alarm in &mut alarms {
            assert!(alarm.as_mut().now_or_never().is_none());
        }
        clock.0.preimages.learn([1; 32]).await.unwrap();
        clock.notify_preimages();
        assert_eq!(clock.woken(), 1);
        let decided = LockDecided {
            hash: Id::copy_from_slice(&locks[1]),
            ..LockDecided::default()
        };
        let decided = event(id(1), Kind::LockDecided(decided));
        clock.0.queue.lock().notify_event(&decided);
        assert_eq!(clock.woken(), 2);
        let [first, second] = alarms;
        first.await;
        second.await;
    }
}
