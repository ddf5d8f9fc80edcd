//! Tracks members that have ever participated.
//!
//! A member without a log may be new, or may have lost its log and forgotten a vote. The other members can distinguish
//! the cases: each stores the members it has seen, leaders distribute that list, and candidates send it to new members.
//!
//! ```text
//! messages, active lists ─> SeenMembers ─> log        known to have never taken part ─> votes like any other
//!            leader's list ──^  └──> sent        anything else ─> no vote, but see `voting`
//! ```
//!
//! Source: ADR 017.

use protos::ConsenterId;
use protos::wire::etcdraft;

use super::context::View;
use super::voting::{VotingState, VotingStatus};
use crate::raft::wire::{Incoming, MessageClass};
use crate::wal::{LogState, Participants};

/// Maximum number of stored ids. Above this, tracking restarts.
const IDS_MAX: usize = 256;

/// Members known to have participated.
#[derive(Debug, Default)]
pub(super) struct SeenMembers {
    participants: Participants,
    is_written: bool,
}

impl SeenMembers {
    pub(super) fn from_log(log: &LogState) -> Self {
        Self {
            participants: log.known(),
            is_written: true,
        }
    }

    /// Whether `id` has certainly never participated.
    pub(super) fn is_new(&self, id: ConsenterId) -> bool {
        id.0 >= self.participants.known_from && !self.participants.ids.contains(&id)
    }

    pub(super) fn mark_seen(&mut self, id: ConsenterId) {
        if !self.participants.ids.insert(id) {
            return;
        }
        self.is_written = false;
        if self.participants.ids.len() > IDS_MAX {
            self.participants = Participants::default();
        }
    }

    /// Marks the list as complete for `id` and all higher ids.
    pub(super) fn set_known_from(&mut self, id: u64) {
        if id < self.participants.known_from {
            self.participants.known_from = id;
            self.is_written = false;
        }
    }

    /// Merges the list of another member. Entries about `own` are ignored while it is known to be new.
    fn learn(&mut self, reported: &etcdraft::TakenPart, own: ConsenterId) {
        let was_new = self.is_new(own);
        self.set_known_from(reported.known_from);
        for id in reported.ids.iter().take(IDS_MAX).copied().map(ConsenterId) {
            if id != own || !was_new {
                self.mark_seen(id);
            }
        }
    }

    /// Returns the record to write alongside a hard state for this term, if the record has changed.
    pub(super) fn write(&mut self, term: u64) -> Option<Participants> {
        if std::mem::replace(&mut self.is_written, true) && self.participants.term == term {
            return None;
        }
        self.participants.term = term;
        Some(self.participants.clone())
    }

    /// Builds the list that member `own` sends to its peers. The list includes `own`.
    pub(super) fn to_message(&self, own: ConsenterId) -> etcdraft::TakenPart {
        let others = self.participants.ids.iter().filter(|id| **id != own);
        etcdraft::TakenPart {
            known_from: self.participants.known_from,
            ids: std::iter::once(&own).chain(others).map(|id| id.0).collect(),
        }
    }

    pub(super) fn is_written(&self) -> bool {
        self.is_written
    }

    /// Records senders of raft messages. Pre-vote responses are ignored, since new members also send them while the
    /// member count is even. The sender's list is merged if the sender is the leader, or if this member cannot vote
    /// yet.
    pub(super) fn update(
        &mut self,
        view: View<'_>,
        voting: &VotingState,
        from: ConsenterId,
        incoming: &Incoming,
        reported: Option<&etcdraft::TakenPart>,
    ) {
        let own = view.node.id();
        let leads = incoming.is_from_leader() && incoming.term >= view.node.term();
        let asks = incoming.class == MessageClass::VoteRequest && voting.status() != VotingStatus::Voter;
        if let Some(reported) = reported.filter(|_| leads || asks) {
            self.learn(reported, own);
        }
        if !incoming.is_not_binding() {
            self.mark_seen(from);
        }
    }

    /// A leader knows all assigned ids, so higher ones are new.
    pub(super) fn mark_later_ids_new(&mut self, view: View<'_>) {
        let has_all = view.apply.term() == view.node.term() && !view.apply.is_held();
        let last = view.members.ids().iter().max().filter(|_| has_all);
        if let Some(last) = last {
            self.set_known_from(last.0 + 1);
        }
    }
}
