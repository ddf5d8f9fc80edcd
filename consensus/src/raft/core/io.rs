//! Connects raft to the network and the log: checks received messages, requests writes and sends messages.

use bytes::Bytes;
use prost::Message as _;
use protos::ConsenterId;
use protos::wire::etcdraft::{ClusterMetadata, TakenPart};

use super::apply::ApplyItem;
use super::context::{StepContext, view};
use super::persist::HeldMessages;
use super::resume::{LogLoss, with_remedy};
use super::shutdown::RunState;
use super::voting::VotingStatus;
use super::{Action, Notice, RaftCore};
use crate::chain::Submission;
use crate::raft::node::Ready;
use crate::raft::wire::{self, Incoming, MessageClass, Refusal, StalledMetadata, VoteMetadata};
use crate::transport::{ClusterMessage, VectoredMessage};
use crate::wal::{LogWrite, Loss, MembersAt};

impl RaftCore {
    pub(super) fn received(&mut self, from: ConsenterId, message: ClusterMessage, ctx: &mut StepContext<'_>) {
        if self.eviction.is_evicted() && !message.is_unmarked_envelope() {
            return;
        }
        if !self.tracker.has(from) {
            return self.refusals.refuse(
                view!(self),
                from,
                "the sender is not a consenter of the channel",
                ctx,
            );
        }
        match message {
            ClusterMessage::Consensus { payload, metadata } => {
                if let Some(through) = wire::read_confirmation(&payload) {
                    return self.confirmed(through);
                }
                let vote = VoteMetadata::decode(metadata.clone()).unwrap_or_default();
                let stalled = StalledMetadata::decode(metadata.clone()).unwrap_or_default();
                let metadata = ClusterMetadata::decode(metadata).unwrap_or_else(|_| {
                    self.refusals
                        .refuse(view!(self), from, "cannot decode the cluster metadata", ctx);
                    ClusterMetadata::default()
                });
                self.consensus(from, &payload, metadata.taken_part.as_ref(), &vote, ctx);
                self.active.receive(
                    view!(self),
                    &mut self.seen,
                    from,
                    metadata.active_nodes,
                    stalled,
                    ctx,
                );
            }
            ClusterMessage::Submit {
                envelope,
                config_seq,
                mark,
            } => {
                if mark.and_then(|mark| mark.sender).is_none_or(|id| id >= from) {
                    self.tracker.record_message(from, self.clock.now);
                }
                let submission = Submission::forwarded(envelope, config_seq);
                match mark {
                    Some(mark) => self.received_copy(from, submission, mark),
                    None => {
                        if let Some(submission) = self.adopt_unmarked(submission) {
                            self.pending.take_in(view!(self), None, submission, ctx);
                        }
                    }
                }
            }
        }
    }

    /// Other implementations do not retransmit, so this node becomes responsible for their envelopes, unless these may be
    /// meant for another chain of the same name.
    pub(super) fn adopt_unmarked(&self, submission: Submission) -> Option<Submission> {
        (self.voting.status() != VotingStatus::CheckingIfRemoved).then(|| Submission {
            needs_save: submission.envelope.idempotent_height().is_none(),
            ..submission
        })
    }

    fn consensus(
        &mut self,
        from: ConsenterId,
        payload: &Bytes,
        taken_part: Option<&TakenPart>,
        vote: &VoteMetadata,
        ctx: &mut StepContext<'_>,
    ) {
        let read = wire::read(from, payload, &self.node, self.apply.tip().number);
        // A node that was added again may still use its former id. If it counted as active, it would no longer be known
        // to be new, and would withhold its vote.
        if !matches!(read, Err(Refusal::WrongSender { claimed, .. }) if claimed < from.0) {
            self.tracker.record_message(from, self.clock.now);
        }
        // Messages do not distinguish between two chains with the same name.
        if self.voting.status() == VotingStatus::CheckingIfRemoved {
            return;
        }
        match read {
            Ok(incoming) => {
                if matches!(
                    incoming.class,
                    MessageClass::Response | MessageClass::VoteResponse
                ) {
                    self.tracker
                        .record_response(from, incoming.commit, self.clock.now);
                }
                self.tracker.lag.record(view!(self), &incoming);
                self.failover.note_message(&self.node, &incoming);
                self.software.note_message(&incoming, payload);
                if incoming.contradicts {
                    self.tracker.suspect_fork(view!(self), from, ctx);
                }
                self.seen
                    .update(view!(self), &self.voting, from, &incoming, taken_part);
                if !self.may_step(&incoming, vote, ctx) {
                    return;
                }
                let may_omit_response = incoming.is_empty_append() && wire::declares_deduplication(payload);
                let commit = self.node.commit();
                match incoming.class {
                    MessageClass::VoteRequest => self.step_vote_request(incoming),
                    MessageClass::VoteResponse => self.step_vote_response(incoming),
                    MessageClass::Response => self.step_response(incoming),
                    _ => self.step_or_delay(from, incoming),
                }
                if may_omit_response && self.node.commit() > commit {
                    self.node.omit_append_response();
                }
            }
            Err(Refusal::Lost { commit, last }) => {
                let reason = with_remedy(&LogLoss::BehindLeader { commit, last });
                self.record_loss(Loss::Incomplete(reason), ctx);
            }
            // Ids are never reused, so a higher id is newer than this member's id.
            Err(Refusal::WrongAddressee { to, own }) if to > own => {
                ctx.notice(Notice::AddressedAs(to));
                self.leave(ctx);
            }
            Err(refusal) => {
                if refusal.contradicts() {
                    self.tracker.suspect_fork(view!(self), from, ctx);
                }
                // The sender may have been removed and added again in a config that this member lacks.
                if matches!(refusal, Refusal::WrongSender { claimed, .. } if claimed > from.0) {
                    self.eviction
                        .refresh_config(view!(self), &self.tracker, self.clock.election, ctx);
                }
                self.refusals.refuse(view!(self), from, &refusal.to_string(), ctx);
            }
        }
    }

    /// Returns whether raft may process the message now. Otherwise the message is dropped, and the sender retransmits
    /// it.
    fn may_step(&mut self, incoming: &Incoming, vote: &VoteMetadata, ctx: &mut StepContext<'_>) -> bool {
        match incoming.class {
            _ if self.log.is_full() => false,
            MessageClass::Append | MessageClass::Snapshot if !self.log.accepts_entries() => false,
            // Raft would reject each append, and the leader would respond with another snapshot.
            MessageClass::Append | MessageClass::Snapshot if self.delays_snapshot_of(incoming.term) => false,
            MessageClass::Append | MessageClass::Snapshot
                if self.apply.backlog() >= self.settings.limits.backlog_bytes =>
            {
                self.has_dropped_appends = true;
                false
            }
            MessageClass::Append | MessageClass::Heartbeat | MessageClass::Snapshot => {
                self.may_follow(incoming, ctx)
            }
            // A member that may have forgotten a vote must not vote.
            MessageClass::VoteRequest => {
                let may_vote = self.voting.may_vote(view!(self), &self.seen, incoming, vote, ctx);
                if may_vote && self.voting.status() == VotingStatus::WithoutLog {
                    self.set_voting_status(VotingStatus::CommitUnknown, ctx);
                }
                may_vote
            }
            // Our own vote must be durable before others are counted.
            MessageClass::VoteResponse => self.log.is_synced() && self.node.is_all_persisted(),
            MessageClass::TimeoutNow => self.voting.may_campaign(view!(self)),
            MessageClass::Response => true,
        }
    }

    /// The leader may need this member to commit, but would retransmit only after its next heartbeat. Half of the backlog
    /// must be free, or most of the retransmitted entries would be dropped again.
    pub(super) fn request_dropped_appends(&mut self) {
        let has_capacity = self.apply.backlog() <= self.settings.limits.backlog_bytes / 2;
        if self.has_dropped_appends && has_capacity && !self.log.is_full() {
            self.has_dropped_appends = false;
            self.node.request_entries();
        }
    }

    /// A member without a log accepts entries only after the leader's heartbeat, whose commit index reveals whether the
    /// leader relies on a lost log.
    fn may_follow(&mut self, incoming: &Incoming, ctx: &mut StepContext<'_>) -> bool {
        if self.voting.status() == VotingStatus::Voter || incoming.term < self.node.term() {
            return true;
        }
        let is_new = self.seen.is_new(self.node.id());
        let status = self.voting.status_after(view!(self), incoming, is_new);
        if status != self.voting.status() {
            self.set_voting_status(status, ctx);
        }
        let follows = incoming.term == self.node.term() && self.node.leader().is_some();
        is_new || follows || incoming.class == MessageClass::Heartbeat
    }

    /// Sends raft messages, with cluster metadata from leaders and candidates.
    fn send(&mut self, messages: Vec<wire::Outgoing>, ctx: &mut StepContext<'_>) {
        for mut outgoing in messages {
            if self.node.leads() {
                outgoing.payload.push(Bytes::from_static(wire::DEDUPLICATES));
            }
            outgoing.payload.push(Bytes::from_static(wire::READS_KEYS));
            if outgoing.is_snapshot {
                self.tracker.note_snapshot(view!(self), outgoing.to);
            }
            let metadata = match self.state {
                RunState::Running | RunState::Halting => {
                    self.active
                        .metadata_for(view!(self), &self.seen, &mut self.tracker, &outgoing)
                }
                RunState::RecordingLoss { .. } | RunState::Ended(_) | RunState::Failed => Bytes::new(),
            };
            ctx.push(Action::Send {
                to: outgoing.to,
                kind: outgoing.kind,
                message: VectoredMessage {
                    payload: outgoing.payload,
                    metadata,
                },
            });
        }
    }

    /// Requests a write. Returns its number.
    pub(super) fn persist(&mut self, write: LogWrite, ctx: &mut StepContext<'_>) -> u64 {
        let (number, write) = self.log.issue(write, self.voting.identity(), &mut self.seen);
        ctx.push(Action::Persist { number, write });
        number
    }

    /// Like [`persist`](Self::persist), but the write must be durable before any later message is sent.
    pub(super) fn persist_first(&mut self, write: LogWrite, ctx: &mut StepContext<'_>) {
        self.persist(write, ctx);
        self.log.require_sync();
    }

    /// Persists changes to the seen members once this member participates, and updates the metadata that a leader
    /// distributes.
    pub(super) fn persist_seen_members(&mut self, ctx: &mut StepContext<'_>) {
        if self.seen.is_written() || !self.voting.is_persisted() {
            return;
        }
        self.persist(LogWrite::default(), ctx);
        self.active.refresh_metadata(view!(self), &self.seen);
    }

    /// Handles raft's `Ready`: requests writes, and sends or holds messages.
    pub(super) fn process_ready(&mut self, ctx: &mut StepContext<'_>) {
        let ready = self.node.take_ready();
        if let Some(state) = ready.hard_state {
            self.log.set_hard_state(state);
        }
        let Ready {
            number: ready,
            entries,
            must_sync,
            snapshot,
            messages,
            persisted_messages,
            committed,
            ..
        } = ready;
        let entry_bytes = entries.iter().map(|entry| entry.data.len()).sum();
        if must_sync {
            // A change of only the commit index is deferred to the next write, since the ledger also records it.
            let members = snapshot.as_ref().map(|snapshot| MembersAt {
                index: snapshot.index,
                voters: snapshot.voters.clone(),
            });
            let write = LogWrite {
                members,
                resets: snapshot.is_some(),
                checkpoint: snapshot.clone(),
                entries,
                ..LogWrite::default()
            };
            self.persist_first(write, ctx);
        }
        self.send(messages, ctx);
        self.log.hold(HeldMessages {
            ready,
            entry_bytes,
            messages: persisted_messages,
            snapshot,
        });
        self.apply.take(committed);
        self.release(ctx);
    }

    /// Handles completion of all log writes through `number`.
    pub(super) fn persisted(&mut self, number: u64, ctx: &mut StepContext<'_>) {
        self.log.note_durable(number);
        self.release(ctx);
        self.apply.catch_up.start_if_recorded(&self.log, ctx);
    }

    /// Sends messages whose writes are durable.
    fn release(&mut self, ctx: &mut StepContext<'_>) {
        while let Some(held) = self.log.release() {
            self.node.persisted(held.ready);
            if let Some(snapshot) = held.snapshot {
                self.apply.queue(ApplyItem::Snapshot(snapshot));
            }
            self.send(held.messages, ctx);
        }
    }
}
