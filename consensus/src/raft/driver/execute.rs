//! Executes the actions of the core. Results come back as events.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::FutureExt;
use protos::ConsenterId;
use protos::block::Hash;
use tokio::time::Instant;

use super::Driver;
use crate::chain::ChainFailure;
use crate::driver::batch_timer::BatchTimer;
use crate::lifecycle::DriverExit;
use crate::raft::block_metadata::wrap;
use crate::raft::core::{Action, Event, Notice};
use crate::raft::responses::{ChannelQuery, config_applied};
use crate::raft::wire::UNATTENDED;
use crate::support::WriteError;
use crate::transport::{ClusterMessage, MessageKind, VectoredMessage};

impl Driver {
    pub(super) fn execute_actions(&mut self) {
        let is_unattended = self.is_unattended();
        for action in self.deferred.select(self.actions.drain(..), is_unattended) {
            self.execute(action);
        }
        let unsent = std::mem::take(&mut self.unsent).into_iter();
        self.follow_ups
            .extend(unsent.map(|(to, keys)| Event::Unsent { to, keys }));
        if self.core.leads() {
            self.io.stopwatch.queued(self.core.queued_batches());
            self.io.stopwatch.settled(self.core.has_pending_batch());
        } else {
            self.io.stopwatch.reset_cut_times();
        }
    }

    fn is_unattended(&self) -> bool {
        self.core.may_defer_blocks() && self.io.backlog.open.is_empty() && !self.io.support.has_readers()
    }

    fn execute(&mut self, action: Action) {
        match action {
            Action::Persist { number, write } => {
                self.written_at.get_or_insert_with(Instant::now);
                let entries = write.entries.iter().map(|entry| &entry.data);
                self.io.stopwatch.write_started(number, entries);
                self.io.write_log(number, write);
            }
            Action::Send { to, kind, message } => self.send(to, kind, message),
            Action::Forward { to, message } => self.forward(to, message),
            Action::OpenStreams => self.io.transport.open_streams(),
            Action::Build(job) => self.io.builds.start(job.at(self.io.support.now())),
            Action::SetPeers(peers) => {
                self.peers.clone_from(&peers);
                self.io.transport.set_peers(peers);
                self.io.has_changed = true;
            }
            Action::WriteBlock {
                number,
                block,
                metadata,
            } => {
                self.io.stopwatch.committed(number, false);
                self.notices.writing(number, &metadata, self.started_at.elapsed());
                let written = self.io.support.write_block(block, wrap(metadata));
                let event = written.map(move |result| report(result, Event::Written { number }));
                self.io.writing.push_back(event.boxed());
            }
            Action::WriteConfigBlock {
                number,
                block,
                metadata,
            } => {
                self.io.stopwatch.committed(number, true);
                self.notices.writing(number, &metadata, self.started_at.elapsed());
                let written = self.io.support.write_config_block(block, wrap(metadata));
                let support = Arc::clone(&self.io.support);
                let event = written.map(move |result| match result {
                    Ok(()) => config_applied(&*support, number),
                    Err(error) => Event::WriteFailed(error),
                });
                self.io.writing.push_back(event.boxed());
            }
            Action::CatchUp { through } => {
                self.pulling_through = Some(through);
                self.queries.catch_up(through);
            }
            Action::CheckIfNew => self.query_channel(None, &Bytes::new()),
            Action::CheckIfRemoved { first, members } => self.query_channel(Some(first), &members),
            Action::FetchNewestConfig => self.queries.fetch_newest_config(),
            Action::FetchHeight(members) => self.queries.fetch_height(members),
            Action::FindFork { with } => self.queries.find_fork(with),
            Action::ArmBatchTimer { token, after } => self.io.timer = BatchTimer::armed(token, after),
            Action::DisarmBatchTimer => self.io.timer = BatchTimer::stopped(),
            Action::Resolve { tickets, outcome } => self.io.backlog.open.resolve_listed(&tickets, &outcome),
            Action::Place(ticket, placement) => self.io.backlog.open.place(ticket, placement),
            Action::ReadHistory(read) => self.queries.read_history(Arc::clone(&self.io.support), read),
            Action::Notice(notice) => self.notice(&notice),
            Action::Errored(error) => self.io.fail(ChainFailure::Write(error)),
            Action::Broken { reason } => {
                self.io.fail(ChainFailure::Broken { reason });
            }
            Action::End(ended) => self.io.exit = Some(DriverExit::Ended(ended)),
        }
    }

    /// Queries the other consenters in the current config and in `before`.
    fn query_channel(&mut self, first: Option<Hash>, before: &Bytes) {
        match ChannelQuery::new(&*self.io.support, first, before) {
            Some(question) => self.queries.query_channel(question, self.notices.clone()),
            None => self.queries.skip_channel_query(),
        }
    }

    /// If sending fails, Raft recovers once the peer is reported as unreachable.
    fn send(&mut self, to: ConsenterId, kind: MessageKind, mut message: VectoredMessage) {
        if self.is_unattended() {
            message.payload.push(Bytes::from_static(UNATTENDED));
        }
        let sent = self.io.transport.send_vectored(to, kind, message);
        if sent.is_err() && kind == MessageKind::Append && self.unreachable.insert(to) {
            self.follow_ups.push(Event::Unreachable { to });
        }
    }

    /// If sending fails, the envelope is retransmitted.
    fn forward(&mut self, to: ConsenterId, message: ClusterMessage) {
        let key = message.key();
        if self.io.transport.send(to, MessageKind::Submit, message).is_err() {
            self.unsent.entry(to).or_default().extend(key);
        }
    }

    fn notice(&mut self, notice: &Notice) {
        self.io.has_changed = true;
        match notice {
            Notice::LeaderChanged { .. } => self.io.stopwatch.meter().leader_changed(),
            Notice::CheckpointCreated { block } => self.io.stopwatch.meter().checkpoint(*block),
            _ => {}
        }
        self.notices.notice(notice);
    }
}

fn report(result: Result<(), WriteError>, written: Event) -> Event {
    match result {
        Ok(()) => written,
        Err(error) => Event::WriteFailed(error),
    }
}
