//! The task of one raft channel: passes events to the core, and executes its actions.
//!
//! ```text
//! mailbox ─ submissions ─┐                       ┌─> log writer ── Persisted ──┐
//! inbox ── messages ─────┤                       ├─> support (ledger) ─ Written┤
//! ticks, batch timer ────┼──> core ── actions ───┼─> transport                 │
//! answers ───────────────┘      ^                └─> block source ── CaughtUp ─┤
//!                               └──────────────────────────────────────────────┘
//! ```
//!
//! It never waits for one operation: results are events too. So heartbeats continue while disks are busy.
//!
//! | module | holds |
//! |---|---|
//! | `carry_out` | executes actions |
//! | `queries` | requests to other orderers |
//! | `query_results` | handles their results |
//! | `shutdown` | waits for open writes, and resolves all tickets |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, StreamExt};
use protos::{BlockNumber, ConsenterId};
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use self::queries::PeerQueries;
use super::chain::{SharedState, Timing};
use super::core::{Action, Event, Intake, RaftCore};
use super::inbox::InboxMessage;
use super::log_writer::{ChannelLog, Progress};
use super::notices::Notices;
use crate::backlog::Backlog;
use crate::batch_timer::{BatchTimer, asked_to_halt, serving_or_halted};
use crate::chain::{ChainFailure, SubmissionKind};
use crate::lifecycle::DriverExit;
use crate::mailbox::MailboxReceiver;
use crate::meter::ChainLoad;
use crate::stopwatch::Stopwatch;
use crate::support::ConsenterSupport;
use crate::transport::Transport;

mod carry_out;
mod queries;
mod query_results;
mod shutdown;

/// Most submissions handled before other events and tasks.
const SUBMITTED_AT_ONCE_MAX: usize = 256;

pub(super) struct Driver {
    support: Arc<dyn ConsenterSupport>,
    transport: Arc<dyn Transport>,
    core: RaftCore,
    notices: Notices,
    began: Instant,
    timing: Timing,
    /// The driver starts when this is true.
    serving: watch::Receiver<bool>,
    shared: Arc<SharedState>,
    backlog: Backlog,
    watch: Stopwatch,
    halt: watch::Receiver<bool>,
    is_halting: bool,
    log: ChannelLog,
    /// Number of the last log write, since when the oldest one is open, and number of the last durable one.
    written: u64,
    written_at: Option<Instant>,
    persisted: u64,
    /// The log's disk is full.
    log_trouble: Option<String>,
    writing: FuturesOrdered<BoxFuture<'static, Event>>,
    timer: BatchTimer,
    queries: PeerQueries,
    /// Blocks up to this one are being fetched.
    pulling_through: Option<BlockNumber>,
    submit_streams: watch::Receiver<BTreeMap<ConsenterId, u64>>,
    streams_seen: BTreeMap<ConsenterId, u64>,
    /// Peers reported as unreachable since the last tick.
    unreachable: BTreeSet<ConsenterId>,
    /// Numbers of forwarded envelopes that could not be sent.
    unsent: BTreeMap<ConsenterId, Vec<u64>>,
    /// Whether the leader refused this node at the last tick.
    is_refused: bool,
    /// Events caused by executing actions.
    follow_ups: Vec<Event>,
    actions: Vec<Action>,
    received: Vec<InboxMessage>,
    has_changed: bool,
    exit: Option<DriverExit>,
}

pub(super) struct DriverParts {
    pub(super) support: Arc<dyn ConsenterSupport>,
    pub(super) core: RaftCore,
    pub(super) first: Vec<Action>,
    pub(super) log: ChannelLog,
    pub(super) timing: Timing,
    pub(super) serving: watch::Receiver<bool>,
    pub(super) mailbox: MailboxReceiver,
    pub(super) halt: watch::Receiver<bool>,
    pub(super) shared: Arc<SharedState>,
}

impl Driver {
    pub(super) fn new(parts: DriverParts) -> Self {
        let DriverParts {
            support,
            core,
            first,
            log,
            timing,
            serving,
            mailbox,
            halt,
            shared,
        } = parts;
        let (transport, meter) = (support.transport(), support.meter());
        let notices = Notices::new(support.channel_id().clone(), core.status().id);
        Self {
            queries: PeerQueries::new(Arc::clone(&support).block_source()),
            submit_streams: transport.submit_streams(),
            transport,
            support,
            core,
            notices,
            began: Instant::now(),
            timing,
            serving,
            shared,
            backlog: Backlog::new(mailbox, Arc::clone(&meter)),
            watch: Stopwatch::new(meter),
            halt,
            is_halting: false,
            log,
            written: 0,
            written_at: None,
            persisted: 0,
            log_trouble: None,
            writing: FuturesOrdered::new(),
            timer: BatchTimer::stopped(),
            pulling_through: None,
            streams_seen: BTreeMap::new(),
            unreachable: BTreeSet::new(),
            unsent: BTreeMap::new(),
            is_refused: false,
            follow_ups: Vec::new(),
            actions: first,
            received: Vec::new(),
            has_changed: true,
            exit: None,
        }
    }

    /// Runs the chain to its end. All tickets are resolved then.
    pub(super) async fn run(mut self) -> DriverExit {
        serving_or_halted(&mut self.serving, &mut self.halt).await;
        if self.timing.is_overridden {
            self.notices.tick_overridden(self.timing.tick);
        }
        let mut ticks = interval_at(Instant::now() + self.timing.tick, self.timing.tick);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.carry_out();
        loop {
            self.publish();
            if let Some(exit) = self.exit.take() {
                return self.end(exit).await;
            }
            self.next_event(&mut ticks).await;
            self.submit();
        }
    }

    /// Waits for the next event and passes it to the core.
    async fn next_event(&mut self, ticks: &mut Interval) {
        let wants_more = self.core.accepts() && self.backlog.is_empty();
        tokio::select! {
            biased; // durable writes before new input, and ticks before messages
            () = asked_to_halt(&mut self.halt), if !self.is_halting => self.begin_halt(),
            progress = self.log.progress() => self.log_progress(progress),
            Some(event) = self.writing.next(), if !self.writing.is_empty() => self.step(event),
            _ = ticks.tick() => self.tick(),
            token = self.timer.fired() => self.step(Event::BatchTimerFired { token }),
            () = self.shared.inbox.ready(self.core.has_room()) => self.receive(),
            Ok(()) = self.submit_streams.changed() => self.streams_changed(),
            answer = self.queries.answer() => self.query_done(answer),
            () = self.backlog.fill(), if wants_more => {
                if self.backlog.is_empty() {
                    self.step(Event::AllSubmitted);
                }
            }
            () = yield_now(), if self.core.accepts() && !self.backlog.is_empty() => {}
        }
    }

    /// Submits envelopes from the mailbox while the core accepts them.
    fn submit(&mut self) {
        let (mut normal, mut config) = (0, 0);
        for _ in 0..SUBMITTED_AT_ONCE_MAX {
            if self.exit.is_some() || !self.core.accepts() {
                break;
            }
            let Some((ticket, submission)) = self.backlog.next(&mut self.watch) else {
                break;
            };
            match submission.kind {
                SubmissionKind::Normal => normal += 1,
                SubmissionKind::Config => config += 1,
            }
            self.step(Event::Submitted { ticket, submission });
        }
        if normal + config > 0 {
            self.watch.meter().proposed(normal, config);
        }
    }

    fn tick(&mut self) {
        self.unreachable.clear();
        self.step(Event::Tick);
        if self
            .shared
            .must_transfer_leadership
            .swap(false, Ordering::Relaxed)
        {
            self.step(Event::TransferLeadership);
        }
        self.has_changed = true;
        let leader = self.core.status().leader;
        self.is_refused = leader.is_some_and(|leader| self.transport.is_refused_by(leader));
    }

    /// Closes the mailbox. Envelopes in it are still submitted.
    fn begin_halt(&mut self) {
        self.is_halting = true;
        self.backlog.close();
        self.step(Event::Halt);
    }

    fn receive(&mut self) {
        let mut received = std::mem::take(&mut self.received);
        self.shared.inbox.take(&mut received, self.core.has_room());
        received.reverse();
        while self.exit.is_none()
            && let Some((from, message)) = received.pop()
        {
            self.step(Event::Received { from, message });
        }
        self.received = received; // keeps its memory, and what the core has not seen when it ends
    }

    fn log_progress(&mut self, progress: Progress) {
        if let Some(failure) = progress.failure() {
            let reason = failure.reason.clone();
            self.exit = Some(DriverExit::Failed(ChainFailure::Log { reason }));
            return;
        }
        self.log_trouble = progress.trouble.map(|trouble| trouble.reason);
        self.has_changed = true;
        if progress.persisted > self.persisted {
            self.persisted = progress.persisted;
            self.watch.write_ended(self.persisted);
            self.warn_of_slow_disk();
            let number = self.persisted;
            self.step(Event::Persisted { number });
        }
    }

    /// A log write that takes half an election timeout may cause elections (`docs/spec/behaviour.md` §5.3).
    fn warn_of_slow_disk(&mut self) {
        let taken = self.written_at.take().map(|at| at.elapsed());
        if let Some(taken) = taken.filter(|taken| *taken > self.timing.election_timeout / 2) {
            self.notices.slow_disk(taken);
        }
        if self.persisted < self.written {
            self.written_at = Some(Instant::now());
        }
    }

    fn streams_changed(&mut self) {
        let now = self.submit_streams.borrow_and_update().clone();
        let before = std::mem::replace(&mut self.streams_seen, now.clone());
        for (to, count) in now {
            if before.get(&to).is_none_or(|before| *before < count) {
                let takes_marks = self.transport.takes_marks(to);
                self.step(Event::SubmitStreamOpened { to, takes_marks });
            }
        }
    }

    /// Passes an event to the core, and executes the resulting actions.
    fn step(&mut self, event: Event) {
        if matches!(event, Event::BatchTimerFired { .. }) {
            self.watch.pending(false);
        }
        self.step_once(event);
        while let Some(event) = self.follow_ups.pop() {
            self.step_once(event);
        }
    }

    fn step_once(&mut self, event: Event) {
        let led = self.core.leads();
        self.core.step(event, &*self.support, &mut self.actions);
        self.shared.dropped.store(self.core.dropped(), Ordering::Relaxed);
        if led && !self.core.leads() {
            self.transport.forget_heartbeats(); // but not the votes that this step wants sent
        }
        self.carry_out();
    }

    /// Pending work, without the mailbox.
    fn load(&self) -> ChainLoad {
        let height = self.support.height();
        let pulled = self
            .pulling_through
            .map_or(0, |through| through.next().0.saturating_sub(height.0));
        let load = self.core.load();
        ChainLoad {
            behind: load.behind.max(pulled),
            ..load
        }
    }

    /// Publishes changed state for the [`RaftChain`](super::chain::RaftChain).
    fn publish(&mut self) {
        let intake = match self.core.intake() {
            Intake::Open | Intake::Paused if self.is_refused => Intake::NoLeader {
                reason: "the leader does not know this node as a consenter".to_owned(),
                known_lost: false,
            },
            intake => intake,
        };
        self.shared.intake.send_if_modified(|now| {
            let is_new = *now != intake;
            if is_new {
                *now = intake;
            }
            is_new
        });
        if !std::mem::take(&mut self.has_changed) {
            return;
        }
        let mut status = self.core.status();
        if status.leader.is_some() {
            self.queries.stop_channel_query();
        }
        // With one or two members, the loss of a leader is only logged (`docs/spec/behaviour.md` §5.8).
        match status.leader {
            Some(_) => self.shared.life.set_errored(false),
            None if status.members.len() > 2 => self.shared.life.set_errored(true),
            None => {}
        }
        if let Some(text) = self.queries.waits_for() {
            let reason = status.trouble.take().unwrap_or_default();
            status.trouble = Some(format!("{reason}. {text}"));
        }
        if let Some(reason) = &self.log_trouble {
            status.trouble = Some(format!(
                "the disk of the raft log is full, waiting for space: {reason}"
            ));
        }
        let load = self.load();
        self.shared.view.publish(status, self.core.members(), load);
    }
}
