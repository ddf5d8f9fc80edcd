//! The driver task: feeds the core from mailbox, timer and writer, and carries out its actions in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{mpsc, watch};
use tokio::task::yield_now;

use super::core::{Action, Event, SoloCore};
use super::writer::{Job, WriterChannels};
use crate::backlog::Backlog;
use crate::batch_timer::{BatchTimer, asked_to_halt};
use crate::mailbox::MailboxReceiver;
use crate::stopwatch::Stopwatch;
use crate::support::{ConsenterSupport, WriteError};
use crate::ticket::TicketError;

/// Most submissions handled before the timer, the writer and other tasks run. It matters after a config
/// change, when each submission is checked again.
const SUBMITTED_AT_ONCE_MAX: usize = 256;

#[derive(Debug)]
pub(super) enum DriverExit {
    /// All accepted submissions are durable.
    Halted,
    /// The same, and the channel has another consensus type.
    OtherType,
    /// A block could not be written.
    Failed(WriteError),
    /// The writer task has ended; its result says why.
    WriterGone,
}

pub(super) struct Driver {
    support: Arc<dyn ConsenterSupport>,
    core: SoloCore,
    halt: watch::Receiver<bool>,
    jobs: mpsc::Sender<Job>,
    events: mpsc::Receiver<Event>,
    timer: BatchTimer,
    watch: Stopwatch,
    backlog: Backlog,
    actions: Vec<Action>,
    dropped: Arc<AtomicU64>,
    exit: Option<DriverExit>,
}

impl Driver {
    /// A driver that continues the chain as `support` has it. It halts when `halt` becomes true or loses its sender.
    pub(super) fn new(
        support: Arc<dyn ConsenterSupport>,
        mailbox: MailboxReceiver,
        halt: watch::Receiver<bool>,
        (jobs, events): WriterChannels,
        dropped: Arc<AtomicU64>,
    ) -> Self {
        let meter = support.meter();
        let core = SoloCore::new(support.height(), support.config_seq(), support.batch_config());
        Self {
            support,
            core,
            halt,
            jobs,
            events,
            timer: BatchTimer::stopped(),
            backlog: Backlog::new(mailbox, Arc::clone(&meter)),
            watch: Stopwatch::new(meter),
            actions: Vec::new(),
            dropped,
            exit: None,
        }
    }

    /// Runs the chain to its end. All tickets are resolved then.
    pub(super) async fn run(mut self) -> DriverExit {
        let mut halting = false;
        loop {
            if let Some(exit) = self.exit.take() {
                self.refuse_pending(&exit);
                return exit;
            }
            let wants_more = self.core.accepts() && self.backlog.is_empty();
            tokio::select! {
                biased; // what frees the core comes before what fills it
                event = self.events.recv() => match event {
                    Some(event) => self.step(event),
                    None => self.exit = Some(DriverExit::WriterGone),
                },
                token = self.timer.fired() => self.step(Event::BatchTimerFired { token }),
                () = asked_to_halt(&mut self.halt), if !halting => {
                    halting = true;
                    self.backlog.close();
                }
                () = self.backlog.fill(), if wants_more => {
                    if self.backlog.is_empty() {
                        self.step(Event::Halt);
                    }
                }
                () = yield_now(), if self.core.accepts() && !self.backlog.is_empty() => {}
            }
            self.submit();
        }
    }

    /// Passes submissions from the mailbox to the core while that accepts them.
    fn submit(&mut self) {
        for _ in 0..SUBMITTED_AT_ONCE_MAX {
            if !self.core.accepts() {
                return;
            }
            let Some((ticket, submission)) = self.backlog.next(&mut self.watch) else {
                return;
            };
            self.step(Event::Submitted { ticket, submission });
        }
    }

    fn step(&mut self, event: Event) {
        if matches!(event, Event::BatchTimerFired { .. }) {
            self.watch.pending(false);
        }
        let mut actions = std::mem::take(&mut self.actions);
        self.core.step(event, &*self.support, &mut actions);
        actions.drain(..).for_each(|action| self.start(action));
        self.watch.settled();
        self.actions = actions; // keeps its memory for the next step
    }

    fn start(&mut self, action: Action) {
        match action {
            Action::WriteBlock { number, batch } => {
                self.watch.cut();
                self.hand_over(Job::Block { number, batch });
            }
            Action::WriteConfigBlock { number, envelope } => {
                self.hand_over(Job::ConfigBlock { number, envelope });
            }
            Action::ArmBatchTimer { token, after } => {
                self.watch.pending(true);
                self.timer = BatchTimer::armed(token, after);
            }
            Action::DisarmBatchTimer => {
                self.watch.pending(false);
                self.timer = BatchTimer::stopped();
            }
            Action::Resolve { through, outcome } => self.backlog.open.resolve(through, &outcome),
            Action::ResolveOne { ticket, outcome } => {
                // The client may have had SUCCESS already, so this is the only trace.
                let dropped = self.dropped.fetch_add(1, Ordering::Relaxed) + 1;
                tracing::warn!(channel = %self.support.channel_id(), dropped, ?outcome, "submission dropped");
                self.backlog.open.resolve_one(ticket, &outcome);
            }
            Action::Errored(error) => self.exit = Some(DriverExit::Failed(error)),
            Action::Finish => self.exit = Some(DriverExit::Halted),
            Action::HandOver => self.exit = Some(DriverExit::OtherType),
        }
    }

    fn hand_over(&mut self, job: Job) {
        // If it is closed, its events end as well, and with them this driver.
        if let Err(mpsc::error::TrySendError::Full(_)) = self.jobs.try_send(job) {
            unreachable!("the core cut more blocks than it may");
        }
    }

    fn refuse_pending(&mut self, exit: &DriverExit) {
        let reason = "the writer task is gone".to_owned();
        self.backlog.open.resolve_all(&match exit {
            DriverExit::WriterGone => Err(TicketError::Unknown { reason }),
            DriverExit::Halted | DriverExit::OtherType | DriverExit::Failed(_) => Err(TicketError::Halted),
        });
        self.backlog.refuse();
    }
}
