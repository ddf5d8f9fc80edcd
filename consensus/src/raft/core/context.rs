//! Inputs and outputs that `RaftCore` passes to its components.

use std::time::Duration;

use protos::{ConfigSeq, Envelope};

use super::apply::ApplyState;
use super::event::ActiveConfig;
use super::member::Membership;
use super::persist::LogWrites;
use super::{Action, Notice};
use crate::chain::SubmissionKind;
use crate::consenter::Members;
use crate::raft::Limits;
use crate::raft::node::Node;
use crate::support::{Revalidate, RevalidateError};
use crate::ticket::{Outcome, TicketError, TicketId};

/// Logical time, in ticks.
#[derive(Debug)]
pub(super) struct Clock {
    /// Ticks since the start.
    pub(super) now: u64,
    /// The tick interval.
    pub(super) tick: Duration,
    /// Election timeout, in ticks.
    pub(super) election: u64,
    /// Heartbeat interval, in ticks.
    pub(super) heartbeat: u64,
    /// Time limits that are converted to ticks again when the options change.
    pub(super) halt_time: Duration,
    pub(super) eviction_suspicion: Duration,
}

impl Clock {
    /// Converts to ticks, rounded up.
    pub(super) fn to_ticks(&self, time: Duration) -> u64 {
        let ticks = time.as_nanos().div_ceil(self.tick.as_nanos().max(1));
        u64::try_from(ticks).unwrap_or(u64::MAX)
    }

    pub(super) fn to_duration(&self, ticks: u64) -> Duration {
        self.tick.saturating_mul(u32::try_from(ticks).unwrap_or(u32::MAX))
    }
}

/// The validation rules for one step, and the actions that the step produces.
pub(super) struct StepContext<'a> {
    /// `None` during startup. Restored envelopes are checked in the next step.
    pub(super) rules: Option<&'a dyn Revalidate>,
    pub(super) actions: &'a mut Vec<Action>,
}

impl StepContext<'_> {
    /// Returns a context with the same rules, whose actions go to `ignored`.
    pub(super) fn muted<'b>(&'b self, ignored: &'b mut Vec<Action>) -> StepContext<'b> {
        StepContext {
            rules: self.rules,
            actions: ignored,
        }
    }

    pub(super) fn push(&mut self, action: Action) {
        self.actions.push(action);
    }

    pub(super) fn notice(&mut self, notice: Notice) {
        self.push(Action::Notice(notice));
    }

    pub(super) fn notice_given_up(&mut self, count: usize, reason: &str) {
        if count > 0 {
            let reason = reason.to_owned();
            self.notice(Notice::GivenUp { count, reason });
        }
    }

    pub(super) fn resolve(&mut self, mut tickets: Vec<TicketId>, outcome: Outcome) {
        if !tickets.is_empty() {
            tickets.sort_unstable();
            self.push(Action::Resolve { tickets, outcome });
        }
    }

    pub(super) fn unknown(&mut self, tickets: Vec<TicketId>, reason: &str) {
        let reason = reason.to_owned();
        self.resolve(tickets, Err(TicketError::Unknown { reason }));
    }
}

/// Whether a pending envelope can be ordered under the applied config.
pub(super) enum Validity {
    /// This form of the envelope can be ordered.
    Valid(Envelope),
    /// The envelope waits for the end of maintenance mode.
    Postponed,
    /// The config rejects the envelope for this reason.
    Invalid(String),
}

/// Read-only access to the state that most components depend on.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) clock: &'a Clock,
    pub(super) node: &'a Node,
    pub(super) log: &'a LogWrites,
    pub(super) apply: &'a ApplyState,
    pub(super) config: &'a ActiveConfig,
    pub(super) members: &'a Membership,
    pub(super) limits: &'a Limits,
}

/// Creates a [`View`]. Unlike a method, it borrows only these fields, so another field can be modified meanwhile.
macro_rules! view {
    ($core:expr) => {
        $crate::raft::core::context::View {
            clock: &$core.clock,
            node: &$core.node,
            log: &$core.log,
            apply: &$core.apply,
            config: &$core.config,
            members: &$core.members,
            limits: &$core.settings.limits,
        }
    };
}
pub(super) use view;

impl View<'_> {
    /// Whether the current config includes this member, under any certificate.
    pub(super) fn is_listed(&self) -> bool {
        self.members.ids().contains(&self.node.id())
    }

    /// Revalidates an envelope if the config has changed. It is postponed only if it `may_wait`.
    pub(super) fn validity(
        &self,
        envelope: &Envelope,
        kind: SubmissionKind,
        config_seq: ConfigSeq,
        may_wait: bool,
        ctx: &StepContext<'_>,
    ) -> Validity {
        let may_wait = may_wait && config_seq < self.config.sequence;
        let is_postponed = || may_wait && ctx.rules.is_some_and(|rules| rules.postpones(envelope, kind));
        if kind == SubmissionKind::Normal && is_postponed() {
            return Validity::Postponed;
        }
        match self.still_valid(envelope, kind, config_seq, ctx) {
            Ok(envelope) => Validity::Valid(envelope),
            Err(_) if is_postponed() => Validity::Postponed,
            Err(error) => Validity::Invalid(error.reason),
        }
    }

    fn still_valid(
        &self,
        envelope: &Envelope,
        kind: SubmissionKind,
        config_seq: ConfigSeq,
        ctx: &StepContext<'_>,
    ) -> Result<Envelope, RevalidateError> {
        if config_seq >= self.config.sequence {
            return Ok(envelope.clone());
        }
        let rules = ctx.rules.ok_or_else(|| RevalidateError {
            reason: "the chain is still starting".to_owned(),
        })?;
        match kind {
            SubmissionKind::Normal => rules.revalidate_normal(envelope).map(|()| envelope.clone()),
            SubmissionKind::Config => rules.revalidate_config(envelope, &self.members_at_recheck()),
        }
    }

    /// Treats all members as active, so that the leader and the envelope's owner reach the same result. The quorum was
    /// checked at submission, and any membership update since then invalidates the update being checked.
    fn members_at_recheck(&self) -> Members {
        let ids = self.members.ids().to_vec();
        Members {
            active: ids.clone(),
            ids,
        }
    }

    pub(super) fn pending_bytes_max(&self) -> usize {
        // A single member waits only for its own disk, so more would only add latency.
        let most = self.limits.pending_bytes / if self.node.is_single_voter() { 2 } else { 1 };
        most.max(2 * self.config.batch.limits.preferred_max_bytes())
    }

    /// The bytes that this member keeps for one other member.
    pub(super) fn forwarded_bytes_max(&self) -> usize {
        self.limits.forwarded_factor * self.pending_bytes_max()
    }

    pub(super) fn pending_ticks_max(&self) -> u64 {
        let ticks = self.clock.to_ticks(self.limits.pending_timeout);
        ticks.max(4 * self.clock.election)
    }

    pub(super) fn batch_ticks(&self) -> u64 {
        self.clock.to_ticks(self.config.batch.timeout)
    }

    pub(super) fn resend_ticks(&self) -> u64 {
        2 * self.clock.election
    }
}
