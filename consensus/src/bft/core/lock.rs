//! Locks on prepared proposals, and the evidence that releases them (`docs/spec/bft.md` §3.8, §8).
//!
//! A member that has signed a proposal reports it as prepared in every view change, because the proposal may be decided. Two
//! members that are locked on different proposals block the view change. Their locks are of different views, and f+1 members of
//! any quorum have voted for the newer one. They repeat these votes between views, which releases the older lock.

use std::collections::BTreeSet;

use protos::ConsenterId;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Commit, Prepare};

use super::votes::Position;
use super::{BftCore, StepContext};

/// A Commit that this member has signed for its accepted proposal.
#[derive(Debug)]
pub(super) struct Lock {
    pub(super) commit: Commit,
    /// The view that the Commit counts in.
    pub(super) view: u64,
    /// Members that have continued without the proposal in a later view.
    dissenters: BTreeSet<ConsenterId>,
}

impl Lock {
    pub(super) fn new(commit: Commit, view: u64) -> Self {
        Self {
            commit,
            view,
            dissenters: BTreeSet::new(),
        }
    }
}

impl BftCore {
    /// Records that a member has prepared the proposal with `digest` at `at`, or, without a digest, has started that view.
    ///
    /// A correct member does either only if no other proposal was decided in an earlier view. So f+1 dissenters release the lock.
    /// The release is not logged: after a restart the lock is back, until they have repeated themselves.
    pub(super) fn note_dissent(&mut self, from: ConsenterId, at: Position, digest: Option<&str>) {
        let next = self.sequence();
        let Some(accepted) = self
            .accepted
            .as_mut()
            .filter(|accepted| accepted.at.sequence == next)
        else {
            return;
        };
        if at.sequence != next || digest == Some(&accepted.digest) {
            return;
        }
        // In the view of the lock this member is still voting.
        let is_older = |lock: &&mut Lock| lock.view < at.view && lock.view < self.change.view;
        let Some(lock) = accepted.lock.as_mut().filter(is_older) else {
            return;
        };
        lock.dissenters.insert(from);
        if lock.dissenters.len() > self.config.faulty_max() {
            accepted.lock = None;
            self.change.evidence.resend();
        }
    }

    /// Repeats the Prepares of earlier views that may release the lock of another member.
    pub(super) fn repeat_prepares(&mut self, ctx: &mut StepContext<'_>) {
        let Some(accepted) = self.accepted.as_ref().filter(|_| !self.is_in_view()) else {
            return;
        };
        let newest = accepted.has_prepared().then(|| accepted.prepare());
        let prepares: Vec<_> = accepted.earlier.iter().cloned().chain(newest).collect();
        for prepare in prepares {
            let repeated = Prepare {
                assist: true,
                ..prepare
            };
            self.broadcast(Content::Prepare(repeated), ctx);
        }
    }
}
