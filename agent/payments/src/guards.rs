//! Guards of this member's payment channels: a watcher in its own agent, and agents elsewhere that also watch while
//! this one is offline.
//!
//! ```text
//! task ──newest states──> GuardedChannel ──┬──> the watcher of this agent
//! routes ──preimages──────────^              └──> a task for each remote guard: sends what it lacks, after each reconnect too
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::select_ok;
use prost::Message as _;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::preimages::{Preimage, hash};
use crate::watch::{Ct, PublishError, SignedState, StatesPub, WatchError, Watcher, local, remote};
use crate::wire::payments::Pair as Record;
use state::life::TaskGroup;
use state::modules::settlement::states::{Id, channel_id, sub_id};
use state::wire::settlement::{LedgerState, Params, ShownSub, Signed, Sub};

/// How long payments wait for a remote guard where they may continue without one.
const GUARD_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_secs(1);

/// Stands for the organisation in the watcher's records of applications. No MSP id is empty.
const APPLICATIONS: &str = "";

impl crate::Payments {
    /// The watcher of this agent, for payment channels of other protocols. Its clients cannot see or stop those of the member.
    pub fn watcher_for_applications(&self) -> local::Watcher {
        self.0.guards.own.of(APPLICATIONS)
    }
}

/// What payments do while no remote guard answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WithoutGuard {
    /// They wait, so a guard knows each state before it counts.
    #[default]
    Wait,
    /// They continue. This agent then has to be online to answer an outdated state.
    GoOn,
}

/// All guards of a member. Cheap to clone.
#[derive(Clone)]
pub struct Guards {
    pub life: TaskGroup,
    pub own: local::Watcher,
    pub elsewhere: Vec<remote::Watcher>,
    pub without: WithoutGuard,
}

/// The guards of one payment channel and its sub-channels.
pub(super) struct GuardedChannel {
    id: Id,
    params: Params,
    own: local::Watcher,
    elsewhere: Vec<RemoteGuard>,
    without: WithoutGuard,
    /// Cancelled when this agent closes the payment channel itself; then it no longer waits for remote guards.
    closing: Ct,
}

/// What a remote guard should know, and how much of that it has confirmed.
struct RemoteGuard {
    guard: remote::Watcher,
    wanted: watch::Sender<WantedStates>,
    known: watch::Receiver<u64>,
}

#[derive(Clone, Default)]
struct WantedStates {
    /// Incremented by each change.
    number: u64,
    ledger: Option<Signed>,
    subs: BTreeMap<Id, ShownSub>,
    preimages: BTreeSet<Preimage>,
}

impl Guards {
    /// The guards of one payment channel, with the newest states of its sub-channels. To be called on a runtime.
    /// Watching starts with [`GuardedChannel::begin`].
    pub(super) fn of(&self, record: &Record, subs: Vec<ShownSub>, closing: Ct) -> GuardedChannel {
        let params = record.params.clone().unwrap_or_default();
        let id = channel_id(&params);
        let subs = subs.into_iter();
        let subs = subs.filter_map(|shown| Some((sub_id(&id, shown.sub.as_ref()?), shown)));
        // Everything is sent again: the guard may have been replaced, or the agent stopped before it was confirmed.
        let first = WantedStates {
            number: 1,
            ledger: record.complete.clone(),
            subs: subs.collect(),
            ..WantedStates::default()
        };
        // After a restore the guards may have newer states than this agent, so it sends them nothing.
        let told: &[remote::Watcher] = if record.is_restored { &[] } else { &self.elsewhere };
        let elsewhere = told.iter().map(|guard| {
            let (wanted, changes) = watch::channel(first.clone());
            let (informed, known) = watch::channel(0);
            let guard = guard.clone();
            self.life
                .spawn(keep_informed(guard.clone(), params.clone(), changes, informed));
            RemoteGuard { guard, wanted, known }
        });
        GuardedChannel {
            id,
            elsewhere: elsewhere.collect(),
            params,
            own: self.own.clone(),
            without: self.without,
            closing,
        }
    }

    /// A payment channel is closed for good.
    pub(super) async fn forget(&self, id: &Id, subs: &[Id]) {
        // Errors are ignored: the guard may have stopped watching already.
        for id in subs.iter().chain([id]) {
            let _ = self.own.stop_watching(Ct::new(), id.clone()).await;
        }
        for guard in self.elsewhere.clone() {
            let (id, subs) = (id.clone(), subs.to_vec());
            self.life.spawn(async move {
                for id in subs.into_iter().chain([id]) {
                    let _ = guard.stop_watching(Ct::new(), id).await;
                }
            });
        }
    }
}

impl GuardedChannel {
    /// Starts watching in this agent with the member's states. The watcher does not store them itself, so it may have
    /// older ones.
    pub(super) async fn begin(&self, ledger: Option<&Signed>, subs: &[ShownSub]) -> Result<(), PublishError> {
        let first = self.state_of(None, ledger.cloned());
        match self.own.start_watching_ledger_channel(Ct::new(), first).await {
            Ok(_) | Err(WatchError::AlreadyWatching) => {}
            Err(error) => return Err(failed(&error)),
        }
        self.publish_here(ledger, subs).await
    }

    /// Returns when a guard has these states. Nothing that depends on them may be sent before.
    pub(super) async fn publish(
        &self,
        ledger: Option<&Signed>,
        subs: &[ShownSub],
    ) -> Result<(), PublishError> {
        if ledger.is_none() && subs.is_empty() {
            return Ok(());
        }
        let published = self.publish_here(ledger, subs).await;
        let change = |wanted: &mut WantedStates| {
            if let Some(ledger) = ledger {
                wanted.ledger = Some(ledger.clone());
                wanted.forget_preimages();
            }
            for shown in subs {
                wanted.subs.insert(self.id_of(shown), shown.clone());
            }
        };
        self.tell(change).await;
        published
    }

    async fn publish_here(&self, ledger: Option<&Signed>, subs: &[ShownSub]) -> Result<(), PublishError> {
        if let Some(ledger) = ledger {
            match self.own.publish_own(&self.id, ledger.clone()).await {
                // It could not start before, for example on a full disk.
                Err(PublishError::Closed) => {
                    let first = self.state_of(None, Some(ledger.clone()));
                    drop(start(&self.own, first).await?);
                }
                published => accept(published)?,
            }
        }
        for ShownSub { sub, state } in subs {
            let Some(state) = state else {
                continue; // version 0, which stands anyway
            };
            let first = self.state_of(sub.clone(), Some(state.clone()));
            match self.own.publish(Ct::new(), first.id(), state.clone()).await {
                // The sub-channel's first state.
                Err(PublishError::Closed) => drop(start(&self.own, first).await?),
                published => accept(published)?,
            }
        }
        Ok(())
    }

    /// Returns when a guard has the preimage of an incoming lock, which it reveals unless the lock is settled
    /// otherwise.
    pub(super) async fn preimage(&self, preimage: Preimage) -> Result<(), PublishError> {
        self.own.preimage(Ct::new(), self.id.clone(), preimage).await?;
        let change = |wanted: &mut WantedStates| {
            wanted.preimages.insert(preimage);
        };
        self.tell(change).await;
        Ok(())
    }

    /// Stops watching settled sub-channels. A guard has the state that settles them.
    pub(super) async fn settled(&self, subs: &[Id]) {
        for id in subs {
            // A sub-channel without payments was never watched.
            let _ = self.own.stop_watching(Ct::new(), id.clone()).await;
        }
        for guard in &self.elsewhere {
            guard.wanted.send_modify(|wanted| {
                wanted.number += 1;
                wanted.subs.retain(|id, _| !subs.contains(id));
            });
        }
    }

    /// Why payments wait for a remote guard.
    pub(super) fn holds_up(&self) -> Option<String> {
        if self.elsewhere.is_empty() || self.without == WithoutGuard::GoOn {
            return None;
        }
        let reasons = self.elsewhere.iter().map(|RemoteGuard { guard, wanted, known }| {
            let is_behind = *known.borrow() < wanted.borrow().number;
            let reason = guard.trouble().filter(|_| is_behind)?;
            Some(format!(
                "the guard {} does not take its states: {reason}",
                guard.name()
            ))
        });
        let reasons: Option<Vec<_>> = reasons.collect(); // one that takes them is enough
        Some(reasons?.join("; "))
    }

    fn state_of(&self, sub: Option<Sub>, state: Option<Signed>) -> SignedState {
        SignedState {
            params: self.params.clone(),
            sub,
            state,
        }
    }

    fn id_of(&self, shown: &ShownSub) -> Id {
        self.state_of(shown.sub.clone(), None).id()
    }

    /// Updates what remote guards should know, and waits until one has confirmed it.
    async fn tell(&self, change: impl Fn(&mut WantedStates)) {
        if self.elsewhere.is_empty() {
            return;
        }
        let mut waits = Vec::new();
        for guard in &self.elsewhere {
            let mut number = 0;
            guard.wanted.send_modify(|wanted| {
                change(wanted);
                wanted.number += 1;
                number = wanted.number;
            });
            let mut known = guard.known.clone();
            waits.push(Box::pin(async move {
                known.wait_for(|known| *known >= number).await.map(drop)
            }));
        }
        let one_knows = select_ok(waits);
        match self.without {
            WithoutGuard::Wait => drop(self.closing.run_until_cancelled(one_knows).await),
            WithoutGuard::GoOn => drop(timeout(GUARD_TIMEOUT, one_knows).await),
        }
    }
}

impl WantedStates {
    /// Removes preimages of locks that are settled or cancelled.
    fn forget_preimages(&mut self) {
        if self.preimages.is_empty() {
            return;
        }
        let ledger = self.ledger.as_ref();
        let state = ledger.and_then(|signed| LedgerState::decode(signed.body.clone()).ok());
        let locks = state.unwrap_or_default().locks;
        self.preimages
            .retain(|preimage| locks.iter().any(|lock| lock.hash == hash(preimage)[..]));
    }
}

/// Keeps a remote guard up to date until the payment channel is closed.
async fn keep_informed(
    guard: remote::Watcher,
    params: Params,
    mut wanted: watch::Receiver<WantedStates>,
    known: watch::Sender<u64>,
) {
    let mut told = None;
    while let Err(error) = inform(&guard, &params, &mut wanted, &known).await {
        if told.as_ref() != Some(&error) {
            let id = hex::encode(channel_id(&params));
            tracing::warn!("payment channel {id} is not guarded by {}: {error}", guard.name());
            told = Some(error);
        }
        sleep(PAUSE).await;
    }
}

/// Returns Ok when the payment channel is closed.
async fn inform(
    guard: &remote::Watcher,
    params: &Params,
    wanted: &mut watch::Receiver<WantedStates>,
    known: &watch::Sender<u64>,
) -> Result<(), PublishError> {
    let state_of = |sub: Option<Sub>, state: Option<Signed>| SignedState {
        params: params.clone(),
        sub,
        state,
    };
    let mut told = WantedStates::default();
    told.ledger.clone_from(&wanted.borrow().ledger);
    let ledger = start(guard, state_of(None, told.ledger.clone())).await?;
    let mut subs: BTreeMap<Id, StatesPub> = BTreeMap::new();
    loop {
        let news = wanted.borrow_and_update().clone();
        if let Some(state) = news.ledger.clone().filter(|_| news.ledger != told.ledger) {
            accept(ledger.publish(Ct::new(), state).await)?;
        }
        for preimage in news.preimages.difference(&told.preimages) {
            ledger.preimage(Ct::new(), *preimage).await?;
        }
        for (id, shown) in news
            .subs
            .iter()
            .filter(|(id, shown)| told.subs.get(*id) != Some(*shown))
        {
            let Some(state) = shown.state.clone() else {
                continue; // version 0, which stands anyway
            };
            if let Some(states) = subs.get(id) {
                accept(states.publish(Ct::new(), state).await)?;
                continue;
            }
            let states = start(guard, state_of(shown.sub.clone(), Some(state))).await?;
            subs.insert(id.clone(), states);
        }
        let settled: Vec<Id> = subs
            .keys()
            .filter(|id| !news.subs.contains_key(*id))
            .cloned()
            .collect();
        for id in settled {
            subs.remove(&id);
            let _ = guard.stop_watching(Ct::new(), id).await; // it may have stopped that before a break
        }
        known.send_replace(news.number);
        told = news;
        if wanted.changed().await.is_err() {
            return Ok(());
        }
    }
}

/// Makes a guard watch a payment channel or sub-channel, or continue.
async fn start(guard: &dyn Watcher, first: SignedState) -> Result<StatesPub, PublishError> {
    let (parent, id, state) = (channel_id(&first.params), first.id(), first.state.clone());
    let started = if first.sub.is_none() {
        guard.start_watching_ledger_channel(Ct::new(), first).await
    } else {
        guard.start_watching_sub_channel(Ct::new(), parent, first).await
    };
    match started {
        Ok((states, _)) => return Ok(states),
        Err(WatchError::AlreadyWatching) => {}
        Err(error) => return Err(failed(&error)),
    }
    let (states, _) = guard
        .resume(Ct::new(), id)
        .await
        .map_err(|error| failed(&error))?;
    if let Some(state) = state {
        accept(states.publish(Ct::new(), state).await)?;
    }
    Ok(states)
}

/// It is no error if the guard has a newer state.
fn accept(published: Result<(), PublishError>) -> Result<(), PublishError> {
    match published {
        Err(PublishError::Stale) => Ok(()),
        published => published,
    }
}

fn failed(error: &WatchError) -> PublishError {
    PublishError::Failed(error.to_string())
}
