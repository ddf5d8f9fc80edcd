//! The driver task: feeds the core from mailbox, timer and writer, and carries out its actions in order.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::chain::SoloProtocol;
use super::core::{Action, Event, SoloCore};
use super::opening::{OpenedLog, warn_unsaved};
use super::unwritten::Unwritten;
use super::writer::{Job, Writer};
use crate::chain::{ChainFailure, Ended};
use crate::driver::backlog::{Backlog, SUBMIT_BATCH_MAX};
use crate::driver::batch_timer::{BatchTimer, halt_requested};
use crate::driver::saves::Saves;
use crate::driver::shell::{DriverLink, SharedState};
use crate::driver::stopwatch::Stopwatch;
use crate::history::OlderBlocks;
use crate::lifecycle::{DriverExit, panic, panicked};
use crate::saving::SAVE_TIMEOUT;
use crate::support::ConsenterSupport;
use crate::ticket::TicketError;
use crate::wal::{LogError, SavedEnvelope};

/// The longest time for which block writes delay a save.
const TICK: Duration = Duration::from_millis(250);

pub(super) struct Driver {
    support: Arc<dyn ConsenterSupport>,
    core: SoloCore,
    halt: watch::Receiver<bool>,
    jobs: mpsc::Sender<Job>,
    events: mpsc::Receiver<Event>,
    reads: FuturesUnordered<BoxFuture<'static, OlderBlocks>>,
    timer: BatchTimer,
    stopwatch: Stopwatch,
    backlog: Backlog,
    unwritten: Unwritten,
    /// `None` if the log is unusable.
    saves: Option<Saves>,
    actions: Vec<Action>,
    shared: Arc<SharedState<SoloProtocol>>,
    exit: Option<DriverExit>,
}

impl Driver {
    /// Spawns the driver and its writer. The chain continues from the ledger of `support`.
    pub(super) fn spawn(
        support: Arc<dyn ConsenterSupport>,
        log: Option<OpenedLog>,
        link: DriverLink<SoloProtocol>,
    ) -> JoinHandle<DriverExit> {
        link.shared.lifecycle.set_errored(false);
        let meter = support.meter();
        let (writer, (jobs, events)) = Writer::new(Arc::clone(&support));
        let (channel, is_overdue) = (
            support.channel_id().clone(),
            Arc::clone(&link.shared.is_save_overdue),
        );
        let restored = log.iter().flat_map(|log| log.restored.iter().cloned());
        let submissions: Vec<_> = restored.map(SavedEnvelope::into_submission).collect();
        let (tip, ledger_id) = (
            support.height().tip(),
            log.as_ref().map_or(0, |log| log.ledger_id),
        );
        if !submissions.is_empty() {
            tracing::info!(%channel, "Resuming with {} envelopes that were accepted before the last shutdown", submissions.len());
        }
        let mut driver = Self {
            unwritten: Unwritten::new(ledger_id, tip, &submissions),
            saves: log.map(|log| Saves::new(log.saver, channel, &log.wal, is_overdue)),
            core: SoloCore::new(support.height(), support.config_seq(), support.batch_config()),
            support,
            halt: link.halt,
            jobs,
            events,
            reads: FuturesUnordered::new(),
            timer: BatchTimer::stopped(),
            backlog: Backlog::new(link.mailbox, Arc::clone(&meter)),
            stopwatch: Stopwatch::new(meter),
            actions: Vec::new(),
            shared: link.shared,
            exit: None,
        };
        driver.backlog.restore(submissions);
        tokio::spawn(driver.run(tokio::spawn(writer.run())))
    }

    /// Runs the chain until it stops. All tickets are resolved on return.
    async fn run(mut self, writer: JoinHandle<()>) -> DriverExit {
        let mut halting = false;
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if let Some(exit) = self.exit.take() {
                return self.shut_down(exit, writer).await;
            }
            let wants_more = self.core.accepts() && self.backlog.is_empty();
            let wants_ticks = self.saves.as_ref().is_some_and(|saves| !saves.saver.is_settled());
            tokio::select! {
                biased; // drain the core before submitting more
                event = self.events.recv() => match event {
                    Some(event) => self.step(event),
                    None => self.exit = Some(DriverExit::Failed(panic("writer", "the writer exited before its driver"))),
                },
                Some(result) = OptionFuture::from(self.saves.as_mut().map(Saves::settled)) => self.save_settled(result),
                _ = ticks.tick(), if wants_ticks => self.saves.iter_mut().for_each(|saves| saves.tick(TICK, &self.backlog.open)),
                Some(older) = self.reads.next(), if !self.reads.is_empty() => self.step(Event::HistoryRead(older)),
                token = self.timer.fired() => self.step(Event::BatchTimerFired { token }),
                () = halt_requested(&mut self.halt), if !halting => {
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
            if let Some(saves) = self.saves.as_mut().filter(|_| self.exit.is_none()) {
                saves.poll(!self.core.is_writing(), &self.unwritten, &mut self.backlog.open);
            }
        }
    }

    /// Ordering does not need the log, so the chain continues if the log fails.
    fn save_settled(&mut self, result: Result<(), LogError>) {
        if let Err(error) = result {
            warn_unsaved(self.support.channel_id(), &error);
            self.shared.is_save_overdue.store(false, Ordering::Relaxed);
            self.saves = None;
        } else if let Some(saves) = &mut self.saves {
            saves.finish();
        }
    }

    /// Passes submissions from the mailbox to the core while the core accepts them.
    fn submit(&mut self) {
        for _ in 0..SUBMIT_BATCH_MAX {
            if !self.core.accepts() {
                return;
            }
            let Some((ticket, submission)) = self.backlog.next(&mut self.stopwatch) else {
                return;
            };
            if let Some(saves) = &mut self.saves {
                self.unwritten.submitted(ticket, &submission);
                if submission.needs_save {
                    saves.saver.submitted(ticket);
                }
            }
            self.step(Event::Submitted { ticket, submission });
        }
    }

    fn step(&mut self, event: Event) {
        let mut actions = std::mem::take(&mut self.actions);
        self.core.step(event, &*self.support, &mut actions);
        actions.drain(..).for_each(|action| self.start(action));
        self.stopwatch.settled(self.core.has_pending_batch());
        self.actions = actions; // reuse the allocation in the next step
    }

    fn start(&mut self, action: Action) {
        match action {
            Action::WriteBlock { number, batch } => {
                self.stopwatch.cut();
                self.submit_job(Job::Block { number, batch });
            }
            Action::WriteConfigBlock { number, envelope } => {
                self.submit_job(Job::ConfigBlock { number, envelope });
            }
            Action::ArmBatchTimer { token, after } => self.timer = BatchTimer::armed(token, after),
            Action::DisarmBatchTimer => self.timer = BatchTimer::stopped(),
            Action::Resolve { through, outcome } => {
                self.unwritten.resolved(through, &outcome);
                if outcome == Err(TicketError::Halted) {
                    self.leave_to_next_run();
                }
                self.backlog.open.resolve(through, &outcome);
            }
            Action::ResolveOne {
                ticket,
                outcome: Err(TicketError::Dropped { reason }),
            } => {
                tracing::warn!(channel = %self.support.channel_id(), reason, "submission dropped");
                let exits = self.unwritten.reject(ticket, &reason);
                exits.report(self.support.channel_id(), self.stopwatch.meter());
                let outcome = Err(TicketError::Dropped { reason });
                self.backlog.open.resolve_one(ticket, &outcome);
            }
            Action::ResolveOne { ticket, outcome } => self.backlog.open.resolve_one(ticket, &outcome),
            Action::Place(ticket, placement) => self.backlog.open.place(ticket, placement),
            Action::ReadHistory(read) => self.reads.push(read.spawn(Arc::clone(&self.support))),
            Action::Errored(error) => self.exit = Some(DriverExit::Failed(error.into())),
            Action::Finish => self.exit = Some(DriverExit::Ended(Ended::Halted)),
            Action::HandOver => self.exit = Some(DriverExit::Ended(Ended::OtherType)),
        }
    }

    /// The next run orders the saved envelopes, so their clients must not be told that they are in no block.
    fn leave_to_next_run(&mut self) {
        let reason =
            "the chain has stopped, and orders the envelope after a restart if it was saved".to_owned();
        let unknown = Err(TicketError::Unknown { reason });
        self.backlog.open.resolve(self.unwritten.newest_saved(), &unknown);
    }

    fn submit_job(&mut self, job: Job) {
        // If the job channel is closed, the event channel closes too, which stops this driver.
        if let Err(mpsc::error::TrySendError::Full(_)) = self.jobs.try_send(job) {
            unreachable!("the core exceeded the limit of in-flight blocks");
        }
    }

    async fn shut_down(mut self, exit: DriverExit, writer: JoinHandle<()>) -> DriverExit {
        if let (DriverExit::Ended(_), Some(saves)) = (&exit, &mut self.saves) {
            // The last save adds no acknowledged envelope, so the chain need not outlast a disk that hangs.
            if let Ok(flushed) =
                timeout(SAVE_TIMEOUT, saves.flush(&self.unwritten, &mut self.backlog.open)).await
            {
                self.save_settled(flushed);
            }
        }
        self.leave_to_next_run();
        let is_writer_gone = matches!(exit, DriverExit::Failed(ChainFailure::Panic { .. }));
        let reason = "the writer task has exited".to_owned();
        let error = if is_writer_gone {
            TicketError::Unknown { reason }
        } else {
            TicketError::Halted
        };
        self.backlog.open.resolve_all(&Err(error));
        self.backlog.refuse();
        if is_writer_gone && let Err(error) = writer.await {
            return DriverExit::Failed(panicked("writer", error));
        }
        exit
    }
}
