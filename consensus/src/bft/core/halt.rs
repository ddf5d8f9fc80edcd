//! The end of a core, and what it leaves (ADR 023).
//!
//! Requests that are in no block by then are saved for the next run: clients have got SUCCESS for them.

use super::{Action, BftCore, StepContext, ticks_of};
use crate::chain::{Ended, Submission};
use crate::support::WriteError;
use crate::wal::{EnvelopeState, LogWrite, SavedEnvelope, SavedEnvelopes};

/// Most ticks that a leader waits for its successor. If all members stop at once, none comes.
const HANDOVER_TICKS: u64 = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RunState {
    Running,
    /// Orders the requests of this node's clients, and then ends.
    Halting,
    /// A leader that has ordered them asks for the next view, and ends once that has started.
    HandingOver,
    Ended(Ended),
    Failed,
}

impl RunState {
    pub(super) fn is_active(&self) -> bool {
        matches!(self, Self::Running | Self::Halting | Self::HandingOver)
    }
}

impl BftCore {
    /// Starts the time limit. A single member has none, since no other could order its requests.
    pub(super) fn halt(&mut self) {
        if self.config.members.len() > 1 {
            self.halt_at = Some(self.now + ticks_of(self.halt_time));
        }
    }

    pub(super) fn end_if_late(&mut self, ctx: &mut StepContext<'_>) {
        if self.halt_at.is_some_and(|at| self.now >= at) {
            self.end(Ended::Halted, ctx);
        }
    }

    pub(super) fn end_if_finished(&mut self, ctx: &mut StepContext<'_>) {
        let has_requests = self.pool.has_any_of(self.own) || !self.intake.restored.is_empty();
        // The others may need this member's votes for what is in flight.
        let is_idle = self.writing.is_none() && self.accepted.is_none() && self.view.judging.is_none();
        if has_requests || !is_idle {
            return;
        }
        match self.run {
            RunState::Halting if self.leads() && self.silence.is_none() && self.halt_at.is_some() => {
                self.hand_over(ctx);
            }
            RunState::Halting => self.end(Ended::Halted, ctx),
            RunState::HandingOver if self.is_in_view() && !self.leads() => self.end(Ended::Halted, ctx),
            _ => {}
        }
    }

    /// Spares the others the heartbeat timeout.
    fn hand_over(&mut self, ctx: &mut StepContext<'_>) {
        self.run = RunState::HandingOver;
        self.halt_at = self.halt_at.min(Some(self.now + HANDOVER_TICKS));
        self.ask_for_next_view(ctx);
    }

    pub(super) fn end(&mut self, ended: Ended, ctx: &mut StepContext<'_>) {
        self.run = RunState::Ended(ended.clone());
        ctx.push(Action::End(ended));
    }

    pub(super) fn fail(&mut self, error: WriteError, ctx: &mut StepContext<'_>) {
        self.run = RunState::Failed;
        ctx.push(Action::Errored(error));
    }

    pub(super) fn break_down(&mut self, reason: String, ctx: &mut StepContext<'_>) {
        self.run = RunState::Failed;
        ctx.push(Action::Broken { reason });
    }

    /// The last write, after [`Action::End`]: accepted requests that are in no block. `rest` was accepted and never
    /// submitted to the core.
    pub fn last_write(&self, rest: Vec<Submission>) -> Option<LogWrite> {
        match &self.run {
            RunState::Ended(Ended::Halted | Ended::NotMember | Ended::LostLog { .. }) => {}
            _ => return None, // the state of the ledger is unknown, or the log is not used again
        }
        // The driver waits for the block that is being written.
        let written = self
            .writing
            .as_ref()
            .map_or(&[][..], |writing| &writing.requests.ids);
        let own = self.pool.iter().filter(|pending| pending.origin == self.own);
        let pending = own.map(|pending| &pending.request);
        let pending = pending.filter(|request| !written.contains(&request.id));
        let accepted = pending.chain(&self.intake.restored);
        let accepted = accepted.map(|request| request.submission.clone()).chain(rest);
        let saved = SavedEnvelopes {
            term: self.view.number,
            seen: self.tip.number,
            envelopes: accepted.map(|submission| self.left(submission)).collect(),
            ..SavedEnvelopes::default()
        };
        (saved.waiting() > 0).then(|| LogWrite {
            saved: Some(Box::new(saved)),
            ..LogWrite::default()
        })
    }

    fn left(&self, submission: Submission) -> SavedEnvelope {
        SavedEnvelope {
            envelope: submission.envelope,
            kind: submission.kind,
            config_seq: submission.config_seq,
            number: None,
            // Later blocks may have it.
            forwarded_at: Some(self.tip.number),
            state: EnvelopeState::Pending,
        }
    }
}
