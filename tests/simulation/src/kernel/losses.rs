//! Checks the losses that a core counts. Each loss needs a saved envelope that has left the node, is in no block, and
//! fits the stated reason. Only these envelopes are then excused from being ordered.

use std::collections::BTreeSet;

use bytes::Bytes;
use consensus::SubmissionKind;
use consensus::saving::{Exit, Unordered as _};

use super::{Protocol, Run, SimResult, World};
use crate::invariants::acknowledged::identity;

/// An envelope that a member has restored, or has accepted at level `accepted`.
pub(super) struct Held {
    pub(super) entry: Bytes,
    pub(super) kind: SubmissionKind,
}

impl<P: Protocol> World<P> {
    /// Runs after each event.
    pub(super) fn check_losses(&mut self, run: Run) -> SimResult {
        let exits = self.member(run).map(|member| P::take_exits(&mut member.core));
        let Some(exits) = exits.filter(|exits| !exits.losses().is_empty()) else {
            return Ok(());
        };
        if self.nodes[run.node].is_byzantine {
            return Ok(());
        }
        let missing = self.take_missing(run);
        for (count, exit) in exits.losses() {
            self.log(run.node, || format!("loses {count} envelopes: {exit}"));
            // The saves in a copy of a log never reach the core, and the restore of the disk has excused them.
            if matches!(exit, Exit::Untraceable(_)) && self.nodes[run.node].disk_generation > 0 {
                continue;
            }
            let fitting = missing.iter().filter(|one| self.may_leave(run, one, exit));
            let excused: Vec<_> = fitting.map(|one| one.entry.clone()).collect();
            if excused.len() < *count {
                return Err(format!(
                    "losses: node {} counts {count} lost envelopes, but only {} may be lost because {exit}",
                    run.node,
                    excused.len()
                ));
            }
            for entry in &excused {
                self.invariants.acknowledged.may_be_lost(run.node, entry);
            }
        }
        Ok(())
    }

    /// Returns the envelopes that have left the member since the last call, and are in no block.
    fn take_missing(&mut self, run: Run) -> Vec<Held> {
        let Some(member) = self.member(run) else {
            return Vec::new();
        };
        let kept = member.core.unordered().map(|one| identity(one.envelope.entry()));
        let mut kept: Vec<_> = kept.collect();
        // Identical envelopes can leave one at a time.
        let gone = member.held.extract_if(.., |one| {
            let identity = identity(&one.entry);
            let index = kept.iter().position(|other| *other == identity);
            index.map(|index| kept.swap_remove(index)).is_none()
        });
        let mut missing: Vec<_> = gone.collect();
        let data = self.invariants.no_fork.chain().flat_map(|block| &block.data);
        let ordered: BTreeSet<_> = data.flat_map(|data| &data.data).map(identity).collect();
        missing.retain(|one| !ordered.contains(&identity(&one.entry)));
        missing
    }

    fn may_leave(&self, run: Run, envelope: &Held, exit: &Exit) -> bool {
        match exit {
            // No simulated config rejects a client's envelope permanently.
            Exit::Rejected(_) => envelope.kind == SubmissionKind::Config,
            Exit::Refused(_) => P::may_be_refused(self, run, &envelope.entry, envelope.kind),
            // A node can always fetch the blocks that it must search.
            Exit::Ordered | Exit::Untraceable(_) | Exit::Discarded => false,
        }
    }
}
