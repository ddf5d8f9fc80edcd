//! Compares this member's ledger with the sequences that the other members report (`docs/spec/bft.md` §3.9).

use std::collections::BTreeMap;

use protos::ConsenterId;

use super::membership::Membership;
use super::step::{Snapshot, Step};
use super::sync::Synchronizer;
use super::votes::Votes;

#[derive(Clone, Debug, Default)]
pub(super) struct Lag {
    reports: BTreeMap<ConsenterId, Report>,
    has_caught_up: bool,
}

/// The sequences that one member has reported.
#[derive(Clone, Copy, Debug)]
struct Report {
    /// The goal after a start. The latest report would keep moving while the channel orders blocks.
    lowest: u64,
    latest: u64,
}

impl Lag {
    pub(super) fn receive_state(&mut self, from: ConsenterId, latest: u64) {
        let lowest = self
            .reports
            .get(&from)
            .map_or(latest, |old| old.lowest.min(latest));
        self.reports.insert(from, Report { lowest, latest });
    }

    pub(super) fn retain_members(&mut self, members: &Membership) {
        self.reports.retain(|id, _| members.contains(*id));
    }

    /// Whether this member has been level with a quorum since its start. The correct members suffice for that.
    pub(super) fn has_caught_up(&self, members: &Membership) -> bool {
        self.has_caught_up || members.config().quorum() <= 1
    }

    /// The number of blocks by which f+1 members, and therefore a correct one, are ahead.
    pub(super) fn behind(&self, state: Snapshot, votes: &Votes, members: &Membership) -> u64 {
        let progress = |id| {
            let commit = votes.newest_commit(id);
            let reported = self.reports.get(&id).map_or(0, |report| report.latest);
            decided(reported, commit).max(commit.saturating_sub(1))
        };
        let mut sequences: Vec<_> = members.others().map(progress).collect();
        sequences.sort_unstable();
        let attested = sequences.into_iter().nth_back(members.config().faulty_max());
        attested.unwrap_or(0).saturating_sub(state.decided)
    }

    pub(super) fn tick(
        &mut self,
        state: Snapshot,
        votes: &Votes,
        members: &Membership,
        sync: &mut Synchronizer,
        ctx: &mut Step<'_>,
    ) {
        let reports = self.reports.iter();
        let goals = reports.map(|(id, report)| decided(report.lowest, votes.newest_commit(*id)));
        let level = goals.filter(|goal| *goal <= state.decided).count();
        self.has_caught_up |= level + 1 >= members.config().quorum();
        if self.has_caught_up {
            return;
        }
        if level < self.reports.len() {
            sync.schedule();
        }
        if ctx.now <= ctx.limits.startup_ticks {
            sync.request_states_now(members, ctx);
        } else {
            sync.request_states(members, ctx);
        }
    }
}

/// A member reports either its last decided sequence or the next one (§3.7). Its newest Commit distinguishes the two.
fn decided(reported: u64, commit: u64) -> u64 {
    commit.clamp(reported.saturating_sub(1), reported)
}
