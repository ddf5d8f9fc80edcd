//! The software of the other members. It decides how envelopes are forwarded to them, and whether they can hold any (ADR 016).

use std::collections::{BTreeMap, BTreeSet};

use protos::ConsenterId;

use super::context::View;
use crate::raft::wire::{self, Incoming};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Software {
    /// Orders each key once, from any sender, and holds envelopes.
    Current,
    /// Orders each number of one sender once, and deduplicates idempotent submissions.
    Release080,
    /// Orders every copy, as Fabric does.
    #[default]
    Other,
}

#[derive(Debug, Default)]
pub(super) struct PeerSoftware {
    /// The peers whose streams show another implementation.
    foreign: BTreeSet<ConsenterId>,
    /// The newest term whose leader has declared its software. A term has one leader process.
    leader_term: u64,
    leader: Software,
    /// Whether the last message of each member has declared [`Software::Current`].
    can_hold: BTreeMap<ConsenterId, bool>,
}

impl PeerSoftware {
    pub(super) fn note_message(&mut self, incoming: &Incoming, payload: &[u8]) {
        let is_current = wire::declares_keys(payload);
        self.can_hold.insert(incoming.sender(), is_current);
        if incoming.is_from_leader() && incoming.term > self.leader_term {
            if is_current {
                (self.leader_term, self.leader) = (incoming.term, Software::Current);
            } else if wire::declares_deduplication(payload) {
                (self.leader_term, self.leader) = (incoming.term, Software::Release080);
            }
        }
    }

    pub(super) fn set_runs_ordain(&mut self, member: ConsenterId, runs_ordain: bool) {
        if runs_ordain {
            self.foreign.remove(&member);
        } else {
            self.foreign.insert(member);
        }
    }

    pub(super) fn runs_ordain(&self, member: ConsenterId) -> bool {
        !self.foreign.contains(&member)
    }

    /// Another process may have taken the member's address, and Fabric would order an envelope that it is asked to hold.
    pub(super) fn note_disconnection(&mut self, member: ConsenterId) {
        self.can_hold.retain(|id, can_hold| *id != member || !*can_hold);
    }

    pub(super) fn can_hold(&self, member: ConsenterId) -> bool {
        self.can_hold.get(&member) == Some(&true)
    }

    pub(super) fn cannot_hold(&self, member: ConsenterId) -> bool {
        self.can_hold.get(&member) == Some(&false)
    }

    /// Only Ordain deduplicates forwarded envelopes, and only this release holds them.
    pub(super) fn is_preferred_leader(&self, member: ConsenterId) -> bool {
        let is_outdone = self.cannot_hold(member) && self.can_hold.values().any(|can_hold| *can_hold);
        self.runs_ordain(member) && !is_outdone
    }

    /// Whether a save alone must suffice for SUCCESS. A member that has not been heard counts as able to hold.
    pub(super) fn lacks_holder(&self, view: View<'_>) -> bool {
        let (own, term) = (view.node.id(), view.node.term());
        if view.node.leader().is_some_and(|leader| leader != own) {
            return self.leader_term < term || (self.leader_term == term && self.leader != Software::Current);
        }
        let mut others = view.members.ids().iter().filter(|id| **id != own);
        others.all(|id| self.cannot_hold(*id))
    }

    /// `leader` must be the leader of the current term.
    pub(super) fn of_leader(&self, view: View<'_>, leader: ConsenterId) -> Software {
        if leader == view.node.id() {
            Software::Current
        } else if self.leader_term == view.node.term() && self.runs_ordain(leader) {
            self.leader
        } else {
            Software::Other
        }
    }
}
