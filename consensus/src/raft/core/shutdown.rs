//! Stops the core on graceful shutdown, eviction, log loss or failure.

use bytes::Bytes;

use super::context::{StepContext, view};
use super::event::ActiveConfig;
use super::{Action, RaftCore};
use crate::chain::{Ended, Submission};
use crate::raft::wire::READS_KEYS;
use crate::support::WriteError;
use crate::transport::{MessageKind, VectoredMessage};
use crate::wal::{LogWrite, Loss};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RunState {
    Running,
    /// Orders pending envelopes and transfers leadership.
    Halting,
    /// The loss of the log is being recorded.
    RecordingLoss {
        number: u64,
        reason: String,
    },
    Ended(Ended),
    /// A block could not be written.
    Failed,
}

impl RunState {
    pub(super) fn is_active(&self) -> bool {
        matches!(self, Self::Running | Self::Halting)
    }
}

impl RaftCore {
    /// Cuts the pending batch immediately, since no more submissions follow.
    pub(super) fn finish(&mut self) {
        self.state = RunState::Halting;
        self.leadership.start_flushing();
    }

    /// Called on each tick to stop the core at the deadline. A leader first transfers leadership, and gets extra time
    /// for that.
    pub(super) fn end_if_late(&mut self, ctx: &mut StepContext<'_>) {
        if !self.halt.is_late(self.clock.now) {
            return;
        }
        if self.leads() && self.halt.extend(self.clock.now) {
            self.transfer_leadership(ctx);
        } else {
            self.end(Ended::Halted, ctx);
        }
    }

    /// Stops the core once nothing is pending and leadership has either been transferred or cannot be transferred.
    pub(super) fn end_if_finished(&mut self, ctx: &mut StepContext<'_>) {
        if self.state != RunState::Halting {
            return;
        }
        let is_idle = self.leadership.is_idle();
        // The vote for a successor must be durable too.
        let is_quiet = self.apply.is_idle() && self.log.is_synced();
        if !is_idle || !is_quiet || self.pending.due_len() > 0 || self.node.transferee().is_some() {
            return;
        }
        if self.node.leads()
            && self.tracker.successor(view!(self), |_| false).is_some()
            && self.halt.begin_transfer()
        {
            self.transfer_leadership(ctx);
            self.settle(ctx);
        } else {
            self.end(Ended::Halted, ctx);
        }
    }

    /// Transfers leadership once. The next leader proposes uncommitted envelopes again.
    pub(super) fn transfer_leadership(&mut self, ctx: &mut StepContext<'_>) {
        if !self.node.leads() || self.node.transferee().is_some() {
            return;
        }
        // A leader that keeps running has no preference, or two members
        // with failing disks would pass leadership back and forth.
        let prefers = |id| self.state == RunState::Halting && self.software.is_preferred_leader(id);
        if let Some(to) = self.tracker.next_offer(view!(self), prefers, ctx) {
            self.node.transfer(to);
        }
    }

    /// Called on each tick. A preferred successor may have stopped just before the offer, and a halting leader makes no
    /// second attempt. A successor with a shorter log than another member has not been told to campaign yet.
    pub(super) fn replace_stalled_successor(&mut self, ctx: &mut StepContext<'_>) {
        let Some(offered) = self.node.transferee().filter(|_| self.state == RunState::Halting) else {
            return;
        };
        let has_longer_log = |id| self.node.matched(id) > self.node.matched(offered);
        if !self.tracker.is_up_to_date(view!(self), offered)
            && self
                .tracker
                .successor(view!(self), |_| false)
                .is_some_and(has_longer_log)
            && let Some(to) = self.tracker.next_offer(view!(self), |_| false, ctx)
        {
            self.node.transfer(to);
        }
    }

    /// Returns the last message of a leader whose write has failed permanently. Unlike a regular transfer, it cannot
    /// wait until the successor has acknowledged all entries, so the message follows them on their stream.
    pub fn resignation(&self) -> Option<Action> {
        if !self.node.leads() {
            return None;
        }
        let to = self.tracker.successor(view!(self), |_| false)?;
        let mut payload = self.node.timeout_now(to).payload;
        payload.push(Bytes::from_static(READS_KEYS));
        Some(Action::Send {
            to,
            kind: MessageKind::Append,
            message: VectoredMessage {
                payload,
                metadata: Bytes::new(),
            },
        })
    }

    /// Stops this member. Its pending envelopes are saved until it becomes a member again.
    pub(super) fn leave(&mut self, ctx: &mut StepContext<'_>) {
        self.end(Ended::NotMember, ctx);
    }

    /// A member whose certificate was replaced must restart with the new one. A removed member stays until raft has
    /// removed it, since its vote may be needed for that.
    pub(super) fn leave_if_replaced(&mut self, config: &ActiveConfig, ctx: &mut StepContext<'_>) {
        if view!(self).is_listed() && !config.lists_this_node {
            self.leave(ctx);
        }
    }

    /// Records the loss of the log, since earlier votes may be forgotten. The core stops once the record is durable.
    pub(super) fn record_loss(&mut self, loss: Loss, ctx: &mut StepContext<'_>) {
        let reason = loss.to_string();
        let mut identity = self.voting.identity().clone();
        identity.lost = Some(loss);
        let write = LogWrite {
            identity: Some(identity),
            ..LogWrite::default()
        };
        let number = self.persist(write, ctx);
        self.state = RunState::RecordingLoss { number, reason };
    }

    /// Stops the core once the loss is persisted.
    pub(super) fn report_loss(&mut self, ctx: &mut StepContext<'_>) {
        if let RunState::RecordingLoss { number, reason } = &self.state
            && self.log.is_durable(*number)
        {
            let reason = reason.clone();
            self.end(Ended::LostLog { reason }, ctx);
        }
    }

    /// Fails the chain because a block cannot be written.
    pub(super) fn fail(&mut self, error: WriteError, ctx: &mut StepContext<'_>) {
        self.fail_all(&error.to_string(), ctx);
        ctx.push(Action::Errored(error));
    }

    /// Fails the chain. The outcome of pending envelopes is unknown.
    pub(super) fn fail_all(&mut self, reason: &str, ctx: &mut StepContext<'_>) {
        ctx.unknown(self.apply.abandon(), reason);
        self.pending.fail_all(reason, ctx);
        self.state = RunState::Failed;
    }

    pub(super) fn end(&mut self, ended: Ended, ctx: &mut StepContext<'_>) {
        self.state = RunState::Ended(ended.clone());
        ctx.push(Action::End(ended));
    }

    /// Takes an envelope without a mark that arrived too late to be forwarded, so that it is saved.
    pub fn keep_unmarked(&mut self, submission: Submission) {
        if let Some(submission) = self.adopt_unmarked(submission) {
            self.pending.add(None, submission, self.clock.now);
        }
    }

    /// Returns the final write after [`Action::End`], which lets a follower advance the ledger.
    pub fn last_write(&self) -> Option<LogWrite> {
        let identity = self.voting.retired_identity();
        (self.state == RunState::Ended(Ended::NotMember) && identity.is_some()).then(|| LogWrite {
            identity,
            ..LogWrite::default()
        })
    }
}
