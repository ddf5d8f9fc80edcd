//! Checks messages of other members, and passes them to raft.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use protos::ConsenterId;
use protos::wire::etcdraft::{ClusterMetadata, TakenPart};

use super::apply::BACKLOG_MAX;
use super::resume::{LogLoss, with_remedy};
use super::{Action, Notice, RaftCore, RunState, StepContext, VotingStatus};
use crate::raft::wire::{self, Incoming, MessageClass, Refusal};
use crate::transport::ClusterMessage;

/// Most rejections logged per tick.
const NOTICES_MAX: u32 = 4;
/// Shortest time between two warnings about rejections. A refused leader sends several messages a second.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Refusals {
    count: u64,
    /// Since the last tick.
    lately: u32,
    /// Tick of the last warning.
    warned_at: Option<u64>,
}

impl Refusals {
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn begin_tick(&mut self) {
        self.lately = 0;
    }

    /// Counts a rejection. Returns whether to log it.
    fn add(&mut self) -> bool {
        self.count += 1;
        self.lately += 1;
        self.lately <= NOTICES_MAX
    }

    /// Whether a warning is due: at most one in `interval` ticks.
    fn take_warning(&mut self, now: u64, interval: u64) -> bool {
        let is_due = self.warned_at.is_none_or(|at| now - at >= interval);
        if is_due {
            self.warned_at = Some(now);
        }
        is_due
    }
}

impl RaftCore {
    pub(super) fn received(&mut self, from: ConsenterId, message: ClusterMessage, ctx: &mut StepContext<'_>) {
        if self.shutdown.eviction.is_evicted() && !message.is_forgotten() {
            return;
        }
        if !self.tracker.peers.has(from) {
            return self.refuse(from, "it is not a consenter of the channel", ctx);
        }
        self.tracker.record_message(from, self.clock.now);
        match message {
            ClusterMessage::Consensus { payload, metadata } => {
                let metadata = ClusterMetadata::decode(metadata).unwrap_or_else(|_| {
                    self.refuse(from, "cluster metadata does not decode", ctx);
                    ClusterMetadata::default()
                });
                self.consensus(from, &payload, metadata.taken_part.as_ref(), ctx);
                self.take_active(from, metadata.active_nodes, ctx);
            }
            ClusterMessage::Submit {
                envelope,
                config_seq,
                mark,
            } => self.forwarded(from, (envelope, config_seq), mark, ctx),
        }
    }

    fn consensus(
        &mut self,
        from: ConsenterId,
        payload: &Bytes,
        taken_part: Option<&TakenPart>,
        ctx: &mut StepContext<'_>,
    ) {
        // A message does not tell which of two chains with the same name it belongs to.
        if self.voting.status == VotingStatus::CheckingIfRemoved {
            return;
        }
        match wire::read(from, payload, &self.node) {
            Ok(incoming) => {
                if incoming.contradicts {
                    self.suspect_fork(from, ctx);
                }
                self.update_seen_members(from, &incoming, taken_part);
                if self.may_step(&incoming, ctx) {
                    self.node.step(incoming);
                }
            }
            Err(Refusal::Lost { commit, last }) => {
                self.lose(with_remedy(&LogLoss::BehindLeader { commit, last }), ctx);
            }
            // Ids are never reused, so a higher one is newer than ours.
            Err(Refusal::WrongAddressee { to, own }) if to > own => {
                ctx.notice(Notice::AddressedAs(to));
                self.leave(ctx);
            }
            Err(refusal) => {
                if refusal.contradicts() {
                    self.suspect_fork(from, ctx);
                }
                // The sender may have been removed and added again in a config that this member lacks.
                if matches!(refusal, Refusal::WrongSender { claimed, .. } if claimed > from.0) {
                    self.refresh_config(self.election_ticks(), ctx);
                }
                self.refuse(from, &refusal.to_string(), ctx);
            }
        }
    }

    /// Counts a rejected message, and logs the first ones.
    pub(super) fn refuse(&mut self, from: ConsenterId, reason: &str, ctx: &mut StepContext<'_>) {
        if self.tracker.refusals.add() {
            let interval = self.clock.ticks_of(WARNING_INTERVAL);
            let is_repeated = !self.tracker.refusals.take_warning(self.clock.now, interval);
            let reason = reason.to_owned();
            ctx.notice(Notice::Refused {
                from,
                reason,
                is_repeated,
            });
        }
    }

    /// Whether raft may process the message now. If not it is dropped; raft sends it again.
    fn may_step(&mut self, incoming: &Incoming, ctx: &mut StepContext<'_>) -> bool {
        match incoming.class {
            MessageClass::Append | MessageClass::Heartbeat | MessageClass::Snapshot => {
                let is_room = incoming.class == MessageClass::Heartbeat || self.apply.backlog() < BACKLOG_MAX;
                if is_room {
                    self.learn_votes_from(incoming, ctx);
                }
                is_room
            }
            // A member that may have forgotten a vote must not vote.
            MessageClass::VoteRequest => self.may_vote(incoming.candidate(), ctx),
            // Our own vote must be durable before others are counted.
            MessageClass::VoteResponse => self.log.is_synced() && self.node.is_all_persisted(),
            MessageClass::TimeoutNow => self.may_campaign(),
            MessageClass::Response => true,
        }
    }

    /// Without a log, the first leader's commit index decides from which entry on this member votes.
    fn learn_votes_from(&mut self, incoming: &Incoming, ctx: &mut StepContext<'_>) {
        if !matches!(
            self.voting.status,
            VotingStatus::CheckingIfNew | VotingStatus::WithoutLog | VotingStatus::CommitUnknown
        ) {
            return;
        }
        let is_told = incoming.class != MessageClass::Heartbeat && incoming.commit > 0;
        let status = if is_told {
            // After a restart, a leader's commit index may be behind the ledger.
            VotingStatus::CatchingUp(incoming.commit.max(self.members.raft_index()))
        } else {
            VotingStatus::CommitUnknown
        };
        if status != self.voting.status {
            self.set_voting_status(status, ctx);
        }
    }

    /// Sends raft messages, with cluster metadata from leaders and candidates.
    pub(super) fn send(&mut self, messages: Vec<wire::Outgoing>, ctx: &mut StepContext<'_>) {
        for outgoing in messages {
            let metadata = match self.shutdown.state {
                RunState::Running | RunState::Halting => self.metadata_for(&outgoing),
                RunState::Losing { .. } | RunState::Ended(_) | RunState::Failed => Bytes::new(),
            };
            ctx.push(Action::Send {
                to: outgoing.to,
                kind: outgoing.kind,
                message: ClusterMessage::Consensus {
                    payload: outgoing.payload,
                    metadata,
                },
            });
        }
    }
}
