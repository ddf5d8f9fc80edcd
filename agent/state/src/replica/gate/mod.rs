//! The freshness gate: the one component that decides whether the replica is current.
//!
//! ```text
//! heights of all orderers, polled ──┐
//! own probe messages, in a block ───┼──> Freshness (pure) ──> Current: accept money, sign, confirm, delete
//! the replica's position ───────────┘                    └──> a faster orderer for the reader
//! ```
//!
//! A partner may close a payment channel in blocks that this agent has not read, which makes later payments worthless.
//! Code that accepts funds, signs a state, confirms as a guard or deletes a record therefore requires a [`Current`],
//! which only the gate creates. Refuting, revealing and closing never consult the gate.
//!
//! Source: `docs/spec/services.md` §7.1.

mod beats;
mod freshness;
mod heights;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use configtx::{OrdererConfig, bft};
use parking_lot::Mutex;
use sdk::{Client, Orderer};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::Position;
use crate::modules::{clock, setup};
use crate::store::Store;
use crate::submit::Submitter;
use crate::tasks::TaskGroup;
use crate::wire::clock::{ClockMessage, Wake, clock_message};
use freshness::{Freshness, ReplicaView};

/// Maximum delay from submitting a message until it is in a block, including retries with other orderers. This is D in
/// the specification.
pub const DELAY: Duration = Duration::from_mins(1);
/// Lower bound on [`DELAY`], in beats.
pub const DELAY_BEATS_MIN: u32 = 2;

/// Default for [`Gate::set_silence_max`]: long enough for an orderer to restart.
const SILENCE_MAX: Duration = Duration::from_mins(2);
/// Interval between two height requests to one orderer.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Interval at which time-dependent verdicts are re-evaluated.
const TICK: Duration = Duration::from_secs(1);
/// How long [`Gate::check_soon`] waits after the gate has closed: several blocks with typical settings.
const REOPEN_TIMEOUT: Duration = Duration::from_secs(15);
/// The key under which the probe is submitted.
const PROBE: &[u8] = b"probe";

/// Proof that the gate was open a moment ago. Use it immediately, and read the state only after obtaining it.
#[derive(Debug)]
pub struct Current(());

/// Why the gate is closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Closed {
    #[error("the agent's state differs from that of most other agents")]
    Difference,
    #[error("the agent cannot read the next block of the ordering channel")]
    Stuck,
    #[error("the ordering channel's clock runs faster than the agent's clock")]
    FastClock,
    /// The agent could neither refute an old state nor reveal a preimage.
    #[error("the agent cannot send messages to the ordering channel: {0}")]
    CannotSubmit(String),
    #[error("the agent is {blocks} {} behind the orderers", if *.blocks == 1 { "block" } else { "blocks" })]
    Behind { blocks: u64 },
    /// No probe has returned since the start or the last outage.
    #[error("the agent is waiting for its own test message to appear in a block")]
    Unconfirmed,
    /// The replica has the orderers' height, but the channel has no funds yet, so the agent sends no probe.
    #[error("the ordering channel has no setup")]
    NoSetup,
    #[error("the agent's block height has not been confirmed recently by enough orderers")]
    Outdated,
}

/// Decides whether a replica is current. Cheap to clone; [`Submitter::gate`] returns it.
#[derive(Clone)]
pub struct Gate(Arc<Shared>);

struct Shared {
    client: Client,
    store: Store,
    position: watch::Receiver<Position>,
    state: Mutex<State>,
    /// Signals that a verdict may have changed.
    changed: watch::Sender<()>,
}

struct State {
    clock: Uptime,
    core: Freshness,
    /// The error from each orderer's last height request.
    errors: Vec<Option<String>>,
}

/// Time since the start, including suspends. The monotonic clock stops during a suspend, so jumps of the wall clock are added.
struct Uptime {
    elapsed: Duration,
    steady: Instant,
    wall: SystemTime,
}

fn wall_clock() -> SystemTime {
    #[cfg(feature = "simulation")]
    if let Some(host) = sdk::connection::simulation::host() {
        return host.wall_clock();
    }
    SystemTime::now()
}

impl Uptime {
    /// Smaller differences between the two clocks are jitter.
    const JUMP_MIN: Duration = Duration::from_secs(1);

    fn new() -> Self {
        Self {
            elapsed: Duration::ZERO,
            steady: Instant::now(),
            wall: wall_clock(),
        }
    }

    fn now(&mut self) -> Duration {
        self.advance(Instant::now(), wall_clock())
    }

    fn advance(&mut self, steady: Instant, wall: SystemTime) -> Duration {
        let by_steady = steady.duration_since(self.steady);
        let by_wall = wall.duration_since(self.wall).unwrap_or_default();
        let has_jumped = by_wall > by_steady + Self::JUMP_MIN;
        self.elapsed += if has_jumped { by_wall } else { by_steady };
        (self.steady, self.wall) = (steady, wall);
        self.elapsed
    }
}

/// Returns the maximum message delay D for a channel with the given beat interval.
fn delay(interval: Duration) -> Duration {
    DELAY.max(interval.saturating_mul(DELAY_BEATS_MIN))
}

impl Gate {
    pub(super) fn new(client: Client, store: Store, position: watch::Receiver<Position>) -> Self {
        let orderers = client.orderers();
        let mut core = Freshness::new(orderers.len());
        core.set_silence_max(SILENCE_MAX);
        let state = State {
            clock: Uptime::new(),
            core,
            errors: vec![None; orderers.len()],
        };
        Self(Arc::new(Shared {
            client,
            store,
            position,
            state: Mutex::new(state),
            changed: watch::Sender::new(()),
        }))
    }

    /// Starts polling the orderers. The gate stays closed until [`probe`](Self::probe) runs too.
    pub(super) fn start(&self, task_group: &TaskGroup) {
        task_group.spawn(self.clone().poll_all());
        task_group.spawn(self.clone().follow());
    }

    /// Whether the replica has all blocks that existed a few seconds ago, and the agent can respond to them.
    pub fn check(&self) -> Result<Current, Closed> {
        self.verdict(|core, _| core.check())
    }

    /// Like [`check`](Self::check), for an action that stays safe if the agent responds within `window` beats, such as
    /// a payment in a channel with this dispute window. Tolerates silent orderers for a [limited time](Self::set_silence_max),
    /// but not a known backlog.
    pub fn check_within(&self, window: u64) -> Result<Current, Closed> {
        self.verdict(|core, now| core.check_within(window, now))
    }

    /// Sets how long [`check_within`](Self::check_within) tolerates silent orderers, unless the window allows less.
    pub fn set_silence_max(&self, silence_max: Duration) {
        self.0.state.lock().core.set_silence_max(silence_max);
    }

    /// Like [`check`](Self::check), but waits if the gate has only just closed, for example after a start.
    pub async fn check_soon(&self) -> Result<Current, Closed> {
        let is_recent = || self.update(|core, now| core.unconfirmed_for(now) < REOPEN_TIMEOUT);
        self.until(|| match self.check() {
            Err(Closed::Unconfirmed | Closed::Behind { .. } | Closed::Outdated) if is_recent() => None,
            verdict => Some(verdict),
        })
        .await
    }

    /// Waits until [`check`](Self::check) passes.
    pub async fn opened(&self) -> Current {
        self.until(|| self.check().ok()).await
    }

    /// Waits until [`check_within`](Self::check_within) passes.
    pub async fn opened_within(&self, window: u64) -> Current {
        self.until(|| self.check_within(window).ok()).await
    }

    /// Waits until the replica is known to have the latest blocks. The gate may still be closed for another reason.
    pub async fn synced(&self) {
        self.until(|| self.update(|core, _| core.is_confirmed()).then_some(()))
            .await;
    }

    /// Returns a receiver that is notified at least once a second, and whenever a verdict may have changed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.0.changed.subscribe()
    }

    /// Returns the channel height from the orderers' last responses, ignoring the f highest, where f orderers may be
    /// Byzantine. Returns 0 until an orderer has responded.
    pub fn orderer_height(&self) -> u64 {
        self.update(|core, _| core.orderer_height())
    }

    /// Returns the errors of all orderers, if none responded to its last height request.
    pub fn orderer_errors(&self) -> Option<String> {
        let errors = self.0.state.lock().errors.clone();
        let errors: Option<Vec<_>> = errors.into_iter().collect();
        Some(errors?.join("; "))
    }

    /// Waits until the replica has all blocks that exist now.
    pub(super) async fn catch_up(&self) {
        let start = self.update(|_, now| now);
        self.until(|| {
            self.update(|core, _| core.evidence() >= Some(start))
                .then_some(())
        })
        .await;
    }

    pub(super) fn orderers(&self) -> Vec<Orderer> {
        self.0.client.orderers()
    }

    /// Returns the next orderer after `source` that has blocks for which the replica has waited too long.
    pub(super) fn faster_orderer(&self, source: usize) -> Option<usize> {
        self.update(|core, now| core.faster_orderer(source, now))
    }

    fn verdict(
        &self,
        check: impl FnOnce(&mut Freshness, Duration) -> Result<(), Closed>,
    ) -> Result<Current, Closed> {
        let verdict = self.update(check);
        match self.0.client.signer().fault() {
            Some(fault) => Err(Closed::CannotSubmit(fault.to_string())),
            None => verdict.map(Current),
        }
    }

    /// Updates the core with the time and the replica's position, and then runs `call`.
    fn update<T>(&self, call: impl FnOnce(&mut Freshness, Duration) -> T) -> T {
        let mut state = self.0.state.lock();
        let State { clock, core, .. } = &mut *state;
        let summary = |core: &Freshness| (core.evidence(), core.is_confirmed(), core.has_interval());
        let (now, before) = (clock.now(), summary(core));
        let replica = view(&self.0.position.borrow());
        // Read the setup together with the position. Otherwise a channel whose setup was just applied would appear to
        // have no setup.
        if !core.has_interval() {
            let setup = super::read_state(&self.0.store, setup::current).unwrap_or_default();
            core.set_interval(Duration::from_millis(setup.interval_ms));
        }
        core.observe(replica, now);
        let result = call(core, now);
        if summary(core) != before {
            self.0.changed.send_replace(());
        }
        result
    }

    async fn until<T>(&self, check: impl Fn() -> Option<T>) -> T {
        let mut changes = self.changes();
        loop {
            if let Some(result) = check() {
                return result;
            }
            let _ = changes.changed().await; // cannot fail, since `self` owns the sender
        }
    }

    /// Polls the client's orderers, and starts again when the channel config changes them.
    async fn poll_all(self) {
        loop {
            let orderers = self.orderers();
            self.update(|core, _| core.set_orderers(orderers.len()));
            self.0.state.lock().errors = vec![None; orderers.len()];
            let polls: Vec<_> = (0..orderers.len())
                .map(|index| self.poll(index, orderers[index].clone()))
                .collect();
            let is_unchanged = || {
                self.orderers()
                    .iter()
                    .map(Orderer::address)
                    .eq(orderers.iter().map(Orderer::address))
            };
            let changed = async {
                while is_unchanged() {
                    sleep(TICK).await;
                }
            };
            tokio::select! {
                biased;
                () = changed => {}
                _ = futures::future::join_all(polls) => {}
            }
        }
    }

    async fn poll(&self, index: usize, mut orderer: Orderer) {
        loop {
            let asked_at = self.update(|_, now| now);
            let height = orderer.height().await;
            self.0.state.lock().errors[index] = height
                .as_ref()
                .err()
                .map(|error| format!("{}: {error}", orderer.address()));
            if let Ok(height) = height {
                self.update(|core, now| core.height_reported(index, height, asked_at, now));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Passes each position to the core as it arrives, since the time between beats matters.
    async fn follow(self) {
        let mut position = self.0.position.clone();
        loop {
            self.update(|_, _| ());
            if position.changed().await.is_err() {
                return;
            }
        }
    }

    /// Sends a probe whenever the core requests one, with at most one in flight.
    pub(crate) async fn probe(self, submitter: Submitter) {
        let message = probe_message();
        let probing = async {
            loop {
                let wanted = || self.update(|core, now| core.wants_probe(now).then_some(now));
                let sent_at = self.until(wanted).await;
                if submitter
                    .submit_unrecorded(PROBE, clock::NAME, &message)
                    .await
                    .is_ok()
                {
                    self.update(|core, now| core.probe_returned(sent_at, now));
                    self.0.changed.send_replace(());
                }
                // Limits the rate if probes keep returning too late to count.
                sleep(TICK).await;
            }
        };
        let _: (Infallible, Infallible) = tokio::join!(probing, self.tick(&submitter));
    }

    async fn tick(&self, submitter: &Submitter) -> Infallible {
        let mut was_open = false;
        loop {
            let refusal = submitter.refusal(PROBE);
            self.update(|core, _| core.set_refusal(refusal));
            self.0.changed.send_replace(());
            let (verdict, channel) = (self.check(), self.0.client.signer().channel());
            match (std::mem::replace(&mut was_open, verdict.is_ok()), verdict) {
                (true, Err(reason)) => {
                    tracing::warn!("channel {channel}: the agent is not up to date: {reason}");
                }
                (false, Ok(_)) => tracing::info!("channel {channel}: the agent is up to date"),
                _ => {}
            }
            sleep(TICK).await;
        }
    }
}

/// The message has no effect, and every version of the agent rejects it as late. All that matters is that it appears in
/// a block.
pub(crate) fn probe_message() -> ClockMessage {
    ClockMessage {
        kind: Some(clock_message::Kind::Wake(Wake::default())),
    }
}

fn byzantine_max(orderer: &OrdererConfig) -> Option<usize> {
    orderer
        .has_signature_quorum()
        .then(|| bft::faulty_max(orderer.consenters.len()))
}

fn view(position: &Position) -> ReplicaView {
    ReplicaView {
        height: position.height,
        beat: position.beat,
        byzantine_max: byzantine_max(position.config.orderer()),
        is_busy: position.is_behind,
        is_stuck: position.is_stuck,
        differs: position.difference.is_some(),
    }
}
