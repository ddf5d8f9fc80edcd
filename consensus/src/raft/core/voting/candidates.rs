//! Decides whether a member without a log may vote because the number of members is even.
//!
//! A majority of 2k members is k + 1. Every entry that this member helped to commit is therefore stored on k other
//! members, and the remaining k - 1 cannot form a majority with this member. Without this exception, a channel that
//! grows from one member to two could not elect a leader while the second is down.
//!
//! This argument holds only if the candidate counts votes among the same 2k members, but the ledger of a wiped member
//! may end with an arbitrarily old config. Each vote request therefore starts a comparison with the candidate's ledger:
//!
//! | the candidate's ledger | result |
//! |---|---|
//! | is longer | this member fetches the blocks, and compares again at the next request |
//! | lacks this member's newest config block | no vote |
//! | has a later block, or that config block is the genesis block | this member votes at the next request, if the candidate's log is unchanged |
//! | ends with that config block | raft may still use the previous membership, so this member checks the count: it votes only if k members, including the candidate, have requested votes with logs no newer than the candidate's (k + 1 if there are four or more members and that block removed a member) |
//!
//! Source: ADR 017.

use std::collections::BTreeMap;

use protos::{BlockNumber, ConfigSeq, ConsenterId, Height};

use super::VotingState;
use crate::raft::core::Action;
use crate::raft::core::context::{StepContext, View};
use crate::raft::core::event::{Candidate, LastConfig};
use crate::raft::core::member::Membership;
use crate::raft::core::peer_tracker::PeerTracker;

/// Candidates that were found to have this member's config.
#[derive(Debug, Default)]
pub(super) struct VerifiedCandidates(BTreeMap<ConsenterId, Verified>);

#[derive(Debug)]
struct Verified {
    candidate: Candidate,
    sequence: ConfigSeq,
    /// How many candidates, including this one, must have logs that are no newer than this candidate's.
    candidates_needed: usize,
}

impl VerifiedCandidates {
    /// Number of candidates with this config whose logs are no newer than this candidate's.
    fn count_up_to(&self, candidate: Candidate, sequence: ConfigSeq) -> usize {
        let last = |candidate: Candidate| (candidate.last_term, candidate.last_index);
        let current = self.0.values().filter(|other| other.sequence == sequence);
        current
            .filter(|other| last(other.candidate) <= last(candidate))
            .count()
    }
}

impl VotingState {
    /// Returns whether a vote for the candidate is known to be safe. If it is not, starts a ledger comparison.
    pub(super) fn verify_candidate(
        &mut self,
        view: View<'_>,
        candidate: Candidate,
        ctx: &mut StepContext<'_>,
    ) -> bool {
        let (verified, sequence) = (&self.verified, view.config.sequence);
        let found = verified.0.get(&candidate.id);
        if let Some(found) = found.filter(|found| found.candidate == candidate && found.sequence == sequence)
        {
            if verified.count_up_to(candidate, sequence) >= found.candidates_needed {
                return true;
            }
            self.refuse_vote(view, candidate.id, ctx);
        }
        if let Some(member) = view.members.get(candidate.id) {
            ctx.push(Action::FetchCandidateHeight { candidate, member });
        }
        false
    }

    /// Compares the candidate's ledger with this member's, whose newest config block is `last_config`. Returns the
    /// candidate's newest block if this member must fetch it first.
    pub(in crate::raft::core) fn compare_with_candidate(
        &mut self,
        view: View<'_>,
        tracker: &PeerTracker,
        candidate: Candidate,
        height: Height,
        last_config: LastConfig,
        ctx: &mut StepContext<'_>,
    ) -> Option<BlockNumber> {
        let is_needed = !tracker.has_leader() && !view.apply.is_held();
        let tip = height.tip().filter(|_| is_needed)?;
        if tip > view.apply.tip().number {
            return Some(tip);
        }
        if tip < last_config.number {
            self.refuse_vote(view, candidate.id, ctx);
            return None;
        }
        let verified = Verified {
            candidate,
            sequence: view.config.sequence,
            candidates_needed: candidates_needed(view.members, last_config, tip),
        };
        self.verified.0.insert(candidate.id, verified);
        self.verified.0.retain(|id, _| view.members.ids().contains(id));
        None
    }
}

/// Number of candidates that must be compared before a vote for a candidate whose newest block is `tip`.
fn candidates_needed(members: &Membership, config: LastConfig, tip: BlockNumber) -> usize {
    if tip > config.number || config.number == BlockNumber::GENESIS {
        return 1; // raft has applied the membership
    }
    let count = members.ids().len();
    let may_be_removal = config
        .previous_members
        .map_or(members.has_removed_any(), |previous| previous > count);
    // Before a removal, this member and k of the 2k others were a majority. With two members, there is no third that
    // could disagree.
    count / 2 + usize::from(count > 2 && may_be_removal)
}
