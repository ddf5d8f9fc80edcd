//! Event loop and shutdown logic for drivers whose channel has other members and a write-ahead log.

use std::borrow::Borrow as _;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{FuturesOrdered, StreamExt};
use tokio::sync::watch;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep, timeout};

use crate::chain::{ChainFailure, Submission, SubmissionKind};
use crate::driver::backlog::{Backlog, SUBMIT_BATCH_MAX};
use crate::driver::backlog_limit::{BacklogLimit, BacklogState};
use crate::driver::batch_timer::{BatchTimer, halt_requested};
use crate::driver::builds::Builds;
use crate::driver::mailbox::MailboxItem;
use crate::driver::saves::Saves;
use crate::driver::shell::{DriverLink, Protocol};
use crate::driver::stopwatch::Stopwatch;
use crate::lifecycle::DriverExit;
use crate::saving::{Exits, SAVE_TIMEOUT, Saver, Unordered};
use crate::support::ConsenterSupport;
use crate::ticket::TicketId;
use crate::transport::Transport;
use crate::wal::writer::{ChannelLog, Progress};
use crate::wal::{LogError, LogWrite, SharedWal};

/// Time to send the last messages before connections are closed.
const LINGER_TIME: Duration = Duration::from_millis(200);
/// The ticks of all channels start at multiples of this time, so that many heartbeats share one wake-up and one write.
/// With a longer time, larger groups would delay the busy channels.
const TICK_ALIGNMENT: Duration = Duration::from_millis(50);

/// The protocol-specific part of a driver.
pub(crate) trait ClusterDriver {
    type Event: Send + 'static;
    type Item: MailboxItem;
    type Core: Unordered + Send + Sync;

    fn parts(&mut self) -> (&Self::Core, &mut DriverIo<Self::Event, Self::Item>);

    fn io(&mut self) -> &mut DriverIo<Self::Event, Self::Item> {
        self.parts().1
    }

    /// Executes the core's first actions. Returns the tick interval.
    fn begin(&mut self) -> Duration;

    /// Waits for the next event and passes it to the core.
    fn next_event(&mut self, ticks: &mut Interval) -> impl Future<Output = ()> + Send;

    fn backlog(&self) -> BacklogState;

    /// Whether the core and the backlog limit admit another submission.
    fn accepts(&self) -> bool;

    fn submit(&mut self, ticket: TicketId, submission: Self::Item);

    /// Sends the messages that one batch of events shares. A save may start next.
    fn end_batch(&mut self) {}

    /// Publishes changed state for the chain.
    fn publish(&mut self);

    /// Asks the other members to replace this one, if it leads. Must not depend on a further write.
    fn resign(&mut self);

    /// Passes the core the envelopes that it must save although it has stopped. Returns its last write, if any.
    fn finish(&mut self) -> Option<LogWrite> {
        None
    }

    /// Closes the inbox. Returns whether to wait for the last messages to be sent.
    fn close_inbox(&self, exit: &DriverExit) -> bool;

    fn log_stopped(&self);
}

/// The inputs and outputs of a driver. `E` is the event type of its core.
pub(crate) struct DriverIo<E, T = Submission> {
    pub(crate) support: Arc<dyn ConsenterSupport>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) backlog: Backlog<T>,
    pub(crate) backlog_limit: BacklogLimit,
    pub(crate) stopwatch: Stopwatch,
    pub(crate) timer: BatchTimer,
    pub(crate) builds: Builds<E>,
    /// In-flight block writes.
    pub(crate) writing: FuturesOrdered<BoxFuture<'static, E>>,
    pub(crate) log: ChannelLog,
    pub(crate) saves: Saves,
    /// Number of the last log write, and of the last durable one.
    written: u64,
    persisted: u64,
    /// Set while the log's disk is full.
    pub(crate) log_error: Option<LogError>,
    serving: watch::Receiver<bool>,
    tick_origin: Instant,
    pub(crate) halt: watch::Receiver<bool>,
    pub(crate) is_halting: bool,
    /// The published state is outdated.
    pub(crate) has_changed: bool,
    pub(crate) exit: Option<DriverExit>,
}

impl<E: Send + 'static, T: MailboxItem> DriverIo<E, T> {
    pub(crate) fn new<P: Protocol<Item = T>>(
        support: Arc<dyn ConsenterSupport>,
        wal: &SharedWal,
        saver: Saver,
        link: DriverLink<P>,
    ) -> Self {
        let (meter, channel) = (support.meter(), support.channel_id().clone());
        Self {
            transport: support.transport(),
            backlog: Backlog::new(link.mailbox, Arc::clone(&meter)),
            backlog_limit: BacklogLimit::default(),
            stopwatch: Stopwatch::new(meter),
            timer: BatchTimer::stopped(),
            builds: Builds::new(),
            writing: FuturesOrdered::new(),
            log: wal.writer.channel(channel.clone()),
            saves: Saves::new(saver, channel, wal, Arc::clone(&link.shared.is_save_overdue)),
            written: 0,
            persisted: 0,
            log_error: None,
            serving: wal.serving.clone(),
            tick_origin: wal.tick_origin,
            halt: link.halt,
            is_halting: false,
            has_changed: true,
            exit: None,
            support,
        }
    }

    pub(crate) fn ticks_every(&self, tick: Duration) -> Interval {
        let now = Instant::now();
        let delay = until_multiple(now - self.tick_origin, TICK_ALIGNMENT.min(tick));
        let mut ticks = interval_at(now + delay + tick, tick);
        // A late tick must not shift the later ones, or the channels would drift apart.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        ticks
    }

    /// Closes the mailbox. Envelopes in it are still submitted.
    pub(crate) fn begin_halt(&mut self) {
        self.is_halting = true;
        self.backlog.close();
    }

    pub(crate) fn fail(&mut self, failure: ChainFailure) {
        self.exit = Some(DriverExit::Failed(failure));
    }

    pub(crate) fn report(&self, exits: Exits) {
        exits.report(self.support.channel_id(), self.stopwatch.meter());
    }

    pub(crate) fn write_log(&mut self, number: u64, write: LogWrite) {
        self.written = number;
        self.log.write(number, write);
    }

    pub(crate) fn has_open_log_write(&self) -> bool {
        self.persisted < self.written
    }

    pub(crate) fn save_settled(&mut self, result: Result<(), LogError>) {
        match result {
            Ok(()) => self.saves.finish(),
            Err(error) => self.fail(ChainFailure::Log {
                reason: error.to_string(),
            }),
        }
    }

    pub(crate) fn is_disk_idle(&self) -> bool {
        !self.has_open_log_write() && self.writing.is_empty()
    }

    fn save_if_due(&mut self, core: &impl Unordered) {
        if self.exit.is_none() {
            self.saves.poll(self.is_disk_idle(), core, &mut self.backlog.open);
        }
    }

    /// Returns the number of the last durable write, if it has advanced.
    pub(crate) fn log_progress(&mut self, progress: Progress) -> Option<u64> {
        if let Some(failure) = progress.failure() {
            let reason = failure.to_string();
            self.fail(ChainFailure::Log { reason });
            return None;
        }
        self.log_error = progress.error;
        self.has_changed = true;
        if progress.persisted <= self.persisted {
            return None;
        }
        self.persisted = progress.persisted;
        self.stopwatch.write_ended(self.persisted);
        Some(self.persisted)
    }
}

/// Runs a chain until it stops. All tickets are resolved on return.
pub(crate) async fn run(mut driver: impl ClusterDriver) -> DriverExit {
    let io = driver.io();
    tokio::select! {
        _ = io.serving.wait_for(|serving| *serving) => {}
        () = halt_requested(&mut io.halt) => {}
    }
    let tick = driver.begin();
    let mut ticks = driver.io().ticks_every(tick);
    loop {
        driver.publish();
        if let Some(exit) = driver.io().exit.take() {
            shut_down(&mut driver, &exit).await;
            return exit;
        }
        driver.next_event(&mut ticks).await;
        submit_backlog(&mut driver);
        driver.end_batch();
        let (core, io) = driver.parts();
        io.save_if_due(core);
        let backlog = driver.backlog();
        driver.io().backlog_limit.update(backlog, Instant::now());
    }
}

/// Returns the time from `elapsed` until the next multiple of `step`, which must not be zero.
fn until_multiple(elapsed: Duration, step: Duration) -> Duration {
    Duration::from_nanos_u128(elapsed.as_nanos().next_multiple_of(step.as_nanos()) - elapsed.as_nanos())
}

fn submit_backlog(driver: &mut impl ClusterDriver) {
    let (mut normal, mut config) = (0, 0);
    for _ in 0..SUBMIT_BATCH_MAX {
        if driver.io().exit.is_some() || !driver.accepts() {
            break;
        }
        let io = driver.io();
        let Some((ticket, submission)) = io.backlog.next(&mut io.stopwatch) else {
            break;
        };
        let Submission { kind, needs_save, .. } = submission.borrow();
        if *needs_save {
            io.saves.saver.submitted(ticket);
        }
        match kind {
            SubmissionKind::Normal => normal += 1,
            SubmissionKind::Config => config += 1,
        }
        driver.submit(ticket, submission);
    }
    if normal + config > 0 {
        driver.io().stopwatch.meter().proposed(normal, config);
    }
}

/// Updates the saved envelopes unless the chain has failed, resolves all tickets, and waits for in-flight writes, because
/// another task takes over the ledger next.
async fn shut_down(driver: &mut impl ClusterDriver, exit: &DriverExit) {
    let mut last = None;
    match exit {
        DriverExit::Ended(_) => {
            last = driver.finish();
            let (core, io) = driver.parts();
            // Clients do not wait for a disk that hangs, but the chain does.
            let in_time = timeout(SAVE_TIMEOUT, io.saves.flush(core, &mut io.backlog.open)).await;
            let flushed = if let Ok(flushed) = in_time {
                flushed
            } else {
                io.backlog.end(exit.reason());
                io.saves.flush(core, &mut io.backlog.open).await
            };
            if let Err(error) = flushed {
                tracing::error!(channel = %io.support.channel_id(), "cannot save the pending envelopes: {error}");
            }
        }
        DriverExit::Failed(ChainFailure::Write(_) | ChainFailure::Log { .. }) => driver.resign(),
        // The core's state may be invalid, so nothing that depends on it is sent.
        DriverExit::Failed(_) => {}
    }
    let io = driver.io();
    io.backlog.end(exit.reason());
    while io.writing.next().await.is_some() {}
    if let Some(write) = last {
        io.write_log(io.written + 1, write);
    }
    if !matches!(exit, DriverExit::Failed(ChainFailure::Log { .. })) {
        let _ = io.log.settled(io.written).await; // the next start finds what the log lacks
    }
    if driver.close_inbox(exit) {
        sleep(LINGER_TIME).await;
    }
    driver.io().transport.set_peers(Vec::new());
    driver.log_stopped();
}
