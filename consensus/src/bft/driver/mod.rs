//! The task of one BFT channel: passes events to the core, and executes its actions.
//!
//! ```text
//! mailbox ─ submissions ─┐                       ┌─> log writer ── Persisted ───┐
//! inbox ── messages ─────┤                       ├─> support (ledger) ─ Written ┤
//! ticks, batch timer ────┼──> core ── actions ───┼─> transport                  │
//! results ───────────────┘      ^                ├─> checks ── Validated ───────┤
//!                               │                └─> block source ── Pulled ────┤
//!                               └───────────────────────────────────────────────┘
//! ```
//!
//! The task never blocks on an operation, because results are events too. The protocol therefore continues during disk
//! I/O and validation.
//!
//! | module | responsibility |
//! |---|---|
//! | `execute` | executes actions |
//! | `checks` | validates proposals and forwarded envelopes outside this task |
//! | `forwards` | envelopes for other members that do not fit into the transport's queues yet |
//! | `link_backlog` | the pending bytes of the node's other channels |
//! | `pull` | fetches blocks from other orderers, and reads them back |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use configtx::block_time::Clock;
use futures::stream::StreamExt;
use protos::ConsenterId;
use tokio::task::yield_now;
use tokio::time::{Instant, Interval};

use self::checks::{Checks, Results};
use self::forwards::Forwards;
pub(super) use self::link_backlog::LinkBacklog;
use self::pull::Pull;
use super::chain::BftProtocol;
use super::core::{Action, BftCore, Event, TICK};
use super::identified::IdentifiedSubmission;
use super::notices::Notices;
use super::request::RequestId;
use crate::driver::backlog_limit::BacklogState;
use crate::driver::batch_timer::halt_requested;
use crate::driver::cluster::{ClusterDriver, DriverIo};
use crate::driver::shell::{SharedState, lock};
use crate::lifecycle::DriverExit;
use crate::ticket::{TicketError, TicketId};
use crate::wal::LogWrite;
use crate::wal::writer::Progress;

mod checks;
mod execute;
mod forwards;
mod link_backlog;
mod pull;

pub(super) struct Driver {
    io: DriverIo<Event, IdentifiedSubmission>,
    core: BftCore,
    notices: Notices,
    shared: Arc<SharedState<BftProtocol>>,
    /// Maps each unresolved ticket to its request.
    requests: BTreeMap<TicketId, RequestId>,
    /// Written together with the first record.
    new_log: Option<LogWrite>,
    /// When the in-flight proposal was submitted to the log.
    proposed_at: Option<Instant>,
    checks: Checks,
    pull: Pull,
    forwards: Forwards,
    link_backlog: LinkBacklog,
    /// The leader in the last published status.
    leader: Option<ConsenterId>,
    /// This node proposes blocks.
    leads: bool,
    actions: Vec<Action>,
    received: Vec<(ConsenterId, Bytes)>,
    /// The last event was a batch of messages, so other events have priority over the next batch.
    has_received: bool,
}

impl Driver {
    pub(super) fn new(
        core: BftCore,
        first: Vec<Action>,
        new_log: Option<LogWrite>,
        io: DriverIo<Event, IdentifiedSubmission>,
        shared: Arc<SharedState<BftProtocol>>,
        link_backlog: LinkBacklog,
    ) -> Self {
        let support = Arc::clone(&io.support);
        let notices = Notices::new(support.channel_id().clone(), core.status().id);
        notices.serving();
        Self {
            checks: Checks::new(Arc::clone(&support)),
            pull: Pull::new(Arc::clone(&support)),
            shared,
            io,
            core,
            notices,
            requests: BTreeMap::new(),
            new_log,
            proposed_at: None,
            forwards: Forwards::default(),
            link_backlog,
            leader: None,
            leads: false,
            actions: first,
            received: Vec::new(),
            has_received: false,
        }
    }

    fn tick(&mut self) {
        self.pull.end_if_idle();
        self.io.saves.tick(TICK, &self.io.backlog.open);
        self.step(Event::PeersLost(self.io.transport.lost_peers()));
        if let bytes @ 1.. = self.link_backlog.exchange(self.core.link_backlog()) {
            self.step(Event::OtherBacklog { bytes });
        }
        self.step(Event::Tick);
        if self.shared.take_transfer_request() && self.io.exit.is_none() {
            self.resign();
        }
        self.io.has_changed = true;
    }

    fn receive(&mut self) {
        self.has_received = true;
        let mut received = std::mem::take(&mut self.received);
        self.shared.protocol.inbox.take_messages(&mut received);
        for (from, payload) in received.drain(..) {
            if self.io.exit.is_some() {
                break;
            }
            self.notices.received(from, &payload);
            self.step(Event::Received { from, payload });
        }
        self.received = received; // reuse the allocation
        for (from, batch) in self.shared.protocol.inbox.take_envelopes(self.checks.busy()) {
            self.check_forwarded(from, batch);
        }
    }

    fn check_forwarded(&mut self, from: ConsenterId, batch: Vec<IdentifiedSubmission>) {
        let (config_seq, mut requests) = (self.io.support.config_seq(), Vec::new());
        for mut forwarded in batch {
            self.notices.received_request(from);
            forwarded.submission.config_seq = config_seq; // the sender's value is not trusted
            match forwarded.into_request() {
                Ok(request) if self.core.knows(&request.id) => {}
                Ok(request) => requests.push(request),
                Err(error) => self.notices.invalid_entry(&error.to_string()),
            }
        }
        if !requests.is_empty() {
            self.checks.check_forwarded(from, requests, self.core.members());
        }
    }

    fn checked(&mut self, results: Results) {
        for result in results {
            if let Err(reason)
            | Ok(Event::Validated {
                result: Err(reason), ..
            }) = &result
            {
                self.notices.invalid_entry(reason);
            }
            if let Ok(event) = result
                && self.io.exit.is_none()
            {
                self.step(event);
            }
        }
    }

    fn pulled(&mut self, events: Vec<Event>) {
        for event in events {
            if self.io.exit.is_some() {
                break;
            }
            self.step(event);
        }
    }

    fn log_progress(&mut self, progress: Progress) {
        if let Some(number) = self.io.log_progress(progress) {
            self.step(Event::Persisted { number });
        }
    }

    /// Passes an event to the core, and executes the resulting actions.
    fn step(&mut self, event: Event) {
        let support = &self.io.support;
        let clock = support.now().map(|now| Clock::new(now, &support.config()));
        self.core.set_clock(clock);
        self.core.step(event, &*self.io.support, &mut self.actions);
        self.io.report(self.core.take_exits());
        self.execute_actions();
    }
}

impl ClusterDriver for Driver {
    type Event = Event;
    type Item = IdentifiedSubmission;
    type Core = BftCore;

    fn parts(&mut self) -> (&BftCore, &mut DriverIo<Event, IdentifiedSubmission>) {
        (&self.core, &mut self.io)
    }

    fn begin(&mut self) -> Duration {
        self.shared.lifecycle.set_errored(false); // blocks are served even without a leader or a quorum
        self.execute_actions();
        TICK
    }

    async fn next_event(&mut self, ticks: &mut Interval) {
        let wants_more = self.accepts() && self.io.backlog.is_empty();
        let busy = self.checks.busy().clone();
        let has_received = std::mem::take(&mut self.has_received);
        tokio::select! {
            biased; // durable writes before new input, and ticks before messages
            () = halt_requested(&mut self.io.halt), if !self.io.is_halting => {
                self.io.begin_halt();
                self.step(Event::Halt);
            }
            result = self.io.saves.settled() => self.io.save_settled(result),
            progress = self.io.log.progress() => self.log_progress(progress),
            Some(event) = self.io.writing.next(), if !self.io.writing.is_empty() => self.step(event),
            _ = ticks.tick() => self.tick(),
            event = self.io.builds.next() => self.step(event),
            token = self.io.timer.fired() => self.step(Event::BatchTimerFired { token }),
            results = self.checks.next() => self.checked(results),
            () = self.shared.protocol.inbox.ready(&busy), if !has_received => self.receive(),
            events = self.pull.next() => self.pulled(events),
            () = self.forwards.retry() => self.forwards.send_waiting(&*self.io.transport),
            () = self.io.backlog.fill(), if wants_more => {
                if self.io.backlog.is_empty() {
                    self.step(Event::AllSubmitted);
                }
            }
            () = self.shared.protocol.inbox.ready(&busy), if has_received => self.receive(),
            () = yield_now(), if self.accepts() && !self.io.backlog.is_empty() => {}
        }
    }

    fn backlog(&self) -> BacklogState {
        self.core.backlog()
    }

    fn accepts(&self) -> bool {
        self.core.accepts() && self.io.backlog_limit.admits(self.backlog())
    }

    fn submit(&mut self, ticket: TicketId, submission: IdentifiedSubmission) {
        match submission.into_request() {
            Ok(request) => {
                self.requests.insert(ticket, request.id);
                self.step(Event::Submitted { ticket, request });
            }
            Err(error) => {
                let reason = error.to_string();
                let outcome = Err(TicketError::Dropped { reason });
                self.io.backlog.open.resolve_listed(&[ticket], &outcome);
            }
        }
    }

    fn publish(&mut self) {
        if !std::mem::take(&mut self.io.has_changed) {
            return;
        }
        let mut status = self.core.status();
        if let Some(reason) = &self.io.log_error {
            status.trouble = Some(format!(
                "the disk that holds the consenter's log is full; waiting for free space: {reason}"
            ));
        }
        if std::mem::replace(&mut self.leader, status.leader) != status.leader {
            self.io.stopwatch.meter().leader_changed();
        }
        // The core learns of fetched blocks only when the fetch ends.
        let fetched = self.io.support.height().0.saturating_sub(self.core.height().0);
        let mut load = self.core.load();
        load.behind = load.behind.saturating_sub(fetched);
        self.shared.publish(status, self.core.members(), load);
        let is_unheard = self.core.is_unheard();
        self.shared
            .protocol
            .is_unheard
            .store(is_unheard, Ordering::Relaxed);
        let horizon = self.core.horizon().0;
        self.shared.protocol.horizon.store(horizon, Ordering::Relaxed);
        let bytes_max = self.core.message_bytes_max();
        self.shared
            .protocol
            .message_bytes_max
            .store(bytes_max, Ordering::Relaxed);
        *lock(&self.shared.protocol.state) = self.core.state();
    }

    fn resign(&mut self) {
        self.step(Event::TransferLeadership);
    }

    fn close_inbox(&self, _exit: &DriverExit) -> bool {
        self.shared.protocol.inbox.close();
        self.core.members().ids.len() > 1
    }

    fn log_stopped(&self) {
        self.notices.stopped();
    }
}
