//! Proposal validations that the driver runs for the core (`docs/spec/bft.md` §3.4).

use protos::wire::smartbftprotos::Proposal;

use super::Action;
use super::step::Step;
use crate::bft::Limits;
use crate::bft::proposal::ExpectedBlock;

#[derive(Clone, Debug, Default)]
pub(super) struct Verifier {
    /// The proposal passed to the most recent validation, unless that validation was cancelled or has finished.
    pending: Option<Proposal>,
    token: u64,
    running: usize,
}

impl Verifier {
    pub(super) fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    pub(super) fn is_busy(&self, limits: &Limits) -> bool {
        self.is_pending() || self.running == limits.validations
    }

    pub(super) fn start(&mut self, proposal: Proposal, expected: ExpectedBlock, ctx: &mut Step<'_>) {
        self.token += 1;
        self.running += 1;
        self.pending = Some(proposal.clone());
        let token = self.token;
        ctx.push(Action::Validate {
            token,
            proposal,
            expected,
        });
    }

    pub(super) fn cancel(&mut self) {
        self.pending = None;
    }

    /// Returns the proposal, unless its validation was cancelled.
    pub(super) fn finish(&mut self, token: u64) -> Option<Proposal> {
        self.running = self.running.saturating_sub(1);
        self.pending.take_if(|_| token == self.token)
    }
}
