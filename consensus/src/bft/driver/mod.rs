//! The task of one BFT channel: passes events to the core, and executes its actions.
//!
//! ```text
//! mailbox ─ submissions ─┐                       ┌─> log writer ── Persisted ───┐
//! inbox ── messages ─────┤                       ├─> support (ledger) ─ Written ┤
//! ticks, batch timer ────┼──> core ── actions ───┼─> transport                  │
//! answers ───────────────┘      ^                ├─> checks ── Judged ──────────┤
//!                               │                └─> block source ── Pulled ────┤
//!                               └───────────────────────────────────────────────┘
//! ```
//!
//! It never waits for one operation: results are events too. So the view goes on while disks and checks are busy.
//!
//! | module | holds |
//! |---|---|
//! | `carry_out` | executes actions |
//! | `checks` | judges proposals and forwarded envelopes, off this task |
//! | `forwards` | envelopes for other members that do not fit into the transport's queues yet |
//! | `pull` | fetches blocks of other orderers, and reads them back |
//! | `shutdown` | waits for open writes, and resolves all tickets |

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, StreamExt};
use protos::ConsenterId;
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use self::checks::Checks;
use self::forwards::Forwards;
use self::pull::Pull;
use super::chain::SharedState;
use super::core::{Action, BftCore, Event, TICK};
use super::notices::Notices;
use super::request::{CreatorCache, Request, RequestId};
use crate::backlog::Backlog;
use crate::batch_timer::{BatchTimer, asked_to_halt, serving_or_halted};
use crate::chain::{ChainFailure, Submission, SubmissionKind};
use crate::lifecycle::DriverExit;
use crate::mailbox::MailboxReceiver;
use crate::raft::log::LogWrite;
use crate::raft::log_writer::{ChannelLog, Progress};
use crate::stopwatch::Stopwatch;
use crate::support::ConsenterSupport;
use crate::ticket::{TicketError, TicketId};
use crate::transport::Transport;

mod carry_out;
mod checks;
mod forwards;
mod pull;
mod shutdown;

/// Most submissions handled before other events and tasks.
const SUBMITTED_AT_ONCE_MAX: usize = 256;

pub(super) struct Driver {
    support: Arc<dyn ConsenterSupport>,
    transport: Arc<dyn Transport>,
    core: BftCore,
    notices: Notices,
    /// The driver starts when this is true.
    serving: watch::Receiver<bool>,
    shared: Arc<SharedState>,
    backlog: Backlog,
    watch: Stopwatch,
    /// The requests behind open tickets.
    requests: BTreeMap<TicketId, RequestId>,
    creators: CreatorCache,
    halt: watch::Receiver<bool>,
    is_halting: bool,
    log: ChannelLog,
    /// Goes with the first record.
    new_log: Option<LogWrite>,
    /// Number of the last log write, and of the last durable one.
    written: u64,
    persisted: u64,
    /// The log's disk is full.
    log_trouble: Option<String>,
    writing: FuturesOrdered<BoxFuture<'static, Event>>,
    /// When the proposal in flight was handed to the log.
    proposed_at: Option<Instant>,
    timer: BatchTimer,
    checks: Checks,
    pull: Pull,
    forwards: Forwards,
    /// That of the state published last.
    leader: Option<ConsenterId>,
    /// This node proposes blocks.
    leads: bool,
    actions: Vec<Action>,
    received: Vec<(ConsenterId, Bytes)>,
    /// The last event was messages of other members. What else is ready comes before more of them.
    has_received: bool,
    has_changed: bool,
    exit: Option<DriverExit>,
}

pub(super) struct DriverParts {
    pub(super) support: Arc<dyn ConsenterSupport>,
    pub(super) core: BftCore,
    pub(super) first: Vec<Action>,
    pub(super) log: ChannelLog,
    pub(super) new_log: Option<LogWrite>,
    pub(super) serving: watch::Receiver<bool>,
    pub(super) mailbox: MailboxReceiver,
    pub(super) halt: watch::Receiver<bool>,
    pub(super) shared: Arc<SharedState>,
}

impl Driver {
    pub(super) fn new(parts: DriverParts) -> Self {
        let (transport, meter) = (parts.support.transport(), parts.support.meter());
        let notices = Notices::new(parts.support.channel_id().clone(), parts.core.status().id);
        notices.serving();
        Self {
            transport,
            core: parts.core,
            notices,
            serving: parts.serving,
            shared: parts.shared,
            backlog: Backlog::new(parts.mailbox, Arc::clone(&meter)),
            watch: Stopwatch::new(meter),
            requests: BTreeMap::new(),
            creators: CreatorCache::default(),
            halt: parts.halt,
            is_halting: false,
            log: parts.log,
            new_log: parts.new_log,
            written: 0,
            persisted: 0,
            log_trouble: None,
            writing: FuturesOrdered::new(),
            proposed_at: None,
            timer: BatchTimer::stopped(),
            checks: Checks::new(Arc::clone(&parts.support)),
            pull: Pull::new(Arc::clone(&parts.support)),
            forwards: Forwards::default(),
            leader: None,
            leads: false,
            actions: parts.first,
            received: Vec::new(),
            has_received: false,
            has_changed: true,
            exit: None,
            support: parts.support,
        }
    }

    /// Runs the chain to its end. All tickets are resolved then.
    pub(super) async fn run(mut self) -> DriverExit {
        serving_or_halted(&mut self.serving, &mut self.halt).await;
        self.shared.life.set_errored(false); // blocks are served whoever leads, and without a quorum too
        let mut ticks = interval_at(Instant::now() + TICK, TICK);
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
        // The pool has room for what each member may have waiting.
        let wants_forwarded = self.checks.room() > 0;
        let has_received = std::mem::take(&mut self.has_received);
        tokio::select! {
            biased; // durable writes before new input, and ticks before messages
            () = asked_to_halt(&mut self.halt), if !self.is_halting => self.begin_halt(),
            progress = self.log.progress() => self.log_progress(progress),
            Some(event) = self.writing.next(), if !self.writing.is_empty() => self.step(event),
            _ = ticks.tick() => self.tick(),
            token = self.timer.fired() => self.step(Event::BatchTimerFired { token }),
            event = self.checks.next() => self.checked(event),
            () = self.shared.inbox.ready(wants_forwarded), if !has_received => self.receive(wants_forwarded),
            events = self.pull.next() => self.pulled(events),
            () = self.forwards.retry() => self.forwards.send_waiting(&*self.transport),
            () = self.backlog.fill(), if wants_more => {
                if self.backlog.is_empty() {
                    self.step(Event::AllSubmitted);
                }
            }
            () = self.shared.inbox.ready(wants_forwarded), if has_received => self.receive(wants_forwarded),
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
            match Request::with_cache(submission, &mut self.creators) {
                Ok(request) => {
                    self.requests.insert(ticket, request.id);
                    self.step(Event::Submitted { ticket, request });
                }
                Err(error) => {
                    let reason = error.to_string();
                    let outcome = Err(TicketError::Dropped { reason });
                    self.backlog.open.resolve_listed(&[ticket], &outcome);
                }
            }
        }
        if normal + config > 0 {
            self.watch.meter().proposed(normal, config);
        }
    }

    fn tick(&mut self) {
        self.pull.end_if_idle();
        self.step(Event::Tick);
        self.has_changed = true;
    }

    /// Closes the mailbox. Envelopes in it are still submitted.
    fn begin_halt(&mut self) {
        self.is_halting = true;
        self.backlog.close();
        self.step(Event::Halt);
    }

    fn receive(&mut self, wants_forwarded: bool) {
        self.has_received = true;
        let mut received = std::mem::take(&mut self.received);
        self.shared.inbox.take_messages(&mut received);
        for (from, payload) in received.drain(..) {
            if self.exit.is_some() {
                break;
            }
            self.notices.received(from, &payload);
            self.step(Event::Received { from, payload });
        }
        self.received = received; // keeps its memory
        if wants_forwarded {
            let members = self.core.members();
            let config_seq = self.support.config_seq();
            for (from, envelope) in self.shared.inbox.take_envelopes(self.checks.room()) {
                self.notices.received_request(from);
                let submission = Submission::forwarded(envelope, config_seq);
                match Request::with_cache(submission, &mut self.creators) {
                    // Clients bring it to all members, and each of these forwards it.
                    Ok(request) if self.core.knows(&request.id) => {}
                    Ok(request) => self.checks.check_forwarded(from, request, members.clone()),
                    Err(error) => self.notices.invalid_entry(&error.to_string()),
                }
            }
        }
    }

    fn checked(&mut self, event: Result<Event, String>) {
        match event {
            Ok(event) => {
                if let Event::Judged {
                    result: Err(reason), ..
                } = &event
                {
                    self.notices.invalid_entry(reason);
                }
                self.step(event);
            }
            Err(reason) => self.notices.invalid_entry(&reason),
        }
    }

    fn pulled(&mut self, events: Vec<Event>) {
        for event in events {
            if self.exit.is_some() {
                break;
            }
            self.step(event);
        }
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
            let number = self.persisted;
            self.step(Event::Persisted { number });
        }
    }

    /// Passes an event to the core, and executes the resulting actions.
    fn step(&mut self, event: Event) {
        self.core.step(event, &*self.support, &mut self.actions);
        self.shared.dropped.store(self.core.dropped(), Ordering::Relaxed);
        self.carry_out();
    }

    /// Publishes changed state for the [`BftChain`](super::chain::BftChain).
    fn publish(&mut self) {
        if !std::mem::take(&mut self.has_changed) {
            return;
        }
        let mut status = self.core.status();
        if let Some(reason) = &self.log_trouble {
            status.trouble = Some(format!(
                "the disk of the consenter's log is full, waiting for space: {reason}"
            ));
        }
        if std::mem::replace(&mut self.leader, status.leader) != status.leader {
            self.watch.meter().leader_changed();
        }
        self.shared
            .view
            .publish(status, self.core.members(), self.core.load());
        let bytes_max = self.core.message_bytes_max();
        self.shared.message_bytes_max.store(bytes_max, Ordering::Relaxed);
        let mut state = self.shared.state.lock().unwrap_or_else(PoisonError::into_inner);
        *state = self.core.state();
    }
}
