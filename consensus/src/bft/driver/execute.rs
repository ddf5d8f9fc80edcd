//! Executes the core's actions. Results are returned as events.

use std::sync::Arc;

use futures::future::FutureExt;
use protos::wire::common::Block;
use protos::{BlockNumber, ConsenterId};
use tokio::time::Instant;

use super::Driver;
use crate::bft::core::{Action, Event, Notice};
use crate::bft::opening::{OpenError, claim_log, current_config};
use crate::chain::ChainFailure;
use crate::driver::batch_timer::BatchTimer;
use crate::lifecycle::DriverExit;
use crate::meter::BftStep;
use crate::support::{ConsenterSupport, WriteError};
use crate::ticket::{Outcome, TicketId};
use crate::transport::{ClusterMessage, MessageKind};
use crate::wal::LogWrite;

impl Driver {
    pub(super) fn execute_actions(&mut self) {
        let mut actions = std::mem::take(&mut self.actions);
        actions.drain(..).for_each(|action| self.execute(action));
        self.actions = actions; // reuse the allocation in the next step
        if self.leads {
            self.io.stopwatch.settled(self.core.load().pending > 0);
        } else {
            self.io.stopwatch.reset_cut_times();
        }
    }

    fn execute(&mut self, action: Action) {
        match action {
            Action::Persist { number, write } => self.persist(number, write),
            Action::Send { to, kind, message } => self.send(to, kind, message),
            Action::SetPeers(peers) => {
                self.io.transport.set_peers(peers);
                self.io.has_changed = true;
            }
            Action::Build(job) => self.io.builds.start(job),
            Action::Validate {
                token,
                proposal,
                expected,
            } => self
                .checks
                .validate(token, proposal, expected, self.core.members()),
            Action::WriteBlock {
                number,
                block,
                is_config,
            } => self.write_block(number, block, is_config),
            Action::CatchUp => self.pull.start(),
            Action::EndCatchUp => self.pull.end(),
            Action::ArmBatchTimer { token, after } => self.io.timer = BatchTimer::armed(token, after),
            Action::Resolve { tickets, outcome } => self.resolve(&tickets, &outcome),
            Action::Place(ticket, placement) => self.io.backlog.open.place(ticket, placement),
            Action::Notice(notice) => self.notice(&notice),
            Action::Errored(error) => self.io.fail(ChainFailure::Write(error)),
            Action::Broken { reason } => self.io.fail(ChainFailure::Broken { reason }),
            Action::End(ended) => self.io.exit = Some(DriverExit::Ended(ended)),
        }
    }

    fn persist(&mut self, number: u64, mut write: LogWrite) {
        claim_log(&mut self.new_log, &mut write);
        self.proposed_at.get_or_insert_with(Instant::now);
        self.io.stopwatch.write_started(number, std::iter::empty());
        self.io.write_log(number, write);
    }

    /// Lost messages other than envelopes are not retried here. A member that misses one catches up by fetching blocks.
    fn send(&mut self, to: ConsenterId, kind: MessageKind, message: ClusterMessage) {
        if kind == MessageKind::Submit {
            self.forwards.send(to, message, &*self.io.transport);
        } else if let Err(error) = self.io.transport.send(to, kind, message) {
            tracing::trace!(channel = %self.io.support.channel_id(), %error, "cannot send message");
        }
    }

    fn write_block(&mut self, number: BlockNumber, block: Block, is_config: bool) {
        if let Some(at) = self.proposed_at.take() {
            let within = at.elapsed();
            self.io.stopwatch.meter().block_committed(within);
            self.io.stopwatch.meter().bft_step(BftStep::Decide, within);
        }
        let (support, started_at) = (Arc::clone(&self.io.support), Instant::now());
        let written = self.io.support.append_block(block);
        let event = written.map(move |result| {
            support.meter().bft_step(BftStep::Write, started_at.elapsed());
            match result {
                Ok(()) if is_config => config_applied(&*support, number),
                Ok(()) => Event::Written { number },
                Err(error) => Event::WriteFailed(error),
            }
        });
        self.io.writing.push_back(event.boxed());
    }

    fn resolve(&mut self, tickets: &[TicketId], outcome: &Outcome) {
        for ticket in tickets {
            let request = self.requests.remove(ticket);
            if let Some(request) = request.filter(|_| outcome.is_ok()) {
                self.shared.protocol.ordered.add(request);
            }
        }
        self.io.backlog.open.resolve_listed(tickets, outcome);
    }

    fn notice(&mut self, notice: &Notice) {
        self.io.has_changed = true;
        match notice {
            Notice::Proposing { .. } => self.io.stopwatch.cut(),
            Notice::ViewStarted { leads, leader, .. } => {
                self.leads = *leads;
                self.forwards.set_leader(*leader);
            }
            _ => {}
        }
        self.notices.notice(notice);
    }
}

fn config_applied(support: &dyn ConsenterSupport, number: BlockNumber) -> Event {
    match current_config(support) {
        Ok(config) => Event::ConfigApplied { number, config },
        Err(OpenError::OtherType(kind)) => Event::TypeChanged { number, kind },
        Err(error) => Event::WriteFailed(WriteError {
            number,
            reason: format!("the block was written, but a BFT chain cannot use its config: {error}"),
        }),
    }
}
