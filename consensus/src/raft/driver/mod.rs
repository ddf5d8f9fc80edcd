//! The task of one raft channel: passes events to the core, and executes its actions.
//!
//! ```text
//! mailbox ─ submissions ─┐                       ┌─> log writer ── Persisted ──┐
//! inbox ── messages ─────┤                       ├─> support (ledger) ─ Written┤
//! ticks, batch timer ────┼──> core ── actions ───┼─> transport                 │
//! results ───────────────┘      ^                └─> block source ── CaughtUp ─┤
//!                               └──────────────────────────────────────────────┘
//! ```
//!
//! The driver never blocks on an operation: results arrive as events, so heartbeats continue while disks are busy.
//!
//! | module | contents |
//! |---|---|
//! | `deferred` | groups the work for followers on which no client waits |
//! | `execute` | executes actions |
//! | `queries` | requests to other orderers |
//! | `query_results` | handles their results |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::StreamExt;
use protos::{BlockNumber, ConsenterId};
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, Interval};

use self::deferred::Deferred;
use self::queries::PeerQueries;
use super::chain::RaftProtocol;
use super::core::{Action, Event, Intake, Notice, RaftCore};
use super::inbox::InboxMessage;
use super::notices::Notices;
use super::timing::Timing;
use crate::chain::{Ended, EnqueueError, Submission};
use crate::driver::backlog_limit::BacklogState;
use crate::driver::batch_timer::halt_requested;
use crate::driver::cluster::{ClusterDriver, DriverIo};
use crate::driver::shell::SharedState;
use crate::lifecycle::DriverExit;
use crate::meter::ChainLoad;
use crate::ticket::{TicketError, TicketId};
use crate::transport::{ClusterMessage, ForwardKey, Peer};
use crate::wal::LogWrite;
use crate::wal::writer::Progress;

mod deferred;
mod execute;
mod queries;
mod query_results;

/// Time between queries to silent members. It limits the connection attempts of a node with many channels.
const SILENT_QUERY_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Driver {
    io: DriverIo<Event>,
    core: RaftCore,
    notices: Notices,
    started_at: Instant,
    timing: Timing,
    shared: Arc<SharedState<RaftProtocol>>,
    /// Start time of the oldest in-flight log write.
    written_at: Option<Instant>,
    queries: PeerQueries,
    peers: Vec<Peer>,
    next_silent_query: Instant,
    /// Blocks up to this one are being fetched.
    pulling_through: Option<BlockNumber>,
    submit_streams: watch::Receiver<BTreeMap<ConsenterId, u64>>,
    streams_seen: BTreeMap<ConsenterId, u64>,
    connection_changes: watch::Receiver<()>,
    /// Peers reported as unreachable since the last tick.
    unreachable: BTreeSet<ConsenterId>,
    /// Forwarded envelopes that could not be sent.
    unsent: BTreeMap<ConsenterId, BTreeSet<ForwardKey>>,
    /// Whether the leader refused this node at the last tick.
    is_refused: bool,
    /// The number of local submissions that may precede the next unmarked envelopes.
    local_turn: usize,
    /// Events caused by executing actions.
    follow_ups: Vec<Event>,
    actions: Vec<Action>,
    deferred: Deferred,
    received: Vec<InboxMessage>,
}

impl Driver {
    pub(super) fn new(
        core: RaftCore,
        first: Vec<Action>,
        timing: Timing,
        io: DriverIo<Event>,
        shared: Arc<SharedState<RaftProtocol>>,
    ) -> Self {
        Self {
            queries: PeerQueries::new(Arc::clone(&io.support).block_source()),
            submit_streams: io.transport.submit_streams(),
            connection_changes: io.transport.connection_changes(),
            notices: Notices::new(io.support.channel_id().clone(), core.status().id),
            io,
            core,
            started_at: Instant::now(),
            timing,
            shared,
            written_at: None,
            peers: Vec::new(),
            next_silent_query: Instant::now(),
            pulling_through: None,
            streams_seen: BTreeMap::new(),
            unreachable: BTreeSet::new(),
            unsent: BTreeMap::new(),
            is_refused: false,
            local_turn: 0,
            follow_ups: Vec::new(),
            actions: first,
            deferred: Deferred::new(),
            received: Vec::new(),
        }
    }

    fn tick(&mut self) {
        self.unreachable.clear();
        self.io.saves.tick(self.timing.tick(), &self.io.backlog.open);
        self.core.identify_peers(|id| self.io.transport.takes_marks(id));
        self.step(Event::Tick);
        if self.shared.take_transfer_request() {
            self.step(Event::TransferLeadership);
        }
        self.io.has_changed = true;
        let leader = self.core.status().leader;
        self.is_refused = leader.is_some_and(|leader| self.io.transport.is_refused_by(leader));
        self.query_silent_members();
        self.release_clients();
    }

    /// Clients that wait for a holder should try another node once this one is cut off. The core keeps their envelopes.
    fn release_clients(&self) {
        if let Intake::NoLeader {
            reason,
            known_lost: true,
        } = self.core.intake()
        {
            let reason = EnqueueError::NoLeader { reason }.to_string();
            self.io
                .backlog
                .open
                .fail_unsaved(&Err(TicketError::Unknown { reason }));
        }
    }

    /// A member that has continued the channel in a forced recovery sends no messages to its former majority.
    fn query_silent_members(&mut self) {
        if !self.core.leads() || Instant::now() < self.next_silent_query {
            return;
        }
        let active = self.core.members().active;
        let silent = self.peers.iter().filter(|peer| !active.contains(&peer.id));
        let silent: Vec<_> = silent.cloned().collect();
        if !silent.is_empty() {
            self.next_silent_query = Instant::now() + SILENT_QUERY_INTERVAL;
            self.queries.find_forced_recovery(silent);
        }
    }

    /// Unmarked envelopes join this node's backlog. They share its limit and take turns with the mailbox, so that
    /// neither source starves the other.
    fn accepts_unmarked(&self) -> bool {
        let has_local = !self.io.backlog.is_empty() || self.io.backlog.has_unread_offers();
        let must_wait = self.local_turn > 0 && has_local && self.core.accepts();
        !must_wait && self.core.has_capacity() && self.io.backlog_limit.admits(self.backlog())
    }

    fn receive(&mut self) {
        let mut received = std::mem::take(&mut self.received);
        self.shared
            .protocol
            .inbox
            .take(&mut received, self.accepts_unmarked());
        let is_unmarked =
            |(_, message): &&InboxMessage| matches!(message, ClusterMessage::Submit { mark: None, .. });
        self.local_turn = self.local_turn.max(received.iter().filter(is_unmarked).count());
        received.reverse();
        while self.io.exit.is_none()
            && let Some((from, message)) = received.pop()
        {
            self.deferred.note_message(from, &message);
            self.step(Event::Received { from, message });
        }
        self.received = received; // reuse the allocation, and keep unprocessed messages for shutdown
    }

    fn log_progress(&mut self, progress: Progress) {
        if let Some(number) = self.io.log_progress(progress) {
            self.warn_if_disk_is_slow();
            self.step(Event::Persisted { number });
        }
    }

    /// A log write that takes half an election timeout may cause elections (`docs/spec/behaviour.md` §5.3).
    fn warn_if_disk_is_slow(&mut self) {
        let taken = self.written_at.take().map(|at| at.elapsed());
        if let Some(taken) = taken.filter(|taken| *taken > self.timing.election_timeout() / 2) {
            self.notices.slow_disk(taken);
        }
        if self.io.has_open_log_write() {
            self.written_at = Some(Instant::now());
        }
    }

    /// Adjusts the timers after the core has applied a config with other options.
    fn follow_options(&mut self, ticks: &mut Interval) {
        if self.timing.options == self.core.options() {
            return;
        }
        self.timing.options = self.core.options();
        let tick = self.timing.tick();
        if tick != ticks.period() {
            *ticks = self.io.ticks_every(tick);
            self.core.set_tick_interval(tick);
        }
        self.shared
            .protocol
            .leader_wait
            .send_replace(self.timing.leader_wait());
        self.notices.options_applied(tick, self.timing.election_timeout());
    }

    fn streams_changed(&mut self) {
        let now = self.submit_streams.borrow_and_update().clone();
        let before = std::mem::replace(&mut self.streams_seen, now.clone());
        for (to, count) in now {
            if before.get(&to).is_none_or(|before| *before < count) {
                let supports_marks = self.io.transport.takes_marks(to);
                self.step(Event::SubmitStreamOpened { to, supports_marks });
            }
        }
    }

    fn connections_changed(&mut self) {
        self.step(Event::PeersLost(self.io.transport.lost_peers()));
    }

    /// Passes an event to the core, and executes the resulting actions.
    fn step(&mut self, event: Event) {
        self.step_once(event);
        self.step_follow_ups();
    }

    fn step_follow_ups(&mut self) {
        while let Some(event) = self.follow_ups.pop() {
            self.step_once(event);
        }
    }

    fn step_once(&mut self, event: Event) {
        let led = self.core.leads();
        self.core.step(event, &*self.io.support, &mut self.actions);
        self.io.report(self.core.take_exits());
        if led && !self.core.leads() {
            self.io.transport.forget_heartbeats(); // before queueing this step's votes, which must still be sent
        }
        self.execute_actions();
    }

    /// Returns the pending work, excluding the mailbox.
    fn load(&self) -> ChainLoad {
        let height = self.io.support.height();
        let pulled = self
            .pulling_through
            .map_or(0, |through| through.next().0.saturating_sub(height.0));
        let load = self.core.load();
        ChainLoad {
            behind: load.behind.max(pulled),
            ..load
        }
    }
}

impl ClusterDriver for Driver {
    type Event = Event;
    type Item = Submission;
    type Core = RaftCore;

    fn parts(&mut self) -> (&RaftCore, &mut DriverIo<Event>) {
        (&self.core, &mut self.io)
    }

    fn begin(&mut self) -> Duration {
        if let Some(tick) = self.timing.tick_override {
            self.notices.tick_overridden(tick);
        }
        self.io.report(self.core.take_exits());
        self.execute_actions();
        self.timing.tick()
    }

    async fn next_event(&mut self, ticks: &mut Interval) {
        self.follow_options(ticks);
        let wants_more = self.accepts() && self.io.backlog.is_empty();
        let wants_unmarked = self.accepts_unmarked();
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
            () = self.deferred.due() => {
                self.execute_actions();
                self.step_follow_ups();
            }
            event = self.io.builds.next() => self.step(event),
            token = self.io.timer.fired() => self.step(Event::BatchTimerFired { token }),
            () = self.shared.protocol.inbox.ready(wants_unmarked) => self.receive(),
            // After the inbox, because the core takes a message from a lost leader as proof that the leader is back.
            Ok(()) = self.connection_changes.changed() => self.connections_changed(),
            Ok(()) = self.submit_streams.changed() => self.streams_changed(),
            response = self.queries.next_result() => self.query_done(response),
            () = self.io.backlog.fill(), if wants_more => {
                if self.io.backlog.is_empty() {
                    self.step(Event::AllSubmitted);
                }
            }
            () = yield_now(), if self.accepts() && !self.io.backlog.is_empty() => {}
        }
    }

    fn backlog(&self) -> BacklogState {
        self.core.backlog()
    }

    fn accepts(&self) -> bool {
        let has_turn = self.local_turn > 0 || !self.shared.protocol.inbox.has_unmarked();
        has_turn && self.core.accepts() && self.io.backlog_limit.admits(self.backlog())
    }

    fn submit(&mut self, ticket: TicketId, submission: Submission) {
        self.local_turn = self.local_turn.saturating_sub(1);
        self.step(Event::Submitted { ticket, submission });
    }

    fn end_batch(&mut self) {
        let may_save = self.io.saves.saver.is_ready(self.io.is_disk_idle());
        self.core.exchange_holds(may_save, &mut self.actions);
        if !self.actions.is_empty() {
            self.execute_actions();
            self.step_follow_ups();
        }
    }

    fn publish(&mut self) {
        let transport = &self.io.transport;
        self.io.has_changed |= self
            .core
            .check_connection(|leader| transport.is_connected_to(leader));
        let intake = match self.core.intake() {
            Intake::Open | Intake::Paused if self.is_refused => Intake::NoLeader {
                reason: "the leader does not recognize this node as a consenter".to_owned(),
                known_lost: false,
            },
            intake => intake,
        };
        self.shared.protocol.intake.send_if_modified(|now| {
            let is_new = *now != intake;
            if is_new {
                *now = intake;
            }
            is_new
        });
        if !std::mem::take(&mut self.io.has_changed) {
            return;
        }
        let mut status = self.core.status();
        if status.leader.is_some() {
            self.queries.stop_channel_query();
            self.shared.lifecycle.set_errored(false);
        } else if self.core.has_outage() {
            self.shared.lifecycle.set_errored(true);
        }
        if let Some(text) = self.queries.waits_for() {
            let reason = status.trouble.take().unwrap_or_default();
            status.trouble = Some(format!("{reason}. {text}"));
        }
        if let Some(reason) = &self.io.log_error {
            status.trouble = Some(format!(
                "the raft log disk is full; waiting for free space: {reason}"
            ));
        }
        let load = self.load();
        self.shared.publish(status, self.core.members(), load);
    }

    fn resign(&mut self) {
        self.actions.extend(self.core.resignation());
        self.execute_actions();
    }

    fn finish(&mut self) -> Option<LogWrite> {
        let received = self.received.drain(..).rev();
        let received = received.chain(self.shared.protocol.inbox.close());
        for submission in received.filter_map(unmarked_submission) {
            self.core.keep_unmarked(submission);
        }
        self.core.last_write()
    }

    fn close_inbox(&self, exit: &DriverExit) -> bool {
        let count = self.shared.protocol.inbox.close().len();
        if count > 0 {
            let reason = "the chain has stopped".to_owned();
            self.notices.notice(&Notice::GivenUp { count, reason });
        }
        *exit != DriverExit::Ended(Ended::Halted) || self.core.status().members.len() > 1
    }

    fn log_stopped(&self) {
        self.notices.stopped();
    }
}

/// Envelopes without a mark are not retransmitted by their sender.
fn unmarked_submission((_, message): InboxMessage) -> Option<Submission> {
    match message {
        ClusterMessage::Submit {
            envelope,
            config_seq,
            mark: None,
        } => Some(Submission::forwarded(envelope, config_seq)),
        _ => None,
    }
}
