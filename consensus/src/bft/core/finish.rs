//! The proposal that a new view finishes before it starts (`docs/spec/bft.md` §3.8).
//!
//! ```text
//! NewView ──> Judge, unless f+1 members report it ──> log ──> Prepare ~~ a quorum ~~> log ──> Commit ~~ a quorum ~~> WriteBlock
//! ```
//!
//! The `NewView` takes the place of the `PrePrepare`, and the votes are those of the normal case. A Byzantine leader can show each
//! member another valid `NewView`. Without the Prepares, members could then lock on different proposals in one view, and no later
//! view could tell which of them may be decided.

use protos::wire::smartbftprotos::{Proposal, ViewMetadata};

use super::view::{AcceptedProposal, Stage};
use super::votes::Position;
use super::{BftCore, Notice, StepContext};
use crate::bft::proposal::{self, ExpectedBlock, view_metadata};

impl BftCore {
    /// Whether this member votes for a proposal that must be decided before the next view starts.
    pub(super) fn is_finishing(&self) -> bool {
        let accepted = self.accepted.as_ref();
        accepted.is_some_and(|accepted| {
            accepted.for_view == self.change.view && accepted.at.view < accepted.for_view
        })
    }

    /// Finishes a proposal that f+1 members report, so that a correct member has validated it.
    pub(super) fn finish_vouched(&mut self, proposal: Proposal, ctx: &mut StepContext<'_>) {
        let expected = self.expected_in_flight(view_metadata(&proposal));
        let checked = expected.and_then(|expected| {
            proposal::check_block(&proposal, &expected).map_err(|error| error.to_string())
        });
        match checked {
            Ok(_) => self.finish(proposal, ctx),
            Err(reason) => self.reject_in_flight(reason, ctx),
        }
    }

    /// Validates a proposal that a Byzantine member may have invented.
    pub(super) fn judge_unvouched(&mut self, proposal: Proposal, ctx: &mut StepContext<'_>) {
        let metadata = self.metadata_in(view_metadata(&proposal).view_id);
        match self.expected_in_flight(metadata) {
            Ok(expected) => self.judge(proposal, expected, ctx),
            Err(reason) => self.reject_in_flight(reason, ctx),
        }
    }

    /// Continues after [`judge_unvouched`](Self::judge_unvouched) has found the proposal valid.
    pub(super) fn finish_judged(&mut self, proposal: Proposal, ctx: &mut StepContext<'_>) {
        if self.next_leader() == self.own {
            self.announce_new_view(ctx);
        }
        self.finish(proposal, ctx);
    }

    pub(super) fn reject_in_flight(&mut self, reason: String, ctx: &mut StepContext<'_>) {
        let from = self.next_leader();
        if from == self.own {
            self.change.evidence.discredit_reporters(from);
        }
        ctx.notice(Notice::BadProposal { from, reason });
    }

    fn expected_in_flight(&self, metadata: ViewMetadata) -> Result<ExpectedBlock, String> {
        let (view, views) = (metadata.view_id, self.last.view_id..self.change.view);
        if !views.contains(&view) {
            return Err(format!(
                "the proposal in flight is of view {view}, expected a view in {views:?}"
            ));
        }
        Ok(ExpectedBlock {
            metadata,
            ..self.expected()
        })
    }

    /// Accepts the proposal for the next view. The `NewView` proves that no other proposal was decided in an earlier view, so a
    /// lock on another one ends here.
    fn finish(&mut self, proposal: Proposal, ctx: &mut StepContext<'_>) {
        let at = Position {
            view: view_metadata(&proposal).view_id,
            sequence: self.sequence(),
        };
        let mut accepted = AcceptedProposal::new(at, self.change.view, proposal);
        match self.accepted.take() {
            Some(former) if former.digest == accepted.digest => {
                accepted.lock = former.lock;
                accepted.earlier = former.earlier;
            }
            former => accepted.earlier = former.map(|former| former.prepare()),
        }
        self.accepted = Some(accepted);
        let write = self.record_promises(ctx);
        if let Some(accepted) = &mut self.accepted {
            accepted.stage = Stage::LoggingProposal(write);
        }
    }
}
