//! Runs listeners, and reports their status.
//!
//! ```text
//!              caught up, and a voter                       returns ──> finished ──┐
//! waiting ───────────────────────────> running ─────────┬──────────────────────────┤
//!    ^                                    ^             │ fails, panics            │
//!    │                                    └─ later ─ failed                        │
//!    └────────────────── behind, or no longer a voter: cancelled ──────────────────┘
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use configtx::Bundle;
use futures::FutureExt as _;
use parking_lot::Mutex;
use sdk::{Backoff, Client};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::events::Events;
use super::overview::{self, ResolutionInfo};
use super::pairs::ListenerStore;
use super::voter::Voter;
use super::{EventError, EventStore, ListenError, ListenFunc, OpenResolution, Progress, Service, Settings};
use super::{get_listener, registered_listeners};
use state::modules::resolution::{self, Types, voting_term};
use state::modules::setup;
use state::replica::Replica;
use state::replica::gate::{Closed, Gate};
use state::store::{Store, StoreError};
use state::submit::Submitter;
use state::tasks::TaskGroup;

/// Minimum and maximum delay before a failed listener is restarted.
const RESTART_DELAY_MIN: Duration = Duration::from_secs(1);
const RESTART_DELAY_MAX: Duration = Duration::from_mins(5);
const BACKOFF: Backoff = Backoff::new(RESTART_DELAY_MIN, RESTART_DELAY_MAX);
/// How long a cancelled listener has to stop.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);

/// Manages a member's listeners and votes on one channel. Cheap to clone.
#[derive(Clone)]
pub struct Listeners(Arc<Shared>);

struct Shared {
    task_group: TaskGroup,
    organisation: String,
    replica: Replica,
    submitter: Submitter,
    store: Store,
    types: Arc<Types>,
    events: Events,
    /// Whether the replica has caught up and the organisation is a voter.
    is_ready: watch::Receiver<bool>,
    listeners: Mutex<BTreeMap<String, RunningListener>>,
}

struct RunningListener {
    state: ListenerState,
    progress: Progress,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenerState {
    /// The agent has not caught up with the channel, or its organisation is not a voter.
    Waiting,
    Running,
    /// The listener returned `Ok`.
    Finished,
    /// The listener failed and will be restarted after a delay.
    Failed {
        reason: String,
        /// Consecutive failures.
        times: u32,
    },
}

/// A listener's status report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerInfo {
    pub name: String,
    pub state: ListenerState,
    /// Time since the listener was last up to date with its source. `None` if it is not running or has no source.
    pub behind: Option<Duration>,
    /// Problems with the listener's source.
    pub warnings: Vec<String>,
}

impl ListenerState {
    /// Returns whether the listener is expected to be up to date with its source.
    fn is_reading(&self) -> bool {
        matches!(self, Self::Running | Self::Failed { .. })
    }
}

impl fmt::Display for ListenerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Waiting => {
                f.write_str("is waiting for the agent to catch up and for its organisation to become a voter")
            }
            Self::Running => f.write_str("is running"),
            Self::Finished => f.write_str("has finished"),
            Self::Failed { reason, times } => {
                write!(f, "has failed (consecutive failures: {times}): {reason}")
            }
        }
    }
}

/// Why a listener cannot be started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoListener {
    /// No listener is registered under this name.
    #[error("unknown listener `{0}`; next: register it, or choose one of: {1}")]
    Unknown(String, String),
    #[error("the listener `{0}` is already running")]
    Running(String),
}

impl Listeners {
    /// Starts voting, including on events that were saved in `store` before a restart. Must be called within a runtime.
    pub fn start(
        task_group: &TaskGroup,
        organisation: &str,
        _client: Client,
        (replica, submitter, store): (&Replica, &Submitter, Store),
        types: Types,
    ) -> Result<Self, StoreError> {
        let types = Arc::new(types);
        let events = Events::open(store.clone(), replica.clone(), Arc::clone(&types), task_group)?;
        let voter = Voter {
            task_group: task_group.clone(),
            organisation: organisation.to_owned(),
            replica: replica.clone(),
            submitter: submitter.clone(),
            types: Arc::clone(&types),
            events: events.clone(),
            in_flight: Arc::default(),
        };
        task_group.spawn(voter.run());
        let (caught_up, has_caught_up) = watch::channel(false);
        task_group.spawn(follow_gate(submitter.gate().clone(), caught_up));
        let (ready, is_ready) = watch::channel(false);
        let own = organisation.to_owned();
        task_group.spawn(follow_seat(replica.clone(), own, has_caught_up, ready));
        Ok(Self(Arc::new(Shared {
            task_group: task_group.clone(),
            organisation: organisation.to_owned(),
            replica: replica.clone(),
            submitter: submitter.clone(),
            store,
            types,
            events,
            is_ready,
            listeners: Mutex::default(),
        })))
    }

    /// Starts a registered listener. It runs while the replica is current and the organisation is a voter.
    pub fn run(&self, name: &str, settings: Settings) -> Result<(), NoListener> {
        let Some(listener) = get_listener(name) else {
            let known: Vec<_> = registered_listeners().into_keys().collect();
            return Err(NoListener::Unknown(name.to_owned(), known.join(", ")));
        };
        let name = name.to_ascii_lowercase();
        let running = RunningListener {
            state: ListenerState::Waiting,
            progress: Progress::default(),
        };
        let mut listeners = self.0.listeners.lock();
        if listeners.contains_key(&name) {
            return Err(NoListener::Running(name));
        }
        listeners.insert(name.clone(), running);
        self.0
            .task_group
            .spawn(self.clone().supervise(name, listener, settings));
        Ok(())
    }

    /// Returns a [`Service`] for work that continues without the listener: an organisation that is no longer a voter
    /// may still have to sign the new voter list.
    pub fn service(&self, name: &str, settings: Settings) -> Service {
        let listeners = self.0.listeners.lock();
        let progress = listeners.get(name).map(|running| running.progress.clone());
        Service {
            progress: progress.unwrap_or_default(),
            log: tracing::info_span!("listener", name),
            settings,
            organisation: self.0.organisation.clone(),
            replica: self.0.replica.clone(),
            submitter: self.0.submitter.clone(),
        }
    }

    /// Returns the status of each listener, ordered by name.
    pub fn states(&self) -> Vec<ListenerInfo> {
        let listeners = self.0.listeners.lock();
        let infos = listeners.iter().map(|(name, running)| ListenerInfo {
            name: name.clone(),
            state: running.state.clone(),
            behind: running.progress.behind().filter(|_| running.state.is_reading()),
            warnings: match running.state {
                ListenerState::Running => running.progress.warnings(),
                _ => Vec::new(),
            },
        });
        infos.collect()
    }

    /// Number of undecided events.
    pub fn waiting(&self) -> usize {
        self.0.events.count()
    }

    /// Votes for a resolution that no listener has reported, such as adding a voter. `kind` is the resolution type. The
    /// vote is repeated until the resolution is decided.
    pub async fn vote(&self, kind: &str, body: &[u8]) -> Result<(), EventError> {
        self.0.events.want(kind, body).await
    }

    /// Withdraws the vote for a resolution and stops voting for it.
    pub async fn take_back(&self, kind: &str, body: &[u8]) -> Result<(), EventError> {
        self.0.events.take_back(kind, body).await
    }

    /// Returns up to `max` open resolutions with their votes and missing voters.
    pub fn open(&self, max: usize) -> Result<Vec<OpenResolution>, StoreError> {
        let Shared { replica, types, .. } = &*self.0;
        let config = Arc::clone(&replica.position().borrow().config);
        replica.read(|state| resolution::open(state, &config, types, max))
    }

    /// Returns up to `max` resolutions whose IDs start with these hexadecimal digits. Searches the open resolutions and
    /// the resolutions that this agent votes for. A full ID also matches a closed resolution.
    pub fn find(&self, digits: &str, max: usize) -> Result<Vec<ResolutionInfo>, StoreError> {
        let Shared {
            replica,
            types,
            events,
            ..
        } = &*self.0;
        overview::find((replica, types, events), digits, max)
    }

    /// Runs a listener whenever it is allowed to run.
    async fn supervise(self, name: String, listener: ListenFunc, settings: Settings) {
        let mut is_ready = self.0.is_ready.clone();
        let mut times = 0;
        loop {
            self.set_state(&name, ListenerState::Waiting);
            if is_ready.wait_for(|ready| *ready).await.is_err() {
                return;
            }
            self.set_state(&name, ListenerState::Running);
            let since = Instant::now();
            let ended = self.call(&name, &listener, &settings, &mut is_ready).await;
            if since.elapsed() > RESTART_DELAY_MAX {
                times = 0;
            }
            let delay = match ended {
                // The listener was cancelled, and restarts once it may run again.
                None => continue,
                Some(Ok(())) => {
                    self.set_state(&name, ListenerState::Finished);
                    None
                }
                Some(Err(error)) => {
                    times += 1;
                    let reason = error.to_string();
                    tracing::warn!("listener {name} failed and will be restarted: {reason}");
                    self.set_state(&name, ListenerState::Failed { reason, times });
                    Some(BACKOFF.pause_after(times))
                }
            };
            match delay {
                None => until_over(&mut is_ready).await,
                Some(delay) => drop(timeout(delay, until_over(&mut is_ready)).await),
            }
        }
    }

    /// Runs the listener once. Returns `None` if it was cancelled.
    async fn call(
        &self,
        name: &str,
        listener: &ListenFunc,
        settings: &Settings,
        is_ready: &mut watch::Receiver<bool>,
    ) -> Option<Result<(), ListenError>> {
        let (ct, over) = (CancellationToken::new(), CancellationToken::new());
        // Also cancelled when this future is dropped because the agent stops.
        let _guards = (ct.clone().drop_guard(), over.clone().drop_guard());
        let service = self.service(name, settings.clone());
        let pairs: Arc<dyn EventStore> =
            ListenerStore::new(name, self.0.events.clone(), self.0.store.clone(), over);
        let run = async { listener(ct.clone(), service, pairs).await };
        let mut run = Box::pin(AssertUnwindSafe(run).catch_unwind());
        let ended = tokio::select! {
            ended = &mut run => ended,
            () = until_over(is_ready) => {
                ct.cancel();
                if timeout(CANCEL_TIMEOUT, run).await.is_err() {
                    tracing::warn!("listener {name} did not stop in time after it was cancelled");
                }
                return None;
            }
        };
        Some(ended.unwrap_or_else(|_| Err(ListenError::Failed("the listener panicked".to_owned()))))
    }

    fn set_state(&self, name: &str, state: ListenerState) {
        if let Some(running) = self.0.listeners.lock().get_mut(name) {
            running.state = state;
        }
    }
}

/// Waits until the listener may no longer run.
async fn until_over(is_ready: &mut watch::Receiver<bool>) {
    if is_ready.wait_for(|ready| !*ready).await.is_err() {
        // The agent is stopping, and this task is dropped with it.
        std::future::pending::<()>().await;
    }
}

/// Listeners start once the gate is open, and stop while the replica is known to be behind. They keep running if the
/// orderers are merely unresponsive, because their votes are queued in the submitter.
async fn follow_gate(gate: Gate, caught_up: watch::Sender<bool>) {
    let mut changes = gate.changes();
    while changes.changed().await.is_ok() {
        let has_caught_up = match gate.check() {
            // The first setup takes effect with the next block, which may be a listener's vote.
            Ok(_) | Err(Closed::FastClock | Closed::NoSetup) => true,
            Err(Closed::Behind { .. } | Closed::Stuck) => false,
            Err(_) => continue,
        };
        caught_up.send_if_modified(|before| std::mem::replace(before, has_caught_up) != has_caught_up);
    }
}

/// Tracks whether listeners may run.
pub(super) async fn follow_seat(
    replica: Replica,
    organisation: String,
    mut has_caught_up: watch::Receiver<bool>,
    ready: watch::Sender<bool>,
) {
    let mut position = replica.position();
    loop {
        let config = Arc::clone(&position.borrow_and_update().config);
        let has_caught_up_now = *has_caught_up.borrow_and_update();
        let is_ready = has_caught_up_now && has_vote(&replica, &config, &organisation);
        ready.send_if_modified(|before| std::mem::replace(before, is_ready) != is_ready);
        let changed = tokio::select! {
            changed = position.changed() => changed,
            changed = has_caught_up.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

fn has_vote(replica: &Replica, config: &Bundle, organisation: &str) -> bool {
    let next = replica.position().borrow().height;
    let term = replica.read(|state| voting_term(state, &setup::for_block(state, next), config, organisation));
    matches!(term, Ok(Some(_)))
}
