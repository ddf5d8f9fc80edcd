//! The leader: when a block is proposed, and which requests are in it (`docs/spec/bft.md` §3.3).
//!
//! One proposal is on its way at a time. The first one after a pause of the batch interval is made at once, others an
//! interval after the one before, or as soon as a batch is full. The leader judges its own only where something was not checked
//! under the config in force.

use super::{Action, BftCore, Notice, RunState, StepContext};
use crate::bft::proposal::build;
use crate::ticket::TimerToken;

#[derive(Debug, Default)]
pub(super) struct BatchState {
    token: u64,
    /// The last proposal was made less than a batch interval ago.
    waits: bool,
}

impl BftCore {
    pub(super) fn propose(&mut self, ctx: &mut StepContext<'_>) -> bool {
        if !self.may_propose() || self.batching.waits && !self.pool.fills_batch(&self.config) {
            return false;
        }
        let batch = self.pool.next_batch(&self.config);
        if batch.is_empty() {
            return false;
        }
        let entries = batch
            .iter()
            .map(|request| request.submission.envelope.entry().clone());
        let proposal = build(&self.expected(), entries.collect());
        let is_checked = batch.iter().all(|request| request.is_checked());
        let requests = batch.iter().map(|request| request.id).collect();
        let at = self.position();
        ctx.notice(Notice::Proposing {
            view: at.view,
            sequence: at.sequence,
        });
        if is_checked {
            self.accept(proposal, requests, ctx);
        } else {
            self.judge(proposal, self.expected(), ctx);
        }
        self.batching.token += 1;
        self.batching.waits = true;
        ctx.push(Action::ArmBatchTimer {
            token: TimerToken(self.batching.token),
            after: self.config.batch_interval,
        });
        true
    }

    fn may_propose(&self) -> bool {
        let accepted = self.accepted.as_ref();
        let is_bound = self.lacks_blocks() || accepted.is_some_and(|accepted| accepted.at == self.position());
        // One that ends leaves other members' requests to the next leader.
        let has_reason = self.run == RunState::Running || self.pool.has_any_of(self.own);
        let is_idle = self.writing.is_none() && !self.judges_are_busy();
        self.leads() && self.silence.is_none() && is_idle && !is_bound && has_reason
    }

    pub(super) fn batch_timer_fired(&mut self, token: TimerToken) {
        if token.0 == self.batching.token {
            self.batching.waits = false;
        }
    }
}
