//! Mock implementations of the watcher's traits, for tests.
//!
//! Clones of a mock share their state, so a test can keep one clone and pass another to the code under test.

use std::collections::BTreeMap;

use async_trait::async_trait;
use futures::stream::{self, BoxStream, StreamExt as _};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{
    AdjudicatorEvent, AdjudicatorEventKind, AdjudicatorSub, PaymentChannelId, PublishError, Publisher,
    SignedState, StatesPub, SubmitError, Transaction, WatchError,
};

/// A mock channel whose events the test supplies.
#[derive(Clone, Default)]
pub struct EventSubscriber(watch::Sender<Log>);

#[derive(Default)]
struct Log {
    events: Vec<AdjudicatorEvent>,
    /// Number of times that the streams have been broken.
    breaks: u64,
    /// New subscriptions fail.
    is_broken: bool,
}

impl Log {
    /// Returns the first event for `id` whose number is at least `next`.
    fn find(&self, id: &PaymentChannelId, next: u64) -> Option<AdjudicatorEvent> {
        let mut events = self.events.iter();
        let event = events.find(|event| event.id == *id && event.number >= next);
        event.cloned()
    }
}

impl EventSubscriber {
    /// Emits an event for `id`, which belongs to `family`.
    pub fn push(
        &self,
        id: &PaymentChannelId,
        family: &PaymentChannelId,
        version: u64,
        kind: AdjudicatorEventKind,
    ) {
        self.0.send_modify(|log| {
            let event = AdjudicatorEvent {
                number: log.events.len() as u64,
                id: id.clone(),
                family: family.clone(),
                version,
                until: 0,
                kind,
            };
            log.events.push(event);
        });
    }

    /// Ends all streams. New subscriptions fail until [`recover`](Self::recover) is called.
    pub fn break_off(&self) {
        self.0.send_modify(|log| {
            log.breaks += 1;
            log.is_broken = true;
        });
    }

    /// Allows new subscriptions again.
    pub fn recover(&self) {
        self.0.send_modify(|log| log.is_broken = false);
    }

    fn follow(
        &self,
        id: PaymentChannelId,
        first: Option<u64>,
    ) -> Result<BoxStream<'static, AdjudicatorEvent>, WatchError> {
        let seen = self.0.subscribe();
        let (next, breaks) = {
            let log = seen.borrow();
            if log.is_broken {
                return Err(WatchError::Subscription(
                    "injected subscription failure".to_owned(),
                ));
            }
            let past = log.events.iter().rev().find(|event| event.id == id);
            let newest = past.map_or(0, |event| event.number);
            (first.unwrap_or(newest), log.breaks)
        };
        let follower = Follower {
            seen,
            id,
            next,
            breaks,
        };
        let events = stream::unfold(follower, |mut follower| async move {
            let event = follower.next().await?;
            Some((event, follower))
        });
        Ok(events.boxed())
    }
}

struct Follower {
    seen: watch::Receiver<Log>,
    id: PaymentChannelId,
    next: u64,
    breaks: u64,
}

impl Follower {
    async fn next(&mut self) -> Option<AdjudicatorEvent> {
        let (id, next, breaks) = (&self.id, self.next, self.breaks);
        let is_ready = |log: &Log| log.breaks != breaks || log.find(id, next).is_some();
        let event = {
            let log = self.seen.wait_for(is_ready).await.ok()?;
            log.find(id, next).filter(|_| log.breaks == breaks)
        };
        let event = event?;
        self.next = event.number + 1;
        Some(event)
    }
}

#[async_trait]
impl super::EventSubscriber for EventSubscriber {
    async fn subscribe(
        &self,
        _ct: CancellationToken,
        id: PaymentChannelId,
    ) -> Result<BoxStream<'static, AdjudicatorEvent>, WatchError> {
        self.follow(id, None)
    }

    async fn subscribe_from(
        &self,
        _ct: CancellationToken,
        id: PaymentChannelId,
        first: u64,
    ) -> Result<BoxStream<'static, AdjudicatorEvent>, WatchError> {
        self.follow(id, Some(first))
    }
}

/// A mock that records the states that it is asked to register.
#[derive(Clone, Default)]
pub struct Registerer {
    calls: watch::Sender<usize>,
    registered: watch::Sender<Vec<Vec<SignedState>>>,
    failures: watch::Sender<usize>,
    is_silent: watch::Sender<bool>,
}

impl Registerer {
    /// Makes the next `times` calls fail.
    pub fn fail(&self, times: usize) {
        self.failures.send_replace(times);
    }

    /// Makes calls block while `is_silent` is set.
    pub fn be_silent(&self, is_silent: bool) {
        self.is_silent.send_replace(is_silent);
    }

    /// Waits until `calls` calls have been made, regardless of their results.
    pub async fn wait_until_asked(&self, calls: usize) {
        let mut asked = self.calls.subscribe();
        let _ = asked.wait_for(|asked| *asked >= calls).await; // `self` keeps the sender alive
    }

    /// Returns the states registered so far.
    pub fn registered(&self) -> Vec<Vec<SignedState>> {
        self.registered.borrow().clone()
    }

    /// Waits until `calls` calls have succeeded.
    pub async fn wait_for(&self, calls: usize) -> Vec<Vec<SignedState>> {
        let mut registered = self.registered.subscribe();
        let registered = registered.wait_for(|registered| registered.len() >= calls).await;
        registered.map_or_default(|registered| registered.clone())
    }
}

#[async_trait]
impl super::Registerer for Registerer {
    async fn register(&self, ct: CancellationToken, family: Vec<SignedState>) -> Result<(), SubmitError> {
        self.calls.send_modify(|asked| *asked += 1);
        let mut silent = self.is_silent.subscribe();
        let unsilenced = silent.wait_for(|is_silent| !is_silent);
        if ct.run_until_cancelled(unsilenced).await.is_none() {
            return Err(SubmitError::Cancelled);
        }
        let fails = self.failures.send_if_modified(|failures| {
            let fails = *failures > 0;
            *failures = failures.saturating_sub(1);
            fails
        });
        if fails {
            return Err(SubmitError::Failed("injected registration failure".to_owned()));
        }
        self.registered.send_modify(|registered| registered.push(family));
        Ok(())
    }
}

/// A mock guard that records everything that it receives, in order.
#[derive(Clone, Default)]
pub struct Watcher {
    kept: watch::Sender<BTreeMap<PaymentChannelId, Kept>>,
    is_away: watch::Sender<bool>,
    /// The events delivered to this watcher's clients.
    pub events: EventSubscriber,
}

/// The data that a [`Watcher`] received for a payment channel or sub-channel.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Kept {
    /// Complete states.
    pub states: Vec<Transaction>,
    /// Preimages of incoming locks.
    pub preimages: Vec<[u8; 32]>,
    pub is_watched: bool,
}

impl Watcher {
    /// Simulates an unreachable guard: calls block until it is back or they are cancelled.
    pub fn be_away(&self, is_away: bool) {
        self.is_away.send_replace(is_away);
    }

    /// Returns the data received for `id`.
    pub fn kept(&self, id: &PaymentChannelId) -> Kept {
        self.kept.borrow().get(id).cloned().unwrap_or_default()
    }

    /// Waits until the guard is reachable. Returns false if the call is cancelled first.
    async fn is_there(&self, ct: &CancellationToken) -> bool {
        let mut away = self.is_away.subscribe();
        let back = away.wait_for(|is_away| !is_away);
        ct.run_until_cancelled(back).await.is_some()
    }

    fn ends(&self, id: PaymentChannelId) -> Result<(StatesPub, AdjudicatorSub), WatchError> {
        let events = self.events.follow(id.clone(), None)?;
        let publishing = Publishing {
            watcher: self.clone(),
            id,
        };
        Ok((StatesPub::new(publishing), AdjudicatorSub::new(events.map(Ok))))
    }

    fn start(&self, state: SignedState) -> Result<(StatesPub, AdjudicatorSub), WatchError> {
        let id = state.id();
        let is_new = self.kept.send_if_modified(|all| {
            let kept = all.entry(id.clone()).or_default();
            let is_new = !kept.is_watched;
            kept.is_watched = true;
            kept.states.extend(state.state.filter(|_| is_new));
            is_new
        });
        if !is_new {
            return Err(WatchError::AlreadyWatching);
        }
        self.ends(id)
    }
}

#[async_trait]
impl super::Watcher for Watcher {
    async fn start_watching_ledger_channel(
        &self,
        ct: CancellationToken,
        state: SignedState,
    ) -> Result<(StatesPub, AdjudicatorSub), WatchError> {
        if !self.is_there(&ct).await {
            return Err(WatchError::Cancelled);
        }
        self.start(state)
    }

    async fn start_watching_sub_channel(
        &self,
        ct: CancellationToken,
        parent: PaymentChannelId,
        state: SignedState,
    ) -> Result<(StatesPub, AdjudicatorSub), WatchError> {
        if !self.is_there(&ct).await {
            return Err(WatchError::Cancelled);
        }
        if !self.kept(&parent).is_watched {
            return Err(WatchError::UnknownParent);
        }
        self.start(state)
    }

    async fn stop_watching(&self, ct: CancellationToken, id: PaymentChannelId) -> Result<(), WatchError> {
        if !self.is_there(&ct).await {
            return Err(WatchError::Cancelled);
        }
        let was_watched = self.kept.send_if_modified(|all| {
            let kept = all.get_mut(&id);
            kept.is_some_and(|kept| std::mem::take(&mut kept.is_watched))
        });
        if was_watched {
            Ok(())
        } else {
            Err(WatchError::Unknown)
        }
    }

    async fn resume(
        &self,
        ct: CancellationToken,
        id: PaymentChannelId,
    ) -> Result<(StatesPub, AdjudicatorSub), WatchError> {
        if !self.is_there(&ct).await {
            return Err(WatchError::Cancelled);
        }
        if !self.kept(&id).is_watched {
            return Err(WatchError::Unknown);
        }
        self.ends(id)
    }
}

struct Publishing {
    watcher: Watcher,
    id: PaymentChannelId,
}

impl Publishing {
    async fn keep(
        &self,
        ct: CancellationToken,
        keep: impl FnOnce(&mut Kept) + Send,
    ) -> Result<(), PublishError> {
        if !self.watcher.is_there(&ct).await {
            return Err(PublishError::Cancelled);
        }
        let is_kept = self.watcher.kept.send_if_modified(|all| {
            let kept = all.get_mut(&self.id).filter(|kept| kept.is_watched);
            kept.map(keep).is_some()
        });
        if is_kept {
            Ok(())
        } else {
            Err(PublishError::Closed)
        }
    }
}

#[async_trait]
impl Publisher for Publishing {
    async fn publish(&self, ct: CancellationToken, state: Transaction) -> Result<(), PublishError> {
        self.keep(ct, |kept| kept.states.push(state)).await
    }

    async fn preimage(&self, ct: CancellationToken, preimage: [u8; 32]) -> Result<(), PublishError> {
        self.keep(ct, |kept| kept.preimages.push(preimage)).await
    }
}
