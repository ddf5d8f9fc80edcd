//! The driver task: feeds the core from mailbox, timer and writer, and carries out its actions in order.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, yield_now};

use super::chain::SoloProtocol;
use super::core::{Action, Event, SoloCore};
use super::writer::{Job, Writer};
use crate::chain::{ChainFailure, Ended};
use crate::driver::backlog::{Backlog, SUBMIT_BATCH_MAX};
use crate::driver::batch_timer::{BatchTimer, halt_requested};
use crate::driver::shell::{DriverLink, SharedState};
use crate::driver::stopwatch::Stopwatch;
use crate::history::OlderBlocks;
use crate::lifecycle::{DriverExit, panic, panicked};
use crate::support::ConsenterSupport;
use crate::ticket::TicketError;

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
    actions: Vec<Action>,
    shared: Arc<SharedState<SoloProtocol>>,
    exit: Option<DriverExit>,
}

impl Driver {
    /// Spawns the driver and its writer. The chain continues from the ledger of `support`.
    pub(super) fn spawn(
        support: Arc<dyn ConsenterSupport>,
        link: DriverLink<SoloProtocol>,
    ) -> JoinHandle<DriverExit> {
        link.shared.lifecycle.set_errored(false);
        let meter = support.meter();
        let (writer, (jobs, events)) = Writer::new(Arc::clone(&support));
        let driver = Self {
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
        tokio::spawn(driver.run(tokio::spawn(writer.run())))
    }

    /// Runs the chain until it stops. All tickets are resolved on return.
    async fn run(mut self, writer: JoinHandle<()>) -> DriverExit {
        let mut halting = false;
        loop {
            if let Some(exit) = self.exit.take() {
                return self.shut_down(exit, writer).await;
            }
            let wants_more = self.core.accepts() && self.backlog.is_empty();
            tokio::select! {
                biased; // drain the core before submitting more
                event = self.events.recv() => match event {
                    Some(event) => self.step(event),
                    None => self.exit = Some(DriverExit::Failed(panic("writer", "the writer exited before its driver"))),
                },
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
            Action::Resolve { through, outcome } => self.backlog.open.resolve(through, &outcome),
            Action::ResolveOne {
                ticket,
                outcome: outcome @ Err(TicketError::Dropped { .. }),
            } => {
                // The client may already have received SUCCESS, so this log line is the only record.
                let dropped = self.shared.dropped.fetch_add(1, Ordering::Relaxed) + 1;
                tracing::warn!(channel = %self.support.channel_id(), dropped, ?outcome, "submission dropped");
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

    fn submit_job(&mut self, job: Job) {
        // If the job channel is closed, the event channel closes too, which stops this driver.
        if let Err(mpsc::error::TrySendError::Full(_)) = self.jobs.try_send(job) {
            unreachable!("the core exceeded the limit of in-flight blocks");
        }
    }

    async fn shut_down(mut self, exit: DriverExit, writer: JoinHandle<()>) -> DriverExit {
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
