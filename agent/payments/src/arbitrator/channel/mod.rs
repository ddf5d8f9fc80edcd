//! The task that supervises one payment channel, or one half of a swap channel. On each event it compares the log with
//! the ordering channel and runs the state machine until it is stable.
//!
//! ```text
//! events, beats, preimages, states, commands ──> check ──> step ──> store ──> execute ──> check again
//! ```

mod ending;
mod recording;

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::clock::Alarm;
use super::contract::HashFacts;
use super::decisions::{Deadlines, Decisions, newest, register};
use super::log::ArbitratorLog;
use super::machine::{Facts, Stage, Step, step};
use super::status::{ChainWatcher, CloseEvent, Findings};
use super::swap::SwapHalf;
use super::times::{BACKOFF, RETRY_DELAY, Times};
use super::{ArbError, ArbitratorState, Shared, StateReader};
use crate::Family;
use crate::preimages::Hash;
use crate::watch::submissions::Submissions;
use state::modules::settlement::revealed_at;
use state::modules::settlement::states::Id;
use state::wire::settlement::Lock;
use state::wire::settlement::settlement_message::Kind;

/// A command for the task.
pub(super) enum Command {
    Close,
    Check,
    /// Replaces the source of state updates.
    Signals(watch::Receiver<Arc<Family>>),
    Resolve,
}

/// Receives the response once the direct effects of a command are durable.
type ReplySender = oneshot::Sender<Result<(), ArbError>>;

/// A command and its response sender. Boxed, because even an empty queue allocates dozens of slots.
pub(super) type QueuedCommand = Box<(Command, ReplySender)>;

pub(super) struct ChannelArbitrator {
    id: Id,
    /// Read at startup, because the member deletes the payment channel's record at payout.
    partner_name: String,
    shared: Arc<Shared>,
    watcher: ChainWatcher,
    log: Arc<dyn ArbitratorLog>,
    /// `None` if the member removed the payment channel before the task started.
    signals: Option<watch::Receiver<Arc<Family>>>,
    /// Set for a swap channel, which has no `signals`.
    swap: Option<Box<dyn SwapHalf>>,
    orders: mpsc::Receiver<QueuedCommand>,
    events: watch::Sender<Vec<CloseEvent>>,
    state: ArbitratorState,
    /// Version of the state whose contracts are in the log.
    logged: Option<u64>,
    must_close: bool,
    is_resolved: bool,
    submissions: Submissions,
    /// Submission key of the close request.
    request: Option<String>,
    resolvers: JoinSet<()>,
    /// Cancelled to stop the resolvers.
    over: CancellationToken,
    deadlines: Deadlines,
    /// Locks for which a warning was already logged.
    warned: BTreeSet<Hash>,
    replies: Vec<ReplySender>,
}

/// Wake-up conditions in addition to events and commands.
#[derive(Default)]
struct WaitFor {
    beat: Option<u64>,
    preimages: Vec<Hash>,
    until: Option<Instant>,
    stakes: Stakes,
}

/// The part of the newest state that the task watches. Direct payments do not change it, so they do not wake the task.
#[derive(Debug, Default, PartialEq)]
struct Stakes {
    locks: Vec<Lock>,
    is_final: bool,
    is_unchecked: bool,
}

impl Stakes {
    fn from_family(family: &Family) -> Self {
        let newest = newest(family);
        Self {
            locks: newest.locks,
            is_final: newest.r#final,
            is_unchecked: family.is_unchecked,
        }
    }
}

impl ChannelArbitrator {
    pub(super) fn new(
        id: Id,
        shared: Arc<Shared>,
        signals: Option<watch::Receiver<Arc<Family>>>,
        orders: mpsc::Receiver<QueuedCommand>,
        events: watch::Sender<Vec<CloseEvent>>,
    ) -> Self {
        let parts = &shared.parts;
        let state = StateReader::new(parts.replica.clone());
        Self {
            watcher: ChainWatcher::new(id.clone(), state, parts.key.account()),
            log: shared.extensions.log(parts, &id),
            partner_name: parts.payments.partner_name(&id).unwrap_or_default(),
            submissions: Submissions::new(parts.submitter.clone(), RETRY_DELAY),
            id,
            shared,
            signals,
            swap: None,
            orders,
            events,
            state: ArbitratorState::Default,
            logged: None,
            must_close: false,
            is_resolved: false,
            request: None,
            resolvers: JoinSet::new(),
            over: CancellationToken::new(),
            deadlines: Deadlines::default(),
            warned: BTreeSet::new(),
            replies: Vec::new(),
        }
    }

    pub(super) fn with_swap(mut self, swap: Box<dyn SwapHalf>) -> Self {
        self.partner_name = swap.status().partner_name;
        self.swap = Some(swap);
        self
    }

    /// Returns when all contracts are resolved. Boxed, since a future reserves space for each move of `self`.
    pub(super) async fn run(mut self: Box<Self>) {
        let mut backoff = BACKOFF;
        while let Err(error) = self.load() {
            self.warn(&error);
            backoff.wait().await;
        }
        loop {
            let alarm = self.shared.clock.listen(&self.id, None);
            self.follow_new_record();
            let was_forgotten = self.is_forgotten();
            // Boxed to save memory, because thousands of these tasks are idle.
            let rest = match Box::pin(self.advance()).await {
                Ok(rest) => rest,
                Err(error) => {
                    self.warn(&error);
                    backoff.wait().await;
                    continue;
                }
            };
            backoff.reset();
            for response in self.replies.drain(..) {
                let _ = response.send(Ok(())); // the caller may have stopped waiting
            }
            match rest {
                Some(rest) => self.wait(alarm, rest, was_forgotten).await,
                None => return,
            }
        }
    }

    fn warn(&self, error: &ArbError) {
        tracing::warn!("payment channel {}: {error}; retrying", hex::encode(&self.id));
    }

    fn load(&mut self) -> Result<(), ArbError> {
        self.state = self.log.current_state()?;
        self.logged = self.log.fetch_commit_set()?.map(|locks| locks.version);
        Ok(())
    }

    async fn wait(&mut self, alarm: Alarm, rest: WaitFor, was_forgotten: bool) {
        tokio::select! {
            () = alarm.ring(rest.beat, rest.preimages) => {}
            () = until(rest.until) => {}
            () = other_stakes(self.signals.as_mut(), &rest.stakes), if !was_forgotten => {}
            () = swap_changed(self.swap.as_mut()) => {}
            _ = self.submissions.done() => {}
            Some(_) = self.resolvers.join_next() => {}
            Some(ordered) = self.orders.recv() => self.take(*ordered),
        }
    }

    fn take(&mut self, (order, response): (Command, ReplySender)) {
        match order {
            Command::Close if self.state != ArbitratorState::Default => {
                let _ = response.send(Err(ArbError::AlreadyClosed));
                return;
            }
            Command::Close => self.must_close = true,
            Command::Check => {}
            Command::Signals(signals) => self.signals = Some(signals),
            Command::Resolve => self.is_resolved = true,
        }
        self.replies.push(response);
    }

    /// Runs the state machine until it is stable. Returns `None` if the payment channel is resolved.
    async fn advance(&mut self) -> Result<Option<WaitFor>, ArbError> {
        loop {
            let seen = self.findings()?;
            self.report_close(&seen)?;
            let facts = self.facts(&seen)?;
            match step(self.state, &facts) {
                Some(Step::Enter(state)) => {
                    self.log.commit_state(state).await?;
                    self.state = state;
                }
                Some(Step::Close) => self.close().await?,
                Some(Step::LogClose) => self.log_close(&seen).await?,
                Some(Step::Finish) => {
                    let beat = self.shared.parts.replica.position().borrow().beat;
                    if !self.record_end(&seen).await? {
                        return Ok(Some(self.wait_for_beat(beat + 1)));
                    }
                    self.finish(seen.stage).await?;
                    return Ok(None);
                }
                None => {
                    if self.swap.is_none() && facts.contracts > self.resolvers.len() {
                        self.drive_contracts().await?;
                    }
                    // Start the resolvers first, so that they make progress even if the disk is full.
                    self.record(&seen).await?;
                    let rest = self.decide(&seen)?;
                    // The newest states may have arrived since the facts were read.
                    let is_settled = facts.is_unchecked == rest.stakes.is_unchecked;
                    if is_settled && (!self.must_close || self.state != ArbitratorState::Default) {
                        return Ok(Some(rest));
                    }
                }
            }
        }
    }

    fn findings(&self) -> Result<Findings, ArbError> {
        Ok(match &self.swap {
            Some(swap) => swap.status().findings(&self.shared.parts.replica)?,
            None => self
                .watcher
                .check(self.family().map(|family| family.params.open_until))?,
        })
    }

    fn is_unchecked(&self) -> bool {
        match &self.swap {
            Some(swap) => swap.status().is_unchecked,
            None => self.family().is_some_and(|family| family.is_unchecked),
        }
    }

    fn wait_for_beat(&self, beat: u64) -> WaitFor {
        WaitFor {
            beat: Some(beat),
            stakes: self
                .family()
                .map_or_default(|family| Stakes::from_family(&family)),
            ..WaitFor::default()
        }
    }

    fn facts(&self, seen: &Findings) -> Result<Facts, ArbError> {
        let contracts = match self.state {
            ArbitratorState::WaitingFullResolution if self.swap.is_some() => usize::from(!seen.is_paid()),
            ArbitratorState::WaitingFullResolution => self.log.fetch_unresolved_contracts()?.len(),
            _ => 0,
        };
        Ok(Facts {
            stage: seen.stage,
            must_close: self.must_close,
            is_unchecked: self.is_unchecked(),
            is_sent: self.request.as_ref().is_some_and(|key| self.submissions.has(key)),
            is_resolved: self.is_resolved,
            version: seen.ledger.version,
            logged: self.logged,
            contracts,
        })
    }

    /// Returns the member's latest states.
    fn family(&self) -> Option<Arc<Family>> {
        let signals = self.signals.as_ref()?;
        Some(Arc::clone(&signals.borrow()))
    }

    /// Returns whether the member has removed its record.
    fn is_forgotten(&self) -> bool {
        let signals = self.signals.as_ref();
        signals.is_some_and(|signals| signals.has_changed().is_err())
    }

    /// A withdrawn offer gets a new record if it is repeated, or if the payment channel opens anyway.
    fn follow_new_record(&mut self) {
        let payments = &self.shared.parts.payments;
        if self.swap.is_none()
            && (self.signals.is_none() || self.is_forgotten())
            && let Some(signals) = payments.family(&self.id)
        {
            self.partner_name = payments.partner_name(&self.id).unwrap_or_default();
            self.signals = Some(signals);
        }
    }

    /// Handles the locks of an open payment channel and returns the wake-up conditions.
    fn decide(&mut self, seen: &Findings) -> Result<WaitFor, ArbError> {
        if let Some(swap) = &self.swap {
            if let Some(waiver) = swap.waiver() {
                self.submissions.send_swap(&self.id, waiver);
            }
            let (status, mut rest) = (swap.status(), WaitFor::default());
            self.must_close |= status.must_close && seen.stage == Stage::Open;
            rest.stakes.is_unchecked = status.is_unchecked;
            return Ok(rest);
        }
        let Some(family) = self.family() else {
            if seen.stage != Stage::Open {
                return Ok(WaitFor::default());
            }
            // The agent is about to adopt the payment channel, which does not wake this task.
            let beat = self.shared.parts.replica.position().borrow().beat;
            return Ok(self.wait_for_beat(beat + 1));
        };
        let mut rest = WaitFor {
            stakes: Stakes::from_family(&family),
            ..WaitFor::default()
        };
        if seen.stage != Stage::Open {
            rest.beat = (seen.stage == Stage::Unopened).then_some(family.params.open_until.saturating_add(1));
            return Ok(rest);
        }
        let newest = newest(&family);
        let parts = &self.shared.parts;
        let decisions = parts.replica.read(|state| {
            let times = Times::read(state, family.params.window);
            let known = |hash: &Hash| HashFacts {
                revealed: revealed_at(state, hash),
                preimage: parts.preimages.get(hash),
            };
            Decisions::new(&newest, family.part, &times, known)
        })?;
        for kind in decisions.due {
            self.submissions.send(kind);
        }
        if newest.ends() {
            let last = register(&family, self.id.clone());
            self.submissions.send(Kind::Register(last));
        }
        self.warn_about(decisions.urgent);
        let now = Instant::now();
        let overdue = self.deadlines.note(&decisions.owed, now);
        if self.state == ArbitratorState::Default {
            let is_overdue = overdue.is_some_and(|until| until <= now);
            if is_overdue {
                let id = hex::encode(&self.id);
                tracing::warn!(
                    "closing payment channel {id}: the partner has not settled or cancelled a payment"
                );
            }
            self.must_close |= is_overdue || self.is_forgotten() || family.is_over;
            rest.until = overdue;
        }
        (rest.beat, rest.preimages) = (decisions.check_at, decisions.wanted);
        Ok(rest)
    }

    /// Logs a warning once for each lock.
    fn warn_about(&mut self, urgent: Vec<Hash>) {
        for hash in &urgent {
            if !self.warned.contains(hash) {
                tracing::warn!(
                    "payment channel {}: the partner has not settled a payment that expires soon; keep this \
                     agent running so that it can claim the funds on the ordering channel in time",
                    hex::encode(&self.id)
                );
            }
        }
        self.warned = urgent.into_iter().collect();
    }
}

async fn until(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

async fn swap_changed(swap: Option<&mut Box<dyn SwapHalf>>) {
    match swap {
        Some(swap) => swap.changed().await,
        None => std::future::pending().await,
    }
}

/// Waits for a relevant change, or until the member has removed the payment channel.
async fn other_stakes(signals: Option<&mut watch::Receiver<Arc<Family>>>, known: &Stakes) {
    let Some(signals) = signals else {
        return std::future::pending().await;
    };
    let is_other = |family: &Arc<Family>| Stakes::from_family(family) != *known;
    // A payment channel that opened during its removal must be closed.
    let _ = signals.wait_for(is_other).await;
}
