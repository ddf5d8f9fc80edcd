//! Decides when the leader proposes a batch, and has the driver build the proposal (`docs/spec/bft.md` §3.3).
//!
//! After an idle batch interval the leader proposes immediately. Otherwise it waits until the interval since its last proposal
//! has passed, or the batch is full. A full batch is built while the previous proposal is still being decided.

use std::time::Duration;

use bytes::Bytes;
use protos::wire::smartbftprotos::Proposal;

use super::accepted::AcceptedProposal;
use super::queue::{RequestQueue, Share};
use super::step::Step;
use super::{Action, Event};
use crate::bft::options::BftConfig;
use crate::bft::proposal::{self, ExpectedBlock, ProposalSummary};
use crate::bft::request::{Request, RequestId};
use crate::driver::builds::BuildJob;
use crate::ticket::TimerToken;

/// A job that builds a proposal from a batch of requests.
#[derive(Debug, PartialEq)]
pub struct ProposalJob {
    expected: ExpectedBlock,
    entries: Vec<Bytes>,
    requests: Vec<RequestId>,
    is_checked: bool,
}

/// The result of a [`ProposalJob`]. It has not been logged or sent, so the leader may discard it.
#[derive(Clone, Debug)]
pub struct Draft {
    expected: ExpectedBlock,
    pub(super) proposal: Proposal,
    pub(super) summary: ProposalSummary,
    /// The requests need no further validation.
    pub(super) is_checked: bool,
}

impl BuildJob for ProposalJob {
    type Event = Event;

    fn entries(&self) -> &[Bytes] {
        &self.entries
    }

    fn run(self) -> Event {
        let proposal = proposal::build(&self.expected, self.entries);
        Event::Built(Box::new(Draft {
            expected: self.expected,
            summary: ProposalSummary::new(&proposal, self.requests),
            proposal,
            is_checked: self.is_checked,
        }))
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Batcher {
    interval_max: Option<Duration>,
    token: u64,
    is_timer_armed: bool,
    is_building: bool,
    draft: Option<Box<Draft>>,
}

impl Batcher {
    pub(super) fn new(interval_max: Option<Duration>) -> Self {
        Self {
            interval_max,
            ..Self::default()
        }
    }

    /// Returns the proposal for the `expected` block if it is built. Otherwise starts to build it, if a batch is due.
    pub(super) fn next_draft(
        &mut self,
        expected: ExpectedBlock,
        queue: &RequestQueue,
        config: &BftConfig,
        ctx: &mut Step<'_>,
    ) -> Option<Draft> {
        if let Some(draft) = self.draft.take()
            && draft.expected == expected
            && queue.starts_with(&draft.summary.requests)
        {
            return Some(*draft);
        }
        let is_due = !self.is_timer_armed || queue.fills_batch(Share::default(), config);
        if is_due && !self.is_building {
            self.build(expected, &queue.next_batch(0, config), ctx);
        }
        None
    }

    /// Starts to build the successor of the proposal for the `expected` block, if enough other requests are pending.
    pub(super) fn build_ahead(
        &mut self,
        expected: ExpectedBlock,
        accepted: &AcceptedProposal,
        queue: &RequestQueue,
        config: &BftConfig,
        ctx: &mut Step<'_>,
    ) {
        let proposed = Share {
            count: accepted.requests.len(),
            bytes: accepted.proposal.payload.len(),
        };
        if !self.is_building && self.draft.is_none() && queue.fills_batch(proposed, config) {
            let batch = queue.next_batch(proposed.count, config);
            self.build(expected.successor(&accepted.proposal), &batch, ctx);
        }
    }

    fn build(&mut self, expected: ExpectedBlock, batch: &[&Request], ctx: &mut Step<'_>) {
        if batch.is_empty() {
            return;
        }
        self.is_building = true;
        let entries = batch
            .iter()
            .map(|request| request.submission.envelope.entry().clone());
        ctx.push(Action::Build(ProposalJob {
            expected,
            entries: entries.collect(),
            requests: batch.iter().map(|request| request.id).collect(),
            is_checked: batch.iter().all(|request| request.is_checked()),
        }));
    }

    pub(super) fn finish_build(&mut self, draft: Box<Draft>) {
        self.is_building = false;
        self.draft = Some(draft);
    }

    pub(super) fn arm_timer(&mut self, config: &BftConfig, ctx: &mut Step<'_>) {
        self.token += 1;
        self.is_timer_armed = true;
        let token = TimerToken(self.token);
        let after = config
            .batch_interval
            .min(self.interval_max.unwrap_or(Duration::MAX));
        ctx.push(Action::ArmBatchTimer { token, after });
    }

    pub(super) fn timer_fired(&mut self, token: TimerToken) {
        if token.0 == self.token {
            self.is_timer_armed = false;
        }
    }
}
