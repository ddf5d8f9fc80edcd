//! Decides whether a member without a log may vote because the number of members is even.
//!
//! Of 2k members a majority is k + 1. So k others hold every entry that this member helped to commit, and the remaining
//! k - 1 are no majority with it. Without this exception, a channel that grows from one member to two could not elect a
//! leader while the second is down.
//!
//! The argument needs the candidate to count votes among those same 2k members, and the ledger of a wiped member may
//! end with any old config. So each vote request starts a comparison with the candidate's ledger:
//!
//! | the candidate's ledger | result |
//! |---|---|
//! | is longer | this member fetches the blocks, and compares again at the next request |
//! | lacks this member's newest config block | no vote |
//! | has a later block, or that is the genesis block | a vote at the next request, if the candidate's log is unchanged |
//! | ends with that block | raft may still count the previous members. So this member counts itself: a vote only if k members, the candidate included, have requested votes with logs that are no newer than the candidate's; k + 1 of four or more if a member was ever removed |
//!
//! Source: ADR 017.

use std::collections::BTreeMap;

use protos::{BlockNumber, ConfigSeq, ConsenterId, Height};

use super::event::Candidate;
use super::{Action, RaftCore, StepContext};

/// Candidates that were found to have this member's config.
#[derive(Debug, Default)]
pub(super) struct VerifiedCandidates(BTreeMap<ConsenterId, Verified>);

#[derive(Debug)]
struct Verified {
    candidate: Candidate,
    sequence: ConfigSeq,
    /// Whether the candidate's raft is known to use the members of that config.
    has_applied_members: bool,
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

impl RaftCore {
    /// Whether a vote for the candidate is known to be safe. Starts a comparison if not.
    pub(super) fn verify_candidate(&mut self, candidate: Candidate, ctx: &mut StepContext<'_>) -> bool {
        let (verified, sequence) = (&self.voting.verified, self.config.sequence);
        let found = verified.0.get(&candidate.id);
        if let Some(found) = found.filter(|found| found.candidate == candidate && found.sequence == sequence)
        {
            if found.has_applied_members
                || verified.count_up_to(candidate, sequence) >= self.candidates_needed()
            {
                return true;
            }
            self.refuse_vote(candidate.id, ctx);
        }
        if let Some(member) = self.members.get(candidate.id) {
            ctx.push(Action::FetchCandidateHeight { candidate, member });
        }
        false
    }

    /// How many candidates must have been compared if the ledger ends with a config block. If that block removed a
    /// member, this member and k of the 2k others were a majority. Of two members, no third is left to contradict.
    fn candidates_needed(&self) -> usize {
        let half = self.members.ids.len() / 2;
        half + usize::from(half > 1 && self.members.has_removed_any())
    }

    /// Compares the candidate's ledger with this member's, whose newest config block is `last_config`.
    pub(super) fn compare_with_candidate(
        &mut self,
        candidate: Candidate,
        height: Height,
        last_config: BlockNumber,
        ctx: &mut StepContext<'_>,
    ) {
        let is_needed = !self.tracker.has_leader() && !self.apply.is_held();
        let Some(tip) = height.tip().filter(|_| is_needed) else {
            return;
        };
        if tip > self.apply.tip().number {
            return self.fetch_blocks_through(tip, ctx);
        }
        if tip < last_config {
            return self.refuse_vote(candidate.id, ctx);
        }
        let verified = Verified {
            candidate,
            sequence: self.config.sequence,
            has_applied_members: tip > last_config || last_config == BlockNumber::GENESIS,
        };
        self.voting.verified.0.insert(candidate.id, verified);
        self.voting
            .verified
            .0
            .retain(|id, _| self.members.ids.contains(id));
    }
}
