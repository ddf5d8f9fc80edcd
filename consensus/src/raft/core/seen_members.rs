//! Tracks members that have ever participated, and decides whether a member without a log may vote.
//!
//! A member without a log may be new, or may have lost its log and forgotten a vote. The others know: each stores which
//! members it has seen, leaders distribute that, and candidates tell new members.
//!
//! ```text
//! messages, active lists ─> SeenMembers ─> log        known to have never taken part ─> votes like any other
//!            leader's word ──^  └──> told        anything else ─> no vote, but see `candidates`
//! ```
//!
//! Source: ADR 017.

use protos::ConsenterId;
use protos::wire::etcdraft;

use super::event::Candidate;
use super::{Notice, RaftCore, StepContext, VotingStatus};
use crate::raft::wire::{Incoming, MessageClass};
use crate::wal::{LogState, LogWrite, TakenPart};

/// Most ids stored. Above this, tracking starts again.
const IDS_MAX: usize = 256;

/// Members that have participated, as far as known.
#[derive(Debug, Default)]
pub(super) struct SeenMembers {
    taken_part: TakenPart,
    is_written: bool,
}

impl SeenMembers {
    pub(super) fn of(log: &LogState) -> Self {
        Self {
            taken_part: log.known(),
            is_written: true,
        }
    }

    /// Whether `id` has certainly never participated.
    pub(super) fn is_new(&self, id: ConsenterId) -> bool {
        id.0 >= self.taken_part.known_from && !self.taken_part.ids.contains(&id)
    }

    pub(super) fn see(&mut self, id: ConsenterId) {
        if !self.taken_part.ids.insert(id) {
            return;
        }
        self.is_written = false;
        if self.taken_part.ids.len() > IDS_MAX {
            self.taken_part = TakenPart::default();
        }
    }

    /// States that the list is complete from `id` on.
    pub(super) fn set_known_from(&mut self, id: u64) {
        if id < self.taken_part.known_from {
            self.taken_part.known_from = id;
            self.is_written = false;
        }
    }

    /// Merges the list of another member. Entries about `own` are ignored while it is known to be new.
    pub(super) fn learn(&mut self, told: &etcdraft::TakenPart, own: ConsenterId) {
        let was_new = self.is_new(own);
        self.set_known_from(told.known_from);
        for id in told.ids.iter().take(IDS_MAX).copied().map(ConsenterId) {
            if id != own || !was_new {
                self.see(id);
            }
        }
    }

    /// The record to write with a hard state of this term, if it has changed.
    pub(super) fn write(&mut self, term: u64) -> Option<TakenPart> {
        if std::mem::replace(&mut self.is_written, true) && self.taken_part.term == term {
            return None;
        }
        self.taken_part.term = term;
        Some(self.taken_part.clone())
    }

    /// The message that `own` sends, which includes itself.
    pub(super) fn to_message(&self, own: ConsenterId) -> etcdraft::TakenPart {
        let others = self.taken_part.ids.iter().filter(|id| **id != own);
        etcdraft::TakenPart {
            known_from: self.taken_part.known_from,
            ids: std::iter::once(&own).chain(others).map(|id| id.0).collect(),
        }
    }
}

impl RaftCore {
    /// Records senders of raft messages. Pre-vote responses do not count: new members send them too while the number of
    /// members is even. The sender's own list counts if it leads, or if this member cannot vote yet.
    pub(super) fn update_seen_members(
        &mut self,
        from: ConsenterId,
        incoming: &Incoming,
        told: Option<&etcdraft::TakenPart>,
    ) {
        let own = self.node.id();
        let leads = incoming.is_of_leader() && incoming.term >= self.node.term();
        let asks = incoming.class == MessageClass::VoteRequest && self.voting.status != VotingStatus::Voter;
        if let Some(told) = told.filter(|_| leads || asks) {
            self.voting.seen_members.learn(told, own);
        }
        if !incoming.is_not_binding() {
            self.voting.seen_members.see(from);
        }
    }

    /// Persists a changed list once this member participates, and lets a leader distribute it.
    pub(super) fn persist_seen_members(&mut self, ctx: &mut StepContext<'_>) {
        if self.voting.seen_members.is_written || !self.voting.is_persisted() {
            return;
        }
        self.persist(LogWrite::default(), ctx);
        self.refresh_metadata();
    }

    /// A leader knows all assigned ids, so higher ones are new.
    pub(super) fn mark_later_ids_new(&mut self) {
        let has_all = self.apply.term() == self.node.term() && !self.apply.is_held();
        let last = self.members.ids.iter().max().filter(|_| has_all);
        if let Some(last) = last {
            self.voting.seen_members.set_known_from(last.0 + 1);
        }
    }

    /// A member that may have forgotten a vote does not vote, unless it is known to be new or the number of members is
    /// even (`candidates`). It never votes for a log that ends before the newest block of its own ledger.
    pub(super) fn may_vote(&mut self, candidate: Candidate, ctx: &mut StepContext<'_>) -> bool {
        match self.voting.status {
            VotingStatus::Voter => return true,
            VotingStatus::CheckingIfNew | VotingStatus::CheckingIfRemoved => return false, // not known yet
            VotingStatus::WithoutLog | VotingStatus::CommitUnknown | VotingStatus::CatchingUp(_) => {}
        }
        let is_new = self.voting.seen_members.is_new(self.node.id());
        let is_even = self.members.ids.len().is_multiple_of(2);
        if candidate.last_index < self.members.raft_index() || !(is_new || is_even) {
            self.refuse_vote(candidate.id, ctx);
            return false;
        }
        if !is_new && !self.verify_candidate(candidate, ctx) {
            return false;
        }
        self.voting.refused_vote = None;
        if self.voting.status == VotingStatus::WithoutLog {
            self.set_voting_status(VotingStatus::CommitUnknown, ctx);
        }
        true
    }

    /// Logs the first refusal while there is no leader.
    pub(super) fn refuse_vote(&mut self, candidate: ConsenterId, ctx: &mut StepContext<'_>) {
        if self.node.leader().is_none() && self.voting.refused_vote.replace(candidate).is_none() {
            ctx.notice(Notice::VoteRefused(candidate));
        }
    }

    /// Whether vote requests tell new members that they are new. Only if too few others responded to the last request:
    /// members that were down may not know all that participated since.
    pub(super) fn needs_new_members(&mut self) -> bool {
        let now = self.clock.now;
        if self.tracker.asked_at != Some(now) {
            let before = self.tracker.asked_at.replace(now);
            self.tracker.needs_new_members = before.is_some_and(|before| self.lacks_responses(before));
        }
        self.tracker.needs_new_members
    }

    /// Whether less than a majority of raft's voters has participated and responded since then. These may be more than
    /// the config's members while one is being removed.
    fn lacks_responses(&self, since: u64) -> bool {
        let own = self.node.id();
        let answers = |id: &&ConsenterId| {
            **id == own
                || (!self.voting.seen_members.is_new(**id) && self.tracker.was_active_since(**id, since))
        };
        let voters = self.node.voters();
        voters.iter().filter(answers).count() <= voters.len() / 2
    }

    /// Campaigns again with new members once the others had time to respond, without waiting for an election timeout.
    pub(super) fn campaign_with_new_members(&mut self, may_campaign: bool) {
        let wait_ticks = 2 * self.setup.raft.heartbeat_ticks as u64;
        let asked = self.tracker.asked_at.filter(|_| !self.tracker.needs_new_members);
        let is_due = asked.is_some_and(|at| self.clock.now == at + wait_ticks && self.lacks_responses(at));
        let has_newcomers = self
            .node
            .voters()
            .iter()
            .any(|id| self.voting.seen_members.is_new(*id));
        let may_ask = may_campaign && !self.voting.is_first_leader && !self.node.is_candidate();
        if is_due && has_newcomers && may_ask && self.node.leader().is_none() {
            self.node.campaign();
        }
    }
}
